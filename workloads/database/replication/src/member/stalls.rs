//! Notices a server that runs but makes no progress, and escalates. One that is only slow is left alone.

use std::time::Duration;

use super::{Action, Member, Next, Shared, View};
use crate::liveness::Silence;
use crate::stopwatch::Stopwatch;
use crate::{Local, Log, Members, Position, Replay, Report, Role, Server, election};

/// How long a symptom lasts before it counts.
const STALL_TIME: Duration = Duration::from_secs(4);
/// A standby lags if it has not replayed what it had received this long ago.
const LAG_TIME: Duration = Duration::from_secs(3);
/// The time before and between attempts to release replay.
const RELEASE_TIME: Duration = Duration::from_millis(200);

/// The symptoms of one run of the server.
#[derive(Clone, Default)]
pub(super) struct Stalls {
    position: Position,
    received: u64,
    /// An offset that replay has yet to reach, and when it had been received.
    backlog: Option<(u64, Duration)>,
    is_lagging: bool,
    replay: Stopwatch,
    receiver: Stopwatch,
    log_writes: Stopwatch,
    rejection: Stopwatch,
    missing_data: Stopwatch,
    /// Standbys without symptoms could elect a primary.
    successor: Stopwatch,
    /// Others wait for this standby's replay.
    awaited: Stopwatch,
}

impl Stalls {
    /// Whether replay is more than [`LAG_TIME`] behind.
    pub(super) fn is_lagging(&self) -> bool {
        self.is_lagging
    }

    fn track_backlog(&mut self, now: Duration, log: &Log, is_settled: bool) {
        if let Some((goal, since)) = self.backlog {
            let is_late = now >= since + LAG_TIME;
            if log.position.offset < goal && !is_settled {
                self.is_lagging |= is_late;
                return;
            }
            // The flag stays until a goal is reached in time, so that the score does not change with each one.
            self.is_lagging = is_late;
        }

        // An incomplete record cannot be replayed.
        let received = Position { offset: log.received, ..log.position };
        if received > log.position && received.is_record_end() && !is_settled {
            self.backlog = Some((received.offset, now));
        } else {
            self.backlog = None;
            self.is_lagging = false;
        }
    }
}

impl Member {
    pub(super) fn track_stalls(&mut self, view: View<'_>) {
        let View { now, local, .. } = view;
        let symptoms = &local.symptoms;
        let stalls = &mut self.stalls;
        if matches!(local.server, Server::Down | Server::Stopping(_)) {
            *stalls = Stalls::default();
            return;
        }
        stalls.rejection.observe(now, symptoms.rejection.is_some());
        stalls.successor.observe(now, has_sound_successor(view, &self.policy.members, &self.name));
        stalls.missing_data.observe(now, local.files().is_none());

        let Some(log) = local.server.log() else { return };
        // A restart does not repair storage, which the driver watches.
        let has_storage = symptoms.storage_stall.is_none();
        let stands_still = has_storage && log.position == stalls.position;

        let mut is_replay_stuck = false;
        let mut is_receiver_stuck = false;
        if let Server::Standby { is_streaming, is_settled, .. } = local.server {
            stalls.track_backlog(now, log, is_settled);
            is_replay_stuck = match symptoms.replay {
                Replay::Suspended => true,
                // Without an upstream, a server polls for more log.
                Replay::Inactive => stalls.backlog.is_some() || local.upstream.is_none(),
                Replay::Active | Replay::Held | Replay::Delayed => false,
            };

            let is_missed = view.primary().is_some_and(|(record, primary)| {
                let is_direct = local.upstream.as_ref() == Some(&record.primary);
                is_direct && !primary.lag.contains_key(&self.name)
            });
            is_receiver_stuck = is_streaming && is_missed && log.received == stalls.received;
        }

        stalls.replay.observe(now, stands_still && is_replay_stuck);
        stalls.receiver.observe(now, has_storage && is_receiver_stuck);
        stalls.log_writes.observe(now, stands_still && symptoms.awaits_log);
        let members = &self.policy.members;
        let may_be_needed = members.may_lead(&self.name) || members.may_vote(&self.name);
        stalls.awaited.observe(now, may_be_needed && is_awaited(view));
        stalls.position = log.position;
        stalls.received = log.received;
    }

    /// See [`Report::is_impaired`].
    pub(super) fn is_impaired(&self, local: &Local) -> bool {
        self.is_stalled(local) || local.symptoms.rejection.is_some()
    }

    pub(super) fn is_stalled(&self, local: &Local) -> bool {
        local.symptoms.storage_stall.is_some()
            || self.stalls.replay.elapsed >= STALL_TIME
            || self.stalls.receiver.elapsed >= STALL_TIME
    }

    /// Whether this primary has a symptom that may soon end its term.
    pub(super) fn is_suspect(&self, local: &Local) -> bool {
        let has_begun_to_reject =
            local.symptoms.rejection.is_some() && self.stalls.rejection.elapsed < STALL_TIME;
        local.symptoms.storage_stall.is_some() || has_begun_to_reject
    }

