//! Measures the load of this host.

use std::fs;
use std::time::{Duration, Instant};

use crm_node::Load;

/// Sampling interval. The kernel's value is a one-minute average.
const PERIOD: Duration = Duration::from_secs(10);

/// The figures of proc_loadavg(5).
const LOAD: &str = "/proc/loadavg";

/// Samples the load of this host periodically.
pub(crate) struct LoadMeter {
    read_at: Option<Instant>,
    /// See [`Load::limit`].
    limit: Option<u32>,
}

impl LoadMeter {
    pub(crate) fn new(limit: Option<u32>) -> LoadMeter {
        LoadMeter { read_at: None, limit }
    }

    /// The load, if it is time for a new value.
    pub(crate) fn read(&mut self) -> Option<Load> {
        if self.read_at.is_some_and(|at| at.elapsed() < PERIOD) {
            return None;
        }
        self.read_at = Some(Instant::now());
        let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get());
        let text = fs::read_to_string(LOAD).unwrap_or_default();
        parse(&text, u32::try_from(cores).unwrap_or(u32::MAX), self.limit)
    }
}

/// The average of the last minute comes first.
fn parse(text: &str, cores: u32, limit: Option<u32>) -> Option<Load> {
    let processes: f64 = text.split_whitespace().next()?.parse().ok()?;
    let percent = (processes * 100.0 / f64::from(cores)) as u32;
    Some(Load { cores, percent, limit })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_load_is_that_of_all_processors() {
        let load = parse("3.20 1.15 0.90 2/345 6789\n", 4, Some(9));
        assert_eq!(load, Some(Load { cores: 4, percent: 80, limit: Some(9) }));
        assert_eq!(parse("", 4, None), None);
        assert!(LoadMeter::new(None).read().is_some());
    }
}
