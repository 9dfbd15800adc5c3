//! Compares the table of `systole check` with what the clients then see.

use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use serde_json::Value;
use tests_lab::NodeFault;

use super::events::Event;
use crate::faults::clients::Outage;
use crate::faults::site::Site;

const TOLERANCE: Duration = Duration::from_secs(2);
/// What each client needs, in the order of [`Clients::outages`](crate::faults::clients::Clients::outages).
const SERVICES: [&str; 3] = ["address", "web", "pg"];

/// The forecast for the services of a node that is about to fail.
pub(super) struct Expected {
    /// For each client: the time of its outage, and whether it may be longer.
    times: Vec<(Duration, bool)>,
}

impl Expected {
    /// `None` unless the event is a failure that the table has.
    pub(super) fn of(site: &Site, event: Event, victim: &str) -> anyhow::Result<Option<Expected>> {
        let failure = match event {
            Event::Fault(NodeFault::HostOff) => "switched-off",
            Event::Isolation => "cut-off",
            _ => return Ok(None),
        };

        let report = site.sh(site.observer(), "systole check --recheck --json || test $? = 190")?;
        let table = &serde_json::from_str::<Value>(&report)?["forecast"];
        let row = list(&table["rows"])
            .iter()
            .find(|row| row["failure"] == failure && list(&row["nodes"]).contains(&victim.into()))
            .with_context(|| format!("no row for {victim} in {table}"))?;

        let mut times = Vec::new();
        for service in SERVICES {
            let has_it = |column: &Value| list(&column["services"]).contains(&service.into());
            let position = list(&table["columns"]).iter().position(has_it);
            let cell =
                &row["cells"][position.with_context(|| format!("no {service} in {table}"))?];
            let Some(total_ms) =
                cell["total_ms"].as_u64().filter(|_| cell["outcome"] == "recovered")
            else {
                bail!("{service} is not expected to be recovered: {table}");
            };
            times.push((Duration::from_millis(total_ms), cell["is_minimum"] == true));
        }
        Ok(Some(Expected { times }))
    }

    /// A node that is cut off may serve its clients until it is fenced, so what counts is the end of each outage.
    pub(super) fn compare(
        &self,
        failed_at: Instant,
        outages: &[Option<Outage>; 3],
    ) -> anyhow::Result<()> {
        for ((service, (expected, is_minimum)), outage) in
            SERVICES.iter().zip(&self.times).zip(outages)
        {
            let gap = outage.as_ref().and_then(|outage| outage.gaps.first());
            let back_after =
                gap.with_context(|| format!("{service} had no outage"))?.end - failed_at;
            eprintln!("  {service}: back after {back_after:.1?}, forecast {expected:.1?}");

            let is_too_late = !is_minimum && back_after > *expected + TOLERANCE;
            ensure!(
                back_after + TOLERANCE >= *expected && !is_too_late,
                "{service} was back after {back_after:.1?}, but the forecast was {expected:.1?}"
            );
        }
        Ok(())
    }
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
