//! The operational ring: the token, messages, delivery, and holding the token when idle.
//!
//! On each token visit a member serves retransmission requests, numbers and sends new messages as flow
//! control allows, requests missing ones, updates `aru` and forwards the token. Part of a large batch is sent
//! after the token so that the next member can start. A message therefore counts as missing only if it was
//! numbered before the token's previous visit.
//!
//! Once all members have all messages, the representative holds the token until a member has something to
//! send. The hold is brief at first, so that messages in quick succession cost one rotation each instead of
//! continuous rotation, and long once the ring stays idle.
//!
//! In a large ring, even an empty rotation costs as much as a broadcast. The token is therefore held after
//! every rotation that flow control did not limit, so the next one carries more.

use membership_base::{Delivered, NodeId};
use std::sync::Arc;
use std::time::Duration;

use super::progress::TOKEN_TRIES;
use super::{Effect, Reason, Totem, Unconfirmed};
use crate::settings::Timing;
use crate::store::{Inserted, Ring};
use crate::wire::{Data, Frame, Phase, REQUESTS_MAX, RingId, Token};

/// Batches up to this size are sent completely before the token.
const BEFORE_TOKEN_MIN: usize = 4;
/// A member that has something to send requests the token again after this time.
const WAKE_AGAIN: Duration = Duration::from_millis(5);
const RETRANSMIT_DOUBLINGS: u32 = 4;
/// Maximum brief hold. A hold also delays a member's detection of a missed final message.
const REST_MAX: Duration = Duration::from_millis(2);
/// Members retransmit the token if rotation plus hold take too long. A brief hold uses at most this fraction
/// of the remaining slack, so it need not be announced.
const REST_PART: u32 = 4;
/// Token timeouts are tuned for rings of this size. A ring of twice this size or more counts as large.
const USUAL_MEMBERS: usize = 8;
/// A large ring holds the token for this many rotation times, but releases it well before members would
/// retransmit it.
const LARGE_REST: u32 = 2;
/// Messages may be numbered this many windows ahead of what every member has received.
const OUTSTANDING_WINDOWS: u64 = 4;
const NO_NODE: NodeId = NodeId(0);

impl Totem {
    /// The ring whose token we currently accept.
    pub(super) fn active(&mut self) -> Option<&mut Ring> {
        match self.phase {
            Phase::Operational => Some(&mut self.ring),
            Phase::Recovery => self.forming.as_mut().map(|f| &mut f.ring),
            _ => None,
        }
    }

    fn others(&mut self) -> Vec<NodeId> {
        let me = self.me;
        self.active()
            .map_or_else(Vec::new, |r| r.members.iter().filter(|m| **m != me).copied().collect())
    }

    /// Token timeout multiplier relative to a small ring.
    fn scale(&self) -> u32 {
        let members = if self.phase == Phase::Operational { self.ring.members.len() } else { 0 };
        u32::try_from(members / USUAL_MEMBERS).unwrap_or(u32::MAX).max(1)
    }

    /// Delay before the first token retransmission. It must cover a rotation, because a member usually learns
    /// that the token arrived only when it returns.
    fn token_wait(&self) -> Duration {
        let Timing { token_retransmit: usual, token: limit, .. } = self.settings.timing;
        (usual * self.scale()).min(limit / 4).max(usual)
    }

    /// Sends a token of either kind and keeps it until there is evidence that it arrived.
    pub(crate) fn send_reliably(&mut self, to: NodeId, ring: RingId, seq: u64, frame: Frame) {
        let bytes = frame.encode();
        self.effects.push_frame([to].into(), frame);
        let interval = self.settings.timing.token_retransmit;
        let at = self.now + self.token_wait();
        self.unconfirmed =
            Some(Unconfirmed { ring, token_seq: seq, to, bytes, interval, tries: 0, at });
    }

    pub(crate) fn confirm_sent(&mut self) {
        self.unconfirmed = None;
    }

