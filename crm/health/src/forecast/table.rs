//! The forecast for each single failure, condensed to fit on a screen.
//!
//! Nodes share a row if their failure does the same to each service that it affects at all. So "a node is cut off: back
//! after 11 s" holds for the node that runs the service, and the service stays up if another one is cut off.

use std::collections::BTreeMap;
use std::fmt;

use crm_scheduler::overview::NodeSort;
use crm_service::{Step, sentence};
use serde::Serialize;
use utoipa::ToSchema;

use super::{Cause, Failure, Forecast, Kind, Need, Outcome, sites};
use crate::names::joined;
use crate::services::{is_up, outermost};

/// The text has at most so many columns side by side, and so many such tables.
const COLUMNS_MAX: usize = 3;
const TABLES_MAX: usize = 3;
/// The names in a heading, beyond which the rest is counted.
const NAMES_MAX: usize = 2;
const HEADING: &str = "If this happened now";

/// What each single failure would do to the running services.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = Forecast)]
pub struct Table {
    /// Groups of services that fare alike, the worst first.
    pub columns: Vec<Column>,
    pub rows: Vec<Row>,
    pub causes: Vec<Note>,
    /// What the reader must know about the state that the forecast starts from.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub caveat: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = ForecastColumn)]
pub struct Column {
    pub title: String,
    /// The ids of primitives and bundles. While nothing runs, there is one column without any, for a service that could run
    /// on every node.
    pub services: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = ForecastRow)]
pub struct Row {
    /// The failure in words, such as `a node is cut off`.
    pub title: String,
    pub failure: Kind,
    /// The failure of any one of these nodes.
    pub nodes: Vec<String>,
    /// Instead, that of all nodes in any one of these sites.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sites: Vec<String>,
    /// For each column, the worst outcome among these nodes.
    pub cells: Vec<Cell>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = ForecastCell)]
pub struct Cell {
    pub outcome: Verdict,
    /// The outcome in words.
    pub text: String,
    /// For a recovery in a running cluster: the milliseconds that the cluster's timers and the fence add.
    pub timers_ms: Option<u64>,
    /// The same with the measured times of the operations.
    pub total_ms: Option<u64>,
    /// Whether some step has not been measured, so that the recovery takes longer.
    pub is_minimum: bool,
    /// The position in `causes`, from 0.
    #[schema(value_type = Option<u64>)]
    pub cause: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[schema(as = ForecastOutcome)]
pub enum Verdict {
    StaysUp,
    Recovered,
    Unknown,
    RecoveredWithLoss,
    StaysDown,
}

/// Why a service would stay down, lose data, or has no forecast.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = ForecastCause)]
pub struct Note {
    /// What the recovery lacks.
    pub need: Need,
    pub cause: String,
    /// What to do before the failure.
    pub remedy: String,
    /// The remedy as data.
    pub steps: Vec<Step>,
}

/// The failure of any one of some nodes or of some sites, with the outcome for each service.
struct Line {
    kind: Kind,
    nodes: Vec<String>,
    sites: Vec<String>,
    outcomes: Vec<Outcome>,
}

/// What makes two outcomes alike. The times of operations differ for every service, and so do not count.
type Likeness<'a> = (Verdict, u64, Option<&'a str>);

fn likeness(outcome: &Outcome) -> Likeness<'_> {
    let timers_s = outcome.delay().map_or(0, |delay| whole_seconds(delay.timers()));
    (Verdict::of(outcome), timers_s, outcome.cause().map(|cause| &*cause.reason))
}

fn whole_seconds(time: std::time::Duration) -> u64 {
    time.as_secs() + u64::from(time.subsec_millis() > 0)
}

