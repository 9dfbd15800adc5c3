//! The report of the last failover drill, as users see it.

use std::fmt;

use cib_xml::Doc;
use common_text::format::duration;
use common_text::single_line;
use crm_health::failover::Survey;
use crm_procedures::kinds::drill::Event;
use crm_procedures::kinds::drill::report::{self as stored, ClientResult, StepResult};
use serde::Serialize;
use utoipa::ToSchema;

use crate::Cluster;
use crate::records::incident::{self, Incident};
use crate::state::status::view_of;

/// A forecast may be off by this much: see the simulator's comparison.
const TOLERANCE_MS: u64 = 2000;
/// The lines of a failed service's log that a report quotes.
const LOG_LINES: usize = 3;
/// An incident is dated by the first sign of its failure, which may be on another node's clock.
const INCIDENT_MARGIN_MS: u64 = 60_000;

/// The result of a failover drill.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = DrillReport)]
pub struct Report {
    /// `passed`, `failed` or `interrupted`.
    pub verdict: Verdict,
    /// The result in one sentence.
    pub summary: String,
    /// Who began it.
    pub user: String,
    /// In seconds since the epoch.
    pub began_s: i64,
    pub took_ms: u64,
    pub steps: Vec<Step>,
    /// What it has left out or could not put back, and the failures that still stand.
    pub remarks: Vec<String>,
    /// The changes since then that it has not tested.
    pub outdated_by: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[schema(as = DrillVerdict)]
pub enum Verdict {
    Passed,
    Failed,
    /// The forecast spoke against the step.
    NotCaused,
    Interrupted,
    /// The drill ended before the step.
    NotReached,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = DrillStep)]
pub struct Step {
    /// Such as `www moves to beta`.
    pub title: String,
    /// `move`, `kill`, `fence-test`, `watchdog-test`, `power-off`, `cut-off`, `pull-cords` or `pull-cables`.
    pub kind: String,
    /// The service that is moved or killed.
    pub service: Option<String>,
    /// The node that fails, or to which the service moves.
    pub node: String,
    pub verdict: Verdict,
    /// The downtime by the forecast just before the step.
    pub forecast_ms: Option<u64>,
    /// Whether some operation had never been measured, so that the forecast was too short.
    pub is_minimum: bool,
    /// The longest interruption that a client saw. Without `clients`, the time until the agents had done their work.
    pub measured_ms: Option<u64>,
    pub clients: Vec<Client>,
    /// Why it has not passed.
    pub reason: Option<String>,
    /// The last output of the service that has failed.
    pub log: Vec<String>,
    /// Where the services ran after a step that has not passed.
    pub aftermath: Option<String>,
    pub timeline: Vec<Entry>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = DrillClient)]
pub struct Client {
    /// `null` for the user's own command.
    pub service: Option<String>,
    /// Such as `HTTP requests to 192.0.2.1:80`.
    pub title: String,
    /// The node on which it ran.
    pub node: String,
    /// The requests that were answered.
    pub successes: u64,
    /// The longest interruption.
    pub downtime_ms: u64,
    pub interruptions: usize,
    /// Its last error, if it was not served in the end.
    pub error: Option<String>,
    /// For a database: the acknowledged commits, and how many of them were missing afterwards.
    pub commits: Option<u64>,
    pub lost_commits: Option<u64>,
}

/// Something that the drill did or saw.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = DrillEntry)]
pub struct Entry {
    /// From the beginning of the step.
    pub after_ms: u64,
    pub text: String,
}

/// `None` if there has been no drill, or if ACLs hide its report.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn last(cluster: &mut Cluster) -> anyhow::Result<Option<Report>> {
    let cib = cluster.cib()?;
    let Some(stored) = stored::Report::read(&cib) else { return Ok(None) };

    // The report is complete without the log, which not every user may read.
    let has_culprit = stored.steps.iter().any(|step| step.culprit.is_some());
    let incidents =
        if has_culprit { incident::list(cluster).unwrap_or_default() } else { Vec::new() };
    let mut report = Report::of(&stored, &cib, &incidents);

    let results = cluster.failover_checks()?.unwrap_or_default();
    let failures = Survey::new(&view_of(cib), &results).standing_failures().into_iter();
    report.remarks.extend(failures.map(|failure| format!("Not yet cleared: {failure}.")));
    Ok(Some(report))
}

/// As [`last`], without the logs.
pub fn summary_of(cib: &Doc) -> Option<Report> {
    Some(Report::of(&stored::Report::read(cib)?, cib, &[]))
}

impl Verdict {
    fn of(stored: stored::Verdict) -> Verdict {
        match stored {
            stored::Verdict::Passed => Verdict::Passed,
            stored::Verdict::Failed => Verdict::Failed,
            stored::Verdict::NotCaused => Verdict::NotCaused,
            stored::Verdict::Interrupted => Verdict::Interrupted,
            stored::Verdict::NotReached => Verdict::NotReached,
        }
    }

