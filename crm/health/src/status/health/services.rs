//! Problems of resources.

use std::collections::BTreeMap;

use cib_model::monitor_retries::{self, Tolerated};
use cib_model::reachability::{self, Unreachable};
use cib_model::{OpDef, Role, Time, base_name};
use crm_scheduler::explain::{Obstacles, obstacles};

use super::{Code, HEADLINES_MAX, Problem};
use crate::failover::{Effort, stranded};
use crate::services;
use crate::state::ClusterState;
use crate::status::{Instances, Note, Resource, ResourceState, Status};

pub(super) fn problems(cluster: &ClusterState, status: &Status) -> Vec<Problem> {
    let mut found = conditions(status, &scheduler_reasons(cluster, status));
    if cluster.view.in_maintenance {
        found.retain(|problem| problem.code != Code::ResourceInMaintenance);
    }
    found.extend(unmonitored(cluster));
    found.extend(cut_off(cluster));
    found.extend(tolerated_failures(cluster));

    if let Some(checks) = &cluster.checks
        && !checks.is_empty()
    {
        for service in stranded(&cluster.view, checks) {
            let remedy = "After a repair, run 'systole readiness --check'";
            found.push(Problem::new(Code::NoFailover, service.warning(), remedy).of(&service.name));
        }
    }
    found
}

/// Why the first few services that are down cannot start. That takes a plan, so large clusters go without.
fn scheduler_reasons<'a>(cluster: &ClusterState, status: &'a Status) -> BTreeMap<&'a str, String> {
    let down = status.resources.iter().flat_map(Resource::down);
    let ids: Vec<&str> = down.map(|part| part.id.as_str()).take(HEADLINES_MAX).collect();
    let size = cluster.view.resources.len() * cluster.view.nodes.len();

    // With part of the CIB hidden, the plan would differ from the DC's.
    let mut reasons = BTreeMap::new();
    if ids.is_empty() || size > Effort::QUICK.0 || cluster.is_restricted() {
        return reasons;
    }

    for (id, Obstacles { causes, nodes, .. }) in obstacles(&cluster.model, cluster.model.now, ids) {
        if let Some(cause) = causes.first() {
            reasons.insert(id, cause.clone());
        } else if nodes.len() == cluster.view.nodes.len()
            && let Some((node, reason)) = nodes.first()
        {
            reasons.insert(id, format!("no node can run it ({node}: {reason})"));
        }
    }
    reasons
}

/// The problems that follow from the states of the resources. `reasons` tells why some cannot start.
pub(super) fn conditions(status: &Status, reasons: &BTreeMap<&str, String>) -> Vec<Problem> {
    let mut found = Vec::new();
    for top in &status.resources {
        found.extend(unattended(top));

        // A connection that is down shows as a problem of its node, and a blocked resource has one already.
        if !top.is_wanted() || top.is_connection() || top.has_note(Note::Blocked) {
            continue;
        }

        let down = top.down();
        for part in &down {
            found.push(not_running(part, reasons.get(&*part.id)));
        }
        if down.is_empty() {
            found.extend(incomplete(top));
        }
    }
    found
}

fn explain(id: &str) -> String {
    format!("See 'systole explain {id}'")
}

fn not_running(part: &Resource, obstacle: Option<&String>) -> Problem {
    let id = &part.id;
    let cause = if part.has_note(Note::Lost) {
        format!("{id} is not known to be running: its node is lost")
    } else if part.has_state(ResourceState::Starting) {
        format!("{id} is not running yet: it is starting")
    } else if let Some(obstacle) = obstacle {
        format!("{id} is not running: {obstacle}")
    } else {
        format!("{id} is not running")
    };

    let code = if part.is_fence_device() { Code::FenceDeviceStopped } else { Code::ServiceDown };
    Problem::new(code, cause, explain(id)).of(id)
}

/// Whether a clone or bundle should have a promoted instance, and has none.
pub(super) fn lacks_promoted(top: &Resource) -> bool {
    let is_pending =
        top.has_state(ResourceState::Promoting) && !top.has_state(ResourceState::Promoted);
    is_pending || top.instances.as_ref().is_some_and(|instances| instances.lacks_promoted)
}

/// What a resource lacks, although it is not known to be down.
fn incomplete(top: &Resource) -> Vec<Problem> {
    let id = &top.id;
    let problem = |code, cause: String| Problem::new(code, cause, explain(id)).of(id);
    let mut found = Vec::new();

    if lacks_promoted(top) {
        found.push(problem(
            Code::NotPromoted,
            format!("{id} is running, but no instance of it is promoted"),
        ));
    }
    match &top.instances {
        Some(Instances { running: running @ 1.., expected, .. }) if running < expected => {
            let cause = format!("{id} has only {running} of its {expected} instances");
            found.push(problem(Code::InstancesMissing, cause));
        }
        Some(Instances { running: 1.., .. }) => {}
        _ if top.has_state(ResourceState::Checking) => {
            found.push(problem(Code::ResourceUnchecked, format!("{id} has yet to be probed")));
        }
        _ => {}
    }
    found
}

