//! The thread that feeds a watchdog within the node's lease, and resets the host if the watchdog then does not.
//!
//! It has real-time priority and shares no lock with the main loop, so a starved host is not reset early. It cannot
//! keep a hung daemon's host alive: only the main loop extends the lease.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crm_node::Feeder;
use membership_base::{Instant, timers};
use tracing::debug;

use crate::clock::Clock;

#[derive(Debug, Default)]
struct Orders {
    /// See [`crm_node::WatchdogOrder::Feed`].
    reset_by: AtomicU64,
    must_end: AtomicBool,
}

/// Once this has been dropped, the device is not fed any more.
#[derive(Debug)]
pub(crate) struct FeedThread {
    orders: Arc<Orders>,
    thread: Option<JoinHandle<()>>,
}

impl FeedThread {
    /// `renew` restarts the device's countdown with a timeout. `reset` does the work of a device that has not fired.
    pub(crate) fn start(
        clock: Clock,
        mut feeder: Feeder,
        mut renew: impl FnMut(Duration) + Send + 'static,
        reset: impl FnOnce() + Send + 'static,
    ) -> io::Result<FeedThread> {
        let orders = Arc::new(Orders::default());
        let shared = Arc::clone(&orders);

        let thread = thread::Builder::new().name("watchdog".to_owned()).spawn(move || {
            // The ring has warned already if the daemon lacks that permission.
            if let Err(error) = membership_transport::raise_priority() {
                debug!("the watchdog is fed without real-time priority: {error}");
            }
            while !shared.must_end.load(Ordering::Acquire) {
                let reset_by = Instant(shared.reset_by.load(Ordering::Acquire));
                let now = clock.now();
                if let Some(timeout) = feeder.feed(now, reset_by) {
                    renew(timeout);
                } else if feeder.is_overdue(now) {
                    return reset();
                }
                thread::park_timeout(timers::FEED_INTERVAL);
            }
        })?;
        Ok(FeedThread { orders, thread: Some(thread) })
    }

    pub(crate) fn feed_until(&self, reset_by: Instant) {
        self.orders.reset_by.store(reset_by.0, Ordering::Release);
    }

    /// Ends the feeding, and waits for the reset. Returns only if that has failed.
    pub(crate) fn await_reset(mut self) {
        self.feed_until(Instant(0));
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl Drop for FeedThread {
    fn drop(&mut self) {
        self.orders.must_end.store(true, Ordering::Release);
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            // A panic of the thread has been logged, and has ended the feeding too.
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use crm_api::watchdog::Device;

    use super::*;

    fn feeder(clock: &Clock, timeout_s: u32) -> Feeder {
        let device = Device {
            path: String::new(),
            identity: String::new(),
            timeout_s,
            short_timeout_s: None,
        };
        Feeder::new(clock.now(), &device)
    }

    #[test]
    fn the_host_is_reset_if_the_device_expires_without_effect() {
        let clock = Clock::start();
        let (sender, resets) = mpsc::channel();
        let reset = move || sender.send(()).unwrap();

        FeedThread::start(clock.clone(), feeder(&clock, 0), drop, reset).unwrap().await_reset();

        assert_eq!(resets.try_recv(), Ok(()));
    }

    #[test]
    fn one_order_keeps_the_device_fed_until_the_thread_is_dropped() {
        let clock = Clock::start();
        let feeder = feeder(&clock, 5);
        let (sender, feeds) = mpsc::channel();
        let renew = move |timeout| sender.send(timeout).unwrap();
        let thread = FeedThread::start(clock.clone(), feeder, renew, || {}).unwrap();

        thread.feed_until(clock.now() + Duration::from_secs(3600));
        for _ in 0..3 {
            assert_eq!(feeds.recv(), Ok(Duration::from_secs(5)));
        }

        drop(thread);
        while feeds.try_recv().is_ok() {}
        assert_eq!(feeds.try_recv(), Err(mpsc::TryRecvError::Disconnected));
    }
}
