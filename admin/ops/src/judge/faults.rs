//! `verify --faults`: a view of the forecast, for more events than `check` shows.

mod baseline;
mod cases;
mod consequences;
mod recovery;
pub mod resilience;
mod scenarios;
pub mod survival;
pub mod targets;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use common_text::format::listed;
use crm_health::forecast::table::Table;
use crm_health::forecast::{Durations, Effort, Event, Forecast, Outlook};
use crm_health::{Facts, services};
use crm_scheduler::overview::{NodeSort, Overview};
use serde::Serialize;

use self::baseline::Idle;
use crate::judge::readiness;
use crate::state::status::view_of;
use crate::{Cluster, ErrorKind};

pub use self::recovery::Recovery;
pub use self::scenarios::{Kind, Scenario};

/// The number of recovery times in the text output.
const RECOVERIES_SHOWN: usize = 10;
/// Maximum number of simulated faults, each of which takes a plan.
const FAULTS_MAX: usize = 1000;

/// The results of the failure simulation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, utoipa::ToSchema)]
#[schema(as = Faults)]
pub struct Report {
    /// The number of simulated failures.
    #[schema(value_type = u64)]
    pub tried: usize,
    /// The number of failures after which all currently running resources still run.
    #[schema(value_type = u64)]
    pub survived: usize,
    /// The number of failures without a known outage, but with a resource whose outcome is unknown.
    #[schema(value_type = u64)]
    pub unknown: usize,
    /// The number of failures skipped because of the simulation limit.
    #[schema(value_type = u64)]
    pub left_out: usize,
    /// Whether all nodes were assumed to be up, because none is.
    pub assumed_up: bool,
    /// The failures with notable consequences.
    pub findings: Vec<Finding>,
    /// Partitions and double faults, which the counts above do not include.
    pub scenarios: Vec<Scenario>,
    /// The expected recovery times of survived failures: node losses first, each kind slowest first.
    pub recovery: Vec<Recovery>,
    /// The faults that the simulation did not cover.
    pub not_tried: Vec<String>,
}

/// A failure with notable consequences.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, utoipa::ToSchema)]
#[schema(as = Fault)]
pub struct Finding {
    /// The failure, such as `node1 is lost`.
    pub fault: String,
    /// The consequences.
    pub consequences: Vec<Consequence>,
}

/// A consequence of a failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, utoipa::ToSchema)]
pub struct Consequence {
    /// `unfenced`, `down`, `blocked`, `unpromoted`, `unnoticed`, `unknown`, `lossy`, `fenced`, `moved` or `restarted`;
    /// after a partition also `duplicated`.
    #[schema(value_type = String)]
    pub outcome: Outcome,
    /// The resources, or the nodes for consequences that concern fencing.
    pub names: Vec<String>,
    /// The reason, or the source and destination nodes.
    pub detail: String,
}

/// The kinds of consequences, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// The service runs, or is promoted, on both sides of a partition.
    Duplicated,
    /// No device can fence the node, so its resources are not recovered.
    Unfenced,
    /// The service no longer runs anywhere.
    Down,
    /// The service is blocked until an operator intervenes.
    Blocked,
    /// The service has no promoted instance left.
    Unpromoted,
    /// The cluster does not detect the failure, or ignores it.
    Unnoticed,
    /// The forecast lacks a fact.
    Unknown,
    /// The service is recovered, but may lack its latest writes.
    Lossy,
    /// Another node is fenced.
    Fenced,
    /// A service not directly affected by the fault is moved.
    Moved,
    /// A service not directly affected by the fault is restarted.
    Restarted,
}

impl Outcome {
    /// Whether the service is known not to remain available.
    fn is_outage(self) -> bool {
        self < Outcome::Unknown
    }
}

impl Finding {
    fn has_outage(&self) -> bool {
        self.consequences.iter().any(|one| one.outcome.is_outage())
    }

    fn is_survived(&self) -> bool {
        self.consequences.iter().all(|one| one.outcome > Outcome::Unknown)
    }
}

