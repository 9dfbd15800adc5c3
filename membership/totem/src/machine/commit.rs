//! The commit token's two rounds, recovery of the old ring's messages, and installation of the new ring.
//!
//! In the first round each member records its old ring state in the token and stops accepting old ring
//! messages; in the second round all members read these states. Members of the same old ring retransmit the
//! messages that some of them missed as regular messages of the new ring, which reuses its retransmission
//! requests and `aru`. A member installs the ring once the token shows that every member has all of them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use membership_base::{Delivered, Incarnation, NodeId};

use super::{Effect, Reason, RingView, Totem};
use crate::neighbours::neighbours;
use crate::store::Ring;
use crate::wire::{Commit, CommitMember, Frame, Heartbeat, OldRing, Phase, RingId, Token};

/// Step between ring numbers. The number before a ring's is used for its transitional view; the numbers after
/// it are free for the upper layer to announce the same members again.
const RING_STEP: u64 = 1024;

pub(crate) struct Forming {
    pub(crate) ring: Ring,
    infos: Vec<CommitMember>,
    /// Members that share our old ring, including us.
    pub(crate) came: Vec<NodeId>,
    /// Old ring messages that we still have to retransmit.
    pub(crate) queue: BTreeSet<u64>,
}

impl Totem {
    /// Starts the commit phase. Called on the representative once all members agree.
    pub(crate) fn begin_commit(&mut self, members: &[NodeId]) {
        let id = RingId { seq: self.ring_seq.saturating_add(RING_STEP), rep: self.me };
        self.note_ring_seq(id.seq);
        let infos = members.iter().map(|node| {
            let ours = *node == self.me;
            CommitMember {
                node: *node,
                incarnation: if ours {
                    self.settings.incarnation
                } else {
                    self.peers.get(node).map_or_else(Incarnation::default, |p| p.incarnation)
                },
                generation: if ours { self.generation } else { self.gather.generation_of(*node) },
                old: None,
                versions: self.settings.versions,
                attachment: Vec::new(),
            }
        });
        let commit = Commit { ring: id, token_seq: 0, members: infos.collect() };
        self.fill_commit(commit);
    }

    /// Timeout for one rotation on the ring that is being formed. A rotation takes at most the sum of the
    /// round trips to all members.
    pub(super) fn commit_time(&self) -> Duration {
        let timing = &self.settings.timing;
        let members = self.forming.iter().flat_map(|forming| &forming.ring.members);
        let rotation: Duration = self.round_trips(members.clone().copied()).sum();
        // The token passes each member twice.
        let slowest = rotation.max(self.time_for_starved(members.copied()));
        timing.commit.max((slowest * 2).min(timing.token))
    }

    /// First visit of the commit token: fill in our part and pass it on.
    fn fill_commit(&mut self, mut commit: Commit) {
        let ring = &self.ring;
        let digest = ring.digest_at(ring.aru).unwrap_or(0);
        let old =
            OldRing { ring: ring.id, aru: ring.aru, high: ring.high, safe: ring.safe, digest };
        for member in commit.members.iter_mut().filter(|m| m.node == self.me) {
            member.old = Some(old);
            member.versions = self.settings.versions;
            member.attachment.clone_from(&self.attachment);
        }
        let mut ring = Ring::new(commit.ring, commit.members.iter().map(|m| m.node).collect());
        ring.generations = commit.members.iter().map(|m| (m.node, m.generation)).collect();
        ring.token_seq = commit.token_seq;
        self.enter(Phase::Commit);
        self.timers.join = None;
        self.timers.consensus = None;
        let alone = ring.members == [self.me];
        self.forming =
            Some(Forming { ring, infos: Vec::new(), came: Vec::new(), queue: BTreeSet::new() });
        self.timers.token_loss = Some(self.now + self.commit_time());
        self.watch_members();
        if alone {
            self.enter_recovery(&commit.members);
            self.install();
        } else {
            self.pass_commit(commit);
        }
    }

    fn pass_commit(&mut self, mut commit: Commit) {
        let Some(forming) = &mut self.forming else { return };
        commit.token_seq += 1;
        let to = forming.ring.next_after(self.me);
        let (ring, token_seq) = (commit.ring, commit.token_seq);
        self.send_reliably(to, ring, token_seq, Frame::Commit(commit));
    }

