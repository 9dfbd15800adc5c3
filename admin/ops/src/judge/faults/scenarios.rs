//! Faults beyond a single failure: partitions, and a second fault during or after a recovery.
//!
//! No cluster survives all of these, so they are reported separately and do not affect the exit status.

use std::collections::BTreeMap;
use std::fmt;

use crm_health::forecast::{Event, Need, Outlook};
use serde::Serialize;

use super::{Finding, Outcome, Trials};

/// Maximum number of simulations per kind, and of their product with the cluster's resources and nodes.
const TRIALS_MAX: usize = 200;
const EFFORT_MAX: usize = 20_000;
/// The number of findings per kind in the text output.
const SHOWN_MAX: usize = 3;

/// A kind of partition or double fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, utoipa::ToSchema)]
#[serde(rename_all = "kebab-case")]
#[schema(as = FaultScenarioKind)]
pub enum Kind {
    Partition,
    FailedStart,
    FailedStop,
    FailedFence,
    NodeAndResource,
}

/// The results for one kind of partition or double fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, utoipa::ToSchema)]
#[schema(as = FaultScenario)]
pub struct Scenario {
    /// The kind of faults.
    pub kind: Kind,
    /// The number of simulations.
    #[schema(value_type = u64)]
    pub tried: usize,
    /// The number of simulations after which everything still runs, and nothing runs twice.
    #[schema(value_type = u64)]
    pub survived: usize,
    /// The number of faults skipped because of the simulation limit.
    #[schema(value_type = u64)]
    pub left_out: usize,
    /// The outages that the single failures alone do not cause.
    pub findings: Vec<Finding>,
}

impl Scenario {
    /// The counts as a sentence.
    pub fn summary(&self) -> String {
        let Scenario { kind, tried, survived, left_out, .. } = self;
        let title = match kind {
            Kind::Partition => "Partitions",
            Kind::FailedStart => "Failed starts",
            Kind::FailedStop => "Failed stops",
            Kind::FailedFence => "Failed fences",
            Kind::NodeAndResource => "Node and resource faults",
        };
        match left_out {
            0 => format!("{title}: {survived} of {tried} survived."),
            _ => format!(
                "{title}: {survived} of {tried} survived; {left_out} more exceed the limit and were not tried."
            ),
        }
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let findings = &self.findings;
        f.write_str(&self.summary())?;
        findings.iter().take(SHOWN_MAX).try_for_each(|finding| write!(f, "\n  {finding}"))?;
        match findings.len().saturating_sub(SHOWN_MAX) {
            0 => Ok(()),
            more => write!(f, "\n  ({more} more with --json)"),
        }
    }
}

/// The second faults that may follow this one.
pub(super) fn following(
    first: &Event,
    outlook: &Outlook<'_>,
    has_fencing: bool,
) -> Vec<(Kind, Event)> {
    let mut found = Vec::new();
    if let (Event::Loss(_), [node], true) = (first, &first.nodes()[..], has_fencing) {
        found.push((Kind::FailedFence, Event::FailedFence { node: (*node).to_owned() }));
    }

    for fate in &outlook.fates {
        let service = fate.service.to_owned();
        let successor = fate.node.clone().filter(|_| fate.outcome.delay().is_some());
        let failed_start =
            successor.map(|node| Event::FailedStart { service: service.clone(), node });

        match first {
            Event::Loss(_) => {
                found.extend(failed_start.map(|event| (Kind::NodeAndResource, event)))
            }
            Event::Crash { service: own, node } if *own == service => {
                found.extend(failed_start.map(|event| (Kind::FailedStart, event)));
                if fate.outcome.cause().is_none_or(|cause| cause.need != Need::Monitor) {
                    found.push((
                        Kind::FailedStop,
                        Event::FailedStop { service, node: node.clone() },
                    ));
                }
            }
            _ => {}
        }
    }
    found
}

/// Tries each of these cases, up to a limit for each kind.
pub(super) fn run(trials: &Trials<'_>, cases: BTreeMap<Kind, Vec<Vec<Event>>>) -> Vec<Scenario> {
    let view = trials.view();
    let limit =
        (EFFORT_MAX / (view.resources.len() * view.nodes.len()).max(1)).clamp(1, TRIALS_MAX);

    let mut all = Vec::new();
    for (kind, cases) in cases.into_iter().filter(|(_, cases)| !cases.is_empty()) {
        let (tried, left_out) = (cases.len().min(limit), cases.len().saturating_sub(limit));
        let mut scenario = Scenario { kind, tried, survived: 0, left_out, findings: Vec::new() };

        for events in &cases[..tried] {
            let (mut finding, _) = trials.ask(events);
            scenario.survived += usize::from(finding.is_survived());
            trials.omit_known(&events[0], &mut finding);
            finding
                .consequences
                .retain(|one| one.outcome.is_outage() || one.outcome == Outcome::Fenced);
            if finding.has_outage() {
                scenario.findings.push(finding);
            }
        }
        all.push(scenario);
    }
    all
}
