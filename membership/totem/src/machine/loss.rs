//! Evicts a member that loses most packets. It is rarely silent for long, but delays every token rotation.
//!
//! Once a link measurement is lost, the neighbours get small pings until none has been lost for a while. A ping
//! goes out on every link, and one answer is enough, so that a node is never charged with the loss of one link.

use std::time::Duration;

use membership_base::{Instant, NodeId};

use super::peers::{Liveness, Peer};
use super::{Reason, Totem};
use crate::neighbours::neighbours;
use crate::wire::{Frame, Phase};

/// Flag bit that marks the numbers of these pings.
const METERED: u64 = 1 << 62;
/// Of the last 32 pings, this many are lost if about 65 % of the packets are lost in each direction.
const HEAVY: u32 = 28;
/// This many may be lost in a short interruption.
const LOW: u32 = 6;
/// A moderate loss reaches [`HEAVY`] now and then by chance, but not this share of a longer series of pings.
const LASTING_PERCENT: u32 = 80;
/// After this long without a ping, as during a quarantine, the earlier results prove no lasting loss.
const GAP_MAX: Duration = Duration::from_secs(2);
/// Consecutive lost pings that are common with a heavy loss, and rare with a moderate one.
const ACUTE: u32 = 5;
/// The number of pings by which the current loss is judged.
const RECENT: u32 = 32;

/// Replies that are later than this many pings, or about 13 s, still count, but shift the judged ones no further.
const IN_FLIGHT_MAX: u32 = 64;

/// The results of the last pings to a peer.
#[derive(Default)]
pub(crate) struct LossMeter {
    /// The peer was suspected or evicted since the last ping.
    pub(super) is_wanted: bool,
    sent: u64,
    sent_at: Instant,
    /// One bit per ping; the lowest is the latest.
    unanswered: u128,
    /// The pings that had followed the last answered one when its reply came. As many may be on their way now.
    in_flight: u32,
    /// Since when the loss has not been tolerable, and the number of pings that were sent before.
    intolerable_since: Option<(Instant, u64)>,
}

impl LossMeter {
    fn next_ping(&mut self, now: Instant) -> u64 {
        if self.is_tolerable() || now.since(self.sent_at) > GAP_MAX {
            self.intolerable_since = None;
        } else {
            self.intolerable_since.get_or_insert((now, self.sent));
        }

        self.is_wanted = false;
        self.sent += 1;
        self.sent_at = now;
        self.unanswered = self.unanswered << 1 | 1;
        METERED | self.sent
    }

    /// A late reply counts too: a slow peer is not a lossy one.
    pub(super) fn answered(&mut self, number: u64) {
        if let Some(age) = (METERED | self.sent).checked_sub(number)
            && age < u128::BITS.into()
        {
            self.unanswered &= !(1 << age);
            self.in_flight = u32::try_from(age).unwrap_or(u32::MAX).min(IN_FLIGHT_MAX);
        }
    }

    fn lost(&self) -> u32 {
        self.lost_of_last(RECENT)
    }

    fn lost_of_last(&self, count: u32) -> u32 {
        let overdue = self.unanswered >> self.in_flight;
        overdue.checked_shl(u128::BITS - count).unwrap_or(0).count_ones()
    }

    pub(super) fn is_low(&self) -> bool {
        self.lost() <= LOW
    }

    /// Whether the loss is heavy, and has outlasted the grace period. The meter takes longer to find a loss
    /// intolerable than to notice the end of a heavy one, so a shorter loss never counts.
    pub(super) fn is_lasting(&self, now: Instant, grace: Duration) -> bool {
        let Some((since, sent_before)) = self.intolerable_since else { return false };
        if now.since(since) < grace || now.since(self.sent_at) > GAP_MAX {
            return false;
        }

        let count = u32::try_from(self.sent - sent_before).unwrap_or(u32::MAX).min(u128::BITS);
        let is_steady = self.lost_of_last(count) * 100 >= count * LASTING_PERCENT;
        is_steady && self.lost() >= HEAVY && self.is_acute()
    }

    /// Whether a heavy loss is going on right now.
    fn is_acute(&self) -> bool {
        !self.is_low() && self.lost_of_last(ACUTE) == ACUTE
    }

    /// Whether the loss is far enough from heavy for an evicted node to return.
    pub(super) fn is_tolerable(&self) -> bool {
        self.lost() <= HEAVY / 2
    }

    /// Whether only this meter shows a loss. The other's latest ping may be in flight.
    pub(super) fn is_worse_than(&self, other: &LossMeter) -> bool {
        self.lost() > 2 && other.lost() <= 1
    }
}

impl Totem {
    pub(super) fn measure_loss(&mut self) {
        if self.phase == Phase::Operational
            && let Some(peer) = self.only_lossy_neighbour(&self.ring.members)
            && peer.loss.is_lasting(self.now, self.settings.timing.grace)
        {
            self.start_gather(Reason::Lossy(peer.id));
        }

        let has_loss = |peer: &Peer| {
            let has_clean_link = peer.links.iter().any(|link| link.quality.lost_per_mille == 0);
            peer.is_connected() && (peer.loss.is_wanted || peer.loss.lost() > 0 || !has_clean_link)
        };
        if !self.peers.values().any(has_loss) {
            return;
        }

        let near = neighbours(&self.ring.members, self.me);
        let mut pings = Vec::new();
        for peer in self.peers.values_mut() {
            // A complete interruption is left to the failure detector, and must not delay the return.
            let is_in_contact = peer.liveness == Liveness::Alive && peer.is_connected();
            if is_in_contact && (near.contains(&peer.id) || has_loss(peer)) {
                pings.push((peer.id, peer.loss.next_ping(self.now)));
            }
        }
        for (node, number) in pings {
            self.send_bytes(&[node], &[&Frame::Ping(number, Vec::new()).encode()], true);
        }
    }

    /// Whether an outside node has to answer a ping before it may join, because its attempts would only stop the
    /// ring. Unlike a quarantine, this ends with the loss. Only its future neighbours judge, or some member of a
    /// large ring would always object to a moderate loss.
    pub(super) fn awaits_pong(&self, peer: &Peer) -> bool {
        if !peer.loss.is_acute() || !self.is_majority(self.ring.members.len()) {
            return false;
        }
        let Err(at) = self.ring.members.binary_search(&peer.id) else { return false };

        let mut members = self.ring.members.clone();
        members.insert(at, peer.id);
        neighbours(&members, peer.id).contains(&self.me)
    }

    /// With loss to several neighbours, the fault is in this node or in the whole network.
    pub(super) fn only_lossy_neighbour(&self, members: &[NodeId]) -> Option<&Peer> {
        if !self.is_majority(members.len() - 1) {
            return None;
        }

        let near = neighbours(members, self.me);
        let mut peers: Vec<&Peer> = near.iter().filter_map(|node| self.peers.get(node)).collect();
        peers.sort_by_key(|peer| peer.loss.lost());
        let [.., second, worst] = peers[..] else { return None };

        let stands_out = !worst.loss.is_low() && worst.loss.lost() > LOW * second.loss.lost();
        stands_out.then_some(worst)
    }
}
