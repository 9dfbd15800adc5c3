//! The forecast for each single failure, condensed to fit on a screen.
//!
//! Nodes share a row if their failure does the same to each service that it affects at all. So "a node is cut off: back
//! after 11 s" holds for the node that runs the service, and the service stays up if another one is cut off. A node whose
//! failure affects no service has a row of its own, unless all nodes can share one that has no bad news. Bad news about
//! replicated data is not shared either: it matters whether the primary's node is lost, or a standby's.
//!
//! The text may leave out columns, but every service that is not recovered is named: in a column's title, or in a note.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crm_procedures::kinds::drill::report;
use crm_scheduler::overview::NodeSort;
use serde::Serialize;
use utoipa::ToSchema;

pub use super::notes::Note;
use super::notes::{Draft, Drafts};
pub use super::proofs::Proof;
use super::{Delay, Event, Forecast, Kind, Loss, Need, Outcome, proofs, sites};
use crate::failover::Evidence;
use crate::names::joined;
use crate::services::{Service, is_up, outermost};
use crate::state::ClusterState;

/// The text has at most so many columns side by side, and so many such tables.
const COLUMNS_MAX: usize = 3;
const TABLES_MAX: usize = 3;
/// Further tables are shown only while the text fits on a screen of this height.
const LINES_MAX: usize = 25;
/// The names in a heading, beyond which the rest is counted.
const NAMES_MAX: usize = 2;
/// The names in a note, beyond which it names the exceptions if they are fewer.
const LISTED_MAX: usize = 24;
const UNPROVEN: &str = "Not proven: the node that would take over has not yet served a client. 'systole drill' tests that.";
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
    /// What the last failover drill has shown, and whether that still holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drill: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub proofs: Vec<Proof>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = ForecastColumn)]
pub struct Column {
    pub title: String,
    /// The ids of primitives and bundles. While nothing runs, there is one column without any, for a service that could run
    /// on every node.
    pub services: Vec<String>,
    /// The names that the title stands for.
    #[serde(skip)]
    names: Vec<String>,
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
    /// Whether a fencing level that fails counts with its timeout, so that the recovery may be sooner.
    pub is_maximum: bool,
    /// For a recovery in a running cluster: the weakest evidence that the services, and those that they need, will
    /// start on the nodes that take over.
    pub evidence: Option<Basis>,
    /// For the evidence `started` or `served`: its time, in milliseconds since the epoch.
    pub started_ms: Option<u64>,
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

/// What a recovery rests on. Only with `served` is it proven: the service has served a client on that node with its present
/// definition. With `started`, it has run there. With `checked`, the node has what the service is known to need.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[schema(as = ForecastEvidence)]
pub enum Basis {
    Served,
    Started,
    Checked,
    Nothing,
}

impl Basis {
    fn of(evidence: Evidence) -> Basis {
        match evidence {
            Evidence::Served { .. } => Basis::Served,
            Evidence::Ran { .. } => Basis::Started,
            Evidence::Checked => Basis::Checked,
            Evidence::Nothing => Basis::Nothing,
        }
    }
}

/// The failure of any one of some nodes or of some sites, with the outcome for each service.
struct Line {
    kind: Kind,
    nodes: Vec<String>,
    sites: Vec<String>,
    outcomes: Vec<Outcome>,
    /// For each service that is recovered.
    evidence: Vec<Option<Evidence>>,
}

/// What makes two outcomes alike. The times of operations differ for every service, and so do not count.
type Likeness<'a> = (Verdict, u64, Option<(Need, &'a str)>);

fn likeness(outcome: &Outcome) -> Likeness<'_> {
    let timers_s = outcome.delay().map_or(0, |delay| whole_seconds(delay.timers()));
    (
        Verdict::of(outcome),
        timers_s,
        outcome.cause().map(|cause| (cause.root().need, &*cause.root().reason)),
    )
}

