//! Problems of nodes, their links and their fencing.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::reachability::{self, Unreachable};
use common_text::command;
use crm_api::secret::DOUBTFUL_VALUES;
use crm_fencer::{Ready, Record, State, Verdict, listens_for_dumps};
use crm_graph::NODE_UNFENCED;
use crm_history::Absence;
use crm_scheduler::overview::{NodeSort, NodeView, Overview};

use super::abandon::or_abandon_node;
use super::{Code, Command, Problem, Remedy, links, partial};
use crate::outage::Outage;
use crate::state::ClusterState;
use crate::status::{FenceState, Fencing, Node, NodeFlag, Status, last_of_each};
use crate::{fates, time};

const START: &str = "Start the node and its daemon";

pub(super) fn problems(cluster: &ClusterState, status: &Status) -> Vec<Problem> {
    let mut found = Vec::new();
    for node in &cluster.view.nodes {
        let fence = status.fencing.iter().find(|fence| *fence.target == *node.name);
        found.extend(lost(cluster, node, fence));
        if node.online {
            found.extend(fence.and_then(not_unfenced));
            found.extend(unreachable_addresses(node));
            found.extend(replaced_edits(node));
        }
    }

    let objected = partial::objected(cluster);
    for (name, why) in
        cluster.info.detained.iter().filter(|(name, _)| !objected.contains(name.as_str()))
    {
        let cause = format!("Node {name} cannot leave the cluster: {why}");
        let remedy = Remedy::repair("After shutdown-escalation it leaves anyway");
        found.push(Problem::new(Code::NodeCannotLeave, cause, remedy).on(name));
    }
    found.extend(after_fencing(cluster, status));
    found.extend(partial::problems(cluster));
    found.extend(outdated_secrets(cluster));

    let expected = status.nodes.iter().filter(|node| is_expected(cluster, status, &node.name));
    let running = partial::running_outside(cluster);
    for node in expected {
        let Some(mut problem) = out_of_service(node) else { continue };
        if problem.code == Code::NodeOffline && running.contains(node.name.as_str()) {
            problem
                .set_remedy(Remedy::repair("Its daemon runs; remove the cause that keeps it out"));
        } else if problem.code == Code::NodeOffline && has_failed_connection(status, &node.name) {
            let cleanup = Command::CleanUp { resource: node.name.clone() };
            problem.set_remedy(Remedy::after_repair(
                "Start the node and its daemon, and run",
                cleanup,
            ));
        } else if is_merely_offline(node) {
            problem.set_remedy(or_abandon_node(cluster, Remedy::repair(START), &node.name));
        }
        found.push(problem);
    }
    found.extend(links::problems(cluster));
    found
}

/// Without a `reconnect_interval`, a member does not try a remote node again after a failed start.
fn has_failed_connection(status: &Status, node: &str) -> bool {
    let mut keys =
        status.failures.iter().filter_map(|failure| cib_model::parse_op_key(&failure.operation));
    keys.any(|(id, action, _)| id == node && action == "start")
}

/// A guest's absence is a problem of its resource, and a remote node's connection may be disabled.
fn is_expected(cluster: &ClusterState, status: &Status, name: &str) -> bool {
    match cluster.view.nodes.iter().find(|node| *node.name == *name).map(|node| node.sort) {
        Some(NodeSort::Guest) => false,
        Some(NodeSort::Remote) => {
            let mut primitives = status.resources.iter().flat_map(|top| top.leaves());
            primitives.any(|connection| connection.id == name && connection.is_wanted())
        }
        Some(NodeSort::Cluster) | None => true,
    }
}

fn has_left_for_disk(node: &Node) -> bool {
    node.absence.as_ref().is_some_and(|away| away.disk_fault.is_some())
}

fn is_merely_offline(node: &Node) -> bool {
    node.state.has(NodeFlag::Offline) && !has_left_for_disk(node)
}

