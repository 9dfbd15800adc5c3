//! Tracks the execution of one transition graph: which actions are ready, running and finished.
//! It knows nothing about nodes and messages; the DC takes the ready actions and reports their ends.
//!
//! A *synapse* is an action together with its inputs, the actions that it waits for. It *fires*
//! once all inputs have completed. The action then moves from `waiting` to `running`, and from
//! there to `completed` or `failed`.
//!
//! A transition can end early in three ways:
//! - [`Execution::abort`]: no further action starts;
//! - [`Execution::interrupt`]: the same, but with `no-quorum-policy=freeze` in effect, resources
//!   that it has stopped are started again first;
//! - [`Execution::only_connect`]: only connections to remote nodes start, and a new plan follows.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use cib_model::INFINITY;
use crm_executor::ends_monitors;
use crm_graph::{Action, ActionKind, Str, Synapse, Transition};
use crm_history::Outcome;

use crate::post_notify::{self, Awaited};

/// A transition that is being executed.
pub(crate) struct Execution {
    /// The synapses are sorted by priority.
    pub(crate) transition: Transition,
    /// Synapses that have not fired, by index. The other sets contain action ids.
    waiting: BTreeSet<usize>,
    completed: BTreeSet<u32>,
    /// In-flight actions.
    running: BTreeSet<u32>,
    failed: BTreeSet<u32>,
    /// Actions that an earlier transition has begun.
    adopted: BTreeSet<u32>,
    /// The names of the nodes that the plan fences.
    fence_targets: BTreeSet<Str>,
    /// The attempts to connect to remote nodes that are known to be down.
    reconnects: BTreeSet<u32>,
    /// Whether the results of some running actions may never arrive.
    pub(crate) lost_track: bool,
    /// The abort reason; once this is set, no further actions are started.
    pub(crate) aborted: Option<String>,
    /// The reason to abort once a frozen partition has restarted what it has stopped.
    interrupted: Option<String>,
    /// The reason to replan once the remote nodes are connected. Only connections are started until then.
    connecting: Option<String>,
    /// The scheduler input file.
    pub(crate) input: Option<String>,
}

impl Execution {
    pub(crate) fn new(mut transition: Transition, input: Option<String>) -> Execution {
        transition.synapses.sort_by_key(|synapse| Reverse(synapse.priority));
        let waiting = (0..transition.synapses.len()).collect();

        let mut fence_targets = BTreeSet::new();
        let mut reconnects = BTreeSet::new();
        for Synapse { action, .. } in &transition.synapses {
            // An unfencing is a `stonith` action too, but does not cut the node off.
            let is_fence = &*action.operation == "stonith"
                && action.fence.as_ref().is_none_or(|fence| fence.action.cuts_off());
            if is_fence && let Some(target) = &action.on_node {
                fence_targets.insert(target.clone());
            }
            if action.attribute("CRM_meta_in_background").is_some() {
                reconnects.insert(action.id);
            }
        }

        Execution {
            reconnects,
            transition,
            fence_targets,
            waiting,
            completed: BTreeSet::new(),
            running: BTreeSet::new(),
            failed: BTreeSet::new(),
            adopted: BTreeSet::new(),
            lost_track: false,
            aborted: None,
            interrupted: None,
            connecting: None,
            input,
        }
    }