fn concerns_replication(outcome: &Outcome) -> bool {
    outcome.cause().is_some_and(|cause| matches!(cause.root().need, Need::Data | Need::Standby))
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
    /// Whether it is about nodes whose failure affects no service.
    fn is_harmless(&self) -> bool {
        self.outcomes.iter().all(|outcome| matches!(outcome, Outcome::StaysUp))
    }

    fn is_compatible(&self, other: &Line) -> bool {
        // There are few sites, and the operator wants to know which of them may be lost.
        let agree = |(one, two): (&Outcome, &Outcome)| {
            let is_unaffected = matches!(one, Outcome::StaysUp) || matches!(two, Outcome::StaysUp);
            let is_about_role = concerns_replication(one) || concerns_replication(two);
            likeness(one) == likeness(two)
                || (is_unaffected && self.sites.is_empty() && !is_about_role)
        };
        self.kind == other.kind
            && self.sites.is_empty() == other.sites.is_empty()
            && self.is_harmless() == other.is_harmless()
            && self.outcomes.iter().zip(&other.outcomes).all(agree)
    }

    fn absorb(&mut self, other: Line) {
        self.nodes.extend(other.nodes);
        self.sites.extend(other.sites);
        for (own, theirs) in self.evidence.iter_mut().zip(other.evidence) {
            *own = own.iter().copied().chain(theirs).min();
        }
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
        let sites = sites::running(forecast, &nodes);
        let (services, lines) = lines(forecast, single_failures(forecast, &nodes, &sites));
        let groups = alike_services(&lines);
        let names = Names { forecast, services: &services };

        let caveat = caveat(forecast).or_else(|| sites::caveat(forecast, &sites));
        let columns = groups.iter().map(|group| names.column(group)).collect();
        let drill = last_drill(forecast.cluster);
        let proofs = if drill.is_some() { proofs::all(forecast) } else { Vec::new() };
        let mut table = Table { caveat, drill, proofs, columns, ..Table::default() };

        let mut drafts = Drafts::default();
        for line in &lines {
            let cell =
                |group: &Vec<usize>| Cell::of(line, group, &mut drafts, forecast.has_timers());
            table.rows.push(Row {
                title: line.title(nodes.len(), sites.len()),
                failure: line.kind,
                nodes: line.nodes.clone(),
                sites: line.sites.clone(),
                cells: groups.iter().map(cell).collect(),
            });
        }
        for draft in &drafts.all {
            table
                .causes
                .push(draft.note(names.ids(&Vec::from_iter(draft.services.iter().copied()))));
        }

        let shown = groups[table.shown_columns()].iter();
        let titled = shown
            .filter(|group| names.known_as(group).len() <= NAMES_MAX)
            .flatten()
            .copied()
            .collect();
        for (note, draft) in table.causes.iter_mut().zip(&drafts.all) {
            if !draft.services.is_subset(&titled) {
                note.listing = Some(names.listing(draft));
            }
        }
        table
    }

    /// The rows that the text and the console show, each with its title. Nodes that may fail in any way without an
    /// effect have one row for all these ways.
    pub fn shown_rows(&self) -> Vec<(String, &Row)> {
        let is_harmless = |row: &Row| {
            row.sites.is_empty()
                && matches!(row.failure, Kind::SwitchedOff | Kind::CutOff | Kind::LostPower)
                && row.cells.iter().all(|cell| cell.outcome == Verdict::StaysUp)
        };
        let harmless = Vec::from_iter(self.rows.iter().filter(|row| is_harmless(row)));
        let are_alike =
            harmless.len() == 3 && harmless.iter().all(|row| row.nodes == harmless[0].nodes);

        let mut rows = Vec::new();
        for row in &self.rows {
            if !are_alike || !is_harmless(row) {
                rows.push((row.title.clone(), row));
            } else if row.failure == Kind::LostPower {
                rows.push((format!("{} fails", abridged(&row.nodes, "or")), row));
            }
        }
        rows
    }

    /// The columns that the text and the console show.
    pub fn shown_columns(&self) -> std::ops::Range<usize> {
        // Each table has a heading and an empty line, and there are at most two remarks.
        let table_lines = self.shown_rows().len() + 2;
        let other_lines = 2 * self.causes.len()
            + 2 * usize::from(self.caveat.is_some())
            + 2
            + usize::from(self.drill.is_some())
            + proofs::sentences(&self.proofs).len()
            + self.columns.iter().take(COLUMNS_MAX).filter_map(Column::legend).count();
        let tables = (LINES_MAX.saturating_sub(other_lines) / table_lines).clamp(1, TABLES_MAX);
        0..self.columns.len().min(COLUMNS_MAX * tables)
    }

    /// The sentences that follow the columns.
    pub fn remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        if self.rows.iter().flat_map(|row| &row.cells).any(Cell::is_only_expected) {
            remarks.push(UNPROVEN.to_owned());
        }
        remarks.extend(self.drill.clone());
        remarks.extend(proofs::sentences(&self.proofs));
        remarks.extend(self.columns[self.shown_columns()].iter().filter_map(Column::legend));

        let omitted = self.columns[self.shown_columns().end..].iter();
        let count: usize = omitted.map(|column| column.services.len()).sum();
        if count > 0 {
            let services = if count == 1 { "service has" } else { "services have" };
            remarks.push(format!(
                "{count} {services} no column here, but in --json. Any that are not recovered are named below."
            ));
        }
        remarks
    }

    fn write_columns(&self, f: &mut fmt::Formatter<'_>, columns: &[usize]) -> fmt::Result {
        let rows = self.shown_rows();
        let mut lines = vec![vec![HEADING]];
        lines[0].extend(columns.iter().map(|at| self.columns[*at].title.as_str()));
        for (title, row) in &rows {
            let cells = columns.iter().map(|at| row.cells[*at].text.as_str());
            lines.push(std::iter::once(title.as_str()).chain(cells).collect());
        }

        for line in common_text::format::table(&lines, 4) {
            writeln!(f, "{line}")?;
        }
        Ok(())
    }
}

