//! The idle cluster in which faults are simulated.

use std::sync::Arc;

use admin_base::simulation::{Event, Failures, OpResult, SimulationResult, simulate};
use cib_model::base_name;
use cib_xml::Doc;
use crm_api::Membership;
use crm_health::failover::{Ban, Survey};
use crm_readiness::Results;
use crm_scheduler::overview::NodeSort;

use super::fault::{self, Fault};
use super::{Consequence, Outcome, consequences, listed};
use crate::edit::{refusal, refused};
use crate::facts::Facts;
use crate::status::view_of;
use crate::{advice, change, node};

/// A cluster after its pending actions, with bans for the nodes that are not ready.
pub(super) struct Baseline<'a> {
    facts: &'a Facts,
    pub(super) idle: SimulationResult,
    pub(super) ring: Membership,
    pub(super) bans: Vec<Ban>,
    pub(super) assumed_up: bool,
    /// The limits of the readiness checks, for [`super::Report::not_tried`].
    pub(super) unchecked: Vec<String>,
    uncovered: Vec<String>,
}

/// A simulated fault.
pub(super) struct Trial {
    pub(super) consequences: Vec<Consequence>,
    /// `None` if the cluster does not detect the fault.
    pub(super) after: Option<SimulationResult>,
}

impl Trial {
    pub(super) fn is_survived(&self) -> bool {
        self.consequences.iter().all(|one| one.outcome.is_survived())
    }
}

