//! Measures how fast a standby replays its log.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Log;

/// The interval over which the pace is measured. Reports are published no more often.
const WINDOW: Duration = Duration::from_secs(1);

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
}
