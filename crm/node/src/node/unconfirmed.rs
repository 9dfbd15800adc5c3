//! Rolls back a configuration change that was not confirmed in time. Runs on the DC.

use std::time::Duration;

use cib_store::{ErrorKind, Requester, StoreError, unconfirmed};
use crm_controller::Level;
use membership_base::Instant;

use super::{Node, Originator};
use crate::cib;

/// State of the change that awaits confirmation.
#[derive(Default)]
pub(super) struct Waiting {
    /// Rollback deadline in seconds since the epoch.
    until_s: Option<u64>,
    /// The end of the period by the monotonic clock, if this daemon has seen it begin.
    period_ends_at: Option<Instant>,
    /// The view and configuration version of the last rollback attempt.
    tried: Option<(u64, (u64, u64))>,
    /// The last logged rollback error.
    logged_error: String,
}

impl Node {
    /// Call when the configuration may have changed.
    pub(super) fn note_unconfirmed(&mut self) {
        let until = unconfirmed::deadline(self.store.doc());
        let until_s = until.map(|until| u64::try_from(until.seconds).unwrap_or(0));
        if until_s != self.unconfirmed.until_s {
            self.unconfirmed = Waiting { until_s, ..Waiting::default() };
        }
    }

    /// Call when a client's change of the configuration has been applied, before anything else reads it.
    pub(super) fn begin_confirmation_period(&mut self, now: Instant) {
        if self.unconfirmed.until_s.is_some() {
            return;
        }
        if let Some(period) = unconfirmed::period(self.store.doc()) {
            self.note_unconfirmed();
            self.unconfirmed.period_ends_at = Some(now + period);
        }
    }

    /// The deadline for [`Node::roll_back`]. A rollback is retried only after the view or the configuration
    /// has changed.
    pub(super) fn unconfirmed_deadline(&self) -> Option<Instant> {
        let until = Duration::from_secs(self.unconfirmed.until_s?);
        let is_dc = self.controller.dc() == Some(self.setup.local);
        let was_tried = self.unconfirmed.tried == Some(self.state_of_configuration());
        let by_wall_clock =
            Instant(0) + until.saturating_sub(Duration::from_millis(self.setup.wall_ms));
        let at = self.unconfirmed.period_ends_at.unwrap_or(by_wall_clock);
        // Until the members have compared their CIBs, the local one may be stale.
        let may = is_dc && self.view.quorate && self.store.is_synced();
        (may && !was_tried).then_some(at)
    }

    fn state_of_configuration(&self) -> (u64, (u64, u64)) {
        (self.view.id, self.store.version().config())
    }

    /// Rolls the change back if its deadline has passed.
    pub(super) fn roll_back(&mut self, now: Instant) {
        if self.unconfirmed_deadline().is_none_or(|at| at > now) {
            return;
        }
        self.unconfirmed.tried = Some(self.state_of_configuration());
        match unconfirmed::rollback_operation(self.store.doc()) {
            Ok(operation) => {
                let command = "undo of an unconfirmed change".to_owned();
                let who = Requester { command, ..cib::internal(cib::CONTROLLER) };
                self.submit_to_store(now, Originator::Rollback, who, operation, true);
            }
            Err(why) if why != self.unconfirmed.logged_error => {
                let text = format!(
                    "the configuration change was not confirmed in time and cannot be rolled back: {why}; \
                     undo that change as well, or run 'systole confirm' to keep both"
                );
                self.log(Level::Warning, text);
                self.unconfirmed.logged_error = why;
            }
            Err(_) => {}
        }
    }

    /// Handles the result of a rollback attempt.
    pub(super) fn rollback_finished(&mut self, result: Result<(), StoreError>) {
        const WHAT: &str = "the configuration change was not confirmed in time";
        let (level, text) = match result {
            Ok(()) => (Level::Notice, format!("{WHAT}: it was rolled back")),
            // The rollback raced with a configuration or membership change. It is retried if the change is
            // still unconfirmed.
            Err(error) if matches!(error.kind, ErrorKind::NoSuchItem | ErrorKind::Overtaken) => {
                return;
            }
            Err(error) => (Level::Error, format!("{WHAT}, and the rollback was refused: {error}")),
        };
        self.log(level, text);
    }
}
