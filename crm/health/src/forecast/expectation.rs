//! The forecast for an event that a drill is about to cause, in the form in which the drill compares it.

use std::collections::BTreeSet;
use std::slice;

use crm_procedures::guard::Expectation;

use super::{Cause, Delay, Event, Forecast, Need, Outcome};
use crate::failover::Candidate;
use crate::state::ClusterState;

/// See [`Guard::expectation`](crm_procedures::guard::Guard::expectation).
pub(crate) fn expectation(cluster: &ClusterState, event: &Event) -> Result<Expectation, String> {
    let forecast = Forecast::for_planned_work(cluster);
    let outlook = forecast.after(slice::from_ref(event));
    let is_loss = matches!(event, Event::Loss(_));
    if let Some(node) = outlook.fenced.first().filter(|_| !is_loss) {
        return Err(format!("{node} would be fenced"));
    }

    let blocked = outlook.changes.iter().filter(|change| change.blocked && !is_loss);
    let blocked = BTreeSet::from_iter(
        blocked.filter_map(|change| forecast.serving.service_of(change.resource.as_deref()?)),
    );

    let mut expectation = Expectation::default();
    for fate in &outlook.fates {
        let service = fate.service;
        let has_moved =
            fate.node.as_ref().is_some_and(|node| forecast.serving.is_new_node(fate.at, node));
        let delay = match &fate.outcome {
            Outcome::StaysUp if blocked.contains(&fate.at) => {
                return Err(format!("{service} would be blocked"));
            }
            // A live migration interrupts nothing.
            Outcome::StaysUp if has_moved => Delay::default(),
            Outcome::StaysUp => continue,
            Outcome::Recovered(delay) => *delay,
            // The gentle steps remove such a doubt, and the drill makes sure that they have.
            Outcome::Unknown(Cause { need: Need::Score, .. }) => {
                Delay { is_minimum: true, ..Delay::default() }
            }
            Outcome::Unknown(Cause { reason, .. }) => {
                return Err(format!("it is not known whether {service} would recover: {reason}"));
            }
            Outcome::RecoveredWithLoss(_, cause) => {
                return Err(format!("{service} may lose data: {}", cause.reason));
            }
            Outcome::StaysDown(cause) => {
                return Err(format!("{service} would stay down: {}", cause.reason));
            }
        };

        // The resource inside a bundle is on its guest node, wherever the container goes.
        let placed = &forecast.survey.services[fate.at].placed;
        let is_container =
            |id: &str| placed.iter().any(|ix| *cluster.view.resources[*ix].id == *id);
        let is_inside = placed != &forecast.survey.services[fate.at].instances;
        let mut moves = outlook
            .changes
            .iter()
            .filter(|change| is_inside && change.resource.as_deref().is_some_and(is_container));
        let host = moves.find_map(|change| change.to.as_ref()).or(fate.node.as_ref());

        let mut states = forecast.survey.states(fate.at).iter();
        if let Some((node, Candidate::NotReady { reason, remedy })) =
            states.find(|(node, _)| !is_loss && Some(node) == host)
        {
            return Err(format!("{node} is not ready for {service}: {reason}; {remedy}"));
        }

        // A drill kills only processes that are watched, so no monitor is waited for.
        let downtime = if is_loss { delay.total() } else { delay.operations };
        let downtime_ms = u64::try_from(downtime.as_millis()).unwrap_or(u64::MAX);
        expectation.downtime_ms = expectation.downtime_ms.max(downtime_ms);
        expectation.is_minimum |= delay.is_minimum;
        expectation.successors.extend(host.cloned().map(|node| (service.to_owned(), node)));
    }

    // In a pair, the node that is cut off may win.
    expectation.lost = outlook.lost;
    Ok(expectation)
}