impl Column {
    /// Names the services behind an abridged title, unless they are too many for a line.
    fn legend(&self) -> Option<String> {
        const LEGEND_MAX: usize = 100;

        let legend = format!("'{}' is {}.", self.title, joined(&self.names, "and"));
        (self.names.len() > NAMES_MAX && legend.len() <= LEGEND_MAX).then_some(legend)
    }
}

impl Cell {
    /// Whether it promises a recovery that no client has proven.
    pub fn is_only_expected(&self) -> bool {
        self.outcome == Verdict::Recovered
            && self.evidence.is_some_and(|basis| basis != Basis::Served)
    }

    /// The worst outcome in a line among a group of services.
    fn of<'o>(line: &'o Line, group: &[usize], drafts: &mut Drafts<'o>, has_times: bool) -> Cell {
        let mut cause = None;
        for nth in group {
            cause = drafts.add(*nth, &line.outcomes[*nth]);
        }

        let outcomes = || group.iter().map(|nth| &line.outcomes[*nth]);
        let outcome =
            outcomes().max_by_key(|outcome| outcome.badness()).unwrap_or(&Outcome::StaysUp);
        let runs_twice = outcome.cause().is_some_and(|cause| cause.need == Need::Exclusion);

        let mut delay = if has_times && !runs_twice { outcome.delay() } else { None };
        if let Some(longest) = &mut delay {
            longest.is_minimum =
                outcomes().filter_map(Outcome::delay).any(|delay| delay.is_minimum);
        }

        let mut text = match (outcome, delay) {
            (Outcome::StaysUp, _) => "stays up".to_owned(),
            (Outcome::Recovered(_), None) => "recovered".to_owned(),
            (Outcome::Recovered(_), Some(delay)) => back_after(delay),
            (Outcome::RecoveredWithLoss(..), _) if runs_twice => "RUNS TWICE".to_owned(),
            (Outcome::RecoveredWithLoss(..), _) => "MAY LOSE DATA".to_owned(),
            (Outcome::StaysDown(_), _) => "STAYS DOWN".to_owned(),
            (Outcome::Unknown(_), _) => "unknown".to_owned(),
        };

        let evidence = group.iter().filter_map(|nth| line.evidence[*nth]).min();
        match (cause, evidence) {
            (Some(position), _) => text += &format!(" ({})", position + 1),
            (None, Some(Evidence::Served { .. })) => text += ", proven",
            (None, Some(Evidence::Ran { .. })) => text += ", has run",
            (None, Some(Evidence::Checked | Evidence::Nothing)) => text += ", expected",
            (None, None) => {}
        }

        Cell {
            outcome: Verdict::of(outcome),
            text,
            timers_ms: delay.map(|delay| millis(delay.timers())),
            total_ms: delay.map(|delay| millis(delay.total())),
            is_minimum: delay.is_some_and(|delay| delay.is_minimum),
            is_maximum: delay.is_some_and(|delay| delay.is_maximum),
            evidence: evidence.map(Basis::of),
            started_ms: evidence.and_then(Evidence::at_ms),
            cause,
        }
    }
}

fn back_after(delay: Delay) -> String {
    let precision = match (delay.is_minimum, delay.is_maximum) {
        (false, false) => "",
        (true, false) => " or more",
        (false, true) => " or less",
        (true, true) => " or so",
    };
    format!("back after {} s{precision}", whole_seconds(delay.total()))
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

        let remarks = self.remarks();
        if !remarks.is_empty() || !self.causes.is_empty() {
            writeln!(f)?;
        }
        for remark in remarks {
            writeln!(f, "{remark}")?;
        }
        for (number, note) in (1..).zip(&self.causes) {
            let label = format!("({number})");
            write!(f, "{label} {}", note.cause)?;
            if let Some(listing) = &note.listing {
                write!(f, " {listing}")?;
            }
            writeln!(f, "\n{:width$} {}", "", note.remedy, width = label.len())?;
        }
        Ok(())
    }
}

