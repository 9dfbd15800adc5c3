//! The histories that a member maintains in the CIB: its own, and those of the remote nodes that it is
//! connected to.

use std::collections::BTreeMap;

use cib_model::write::{RemotePresence, ResourceRecord, Update};
use crm_executor::{Operation, Status};
use membership_base::Instant;

use super::{Controller, probe, to_executor};
use crate::history::History;
use crate::remotes::Connected;
use crate::{Effect, Message, WireReport};

impl Controller {
    /// The history of this node, or of a remote node if this node is connected to it.
    pub(super) fn history_of(&mut self, remote: Option<&str>) -> Option<&mut History> {
        match remote {
            None => Some(&mut self.history),
            Some(node) => self.remote_histories.get_mut(node),
        }
    }

    /// The start time to record for an operation. A plan's interpretation of a migration depends on whether
    /// the other node probed the resource before or after it, and the two nodes' clocks are not comparable. A
    /// migration is therefore never dated earlier than the other node's latest known operation.
    fn began_s(&self, now: Instant, operation: &Operation) -> u64 {
        let other = match operation.action.as_str() {
            "migrate_to" => "CRM_meta_migrate_target",
            "migrate_from" => "CRM_meta_migrate_source",
            _ => return self.cluster.wall_s(now),
        };
        let other = operation.params.iter().find(|(name, _)| name == other);
        let other = other.and_then(|(_, name)| self.cluster.node_id(name));
        let latest = match other {
            Some(id) => self.latest_s.get(&id).copied(),
            // Any member may have dated the operations of a remote node.
            None => self.latest_s.values().max().copied(),
        };
        self.cluster.wall_s(now).max(latest.unwrap_or(0))
    }

    pub(super) fn report(&mut self, remote: Option<&str>, report: crm_executor::Report) {
        if self.history_of(remote).is_none() {
            return;
        }
        // Once the connection has moved, results of this member's recurring monitors are meaningless.
        let has_moved = remote.is_some_and(|node| self.history.has_moved_away(node));
        let is_void = report.operation.interval_ms > 0 && report.outcome.status == Status::Error;
        if has_moved && is_void {
            return;
        }
        self.busy.remove(&report.operation.tag);
        let node = match remote {
            None => self.cluster.identity(self.local()),
            Some(name) => self.cluster.identity_of(name),
        };
        let wire = WireReport {
            node: node.name.clone(),
            started_s: self.began_s(report.started, &report.operation),
            ran_ms: u64::try_from(report.ran.as_millis()).unwrap_or(u64::MAX),
            queued_ms: u64::try_from(report.queued.as_millis()).unwrap_or(u64::MAX),
            operation: report.operation,
            call: report.call,
            outcome: report.outcome,
        };
        let traits = self.agent_traits.get(&wire.operation.agent).cloned();
        let history = self.history_of(remote);
        let mut updates = history
            .map(|history| history.record(&node, &wire, traits.as_ref()))
            .unwrap_or_default();
        if let Some(change) = Connected::by(&wire) {
            updates.extend(self.connection_changed(&wire.operation, change));
        }
        updates.extend(self.never_started(&wire));
        if !updates.is_empty() {
            self.effects.push_back(Effect::Cib(updates));
        }
        self.broadcast(Message::Result { report: Box::new(wire) });
    }

    pub(super) fn cancelled(
        &mut self,
        remote: Option<&str>,
        operation: Option<Operation>,
        tag: String,
    ) {
        let id = remote.map_or_else(|| self.local().to_string(), str::to_owned);
        // If the connection was lost, the other members already know that no reply will come.
        let Some(history) = self.history_of(remote) else { return };
        if let Some(operation) = operation {
            let update = history.remove_recurring(id, &operation);
            self.effects.push_back(Effect::Cib(vec![update]));
        }
        self.busy.remove(&tag);
        self.broadcast(Message::Acknowledged { tag });
    }

    /// Rewrites this node's history, because the CIB may come from another node or another DC.
    pub(super) fn publish_history(&mut self) {
        let node = self.cluster.identity(self.local());
        // No plan is made before this is in the CIB, so nothing is started here in between.
        if let Some(standby) = self.cluster.setup.start_standby {
            let update = Update::Standby { node: node.clone(), standby };
            self.effects.push_back(Effect::Cib(vec![update]));
        }
        // A daemon that has just started does not know which resources are locked to its node.
        let keep_locks = self.cluster.options.shutdown_lock;
        self.effects.push_back(Effect::Cib(vec![
            Update::ForgetAll { node: node.id.clone(), keep_locks },
            self.history.clone().into_update(node),
        ]));
        for (node, history) in &self.remote_histories {
            self.effects.push_back(Effect::Cib(vec![
                Update::ForgetAll { node: node.clone(), keep_locks },
                Update::Remote(node.clone(), RemotePresence::Connected),
                history.clone().into_update(self.cluster.identity_of(node)),
            ]));
        }
        self.broadcast(Message::HistoryPublished { view: self.cluster.view.id });
    }

