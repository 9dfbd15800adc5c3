//! Lets the better side of an even split go on. [`Stakes`] has the rule.
//!
//! With a witness, every member compares the two sides when the ring splits, and the worse side tells the witness so.
//! Two nodes without one cannot ask anybody then, so they agree beforehand on who fences last.

use crm_graph::{Stakes, YieldReason, Yielding};
use crm_procedures::split::DataLocations;
use membership_base::mutant::{Mutant, mutant};
use membership_base::{Instant, NodeId};

use super::Node;
use crate::{Effect, Message};

#[derive(Default)]
pub(super) struct Splits {
    /// Those of the last plan that this node has heard of.
    pub(super) stakes: Option<Stakes>,
    /// The id of the view in which this node last broadcast them.
    told_in: Option<u64>,
    /// A ring has asked a witness. Otherwise the other members need no stakes.
    has_witness: bool,
    /// The witness has an explicit `tie_breaker`.
    pub(super) has_tie_breaker: bool,
    /// What this node has told the witness of the last ring.
    yields: bool,
}

impl Node {
    /// Sets the first value of [`crate::Input::TieBreaker`].
    #[must_use]
    pub fn with_tie_breaker(mut self, is_explicit: bool) -> Node {
        self.splits.has_tie_breaker = is_explicit;
        self
    }

    /// For the DC, after a plan.
    pub(super) fn share_stakes(&mut self, now: Instant, stakes: Stakes) {
        let is_known = self.splits.told_in == Some(self.view.id)
            && self.splits.stakes.as_ref() == Some(&stakes);
        if self.splits.has_witness && !is_known {
            self.splits.told_in = Some(self.view.id);
            self.send(Message::Stakes(Box::new(stakes.clone())));
        }

        self.splits.stakes = Some(stakes);
        self.propose_turns(now);
    }

    /// The DC of two nodes does this after each plan, and whenever a server reports on its data.
    ///
    /// The node that goes last waits for long even if its rival is dead. So that is only asked of a node that could
    /// not take over anyway, and never of one that is merely idle.
    pub(super) fn propose_turns(&mut self, now: Instant) {
        let &[one, other] = &self.view.members[..] else { return };
        if self.setup.nodes.len() != 2 || self.controller.dc() != Some(self.setup.local) {
            return;
        }
        if self.splits.stakes.is_none() {
            return;
        }

        let is_unable = |node: NodeId, rival: NodeId| {
            self.reason_to_yield(&[node], &[rival]).is_some_and(YieldReason::overrules_operator)
        };
        let proposal = if is_unable(one, other) {
            Some((one, Yielding::Unable))
        } else if is_unable(other, one) {
            Some((other, Yielding::Unable))
        } else {
            None
        };
        self.controller.handle(now, crm_controller::Input::Yielding(proposal));
    }

    /// Answers for a new ring, whose view has not arrived. So this node still knows the state of both sides.
    pub(super) fn advise_witness(&mut self, ring: u64, members: &[NodeId]) {
        let (side, rival): (Vec<NodeId>, Vec<NodeId>) =
            self.view.members.iter().partition(|node| members.contains(node));
        let has_grown =
            members.iter().any(|node| !side.contains(node) && !self.voters.contains(*node));

        self.splits.has_witness = true;
        self.splits.yields = if has_grown || mutant(Mutant::NoYielding) {
            false
        } else if rival.is_empty() {
            // A side that has lost must not take the vote back by forming its ring anew.
            self.splits.yields && !self.view.quorate
        } else {
            self.should_yield(&side, &rival)
        };
        self.effects.push_back(Effect::YieldVote { ring, yields: self.splits.yields });
    }

    fn should_yield(&self, side: &[NodeId], rival: &[NodeId]) -> bool {
        let Some(stakes) = &self.splits.stakes else { return false };

        stakes.should_yield_vote(
            &self.names_of_side(side),
            &self.names_of_side(rival),
            self.splits.has_tie_breaker,
            |id, side, hosts| self.has_data(id, side, hosts),
        )
    }

    fn reason_to_yield(&self, side: &[NodeId], rival: &[NodeId]) -> Option<YieldReason> {
        let stakes = self.splits.stakes.as_ref()?;
        let has_data = |id: &str, side: &[&str], hosts: &[&str]| self.has_data(id, side, hosts);
        stakes.reason_to_yield(&self.names_of_side(side), &self.names_of_side(rival), has_data)
    }

    fn names_of_side(&self, nodes: &[NodeId]) -> Vec<&str> {
        nodes.iter().filter_map(|id| self.setup.nodes.get(id)).map(String::as_str).collect()
    }

    fn has_data(&self, id: &str, side: &[&str], hosts: &[&str]) -> bool {
        let reports = self.reports();
        let data =
            DataLocations { workloads: self.setup.workloads, cib: self.cib(), reports: &reports };
        data.has_data(id, side, hosts)
    }

    pub(super) fn has_report(&self, message: &crm_attributes::Message) -> bool {
        let crm_attributes::Message::Update(updates) = message else { return false };
        updates.iter().any(|update| self.setup.workloads.reported_in(&update.name).is_some())
    }
}
