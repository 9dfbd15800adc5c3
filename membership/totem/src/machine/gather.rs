//! The gather phase: the nodes of the next ring agree on the same two sets.
//!
//! The sets (members and failed nodes) only grow during one gather, so they converge. Each entry into the
//! phase has a generation number. The commit token carries the generations it is based on, which
//! distinguishes stale joins and commit tokens from current ones.
//!
//! With up to five nodes, joins are sent all-to-all. In a larger cluster they go to the representative, which
//! broadcasts the merged sets, so the number of joins is linear instead of quadratic in the cluster size. If
//! the representative is in another ring, the first member of the sender's ring does the same for that ring.
//! If no ring forms in time, e.g. because the representative lacks full connectivity, joins fall back to
//! all-to-all.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use membership_base::{Incarnation, Instant, NodeId};

use super::peers::{Liveness, Peer};
use super::{Effect, Reason, Timers, Totem};
use crate::wire::{Frame, Heard, Join, NODES_MAX, Phase};

/// Clusters of up to twice this size send joins at the shortest interval.
const JOINS_OFTEN: u32 = 8;
/// Factor by which the join interval grows for all-to-all joins in a large cluster.
const JOINS_TO_ALL: u32 = 4;
/// Joins sent to the representative before falling back to all-to-all; larger clusters wait somewhat longer.
const JOINS_IN_VAIN: u32 = 4;
/// A single fault, such as a broken pair, leads to at most this many failed nodes.
const FAILED_FEW: usize = 2;

struct Seen {
    generation: u64,
    members: BTreeSet<NodeId>,
    failed: BTreeSet<NodeId>,
}

#[derive(Default)]
pub(crate) struct Gather {
    members: BTreeSet<NodeId>,
    /// Failed nodes with their incarnation; zero matches any.
    failed: BTreeMap<NodeId, Incarnation>,
    /// Failed nodes that this node itself has found silent.
    unheard: BTreeSet<NodeId>,
    joins: BTreeMap<NodeId, Seen>,
    /// The highest ring number when this gather began.
    ring_seq: u64,
    /// The representative did not reach consensus in time, so joins go to all members.
    to_all: bool,
    /// When our first and last joins were sent.
    asked: Option<Instant>,
    sent: Option<Instant>,
    /// Members known only through other nodes so far, with the deadline for direct contact.
    waiting: BTreeMap<NodeId, Instant>,
    /// See [`Totem::fellow_in_stall`].
    fellow: Option<NodeId>,
}

impl Gather {
    /// Candidates for the ring, ascending.
    pub(crate) fn candidates(&self) -> Vec<NodeId> {
        self.members.iter().filter(|m| !self.failed.contains_key(m)).copied().collect()
    }

    /// The first candidate, which starts the commit phase once all agree.
    pub(crate) fn representative(&self) -> Option<NodeId> {
        self.members.iter().find(|m| !self.failed.contains_key(m)).copied()
    }

    /// Whether a node is a member of this gather, failed or not.
    pub(crate) fn includes(&self, node: NodeId) -> bool {
        self.members.contains(&node)
    }

    pub(crate) fn has_declared_failed(&self, node: NodeId) -> bool {
        self.failed.contains_key(&node)
    }

    /// The generation of a candidate's last join.
    pub(crate) fn generation_of(&self, node: NodeId) -> u64 {
        self.joins.get(&node).map_or(0, |s| s.generation)
    }

    fn agrees(&self, seen: &Seen) -> bool {
        seen.members == self.members && seen.failed.iter().eq(self.failed.keys())
    }

    fn agreed_by(&self, node: NodeId) -> bool {
        self.joins.get(&node).is_some_and(|s| self.agrees(s))
    }
}

impl Totem {
    pub(crate) fn gather_deadline(&self) -> Option<Instant> {
        if self.phase != Phase::Gather {
            return None;
        }
        self.gather.waiting.values().min().copied()
    }

