//! The state of the volumes, and of DRBD that was configured by hand.

use crm_health::ClusterState;
use crm_service::{Problem, Service};
use serde::Serialize;
use utoipa::ToSchema;
use volume_workload::copies::{Condition, Copies};
use volume_workload::definition::{Definition, drbd_device};
use volume_workload::resources;

use crate::state::facts;
use crate::{Cluster, ErrorKind};

/// A replicated volume, or a DRBD resource that was configured by hand.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = VolumeStatus)]
pub struct Volume {
    /// Its name, or else the id of the DRBD primitive.
    pub name: String,
    /// `healthy`, `degraded`, `split-brain`, `stopped` or `unknown`.
    pub state: &'static str,
    /// The size of the file system, or else of the DRBD device.
    pub size_bytes: Option<u64>,
    /// The free space of the file system, while it is mounted.
    pub free_bytes: Option<u64>,
    /// The DRBD device. This and the next three are missing if DRBD was configured by hand.
    pub device: Option<String>,
    /// The TCP port for replication.
    pub port: Option<u16>,
    /// The type of the file system.
    pub file_system: Option<&'static str>,
    /// Where it is mounted.
    pub directory: Option<String>,
    /// The node on which it can be written.
    pub primary: Option<String>,
    /// The resources that depend on it.
    pub users: Vec<String>,
    pub copies: Vec<Copy>,
    /// What `systole health` says about its copies.
    pub problems: Vec<Problem>,
}

/// One node's copy of a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = VolumeCopy)]
pub struct Copy {
    pub node: String,
    /// `current`, `syncing`, `outdated`, `unconfirmed`, `disk-failed`, `diverged`, `stopped` or `unknown`.
    pub state: &'static str,
    /// How much of a sync is done.
    pub percent: Option<u64>,
    /// What a sync has yet to copy.
    pub out_of_sync_bytes: Option<u64>,
    /// The backing device.
    pub device: Option<String>,
    /// The address for replication.
    pub address: Option<String>,
}

/// All volumes in a state of the cluster.
pub fn all(cluster: &ClusterState) -> Vec<Volume> {
    let primitives = resources::drbd_primitives(&cluster.cib).into_iter();
    primitives.filter_map(|(id, _)| Some(describe(cluster, cluster.service(id)?))).collect()
}

/// # Errors
/// If the cluster cannot be read.
pub fn list(cluster: &mut Cluster) -> anyhow::Result<Vec<Volume>> {
    Ok(all(&facts::state(cluster)?))
}

/// # Errors
/// If there is no such volume.
pub fn show(cluster: &mut Cluster, name: &str) -> anyhow::Result<Volume> {
    let found = list(cluster)?.into_iter().find(|volume| volume.name == name);
    found.ok_or_else(|| {
        ErrorKind::NotFound
            .error(format!("the volume {name} does not exist; see 'systole volume list'"))
    })
}

fn describe(cluster: &ClusterState, service: &Service) -> Volume {
    let cib = &cluster.cib;
    let name = resources::volume_name(cib, &service.id);
    let definition = Definition::of(cib, name).ok();
    let mut copies = Copies::read(cib, &cluster.replicated(&service.id));
    if cluster.is_cut_off() {
        let nodes = definition.iter().flat_map(Definition::nodes);
        let is_unknown =
            |node: &&str| cluster.is_out_of_sight(node) && !copies.states.contains_key(*node);
        let unknown = Vec::from_iter(nodes.filter(is_unknown).map(str::to_owned));
        copies.unknown.extend(unknown);
    }
    let mount = definition.as_ref().and_then(|_| resources::mount(cib, name));

    let nodes: Vec<&str> = match &definition {
        Some(definition) => definition.nodes().into(),
        None => copies.states.keys().chain(&copies.unknown).map(String::as_str).collect(),
    };
    let state = if copies.has_split_brain() {
        "split-brain"
    } else if !copies.unknown.is_empty() {
        "unknown"
    } else if copies.states.is_empty() {
        "stopped"
    } else if service.lack_of_copies.is_some() || !service.problems.is_empty() {
        "degraded"
    } else {
        "healthy"
    };

    let of_device = copies.states.values().map(|state| state.bytes).max();
    Volume {
        name: name.to_owned(),
        state,
        size_bytes: definition.as_ref().map(|own| own.bytes).or(of_device),
        free_bytes: copies
            .primary()
            .and_then(|(_, state)| state.mount)
            .map(|mount| mount.free_bytes),
        device: definition.as_ref().map(|own| drbd_device(own.minor)),
        port: definition.as_ref().map(|own| own.port),
        file_system: mount.map(|(_, kind)| kind.name()),
        directory: mount.map(|(directory, _)| directory.to_owned()),
        primary: service.primary().map(str::to_owned),
        users: definition.iter().flat_map(|_| resources::users(cib, name)).collect(),
        copies: nodes.into_iter().map(|node| copy(&copies, definition.as_ref(), node)).collect(),
        problems: service.problems.iter().chain(&service.lack_of_copies).cloned().collect(),
    }
}

fn copy(copies: &Copies, definition: Option<&Definition>, node: &str) -> Copy {
    let condition = copies.condition(node);
    let percent = match condition {
        Condition::Syncing { percent } => Some(percent),
        _ => None,
    };
    let disk = definition.and_then(|definition| definition.disk_on(node));
    Copy {
        node: node.to_owned(),
        state: condition.name(),
        percent,
        out_of_sync_bytes: percent
            .and(copies.states.get(node))
            .map(|state| state.out_of_sync_bytes),
        device: disk.map(|disk| disk.device.clone()),
        address: disk.map(|disk| disk.address.to_string()),
    }
}
