//! Fences, and what would follow from one.

use anyhow::bail;
use cib_xml::Doc;
use crm_api::{Request, Response};
use crm_fencer::{Record, State};
use crm_scheduler::overview::Overview;
use serde::Serialize;

use crate::absence::Away;
use crate::{Cluster, change};

/// A fence that has ended or is under way.
#[derive(Clone, Debug, Serialize)]
pub struct Entry {
    /// The node.
    pub target: String,
    /// `reboot`, `off` or `on`.
    pub action: String,
    /// `pending`, `done` or `failed`.
    pub state: String,
    /// Why it failed.
    pub reason: Option<String>,
    /// The device that has confirmed it.
    pub device: Option<String>,
    /// The node that has carried it out.
    pub executor: Option<String>,
    /// Who has asked for it.
    pub client: String,
    /// When, in seconds since the epoch.
    pub at: u64,
}

/// The fencing history, oldest first.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn history(cluster: &mut Cluster) -> anyhow::Result<Vec<Entry>> {
    let Response::Fencing(records) = cluster.ask(Request::FencingHistory)? else {
        bail!("an unexpected answer");
    };
    let entries = records.into_iter().map(|(record, at)| {
        let (state, reason) = match record.state {
            State::Pending => ("pending", None),
            State::Done => ("done", None),
            State::Failed(reason) => ("failed", Some(reason)),
        };
        Entry {
            target: record.target,
            action: record.action,
            state: state.to_owned(),
            reason,
            device: record.device,
            executor: record.executor,
            client: record.client,
            at,
        }
    });
    Ok(entries.collect())
}

/// A node that could not be powered on after its fence, unless it has been back since.
pub(crate) fn left_off(failure: &Record, view: &Overview, away: &[Away]) -> Option<String> {
    let is_online = view.nodes.iter().any(|node| node.online && *node.name == *failure.target);
    let at_ms = failure.at_s.saturating_mul(1000);
    // A node that is fenced while it is a member counts as absent a moment later.
    let has_left_again = |away: &Away| {
        away.story.node == failure.target && away.story.since_ms > at_ms.saturating_add(10_000)
    };
    failure.left_off().filter(|_| !is_online && !away.iter().any(has_left_again))
}

/// What the cluster does once a node is known to be down.
pub fn effects_of_loss(cib: &Doc, node: &str) -> Vec<String> {
    let mut after = cib.clone();
    let states =
        cib.root().child("status").into_iter().flat_map(|s| s.children_named("node_state"));
    for state in states.filter(|state| state.attr("uname") == Some(node)) {
        for child in state.children() {
            after.detach(child.id());
        }
        for (name, value) in
            [("in_ccm", "false"), ("crmd", "offline"), ("join", "down"), ("expected", "down")]
        {
            after.set_attr(state.id(), name, value);
        }
    }
    change::effects(&after)
}
