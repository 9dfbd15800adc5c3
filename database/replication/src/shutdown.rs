//! Decides when a server that was asked to shut down is killed.

use std::time::Duration;

use crate::stopwatch::Stopwatch;

/// How long a shutdown may take, even if it makes progress.
pub const TIME_MAX: Duration = Duration::from_secs(60);
const IDLE_TIME: Duration = Duration::from_secs(8);
/// How long the archiver may go on alone. What it leaves pending is archived later.
const ARCHIVE_TIME: Duration = Duration::from_secs(15);
/// The same while the instance is being stopped, for which a promotion waits.
const URGENT_ARCHIVE_TIME: Duration = Duration::from_secs(3);

/// What the server has done since the last observation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    Working,
    Idle,
    /// The log is complete and has been sent to the standbys. Only the archiver is left.
    Archiving,
}

#[derive(Default)]
pub struct Shutdown {
    idle: Stopwatch,
    archiving: Stopwatch,
}

impl Shutdown {
    /// Takes an observation at `elapsed` after the request, and returns whether to kill the server.
    pub fn is_overdue(&mut self, elapsed: Duration, activity: Activity, is_urgent: bool) -> bool {
        self.idle.observe(elapsed, activity == Activity::Idle);
        self.archiving.observe(elapsed, activity == Activity::Archiving);

        let archive_time = if is_urgent { URGENT_ARCHIVE_TIME } else { ARCHIVE_TIME };
        elapsed >= TIME_MAX
            || self.idle.elapsed >= IDLE_TIME
            || self.archiving.elapsed >= archive_time
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn killed_at_s(pattern: &[Activity], is_urgent: bool) -> Option<usize> {
        let mut shutdown = Shutdown::default();
        (0..100).zip(pattern.iter().cycle()).position(|(second, activity)| {
            shutdown.is_overdue(Duration::from_secs(second), *activity, is_urgent)
        })
    }

    #[test]
    fn only_a_shutdown_that_makes_progress_gets_the_full_time() {
        assert_eq!(
            killed_at_s(&[Activity::Idle, Activity::Idle, Activity::Working], true),
            Some(60)
        );
        assert_eq!(killed_at_s(&[Activity::Idle], false), Some(8));
        assert_eq!(killed_at_s(&[Activity::Archiving], false), Some(15));
        assert_eq!(killed_at_s(&[Activity::Archiving], true), Some(3));
    }
}
