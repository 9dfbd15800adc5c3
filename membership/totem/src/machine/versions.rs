//! Protocol version negotiation with peers.
//!
//! Every datagram lists the sender's supported versions. A ring member lists only the versions common to its
//! ring, so a node incompatible with any member stays out instead of splitting the ring. Two nodes without a
//! common version ignore and report each other; neither delays the other's ring.

use membership_base::{NodeId, Versions};

use super::peers::Liveness;
use super::{Effect, Reason, Totem};
use crate::wire::CommitMember;

impl Totem {
    /// Records a peer's versions and whether it can share a ring with us.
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
            self.on_peer_lost(from, Reason::Silent(from));
        }
    }

    /// Restricts a starting node to the versions of any ring it sees. Otherwise it could first join a node
    /// that the ring excludes.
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

    /// Whether this node must wait because it started with an incompatible release: it sees at least as many
    /// incompatible nodes as the `members` of the ring it could form. Otherwise it might become quorate, e.g.
    /// with `two_node`, and fence them.
    pub(super) fn is_version_blocked(&self, members: usize) -> bool {
        let recent = self.settings.timing.suspect_max + self.round() * 4;
        let others = self.peers.values().filter_map(|peer| peer.incompatible);
        let count = others.filter(|heard| self.now.since(*heard) < recent).count();
        self.ring.id.seq == 0 && count >= members
    }

    /// The versions common to all members of a new ring.
    pub(super) fn common_versions(&self, members: &[CommitMember]) -> Versions {
        let mut all = members.iter().map(|member| member.versions);
        let common = all.try_fold(self.settings.versions, Versions::common);
        // Version ranges that overlap pairwise have a common version.
        common.unwrap_or(self.settings.versions)
    }
}
