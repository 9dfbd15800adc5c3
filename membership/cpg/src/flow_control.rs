//! Flow control: applies backpressure to senders when a receiver lags.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use membership_base::{Instant, NodeId};

use crate::ClientId;

/// How long a lagging client may block all senders.
const LAG_TIMEOUT: Duration = Duration::from_secs(5);

/// Flow control state.
#[derive(Debug, Default)]
pub(crate) struct FlowControl {
    /// Nodes with lagging clients.
    slow: BTreeSet<NodeId>,
    /// Lagging local clients, and since when.
    behind: BTreeMap<ClientId, Instant>,
}

impl FlowControl {
    /// Whether clients may send.
    pub(crate) fn is_open(&self) -> bool {
        self.slow.is_empty()
    }

    /// Whether a local client is lagging.
    pub(crate) fn is_slow(&self) -> bool {
        !self.behind.is_empty()
    }

    /// Records whether a local client is lagging. Returns whether the other nodes must be notified.
    pub(crate) fn local(&mut self, now: Instant, client: ClientId, is_behind: bool) -> bool {
        let before = self.is_slow();
        if is_behind {
            // Also called whenever the client makes progress.
            self.behind.insert(client, now);
        } else {
            self.behind.remove(&client);
        }
        self.is_slow() != before
    }

    pub(crate) fn set_node_slow(&mut self, node: NodeId, is_slow: bool) {
        if is_slow {
            self.slow.insert(node)
        } else {
            self.slow.remove(&node)
        };
    }

    pub(crate) fn view(&mut self, members: &[NodeId]) {
        self.slow.retain(|node| members.contains(node));
    }

    /// The next deadline of a lagging client.
    pub(crate) fn timeout(&self) -> Option<Instant> {
        self.behind.values().min().map(|since| *since + LAG_TIMEOUT)
    }

    /// Lagging clients whose deadline has passed.
    pub(crate) fn too_slow(&self, now: Instant) -> Vec<ClientId> {
        let late = self.behind.iter().filter(|(_, since)| **since + LAG_TIMEOUT <= now);
        late.map(|(client, _)| *client).collect()
    }
}
