//! The idle cluster in which faults are simulated.

use std::sync::Arc;

use admin_base::simulation::{Event, Failures, OpResult, SimulationResult, simulate};
use cib_model::base_name;
use cib_xml::Doc;
use crm_health::ClusterState;
use crm_health::failover::{Ban, Survey};
use crm_health::forecast::{Effort, Failure, Forecast, Kind};
use crm_readiness::Results;
use crm_scheduler::overview::{NodeSort, Overview};

use super::fault::Fault;
use super::recovery::{self, Recovery};
use super::{Consequence, Outcome, consequences, listed};
use crate::shared::edit::{refusal, refused};
use crate::state::facts::Facts;
use crate::state::node;
use crate::state::status::view_of;
use crate::writing::preview;

/// A cluster after its pending actions.
pub(super) struct Idle {
    /// With bans for the nodes that are not ready.
    simulated: SimulationResult,
    bans: Vec<Ban>,
    /// Without those, because the forecast adds its own.
    pub(super) state: ClusterState,
    pub(super) assumed_up: bool,
    /// The limits of the readiness checks, for [`super::Report::not_tried`].
    pub(super) unchecked: Vec<String>,
}

/// The loss of nodes is a matter for the forecast. All other faults only concern the scheduler, and are simulated here.
pub(super) struct Baseline<'a> {
    pub(super) idle: &'a Idle,
    pub(super) forecast: Forecast<'a>,
}

/// A simulated fault.
pub(super) struct Trial {
    pub(super) consequences: Vec<Consequence>,
    /// `None` if the cluster does not detect the fault, or the forecast has answered.
    pub(super) after: Option<SimulationResult>,
    pub(super) recovery: Option<Recovery>,
    /// Why the forecast has no answer for some services.
    pub(super) doubts: Vec<String>,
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

impl Idle {
    pub(super) fn new(cib: Doc, facts: &Facts) -> anyhow::Result<Idle> {
        let view = view_of(cib.clone());
        let results = facts.checks.clone().unwrap_or_default();
        let survey = Survey::new(&view, &results);
        let (bans, unchecked) = (survey.bans(), unchecked(&survey, &results));

        let cib = cib_schema::latest(&Arc::new(with_bans(cib, &bans)));
        let mut simulated = run(&cib, &[], Failures::default())?;
        let assumed_up = !simulated.view.nodes.iter().any(|node| node.online);
        if assumed_up {
            let members = simulated.view.nodes.iter().filter(|node| node.sort == NodeSort::Cluster);
            let up = members.map(|node| Event::NodeUp(&node.name));
            let events: Vec<_> = up.chain([Event::Quorum("1")]).collect();
            simulated = run(&cib, &events, Failures::default())?;
        }

        let mut facts = Facts { cib: without_bans(&simulated.cib, &bans), ..facts.clone() };
        if assumed_up {
            facts.info.quorate = true;
            for (_, _, is_member) in &mut facts.info.nodes {
                *is_member = true;
            }
        }
        let state = ClusterState::of(workloads_list::ALL, facts);
        Ok(Idle { simulated, bans, state, assumed_up, unchecked })
    }
}

impl<'a> Baseline<'a> {
    pub(super) fn new(idle: &'a Idle) -> Baseline<'a> {
        Baseline { idle, forecast: Forecast::new(&idle.state, Effort::UNLIMITED) }
    }

    pub(super) fn view(&self) -> &'a Overview {
        &self.idle.simulated.view
    }

    pub(super) fn has_fencing(&self) -> bool {
        self.view().model().options.flag("fencing-enabled")
    }

    pub(super) fn try_fault(&self, fault: &Fault) -> anyhow::Result<Trial> {
        if let Fault::Failure { name, promoted, monitor: None, .. } = fault {
            let what = if *promoted { "monitor with role=Promoted" } else { "recurring monitor" };
            let (names, detail) = (vec![name.clone()], format!("the resource has no {what}"));
            let consequences = vec![Consequence { outcome: Outcome::Unnoticed, names, detail }];
            return Ok(Trial { consequences, after: None, recovery: None, doubts: Vec::new() });
        }
        if let Fault::Lost(nodes) = fault {
            let outlook = self.forecast.after(&Failure::new(Kind::SwitchedOff, nodes));
            let consequences = consequences::of_outlook(nodes, self.view(), &outlook);
            let recovery = recovery::of_loss(fault, &self.forecast, &outlook);
            let doubts = consequences::doubts(&outlook);
            return Ok(Trial { consequences, after: None, recovery, doubts });
        }

        let after = self.after(fault)?;
        let mut consequences = Vec::new();
        if !after.fenced.is_empty() {
            let unfenced = self.forecast.unfenced(&after.fenced);
            consequences.extend(consequences::of_unfenced(&unfenced));
        }
        consequences.extend(consequences::of(fault, self.view(), &after, &self.idle.bans));
        let recovery = recovery::of_failure(fault, &self.forecast, &after.transitions);
        Ok(Trial { consequences, after: Some(after), recovery, doubts: Vec::new() })
    }

    /// The state in which a second fault would find the cluster.
    pub(super) fn after(&self, fault: &Fault) -> anyhow::Result<SimulationResult> {
        self.simulate(&self.idle.simulated.cib, fault, Failures::default())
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
                let quorum =
                    (!self.forecast.has_quorum_without(nodes)).then_some(Event::Quorum("0"));
                let failures =
                    Failures { fencing: matches!(fault, Fault::Unfenced(_)), ..failures };
                run(cib, &lost.chain(quorum).collect::<Vec<_>>(), failures)
            }
            Fault::Standby(node) => {
                let operation = node::set(cib, &self.idle.state.info, node, "standby", "on")?;
                run(&Arc::new(preview::after(cib, &operation).map_err(refused)?), &[], failures)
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

fn without_bans(cib: &Arc<Doc>, bans: &[Ban]) -> Arc<Doc> {
    let mut cib = Arc::clone(cib);
    for ban in bans {
        if let Some(location) = cib.root().find_id(&ban.id).map(|location| location.id()) {
            Arc::make_mut(&mut cib).detach(location);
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
