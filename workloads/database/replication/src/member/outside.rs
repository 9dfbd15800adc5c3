//! A database that follows a primary outside the cluster.
//!
//! It has no record, so no member has a score, and each streams from that primary. When the operator ends this,
//! the data of one member is adopted like that of any other server. A database that has had a primary becomes such a
//! follower when its record is deleted, if the operator has allowed its members to forget their copies.

use std::time::Duration;

use super::standby::STALL_TIME;
use super::{Action, Member, Next, View};
use crate::{
    Data, Job, Lineage, Local, OUTSIDE, Rejoin, Repair, Replay, Reports, Role, Server, State,
};

/// How long a member tries to connect to another one, and then to the outside primary again. It covers a connection
/// timeout and a retry.
const ATTEMPT_TIME: Duration = Duration::from_secs(3);

/// How long it waits for that primary's history. A server may need a stream before it can tell its own position.
const COMPARISON_TIME: Duration = Duration::from_secs(10);

/// The state of a member that follows. Those that have lost the outside primary exchange their log, so that any of
/// them can be promoted.
#[derive(Clone, Debug, Default)]
pub(super) struct Following {
    /// When the stream from another member was last set up, or seen to work.
    alive_at: Duration,
    /// No other member is tried before this time.
    next_attempt: Duration,
    /// The server was stopped for this repair, so it no longer shows the fork.
    needs: Option<Repair>,
    /// Since when it has waited for the outside primary's history.
    compares_since: Option<Duration>,
}

impl Member {
    /// Whether the stored record is one that the operator has given up.
    pub(super) fn has_resigned(&self, local: &Local) -> bool {
        let (Some(stored), Some(last)) = (&local.stored, self.policy.resigned_timeline) else {
            return false;
        };
        self.policy.follows_outside && stored.timeline <= last && !self.progress().is_kept
    }

    pub(super) fn follow_outside(&mut self, view: View<'_>, reports: &Reports) -> Next {
        let View { now, local, .. } = view;
        self.evidence.follows_outside();

        if self.standby.is_condemned() || matches!(local.data, Data::Missing | Data::Unusable) {
            if local.server != Server::Down {
                return Next::Do(Action::Stop);
            }
            if !self.retries.jobs.is_due(now) {
                return Next::Wait(format!(
                    "it cannot copy {OUTSIDE}: {}",
                    self.retries.jobs.reason()
                ));
            }
            return Next::Do(Action::Begin(Job::Repair(Repair::Copy, OUTSIDE.to_owned())));
        }

        let rebuild = self.rebuild_command();
        if local.files().is_none_or(|files| files.is_tainted) {
            return Next::Stuck(format!("its data is no replica of {OUTSIDE}: run {rebuild}"));
        }

        if let Some(next) = self.rewind_to_outside(view) {
            return next;
        }

        let upstream = self.choose_source(view, reports);
        let awaits_history = self.awaits_history(view);
        match local.server {
            Server::Down if !self.retries.starts.is_due(now) => {
                Next::Wait(format!("the server does not start: {}", self.retries.starts.reason()))
            }
            Server::Down => Next::Do(Action::Start(Role::Standby)),
            _ if self.runs.wants_restart() => Next::Do(Action::Stop),
            _ if awaits_history => {
                Next::Wait(format!("it compares its history with that of {OUTSIDE}"))
            }
            _ if local.upstream.as_ref() != Some(&upstream) => {
                Next::Do(Action::Follow(Some(upstream)))
            }
            _ if upstream != OUTSIDE => Next::Wait(format!(
                "it is not streaming from {OUTSIDE}, and fetches the latest WAL from {upstream}"
            )),
            _ if local.symptoms.is_paused => Next::Stuck(
                "its replay is paused: run 'select pg_wal_replay_resume()' there".to_owned(),
            ),
            Server::Standby { is_streaming, .. }
                if is_streaming || local.symptoms.replay == Replay::Delayed =>
            {
                self.standby.recovered();
                self.reset_backoff();
                Next::Steady
            }
            // Two sites can begin the same timeline at the same position, and no comparison tells those apart.
            _ if self.policy.resigned_timeline.is_some() => Next::Wait(format!(
                "it is not streaming from {OUTSIDE}: see its server log. If its login fails, correct follow or the \
                 secret follow_password. If WAL that it needs is gone, or both sites began the same timeline while \
                 they were apart, run {rebuild}"
            )),
            _ => Next::Wait(format!(
                "it is not streaming from {OUTSIDE}: see its server log. If its login fails, correct follow or the \
                 secret follow_password. If WAL that it needs is gone, run {rebuild}"
            )),
        }
    }

