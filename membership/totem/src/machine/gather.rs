//! The gather phase, in which the nodes agree on the members of the next ring.
//!
//! Each node sends *joins*, which list two sets: the nodes that it knows of (members), and those among them that it
//! has declared failed. A receiver merges these sets into its own. The members that have not failed are the
//! *candidates*, and the lowest of them is the *representative*. There is *consensus* when all candidates have sent the
//! same sets; the representative then starts the commit phase.
//!
//! The sets only grow during one gather, so they converge. Each entry into the phase has a generation number. The
//! commit token carries the generations it is based on, which distinguishes stale joins and commit tokens from
//! current ones.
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

/// The configured join interval is multiplied by the number of full groups of this many members, if there are any.
const MEMBERS_PER_JOIN_INTERVAL: u32 = 8;
/// Factor by which the join interval grows for all-to-all joins in a large cluster.
const ALL_TO_ALL_SLOWDOWN: u32 = 4;
/// Joins sent to the representative before falling back to all-to-all; larger clusters wait somewhat longer.
const JOINS_BEFORE_FALLBACK: u32 = 4;
/// A single fault, such as a broken pair, leads to at most this many failed nodes.
const FAILED_PER_FAULT: usize = 2;

/// The contents of a node's latest join.
struct ReceivedJoin {
    generation: u64,
    members: BTreeSet<NodeId>,
    failed: BTreeSet<NodeId>,
}

/// The state of one gather. Each entry into the phase starts with a new one.
#[derive(Default)]
pub(crate) struct Gather {
    members: BTreeSet<NodeId>,
    /// Failed nodes with their incarnation; zero matches any.
    failed: BTreeMap<NodeId, Incarnation>,
    /// Failed nodes that this node itself has found silent.
    unheard: BTreeSet<NodeId>,
    /// The latest join of each other node.
    joins: BTreeMap<NodeId, ReceivedJoin>,
    /// The highest ring number when this gather began.
    ring_seq: u64,
    /// The representative did not reach consensus in time, so joins go to all members.
    to_all: bool,
    /// When this node sent its first join of this gather.
    first_join_at: Option<Instant>,
    /// When this node sent its latest join.
    last_join_at: Option<Instant>,
    /// Members known only through other nodes so far, with the deadline for direct contact.
    contact_deadlines: BTreeMap<NodeId, Instant>,
    /// A member that is defended if another node declares it failed; see [`Totem::fellow_in_stall`].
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

    /// Whether a join has the same two sets as this node.
    fn agrees(&self, seen: &ReceivedJoin) -> bool {
        seen.members == self.members && seen.failed.iter().eq(self.failed.keys())
    }

    fn agreed_by(&self, node: NodeId) -> bool {
        self.joins.get(&node).is_some_and(|s| self.agrees(s))
    }
}

impl Totem {
    /// The earliest deadline for direct contact with a member that is known only through other nodes.
    pub(crate) fn gather_deadline(&self) -> Option<Instant> {
        if self.phase != Phase::Gather {
            return None;
        }
        self.gather.contact_deadlines.values().min().copied()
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
        self.visits_to_verify = 0;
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

        self.gather = self.initial_sets(reason, fellow);
        self.timers.consensus = Some(self.now + self.consensus_time());
        self.watch_members();
        self.send_join();
        self.due_consensus();
    }

    /// The sets with which a gather begins: the members of the installed ring, and the reachable nodes outside it.
    /// Those that are gone, or that `reason` blames, are declared failed.
    fn initial_sets(&self, reason: Reason, fellow: Option<NodeId>) -> Gather {
        let mut gather = Gather { ring_seq: self.ring_seq, fellow, ..Gather::default() };
        let ring_members = self.ring.members.iter().filter(|node| self.is_configured(**node));
        gather.members.extend(ring_members);

        let admits_others = matches!(reason, Reason::Merge(_)) || !self.awaits_other_rings();
        for peer in self.peers.values() {
            let is_outside = !gather.members.contains(&peer.id);
            if admits_others && is_outside && self.is_reachable_for_ring(peer.id) {
                gather.members.insert(peer.id);
            }
            if reason == Reason::Lossy(peer.id) {
                // The lossy peer may be joining. Unless it is listed as failed, other members would propose it again.
                gather.members.insert(peer.id);
            }

            let is_gone = peer.left || peer.liveness == Liveness::Dead;
            let is_dropped = match reason {
                Reason::NotReceiving(node) | Reason::Lossy(node) => node == peer.id,
                Reason::NotSending => true,
                Reason::Regrouping => self.regrouping.leaves_out(peer.id),
                _ => false,
            };
            if gather.members.contains(&peer.id) && (is_gone || is_dropped) {
                gather.failed.insert(peer.id, peer.incarnation);
                if is_gone {
                    gather.unheard.insert(peer.id);
                }
            }
        }
        gather
    }