    pub fn is_bad(self) -> bool {
        matches!(self, Verdict::Failed | Verdict::NotCaused)
    }
}

impl Report {
    fn of(stored: &stored::Report, cib: &Doc, incidents: &[Incident]) -> Report {
        let began_ms = stored.began_s.unsigned_abs().saturating_mul(1000);
        let period = began_ms.saturating_sub(INCIDENT_MARGIN_MS)
            ..began_ms + stored.took_ms + INCIDENT_MARGIN_MS;
        let log_of = |(resource, node): &(String, String)| {
            let logs = incidents.iter().flat_map(|incident| &incident.logs);
            let mut own =
                logs.filter(|log| log.node == *node && log.resource.as_ref() == Some(resource));
            own.rfind(|log| period.contains(&log.at_ms)).map(|log| log.most_telling(LOG_LINES))
        };

        let steps = stored
            .steps
            .iter()
            .map(|step| Step::of(step, step.culprit.as_ref().and_then(log_of).unwrap_or_default()));
        let steps = Vec::from_iter(steps);
        let passed = steps.iter().filter(|step| step.verdict == Verdict::Passed).count();
        let took = duration(stored.took_ms);
        let reason = stored.reason.as_deref().unwrap_or_default();

        let verdict = Verdict::of(stored.verdict);
        let summary = match verdict {
            Verdict::Passed => format!("The drill has passed all {passed} steps, in {took}."),
            Verdict::Interrupted => format!(
                "The drill was interrupted after {passed} of {} steps: {reason}.",
                steps.len()
            ),
            _ if steps.iter().any(|step| step.verdict.is_bad()) => {
                format!("The drill has FAILED: {passed} of {} steps have passed.", steps.len())
            }
            _ => format!("The drill has FAILED after {passed} of {} steps: {reason}.", steps.len()),
        };

        Report {
            verdict,
            summary,
            user: stored.user.clone(),
            began_s: stored.began_s,
            took_ms: stored.took_ms,
            steps,
            remarks: stored.remarks.clone(),
            outdated_by: stored.changes_since(cib),
        }
    }

    /// When it ended, in seconds since the epoch.
    pub fn ended_s(&self) -> i64 {
        self.began_s.saturating_add((self.took_ms / 1000).cast_signed())
    }

    /// Its time and its author, as a sentence.
    pub fn origin(&self) -> String {
        format!(
            "Begun by {} at {}.",
            self.user,
            crate::time(self.began_s.unsigned_abs().saturating_mul(1000))
        )
    }

    /// The remarks, and what has outdated the result.
    pub fn notes(&self) -> Vec<String> {
        let mut notes = self.remarks.clone();
        if !self.outdated_by.is_empty() {
            notes.push(format!(
                "Since then, {}. Run the drill again.",
                self.outdated_by.join(", and ")
            ));
        }
        notes
    }
}

/// Whole seconds, rounded up, as in the forecast's table.
pub(super) fn forecast_text(ms: u64, is_minimum: bool) -> String {
    format!("{} s{}", ms.div_ceil(1000), if is_minimum { " or more" } else { "" })
}

impl Step {
    fn of(stored: &StepResult, log: Vec<String>) -> Step {
        let (kind, service) = match &stored.event {
            Event::Move { service, .. } => ("move", Some(service)),
            Event::Kill { service, .. } => ("kill", Some(service)),
            Event::FenceTest { .. } => ("fence-test", None),
            Event::WatchdogTest { .. } => ("watchdog-test", None),
            Event::PowerOff { .. } => ("power-off", None),
            Event::CutOff { .. } => ("cut-off", None),
            Event::PullCords { .. } => ("pull-cords", None),
            Event::PullCables { .. } => ("pull-cables", None),
        };

        let began_ms = stored.timeline.first().map_or(0, |(at_ms, _)| *at_ms);
        let entry = |(at_ms, text): &(u64, String)| Entry {
            after_ms: at_ms.saturating_sub(began_ms),
            text: text.clone(),
        };
        Step {
            title: stored.title.clone(),
            kind: kind.to_owned(),
            service: service.cloned(),
            node: stored.event.node().to_owned(),
            verdict: Verdict::of(stored.verdict),
            forecast_ms: stored.forecast.map(|forecast| forecast.downtime_ms),
            is_minimum: stored.forecast.is_some_and(|forecast| forecast.is_minimum),
            measured_ms: stored.downtime_ms,
            clients: stored.clients.iter().map(Client::of).collect(),
            reason: stored.reason.clone(),
            log,
            aftermath: stored.aftermath.clone(),
            timeline: stored.timeline.iter().map(entry).collect(),
        }
    }

