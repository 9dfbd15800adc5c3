//! The deadline of a standby's `restore_command`.
//!
//! A server asks its archive before its upstream, and waits for the command without a limit. It cannot be told to give
//! up, so it is restarted, and streams without the archive.
//!
//! Invariant: an archive that is the only source of some log is used, however slow it is.

use std::time::Duration;

use crate::shutdown::TRANSFER_TIME_MAX;

/// Enough to find that an archive lacks a file, or to fetch one segment. Commits may be waiting for this standby.
const TIME_MAX: Duration = Duration::from_secs(5);
/// How long the server may try its upstream alone. A refusal ends that sooner, unless its message is translated.
const BYPASS_TIME: Duration = Duration::from_secs(30);

/// What the driver sees of a standby.
#[derive(Clone, Copy, Debug, Default)]
pub struct Observation {
    /// The process of the running command.
    pub command: Option<i32>,
    pub is_streaming: bool,
    pub has_upstream: bool,
    /// See [`Symptoms::refusals`](crate::Symptoms::refusals).
    pub refusals: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Use {
    /// The upstream may have the same log.
    #[default]
    Optional,
    /// Since this time, at which there had been so many refusals.
    Bypassed(Duration, u32),
    /// The upstream could not replace the archive.
    Needed,
}

#[derive(Clone, Debug, Default)]
pub struct Deadline {
    usage: Use,
    /// The running command, and when it was first seen.
    running: Option<(i32, Duration)>,
    is_overdue: bool,
    /// The refusals that the server got while it could not search its archive.
    uncounted_refusals: u32,
}

impl Deadline {
    pub fn observe(&mut self, now: Duration, seen: Observation) {
        if self.running.map(|(pid, _)| pid) != seen.command {
            self.running = seen.command.map(|pid| (pid, now));
            self.is_overdue = false;
        }

        if let Use::Bypassed(since, earlier) = self.usage {
            let new_refusals = seen.refusals.saturating_sub(earlier);
            self.uncounted_refusals = self.uncounted_refusals.saturating_add(new_refusals);

            if new_refusals > 0 || now >= since + BYPASS_TIME {
                self.usage = Use::Needed;
            } else if !seen.has_upstream {
                self.usage = Use::Bypassed(now, earlier);
            }
        }
        if seen.is_streaming {
            self.usage = Use::Optional;
        }

        // Without an upstream, an election waits for this server's position.
        let is_needed = self.usage == Use::Needed && seen.has_upstream;
        let limit = if is_needed { TRANSFER_TIME_MAX } else { TIME_MAX };
        if !self.is_overdue && self.running.is_some_and(|(_, since)| now >= since + limit) {
            self.is_overdue = true;
            self.usage = Use::Bypassed(now, seen.refusals);
        }
    }

    /// Whether the server has to be restarted to end its command.
    pub fn is_overdue(&self) -> bool {
        self.is_overdue
    }

    /// Those of all `refusals` that followed a search of the archive. Only they can justify a new copy of the data.
    pub fn counted_refusals(&self, refusals: u32) -> u32 {
        refusals.saturating_sub(self.uncounted_refusals)
    }

    /// Whether the server is to run without its `restore_command`.
    pub fn bypasses_archive(&self) -> bool {
        matches!(self.usage, Use::Bypassed(..))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DETACHED: Observation =
        Observation { command: None, is_streaming: false, has_upstream: true, refusals: 0 };

    /// Shows one command from the second `from` on, and returns for how many seconds it may run.
    fn allowed_s(deadline: &mut Deadline, from: u64, refusals: u32) -> u64 {
        let seen = Observation { command: Some(from as i32), refusals, ..DETACHED };
        let is_overdue = |elapsed: &u64| {
            deadline.observe(Duration::from_secs(from + elapsed), seen);
            deadline.is_overdue()
        };
        (0..1000).find(is_overdue).unwrap()
    }

    #[test]
    fn a_hung_command_is_bypassed_until_the_server_streams() {
        let mut deadline = Deadline::default();
        assert_eq!(allowed_s(&mut deadline, 0, 0), 5);

        deadline.observe(Duration::from_secs(6), DETACHED);
        assert!(deadline.bypasses_archive() && !deadline.is_overdue());

        deadline.observe(Duration::from_secs(7), Observation { is_streaming: true, ..DETACHED });
        assert!(!deadline.bypasses_archive());
        assert_eq!(allowed_s(&mut deadline, 8, 0), 5);
    }

    #[test]
    fn a_slow_archive_is_waited_for_once_the_upstream_has_proved_useless() {
        for (at_s, refusals) in [(6, 1), (35, 0)] {
            let mut deadline = Deadline::default();
            allowed_s(&mut deadline, 0, 0);

            deadline.observe(Duration::from_secs(at_s), Observation { refusals, ..DETACHED });
            assert!(!deadline.bypasses_archive());
            assert_eq!(deadline.counted_refusals(refusals), 0);
            assert_eq!(allowed_s(&mut deadline, 40, refusals), 600);
        }
    }
}