/// The failures in the table: see [`single_failures`].
pub(super) fn failures(forecast: &Forecast<'_>) -> Vec<(Loss, Option<String>)> {
    let nodes = failing_nodes(forecast);
    single_failures(forecast, &nodes, &sites::running(forecast, &nodes))
}

/// Each failure with the name of its site, if it is that of a site.
fn single_failures(
    forecast: &Forecast<'_>,
    nodes: &[&str],
    sites: &[sites::Site],
) -> Vec<(Loss, Option<String>)> {
    let mut failures = Vec::new();
    for kind in [Kind::SwitchedOff, Kind::CutOff, Kind::LostPower] {
        if kind != Kind::CutOff || nodes.len() > 1 {
            failures.extend(nodes.iter().map(|node| (Loss::new(kind, [node]), None)));
        }
    }
    if forecast.has_witness() {
        failures.push((Loss { kind: Kind::WitnessLost, nodes: [].into() }, None));
    }
    for kind in [Kind::CutOff, Kind::LostPower] {
        failures.extend(sites.iter().map(|site| (site.failure(kind), Some(site.name.clone()))));
    }

    // Without a witness, the nodes that are split off are simply cut off. The split is listed for each side, so
    // that its row names both.
    let members = forecast.members();
    if forecast.has_witness() && members.len() == 2 {
        failures.extend(members.iter().map(|node| (Loss::new(Kind::Split, [node]), None)));
    } else if forecast.has_witness() && sites.len() == 2 {
        for site in sites {
            failures.push((site.failure(Kind::Split), Some(site.name.clone())));
        }
    }

    failures
}

/// The running services by their indices in the survey, and the lines with the outcomes for them.
fn lines(
    forecast: &Forecast<'_>,
    failures: Vec<(Loss, Option<String>)>,
) -> (Vec<usize>, Vec<Line>) {
    let mut services = Vec::new();
    let mut lines: Vec<Line> = Vec::new();
    for (failure, site) in failures {
        let fates = forecast.after(&[Event::Loss(failure.clone())]).fates;
        services = fates.iter().map(|fate| fate.at).collect();
        let mut evidence =
            Vec::from_iter(fates.iter().map(|fate| fate.outcome.delay().and(fate.evidence)));
        let mut outcomes: Vec<Outcome> = fates.into_iter().map(|fate| fate.outcome).collect();
        if outcomes.is_empty() {
            outcomes.push(forecast.for_any_service(&failure));
            evidence.push(None);
        }

        let nodes = if site.is_some() { Vec::new() } else { Vec::from_iter(failure.nodes) };
        let line =
            Line { kind: failure.kind, nodes, sites: Vec::from_iter(site), outcomes, evidence };
        match lines.iter_mut().find(|known| known.is_compatible(&line)) {
            Some(known) => known.absorb(line),
            None => lines.push(line),
        }
    }

    for same_failure in lines.chunk_by_mut(|one, next| {
        one.kind == next.kind && one.sites.is_empty() == next.sites.is_empty()
    }) {
        same_failure.sort_by_key(Line::is_harmless);
    }
    for kind in [Kind::SwitchedOff, Kind::CutOff, Kind::LostPower, Kind::Split] {
        join_good_news(&mut lines, kind);
    }
    (services, lines)
}

