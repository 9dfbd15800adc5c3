//! Connections to remote nodes: the agent `ocf:pacemaker:remote`, which is part of the daemon, and the
//! calls of agents on the nodes that it is connected to.
//!
//! To start the resource is to connect, to monitor it to ask for a sign of life, and to stop it to
//! disconnect. What such a connection carries is in [`link`], and what tools on the remote node ask
//! the cluster in [`tools`].

mod link;
mod tools;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crm_executor::{Operation, Outcome, RunId, Status, code};
use crm_node::Input;
use crm_settings::environment::Environment;
use crm_tls::{Access, Failure};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::info;

use crate::errands::Errands;
use crate::ipc::Desk;
use crate::queue::{self, Incoming};
use crate::secrets::Secrets;
use crate::{agents, environment, tasks};
use link::{Link, Order};

/// The pause between two attempts to connect.
const PAUSE: Duration = Duration::from_secs(1);
/// How often a remote node may refuse this one before the start fails. Its daemon may just have been
/// ending when it hung up, but a wrong key does not get better by waiting.
const REFUSALS_MAX: u32 = 3;
/// How long the remote node may take to notice that the connection ends.
const CLOSE_TIME: Duration = Duration::from_secs(2);
/// The number of orders that may wait for a connection.
const ORDERS_MAX: usize = 1024;

/// What the agent says about its parameters: only the policy engine uses `reconnect_interval`.
const METADATA: &str = "<resource-agent><parameters><parameter name='server'/>\
    <parameter name='addr'/><parameter name='port'/>\
    <parameter name='reconnect_interval' reloadable='1'/></parameters>\
    <actions><action name='reload-agent'/></actions></resource-agent>";

/// What has become of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    Connected,
    /// It ended by itself, for this reason. The node has been told.
    Lost(String),
    /// It was closed.
    Closed,
}

/// The connection to a remote node.
#[derive(Clone)]
struct Contact {
    orders: mpsc::Sender<Order>,
    state: watch::Receiver<State>,
}

/// The remote nodes that this node is, or was, connected to.
#[derive(Clone)]
pub(crate) struct RemoteNodes {
    sender: queue::Sender,
    access: Access,
    /// For remote nodes without a port of their own.
    port: u16,
    secrets: Secrets,
    errands: Errands,
    desk: Arc<Desk>,
    /// By the name of the remote node, which is the id of its connection resource.
    contacts: Arc<Mutex<BTreeMap<String, Contact>>>,
}

impl RemoteNodes {
    pub(crate) fn new(
        sender: queue::Sender,
        environment: &Environment,
        secrets: Secrets,
        errands: Errands,
        desk: Arc<Desk>,
    ) -> RemoteNodes {
        let (access, port) = (Access::new(environment), environment::remote_port(environment));
        RemoteNodes { sender, access, port, secrets, errands, desk, contacts: Arc::default() }
    }

    /// Carries out an operation of a connection resource. The result is sent to the main loop; a message
    /// on the returned channel ends the attempt.
    pub(crate) fn start(&self, run: RunId, operation: Operation) -> oneshot::Sender<()> {
        let (kill, killed) = oneshot::channel();
        let nodes = self.clone();
        tasks::spawn(async move {
            let outcome = tokio::select! {
                outcome = nodes.act(&operation) => outcome,
                _ = killed => Outcome::broken(Status::TimedOut, code::ERROR, "it took too long"),
            };
            // The history of a start records which parameters can change without a restart.
            if matches!(operation.action.as_str(), "start" | "migrate_from") {
                let (agent, text) = (operation.agent, METADATA.to_owned());
                nodes.sender.send(Incoming::Node(Input::Metadata { agent, text })).await;
            }
            nodes.sender.send(Incoming::Node(Input::AgentFinished { run, outcome })).await;
        });
        kill
    }

    /// Calls an agent on a remote node. Nothing is sent to the main loop if the connection breaks before
    /// it has been told the result: it has to assume that the agent was called.
    pub(crate) fn run(&self, node: &str, run: RunId, operation: Operation) {
        let contact = self.contacts().get(node).cloned();
        let (nodes, node) = (self.clone(), node.to_owned());
        tasks::spawn(async move {
            let Err(outcome) = nodes.order(contact, &node, run, operation).await else { return };
            nodes.sender.send(Incoming::Node(Input::RemoteFinished { node, run, outcome })).await;
        });
    }

