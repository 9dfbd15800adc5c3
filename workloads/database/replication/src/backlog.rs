//! The log that a standby has yet to replay, and how long that takes. Writes pause for that time if it is promoted.

use std::fmt;

use crate::database::LAG_MAX_BYTES;
use crate::{Database, Pace};

/// A backlog is small if its replay takes no longer. That is about as long as a switchover pauses writes anyway.
const SMALL_TIME_S: u64 = 1;
/// So little is always small. The pace of a standby with so little to do shows the load, and not its speed.
const SMALL_BYTES: u64 = 256 << 10;

/// A backlog that is too large for a planned change of the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backlog {
    pub bytes: u64,
    /// `None` if the replay stands still, or has only just fallen behind.
    pub pace: Option<Pace>,
}

impl Backlog {
    fn of(bytes: u64, pace: Option<Pace>) -> Option<Backlog> {
        let backlog = Backlog { bytes, pace };
        let is_small = match backlog.replay_s() {
            Some(seconds) => seconds <= SMALL_TIME_S || bytes <= SMALL_BYTES,
            None => bytes < LAG_MAX_BYTES,
        };
        if is_small { None } else { Some(backlog) }
    }

    /// How long its replay takes once no more log arrives.
    pub fn replay_s(self) -> Option<u64> {
        Some(self.bytes.div_ceil(self.pace?.replayed.max(1)))
    }

    /// By how many bytes per second it shrinks while the primary goes on; negative if it grows.
    pub fn shrinks_by(self) -> Option<i64> {
        let Pace { replayed, received } = self.pace?;
        Some(replayed.cast_signed().saturating_sub(received.cast_signed()))
    }

    /// Whether it would be gone in this time, at its present rate.
    pub fn ends_within(self, seconds: u64) -> bool {
        let rate = self.shrinks_by().and_then(|rate| u64::try_from(rate).ok());
        rate.is_some_and(|rate| rate.saturating_mul(seconds) >= self.bytes)
    }

    /// A description that seldom changes, because each new reason to wait is stored or printed.
    pub(crate) fn roughly(self) -> String {
        match self.replay_s() {
            Some(seconds) => format!("WAL for up to {} s", seconds.saturating_add(9) / 10 * 10),
            None => format!("{} MiB of WAL or more", 1u64 << (self.bytes >> 20).max(1).ilog2()),
        }
    }
}

fn mebibytes(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

/// Such as `80.0 MiB to replay, which takes about 53 s and shrinks by 1.4 MiB/s`.
impl fmt::Display for Backlog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.1} MiB to replay", mebibytes(self.bytes))?;
        let (Some(seconds), Some(change)) = (self.replay_s(), self.shrinks_by()) else {
            return Ok(());
        };

        let trend = if change > 0 { "shrinks" } else { "grows" };
        let rate = mebibytes(change.unsigned_abs());
        write!(f, ", which takes about {seconds} s and {trend} by {rate:.1} MiB/s")
    }
}

impl Database {
    /// `None` if the standby's backlog is small, unknown, or intended.
    pub fn backlog_of(&self, node: &str) -> Option<Backlog> {
        if self.is_delayed(node) {
            return None;
        }
        Backlog::of(self.lag_of(node)?, self.reports.get(node)?.pace)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn a_backlog_is_judged_by_its_time_if_that_is_known() {
        let pace = |replayed| Some(Pace { replayed, received: 0 });
        assert_eq!(Backlog::of(100 * MIB, pace(200 * MIB)), None);
        assert_eq!(Backlog::of(10 * MIB, None), None);
        assert_eq!(Backlog::of(8192, pace(100)), None);

        assert_eq!(Backlog::of(100 * MIB, None).unwrap().roughly(), "64 MiB of WAL or more");
        assert_eq!(
            Backlog::of(10 * MIB, pace(2 * MIB)).unwrap().to_string(),
            "10.0 MiB to replay, which takes about 5 s and shrinks by 2.0 MiB/s"
        );
    }
}