    /// Abandons any ring being formed and starts a new gather. The installed ring remains the old ring until
    /// another is installed.
    pub(crate) fn start_gather(&mut self, reason: Reason) {
        if self.phase == Phase::Left {
            return;
        }
        let reason = self.note_failed_formation(reason).unwrap_or(reason);
        let fellow = self.fellow_in_stall();
        self.note_charge(reason);

        self.enter(Phase::Gather);
        self.generation += 1;
        self.forming = None;
        self.held = None;
        self.unconfirmed = None;
        self.stalled = None;
        self.doubt = 0;
        self.passed_at = None;
        let timing = &self.settings.timing;
        self.timers = Timers {
            heartbeat: self.timers.heartbeat,
            probe: self.timers.probe,
            silence: self.timers.silence,
            start: self.timers.start,
            join: Some(self.now + timing.join),
            ..Timers::default()
        };
        self.effects.push_back(Effect::Gathering(reason));
        let mut gather = Gather { ring_seq: self.ring_seq, fellow, ..Gather::default() };
        let known = self.ring.members.iter().filter(|m| self.is_configured(**m));
        gather.members.extend(known);
        let is_open = matches!(reason, Reason::Merge(_)) || !self.awaits_other_rings();
        for peer in self.peers.values() {
            if is_open && !gather.members.contains(&peer.id) && self.is_reachable_for_ring(peer.id)
            {
                gather.members.insert(peer.id);
            }
            let gone = peer.left || peer.liveness == Liveness::Dead;
            let is_dropped = match reason {
                Reason::NotReceiving(node) | Reason::Lossy(node) => node == peer.id,
                Reason::NotSending => true,
                Reason::Regrouping => self.regrouping.leaves_out(peer.id),
                _ => false,
            };
            if reason == Reason::Lossy(peer.id) {
                // It may be joining, and other members would propose it again.
                gather.members.insert(peer.id);
            }
            if gather.members.contains(&peer.id) && (gone || is_dropped) {
                gather.failed.insert(peer.id, peer.incarnation);
                if gone {
                    gather.unheard.insert(peer.id);
                }
            }
        }
        self.gather = gather;
        self.timers.consensus = Some(self.now + self.consensus_time());
        self.watch_members();
        self.send_join();
        self.due_consensus();
    }

    /// Resumes forming the same ring after a pause if the others are still waiting for this node, and returns
    /// whether it did. When many nodes share a busy host, one is always paused, and restarting the gather for
    /// each pause would livelock.
    pub(crate) fn resume_forming(&mut self, pause: Duration) -> bool {
        let forms = matches!(self.phase, Phase::Gather | Phase::Commit | Phase::Recovery);
        let limit = self.settings.timing.commit.min(self.consensus_time() / 2);
        if self.all_are_neighbours() || !forms || pause > limit {
            return false;
        }
        // Time spent paused does not count.
        for timer in [&mut self.timers.consensus, &mut self.timers.token_loss] {
            *timer = timer.map(|at| at + pause);
        }
        self.gather.waiting.values_mut().for_each(|until| *until = *until + pause);
        self.gather.asked = None;
        true
    }

    /// The join interval, which grows with the cluster size.
    pub(crate) fn join_interval(&self) -> Duration {
        let count = u32::try_from(self.gather.members.len()).unwrap_or(u32::MAX);
        let rarer = if self.gather.to_all { JOINS_TO_ALL } else { 1 };
        self.settings.timing.join * (count / JOINS_OFTEN).max(1) * rarer
    }

    /// Timeout for direct contact with a member known only through other nodes.
    fn meeting_time(&self) -> Duration {
        let pause = self.merge_pause(self.gather.members.len());
        let usual = self.settings.timing.suspect.max(self.join_interval() * 4).max(pause / 2);
        // A challenge, and then heartbeats in both directions.
        usual.max(self.time_for_round_trips(2))
    }

    fn consensus_time(&self) -> Duration {
        // Members of a new ring do not answer yet.
        let pause = self.merge_pause(self.gather.members.len());
        let usual = self.settings.timing.consensus.max(self.join_interval() * 8).max(pause * 2);
        // First contact, joins in both directions, and the commit token.
        usual.max(self.time_for_round_trips(4))
    }