    /// Lets stops and demotions proceed without waiting for those on unreachable nodes: this
    /// partition is about to be fenced, and cannot execute those. All other actions, especially
    /// starts, still wait. Returns the dropped dependencies, for the log.
    pub(crate) fn skip_unreachable_stops(
        &mut self,
        is_unreachable: impl Fn(&Action) -> bool,
    ) -> Vec<String> {
        let outside = &self.transition.outside;
        let unreachable: BTreeMap<u32, &Action> = outside
            .iter()
            .map(|outside| &outside.action)
            .filter(|action| is_part_of_stop(action) && is_unreachable(action))
            .map(|action| (action.id, action))
            .collect();
        if unreachable.is_empty() {
            return Vec::new();
        }

        // A stop may depend on an unreachable action through pseudo-actions. Starts depend on the
        // same pseudo-actions, so those cannot be changed. The stop gets their inputs instead.
        let synapses = &mut self.transition.synapses;
        let planned = synapses.iter().map(|synapse| (&synapse.action, &synapse.inputs));
        let pseudo_inputs: BTreeMap<u32, Vec<u32>> = planned
            .chain(outside.iter().map(|outside| (&outside.action, &outside.inputs)))
            .filter(|(action, _)| action.kind == ActionKind::Pseudo)
            .map(|(action, inputs)| (action.id, inputs.clone()))
            .collect();

        let mut dropped = BTreeSet::new();
        for synapse in synapses.iter_mut().filter(|synapse| is_part_of_stop(&synapse.action)) {
            let mut todo = std::mem::take(&mut synapse.inputs);
            let mut seen = BTreeSet::new();
            while let Some(id) = todo.pop() {
                if !seen.insert(id) {
                    continue;
                }

                if let Some(inputs) = pseudo_inputs.get(&id) {
                    todo.extend(inputs);
                } else if let Some(action) = unreachable.get(&id) {
                    dropped.insert(describe_action(action));
                } else {
                    synapse.inputs.push(id);
                }
            }
        }
        dropped.into_iter().collect()
    }

    fn actions(&self) -> impl Iterator<Item = &Action> {
        self.transition.synapses.iter().map(|synapse| &synapse.action)
    }

    /// Whether the plan fences this node.
    pub(crate) fn fences(&self, node: &str) -> bool {
        self.fence_targets.contains(node)
    }

    /// The number of actions, excluding pseudo-actions.
    pub(crate) fn planned(&self) -> u32 {
        count(self.actions().filter(|action| action.kind != ActionKind::Pseudo).count())
    }

    /// How the transition ended.
    pub(crate) fn outcome(&self) -> Outcome {
        if self.waiting.is_empty() && self.running.is_empty() {
            Outcome::Complete
        } else if self.aborted.is_some() {
            Outcome::Stopped
        } else {
            Outcome::Terminated
        }
    }

    /// The transition's result, in the log format that other programs match on.
    pub(crate) fn summary(&self) -> String {
        let done = self.completed.len();
        let pending = self.running.len();
        let skipped = if self.aborted.is_some() { self.waiting.len() } else { 0 };
        let incomplete = self.waiting.len() - skipped;
        format!(
            "crmd: Transition {} (Complete={done}, Pending={pending}, Fired=0, Skipped={skipped}, \
             Incomplete={incomplete}, Source={}): {}",
            self.transition.id,
            self.input.as_deref().unwrap_or("none"),
            self.outcome()
        )
    }

    /// The actions that have been started and have not ended.
    pub(crate) fn running(&self) -> impl Iterator<Item = &Action> {
        self.actions().filter(|action| self.running.contains(&action.id))
    }

    /// The action with this number.
    pub(crate) fn action(&self, id: u32) -> Option<&Action> {
        self.actions().find(|action| action.id == id)
    }

    /// Takes the next ready action, the first of the highest priority. Pseudo-actions complete immediately
    /// and are not returned, except for the fencing of a guest node. The caller must call
    /// [`Execution::started`] or [`Execution::complete`].
    ///
    /// Actions for which `held` returns true wait. `others` is the number of in-flight operations outside
    /// this transition, which also count towards the batch limit.
    pub(crate) fn next(&mut self, others: usize, held: impl Fn(&Action) -> bool) -> Option<Action> {
        if self.aborted.is_some() {
            return None;
        }
        let limit = usize::try_from(self.transition.batch_limit).unwrap_or(0);
        if limit > 0 && self.running.len() + others >= limit {
            return None;
        }

        // An interrupted transition only runs the actions that its unfinished restarts need.
        let mut essential = None;
        if self.interrupted.is_some() {
            essential = Some(self.transition.awaited_by(self.unfinished_restarts()));
        }

        // The result of an operation outside this transition would abort it at once. A frozen
        // partition could then not restart what it has stopped, so its stops wait for those results.
        let may_interrupt_service = !self.transition.is_frozen || others == 0;

        loop {
            // Stop at the first match, because hundreds of actions may be ready.
            let ix = self.waiting.iter().copied().find(|ix| {
                let synapse = &self.transition.synapses[*ix];
                self.may_fire(synapse)
                    && essential.as_ref().is_none_or(|ids| ids.contains(&synapse.action.id))
                    && (may_interrupt_service || undone_by(&synapse.action).is_none())
                    && !held(&synapse.action)
            })?;
            self.waiting.remove(&ix);

            let action = &self.transition.synapses[ix].action;
            if action.kind != ActionKind::Pseudo || &*action.operation == "stonith" {
                return Some(action.clone());
            }
            self.completed.insert(action.id);
        }
    }

