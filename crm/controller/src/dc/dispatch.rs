//! Starts the actions of the current transition.
//!
//! An operation is recorded as pending in the CIB before it is sent to its node. Both travel in the same total
//! order, so no plan can miss an operation that has begun.

use std::collections::BTreeMap;
use std::time::Duration;

use cib_model::write as cib;
use crm_attributes::{Change, Update};
use crm_graph::{Action, ActionKind};
use membership_base::mutant::{Mutant, mutant};
use membership_base::{Instant, NodeId};

use super::{Dc, remote_of};
use crate::barrier::Barrier;
use crate::cluster::Cluster;
use crate::history::{History, Tag};
use crate::in_flight::operation;
use crate::transition::{begins_migration, connects};
use crate::{Effect, InFlightOperation, Level, Message, fail_counts, load};

/// Default limit on concurrent operations per remote node, which does not report its load. Overridden by
/// `node-action-limit`.
const REMOTE_ACTIONS: usize = 8;

/// The requests of one step, which share one CIB write.
#[derive(Default)]
struct Batch {
    /// The operations that start in this step, by target node name.
    pending: BTreeMap<String, History>,
    messages: Vec<Message>,
}

/// A node that has reached one of its two limits.
struct FullNode {
    name: String,
    /// Whether this is the limit of connection attempts to remote nodes, or that of all other operations.
    of_connections: bool,
}

impl FullNode {
    fn holds(&self, action: &Action) -> bool {
        action.kind == ActionKind::Resource
            && action.on_node.as_deref() == Some(&self.name)
            && connects(action) == self.of_connections
    }
}

impl Dc {
    /// Starts all actions that are ready and not held.
    pub(super) fn start_actions(&mut self, now: Instant, cluster: &Cluster) {
        let barrier = self.barrier();
        let mut batch = Batch::default();
        while let Some(action) = self.next_action(now, cluster, &barrier) {
            self.start_action(now, cluster, &action, &mut batch);
            self.complete_delayed();
        }

        let mut updates = Vec::new();
        for (node, history) in batch.pending {
            updates.push(history.into_update(cluster.identity_of(&node)));
        }
        if !updates.is_empty() && !mutant(Mutant::NoPending) {
            self.effects.push_back(Effect::Cib(updates));
        }

        for message in batch.messages {
            self.broadcast(message);
        }
    }

    /// The barrier that the unfinished work of earlier transitions forms.
    fn barrier(&self) -> Barrier {
        let mut barrier = Barrier::default();
        let Some(execution) = &self.execution else { return barrier };
        let dependencies = &execution.transition.dependencies;

        // A fence ends the operations on its node, and the graph orders actions after it. For a guest node the
        // fence is a stop, which must not wait for an agent that hangs in the guest.
        for operation in self.pending.carried() {
            let what = &operation.what;
            if execution.fences(&what.node) {
                continue;
            }
            if what.action == "notify"
                && Tag::parse(&what.tag).is_none_or(|tag| tag.uuid != self.uuid)
            {
                barrier.add_unknown_notification(dependencies, what);
            } else {
                barrier.add_operation(dependencies, what, operation.action.is_some());
            }
        }
        for notification in self.post_notifications.unfinished() {
            barrier.add_action(dependencies, notification);
        }
        barrier
    }

    /// The next action that may start now. Each started action counts towards the limits, so these are
    /// evaluated again for every action.
    fn next_action(
        &mut self,
        now: Instant,
        cluster: &Cluster,
        barrier: &Barrier,
    ) -> Option<Action> {
        let full_nodes = self.full_nodes(now, cluster);
        let execution = self.execution.as_mut()?;
        let at_migration_limit = execution.migration_limited(self.pending.migrating());

        let is_held = |action: &Action| {
            full_nodes.iter().any(|node| node.holds(action))
                || at_migration_limit.iter().any(|node| begins_migration(action, node))
                || barrier.holds(action)
                || self.pending.holds(action)
                || self.post_notifications.holds(action)
                || self.retries.holds(now, action)
                || self.fences.holds(action, cluster.options.fencing_attempts)
        };
        execution.next(self.pending.count_unattached(), is_held)
    }