    /// The time for `count` exchanges with the farthest member, up to the token timeout.
    fn time_for_round_trips(&self, count: u32) -> Duration {
        let longest = self.round_trips(self.gather.members.iter().copied()).max();
        (longest.unwrap_or_default() * count).min(self.settings.timing.token)
    }

    /// Schedules a join after a change, subject to a minimum interval.
    fn send_join_soon(&mut self) {
        let spacing =
            if self.all_are_neighbours() { Duration::ZERO } else { self.join_interval() / 8 };
        let at = self.gather.sent.map_or(self.now, |sent| sent + spacing);
        if at <= self.now {
            self.send_join();
        } else {
            self.timers.join = Some(at.min(self.timers.join.unwrap_or(at)));
        }
    }

    /// Whether this node is still only discovering peers. When many nodes start together, each new one would
    /// invalidate all earlier joins. Discovery ends when all nodes are present, or when one times out and
    /// sends its join.
    pub(crate) fn only_meets_others(&self) -> bool {
        let complete = self.gather.members.len() > self.peers.len();
        let alone = self.gather.joins.is_empty() && !complete;
        !self.all_are_neighbours() && alone && self.waits_for_start()
    }

    fn send_join(&mut self) {
        if self.only_meets_others() {
            return;
        }
        self.gather.asked = self.gather.asked.or(Some(self.now));
        self.gather.sent = Some(self.now);

        // Otherwise the receivers would not check a claim that stems from our own packet loss.
        let mut heard = self.heard_list();
        heard.retain(|heard| {
            !self.gather.unheard.contains(&heard.node)
                || self.gather.failed.get(&heard.node) != Some(&heard.incarnation)
        });

        // This join may overtake the farewell of a leaving node, whose receivers would then defend it.
        let leavers = self.peers.values().filter(|peer| peer.left);
        for peer in leavers.filter(|peer| self.gather.has_declared_failed(peer.id)) {
            heard.push(Heard {
                node: peer.id,
                incarnation: peer.incarnation,
                links: Heard::FAREWELL,
            });
        }

        let join = Frame::Join(Join {
            generation: self.generation,
            ring_seq: self.ring_seq,
            heard,
            members: self.gather.members.iter().copied().collect(),
            failed: self.gather.failed.iter().map(|(n, i)| (*n, *i)).collect(),
        });
        let (to_all, representative) = (self.has_joins_from_all(), self.gather.representative());
        let first = self.first_of_ring();
        let tells_ring = |m: &NodeId| first == Some(*m) || first == Some(self.me);
        let is_told = |m: &NodeId| {
            to_all || Some(*m) == representative || self.ring.contains(*m) && tells_ring(m)
        };
        let others = self.gather.members.iter().copied().filter(|m| *m != self.me);
        let targets: Vec<NodeId> = others.filter(is_told).collect();

        // If the first joins had no effect, the link in use may be the cause.
        let waited = self.gather.asked.map_or(Duration::ZERO, |at| self.now.since(at));
        let every_link = waited >= self.join_interval() * 2;
        self.send_bytes(&targets, &[&join.encode()], every_link);
    }

    /// The first candidate from our ring. If the representative is in another ring, this node notifies our
    /// ring that the token has stopped, which the representative may not be able to do yet.
    fn first_of_ring(&self) -> Option<NodeId> {
        let is_candidate =
            |m: &NodeId| self.gather.includes(*m) && !self.gather.failed.contains_key(m);
        self.ring.members.iter().copied().find(is_candidate)
    }

    /// Whether this node exchanges joins with all members, and so knows which of them agree.
    fn has_joins_from_all(&self) -> bool {
        self.all_are_neighbours()
            || self.gather.to_all
            || self.gather.representative() == Some(self.me)
    }

    /// Whether the representative has run out of time to reach consensus. Members may disagree on who it is,
    /// and some would then be declared failed despite full connectivity.
    fn is_representative_late(&self) -> bool {
        let pause = self.merge_pause(self.peers.len() + 1);
        let time = self.join_interval() * JOINS_IN_VAIN + pause * 2;
        !self.has_joins_from_all() && self.gather.asked.is_some_and(|at| self.now.since(at) >= time)
    }