impl fmt::Display for Consequence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (names, detail) = (listed(&self.names), &self.detail);
        let (stay, are) = if self.names.len() == 1 { ("stays", "is") } else { ("stay", "are") };
        match self.outcome {
            Outcome::Duplicated => write!(f, "{names} {are} active on both sides because {detail}"),
            Outcome::Unfenced if !detail.is_empty() => write!(
                f,
                "{names} cannot be fenced ({detail}), so resources that ran there are not recovered"
            ),
            Outcome::Unfenced => {
                write!(
                    f,
                    "no fence device covers {names}, so resources that ran there are not recovered"
                )
            }
            Outcome::Down => write!(f, "{names} {stay} down because {detail}"),
            Outcome::Blocked => write!(f, "{names} {stay} blocked until {detail}"),
            Outcome::Unpromoted => write!(f, "no instance of {names} is promoted because {detail}"),
            Outcome::Unnoticed => write!(f, "{names} {are} not recovered because {detail}"),
            Outcome::Unknown => write!(f, "the outcome for {names} is unknown ({detail})"),
            Outcome::Lossy => write!(f, "{names} {are} recovered, but {detail}"),
            Outcome::Fenced => write!(f, "{names} {are} fenced"),
            Outcome::Moved => write!(
                f,
                "{names} {are} moved {detail}, although the failure does not affect {}",
                if self.names.len() == 1 { "it" } else { "them" }
            ),
            Outcome::Restarted => write!(f, "{names} {are} restarted {detail}"),
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let consequences: Vec<String> = self.consequences.iter().map(ToString::to_string).collect();
        write!(f, "If {}: {}", self.fault, consequences.join("; "))
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.summary())?;
        if !self.scenarios.is_empty() {
            writeln!(f)?;
        }
        self.scenarios.iter().try_for_each(|scenario| write!(f, "\n{scenario}"))?;
        if !self.recovery.is_empty() {
            f.write_str("\n\nExpected recovery times:")?;
        }
        self.recovery.iter().take(RECOVERIES_SHOWN).try_for_each(|one| write!(f, "\n  {one}"))?;
        if self.recovery.len() > RECOVERIES_SHOWN {
            write!(f, "\n  ({} more with --json)", self.recovery.len() - RECOVERIES_SHOWN)?;
        }
        if !self.not_tried.is_empty() {
            f.write_str("\n\nNot tried:")?;
        }
        self.not_tried.iter().try_for_each(|text| write!(f, "\n  {text}"))
    }
}

impl Report {
    /// The counts as a sentence.
    pub fn summary(&self) -> String {
        let Report { tried, survived, unknown, left_out, .. } = self;
        if *tried == 0 {
            return "No resources are running, so no failure was simulated.".to_owned();
        }
        let assumed = if self.assumed_up { " as if all nodes were up" } else { "" };
        let mut text =
            format!("{tried} failures simulated{assumed}: everything kept running in {survived}.");
        if *unknown > 0 {
            text += &format!(" The outcome of {unknown} is unknown.");
        }
        if *left_out > 0 {
            text += &format!(" {left_out} more were skipped because the limit is {FAULTS_MAX}.");
        }
        text
    }

    /// Whether all services run, and no fault is known to cause an outage.
    pub fn is_good(&self) -> bool {
        self.left_out == 0 && !self.findings.iter().any(Finding::has_outage)
    }

    fn add(&mut self, finding: Finding, on_progress: &mut dyn FnMut(&Finding)) {
        if !finding.consequences.is_empty() {
            on_progress(&finding);
            self.findings.push(finding);
        }
    }
}

/// Puts events to the forecast of an idle cluster.
struct Trials<'a> {
    idle: &'a Idle,
    forecast: Forecast<'a>,
    /// The consequences of the single faults.
    known: Vec<(Event, Vec<Consequence>)>,
}

impl<'a> Trials<'a> {
    fn new(idle: &'a Idle) -> Trials<'a> {
        Trials { idle, forecast: Forecast::new(&idle.state, Effort::UNLIMITED), known: Vec::new() }
    }

    fn view(&self) -> &'a Overview {
        &self.idle.state.view
    }

    fn ask(&self, events: &[Event]) -> (Finding, Outlook<'a>) {
        let outlook = self.forecast.after(events);
        let consequences = consequences::of(events, self.view(), &outlook);
        (Finding { fault: cases::title(self.view(), events), consequences }, outlook)
    }

    /// Removes the consequences that the first event has by itself, or the loss of any one of its nodes.
    fn omit_known(&self, first: &Event, finding: &mut Finding) {
        let is_part = |single: &Event| match (single, first) {
            (Event::Loss(one), Event::Loss(all)) => one.nodes.is_subset(&all.nodes),
            _ => single == first,
        };
        let parts = self.known.iter().filter(|(single, _)| is_part(single));

        for known in parts.flat_map(|(_, consequences)| consequences) {
            for one in finding.consequences.iter_mut().filter(|one| one.outcome == known.outcome) {
                one.names.retain(|name| !known.names.contains(name));
            }
        }
        finding.consequences.retain(|one| !one.names.is_empty());
    }
}

/// Simulates faults: loss of each member, standby of each node, one failure of each resource and, with
/// `pairs`, loss of two members if the rest keep quorum. Pending actions are simulated first; services not
/// running after that are the first finding. `on_progress` receives each finding immediately.
///
/// The nodes repeat their readiness checks first, and no resource starts on a node that is not ready for it.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn explore(
    cluster: &mut Cluster,
    pairs: bool,
    mut on_progress: impl FnMut(&Finding),
) -> anyhow::Result<Report> {
    readiness::recheck(cluster)?;
    let denied = "the simulation needs the whole configuration, but ACLs restrict this user";
    let mut facts = crate::state::facts::read(cluster)?;
    if facts.is_restricted() {
        return Err(ErrorKind::Denied.error(denied));
    }

    crate::state::facts::add_prospects(cluster, &mut facts)?;

    let cib = cib_xml::Doc::clone(&facts.cib);
    let mut durations = Durations::of(&view_of(cib.clone()));
    recovery::add_history(cluster, &mut durations)?;
    Ok(try_all(&Idle::new(cib, &facts)?, durations, pairs, &mut on_progress))
}

