//! Tells a restarted daemon from a second host with the same identity, such as a cloned virtual machine.
//!
//! Both appear as an unknown incarnation, called a rival here. The members treat the replacement of an incarnation
//! as proof that the old one has ended, and start its resources again. So a rival is admitted only once the known
//! incarnation is silent, and it forms no ring of its own while a peer still hears the other one.

use std::time::Duration;

use membership_base::{Incarnation, Instant, NodeId};

use super::Totem;
use super::peers::{Liveness, Peer};
use crate::neighbours::neighbours;
use crate::seal::Header;

/// Two incarnations that are both heard this long after the second one appeared are both running. No network
/// delays the last datagrams of a daemon so much more than the first ones of its successor.
const OVERLAP: Duration = Duration::from_secs(1);
/// A rival that is silent for this long is forgotten. It is many rounds of heartbeats in the largest cluster.
const FORGET_AFTER: Duration = Duration::from_secs(10);
/// Rivals tracked per peer. Further ones are treated as restarts.
const RIVALS_MAX: usize = 4;

struct Rival {
    incarnation: Incarnation,
    salt: u64,
    first_heard: Instant,
    last_heard: Instant,
    /// The highest counter of its datagrams. A repeated datagram is no sign of life.
    counter: u64,
    /// It has run at the same time as the known incarnation.
    is_duplicate: bool,
}

impl Rival {
    fn has_sent(&self, header: &Header) -> bool {
        (self.incarnation, self.salt) == (header.incarnation, header.salt)
    }
}

/// The unknown incarnations of one peer.
#[derive(Default)]
pub(crate) struct Rivals(Vec<Rival>);

impl Rivals {
    /// Records a datagram of an unknown incarnation. The known one was last heard at `known_heard`.
    pub(super) fn note(&mut self, now: Instant, header: &Header, known_heard: Option<Instant>) {
        self.0.retain(|rival| now.since(rival.last_heard) < FORGET_AFTER);

        let Some(rival) = self.0.iter_mut().find(|rival| rival.has_sent(header)) else {
            if self.0.len() < RIVALS_MAX {
                self.0.push(Rival {
                    incarnation: header.incarnation,
                    salt: header.salt,
                    first_heard: now,
                    last_heard: now,
                    counter: header.counter,
                    is_duplicate: false,
                });
            }
            return;
        };

        if header.counter > rival.counter {
            rival.counter = header.counter;
            rival.last_heard = now;
            rival.is_duplicate |= known_heard.is_some_and(|at| at >= rival.first_heard + OVERLAP);
        }
    }

    pub(super) fn admitted(&mut self, header: &Header) {
        self.0.retain(|rival| !rival.has_sent(header));
    }

    /// Whether a second host with this identity is running.
    pub(super) fn has_duplicate(&self, now: Instant) -> bool {
        self.0.iter().any(|rival| rival.is_duplicate && now.since(rival.last_heard) < FORGET_AFTER)
    }
}

impl Totem {
    /// Whether the sender of `header` may take the place of the known incarnation of `peer`.
    pub(super) fn may_replace(&self, peer: &Peer, header: &Header) -> bool {
        let timing = &self.settings.timing;

        // A known duplicate must not stand in for a node that is only paused or cut off. After one grace
        // period that node is fenced; the second one is for the fence.
        if peer.rivals.0.iter().any(|rival| rival.is_duplicate && rival.has_sent(header)) {
            let wait = timing.grace.max(timing.token) * 2;
            return peer.heard_at().is_none_or(|at| self.now.since(at) >= wait);
        }
        if !peer.is_present() || peer.liveness != Liveness::Alive {
            return true;
        }

        // Only the peer's neighbours notice its silence soon, so the other members follow them.
        let has_admitted = |node: &NodeId| {
            let heard = self.peers.get(node).and_then(|other| other.heard_incarnation(peer.id));
            heard == Some(header.incarnation)
        };
        !peer.is_heard_within(self.now, timing.suspect)
            && neighbours(&self.ring.members, peer.id).iter().any(has_admitted)
    }

    /// Whether this node has just started, and a peer still hears another incarnation of it. In a ring of its
    /// own it might become quorate, e.g. with `two_node`.
    pub(super) fn is_identity_taken(&self) -> bool {
        let hears_another = |peer: &Peer| {
            let heard = peer.heard_incarnation(self.me);
            peer.is_present() && heard.is_some_and(|heard| heard != self.settings.incarnation)
        };
        // Hosts with the same address take turns in receiving, so a copy may lose contact with its peers.
        let was_refused = self.faults.has_reported(self.me) && !self.is_admitted();
        self.ring.id.seq == 0 && (was_refused || self.peers.values().any(hears_another))
    }

    /// Whether any peer has accepted this incarnation.
    pub(super) fn is_admitted(&self) -> bool {
        self.peers.values().any(|peer| peer.verified)
    }
}
