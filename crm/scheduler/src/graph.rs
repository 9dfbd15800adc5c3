//! Creates the transition graph from the actions.

mod addresses_first;
mod dependents_first;
mod details;
mod probes_first;
mod promotions_last;

use std::collections::BTreeSet;

use crm_graph::{ActionKind, Outside, Synapse, Transition};

use self::details::Shared;
use crate::base::{ActionFlags, ActionIx, RscIx, Variant, builds_on, task};
use crate::ordering::{Ordered, is_wanted};

/// Number of an action within the transition.
pub(crate) fn number(action: ActionIx) -> u32 {
    action.0 + 1
}

impl ActionIx {
    /// The reverse of [`number`].
    pub(crate) fn of(action: &crm_graph::Action) -> ActionIx {
        ActionIx::numbered(action.id)
    }

    fn numbered(number: u32) -> ActionIx {
        ActionIx(number - 1)
    }
}

/// Creates the graph of all actions that must be executed.
pub(crate) fn create(ordered: &mut Ordered, id: u32) -> Transition {
    let transition = empty(ordered, id);
    Graph { ordered, transition }.filled()
}

fn empty(ordered: &Ordered, id: u32) -> Transition {
    let options = &ordered.model.options;
    let option = |name: &str| options.get(name).unwrap_or("").to_owned();
    let number = |name: &str| {
        let number = cib_model::scan_int(options.get(name)?)?;
        Some(number.clamp(i32::MIN.into(), i32::MAX.into()) as i32)
    };
    Transition {
        id,
        cluster_delay: option("cluster-delay"),
        fencing_timeout: option("fencing-timeout"),
        failed_stop_offset: "INFINITY".into(),
        failed_start_offset: if ordered.config.start_failure_fatal { "INFINITY" } else { "1" }
            .into(),
        batch_limit: number("batch-limit").unwrap_or(0),
        migration_limit: number("migration-limit").filter(|limit| *limit > 0),
        recheck_by: None,
        synapses: Vec::with_capacity(ordered.actions.iter().filter(|a| is_wanted(a)).count()),
        is_frozen: ordered.is_frozen(),
        ..Transition::default()
    }
}

/// The graph under construction.
struct Graph<'a> {
    ordered: &'a mut Ordered,
    transition: Transition,
}

