//! Pauses connection poolers before a planned stop of the primary, so that their clients see no error.
//!
//! No member remembers who has paused them. Each one that begins to serve resumes them, and so does each one that
//! sees no primary for some time. So they are resumed whatever fails.

use std::time::Duration;

use super::{Action, Member, Next, View};
use crate::stopwatch::Stopwatch;
use crate::{Role, Server};

/// How long open transactions may take to end. The stop then aborts them.
pub const DRAIN_TIME: Duration = Duration::from_secs(3);
/// How long clients wait for a new primary.
const HOLD_TIME: Duration = Duration::from_secs(30);

#[derive(Clone, Default)]
pub(super) struct Poolers {
    /// When the wait for the requested pause ends.
    pause_until: Option<Duration>,
    was_serving: bool,
    leaderless: Stopwatch,
    is_resume_due: bool,
}

impl Member {
    /// Reports that the poolers of [`Action::PausePoolers`] have no open transaction, or cannot be paused.
    pub fn poolers_paused(&mut self, now: Duration) {
        if let Some(until) = &mut self.poolers.pause_until {
            *until = now;
        }
    }

    /// Stops the primary's server, after pausing the poolers.
    pub(super) fn stop_serving(&mut self, View { now, local, .. }: View<'_>) -> Next {
        // The transactions of a primary that cannot commit would never end.
        if !self.policy.has_poolers || self.is_blocked() || self.is_stalled(local) {
            return Next::Do(Action::Stop);
        }

        match self.poolers.pause_until {
            None => {
                self.poolers.pause_until = Some(now + DRAIN_TIME);
                Next::Do(Action::PausePoolers)
            }
            Some(until) if now < until => Next::Wait("the poolers are being paused".to_owned()),
            Some(_) => Next::Do(Action::Stop),
        }
    }

    pub(super) fn track_poolers(&mut self, view: View<'_>) {
        let poolers = &mut self.poolers;
        let answers = matches!(view.local.server, Server::Primary { .. });
        let is_called_off = self.office.wanted() == Role::Primary && !self.runs.wants_restart();
        if is_called_off || matches!(view.local.server, Server::Down | Server::Stopping(_)) {
            poolers.pause_until = None;
        }

        let is_leading = self.office.is_leading();
        let is_serving = is_leading && answers && poolers.pause_until.is_none();
        poolers.is_resume_due |= is_serving && !poolers.was_serving;
        poolers.was_serving = is_serving;

        // This is repeated, because a primary that this member has not seen may have paused them again.
        poolers.leaderless.observe(view.now, !answers && view.primary().is_none());
        if poolers.leaderless.elapsed >= HOLD_TIME {
            *poolers = Poolers { is_resume_due: true, ..Poolers::default() };
        }
    }

    /// The action for a step that has no other.
    pub(super) fn take_resume(&mut self) -> Option<Action> {
        let is_due = std::mem::take(&mut self.poolers.is_resume_due);
        if !is_due || !self.policy.has_poolers || self.poolers.pause_until.is_some() {
            return None;
        }
        Some(Action::ResumePoolers { awaits_address: self.poolers.was_serving })
    }
}