    /// Falls back to all-to-all joins. Members that still send none are declared failed.
    fn broadcast_joins(&mut self) {
        self.gather.to_all = true;
        self.timers.consensus = Some(self.now + self.consensus_time());
    }

    pub(crate) fn on_join(&mut self, from: NodeId, join: Join) {
        self.note_ring_seq(join.ring_seq);
        let Some(peer) = self.peers.get(&from) else { return };
        // Ignore a delayed join from a finished gather.
        if peer.left || join.generation <= peer.gathered {
            return;
        }
        match self.phase {
            Phase::Operational if self.ring.contains(from) => {
                if join.generation <= self.ring.generations.get(&from).copied().unwrap_or(0) {
                    return;
                }
                self.start_gather(Reason::Asked(from));
            }
            Phase::Operational => {
                if !self.answers_join(peer, &join) {
                    return;
                }
                self.start_gather(Reason::Merge(from));
            }
            Phase::Commit | Phase::Recovery => {
                let Some(forming) = &self.forming else { return };
                let known = forming.ring.generations.get(&from).copied();
                // The sender has since declared a member failed, so it ignores the commit token. A small
                // cluster relies on the timeout instead: its joins are all-to-all, and two nodes that
                // declared each other failed would restart each other's gather forever.
                let refuses = !self.all_are_neighbours()
                    && join.failed.iter().any(|(node, _)| forming.ring.contains(*node));
                if known.is_none_or(|g| join.generation < g || join.generation == g && !refuses) {
                    return;
                }
                self.start_gather(Reason::Asked(from));
            }
            Phase::Gather => {}
            Phase::Idle | Phase::Left => return,
        }
        if self.phase == Phase::Gather {
            self.merge_join(from, join);
        }
    }

    fn merge_join(&mut self, from: NodeId, join: Join) {
        if self.gather.failed.contains_key(&from) {
            return;
        }
        if !self.gather.members.contains(&from) && !self.is_reachable_for_ring(from) {
            return;
        }
        let seen = Seen {
            generation: join.generation,
            members: join.members.iter().copied().collect(),
            failed: join.failed.iter().map(|(n, _)| *n).collect(),
        };
        let size = |s: &Seen| (s.generation, s.members.len() + s.failed.len());
        if self.gather.joins.get(&from).is_some_and(|old| size(old) > size(&seen)) {
            return;
        }
        let changed = self.merge_sets(from, &join);
        let agrees = self.gather.agrees(&seen);
        let earlier = self.gather.joins.insert(from, seen);
        let has_restarted = earlier.is_some_and(|old| old.generation < join.generation);
        if changed || has_restarted {
            // No member can have agreed to the new sets yet, nor the sender to ours.
            let earliest = self.now + self.join_interval() * JOINS_IN_VAIN;
            self.timers.consensus = self.timers.consensus.map(|at| at.max(earliest));
        }
        if changed {
            self.send_join_soon();
        } else if !agrees && self.all_are_neighbours() {
            // The sender's sets are incomplete, perhaps because a join was lost.
            self.timers.join = Some(self.now.min(self.timers.join.unwrap_or(self.now)));
        }
        self.due_consensus();
    }

