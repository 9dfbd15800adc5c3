//! Tells a hung server or disk from an overloaded one, which a failover would not fix.

use std::time::Duration;

/// How many times the timeout a part gets that still shows signs of life.
const OVERLOAD_FACTOR: u32 = 6;

/// Counts the consecutive connection attempts that one server has not answered in time.
#[derive(Debug, Default)]
pub struct Silence {
    timeouts: u32,
}

impl Silence {
    /// Notes a timeout, and returns whether to kill the server. `has_run` tells whether it was scheduled meanwhile.
    pub fn is_hung(&mut self, has_run: bool) -> bool {
        self.timeouts = self.timeouts.saturating_add(1);
        !has_run || self.timeouts >= OVERLOAD_FACTOR
    }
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
        assert!(Silence::default().is_hung(false));

        let mut silence = Silence::default();
        assert_eq!((1..10).find(|_| silence.is_hung(true)), Some(6));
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
