//! The report of a failover drill, as users see it.

use std::fmt;

use admin_base::dates::Date;
use cib_xml::Doc;
use common_text::format::{duration, listed};
use common_text::single_line;
use crm_health::failover::Survey;
use crm_procedures::kinds::drill::Event;
use crm_procedures::kinds::drill::report::{self as stored, ClientResult, StepResult};
use serde::Serialize;
use utoipa::ToSchema;

use crate::Cluster;
use crate::records::incident::{self, Incident};
use crate::shared::edit::no_such;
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
    /// The time of its beginning in UTC, such as `20270108-114500`.
    pub id: String,
    /// The cluster's name. This and the next three are `null` for a drill of release 0.6.0.
    pub cluster: Option<String>,
    /// The release of Systole that has run it.
    pub release: Option<String>,
    /// The version of the configuration, with a digest of its resources, constraints and fencing levels.
    pub configuration: Option<String>,
    /// The command that has begun it.
    pub scope: Option<String>,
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
    /// Those of the remarks that say what was not tested.
    pub not_tested: Vec<String>,
    /// The services that have moved, but have not served a client.
    pub unproven: Vec<String>,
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
    /// The other services that a move or a kill has interrupted.
    pub also_interrupted: Vec<String>,
    /// It has passed, but no client was served.
    pub is_unproven: bool,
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
    /// Those, up to the eight longest.
    pub outages: Vec<Outage>,
    /// Its last error, if it was not served in the end.
    pub error: Option<String>,
    /// For a database: the acknowledged commits, and how many of them were missing afterwards.
    pub commits: Option<u64>,
    pub lost_commits: Option<u64>,
}

/// A time in which a client was not served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = DrillOutage)]
pub struct Outage {
    /// From the beginning of the step.
    pub after_ms: u64,
    pub lasted_ms: u64,
}

/// A line of the drawing of a step.
pub struct Bar {
    pub after_ms: u64,
    pub text: String,
    /// Its beginning and its width, in per mille of the step.
    pub begin: u64,
    pub width: u64,
    pub is_outage: bool,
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
    let mut report = with_logs(cluster, &stored, &cib);

    let results = cluster.failover_checks()?.unwrap_or_default();
    let failures = Survey::new(&view_of(cib), &results).standing_failures().into_iter();
    report.remarks.extend(failures.map(|failure| format!("Not yet cleared: {failure}.")));
    Ok(Some(report))
}

/// The report is complete without the log, which not every user may read.
fn with_logs(cluster: &mut Cluster, stored: &stored::Report, cib: &Doc) -> Report {
    let has_culprit = stored.steps.iter().any(|step| step.culprit.is_some());
    let incidents =
        if has_culprit { incident::list(cluster).unwrap_or_default() } else { Vec::new() };
    Report::of(stored, cib, &incidents)
}

/// The reports that are kept, oldest first, and without the logs.
pub fn all(cib: &Doc) -> Vec<Report> {
    let mut all =
        Vec::from_iter(stored::Report::all(cib).map(|stored| Report::of(&stored, cib, &[])));
    all.reverse();
    all
}

/// # Errors
/// If no report with this id is kept, and as [`Cluster::ask`].
pub fn find(cluster: &mut Cluster, id: &str) -> anyhow::Result<Report> {
    let cib = cluster.cib()?;
    let stored = stored::Report::all(&cib).find(|stored| id_of(stored) == id);
    let stored = stored
        .ok_or_else(|| no_such(format!("there is no drill '{id}'; see 'systole drill list'")))?;
    Ok(with_logs(cluster, &stored, &cib))
}

fn id_of(stored: &stored::Report) -> String {
    Date::from_epoch(stored.began_s).text(false).replace(['-', ':', 'Z'], "").replace(' ', "-")
}

