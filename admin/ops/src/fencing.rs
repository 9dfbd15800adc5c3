//! The fencing history.

use crm_fencer::{Record, State};
use crm_scheduler::overview::Overview;
use serde::Serialize;
use utoipa::ToSchema;

use crate::Cluster;
use crate::outage::Outage;

/// A fencing operation.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(as = Fence)]
pub struct Entry {
    /// The node.
    pub target: String,
    /// `reboot`, `off` or `on`.
    pub action: String,
    /// `pending`, `done` or `failed`.
    pub state: String,
    /// The failure reason.
    pub reason: Option<String>,
    /// The device that confirmed the operation.
    pub device: Option<String>,
    /// The node that executed the operation.
    pub executor: Option<String>,
    /// The requesting client.
    pub client: String,
    /// The time of the operation, in seconds since the epoch.
    pub at: u64,
}

/// The fencing history, oldest first.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn history(cluster: &mut Cluster) -> anyhow::Result<Vec<Entry>> {
    let records = cluster.fencing_history()?;
    let entries = records.into_iter().map(|(record, at)| {
        let Record { target, action, state, device, executor, client, .. } = record;
        let name = state_name(&state).to_owned();
        let reason = if let State::Failed(reason) = state { Some(reason) } else { None };
        Entry { target, action, state: name, reason, device, executor, client, at }
    });
    Ok(entries.collect())
}

fn state_name(state: &State) -> &'static str {
    match state {
        State::Pending => "pending",
        State::Done => "done",
        State::Failed(_) => "failed",
    }
}

/// Warns about a node that could not be powered on after fencing, unless it has rejoined or been removed since.
pub(crate) fn left_off(failure: &Record, view: &Overview, away: &[Outage]) -> Option<String> {
    let node = view.nodes.iter().find(|node| *node.name == *failure.target)?;
    let at_ms = failure.at_s.saturating_mul(1000);
    // A node fenced while still a member is recorded as absent slightly later.
    let has_left_again = |away: &Outage| {
        away.timeline.node == failure.target
            && away.timeline.since_ms > at_ms.saturating_add(10_000)
    };
    failure.left_off().filter(|_| !node.online && !away.iter().any(has_left_again))
}
