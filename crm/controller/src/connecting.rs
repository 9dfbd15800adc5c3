//! Debounces planning after remote nodes connect.
//!
//! Each new connection needs a new plan, and so does each resource found there. A lost member may have hosted
//! many connections, and in a large cluster one plan per event would dominate the recovery time. Planning
//! therefore waits for further such events, but not much longer than a plan takes.

use std::collections::BTreeSet;
use std::time::Duration;

use membership_base::Instant;

/// Bounds of the debounce delay, which is twice the last planning time.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Maximum total delay.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// The outstanding events that planning waits for.
#[derive(Debug, Default)]
pub(crate) struct Connecting {
    /// Outstanding probes on newly connected remote nodes, as (node, resource).
    probes: BTreeSet<(String, String)>,
    /// The debounce deadline and the hard deadline.
    wait: Option<(Instant, Instant)>,
}

impl Connecting {
    /// Records the probes that a member runs on a newly connected remote node.
    pub(crate) fn expect_probes(&mut self, node: &str, resources: impl Iterator<Item = String>) {
        self.probes.retain(|(known, _)| known != node);
        self.probes.extend(resources.map(|resource| (node.to_owned(), resource)));
    }

    /// Records a probe result from a remote node. Returns whether the probe was due to a new connection.
    pub(crate) fn found(&mut self, node: &str, resource: &str) -> bool {
        self.probes.remove(&(node.to_owned(), resource.to_owned()))
    }

    /// Whether a probe is outstanding on any connected remote node.
    pub(crate) fn is_probing(&self, is_connected: impl Fn(&str) -> bool) -> bool {
        self.probes.iter().any(|(node, _)| is_connected(node))
    }

    /// Restarts the debounce delay after an event. `took` is the last planning time.
    pub(crate) fn heard(&mut self, now: Instant, took: Duration) {
        let latest = self.wait.map_or(now + WAIT_MAX, |(_, latest)| latest);
        let pause = (took * 2).clamp(PAUSE_MIN, PAUSE_MAX);
        self.wait = Some((latest.min(now + pause), latest));
    }

    /// Whether the delay has expired.
    pub(crate) fn is_late(&self, now: Instant) -> bool {
        self.wait.is_some_and(|(until, _)| until <= now)
    }

    /// Cancels the delay.
    pub(crate) fn end_wait(&mut self) {
        self.wait = None;
    }

    /// The time at which the delay expires.
    pub(crate) fn timer(&self) -> Option<Instant> {
        self.wait.map(|(until, _)| until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(n: u64) -> Instant {
        Instant(n * 1_000_000)
    }

    #[test]
    fn debounce_delay_follows_the_planning_time() {
        for (took, pause) in [(1, 50), (100, 200), (4000, 500)] {
            let mut connecting = Connecting::default();
            let took = Duration::from_millis(took);
            connecting.heard(ms(0), took);
            connecting.heard(ms(40), took);
            assert_eq!(connecting.timer(), Some(ms(40 + pause)), "{took:?}");
            assert!(!connecting.is_late(ms(39 + pause)) && connecting.is_late(ms(40 + pause)));
            connecting.end_wait();
            assert!(!connecting.is_late(ms(9000)));
        }
    }

    #[test]
    fn event_stream_does_not_starve_planning() {
        let mut connecting = Connecting::default();
        for n in 0..100 {
            connecting.heard(ms(n * 40), Duration::ZERO);
        }
        assert_eq!(connecting.timer(), Some(ms(3000)));
    }

    #[test]
    fn probes_on_a_disconnected_remote_node_are_not_awaited() {
        let mut connecting = Connecting::default();
        connecting.expect_probes("far", ["db", "web"].map(str::to_owned).into_iter());
        assert!(connecting.is_probing(|node| node == "far"));
        assert!(!connecting.is_probing(|_| false));
        // The node reconnects.
        connecting.expect_probes("far", ["db".to_owned()].into_iter());
        assert!(connecting.found("far", "db") && !connecting.found("far", "db"));
        assert!(!connecting.is_probing(|_| true));
    }
}
