//! The plan that the DC of a partition would get.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use cib_model::{Constraint, Location, LocationTarget, Model};
use crm_graph::{Action, ActionKind, Synapse, Transition};
use crm_scheduler::explain::{Obstacles, obstacles};
use crm_scheduler::overview::{NodeSort, NodeView, Overview, overview};
use crm_scheduler::{Change, PlanFlags, schedule_model};

use super::Forecast;
use super::data::{self, Effect};
use super::incidents::Incidents;
use super::suppose::{mark_as_lost, set_attribute, set_transient};
use super::votes::Partition;
use crate::failover::Ban;

/// Maximum number of plans that follow the first one because agents set node attributes.
const LATER_PLANS_MAX: usize = 3;

/// The lost nodes, and whether the others have quorum.
pub(super) type Key = (BTreeSet<String>, bool);

pub(super) struct Planned {
    pub(super) transition: Transition,
    pub(super) changes: Rc<[Change]>,
    /// The DC would plan a part of it only once an agent has set a node attribute.
    pub(super) takes_several_transitions: bool,
    /// By the index of a replicated service.
    pub(super) data: BTreeMap<usize, Effect>,
    /// What the scheduler was told beyond the CIB.
    pub(super) bans: Vec<Ban>,
    model: Arc<Model>,
    /// By the index of a service. Finding them takes another plan.
    obstacles: OnceCell<BTreeMap<usize, Obstacles>>,
}

impl Planned {
    /// The state that the plan starts from.
    pub(super) fn overview(&self) -> Overview {
        overview(Arc::clone(&self.model), self.model.now)
    }

    /// Why the scheduler leaves a service stopped or unpromoted.
    pub(super) fn obstacles(
        &self,
        forecast: &Forecast<'_>,
        lost: &BTreeSet<String>,
        at: usize,
    ) -> Option<&Obstacles> {
        let all = self.obstacles.get_or_init(|| {
            let survey = &forecast.survey;
            let id = |at: usize| &*survey.view.resources[survey.services[at].placed[0]].id;
            let mut changed: BTreeSet<usize> = self
                .changes
                .iter()
                .filter_map(|change| forecast.serving.service_of(change.resource.as_deref()?))
                .collect();

            // Without fencing, the plan takes the services of a lost node as stopped already.
            let is_lost = |node: &usize| lost.contains(&*survey.view.nodes[*node].name);
            let services = 0..survey.services.len();
            changed.extend(services.filter(|at| survey.services[*at].nodes.iter().any(is_lost)));

            let mut found =
                obstacles(&self.model, self.model.now, changed.iter().map(|at| id(*at)));
            changed.into_iter().filter_map(|at| Some((at, found.remove(id(at))?))).collect()
        });
        all.get(&at)
    }
}