pub(super) fn out_of_service(node: &Node) -> Option<Problem> {
    let (code, remedy) = if has_left_for_disk(node) {
        (Code::NodeOffline, Remedy::repair(partial::DISK_REMEDY))
    } else if node.state.has(NodeFlag::Offline) {
        (Code::NodeOffline, Remedy::repair(START))
    } else if node.state.has(NodeFlag::Joining) {
        (Code::NodeOffline, Remedy::wait("If this persists, see its log"))
    } else if node.state.has(NodeFlag::StandbyAfterFailure) {
        let cleanup = Command::CleanUpNode { node: node.name.clone() };
        (Code::NodeFailed, Remedy::after_repair("Repair the failed resource, and run", cleanup))
    } else {
        return None;
    };

    let since = node.absence.as_ref().map(|away| format!(" {}", away.since())).unwrap_or_default();
    let cause = format!("Node {} is {}{since}", node.name, node.state);
    Some(Problem::new(code, cause, remedy).on(&node.name))
}

/// A standby is intended, so these are listed only as the causes of other problems.
pub(super) fn standbys(status: &Status) -> Vec<Problem> {
    let mut found = Vec::new();
    for node in
        status.nodes.iter().filter(|node| node.is_online() && node.state.has(NodeFlag::Standby))
    {
        let name = &node.name;
        // Ending the standby would interrupt a reboot or a drill.
        let remedy = if status.procedures.iter().any(|procedure| procedure.nodes.contains(name)) {
            Remedy::watch(command!("systole procedure list"))
        } else {
            Remedy::run("To end that, run", Command::Unstandby { node: name.clone() })
        };
        found.push(
            Problem::new(Code::NodeInStandby, format!("Node {name} is in standby"), remedy)
                .on(name),
        );
    }
    found
}

fn lost(cluster: &ClusterState, node: &NodeView, fence: Option<&Fencing>) -> Option<Problem> {
    let name = &*node.name;
    let waits = fates::waits_of(cluster, name).map(|what| format!(". The fence waits for {what}"));

    // Only the DC knows that a reading has ended the grace period.
    let is_being_fenced = node.unclean && waits.is_some();
    if !is_being_fenced
        && let Some((_, left_ms)) = cluster.info.awaited.iter().find(|(awaited, _)| awaited == name)
    {
        let cause = format!(
            "Node {name} is missing. Its resources are not recovered until it returns, its fence \
             device reports it as off, or the grace period ends in {:.1} s",
            *left_ms as f64 / 1000.0
        );
        return Some(
            Problem::new(Code::NodeLost, cause, Remedy::watch(command!("systole membership")))
                .on(name),
        );
    }
    if !node.unclean {
        return None;
    }

    let state = if node.online { "is unclean" } else { "was lost" };
    let waits = waits.unwrap_or_default();
    if let Some(fence) = fence
        && let Some(reason) = &fence.reason
    {
        let cause = format!(
            "Node {name} {state} and could not be fenced: {reason}. Its resources will not be \
             recovered until fencing succeeds; {}{waits}",
            retry(fence)
        );
        let lead = "Repair its fence device. If you have verified that the node is down, run";
        let remedy = Remedy::after_repair(lead, Command::ConfirmDown { node: name.to_owned() });
        let remedy = or_abandon_node(cluster, remedy, name);
        return Some(Problem::new(Code::FencingFailed, cause, remedy).on(name));
    }

    let cause = format!(
        "Node {name} {state}; its resources will be recovered once it has been fenced{waits}"
    );
    Some(Problem::new(Code::NodeLost, cause, Remedy::watch(command!("systole incident"))).on(name))
}

fn retry(fence: &Fencing) -> &'static str {
    if fence.given_up {
        "the operation is retried when the configuration or the membership changes, or after \
         cluster-recheck-interval"
    } else {
        "the operation is being retried"
    }
}

fn not_unfenced(fence: &Fencing) -> Option<Problem> {
    if fence.action.cuts_off() || fence.state == FenceState::Done {
        return None;
    }

    let node = &fence.target;
    let what = match &fence.reason {
        Some(reason) => format!("could not be unfenced: {reason}; {}", retry(fence)),
        None => "is being unfenced".to_owned(),
    };
    let cause = format!(
        "Node {node} {what}. Resources that require unfencing do not start there until unfencing \
         succeeds"
    );
    Some(
        Problem::new(
            Code::NodeNotUnfenced,
            cause,
            Remedy::repair("If this persists, check its fence device"),
        )
        .on(node),
    )
}

