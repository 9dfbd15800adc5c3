//! Nodes that are removed from `corosync.conf`.
//!
//! Our own ring refuses to remove a node that may run resources. However, the removal can race with the loss
//! of the node, and Corosync has no such check. If the machines forgot such a node, it would not be fenced,
//! and its resources would run twice. It is therefore tracked until it has left gracefully or was fenced. The
//! same applies to a node that is converted to vote-only. Only an abandoned node is forgotten at once, because an
//! operator has stated that it is gone.

use std::collections::BTreeMap;

use membership_base::{Instant, NodeId};

use super::Node;
use crate::cib;

impl Node {
    /// Sets the first value of [`crate::Input::Abandoned`]. The stored CIB may still list these nodes.
    #[must_use]
    pub fn with_abandoned(mut self, nodes: Vec<NodeId>) -> Node {
        self.abandon(Instant(0), nodes);
        self
    }

    pub(super) fn abandon(&mut self, now: Instant, nodes: Vec<NodeId>) {
        self.abandoned.clone_from(&nodes);
        self.controller.handle(now, crm_controller::Input::Abandoned(nodes));
    }

    /// Whether the CIB lists an abandoned node, as an old backup does. Plans would fence it, or its namesake.
    pub(super) fn lists_abandoned(&self) -> bool {
        let mut listed = cib_model::node_names(self.cib().root());
        listed.any(|(id, _)| id.parse().is_ok_and(|id| self.abandoned.contains(&NodeId(id))))
    }

    /// Adds the previously known nodes to the newly configured ones.
    pub(super) fn keep_removed(&mut self, nodes: &mut BTreeMap<NodeId, String>) {
        let mut removed = self.setup.nodes.clone();
        removed.retain(|id, _| *id != self.setup.local && !nodes.contains_key(id));
        self.removed = self.voters.in_doubt(self.setup.local);
        self.removed.extend(removed.keys());
        nodes.extend(removed);
    }

    /// Forgets the removed nodes on which nothing can run any more.
    pub(super) fn forget_removed(&mut self, now: Instant) {
        let removed = self.removed.iter().copied();
        let gone: Vec<NodeId> = removed.filter(|id| !self.may_run(now, *id)).collect();
        if gone.is_empty() {
            return;
        }
        self.removed.retain(|id| !gone.contains(id));
        gone.iter().for_each(|id| self.voters.has_stopped(*id));
        let mut nodes = self.setup.nodes.clone();
        nodes.retain(|id, _| !gone.contains(id));
        self.set_nodes(now, nodes);
    }

    /// Whether resources may run on a removed node, according to the common CIB.
    fn may_run(&self, now: Instant, node: NodeId) -> bool {
        let is_gone = self.abandoned.contains(&node) && !self.view.members.contains(&node);
        if is_gone || self.voters.is_idle(node) {
            return false;
        }
        if self.view.members.contains(&node) || !self.is_synced() || self.lost(now).contains(&node)
        {
            return true;
        }
        // The node has not been seen since the cluster started. Plans fence it, unless an operator has
        // removed it from the CIB.
        let (root, id) = (self.cib().root(), node.to_string());
        let options = cib_model::cluster_options(root, self.local_time(now));
        options.flag("fencing-enabled")
            && options.flag("startup-fencing")
            && cib_model::node_names(root).any(|(known, _)| known == id)
            && cib::seen_nodes(root, &[]).iter().all(|seen| seen.node != node)
    }
}
