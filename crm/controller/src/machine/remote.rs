//! This member's connections to remote nodes.

use cib_model::write::{RemotePresence, Update};
use crm_executor::{Operation, code};
use membership_base::NodeId;

use super::{Controller, PROBE_TIMEOUT_MS, probe, to_executor};
use crate::fate::InCib;
use crate::history::{FENCE_HELD, History};
use crate::remotes::Connected;
use crate::{Effect, Level, Message, WireReport, fate};

/// The scheduler sets this on the stop of a connection that follows all stops and probes on its node.
const ENDS_SHUTDOWN: &str = "CRM_meta_ends_shutdown";

impl Controller {
    /// Handles a local connection to a remote node that was established or closed. Returns the CIB updates to
    /// write together with the operation's result, so that no plan is made in between.
    pub(super) fn connection_changed(
        &mut self,
        operation: &Operation,
        change: Connected,
    ) -> Vec<Update> {
        let node = operation.resource.as_str();
        let name = node.to_owned();
        let started = self.cluster.remotes.started_on(node);
        match change {
            Connected::New => {
                // Probe everything that may run there, even if it is no longer configured. Until then, the
                // recorded history is unreliable.
                let mut probes = Vec::new();
                for (id, with) in &started {
                    let mut operation = probe(id.clone(), with.agent.clone());
                    operation.timeout_ms += self.migration_left_ms(node, id);
                    operation.params = self.cluster.remotes.placement(node);
                    probes.push(to_executor(
                        Some(name.clone()),
                        crm_executor::Input::Execute(operation),
                    ));
                }
                self.busy.retain(|_, what| what.node != node);
                self.remote_histories.insert(name.clone(), History::default());
                self.effects.push_back(Effect::Connected { node: name.clone(), started, calls: 0 });
                self.effects.extend(probes);
                let keep_locks = self.cluster.options.shutdown_lock;
                let forget = Update::ForgetAll { node: name.clone(), keep_locks };
                vec![forget, Update::Remote(name, RemotePresence::Connected)]
            }
            Connected::Moved => {
                let recorded = self.incoming_history.take().filter(|(known, _)| known == node);
                let recorded = recorded.map(|(_, resources)| resources).unwrap_or_default();
                let (history, updates) = History::taken_over(node, recorded);
                let calls = history.last_call();
                self.remote_histories.insert(name.clone(), history);
                self.effects.push_back(Effect::Connected { node: name, started, calls });
                updates
            }
            Connected::Ended => {
                let was_connected = self.disconnect(node);
                if !was_connected || self.cluster.remotes.router(node) != Some(self.local()) {
                    return Vec::new(); // it has moved, or broke earlier
                }
                let prefix = String::new();
                self.effects.push_back(Effect::ClearAttributes { node: name.clone(), prefix });

                let is_last = operation.params.iter().any(|(name, _)| name == ENDS_SHUTDOWN);
                let may_arrive =
                    self.remote_migrations.all().any(|migration| migration.target == node);
                if is_last && !may_arrive && started.values().all(|with| with.inbound) {
                    return vec![Update::Remote(name, RemotePresence::ShutDown)];
                }
                // Resources there may keep running; only a broken connection is recorded.
                Vec::new()
            }
        }
    }

    /// A new node that does not answer, or rejects the key, has never taken an order, so it needs no fence.
    pub(super) fn never_started(&self, report: &WireReport) -> Option<Update> {
        let WireReport { operation, outcome, .. } = report;
        let has_failed = operation.agent.is_remote_connection()
            && operation.action == "start"
            && outcome.code != code::OK;
        let proof = self.cluster.remotes.fate(&operation.resource).proof(InCib::Unlisted);
        (has_failed && proof == Some(crate::Proof::NeverStarted))
            .then(|| Update::Remote(operation.resource.clone(), RemotePresence::ShutDown))
    }

    /// Records a remote node's requested start state. It reaches the CIB before the connection is announced,
    /// so nothing is started there in between.
    pub(super) fn remote_starts_in(&mut self, node: String, standby: bool) {
        let state = if standby { "in standby" } else { "online" };
        let text =
            format!("remote node {node} starts {state}, as set by its PCMK_node_start_state");
        self.log(Level::Notice, text);
        self.effects.push_back(Effect::Cib(vec![Update::RemoteStandby(node, standby)]));
    }