/// Fenced nodes that stay away for a known reason.
fn after_fencing(cluster: &ClusterState, status: &Status) -> Vec<Problem> {
    let is_listener = |device: &str| {
        let agents = cluster.view.resources.iter().filter(|rsc| *rsc.def.id == *device);
        agents.filter_map(|rsc| rsc.def.agent.as_deref()).any(listens_for_dumps)
    };

    let mut found = Vec::new();
    for last in last_of_each(&cluster.fences) {
        // The fencing history outlasts a node that has been removed.
        let is_known = status.nodes.iter().any(|node| node.name == last.target);
        if !is_known || !is_expected(cluster, status, &last.target) {
            continue;
        }

        if let Some(cause) = left_off(last, &cluster.view, &cluster.outages) {
            let remedy = Remedy::repair("Then check its fence device");
            found.push(Problem::new(Code::NodeLeftOff, cause, remedy).on(&last.target));
        }
        for away in cluster.outages.iter().filter(|away| away.timeline.node == last.target) {
            found.extend(dumping(&away.timeline, last, is_listener, cluster.now.offset));
        }
    }
    found
}

/// Warns about a node that could not be powered on after fencing, unless it has rejoined or been removed since.
fn left_off(failure: &Record, view: &Overview, away: &[Outage]) -> Option<String> {
    let node = view.nodes.iter().find(|node| *node.name == *failure.target)?;
    let at_ms = failure.at_s.saturating_mul(1000);
    // A node fenced while still a member is recorded as absent slightly later.
    let has_left_again = |away: &Outage| {
        away.timeline.node == failure.target
            && away.timeline.since_ms > at_ms.saturating_add(10_000)
    };
    failure.left_off().filter(|_| !node.online && !away.iter().any(has_left_again))
}

/// Warns about a node that counts as fenced because it reported a crash dump: it appears to be off, and an
/// operator might restart it. `last` is its last fence.
fn dumping(
    absence: &Absence,
    last: &Record,
    is_listener: impl Fn(&str) -> bool,
    offset: i32,
) -> Option<Problem> {
    let at_ms = last.at_s.saturating_mul(1000);
    // The node may have rejoined and been shut down since.
    let is_current = at_ms.saturating_add(1000) > absence.since_ms;
    if !is_current || last.state != State::Done || !is_listener(last.device.as_deref()?) {
        return None;
    }

    let node = &last.target;
    let cause = format!(
        "Node {node} crashed and has been writing a crash dump since {}",
        time::text(at_ms, offset)
    );
    let remedy = "It reboots automatically when the dump is complete; check its console before you \
                  restart it";
    Some(Problem::new(Code::NodeDumping, cause, Remedy::wait(remedy)).on(node))
}

pub(super) fn fence_readiness(cluster: &ClusterState) -> Vec<Problem> {
    let mut found = Vec::new();
    for verdict in Verdict::all(&cluster.fence_readiness) {
        let code = match verdict.state {
            Ready::Yes => continue,
            Ready::Unknown => Code::FencingUnchecked,
            Ready::Reduced => Code::FencingReduced,
            Ready::No => Code::CannotFence,
        };
        let details = command!("systole stonith readiness");
        let remedy = if verdict.state != Ready::Unknown {
            let of_refusal = verdict.nodes.iter().find_map(|node| cluster.remedy_for_refusal(node));
            of_refusal.unwrap_or_else(|| Remedy::see(details))
        } else if let Some(node) = without_disks_in_maintenance(&cluster.view, &verdict.nodes) {
            let lead = format!("{node} is not unfenced during its maintenance. To end that, run");
            Remedy::run(&lead, Command::EndNodeMaintenance { node: node.to_owned() })
        } else {
            Remedy::watch(details)
        };
        let mut problem = Problem::new(code, verdict.to_string(), remedy);
        problem.subject.nodes = verdict.nodes;
        found.push(problem);
    }
    found
}

