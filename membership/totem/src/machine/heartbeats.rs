//! Heartbeat scheduling and propagation of suspicions.
//!
//! At each interval a node sends heartbeats to its ring neighbours (see [`crate::neighbours`]) and to the
//! same number of other configured nodes, round-robin. Neighbours detect failures quickly; the other nodes
//! learn that the sender exists and which peers it reaches on which links. The heartbeat rate is therefore
//! independent of the cluster size.
//!
//! If a suspect does not answer its neighbours' probes, they notify all members, which then probe it too. It
//! is evicted only after each of them has found it silent. With up to five nodes all are neighbours, so this
//! is equivalent to all-to-all heartbeats.

use std::collections::BTreeMap;
use std::time::Duration;

use membership_base::NodeId;

use super::peers::{Liveness, Peer};
use super::{Effect, Totem};
use crate::neighbours::{NEIGHBOURS, neighbours};
use crate::settings::MANY;
use crate::wire::{Frame, Heard, Heartbeat, Phase};

/// Number of non-neighbours that get a heartbeat per interval.
pub(crate) const ROUND_ROBIN_PEERS: u32 = 4;
/// Probes before a suspect is declared lost, when non-neighbours also probe.
const PROBES: u32 = 4;
/// Extra time for suspects, per node beyond [`MANY`].
const MORE_TIME: Duration = Duration::from_millis(25);

impl Totem {
    /// Whether every node watches every other one.
    pub(crate) fn all_are_neighbours(&self) -> bool {
        self.peers.len() <= NEIGHBOURS
    }

    /// How long a suspect may stay silent before it is declared lost.
    pub(crate) fn confirm(&self) -> Duration {
        self.probe_timeout().max(self.tolerated().saturating_sub(self.settings.timing.suspect))
    }

    /// Maximum tolerated pause; zero unless pauses are tolerated.
    pub(crate) fn tolerated(&self) -> Duration {
        if self.tolerates_pauses { self.settings.timing.tolerated } else { Duration::ZERO }
    }

    /// How long a healthy node may take to answer a probe. A membership change in a large cluster loads all
    /// nodes, and evicting those that answer late would trigger the next change.
    fn probe_timeout(&self) -> Duration {
        let count = u32::try_from(self.peers.len() + 1).unwrap_or(u32::MAX);
        self.settings.timing.confirm + MORE_TIME * count.saturating_sub(MANY)
    }

    /// Duration of one round-robin cycle of heartbeats.
    pub(crate) fn round(&self) -> Duration {
        let others = u32::try_from(self.peers.len()).unwrap_or(u32::MAX);
        self.settings.timing.heartbeat * others.div_ceil(ROUND_ROBIN_PEERS)
    }

    pub(crate) fn due_heartbeats(&mut self) {
        if self.timers.heartbeat.is_none_or(|at| at > self.now) {
            return;
        }
        let interval = self.next_heartbeat_interval();
        self.timers.heartbeat = Some(self.now + interval);

        self.watch_members();
        self.check_links();
        self.report_outages();
        self.review_quarantines();
        self.review_regrouping();
        self.report_faults();
        self.report_joining();
        self.follow_rings();
        let mut targets = neighbours(self.watched_ring(), self.me);
        let others: Vec<NodeId> =
            self.peers.keys().filter(|id| !targets.contains(id)).copied().collect();
        let first = self.turn;
        self.turn = self.turn.wrapping_add(ROUND_ROBIN_PEERS as usize);
        targets.extend(
            others
                .iter()
                .cycle()
                .skip(first % others.len().max(1))
                .take(others.len().min(ROUND_ROBIN_PEERS as usize)),
        );
        self.beat(&targets, false);
        self.measure_links();
        self.measure_sizes();
    }

    /// The member list from which neighbours are chosen.
    fn watched_ring(&self) -> &[NodeId] {
        match (&self.forming, self.phase) {
            (Some(forming), Phase::Commit | Phase::Recovery) => &forming.ring.members,
            _ => &self.ring.members,
        }
    }

    /// Updates each peer's expected heartbeat interval.
    pub(crate) fn watch_members(&mut self) {
        let (now, heartbeat) = (self.now, self.settings.timing.heartbeat);
        let (all, round, join) = (self.all_are_neighbours(), self.round(), self.join_interval());
        let near = neighbours(self.watched_ring(), self.me);
        let joins = self.phase == Phase::Gather && !self.is_discovering_peers();
        let representative = self.gather.representative();
        let collects = joins && representative == Some(self.me);
        let sends_joins = |id: NodeId| {
            joins && representative == Some(id) || collects && self.gather.includes(id)
        };
        for peer in self.peers.values_mut() {
            let interval = if all || near.contains(&peer.id) {
                heartbeat
            } else if sends_joins(peer.id) {
                join.max(heartbeat)
            } else {
                round
            };
            peer.expect_every(interval, now);
        }
    }