fn millis(time: std::time::Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl Verdict {
    pub fn of(outcome: &Outcome) -> Verdict {
        match outcome {
            Outcome::StaysUp => Verdict::StaysUp,
            Outcome::Recovered(_) => Verdict::Recovered,
            Outcome::RecoveredWithLoss(..) => Verdict::RecoveredWithLoss,
            Outcome::StaysDown(_) => Verdict::StaysDown,
            Outcome::Unknown(_) => Verdict::Unknown,
        }
    }
}

impl Line {
    fn is_compatible(&self, other: &Line) -> bool {
        // There are few sites, and the operator wants to know which of them may be lost.
        let agree = |(one, two): (&Outcome, &Outcome)| {
            let is_unaffected = matches!(one, Outcome::StaysUp) || matches!(two, Outcome::StaysUp);
            likeness(one) == likeness(two) || (is_unaffected && self.sites.is_empty())
        };
        self.kind == other.kind
            && self.sites.is_empty() == other.sites.is_empty()
            && self.outcomes.iter().zip(&other.outcomes).all(agree)
    }

    fn absorb(&mut self, other: Line) {
        self.nodes.extend(other.nodes);
        self.sites.extend(other.sites);
        for (own, theirs) in self.outcomes.iter_mut().zip(other.outcomes) {
            if theirs.badness() > own.badness() {
                *own = theirs;
            }
        }
    }

    fn title(&self, all_nodes: usize, all_sites: usize) -> String {
        let nodes = if self.sites.len() == all_sites && all_sites > 1 {
            "a site".to_owned()
        } else if !self.sites.is_empty() {
            format!("site {}", abridged(&self.sites, "or"))
        } else if self.nodes.len() == all_nodes && all_nodes > 1 {
            "a node".to_owned()
        } else {
            abridged(&self.nodes, "or")
        };
        match self.kind {
            Kind::SwitchedOff => format!("{nodes} is switched off"),
            Kind::CutOff => format!("{nodes} is cut off"),
            Kind::LostPower => format!("{nodes} loses all power"),
            Kind::WitnessLost if self.sites.is_empty() => "the witness is lost".to_owned(),
            Kind::WitnessLost => format!("{nodes} loses all power, with the witness"),
            Kind::Split if self.sites.is_empty() => "the nodes are split".to_owned(),
            Kind::Split => "the sites are split".to_owned(),
        }
    }
}

fn abridged(names: &[String], conjunction: &str) -> String {
    if names.len() <= NAMES_MAX {
        return joined(names, conjunction);
    }
    format!("{} {conjunction} {} more", names[0], names.len() - 1)
}

impl Table {
    /// Empty unless a node is online.
    pub fn of(forecast: &Forecast<'_>) -> Table {
        let nodes = failing_nodes(forecast);
        let mut failures = Vec::new();
        for kind in [Kind::SwitchedOff, Kind::CutOff, Kind::LostPower] {
            if kind != Kind::CutOff || nodes.len() > 1 {
                failures.extend(nodes.iter().map(|node| (Failure::new(kind, [node]), None)));
            }
        }
        if forecast.has_witness() {
            failures.push((Failure { kind: Kind::WitnessLost, nodes: [].into() }, None));
        }
        let sites = sites::running(forecast, &nodes);
        for kind in [Kind::CutOff, Kind::LostPower] {
            failures.extend(sites.iter().map(|site| (site.failure(kind), Some(site.name.clone()))));
        }

        // Without a witness, the nodes that are split off are simply cut off. The split is listed for each side, so
        // that its row names both.
        let members = forecast.members();
        if forecast.has_witness() && members.len() == 2 {
            failures.extend(members.iter().map(|node| (Failure::new(Kind::Split, [node]), None)));
        } else if forecast.has_witness() && sites.len() == 2 {
            for site in &sites {
                failures.push((site.failure(Kind::Split), Some(site.name.clone())));
            }
        }

        let mut services = Vec::new();
        let mut lines: Vec<Line> = Vec::new();
        for (failure, site) in failures {
            let fates = forecast.after(&failure).fates;
            services = fates.iter().map(|fate| fate.at).collect();
            let mut outcomes: Vec<Outcome> = fates.into_iter().map(|fate| fate.outcome).collect();
            if outcomes.is_empty() {
                outcomes.push(forecast.for_any_service(&failure));
            }

            let nodes = if site.is_some() { Vec::new() } else { Vec::from_iter(failure.nodes) };
            let line = Line { kind: failure.kind, nodes, sites: Vec::from_iter(site), outcomes };
            match lines.iter_mut().find(|known| known.is_compatible(&line)) {
                Some(known) => known.absorb(line),
                None => lines.push(line),
            }
        }

        let groups = alike_services(&lines);
        let caveat = caveat(forecast).or_else(|| sites::caveat(forecast, &sites));
        let mut table = Table { caveat, ..Table::default() };
        for group in &groups {
            let members: Vec<usize> =
                group.iter().filter_map(|nth| services.get(*nth).copied()).collect();
            table.columns.push(column(forecast, &members));
        }
        let has_times = forecast.has_timers();
        for line in lines {
            let mut cells = Vec::new();
            for group in &groups {
                let outcomes = group.iter().map(|nth| &line.outcomes[*nth]);
                let worst =
                    outcomes.max_by_key(|outcome| outcome.badness()).unwrap_or(&Outcome::StaysUp);
                cells.push(table.cell(worst, has_times));
            }
            table.rows.push(Row {
                title: line.title(nodes.len(), sites.len()),
                failure: line.kind,
                nodes: line.nodes,
                sites: line.sites,
                cells,
            });
        }
        table
    }

    fn cell(&mut self, outcome: &Outcome, has_times: bool) -> Cell {
        let cause = outcome.cause().map(|cause| self.position_of(cause));
        let runs_twice = outcome.cause().is_some_and(|cause| cause.need == Need::Exclusion);
        let delay = outcome.delay().filter(|_| has_times && !runs_twice);

        let mut text = match (outcome, delay) {
            (Outcome::StaysUp, _) => "stays up".to_owned(),
            (Outcome::Recovered(_), None) => "recovered".to_owned(),
            (Outcome::Recovered(_), Some(delay)) => {
                let more = if delay.is_minimum { " or more" } else { "" };
                format!("back after {} s{more}", whole_seconds(delay.total()))
            }
            (Outcome::RecoveredWithLoss(..), _) if runs_twice => "RUNS TWICE".to_owned(),
            (Outcome::RecoveredWithLoss(..), _) => "MAY LOSE DATA".to_owned(),
            (Outcome::StaysDown(_), _) => "STAYS DOWN".to_owned(),
            (Outcome::Unknown(_), _) => "unknown".to_owned(),
        };
        if let Some(position) = cause {
            text += &format!(" ({})", position + 1);
        }

        Cell {
            outcome: Verdict::of(outcome),
            text,
            timers_ms: delay.map(|delay| millis(delay.timers())),
            total_ms: delay.map(|delay| millis(delay.total())),
            is_minimum: delay.is_some_and(|delay| delay.is_minimum),
            cause,
        }
    }

    fn position_of(&mut self, cause: &Cause) -> usize {
        let note = Note {
            need: cause.need,
            cause: sentence(&format!("Because {}", cause.reason)),
            remedy: sentence(&cause.remedy.text),
            steps: cause.remedy.steps.clone(),
        };

        let known = self.causes.iter().position(|known| *known == note);
        known.unwrap_or_else(|| {
            self.causes.push(note);
            self.causes.len() - 1
        })
    }

    /// The columns that the text and the console show.
    pub fn shown_columns(&self) -> std::ops::Range<usize> {
        0..self.columns.len().min(COLUMNS_MAX * TABLES_MAX)
    }

    /// The causes that the shown columns refer to, with their numbers.
    pub fn shown_causes(&self) -> Vec<(usize, &Note)> {
        let is_shown = |position: &usize| {
            let mut cells = self.rows.iter().flat_map(|row| &row.cells[self.shown_columns()]);
            cells.any(|cell| cell.cause == Some(*position))
        };
        (0..self.causes.len())
            .filter(is_shown)
            .map(|position| (position + 1, &self.causes[position]))
            .collect()
    }

    /// The number of services in the other columns.
    pub fn hidden_services(&self) -> usize {
        self.columns[self.shown_columns().end..].iter().map(|column| column.services.len()).sum()
    }

    fn write_columns(&self, f: &mut fmt::Formatter<'_>, columns: &[usize]) -> fmt::Result {
        let mut lines = vec![vec![HEADING]];
        lines[0].extend(columns.iter().map(|at| self.columns[*at].title.as_str()));
        for row in &self.rows {
            let cells = columns.iter().map(|at| row.cells[*at].text.as_str());
            lines.push(std::iter::once(row.title.as_str()).chain(cells).collect());
        }

        let width_of =
            |nth: usize| lines.iter().map(|line| line[nth].chars().count()).max().unwrap_or(0);
        for line in &lines {
            let padded =
                line.iter().enumerate().map(|(nth, text)| format!("{text:0$}", width_of(nth)));
            writeln!(f, "{}", Vec::from_iter(padded).join("    ").trim_end())?;
        }
        Ok(())
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(caveat) = &self.caveat {
            writeln!(f, "{caveat}\n")?;
        }
        for (nth, columns) in Vec::from_iter(self.shown_columns()).chunks(COLUMNS_MAX).enumerate() {
            if nth > 0 {
                writeln!(f)?;
            }
            self.write_columns(f, columns)?;
        }
        if self.hidden_services() > 0 {
            writeln!(
                f,
                "\n{} more services fare no worse; --json lists them.",
                self.hidden_services()
            )?;
        }

        let causes = self.shown_causes();
        if !causes.is_empty() {
            writeln!(f)?;
        }
        for (number, note) in causes {
            let label = format!("({number})");
            writeln!(
                f,
                "{label} {}\n{:width$} {}",
                note.cause,
                "",
                note.remedy,
                width = label.len()
            )?;
        }
        Ok(())
    }
}

/// The table is about what still runs, which must not hide an outage.
fn caveat(forecast: &Forecast<'_>) -> Option<String> {
    let cluster = forecast.cluster;
    let mut nodes = cluster.view.nodes.iter().filter(|_| cluster.is_live);
    let node = nodes.find(|node| node.unclean || cluster.is_missing(node))?;
    if cluster.witness_prefers_others() {
        return Some(format!(
            "This node is cut off from {0}, which is running. For a forecast, run 'systole check' on {0}.",
            node.name
        ));
    }

    Some(format!(
        "Node {} has failed, and is not fenced yet. Its services may be down already: see 'systole health'.",
        node.name
    ))
}

/// The members, and the remote nodes that are up. A guest node fails with its host, or as a resource.
fn failing_nodes<'a>(forecast: &'a Forecast<'_>) -> Vec<&'a str> {
    let remotes = forecast
        .cluster
        .view
        .nodes
        .iter()
        .filter(|node| node.sort == NodeSort::Remote && is_up(node));
    forecast.members().into_iter().chain(remotes.map(|node| &*node.name)).collect()
}

/// The positions of the services that fare alike in every line, the worst group first.
fn alike_services(lines: &[Line]) -> Vec<Vec<usize>> {
    let mut groups: BTreeMap<Vec<Likeness<'_>>, Vec<usize>> = BTreeMap::new();
    for nth in 0..lines.first().map_or(0, |line| line.outcomes.len()) {
        let column = lines.iter().map(|line| likeness(&line.outcomes[nth])).collect();
        groups.entry(column).or_default().push(nth);
    }

    let mut groups = Vec::from_iter(groups);
    groups.sort_by_cached_key(|(column, services)| {
        let mut verdicts: Vec<Verdict> = column.iter().map(|(verdict, ..)| *verdict).collect();
        verdicts.sort_by(|one, other| other.cmp(one));
        (std::cmp::Reverse(verdicts), services[0])
    });
    groups.into_iter().map(|(_, services)| services).collect()
}

/// The title uses the names that users know: a group for its members, and a database for its address.
fn column(forecast: &Forecast<'_>, members: &[usize]) -> Column {
    let services = members.iter().map(|at| &forecast.survey.services[*at]);
    let ids: std::collections::BTreeSet<&str> =
        services.clone().map(|service| service.name).collect();

    let mut names: Vec<String> = Vec::new();
    for service in services.clone() {
        let is_part = |whole: &&crm_service::Service| {
            ids.contains(whole.id.as_str())
                && (whole.id == service.name || whole.parts.iter().any(|part| part == service.name))
        };
        let view = &forecast.cluster.view;
        let top = &view.resources[service.top];
        let name = match forecast.cluster.services.iter().find(is_part) {
            Some(whole) => whole.name.as_ref().unwrap_or(&whole.id),
            None if top.def.kind == cib_model::ResourceKind::Group => {
                outermost(view, (service.name, service.instances[0]), &ids)
            }
            None => service.name,
        };
        if names.last().is_none_or(|last| last != name) {
            names.push(name.to_owned());
        }
    }

    let title = if names.is_empty() { "a service".to_owned() } else { abridged(&names, "and") };
    Column { title, services: services.map(|service| service.name.to_owned()).collect() }
}
