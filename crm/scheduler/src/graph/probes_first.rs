//! Orders stops of healthy resources, and starts that need capacity, after the probes of the same plan.
//!
//! A plan assumes that a resource is inactive wherever it has yet to be probed. After a daemon restart or a
//! refresh that is wrong, and the plan would restart dependents, or move resources to a node that only looks
//! empty. The first probe that finds an active resource aborts the plan, so no action that waits for the
//! probes is executed in error.

use std::collections::{BTreeMap, BTreeSet};

use crm_graph::{ActionKind, Synapse};

use super::dependents_first::followers;
use super::details::Shared;
use super::{Graph, number};
use crate::base::{ActionFlags, ActionIx, NodeIx, RscFlags, RscIx, task};
use crate::ordering::Task;

impl Graph<'_> {
    pub(super) fn probe_before_interrupting(&mut self, shared: &mut Shared) {
        let synapses = &self.transition.synapses;
        // Only probes that wait for nothing, so that no cycle can result.
        let free = synapses.iter().filter(|s| s.inputs.is_empty() && self.is_probe(s));
        let probes: Vec<u32> = free.map(|synapse| synapse.action.id).collect();
        if probes.is_empty() {
            return;
        }
        let urgent = self.urgent_actions();
        let can_wait = |s: &Synapse| interrupts(s) && !urgent.contains(&s.action.id);
        let waiting: Vec<usize> =
            (0..synapses.len()).filter(|at| can_wait(&synapses[*at])).collect();
        if waiting.is_empty() {
            return;
        }
        let probed = self.pseudo_action("probes_complete");
        self[probed].set(ActionFlags::ALWAYS_IN_GRAPH);
        self.add_action(probed, shared);
        let synapses = &mut self.transition.synapses;
        synapses.last_mut().expect("the pseudo-action has been added").inputs = probes;
        waiting.into_iter().for_each(|at| synapses[at].inputs.push(number(probed)));
    }

    /// An urgent stop or demotion does not wait for all probes, but a dependent that is found active must stop
    /// first. The constraints provide that order only for dependents that are primitives.
    pub(super) fn probe_dependents_before_urgent_stops(&mut self) {
        let mut probes: BTreeMap<RscIx, Vec<u32>> = BTreeMap::new();
        let mut stops: BTreeMap<Task, Vec<usize>> = BTreeMap::new();
        for (at, synapse) in self.transition.synapses.iter().enumerate() {
            let action = &self[ActionIx::of(&synapse.action)];
            let lineage = std::iter::successors(action.rsc, |inner| self[*inner].parent);
            // A probe that waits for nothing cannot close a cycle.
            if synapse.inputs.is_empty() && self.is_probe(synapse) {
                for whole in lineage.skip(1) {
                    probes.entry(whole).or_default().push(synapse.action.id);
                }
            } else if interrupts(synapse) && self.is_urgent(synapse) {
                for rsc in lineage {
                    stops.entry((rsc, action.task)).or_default().push(at);
                }
            }
        }
        if stops.is_empty() || probes.is_empty() {
            return;
        }

        let mut orders: BTreeMap<Task, Vec<Task>> = BTreeMap::new();
        for (dependent, dependency) in self.down_orders.iter() {
            orders.entry(*dependent).or_default().push(*dependency);
        }

        let mut awaited: BTreeMap<usize, BTreeSet<u32>> = BTreeMap::new();
        for &(dependent, down) in orders.keys() {
            let Some(own_probes) = probes.get(&dependent) else { continue };
            for dependency in followers(&orders, (dependent, down)) {
                // The instances of one clone do not depend on each other.
                if self.top_of(dependency.0, true) == self.top_of(dependent, true) {
                    continue;
                }
                for &at in stops.get(&dependency).into_iter().flatten() {
                    awaited.entry(at).or_default().extend(own_probes);
                }
            }
        }

        for (at, mut probes) in awaited {
            let inputs = &mut self.transition.synapses[at].inputs;
            probes.retain(|probe| !inputs.contains(probe));
            inputs.extend(probes);
        }
    }

    /// Starts and migrations wait for `load_stopped` of their target, unless the placement strategy ignores capacity.
    pub(super) fn probe_before_using_capacity(&mut self) {
        let mut probes: BTreeMap<NodeIx, Vec<u32>> = BTreeMap::new();
        let mut gates = Vec::new();
        for (at, synapse) in self.transition.synapses.iter().enumerate() {
            let action = &self[ActionIx::of(&synapse.action)];
            let Some(node) = action.node else { continue };

            if let Some(rsc) = action.rsc {
                // A probe that waits for nothing cannot close a cycle.
                let is_free_probe = synapse.inputs.is_empty() && self.is_probe(synapse);
                if is_free_probe && !self[rsc].utilization.is_empty() {
                    probes.entry(node).or_default().push(synapse.action.id);
                }
            } else if self.names.text(action.name).starts_with("load_stopped_") {
                gates.push((at, node));
            }
        }

        for (at, node) in gates {
            self.transition.synapses[at].inputs.extend(probes.remove(&node).unwrap_or_default());
        }
    }

    fn is_probe(&self, synapse: &Synapse) -> bool {
        let action = &self[ActionIx::of(&synapse.action)];
        action.task == task::MONITOR && action.interval == 0
    }

    /// The actions that no probe result can make unnecessary, and their dependencies.
    fn urgent_actions(&self) -> BTreeSet<u32> {
        let synapses = &self.transition.synapses;
        let by_id: BTreeMap<u32, &Synapse> = synapses.iter().map(|s| (s.action.id, s)).collect();
        let mut todo: Vec<&Synapse> = synapses.iter().filter(|s| self.is_urgent(s)).collect();
        let mut urgent = BTreeSet::new();
        while let Some(synapse) = todo.pop() {
            if urgent.insert(synapse.action.id) {
                todo.extend(synapse.inputs.iter().filter_map(|id| by_id.get(id)));
            }
        }
        urgent
    }

    fn is_urgent(&self, synapse: &Synapse) -> bool {
        let action = &self[ActionIx::of(&synapse.action)];
        let (Some(rsc), Some(node)) = (action.rsc, action.node) else { return false };
        let has_to_go = self[rsc].any(RscFlags::FAILED | RscFlags::REMOVED)
            || !self.available(node)
            || !self.config.quorate;
        has_to_go && matches!(action.task, task::STOP | task::DEMOTE)
    }
}

/// Whether an action takes a resource out of service, or is a notification about that.
fn interrupts(synapse: &Synapse) -> bool {
    let action = &synapse.action;
    let operation = match &*action.operation {
        "notify" => action.attribute("CRM_meta_notify_operation").unwrap_or_default(),
        operation => operation,
    };
    action.kind == ActionKind::Resource && matches!(operation, "stop" | "demote" | "migrate_to")
}
