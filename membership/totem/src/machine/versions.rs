//! Which peers have a version of the protocol in common with us.
//!
//! Every datagram names the versions that its sender can use. A member names only those that all
//! members of its ring have, so a node that cannot talk to all of them stays out of the ring instead
//! of splitting it. Two nodes without a common version ignore what they send each other, and report
//! it: neither delays the other's ring.

use membership_base::{NodeId, Versions};

use super::peers::Liveness;
use super::{Effect, Reason, Totem};
use crate::wire::CommitMember;

impl Totem {
    /// A peer names the versions that it can use: notes whether it can be in a ring with us.
    pub(super) fn compare_versions(&mut self, from: NodeId, theirs: Versions) {
        let (now, ours) = (self.now, self.versions);
        let Some(peer) = self.peers.get_mut(&from) else { return };
        let before = std::mem::replace(&mut peer.versions, theirs);
        if ours.common(theirs).is_some() {
            peer.incompatible = None;
            return;
        }
        if peer.incompatible.replace(now).is_none() || before != theirs {
            if peer.liveness != Liveness::Unheard {
                peer.liveness = Liveness::Dead;
                peer.since = now;
            }
            peer.hears_us = false;
            self.effects.push_back(Effect::Incompatible { node: from, theirs, ours });
            self.on_peer_gone(from, Reason::Silent(from));
        }
    }

    /// A starting node that hears a ring uses only what that ring does. Otherwise it could join
    /// another node first that the ring keeps out.
    pub(super) fn follow_rings(&mut self) {
        if self.ring.id.seq > 0 {
            return;
        }
        let rings = self.peers.values().filter(|peer| peer.is_present() && peer.ring.seq > 0);
        let all = rings
            .fold(self.settings.versions, |all, peer| all.common(peer.versions).unwrap_or(all));
        if std::mem::replace(&mut self.versions, all) == all {
            return;
        }
        self.sealer.announce(all);
        let present = self.peers.values().filter(|peer| peer.is_present());
        let known: Vec<_> = present.map(|peer| (peer.id, peer.versions)).collect();
        known.into_iter().for_each(|(id, versions)| self.compare_versions(id, versions));
    }

    /// Whether this node has to wait because it has started with the wrong release: it hears at
    /// least as many nodes that it cannot form a ring with as `members` of the ring that it could
    /// form. Without them it might have quorum, as one of two nodes, and would have them fenced.
    pub(super) fn is_kept_out(&self, members: usize) -> bool {
        let recent = self.settings.timing.suspect_max + self.round() * 4;
        let others = self.peers.values().filter_map(|peer| peer.incompatible);
        let count = others.filter(|heard| self.now.since(*heard) < recent).count();
        self.ring.id.seq == 0 && count >= members
    }

    /// The versions that all members of a new ring have.
    pub(super) fn common_versions(&self, members: &[CommitMember]) -> Versions {
        let mut all = members.iter().map(|member| member.versions);
        let common = all.try_fold(self.settings.versions, Versions::common);
        // There is one, as every two members have one.
        common.unwrap_or(self.settings.versions)
    }
}
