//! Faults beyond a single failure: partitions, and a second fault during or after a recovery.
//!
//! No cluster survives all of these, so they are reported separately and do not affect the exit status.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use admin_base::simulation::SimulationResult;
use crm_graph::ActionKind;
use serde::Serialize;

use super::baseline::Baseline;
use super::fault::{self, Fault};
use super::{Consequence, Finding, Outcome, new_consequences, partitions};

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

/// Derives double faults from the single ones, and simulates them.
pub(super) struct Scenarios<'a> {
    baseline: &'a Baseline<'a>,
    limit: usize,
    /// The faults to try, and the number of those beyond the limit.
    queued: BTreeMap<Kind, (Vec<Fault>, usize)>,
    /// The consequences of single faults.
    known: BTreeMap<Fault, Vec<Consequence>>,
}

impl<'a> Scenarios<'a> {
    pub(super) fn new(baseline: &'a Baseline<'a>) -> Scenarios<'a> {
        let view = baseline.view();
        let limit =
            (EFFORT_MAX / (view.resources.len() * view.nodes.len()).max(1)).clamp(1, TRIALS_MAX);
        Scenarios { baseline, limit, queued: BTreeMap::new(), known: BTreeMap::new() }
    }

    /// Records a single fault, and queues what could go wrong in addition.
    pub(super) fn add(
        &mut self,
        first: &Fault,
        consequences: &[Consequence],
        after: &SimulationResult,
    ) {
        self.known.insert(first.clone(), consequences.to_vec());
        let failing = |operation: &'static str| {
            let synapses = after.transitions.first().into_iter().flat_map(|first| &first.synapses);
            let actions = synapses.map(|synapse| &synapse.action);
            let own = actions
                .filter(move |a| a.kind == ActionKind::Resource && &*a.operation == operation);
            own.filter_map(move |action| {
                let resource = action.resource.as_ref().filter(|r| &*r.class != "stonith")?;
                let (id, node) = (resource.id.to_string(), action.on_node.as_ref()?.to_string());
                Some(Fault::Recovery { first: Box::new(first.clone()), operation, id, node })
            })
        };
        match first {
            Fault::Lost(nodes) => {
                if self.baseline.has_fencing() {
                    self.queue(Kind::FailedFence, [Fault::Unfenced(nodes.clone())]);
                }
                self.queue(Kind::NodeAndResource, failing("start"));
                let later = fault::failures(&after.view).into_iter();
                let later =
                    later.filter(|one| matches!(one, Fault::Failure { monitor: Some(_), .. }));
                let both =
                    later.map(|second| Fault::Both(Box::new(first.clone()), Box::new(second)));
                self.queue(Kind::NodeAndResource, both);
            }
            Fault::Failure { monitor: Some((own, _)), .. } => {
                let is_own =
                    |fault: &Fault| matches!(fault, Fault::Recovery { id, .. } if id == own);
                self.queue(Kind::FailedStart, failing("start").find(is_own));
                self.queue(Kind::FailedStop, failing("stop").find(is_own));
            }
            _ => {}
        }
    }

    fn queue(&mut self, kind: Kind, faults: impl IntoIterator<Item = Fault>) {
        for fault in faults {
            match self.queued.entry(kind).or_default() {
                (queued, _) if queued.len() < self.limit => queued.push(fault),
                (_, left_out) => *left_out += 1,
            }
        }
    }

    /// Removes the consequences that one of these single faults has too.
    pub(super) fn beyond(&self, singles: &[Fault], all: Vec<Consequence>) -> Vec<Consequence> {
        let known = singles.iter().filter_map(|fault| self.known.get(fault)).flatten();
        new_consequences(all, &known.collect::<Vec<_>>())
    }

    pub(super) fn run(&self) -> anyhow::Result<Vec<Scenario>> {
        let new = |kind, left_out| Scenario {
            kind,
            tried: 0,
            survived: 0,
            left_out,
            findings: Vec::new(),
        };
        let sides = partitions::sides(&fault::members(self.baseline.view()));
        let mut all = vec![new(Kind::Partition, sides.len().saturating_sub(self.limit))];
        for side in sides.iter().take(self.limit) {
            let finding = partitions::try_split(self.baseline, side);
            self.count(&mut all[0], finding, &Fault::Lost(side.clone()));
        }
        for (kind, (faults, left_out)) in &self.queued {
            let mut scenario = new(*kind, *left_out);
            for fault in faults {
                let consequences = self.baseline.try_fault(fault)?.consequences;
                self.count(
                    &mut scenario,
                    Finding { fault: fault.to_string(), consequences },
                    fault,
                );
            }
            all.push(scenario);
        }
        all.retain(|scenario| scenario.tried > 0);
        Ok(all)
    }

    fn count(&self, scenario: &mut Scenario, mut finding: Finding, fault: &Fault) {
        // The simulation keeps the quorum after a fence, so add what the loss of that node causes.
        let fenced = finding.consequences.iter().filter(|one| one.outcome == Outcome::Fenced);
        let fenced: BTreeSet<_> =
            fenced.flat_map(|one| Fault::Lost(one.names.clone()).parts()).collect();
        for lost in fenced.iter().filter_map(|fault| self.known.get(fault)) {
            let more =
                new_consequences(lost.clone(), &finding.consequences.iter().collect::<Vec<_>>());
            finding.consequences.extend(more);
        }
        let is_survived = |all: &[Consequence]| all.iter().all(|one| one.outcome.is_survived());
        scenario.tried += 1;
        scenario.survived += usize::from(is_survived(&finding.consequences));
        finding.consequences = self.beyond(&fault.parts(), finding.consequences);
        finding
            .consequences
            .retain(|one| !matches!(one.outcome, Outcome::Moved | Outcome::Restarted));
        if !is_survived(&finding.consequences) {
            scenario.findings.push(finding);
        }
    }
}
