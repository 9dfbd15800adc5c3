//! Sends fewer heartbeats while nothing is wrong.
//!
//! A peer is suspected after the same silence either way, so a failure is detected as quickly. Frequent heartbeats
//! only help while packets get lost or rings change, and the first sign of either brings them back.

use std::time::Duration;

use super::Totem;
use super::peers::{Liveness, Peer};
use crate::wire::Phase;

/// Disturbances tend to repeat, so the ring is calm only this long after the last one.
const CALM_AFTER: Duration = Duration::from_secs(30);

impl Totem {
    /// The time until the next heartbeat. Call once for each.
    pub(super) fn next_heartbeat_interval(&mut self) -> Duration {
        if !self.is_undisturbed() {
            self.note_disturbance();
        }

        if self.now.since(self.disturbed_at) >= CALM_AFTER {
            self.longest_heartbeat_interval()
        } else {
            self.settings.timing.heartbeat
        }
    }

    pub(super) fn note_disturbance(&mut self) {
        self.disturbed_at = self.now;
    }

    /// The interval of a calm ring. A single lost heartbeat must not raise a suspicion.
    pub(super) fn longest_heartbeat_interval(&self) -> Duration {
        let timing = &self.settings.timing;

        // In a larger ring, the other members' heartbeats are already rare.
        if !self.all_are_neighbours() {
            return timing.heartbeat;
        }
        timing.calm_heartbeat.min(timing.suspect * 2 / 5).max(timing.heartbeat)
    }

    fn is_undisturbed(&self) -> bool {
        let is_sound_member = |peer: &Peer| self.ring.contains(peer.id) && is_sound(peer);

        self.phase == Phase::Operational && self.peers.values().all(is_sound_member)
    }
}

fn is_sound(peer: &Peer) -> bool {
    let are_links_sound = peer
        .links
        .iter()
        .all(|link| peer.works_on(link.number) && link.quality.lost_per_mille == 0);
    peer.liveness == Liveness::Alive && are_links_sound && !peer.loss.is_wanted
}