    /// Resumes forming the same ring after a pause if the others are still waiting for this node, and returns
    /// whether it did. When many nodes share a busy host, one is always paused, and restarting the gather for
    /// each pause would livelock.
    pub(crate) fn resume_forming(&mut self, pause: Duration) -> bool {
        let is_forming = matches!(self.phase, Phase::Gather | Phase::Commit | Phase::Recovery);
        let limit = self.settings.timing.commit.min(self.consensus_time() / 2);
        if self.all_are_neighbours() || !is_forming || pause > limit {
            return false;
        }

        // Time spent paused does not count.
        for timer in [&mut self.timers.consensus, &mut self.timers.token_loss] {
            *timer = timer.map(|at| at + pause);
        }
        for until in self.gather.contact_deadlines.values_mut() {
            *until = *until + pause;
        }
        self.gather.first_join_at = None;
        true
    }

    /// The join interval, which grows with the cluster size.
    pub(crate) fn join_interval(&self) -> Duration {
        let count = u32::try_from(self.gather.members.len()).unwrap_or(u32::MAX);
        let slowdown = if self.gather.to_all { ALL_TO_ALL_SLOWDOWN } else { 1 };
        self.settings.timing.join * (count / MEMBERS_PER_JOIN_INTERVAL).max(1) * slowdown
    }

    /// Timeout for direct contact with a member known only through other nodes.
    fn contact_timeout(&self) -> Duration {
        let pause = self.merge_pause(self.gather.members.len());
        let usual = self.settings.timing.suspect.max(self.join_interval() * 4).max(pause / 2);
        // First contact takes a challenge, and then heartbeats in both directions.
        usual.max(self.time_for_round_trips(2))
    }

    /// How long the members may take to agree before those that disagree are declared failed.
    fn consensus_time(&self) -> Duration {
        // The members of a newly formed ring do not answer joins during its merge pause.
        let pause = self.merge_pause(self.gather.members.len());
        let usual = self.settings.timing.consensus.max(self.join_interval() * 8).max(pause * 2);
        // First contact, joins in both directions, and the commit token.
        usual.max(self.time_for_round_trips(4))
    }

    /// The time for `count` exchanges with the farthest member, up to the token timeout.
    fn time_for_round_trips(&self, count: u32) -> Duration {
        let members = || self.gather.members.iter().copied();
        let longest = self.round_trips(members()).chain([self.time_for_starved(members())]).max();
        (longest.unwrap_or_default() * count).min(self.settings.timing.token)
    }

    /// Schedules a join after a change, subject to a minimum interval.
    fn send_join_soon(&mut self) {
        let spacing =
            if self.all_are_neighbours() { Duration::ZERO } else { self.join_interval() / 8 };
        let at = self.gather.last_join_at.map_or(self.now, |sent| sent + spacing);
        if at <= self.now {
            self.send_join();
        } else {
            self.timers.join = Some(at.min(self.timers.join.unwrap_or(at)));
        }
    }

    /// Whether this node is still only discovering peers. When many nodes start together, each new one would
    /// invalidate all earlier joins. Discovery ends when all nodes are present, or when one times out and
    /// sends its join.
    pub(crate) fn is_discovering_peers(&self) -> bool {
        let complete = self.gather.members.len() > self.peers.len();
        let alone = self.gather.joins.is_empty() && !complete;
        !self.all_are_neighbours() && alone && self.waits_for_start()
    }

    fn send_join(&mut self) {
        if self.is_discovering_peers() {
            return;
        }
        self.gather.first_join_at = self.gather.first_join_at.or(Some(self.now));
        self.gather.last_join_at = Some(self.now);

        let join = Frame::Join(Join {
            generation: self.generation,
            ring_seq: self.ring_seq,
            heard: self.heard_list_for_join(),
            members: self.gather.members.iter().copied().collect(),
            failed: self
                .gather
                .failed
                .iter()
                .map(|(node, incarnation)| (*node, *incarnation))
                .collect(),
        });
        let targets = self.join_targets();

        // If the first joins had no effect, the link in use may be the cause.
        let waited = self.gather.first_join_at.map_or(Duration::ZERO, |at| self.now.since(at));
        let every_link = waited >= self.join_interval() * 2;
        self.send_bytes(&targets, &[&join.encode()], every_link);
    }

