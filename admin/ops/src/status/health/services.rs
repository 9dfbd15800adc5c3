//! Problems of resources.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::monitor_retries::{self, Tolerated};
use cib_model::reachability::{self, Unreachable};
use cib_model::{Time, base_name, exit_status_text, not_ready, parse_op_key};
use crm_failover::{Effort, stranded};
use crm_scheduler::explain::{Obstacles, obstacles};

use super::{Code, HEADLINES_MAX, Problem};
use crate::status::{Facts, Failure, Instances, Note, Resource, ResourceState, Status};

pub(super) fn problems(facts: &Facts, status: &Status) -> Vec<Problem> {
    let mut found = conditions(status, &scheduler_reasons(facts, status));
    if facts.view.in_maintenance {
        found.retain(|problem| problem.code != Code::ResourceInMaintenance);
    }
    found.extend(cut_off(facts));
    found.extend(tolerated_failures(facts));

    if let Some(checks) = &facts.checks
        && !checks.is_empty()
    {
        for service in stranded(&facts.view, checks) {
            let remedy = "After a repair, run 'systole readiness --check'";
            found.push(Problem::new(Code::NoFailover, service.warning(), remedy).of(&service.name));
        }
    }
    found
}

/// Why the first few services that are down cannot start. That takes a plan, so large clusters go without.
fn scheduler_reasons<'a>(facts: &Facts, status: &'a Status) -> BTreeMap<&'a str, String> {
    let down = status.resources.iter().flat_map(Resource::down);
    let ids: Vec<&str> = down.map(|part| part.id.as_str()).take(HEADLINES_MAX).collect();
    let size = facts.view.resources.len() * facts.view.nodes.len();

    // With part of the CIB hidden, the plan would differ from the DC's.
    let mut reasons = BTreeMap::new();
    if ids.is_empty() || size > Effort::QUICK.0 || facts.checks.is_none() {
        return reasons;
    }

    for (id, Obstacles { causes, nodes, .. }) in obstacles(&facts.model, facts.model.now, ids) {
        if let Some(cause) = causes.first() {
            reasons.insert(id, cause.clone());
        } else if nodes.len() == facts.view.nodes.len()
            && let Some((node, reason)) = nodes.first()
        {
            reasons.insert(id, format!("no node can run it ({node}: {reason})"));
        }
    }
    reasons
}

/// The problems that follow from the states of the resources. `reasons` tells why some cannot start.
pub(super) fn conditions(status: &Status, reasons: &BTreeMap<&str, String>) -> Vec<Problem> {
    let mut failures: Vec<&Failure> = status.failures.iter().collect();
    failures.sort_by_key(|failure| failure.at_s);
    let latest_failures: BTreeMap<&str, String> =
        failures.into_iter().filter_map(describe).collect();

    let mut found = Vec::new();
    for top in &status.resources {
        found.extend(unattended(top));

        // A connection that is down shows as a problem of its node.
        if !top.is_wanted() || top.is_connection() {
            continue;
        }

        let down = top.down();
        for part in &down {
            let failure =
                part.leaves().iter().find_map(|leaf| latest_failures.get(base_name(&leaf.id)));
            found.push(not_running(part, failure, reasons.get(&*part.id)));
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

fn not_running(part: &Resource, failure: Option<&String>, obstacle: Option<&String>) -> Problem {
    let id = &part.id;
    let mut remedy = explain(id);
    let cause = if part.has_note(Note::Lost) {
        format!("{id} is not known to be running: its node is lost")
    } else if part.has_state(ResourceState::Starting) {
        format!("{id} is not running yet: it is starting")
    } else if let Some(failure) = failure {
        remedy = format!("Repair the cause, and run 'systole resource cleanup {id}'");
        format!("{id} is not running: {failure}")
    } else if let Some(obstacle) = obstacle {
        format!("{id} is not running: {obstacle}")
    } else {
        format!("{id} is not running")
    };

    let code = if part.is_fence_device() { Code::FenceDeviceStopped } else { Code::ServiceDown };
    Problem::new(code, cause, remedy).of(id)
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

/// Addresses that are active, as a last resort, on a node where clients cannot reach them.
fn cut_off(facts: &Facts) -> Vec<Problem> {
    let view = &facts.view;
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
fn tolerated_failures(facts: &Facts) -> Vec<Problem> {
    let mut found = Vec::new();
    for node in facts.view.nodes.iter().filter(|node| node.online) {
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

/// The id of the failed resource, and the failure in words.
fn describe(failure: &Failure) -> Option<(&str, String)> {
    let (id, action, _) = parse_op_key(&failure.operation)?;
    let reason = match failure.reason.as_str() {
        "" => exit_status_text(failure.code),
        reason => reason,
    };
    Some((base_name(id), format!("{action} failed on {}: {reason}", failure.node)))
}

/// The failed operations, except those of resources that are no longer meant to run.
pub(super) fn failures(status: &Status) -> Vec<Problem> {
    let primitives = status.resources.iter().flat_map(Resource::leaves);
    let relevant = primitives.filter(|leaf| leaf.is_wanted() || !leaf.nodes.is_empty());
    let relevant: BTreeSet<&str> = relevant.map(|leaf| base_name(&leaf.id)).collect();

    let mut found = Vec::new();
    for failure in &status.failures {
        if let Some((id, text)) = describe(failure)
            && relevant.contains(id)
        {
            let remedy = format!("To clear it, run 'systole resource cleanup {id}'");
            let problem = Problem::new(Code::OperationFailed, format!("{id}: {text}"), remedy);
            found.push(problem.of(id).on(&failure.node));
        }
    }
    found
}

/// Corrects the problems that need no cleanup, because the cluster is waiting for a host to be ready.
pub(super) fn note_waits(facts: &Facts, status: &Status, problems: &mut [Problem]) {
    for node in facts.view.nodes.iter().filter(|node| node.online) {
        for (name, lack) in &node.attrs {
            let Some(id) = name.strip_prefix(not_ready::ATTRIBUTE).map(base_name) else { continue };
            let contains =
                |top: &&Resource| top.leaves().iter().any(|leaf| base_name(&leaf.id) == id);
            let top = status.resources.iter().find(contains).map_or(id, |top| &top.id);
            let remedy = format!(
                "Provide the missing {lack} on {}; the cluster keeps checking, and needs no cleanup.",
                node.name
            );

            for problem in problems.iter_mut() {
                match problem.code {
                    Code::OperationFailed if problem.is_about(id) && problem.is_on(&node.name) => {
                        problem.code = Code::HostNotReady;
                    }
                    Code::ServiceDown if problem.is_about(id) || problem.is_about(top) => {}
                    _ => continue,
                }
                problem.remedy.clone_from(&remedy);
            }
        }
    }
}