pub(super) fn not_tested_text(sentences: &[String]) -> String {
    let lines = sentences.iter().map(|sentence| format!("\n  {}", single_line(sentence)));
    format!("Not tested:{}", String::from_iter(lines))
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
        let mut summary = match verdict {
            Verdict::Passed if !stored.unproven.is_empty() => {
                let lacks = stored
                    .unproven
                    .iter()
                    .map(|(name, reason)| format!("{name}, because {reason}"));
                format!(
                    "The {passed} steps have worked, in {took}, but the drill has NOT PROVEN {}.",
                    Vec::from_iter(lacks).join("; nor ")
                )
            }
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

        if verdict != Verdict::Passed && !stored.unproven.is_empty() {
            summary += &format!(
                " It has NOT PROVEN {}.",
                listed(&Vec::from_iter(stored.unproven.keys().cloned()))
            );
        }

        let origin = stored.origin.as_ref();
        Report {
            id: id_of(stored),
            cluster: origin.map(|origin| origin.cluster.clone()),
            release: origin.map(|origin| origin.release.clone()),
            configuration: origin
                .map(|origin| format!("{} ({})", origin.configuration, origin.digest)),
            scope: origin.map(|origin| origin.scope.clone()),
            verdict,
            summary,
            user: stored.user.clone(),
            began_s: stored.began_s,
            took_ms: stored.took_ms,
            steps,
            remarks: [&stored.remarks[..], &stored.untested].concat(),
            not_tested: stored.untested.clone(),
            unproven: stored.unproven.keys().cloned().collect(),
            outdated_by: stored.changes_since(cib),
        }
    }

    /// When it ended, in seconds since the epoch.
    pub fn ended_s(&self) -> i64 {
        self.began_s.saturating_add((self.took_ms / 1000).cast_signed())
    }

    /// Its time, its author and its subject, as sentences.
    pub fn origin(&self) -> String {
        let time = crate::time(self.began_s.unsigned_abs().saturating_mul(1000));
        let mut text = format!("Begun by {} at {time}", self.user);
        if let [Some(scope), Some(cluster), Some(release), Some(configuration)] =
            [&self.scope, &self.cluster, &self.release, &self.configuration]
        {
            text += &format!(
                ", as '{scope}'. Cluster {cluster}, Systole {release}, configuration {configuration}"
            );
        }
        text + "."
    }

    /// Whether it has passed without a reservation.
    pub fn is_good(&self) -> bool {
        self.verdict == Verdict::Passed && self.unproven.is_empty()
    }

    /// The remarks, except what was not tested, and what has outdated the result.
    pub fn notes(&self) -> Vec<String> {
        let mut notes = self.remarks.clone();
        notes.retain(|remark| !self.not_tested.contains(remark));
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
            verdict: match (stored.verdict, &stored.missed_target) {
                (stored::Verdict::Passed, Some(_)) => Verdict::Failed,
                (verdict, _) => Verdict::of(verdict),
            },
            forecast_ms: stored.forecast.map(|forecast| forecast.downtime_ms),
            is_minimum: stored.forecast.is_some_and(|forecast| forecast.is_minimum),
            measured_ms: stored.downtime_ms,
            clients: stored.clients.iter().map(Client::of).collect(),
            also_interrupted: stored.bystanders.clone(),
            is_unproven: stored.is_unproven,
            reason: stored.reason.clone().or(stored.missed_target.clone()),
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
            (Verdict::Failed, Some(ms)) if self.aftermath.is_none() => duration(ms),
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
        lines.extend(self.further_outages());
        lines.extend(self.log.iter().map(|line| format!("log: {line}")));

        if let Some(aftermath) = &self.aftermath {
            let outage =
                self.measured_ms.filter(|ms| *ms > 0).map(|ms| format!(", after {}", duration(ms)));
            lines.push(format!("{aftermath}{}", outage.unwrap_or_default()));
        }
        lines
    }

    /// What the one measured time does not say.
    fn further_outages(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if let Some(client) = self
            .clients
            .iter()
            .filter(|client| client.interruptions > 1)
            .max_by_key(|client| client.total_ms())
        {
            lines.push(format!(
                "{} had {} outages, of {} in all",
                client.title,
                client.interruptions,
                duration(client.total_ms())
            ));
        }

        let describe = |name: &String| {
            let own = self.clients.iter().filter(|client| client.service.as_ref() == Some(name));
            match own.map(|client| client.downtime_ms).max() {
                Some(ms) => format!("{name} for {}", duration(ms)),
                None => name.clone(),
            }
        };
        if !self.also_interrupted.is_empty() && self.forecast_ms.is_some() {
            lines.push(format!(
                "also interrupted {}",
                listed(&Vec::from_iter(self.also_interrupted.iter().map(describe)))
            ));
        }
        lines
    }

    fn is_slower_than_forecast(&self) -> bool {
        let times = self.forecast_ms.zip(self.measured_ms).filter(|_| !self.is_minimum);
        times.is_some_and(|(forecast_ms, measured_ms)| measured_ms > forecast_ms + TOLERANCE_MS)
    }

    /// Whether it has passed without a reservation.
    pub fn is_good(&self) -> bool {
        self.verdict == Verdict::Passed && !self.is_unproven && !self.is_slower_than_forecast()
    }

    fn passed_text(&self) -> String {
        let mut parts = vec![if self.is_unproven { "not proven" } else { "ok" }.to_owned()];
        if self.is_slower_than_forecast() {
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

    /// The timeline, in which each entry lasts until the next, with the outages that the clients saw.
    pub fn bars(&self) -> Vec<Bar> {
        const VISIBLE: u64 = 10;

        let mut spans = Vec::new();
        for (at, entry) in self.timeline.iter().enumerate() {
            let end_ms = self.timeline.get(at + 1).map_or(entry.after_ms, |next| next.after_ms);
            spans.push((entry.after_ms..end_ms, entry.text.clone(), false));
        }
        for client in &self.clients {
            for Outage { after_ms, lasted_ms } in client.outages.iter().copied() {
                let text = format!("Not served for {1}: {0}", client.title, duration(lasted_ms));
                spans.push((after_ms..after_ms + lasted_ms, text, true));
            }
        }

        let whole_ms = spans.iter().map(|(span, ..)| span.end).max().unwrap_or(0).max(1);
        let bar = |(span, text, is_outage): (std::ops::Range<u64>, String, bool)| Bar {
            after_ms: span.start,
            text,
            begin: (span.start * 1000 / whole_ms).min(1000 - VISIBLE),
            width: (span.end.saturating_sub(span.start) * 1000 / whole_ms).max(VISIBLE),
            is_outage,
        };
        spans.sort_by_key(|(span, ..)| span.start);
        spans.into_iter().map(bar).collect()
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
            outages: measurement
                .outages
                .iter()
                .map(|one| Outage { after_ms: one.since_ms, lasted_ms: one.lasted_ms })
                .collect(),
            error: measurement.unserved.clone(),
            commits: measurement.commits.map(|commits| commits.acknowledged),
            lost_commits: measurement.commits.and_then(|commits| commits.lost),
        }
    }

    fn total_ms(&self) -> u64 {
        self.outages.iter().map(|outage| outage.lasted_ms).sum()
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
        format!(
            "From {}, {}: {seen}; {} requests without an error.",
            self.node, self.title, self.successes
        )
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

        write!(f, "\n{}\n{}", single_line(&self.summary), single_line(&self.origin()))?;
        for note in self.notes() {
            write!(f, "\n{}", single_line(&note))?;
        }
        if !self.not_tested.is_empty() {
            write!(f, "\n{}", not_tested_text(&self.not_tested))?;
        }
        Ok(())
    }
}