    /// Probes the resources that an earlier daemon left running. No plan would probe those that have since
    /// been removed from the configuration; once found, the next plan stops them.
    pub(super) fn probe_left_running(&mut self) {
        for (resource, agent) in std::mem::take(&mut self.cluster.setup.left_running) {
            self.effects
                .push_back(to_executor(None, crm_executor::Input::Execute(probe(resource, agent))));
        }
    }

    /// Deletes the history of one or all resources, so that the next plan probes them.
    pub(super) fn forget(
        &mut self,
        remote: Option<String>,
        resource: Option<String>,
        tag: Option<String>,
    ) {
        let node = match &remote {
            None => self.cluster.identity(self.local()),
            Some(name) => self.cluster.identity_of(name),
        };
        let history = match &remote {
            None => Some(&mut self.history),
            Some(name) => self.remote_histories.get_mut(name),
        };
        let Some(history) = history else {
            tag.into_iter().for_each(|tag| self.broadcast(Message::Refused { tag }));
            return;
        };
        let names: Vec<String> = match resource {
            Some(name) => vec![name],
            None => history.resources().cloned().collect(),
        };
        let mut updates = Vec::new();
        for name in names {
            let (id, resource) = (node.id.clone(), name.clone());
            updates.push(Update::ForgetHistory { node: id, resource });
            let in_flight = history.forget(&name);
            updates.extend(in_flight.map(|history| history.into_update(node.clone())));
            if tag.is_none() {
                let input = crm_executor::Input::Refresh { resource: name.clone() };
                self.effects.push_back(to_executor(remote.clone(), input));
            }
            let input = crm_executor::Input::Forget { resource: name };
            self.effects.push_back(to_executor(remote.clone(), input));
        }
        if !updates.is_empty() {
            self.effects.push_back(Effect::Cib(updates));
        }
        match tag {
            Some(tag) => self.broadcast(Message::Acknowledged { tag }),
            None => self.broadcast(Message::Replan {
                reason: format!("the history of node {} was cleaned", node.name),
            }),
        }
    }

    /// Adopts the digests that a tool has written. A resource whose history the tool has deleted is
    /// refreshed.
    pub(super) fn history_edited(
        &mut self,
        remote: Option<String>,
        edited: &BTreeMap<String, ResourceRecord>,
    ) {
        let Some(history) = self.history_of(remote.as_deref()) else { return };
        history.adopt_digests(edited);
        let deleted = history.resources().filter(|resource| !edited.contains_key(*resource));
        for resource in deleted.cloned().collect::<Vec<_>>() {
            self.effects
                .push_back(to_executor(remote.clone(), crm_executor::Input::Refresh { resource }));
        }
    }

    /// Handles a clone instance found on a remote node, which missed all notifications while disconnected. If
    /// this node maintains the history of a promoted instance, the next plan repeats that promotion's
    /// notification.
    pub(super) fn renotify(&mut self, resource: &str) {
        let own = (self.cluster.identity(self.local()), &mut self.history);
        let histories = self.remote_histories.iter_mut();
        let remote = histories.map(|(node, history)| (self.cluster.identity_of(node), history));
        let updates: Vec<Update> = std::iter::once(own)
            .chain(remote)
            .filter_map(|(node, history)| Some(history.renotify(resource)?.into_update(node)))
            .collect();
        if !updates.is_empty() {
            self.effects.push_back(Effect::Cib(updates));
            let reason = format!(
                "{resource} was found on a remote node and must be notified of the promoted \
                    instances"
            );
            self.broadcast(Message::Replan { reason });
        }
    }

    /// Blocks a resource here or on a remote node at the DC's request, although its failure calls for fencing
    /// that node. The block is recorded in the history, so every later plan respects it, on any DC.
    pub(super) fn hold(&mut self, remote: Option<&str>, resource: &str, reason: &str) {
        let node = self.cluster.identity_of(remote.unwrap_or(self.cluster.local_name()));
        let blocked = format!("{resource} is blocked on {}", node.name);
        let history = self.history_of(remote);
        if let Some(held) = history.and_then(|history| history.hold(resource, reason)) {
            self.effects.push_back(Effect::Cib(vec![held.into_update(node)]));
        }
        self.broadcast(Message::Replan { reason: blocked });
    }
}
