//! Checks what the members have concluded about their wall clocks, which are set and stepped at random.

use cib_model::clock_offset;

use super::{World, replicas};

/// Two rounds of measurement can each be wrong by a second.
const ERROR_MS: u64 = 2_200;
/// The nodes call a smaller difference agreement.
const AGREEMENT_MS: u64 = 3_000;

impl World {
    /// Call at rest. All members must date incidents alike, and name a clock exactly if some clocks differ.
    pub(super) fn check_clocks(&mut self) {
        let attribute = format!("{}{}", clock_offset::PREFIX, clock_offset::ID);
        let mut log_times = Vec::new();
        let mut host_times = Vec::new();
        let mut is_any_named = false;

        for (host, node) in replicas(&self.hosts) {
            // Such a host drifts by seconds between two rounds, which no real one does.
            if host.slow_percent != 0 {
                return;
            }
            log_times.push(node.incident_time_ms(host.local(self.now)));
            host_times.push(u64::try_from(host.clock.as_millis()).unwrap_or(u64::MAX));
            is_any_named |= node.attributes().get(node.name(), &attribute).is_some();
        }

        self.checker.require(spread(&log_times) <= ERROR_MS, || {
            format!("the members date incidents differently: {log_times:?}")
        });

        let difference_ms = spread(&host_times);
        let is_right = if is_any_named {
            difference_ms + ERROR_MS >= AGREEMENT_MS
        } else {
            difference_ms < 2 * AGREEMENT_MS + ERROR_MS
        };
        self.checker.require(is_right, || {
            format!("a wrong clock is named: {is_any_named}, although the clocks began at {host_times:?}")
        });
    }
}

fn spread(times: &[u64]) -> u64 {
    times.iter().max().zip(times.iter().min()).map_or(0, |(latest, earliest)| latest - earliest)
}
