//! What the ring knows about its contact with other nodes between two views.

use membership_base::{Instant, NodeId};

use super::{Effect, Totem};
use crate::wire::Phase;

impl Totem {
    /// The latest time at which all members of the current ring were provably still in it. No member has
    /// installed a ring without this node before that time, however late this node notices a fault.
    pub fn confirmed_at(&self) -> Option<Instant> {
        let is_alone = self.phase == Phase::Operational && self.ring.members.len() == 1;
        if is_alone { Some(self.now) } else { self.confirmed_at }
    }

    /// The token that this node forwarded at `passed_at` has visited all other members since.
    pub(super) fn note_rotation(&mut self, passed_at: Instant) {
        if self.phase == Phase::Operational && self.ring.complete {
            self.confirmed_at = Some(passed_at);
        }
    }

    pub(super) fn report_joining(&mut self) {
        let outside = self.peers.keys().copied().filter(|node| !self.ring.contains(*node));
        let joining: Vec<NodeId> =
            outside.filter(|node| self.is_reachable_for_ring(*node)).collect();
        if joining != self.joining {
            self.joining.clone_from(&joining);
            self.effects.push_back(Effect::Joining(joining));
        }
    }
}