    /// Probes the suspects when due.
    pub(crate) fn due_probes(&mut self) {
        let (now, timing) = (self.now, &self.settings.timing);
        if self.timers.probe.is_none_or(|at| at > now) {
            return;
        }
        let interval = if self.all_are_neighbours() {
            timing.probe
        } else {
            timing.probe.max(self.probe_timeout() / PROBES)
        };
        for peer in self.peers.values_mut() {
            if peer.liveness == Liveness::Suspect && now.since(peer.since) >= interval {
                peer.missed_probe_at = Some(now);
            }
        }

        let suspects = self.suspects();
        self.timers.probe = (!suspects.is_empty()).then(|| now + interval);
        self.beat(&suspects, true);
        self.announce_suspects();
    }

    fn suspects(&self) -> Vec<NodeId> {
        let suspects = self.peers.values().filter(|p| p.liveness == Liveness::Suspect);
        suspects.map(|p| p.id).collect()
    }

    /// Notifies the other members of suspects that have not answered our first probes.
    fn announce_suspects(&mut self) {
        if self.all_are_neighbours() || self.phase != Phase::Operational {
            return;
        }
        let (now, confirm) = (self.now, self.confirm());
        let mut suspects = self.suspects();
        let mut others = self.ring.members.clone();
        others.retain(|id| *id != self.me && !suspects.contains(id));
        suspects.retain(|id| self.ring.contains(*id));
        suspects.retain(|id| {
            let peer = self.peers.get_mut(id).filter(|p| !p.told && now >= p.since + confirm / 2);
            peer.is_some_and(|p| !std::mem::replace(&mut p.told, true))
        });
        if !suspects.is_empty() {
            self.send(&others, &Frame::Suspects(suspects));
        }
    }

    /// Starts probing the nodes that another member suspects.
    pub(crate) fn on_suspects(&mut self, from: NodeId, suspects: &[NodeId]) {
        if self.phase != Phase::Operational || !self.ring.contains(from) {
            return;
        }
        for id in suspects.iter().copied() {
            if id == self.me {
                self.schedule_heartbeat(from);
            }
            let (now, recent) = (self.now, self.settings.timing.heartbeat);
            let confirm = self.confirm().max(2 * self.time_for_starved_peer(id));
            let Some(peer) = self.peers.get_mut(&id).filter(|_| self.ring.contains(id)) else {
                continue;
            };
            if peer.liveness == Liveness::Alive && !peer.is_heard_within(now, recent) {
                // Use the same deadline as the sender, which needs no notification.
                peer.suspect(now, confirm / 2);
                peer.told = true;
                self.timers.silence = Some(now);
                self.timers.probe = Some(now);
                self.effects.push_back(Effect::Peer { node: id, liveness: Liveness::Suspect });
            }
        }
    }

    /// Schedules an extra heartbeat to a peer. In a small cluster all peers get one, so they learn of
    /// connectivity changes early.
    pub(crate) fn schedule_heartbeat(&mut self, node: NodeId) {
        if self.all_are_neighbours() {
            self.heartbeats_due.extend(self.peers.keys());
        } else {
            self.heartbeats_due.insert(node);
        }
    }

    /// Sends a heartbeat to `targets` on all links. A probe requests an immediate reply.
    pub(crate) fn beat(&mut self, targets: &[NodeId], probe: bool) {
        if !probe {
            self.last_heartbeat = self.now;
        }
        let mut by_link: BTreeMap<u8, Vec<NodeId>> = BTreeMap::new();
        for id in targets {
            let Some(peer) = self.peers.get(id) else { continue };
            peer.links().for_each(|l| by_link.entry(l).or_default().push(*id));
        }
        for (link, targets) in by_link {
            self.beat_on(link, &targets, probe);
        }
    }

    pub(crate) fn beat_on(&mut self, link: u8, targets: &[NodeId], probe: bool) {
        let frame = Frame::Heartbeat(Heartbeat {
            probe,
            phase: self.phase,
            link,
            generation: self.generation,
            ring: self.ring.id,
            token_seq: self.ring.token_seq,
            heard: self.heard_list(),
            members: self.ring.members.clone(),
        });
        self.transmit(link, targets, &[&frame.encode()]);
    }

    pub(crate) fn heard_list(&self) -> Vec<Heard> {
        let present = self.peers.values().filter(|p| p.is_present() && !self.keeps_out(p));
        let heard =
            |p: &Peer| Heard { node: p.id, incarnation: p.incarnation, links: p.heard_links() };
        present.map(heard).collect()
    }
}
