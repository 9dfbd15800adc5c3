//! Link quality: latency, loss and path MTU.
//!
//! Every few heartbeats, one link to one peer is measured, round-robin, with a ping that the peer answers
//! immediately on the same link. The cost is thus independent of the cluster size, but measurements in a
//! large cluster are older. Pings are as large as data datagrams, so a missing reply also triggers a path MTU
//! check. Their number is the time of sending, so that a late reply still shows the latency.

use std::time::Duration;

use membership_base::{Instant, NodeId};

use super::peers::{Link, Liveness, Peer};
use super::{Effect, Totem};
use crate::wire::{Frame, PING_HEADER};

/// Heartbeats between link measurements.
const MEASURE_EVERY: u64 = 4;
/// Approximate number of samples in the moving averages.
const MEMORY: u32 = 8;
/// Maximum number of links probed per heartbeat while their path MTU is unknown.
const SIZES_AT_ONCE: usize = 4;

/// The quality of one link to one peer.
#[derive(Default)]
pub(crate) struct Quality {
    /// When the outstanding ping was sent.
    asked: Option<Instant>,
    /// Average round-trip time.
    pub(crate) latency: Option<Duration>,
    latest_latency: Duration,
    pub(crate) lost_per_mille: u32,
}

impl Quality {
    fn note_loss(&mut self, is_lost: bool) {
        let lost = if is_lost { 1000 } else { 0 };
        self.lost_per_mille = (self.lost_per_mille * (MEMORY - 1) + lost).div_ceil(MEMORY);
        if !is_lost && self.lost_per_mille < MEMORY {
            self.lost_per_mille = 0;
        }
    }

    fn note_latency(&mut self, sample: Duration) {
        let before = self.latency.unwrap_or(sample);
        self.latency = Some((before * (MEMORY - 1) + sample) / MEMORY);
        self.latest_latency = sample;
    }

    /// Sets the round-trip time until it is measured.
    pub(super) fn estimate(&mut self, round_trip: Duration) {
        if self.latency.is_none() {
            self.latest_latency = round_trip;
        }
    }

    /// The round-trip time for timeouts to allow for. It rises at once, and falls slowly.
    pub(crate) fn round_trip(&self) -> Duration {
        self.latest_latency.max(self.latency.unwrap_or_default())
    }
}

impl Totem {
    /// Measures the next link when due.
    pub(crate) fn measure_links(&mut self) {
        self.measured += 1;
        if !self.measured.is_multiple_of(MEASURE_EVERY) {
            return;
        }
        self.measure_loss();

        let number = self.measured / MEASURE_EVERY;
        let present = self.peers.values().filter(|p| p.is_present() && p.verified);
        let all: Vec<(NodeId, u8)> = present.flat_map(|p| p.links().map(|l| (p.id, l))).collect();
        let count = u64::try_from(all.len().max(1)).unwrap_or(u64::MAX);
        let next = usize::try_from(number % count).ok().and_then(|at| all.get(at));
        let Some((node, link)) = next.copied() else { return };
        let (now, most) = (self.now, self.settings.datagram);
        let alive_since = self.alive_since(node);
        let Some(Link { quality, path, watch, .. }) = self.measured_link(node, link) else {
            return;
        };
        if let Some(asked) = quality.asked {
            if now.since(asked) < quality.round_trip() * 2 {
                return;
            }
            quality.note_loss(true);
            path.doubt(now, most);

            // A peer that was silent on all links may have been paused.
            if alive_since.is_some_and(|since| since <= asked) {
                watch.note_ping(now, true);
            }
        }

        quality.asked = Some(now);
        let size = path.usable(most);
        self.ping(node, link, now.0, size);
    }

    /// Runs path MTU discovery on the links.
    pub(crate) fn measure_sizes(&mut self) {
        let (now, most) = (self.now, self.settings.datagram);
        // Long enough for a reply, and short enough to finish before a member is evicted for not receiving
        // messages.
        let wait = self.settings.timing.suspect / 2;
        let mut pings = Vec::new();
        for peer in self.peers.values_mut().filter(|peer| peer.is_connected()) {
            // A link that is dead in one direction loses pings of every size.
            let working = peer.working_links();
            for link in peer.links.iter_mut().filter(|link| working >> link.number & 1 != 0) {
                let wait = wait.max(link.quality.round_trip() / 2);
                if pings.len() < SIZES_AT_ONCE
                    && let Some((number, size)) = link.path.poll(now, most, wait)
                {
                    pings.push((peer.id, link.number, number, size));
                }
            }
        }
        for (node, link, number, size) in pings {
            self.ping(node, link, number, size);
        }
    }

    /// Sends a ping of this size.
    fn ping(&mut self, node: NodeId, link: u8, number: u64, size: usize) {
        let padding = vec![0; size.saturating_sub(self.keyring.overhead() + PING_HEADER)];
        let frame = Frame::Ping(number, padding).encode();
        let bytes = self.sealer.seal(&self.keyring, node, link, &[&frame]);
        self.effects.push_back(Effect::Probe { to: node, link, bytes });
    }

    /// Handles a ping reply.
    pub(crate) fn on_pong(&mut self, from: NodeId, link: u8, number: u64) {
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.loss.answered(number);
        }

        let (now, limit) = (self.now, self.settings.timing.token);
        let Some(Link { quality, path, watch, .. }) = self.measured_link(from, link) else {
            return;
        };
        path.answered(number);

        // The numbers of other pings lie far in the future.
        let sent = Instant(number);
        if sent <= now && now.since(sent) < limit {
            quality.note_latency(now.since(sent));
        }
        if quality.asked.take_if(|asked| *asked == sent).is_some() {
            quality.note_loss(false);
            watch.note_ping(now, false);
        }
    }

    /// The round-trip times to those of `nodes` that are in contact.
    pub(super) fn round_trips(
        &self,
        nodes: impl IntoIterator<Item = NodeId>,
    ) -> impl Iterator<Item = Duration> {
        let peers = nodes.into_iter().filter_map(|node| self.peers.get(&node));
        peers.filter(|peer| peer.is_present()).map(Peer::round_trip)
    }

    fn measured_link(&mut self, node: NodeId, number: u8) -> Option<&mut Link> {
        self.peers.get_mut(&node)?.links.iter_mut().find(|link| link.number == number)
    }

    fn alive_since(&self, node: NodeId) -> Option<Instant> {
        let peer = self.peers.get(&node)?;
        (peer.liveness == Liveness::Alive).then_some(peer.since)
    }

    /// The largest datagram that reaches every member over any link.
    pub(crate) fn datagram(&self) -> usize {
        let most = self.settings.datagram;
        let members = self.ring.members.iter().filter_map(|id| self.peers.get(id));
        let links = members.flat_map(|peer| peer.links.iter().filter(|link| link.up));
        links.map(|link| link.path.usable(most)).min().unwrap_or(most)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loss_rate_rises_and_decays() {
        let mut quality = Quality::default();
        quality.note_latency(Duration::from_millis(2));
        assert_eq!((quality.latency, quality.lost_per_mille), (Some(Duration::from_millis(2)), 0));
        (0..100).for_each(|_| quality.note_loss(true));
        assert_eq!(quality.lost_per_mille, 1000);
        for _ in 0..100 {
            quality.note_loss(false);
            quality.note_latency(Duration::from_millis(4));
        }
        assert_eq!(quality.lost_per_mille, 0);
        assert!(quality.latency.is_some_and(|l| l > Duration::from_micros(3900)));
    }
}
