//! The plan that the DC of a partition would get.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use cib_model::{
    Blocks, Constraint, Location, LocationTarget, Model, NodeDef, NodeState, NodeType,
};
use crm_graph::{Action, ActionKind, Synapse, Transition};
use crm_scheduler::explain::{Obstacles, obstacles};
use crm_scheduler::overview::{NodeSort, NodeView};
use crm_scheduler::{Change, PlanFlags, schedule_model};

use super::Forecast;
use super::data::{self, Effect};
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
    /// Why the scheduler leaves a service stopped or unpromoted.
    pub(super) fn obstacles(&self, forecast: &Forecast<'_>, at: usize) -> Option<&Obstacles> {
        let all = self.obstacles.get_or_init(|| {
            let survey = &forecast.survey;
            let id = |at: usize| &*survey.view.resources[survey.services[at].placed[0]].id;
            let changed: BTreeSet<usize> = self
                .changes
                .iter()
                .filter_map(|change| forecast.serving.service_of(change.resource.as_deref()?))
                .collect();

            let mut found =
                obstacles(&self.model, self.model.now, changed.iter().map(|at| id(*at)));
            changed.into_iter().filter_map(|at| Some((at, found.remove(id(at))?))).collect()
        });
        all.get(&at)
    }
}

impl Forecast<'_> {
    /// `None` if the forecast has used up its effort.
    pub(super) fn plan(&self, partition: &Partition) -> Option<Rc<Planned>> {
        let key = (partition.lost.clone(), partition.standing.is_quorate);
        if let Some(planned) = self.plans.borrow().get(&key) {
            return Some(Rc::clone(planned));
        }
        self.plans_left.set(self.plans_left.get().checked_sub(1)?);

        let data = self.effects_on_data(&partition.lost);
        let mut bans = self.survey.bans();
        let mut model = self.model_of(partition);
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
                self.set_transient(Arc::make_mut(&mut model), node, (name, value));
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
        self.plans.borrow_mut().insert(key, Rc::clone(&planned));
        Some(planned)
    }

    fn set_transient(&self, model: &mut Model, node: &str, pair: (&str, &str)) {
        let Some(node) = self.cluster.view.nodes.iter().find(|known| *known.name == *node) else {
            return;
        };
        for state in model.node_states.iter_mut().filter(|state| is_state_of(state, node)) {
            // The first block that has a name decides.
            let known = state.transient.take().unwrap_or_default();
            state.transient = Some(Blocks([Blocks::of(&[pair]).0, known.0].concat()));
        }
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
    fn model_of(&self, partition: &Partition) -> Model {
        let view = &self.cluster.view;
        let mut model = view.model().clone();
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

fn is_state_of(state: &NodeState, node: &NodeView) -> bool {
    state.id.as_ref() == Some(&node.id) || state.name.as_ref() == Some(&node.name)
}

fn mark_as_lost(model: &mut Model, node: &NodeView) {
    for state in &mut model.node_states {
        if is_state_of(state, node) {
            state.in_ccm = Some("false".into());
            state.crmd = Some("offline".into());
            state.join = Some("down".into());
            state.transient = None;
        }
    }
}

fn set_attribute(model: &mut Model, host: &NodeView, pair: (&str, &str)) {
    let attrs = Blocks::of(&[pair]);
    match model.nodes.iter_mut().find(|node| node.name == host.name) {
        Some(node) => node.attrs.0 = [attrs.0, node.attrs.0.clone()].concat(),
        // A remote node need not have an entry.
        None => model.nodes.push(NodeDef {
            id: host.id.clone(),
            name: host.name.clone(),
            kind: Some(NodeType::Remote),
            score: 0,
            attrs,
            utilization: Blocks::default(),
        }),
    }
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