    /// Also sets the timer for the moment at which the first of these nodes has room again.
    fn full_nodes(&mut self, now: Instant, cluster: &Cluster) -> Vec<FullNode> {
        let mut full_nodes = Vec::new();
        self.throttled_until = None;

        for ((name, of_connections), (count, room_at)) in self.pending.busy(now) {
            let Some(limit) = limit_of(cluster, name, of_connections) else { continue };
            if count < limit {
                continue;
            }
            full_nodes.push(FullNode { name: name.to_owned(), of_connections });
            if self.throttled_until.is_none_or(|earliest| room_at < earliest) {
                self.throttled_until = Some(room_at);
            }
        }
        full_nodes
    }

    /// A transition does not wait for operations whose first run is delayed.
    pub(super) fn complete_delayed(&mut self) {
        for id in self.pending.release_delayed() {
            self.completed(id);
        }
    }

    fn start_action(
        &mut self,
        now: Instant,
        cluster: &Cluster,
        action: &Action,
        batch: &mut Batch,
    ) {
        self.post_notifications.ordered(action);
        if self.is_redundant_notification(action) {
            self.completed(action.id);
            return;
        }

        match (action.kind, &*action.operation) {
            (ActionKind::Cluster, "stonith") => self.start_fence(now, cluster, action),
            // The only pseudo-action that gets here is the fencing of a guest node.
            (ActionKind::Pseudo, _) => {
                let guest = action.on_node.as_deref().unwrap_or_default();
                self.guest_fenced(cluster, guest);
                self.completed(action.id);
            }
            (ActionKind::Cluster, "clear_failcount") => {
                self.clear_failures(cluster, action);
                self.completed(action.id);
            }
            (ActionKind::Cluster, "do_shutdown" | "lrm_delete") | (ActionKind::Resource, _) => {
                if self.send_to_node(now, cluster, action, batch).is_none() {
                    self.undeliverable(cluster, action);
                }
            }
            (ActionKind::Cluster, _) => {
                self.log(Level::Error, format!("{} is not a known action", action.key));
                self.completed(action.id);
            }
        }
    }

    fn start_fence(&mut self, now: Instant, cluster: &Cluster, action: &Action) {
        if let Some(execution) = &mut self.execution {
            execution.started(action.id);
        }

        // The incarnation tells later whether the node restarted before the fence was confirmed.
        let target = action.on_node.as_deref().and_then(|name| cluster.node_id(name));
        let incarnation = target.and_then(|id| cluster.incarnation(id));
        self.fences.want(now, action, incarnation);
    }

    /// Clears the fail counts, which are node attributes, and the failure in the node's history.
    fn clear_failures(&mut self, cluster: &Cluster, action: &Action) {
        self.effects.extend(fail_counts::clear(action));

        let Some(node) = action.on_node.as_deref() else { return };
        let Some(to) = cluster.executing_member(node) else { return };
        let Some(resource) = &action.resource else { return };
        let resource = resource.id.to_string();
        self.cleared_failures.insert((node.to_owned(), resource.clone()));
        self.broadcast(Message::ForgetFailure { to, remote: remote_of(cluster, action), resource });
    }

    /// Sends an action to the member that executes it; `None` if there is none, or the action lacks a resource.
    fn send_to_node(
        &mut self,
        now: Instant,
        cluster: &Cluster,
        action: &Action,
        batch: &mut Batch,
    ) -> Option<()> {
        // The plan also names a connection host, but the connection may have moved since.
        let to = cluster.executing_member(action.on_node.as_deref()?)?;
        let remote = remote_of(cluster, action);
        let reply_by = now + Duration::from_millis(cluster.options.cluster_delay_ms);

        match &*action.operation {
            "do_shutdown" => self.grant_shutdown(to, action),
            "lrm_delete" if !cluster.is_member(to) => {
                self.forget_absent(to, action.resource.as_ref()?.id.to_string());
                self.completed(action.id);
            }
            "lrm_delete" | "delete" => {
                let resource = action.resource.as_ref().map(|resource| resource.id.to_string());
                let tag = self.tag(action);
                self.await_reply(now, to, action, &tag, reply_by);
                batch.messages.push(Message::Forget { to, remote, resource, tag: Some(tag) });
            }
            "cancel" => {
                let resource = action.resource.as_ref()?.id.to_string();
                let tag = self.tag(action);
                self.await_reply(now, to, action, &tag, reply_by);

                let meta = |name: &str| action.attribute(name).unwrap_or_default();
                batch.messages.push(Message::Cancel {
                    to,
                    remote,
                    resource,
                    action: meta("CRM_meta_operation").to_owned(),
                    interval_ms: meta("CRM_meta_interval").parse().unwrap_or(0),
                    tag,
                });
            }
            _ => self.call_agent(now, cluster, to, action, batch)?,
        }
        Some(())
    }

