//! Tells a pause of storage that the members share from the hang of one member's disk.
//!
//! A member with hung storage is fenced. That helps nobody if half of them are affected, and costs the quorum.

use std::time::Duration;

use crate::Reports;

/// The members' storage may not resume at the same moment.
const RESUME_TIME: Duration = Duration::from_secs(10);
/// After this time, a reboot is the only remedy left.
const PAUSE_MAX: Duration = Duration::from_secs(120);

/// One period in which this member's storage completes no write.
#[derive(Clone, Debug, Default)]
pub struct SharedStall {
    /// When the stall was last seen to be shared.
    shared_at: Option<Duration>,
}

impl SharedStall {
    /// Whether a member whose storage has stalled for `elapsed` should keep waiting, instead of failing.
    pub fn is_excused(&mut self, elapsed: Duration, reports: &Reports) -> bool {
        let stalled = reports.values().filter(|report| report.details.is_storage_stalled).count();
        if stalled > 1 && 2 * stalled >= reports.len() {
            self.shared_at = Some(elapsed);
        }
        elapsed < PAUSE_MAX && self.shared_at.is_some_and(|at| elapsed < at + RESUME_TIME)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Report;

    /// `disks` has an `x` for each stalled member.
    fn is_excused(stall: &mut SharedStall, seconds: u64, disks: &str) -> bool {
        let mut reports = Reports::new();
        for (number, disk) in disks.chars().enumerate() {
            let mut report = Report::default();
            report.details.is_storage_stalled = disk == 'x';
            reports.insert(number.to_string(), report);
        }
        stall.is_excused(Duration::from_secs(seconds), &reports)
    }

    #[test]
    fn only_a_stall_of_half_the_members_is_waited_for() {
        for (disks, waits) in [("x.", false), ("xx", true), ("xx.", true), ("xx...", false)] {
            assert_eq!(is_excused(&mut SharedStall::default(), 20, disks), waits, "{disks}");
        }
    }

    #[test]
    fn the_wait_ends_soon_after_the_others_resume_and_is_bounded() {
        let mut stall = SharedStall::default();
        assert!(is_excused(&mut stall, 30, "xxx"));
        assert!(is_excused(&mut stall, 35, "x.."));
        assert!(!is_excused(&mut stall, 41, "x.."));
        assert!(!is_excused(&mut stall, 121, "xxx"));
    }
}
