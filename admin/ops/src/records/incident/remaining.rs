//! The effects of an incident that the current state of the cluster still shows.

use cib_model::base_name;
use common_text::command;
use crm_health::status::health::crash_loops;
use crm_history::incident::SERVE;
use crm_scheduler::overview::{Overview, RscView, reported_problems};

use super::cases::{Case, Loop};
use super::{Interruption, Role, State};

/// The state, and the open problems with their remedies. A problem that recurs in one of the `later` cases
/// belongs to that case.
pub(super) fn of(case: &Case<'_>, later: &[Case<'_>], view: &Overview) -> (State, Vec<String>) {
    let (mut texts, mut is_ongoing) = (Vec::new(), false);
    let reported_loops = crash_loops::reported(view);
    for it in case.interruptions.iter().filter(|it| it.to.is_none()) {
        let id = base_name(&it.resource);
        let goes_on = |known: &&Loop<'_>| {
            known.resource == it.resource
                && known.counter.is_some()
                && reported_loops.iter().any(|current| known.is_reported_as(current))
        };
        if let Some(Loop { node, .. }) = case.loops.iter().find(goes_on) {
            is_ongoing |= it.role != Role::Instance;
            texts.push(format!("{id} keeps failing on {node}: see 'systole health'."));
            continue;
        }

        if !is_down(it, view) {
            if is_unavailable(it, case, view) {
                is_ongoing = true;
                texts.push(format!(
                    "{id} is running, but does not serve all clients: see 'systole health'."
                ));
            }
            continue;
        }

        is_ongoing |= it.role != Role::Instance;
        texts.push(match it.role {
            Role::Started => {
                format!("{id} is not running: see {}.", command!("systole explain {}", id))
            }
            Role::Promoted => {
                format!(
                    "{id} lacks a promoted instance: see {}.",
                    command!("systole explain {}", id)
                )
            }
            Role::Instance => format!("{id} lacks its instance on {}.", it.from),
        });
    }
    for fault in case.nodes.iter().filter(|fault| fault.is_absent()) {
        let name = fault.node;
        let node = view.nodes.iter().find(|node| *node.name == *name && !node.online);
        texts.extend(node.map(|node| match node.unclean {
            true => format!("{name} is lost and has not been fenced: see 'systole status'."),
            false => format!(
                "{name} has not rejoined: check the host, then run 'systole cluster start' there."
            ),
        }));
    }
    for history in &view.history {
        let node = &*view.nodes[history.node].name;
        for entry in history.resources.iter().filter(|entry| entry.fail_count > 0) {
            let has_it = |case: &Case<'_>| {
                case.failures.iter().any(|(_, op)| op.node == node && *op.resource == *entry.id)
            };
            let is_banned = (1..=entry.fail_count).contains(&view.resources[entry.rsc].ban_after);
            if is_banned && has_it(case) && !later.iter().any(has_it) {
                let id = base_name(&entry.id);
                texts.push(format!(
                    "{id} may not run on {node}: fix the cause, then run {}.",
                    command!("systole resource cleanup {}", id)
                ));
            }
        }
    }
    // Agents report problems such as a standby that cannot follow, but not since when.
    if later.is_empty() {
        let is_affected =
            |id: &str| case.interruptions.iter().any(|it| base_name(&it.resource) == id);
        let reported = reported_problems(view).filter(|(id, ..)| is_affected(id));
        texts.extend(reported.map(|(id, node, text)| format!("{id} on {node}: {text}.")));
    }
    texts.dedup();
    match is_ongoing {
        true => (State::Ongoing, texts),
        false if texts.is_empty() => (State::Resolved, texts),
        false => (State::Degraded, texts),
    }
}

/// Whether a resource is still active on the node that reported it as unavailable.
fn is_unavailable(it: &Interruption, case: &Case<'_>, view: &Overview) -> bool {
    let mut failures = case.failures.iter().map(|(_, op)| op);
    let was_reported = failures.any(|op| op.action == SERVE && op.resource == it.resource);
    let is_there = |rsc: &RscView| {
        base_name(&rsc.id) == it.resource
            && rsc.nodes.iter().any(|ix| *view.nodes[*ix].name == *it.from)
    };
    was_reported && it.role != Role::Instance && view.resources.iter().any(is_there)
}

/// Whether the resource should run, but does not. It may have been disabled or deleted since.
fn is_down(it: &Interruption, view: &Overview) -> bool {
    let is_wanted = |rsc: &&RscView| {
        base_name(&rsc.id) == base_name(&it.resource) && !rsc.removed && !rsc.disabled
    };
    let mut all = view.resources.iter().filter(is_wanted).peekable();
    let runs = |rsc: &RscView| !rsc.failed && rsc.nodes.iter().any(|ix| view.nodes[*ix].online);
    match it.role {
        Role::Promoted => {
            all.peek().is_some()
                && !all.any(|rsc| runs(rsc) && rsc.role == cib_model::Role::Promoted)
        }
        Role::Started => all.peek().is_some() && !all.any(runs),
        Role::Instance => !all.all(runs),
    }
}
