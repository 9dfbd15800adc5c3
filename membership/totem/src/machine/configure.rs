//! Changes to the node list and timeouts of a running ring.

use std::collections::{BTreeMap, BTreeSet};

use membership_base::NodeId;

use super::peers::Peer;
use super::{Reason, Totem};
use crate::settings::{LinkMode, NodeLinks, Timing};
use crate::wire::{NODES_MAX, Phase};

/// The settings that can change at run time.
#[derive(Clone, Debug)]
pub struct Configuration {
    /// All nodes, including the local one; at most 256.
    pub nodes: Vec<NodeLinks>,
    pub timing: Timing,
    /// See `Settings::window`.
    pub window: u32,
    /// See `Settings::visit`.
    pub visit: u32,
    /// See `Settings::link_mode`.
    pub link_mode: LinkMode,
    /// See `Settings::link_priority`.
    pub link_priority: BTreeMap<u8, u8>,
    /// Re-form the ring even if its members are unchanged, because its
    /// [`RingView::attachments`](crate::RingView) predate this configuration.
    pub reform: bool,
}

impl Totem {
    /// Applies a configuration, keeping the state of the remaining peers. A ring that contains a removed node
    /// is re-formed without it.
    ///
    /// # Panics
    /// If the local node is not among the nodes, or there are more than 256 nodes.
    pub(crate) fn configure(&mut self, new: Configuration) {
        let Configuration { nodes, timing, window, visit, link_mode, link_priority, reform } = new;
        assert!(nodes.iter().any(|n| n.node == self.me), "the local node is in the node list");
        assert!(nodes.len() <= NODES_MAX, "too many nodes for a frame");
        let configured: BTreeSet<NodeId> = nodes.iter().map(|n| n.node).collect();
        self.peers.retain(|id, _| configured.contains(id));
        for node in nodes.iter().filter(|n| n.node != self.me) {
            match self.peers.get_mut(&node.node) {
                Some(peer) => peer.set_links(&node.links, &link_priority),
                None => _ = self.peers.insert(node.node, Peer::new(node, &link_priority, self.now)),
            }
        }
        (self.settings.link_mode, self.settings.link_priority) = (link_mode, link_priority);
        (self.settings.window, self.settings.visit) = (window, visit);
        (self.settings.nodes, self.settings.timing) = (nodes, timing);
        self.heartbeats_due.extend(self.peers.keys());
        let unknown = |members: &[NodeId]| members.iter().any(|m| !configured.contains(m));
        let forming = self.forming.as_ref().is_some_and(|f| unknown(&f.ring.members));
        let active = !matches!(self.phase, Phase::Idle | Phase::Left);
        let replaced = reform || forming || unknown(&self.ring.members);
        if active && (replaced || self.phase == Phase::Gather) {
            self.start_gather(Reason::Configured);
        }
    }
}
