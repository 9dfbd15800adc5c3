//! Whether a standby could serve the primary's clients: see [`Profile`](crate::Profile).

use std::time::Duration;

use super::{Member, View};
use crate::stopwatch::Stopwatch;

/// The members check their profiles at different times, so a change of all of them shows as a difference for a while.
const DIFFERENCE_TIME: Duration = Duration::from_secs(12);

#[derive(Clone, Default)]
pub(super) struct Readiness {
    differing: Stopwatch,
    shortfall: Option<String>,
}

impl Readiness {
    /// See [`Report::unready`](crate::Report::unready).
    pub(super) fn shortfall(&self) -> Option<&String> {
        self.shortfall.as_ref()
    }
}

impl Member {
    /// The verdict stays while there is nothing to compare with, because that is when a successor is chosen.
    pub(super) fn track_readiness(&mut self, view: View<'_>) {
        if self.office.is_leading() || !self.policy.members.may_lead(&self.name) {
            self.readiness = Readiness::default();
            return;
        }
        let theirs = view.primary().and_then(|(_, primary)| primary.profile.as_ref());
        let (Some(own), Some(theirs)) = (&view.local.symptoms.profile, theirs) else { return };

        let shortfalls = own.shortfalls(theirs);
        let readiness = &mut self.readiness;
        readiness.differing.observe(view.now, !shortfalls.is_empty());
        let has_lasted = readiness.differing.elapsed >= DIFFERENCE_TIME;
        readiness.shortfall = has_lasted.then(|| shortfalls.join(", and "));
    }

    pub(super) fn readiness_problem(&self) -> Option<String> {
        let shortfall = self.readiness.shortfall.as_ref()?;
        Some(format!("it is not ready to take over: {shortfall}; make it match the primary"))
    }
}
