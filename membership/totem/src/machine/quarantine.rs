//! Keeps a node that disturbs the ring out of it, until the node has been reachable for a growing time.
//!
//! A member omits such a node from its list of heard peers. No release merges with a node that a member does
//! not hear, so the members need not agree. Two rules limit the harm:
//!
//! * Only a majority of the nodes keeps others out.
//! * A node that returns within the grace period and stays reachable is admitted before it would be fenced.

use std::time::Duration;

use membership_base::{Instant, NodeId};

use super::faults::Fault;
use super::peers::Liveness;
use super::{Reason, Totem};

/// Evictions that have no consequence.
const EVICTIONS_FREE: u32 = 3;
/// Evictions are forgotten after this long as a member.
const FORGIVE_AFTER: Duration = Duration::from_secs(30);
/// The backoff doubles with each further eviction.
const BACKOFF_FIRST: Duration = Duration::from_secs(4);
const BACKOFF_MAX: Duration = Duration::from_secs(32);

/// A peer's recent evictions.
#[derive(Default)]
pub(crate) struct Conduct {
    evictions: u32,
    joined_at: Instant,
    /// Why this node wants the peer out of the ring that is being formed.
    charge: Option<Fault>,
    quarantine: Option<Quarantine>,
}

struct Quarantine {
    fault: Fault,
    backoff: Duration,
    /// The start of the current uninterrupted contact.
    reachable_since: Option<Instant>,
    /// The eviction, unless the peer cannot be admitted early.
    grace_from: Option<Instant>,
}

impl Conduct {
    /// Why the peer is kept out, if it is.
    pub(super) fn quarantined_for(&self) -> Option<Fault> {
        self.quarantine.as_ref().map(|quarantine| quarantine.fault)
    }

    /// Crashes and reboots are not flapping, unless the peer was already kept out while it was running.
    pub(super) fn restarted(&mut self) {
        if self.quarantine.as_ref().is_none_or(|quarantine| quarantine.grace_from.is_some()) {
            *self = Conduct::default();
        }
    }

    fn evicted(&mut self, now: Instant, fault: Fault) {
        if now.since(self.joined_at) > FORGIVE_AFTER {
            self.evictions = 0;
        }
        self.evictions = self.evictions.saturating_add(1);

        let free = match fault {
            Fault::Lossy => 0,
            // The first eviction discards the frames that were too large.
            Fault::Stalling => 1,
            _ => EVICTIONS_FREE,
        };
        let Some(doublings) = self.evictions.checked_sub(free + 1) else { return };
        self.quarantine = Some(Quarantine {
            fault,
            backoff: BACKOFF_FIRST.saturating_mul(2u32.saturating_pow(doublings)).min(BACKOFF_MAX),
            reachable_since: None,
            // With other faults, heartbeats do not show that the node works again.
            grace_from: if fault == Fault::Flapping { Some(now) } else { None },
        });
    }
}

impl Quarantine {
    /// Returns whether the quarantine is over.
    fn update(&mut self, now: Instant, is_reachable: bool, grace: Duration) -> bool {
        if !is_reachable {
            let had_returned = self.reachable_since.take().is_some();
            if had_returned {
                self.grace_from = None;
            }
            return false;
        }

        let since = *self.reachable_since.get_or_insert(now);
        // The DC's grace period may begin later than ours, and joining takes time.
        let last_chance = grace * 3 / 5..grace * 5 / 4;
        let is_last_chance =
            self.grace_from.is_some_and(|from| last_chance.contains(&now.since(from)));
        is_last_chance || now.since(since) >= self.backoff
    }
}

impl Totem {
    pub(super) fn is_majority(&self, count: usize) -> bool {
        2 * count > self.peers.len() + 1
    }

    /// Records what the reason for a gather says about a peer.
    pub(super) fn note_charge(&mut self, reason: Reason) {
        let (node, fault) = match reason {
            Reason::NotReceiving(node) => (node, Fault::Stalling),
            Reason::Lossy(node) => (node, Fault::Lossy),
            _ => return,
        };
        if let Some(peer) = self.peers.get_mut(&node) {
            peer.conduct.charge = Some(fault);
        }
    }

    /// Call after a ring is installed, with the members of the previous one.
    pub(super) fn note_evictions(&mut self, before: &[NodeId]) {
        let is_majority = self.is_majority(self.ring.members.len());
        for peer in self.peers.values_mut() {
            let conduct = &mut peer.conduct;
            let charge = conduct.charge.take();
            let was_member = before.contains(&peer.id);

            if self.ring.contains(peer.id) {
                conduct.quarantine = None;
                if !was_member {
                    conduct.joined_at = self.now;
                }
            } else if !is_majority || peer.left {
                *conduct = Conduct::default();
            } else if was_member || self.gather.has_declared_failed(peer.id) {
                // A failed attempt to join has stopped the ring too.
                if !was_member {
                    conduct.joined_at = self.now;
                }
                let observed =
                    if peer.loss.is_tolerable() { Fault::Flapping } else { Fault::Lossy };
                peer.loss.is_wanted = true;
                conduct.evicted(self.now, charge.unwrap_or(observed));
            }
        }
    }

    pub(super) fn review_quarantines(&mut self) {
        for peer in self.peers.values_mut() {
            let is_reachable = peer.is_connected() && peer.loss.is_tolerable();
            let Some(quarantine) = &mut peer.conduct.quarantine else { continue };
            if peer.liveness == Liveness::Suspect {
                continue;
            }
            if quarantine.update(self.now, is_reachable, self.settings.timing.grace) {
                peer.conduct.quarantine = None;
            }
        }
    }
}