    fn may_fire(&self, synapse: &Synapse) -> bool {
        if !self.is_ready(synapse) || self.leaves_unprobed(&synapse.action) {
            return false;
        }
        self.connecting.is_none() || connects(&synapse.action)
    }

    fn is_ready(&self, synapse: &Synapse) -> bool {
        synapse.inputs.iter().all(|input| self.completed.contains(input))
    }

    /// Whether a node would shut down before its probes have ended. Anything that they find must be stopped
    /// first: an operator may have cleared the node's history in the meantime.
    fn leaves_unprobed(&self, action: &Action) -> bool {
        if action.kind != ActionKind::Cluster || &*action.operation != "do_shutdown" {
            return false;
        }

        self.actions().any(|other| {
            let is_probe = other.kind == ActionKind::Resource && other.key.ends_with("_monitor_0");
            is_probe && other.on_node == action.on_node && !self.completed.contains(&other.id)
        })
    }

    /// The names of the nodes that have reached the migration limit. `migrating` has both nodes of each
    /// in-flight migration. A migration that only awaits its `migrate_from` counts too, so that no other one
    /// overtakes it.
    pub(crate) fn migration_limited<'a>(
        &'a self,
        migrating: impl Iterator<Item = &'a str>,
    ) -> Vec<String> {
        let limit = self.transition.migration_limit.and_then(|l| usize::try_from(l).ok());
        let Some(limit) = limit else { return Vec::new() };

        let arriving = self
            .not_started()
            .filter(|synapse| {
                &*synapse.action.operation == "migrate_from" && self.is_ready(synapse)
            })
            .flat_map(|synapse| migrates_between(&synapse.action));

        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for node in migrating.chain(arriving) {
            *counts.entry(node).or_default() += 1;
        }
        counts.retain(|_, count| *count >= limit);
        counts.into_keys().map(str::to_owned).collect()
    }

    /// Marks the action as started.
    pub(crate) fn started(&mut self, id: u32) {
        self.running.insert(id);
    }

    /// Marks the action as already in flight, regardless of its dependencies.
    pub(crate) fn adopt(&mut self, id: u32) {
        let synapses = &self.transition.synapses;
        self.waiting.retain(|ix| synapses[*ix].action.id != id);
        self.running.insert(id);
        self.adopted.insert(id);
    }

    /// Whether an action is a pre-notification for operations that all began in an earlier transition, which
    /// has already sent it.
    pub(crate) fn announces_adopted(&self, action: &Action) -> bool {
        if self.adopted.is_empty() || action.attribute("CRM_meta_notify_type") != Some("pre") {
            return false;
        }

        // The list names the instances that the notification is about. Every action of a clone
        // carries the clone's lists, so an equal list identifies the same clone.
        let operation = action.attribute("CRM_meta_notify_operation");
        let list = format!("CRM_meta_notify_{}_resource", operation.unwrap_or_default());
        let instances = action.attribute(&list).unwrap_or_default();

        let is_announced = |other: &&Action| {
            Some(&*other.operation) == operation && other.attribute(&list) == Some(instances)
        };
        let adopted = self.adopted.iter().filter_map(|id| self.action(*id));
        let begun = adopted.filter(is_announced).count();
        begun > 0 && begun == instances.split_whitespace().count()
    }

    /// Marks the action as successful.
    pub(crate) fn complete(&mut self, id: u32) {
        self.completed.insert(id);
        self.running.remove(&id);
    }

    /// Marks the action as failed, so that none of its dependents start.
    pub(crate) fn fail(&mut self, id: u32, reason: &str) {
        self.interrupt(reason);
        self.running.remove(&id);
        self.failed.insert(id);
    }

    /// The unsent post-notifications whose operations have all begun, so that they are due even if
    /// the transition is aborted. Each comes with the result of [`Execution::awaited`].
    pub(crate) fn owed_notifications(&self) -> Vec<(&Action, BTreeMap<Awaited, bool>)> {
        let is_post_notification = |synapse: &&Synapse| post_notify::key(&synapse.action).is_some();
        let unsent: Vec<&Synapse> = self.not_started().filter(is_post_notification).collect();
        if self.lost_track || unsent.is_empty() {
            return Vec::new();
        }

        let synapses = &self.transition.synapses;
        let by_id = synapses.iter().map(|synapse| (synapse.action.id, synapse)).collect();

        let mut owed = Vec::new();
        for notification in unsent {
            if let Some(awaited) = self.awaited(notification, &by_id) {
                owed.push((&notification.action, awaited));
            }
        }
        owed
    }

    /// The running operations that a synapse depends on through pseudo-actions, each with whether it
    /// may fail; `None` if the synapse cannot fire without further operations. As in Pacemaker, only
    /// a synapse with the priority INFINITY fires after a failed input.
    fn awaited(
        &self,
        synapse: &Synapse,
        by_id: &BTreeMap<u32, &Synapse>,
    ) -> Option<BTreeMap<Awaited, bool>> {
        let mut awaited = BTreeMap::new();
        let mut seen = BTreeSet::new();
        let mut todo = vec![synapse];

        while let Some(dependent) = todo.pop() {
            let may_fail = dependent.priority >= INFINITY;
            for id in dependent.inputs.iter().filter(|id| !self.completed.contains(id)) {
                let input = *by_id.get(id)?;
                let Action { kind, operation, on_node, resource, .. } = &input.action;
                match kind {
                    ActionKind::Pseudo if &**operation != "stonith" => {
                        if seen.insert(*id) {
                            todo.push(input);
                        }
                    }
                    ActionKind::Resource if may_fail && self.failed.contains(id) => {}
                    ActionKind::Resource if self.running.contains(id) => {
                        let node = on_node.as_deref()?;
                        let resource = &resource.as_ref()?.id;
                        let key = (node.to_owned(), resource.to_string(), operation.to_string());
                        // The operation may only fail if every dependent allows it.
                        *awaited.entry(key).or_insert(true) &= may_fail;
                    }
                    _ => return None,
                }
            }
        }
        Some(awaited)
    }

    /// Whether an action ends the monitors of a resource that stays active, and no action starts
    /// them again. That is the case if an instance is demoted and promoted on the same node.
    pub(crate) fn leaves_unmonitored(&self) -> bool {
        // Both sets contain pairs of a resource and a node. An entry of `covered` gets a new
        // monitor, or needs none.
        let mut ended = BTreeSet::new();
        let mut covered = BTreeSet::new();

        for action in self.actions() {
            let Some(resource) = &action.resource else { continue };
            let instance = (&*resource.id, action.on_node.as_deref());
            let recurs = action.attribute("CRM_meta_interval").is_some_and(|ms| ms != "0");
            match &*action.operation {
                "start" | "stop" | "migrate_to" => _ = covered.insert(instance),
                "monitor" if recurs => _ = covered.insert(instance),
                operation if ends_monitors(operation) => _ = ended.insert(instance),
                _ => {}
            }
        }
        !ended.is_subset(&covered)
    }

    /// Whether an action deletes a resource's history, as after a change of its agent. Only the next plan can
    /// probe the resource again.
    pub(crate) fn deletes_history(&self) -> bool {
        self.actions().any(|action| &*action.operation == "delete")
    }

    /// Starts no further actions; the first reason is kept.
    pub(crate) fn abort(&mut self, reason: &str) {
        self.aborted.get_or_insert_with(|| reason.to_owned());
    }

    /// Aborts the transition for a reason that is not urgent, so that the abort may be deferred.
    ///
    /// In a frozen partition (`no-quorum-policy=freeze`), no plan starts an inactive resource,
    /// because another partition may run it. Only this transition knows that it has stopped the
    /// resource itself, so it first completes its moves and restarts.
    pub(crate) fn interrupt(&mut self, reason: &str) {
        if self.unfinished_restarts().is_empty() {
            self.abort(reason);
        } else {
            self.interrupted.get_or_insert_with(|| reason.to_owned());
        }
    }

    /// Aborts an interrupted transition once its restarts have all begun, or can no longer begin.
    /// `others_in_flight` is as for [`Execution::is_over`].
    pub(crate) fn abort_if_restarted(&mut self, others_in_flight: bool) {
        let Some(reason) = self.interrupted.clone() else { return };
        if self.unfinished_restarts().is_empty() || self.is_over(others_in_flight) {
            self.abort(&reason);
        }
    }

    /// In a frozen partition, the waiting starts and promotions whose stop or demotion has begun.
    fn unfinished_restarts(&self) -> Vec<u32> {
        if !self.transition.is_frozen {
            return Vec::new();
        }

        let mut owed = BTreeSet::new();
        for (ix, synapse) in self.transition.synapses.iter().enumerate() {
            if !self.waiting.contains(&ix)
                && let Some(resource) = &synapse.action.resource
                && let Some(operation) = undone_by(&synapse.action)
            {
                owed.insert((&*resource.id, operation));
            }
        }

        let is_owed = |action: &&Action| {
            action
                .resource
                .as_ref()
                .is_some_and(|resource| owed.contains(&(&*resource.id, &*action.operation)))
        };
        self.not_started()
            .map(|synapse| &synapse.action)
            .filter(is_owed)
            .map(|action| action.id)
            .collect()
    }

    /// Restricts the transition to remote connections, and schedules a new plan; the first reason is kept.
    /// The remaining connections are made first, because each would otherwise need its own plan.
    pub(crate) fn only_connect(&mut self, reason: &str) {
        self.connecting.get_or_insert_with(|| reason.to_owned());
    }

    /// Returns the reason to replan once no more remote nodes can be connected, or immediately if `at_once`.
    pub(crate) fn take_replan_reason(&mut self, at_once: bool) -> Option<String> {
        if !at_once && self.connecting.is_some() && self.has_connections_to_make() {
            return None;
        }
        self.connecting.take()
    }

    /// Whether a connection to a remote node is being made, or is ready to be made.
    fn has_connections_to_make(&self) -> bool {
        self.running().any(connects)
            || self.not_started().any(|synapse| connects(&synapse.action) && self.is_ready(synapse))
    }

    /// Whether the transition was aborted, or can make no more progress. `others_in_flight` is true
    /// if there is work outside this transition, which ready actions may be waiting for.
    pub(crate) fn is_over(&self, others_in_flight: bool) -> bool {
        if self.aborted.is_some() {
            return true;
        }
        if !self.running.is_empty() || self.connecting.is_some() {
            return false;
        }

        let may_continue =
            others_in_flight && self.not_started().any(|synapse| self.is_ready(synapse));
        !may_continue
    }

    /// Whether nothing else can happen until a remote node that is down answers, or its attempt fails.
    pub(crate) fn only_reconnects(&self) -> bool {
        let is_current =
            self.aborted.is_none() && self.interrupted.is_none() && self.connecting.is_none();
        let mut ready = self.not_started().filter(|synapse| self.is_ready(synapse));
        is_current
            && !self.running.is_empty()
            && self.running.is_subset(&self.reconnects)
            && ready.all(|synapse| self.reconnects.contains(&synapse.action.id))
    }

    /// The actions that never started although the transition was not aborted, each with its dependencies;
    /// truncated to fit a log line.
    pub(crate) fn stuck(&self) -> Vec<String> {
        const SHOWN: usize = 5;
        if self.aborted.is_some() {
            return Vec::new();
        }

        self.not_started()
            .filter(|synapse| synapse.action.kind != ActionKind::Pseudo)
            .take(SHOWN)
            .map(|synapse| self.describe_stuck(synapse))
            .collect()
    }

    fn describe_stuck(&self, synapse: &Synapse) -> String {
        let unfinished = synapse.inputs.iter().filter(|id| !self.completed.contains(id));
        let unfinished: Vec<String> =
            unfinished.filter_map(|id| self.action(*id)).map(describe_action).collect();

        let action = describe_action(&synapse.action);
        if unfinished.is_empty() {
            return action;
        }
        format!("{action} (waits for {})", unfinished.join(", "))
    }

    /// The synapses that have not fired.
    pub(crate) fn not_started(&self) -> impl Iterator<Item = &Synapse> {
        self.waiting.iter().map(|ix| &self.transition.synapses[*ix])
    }

    /// The number of actions that never started.
    pub(crate) fn left(&self) -> u32 {
        count(self.waiting.len())
    }
}

