//! Tells a hung server or disk from an overloaded one, which a failover would not fix.

use std::time::Duration;

/// How many times the timeout a part gets that still shows signs of life.
const OVERLOAD_FACTOR: u32 = 6;

/// The same for a frozen file system. By default that makes 30 s, about what a failover with a fence would cost.
const FROZEN_FACTOR: u32 = 2;

/// The latest connection attempts, which a server has not answered in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Silence {
    /// Their number.
    pub timeouts: u32,
    /// The server was scheduled during the last one.
    pub has_run: bool,
    /// Its storage was stalled at the end of the last one, which a restart would not repair.
    pub is_storage_stalled: bool,
}

impl Silence {
    /// Whether to kill the server.
    pub fn is_hung(self) -> bool {
        !self.is_storage_stalled && (!self.has_run || self.timeouts >= OVERLOAD_FACTOR)
    }
}

/// How long storage may complete nothing. Somebody has frozen a file system on purpose, and is going to thaw it. But a
/// forgotten freeze, or one that waits for a dead disk, must not stop the service for long.
pub fn storage_timeout(response_timeout: Duration, is_frozen: bool) -> Duration {
    if is_frozen { response_timeout * FROZEN_FACTOR } else { response_timeout }
}

/// Whether a write that has been pending for `pending` counts as stalled. `idle` is the time since the storage
/// completed any other write.
pub fn is_write_stalled(pending: Duration, idle: Duration, timeout: Duration) -> bool {
    let is_only_slow = idle < timeout;
    pending >= if is_only_slow { timeout * OVERLOAD_FACTOR } else { timeout }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_runs_gets_six_attempts() {
        let killed_at = |has_run, is_storage_stalled| {
            (1..10).find(|&timeouts| Silence { timeouts, has_run, is_storage_stalled }.is_hung())
        };
        assert_eq!(killed_at(false, false), Some(1));
        assert_eq!(killed_at(true, false), Some(6));
        assert_eq!(killed_at(false, true), None);
    }

    #[test]
    fn storage_that_completes_other_writes_gets_six_times_as_long() {
        let is_stalled = |pending_s, idle_s| {
            let [pending, idle, timeout] = [pending_s, idle_s, 15].map(Duration::from_secs);
            is_write_stalled(pending, idle, timeout)
        };
        assert!(!is_stalled(14, 20) && is_stalled(15, 15));
        assert!(!is_stalled(89, 1) && is_stalled(90, 1));
    }
}
