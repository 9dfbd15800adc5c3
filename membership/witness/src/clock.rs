//! The clock for the state machines.

use membership_base::Instant;

/// Monotonic time since the clock was created.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock(std::time::Instant);

impl Clock {
    pub(crate) fn start() -> Clock {
        Clock(std::time::Instant::now())
    }

    pub(crate) fn now(self) -> Instant {
        // A `u64` of nanoseconds holds 584 years.
        Instant(u64::try_from(self.0.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    /// Sleeps until `until`, or forever if it is `None`.
    pub(crate) async fn wait(self, until: Option<Instant>) {
        match until {
            Some(at) => tokio::time::sleep(at.since(self.now())).await,
            None => std::future::pending().await,
        }
    }
}
