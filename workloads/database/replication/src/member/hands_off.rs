//! Leaves the server to the operator, who may stop and start it by hand. The cluster is in maintenance meanwhile.

use std::time::Duration;

use common_text::command;

use super::{Member, Next, View};
use crate::Server;

impl Member {
    pub fn set_hands_off(&mut self, now: Duration, is_hands_off: bool) {
        let has_ended = self.is_hands_off && !is_hands_off;
        self.is_hands_off = is_hands_off;
        if !has_ended {
            return;
        }

        // The time in which the operator kept the server down is no failure to recover.
        self.reset_backoff();
        if let Some(term) = self.office.term_mut() {
            term.forget_crashes();
            term.restart_inquiry(now);
        }
    }

    /// A role change that is under way is completed first.
    pub(super) fn keeps_hands_off(&self) -> bool {
        let is_promoting = self.office.is_promoting() && self.office.failure().is_none();
        self.is_hands_off && !self.office.is_demoting() && !is_promoting
    }

    pub(super) fn stand_by(&mut self, view: View<'_>) -> Next {
        self.runs.cancel_restart();

        match view.local.server {
            // The record must stay true, and commits must not wait for a standby that was stopped.
            Server::Primary { .. }
                if self.office.is_leading() && self.office.failure().is_none() =>
            {
                self.be_primary(view)
            }
            Server::Standby { is_streaming: true, .. } => Next::Steady,
            _ => Next::Stuck(format!(
                "it is left alone until {}",
                command!("systole database resume {}", self.policy.id)
            )),
        }
    }
}
