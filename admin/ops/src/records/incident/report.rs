//! Describes an incident: its summary, its timeline, and where the time went.

use admin_base::dates::Date;
use common_text::format::duration;
use common_text::single_line;
use crm_fencer::{Proof, proof_by};
use crm_health::fates::Down;
use crm_health::status::health::list;
use crm_history::incident::SERVE;
use crm_scheduler::overview::Overview;

use super::cases::{Case, Loop, NodeFault, TwoCopies};
use super::{Incident, Interruption, Phase, Role, State, Step, cause, range};

/// Number of resources that the summary names.
const NAMED_MAX: usize = 3;
/// A shorter pause between two phases counts for the later one.
const WAITING_MIN_MS: u64 = 1000;

pub(super) fn of(
    case: &Case<'_>,
    view: &Overview,
    (state, remaining): (State, Vec<String>),
) -> Incident {
    let cause = cause::of(case);
    let mut resources = case.interruptions.clone();
    resources.sort_by_key(|it| it.role);

    let noticed = periods(&resources, |it| it.since_ms);
    let downtime_min_ms = total_ms(&periods(&resources, |it| it.latest_ms));
    let downtime_max_ms = total_ms(&periods(&resources, |it| it.earliest_ms));
    let downtime = downtime_min_ms.zip(downtime_max_ms).map(|(min, max)| range(min, max));

    let mut logs = case.logs.clone();
    logs.sort_by_key(|log| (log.resource != cause.resource, log.node != cause.node));
    let date = Date::from_epoch(i64::try_from(case.at_ms / 1000).unwrap_or(0)).text(false);
    Incident {
        id: date.replace(['-', ':', 'Z'], "").replace(' ', "-"),
        at_ms: case.at_ms,
        last_ms: case.last_ms,
        state,
        summary: summary(case, &cause.text, &resources, downtime),
        cause,
        is_drill: case.is_in_drill
            || (!case.is_of_resource && case.nodes.first().is_some_and(NodeFault::is_drill)),
        downtime_min_ms,
        downtime_max_ms,
        targets: Vec::new(),
        resources,
        phases: phases(case, &noticed),
        timeline: timeline(case, view),
        remaining,
        logs,
        nodes: case.nodes.iter().map(|fault| fault.node.to_owned()).collect(),
        proofs: case
            .nodes
            .iter()
            .filter_map(|fault| proof(fault, view))
            .map(|(_, text)| text)
            .collect(),
        transitions: case.transitions.clone(),
    }
}

fn proof(fault: &NodeFault<'_>, view: &Overview) -> Option<(u64, String)> {
    let (at_ms, device) = fault.fenced?;
    Some((at_ms, Down::after_fence(fault.node, device, view).to_string()))
}

fn total_ms(periods: &[(u64, u64)]) -> Option<u64> {
    periods.iter().map(|(from, to)| to.saturating_sub(*from)).reduce(|a, b| a + b)
}

/// The disjoint periods in which any service was down; none until all are back.
fn periods(resources: &[Interruption], begin_ms: fn(&Interruption) -> u64) -> Vec<(u64, u64)> {
    let services = resources.iter().filter(|it| it.role != Role::Instance);
    let all: Option<Vec<_>> = services.map(|it| Some((begin_ms(it), it.end_ms()?))).collect();
    let mut all = all.unwrap_or_default();
    all.sort_unstable();
    all.dedup_by(|next, last| {
        let overlaps = next.0 <= last.1;
        if overlaps {
            last.1 = last.1.max(next.1);
        }
        overlaps
    });
    all
}

