//! Under `degrade`, a standby leaves the quorum before an operator's restart or rebuild stops its server.
//!
//! The primary would otherwise take the stop for a brief fault, and hold its commits for a grace period.

use std::time::Duration;

use super::{Action, Member, Next, View};
use crate::{Durability, Role, Server};

/// The primary needs one write of the record and one reload. One that takes longer is ailing.
const RELEASE_TIME: Duration = Duration::from_secs(3);

impl Member {
    /// See [`Report::is_leaving`](crate::Report::is_leaving).
    pub(super) fn is_leaving(&self) -> bool {
        let will_stop =
            (self.runs.wants_restart() || self.standby.is_condemned()) && !self.is_hands_off;
        will_stop
            && self.office.wanted() == Role::Standby
            && self.policy.durability == Durability::Degrade
    }

    /// Stops a standby's server, once commits no longer need it.
    pub(super) fn stop_standby(&self, view: View<'_>) -> Next {
        let may_wait = self.is_leaving() && self.leaving.elapsed < RELEASE_TIME;
        if may_wait && self.is_needed_for_commits(view) {
            return Next::Wait("it waits for the primary to continue without it".to_owned());
        }
        Next::Do(Action::Stop)
    }

    fn is_needed_for_commits(&self, view: View<'_>) -> bool {
        let Some((record, primary)) = view.primary() else { return false };
        let is_streaming = matches!(view.local.server, Server::Standby { is_streaming: true, .. });

        let awaited = record.quorum.copies.max(primary.enforced_copies.unwrap_or(0));
        let others = record.quorum.voters.iter().filter(|voter| **voter != self.name).count();
        is_streaming && others < awaited as usize
    }
}
