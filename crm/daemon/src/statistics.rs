//! The daemon's statistics, as additional keys of Corosync's statistics map. `corosync-cmapctl -m stats`
//! shows them, and the web server exports them as metrics.

use std::time::Duration;

use fence_agents_sbd::Timeouts;
use membership_conf::{CmapEntry, CmapValue};

/// Histogram bucket bounds in milliseconds.
const WITHIN_MS: [u64; 9] = [1, 5, 10, 50, 100, 500, 1000, 5000, 30_000];

fn entry(name: &str, value: CmapValue) -> CmapEntry {
    CmapEntry { key: format!("stats.systole.{name}"), value }
}

/// Statistics of the SBD disks: their names, and whether each is being read in time.
pub(crate) fn disks<'a>(
    all: impl Iterator<Item = (&'a str, bool)>,
    timeouts: &Timeouts,
) -> Vec<CmapEntry> {
    let mut entries = Vec::new();
    for (at, (device, is_read)) in all.enumerate() {
        let mut add = |name: &str, value| entries.push(entry(&format!("sbd.{at}.{name}"), value));
        let status = if is_read { "healthy" } else { "unhealthy" };
        add("device", CmapValue::Text(device.to_owned()));
        add("status", CmapValue::Text(status.to_owned()));
        // A disk is read only if its timeouts match those of the others.
        if is_read {
            add("watchdog_timeout", CmapValue::U32(timeouts.watchdog_s));
            add("msgwait_timeout", CmapValue::U32(timeouts.msgwait_s));
        }
    }
    entries
}

/// Queues, each with the number of its entries.
pub(crate) fn queues(all: &[(&str, usize)]) -> Vec<CmapEntry> {
    let value = |length| CmapValue::U32(u32::try_from(length).unwrap_or(u32::MAX));
    all.iter().map(|(name, length)| entry(&format!("queue.{name}"), value(*length))).collect()
}

pub(crate) fn witness(is_connected: bool, failures: Option<u32>) -> Vec<CmapEntry> {
    let (key, value) = match failures {
        None => return Vec::new(),
        Some(_) if is_connected => (crm_api::witness::CONNECTED, 1),
        Some(count) => (crm_api::witness::FAILURES, count),
    };
    vec![CmapEntry { key: key.to_owned(), value: CmapValue::U32(value) }]
}

/// Histogram of this node's planning times since startup.
#[derive(Debug, Default)]
pub(crate) struct Durations {
    count: u64,
    total: Duration,
    /// Cumulative count for each bound in [`WITHIN_MS`].
    within: [u64; WITHIN_MS.len()],
}

impl Durations {
    pub(crate) fn add(&mut self, took: Duration) {
        self.count += 1;
        self.total = self.total.saturating_add(took);
        for (limit_ms, count) in WITHIN_MS.iter().zip(&mut self.within) {
            *count += u64::from(took <= Duration::from_millis(*limit_ms));
        }
    }

    pub(crate) fn statistics(&self) -> Vec<CmapEntry> {
        let total_us = u64::try_from(self.total.as_micros()).unwrap_or(u64::MAX);
        let within = WITHIN_MS.iter().zip(self.within);
        let within = within.map(|(limit_ms, count)| (format!("within_ms.{limit_ms}"), count));
        let all = [("count".to_owned(), self.count), ("total_us".to_owned(), total_us)];
        let all = all.into_iter().chain(within);
        all.map(|(name, value)| entry(&format!("planning.{name}"), CmapValue::U64(value))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(entries: Vec<CmapEntry>) -> Vec<String> {
        entries.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn disk_statistics_include_state_and_known_timeouts() {
        let timeouts = Timeouts { watchdog_s: 5, allocate_s: 2, loop_s: 1, msgwait_s: 10 };
        let all = [("/dev/vdc", true), ("/dev/vdd", false)];
        let expected = [
            "stats.systole.sbd.0.device (str) = /dev/vdc",
            "stats.systole.sbd.0.status (str) = healthy",
            "stats.systole.sbd.0.watchdog_timeout (u32) = 5",
            "stats.systole.sbd.0.msgwait_timeout (u32) = 10",
            "stats.systole.sbd.1.device (str) = /dev/vdd",
            "stats.systole.sbd.1.status (str) = unhealthy",
        ];
        assert_eq!(text(disks(all.into_iter(), &timeouts)), expected);
    }

    #[test]
    fn durations_are_counted_in_buckets() {
        let mut planning = Durations::default();
        [3, 10, 60_000].iter().for_each(|ms| planning.add(Duration::from_millis(*ms)));
        let all = text(planning.statistics());
        for expected in [
            "count (u64) = 3",
            "total_us (u64) = 60013000",
            "within_ms.1 (u64) = 0",
            "within_ms.5 (u64) = 1",
            "within_ms.10 (u64) = 2",
            "within_ms.30000 (u64) = 2",
        ] {
            assert!(all.contains(&format!("stats.systole.planning.{expected}")), "{all:?}");
        }
    }
}
