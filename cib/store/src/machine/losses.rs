//! Detects acknowledged changes that the winning CIB lacks, and avoids that loss where nothing conflicts.
//!
//! The highest term has all acknowledged changes, unless a node was reverted, most nodes were wiped, an
//! operator overrode quorum or `wait_for_all`, or two partitions ran without fencing.

use std::collections::BTreeMap;

use membership_base::NodeId;
use membership_base::mutant::{Mutant, mutant};

use super::{Effect, REQUESTS_MAX, Store};
use crate::message::{Evidence, Message, State};
use crate::provenance::{Ancestry, ChangeId, Loss, branch_of};

impl Store {
    /// The losses that no operator has dismissed.
    pub fn losses(&self) -> impl Iterator<Item = &Loss> {
        self.provenance.losses.iter().filter(|loss| !loss.is_dismissed)
    }

    pub(super) fn own_evidence(&mut self) -> Evidence {
        // Adopting another CIB would discard the record of what has run under this one.
        let status = self.doc.root().child("status");
        let mut elements = status.iter().flat_map(|status| status.descendants());
        if elements.any(|element| matches!(element.name(), "lrm_rsc_op" | "ticket_state")) {
            self.unused_since = None;
        }

        Evidence {
            incarnation: self.incarnation,
            provenance: self.provenance.clone(),
            unused_since: self.unused_since,
            is_current: self.vouching.is_current,
            is_waived: self.vouching.is_waived,
        }
    }

    /// Records the change of the configuration that was just applied for a client.
    pub(super) fn note_client_change(&mut self, now_seconds: i64) {
        let change =
            ChangeId { branch: self.branch, term: self.term, version: self.version.config() };
        self.provenance.ancestry.record(change);
        self.unused_since = None;
        self.changed_at_s = now_seconds;

        // The acknowledgement of this change implies that of the one that it replaces in a full queue.
        self.unacknowledged.truncate(REQUESTS_MAX);
        self.unacknowledged.push_back(change);
    }

    /// A member that wins in spite of its rank, because all members before it in `ranking` [yield](yields_to)
    /// to it. This saves the changes of an intact node that starts shortly after a reverted one.
    pub(super) fn late_winner(
        &self,
        ranking: &[NodeId],
        states: &BTreeMap<NodeId, State>,
    ) -> Option<NodeId> {
        // Only a quorate view can give the winner a term above those of the others.
        if !self.view.quorate {
            return None;
        }

        for (place, node) in ranking.iter().enumerate().skip(1).rev() {
            let ancestry = &self.evidence.get(node)?.provenance.ancestry;
            let yields = |ahead: &NodeId| {
                let evidence = self.evidence.get(ahead);
                evidence.is_some_and(|evidence| yields_to(evidence, &states[node], ancestry))
            };
            if ranking[..place].iter().all(yields) {
                return Some(*node);
            }
        }
        None
    }

    /// A member whose configuration wins in spite of its rank, because it has all client changes of the first one
    /// in `ranking`, and an acknowledged change that would be lost otherwise.
    ///
    /// Only the configuration wins. The status stays that of the highest term, which has the record of what has
    /// run, of fences and of tickets.
    pub(super) fn member_with_newer_changes(
        &self,
        ranking: &[NodeId],
        states: &BTreeMap<NodeId, State>,
    ) -> Option<NodeId> {
        let (highest, others) = ranking.split_first()?;
        let mut best = highest;
        for node in others {
            let state = &states[node];
            let best_state = &states[best];
            // Raising `admin_epoch` is how an operator makes an edited `cib.xml` win.
            let may_win = state.version.admin_epoch >= best_state.version.admin_epoch
                && state.config_digest != best_state.config_digest;

            let provenance = &self.evidence.get(node)?.provenance;
            if may_win && provenance.is_strictly_newer_than(&self.evidence.get(best)?.provenance) {
                best = node;
            }
        }
        (best != highest).then_some(*best)
    }