/// A resource that the cluster would not recover.
fn unattended(top: &Resource) -> Option<Problem> {
    let id = &top.id;
    let problem = if top.has_note(Note::Blocked) {
        let cause = format!("{id} is blocked: the cluster can neither stop nor recover it");
        let remedy = format!("Stop it by hand, and run 'systole resource cleanup {id}'");
        Problem::new(Code::ResourceBlocked, cause, remedy)
    } else if !top.is_wanted() {
        return None;
    } else if top.has_note(Note::Maintenance) {
        let cause = format!("{id} is in maintenance, so it is not monitored");
        Problem::new(
            Code::ResourceInMaintenance,
            cause,
            "End the maintenance of the resource or its node",
        )
    } else if top.has_note(Note::Unmanaged) {
        let cause = format!("{id} is not managed, so it would not be recovered");
        Problem::new(Code::ResourceUnmanaged, cause, explain(id))
    } else {
        return None;
    };
    Some(problem.of(id))
}

/// Running services whose failure nothing would notice.
fn unmonitored(cluster: &ClusterState) -> Vec<Problem> {
    let view = &cluster.view;
    let mut found = BTreeMap::new();
    for (_, ix) in services::all(view) {
        let rsc = &view.resources[ix];

        // Maintenance is a problem of its own, and a lost connection is noticed without a monitor.
        let is_exempt = rsc.disabled || rsc.maintenance || rsc.def.is_remote_connection();
        if is_exempt || view.in_maintenance || cluster.host(rsc).is_none() {
            continue;
        }
        let is_promoted = rsc.role == Role::Promoted;
        if rsc.def.ops.iter().any(|op| monitors(op, is_promoted)) {
            continue;
        }

        // The two monitors of a promotable resource need different intervals.
        let id = &*rsc.def.id;
        let (which, operation) = match is_promoted {
            true => (" in the promoted role", "interval=9s role=Promoted"),
            false => ("", "interval=10s"),
        };
        let is_disabled = rsc.def.ops.iter().any(|op| &*op.name == "monitor" && op.disabled());
        let enable = if is_disabled { " enabled=true" } else { "" };

        let cause = format!("{id} has no monitor{which}, so its failure would not be noticed");
        let remedy = format!("Run 'systole resource update {id} op monitor {operation}{enable}'");
        found
            .entry(id)
            .or_insert_with(|| Problem::new(Code::ResourceUnmonitored, cause, remedy).of(id));
    }
    found.into_values().collect()
}

/// Whether an operation watches an active instance. One without a role does not apply to a promoted instance.
fn monitors(op: &OpDef, is_promoted: bool) -> bool {
    let has_role = match op.role.as_deref().map(Role::parse) {
        None | Some(Some(Role::Started | Role::Unpromoted)) => !is_promoted,
        Some(Some(Role::Promoted)) => is_promoted,
        Some(_) => false,
    };
    has_role && op.interval_ms > 0 && op.enabled != Some(false)
}

/// Addresses that are active, as a last resort, on a node where clients cannot reach them.
fn cut_off(cluster: &ClusterState) -> Vec<Problem> {
    let view = &cluster.view;
    let mut found = Vec::new();
    for node in view.nodes.iter().filter(|node| node.online) {
        for (name, value) in &node.attrs {
            let Some(id) = name.strip_prefix(reachability::PREFIX) else { continue };
            let is_here = node.running.iter().any(|ix| *view.resources[*ix].id == *id);
            if is_here && Unreachable::parse(value).is_confirmed {
                let cause = format!("{id} is cut off from its clients");
                let remedy = format!("Repair the network of {}", node.name);
                found.push(Problem::new(Code::ServiceDown, cause, remedy).of(id));
            }
        }
    }
    found
}

/// The monitor failures that `monitor-retries` has kept from causing a recovery.
fn tolerated_failures(cluster: &ClusterState) -> Vec<Problem> {
    let mut found = Vec::new();
    for node in cluster.view.nodes.iter().filter(|node| node.online) {
        for (name, value) in &node.attrs {
            let Some(id) = name.strip_prefix(monitor_retries::ATTRIBUTE) else { continue };
            let Some(Tolerated { count, at_s, reason }) = Tolerated::decode(value) else {
                continue;
            };

            let id = base_name(id);
            let failures = if count == 1 { "failure was" } else { "failures were" };
            let cause = format!(
                "{id}: {count} monitor {failures} tolerated on {}, the latest at {}: {reason}",
                node.name,
                Time::from_epoch(at_s).text()
            );
            let remedy = format!("To clear this, run 'systole resource cleanup {id}'");
            found.push(Problem::new(Code::FailureTolerated, cause, remedy).of(id).on(&node.name));
        }
    }
    found
}