/// Divides the downtime among the activities. Where they overlap, the time counts for the one that ends first.
fn phases(case: &Case<'_>, periods: &[(u64, u64)]) -> Vec<Phase> {
    let mut activities: Vec<(u64, u64, &str)> = Vec::new();
    for fault in &case.nodes {
        let begun = fault.fence_begun.map(|(at_ms, _)| at_ms);
        let declared = fault.declared.map(|(at_ms, _)| at_ms);
        if !fault.is_deliberate
            && let Some(end) = declared.or(begun).or(fault.back_ms)
        {
            activities.push((end, fault.at_ms, "detection"));
        }
        activities.extend(fault.fenced.map(|(end, _)| (end, begun.unwrap_or(end), "fencing")));
    }
    // The operations of a node that is cut off do not contribute to the recovery.
    let is_moot = |node: &str, at_ms: u64| {
        let is_then = |fault: &NodeFault<'_>| {
            fault.fenced.is_some_and(|(end, _)| fault.at_ms < at_ms && at_ms < end)
        };
        case.nodes.iter().any(|fault| fault.node == node && is_then(fault))
    };
    for (end, op) in case.failures.iter().chain(&case.operations) {
        let name = match &*op.action {
            _ if op.device || is_moot(&op.node, *end) => continue,
            "monitor" | "asyncmon" => "detection",
            SERVE if op.failure.is_some() => "detection",
            SERVE => "waiting",
            "stop" | "demote" => "stop",
            _ => "start",
        };
        activities.push((*end, end.saturating_sub(op.ran_ms), name));
    }
    activities.sort_unstable();
    let mut phases: Vec<Phase> = Vec::new();
    let mut add = |name: &str, duration_ms| match phases.iter_mut().find(|phase| phase.name == name)
    {
        Some(phase) => phase.duration_ms += duration_ms,
        None => phases.push(Phase { name: name.to_owned(), duration_ms }),
    };
    for &(from, to) in periods {
        let mut at_ms = from;
        for (ix, &(end, _, name)) in
            activities.iter().enumerate().filter(|(_, a)| (from..=to).contains(&a.0))
        {
            let next = activities[ix..].iter().map(|(_, begin, _)| *begin).min().unwrap_or(end);
            if next >= at_ms + WAITING_MIN_MS {
                add("waiting", next - at_ms);
                at_ms = next;
            }
            add(name, end.saturating_sub(at_ms));
            at_ms = end;
        }
    }
    phases
}

fn summary(
    case: &Case<'_>,
    cause: &str,
    resources: &[Interruption],
    downtime: Option<String>,
) -> String {
    let mut parts = vec![cause.to_owned()];
    let further = case
        .failures
        .iter()
        .skip(usize::from(case.is_of_resource))
        .filter(|(_, op)| !op.device && op.action != SERVE)
        .filter(|(_, op)| !case.loops.iter().any(|known| known.is_of(op)));
    for Loop { resource, node, failures, .. } in &case.loops {
        parts.push(format!("{resource} failed {failures} times in a row on {node}"));
    }
    match &further.collect::<Vec<_>>()[..] {
        [] => {}
        [(_, op)] => parts.push(format!("{} of {} failed on {}", op.action, op.resource, op.node)),
        all => parts.push(format!("{} more operations failed", all.len())),
    }
    let causes = cause::failed_together(case).len().max(1);
    for (ix, fault) in case.nodes.iter().enumerate() {
        let is_cause = ix < causes && !case.is_of_resource;
        if !is_cause && !fault.is_deliberate {
            parts.push(cause::of_node(fault).text);
        }
        let subject =
            if parts.len() == 1 && is_cause { String::new() } else { format!("{} ", fault.node) };
        match (fault.fenced, fault.fence_begun) {
            (Some((end, device)), Some((begin, _)))
                if proof_by(device, None) != Proof::Operator =>
            {
                parts.push(format!("{subject}fenced in {}", duration(end.saturating_sub(begin))));
            }
            (Some(_), _) => parts.push(format!("{subject}confirmed down")),
            _ if fault.fence_errors.is_empty() => {}
            _ => parts.push(format!("fencing of {} failed", fault.node)),
        }
    }
    parts.extend(case.no_quorum_ms.map(|_| "quorum lost".to_owned()));
    if !case.two_copies.is_empty() {
        let ids = Vec::from_iter(case.two_copies.iter().map(|copies| copies.resource));
        parts.push(format!("{} ran twice, on both sides of the split", list(&ids)));
    }
    let mut latest: Vec<&Interruption> = Vec::new();
    for it in resources.iter().filter(|it| it.role != Role::Instance || case.nodes.is_empty()) {
        match latest.iter_mut().find(|known| known.resource == it.resource) {
            Some(known) if known.role == it.role => *known = it,
            Some(_) => {}
            None => latest.push(it),
        }
    }
    latest.sort_by_key(|it| it.to.is_some());
    parts.extend(latest.iter().take(NAMED_MAX).map(|it| match &it.to {
        None => format!("{} not recovered", it.name()),
        Some(to) if *to == it.from => format!("{} {}", it.resource, it.movement()),
        Some(to) if it.role == Role::Promoted => format!("{} promoted on {to}", it.resource),
        Some(to) => format!("{} moved to {to}", it.resource),
    }));
    if latest.len() > NAMED_MAX {
        parts.push(format!("{} more affected", latest.len() - NAMED_MAX));
    }
    parts.extend(downtime.map(|time| format!("{time} down")));
    for fault in &case.nodes {
        let after = fault.back_ms.map(|ms| duration(ms.saturating_sub(fault.at_ms)));
        parts.extend(after.map(|after| format!("{} rejoined after {after}", fault.node)));
    }
    parts.join("; ")
}

