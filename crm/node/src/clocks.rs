//! Compares the members' wall clocks, and derives the two clocks that the cluster uses in their place.
//!
//! - The *agreed clock* is the host's, unless a majority of the members agree on another time. It dates failures and
//!   changes, and rules are evaluated by it.
//! - The *log clock* dates the incident log. All members take it from the one that has run longest. It follows the
//!   wall clocks only while nothing is happening, so that no downtime includes a step or another node's error.
//!
//! In a *round*, one member broadcasts [`Message::Ask`], and each reads its clocks when that is delivered. The asker
//! confirms the round if it has all readings within [`ROUND_MAX`], which therefore bounds their error. All members
//! then draw the same conclusions.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use membership_base::{Instant, NodeId};
use serde::{Deserialize, Serialize};

/// Clocks that differ by less agree. This exceeds the error of a round, and the drift between two NTP updates.
const AGREEMENT_MS: u64 = 3000;
/// A round that takes longer is discarded.
const ROUND_MAX: Duration = Duration::from_secs(1);
/// The pause before a discarded round is repeated. The ring is busy, or a member is stalled.
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// Clocks without NTP drift apart by less than 0.1 s in this time. A step or a new membership begins a round at once.
const ROUND_EVERY: Duration = Duration::from_secs(300);
/// The log clock takes no step for this long after a failure or a new membership. Most recoveries end sooner.
const CALM_AFTER: Duration = Duration::from_secs(600);
/// The driver reports no smaller change of the wall clock.
const RESOLUTION_MS: u64 = 100;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Message {
    /// Begins a round, and ends any other.
    Ask {
        number: u64,
    },
    Reading {
        asker: NodeId,
        number: u64,
        reading: Reading,
    },
    /// From the asker: the readings were taken within this time of each other.
    Confirm {
        number: u64,
        error_ms: u64,
    },
}

/// A member's clocks at the beginning of a round. Times are milliseconds since the epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reading {
    host_ms: i64,
    log_ms: i64,
    /// For how long the daemon has run.
    running_ms: u64,
    /// For how long the host's clock has neither taken a step nor been outvoted.
    trusted_ms: u64,
    /// Whether the log clock may take a step.
    is_calm: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    Broadcast(Message),
    /// The clocks or the offset may have changed. The log clock has moved by this much.
    Adjusted {
        log_step_ms: i64,
    },
}

struct Round {
    asker: NodeId,
    number: u64,
    /// When this node read its clocks.
    read_at: Instant,
    readings: BTreeMap<NodeId, Reading>,
}

/// Each clock is kept as its *origin*: the time that it shows when the monotonic clock is zero.
pub(crate) struct Clocks {
    local: NodeId,
    /// The members that take part in rounds. Empty if this node is alone.
    members: Vec<NodeId>,
    host_origin: i64,
    agreed_origin: i64,
    log_origin: i64,
    /// By how much the host's clock is ahead of the others', if it does not agree with them.
    offset_ms: Option<i64>,
    /// When the first view arrived, just after the daemon's start.
    started_at: Option<Instant>,
    trusted_since: Instant,
    calm_at: Instant,
    /// Whether no round has succeeded since this node first met others.
    is_joining: bool,
    has_met_others: bool,
    round: Option<Round>,
    /// The number of this node's latest round, and when it began.
    asked: (u64, Instant),
    next_round_at: Instant,
    effects: VecDeque<Effect>,
}