builds_on!(Graph<'_>, ordered: Ordered);

impl Graph<'_> {
    fn filled(mut self) -> Transition {
        let mut shared = Shared::default();
        if self.config.production_mode {
            self.finish_clones();
        }
        for rsc in self.top.clone() {
            self.graph_resource(rsc, &mut shared);
        }
        if !self.maintenance_changes().is_empty() {
            let action = self.pseudo_action("maintenance_nodes");
            self[action].set(ActionFlags::ALWAYS_IN_GRAPH);
        }
        for at in (0..self.actions.len()).rev() {
            self.graph_action(ActionIx(at as u32), &mut shared);
        }
        self.transition.recheck_by = self.recheck_by;
        self.add_outside();
        if self.config.production_mode {
            self.stop_dependents_first();
            self.stop_dependents_before_missing_parts();
            self.stop_dependents_before_members();
            self.probe_before_promoting();
            self.probe_before_using_capacity();
            self.probe_dependents_before_urgent_stops();
            self.probe_before_interrupting(&mut shared);
            self.move_addresses_before_stopping();
            self.transition.dependencies = std::mem::take(&mut self.ordered.dependencies);
            self.transition.resumed = self.resumed();
            self.transition.stakes = self.stakes();
        }
        self.transition.shortfalls = self.shortfalls.clone();
        self.transition
    }

    /// An action only waits for those that are known to be in the graph when it is added. Without this step, its
    /// inputs would depend on whether it precedes a clone in the configuration.
    fn finish_clones(&mut self) {
        for rsc in self.top.clone() {
            if self.is_clone(rsc) {
                self.finish_clone(rsc);
            } else if let Some(inner) = self.bundled_clone(rsc) {
                self.finish_clone(inner);
            }
        }
    }

    /// Finalizes the flags of a clone's own actions, and creates its notifications.
    fn finish_clone(&mut self, clone: RscIx) {
        for action in self[clone].actions.clone().into_iter().rev() {
            self.action_flags(action, None);
        }
        self.create_notifications(clone);
    }

    /// See [`Transition::resumed`].
    fn resumed(&self) -> Vec<u32> {
        let is_resumed = |planned: &&crm_graph::Action| {
            let action = &self[ActionIx::of(planned)];
            let Some(rsc) = action.rsc else { return false };
            match action.task {
                // A required action would restart the dependents.
                task::START | task::PROMOTE => action.is(ActionFlags::OPTIONAL),
                task::NOTIFY if action.meta.get("notify_type") == Some("post") => {
                    let about = action.meta.get("notify_operation");
                    self[rsc].untold.iter().any(|(_, name)| about == Some(self.names.text(*name)))
                }
                _ => false,
            }
        };
        let actions = self.transition.synapses.iter().map(|synapse| &synapse.action);
        let calls = actions.filter(|action| action.kind == ActionKind::Resource);
        calls.filter(is_resumed).map(|action| action.id).collect()
    }

    fn graph_resource(&mut self, rsc: RscIx, shared: &mut Shared) {
        match self[rsc].variant {
            Variant::Primitive | Variant::Group => self.graph_own(rsc, shared),
            Variant::Clone => {
                self.finish_clone(rsc);
                for child in self[rsc].children.clone() {
                    self.graph_resource(child, shared);
                }
                self.graph_own(rsc, shared);
            }
            Variant::Bundle => {
                if let Some(inner) = self.bundled_clone(rsc) {
                    self.graph_resource(inner, shared);
                }
                for replica in self[rsc].bundle.replicas.clone() {
                    if let Some(remote) = replica.remote
                        && let Some(address) = self.host_address(remote)
                    {
                        self.params(remote, None).set("addr", &address);
                    }
                    let parts = [replica.ip, Some(replica.container), replica.remote];
                    for part in parts.into_iter().flatten() {
                        self.graph_resource(part, shared);
                    }
                }
            }
        }
    }

    fn graph_own(&mut self, rsc: RscIx, shared: &mut Shared) {
        for action in self[rsc].actions.clone().into_iter().rev() {
            self.graph_action(action, shared);
        }
        for child in self[rsc].children.clone() {
            self.graph_resource(child, shared);
        }
    }

    fn graph_action(&mut self, action: ActionIx, shared: &mut Shared) {
        if !self[action].is(ActionFlags::INPUTS_MERGED) {
            self.merge_inputs(action);
        }
        if self[action].is(ActionFlags::ADDED_TO_GRAPH) || !self.belongs_in_graph(action) {
            return;
        }
        self[action].set(ActionFlags::ADDED_TO_GRAPH);
        let a = &self[action];
        let priority = a.rsc.map_or(0, |r| self[r].priority).max(a.priority).max(0);
        let inputs = self.graph_inputs(action);
        let described = self.describe(action, shared);
        let id = self.transition.synapses.len() as u32;
        self.transition.synapses.push(Synapse { id, priority, action: described, inputs });
    }

    /// Numbers of the actions that an action has to wait for.
    fn graph_inputs(&mut self, action: ActionIx) -> Vec<u32> {
        let mut inputs = Vec::new();
        for i in (0..self[action].before.len()).rev() {
            if self.input_counts(action, i) {
                self[action].before[i].graphed = true;
                inputs.push(number(self[action].before[i].action));
            }
        }
        inputs
    }

    /// Adds the actions that others wait for although they are not in the graph. For
    /// pseudo-actions, also those that they wait for, which explains why they are missing.
    fn add_outside(&mut self) {
        let mut wanted: Vec<u32> =
            self.transition.synapses.iter().flat_map(|s| s.inputs.iter().copied()).collect();
        wanted.sort_unstable();
        wanted.dedup();
        let mut known = BTreeSet::new();
        while let Some(id) = wanted.pop() {
            let action = ActionIx(id - 1);
            if self[action].is(ActionFlags::ADDED_TO_GRAPH) || !known.insert(id) {
                continue;
            }
            let head = self.describe_head(action);
            let pseudo = head.kind == ActionKind::Pseudo;
            let mut inputs = Vec::new();
            if pseudo {
                // Computing inputs modifies the relations, but `Plan::dot` must show all of them.
                let before = self[action].before.clone();
                inputs = self.graph_inputs(action);
                self[action].before = before;
            }
            wanted.extend(&inputs);
            self.transition.outside.push(Outside { action: head, inputs });
        }
    }

    /// Merges relations with the same first action, and sorts them by its number.
    fn merge_inputs(&mut self, action: ActionIx) {
        let mut before = std::mem::take(&mut self[action].before);
        before.sort_by_key(|r| r.action);
        before.dedup_by(|rel, kept| {
            let same = rel.action == kept.action;
            if same {
                kept.flags |= rel.flags;
            }
            same
        });
        // These lists are traversed from the end.
        before.reverse();
        self[action].before = before;
        self[action].set(ActionFlags::INPUTS_MERGED);
    }
}
