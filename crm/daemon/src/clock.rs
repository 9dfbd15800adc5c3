//! The clock of the machines, and its relation to the wall clock.

use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jiff::tz::TimeZone;
use membership_base::Instant;
use nix::time::{ClockId, clock_gettime};
use tracing::warn;

/// Smaller deviations of the wall clock are ignored, since it is read often.
const STEP_MS: u64 = 100;
/// Larger steps of the wall clock are logged.
const LOGGED_STEP_MS: u64 = 2_000;
/// How often the time zone is read again. The library caches it for five minutes.
const ZONE_INTERVAL: Duration = Duration::from_secs(60);

/// Monotonic nanoseconds since the daemon's start. Includes time in suspend, so timers that expired meanwhile
/// fire on resume.
#[derive(Clone)]
pub(crate) struct Clock {
    start: Duration,
    /// The wall clock at the start, in milliseconds since the epoch.
    wall_ms: u64,
    /// The offset of local time from UTC in seconds, east positive.
    zone_s: i32,
    /// Its file may be on a disk that hangs, so another thread reads it.
    zone: Arc<Mutex<TimeZone>>,
    /// When that thread was last started.
    zone_read_at: Instant,
}

impl Clock {
    pub(crate) fn start() -> Clock {
        let zone = TimeZone::system();
        Clock {
            start: since_boot(),
            wall_ms: wall_ms(),
            zone_s: zone_s(&zone, wall()),
            zone: Arc::new(Mutex::new(zone)),
            zone_read_at: Instant(0),
        }
    }

    pub(crate) fn now(&self) -> Instant {
        let since = since_boot().saturating_sub(self.start);
        Instant(u64::try_from(since.as_nanos()).unwrap_or(u64::MAX))
    }

    /// The wall clock at the origin of this clock.
    pub(crate) fn wall_ms(&self) -> u64 {
        self.wall_ms
    }

    /// The offset of local time from UTC in seconds, east positive.
    pub(crate) fn zone_s(&self) -> i32 {
        self.zone_s
    }

    /// Re-reads the wall clock. Returns whether it or the time zone has changed significantly.
    pub(crate) fn wall_moved(&mut self) -> bool {
        let wall = wall();
        let zone_s = self.current_zone_s(wall);
        let other_zone = std::mem::replace(&mut self.zone_s, zone_s) != zone_s;
        let Some(moved) = self.moved(wall) else { return other_zone };
        if moved.abs_diff(self.wall_ms) >= LOGGED_STEP_MS {
            warn!(
                "the wall clock jumped from {} s to {} s after the epoch; rules, failure timeouts and the \
                 history use the new time, unless most members disagree with it",
                (self.wall_ms + self.now().as_millis()) / 1000,
                (moved + self.now().as_millis()) / 1000
            );
        }
        self.wall_ms = moved;
        true
    }

    /// The reader holds the lock, so there is only one, and the last offset applies meanwhile.
    fn current_zone_s(&mut self, wall: Duration) -> i32 {
        let Ok(zone_s) = self.zone.try_lock().map(|zone| zone_s(&zone, wall)) else {
            return self.zone_s;
        };

        if self.now().since(self.zone_read_at) >= ZONE_INTERVAL {
            self.zone_read_at = self.now();
            let zone = Arc::clone(&self.zone);
            tokio::task::spawn_blocking(move || {
                if let Ok(mut zone) = zone.lock() {
                    *zone = TimeZone::system();
                }
            });
        }
        zone_s
    }

    fn moved(&self, wall: Duration) -> Option<u64> {
        let wall_ms = u64::try_from(wall.as_millis()).unwrap_or(u64::MAX);
        let origin = wall_ms.saturating_sub(self.now().as_millis());
        (origin.abs_diff(self.wall_ms) >= STEP_MS).then_some(origin)
    }
}

/// The wall clock: time since the epoch.
pub(crate) fn wall() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// The wall clock in milliseconds since the epoch.
pub(crate) fn wall_ms() -> u64 {
    u64::try_from(wall().as_millis()).unwrap_or(u64::MAX)
}

/// The offset of local time from UTC at a time since the epoch.
fn zone_s(zone: &TimeZone, wall: Duration) -> i32 {
    let at = jiff::Timestamp::new(i64::try_from(wall.as_secs()).unwrap_or(i64::MAX), 0);
    at.map_or(0, |at| zone.to_offset(at).seconds())
}

pub(crate) fn since_boot() -> Duration {
    // Linux has supported this clock for longer than other features that the daemon requires.
    clock_gettime(ClockId::CLOCK_BOOTTIME).map(Duration::from).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wall_clock_step_is_detected_and_drift_is_ignored() {
        let mut clock = Clock::start();
        let hour = Duration::from_secs(3600);
        let ahead = clock.moved(wall() + hour).unwrap();
        assert!(ahead.abs_diff(clock.wall_ms + 3_600_000) < 60_000, "{ahead}");
        assert!(clock.moved(wall() - hour).unwrap() < clock.wall_ms);
        // Holds unless the system clock is set during the test.
        clock.wall_ms = ahead;
        assert!(clock.wall_moved() && clock.wall_ms() < ahead);
        assert_eq!(clock.moved(Duration::ZERO).map(|moved| moved < clock.wall_ms), Some(true));
    }
}