fn signed(ms: u64) -> i64 {
    i64::try_from(ms).unwrap_or(i64::MAX)
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

fn time_on(origin: i64, now: Instant) -> i64 {
    origin.saturating_add(signed(now.as_millis()))
}

impl Clocks {
    pub(crate) fn new(local: NodeId, host_origin_ms: u64) -> Clocks {
        let origin = signed(host_origin_ms);
        Clocks {
            local,
            members: Vec::new(),
            host_origin: origin,
            agreed_origin: origin,
            log_origin: origin,
            offset_ms: None,
            started_at: None,
            trusted_since: Instant(0),
            calm_at: Instant(0),
            is_joining: false,
            has_met_others: false,
            round: None,
            asked: (0, Instant(0)),
            next_round_at: Instant(0) + ROUND_EVERY,
            effects: VecDeque::new(),
        }
    }

    pub(crate) fn agreed_origin_ms(&self) -> u64 {
        u64::try_from(self.agreed_origin).unwrap_or(0)
    }

    pub(crate) fn log_ms(&self, now: Instant) -> u64 {
        u64::try_from(time_on(self.log_origin, now)).unwrap_or(0)
    }

    pub(crate) fn offset_ms(&self) -> Option<i64> {
        self.offset_ms
    }

    /// Whether the log clock is about to be set from that of the other members. This lasts [`ROUND_MAX`] at most.
    pub(crate) fn is_joining(&self) -> bool {
        self.is_joining
    }

    /// Call when something has happened whose duration may be reported.
    pub(crate) fn note_trouble(&mut self, now: Instant) {
        self.calm_at = now + CALM_AFTER;
    }

    pub(crate) fn host_clock_changed(&mut self, now: Instant, origin_ms: u64) {
        let origin = signed(origin_ms);
        if origin == self.host_origin {
            return;
        }
        if origin.abs_diff(self.host_origin) >= AGREEMENT_MS {
            self.trusted_since = now;
        }
        if self.agreed_origin == self.host_origin {
            self.agreed_origin = origin;
        }
        self.host_origin = origin;

        // This node's reading is outdated.
        self.round = None;
        self.effects.push_back(Effect::Adjusted { log_step_ms: 0 });
        self.ask(now);
    }

    pub(crate) fn view_changed(&mut self, now: Instant, members: &[NodeId]) {
        if self.started_at.is_none() {
            self.started_at = Some(now);
            self.trusted_since = now;
        }

        self.round = None;
        self.members = if members.len() > 1 { members.to_vec() } else { Vec::new() };
        if !self.members.is_empty() && !std::mem::replace(&mut self.has_met_others, true) {
            self.is_joining = true;
        }

        if self.members.first().is_none_or(|first| *first == self.local) {
            self.ask(now);
        } else {
            self.next_round_at = now + ROUND_MAX;
        }
    }

    fn reading(&self, now: Instant) -> Reading {
        Reading {
            host_ms: time_on(self.host_origin, now),
            log_ms: time_on(self.log_origin, now),
            running_ms: millis(now.since(self.started_at.unwrap_or(now))),
            trusted_ms: millis(now.since(self.trusted_since)),
            is_calm: self.calm_at <= now,
        }
    }

    fn ask(&mut self, now: Instant) {
        if self.members.is_empty() {
            let readings = [(self.local, self.reading(now))].into();
            return self.conclude(now, now, &readings, 0);
        }

        self.asked = (self.asked.0 + 1, now);
        self.next_round_at = now + if self.is_joining { ROUND_MAX } else { RETRY_AFTER };
        self.effects.push_back(Effect::Broadcast(Message::Ask { number: self.asked.0 }));
    }

    pub(crate) fn delivered(&mut self, now: Instant, sender: NodeId, message: Message) {
        match message {
            Message::Ask { number } => {
                let readings = BTreeMap::new();
                self.round = Some(Round { asker: sender, number, read_at: now, readings });
                let reading =
                    Message::Reading { asker: sender, number, reading: self.reading(now) };
                self.effects.push_back(Effect::Broadcast(reading));
            }
            Message::Reading { asker, number, reading } => {
                let is_current =
                    |round: &&mut Round| (round.asker, round.number) == (asker, number);
                let Some(round) = self.round.as_mut().filter(is_current) else { return };
                round.readings.insert(sender, reading);

                let is_complete = self.members.iter().all(|id| round.readings.contains_key(id));
                let taken = now.since(self.asked.1);
                if (asker, number) == (self.local, self.asked.0)
                    && is_complete
                    && taken <= ROUND_MAX
                {
                    let confirm = Message::Confirm { number, error_ms: millis(taken) };
                    self.effects.push_back(Effect::Broadcast(confirm));
                }
            }
            Message::Confirm { number, error_ms } => {
                let is_current =
                    |round: &mut Round| (round.asker, round.number) == (sender, number);
                if let Some(round) = self.round.take_if(is_current) {
                    self.conclude(now, round.read_at, &round.readings, error_ms);
                }
            }
        }
    }

    fn conclude(
        &mut self,
        now: Instant,
        read_at: Instant,
        readings: &BTreeMap<NodeId, Reading>,
        error_ms: u64,
    ) {
        let Some(own) = readings.get(&self.local) else { return };
        let origin_of = |time_ms: i64| time_ms.saturating_sub(signed(read_at.as_millis()));
        let (reference, supporters) = most_credible(readings).unwrap_or((own, 1));

        let offset_ms = own.host_ms.saturating_sub(reference.host_ms);
        self.offset_ms = (offset_ms.unsigned_abs() >= AGREEMENT_MS).then_some(offset_ms);
        self.agreed_origin = self.host_origin;
        if self.offset_ms.is_some() && 2 * supporters > readings.len() {
            self.agreed_origin = origin_of(reference.host_ms);
            self.trusted_since = now;
        }

        let senior = readings.values().max_by_key(|reading| reading.running_ms).unwrap_or(own);
        let is_calm = readings.values().all(|reading| reading.is_calm);
        let wanted = origin_of(if is_calm { reference.host_ms } else { senior.log_ms });
        // A clock that the round cannot tell from the wanted one is more exact than the round.
        let is_as_good = |origin: &i64| origin.abs_diff(wanted) <= error_ms + RESOLUTION_MS;
        let preferred = if is_calm {
            [self.host_origin, self.log_origin]
        } else {
            [self.log_origin, self.host_origin]
        };
        let log_origin = preferred.into_iter().find(is_as_good).unwrap_or(wanted);

        let log_step_ms = log_origin.saturating_sub(self.log_origin);
        self.log_origin = log_origin;
        self.is_joining = false;
        self.next_round_at = now + ROUND_EVERY;
        self.effects.push_back(Effect::Adjusted { log_step_ms });
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        if now < self.next_round_at {
            return;
        }
        if std::mem::take(&mut self.is_joining) {
            self.effects.push_back(Effect::Adjusted { log_step_ms: 0 });
        }

        // Only the first member repeats a round, unless the discarded one was another's own.
        let was_own = self.round.as_ref().is_some_and(|round| round.asker == self.local);
        if was_own || self.members.first().is_none_or(|first| *first == self.local) {
            self.ask(now);
        } else {
            self.next_round_at = now + ROUND_EVERY;
        }
    }

    pub(crate) fn poll_timeout(&self) -> Instant {
        self.next_round_at
    }

    pub(crate) fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }
}

/// The reading that most others agree with, and their number including itself. Among equals, that of the clock which
/// has been trusted longest: a wrong clock has usually just booted or been set.
fn most_credible(readings: &BTreeMap<NodeId, Reading>) -> Option<(&Reading, usize)> {
    let supporters = |one: &Reading| {
        let agrees = |other: &&Reading| other.host_ms.abs_diff(one.host_ms) < AGREEMENT_MS;
        readings.values().filter(agrees).count()
    };
    let counted = readings.values().map(|reading| (reading, supporters(reading)));
    counted.min_by_key(|(reading, count)| Reverse((*count, reading.trusted_ms)))
}

#[cfg(test)]
mod tests;
