//! Statistics of repeated operations.

use std::time::Duration;

use serde_json::{Value, json};

/// The durations of repeated operations.
pub(super) struct Times {
    pub(super) name: String,
    sorted: Vec<Duration>,
    /// Elapsed time from the start of the first operation to the end of the last.
    total: Duration,
    /// Pacemaker's median, if it was measured.
    pub(super) other: Option<Duration>,
    /// CPU time of all daemons during the operations.
    pub(super) cpu: Duration,
}

impl Times {
    pub(super) fn new(name: String, mut times: Vec<Duration>, total: Duration) -> Times {
        times.sort();
        Times { name, sorted: times, total, other: None, cpu: Duration::ZERO }
    }

    pub(super) fn quantile(&self, percent: usize) -> Duration {
        let at = (self.sorted.len() * percent).div_ceil(100).max(1) - 1;
        self.sorted.get(at).copied().unwrap_or_default()
    }

    pub(super) fn per_second(&self) -> f64 {
        self.sorted.len() as f64 / self.total.as_secs_f64().max(1e-9)
    }

    /// CPU time of all daemons per operation.
    pub(super) fn cpu_each(&self) -> Duration {
        self.cpu / u32::try_from(self.sorted.len().max(1)).unwrap_or(u32::MAX)
    }

    pub(super) fn json(&self) -> Value {
        json!({
            "name": self.name,
            "median_ms": ms(self.quantile(50)),
            "p99_ms": ms(self.quantile(99)),
            "per_second": self.per_second(),
            "other_median_ms": self.other.map(ms),
            "daemons_cpu_ms": ms(self.cpu_each()),
        })
    }
}

pub(super) fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_measured_values() {
        let times = (1..=100).rev().map(Duration::from_millis).collect();
        let times = Times::new("x".into(), times, Duration::from_secs(2));
        assert_eq!(times.quantile(50), Duration::from_millis(50));
        assert_eq!(times.quantile(99), Duration::from_millis(99));
        assert_eq!(times.per_second(), 50.0);
        let none = Times::new("x".into(), Vec::new(), Duration::ZERO);
        assert_eq!(none.quantile(99), Duration::ZERO);
    }
}