    pub(crate) fn on_commit(&mut self, from: NodeId, commit: Commit) {
        let ours = (self.settings.incarnation, self.generation);
        let mine = commit.members.iter().find(|m| m.node == self.me);
        let sorted = commit.members.is_sorted_by(|a, b| a.node < b.node);
        // The commit token rotates like a regular token.
        let at = commit.members.iter().position(|m| m.node == self.me).unwrap_or(0);
        let before = commit.members.iter().cycle().nth(at + commit.members.len().max(1) - 1);
        if before.map(|m| m.node) != Some(from) {
            return;
        }
        let current = mine.is_some_and(|m| (m.incarnation, m.generation) == ours);
        if !sorted || !current || commit.members.first().map(|m| m.node) != Some(commit.ring.rep) {
            return;
        }
        let known = match (&self.forming, self.phase) {
            (Some(f), Phase::Commit | Phase::Recovery) => Some((f.ring.id, f.ring.token_seq)),
            (_, Phase::Operational) => Some((self.ring.id, self.ring.token_seq)),
            _ => None,
        };
        match (self.phase, known) {
            (_, Some((ring, seq))) if ring == commit.ring && commit.token_seq <= seq => {
                self.send(&[from], &Frame::TokenAck(ring, commit.token_seq));
            }
            (Phase::Gather, _) => self.first_commit(commit),
            (Phase::Commit | Phase::Recovery, Some((ring, _))) if ring == commit.ring => {
                self.next_commit(commit);
            }
            _ => {}
        }
    }

    fn first_commit(&mut self, commit: Commit) {
        let members: Vec<NodeId> = commit.members.iter().map(|m| m.node).collect();
        let newer = commit.ring.seq > self.ring.id.seq && commit.token_seq > 0;
        let known = commit
            .members
            .iter()
            .all(|m| m.node == self.me || self.peers.get(&m.node).is_some_and(|p| p.verified));
        let fits = !self.must_stay_out(members.len());
        // In a large cluster new nodes keep appearing; those discovered after the agreement join the next
        // ring.
        let candidates = self.gather.candidates();
        let agreed = members.iter().all(|m| candidates.contains(m))
            && (members.len() == candidates.len() || !self.all_are_neighbours());
        if agreed && newer && known && fits {
            self.note_ring_seq(commit.ring.seq);
            self.fill_commit(commit);
        }
    }

    fn next_commit(&mut self, commit: Commit) {
        if !commit.members.iter().all(|m| m.old.is_some()) {
            return;
        }
        self.confirm_sent();
        if let Some((with, seq)) = self.find_divergence(&commit.members) {
            return self.diverged(with, seq);
        }
        let Some(forming) = &mut self.forming else { return };
        forming.ring.token_seq = commit.token_seq;
        self.timers.token_loss = Some(self.now + self.commit_time());
        if self.phase == Phase::Commit {
            self.enter_recovery(&commit.members);
            self.pass_commit(commit);
        } else if commit.ring.rep == self.me {
            // The second round is complete, so create the new ring's first token.
            self.use_token(Token {
                ring: commit.ring,
                token_seq: commit.token_seq,
                pending: commit.members.iter().map(|m| m.node).collect(),
                ..Token::default()
            });
        }
    }

    /// Finds a member of our old ring whose messages differ from ours.
    fn find_divergence(&self, infos: &[CommitMember]) -> Option<(NodeId, u64)> {
        let theirs = infos.iter().filter_map(|i| Some((i.node, i.old?)));
        let mut shared = theirs.filter(|(_, old)| old.ring == self.ring.id);
        let differs =
            |old: &OldRing| self.ring.digest_at(old.aru).is_some_and(|ours| ours != old.digest);
        shared.find(|(_, old)| differs(old)).map(|(node, old)| (node, old.aru))
    }

    fn enter_recovery(&mut self, infos: &[CommitMember]) {
        self.enter(Phase::Recovery);
        // No member installs the ring before all have reached this point.
        self.met.extend(infos.iter().map(|info| info.node));
        let Some(forming) = &mut self.forming else { return };
        forming.infos = infos.to_vec();
        let mut came: Vec<(NodeId, OldRing)> = Vec::new();
        for info in infos {
            if let Some(old) = info.old.filter(|o| o.ring == self.ring.id) {
                came.push((info.node, old));
            }
        }
        forming.came = came.iter().map(|(n, _)| *n).collect();
        let low = came.iter().map(|(_, o)| o.aru).min().unwrap_or(0);
        let high = came.iter().map(|(_, o)| o.high).max().unwrap_or(0);
        let full = came.iter().map(|(_, o)| o.aru).max().unwrap_or(0);
        // One member that has the whole contiguous prefix retransmits it. Later messages are retransmitted by
        // every member that has them and has not seen them retransmitted.
        let sender = came.iter().find(|(_, o)| o.aru == full).map(|(n, _)| *n);
        let ours = |seq: &u64| sender == Some(self.me) || *seq > full;
        if came.len() > 1 {
            let held = (low + 1..=high.min(self.ring.high)).filter(ours);
            forming.queue = held.filter(|seq| self.ring.get(*seq).is_some()).collect();
        }
    }