    /// A stream of a timeline with the same number would overwrite log that has to be saved.
    fn awaits_history(&mut self, View { now, local, .. }: View<'_>) -> bool {
        let is_repaired = local.files().is_some_and(|files| files.unfinished.is_some());
        if local.symptoms.lineage != Lineage::Unknown
            || is_repaired
            || local.upstream.as_deref() == Some(OUTSIDE)
        {
            self.following.compares_since = None;
            return false;
        }
        now < *self.following.compares_since.get_or_insert(now) + COMPARISON_TIME
    }

    /// The next step of a repair, if the outside primary's timeline forks before the end of this member's log.
    fn rewind_to_outside(&mut self, view: View<'_>) -> Option<Next> {
        let View { now, local, .. } = view;
        let position = local.server.log().map(|log| log.position).unwrap_or_default();
        self.standby.track_stall(view, position, 0);

        let has_forked = local.symptoms.has_forked && self.standby.has_stalled_for(now, STALL_TIME);
        let is_running = local.server.log().is_some();
        let repair = match local.symptoms.lineage {
            Lineage::Ambiguous { .. } if is_running => Repair::Copy,
            Lineage::Forked { .. } if is_running => Repair::Rewind,
            _ if has_forked => Repair::Rewind,
            _ => self.following.needs?,
        };

        let may_rewind = self.standby.may_retry_rewind()
            && self.policy.rejoin != Rejoin::Copy
            && !self.progress().is_kept
            && !local.is_replaced;
        let reason = self.reason_to_spare(local, true);
        if reason.is_some() || !may_rewind {
            self.following.needs = None;
            return Some(self.spare(view, reason.unwrap_or("cannot be rewound")));
        }

        // The server goes on serving readers between the attempts.
        if !self.retries.jobs.is_due(now) {
            return Some(Next::Wait(format!(
                "it has WAL that {OUTSIDE} lacks, and cannot be rewound: {}; this is retried, and {} makes a \
                 new copy",
                self.retries.jobs.reason(),
                self.rebuild_command()
            )));
        }
        if local.server != Server::Down {
            self.following.needs = Some(repair);
            return Some(Next::Do(Action::Stop));
        }
        self.following.needs = None;
        Some(Next::Do(Action::Begin(Job::Repair(repair, OUTSIDE.to_owned()))))
    }

    /// The outside primary, or a member that has lost it too and has received more.
    fn choose_source(&mut self, View { now, local, .. }: View<'_>, reports: &Reports) -> String {
        let Server::Standby { log, is_streaming, .. } = &local.server else {
            return OUTSIDE.to_owned();
        };
        let Some(own) = reports.get(&self.name) else { return OUTSIDE.to_owned() };

        let ahead = reports.iter().filter(|(_, other)| {
            other.state == State::Detached
                && other.system == own.system
                && other.position > Some(log.position)
                && other.continues(log.position)
        });
        let best = ahead.max_by_key(|(_, other)| other.position).map(|(node, _)| node);
        let follows_member = local.upstream.as_deref().is_some_and(|node| node != OUTSIDE);
        let Some(best) = best else { return OUTSIDE.to_owned() };

        // A delayed standby is behind by intent.
        let may_begin = !is_streaming
            && local.upstream.is_some()
            && now >= self.following.next_attempt
            && self.policy.members.delay(&self.name).is_none();
        if (follows_member && *is_streaming) || (!follows_member && may_begin) {
            self.following.alive_at = now;
            self.following.next_attempt = now + 2 * ATTEMPT_TIME;
            return best.clone();
        }
        if follows_member && now < self.following.alive_at + ATTEMPT_TIME {
            return best.clone();
        }
        OUTSIDE.to_owned()
    }
}
