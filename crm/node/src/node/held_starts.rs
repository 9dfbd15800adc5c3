//! Starts that the executor has begun, but whose agents have to wait. The executor bounds their number and their time.

use crm_executor::{Effect, Input, Operation, Outcome, RunId, Status, code};
use membership_base::Instant;

use super::Node;

impl Node {
    /// A fence device waits for its first check, and a server for its files.
    pub(super) fn is_held(&self, operation: &Operation) -> bool {
        self.awaits_first_login(operation)
            || self.servers.as_ref().is_some_and(|servers| servers.holds(operation))
    }

    /// Takes a start that has waited long enough. In an emergency stop, the executor kills those that are left.
    pub(super) fn take_held_start(&mut self) -> Option<Effect> {
        let is_due = |start: &Effect| match start {
            Effect::Run { operation, .. } => !self.is_in_emergency() && !self.is_held(operation),
            _ => false,
        };
        let at = self.held_starts.iter().position(is_due)?;
        Some(self.held_starts.remove(at))
    }

    /// Ends a start that has no process, and returns whether there was one. It may also wait for its first answer.
    pub(super) fn end_held_start(&mut self, now: Instant, run: RunId) -> bool {
        let is_it = |start: &Effect| matches!(start, Effect::Run { run: own, .. } if *own == run);
        let unbegun = self.held_starts.iter().position(is_it).map(|at| self.held_starts.remove(at));

        let outcome = match unbegun {
            Some(Effect::Run { operation, .. }) if self.awaits_first_login(&operation) => {
                let reason = "the device has not answered its first check";
                Outcome::broken(Status::Done, code::ERROR, reason)
            }
            Some(_) => Outcome::broken(Status::Done, code::ERROR, "its files are not up to date"),
            None => match self.servers.as_mut().and_then(|servers| servers.release(run)) {
                Some(outcome) => outcome,
                None => return false,
            },
        };
        self.executor.handle(now, Input::Finished { run, outcome });
        true
    }
}
