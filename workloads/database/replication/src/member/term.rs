//! What a primary knows for the duration of one timeline.
//!
//! Invariant: after a crash, the server starts again only once its log has been verified. See [`super::recovery`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::Link;

/// The number of crashes within [`CRASH_WINDOW`] that triggers a failover.
const CRASHES_MAX: usize = 3;
const CRASH_WINDOW: Duration = Duration::from_secs(60);

#[derive(Clone, Default)]
pub(super) struct Term {
    crashes: VecDeque<Duration>,
    /// The standbys that were connected when the server last answered.
    linked: BTreeSet<String>,
    /// The first crash since the server last answered.
    down_since: Option<Duration>,
    recovery: Recovery,
    /// Why this primary asks to be replaced. It serves until the cluster acts, which it does not in maintenance mode.
    resignation: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Recovery {
    /// The server has not crashed since its log was verified.
    #[default]
    Verified,
    /// The standbys are being asked how much they have received.
    Asking {
        since: Duration,
    },
    Verifying,
}

impl Term {
    pub(super) fn linked(&self) -> &BTreeSet<String> {
        &self.linked
    }

    pub(super) fn down_since(&self) -> Option<Duration> {
        self.down_since
    }

    pub(super) fn keeps_crashing(&self) -> bool {
        self.crashes.len() >= CRASHES_MAX
    }

    pub(super) fn recovery(&self) -> Recovery {
        self.recovery
    }

    pub(super) fn resignation(&self) -> Option<&String> {
        self.resignation.as_ref()
    }

    pub(super) fn set_resignation(&mut self, reason: Option<String>) {
        self.resignation = reason;
    }

    pub(super) fn answered(&mut self, links: &BTreeMap<String, Link>) {
        self.down_since = None;
        self.linked = links.keys().cloned().collect();
    }

    pub(super) fn crashed(&mut self, now: Duration) {
        self.crashes.retain(|at| *at + CRASH_WINDOW > now);
        self.crashes.push_back(now);
        self.down_since.get_or_insert(now);
        self.recovery = Recovery::Asking { since: now };
    }

    /// The log still has to be verified.
    pub(super) fn forget_crashes(&mut self) {
        self.crashes.clear();
        self.down_since = None;
    }

    /// Gives the standbys the full time to answer, and discards their earlier answers.
    pub(super) fn restart_inquiry(&mut self, now: Duration) {
        if let Recovery::Asking { since } = &mut self.recovery {
            *since = now;
        }
    }

    pub(super) fn begin_verification(&mut self) {
        debug_assert!(matches!(self.recovery, Recovery::Asking { .. }));
        self.recovery = Recovery::Verifying;
    }

    pub(super) fn verified(&mut self) {
        debug_assert_eq!(self.recovery, Recovery::Verifying);
        self.recovery = Recovery::Verified;
    }
}