    /// `from` has received the token with this number.
    pub(crate) fn on_token_evidence(&mut self, from: NodeId, ring: RingId, token_seq: u64) {
        let fits = |u: &Unconfirmed| u.ring == ring && u.to == from && token_seq >= u.token_seq;
        if self.unconfirmed.as_ref().is_some_and(fits) {
            self.confirm_sent();
        }
    }

    pub(crate) fn on_token(&mut self, from: NodeId, token: Token) {
        let me = self.me;
        let Some(ring) = self.active() else { return };
        // Tokens are accepted from the preceding member only.
        if ring.id != token.ring || ring.previous_before(me) != from {
            return;
        }
        if token.token_seq <= ring.token_seq {
            let ack = Frame::TokenAck(token.ring, token.token_seq);
            self.send(&[from], &ack);
            return;
        }
        let (seq, digest) = token.digest;
        if ring.digest_at(seq).is_some_and(|ours| ours != digest) {
            return self.diverged(from, seq);
        }
        ring.token_seq = token.token_seq;
        let visit = self.now;
        if let Some(passed) = self.passed_at.take() {
            self.note_rotation(passed);
            // The representative holds the token of an idle ring, so weight short samples more.
            let (now, before) = (visit.since(passed), self.rotation);
            self.rotation = Some(before.map_or(now, |b| now.min((b * 31 + now) / 32)));
        }
        let Some(ring) = self.active() else { return };
        let complete = token.aru == token.seq
            && token.requests.is_empty()
            && token.pending.is_empty()
            && ring.delivered == token.seq;
        let new = token.seq.saturating_sub(ring.passed_seq);
        let (rep, members) = (ring.id.rep, ring.members.len());
        self.confirm_sent();
        self.timers.wake = None;
        self.timers.hold = None;
        self.visits_to_verify = self.visits_to_verify.saturating_sub(1);
        self.visited_at = self.now;
        self.ring.complete |= self.phase == Phase::Operational;
        let limit = match self.phase {
            Phase::Recovery => self.commit_time(),
            _ if self.visits_to_verify > 0 => self.verification_timeout(),
            _ => self.settings.timing.token,
        };
        self.timers.token_loss = Some(self.now + limit);
        let complete = complete
            && self.visits_to_verify == 0
            && self.outbox.is_empty()
            && self.phase == Phase::Operational;
        self.idle_visits =
            if complete && new == 0 { self.idle_visits.saturating_add(1) } else { 0 };
        // A member limited by flow control has sent at least this many frames and has more queued.
        let share = u64::from(self.share(members).min(self.settings.visit));
        let timing = &self.settings.timing;
        let rotation = self.rotation.unwrap_or_default();
        let spare = self.token_wait().saturating_sub(rotation);
        let most = u64::from(self.settings.visit.min(self.settings.window));
        let is_busy = new >= most || !token.requests.is_empty();
        let is_paced = rep == self.me && self.scale() > 1 && !is_busy && self.visits_to_verify == 0;
        let least = (rotation * LARGE_REST).min(spare - spare / REST_PART).min(timing.hold);
        self.held_until = if is_paced { self.now + least } else { self.now };
        if self.is_stalled() {
            // Otherwise the token would spin between the rounds of retransmissions.
            self.held_until = self.held_until.max(self.now + REST_MAX / 2);
        }
        let rest = (spare / REST_PART).min(REST_MAX).min(timing.hold);
        let may_rest = complete && new < share && !self.is_token_requested && !rest.is_zero();
        if rep == self.me && self.idle_visits > self.settings.idle_visits {
            self.timers.hold = Some(self.now + timing.hold);
            let ack = Frame::TokenAck(token.ring, token.token_seq);
            self.held = Some(token);
            self.send(&[from], &ack);
        } else if rep == self.me && may_rest {
            self.timers.hold = Some(self.now + rest);
            self.held = Some(token);
        } else {
            self.held = Some(token);
            self.release_token();
        }
    }

