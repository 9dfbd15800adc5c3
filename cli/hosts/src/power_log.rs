//! The log of power changes.

use std::sync::{Arc, Mutex};
use std::time::{Instant, SystemTime};

/// A change of a host's power.
#[derive(Debug, Clone)]
pub struct PowerEvent {
    /// Monotonic time, for measurements.
    pub at: Instant,
    /// Wall-clock time, for display.
    pub wall_clock: SystemTime,
    pub host: String,
    /// The new state.
    pub on: bool,
    /// The initiator, such as "BMC: power off" or "operator".
    pub by: String,
}

/// A shared handle to the log.
#[derive(Debug, Clone, Default)]
pub struct PowerLog(Arc<Mutex<Vec<PowerEvent>>>);

/// The maximum number of events; the oldest are dropped.
const EVENTS_MAX: usize = 10_000;

impl PowerLog {
    pub(crate) fn note(&self, host: &str, on: bool, by: &str) {
        let mut events = self.0.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        if events.len() >= EVENTS_MAX {
            events.remove(0);
        }
        events.push(PowerEvent {
            at: Instant::now(),
            wall_clock: SystemTime::now(),
            host: host.to_owned(),
            on,
            by: by.to_owned(),
        });
    }

    /// All events so far, oldest first.
    pub fn events(&self) -> Vec<PowerEvent> {
        self.0.lock().unwrap_or_else(|poisoned| poisoned.into_inner()).clone()
    }
}