/// As [`explore`], for facts that are at hand.
///
/// # Errors
/// If the pending actions cannot be simulated.
pub fn of_facts(facts: &Facts) -> anyhow::Result<Report> {
    let idle = Idle::new(cib_xml::Doc::clone(&facts.cib), facts)?;
    Ok(try_all(&idle, Durations::of(&idle.state.view), false, &mut |_| ()))
}

/// The forecast for a file in which no node is online.
pub(crate) fn table_as_if_up(facts: &Facts) -> anyhow::Result<Table> {
    let idle = Idle::new(cib_xml::Doc::clone(&facts.cib), facts)?;
    let table = Table::of(&Forecast::new(&idle.state, Effort::THOROUGH));

    let caveat = "The forecast assumes that all nodes are up.".to_owned();
    Ok(Table { caveat: (!table.rows.is_empty()).then_some(caveat), ..table })
}

fn try_all(
    idle: &Idle,
    durations: Durations,
    pairs: bool,
    on_progress: &mut dyn FnMut(&Finding),
) -> Report {
    let mut trials = Trials::new(idle);
    trials.forecast.set_durations(durations);
    let view = trials.view();

    let mut report = Report { assumed_up: idle.assumed_up, ..Report::default() };
    report.add(
        Finding { fault: "nothing fails".to_owned(), consequences: idle.stopped() },
        on_progress,
    );
    if services::running(view).is_empty() {
        return report;
    }

    let two_nodes = if pairs { cases::pairs(view, &trials.forecast) } else { Vec::new() };
    let tried_pairs = pairs.then_some(two_nodes.len());
    let events = [cases::single(view), two_nodes].concat();
    report.left_out = events.len().saturating_sub(FAULTS_MAX);

    let partitions = cases::partitions(view, trials.forecast.has_witness());
    let mut further = BTreeMap::from([(
        Kind::Partition,
        Vec::from_iter(partitions.into_iter().map(|one| vec![one])),
    )]);
    let mut times = Vec::new();
    for event in events.into_iter().take(FAULTS_MAX) {
        let (mut finding, outlook) = trials.ask(std::slice::from_ref(&event));
        report.tried += 1;
        report.survived += usize::from(finding.is_survived());
        report.unknown += usize::from(!finding.is_survived() && !finding.has_outage());

        if event.nodes().len() > 1 {
            trials.omit_known(&event, &mut finding);
        } else {
            for (kind, second) in scenarios::following(&event, &outlook, idle.has_fencing()) {
                further.entry(kind).or_default().push(vec![event.clone(), second]);
            }
            if !finding.has_outage() && !matches!(event, Event::Drain { .. }) {
                let time = recovery::of(&finding.fault, &trials.forecast, &outlook);
                times.extend(time.map(|time| (matches!(event, Event::Loss(_)), time)));
            }
            trials.known.push((event, finding.consequences.clone()));
        }
        report.add(finding, on_progress);
    }

    times.sort_by_key(|(is_node, time)| std::cmp::Reverse((*is_node, time.total_ms)));
    report.recovery = times.into_iter().map(|(_, time)| time).collect();
    report.scenarios = scenarios::run(&trials, further);
    report.not_tried = not_tried(&trials, tried_pairs);
    report
}

/// `pairs` is the number of pairs of lost nodes, if they were requested.
fn not_tried(trials: &Trials<'_>, pairs: Option<usize>) -> Vec<String> {
    let view = trials.view();
    let mut lines = trials.idle.unchecked.clone();

    let members = cases::members(view).len();
    let all = members * members.saturating_sub(1) / 2;
    lines.extend(match pairs {
        None => Some("the loss of two nodes at once: use --faults=2".to_owned()),
        Some(0) => Some("the loss of two nodes at once: no pair would leave a quorum".to_owned()),
        Some(tried) => (tried < all).then(|| {
            format!("the loss of {} of {all} pairs of nodes: they leave no quorum", all - tried)
        }),
    });
    let has_remote = view.nodes.iter().any(|node| node.sort != NodeSort::Cluster);
    let others = [
        (!trials.idle.has_fencing(), "failed fences: fencing is disabled"),
        (has_remote, "the loss of a remote or guest node itself"),
        (
            members > cases::EXHAUSTIVE_MAX,
            "partitions other than single nodes and one split into halves",
        ),
        (trials.forecast.durations().is_empty(), "recovery times: no durations have been measured"),
        (true, "failed promotions, demotions and migrations; more than two faults or partitions"),
    ];
    lines.extend(
        others.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned()),
    );
    lines
}
