//! Vote-only nodes (`votes_only` in `corosync.conf`).
//!
//! A vote-only node is a regular ring member whose vote counts, but it takes part in nothing else. It is
//! hidden from the other members' machines: they do not wait for its join message, assign it no work, and do
//! not fence it. They only learn when it is lost: if that costs quorum, it gets a grace period before
//! resources are stopped.
//!
//! A node converted to vote-only may still run resources. It is therefore tracked like a removed node (see
//! `removal`), or until it reports that it runs nothing. A node whose `corosync.conf` does not yet mark it as
//! vote-only is notified by its peers before it has received enough state to act.

use std::collections::{BTreeMap, BTreeSet};

use crm_controller::Level;
use membership_base::{Instant, NodeId, View};

use super::Node;
use crate::{Input, Message, Setup};

/// The vote-only nodes.
#[derive(Default)]
pub(super) struct Voters {
    /// Includes the names, because the machines may have forgotten these nodes.
    nodes: BTreeMap<NodeId, String>,
    /// Nodes that are known to run no resources.
    idle: BTreeSet<NodeId>,
    /// Nodes that are ring members.
    present: Vec<NodeId>,
}

impl Voters {
    /// Creates the initial state. All nodes are tracked until the shared CIB shows whether a vote-only node
    /// was previously a full member.
    pub(super) fn new(setup: &mut Setup) -> Voters {
        let nodes = named(&std::mem::take(&mut setup.votes_only), &setup.nodes);
        setup.votes.retain(|node, _| !nodes.contains_key(node));
        Voters { nodes, ..Voters::default() }
    }

    pub(super) fn contains(&self, node: NodeId) -> bool {
        self.nodes.contains_key(&node)
    }

    /// The name of a vote-only node.
    pub(super) fn name(&self, node: NodeId) -> Option<&String> {
        self.nodes.get(&node)
    }

    /// The vote-only nodes that are ring members.
    pub(super) fn present(&self) -> &[NodeId] {
        &self.present
    }

    /// Vote-only nodes other than `local` that may still run resources.
    pub(super) fn in_doubt(&self, local: NodeId) -> BTreeSet<NodeId> {
        let others = self.nodes.keys().copied().filter(|node| *node != local);
        others.filter(|node| !self.is_idle(*node)).collect()
    }

    /// Whether a node is vote-only and runs no resources.
    pub(super) fn is_idle(&self, node: NodeId) -> bool {
        self.idle.contains(&node)
    }

    /// Sets which of the configured nodes are vote-only.
    pub(super) fn configure(
        &mut self,
        nodes: &BTreeSet<NodeId>,
        configured: &BTreeMap<NodeId, String>,
    ) {
        self.idle.retain(|node| nodes.contains(node));
        self.nodes = named(nodes, configured);
    }

    /// Records that a node no longer runs resources.
    pub(super) fn has_stopped(&mut self, node: NodeId) {
        if self.contains(node) {
            self.idle.insert(node);
        }
    }
}

/// Selects these nodes from the configured ones, with their names.
fn named(
    nodes: &BTreeSet<NodeId>,
    configured: &BTreeMap<NodeId, String>,
) -> BTreeMap<NodeId, String> {
    let chosen = configured.iter().filter(|(node, _)| nodes.contains(node));
    chosen.map(|(node, name)| (*node, name.clone())).collect()
}

impl Node {
    /// Whether this node is vote-only.
    pub fn only_votes(&self) -> bool {
        self.voters.contains(self.setup.local)
    }

    /// Returns the input if the machines may receive it. On a vote-only node, inputs that could make them act
    /// are withheld.
    pub(super) fn unless_voting(&mut self, now: Instant, input: Input) -> Option<Input> {
        if !self.only_votes() {
            return Some(input);
        }
        if self.executor.runs_anything() {
            let reason = "this is a vote-only node (votes_only in corosync.conf), but resources are still running \
                 here";
            self.emergency_stop(now, reason);
            self.handle_in_emergency(now, input);
            return None;
        }
        match input {
            Input::View(view) => {
                // If this node later becomes a full member, it joins as if from another partition.
                self.view = View::default();
                self.voters.present.clear();
                self.send(Message::VotesOnly { view: view.id, nodes: vec![self.setup.local] });
                let members = self.names_of(&view.members).join(", ");
                let quorum = if view.quorate { "with quorum" } else { "without quorum" };
                let text = format!("members: {members} ({quorum}); this node is vote-only");
                self.log(Level::Notice, text);
            }
            Input::Delivered(delivered) if delivered.sender == self.setup.local => {
                _ = self.decode_delivered(&delivered);
            }
            // A write may have begun before the node learned that it is vote-only.
            Input::Persisted { .. }
            | Input::DiskFull { .. }
            | Input::Client { .. }
            | Input::AskedOfRing { .. }
            | Input::Answered { .. }
            | Input::ChecksListed(_)
            | Input::Checked(..)
            | Input::Servers(crm_servers::Input::Listed(_) | crm_servers::Input::Done(_))
            | Input::Clock { .. }
            | Input::Abandoned(_)
            | Input::Configured { .. }
            | Input::Shutdown
            | Input::Objections(_)
            | Input::Fail { .. } => return Some(input),
            _ => {}
        }
        None
    }

    /// Handles a new ring view, and returns it without the vote-only nodes for the machines.
    pub(super) fn without_voters(&mut self, now: Instant, mut view: View) -> View {
        let is_voter = |node: &NodeId| self.voters.contains(*node);
        let present: Vec<NodeId> = view.members.iter().copied().filter(is_voter).collect();
        view.members.retain(|node| !is_voter(node));
        // A node that was vote-only until now has missed all deliveries.
        let (local, before) = (self.setup.local, &self.view.members);
        let was_member = |node: &NodeId| *node == local || before.contains(node);
        view.transitional_members.retain(|node| !is_voter(node) && was_member(node));
        let known = std::mem::replace(&mut self.voters.present, present.clone());
        let is_there = |node: NodeId| present.contains(&node) || view.members.contains(&node);
        for node in known.into_iter().filter(|node| !is_there(*node)) {
            let name = self.name_of(node).unwrap_or_else(|| node.to_string());
            let text = format!("vote-only node {name} left the membership");
            self.log(Level::Notice, text);
            self.controller.handle(now, crm_controller::Input::VoterLost);
        }
        // Without quorum, this node's configuration may be the stale one.
        if view.quorate && !present.is_empty() {
            self.send(Message::VotesOnly { view: view.id, nodes: present });
        }
        view
    }

    /// Whether the CIB lists a vote-only node. Plans would treat it as unseen and fence it.
    pub(super) fn lists_voters(&self) -> bool {
        let mut listed = cib_model::node_names(self.cib().root());
        listed.any(|(id, _)| id.parse().is_ok_and(|id: u32| self.voters.is_idle(NodeId(id))))
    }

    /// Handles a member's announcement of vote-only nodes: itself, or others that may not know it yet.
    pub(super) fn vote_only_announced(
        &mut self,
        now: Instant,
        sender: NodeId,
        view: u64,
        nodes: &[NodeId],
    ) {
        if nodes.contains(&sender) {
            self.voters.has_stopped(sender);
            self.forget_removed(now);
        } else if view >= self.view.id && nodes.contains(&self.setup.local) {
            let text =
                "this node is now vote-only, as specified by the other members' corosync.conf";
            self.log(Level::Warning, text.to_owned());
            let name = self.name().to_owned();
            self.voters.nodes.insert(self.setup.local, name);
            self.handle_now(now, Input::View(self.view.clone()));
        }
    }
}
