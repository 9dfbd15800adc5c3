//! Keeps a node that disturbs the ring out of it, until the node has been reachable for a growing time.
//!
//! A member omits such a node from its list of heard peers. No release merges with a node that a member does
//! not hear, so the members need not agree. Two rules limit the harm:
//!
//! * Only a majority of the nodes keeps others out, and only while it has quorum. With unequal votes, the node
//!   outside could otherwise fence all others.
//! * A quarantine outlasts the grace period, and so gets its node fenced. It therefore begins only once the fault
//!   itself has lasted that long. Until then, the node may rejoin after each eviction.

use std::time::Duration;

use membership_base::timers::AbsenceMeter;
use membership_base::{Instant, NodeId};

use super::faults::Fault;
use super::peers::{Liveness, Peer};
use super::{Reason, Totem};
use crate::wire::Phase;

/// Evictions that have no consequence.
const EVICTIONS_FREE: u32 = 3;
/// Evictions are forgotten after this long as a member.
const FORGIVE_AFTER: Duration = Duration::from_secs(30);
/// On a busy host, one disturbance can form several rings in a row. Those within this time count once.
const EPISODE: Duration = Duration::from_secs(1);
/// For a distant node, an episode lasts as long as one attempt to form a ring: this many round trips.
const EPISODE_ROUND_TRIPS: u32 = 4;
/// The backoff doubles with each further quarantine.
const BACKOFF_FIRST: Duration = Duration::from_secs(4);
const BACKOFF_MAX: Duration = Duration::from_secs(32);

/// A peer's recent evictions.
#[derive(Default)]
pub(crate) struct Conduct {
    evictions: u32,
    quarantines: u32,
    /// When an uninterrupted series of stalls began.
    stalling_since: Option<Instant>,
    joined_at: Instant,
    evicted_at: Option<Instant>,
    counted_at: Option<Instant>,
    out_of_contact_at: Instant,
    /// The controller has the same meter.
    absences: AbsenceMeter,
    /// Whether this node wants the peer out of the ring that is being formed because it stalls the ring.
    is_charged_with_stall: bool,
    quarantine: Option<Quarantine>,
}

/// What is known about the cause of an eviction.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// The peer has lost most packets for longer than the grace period.
    LastingLoss,
    /// The peer has been starved for longer than the grace period, and the longer wait for it was not enough.
    LastingStarvation,
    /// The peer gets heartbeats, but not messages or tokens. The ring has made no progress since this time.
    Stall(Instant),
    /// Anything else, with the fault to report if the absences add up.
    Other(Fault),
}

struct Quarantine {
    fault: Fault,
    backoff: Duration,
    /// The start of the current uninterrupted contact.
    reachable_since: Option<Instant>,
    /// Until then, the peer may still join.
    deferred_until: Option<Instant>,
}

impl Conduct {
    /// Why the peer is kept out, if it is.
    pub(super) fn quarantined_for(&self) -> Option<Fault> {
        let in_force = self.quarantine.as_ref().filter(|own| own.deferred_until.is_none());
        in_force.map(|quarantine| quarantine.fault)
    }

    /// Crashes and reboots are not flapping, unless the peer was already kept out while it was running.
    pub(super) fn restarted(&mut self) {
        if self.quarantined_for().is_none() {
            *self = Conduct::default();
        }
    }

    fn joined(&mut self, now: Instant, grace: Duration) {
        self.joined_at = now;
        self.evicted_at = None;
        self.absences.returned(now, grace);
    }

    fn evicted(&mut self, now: Instant, cause: Cause, grace: Duration, round_trip: Duration) {
        let grace_used = self.absences.left(now, grace);
        let grace_ends = *self.evicted_at.get_or_insert(now) + grace.saturating_sub(grace_used);

        let worked_until = if let Cause::Stall(since) = cause { since } else { now };
        if worked_until.since(self.joined_at) > EPISODE.max(grace / 2) {
            self.stalling_since = None;
        }
        if now.since(self.joined_at) > FORGIVE_AFTER {
            self.evictions = 0;
            self.quarantines = 0;
        }

        let episode = EPISODE.max(grace.min(round_trip * EPISODE_ROUND_TRIPS));
        let is_lasting = matches!(cause, Cause::LastingLoss | Cause::LastingStarvation);
        if !is_lasting && self.counted_at.is_some_and(|at| now.since(at) < episode) {
            return;
        }
        self.counted_at = Some(now);
        self.evictions = self.evictions.saturating_add(1);

        match cause {
            Cause::LastingLoss => self.keep_out(Fault::Lossy, None),
            Cause::LastingStarvation => self.keep_out(Fault::StarvedOut, None),
            Cause::Stall(stuck_since) => match self.stalling_since {
                Some(since) if now.since(since) >= grace => self.keep_out(Fault::Stalling, None),
                Some(_) => {}
                // The first eviction discards the frames that were too large.
                None => self.stalling_since = Some(stuck_since),
            },
            Cause::Other(fault) if self.evictions > EVICTIONS_FREE => {
                self.keep_out(fault, Some(grace_ends));
            }
            Cause::Other(_) => {}
        }
    }

    fn keep_out(&mut self, fault: Fault, deferred_until: Option<Instant>) {
        let backoff = BACKOFF_FIRST.saturating_mul(2u32.saturating_pow(self.quarantines));
        self.quarantine = Some(Quarantine {
            fault,
            backoff: backoff.min(BACKOFF_MAX),
            reachable_since: None,
            deferred_until,
        });
    }
}