    /// The losses that adopting the winner's CIB causes.
    pub(super) fn find_losses(
        &self,
        winner: NodeId,
        states: &BTreeMap<NodeId, State>,
    ) -> Vec<Loss> {
        let mut losses = Vec::new();
        let Some(best) = self.evidence.get(&winner) else { return losses };

        for (node, Evidence { provenance, .. }) in &self.evidence {
            let mut acknowledged = provenance.acknowledged;
            if mutant(Mutant::FalseLoss) {
                acknowledged = provenance.ancestry.latest();
            }
            let Some(change) = acknowledged else { continue };

            // Nothing is lost if both histories have led to the same configuration.
            let differs = states[node].config_digest != states[&winner].config_digest;
            if differs && best.provenance.ancestry.lacks(change) && !mutant(Mutant::SilentLoss) {
                losses.push(Loss { node: *node, change, is_dismissed: false });
            }
        }
        losses
    }

    /// Whether the winner's CIB has every change of the local one.
    pub(super) fn is_ancestor_of(&self, winner: NodeId) -> bool {
        let own = &self.provenance.ancestry;
        // An edit of `cib.xml` shows only in the version.
        let may_be_edited = own.latest().is_some() && !self.version.same_config(self.committed);
        let best = self.evidence.get(&winner);
        !may_be_edited && best.is_some_and(|best| best.provenance.ancestry.includes(own))
    }

    /// Takes over the members' knowledge, now that this node has the winner's CIB.
    pub(super) fn adopt_provenance(&mut self, winner: NodeId, losses: &[Loss]) {
        let evidence = std::mem::take(&mut self.evidence);

        // A view id can recur after a loss of state, so the members' incarnations are part of the branch.
        let incarnations: Vec<_> = evidence.values().map(|member| member.incarnation).collect();
        self.branch = branch_of(&(self.view.id, &self.view.members, incarnations));
        self.unacknowledged.clear();

        let Some(best) = evidence.get(&winner) else { return };
        let before = self.provenance.clone();
        let ancestry = &best.provenance.ancestry;
        self.provenance.ancestry = ancestry.clone();
        self.unused_since = best.unused_since;

        // Another member may have recorded an acknowledgement that the winner missed.
        let acknowledged = evidence.values().filter_map(|member| member.provenance.acknowledged);
        let kept = acknowledged.filter(|change| ancestry.contains(*change));
        self.provenance.acknowledged = kept.max_by_key(|change| change.version);

        // The client of the latest change may still be waiting, and get its reply in this view.
        if let Some(latest) = ancestry.latest() {
            self.unacknowledged.push_back(latest);
        }

        let earlier_losses = evidence.values().flat_map(|member| &member.provenance.losses);
        for loss in earlier_losses.chain(losses) {
            self.provenance.note_loss(*loss);
        }

        if self.provenance.ancestry != before.ancestry || self.provenance.losses != before.losses {
            self.unsaved.require_whole();
        }
    }

    /// Passes on an operator's dismissal of the losses that this node reports.
    pub(super) fn dismiss_losses(&mut self) {
        let losses = self.losses().copied().collect();
        if self.view.members.is_empty() {
            // The other members learn of it in the first view.
            self.on_dismiss(losses);
        } else {
            self.emit(Effect::Broadcast(Message::Dismiss(losses)));
        }
    }

    pub(super) fn on_dismiss(&mut self, losses: Vec<Loss>) {
        for loss in losses {
            self.provenance.note_loss(Loss { is_dismissed: true, ..loss });
            self.unsaved.require_whole();
        }
        self.persist();
    }
}

/// Whether a member gives up its higher term for another CIB that has all its changes, and more. It does so if
/// it was never configured, or if it has only started earlier and done nothing yet.
fn yields_to(member: &Evidence, other: &State, other_ancestry: &Ancestry) -> bool {
    let own = &member.provenance.ancestry;
    let other_has_more = other_ancestry.includes(own) && !own.includes(other_ancestry);
    let was_never_configured = own.latest().is_none();
    let only_started_earlier = member.unused_since.is_some_and(|term| term <= other.term);

    other_has_more && (was_never_configured || only_started_earlier)
}
