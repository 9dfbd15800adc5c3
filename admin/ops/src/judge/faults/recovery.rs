//! Expected recovery times: the cluster's timers, and the longest path through the recovery's operations.

use std::fmt;
use std::time::Duration;

use crm_api::{Request, Response};
use crm_health::forecast::{Durations, Forecast, Outlook};
use crm_history::Entry;
use serde::Serialize;

use crate::Cluster;

/// The number of history entries that are read.
const HISTORY: u32 = 200;
/// The number of unmeasured steps that the text names.
const SHOWN_MAX: usize = 4;

/// The expected time from a failure until its resources run again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, utoipa::ToSchema)]
#[schema(as = RecoveryTime)]
pub struct Recovery {
    /// The failure, such as `node1 is lost`.
    pub fault: String,
    /// The sum of the following three times, in milliseconds.
    pub total_ms: u64,
    /// The time until the recovery from the loss of a node begins, or a resource's monitor interval.
    pub detection_ms: u64,
    /// The time for fencing.
    pub fencing_ms: u64,
    /// The time for resource operations.
    pub operations_ms: u64,
    /// The steps that have never been measured, and count as zero.
    pub unmeasured: Vec<String>,
}

impl fmt::Display for Recovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = |ms: u64| format!("{:.1} s", ms.div_ceil(100) as f64 / 10.0);
        let rest = if self.unmeasured.is_empty() { "" } else { " plus unmeasured steps" };
        write!(f, "{}: about {}{rest} (", self.fault, seconds(self.total_ms))?;
        for (name, ms) in [("detection", self.detection_ms), ("fencing", self.fencing_ms)] {
            if ms > 0 {
                write!(f, "{name} {}, ", seconds(ms))?;
            }
        }
        write!(f, "operations {}", seconds(self.operations_ms))?;
        let (shown, more) = self.unmeasured.split_at(self.unmeasured.len().min(SHOWN_MAX));
        if !shown.is_empty() {
            write!(f, "; never measured: {}", shown.join(", "))?;
        }
        if !more.is_empty() {
            write!(f, " and {} more", more.len())?;
        }
        f.write_str(")")
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Adds the times of the operations in the daemon's history.
pub(super) fn add_history(cluster: &mut Cluster, durations: &mut Durations) -> anyhow::Result<()> {
    let history = cluster.request_if_allowed(Request::History { id: None, limit: HISTORY })?;
    let Some(Response::History(lines)) = history else { return Ok(()) };

    for line in lines {
        let Ok(Entry::Transition(transition)) = serde_json::from_str(&line) else { continue };
        for action in transition.actions.iter().filter(|action| action.good) {
            if let Some(ms) = action.ran_ms {
                durations.add(&action.resource, &action.action, Duration::from_millis(ms));
            }
        }
    }
    Ok(())
}

/// The time until the last service is back. `None` if nothing has been measured, or no service is interrupted.
pub(super) fn of(fault: &str, forecast: &Forecast<'_>, outlook: &Outlook<'_>) -> Option<Recovery> {
    let delays = outlook.fates.iter().filter_map(|fate| fate.outcome.delay());
    let slowest =
        delays.max_by_key(|delay| delay.total()).filter(|_| !forecast.durations().is_empty())?;

    let mut unmeasured = outlook.unmeasured.clone();
    if !forecast.has_timers() && !outlook.lost.is_empty() {
        unmeasured.extend(["detection".to_owned(), "fencing".to_owned()]);
    }
    Some(Recovery {
        fault: fault.to_owned(),
        total_ms: millis(slowest.detection) + millis(slowest.fencing) + millis(slowest.operations),
        detection_ms: millis(slowest.detection),
        fencing_ms: millis(slowest.fencing),
        operations_ms: millis(slowest.operations),
        unmeasured: unmeasured.into_iter().collect(),
    })
}
