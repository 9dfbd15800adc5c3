//! Turns a request for a volume into the order for its procedure.

use std::time::Duration;

use crate::state::paths;
use cib_store::Operation;
use cib_xml::Doc;
use crm_api::secret::Secret;
use crm_procedures::edit::{self, outermost};
use crm_procedures::kinds::Work;
use crm_readiness::paths::{Place, Purpose};
use volume_workload::definition::{self, Disk, check_name};
use volume_workload::job::{self, Backing};
use volume_workload::procedures::{Candidate, Create, Order};
use volume_workload::request::New;
use volume_workload::{resources, size};

use super::{ProgressFn, address_of, find, keep_secret, leader, resize, ties};
use crate::configure::resource;
use crate::shared::random;
use crate::state::{facts, inquiry};
use crate::workloads::database::check::fencing;
use crate::writing::disruption::DisruptionPolicy;
use crate::writing::procedure::{self, Follower};
use crate::writing::transaction::Transaction;
use crate::{Cluster, ErrorKind};

/// How long the command follows a copy of existing data, which reports no progress. This is the procedure's own
/// limit for that step.
const COPY_TIME: Duration = Duration::from_secs(86_400);

/// Creates a volume, and describes the result. A forced policy also does without fencing.
///
/// # Errors
/// If it is refused, or fails and is undone.
pub fn create(
    cluster: &mut Cluster,
    new: &New,
    policy: DisruptionPolicy,
    on_step: ProgressFn<'_>,
) -> anyhow::Result<String> {
    cluster.ensure_live()?;
    check_name(&new.name).map_err(|reason| ErrorKind::Usage.error(reason))?;
    let cib = cluster.cib()?;
    if cib.root().find_id(&new.name).is_some() || definition::exists(&cib, &new.name) {
        return Err(
            ErrorKind::Exists.error(format!("'{}' already exists: choose another name", new.name))
        );
    }

    let order = order(cluster, &cib, new)?;
    if !policy.is_forced() {
        let nodes = Vec::from_iter(order.candidates.iter().map(|candidate| candidate.node.clone()));
        let problems = fencing(cluster, &cib, &nodes)?;
        if !problems.is_empty() {
            return Err(ErrorKind::Refused
                .error(format!("a volume needs fencing, but {}", problems.join("; "))));
        }
        ensure_replication(cluster, &cib, &order)?;
    }

    run_creation(cluster, &new.name, Create::new(order, random::number()?), policy, on_step)
}

/// Refuses a volume whose nodes could not reach each other at the port that it is likely to get.
fn ensure_replication(cluster: &mut Cluster, cib: &Doc, order: &Order) -> anyhow::Result<()> {
    let Some(port) = order.likely_port(cib) else { return Ok(()) };
    let candidates = order.candidates.iter();
    let places = Vec::from_iter(candidates.map(|one| (one.node.clone(), Place::Own(one.address))));

    let problems = paths::try_replication(cluster, &order.name, Purpose::Partner, port, &places)?;
    if problems.is_empty() {
        return Ok(());
    }
    let reason = format!("the volume {} could not replicate: {}", order.name, problems.join("; "));
    Err(ErrorKind::Refused.error(reason))
}

/// Gives a volume that has lost both copies new disks, on the same nodes. Of `new`, only the name, the disks, the
/// addresses and `from` count; by default they are of the same kind as before.
///
/// # Errors
/// If it is refused, or fails and is undone.
pub fn recreate(
    cluster: &mut Cluster,
    new: &New,
    policy: DisruptionPolicy,
    on_step: ProgressFn<'_>,
) -> anyhow::Result<String> {
    cluster.ensure_live()?;
    let cib = cluster.cib()?;
    let name = &new.name;
    let former = find(&cib, name)?;
    let (directory, file_system) = resources::mount(&cib, name).ok_or_else(|| {
        ErrorKind::Invalid.error(format!("{name} is not a file system of type ext4 or xfs"))
    })?;

    let mut named = new.from.iter().chain(new.devices.keys()).chain(new.addresses.keys());
    if let Some(node) = named.find(|node| former.disk_on(node).is_none()) {
        let [one, other] = former.nodes();
        let reason = format!("the copies of {name} are on {one} and {other}, not on {node}");
        return Err(ErrorKind::Usage.error(reason));
    }

    let state = facts::state(cluster)?;
    let beside = state.instances_of(leader(&cib, name)).find_map(|mount| state.host(mount));
    let first = new.from.clone().or(beside.map(|node| node.name.to_string()));
    let mut candidates = Vec::from_iter(former.disks.iter().map(|disk| successor(disk, new)));
    candidates.sort_by_key(|candidate| Some(&candidate.node) != first.as_ref());

    let order = Order {
        name: name.clone(),
        bytes: Some(former.bytes),
        file_system,
        directory: directory.to_owned(),
        candidates,
        has_data: new.from.is_some(),
        wipes: new.wipes,
        ..Order::default()
    };
    let creation = Create::in_place_of(former, order, random::number()?);
    run_creation(cluster, name, creation, policy, on_step)
}

