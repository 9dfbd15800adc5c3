//! Decides when to merge with nodes that are in another ring or in none.
//!
//! Failure claims spread from gather to gather. When a large cluster has fallen apart, some node is always still
//! gathering with such claims, and would pass them to each ring that tries to merge, which would fall apart in turn.
//! So a new ring waits until the other nodes have formed theirs, and no ring answers a join with claims against
//! nodes that it can reach.

use std::time::Duration;

use membership_base::NodeId;

use super::peers::{Liveness, Peer};
use super::{Reason, Totem};
use crate::wire::{Join, Phase};

pub(crate) const MERGE_BACKOFF_FIRST: Duration = Duration::from_millis(100);
const MERGE_BACKOFF_MAX: Duration = Duration::from_secs(5);
/// Merge delay per pair of members after a ring has formed. A new ring costs at least one datagram per pair,
/// and the delay lets nodes that start together join together.
const MERGE_PAUSE: Duration = Duration::from_millis(1);
const MERGE_PAUSE_MAX: Duration = Duration::from_secs(2);
/// How long a new ring waits for other nodes to form theirs: two rounds of consensus with 32 nodes.
const SETTLE_MAX: Duration = Duration::from_millis(2500);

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
        let is_due = elsewhere && peer.merge_due(self.now) && !self.awaits_other_rings();
        if is_due && self.is_reachable_for_ring(from) {
            self.start_gather(Reason::Merge(from));
        }
    }

    /// Whether our ring is new, and outside nodes have yet to form their own.
    pub(super) fn awaits_other_rings(&self) -> bool {
        let is_new = self.ring.id.seq > 0 && self.now.since(self.merge_after) <= SETTLE_MAX;
        if self.all_are_neighbours() || !is_new {
            return false;
        }

        // A newly started node has no claims, and forms no ring of its own.
        let is_unsettled = |peer: &Peer| {
            peer.ring.seq > 0
                && (peer.phase != Phase::Operational || peer.ring_members.contains(&self.me))
        };
        let mut outside = self.peers.values().filter(|peer| !self.ring.contains(peer.id));
        outside.any(|peer| peer.is_present() && is_unsettled(peer))
    }

    /// Whether an operational ring starts a gather for the join of an outside node. This does not depend on our
    /// own backoff: two nodes that answer only during their own attempts could miss each other forever.
    pub(super) fn answers_join(&self, peer: &Peer, join: &Join) -> bool {
        let is_stale = self.now < peer.stale_until;
        if is_stale || self.defers_merging() || !self.is_reachable_for_ring(peer.id) {
            return false;
        }

        // The sender was evicted and has not yet noticed the new ring.
        let is_outdated = join.failed.iter().any(|(node, _)| self.ring.contains(*node));
        let is_majority = self.is_majority(self.ring.members.len());
        if self.all_are_neighbours() {
            return !(is_outdated && is_majority);
        }

        let is_in_contact = |node: &NodeId| {
            let peer = self.peers.get(node);
            peer.is_some_and(|peer| peer.is_connected() && peer.liveness == Liveness::Alive)
        };
        if is_outdated || join.failed.iter().any(|(node, _)| is_in_contact(node)) {
            return false;
        }

        // A node that has not left our common ring yet restarts its gather without claims, but soon has them again.
        is_majority || !peer.ring_members.contains(&self.me) || !self.awaits_other_rings()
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
        !self.keeps_out(peer)
            && self.broken_pair(peer).is_none()
            && !self.is_any_barred_from_majority(&[node])
    }

    /// Whether this node pretends not to hear the peer, so that no ring has both.
    pub(super) fn keeps_out(&self, peer: &Peer) -> bool {
        let is_unreliable = peer.conduct.quarantined_for().is_some() || self.awaits_pong(peer);
        (is_unreliable && !self.lacks_quorum()) || self.regrouping.leaves_out(peer.id)
    }

    /// A member of our ring and one of the peer's that lack contact in at least one direction.
    pub(super) fn broken_pair(&self, peer: &Peer) -> Option<(NodeId, NodeId)> {
        let others = peer.ring_members.iter().filter(|node| **node != peer.id);
        [&peer.id].into_iter().chain(others).find_map(|theirs| {
            let ours =
                self.ring.members.iter().find(|ours| !self.are_connected(**ours, *theirs))?;
            Some((*ours, *theirs))
        })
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

    /// After a view, backs off merges with nodes that failed to join. A former member gets no backoff during its
    /// grace period, because it would then stay out after its fault has ended, and be fenced.
    pub(crate) fn settle_merges(&mut self) {
        let now = self.now;
        for peer in self.peers.values_mut() {
            if self.ring.contains(peer.id) {
                peer.merge_backoff = MERGE_BACKOFF_FIRST;
                peer.absent_since = None;
                continue;
            }

            // Otherwise two distant rings would keep answering each other's refusals with new ones.
            if self.gather.has_declared_failed(peer.id) {
                peer.stale_until = now + peer.round_trip();
            }

            let absent_since = *peer.absent_since.get_or_insert(now);
            if now.since(absent_since) < self.settings.timing.grace {
                peer.merge_backoff = MERGE_BACKOFF_FIRST;
            }
            if peer.is_connected() {
                peer.merge_after = now + peer.merge_backoff;
                peer.merge_backoff = (peer.merge_backoff * 2).min(MERGE_BACKOFF_MAX);
            }
        }
    }
}