    /// Installs the recovered ring: delivers the rest of the old ring, announces the view and resumes
    /// operation.
    pub(crate) fn install(&mut self) {
        let Some(forming) = self.forming.take() else { return };
        assert!(forming.came.contains(&self.me), "the local node is always a transitional member");
        let old_version = self.versions.highest;
        self.versions = self.common_versions(&forming.infos);
        self.sealer.announce(self.versions);
        let same = forming.infos.iter().filter_map(|i| i.old.filter(|o| o.ring == self.ring.id));
        let safe = same.map(|o| o.safe).max().unwrap_or(0).max(self.ring.safe);
        let mut old = std::mem::replace(&mut self.ring, forming.ring);
        let silent = self.silent_since(&old.members);
        let (mut before, mut after) = (Vec::new(), Vec::new());
        self.drain_regular(&mut old, safe, &mut before);
        self.drain_transitional(&mut old, &forming.came, &mut after);
        self.effects.extend(before.into_iter().map(Effect::Deliver));
        if !after.is_empty() {
            self.effects.push_back(Effect::View(RingView {
                id: self.ring.id.seq - 1,
                ring: self.ring.id,
                members: forming.came.clone(),
                transitional_members: forming.came.clone(),
                met: Vec::new(),
                left: Vec::new(),
                silent: silent.clone(),
                attachments: BTreeMap::new(),
                version: old_version,
                transitional: true,
            }));
            self.effects.extend(after.into_iter().map(Effect::Deliver));
        }
        let mut met = std::mem::take(&mut self.met);
        met.retain(|node| !self.ring.members.contains(node));
        let met = met.into_iter().collect();
        self.effects.push_back(Effect::View(RingView {
            id: self.ring.id.seq,
            ring: self.ring.id,
            members: self.ring.members.clone(),
            transitional_members: forming.came,
            met,
            left: self.peers.values().filter(|peer| peer.left).map(|peer| peer.id).collect(),
            silent,
            attachments: forming.infos.into_iter().map(|i| (i.node, i.attachment)).collect(),
            version: self.versions.highest,
            transitional: false,
        }));
        self.enter(Phase::Operational);
        self.timers.start = None;
        self.timers.token_loss = Some(self.now + self.settings.timing.token);
        self.idle_visits = 0;
        self.stalled = None;
        self.assembler.clear();
        self.outbox.restart();
        self.failed_formations = None;
        self.note_evictions(&old.members);
        self.settle_merges();
        self.merge_after = self.now + self.merge_pause(self.ring.members.len());
        self.watch_members();
        let from = self.now + self.merge_pause(self.ring.members.len()) / 2;
        self.peers.values_mut().for_each(|p| p.excuse_until(from));
        self.heartbeats_due.extend(neighbours(&self.ring.members, self.me));
        if self.all_are_neighbours() {
            self.heartbeats_due.extend(self.peers.keys());
        }
        self.deliver_ready();
        if self.ring.members.len() == 1 {
            self.timers.token_loss = None;
            self.pump_single_node();
        }
    }

    /// Delivers in order, up to the first missing message or safe message that is not yet safe.
    fn drain_regular(&mut self, old: &mut Ring, safe: u64, out: &mut Vec<Delivered>) {
        while let Some(data) = old.get(old.delivered + 1) {
            if data.safe && data.seq > safe {
                return;
            }
            if !data.recovered {
                self.assembler.take(data.origin, &data.body, out);
            }
            old.delivered += 1;
        }
    }

    /// Delivers the rest. After a gap, only transitional members' messages are delivered, because others may
    /// depend on missing ones.
    fn drain_transitional(&mut self, old: &mut Ring, came: &[NodeId], out: &mut Vec<Delivered>) {
        let mut gap = false;
        for seq in old.delivered + 1..=old.high {
            match old.get(seq) {
                Some(data) if !data.recovered && (!gap || came.contains(&data.origin)) => {
                    self.assembler.take(data.origin, &data.body, out);
                }
                Some(_) => {}
                None => gap = true,
            }
        }
        old.delivered = old.high;
    }

    /// Gives up the ring that is being formed if a member has ended its gather with another one. The commit
    /// timeout grows with the token timeout, and may be too long to wait for.
    pub(super) fn check_member_stays(&mut self, from: NodeId, beat: &Heartbeat) {
        let Some(forming) = &self.forming else { return };
        let Some(generation) = forming.ring.generations.get(&from) else { return };

        let has_ended = beat.phase == Phase::Operational && beat.generation >= *generation;
        if has_ended && beat.ring != forming.ring.id {
            self.start_gather(Reason::Asked(from));
        }
    }

    pub(crate) fn due_commit_loss(&mut self) {
        self.start_gather(Reason::CommitLoss);
    }
}