    /// The nodes that this node reports receiving from. The receivers of a join use the list to judge its claims
    /// that nodes have failed; see [`Totem::is_claimant_at_fault`].
    fn heard_list_for_join(&self) -> Vec<Heard> {
        // Omit the nodes that were declared failed for their silence, even if they have been heard since. Otherwise
        // the receivers would not check a claim that stems from our own packet loss.
        let mut heard = self.heard_list();
        heard.retain(|heard| {
            !self.gather.unheard.contains(&heard.node)
                || self.gather.failed.get(&heard.node) != Some(&heard.incarnation)
        });

        // Mark the nodes that have left. The join may overtake their leave message, and its receivers would then
        // take their side against this node.
        for peer in self.peers.values() {
            if peer.left && self.gather.has_declared_failed(peer.id) {
                heard.push(Heard {
                    node: peer.id,
                    incarnation: peer.incarnation,
                    links: Heard::FAREWELL,
                });
            }
        }
        heard
    }

    /// The members that get this node's joins; see the module's documentation.
    fn join_targets(&self) -> Vec<NodeId> {
        let to_all = self.has_joins_from_all();
        let representative = self.gather.representative();
        let first = self.first_of_ring();

        let is_target = |node: &NodeId| {
            // Within our ring, joins go to and from its first candidate.
            let involves_first = first == Some(*node) || first == Some(self.me);
            to_all || Some(*node) == representative || (self.ring.contains(*node) && involves_first)
        };
        let others = self.gather.members.iter().copied().filter(|node| *node != self.me);
        others.filter(is_target).collect()
    }

    /// The first candidate from our ring. If the representative is in another ring, that candidate tells our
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

    /// Whether the representative has run out of time to reach consensus, so that joins should go to all. Members
    /// may disagree on who the representative is, and some would then be declared failed despite full connectivity.
    fn is_representative_late(&self) -> bool {
        let pause = self.merge_pause(self.peers.len() + 1);
        let time = self.join_interval() * JOINS_BEFORE_FALLBACK + pause * 2;
        !self.has_joins_from_all()
            && self.gather.first_join_at.is_some_and(|at| self.now.since(at) >= time)
    }

    /// Falls back to all-to-all joins. Members that still send none are declared failed.
    fn broadcast_joins(&mut self) {
        self.gather.to_all = true;
        self.timers.consensus = Some(self.now + self.consensus_time());
    }

