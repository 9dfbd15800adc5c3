//! Compares `systole health` and `systole incident` with what the clients saw.

use std::fmt;
use std::time::{Duration, Instant};

use anyhow::ensure;
use serde_json::Value;
use tests_lab::Database;

use super::clients::Outage;
use super::site::Site;

/// A shorter outage may fall between two polls.
const VISIBLE_S: f64 = 2.0;
/// Allowance for the clients' pauses and timeouts.
const TOLERANCE_S: f64 = 1.0;
const HEALTH_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Ok,
    Warning,
    Critical,
    Unknown,
}

pub(super) struct Sample {
    at: Instant,
    state: State,
}

pub(super) fn health(site: &Site) -> anyhow::Result<Sample> {
    let ask = || site.exec(site.observer(), &["systole", "health"], HEALTH_TIMEOUT);
    // The observer of a pair may be fenced just now.
    let output = ask().or_else(|_| ask())?;
    let state = match output.code() {
        Some(0) => State::Ok,
        Some(1) => State::Warning,
        Some(2) => State::Critical,
        _ => State::Unknown,
    };
    Ok(Sample { at: Instant::now(), state })
}

/// A new cluster's health is unknown until its fence devices are verified, which would count as noticing the fault.
pub(super) fn wait_for_no_problem(site: &Site) -> anyhow::Result<()> {
    let is_ok = || health(site).is_ok_and(|sample| sample.state == State::Ok);
    ensure!(Database::holds_soon(is_ok), "the cluster is not healthy before the fault");
    Ok(())
}

/// Health agrees if it reports a problem before an outage ends, and is critical at the end only if a service is down.
/// While outages keep recurring, it has to report some problem.
pub(super) fn judge_health(began: Instant, samples: &[Sample], outage: &Outage) -> Verdict {
    let noticed = samples.iter().find(|sample| sample.state != State::Ok).map(|sample| sample.at);
    let is_in_time = match outage.gaps.last() {
        Some(gap) if outage.seconds() >= VISIBLE_S => noticed.is_some_and(|at| at <= gap.end),
        _ => true,
    };
    let ends_critical = samples.last().is_some_and(|sample| sample.state == State::Critical);

    let text = match noticed {
        Some(at) => format!("after {:.0}", (at - began).as_secs_f64()),
        None => "none".to_owned(),
    };
    let ends_alike = if outage.keeps_recurring() {
        samples.last().is_some_and(|sample| sample.state != State::Ok)
    } else {
        ends_critical == outage.is_ongoing
    };
    Verdict { text, agrees: is_in_time && ends_alike }
}

/// The incidents agree if their range of downtime contains the clients' outage.
pub(super) fn judge_incidents(site: &Site, outage: &Outage) -> anyhow::Result<Verdict> {
    let incidents: Vec<Value> =
        serde_json::from_value(site.json(site.observer(), "incident list")?)?;
    if incidents.iter().any(|incident| incident["state"] == "ongoing") {
        let agrees = outage.is_ongoing || outage.keeps_recurring();
        return Ok(Verdict { text: "ongoing".to_owned(), agrees });
    }

    let total_s = |field: &str| {
        let total_ms = incidents.iter().filter_map(|incident| incident[field].as_u64()).sum();
        Duration::from_millis(total_ms).as_secs_f64()
    };
    let min_s = total_s("downtime_min_ms");
    let max_s = total_s("downtime_max_ms");
    let is_within = (min_s - TOLERANCE_S..=max_s + TOLERANCE_S).contains(&outage.seconds());

    let text =
        if incidents.is_empty() { "none".to_owned() } else { format!("{min_s:.1} to {max_s:.1}") };
    Ok(Verdict { text, agrees: is_within && !outage.is_ongoing })
}

/// What Systole has reported, and whether the clients saw the same.
pub(super) struct Verdict {
    text: String,
    pub(super) agrees: bool,
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mark = if self.agrees { "" } else { " (disagrees)" };
        write!(f, "{}{mark}", self.text)
    }
}
