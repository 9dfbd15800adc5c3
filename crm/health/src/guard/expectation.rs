//! What the forecast and the scheduler expect of an event that a drill is about to cause.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cib_model::{Blocks, Model, RecordedNode, Role, base_name, exit};
use cib_xml::Doc;
use crm_graph::ActionKind;
use crm_procedures::edit;
use crm_procedures::guard::{Expectation, Loss, Scenario};
use crm_scheduler::overview::NodeSort;
use crm_scheduler::{Change, PlanFlags, schedule_model};

use crate::failover::{Candidate, Survey};
use crate::forecast::{Cause, Effort, Failure, Forecast, Kind, Need, Outcome};
use crate::services;
use crate::state::ClusterState;

/// See [`Guard::expectation`](crm_procedures::guard::Guard::expectation).
pub(crate) fn of(cluster: &ClusterState, scenario: &Scenario) -> Result<Expectation, String> {
    let forecast = Forecast::new(cluster, Effort::THOROUGH).assuming_starts();
    match scenario {
        Scenario::Change(change) => {
            let after = edit::after(&cluster.cib, change).map_err(|error| error.to_string())?;
            of_plan(&forecast, Model::from_doc(&Arc::new(after), cluster.now))
        }
        Scenario::Crash { resource, node } => {
            of_plan(&forecast, after_crash(cluster, resource, node)?)
        }
        Scenario::Loss { node, loss } => of_loss(&forecast, node, *loss),
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

fn of_loss(forecast: &Forecast<'_>, node: &str, loss: Loss) -> Result<Expectation, String> {
    let kind = match loss {
        Loss::SwitchedOff => Kind::SwitchedOff,
        Loss::CutOff => Kind::CutOff,
        Loss::LostPower => Kind::LostPower,
    };
    let outlook = forecast.after(&Failure::new(kind, [node]));

    let mut expectation = Expectation::default();
    for fate in &outlook.fates {
        let service = fate.service;
        let delay = match &fate.outcome {
            Outcome::StaysUp => continue,
            Outcome::Recovered(delay) => *delay,
            // The gentle steps remove such a doubt, and the drill makes sure that they have.
            Outcome::Unknown(Cause { need: Need::Score, .. }) => {
                expectation.is_minimum = true;
                Default::default()
            }
            Outcome::Unknown(cause) => {
                return Err(format!(
                    "it is not known whether {service} would recover: {}",
                    cause.reason
                ));
            }
            Outcome::RecoveredWithLoss(_, cause) => {
                return Err(format!("{service} may lose data: {}", cause.reason));
            }
            Outcome::StaysDown(cause) => {
                return Err(format!("{service} would stay down: {}", cause.reason));
            }
        };

        expectation.downtime_ms = expectation.downtime_ms.max(millis(delay.total()));
        expectation.is_minimum |= delay.is_minimum;
        expectation.successors.extend(fate.node.clone().map(|node| (service.to_owned(), node)));
    }

    // In a pair, the node that is cut off may win.
    expectation.lost = outlook.lost;
    Ok(expectation)
}

/// The model once a monitor has found a resource stopped.
fn after_crash(cluster: &ClusterState, resource: &str, node: &str) -> Result<Model, String> {
    let mut cib = Doc::clone(&cluster.cib);
    let state = RecordedNode::all(cluster.cib.root()).find(|state| state.name() == Some(node));
    let state = state.and_then(|state| cluster.cib.root().child("status")?.find_id(state.id()?));
    let history = state.and_then(|state| state.child("lrm")?.find_id(resource));

    let mut operations = history.into_iter().flat_map(|history| history.children());
    let monitor = operations.find(|operation| {
        operation.attr("operation") == Some("monitor")
            && operation.attr("interval").is_some_and(|ms| ms != "0")
    });
    let monitor =
        monitor.ok_or_else(|| format!("{resource} has no monitor, which would notice that"))?;
    cib.set_attr(monitor.id(), "rc-code", &exit::NOT_RUNNING.to_string());

    let mut model = Model::from_doc(&Arc::new(cib), cluster.now);
    let interval = monitor.attr("interval").unwrap_or_default();
    let counter = format!("fail-count-{}#monitor_{interval}", base_name(resource));
    for state in model.node_states.iter_mut().filter(|state| state.name.as_deref() == Some(node)) {
        let known = state.transient.take().unwrap_or_default();
        state.transient = Some(Blocks([Blocks::of(&[(&counter, "1")]).0, known.0].concat()));
    }
    Ok(model)
}

/// What the DC would do about a model in which no node is lost.
fn of_plan(forecast: &Forecast<'_>, model: Model) -> Result<Expectation, String> {
    let cluster = forecast.cluster;
    let survey = &forecast.survey;
    let plan = schedule_model(Arc::new(model), cluster.now, PlanFlags::for_live_cluster(), 0);
    let changes = plan.summary().to_vec();
    let transition = plan.into_transition();

    let actions = transition.synapses.iter().map(|synapse| &synapse.action);
    let mut fences = actions.filter(|action| action.kind == ActionKind::Cluster);
    if let Some(fence) =
        fences.find(|action| action.fence.as_ref().is_some_and(|fence| fence.action.cuts_off()))
    {
        let node = fence.on_node.as_deref().unwrap_or_default();
        let is_guest =
            cluster.view.nodes.iter().any(|own| *own.name == *node && own.sort == NodeSort::Guest);
        if !is_guest {
            return Err(format!("{node} would be fenced"));
        }
    }

    let mut expectation = Expectation::default();
    for at in 0..survey.services.len() {
        if let Some(node) = successor(cluster, survey, at, &changes)? {
            expectation.successors.insert(survey.services[at].name.to_owned(), node);
        }
    }

    // A live migration has no start, and interrupts nothing.
    let mut unmeasured = BTreeSet::new();
    let downtime = forecast.durations().until_active(&[transition], &mut unmeasured);
    expectation.downtime_ms = millis(downtime.unwrap_or_default());
    expectation.is_minimum = downtime.is_some() && !unmeasured.is_empty();
    Ok(expectation)
}

/// The node on which a service would begin to serve anew; `None` if its clients would stay where they are.
///
/// # Errors
/// If it would not be served any more, or its next node is known not to be ready.
fn successor(
    cluster: &ClusterState,
    survey: &Survey<'_>,
    at: usize,
    changes: &[Change],
) -> Result<Option<String>, String> {
    let (view, service) = (&cluster.view, &survey.services[at]);
    let name = service.name;
    let by_id: BTreeMap<&str, &Change> =
        changes.iter().filter_map(|change| Some((change.resource.as_deref()?, change))).collect();

    let needs_promotion = survey.promoted_on(at).is_some();
    let serves =
        |role: Role| if needs_promotion { role == Role::Promoted } else { role > Role::Stopped };

    let mut was_served = false;
    let mut is_untouched = false;
    let mut next = None;
    for (instance, placed) in service.instances.iter().zip(&service.placed) {
        let rsc = &view.resources[if needs_promotion { *instance } else { *placed }];
        let serves_now = services::host(view, rsc).is_some() && serves(rsc.role);
        was_served |= serves_now;

        match by_id.get(&*rsc.id) {
            None => is_untouched |= serves_now,
            Some(change) if change.blocked && serves_now => {
                return Err(format!("{name} would be blocked"));
            }
            Some(change) if !change.blocked && change.what != "Stop" && serves(change.roles.1) => {
                next = change.to.as_ref().or(change.from.as_ref());
            }
            Some(_) => {}
        }
    }

    let Some(node) = next else {
        if was_served && !is_untouched {
            return Err(format!("{name} would stay down"));
        }
        return Ok(None);
    };

    let mut states = survey.states(at).iter();
    if let Some((_, Candidate::NotReady { reason, remedy })) =
        states.find(|(known, _)| known == node)
    {
        return Err(format!("{node} is not ready for {name}: {reason}; {remedy}"));
    }
    Ok(Some(node.clone()))
}