    /// Merges a join's sets into ours; returns true if ours changed.
    fn merge_sets(&mut self, from: NodeId, join: &Join) -> bool {
        let (me, incarnation) = (self.me, self.settings.incarnation);
        let mut changed = self.gather.members.insert(from);
        if join
            .failed
            .iter()
            .any(|(n, i)| *n == me && (*i == Incarnation::default() || *i == incarnation))
        {
            // The sender will continue without us, so we continue without it.
            let theirs = self.peers.get(&from).map_or_else(Incarnation::default, |p| p.incarnation);
            self.gather.failed.insert(from, theirs);
            return true;
        }
        if join.failed.iter().any(|(third, _)| self.is_claimant_at_fault(from, *third)) {
            let theirs = self.peers.get(&from).map_or_else(Incarnation::default, |p| p.incarnation);
            self.gather.failed.insert(from, theirs);
            return true;
        }
        // An outside node may list nodes that our members have not contacted yet, which could get those
        // members evicted instead. Such nodes are admitted once all members have contacted them.
        let vouched = self.all_are_neighbours() || self.ring.contains(from);
        for node in &join.members {
            if self.gather.members.len() >= NODES_MAX || !self.is_configured(*node) {
                continue;
            }
            let new = !self.gather.members.contains(node);
            if new && !vouched && !self.is_reachable_for_ring(*node) {
                continue;
            }
            if self.gather.members.insert(*node) {
                changed = true;
                if !self.peers.get(node).is_none_or(|p| p.is_present()) {
                    let until = self.now + self.meeting_time();
                    self.gather.waiting.insert(*node, until);
                }
            }
        }
        for (node, incarnation) in &join.failed {
            // Add the node even without contact: no member waits for it, but all must have the same sets.
            if *node != me && self.is_configured(*node) {
                self.gather.members.insert(*node);
                changed |= self.gather.failed.insert(*node, *incarnation).is_none();
            }
        }
        changed
    }

    /// Decides which node to exclude when one node declares a third one failed and we can reach both. Returns
    /// true if the claimant is excluded.
    ///
    /// A node that receives nothing declares all others failed one by one, and a node with packet loss may
    /// declare any of them failed. Trusting it would cost healthy nodes their quorum. So the node with evidence
    /// of packet loss is excluded, or else the less connected one.
    /// Ties go against the node with less regular heartbeats, then the node
    /// that can send to the other but not receive from it, then the higher id. All nodes that reach both
    /// decide alike, because the counts come from each node's own reports.
    fn is_claimant_at_fault(&self, claimant: NodeId, third: NodeId) -> bool {
        let known = self.gather.failed.contains_key(&third) || third == self.me;
        let (Some(a), Some(b)) = (self.peers.get(&claimant), self.peers.get(&third)) else {
            return false;
        };
        // Do not defend a node that is silent for us too; it may just not have timed out yet. Non-neighbours
        // last received from it when it was first suspected, and perhaps not since.
        let suspect = self.settings.timing.suspect;
        let recent = if self.all_are_neighbours() { suspect / 2 } else { suspect };
        let heard = b.is_connected() && b.is_heard_within(self.now, recent);
        let has_left = a.hears_on_links(third) == Some(Heard::FAREWELL);
        if known || !heard || has_left || b.is_lossier_than(a, self.now) {
            return false;
        }

        let has_seceded = a.ring.seq > self.ring.id.seq && a.ring_members == [claimant];
        let is_outsider =
            (has_seceded || !self.ring.contains(claimant)) && self.ring.contains(third);
        let splits_majority = is_outsider && self.is_majority(self.ring.members.len());
        if splits_majority || a.is_lossier_than(b, self.now) || self.gather.fellow == Some(third) {
            return true;
        }

        // A claimant that still receives from the third node has another reason, or is only relaying a claim.
        if self.hears(claimant, third) {
            return false;
        }
        let (ours, theirs) = (self.connections_of(claimant), self.connections_of(third));
        if ours != theirs {
            return ours < theirs;
        }
        match a.compare_spacing(b) {
            Ordering::Equal if self.hears(third, claimant) => true,
            Ordering::Equal => claimant > third,
            worse => worse == Ordering::Greater,
        }
    }

    /// The number of members a node receives from, plus the number that receive from it.
    fn connections_of(&self, node: NodeId) -> usize {
        let others = || self.gather.members.iter().filter(|m| **m != node);
        others().filter(|m| self.hears(node, **m)).count()
            + others().filter(|m| self.hears(**m, node)).count()
    }