/// Whether the action is one of those that stopping a resource may involve.
fn is_part_of_stop(action: &Action) -> bool {
    action.kind == ActionKind::Resource
        && matches!(&*action.operation, "stop" | "demote" | "notify")
}

/// For a stop or demotion, the operation that restores the service.
fn undone_by(action: &Action) -> Option<&'static str> {
    match &*action.operation {
        "stop" => Some("start"),
        "demote" => Some("promote"),
        _ => None,
    }
}

/// The nodes between which an action migrates a resource live, if it does.
fn migrates_between(action: &Action) -> impl Iterator<Item = &str> {
    let ends = ["CRM_meta_migrate_source", "CRM_meta_migrate_target"];
    ends.into_iter().filter_map(move |name| action.attribute(name))
}

/// Whether an action begins to migrate a resource live, from or to this node.
pub(crate) fn begins_migration(action: &Action, node: &str) -> bool {
    &*action.operation == "migrate_to" && migrates_between(action).any(|end| end == node)
}

/// Whether an action connects a member to a remote node, or is the preceding probe of that connection.
pub(crate) fn connects(action: &Action) -> bool {
    let is_connection = action.resource.as_ref().is_some_and(|resource| {
        (&*resource.class, resource.provider.as_deref(), &*resource.agent)
            == ("ocf", Some("pacemaker"), "remote")
    });
    is_connection && (&*action.operation == "start" || action.key.ends_with("_monitor_0"))
}

