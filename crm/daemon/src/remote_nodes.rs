//! Connections to remote nodes: the built-in agent `ocf:pacemaker:remote`, and agent calls on the connected
//! nodes.
//!
//! `start` connects, `monitor` checks liveness, and `stop` disconnects. [`link`] handles the traffic of a
//! connection, and [`proxy`] the requests of tools on the remote node.

mod key;
mod link;
mod proxy;
mod queries;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crm_executor::{Operation, Outcome, RunId, Status, code};
use crm_node::Input;
use crm_runner::{FileWorker, Inputs, Secrets, resource, tasks};
use crm_settings::environment::Environment;
use crm_tls::{Access, Failure};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::info;

use crate::environment;
use crate::ipc::IpcContext;
use link::{Link, Order, State};

/// Delay between connection attempts.
const PAUSE: Duration = Duration::from_secs(1);
/// Number of rejections before the start fails. The remote daemon may only have been shutting down, but
/// retrying does not fix a wrong key.
const REFUSALS_MAX: u32 = 3;
/// Timeout for closing a connection.
const CLOSE_TIME: Duration = Duration::from_secs(2);
/// Maximum number of queued commands per connection.
const ORDERS_MAX: usize = 1024;

/// The agent's metadata. Only the policy engine uses `reconnect_interval`.
const METADATA: &str = "<resource-agent><parameters><parameter name='server'/>\
    <parameter name='addr'/><parameter name='port'/>\
    <parameter name='reconnect_interval' reloadable='1'/></parameters>\
    <actions><action name='reload-agent'/></actions></resource-agent>";

/// The connection to a remote node.
#[derive(Clone)]
struct LinkHandle {
    orders: mpsc::Sender<Order>,
    state: watch::Receiver<State>,
}

/// The remote nodes that this node is, or was, connected to.
#[derive(Clone)]
pub(crate) struct RemoteNodes {
    inputs: Inputs,
    access: Access,
    /// Default port of remote nodes.
    port: u16,
    secrets: Secrets,
    worker: FileWorker,
    ipc_context: Arc<IpcContext>,
    /// By the name of the remote node, which is the id of its connection resource.
    links: Arc<Mutex<BTreeMap<String, LinkHandle>>>,
}

impl RemoteNodes {
    pub(crate) fn new(
        inputs: Inputs,
        environment: &Environment,
        secrets: Secrets,
        worker: FileWorker,
        ipc_context: Arc<IpcContext>,
    ) -> RemoteNodes {
        let (access, port) = (Access::new(environment), environment::remote_port(environment));
        let links = Arc::default();
        RemoteNodes { inputs, access, port, secrets, worker, ipc_context, links }
    }

    /// Executes an operation of a connection resource. The result is sent to the main loop; a message on
    /// `kill` cancels the attempt.
    pub(crate) fn start(&self, run: RunId, operation: Operation, kill: oneshot::Receiver<()>) {
        let nodes = self.clone();
        tasks::spawn(async move {
            let outcome = tokio::select! {
                outcome = nodes.act(&operation) => outcome,
                _ = kill => Outcome::broken(Status::TimedOut, code::ERROR, "timed out"),
            };
            // The history of a start records which parameters can change without a restart.
            if matches!(operation.action.as_str(), "start" | "migrate_from") {
                let (agent, text) = (operation.agent, METADATA.to_owned());
                nodes.inputs.send(Input::Metadata { agent, text }).await;
            }
            nodes.inputs.send(Input::AgentFinished { run, outcome }).await;
        });
    }

    /// Calls an agent on a remote node. If the connection breaks before the result arrives, no result is sent
    /// to the main loop, which must assume that the agent was called.
    pub(crate) fn run(&self, node: &str, run: RunId, operation: Operation) {
        let handle = self.links().get(node).cloned();
        let (nodes, node) = (self.clone(), node.to_owned());
        tasks::spawn(async move {
            let Err(outcome) = nodes.order(handle, &node, run, operation).await else { return };
            nodes.inputs.send(Input::RemoteFinished { node, run, outcome }).await;
        });
    }

    pub(crate) fn abandon(&self, node: &str, reason: String) {
        let Some(handle) = self.links().get(node).cloned() else { return };
        // An error means that the connection has already ended.
        tasks::spawn(async move { drop(handle.orders.send(Order::Abandon(reason)).await) });
    }

    async fn order(
        &self,
        handle: Option<LinkHandle>,
        node: &str,
        run: RunId,
        mut operation: Operation,
    ) -> Result<(), Outcome> {
        let failed = |reason: String| Outcome::broken(Status::Error, code::ERROR, reason);
        let what = format!("{} of {} was not executed", operation.action, operation.resource);
        let Some(mut handle) = handle else {
            return Err(failed(format!("{what}: this node is not connected to {node}")));
        };
        let hidden = resource::fill_in(&mut operation, &self.secrets, &self.worker).await?.hidden;
        let operation = Box::new(operation);
        if handle.orders.send(Order::Run { run, operation, hidden }).await.is_ok() {
            return Ok(());
        }
        // The main loop must learn of the disconnect first, because that covers all its earlier requests.
        let state = handle.state.wait_for(|state| *state != State::Connected).await;
        let why = match state.as_deref() {
            Ok(State::Lost(reason)) => format!("lost the connection to {node}: {reason}"),
            _ => format!("the connection to {node} was closed"),
        };
        Err(failed(format!("{what}: {why}")))
    }