    /// Processes one token visit.
    pub(crate) fn use_token(&mut self, mut token: Token) {
        let answered = self.retransmit_requested(&mut token);
        self.request_missing(&mut token);
        let mut batch = self.number_messages(&mut token, answered);
        let Some(ring) = self.active() else { return };
        let sent = answered + u32::try_from(batch.len()).unwrap_or(u32::MAX);
        token.sent = token.sent.saturating_sub(ring.sent).saturating_add(sent);
        ring.sent = sent;
        self.write_aru(&mut token);
        self.write_pending(&mut token);
        token.token_seq += 1;

        let others: Arc<[NodeId]> = self.others().into();
        let late = if batch.len() <= BEFORE_TOKEN_MIN { 0 } else { batch.len() / 2 };
        let after = batch.split_off(batch.len() - late);
        // Sealing a large batch takes time, so deliver it locally first.
        if late > 0 && self.phase == Phase::Operational {
            self.deliver_ready();
        }
        let frames = |batch: Vec<Data>| batch.into_iter().map(Frame::Data);
        frames(batch).for_each(|frame| self.effects.push_frame(others.clone(), frame));
        self.pass_token(&token);
        frames(after).for_each(|frame| self.effects.push_frame(others.clone(), frame));

        if self.phase == Phase::Recovery {
            let done = self.forming.as_ref().is_some_and(|f| f.ring.safe >= token.install_seq);
            if token.pending.is_empty() && done {
                return self.install();
            }
        } else {
            self.deliver_ready();
        }
        self.watch_aru(&token);
    }

    fn pass_token(&mut self, token: &Token) {
        let me = self.me;
        self.passed_at = Some(self.now);
        self.is_token_requested = false;
        let Some(ring) = self.active() else { return };
        ring.token_seq = token.token_seq;
        ring.passed_seq = token.seq;
        let to = ring.next_after(me);
        self.send_reliably(to, token.ring, token.token_seq, Frame::Token(token.clone()));
    }

    fn retransmit_requested(&mut self, token: &mut Token) -> u32 {
        let me = self.me;
        let is_stalled = self.is_stalled();
        let is_due = !is_stalled || self.begin_retry();

        let mut answers: Vec<(NodeId, Data)> = Vec::new();
        let Some(ring) = self.active() else { return 0 };
        token.requests.retain(|(seq, who)| match ring.get(*seq) {
            _ if *who == me || !ring.contains(*who) => false,
            Some(data) if is_due => {
                answers.push((*who, data.clone()));
                // Our path may be the cause of a stall, so the other members answer too.
                is_stalled
            }
            _ => true,
        });

        let count = u32::try_from(answers.len()).unwrap_or(u32::MAX);
        self.resent_messages += u64::from(count);
        for (to, data) in answers {
            if is_stalled {
                self.repeat_in_pieces(to, &data.wrapped());
            }
            // The link in use may be the cause of a stall.
            self.send_bytes(&[to], &[&data.head(), &data.body], is_stalled);
        }
        count
    }

    fn request_missing(&mut self, token: &mut Token) {
        let me = self.me;
        let Some(ring) = self.active() else { return };
        let until = ring.passed_seq.min(token.seq);
        for seq in ring.aru + 1..=until {
            if token.requests.len() >= REQUESTS_MAX {
                return;
            }
            if ring.get(seq).is_none() {
                token.requests.push((seq, me));
            }
        }
    }

    /// Numbers as many waiting messages as flow control allows.
    fn number_messages(&mut self, token: &mut Token, answered: u32) -> Vec<Data> {
        let (window, visit) = (self.settings.window, self.settings.visit);
        let outstanding = token.seq.saturating_sub(token.aru);
        if self.visits_to_verify > 0 || outstanding > u64::from(window) * OUTSTANDING_WINDOWS {
            return Vec::new();
        }
        let Some(ring) = self.active() else { return Vec::new() };
        let by_others = token.sent.saturating_sub(ring.sent).saturating_add(answered);
        let members = ring.members.len();
        let allowance = window.saturating_sub(by_others).max(self.share(members)).min(visit);
        let (mut batch, room) = (Vec::new(), self.body_max());
        for _ in 0..allowance {
            let Some(data) = self.next_message(token.ring, token.seq + 1, room) else { break };
            token.seq += 1;
            if let Some(ring) = self.active() {
                ring.insert(data.clone());
            }
            batch.push(data);
        }
        batch
    }

