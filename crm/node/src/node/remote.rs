//! The remote nodes that this node is connected to. Each has a local executor, so queues, recurring monitors
//! and timeouts work as for local resources. Only individual agent calls cross the connection, so a
//! disconnect loses no important state.

use std::collections::BTreeMap;
use std::time::Duration;

use cib_model::RecordedNode;
use cib_model::container::{NETWORKS, PAYLOAD, VOLUMES};
use cib_model::write::ResourceRecord;
use crm_executor::{Agent, Executor, Operation, Outcome, Report, StartedWith, Status, code};
use membership_base::{Instant, timers};

use super::Node;
use crate::Effect;

/// The executors, by the names of the remote nodes.
#[derive(Default)]
pub(super) struct Remotes(BTreeMap<String, Remote>);

#[derive(Default)]
struct Remote {
    /// Outlives the connection, so that run ids are not reused.
    executor: Executor,
    connected: bool,
    /// How long the monitor of its connection tolerates silence.
    patience: Duration,
    /// The metadata of its container agent, once it has been used on this connection.
    container_metadata: Option<String>,
}

impl Remotes {
    pub(super) fn connect(
        &mut self,
        node: String,
        started: BTreeMap<String, StartedWith>,
        calls: u32,
    ) {
        let remote = self.0.entry(node).or_default();
        remote.executor = remote.executor.reconnected(started, calls);
        remote.connected = true;
        remote.container_metadata = None;
    }

    /// Call after each new connection, and when the grace period changes.
    pub(super) fn set_grace_period(&mut self, grace_period: Duration) {
        for remote in self.0.values_mut() {
            remote
                .executor
                .allow_for_network(timers::remote_result(grace_period).max(remote.patience));
        }
    }

    /// The remote daemon enforces an operation's timeout. So a result is awaited for as long as the connection is.
    pub(super) fn note_result_timeout(
        &mut self,
        input: &crm_executor::Input,
        grace_period: Duration,
    ) {
        if let crm_executor::Input::Execute(monitor) = input
            && monitor.interval_ms > 0
            && monitor.agent.is_remote_connection()
            && let Some(remote) = self.0.get_mut(&monitor.resource)
        {
            remote.patience =
                Duration::from_millis(monitor.interval_ms.saturating_add(monitor.timeout_ms));
            self.set_grace_period(grace_period);
        }
    }

    pub(super) fn note_metadata(&mut self, node: &str, agent: &Agent, text: &str) {
        if is_container_agent(agent)
            && let Some(remote) = self.0.get_mut(node)
        {
            remote.container_metadata = Some(text.to_owned());
        }
    }

    /// Refuses a start that the node's agent would carry out without the container's environment, networks or
    /// volumes. A remote node has its own release, and an agent ignores the parameters that it does not know.
    fn refusal(&self, node: &str, operation: &Operation) -> Option<Outcome> {
        if operation.action != "start" || !is_container_agent(&operation.agent) {
            return None;
        }

        let metadata = self.0.get(node)?.container_metadata.as_ref()?;
        let is_set = |name: &str| operation.params.iter().any(|(own, _)| own == name);
        let is_known = |name: &str| metadata.contains(&format!("<parameter name=\"{name}\""));
        let unknown = [PAYLOAD, NETWORKS, VOLUMES]
            .into_iter()
            .find(|name| is_set(name) && !is_known(name))?;

        let reason = format!(
            "Systole on {node} is too old for the parameter {unknown}: upgrade it there, and restart systole-remote"
        );
        Some(Outcome::broken(Status::Done, code::NOT_INSTALLED, reason))
    }

    pub(super) fn disconnect(&mut self, node: &str) {
        if let Some(remote) = self.0.get_mut(node) {
            remote.executor = remote.executor.reconnected(BTreeMap::new(), 0);
            remote.connected = false;
        }
    }

    pub(super) fn is_connected(&self, node: &str) -> bool {
        self.0.get(node).is_some_and(|remote| remote.connected)
    }

    /// Whether any remote node has an operation for a resource.
    pub(super) fn is_busy_with(&self, resource: &str) -> bool {
        self.0.values().any(|remote| remote.executor.pending().any(|op| op.resource == resource))
    }

    pub(super) fn handle(&mut self, now: Instant, node: &str, input: crm_executor::Input) {
        if let Some(remote) = self.0.get_mut(node).filter(|remote| remote.connected) {
            remote.executor.handle(now, input);
        }
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        self.0.values_mut().for_each(|remote| remote.executor.handle_timeout(now));
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.0.values().filter_map(|remote| remote.executor.poll_timeout()).min()
    }

    pub(super) fn poll_effect(&mut self) -> Option<(String, crm_executor::Effect)> {
        let mut all = self.0.iter_mut();
        all.find_map(|(node, remote)| Some((node.clone(), remote.executor.poll_effect()?)))
    }
}