    async fn act(&self, operation: &Operation) -> Outcome {
        let node = &operation.resource;
        match operation.action.as_str() {
            "start" | "migrate_from" => self.connect(operation).await,
            "monitor" | "status" => self.check(operation).await,
            "stop" => {
                if self.disconnect(node).await {
                    info!("closed the connection to the remote node {node}");
                }
                Outcome::done(code::OK)
            }
            "migrate_to" => {
                let handle = self.links().get(node).cloned();
                if let Some(handle) = handle {
                    // If the connection has just broken, the other node connects anyway.
                    let _ = handle.orders.send(Order::ExpectTakeover).await;
                }
                Outcome::done(code::OK)
            }
            // The only reloadable parameter, reconnect_interval, is used by the policy engine alone.
            "reload" | "reload-agent" => Outcome::done(code::OK),
            _ => Outcome::done(code::UNIMPLEMENTED),
        }
    }

    /// Connects, retrying until just before the operation's timeout, so that the reason can be reported.
    async fn connect(&self, operation: &Operation) -> Outcome {
        let limit = Duration::from_millis(operation.timeout_ms);
        let deadline = Instant::now() + limit - (limit / 10).min(PAUSE);
        let node = &operation.resource;
        let (server, port) = match self.address(operation) {
            Ok(address) => address,
            Err(reason) => return Outcome::broken(Status::Done, code::NOT_CONFIGURED, reason),
        };
        self.disconnect(node).await;
        let (mut refusals, mut foreign) = (0, None);
        loop {
            let (stage, progress) = watch::channel("the remote node does not respond");
            let connecting = Link::connect(node, server, port, &self.access, stage);
            let failure = match timeout_at(deadline, connecting).await {
                Ok(Ok(link)) => {
                    // The start state does not apply when the connection migrates, because the node is
                    // already active.
                    let begins = operation.action == "start";
                    if let Some(standby) = link.start_standby.filter(|_| begins) {
                        let state = Input::RemoteStartState { node: node.clone(), standby };
                        self.inputs.send(state).await;
                    }
                    let mark =
                        Input::RemoteBootMark { node: node.clone(), mark: link.boot_mark.clone() };
                    self.inputs.send(mark).await;
                    self.add(node, link);
                    info!("connected to the remote node {node} at {server}, port {port}");
                    return Outcome::done(code::OK);
                }
                Ok(Err(failure)) => failure,
                // The last attempt may have timed out before reproducing the earlier error.
                Err(_) => {
                    foreign.take().unwrap_or_else(|| Failure::Other(progress.borrow().to_string()))
                }
            };
            let reason = format!("cannot connect to {server}, port {port}: {failure}");
            match failure {
                Failure::Unprepared(_) => {
                    return Outcome::broken(Status::Done, code::ARGS, reason);
                }
                Failure::Refused(_) => {
                    refusals += 1;
                    if refusals == REFUSALS_MAX {
                        return Outcome::broken(Status::Done, code::ARGS, reason);
                    }
                }
                _ => refusals = 0,
            }
            if Instant::now() + PAUSE >= deadline {
                return Outcome::broken(Status::Error, code::ERROR, reason);
            }
            foreign = matches!(failure, Failure::Foreign(_)).then_some(failure);
            sleep(PAUSE).await;
        }
    }

    fn add(&self, node: &str, link: Link) {
        let (orders, received) = mpsc::channel(ORDERS_MAX);
        let (publisher, state) = watch::channel(State::Connected);
        self.links().insert(node.to_owned(), LinkHandle { orders, state });
        let (inputs, ipc_context) = (self.inputs.clone(), Arc::clone(&self.ipc_context));
        tasks::spawn(link.serve(received, publisher, inputs, ipc_context));
    }

    /// Checks liveness. A probe only checks whether a connection exists.
    async fn check(&self, operation: &Operation) -> Outcome {
        let is_probe = operation.interval_ms == 0;
        let patience =
            Duration::from_millis(operation.interval_ms.saturating_add(operation.timeout_ms));
        let handle = self.links().get(&operation.resource).cloned();
        let Some(mut handle) = handle else { return Outcome::done(code::NOT_RUNNING) };
        let (answer, answered) = oneshot::channel();
        if handle.orders.send(Order::Check { answer, patience }).await.is_ok()
            && answered.await.is_ok()
        {
            return Outcome::done(code::OK);
        }
        let state = handle.state.wait_for(|state| *state != State::Connected).await;
        match state.as_deref() {
            Ok(State::Lost(reason)) if !is_probe => {
                let reason = format!("lost the connection: {reason}");
                Outcome::broken(Status::Done, code::ERROR, reason)
            }
            _ => Outcome::done(code::NOT_RUNNING),
        }
    }

    /// The remote node's host and port.
    fn address<'a>(&self, operation: &'a Operation) -> Result<(&'a str, u16), String> {
        let param = |wanted: &str| {
            let mut params = operation.params.iter();
            let found = params.find(|(name, value)| name == wanted && !value.is_empty());
            found.map(|(_, value)| value.as_str())
        };
        // Guest nodes have `addr`.
        let server = param("server").or_else(|| param("addr")).unwrap_or(&operation.resource);
        match param("port").map(str::parse) {
            None | Some(Ok(0)) => Ok((server, self.port)),
            Some(Ok(port)) => Ok((server, port)),
            Some(Err(_)) => Err("the parameter port is not a valid port number".to_owned()),
        }
    }

    fn links(&self) -> MutexGuard<'_, BTreeMap<String, LinkHandle>> {
        self.links.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Closes the connection to a node, and returns whether there was one.
    async fn disconnect(&self, node: &str) -> bool {
        let Some(handle) = self.links().remove(node) else { return false };
        let (closed, wait) = oneshot::channel();
        let closing = async {
            // An error means that the connection has already ended.
            handle.orders.send(Order::Close(closed)).await.ok()?;
            wait.await.ok()
        };
        // On timeout, the task continues and exits even without a reply.
        let _ = timeout(CLOSE_TIME, closing).await;
        true
    }
}

#[cfg(test)]
mod tests;