    /// Each member's guaranteed share of the window. Without it, two busy senders would starve the rest.
    fn share(&self, members: usize) -> u32 {
        let members = u32::try_from(members).unwrap_or(u32::MAX);
        (self.settings.window / members.max(1)).max(1)
    }

    fn next_message(&mut self, ring: RingId, seq: u64, room: usize) -> Option<Data> {
        let origin = self.me;
        if self.phase == Phase::Recovery {
            let forming = self.forming.as_mut()?;
            let old = forming.queue.pop_first()?;
            let body = self.ring.get(old)?.wrapped().into();
            return Some(Data { ring, seq, origin, safe: false, recovered: true, body });
        }
        let (body, safe) = self.outbox.next_body(room)?;
        Some(Data { ring, seq, origin, safe, recovered: false, body })
    }

    /// `aru` is lowered by any member that received less, and raised again only by the one that
    /// lowered it.
    fn write_aru(&mut self, token: &mut Token) {
        let me = self.me;
        let Some(ring) = self.active() else { return };
        let ours = ring.aru.min(token.seq);
        if ours < token.aru || token.aru_setter == me || token.aru_setter == NO_NODE {
            token.aru = ours;
            token.aru_setter = if ours == token.seq { NO_NODE } else { me };
        }
        // A value seen on two consecutive visits was not lowered by any member in between.
        if let Some(before) = ring.passed_aru {
            ring.safe = ring.safe.max(before.min(token.aru));
        }
        ring.passed_aru = Some(token.aru);
        // The next member has received that much, or nearly so, and can compare.
        let until = ring.aru.min(token.aru);
        token.digest = ring.digest_at(until).map_or((0, 0), |digest| (until, digest));
    }

    fn write_pending(&mut self, token: &mut Token) {
        let me = self.me;
        let queue_empty = self.forming.as_ref().is_none_or(|f| f.queue.is_empty());
        if self.phase == Phase::Recovery && queue_empty && token.pending.contains(&me) {
            token.pending.retain(|n| *n != me);
            if token.pending.is_empty() {
                token.install_seq = token.seq;
            }
        }
    }

    /// Handles a member that has different messages under the same sequence numbers.
    pub(crate) fn diverged(&mut self, with: NodeId, seq: u64) {
        self.effects.push_back(Effect::Diverged { with, seq });
        self.ring.disown(self.me);
        self.start_gather(Reason::Diverged(with));
    }

    pub(crate) fn on_data(&mut self, from: NodeId, data: Data) {
        match self.phase {
            Phase::Operational | Phase::Gather if data.ring == self.ring.id => {
                let seq = data.seq;
                match self.ring.insert(data) {
                    Inserted::New if self.phase == Phase::Operational => self.deliver_ready(),
                    Inserted::New | Inserted::Ignored => {}
                    Inserted::Conflict => self.diverged(from, seq),
                }
            }
            Phase::Commit | Phase::Recovery => self.on_recovery_data(from, data),
            _ => {}
        }
    }

    fn on_recovery_data(&mut self, from: NodeId, data: Data) {
        let Some(forming) = self.forming.as_mut().filter(|f| f.ring.id == data.ring) else {
            return;
        };
        if data.recovered
            && self.phase == Phase::Recovery
            && let Ok(old) = Data::unwrapped(&data.body)
            && old.ring == self.ring.id
        {
            forming.queue.remove(&old.seq);
            let seq = old.seq;
            if self.ring.insert(old) == Inserted::Conflict {
                return self.diverged(from, seq);
            }
        }
        let seq = data.seq;
        if forming.ring.insert(data) == Inserted::Conflict {
            self.diverged(from, seq);
        }
    }