    /// Adds a peer seen during gather to the members if all of them can reach it.
    pub(crate) fn consider_member(&mut self, from: NodeId) {
        if self.formed_ring_without_us(from) || self.has_barred_candidate() {
            return self.start_gather(Reason::Merge(from));
        }
        let gone = self.nodes_in_other_ring(from);
        if !gone.is_empty() {
            return self.fail(&gone);
        }
        let due = self.peers.get(&from).is_some_and(|p| p.merge_due(self.now));
        // When many nodes start, new ones keep appearing; they join the next ring.
        let open = self.all_are_neighbours() || self.gather.joins.is_empty();
        let is_new = !self.gather.members.contains(&from);
        if open && due && is_new && !self.awaits_other_rings() && self.is_reachable_for_ring(from) {
            self.gather.members.insert(from);
            self.send_join_soon();
        }
        self.due_consensus();
    }

    /// Whether a node that we declared failed, perhaps because it did the same to us, has since formed a
    /// ring. If so, it is time to request a new one, unless the cluster has fallen apart: a new gather would
    /// then only adopt the other nodes' claims again.
    fn formed_ring_without_us(&self, node: NodeId) -> bool {
        if self.all_are_neighbours() || !self.gather.has_declared_failed(node) {
            return false;
        }
        let Some(peer) = self.peers.get(&node) else { return false };

        let has_formed = peer.phase == Phase::Operational && peer.ring.seq > self.gather.ring_seq;
        let has_fallen_apart =
            self.gather.failed.len() > FAILED_FEW && !self.is_majority(peer.ring_members.len());
        peer.is_connected() && has_formed && !has_fallen_apart
    }

    /// Whether this gather has taken in a node before learning that the majority refuses it. Sets only grow, so
    /// it takes a new gather to agree with the majority. A small cluster's majority fails such a node instead.
    fn has_barred_candidate(&self) -> bool {
        if self.all_are_neighbours() {
            return false;
        }
        let mut outside = self.gather.candidates();
        outside.retain(|node| !self.ring.contains(*node));
        self.is_any_barred_from_majority(&outside)
    }

    /// Candidates that, according to a heartbeat, have formed a ring without us and have not admitted us in
    /// time. They no longer answer our joins.
    fn nodes_in_other_ring(&self, from: NodeId) -> Vec<NodeId> {
        let time = self.meeting_time() + self.merge_pause(self.gather.members.len());
        let in_vain = self.gather.asked.is_some_and(|at| self.now.since(at) >= time);
        // A newly started node keeps waiting for them.
        let had_ring = self.ring.id.seq > 0;
        if self.all_are_neighbours() || !in_vain || !had_ring {
            return Vec::new();
        }
        let is_gone = |p: &&Peer| {
            p.phase == Phase::Operational
                && p.ring.seq > self.ring.id.seq
                && !p.ring_members.contains(&self.me)
        };
        let Some(peer) = self.peers.get(&from).filter(is_gone) else { return Vec::new() };
        let candidates = self.gather.candidates().into_iter();
        candidates.filter(|node| peer.ring_members.contains(node)).collect()
    }

    fn is_configured(&self, node: NodeId) -> bool {
        node == self.me || self.peers.contains_key(&node)
    }

    /// Handles a peer that died, left or restarted.
    pub(crate) fn on_peer_lost(&mut self, id: NodeId, reason: Reason) {
        if matches!(reason, Reason::Restarted(_)) {
            self.ring.generations.remove(&id);
            if let Some(forming) = &mut self.forming {
                forming.ring.generations.remove(&id);
            }
        }
        match self.phase {
            Phase::Operational if self.ring.contains(id) => self.start_gather(reason),
            Phase::Commit | Phase::Recovery
                if self.forming.as_ref().is_some_and(|f| f.ring.contains(id)) =>
            {
                self.start_gather(reason);
            }
            Phase::Gather if matches!(reason, Reason::Restarted(_)) => {
                self.gather.joins.remove(&id);
            }
            Phase::Gather if self.gather.members.contains(&id) => {
                if !self.gather.has_declared_failed(id) {
                    self.gather.unheard.insert(id);
                }
                self.fail(&[id]);
            }
            _ => {}
        }
    }