impl Forecast<'_> {
    /// `None` if the forecast has used up its effort.
    pub(super) fn plan(
        &self,
        partition: &Partition,
        incidents: &Incidents<'_>,
    ) -> Option<Rc<Planned>> {
        let key = (partition.lost.clone(), partition.standing.is_quorate);
        if let Some(planned) = self.plans.borrow().get(&key).filter(|_| incidents.is_empty()) {
            return Some(Rc::clone(planned));
        }
        self.plans_left.set(self.plans_left.get().checked_sub(1)?);

        let is_whole = partition.lost.is_empty() && !incidents.is_empty();
        let data = if is_whole { BTreeMap::new() } else { self.effects_on_data(&partition.lost) };
        let mut bans =
            if is_whole && self.is_for_planned_work { Vec::new() } else { self.survey.bans() };
        let mut model = self.model_of(partition, incidents);
        for ban in &bans {
            model.constraints.push(constraint(ban, None));
        }
        self.bar_promotions(&data, &mut bans, &mut model);

        let mut model = Arc::new(model);
        let (mut transition, mut changes) = schedule(&model);
        let mut takes_several_transitions = false;

        // Location rules may follow the attributes that the planned operations set.
        let mut attributes = BTreeMap::new();
        for _ in 0..LATER_PLANS_MAX {
            let mut new = attributes_after(&transition, &partition.lost);
            new.retain(|key, value| attributes.get(key) != Some(value));
            if new.is_empty() {
                break;
            }

            for ((node, name), value) in &new {
                for node in self.cluster.view.nodes.iter().filter(|known| *known.name == **node) {
                    set_transient(Arc::make_mut(&mut model), node, (name, value));
                }
            }
            attributes.extend(new);

            let earlier_actions = transition.synapses.len();
            (transition, changes) = schedule(&model);
            takes_several_transitions |= transition.synapses.len() != earlier_actions;
        }

        let obstacles = OnceCell::new();
        let planned = Rc::new(Planned {
            transition,
            changes,
            takes_several_transitions,
            data,
            bans,
            model,
            obstacles,
        });
        if incidents.is_empty() {
            self.plans.borrow_mut().insert(key, Rc::clone(&planned));
        }
        Some(planned)
    }

    fn effects_on_data(&self, lost: &BTreeSet<String>) -> BTreeMap<usize, Effect> {
        let mut effects = BTreeMap::new();
        for service in &self.cluster.services {
            if let Some(at) = self.serving.service_of(&service.id)
                && let Some(effect) = data::effect(self.cluster, service, lost)
            {
                effects.insert(at, effect);
            }
        }
        effects
    }

    /// Without a winner of the election, the standbys withdraw their promotion scores.
    fn bar_promotions(
        &self,
        data: &BTreeMap<usize, Effect>,
        bans: &mut Vec<Ban>,
        model: &mut Model,
    ) {
        let view = &self.cluster.view;
        for (at, effect) in data {
            let Effect::NoSuccessor(cause) = effect else { continue };
            let service = &self.survey.services[*at];
            for node in &service.nodes {
                let clone = &view.resources[service.top].def.id;
                let ban =
                    Ban::new(bans.len(), clone, &view.nodes[*node].name, cause.reason.to_string());
                model.constraints.push(constraint(&ban, Some("Promoted")));
                bans.push(ban);
            }
        }
    }

    /// The CIB as the partition's DC would have written it.
    fn model_of(&self, partition: &Partition, incidents: &Incidents<'_>) -> Model {
        let view = &self.cluster.view;
        let mut model = incidents.model(self);
        model.no_quorum_panic |= model.have_quorum && !partition.standing.is_quorate;
        model.have_quorum = partition.standing.is_quorate;

        let is_left = |node: &&NodeView| partition.members.contains(&*node.name);
        if !view.dc.is_some_and(|dc| is_left(&&view.nodes[dc])) {
            model.dc_uuid = view.nodes.iter().find(is_left).map(|node| node.id.clone());
        }

        for node in view.nodes.iter().filter(|node| partition.lost.contains(&*node.name)) {
            if node.sort == NodeSort::Cluster {
                mark_as_lost(&mut model, node);
            } else {
                // The recovery of a remote node takes several plans, which end like this one. Its stops stand for
                // its fence.
                set_attribute(&mut model, node, ("standby", "on"));
            }
        }

        self.end_maintenance_of_fenced(partition, &mut model);
        model
    }

    /// A fence ends the effect of its target's maintenance, and the DC then plans again. But the scheduler fences
    /// nobody while all resources are unmanaged.
    fn end_maintenance_of_fenced(&self, partition: &Partition, model: &mut Model) {
        let is_lost = |node: &&NodeView| {
            node.sort == NodeSort::Cluster && partition.lost.contains(&*node.name)
        };
        let lost = self.cluster.view.nodes.iter().filter(is_lost);
        let in_maintenance = Vec::from_iter(lost.filter(|node| node.maintenance));
        if in_maintenance.is_empty() {
            return;
        }

        let (first, _) = schedule(&Arc::new(model.clone()));
        for node in in_maintenance {
            let mut targets =
                first.synapses.iter().filter_map(|synapse| fence_target(&synapse.action));
            if targets.any(|target| *target == *node.name) {
                set_attribute(model, node, ("maintenance", "false"));
            }
        }
    }
}

/// The node that an action cuts off, if it is such a fence.
pub(super) fn fence_target(action: &Action) -> Option<&str> {
    let is_fence = action.kind == ActionKind::Cluster
        && action.fence.as_ref().is_some_and(|fence| fence.action.cuts_off());
    if is_fence { action.on_node.as_deref() } else { None }
}

fn schedule(model: &Arc<Model>) -> (Transition, Rc<[Change]>) {
    let plan = schedule_model(Arc::clone(model), model.now, PlanFlags::for_live_cluster(), 0);
    let changes = plan.summary().into();
    (plan.into_transition(), changes)
}

/// The values that `ocf:pacemaker:attribute` sets in a transition, by node and name.
fn attributes_after(
    transition: &Transition,
    lost: &BTreeSet<String>,
) -> BTreeMap<(String, String), String> {
    let mut found = BTreeMap::new();
    for Synapse { action, .. } in &transition.synapses {
        let Some((node, name)) = attribute_of(action) else { continue };
        if lost.contains(node) {
            continue;
        }

        // After a restart the value is that of the start.
        let key = (node.to_owned(), name);
        if &*action.operation == "start" {
            found.insert(key, action.attribute("active_value").unwrap_or("1").to_owned());
        } else if &*action.operation == "stop" {
            found
                .entry(key)
                .or_insert(action.attribute("inactive_value").unwrap_or("0").to_owned());
        }
    }
    found
}

/// The node and the attribute's name, for an operation of `ocf:pacemaker:attribute`.
fn attribute_of(action: &Action) -> Option<(&str, String)> {
    let resource = action.resource.as_ref()?;
    let agent = (&*resource.class, resource.provider.as_deref(), &*resource.agent);
    if action.kind != ActionKind::Resource || agent != ("ocf", Some("pacemaker"), "attribute") {
        return None;
    }

    let name =
        action.attribute("name").map_or_else(|| format!("opa-{}", resource.id), str::to_owned);
    Some((action.on_node.as_deref()?, name))
}

fn constraint(ban: &Ban, role: Option<&str>) -> Constraint {
    Constraint::Location(Location {
        id: ban.id.as_str().into(),
        element_id: ban.id.as_str().into(),
        target: LocationTarget::Resource(ban.resource.as_str().into()),
        node: Some(ban.node.as_str().into()),
        score: Some("-INFINITY".into()),
        role: role.map(Into::into),
        discovery: None,
        rule: None,
        sets: Vec::new(),
    })
}
