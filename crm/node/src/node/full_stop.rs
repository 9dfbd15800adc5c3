//! The stop of the whole cluster, at once or node by node.

use cib_model::RecordedNode;
use cib_model::write::{Update, is_quorum_ending};
use cib_store::Operation;
use membership_base::{Instant, NodeId};

use super::{Node, Originator};
use crate::cib;

const SHUTDOWN: &str = "shutdown";

impl Node {
    /// Leaves if a tool has asked all members to. The attribute alone would make the DC stop this node, but the last
    /// nodes have no quorum, and must know that they are leaving to keep their watchdogs from resetting them.
    pub(super) fn join_full_stop(&mut self, now: Instant) {
        let is_leaving = |node: &NodeId| {
            let name = self.setup.nodes.get(node);
            name.and_then(|name| self.attributes.get(name, SHUTDOWN)).is_some_and(|at| at != "0")
        };
        let members = &self.view.members;
        if members.contains(&self.setup.local) && members.iter().all(is_leaving) {
            self.shut_down(now);
        }
    }

    /// Before a plan, records in the CIB whether the leaving members take quorum with them. Returns whether it has
    /// begun a write, which the plan waits for.
    pub(super) fn record_ending_quorum(&mut self, now: Instant) -> bool {
        if !self.plan_request.allows_quorum_write() || !self.is_flushed() {
            return false;
        }
        let is_ending = self.leavers_end_quorum();
        if is_ending == is_quorum_ending(self.cib().root()) {
            return false;
        }

        self.plan_request.note_quorum_write();
        let update = Update::QuorumEnding { dc: self.setup.local.to_string(), is_ending };
        let asker = Originator::Machine { name: "controller", before_plan: true };
        let who = cib::internal(cib::CONTROLLER);
        self.submit_to_store(now, asker, who, Operation::record(&[update]), true);
        true
    }

    fn leavers_end_quorum(&self) -> bool {
        let Some(voting) = &self.voting else { return false };
        let rules = &voting.rules;
        // With these rules, the expected votes follow the members.
        if !self.view.quorate || rules.allow_downscale || rules.last_man_standing.is_some() {
            return false;
        }

        let is_leaving = |state: &RecordedNode<'_>| {
            state.transient_values().any(|(name, at)| name == SHUTDOWN && at != "0")
        };
        let leaving = RecordedNode::all(self.cib().root()).filter(is_leaving);
        let leaving: Vec<NodeId> =
            leaving.filter_map(|state| state.id()?.parse().ok()).map(NodeId).collect();
        if !self.view.members.iter().any(|node| leaving.contains(node)) {
            return false;
        }

        let mut members = [&self.view.members[..], self.voters.present()].concat();
        members.sort();
        let staying: Vec<NodeId> =
            members.iter().copied().filter(|node| !leaving.contains(node)).collect();
        let has_quorum =
            |nodes: &[NodeId]| rules.foresee(rules.expected_votes, nodes, true).is_quorate;

        // Members that have quorum against these rules have it by an operator's order, which may outlast the leavers.
        let has_successor = staying.iter().any(|node| self.view.members.contains(node));
        has_successor && has_quorum(&members) && !has_quorum(&staying)
    }
}
