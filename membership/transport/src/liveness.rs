//! Liveness signal of the daemon's main loop.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// A heartbeat from the main loop to the ring thread. While it is overdue the ring sends nothing, so the
/// other nodes declare this one lost. The ring then resumes as after a pause.
#[derive(Clone, Debug)]
pub struct Pulse {
    begin: Instant,
    /// Nanoseconds since `begin`.
    last: Arc<AtomicU64>,
    limit: Duration,
}

impl Pulse {
    /// Creates a pulse that becomes overdue `limit` after the last beat, starting now.
    pub fn new(limit: Duration) -> Pulse {
        Pulse { begin: Instant::now(), last: Arc::new(AtomicU64::new(0)), limit }
    }

    /// Signals that the loop is alive.
    pub fn beat(&self) {
        let since = u64::try_from(self.begin.elapsed().as_nanos()).unwrap_or(u64::MAX);
        self.last.store(since, Ordering::Release);
    }

    /// How long the loop has not responded, if that exceeds the limit.
    pub fn overdue(&self) -> Option<Duration> {
        let last = Duration::from_nanos(self.last.load(Ordering::Acquire));
        let pause = self.begin.elapsed().saturating_sub(last);
        (pause > self.limit).then_some(pause)
    }
}
