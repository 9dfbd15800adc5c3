//! Turns a wait that lasts into a reported problem.

use std::time::Duration;

use crate::Role;

/// Longer than an ordinary start, election or reconnection.
const PROBLEM_AFTER: Duration = Duration::from_secs(5);

/// Since when the member has waited, and its latest reason. An action does not end the wait; its success does.
#[derive(Clone, Default)]
pub(super) struct Waiting(Option<(Duration, String)>);

impl Waiting {
    pub(super) fn has_lasted(&self, now: Duration, time: Duration) -> bool {
        self.0.as_ref().is_some_and(|(since, _)| now >= *since + time)
    }

    /// The reason, once the wait has lasted long enough.
    pub(super) fn problem(&self, now: Duration) -> Option<String> {
        let (_, reason) = self.0.as_ref()?;
        if self.has_lasted(now, PROBLEM_AFTER) { Some(reason.clone()) } else { None }
    }

    pub(super) fn note(&mut self, now: Duration, wanted: Role, reason: String) {
        let since = match &self.0 {
            // For a standby, all reasons count as one problem: it is not streaming.
            Some((since, earlier)) if wanted == Role::Standby || *earlier == reason => *since,
            _ => now,
        };
        self.0 = Some((since, reason));
    }

    pub(super) fn end(&mut self) {
        self.0 = None;
    }
}
