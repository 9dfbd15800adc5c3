//! Link quality: latency, loss and path MTU.
//!
//! Every few heartbeats, one link to one peer is measured, round-robin, with a ping that the peer answers
//! immediately on the same link. The cost is thus independent of the cluster size, but measurements in a
//! large cluster are older. Pings are as large as data datagrams, so a missing reply also triggers a path MTU
//! check.

use std::time::Duration;

use membership_base::{Instant, NodeId};

use super::path::PathSize;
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
    /// The outstanding ping's number and send time.
    asked: Option<(u64, Instant)>,
    /// Round-trip time.
    pub(crate) latency: Option<Duration>,
    pub(crate) lost_per_mille: u32,
}

impl Quality {
    fn note(&mut self, latency: Option<Duration>) {
        let lost = if latency.is_some() { 0 } else { 1000 };
        self.lost_per_mille = (self.lost_per_mille * (MEMORY - 1) + lost).div_ceil(MEMORY);
        if lost == 0 && self.lost_per_mille < MEMORY {
            self.lost_per_mille = 0;
        }
        if let Some(now) = latency {
            let before = self.latency.unwrap_or(now);
            self.latency = Some((before * (MEMORY - 1) + now) / MEMORY);
        }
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
        let Some((quality, path)) = self.measured_link(node, link) else { return };
        if quality.asked.replace((number, now)).is_some() {
            quality.note(None);
            path.doubt(now, most);
        }
        let size = path.usable(most);
        self.ping(node, link, number, size);
    }

    /// Runs path MTU discovery on the links.
    pub(crate) fn measure_sizes(&mut self) {
        let (now, most) = (self.now, self.settings.datagram);
        // Long enough for a reply, and short enough to finish before a member is evicted for not receiving
        // messages.
        let wait = self.settings.timing.suspect / 2;
        let mut pings = Vec::new();
        for peer in self.peers.values_mut().filter(|peer| peer.is_connected()) {
            for link in peer.links.iter_mut().filter(|link| link.up) {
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

        let now = self.now;
        let Some((quality, path)) = self.measured_link(from, link) else { return };
        path.answered(number);
        if let Some((_, sent)) = quality.asked.take_if(|(asked, _)| *asked == number) {
            quality.note(Some(now.since(sent)));
        }
    }

    fn measured_link(&mut self, node: NodeId, link: u8) -> Option<(&mut Quality, &mut PathSize)> {
        let links = &mut self.peers.get_mut(&node)?.links;
        links.iter_mut().find(|l| l.number == link).map(|l| (&mut l.quality, &mut l.path))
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
        quality.note(Some(Duration::from_millis(2)));
        assert_eq!((quality.latency, quality.lost_per_mille), (Some(Duration::from_millis(2)), 0));
        (0..100).for_each(|_| quality.note(None));
        assert_eq!(quality.lost_per_mille, 1000);
        (0..100).for_each(|_| quality.note(Some(Duration::from_millis(4))));
        assert_eq!(quality.lost_per_mille, 0);
        assert!(quality.latency.is_some_and(|l| l > Duration::from_micros(3900)));
    }
}