    pub fn forecast(&self) -> String {
        self.forecast_ms.map_or("-".to_owned(), |ms| forecast_text(ms, self.is_minimum))
    }

    /// The time of a step that has failed is that of its aftermath.
    pub fn measured(&self) -> String {
        match (self.verdict, self.measured_ms) {
            (Verdict::Passed, Some(0)) => "0 s".to_owned(),
            (Verdict::Passed, Some(ms)) => duration(ms.max(100)),
            _ => "-".to_owned(),
        }
    }

    /// The verdict, and then whatever explains it.
    pub fn result_lines(&self) -> Vec<String> {
        let reason = self.reason.as_deref().unwrap_or_default();
        let mut lines = vec![match self.verdict {
            Verdict::Passed => self.passed_text(),
            Verdict::Failed => format!("FAILED: {reason}"),
            Verdict::NotCaused => format!("NOT CAUSED: {reason}"),
            Verdict::Interrupted => format!("interrupted: {reason}"),
            Verdict::NotReached => "not reached".to_owned(),
        }];
        lines.extend(self.log.iter().map(|line| format!("log: {line}")));

        if let Some(aftermath) = &self.aftermath {
            let outage =
                self.measured_ms.filter(|ms| *ms > 0).map(|ms| format!(", after {}", duration(ms)));
            lines.push(format!("{aftermath}{}", outage.unwrap_or_default()));
        }
        lines
    }

    fn passed_text(&self) -> String {
        let mut parts = vec!["ok".to_owned()];
        if let (Some(forecast_ms), Some(measured_ms), false) =
            (self.forecast_ms, self.measured_ms, self.is_minimum)
            && measured_ms > forecast_ms + TOLERANCE_MS
        {
            parts.push("SLOWER than forecast".to_owned());
        }

        let commits = Vec::from_iter(self.clients.iter().filter_map(|client| client.commits));
        if !commits.is_empty() {
            let lost: u64 = self.clients.iter().filter_map(|client| client.lost_commits).sum();
            parts.push(format!("{lost} of {} commits lost", commits.iter().sum::<u64>()));
        }
        if self.clients.is_empty() {
            parts.push("only the agents were asked".to_owned());
        }
        parts.join(", ")
    }

    /// For each entry of the timeline, the beginning and the width of the time until the next, in per mille of the step.
    pub fn bars(&self) -> Vec<(u64, u64)> {
        const VISIBLE: u64 = 10;
        let whole_ms = self.timeline.last().map_or(1, |last| last.after_ms.max(1));
        let position = |entry: &Entry| entry.after_ms * 1000 / whole_ms;

        let mut bars = Vec::new();
        for (at, entry) in self.timeline.iter().enumerate() {
            let end = self.timeline.get(at + 1).map_or(0, position);
            bars.push((
                position(entry).min(1000 - VISIBLE),
                end.saturating_sub(position(entry)).max(VISIBLE),
            ));
        }
        bars
    }
}

impl Client {
    fn of(stored: &ClientResult) -> Client {
        let measurement = &stored.measurement;
        Client {
            service: stored.service.clone(),
            title: stored.title.clone(),
            node: stored.node.clone(),
            successes: measurement.successes,
            downtime_ms: measurement.downtime_ms(),
            interruptions: measurement.outages.len(),
            error: measurement.unserved.clone(),
            commits: measurement.commits.map(|commits| commits.acknowledged),
            lost_commits: measurement.commits.and_then(|commits| commits.lost),
        }
    }

    /// What it saw, as a sentence.
    pub fn sentence(&self) -> String {
        let seen = match (&self.error, self.interruptions) {
            (Some(error), _) => format!("not served in the end ({error})"),
            (None, 0) => "no interruption".to_owned(),
            (None, 1) => format!("interrupted for {}", duration(self.downtime_ms)),
            (None, count) => {
                format!("interrupted {count} times, for up to {}", duration(self.downtime_ms))
            }
        };
        format!("From {}, {}: {seen}; {} answers.", self.node, self.title, self.successes)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rows = vec![["step", "forecast", "measured", ""].map(str::to_owned)];
        for step in &self.steps {
            let mut figures = [step.title.clone(), step.forecast(), step.measured()];
            for line in step.result_lines() {
                let [title, forecast, measured] = std::mem::take(&mut figures);
                rows.push([title, forecast, measured, line]);
            }
        }

        for line in common_text::format::table(&rows, 4) {
            writeln!(f, "{}", single_line(&line))?;
        }

        write!(f, "\n{} {}", single_line(&self.summary), single_line(&self.origin()))?;
        for note in self.notes() {
            write!(f, "\n{}", single_line(&note))?;
        }
        Ok(())
    }
}