/// Joins the harmless nodes with all others, if those share one line in which every service is recovered. The row then
/// speaks of "a node", and so blames none.
fn join_good_news(lines: &mut Vec<Line>, kind: Kind) {
    let positions =
        (0..lines.len()).filter(|at| lines[*at].kind == kind && lines[*at].sites.is_empty());
    let [first, second] = Vec::from_iter(positions)[..] else { return };

    let pair = [&lines[first], &lines[second]];
    let has_bad_news =
        pair.iter().flat_map(|line| &line.outcomes).any(|outcome| outcome.cause().is_some());
    // The row of a split names no node.
    if pair.iter().any(|line| line.is_harmless()) && (!has_bad_news || kind == Kind::Split) {
        let other = lines.remove(second);
        lines[first].absorb(other);
        lines[first].nodes.sort();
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

fn last_drill(cluster: &ClusterState) -> Option<String> {
    let report = report::Report::read(&cluster.cib)?;
    let when =
        proofs::ago(cluster.now.seconds.saturating_sub(report.ended_s()).max(0).unsigned_abs());

    let changes = report.changes_since(&cluster.cib);
    Some(match report.verdict {
        report::Verdict::Passed if changes.is_empty() && !report.unproven.is_empty() => {
            let names = abridged(&Vec::from_iter(report.unproven.into_keys()), "and");
            format!("The last drill passed its steps {when}, but has not proven {names}.")
        }
        report::Verdict::Passed if changes.is_empty() => {
            format!("The last drill passed {when}.")
        }
        report::Verdict::Passed => {
            format!(
                "A drill passed {when}, but since then {}. Run 'systole drill' again.",
                abridged(&changes, "and")
            )
        }
        report::Verdict::Interrupted => {
            format!("The last drill was interrupted {when}: see 'systole drill report'.")
        }
        _ => format!("The last drill FAILED {when}: see 'systole drill report'."),
    })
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
    let mut groups: BTreeMap<(Vec<Likeness<'_>>, Evidence), Vec<usize>> = BTreeMap::new();
    for nth in 0..lines.first().map_or(0, |line| line.outcomes.len()) {
        let column = lines.iter().map(|line| likeness(&line.outcomes[nth])).collect();
        // Services share a column whatever the times of their evidence, and one that is never recovered needs none.
        let level = match lines.iter().filter_map(|line| line.evidence[nth]).min() {
            Some(Evidence::Served { .. }) | None => Evidence::Served { at_ms: 0 },
            Some(Evidence::Ran { .. }) => Evidence::Ran { at_ms: 0 },
            Some(Evidence::Checked | Evidence::Nothing) => Evidence::Checked,
        };
        groups.entry((column, level)).or_default().push(nth);
    }

    let mut groups = Vec::from_iter(groups);
    groups.sort_by_cached_key(|((column, level), services)| {
        let mut verdicts: Vec<Verdict> = column.iter().map(|(verdict, ..)| *verdict).collect();
        verdicts.sort_by(|one, other| other.cmp(one));
        (std::cmp::Reverse(verdicts), *level, services[0])
    });
    groups.into_iter().map(|(_, services)| services).collect()
}

/// Names services, which are given by their positions in a line.
struct Names<'f, 'a> {
    forecast: &'f Forecast<'a>,
    /// The index in the survey for each position. Empty while nothing runs.
    services: &'f [usize],
}

impl<'a> Names<'_, 'a> {
    fn of(&self, positions: &[usize]) -> impl Iterator<Item = &Service<'a>> {
        positions
            .iter()
            .filter_map(|nth| self.services.get(*nth))
            .map(|at| &self.forecast.survey.services[*at])
    }

    fn ids(&self, positions: &[usize]) -> Vec<String> {
        self.of(positions).map(|service| service.name.to_owned()).collect()
    }

    /// The names that users know: a group for its members, and a database for its address.
    fn known_as(&self, positions: &[usize]) -> Vec<String> {
        let cluster = self.forecast.cluster;
        let ids: BTreeSet<&str> = self.of(positions).map(|service| service.name).collect();

        let mut names: Vec<String> = Vec::new();
        for service in self.of(positions) {
            let is_part = |whole: &&crm_service::Service| {
                ids.contains(whole.id.as_str())
                    && (whole.id == service.name
                        || whole.parts.iter().any(|part| part == service.name))
            };
            let top = &cluster.view.resources[service.top];
            let name = match cluster.services.iter().find(is_part) {
                Some(whole) => whole.name.as_ref().unwrap_or(&whole.id),
                None if top.def.kind == cib_model::ResourceKind::Group => {
                    outermost(&cluster.view, (service.name, service.instances[0]), &ids)
                }
                None => service.name,
            };
            if names.last().is_none_or(|last| last != name) {
                names.push(name.to_owned());
            }
        }
        names
    }

    fn column(&self, positions: &[usize]) -> Column {
        let names = self.known_as(positions);
        let title = if names.is_empty() { "a service".to_owned() } else { abridged(&names, "and") };
        Column { title, services: self.ids(positions), names }
    }

    /// The services that a note concerns, as a sentence. If those are nearly all, it names the others.
    fn listing(&self, draft: &Draft<'_>) -> String {
        let (concerned, spared): (Vec<usize>, Vec<usize>) =
            (0..self.services.len()).partition(|nth| draft.services.contains(nth));
        let concerned = self.known_as(&concerned);
        let spared = self.known_as(&spared);

        let names = if spared.is_empty() {
            "every service".to_owned()
        } else if concerned.len() > LISTED_MAX && spared.len() < concerned.len() {
            format!("every service except {}", joined(&spared, "and"))
        } else {
            joined(&concerned, "and")
        };
        format!("{}: {names}.", draft.effect)
    }
}
