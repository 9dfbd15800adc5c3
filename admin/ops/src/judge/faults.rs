//! Simulates faults and reports their impact on the cluster's services.

mod baseline;
mod consequences;
mod fault;
mod partitions;
mod recovery;
pub mod resilience;
mod scenarios;
pub mod survival;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fmt;

use crm_health::forecast::table::Table;
use crm_health::forecast::{Durations, Effort, Forecast};
use crm_health::{Facts, services};
use crm_scheduler::overview::NodeSort;
use serde::Serialize;

use self::baseline::{Baseline, Idle};
use self::fault::Fault;
use self::scenarios::Scenarios;
use crate::judge::readiness;
use crate::state::status::view_of;
use crate::{Cluster, ErrorKind};

pub use self::recovery::Recovery;
pub use self::scenarios::{Kind, Scenario};

/// The number of recovery times in the text output.
const RECOVERIES_SHOWN: usize = 10;
/// Maximum number of simulated faults; each takes two or three scheduler runs.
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
    /// `unfenced`, `down`, `blocked`, `unpromoted`, `unnoticed`, `lossy`, `fenced`, `moved` or `restarted`;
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
    /// The cluster does not detect the failure.
    Unnoticed,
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
    /// Whether the service remains available.
    fn is_survived(self) -> bool {
        matches!(self, Outcome::Lossy | Outcome::Fenced | Outcome::Moved | Outcome::Restarted)
    }
}

/// Joins names for use in a sentence.
fn listed(names: &[String]) -> String {
    match names {
        [most @ .., last] if !most.is_empty() => format!("{} and {last}", most.join(", ")),
        all => all.concat(),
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
            Outcome::Unnoticed => write!(f, "the failure is not detected because {detail}"),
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
        let Report { tried, survived, left_out, .. } = self;
        if *tried == 0 {
            return "No resources are running, so no failure was simulated.".to_owned();
        }
        let assumed = if self.assumed_up { " as if all nodes were up" } else { "" };
        let mut text =
            format!("{tried} failures simulated{assumed}: everything kept running in {survived}.");
        if *left_out > 0 {
            text += &format!(" {left_out} more were skipped because the limit is {FAULTS_MAX}.");
        }
        text
    }

    /// Whether all services run and survive every fault.
    pub fn is_good(&self) -> bool {
        let mut all = self.findings.iter().flat_map(|finding| &finding.consequences);
        self.left_out == 0 && all.all(|one| one.outcome.is_survived())
    }

    fn add(
        &mut self,
        fault: &Fault,
        consequences: Vec<Consequence>,
        on_progress: &mut dyn FnMut(&Finding),
    ) {
        if !consequences.is_empty() {
            let finding = Finding { fault: fault.to_string(), consequences };
            on_progress(&finding);
            self.findings.push(finding);
        }
    }
}

/// The consequences of combined faults that no single fault had.
fn new_consequences(mut all: Vec<Consequence>, known: &[&Consequence]) -> Vec<Consequence> {
    for one in &mut all {
        let outcome = one.outcome;
        let same = known.iter().filter(|other| other.outcome == outcome);
        let same: BTreeSet<&String> = same.flat_map(|other| &other.names).collect();
        one.names.retain(|name| !same.contains(name));
    }
    all.retain(|one| !one.names.is_empty());
    all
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
    try_all(&Idle::new(cib, &facts)?, durations, pairs, &mut on_progress)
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
) -> anyhow::Result<Report> {
    let mut baseline = Baseline::new(idle);
    baseline.forecast.set_durations(durations);
    let baseline = &baseline;

    let mut report = Report { assumed_up: idle.assumed_up, ..Report::default() };
    report.add(&Fault::Nothing, baseline.try_fault(&Fault::Nothing)?.consequences, on_progress);
    if services::running(baseline.view()).is_empty() {
        return Ok(report);
    }

    let faults = fault::all(baseline.view(), &baseline.forecast, pairs);
    report.left_out = faults.len().saturating_sub(FAULTS_MAX);
    let mut scenarios = Scenarios::new(baseline);
    let mut times = Vec::new();
    let mut doubts = BTreeSet::new();
    for fault in faults.iter().take(FAULTS_MAX) {
        let mut trial = baseline.try_fault(fault)?;
        let is_loss = matches!(fault, Fault::Lost(_));
        let is_survived = trial.is_survived();
        doubts.extend(trial.doubts);
        report.tried += 1;
        report.survived += usize::from(is_survived);

        if fault.nodes().len() > 1 {
            trial.consequences = scenarios.beyond(&fault.parts(), trial.consequences);
        } else if let Some(after) = if is_loss { Some(baseline.after(fault)?) } else { trial.after }
        {
            scenarios.add(fault, &trial.consequences, &after);
            if is_survived && let Some(time) = trial.recovery {
                times.push((is_loss, time));
            }
        }
        report.add(fault, trial.consequences, on_progress);
    }

    times.sort_by_key(|(is_node, time)| std::cmp::Reverse((*is_node, time.total_ms)));
    report.recovery = times.into_iter().map(|(_, time)| time).collect();
    report.scenarios = scenarios.run()?;
    let tried_pairs = pairs.then(|| faults.iter().filter(|fault| fault.nodes().len() > 1).count());
    report.not_tried = not_tried(baseline, tried_pairs);
    if let Some(reason) = doubts.first() {
        report
            .not_tried
            .push(format!("whether every service survives the loss of a node: {reason}"));
    }
    Ok(report)
}

/// `pairs` is the number of pairs of lost nodes, if they were requested.
fn not_tried(baseline: &Baseline<'_>, pairs: Option<usize>) -> Vec<String> {
    let (view, mut lines) = (baseline.view(), baseline.idle.unchecked.clone());
    let members = fault::members(view).len();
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
        (!baseline.has_fencing(), "failed fences: fencing is disabled"),
        (has_remote, "the loss of a remote or guest node itself"),
        (
            members > partitions::EXHAUSTIVE_MAX,
            "partitions other than single nodes and one split into halves",
        ),
        (
            baseline.forecast.durations().is_empty(),
            "recovery times: no durations have been measured",
        ),
        (true, "failed promotions, demotions and migrations; more than two faults or partitions"),
    ];
    lines.extend(
        others.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned()),
    );
    lines
}
