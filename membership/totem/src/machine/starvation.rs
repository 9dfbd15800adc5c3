//! Keeps a node in the ring whose process is paused again and again, as on a throttled virtual machine.
//!
//! Each eviction and each return holds up the whole cluster for much longer than the pause itself. So a node that
//! notices repeated pauses says that it is *starved*, and its peers then allow it a longer silence. The ring turns
//! more slowly with it, but it turns. The failure of any other node is detected as quickly as before.
//!
//! A node that is evicted all the same, after starving for longer than the grace period, is kept out until it is
//! no longer starved: see `quarantine.rs`.

use std::time::Duration;

use membership_base::{Feature, Instant, NodeId};

use super::Totem;
use super::peers::{Peer, Starvation};
use crate::wire::Frame;

/// A snapshot or a live migration pauses a host once or twice, and the suspicion timeout adapts to a few pauses.
const PAUSES_MIN: u32 = 4;
/// Pauses count together if they are at most this far apart, and a node is starved for this long after the last.
const MEMORY: Duration = Duration::from_secs(30);

/// A peer is kept out only after this many more pauses. A few of them cost the cluster less than its fence would.
const LASTING_PAUSES: u32 = 8;

/// The recent pauses of this node.
#[derive(Default)]
pub(crate) struct Pauses {
    count: u32,
    last_at: Instant,
}

impl Peer {
    pub(super) fn is_starved(&self, now: Instant) -> bool {
        self.starved.is_some_and(|starved| now.since(starved.said_at) < MEMORY)
    }

    /// Whether the peer has kept saying that it is starved for at least this time.
    pub(super) fn has_starved_for(&self, now: Instant, time: Duration) -> bool {
        let has_lasted = |starved: Starvation| {
            starved.times >= LASTING_PAUSES && starved.said_at.since(starved.since) >= time
        };
        self.is_starved(now) && self.starved.is_some_and(has_lasted)
    }
}

impl Totem {
    fn is_starved(&self) -> bool {
        self.pauses.count >= PAUSES_MIN && self.now.since(self.pauses.last_at) < MEMORY
    }

    /// Stays well within the token timeout, for which the watchdogs of the waiting members are fed.
    fn starved_silence(&self) -> Duration {
        self.settings.timing.token * 2 / 3
    }

    /// Records a pause of this node. Returns whether its peers have already been asked to wait for that long.
    pub(super) fn note_pause(&mut self, length: Duration) -> bool {
        if length >= self.starved_silence() && !self.is_starved() {
            return false;
        }

        let was_starved = self.is_starved();
        if self.now.since(self.pauses.last_at) >= MEMORY {
            self.pauses.count = 0;
        }
        self.pauses = Pauses { count: self.pauses.count.saturating_add(1), last_at: self.now };
        if !self.is_starved() {
            return false;
        }

        let understands = |peer: &&Peer| peer.versions.highest >= Feature::STARVED_NODES.since;
        let told: Vec<NodeId> =
            self.peers.values().filter(understands).map(|peer| peer.id).collect();
        self.send(&told, &Frame::Starved);
        was_starved && told.len() == self.peers.len() && length < self.starved_silence()
    }

    pub(super) fn on_starved(&mut self, from: NodeId) {
        if let Some(peer) = self.peers.get_mut(&from) {
            let ongoing = peer.starved.filter(|_| peer.is_starved(self.now));
            let since = ongoing.map_or(self.now, |starved| starved.since);
            let times = ongoing.map_or(1, |starved| starved.times.saturating_add(1));
            peer.starved = Some(Starvation { since, said_at: self.now, times });
        }
    }

    /// How long a suspect may stay silent because it is starved.
    pub(super) fn time_for_starved_peer(&self, node: NodeId) -> Duration {
        match self.peers.get(&node) {
            // Its suspicion has taken some of the time already.
            Some(peer) if peer.is_starved(self.now) => {
                self.starved_silence().saturating_sub(peer.suspect_after(&self.settings.timing))
            }
            _ => Duration::ZERO,
        }
    }

    /// The least time to wait for an exchange with these nodes; zero unless one of them or this node is starved.
    pub(super) fn time_for_starved(&self, nodes: impl IntoIterator<Item = NodeId>) -> Duration {
        let mut peers = nodes.into_iter().filter_map(|node| self.peers.get(&node));
        if self.is_starved() || peers.any(|peer| peer.is_starved(self.now)) {
            self.starved_silence()
        } else {
            Duration::ZERO
        }
    }
}