    fn grant_shutdown(&mut self, to: NodeId, action: &Action) {
        // Recorded first, so that the node's departure is not mistaken for a loss.
        let node_id = match &action.on_node_uuid {
            Some(id) => id.to_string(),
            None => to.to_string(),
        };
        self.effects.push_back(Effect::Cib(vec![cib::Update::ExpectedDown(node_id)]));

        self.leaving.insert(to);
        self.broadcast(Message::LeaveGranted { to });
        self.completed(action.id);
    }

    fn call_agent(
        &mut self,
        now: Instant,
        cluster: &Cluster,
        to: NodeId,
        action: &Action,
        batch: &mut Batch,
    ) -> Option<()> {
        let operation = operation(action, self.tag(action))?;
        if operation.action == "start" && operation.agent.is_remote_connection() {
            // Any earlier shutdown request ended with the node's last connection.
            let ended = Update::new(&operation.resource, "shutdown", Change::Delete);
            self.effects.push_back(Effect::Attributes(vec![ended]));
        }

        // The executor enforces the timeout. This deadline only covers a result that never arrives.
        let delay = Duration::from_millis(cluster.options.cluster_delay_ms);
        let deadline = now + Duration::from_millis(operation.limit_ms()) + delay;
        self.await_reply(now, to, action, &operation.tag, deadline);

        let node = action.on_node.as_deref().unwrap_or_default();
        let history = batch.pending.entry(node.to_owned()).or_default();
        history.begin(node, &operation, cluster.wall_s(now));

        let remote = remote_of(cluster, action);
        let instance = action.resource.as_ref().is_some_and(|resource| resource.long_id.is_some());
        batch.messages.push(Message::Execute { to, operation, remote, instance });
        Some(())
    }

    fn undeliverable(&mut self, cluster: &Cluster, action: &Action) {
        let cause = match remote_of(cluster, action) {
            Some(node) => format!("no member is connected to {node}"),
            None => "its node is not a member".to_owned(),
        };

        // Treat this like a failed notify action, which neither blocks nor aborts anything. An instance that
        // misses a promotion is notified once it is probed.
        if &*action.operation == "notify" {
            self.log(Level::Notice, format!("skipping {}: {cause}", action.key));
            self.completed(action.id);
            return;
        }

        let reason = format!("{} cannot be executed: {cause}", action.key);
        self.log(Level::Error, reason.clone());
        if let Some(execution) = &mut self.execution {
            execution.fail(action.id, &reason);
        }
    }

    /// The transition key, which identifies the result of an action and states the expected exit status.
    pub(super) fn tag(&self, action: &Action) -> String {
        let expected = action.attribute("CRM_meta_op_target_rc").and_then(|rc| rc.parse().ok());
        let tag = Tag {
            action: action.id,
            transition: self.execution.as_ref().map_or(0, |execution| execution.transition.id),
            target_rc: expected.unwrap_or(0),
            uuid: self.uuid.clone(),
        };
        tag.to_string()
    }

    fn await_reply(
        &mut self,
        now: Instant,
        to: NodeId,
        action: &Action,
        tag: &str,
        deadline: Instant,
    ) {
        let Some(execution) = &mut self.execution else { return };
        let Some(operation) = InFlightOperation::of_action(action, tag.to_owned()) else { return };
        execution.started(action.id);
        self.pending.begin(now, to, operation, deadline, action.id);
    }
}

/// A node's limit of concurrent connection attempts, or of other operations.
pub(crate) fn limit_of(cluster: &Cluster, node: &str, of_connections: bool) -> Option<usize> {
    let member = cluster.node_id(node);
    let load = member.and_then(|id| cluster.loads.get(&id).copied());
    if of_connections {
        return load::connections(load, &cluster.options);
    }

    let limit = load::limit(load, &cluster.options);
    if limit.is_none() && member.is_none() {
        return Some(REMOTE_ACTIONS);
    }
    limit
}
