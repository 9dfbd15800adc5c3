//! Finds the resources that ran on both sides of a network split, as they do in a cluster without fencing.

use crm_history::incident::{Active, Event, Kind};

use super::cases::{Case, TwoCopies};
use super::losses::{self, Loss};

/// Adds such resources to the case of their split.
pub(super) fn add<'a>(events: &'a [Event], cases: &mut [Case<'a>]) {
    for loss in losses::of_running_nodes(events) {
        let is_of_split = |case: &&mut Case<'_>| {
            let mut known = case.nodes.iter().filter_map(|fault| fault.loss.as_ref());
            known.any(|known| known.event == loss.event || known.mirrors(&loss))
        };
        let Some(case) = cases.iter_mut().find(is_of_split) else { continue };

        for active in loss.active.iter().filter(|active| !active.instance || active.promoted) {
            if let Some(copies) = taken_over(events, &loss, active)
                && case.two_copies.iter().all(|known| known.resource != copies.resource)
            {
                case.two_copies.push(copies);
            }
        }
    }
}

/// The second copy of a lost node's resource, if the other side started one while the first was not known to be down.
fn taken_over<'a>(
    events: &'a [Event],
    loss: &Loss<'a>,
    active: &'a Active,
) -> Option<TwoCopies<'a>> {
    let activation = if active.promoted { "promote" } else { "start" };

    for event in events[loss.event..].iter().take_while(|event| loss.lasts_beyond(event.at_ms)) {
        match &event.kind {
            Kind::FenceEnded { node, error: None, .. } if node == loss.node => return None,
            Kind::Restarted { .. } if event.author == loss.node => return None,
            Kind::Operation(op) if op.resource == active.resource => {
                let ends_role = op.failure.is_some() || matches!(&*op.action, "stop" | "demote");
                if op.node == loss.node && ends_role {
                    return None;
                }
                if op.action == activation && op.failure.is_none() && loss.is_survivor(&op.node) {
                    let nodes = [loss.node, &op.node];
                    return Some(TwoCopies {
                        resource: &op.resource,
                        nodes,
                        since_ms: event.at_ms,
                    });
                }
            }
            _ => {}
        }
    }
    None
}
