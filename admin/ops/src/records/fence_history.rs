//! The fencing history.

use crm_fencer::{Record, State};
use serde::Serialize;
use utoipa::ToSchema;

use crate::Cluster;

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
        Entry {
            target,
            action: action.to_string(),
            state: name,
            reason,
            device,
            executor,
            client,
            at,
        }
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
