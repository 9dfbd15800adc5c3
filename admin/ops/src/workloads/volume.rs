//! Replicated volumes. The changes are procedures: see [`volume_workload::procedures`].

mod create;
mod status;

use std::net::{IpAddr, SocketAddr};

use cib_store::Operation;
use cib_xml::Doc;
use crm_api::Request;
use crm_api::secret::{Change, Place, Secret};
use crm_procedures::edit;
use crm_procedures::kinds::Work;
pub use volume_workload::definition::FileSystem;
use volume_workload::definition::{self, Definition, SECRET, disk_id};
pub use volume_workload::job::Backing;
use volume_workload::procedures::{Delete, Promote, Reclaim, Replace, Replacement, Resize};
pub use volume_workload::request::New;
use volume_workload::resources;
pub use volume_workload::resources::mounted_at;
pub use volume_workload::size;

pub use self::create::{create, provide, recreate, rehearse, shortfalls};
pub use self::status::{Copy, Volume, all, list, show};
use crate::shared::random;
use crate::writing::disruption::DisruptionPolicy;
use crate::writing::procedure::{self, Follower};
use crate::{Cluster, ErrorKind};

/// Receives each step.
pub type ProgressFn<'a> = &'a mut dyn FnMut(&str);

/// Where and how a copy is replaced.
#[derive(Clone, Debug, Default)]
pub struct NewCopy {
    /// By default, the node of the old copy.
    pub node: Option<String>,
    /// By default, the one that the old copy has on that node, or else the node's address in the cluster.
    pub address: Option<IpAddr>,
    pub backing: Backing,
    pub wipes: bool,
    pub accepts_loss: bool,
}

/// The definition of a volume that `systole volume` has made.
///
/// # Errors
/// If there is none.
pub fn find(cib: &Doc, name: &str) -> anyhow::Result<Definition> {
    if !definition::exists(cib, name)
        && resources::drbd_primitives(cib).iter().any(|(id, _)| *id == name)
    {
        return Err(ErrorKind::Refused
            .error(format!("{name} was configured by hand: change it with drbdadm")));
    }
    let kind = if definition::exists(cib, name) { ErrorKind::Invalid } else { ErrorKind::NotFound };
    Definition::of(cib, name).map_err(|reason| kind.error(reason))
}

/// Whether a path is on a volume, and so on no single node.
pub(crate) fn holds(cib: &Doc, path: &str) -> bool {
    let mut directories =
        std::path::Path::new(path).ancestors().filter_map(|directory| directory.to_str());
    directories.any(|directory| mounted_at(cib, directory).is_some())
}

/// The volume that decides where this one is mounted.
pub fn leader<'a>(cib: &'a Doc, name: &'a str) -> &'a str {
    resources::leader(cib, name)
}

/// The constraints with which an outermost resource uses volumes.
///
/// # Errors
/// If one does not exist, or if they are on different nodes.
pub fn use_all(cib: &Doc, user: &str, names: &[String]) -> anyhow::Result<Operation> {
    let uses = names.iter().map(|name| resources::add_user(name, user));
    Ok(edit::all(uses.chain(ties(cib, names)?)))
}

/// The constraints that are missing for volumes to be mounted on one node.
fn ties(cib: &Doc, names: &[String]) -> anyhow::Result<Vec<Operation>> {
    let mut operations = Vec::new();
    for name in names {
        let nodes = find(cib, name)?.disks.map(|disk| disk.node);
        let first = find(cib, &names[0])?;
        if nodes.iter().any(|node| first.disk_on(node).is_none()) {
            let reason =
                format!("the volumes {} and {name} are not on the same two nodes", first.name);
            return Err(ErrorKind::Invalid.error(reason));
        }

        let [own, wanted] = [name, &first.name].map(|name| leader(cib, name));
        if own != wanted {
            operations.push(resources::keep_together(own, wanted));
        }
    }
    Ok(operations)
}

fn run(
    cluster: &mut Cluster,
    work: Work,
    policy: DisruptionPolicy,
    on_step: ProgressFn<'_>,
) -> anyhow::Result<String> {
    Ok(procedure::run(cluster, work, policy, Follower::to_the_end(on_step))?.summary)
}

