//! Decides when to merge with nodes that are in another ring or in none.

use std::time::Duration;

use membership_base::NodeId;

use super::peers::Peer;
use super::{Reason, Totem};
use crate::wire::Phase;

pub(crate) const MERGE_BACKOFF_FIRST: Duration = Duration::from_millis(100);
const MERGE_BACKOFF_MAX: Duration = Duration::from_secs(5);
/// Merge delay per pair of members after a ring has formed. A new ring costs at least one datagram per pair,
/// and the delay lets nodes that start together join together.
const MERGE_PAUSE: Duration = Duration::from_millis(1);
const MERGE_PAUSE_MAX: Duration = Duration::from_secs(2);

impl Totem {
    /// How long a ring of `count` members waits before it accepts others.
    pub(crate) fn merge_pause(&self, count: usize) -> Duration {
        if self.all_are_neighbours() {
            return Duration::ZERO;
        }
        let pairs = u32::try_from(count * count / 2).unwrap_or(u32::MAX);
        MERGE_PAUSE.saturating_mul(pairs).min(MERGE_PAUSE_MAX)
    }

    /// Starts a merge with a peer outside our ring if there is full connectivity.
    pub(crate) fn consider_merge(&mut self, from: NodeId) {
        let Some(peer) = self.peers.get(&from) else { return };
        if self.ring.contains(from) {
            // The peer continued without us, and we missed its joins. This holds even if it cannot hear us.
            if peer.phase == Phase::Operational && peer.ring.seq > self.ring.id.seq {
                self.start_gather(Reason::Asked(from));
            }
            return;
        }
        if !peer.is_connected() || self.defers_merging() {
            return;
        }
        let elsewhere = matches!(peer.phase, Phase::Operational | Phase::Gather);
        if elsewhere && peer.merge_due(self.now) && self.is_reachable_for_ring(from) {
            self.start_gather(Reason::Merge(from));
        }
    }

    /// Whether outside nodes must wait because our ring is new. In a large cluster, a member that has not
    /// installed it yet would restart from its old ring. If that ring lost a node, the outside nodes would
    /// reject the member and consensus would fail.
    pub(crate) fn defers_merging(&self) -> bool {
        let complete = self.ring.complete || self.ring.members.len() == 1;
        self.now < self.merge_after || !complete && !self.all_are_neighbours()
    }

    /// Whether `node` and its ring can merge with ours: as far as we know, all members of both can reach each
    /// other.
    pub(crate) fn is_reachable_for_ring(&self, node: NodeId) -> bool {
        let Some(peer) = self.peers.get(&node).filter(|p| p.is_connected()) else { return false };
        if peer.conduct.quarantined_for().is_some() {
            return false;
        }

        let there = peer.ring_members.iter().filter(|m| **m != node);
        there.chain([&node]).all(|b| self.ring.members.iter().all(|a| self.are_connected(*a, *b)))
    }

    /// Whether `a` has reported that it receives from `b` on any link.
    pub(crate) fn hears(&self, a: NodeId, b: NodeId) -> bool {
        if a == self.me {
            return self
                .peers
                .get(&b)
                .is_some_and(|p| p.is_present() && p.links.iter().any(|l| l.up));
        }
        let Some(peer) = self.peers.get(&a) else { return false };
        let links = if b == self.me { Some(peer.hears_us_on) } else { peer.hears_on_links(b) };
        links.is_some_and(|links| links != 0)
    }

    pub(super) fn are_connected(&self, a: NodeId, b: NodeId) -> bool {
        if a == b {
            return true;
        }
        if a == self.me || b == self.me {
            let other = if a == self.me { b } else { a };
            return self.peers.get(&other).is_some_and(Peer::is_connected);
        }
        // Never form a ring with a node that is only in another node's node list.
        let (Some(p), Some(q)) = (self.peers.get(&a), self.peers.get(&b)) else { return false };
        // A member of ours that is itself lost does not prevent a merge.
        !p.is_present() || (p.hears_on_links(b).is_some() && q.hears_on_links(a).is_some())
    }

    /// After a view, backs off merges with nodes that failed to join.
    pub(crate) fn settle_merges(&mut self) {
        let now = self.now;
        for peer in self.peers.values_mut() {
            if self.ring.contains(peer.id) {
                peer.merge_backoff = MERGE_BACKOFF_FIRST;
            } else if peer.is_connected() {
                peer.merge_after = now + peer.merge_backoff;
                peer.merge_backoff = (peer.merge_backoff * 2).min(MERGE_BACKOFF_MAX);
            }
        }
    }
}