    /// Handles a member's report that the connection to a remote node has changed.
    pub(super) fn note_connection(
        &mut self,
        member: NodeId,
        report: &WireReport,
        change: Connected,
    ) {
        let node = &report.operation.resource;
        self.cluster.remotes.connection(node, member, change);
        match change {
            Connected::New => {
                self.limiter.returned(node, report.started_s);
                self.effects.push_back(Effect::RemoteReturned { node: node.clone() });
            }
            Connected::Moved => {
                self.limiter.moved(node);
                if member != self.local() {
                    self.disconnect(node);
                }
            }
            Connected::Ended => {}
        }
    }

    /// Drops the state of a remote node after a disconnect. Returns whether it was connected here.
    pub(super) fn disconnect(&mut self, node: &str) -> bool {
        let was_connected = self.remote_histories.remove(node).is_some();
        if was_connected {
            self.busy.retain(|_, what| what.node != node);
            self.effects.push_back(Effect::Disconnected { node: node.to_owned() });
        }
        was_connected
    }

    /// Handles a broken connection to a remote node. In-flight operations continue there, but their results
    /// are lost: they stay pending in the CIB until the node is fenced, or is reconnected and probed.
    pub(super) fn remote_lost(
        &mut self,
        node: &str,
        reason: &str,
        maintenance: bool,
        claimed: bool,
    ) {
        if !self.disconnect(node) || self.history.has_moved_away(node) {
            return;
        }
        if !maintenance {
            let lost = Update::Remote(node.to_owned(), RemotePresence::Disconnected);
            self.effects.push_back(Effect::Cib(vec![lost]));
        }
        self.broadcast(Message::RemoteLost { node: node.to_owned() });
        // A recurring monitor would detect this too, but later, and none may be configured.
        if let Some(mut operation) = self.history.simulate_failure(node) {
            // Two clusters would reconnect or fence the node in an endless loop. But if a member is missing,
            // it may be the one that has connected.
            if claimed && self.cluster.lost().next().is_none() {
                operation.params.push((FENCE_HELD.to_owned(), "true".to_owned()));
                // A recurring monitor would replace this failure with one that causes fencing.
                let forget = crm_executor::Input::Forget { resource: node.to_owned() };
                self.effects.push_back(to_executor(None, forget));
            } else if maintenance {
                let (action, timeout_ms) = ("stop".to_owned(), PROBE_TIMEOUT_MS);
                let stop = Operation { action, timeout_ms, ..operation };
                self.effects.push_back(to_executor(None, crm_executor::Input::Execute(stop)));
                return self.log(Level::Notice, format!("lost the connection to {node}: {reason}"));
            }
            let reason = format!("lost the connection to {node}: {reason}");
            self.effects
                .push_back(to_executor(None, crm_executor::Input::Fail { operation, reason }));
        }
    }

    /// Raises alerts for remote nodes that have come up or gone down.
    pub(super) fn report_remote_nodes(&mut self) {
        let news = self.cluster.remotes.take_state_changes().into_iter();
        self.effects.extend(news.map(|(node, up)| Effect::RemoteNode { node, up }));
    }

    /// Handles a guest node that has stopped along with the resource that it runs in. Recovering its
    /// connection is left to the plan.
    pub(super) fn guest_fenced(&mut self, node: &str) {
        self.cluster.remotes.guest_stopped(node);
        if self.disconnect(node) {
            self.broadcast(Message::RemoteLost { node: node.to_owned() });
        }
    }

    /// Handles the confirmed fencing of a remote node.
    pub(super) fn remote_fenced(&mut self, node: &str, proof: crate::Proof) {
        if self.remote_histories.contains_key(node) {
            self.remote_lost(node, "it was fenced", false, false);
            // Order this after this node's earlier writes.
            let fenced = Update::Remote(node.to_owned(), fate::remote_presence_after(proof));
            self.effects.push_back(Effect::Cib(vec![fenced]));
        }
    }
}