fn successor(lost: &Disk, new: &New) -> Candidate {
    let backing = match (new.devices.get(&lost.node), &new.backing, &lost.group) {
        (Some(device), ..) => Backing::Device(device.clone()),
        (None, Backing::Automatic, Some(group)) => Backing::Group(group.clone()),
        (None, Backing::Automatic, None) => Backing::Device(lost.device.clone()),
        (None, given, _) => given.clone(),
    };
    let address = new.addresses.get(&lost.node).copied().unwrap_or(lost.address);
    Candidate { node: lost.node.clone(), address, backing }
}

fn run_creation(
    cluster: &mut Cluster,
    name: &str,
    creation: Create,
    policy: DisruptionPolicy,
    on_step: ProgressFn<'_>,
) -> anyhow::Result<String> {
    // Another creation of this name would otherwise get a new secret halfway.
    let work = Work::new(creation);
    let objections = procedure::objections(cluster, &work, policy)?;
    if !objections.is_empty() {
        return Err(crate::writing::disruption::refusal(&objections));
    }
    let secret = Secret::new(random::password()?).map_err(anyhow::Error::msg)?;
    keep_secret(cluster, name, Some(secret))?;

    let follower = Follower { timeout: COPY_TIME, ..Follower::to_the_end(on_step) };
    let result = procedure::run(cluster, work.clone(), policy, follower);

    // A refusal by the nodes leaves nothing behind, unless another creation of this name has begun since.
    let is_refused =
        result.as_ref().is_err_and(|error| ErrorKind::of(error) == Some(ErrorKind::Refused));
    if is_refused
        && procedure::objections(cluster, &work, policy).is_ok_and(|found| found.is_empty())
    {
        keep_secret(cluster, name, None).ok();
    }
    Ok(result?.summary)
}

fn order(cluster: &mut Cluster, cib: &Doc, new: &New) -> anyhow::Result<Order> {
    let mut candidates = Vec::new();
    for node in nodes(cluster, cib, new)? {
        let address = match new.addresses.get(&node) {
            Some(address) => *address,
            None => address_of(cluster, &node)?,
        };
        let backing =
            new.devices.get(&node).cloned().map_or_else(|| new.backing.clone(), Backing::Device);
        if new.bytes.is_none() && !matches!(backing, Backing::Device(_)) {
            return Err(ErrorKind::Usage.error(format!("give --size, or a --device for {node}")));
        }
        candidates.push(Candidate { node, address, backing });
    }

    let mut users = Vec::new();
    for user in &new.users {
        resource::find(cib, user)?;
        users.push(outermost(cib, user).to_owned());
    }
    users.sort();
    users.dedup();

    let directory = new.directory.as_deref().map(|directory| directory.trim_end_matches('/'));
    Ok(Order {
        name: new.name.clone(),
        bytes: new.bytes,
        file_system: new.file_system,
        directory: directory.map_or_else(|| format!("/srv/{}", new.name), str::to_owned),
        candidates,
        has_data: new.from.is_some(),
        needs_first: new.first.is_some(),
        users,
        with: new.with.as_deref().map(|other| leader(cib, other).to_owned()),
        wipes: new.wipes,
    })
}

/// The candidates, the preferred one first.
fn nodes(cluster: &mut Cluster, cib: &Doc, new: &New) -> anyhow::Result<Vec<String>> {
    let state = facts::state(cluster)?;
    let mut first = new.from.clone().or(new.first.clone());

    let mut nodes = if !new.nodes.is_empty() {
        new.nodes.clone()
    } else if let Some(other) = &new.with {
        let host = state.instances_of(other).find_map(|mount| state.host(mount));
        first = first.or(host.map(|node| node.name.to_string()));
        find(cib, other)?.disks.map(|disk| disk.node).into()
    } else if new.devices.len() > 1 {
        new.devices.keys().cloned().collect()
    } else {
        first.get_or_insert_with(|| state.info.name.clone());
        let usable = state.view.nodes.iter().filter(|node| state.is_online(node) && !node.standby);
        usable.map(|node| node.name.to_string()).collect()
    };

    let listed = nodes.join(", ");
    if (!new.nodes.is_empty() || new.devices.len() > 1) && nodes.len() != 2 {
        return Err(
            ErrorKind::Usage.error(format!("a volume has two copies, but the nodes are {listed}"))
        );
    }
    // Otherwise the order to erase would hit devices that the operator has not looked at.
    if new.wipes && nodes.len() > 2 {
        return Err(ErrorKind::Usage.error("--wipe needs --nodes"));
    }
    let sources = new.from.iter().chain(&new.first);
    let mut named = sources.chain(new.devices.keys()).chain(new.addresses.keys());
    if let Some(node) = named.find(|node| !nodes.contains(node)) {
        return Err(ErrorKind::Usage
            .error(format!("{node} is not among the nodes for the volume: {listed}")));
    }

    nodes.sort_by_key(|node| Some(node) != first.as_ref());
    Ok(nodes)
}

