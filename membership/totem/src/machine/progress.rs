//! Bounds the time without progress while all members are alive, and finds the member at fault.
//!
//! A frame that never arrives shows only that its sender or its receiver is faulty. A sender whose paths to
//! two members fail leaves the ring itself; any other evicts the receiver.

use std::time::Duration;

use membership_base::{Instant, NodeId};

use super::{Reason, Totem};
use crate::wire::{DATA_HEADER, Phase, Token};

/// Token visits with the same `aru` that make a stall. One retransmission takes up to three.
const STALL_VISITS: u32 = 8;
/// Minimum interval between rounds of retransmissions during a stall.
const RETRY_INTERVAL: Duration = Duration::from_millis(25);
/// Minimum rounds before an eviction, so that time in which the token did not rotate proves nothing.
const RETRIES_MIN: u32 = 16;
/// Unanswered retransmissions after which a token counts as stuck.
pub(super) const TOKEN_TRIES: u32 = 3;
/// Attempts to form a ring that may fail at the same member.
const FORMATIONS_MAX: u32 = 4;

/// A period in which messages are missing and `aru` does not advance.
pub(crate) struct Stall {
    aru: u64,
    since: Instant,
    visits: u32,
    retries: u32,
    retry_at: Instant,
    /// A member that lacks the same message as this node, and so is not the cause.
    fellow: Option<NodeId>,
}

impl Totem {
    pub(super) fn is_stalled(&self) -> bool {
        self.stalled.as_ref().is_some_and(|stall| stall.visits >= STALL_VISITS)
    }

    /// When the token last arrived, or messages began to be missing.
    pub(super) fn last_progress(&self) -> Instant {
        match &self.stalled {
            Some(stall) => stall.since,
            None if self.ring.members.len() == 1 => self.now,
            None => self.visited_at,
        }
    }

    /// During a stall, begins the next round of retransmissions if it is due.
    pub(super) fn begin_retry(&mut self) -> bool {
        let Some(stall) = &mut self.stalled else { return false };
        if self.now < stall.retry_at {
            return false;
        }
        stall.retry_at = self.now + RETRY_INTERVAL;
        stall.retries = stall.retries.saturating_add(1);
        true
    }

    /// The member that the sender of a stalled message would wrongly blame.
    pub(super) fn fellow_in_stall(&self) -> Option<NodeId> {
        self.stalled.as_ref().filter(|stall| stall.retries >= RETRIES_MIN)?.fellow
    }

    /// Call after each token visit, in the recovery and operational phases.
    pub(super) fn watch_aru(&mut self, token: &Token) {
        if token.aru == token.seq {
            self.stalled = None;
            return;
        }

        let now = self.now;
        let receiver = token.aru_setter;
        let Some(ring) = self.active() else { return };
        let held_size = ring.get(token.aru + 1).map(|data| DATA_HEADER + data.body.len());

        self.stalled.take_if(|stall| stall.aru != token.aru);
        let fresh = Stall {
            aru: token.aru,
            since: now,
            visits: 0,
            retries: 0,
            retry_at: now,
            fellow: None,
        };
        let stall = self.stalled.get_or_insert(fresh);
        stall.visits = stall.visits.saturating_add(1);
        stall.fellow = if held_size.is_none() { Some(receiver) } else { None };
        if stall.visits == STALL_VISITS {
            return self.recheck_path_sizes();
        }
        if stall.retries < RETRIES_MIN {
            return;
        }

        self.stalled_at = Some(now);

        // A member that holds the message can name the cause, so it decides before those that cannot.
        let waited = now.since(stall.since);
        let timeout = self.settings.timing.token;
        match held_size {
            Some(size) if waited > timeout / 2 => self.start_gather(self.blame(receiver, size)),
            None if waited > timeout * 2 => self.start_gather(Reason::Stalled),
            _ => {}
        }
    }

    /// Call when a gather begins. Returns a better reason if one member keeps rings from forming.
    pub(super) fn note_failed_formation(&mut self, reason: Reason) -> Option<Reason> {
        if !matches!(self.phase, Phase::Commit | Phase::Recovery) {
            return None;
        }
        let forming = self.forming.as_ref()?;
        if reason == Reason::CommitLoss {
            self.stalled_at = Some(self.now);
        }
        if reason == Reason::CommitLoss
            && let Some(peer) = self.only_lossy_neighbour(&forming.ring.members)
        {
            return Some(Reason::Lossy(peer.id));
        }

        let stuck = self.unconfirmed.as_ref().filter(|sent| sent.tries > TOKEN_TRIES)?;
        let receiver = stuck.to;
        let size = stuck.bytes.len();

        let count = match self.failed_formations {
            Some((node, count)) if node == receiver => count + 1,
            _ => 1,
        };
        if count < FORMATIONS_MAX {
            self.failed_formations = Some((receiver, count));
            self.recheck_path_sizes();
            return None;
        }

        self.failed_formations = None;
        Some(self.blame(receiver, size))
    }

    /// Decides who leaves the ring because our frame of this size does not reach `receiver`.
    fn blame(&self, receiver: NodeId, size: usize) -> Reason {
        let datagram = size + self.keyring.overhead();
        let mut failing = 0;
        for peer in self.peers.values().filter(|peer| peer.is_present()) {
            let up = || peer.links.iter().filter(|link| link.up);
            let drops = up().count() > 0 && up().all(|link| link.path.drops(datagram));
            if drops || !peer.loss.is_low() {
                failing += 1;
            }
        }

        if failing >= 2 { Reason::NotSending } else { Reason::NotReceiving(receiver) }
    }

    fn recheck_path_sizes(&mut self) {
        for peer in self.peers.values_mut().filter(|peer| peer.is_connected()) {
            for link in peer.links.iter_mut().filter(|link| link.up) {
                link.path.doubt(self.now, self.settings.datagram);
            }
        }
    }
}