fn is_container_agent(agent: &Agent) -> bool {
    agent.provider.as_deref() == Some("systole") && agent.name == "container"
}

impl Node {
    pub(super) fn remote_lost(
        &mut self,
        now: Instant,
        node: String,
        reason: String,
        claimed: bool,
    ) {
        let maintenance = self.is_unmanaged_remote(&node);
        let lost = crm_controller::Input::RemoteLost { node, reason, maintenance, claimed };
        self.controller.handle(now, lost);
    }

    /// Handles an effect of a remote node's executor.
    pub(super) fn remote_effect(
        &mut self,
        now: Instant,
        node: String,
        effect: crm_executor::Effect,
    ) {
        use crm_executor::Effect as E;
        if let Some(report) = super::jobs::report(&effect) {
            return self.job_ended(now, Some(node), report);
        }

        match effect {
            // All members already know the start parameters from the request.
            E::Run { run, mut operation, .. } => {
                if let Some(outcome) = self.remotes.refusal(&node, &operation) {
                    return self.remotes.handle(
                        now,
                        &node,
                        crm_executor::Input::Finished { run, outcome },
                    );
                }

                let began = crm_readiness::Input::OperationBegan(operation.resource.clone());
                self.readiness_input(now, began);
                if let Some(retries) = self.retries_of(now, &operation)
                    && let Some(remote) = self.remotes.0.get_mut(&node)
                {
                    remote.executor.allow_retries(&operation, retries);
                }
                self.add_start_context(&mut operation);
                self.effects.push_back(Effect::RunRemotely { node, run, operation });
            }
            E::Kill { run } => self.effects.push_back(Effect::KillRemotely { node, run }),
            E::Report(mut report) => {
                self.record_evidence(now, &node, &report);
                self.note_result_for_retries(now, &node, &mut report);
                self.end_tolerated(&node, &report);
                self.alert_result(now, node.clone(), &report);
                self.controller.handle(now, crm_controller::Input::RemoteReport { node, report });
            }
            E::Tolerated(report) => self.note_tolerated(now, &node, &report),
            E::Unchanged(report) => self.record_evidence(now, &node, &report),
            E::Retired(report) => self.alert_result(now, node, &report),
            E::Cancelled { operation, tag } => {
                let cancelled = crm_controller::Input::RemoteCancelled { node, operation, tag };
                self.controller.handle(now, cancelled);
            }
            // During an emergency stop, remote nodes are left to the other members.
            E::AllStopped { .. } | E::Keep { .. } => {}
        }
    }

    /// A remote connection may have moved here. Passes the controller the history that the previous
    /// connection host recorded, which is in the CIB by now.
    pub(super) fn pass_on_remote_history(&mut self, now: Instant, report: &Report) {
        let operation = &report.operation;
        if operation.action != "migrate_from" || !operation.agent.is_remote_connection() {
            return;
        }
        let node = operation.resource.clone();
        let resources = self.remote_history(&node);
        self.controller.handle(now, crm_controller::Input::RemoteHistory { node, resources });
    }

    /// Whether a resource is locked to this remote node, which was shut down (`shutdown-lock`).
    pub(super) fn is_locked_to(&self, node: &str, resource: &str) -> bool {
        let since = self.remote_history(node).get(resource).and_then(|record| record.shutdown_lock);
        since.is_some_and(|since| since > 0)
    }

    /// The resource history of a remote node, from the CIB.
    fn remote_history(&self, node: &str) -> BTreeMap<String, ResourceRecord> {
        self.recorded_remote(node).map(RecordedNode::history).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_that_would_ignore_the_environment_does_not_start_a_container() {
        let agent = Agent {
            class: "ocf".into(),
            provider: Some("systole".into()),
            name: "container".into(),
        };
        let is_refused = |known: &str, action: &str, parameter: &str| {
            let mut remotes = Remotes::default();
            remotes.connect("far".to_owned(), BTreeMap::new(), 0);
            remotes.note_metadata(
                "far",
                &agent,
                &format!("<parameter name=\"{known}\" required=\"0\">"),
            );

            let operation = Operation {
                resource: "web".to_owned(),
                action: action.to_owned(),
                interval_ms: 0,
                timeout_ms: 1000,
                start_delay_ms: 0,
                agent: agent.clone(),
                params: vec![(parameter.to_owned(), "x".to_owned())],
                tag: String::new(),
            };
            remotes
                .refusal("far", &operation)
                .is_some_and(|outcome| outcome.code == code::NOT_INSTALLED)
        };

        assert!(is_refused("image", "start", PAYLOAD));
        assert!(!is_refused(PAYLOAD, "start", PAYLOAD));
        assert!(!is_refused("image", "start", "image"));
        assert!(!is_refused("image", "stop", PAYLOAD));
    }
}