    /// The part of the server that has made no progress for `time`.
    fn stalled_part(&self, time: Duration) -> Option<&'static str> {
        let parts = [
            (self.stalls.replay, "its WAL replay is stalled"),
            (self.stalls.receiver, "its WAL receiver is stalled"),
            (self.stalls.log_writes, "its WAL writes are stalled"),
        ];
        parts.into_iter().find(|(watch, _)| watch.elapsed >= time).map(|(_, text)| text)
    }

    /// The cause behind whatever else the member waits for.
    pub(super) fn stall_problem(&self, local: &Local) -> Option<String> {
        if let Some(stall) = &local.symptoms.storage_stall {
            return Some(stall.clone());
        }
        if self.office.wanted() == Role::Standby && self.stalls.rejection.elapsed > Duration::ZERO {
            return Some(format!(
                "its server cannot be used: if its data is the cause, run {}",
                self.rebuild_command()
            ));
        }

        let part = self.stalled_part(STALL_TIME)?;
        Some(format!("{part}, and the server is restarted if that lasts"))
    }

    /// The reaction to a stall, which takes precedence over the work of the role.
    pub(super) fn escalate(&mut self, view: View<'_>) -> Option<Next> {
        let is_running = !matches!(view.local.server, Server::Down | Server::Stopping(_));
        if is_running && view.local.symptoms.silence.is_some_and(Silence::is_hung) {
            return Some(Next::Do(Action::Kill));
        }
        if self.office.failure().is_some() {
            return None;
        }
        let is_leading = self.office.is_leading();

        // This usually hits all nodes at once, so there is no successor to resign for.
        let rejection = view.local.symptoms.rejection.as_ref();
        if is_running && rejection.is_some_and(|rejection| rejection.needs_restart) {
            self.runs.order_restart();
        }

        if let Some(part) = self.stalled_part(self.policy.response_timeout.max(STALL_TIME)) {
            return Some(match self.office.wanted() {
                Role::Primary if is_leading => Next::Do(Action::Kill),
                Role::Primary => Next::Fail(part.to_owned()),
                Role::Standby => Next::Do(Action::Stop),
            });
        }
        if is_leading {
            return None;
        }

        if is_running && view.local.symptoms.has_hung_restore_command {
            return Some(match self.office.wanted() {
                Role::Primary => Next::Fail("its restore_command does not end".to_owned()),
                Role::Standby => Next::Do(Action::Stop),
            });
        }

        let is_standby = matches!(view.local.server, Server::Standby { .. });
        if view.local.symptoms.has_low_limits && is_standby && self.office.wanted() == Role::Standby
        {
            return Some(Next::Do(Action::Stop));
        }

        // Restarts that do not help lead to a new copy, which is only of use if the primary is intact.
        let is_damaged =
            view.local.symptoms.rejection.as_ref().is_some_and(|rejection| rejection.is_damage);
        let has_source = view.primary().is_some_and(|(_, primary)| !primary.is_impaired);
        if is_damaged
            && has_source
            && self.stalls.rejection.elapsed >= STALL_TIME
            && self.standby.may_retry_start()
        {
            self.standby.start_refused();
            return Some(Next::Do(Action::Stop));
        }
        None
    }

    /// Whether a step without another action should release replay.
    pub(super) fn take_release(&mut self) -> bool {
        let is_due = self.stalls.awaited.elapsed >= RELEASE_TIME;
        if is_due {
            self.stalls.awaited = Stopwatch::default();
        }
        is_due
    }

    pub(super) fn track_resignation(&mut self, local: &Local) {
        let reason = self.reason_to_resign(local);
        if let Some(term) = self.office.term_mut() {
            term.set_resignation(reason);
        }
    }

    /// A primary that serves no new client still serves the connected ones, so it only resigns for a better one.
    fn reason_to_resign(&self, local: &Local) -> Option<String> {
        if self.is_hands_off {
            return None;
        }
        // When a fault of all servers is repaired, a standby may notice that first.
        if self.stalls.successor.elapsed < STALL_TIME {
            return None;
        }

        let reason = if self.stalls.missing_data.elapsed >= STALL_TIME {
            local
                .symptoms
                .read_error
                .clone()
                .unwrap_or_else(|| "its data files are gone".to_owned())
        } else if self.stalls.rejection.elapsed >= STALL_TIME {
            format!("it rejects all connections: {}", local.symptoms.rejection.as_ref()?.reason)
        } else {
            return None;
        };
        Some(reason)
    }
}

pub(super) fn has_sound_successor(view: View<'_>, members: &Members, own_name: &str) -> bool {
    let Some(Shared { record: Some(record), reports }) = view.shared else { return false };
    let is_sound = |node: &str, report: &Report| node != own_name && !report.is_impaired;
    let may_lead = reports.iter().any(|(node, one)| is_sound(node, one) && members.may_lead(node));
    may_lead && election::winner(record, reports, is_sound).is_ok()
}

/// Whether an election or commits wait for this standby. It only connects once it has replayed what it has.
fn is_awaited(view: View<'_>) -> bool {
    let local = view.local;
    let Server::Standby { log, is_streaming, is_settled } = &local.server else { return false };
    let is_held = matches!(local.symptoms.replay, Replay::Held | Replay::Suspended);
    if local.upstream.is_none() {
        return is_held || (!is_settled && local.symptoms.has_receiver);
    }

    let Some(Shared { record: Some(record), .. }) = view.shared else { return false };
    let is_needed = view.primary().is_some_and(|(_, primary)| {
        primary.lag.len() < record.quorum.copies as usize || log.position.timeline < record.timeline
    });
    is_held && (record.candidate.is_some() || (is_needed && !is_streaming))
}