/// An action as it is named in log lines.
pub(crate) fn describe_action(action: &Action) -> String {
    match action.on_node.as_deref() {
        Some(node) => format!("{} on {node}", action.key),
        None => action.key.clone(),
    }
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crm_graph::Outside;

    pub(crate) fn synapse(id: u32, kind: ActionKind, priority: i32, inputs: &[u32]) -> Synapse {
        let action = Action {
            id,
            kind,
            operation: "start".into(),
            key: format!("r{id}_start_0"),
            internal_key: None,
            on_node: Some("n1".into()),
            on_node_uuid: None,
            router_node: None,
            resource: None,
            attributes: vec![],
            downed: vec![],
            reason: None,
            params: vec![],
            maintenance: vec![],
            shutdown_lock: None,
            fence: None,
            own_params: Vec::new(),
        };
        Synapse { id, priority, action, inputs: inputs.to_vec() }
    }

    fn execution(batch_limit: i32, synapses: Vec<Synapse>) -> Execution {
        Execution::new(Transition { batch_limit, synapses, ..Transition::default() }, None)
    }

    fn take(execution: &mut Execution) -> Vec<u32> {
        let mut out = Vec::new();
        while let Some(action) = execution.next(0, |_| false) {
            execution.started(action.id);
            out.push(action.id);
        }
        out
    }

    #[test]
    fn stuck_actions_are_listed_with_their_dependencies() {
        let synapses = vec![
            synapse(1, ActionKind::Resource, 0, &[]),
            synapse(2, ActionKind::Resource, 0, &[1, 7]),
        ];
        let transition = Transition { synapses, ..Transition::default() };
        let mut execution = Execution::new(transition, None);
        assert_eq!(
            execution.stuck(),
            ["r1_start_0 on n1", "r2_start_0 on n1 (waits for r1_start_0 on n1)"]
        );
        assert!(execution.next(0, |_| false).is_some_and(|action| action.id == 1));
        execution.complete(1);
        assert_eq!(execution.stuck(), ["r2_start_0 on n1"], "its input is not part of the plan");
        execution.abort("something happened");
        assert!(execution.stuck().is_empty(), "it was given up on purpose");
    }

    #[test]
    fn remote_nodes_are_connected_before_a_new_plan_is_made_for_the_first() {
        let connection = std::sync::Arc::new(crm_graph::Resource {
            id: "far".into(),
            long_id: None,
            class: "ocf".into(),
            provider: Some("pacemaker".into()),
            agent: "remote".into(),
        });
        let after = |id, inputs: &[u32]| synapse(id, ActionKind::Resource, 0, inputs);
        let mut synapses = vec![after(1, &[]), after(2, &[]), after(3, &[2]), after(4, &[])];
        for synapse in &mut synapses[..3] {
            synapse.action.resource = Some(std::sync::Arc::clone(&connection));
        }
        synapses[1].action.operation = "monitor".into();
        synapses[1].action.key = "far_monitor_0".into();
        let mut execution = execution(1, synapses);
        assert_eq!(take(&mut execution), [1]);
        execution.complete(1);
        execution.only_connect("far is connected");
        assert_eq!(execution.take_replan_reason(false), None, "another one can be");
        assert_eq!(take(&mut execution), [2], "it may be connected already");
        assert_eq!(execution.take_replan_reason(false), None);
        execution.complete(2);
        assert_eq!(take(&mut execution), [3]);
        assert_eq!(execution.take_replan_reason(false), None, "it is being connected");
        execution.complete(3);
        assert!(take(&mut execution).is_empty(), "nothing else is started");
        assert!(!execution.is_over(false), "a new plan is still to be wanted");
        assert_eq!(execution.take_replan_reason(false).as_deref(), Some("far is connected"));
    }

    #[test]
    fn actions_run_after_their_inputs_and_by_priority() {
        use ActionKind::{Pseudo, Resource};
        let mut execution = execution(
            0,
            vec![
                synapse(1, Resource, 0, &[]),
                synapse(2, Resource, 10, &[]),
                synapse(3, Pseudo, 0, &[1, 2]),
                synapse(4, Resource, 0, &[3]),
            ],
        );
        assert_eq!(take(&mut execution), [2, 1]);
        execution.complete(1);
        assert!(take(&mut execution).is_empty());
        execution.complete(2);
        assert_eq!(take(&mut execution), [4]);
        assert!(!execution.is_over(false));
        execution.complete(4);
        assert!(execution.is_over(false));
        assert_eq!(execution.left(), 0);
    }

    #[test]
    fn migration_counts_on_both_nodes_until_migrate_from_ends() {
        fn limited<'a>(execution: &'a Execution, migrating: &[&'a str]) -> Vec<String> {
            execution.migration_limited(migrating.iter().copied())
        }
        let migration = |id, operation: &str, inputs: &[u32]| {
            let mut synapse = synapse(id, ActionKind::Resource, 0, inputs);
            synapse.action.operation = operation.into();
            synapse.action.attributes = vec![
                ("CRM_meta_migrate_source".into(), "n1".into()),
                ("CRM_meta_migrate_target".into(), "n2".into()),
            ];
            synapse
        };
        let synapses = vec![migration(1, "migrate_to", &[]), migration(2, "migrate_from", &[1])];
        let mut execution = execution(0, synapses);
        assert!(limited(&execution, &["n1", "n2"]).is_empty(), "there is no limit");
        execution.transition.migration_limit = Some(1);
        assert!(limited(&execution, &[]).is_empty());
        assert_eq!(take(&mut execution), [1]);
        assert_eq!(limited(&execution, &["n1", "n2"]), ["n1", "n2"]);
        execution.complete(1);
        assert_eq!(limited(&execution, &[]), ["n1", "n2"], "it is about to be taken over");
        assert_eq!(take(&mut execution), [2]);
        execution.complete(2);
        assert!(limited(&execution, &[]).is_empty());
        execution.transition.migration_limit = Some(2);
        assert_eq!(limited(&execution, &["n1", "n2", "n3", "n2"]), ["n2"]);
    }

    #[test]
    fn a_node_leaves_only_once_it_has_been_probed() {
        let mut probe = synapse(1, ActionKind::Resource, 0, &[]);
        probe.action.key = "db_monitor_0".into();
        let mut elsewhere = synapse(2, ActionKind::Resource, 0, &[]);
        elsewhere.action.key = "db_monitor_0".into();
        elsewhere.action.on_node = Some("n2".into());
        let mut leave = synapse(3, ActionKind::Cluster, 0, &[]);
        leave.action.operation = "do_shutdown".into();
        let mut execution = execution(0, vec![probe, elsewhere, leave]);
        assert_eq!(take(&mut execution), [1, 2]);
        execution.complete(1);
        assert_eq!(take(&mut execution), [3]);
    }

    #[test]
    fn an_abandoned_partition_stops_without_waiting_for_nodes_out_of_reach() {
        use ActionKind::{Pseudo, Resource};
        let action = |id, kind, operation: &str, inputs: &[u32]| {
            let mut synapse = synapse(id, kind, 0, inputs);
            synapse.action.operation = operation.into();
            synapse
        };
        let mut beyond = action(9, Resource, "stop", &[]).action;
        beyond.on_node = Some("n3".into());
        let stopped = action(7, Pseudo, "stopped", &[]).action;
        let outside = vec![
            Outside { action: beyond, inputs: vec![] },
            Outside { action: stopped, inputs: vec![9] },
        ];
        let synapses = vec![
            action(1, Resource, "stop", &[9]),
            action(2, Pseudo, "stopped", &[7, 1]),
            action(3, Resource, "stop", &[2]),
            action(4, Resource, "start", &[9]),
            action(5, Resource, "start", &[2]),
            action(6, Resource, "stop", &[8]),
        ];
        let transition = Transition { synapses, outside, ..Transition::default() };
        let mut execution = Execution::new(transition, None);
        assert!(execution.skip_unreachable_stops(|_| false).is_empty(), "the node is in reach");
        assert!(take(&mut execution).is_empty(), "everything waits for it");

        let released =
            execution.skip_unreachable_stops(|action| action.on_node.as_deref() == Some("n3"));
        assert_eq!(released, ["r9_start_0 on n3"]);
        assert_eq!(take(&mut execution), [1], "the order among local stops is kept");
        execution.complete(1);
        assert_eq!(take(&mut execution), [3]);
        execution.complete(3);
        assert!(take(&mut execution).is_empty(), "starts wait, and so does what waits for others");
        assert_eq!(execution.left(), 4);
    }

    #[test]
    fn failure_blocks_dependent_actions() {
        use ActionKind::Resource;
        let mut execution =
            execution(0, vec![synapse(1, Resource, 0, &[]), synapse(2, Resource, 0, &[1])]);
        take(&mut execution);
        execution.fail(1, "it broke");
        assert!(take(&mut execution).is_empty());
        assert!(execution.is_over(false));
        assert_eq!(execution.left(), 1);
        assert_eq!(execution.aborted.as_deref(), Some("it broke"));
    }

    #[test]
    fn held_and_adopted_actions_are_not_started() {
        use ActionKind::Resource;
        let all =
            (1..=3).map(|id| synapse(id, Resource, 0, &[])).chain([synapse(4, Resource, 0, &[1])]);
        let mut execution = execution(0, all.collect());
        execution.adopt(1);
        let taken = execution.next(0, |action| action.id == 2).map(|action| action.id);
        assert_eq!(taken, Some(3));
        execution.complete(1);
        assert_eq!(take(&mut execution), [2, 4]);
    }

    #[test]
    fn transition_waiting_for_other_operations_is_not_over() {
        let two =
            [synapse(1, ActionKind::Resource, 0, &[]), synapse(2, ActionKind::Resource, 0, &[1])];
        let mut execution = execution(0, two.into());
        assert!(execution.next(1, |_| true).is_none());
        assert!(!execution.is_over(true), "its first action goes when the other has ended");
        assert_eq!(take(&mut execution), [1]);
        execution.complete(1);
        assert!(!execution.is_over(true) && execution.is_over(false));
        assert_eq!(take(&mut execution), [2]);
        execution.complete(2);
        assert!(execution.is_over(true), "nothing is left");
    }

    #[test]
    fn the_batch_limit_holds() {
        let all = (1..=5).map(|id| synapse(id, ActionKind::Resource, 0, &[])).collect();
        let mut execution = execution(2, all);
        assert_eq!(take(&mut execution), [1, 2]);
        execution.complete(1);
        assert!(execution.next(1, |_| false).is_none(), "something else is under way");
        assert_eq!(take(&mut execution), [3]);
    }
}