fn run(
    cib: &Arc<Doc>,
    events: &[Event<'_>],
    failures: Failures<'_>,
) -> anyhow::Result<SimulationResult> {
    simulate(Arc::clone(cib), events, failures).map_err(|error| refusal(error.exit, error.text))
}

impl<'a> Baseline<'a> {
    pub(super) fn new(cib: Doc, facts: &'a Facts) -> anyhow::Result<Baseline<'a>> {
        let view = view_of(cib.clone());
        let results = facts.checks.clone().unwrap_or_default();
        let survey = Survey::new(&view, &results);
        let (bans, unchecked) = (survey.bans(), unchecked(&survey, &results));
        let cib = cib_schema::latest(&Arc::new(with_bans(cib, &bans)));
        let mut idle = run(&cib, &[], Failures::default())?;
        let assumed_up = !idle.view.nodes.iter().any(|node| node.online);
        if assumed_up {
            let members = idle.view.nodes.iter().filter(|node| node.sort == NodeSort::Cluster);
            let up = members.map(|node| Event::NodeUp(&node.name));
            let events: Vec<_> = up.chain([Event::Quorum("1")]).collect();
            idle = run(&cib, &events, Failures::default())?;
        }
        let assumed = || fault::votes(&idle.view, facts.info.quorate || assumed_up);
        let ring = facts.membership.clone().unwrap_or_else(assumed);
        let uncovered = advice::uncovered(&cib, idle.view.model());
        Ok(Baseline { facts, idle, ring, bans, assumed_up, unchecked, uncovered })
    }

    pub(super) fn has_fencing(&self) -> bool {
        self.idle.view.model().options.flag("fencing-enabled")
    }

    pub(super) fn try_fault(&self, fault: &Fault) -> anyhow::Result<Trial> {
        if let Fault::Failure { name, promoted, monitor: None, .. } = fault {
            let what = if *promoted { "monitor with role=Promoted" } else { "recurring monitor" };
            let (names, detail) = (vec![name.clone()], format!("the resource has no {what}"));
            let consequences = vec![Consequence { outcome: Outcome::Unnoticed, names, detail }];
            return Ok(Trial { consequences, after: None });
        }
        let after = self.simulate(&self.idle.cib, fault, Failures::default())?;
        let mut consequences =
            self.unfenced(if let Fault::Lost(nodes) = fault { nodes } else { &after.fenced });
        consequences.extend(consequences::of(fault, &self.idle.view, &after, &self.bans));
        Ok(Trial { consequences, after: Some(after) })
    }

    /// Those of these nodes that cannot be fenced.
    fn unfenced(&self, nodes: &[String]) -> Vec<Consequence> {
        let (uncovered, mut failing): (Vec<_>, Vec<_>) =
            nodes.iter().cloned().partition(|node| self.uncovered.contains(node));
        let is_unfenceable = |node: &String| {
            let mut all = self.facts.fence_readiness.iter();
            all.any(|one| one.node == *node && one.state == crm_fencer::Ready::No)
        };
        failing.retain(|node| self.has_fencing() && is_unfenceable(node));
        let all = [(uncovered, ""), (failing, "see 'systole stonith readiness'")].into_iter();
        all.filter(|(names, _)| !names.is_empty())
            .map(|(names, detail)| Consequence {
                outcome: Outcome::Unfenced,
                names,
                detail: detail.to_owned(),
            })
            .collect()
    }

    fn simulate(
        &self,
        cib: &Arc<Doc>,
        fault: &Fault,
        failures: Failures<'_>,
    ) -> anyhow::Result<SimulationResult> {
        match fault {
            Fault::Nothing | Fault::Failure { monitor: None, .. } => run(cib, &[], failures),
            Fault::Lost(nodes) | Fault::Unfenced(nodes) => {
                let lost = nodes.iter().map(|node| Event::NodeFail(node));
                let quorum = (!self.ring.has_quorum_without(nodes)).then_some(Event::Quorum("0"));
                let failures =
                    Failures { fencing: matches!(fault, Fault::Unfenced(_)), ..failures };
                run(cib, &lost.chain(quorum).collect::<Vec<_>>(), failures)
            }
            Fault::Standby(node) => {
                let operation = node::set(cib, &self.facts.info, node, "standby", "on")?;
                run(&Arc::new(change::after(cib, &operation).map_err(refused)?), &[], failures)
            }
            Fault::Failure { monitor: Some((resource, interval_ms)), node, .. } => {
                let interval_ms = *interval_ms;
                let result = OpResult { resource, operation: "monitor", interval_ms, node, rc: 1 };
                run(cib, &[Event::Result(result)], failures)
            }
            Fault::Recovery { first, operation, id, node } => {
                // The history of an anonymous clone's instance has no number.
                let operations = &[id.as_str(), base_name(id)].map(|resource| OpResult {
                    resource,
                    operation,
                    interval_ms: 0,
                    node,
                    rc: 1,
                });
                self.simulate(cib, first, Failures { operations, fencing: false })
            }
            Fault::Both(first, second) => {
                self.simulate(&self.simulate(cib, first, failures)?.cib, second, failures)
            }
        }
    }
}

fn with_bans(mut cib: Doc, bans: &[Ban]) -> Doc {
    if let Some(section) = cib_model::section(cib.root(), "constraints").map(|node| node.id()) {
        for Ban { id, resource, node, .. } in bans {
            let location = cib.append_element(section, "rsc_location");
            for (name, value) in
                [("id", &**id), ("rsc", resource), ("node", node), ("score", "-INFINITY")]
            {
                cib.set_attr(location, name, value);
            }
        }
    }
    cib
}

fn unchecked(survey: &Survey<'_>, results: &Results) -> Vec<String> {
    const NAMES_MAX: usize = 5;
    if results.is_empty() {
        return vec!["whether the nodes have the agents, programs and devices: there are no readiness results".to_owned()];
    }
    let (mut lines, mut unknown, pending) = (Vec::new(), survey.unknown(), survey.pending());
    if unknown.len() > NAMES_MAX {
        let more = unknown.split_off(NAMES_MAX).len();
        unknown.push(format!("{more} more"));
    }
    if !unknown.is_empty() {
        lines.push(format!(
            "whether every node could start {}: see 'systole readiness'",
            listed(&unknown)
        ));
    }
    if !pending.is_empty() {
        lines
            .push(format!("some readiness checks on {}: they have not finished", listed(&pending)));
    }
    lines
}