/// A member that would fence `targets` through shared disks, if maintenance keeps all such members from being unfenced.
fn without_disks_in_maintenance<'a>(view: &'a Overview, targets: &[String]) -> Option<&'a str> {
    let is_unfenced =
        |node: &&NodeView| node.attrs.iter().any(|(name, _)| **name == *NODE_UNFENCED);
    let members = view.nodes.iter().filter(|node| node.online && node.sort == NodeSort::Cluster);
    let (victims, others): (Vec<_>, Vec<_>) =
        members.partition(|node| targets.iter().any(|target| **target == *node.name));

    let are_kept_out = others.iter().all(|node| node.maintenance && !is_unfenced(node));
    if !are_kept_out || !victims.iter().any(is_unfenced) {
        return None;
    }
    others.first().map(|node| &*node.name)
}

fn outdated_secrets(cluster: &ClusterState) -> Vec<Problem> {
    let online = cluster.view.nodes.iter().filter(|node| node.online);
    let reports =
        online.flat_map(|node| &node.attrs).filter(|(name, _)| name.starts_with(DOUBTFUL_VALUES));
    let causes = BTreeSet::from_iter(reports.map(|(_, cause)| &**cause));

    let set = command!("systole secret set");
    let remedy =
        Remedy::repair(format!("Start the offline nodes, or set the value again with {set}"))
            .naming(&set);
    let problem = |places| {
        let cause = format!(
            "The secret value of {places} may be outdated, because a member is new or has lost its copy"
        );
        Problem::new(Code::SecretOutdated, cause, remedy.clone())
    };
    causes.into_iter().map(problem).collect()
}

fn replaced_edits(node: &NodeView) -> Vec<Problem> {
    let mut found = Vec::new();
    for (name, path) in &node.attrs {
        if name.starts_with(membership_conf::SAVED_EDIT_ATTRIBUTE) {
            let cause = format!(
                "The edited corosync.conf of {} was replaced by the cluster's, and saved there as {path}",
                node.name
            );
            let lead = "To apply the edit, make it on all nodes and run";
            let remedy = Remedy::after_repair(lead, command!("systole cluster reload").into())
                .followed_by(". Delete the saved file to dismiss this message");
            found.push(Problem::new(Code::EditReplaced, cause, remedy).on(&node.name));
        }
    }
    found
}

fn unreachable_addresses(node: &NodeView) -> Vec<Problem> {
    let mut by_reason: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (name, value) in &node.attrs {
        let Some(id) = name.strip_prefix(reachability::PREFIX) else { continue };
        if let Unreachable { is_confirmed: true, reason } = Unreachable::parse(value) {
            by_reason.entry(reason).or_default().push(id);
        }
    }

    let mut found = Vec::new();
    for (reason, ids) in by_reason {
        let cause = format!("Clients cannot reach {} on {}: {reason}", ids.join(", "), node.name);
        let remedy = Remedy::repair(
            "The node is used only as a last resort; check its cable and switch port. No \
                      cleanup is needed",
        );
        found.push(Problem::new(Code::AddressUnreachable, cause, remedy).on(&node.name));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crash_dump_is_reported_only_for_current_outage() {
        let story = Absence { node: "b".to_owned(), since_ms: 50_500, ..Absence::default() };
        let fence = |device: &str, at_s: u64, state: &str| -> Record {
            let id =
                serde_json::json!({"owner": "a", "incarnation": 1, "asked_by": "a", "number": 1});
            let record = serde_json::json!({
                "id": id, "target": "b", "action": "off", "incarnation": null, "client": "c",
                "state": state, "cause": null, "device": device, "executor": null, "at_s": at_s
            });
            serde_json::from_value(record).unwrap()
        };
        let told = |record| dumping(&story, &record, |device| device == "dump", 0).is_some();
        assert!(told(fence("dump", 50, "Done")) && told(fence("dump", 60, "Done")));
        assert!(!told(fence("dump", 40, "Done")), "it was back since");
        assert!(!told(fence("bmc", 60, "Done")) && !told(fence("dump", 60, "Pending")));
    }
}
