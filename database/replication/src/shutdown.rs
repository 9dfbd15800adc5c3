//! Decides how long a server that was asked to shut down waits for its standbys, and when it is killed.

use std::time::Duration;

use crate::stopwatch::Stopwatch;
use crate::{Members, Position, Reports};

/// How long a shutdown may take, even if it makes progress.
pub const TIME_MAX: Duration = Duration::from_secs(60);
const IDLE_TIME: Duration = Duration::from_secs(8);
/// How long the archiver may go on alone. What it leaves pending is archived later.
const ARCHIVE_TIME: Duration = Duration::from_secs(15);
/// The same while the instance is being stopped, for which a promotion waits.
const URGENT_ARCHIVE_TIME: Duration = Duration::from_secs(3);
/// How long the other standbys may still receive log, once a successor has all of it. Those that keep up need less.
const SENDING_TIME: Duration = Duration::from_millis(500);

/// Whether a member other than `own` that may be promoted has replayed the shutdown `checkpoint`, and thus every
/// commit. Slower standbys then get the rest from the next primary.
pub fn is_handed_over(
    own: &str,
    checkpoint: Position,
    members: &Members,
    reports: &Reports,
) -> bool {
    let system = reports.get(own).and_then(|report| report.system.as_ref());
    reports.iter().any(|(node, report)| {
        node != own
            && members.may_lead(node)
            && report.system.as_ref() == system
            && report.position > Some(checkpoint)
    })
}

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
    handed_over: Stopwatch,
}

impl Shutdown {
    /// Takes the result of [`is_handed_over`], and returns whether to disconnect the remaining standbys.
    pub fn ends_streams(&mut self, elapsed: Duration, is_handed_over: bool) -> bool {
        self.handed_over.observe(elapsed, is_handed_over);
        self.handed_over.elapsed >= SENDING_TIME
    }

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
    fn only_a_possible_successor_with_the_whole_log_ends_the_wait_for_standbys() {
        let members = Members::parse(|name| (name == "never_promote").then_some("c")).unwrap();
        let has_it = |node: &str, offset| {
            let position = Some(Position { timeline: 1, offset });
            let reports =
                [(node.to_owned(), crate::Report { position, ..Default::default() })].into();
            is_handed_over("a", Position { timeline: 1, offset: 100 }, &members, &reports)
        };

        assert!(has_it("b", 220));
        assert!(!has_it("b", 100) && !has_it("c", 220) && !has_it("a", 220));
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
