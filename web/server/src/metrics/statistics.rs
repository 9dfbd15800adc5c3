//! Metrics that only the daemon can provide, because its process and the fencing disks belong to root. They
//! come from its statistics, which `corosync-cmapctl -m stats` also shows.

use std::collections::BTreeMap;
use std::fmt;

use admin_ops::Cluster;
use anyhow::bail;
use crm_api::{Request, Response};
use prometheus_client::encoding::{EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

use super::{Labels, many};

/// Key prefix.
const PREFIX: &str = "stats.systole.";

/// The statistics by key suffix. A daemon of another release may have different ones.
pub(super) struct Statistics(BTreeMap<String, String>);

impl Statistics {
    pub(super) fn read(cluster: &mut Cluster) -> anyhow::Result<Statistics> {
        match cluster.ask(Request::Cmap { prefix: PREFIX.to_owned() })? {
            Response::Cmap(keys) => {
                Ok(Statistics::of(keys.into_iter().map(|(key, _, value)| (key, value))))
            }
            _ => bail!("unexpected response from the daemon"),
        }
    }

    fn of(all: impl Iterator<Item = (String, String)>) -> Statistics {
        let own =
            |(key, value): (String, String)| Some((key.strip_prefix(PREFIX)?.to_owned(), value));
        Statistics(all.filter_map(own).collect())
    }

    pub(super) fn register(&self, to: &mut Registry) {
        self.disks(to);
        let queues = self.0.iter().filter_map(|(key, length)| {
            let queue = key.strip_prefix("queue.")?.to_owned();
            Some((vec![("queue", queue)], length.parse().ok()?))
        });
        let help = "The number of queued or running items in each queue of this node's daemon";
        many(to, "systole_queue_length", help, queues);
        if let Some(planning) = self.planning() {
            let help = "Time spent computing transitions while this node was the DC";
            to.register("systole_planning_seconds", help, planning);
        }
    }

    /// `None` if the daemon does not provide this histogram.
    fn planning(&self) -> Option<Durations> {
        let value = |name: &str| self.0.get(&format!("planning.{name}"))?.parse::<u64>().ok();
        let (count, total_us) = (value("count")?, value("total_us")?);
        let limits = self.0.iter().filter_map(|(key, count)| {
            let limit_ms = key.strip_prefix("planning.within_ms.")?.parse::<u64>().ok()?;
            Some((limit_ms, count.parse::<u64>().ok()?))
        });
        let (mut buckets, mut below) = (Vec::new(), 0);
        for (limit_ms, within) in limits.collect::<BTreeMap<u64, u64>>() {
            buckets.push((limit_ms as f64 / 1000.0, within.saturating_sub(below)));
            below = within;
        }
        buckets.push((f64::INFINITY, count.saturating_sub(below)));
        Some(Durations { count, total_s: total_us as f64 / 1e6, buckets })
    }

    fn disks(&self, to: &mut Registry) {
        let (mut states, mut timeouts) = (Vec::new(), Vec::new());
        for at in 0.. {
            let value = |name: &str| self.0.get(&format!("sbd.{at}.{name}"));
            let (Some(device), Some(status)) = (value("device"), value("status")) else { break };
            let labels = |name, value: &str| -> Labels {
                vec![("device", device.clone()), (name, value.to_owned())]
            };
            states.push((labels("status", status), 1.0));
            for kind in ["watchdog", "msgwait"] {
                let seconds = value(&format!("{kind}_timeout")).and_then(|text| text.parse().ok());
                timeouts.extend(seconds.map(|seconds: f64| (labels("type", kind), seconds)));
            }
        }
        if !states.is_empty() {
            let help = "This node's SBD devices and their status; always 1";
            many(to, "ha_cluster_sbd_devices", help, states);
            let help = "The timeouts configured on the SBD devices, in seconds";
            many(to, "ha_cluster_sbd_timeouts", help, timeouts);
        }
    }
}

/// A histogram that the daemon has collected.
#[derive(Debug)]
struct Durations {
    count: u64,
    total_s: f64,
    /// Upper bounds in seconds, each with its non-cumulative count.
    buckets: Vec<(f64, u64)>,
}

impl EncodeMetric for Durations {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        encoder.encode_histogram::<NoLabelSet>(self.total_s, self.count, &self.buckets, None)
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Histogram
    }
}

/// Statistics of a node with two disks, one of them unreadable.
#[cfg(test)]
pub(super) fn recorded() -> Statistics {
    let all = [
        ("sbd.0.device", "/dev/vdc"),
        ("sbd.0.status", "healthy"),
        ("sbd.0.watchdog_timeout", "5"),
        ("sbd.0.msgwait_timeout", "10"),
        ("sbd.1.device", "/dev/vdd"),
        ("sbd.1.status", "unhealthy"),
        ("queue.requests", "7"),
        ("planning.count", "3"),
        ("planning.total_us", "60013000"),
        ("planning.within_ms.5", "1"),
        ("planning.within_ms.10", "2"),
        ("planning.within_ms.30000", "2"),
    ];
    Statistics::of(all.into_iter().map(|(key, value)| (format!("{PREFIX}{key}"), value.to_owned())))
}