fn timeline(case: &Case<'_>, view: &Overview) -> Vec<Step> {
    let mut steps: Vec<(u64, String)> = Vec::new();
    steps.extend(case.failures.iter().map(|(at_ms, op)| (*at_ms, cause::of_operation(op).text)));
    for Loop { resource, node, at_ms, .. } in &case.loops {
        let text =
            format!("{resource} kept failing on {node}; its further restarts are only counted");
        steps.push((*at_ms, text));
    }
    for TwoCopies { resource, nodes: [first, second], since_ms } in &case.two_copies {
        steps.push((*since_ms, format!("{resource} ran on {first} and {second} at the same time")));
    }
    for fault in &case.nodes {
        let node = fault.node;
        steps.push((fault.at_ms, cause::of_node(fault).text));
        let declared = fault.declared.filter(|_| !fault.is_deliberate);
        steps.extend(
            declared
                .map(|(at_ms, why)| (at_ms, format!("{node} was declared lost, because {why}"))),
        );
        if let Some((at_ms, error)) = fault.fence_errors.first() {
            let count = fault.fence_errors.len();
            let times = if count > 1 { format!(" {count} times") } else { String::new() };
            steps
                .push((*at_ms, format!("fencing of {node} failed{times}: {}", single_line(error))));
        }
        steps.extend(proof(fault, view));
        steps.extend(fault.back_ms.map(|at_ms| (at_ms, format!("{node} rejoined"))));
    }
    steps.extend(
        case.no_quorum_ms.map(|at_ms| (at_ms, "the remaining nodes had no quorum".to_owned())),
    );
    steps.extend(case.operations.iter().map(|(at_ms, op)| {
        let verb = match &*op.action {
            SERVE => "was available again",
            action => past_tense(action).unwrap_or("was found running"),
        };
        (*at_ms, format!("{} {verb} on {}", op.resource, op.node))
    }));
    steps.sort_by_key(|(at_ms, _)| *at_ms);
    steps.dedup();
    steps.into_iter().map(|(at_ms, text)| Step { at_ms, text }).collect()
}

/// The result of an action that changes a resource's role.
pub(crate) fn past_tense(action: &str) -> Option<&'static str> {
    Some(match action {
        "start" => "started",
        "stop" => "stopped",
        "promote" => "promoted",
        "demote" => "demoted",
        "migrate_from" => "arrived",
        _ => return None,
    })
}