    async fn order(
        &self,
        contact: Option<Contact>,
        node: &str,
        run: RunId,
        mut operation: Operation,
    ) -> Result<(), Outcome> {
        let failed = |reason: String| Outcome::broken(Status::Error, code::ERROR, reason);
        let what = format!("{} of {} is not carried out", operation.action, operation.resource);
        let Some(mut contact) = contact else {
            return Err(failed(format!("{what}: this node is not connected to {node}")));
        };
        let hidden = agents::fill_in(&mut operation, &self.secrets, &self.errands).await?;
        let operation = Box::new(operation);
        if contact.orders.send(Order::Run { run, operation, hidden }).await.is_ok() {
            return Ok(());
        }
        // The main loop must learn of the loss first: that covers everything it has ordered before.
        let state = contact.state.wait_for(|state| *state != State::Connected).await;
        let why = match state.as_deref() {
            Ok(State::Lost(reason)) => format!("the connection to {node} is lost: {reason}"),
            _ => format!("the connection to {node} has been closed"),
        };
        Err(failed(format!("{what}: {why}")))
    }

    async fn act(&self, operation: &Operation) -> Outcome {
        let node = &operation.resource;
        match operation.action.as_str() {
            "start" | "migrate_from" => self.connect(operation).await,
            "monitor" | "status" => self.check(node, operation.interval_ms == 0).await,
            "stop" => {
                let contact = self.contacts().remove(node);
                if let Some(contact) = contact {
                    close(contact).await;
                    info!("the connection to the remote node {node} is closed");
                }
                Outcome::done(code::OK)
            }
            "migrate_to" => {
                let contact = self.contacts().get(node).cloned();
                if let Some(contact) = contact {
                    // If it has just broken, the other node connects all the same.
                    let _ = contact.orders.send(Order::ExpectTakeover).await;
                }
                Outcome::done(code::OK)
            }
            // Only the policy engine uses what can change, which is reconnect_interval.
            "reload" | "reload-agent" => Outcome::done(code::OK),
            _ => Outcome::done(code::UNIMPLEMENTED),
        }
    }

    /// Connects, trying again until just before the operation's time is over, so that the reason can be
    /// told.
    async fn connect(&self, operation: &Operation) -> Outcome {
        let limit = Duration::from_millis(operation.timeout_ms);
        let deadline = Instant::now() + limit - (limit / 10).min(PAUSE);
        let node = &operation.resource;
        let (server, port) = match self.address(operation) {
            Ok(address) => address,
            Err(reason) => return Outcome::broken(Status::Done, code::NOT_CONFIGURED, reason),
        };
        let old = self.contacts().remove(node);
        if let Some(old) = old {
            close(old).await;
        }
        let (mut refusals, mut foreign) = (0, None);
        loop {
            let (stage, progress) = watch::channel("it does not answer");
            let connecting = Link::connect(node, server, port, &self.access, stage);
            let failure = match timeout_at(deadline, connecting).await {
                Ok(Ok(link)) => {
                    // A connection that only moves finds the node at work.
                    let begins = operation.action == "start";
                    if let Some(standby) = link.start_standby.filter(|_| begins) {
                        let state = Input::RemoteStartState { node: node.clone(), standby };
                        self.sender.send(Incoming::Node(state)).await;
                    }
                    self.add(node, link);
                    info!("connected to the remote node {node} at {server}, port {port}");
                    return Outcome::done(code::OK);
                }
                Ok(Err(failure)) => failure,
                // The last attempt may have had too little time to find out the same again.
                Err(_) => match foreign.take() {
                    Some(earlier) => earlier,
                    None => Failure::Other((*progress.borrow()).to_owned()),
                },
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
        let (told, state) = watch::channel(State::Connected);
        self.contacts().insert(node.to_owned(), Contact { orders, state });
        let (sender, desk) = (self.sender.clone(), Arc::clone(&self.desk));
        tasks::spawn(link.serve(received, told, sender, desk));
    }

    /// Asks for a sign of life. A probe only wants to know whether there is a connection.
    async fn check(&self, node: &str, is_probe: bool) -> Outcome {
        let contact = self.contacts().get(node).cloned();
        let Some(mut contact) = contact else { return Outcome::done(code::NOT_RUNNING) };
        let (answer, answered) = oneshot::channel();
        if contact.orders.send(Order::Check(answer)).await.is_ok() && answered.await.is_ok() {
            return Outcome::done(code::OK);
        }
        let state = contact.state.wait_for(|state| *state != State::Connected).await;
        match state.as_deref() {
            Ok(State::Lost(reason)) if !is_probe => {
                let reason = format!("the connection is lost: {reason}");
                Outcome::broken(Status::Done, code::ERROR, reason)
            }
            _ => Outcome::done(code::NOT_RUNNING),
        }
    }

    /// Where the remote node is.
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
            Some(Err(_)) => Err("the parameter port is not the number of a port".to_owned()),
        }
    }

    fn contacts(&self) -> MutexGuard<'_, BTreeMap<String, Contact>> {
        self.contacts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn close(contact: Contact) {
    let (closed, wait) = oneshot::channel();
    let closing = async {
        // Errors mean that it has ended already.
        if contact.orders.send(Order::Close(closed)).await.is_ok() {
            let _ = wait.await;
        }
    };
    // The task goes on, and ends without an answer as well.
    let _ = timeout(CLOSE_TIME, closing).await;
}

#[cfg(test)]
mod tests;