    /// Handles a join. Outside the gather phase, a current join starts a gather and a stale one is ignored.
    pub(crate) fn on_join(&mut self, from: NodeId, join: Join) {
        self.note_ring_seq(join.ring_seq);
        let Some(peer) = self.peers.get(&from) else { return };
        // Ignore a delayed join from a finished gather.
        if peer.left || join.generation <= peer.gathered {
            return;
        }

        match self.phase {
            Phase::Operational if self.ring.contains(from) => {
                let installed = self.ring.generations.get(&from).copied().unwrap_or(0);
                if join.generation <= installed {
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
                let Some(&committed) = forming.ring.generations.get(&from) else { return };

                // The sender has since declared a member failed, so it ignores the commit token. A small
                // cluster relies on the timeout instead: its joins are all-to-all, and two nodes that
                // declared each other failed would restart each other's gather forever.
                let refuses_commit = !self.all_are_neighbours()
                    && join.failed.iter().any(|(node, _)| forming.ring.contains(*node));
                if join.generation < committed || (join.generation == committed && !refuses_commit)
                {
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

    /// Records a join during the gather phase, merges its sets into ours, and checks for consensus.
    fn merge_join(&mut self, from: NodeId, join: Join) {
        if self.gather.failed.contains_key(&from) {
            return;
        }
        if !self.gather.members.contains(&from) && !self.is_reachable_for_ring(from) {
            return;
        }

        let seen = ReceivedJoin {
            generation: join.generation,
            members: join.members.iter().copied().collect(),
            failed: join.failed.iter().map(|(n, _)| *n).collect(),
        };

        // Joins may be reordered. The sets only grow, so within a generation the smaller join is the older one.
        let recency =
            |seen: &ReceivedJoin| (seen.generation, seen.members.len() + seen.failed.len());
        if self.gather.joins.get(&from).is_some_and(|old| recency(old) > recency(&seen)) {
            return;
        }

        let changed = self.merge_sets(from, &join);
        let agrees = self.gather.agrees(&seen);
        let earlier = self.gather.joins.insert(from, seen);
        let has_restarted = earlier.is_some_and(|old| old.generation < join.generation);
        if changed || has_restarted {
            // No member can have agreed to the new sets yet, nor the sender to ours.
            let earliest = self.now + self.join_interval() * JOINS_BEFORE_FALLBACK;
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
        let mut changed = self.gather.members.insert(from);

        // A sender that has declared this node failed will continue without us, so we continue without it. The same
        // happens if it blames a third node for a fault of its own.
        let is_this_run = |incarnation: Incarnation| {
            incarnation == Incarnation::default() || incarnation == self.settings.incarnation
        };
        let excludes_us = join
            .failed
            .iter()
            .any(|&(node, incarnation)| node == self.me && is_this_run(incarnation));
        if excludes_us
            || join.failed.iter().any(|(third, _)| self.is_claimant_at_fault(from, *third))
        {
            let incarnation = self.incarnation_or_any(from);
            self.gather.failed.insert(from, incarnation);
            return true;
        }

        // An outside node may list nodes that our members have not contacted yet, which could get those
        // members evicted instead. Such nodes are admitted once all members have contacted them.
        let trusts_sender = self.all_are_neighbours() || self.ring.contains(from);
        for node in &join.members {
            if self.gather.members.len() >= NODES_MAX || !self.is_configured(*node) {
                continue;
            }
            let is_new = !self.gather.members.contains(node);
            if is_new && !trusts_sender && !self.is_reachable_for_ring(*node) {
                continue;
            }
            if self.gather.members.insert(*node) {
                changed = true;
                if self.peers.get(node).is_some_and(|peer| !peer.is_present()) {
                    let until = self.now + self.contact_timeout();
                    self.gather.contact_deadlines.insert(*node, until);
                }
            }
        }

        for (node, incarnation) in &join.failed {
            // Add the node even without contact: no member waits for it, but all must have the same sets.
            if *node != self.me && self.is_configured(*node) {
                self.gather.members.insert(*node);
                changed |= self.gather.failed.insert(*node, *incarnation).is_none();
            }
        }
        changed
    }

    /// The incarnation under which a node is declared failed. Zero, which matches any, if none is known.
    fn incarnation_or_any(&self, node: NodeId) -> Incarnation {
        self.peers.get(&node).map_or_else(Incarnation::default, |peer| peer.incarnation)
    }

    /// Decides which node to exclude when one node declares a third one failed and we can reach both. Returns
    /// true if the claimant is excluded.
    ///
    /// A node that receives nothing declares all others failed one by one, and a node with packet loss may
    /// declare any of them failed. Trusting it would cost healthy nodes their quorum. So the node with evidence
    /// of packet loss is excluded, or else the less connected one. Ties go against the node with less regular
    /// heartbeats, then the node that can send to the other but not receive from it, then the higher id. All nodes
    /// that reach both decide alike, because the counts come from each node's own reports.
    fn is_claimant_at_fault(&self, claimant: NodeId, third: NodeId) -> bool {
        let Some(claimant_peer) = self.peers.get(&claimant) else { return false };
        let Some(third_peer) = self.peers.get(&third) else { return false };
        if self.gather.failed.contains_key(&third) || third == self.me {
            return false;
        }

        // Do not defend a node that is silent for us too; it may just not have timed out yet. Non-neighbours
        // last received from it when it was first suspected, and perhaps not since.
        let suspect = self.settings.timing.suspect;
        let recent = if self.all_are_neighbours() { suspect / 2 } else { suspect };
        let is_heard = third_peer.is_connected() && third_peer.is_heard_within(self.now, recent);
        let has_left = claimant_peer.hears_on_links(third) == Some(Heard::FAREWELL);
        if !is_heard || has_left || third_peer.is_lossier_than(claimant_peer, self.now) {
            return false;
        }

        // A node outside our ring, or one that has left it for a ring of its own, must not break up a majority.
        let has_own_ring =
            claimant_peer.ring.seq > self.ring.id.seq && claimant_peer.ring_members == [claimant];
        let is_outsider =
            (has_own_ring || !self.ring.contains(claimant)) && self.ring.contains(third);
        let splits_majority = is_outsider && self.is_majority(self.ring.members.len());
        if splits_majority
            || claimant_peer.is_lossier_than(third_peer, self.now)
            || self.gather.fellow == Some(third)
        {
            return true;
        }

        // A claimant that still receives from the third node has another reason, or is only relaying a claim.
        if self.hears(claimant, third) {
            return false;
        }

        let claimant_connections = self.connections_of(claimant);
        let third_connections = self.connections_of(third);
        if claimant_connections != third_connections {
            return claimant_connections < third_connections;
        }

        match claimant_peer.compare_spacing(third_peer) {
            Ordering::Greater => true,
            Ordering::Less => false,
            Ordering::Equal => self.hears(third, claimant) || claimant > third,
        }
    }

    /// The number of members a node receives from, plus the number that receive from it.
    fn connections_of(&self, node: NodeId) -> usize {
        let others = || self.gather.members.iter().filter(|m| **m != node);
        others().filter(|m| self.hears(node, **m)).count()
            + others().filter(|m| self.hears(**m, node)).count()
    }

    /// Handles a heartbeat during the gather phase. Adds its sender to the members if all of them can reach it,
    /// unless the heartbeat shows that this gather cannot succeed as it is.
    pub(crate) fn consider_member(&mut self, from: NodeId) {
        if self.formed_ring_without_us(from) || self.has_barred_candidate() {
            return self.start_gather(Reason::Merge(from));
        }

        let gone = self.nodes_in_other_ring(from);
        if !gone.is_empty() {
            return self.declare_failed(&gone);
        }

        let may_merge = self.peers.get(&from).is_some_and(|peer| peer.merge_due(self.now));
        // When many nodes start, new ones keep appearing; they join the next ring.
        let admits_others = self.all_are_neighbours() || self.gather.joins.is_empty();
        let is_new = !self.gather.members.contains(&from);
        if admits_others
            && may_merge
            && is_new
            && !self.awaits_other_rings()
            && self.is_reachable_for_ring(from)
        {
            self.gather.members.insert(from);
            self.send_join_soon();
        }
        self.due_consensus();
    }

    /// Whether to restart the gather because `node`, which we declared failed (perhaps because it did the same to
    /// us), has since formed a ring. Only a new gather can include that node again. A restart is pointless if the
    /// cluster has fallen apart, because the new gather would only adopt the other nodes' claims again.
    fn formed_ring_without_us(&self, node: NodeId) -> bool {
        if self.all_are_neighbours() || !self.gather.has_declared_failed(node) {
            return false;
        }
        let Some(peer) = self.peers.get(&node) else { return false };

        let has_formed = peer.phase == Phase::Operational && peer.ring.seq > self.gather.ring_seq;
        let has_fallen_apart = self.gather.failed.len() > FAILED_PER_FAULT
            && !self.is_majority(peer.ring_members.len());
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
        let time = self.contact_timeout() + self.merge_pause(self.gather.members.len());
        let has_timed_out = self.gather.first_join_at.is_some_and(|at| self.now.since(at) >= time);
        // A newly started node keeps waiting for them.
        let had_ring = self.ring.id.seq > 0;
        if self.all_are_neighbours() || !has_timed_out || !had_ring {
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
                self.declare_failed(&[id]);
            }
            _ => {}
        }
    }

    /// Adds nodes to the failed set, and announces the new sets.
    fn declare_failed(&mut self, nodes: &[NodeId]) {
        for node in nodes {
            let incarnation = self.incarnation_or_any(*node);
            self.gather.failed.entry(*node).or_insert(incarnation);
            self.gather.contact_deadlines.remove(node);
        }

        self.send_join();
        self.due_consensus();
    }

    /// Handles the timers of the gather phase: the startup wait, joins, first contact and consensus.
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

        // Members known only through other nodes fail unless they make direct contact in time.
        let peers = &self.peers;
        self.gather
            .contact_deadlines
            .retain(|node, _| !peers.get(node).is_some_and(Peer::is_present));
        let expired = self.gather.contact_deadlines.extract_if(.., |_, until| *until <= now);
        let absent: Vec<NodeId> = expired.map(|(node, _)| node).collect();
        if !absent.is_empty() {
            self.declare_failed(&absent);
        }

        self.due_no_consensus();
    }

    /// Handles the consensus timeout. The candidates that have not agreed are declared failed, unless this node
    /// cannot know who they are, or may not form a ring yet.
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
        let disagreeing: Vec<NodeId> =
            others.filter(|node| !self.gather.agreed_by(*node)).collect();

        // In a large cluster, members that have received the commit token may never have sent us a join.
        let representative = self.gather.representative();
        let representative_agrees = !self.all_are_neighbours()
            && representative.is_some_and(|node| self.gather.agreed_by(node));
        if disagreeing.is_empty() || representative_agrees {
            self.start_gather(Reason::NoConsensus);
        } else {
            self.timers.consensus = Some(self.now + self.consensus_time());
            self.declare_failed(&disagreeing);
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
        let all_agree =
            candidates.iter().all(|node| *node == self.me || self.gather.agreed_by(*node));
        if all_agree && !self.must_stay_out(candidates.len()) {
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
