//! Evicts a member that loses most packets. It is rarely silent for long, but delays every token rotation.
//!
//! Once a link measurement is lost, the neighbours get small pings until none has been lost for a while.

use membership_base::NodeId;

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

/// The results of the last 32 pings to a peer.
#[derive(Default)]
pub(crate) struct LossMeter {
    /// The peer was suspected or evicted since the last ping.
    pub(super) is_wanted: bool,
    sent: u64,
    /// One bit per ping; the lowest is the latest.
    unanswered: u32,
}

impl LossMeter {
    fn next_ping(&mut self) -> u64 {
        self.is_wanted = false;
        self.sent += 1;
        self.unanswered = self.unanswered << 1 | 1;
        METERED | self.sent
    }

    /// A late reply counts too: a slow peer is not a lossy one.
    pub(super) fn answered(&mut self, number: u64) {
        if let Some(age) = (METERED | self.sent).checked_sub(number)
            && age < u32::BITS.into()
        {
            self.unanswered &= !(1 << age);
        }
    }

    fn lost(&self) -> u32 {
        self.unanswered.count_ones()
    }

    pub(super) fn is_low(&self) -> bool {
        self.lost() <= LOW
    }

    pub(super) fn is_heavy(&self) -> bool {
        self.lost() >= HEAVY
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
            && peer.loss.is_heavy()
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
                pings.push((peer.id, peer.loss.next_ping()));
            }
        }
        for (node, number) in pings {
            self.send(&[node], &Frame::Ping(number, Vec::new()));
        }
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