/// Describes what [`provide`] would do.
pub fn shortfalls(cib: &Doc, wanted: &[New]) -> Vec<String> {
    let mut lines = Vec::new();
    for New { name, bytes, directory, from, users, .. } in wanted {
        let size = size::show(bytes.unwrap_or_default());
        let directory = directory.as_deref().unwrap_or_default();
        match (find(cib, name), from) {
            (Ok(volume), _) if Some(volume.bytes) >= *bytes => {}
            (Ok(_), _) => lines.push(format!("grow the volume {name} to {size}")),
            (Err(_), None) => {
                lines.push(format!("create the volume {name} with {size}, at {directory}"))
            }
            (Err(_), Some(node)) => {
                let stops = if users.is_empty() {
                    String::new()
                } else {
                    format!(", which stops {}", users.join(", "))
                };
                lines.push(format!("create the volume {name} with {size}, and copy {directory} on {node} to it{stops}"));
            }
        }
    }
    if !missing_ties(cib, wanted).is_empty() {
        lines.push("keep the existing volumes on one node".to_owned());
    }
    lines
}

/// Asks the nodes whether they could hold the new volumes among `wanted`, as a creation would. It changes nothing, and
/// returns a warning for each node that has not answered.
///
/// # Errors
/// If the nodes could not hold one.
pub fn rehearse(cluster: &mut Cluster, wanted: &[New]) -> anyhow::Result<Vec<String>> {
    let mut warnings = Vec::new();
    if !cluster.is_live() {
        return Ok(warnings);
    }

    let cib = cluster.cib()?;
    for new in wanted.iter().filter(|new| !definition::exists(&cib, &new.name)) {
        let order = order(cluster, &cib, new)?;
        let mut calls = Vec::new();
        for (node, job) in order.inspections() {
            let params = vec![(job::PARAMETER.to_owned(), serde_json::to_string(&job)?)];
            calls.push(inquiry::survey(node, volume_workload::AGENT, &new.name, params));
        }
        let Some(results) = inquiry::calls(cluster, &calls)? else { break };

        let mut problems = Vec::new();
        let mut lacks_needed = false;
        for (index, (call, result)) in calls.iter().zip(results).enumerate() {
            match result.map(inquiry::output_of) {
                Ok(Ok(_)) => {}
                Ok(Err(reason)) => {
                    lacks_needed |= order.needs(index);
                    problems.push(format!("{}: {reason}", call.node));
                }
                Err(silence) => warnings.push(format!(
                    "it is not known whether {} could hold the volume {}: {silence}",
                    call.node, new.name
                )),
            }
        }

        if !problems.is_empty() && (lacks_needed || calls.len() - problems.len() < 2) {
            let reason =
                format!("the volume {} could not be created: {}", new.name, problems.join("; "));
            return Err(ErrorKind::Refused.error(reason));
        }
    }
    Ok(warnings)
}

/// Volumes that were created by hand may move independently. Those on different nodes are meant to.
fn missing_ties(cib: &Doc, wanted: &[New]) -> Vec<Operation> {
    let existing = wanted.iter().filter(|new| definition::exists(cib, &new.name));
    ties(cib, &Vec::from_iter(existing.map(|new| new.name.clone()))).unwrap_or_default()
}

/// Creates or grows the volumes of one application, so that they are all mounted on one node.
///
/// # Errors
/// If one cannot be created or grown. Those before it stay.
pub fn provide(
    cluster: &mut Cluster,
    wanted: &[New],
    policy: DisruptionPolicy,
    on_step: ProgressFn<'_>,
) -> anyhow::Result<()> {
    let cib = cluster.cib()?;
    if !missing_ties(&cib, wanted).is_empty() {
        Transaction::new(policy)
            .apply(cluster, &mut |_, cib| Ok(edit::all(missing_ties(cib, wanted))))?;
    }

    let mut ordered = Vec::from_iter(wanted);
    // The first one decides the nodes of all.
    ordered.sort_by_key(|new| {
        (!definition::exists(&cib, &new.name), new.from.is_none(), new.first.is_none())
    });

    for new in &ordered {
        let result = match (find(&cib, &new.name), new.bytes) {
            (Ok(volume), Some(bytes)) if bytes > volume.bytes => {
                resize(cluster, &new.name, bytes, on_step)?
            }
            (Ok(_), _) => continue,
            (Err(_), _) => {
                let with = Some(ordered[0].name.clone()).filter(|first| *first != new.name);
                create(cluster, &New { with, ..(*new).clone() }, policy, on_step)?
            }
        };
        on_step(&result);
    }
    Ok(())
}
