//! Adds what a database's failover has destroyed to its incident, until an operator dismisses it.

use cib_model::base_name;
use cib_xml::Doc;
use database_workload::{databases, losses};

use super::{Incident, Role, State};

/// A new primary finds its loss at once, but dates it by its own clock. A loss that is further from every incident
/// belongs to a forced switchover.
const DISTANCE_MAX_MS: u64 = 60_000;

pub(super) fn add(incidents: &mut [Incident], cib: &Doc) {
    for (id, _) in databases(cib) {
        for loss in losses::of(cib, id).all() {
            let found_ms = u64::try_from(loss.at_s).unwrap_or(0).saturating_mul(1000);
            let distance_ms = |incident: &Incident| {
                found_ms.abs_diff(found_ms.min(incident.last_ms).max(incident.at_ms))
            };

            let promoting =
                incidents.iter_mut().filter(|incident| promotes(incident, id, &loss.node));
            if let Some(incident) = promoting.min_by_key(|incident| distance_ms(incident))
                && distance_ms(incident) <= DISTANCE_MAX_MS
                && let Some(problem) = losses::problem(id, std::slice::from_ref(loss))
            {
                incident.remaining.push(problem.to_string());
                if incident.state == State::Resolved {
                    incident.state = State::Degraded;
                }
            }
        }
    }
}

fn promotes(incident: &Incident, id: &str, node: &str) -> bool {
    incident.resources.iter().any(|it| {
        it.role == Role::Promoted && base_name(&it.resource) == id && it.to.as_deref() == Some(node)
    })
}