impl Quarantine {
    /// Returns whether the quarantine is over.
    fn update(&mut self, now: Instant, is_reachable: bool) -> bool {
        self.deferred_until.take_if(|until| *until <= now);
        if !is_reachable {
            self.reachable_since = None;
            return false;
        }

        let since = *self.reachable_since.get_or_insert(now);
        now.since(since) >= self.backoff
    }
}

impl Totem {
    pub(super) fn is_majority(&self, count: usize) -> bool {
        2 * count > self.peers.len() + 1
    }

    pub(super) fn lacks_quorum(&self) -> bool {
        self.is_quorate == Some(false)
    }

    /// Records what the reason for a gather says about a peer.
    pub(super) fn note_charge(&mut self, reason: Reason) {
        if self.phase == Phase::Operational {
            self.stuck_since = self.last_progress();
        }
        if let Reason::NotReceiving(node) = reason
            && let Some(peer) = self.peers.get_mut(&node)
        {
            peer.conduct.is_charged_with_stall = true;
        }
    }

    /// Call after a ring is installed, with the members of the previous one.
    pub(super) fn note_evictions(&mut self, before: &[NodeId]) {
        let grace = self.settings.timing.grace;
        let is_majority = self.is_majority(self.ring.members.len());

        // A node that cannot send its messages withdraws, although it is in contact with all members.
        let was_stalled = self.stalled_at.is_some_and(|at| self.now.since(at) < 2 * EPISODE);
        let has_withdrawn = |peer: &&Peer| {
            was_stalled
                && self.now.since(peer.conduct.out_of_contact_at) > self.settings.timing.token / 2
                && self.ring.members.iter().all(|member| self.are_connected(*member, peer.id))
        };
        let outside = self.peers.values().filter(|peer| !self.ring.contains(peer.id));
        let withdrawn: Vec<NodeId> = outside.filter(has_withdrawn).map(|peer| peer.id).collect();

        for peer in self.peers.values_mut() {
            let round_trip = peer.measured_round_trip();
            let keeps_starving = peer.has_starved_for(self.now, grace);
            let conduct = &mut peer.conduct;
            let is_charged_with_stall = std::mem::take(&mut conduct.is_charged_with_stall);
            let was_member = before.contains(&peer.id);

            if self.ring.contains(peer.id) {
                conduct.quarantine = None;
                if !was_member {
                    conduct.joined(self.now, grace);
                }
            } else if !is_majority || peer.left {
                *conduct = Conduct::default();
            } else if was_member || self.gather.has_declared_failed(peer.id) {
                // A failed attempt to join has stopped the ring too.
                if !was_member {
                    conduct.joined_at = self.now;
                }
                let has_withdrawn =
                    withdrawn.contains(&peer.id) && conduct.evictions >= EVICTIONS_FREE - 1;
                let cause = if keeps_starving {
                    Cause::LastingStarvation
                } else if peer.loss.is_lasting(self.now, grace) {
                    Cause::LastingLoss
                } else if !peer.loss.is_tolerable() {
                    Cause::Other(Fault::Lossy)
                } else if is_charged_with_stall || has_withdrawn {
                    Cause::Stall(self.stuck_since)
                } else {
                    Cause::Other(Fault::Flapping)
                };
                peer.loss.is_wanted = true;
                conduct.evicted(self.now, cause, grace, round_trip);
            }
        }
    }

    pub(super) fn review_quarantines(&mut self) {
        let is_majority = self.is_majority(self.ring.members.len());
        for peer in self.peers.values_mut() {
            if peer.liveness != Liveness::Alive || !peer.is_connected() {
                peer.conduct.out_of_contact_at = self.now;
            }

            // A node whose loss has kept it from joining has had no eviction since the loss became lasting.
            let may_join = !self.ring.contains(peer.id) && peer.conduct.quarantined_for().is_none();
            if is_majority && may_join && peer.loss.is_lasting(self.now, self.settings.timing.grace)
            {
                peer.conduct.keep_out(Fault::Lossy, None);
            }

            let still_starves = peer.conduct.quarantined_for() == Some(Fault::StarvedOut)
                && peer.is_starved(self.now);
            let is_reachable = peer.is_connected() && peer.loss.is_tolerable() && !still_starves;
            let Some(quarantine) = &mut peer.conduct.quarantine else { continue };
            if peer.liveness == Liveness::Suspect {
                continue;
            }
            if quarantine.update(self.now, is_reachable) {
                peer.conduct.quarantine = None;
                peer.conduct.quarantines = peer.conduct.quarantines.saturating_add(1);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_distant_node_is_not_kept_out_for_the_attempts_that_it_needs_to_join() {
        let grace = Duration::from_secs(7);
        let is_charged = |round_trip| {
            let mut conduct = Conduct::default();
            for ms in [0, 1300, 2700, 5700] {
                let now = Instant::default() + Duration::from_millis(ms);
                conduct.evicted(now, Cause::Other(Fault::Flapping), grace, round_trip);
            }
            conduct.quarantine.is_some()
        };
        assert!(is_charged(Duration::ZERO));
        assert!(!is_charged(Duration::from_millis(1300)));
    }

    #[test]
    fn rings_that_form_in_quick_succession_are_one_eviction() {
        let mut conduct = Conduct::default();
        let mut evicted_at = |ms: u64| {
            let now = Instant::default() + Duration::from_millis(ms);
            conduct.evicted(now, Cause::Stall(Instant::default()), Duration::ZERO, Duration::ZERO);
            conduct.quarantined_for()
        };
        assert_eq!([0, 2, 4, 6].map(&mut evicted_at), [None; 4]);
        assert_eq!(evicted_at(2000), Some(Fault::Stalling));
    }
}
