//! Keeps a node that has lost its CIB from giving quorum to a stale one.
//!
//! Two quorate views share a node, but that node carries the acknowledged changes from one to the other only
//! if it still has them. A view that depends on such a node is treated as inquorate, until enough other nodes
//! have joined or an operator ends the wait. All members decide this at the same point in the total order.

use std::collections::BTreeMap;

use membership_base::mutant::{Mutant, mutant};
use membership_base::{NodeId, View};

use super::{Effect, Store};
use crate::message::{Evidence, Message, State};
use crate::provenance::Integrity;
use crate::version::Term;

/// More generations than the absent nodes can have started. Skipping them makes the CIB that an operator has
/// chosen win when those nodes return.
const GENERATIONS_SKIPPED: u64 = 1 << 20;

/// Why the members' CIB may lack acknowledged changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Doubt {
    /// The members whose stored CIB was missing or damaged.
    pub incomplete: Vec<NodeId>,
    /// The nodes that may have the changes.
    pub absent: Vec<NodeId>,
}

#[derive(Debug, Default)]
pub(super) struct Vouching {
    /// See [`Evidence::is_current`].
    pub(super) is_current: bool,
    /// See [`Evidence::is_waived`].
    pub(super) is_waived: bool,
    pub(super) doubt: Option<Doubt>,
    /// The view as the votes alone make it, while its quorum is withheld.
    withheld: Option<View>,
}

impl Store {
    /// Discards what does not hold in the `new` view, before that replaces the current one.
    pub(super) fn reset_vouching(&mut self, new: &View) {
        let has_newcomers = new.transitional_members.len() < new.members.len();
        if !new.quorate || (has_newcomers && self.may_have_missed_quorum(new)) {
            self.vouching.is_current = false;
        }

        // An operator's order applies only to the members that it was given for.
        if has_newcomers || new.members != self.view.members {
            self.vouching.is_waived = false;
        }

        self.vouching.doubt = None;
        self.vouching.withheld = None;
    }

    /// Whether other nodes may have had quorum between the current view and the `new` one. Nodes that were
    /// paused meanwhile see no view without quorum.
    fn may_have_missed_quorum(&self, new: &View) -> bool {
        let stayed = &new.transitional_members;
        if 2 * stayed.len() <= self.view.members.len() {
            return true;
        }

        // Even one member that left may have formed a majority with the nodes that were absent.
        let has_any_left = stayed.len() < self.view.members.len();
        let others = self.votes.keys().filter(|node| !stayed.contains(node));
        has_any_left && self.votes_of(others) >= self.majority()
    }

    /// The reason, if this view has enough votes but must act as if it had no quorum.
    pub fn withholds_quorum(&self) -> Option<&Doubt> {
        self.vouching.withheld.as_ref().and(self.vouching.doubt.as_ref())
    }

    /// Decides whether the view may use its quorum, once all members have reported.
    pub(super) fn check_quorum(&mut self, states: &BTreeMap<NodeId, State>) {
        self.vouching.is_waived |= self.evidence.values().any(|member| member.is_waived);
        self.vouching.doubt = self.find_doubt(states);

        if self.vouching.doubt.is_some() && (self.view.quorate || self.view.outnumbered) {
            self.vouching.withheld = Some(self.view.clone());
            self.view.quorate = false;
            self.view.outnumbered = false;
            self.emit(Effect::QuorumWithheld);
        }
    }

    fn find_doubt(&self, states: &BTreeMap<NodeId, State>) -> Option<Doubt> {
        let incomplete =
            self.members_with(|member| member.provenance.integrity != Integrity::Complete);
        if incomplete.is_empty() || mutant(Mutant::ForgetfulVouches) {
            return None;
        }

        // With all nodes present, there is no better CIB to wait for.
        let members = &self.view.members;
        let absent = self.votes.keys().filter(|node| !members.contains(node));
        let absent: Vec<NodeId> = absent.copied().collect();
        if absent.is_empty() {
            return None;
        }

        // A member that never lost quorum has missed nothing, as when a node of a running cluster is replaced.
        if self.evidence.values().any(|member| member.is_current) {
            return None;
        }

        // A majority of intact members shares one of them with every earlier majority.
        let complete = members.iter().filter(|node| !incomplete.contains(node));
        if self.votes_of(complete) >= self.majority() {
            return None;
        }

        // Without any trace of an earlier quorum, this is a new cluster.
        let damaged = self.members_with(|member| member.provenance.integrity == Integrity::Damaged);
        if damaged.is_empty() && states.values().all(|state| state.term == Term::default()) {
            return None;
        }

        Some(Doubt { incomplete, absent })
    }

    fn members_with(&self, condition: impl Fn(&Evidence) -> bool) -> Vec<NodeId> {
        let found = self.evidence.iter().filter(|(_, evidence)| condition(evidence));
        found.map(|(node, _)| *node).collect()
    }

    /// Records that this node has the CIB of a quorate view, and so all acknowledged changes.
    pub(super) fn caught_up(&mut self) {
        self.vouching.is_current = true;
        self.vouching.is_waived = false;

        if self.provenance.integrity != Integrity::Complete {
            self.provenance.integrity = Integrity::Complete;
            self.unsaved.require_whole();
        }
    }

    /// Passes on an operator's order to continue without the absent nodes.
    pub(super) fn stop_waiting(&mut self) {
        self.emit(Effect::Broadcast(Message::StopWaiting { view: self.view.id }));
    }

    /// Gives the view its quorum, if an operator has ordered that.
    pub(super) fn release_quorum(&mut self) {
        if !self.vouching.is_waived || !self.is_synced() {
            return;
        }
        let Some(view) = self.vouching.withheld.take() else { return };

        self.view = view;
        self.vouching.doubt = None;
        self.reserved = self.reserved.max(self.term.generation).saturating_add(GENERATIONS_SKIPPED);
        self.begin_term();
        self.settle();
        self.persist();
        self.emit(Effect::QuorumReleased);
    }
}
