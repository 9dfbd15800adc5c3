//! The last phase of planning: turns the ordered actions into the transition graph that the DC executes.
//!
//! Each action that must run becomes a *synapse*, which is Pacemaker's term for an action together with its *inputs*,
//! the actions that it waits for. Lists are traversed in Pacemaker's order, so that the graphs can be compared.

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
    let transition = empty_transition(ordered, id);
    Graph { ordered, transition }.build()
}

/// A transition with the cluster's options, and no actions yet.
fn empty_transition(ordered: &Ordered, id: u32) -> Transition {
    let options = &ordered.model.options;
    let text_option = |name: &str| options.get(name).unwrap_or("").to_owned();
    let number_option = |name: &str| {
        let number = cib_model::scan_int(options.get(name)?)?;
        Some(number.clamp(i32::MIN.into(), i32::MAX.into()) as i32)
    };
    // How much a failed start adds to the fail count.
    let failed_start_offset = if ordered.config.start_failure_fatal { "INFINITY" } else { "1" };

    Transition {
        id,
        cluster_delay: text_option("cluster-delay"),
        fencing_timeout: text_option("fencing-timeout"),
        failed_stop_offset: "INFINITY".into(),
        failed_start_offset: failed_start_offset.into(),
        batch_limit: number_option("batch-limit").unwrap_or(0),
        migration_limit: number_option("migration-limit").filter(|limit| *limit > 0),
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
    fn build(mut self) -> Transition {
        let mut shared = Shared::default();
        if self.config.production_mode {
            self.finish_clones();
        }

        for rsc in self.top.clone() {
            self.add_resource(rsc, &mut shared);
        }

        // The remaining actions belong to no resource, such as fences and shutdowns.
        if !self.maintenance_changes().is_empty() {
            let action = self.pseudo_action("maintenance_nodes");
            self[action].set(ActionFlags::ALWAYS_IN_GRAPH);
        }
        for at in (0..self.actions.len()).rev() {
            self.add_action(ActionIx(at as u32), &mut shared);
        }

        self.transition.recheck_by = self.recheck_by;
        self.add_outside();

        if self.config.production_mode {
            self.add_production_orderings(&mut shared);
            self.transition.dependencies = std::mem::take(&mut self.ordered.dependencies);
            self.transition.resumed = self.resumed();
            self.transition.stakes = self.stakes();
        }

        self.transition.shortfalls = self.shortfalls.clone();
        self.transition
    }

    /// Adds the orderings that a live cluster needs, and that Pacemaker's scheduler lacks.
    fn add_production_orderings(&mut self, shared: &mut Shared) {
        self.stop_dependents_first();
        self.stop_dependents_before_missing_parts();
        self.stop_dependents_before_members();
        self.probe_before_promoting();
        self.probe_before_using_capacity();
        self.probe_dependents_before_urgent_stops();
        self.probe_before_interrupting(shared);
        self.move_addresses_before_stopping();
    }

    /// Finalizes all clones before any action is added. An action waits only for inputs that are known to be in the
    /// graph by then, so its inputs would otherwise depend on whether it precedes a clone in the configuration.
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

    /// The actions that an earlier transition has begun: see [`Transition::resumed`].
    fn resumed(&self) -> Vec<u32> {
        let is_resumed = |planned: &&crm_graph::Action| {
            let action = &self[ActionIx::of(planned)];
            let Some(rsc) = action.rsc else { return false };
            match action.task {
                // A pending one stays optional, because a required one would restart the dependents.
                task::START | task::PROMOTE => action.is(ActionFlags::OPTIONAL),
                task::NOTIFY if action.meta.get("notify_type") == Some("post") => {
                    let operation = action.meta.get("notify_operation");
                    let mut outstanding = self[rsc].untold.iter();
                    outstanding.any(|(_, name)| operation == Some(self.names.text(*name)))
                }
                _ => false,
            }
        };

        let actions = self.transition.synapses.iter().map(|synapse| &synapse.action);
        let calls = actions.filter(|action| action.kind == ActionKind::Resource);
        calls.filter(is_resumed).map(|action| action.id).collect()
    }

    /// Adds the actions of a resource and of all its parts to the graph.
    fn add_resource(&mut self, rsc: RscIx, shared: &mut Shared) {
        match self[rsc].variant {
            Variant::Primitive | Variant::Group => self.add_actions_and_children(rsc, shared),
            Variant::Clone => {
                self.finish_clone(rsc);
                for child in self[rsc].children.clone() {
                    self.add_resource(child, shared);
                }
                self.add_actions_and_children(rsc, shared);
            }
            Variant::Bundle => {
                if let Some(inner) = self.bundled_clone(rsc) {
                    self.add_resource(inner, shared);
                }
                for replica in self[rsc].bundle.replicas.clone() {
                    if let Some(remote) = replica.remote
                        && let Some(address) = self.host_address(remote)
                    {
                        self.params(remote, None).set("addr", &address);
                    }
                    let parts = [replica.ip, Some(replica.container), replica.remote];
                    for part in parts.into_iter().flatten() {
                        self.add_resource(part, shared);
                    }
                }
            }
        }
    }

    fn add_actions_and_children(&mut self, rsc: RscIx, shared: &mut Shared) {
        for action in self[rsc].actions.clone().into_iter().rev() {
            self.add_action(action, shared);
        }
        for child in self[rsc].children.clone() {
            self.add_resource(child, shared);
        }
    }

    /// Adds an action as a synapse, unless it is in the graph already or need not run.
    fn add_action(&mut self, action: ActionIx, shared: &mut Shared) {
        if !self[action].is(ActionFlags::INPUTS_MERGED) {
            self.merge_inputs(action);
        }
        if self[action].is(ActionFlags::ADDED_TO_GRAPH) || !self.belongs_in_graph(action) {
            return;
        }
        self[action].set(ActionFlags::ADDED_TO_GRAPH);

        let resource_priority = self[action].rsc.map_or(0, |rsc| self[rsc].priority);
        let priority = resource_priority.max(self[action].priority).max(0);
        let inputs = self.inputs_of(action);
        let described = self.describe(action, shared);
        let id = self.transition.synapses.len() as u32;
        self.transition.synapses.push(Synapse { id, priority, action: described, inputs });
    }

    /// Numbers of the actions that an action has to wait for.
    fn inputs_of(&mut self, action: ActionIx) -> Vec<u32> {
        let mut inputs = Vec::new();
        for i in (0..self[action].before.len()).rev() {
            if self.input_counts(action, i) {
                self[action].before[i].graphed = true;
                inputs.push(number(self[action].before[i].action));
            }
        }
        inputs
    }

    /// Lists the inputs that are not in the graph themselves, such as a start that cannot run. For a pseudo-action, its
    /// own inputs are listed too, because they explain why it is missing.
    fn add_outside(&mut self) {
        let mut to_visit: Vec<u32> =
            self.transition.synapses.iter().flat_map(|s| s.inputs.iter().copied()).collect();
        to_visit.sort_unstable();
        to_visit.dedup();

        let mut visited = BTreeSet::new();
        while let Some(id) = to_visit.pop() {
            let action = ActionIx::numbered(id);
            if self[action].is(ActionFlags::ADDED_TO_GRAPH) || !visited.insert(id) {
                continue;
            }

            let head = self.describe_head(action);
            let mut inputs = Vec::new();
            if head.kind == ActionKind::Pseudo {
                // Computing inputs modifies the relations, but `Plan::dot` must show all of them.
                let before = self[action].before.clone();
                inputs = self.inputs_of(action);
                self[action].before = before;
            }

            to_visit.extend(&inputs);
            self.transition.outside.push(Outside { action: head, inputs });
        }
    }

    /// Merges an action's orderings after the same other action into one, and sorts them by that action's number.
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