    /// Delivers the next messages in order, as far as their guarantee allows.
    pub(crate) fn deliver_ready(&mut self) {
        let mut out: Vec<Delivered> = Vec::new();
        let ring = &mut self.ring;
        while let Some(data) = ring.get(ring.delivered + 1) {
            if data.safe && data.seq > ring.safe {
                break;
            }
            if !data.recovered {
                self.assembler.take(data.origin, &data.body, &mut out);
            }
            ring.delivered += 1;
        }
        ring.release();
        self.effects.extend(out.into_iter().map(Effect::Deliver));
    }

    /// In a single-node ring, every message is ordered and safe immediately.
    pub(crate) fn pump_single_node(&mut self) {
        let room = self.body_max();
        while let Some((body, safe)) = self.outbox.next_body(room) {
            let seq = self.ring.high + 1;
            let (ring, origin) = (self.ring.id, self.me);
            self.ring.insert(Data { ring, seq, origin, safe, recovered: false, body });
            self.ring.safe = seq;
            self.deliver_ready();
        }
    }

    /// Called when there are new messages to send.
    pub(crate) fn work_arrived(&mut self) {
        if self.phase != Phase::Operational {
            return;
        }
        if self.ring.members.len() == 1 {
            self.pump_single_node();
        } else if self.held.is_some() {
            self.idle_visits = 0;
            if self.outbox.len_bytes() < self.body_max() {
                // Defer to an immediate timeout, so that the driver's other submissions join the batch.
                self.timers.hold = Some(self.now);
            } else {
                self.release_token();
            }
        } else if self.timers.wake.is_none() {
            self.timers.wake = Some(self.now + WAKE_AGAIN * self.scale());
            self.request_token();
        }
    }

    pub(crate) fn request_token(&mut self) {
        let RingId { rep, .. } = self.ring.id;
        if rep != self.me {
            self.send(&[rep], &Frame::Wake(self.ring.id));
        }
    }

    pub(crate) fn on_wake(&mut self, ring: RingId) {
        if self.phase == Phase::Operational && ring == self.ring.id {
            self.idle_visits = 0;
            // The token may be in flight to us, having left the sender before it had work.
            self.is_token_requested = true;
            self.release_token();
        }
    }

    pub(crate) fn release_token(&mut self) {
        let is_due = self.held_until <= self.now;
        self.timers.hold = (self.held.is_some() && !is_due).then_some(self.held_until);
        if let Some(token) = self.held.take_if(|_| is_due) {
            self.use_token(token);
        }
    }

    pub(crate) fn due_token(&mut self) {
        let now = self.now;
        if self.timers.hold.is_some_and(|at| at <= now) {
            self.release_token();
        }
        if self.timers.wake.is_some_and(|at| at <= now) {
            self.timers.wake = None;
            if self.phase == Phase::Operational && !self.outbox.is_empty() {
                self.timers.wake = Some(now + WAKE_AGAIN * self.scale());
                self.request_token();
            }
        }
        self.retransmit();
        if self.timers.token_loss.is_some_and(|at| at <= now) {
            self.timers.token_loss = None;
            match self.phase {
                Phase::Operational if self.visits_to_verify > 0 => {
                    self.start_gather(Reason::Paused)
                }
                Phase::Operational => self.start_gather(Reason::TokenLoss),
                Phase::Commit | Phase::Recovery => self.due_commit_loss(),
                _ => {}
            }
        }
    }

    fn retransmit(&mut self) {
        let Some(mut sent) = self.unconfirmed.take() else { return };
        if sent.at <= self.now {
            // The preferred link may be at fault, so later attempts use all links.
            self.send_bytes(&[sent.to], &[&sent.bytes], sent.tries > 0);
            if sent.tries >= TOKEN_TRIES {
                self.repeat_in_pieces(sent.to, &sent.bytes);
            }
            sent.tries += 1;
            self.resent_tokens += 1;
            sent.at = self.now + sent.interval * 2u32.pow(sent.tries.min(RETRANSMIT_DOUBLINGS));
        }
        self.unconfirmed = Some(sent);
    }
}