/// The address that a member has in the cluster's first link.
fn address_of(cluster: &mut Cluster, node: &str) -> anyhow::Result<IpAddr> {
    let members = cluster.membership()?.members;
    let Some((.., text)) = members.iter().find(|(_, name, ..)| name == node) else {
        return Err(ErrorKind::Refused.error(format!("{node} is not an online cluster node")));
    };

    let address = text.parse().or_else(|_| text.parse().map(|socket: SocketAddr| socket.ip()));
    address.map_err(|_| {
        ErrorKind::Usage
            .error(format!("the address of {node} is not known; give it with --address"))
    })
}

fn keep_secret(cluster: &mut Cluster, name: &str, value: Option<Secret>) -> anyhow::Result<()> {
    let place =
        Place::new(&disk_id(name), SECRET).map_err(|reason| ErrorKind::Usage.error(reason))?;
    cluster.ask(Request::KeepSecret(Change { place, value })).map(drop)
}

/// Like `run`, for a procedure on the volume `name`, which must exist.
fn run_on_existing(
    cluster: &mut Cluster,
    name: &str,
    work: Work,
    policy: DisruptionPolicy,
    on_step: ProgressFn<'_>,
) -> anyhow::Result<String> {
    cluster.ensure_live()?;
    find(&cluster.cib()?, name)?;
    run(cluster, work, policy, on_step)
}

/// Grows a volume. This and the following functions return a description of the result.
///
/// # Errors
/// If it is refused or fails.
pub fn resize(
    cluster: &mut Cluster,
    name: &str,
    bytes: u64,
    on_step: ProgressFn<'_>,
) -> anyhow::Result<String> {
    let work = Work::new(Resize::new(name, bytes, random::number()?));
    run_on_existing(cluster, name, work, DisruptionPolicy::NOW, on_step)
}

/// Replaces the copy on `old_node`, and waits for the sync.
///
/// # Errors
/// If it is refused or fails.
pub fn replace(
    cluster: &mut Cluster,
    name: &str,
    old_node: &str,
    new: &NewCopy,
    policy: DisruptionPolicy,
    on_step: ProgressFn<'_>,
) -> anyhow::Result<String> {
    cluster.ensure_live()?;
    let volume = find(&cluster.cib()?, name)?;
    let new_node = new.node.as_deref().unwrap_or(old_node);
    let address = match new.address.or(volume.disk_on(new_node).map(|disk| disk.address)) {
        Some(address) => address,
        None => address_of(cluster, new_node)?,
    };

    let order = Replacement {
        old_node: old_node.to_owned(),
        new_node: new_node.to_owned(),
        address,
        backing: new.backing.clone(),
        wipes: new.wipes,
        accepts_loss: new.accepts_loss,
    };
    // The guard would wait for the copy that the operator has just given up.
    let policy = if new.accepts_loss { DisruptionPolicy::Forced } else { policy };
    run(cluster, Work::new(Replace::new(name, order, random::number()?)), policy, on_step)
}

/// Removes a volume from the cluster, and keeps its disks.
///
/// # Errors
/// If it is in use, or does not stop.
pub fn delete(
    cluster: &mut Cluster,
    name: &str,
    policy: DisruptionPolicy,
    on_step: ProgressFn<'_>,
) -> anyhow::Result<String> {
    let result = run_on_existing(cluster, name, Work::new(Delete::new(name)), policy, on_step)?;
    keep_secret(cluster, name, None)?;
    Ok(result)
}

/// Continues with the only copy that is left.
///
/// # Errors
/// If it is refused or fails.
pub fn promote(
    cluster: &mut Cluster,
    name: &str,
    accepts_loss: bool,
    on_step: ProgressFn<'_>,
) -> anyhow::Result<String> {
    let work = Work::new(Promote::new(name, accepts_loss, random::number()?));
    run_on_existing(cluster, name, work, DisruptionPolicy::NOW, on_step)
}

/// Takes a deleted volume back.
///
/// # Errors
/// If it is refused or fails.
pub fn reclaim(
    cluster: &mut Cluster,
    name: &str,
    on_step: ProgressFn<'_>,
) -> anyhow::Result<String> {
    cluster.ensure_live()?;
    definition::check_name(name).map_err(|reason| ErrorKind::Usage.error(reason))?;
    let work = Work::new(Reclaim::new(name, random::number()?));
    let objections = procedure::objections(cluster, &work, DisruptionPolicy::NOW)?;
    if !objections.is_empty() {
        return Err(crate::writing::disruption::refusal(&objections));
    }

    keep_secret(
        cluster,
        name,
        Some(Secret::new(random::password()?).map_err(anyhow::Error::msg)?),
    )?;
    run(cluster, work, DisruptionPolicy::NOW, on_step)
}