    fn fail(&mut self, nodes: &[NodeId]) {
        for node in nodes {
            let incarnation =
                self.peers.get(node).map_or_else(Incarnation::default, |p| p.incarnation);
            self.gather.failed.entry(*node).or_insert(incarnation);
            self.gather.waiting.remove(node);
        }
        self.send_join();
        self.due_consensus();
    }

    pub(crate) fn due_gather(&mut self) {
        let now = self.now;
        if self.timers.start.is_some_and(|at| at <= now) {
            self.timers.start = None;
            // The members have not been asked to agree on this set yet, so restart the timeout.
            self.timers.consensus = self.timers.consensus.map(|_| now + self.consensus_time());
            if !self.all_are_neighbours() {
                self.timers.join = self.timers.join.map(|_| now);
            }
            self.due_consensus();
        }
        if self.phase != Phase::Gather {
            return;
        }
        if self.timers.join.is_some_and(|at| at <= now) {
            if self.is_representative_late() {
                self.broadcast_joins();
            }
            self.timers.join = Some(now + self.join_interval());
            self.send_join();
        }
        let mut absent: Vec<NodeId> = Vec::new();
        let peers = &self.peers;
        self.gather.waiting.retain(|node, until| {
            if peers.get(node).is_some_and(|p| p.is_present()) {
                return false;
            }
            if *until <= now {
                absent.push(*node);
            }
            *until > now
        });
        if !absent.is_empty() {
            self.fail(&absent);
        }
        self.due_no_consensus();
    }

    fn due_no_consensus(&mut self) {
        if self.phase != Phase::Gather || self.timers.consensus.is_none_or(|at| at > self.now) {
            return;
        }
        if let Some(start) = self.timers.start {
            self.timers.consensus = Some(start + self.consensus_time());
            return;
        }
        if self.must_stay_out(self.gather.candidates().len()) {
            self.timers.consensus = Some(self.now + self.consensus_time());
            return;
        }
        if !self.has_joins_from_all() {
            self.broadcast_joins();
            return self.send_join();
        }
        let others = self.gather.candidates().into_iter().filter(|n| *n != self.me);
        let silent: Vec<NodeId> = others.filter(|n| !self.gather.agreed_by(*n)).collect();

        // In a large cluster, members that have received the commit token may never have sent us a join.
        let representative = self.gather.representative();
        let is_represented = !self.all_are_neighbours()
            && representative.is_some_and(|node| self.gather.agreed_by(node));
        if silent.is_empty() || is_represented {
            self.start_gather(Reason::NoConsensus);
        } else {
            self.timers.consensus = Some(self.now + self.consensus_time());
            self.fail(&silent);
        }
    }

    /// If all agree, the member with the lowest id starts the commit phase.
    pub(crate) fn due_consensus(&mut self) {
        // The comparison is quadratic in the member count and would otherwise run for every datagram.
        if self.phase != Phase::Gather
            || self.gather.representative() != Some(self.me)
            || self.waits_for_start()
        {
            return;
        }
        let candidates = self.gather.candidates();
        if candidates.iter().all(|n| *n == self.me || self.gather.agreed_by(*n))
            && !self.must_stay_out(candidates.len())
        {
            self.begin_commit(&candidates);
        }
    }

    /// Whether a starting node may not join a ring of this many members yet.
    pub(super) fn must_stay_out(&self, members: usize) -> bool {
        self.is_version_blocked(members) || self.is_identity_taken()
    }

    /// Whether a starting node should still wait: for any peer while it is alone, and for all nodes when the
    /// whole cluster starts, so that they do not join one at a time.
    fn waits_for_start(&self) -> bool {
        if self.timers.start.is_none_or(|at| at <= self.now) {
            return false;
        }
        let alone = self.gather.candidates() == [self.me];
        let joins_others = self.peers.values().any(|p| p.is_connected() && p.ring.seq > 0);
        let is_complete = || self.peers.values().all(|p| self.gather.agreed_by(p.id));
        (alone || !joins_others) && !is_complete()
    }
}
