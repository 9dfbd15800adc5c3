//! Stops a dependent before the inactive resource that it depends on is started.
//!
//! When a node is lost, the plan stops the dependents of its resources first, and then recovers these. The fence
//! erases the node's history, so a later plan only sees inactive resources, and would start them at once. If that plan
//! were aborted as well, the next one would find everything active, and never restart the dependents.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::Role;
use crm_graph::{Action, ActionKind, Synapse};

use super::{Graph, number};
use crate::base::{ActionFlags, ActionIx, RscIx, Sym, Variant, task};
use crate::ordering::Task;

impl Graph<'_> {
    pub(super) fn stop_dependents_first(&mut self) {
        let mut orders: BTreeMap<Task, Vec<Task>> = BTreeMap::new();
        for (first, then) in self.down_orders.iter().filter(|(_, then)| self.is_down(*then)) {
            orders.entry(*first).or_default().push(*then);
        }
        let active: Vec<Task> =
            orders.keys().copied().filter(|first| !self.is_down(*first)).collect();
        // A demotion precedes the stop of the same resource.
        let demoted = orders.values().flatten().filter(|(_, down)| *down == task::DEMOTE);
        let demoted: BTreeSet<RscIx> = demoted.map(|(rsc, _)| *rsc).collect();
        for rsc in demoted.into_iter().filter(|rsc| self.is_down((*rsc, task::STOP))) {
            orders.entry((rsc, task::DEMOTE)).or_default().push((rsc, task::STOP));
        }
        let mut doable = None;
        let mut awaited: BTreeMap<Task, BTreeSet<u32>> = BTreeMap::new();
        for first in &active {
            let mut stops = self.operations(*first);
            if stops.is_empty() {
                continue;
            }
            // A stop that will never run must not block additional actions.
            let doable = doable.get_or_insert_with(|| self.transition.doable());
            stops.retain(|stop| doable.contains(stop));
            for inactive in followers(&orders, *first) {
                awaited.entry(inactive).or_default().extend(&stops);
            }
        }
        // Collected first, because each check for cycles traverses the graph.
        let mut waiting: BTreeMap<Task, BTreeSet<u32>> = BTreeMap::new();
        for (&(rsc, down), stops) in &awaited {
            let up = if down == task::DEMOTE { task::PROMOTE } else { task::START };
            waiting.insert((rsc, up), stops.clone());
        }
        // An inactive resource has no stop that would order the stops of its own dependencies.
        for (first, then) in &self.down_orders {
            if let Some(stops) = awaited.get(first) {
                waiting.entry(*then).or_default().extend(stops);
            }
        }
        for (then, stops) in waiting {
            let stops = Vec::from_iter(stops);
            for action in [self.operations(then), self.announcements(then)].concat() {
                self.order_unless_cyclic(&stops, action);
            }
        }
    }

    /// The same for a group or clone that is only partly inactive. Once the missing part has begun to start, no plan
    /// would restart the dependents. An instance of a clone only concerns the dependents on its node.
    pub(super) fn stop_dependents_before_missing_parts(&mut self) {
        let mut missing: BTreeMap<Task, Vec<ActionIx>> = BTreeMap::new();
        for synapse in &self.transition.synapses {
            let action = ActionIx::of(&synapse.action);
            let down = match self[action].task {
                task::START => task::STOP,
                task::PROMOTE => task::DEMOTE,
                _ => continue,
            };
            let Some(part) = self[action].rsc else { continue };
            if synapse.action.kind != ActionKind::Resource || !self.is_down((part, down)) {
                continue;
            }
            for whole in std::iter::successors(self[part].parent, |inner| self[*inner].parent) {
                missing.entry((whole, down)).or_default().push(action);
            }
        }

        let mut doable = None;
        for (dependent, dependency) in self.down_orders.clone() {
            let Some(starts) = missing.get(&dependency) else { continue };
            if self.is_down(dependent) || self.is_down(dependency) {
                continue;
            }
            let doable = doable.get_or_insert_with(|| self.transition.doable());
            let mut stops = self.interruptions(dependent);
            stops.retain(|stop| doable.contains(stop));

            for &start in starts {
                let mut concerned = stops.clone();
                if !self.is_group(dependency.0) {
                    concerned
                        .retain(|stop| self[ActionIx::numbered(*stop)].node == self[start].node);
                }
                self.order_unless_cyclic(&concerned, number(start));
            }
        }
    }

    /// A resource's stops or demotions in the graph, except for a stop that only completes a live migration.
    fn interruptions(&self, down: Task) -> Vec<u32> {
        let mut operations = self.operations(down);
        operations.retain(|id| !self[ActionIx::numbered(*id)].is(ActionFlags::MIGRATABLE));
        operations
    }

    /// A blocked dependent makes the stop or demotion of a group, clone or bundle unrunnable, but not that of
    /// its members. These must still wait for the other dependents.
    pub(super) fn stop_dependents_before_members(&mut self) {
        let is_bypassed = |(_, (parent, name)): &(Task, Task)| {
            let is_blocked = |action: &ActionIx| {
                self[*action].task == *name && !self[*action].is(ActionFlags::RUNNABLE)
            };
            let parent = &self[*parent];
            parent.variant != Variant::Primitive && parent.actions.iter().any(is_blocked)
        };
        let orders: Vec<_> = self.down_orders.iter().copied().filter(is_bypassed).collect();
        if orders.is_empty() {
            return;
        }
        let doable = self.transition.doable();
        for (dependent, parent) in orders {
            let mut stops = self.operations(dependent);
            stops.retain(|stop| doable.contains(stop));
            for member in self.operations(parent) {
                self.order_unless_cyclic(&stops, member);
            }
        }
    }

    /// Whether there is nothing to stop, or to demote.
    fn is_down(&self, (rsc, down): Task) -> bool {
        let role = self.state(rsc, true);
        role <= Role::Stopped || (down == task::DEMOTE && role < Role::Promoted)
    }

    /// The numbers of the operations of a resource's primitives that are in the graph.
    pub(super) fn operations(&self, (rsc, name): (RscIx, Sym)) -> Vec<u32> {
        let is_meant = |synapse: &&Synapse| {
            let action = &self[ActionIx::of(&synapse.action)];
            let is_inside = |own: RscIx| own == rsc || self.is_parent(own, rsc);
            synapse.action.kind == ActionKind::Resource
                && action.task == name
                && action.rsc.is_some_and(is_inside)
        };
        self.transition.synapses.iter().filter(is_meant).map(|s| s.action.id).collect()
    }

    /// The numbers of the pre-notifications about a resource's starts or promotions.
    fn announcements(&self, (rsc, name): Task) -> Vec<u32> {
        if !matches!(name, task::START | task::PROMOTE) {
            return Vec::new();
        }
        let notifications = self.operations((rsc, task::NOTIFY));
        let is_meant = |action: &&Action| {
            notifications.contains(&action.id)
                && action.attribute("CRM_meta_notify_type") == Some("pre")
                && action.attribute("CRM_meta_notify_operation") == Some(self.names.text(name))
        };
        let actions = self.transition.synapses.iter().map(|synapse| &synapse.action);
        actions.filter(is_meant).map(|action| action.id).collect()
    }

    /// Makes an action wait for others. A cycle would block all of its actions, so an ordering that would close one
    /// is reported instead.
    pub(super) fn order_unless_cyclic(&mut self, firsts: &[u32], then: u32) {
        if firsts.is_empty() {
            return;
        }
        let later = self.transition.waiting_for(then);
        let at = self.transition.synapses.iter().position(|synapse| synapse.action.id == then);
        let at = at.expect("the action is from the graph");

        for &first in firsts.iter().filter(|first| **first != then) {
            if later.contains(&first) {
                let text = format!(
                    "{} does not wait for {}, because other orderings require the opposite: check the \
                     constraints of both resources",
                    self.label(then),
                    self.label(first)
                );
                self.report_shortfall(text);
            } else if !self.transition.synapses[at].inputs.contains(&first) {
                self.transition.synapses[at].inputs.push(first);
            }
        }
    }

    fn label(&self, number: u32) -> String {
        let action = ActionIx::numbered(number);
        match self[action].node {
            Some(node) => format!("{} on {}", self.key_text(action), self[node].name),
            None => self.key_text(action),
        }
    }
}

/// The tasks that are ordered after `first`, directly or indirectly.
pub(super) fn followers(orders: &BTreeMap<Task, Vec<Task>>, first: Task) -> BTreeSet<Task> {
    let (mut found, mut todo) = (BTreeSet::new(), vec![first]);
    while let Some(at) = todo.pop() {
        todo.extend(orders.get(&at).into_iter().flatten().filter(|then| found.insert(**then)));
    }
    found
}
