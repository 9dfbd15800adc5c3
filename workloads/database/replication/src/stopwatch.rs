//! Measures how long a condition has held.

use std::time::Duration;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Stopwatch {
    since: Option<Duration>,
    /// As of the last observation. Zero unless the condition held then.
    pub(crate) elapsed: Duration,
}

impl Stopwatch {
    pub(crate) fn observe(&mut self, now: Duration, holds: bool) {
        if holds {
            self.elapsed = now.saturating_sub(*self.since.get_or_insert(now));
        } else {
            *self = Stopwatch::default();
        }
    }
}
