//! The log that a standby has yet to replay, and how long that takes. Writes pause for that time if it is promoted.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::database::LAG_MAX_BYTES;
use crate::{Database, Log};

/// The interval over which the pace is measured. Reports are published no more often.
const WINDOW: Duration = Duration::from_secs(1);
/// A backlog is small if its replay takes no longer. That is about as long as a switchover pauses writes anyway.
const SMALL_TIME_S: u64 = 1;
/// So little is always small. The pace of a standby with so little to do shows the load, and not its speed.
const SMALL_BYTES: u64 = 256 << 10;

/// How a standby's replay fares, in bytes per second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Pace {
    pub replayed: u64,
    /// The backlog shrinks by the difference between the two.
    pub received: u64,
}

/// Measures the [`Pace`] of a replay that has had work throughout the last [`WINDOW`].
#[derive(Clone, Default)]
pub(crate) struct Meter {
    /// The beginning of the window, with the replayed and the received offset at that time.
    start: Option<(Duration, u64, u64)>,
    pub(crate) pace: Option<Pace>,
}

impl Meter {
    /// `log` is `None` unless the server is a standby whose replay is free to advance.
    pub(crate) fn observe(&mut self, now: Duration, log: Option<&Log>) {
        let Some(log) = log else {
            *self = Meter::default();
            return;
        };

        let offset = log.position.offset;
        match self.start {
            Some((since, replayed, received)) if offset < received => {
                let elapsed = now.saturating_sub(since);
                if elapsed < WINDOW {
                    return;
                }
                let per_second = |bytes: u64| (bytes as f64 / elapsed.as_secs_f64()) as u64;
                self.note(Pace {
                    replayed: per_second(offset.saturating_sub(replayed)),
                    received: per_second(log.received.saturating_sub(received)),
                });
            }
            _ => self.pace = None,
        }
        self.start = Some((now, offset, log.received));
    }

    /// Records differ much in their cost, so each window counts only half.
    fn note(&mut self, latest: Pace) {
        let earlier = self.pace.unwrap_or(latest);
        let replayed = earlier.replayed.midpoint(latest.replayed);
        let received = earlier.received.midpoint(latest.received);
        self.pace = if replayed > 0 { Some(Pace { replayed, received }) } else { None };
    }
}

/// A backlog that is too large for a planned change of the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backlog {
    pub bytes: u64,
    /// `None` if the replay stands still, has only just fallen behind, or is that of release 0.5.0.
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
    use crate::Position;

    const MIB: u64 = 1 << 20;

    /// The pace after observations a second apart, each with the replayed and the received MiB.
    fn pace_after(observations: &[(u64, u64)]) -> Option<(u64, u64)> {
        let mut meter = Meter::default();
        for (second, (replayed, received)) in (0..).zip(observations) {
            let log = Log {
                position: Position { timeline: 1, offset: replayed * MIB },
                received: received * MIB,
                history: Default::default(),
                oldest: 0,
                needs: 0,
            };
            meter.observe(Duration::from_secs(second), Some(&log));
        }
        meter.pace.map(|pace| (pace.replayed / MIB, pace.received / MIB))
    }

    #[test]
    fn only_a_replay_that_is_behind_and_advances_has_a_pace() {
        assert_eq!(pace_after(&[(0, 90), (4, 91), (8, 92)]), Some((4, 1)));
        assert_eq!(pace_after(&[(0, 1), (1, 2), (2, 3)]), None);
        assert_eq!(pace_after(&[(0, 90), (0, 90), (0, 90)]), None);
        assert_eq!(pace_after(&[(0, 8), (4, 8), (8, 8)]), None);
    }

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
