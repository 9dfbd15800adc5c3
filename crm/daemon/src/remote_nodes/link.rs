//! The task that serves one connection.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use common_text::command;
use crm_executor::{Agent, Operation, Outcome, RunId, Status, Suspect, code};
use crm_node::Input;
use crm_remote::message::{
    Answer, Body, Command, Execution, Finished, Notice, Reply, Request, Resource,
};
use crm_remote::proxied::own;
use crm_remote::{BOOT_MARK, PROTOCOL};
use crm_runner::process::OUTPUT_MAX;
use crm_runner::{Inputs, stderr};
use crm_tls::{Access, Connection, Failure};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};
use tracing::{debug, warn};

use super::proxy::Tools;
use crate::ipc::IpcContext;

/// Maximum size of a message from a remote node.
const MESSAGE_MAX: u32 = 32 << 20;
/// Timeout of a metadata call, which delays the result of the agent's first operation.
const METADATA_TIME: Duration = Duration::from_secs(10);
/// Timeout for flushing the connection on close.
const CLOSE_TIME: Duration = Duration::from_secs(10);
/// Polling interval while the connection is congested.
const CONGESTION_TIME: Duration = Duration::from_millis(20);
/// Maximum number of queued messages from the cluster's services.
const WAITING_MAX: usize = 64;

/// How often the remote node's kernel is asked for a sign of life.
const KEEPALIVE: Duration = Duration::from_secs(1);
/// After this time without one, the node's power state is read.
const SILENT_AFTER: Duration = Duration::from_millis(1500);

/// State of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum State {
    Connected,
    /// The connection broke, for this reason. The local node has been notified.
    Lost(String),
    /// The connection was closed on request.
    Closed,
}

/// A command for the connection task.
pub(super) enum Order {
    /// Call an agent. The `hidden` values are masked in the result.
    Run { run: RunId, operation: Box<Operation>, hidden: Vec<String> },
    /// Reply once the remote node has answered a liveness check. The connection must outlast a silence of `patience`.
    Check { answer: oneshot::Sender<()>, patience: Duration },
    /// Treat the connection as broken, for this reason.
    Abandon(String),
    /// Reply with the answer to a query, if the remote node has one.
    Query { text: String, answer: oneshot::Sender<String> },
    /// Another cluster node is about to take over the connection.
    ExpectTakeover,
    /// Close the connection, then reply.
    Close(oneshot::Sender<()>),
}

/// The request that an outstanding reply belongs to.
enum Awaited {
    Nothing,
    Check(oneshot::Sender<()>),
    Query(oneshot::Sender<String>),
    Run(RunId),
    Metadata(Agent),
}

struct Run {
    agent: Agent,
    hidden: Vec<String>,
    /// The result, while the metadata of its agent is awaited.
    outcome: Option<Outcome>,
}

pub(super) struct Link {
    node: String,
    connection: Connection,
    /// The client token assigned by the remote node.
    token: String,
    /// Whether the remote node requests to start in standby; `None` keeps its previous state.
    pub(super) start_standby: Option<bool>,
    /// See [`BOOT_MARK`].
    pub(super) boot_mark: String,
    /// The messages that have arrived before that mark.
    early: VecDeque<String>,
    patience: Duration,
    is_silent: bool,
    requests: u32,
    awaited: BTreeMap<u32, Awaited>,
    runs: BTreeMap<RunId, Run>,
    /// The agent registered on the remote node for each resource.
    registered: BTreeMap<String, Agent>,
    /// Agents whose metadata was requested, and those whose request is still in flight.
    described: BTreeSet<Agent>,
    describing: BTreeSet<Agent>,
    /// Whether another cluster node may connect, and whether it has.
    takeover: (bool, bool),
    /// Whether another cluster has connected.
    claimed: bool,
}

/// Connects to the first address that answers, from this node's own address.
async fn open(server: &str, port: u16) -> std::io::Result<TcpStream> {
    let mut last = std::io::Error::other(format!("{server} has no address"));
    for address in tokio::net::lookup_host((server, port)).await? {
        let attempt = async {
            let socket =
                if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
            socket.bind(common_net::source_for(address))?;
            socket.connect(address).await
        };
        match attempt.await {
            Ok(stream) => return Ok(stream),
            Err(error) => last = error,
        }
    }
    Err(last)
}

impl Link {
    /// Connects and registers. `stage` records the progress, for the error message on a timeout.
    pub(super) async fn connect(
        node: &str,
        server: &str,
        port: u16,
        access: &Access,
        stage: watch::Sender<&'static str>,
    ) -> Result<Link, Failure> {
        let stream = open(server, port).await;
        let stream = stream.map_err(|error| Failure::Other(error.to_string()))?;
        stage.send_replace(
            "the remote node accepted the connection but did not start a TLS handshake",
        );
        let connection = Connection::connect(stream, access.clone(), MESSAGE_MAX).await?;
        stage.send_replace(
            "the remote node accepted the key but did not respond to the registration",
        );
        let mut link = Link {
            node: node.to_owned(),
            connection,
            token: String::new(),
            start_standby: None,
            boot_mark: String::new(),
            patience: crm_tls::DEFAULT_SILENCE,
            is_silent: false,
            early: VecDeque::new(),
            requests: 0,
            awaited: BTreeMap::new(),
            runs: BTreeMap::new(),
            registered: BTreeMap::new(),
            described: BTreeSet::new(),
            describing: BTreeSet::new(),
            takeover: (false, false),
            claimed: false,
        };
        link.connection.tolerate_silence(link.patience, KEEPALIVE)?;
        link.register().await?;
        link.read_boot_mark().await?;
        Ok(link)
    }

    async fn read_boot_mark(&mut self) -> Result<(), Failure> {
        self.request(Command::ResourceInfo { resource: BOOT_MARK.to_owned() }, Awaited::Nothing)?;
        let body = loop {
            let message = self.connection.next().await?;
            match Answer::parse(&message) {
                Ok(Answer::Reply(reply)) if reply.to == self.requests => break reply.body,
                _ if self.early.len() < WAITING_MAX => self.early.push_back(message),
                _ => {
                    return Err(Failure::Other(
                        "the remote node sends too many messages".to_owned(),
                    ));
                }
            }
        };
        if let Body::Resource(resource) = body {
            self.boot_mark = resource.agent;
            return Ok(());
        }

        self.boot_mark = crate::clock::wall().as_nanos().to_string();
        let mark = Resource {
            id: BOOT_MARK.to_owned(),
            class: "lsb".to_owned(),
            provider: None,
            agent: self.boot_mark.clone(),
        };
        self.request(Command::RegisterResource(mark), Awaited::Nothing)
    }

    async fn report_silence(&mut self, inputs: &Inputs) {
        let is_silent = self.connection.silence() > SILENT_AFTER;
        if std::mem::replace(&mut self.is_silent, is_silent) != is_silent {
            inputs.send(Input::RemoteSilence { node: self.node.clone(), is_silent }).await;
        }
    }

    async fn register(&mut self) -> Result<(), Failure> {
        let command = Command::Register {
            client: own::CLIENT.to_owned(),
            protocol: PROTOCOL.to_owned(),
            serves_tools: true,
        };
        self.request(command, Awaited::Nothing)?;
        loop {
            let answer = Answer::parse(&self.connection.next().await?);
            let answer = answer.map_err(|error| Failure::Foreign(error.to_string()))?;
            let Answer::Reply(Reply { result, body, .. }) = answer else { continue };
            let Body::Registered { token, protocol, start_state, .. } = body else {
                return Err(Failure::Foreign(
                    "the remote node did not respond to the registration".to_owned(),
                ));
            };
            let major = |version: &str| version.split('.').next().map(str::to_owned);
            if result < 0 || major(&protocol) != major(PROTOCOL) {
                return Err(Failure::Foreign(format!(
                    "the remote node's protocol version {protocol} is incompatible with this node's \
                     version {PROTOCOL}: upgrade the older one"
                )));
            }
            self.token = token;
            self.start_standby = match &*start_state.unwrap_or_default().to_ascii_lowercase() {
                "standby" => Some(true),
                "online" => Some(false),
                _ => None,
            };
            return Ok(());
        }
    }

    /// Serves the connection until it ends.
    pub(super) async fn serve(
        mut self,
        mut orders: mpsc::Receiver<Order>,
        state: watch::Sender<State>,
        inputs: Inputs,
        ipc_context: Arc<IpcContext>,
    ) {
        let (outbound, mut messages) = mpsc::channel(WAITING_MAX);
        let mut tools = Tools::new(&self.node, ipc_context, outbound);
        let mut beat = tokio::time::interval(KEEPALIVE);
        beat.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let failure = loop {
            if let Some(message) = self.early.pop_front() {
                match self.receive(&message, &mut tools, &inputs).await {
                    Ok(()) => continue,
                    Err(failure) => break failure,
                }
            }

            // Backpressure: hold back responses to tools, so that liveness checks still get through.
            let is_congested = self.connection.is_congested();
            let done = tokio::select! {
                () = sleep(CONGESTION_TIME), if is_congested => Ok(()),
                _ = beat.tick() => {
                    self.report_silence(&inputs).await;
                    Ok(())
                }
                message = self.connection.next() => match message {
                    Ok(message) => self.receive(&message, &mut tools, &inputs).await,
                    Err(failure) => Err(failure),
                },
                order = orders.recv() => match order {
                    Some(Order::Close(closed)) => {
                        let _ = timeout(CLOSE_TIME, self.connection.close()).await;
                        state.send_replace(State::Closed);
                        // The receiver may be gone.
                        let _ = closed.send(());
                        return;
                    }
                    Some(order) => self.execute_order(order),
                    // A newer connection has replaced this one.
                    None => return,
                },
                Some(message) = messages.recv(), if !is_congested => {
                    self.request(Command::Proxied(message), Awaited::Nothing)
                }
            };
            if let Err(failure) = done {
                break failure;
            }
        };
        if self.takeover.1 {
            state.send_replace(State::Closed);
            return;
        }
        // Any commands still queued were issued before the node learned of the disconnect.
        orders.close();
        let (node, reason) = (self.node.clone(), failure.to_string());
        warn!("lost the connection to the remote node {node}: {reason}");
        let claimed = self.claimed;
        let lost = Input::RemoteLost { node: node.clone(), reason: reason.clone(), claimed };
        inputs.send(lost).await;
        state.send_replace(State::Lost(reason));
        inputs.send(Input::CheckNow(Suspect::Resource(node))).await;
    }

    fn request(&mut self, command: Command, awaited: Awaited) -> Result<(), Failure> {
        // Ids only need to be unique among in-flight requests.
        self.requests = self.requests % (i32::MAX as u32) + 1;
        let request = Request { id: self.requests, token: self.token.clone(), command };
        self.connection.send(&request.to_xml())?;
        if !matches!(awaited, Awaited::Nothing) {
            self.awaited.insert(request.id, awaited);
        }
        Ok(())
    }

    fn is_systole(&self) -> bool {
        self.token.starts_with(own::TOKEN_PREFIX)
    }

    fn execute_order(&mut self, order: Order) -> Result<(), Failure> {
        match order {
            Order::Run { run, operation, hidden } => self.run(run, *operation, hidden),
            Order::Check { answer, patience } => {
                if patience > self.patience {
                    self.patience = patience;
                    self.connection.tolerate_silence(patience, KEEPALIVE)?;
                }
                self.request(Command::Poke, Awaited::Check(answer))
            }
            Order::Abandon(reason) => Err(Failure::Other(reason)),
            // Pacemaker's remote daemon would log an error.
            Order::Query { .. } if !self.is_systole() => Ok(()),
            Order::Query { text, answer } => {
                self.awaited
                    .retain(|_, old| !matches!(old, Awaited::Query(answer) if answer.is_closed()));
                self.request(Command::Query { text }, Awaited::Query(answer))
            }
            Order::ExpectTakeover => {
                self.takeover.0 = true;
                Ok(())
            }
            Order::Close(_) => Ok(()),
        }
    }

    fn run(
        &mut self,
        run: RunId,
        mut operation: Operation,
        hidden: Vec<String>,
    ) -> Result<(), Failure> {
        if self.is_systole() {
            stderr::name_secrets(&mut operation.params, &hidden);
        }

        let agent = operation.agent.clone();
        let needs_metadata = match agent.class.as_str() {
            "ocf" => self.described.insert(agent.clone()),
            // Pacemaker's daemon would pass the request on to an init script.
            "systemd" => operation.precedes_use_of_unit(),
            _ => operation.precedes_use_of_unit() && self.is_systole(),
        };
        if needs_metadata && self.describing.insert(agent.clone()) {
            // Use a separate resource, so that the operation is not queued behind this call.
            let execution = Execution {
                resource: format!("meta-data.{agent}"),
                action: "meta-data".to_owned(),
                timeout_ms: u64::try_from(METADATA_TIME.as_millis()).unwrap_or(u64::MAX),
                ..Execution::default()
            };
            self.execute(execution, &agent, Awaited::Metadata(agent.clone()))?;
        }
        let execution = Execution {
            resource: operation.resource,
            action: operation.action,
            tag: run.0.to_string(),
            timeout_ms: operation.timeout_ms,
            params: operation.params,
            ..Execution::default()
        };
        self.execute(execution, &agent, Awaited::Run(run))?;
        self.runs.insert(run, Run { agent, hidden, outcome: None });
        Ok(())
    }

    fn execute(
        &mut self,
        execution: Execution,
        agent: &Agent,
        awaited: Awaited,
    ) -> Result<(), Failure> {
        let id = execution.resource.clone();
        if self.registered.get(&id) != Some(agent) {
            let (class, provider) = (agent.class.clone(), agent.provider.clone());
            let resource = Resource { id: id.clone(), class, provider, agent: agent.name.clone() };
            self.request(Command::RegisterResource(resource), Awaited::Nothing)?;
            self.registered.insert(id, agent.clone());
        }
        let execution = Execution { notify_origin_only: true, ..execution };
        self.request(Command::Execute(execution), awaited)
    }

    async fn receive(
        &mut self,
        message: &str,
        tools: &mut Tools,
        inputs: &Inputs,
    ) -> Result<(), Failure> {
        let answer = match Answer::parse(message) {
            Ok(answer) => answer,
            // The message may come from a tool, and must not get the node fenced.
            Err(error) => {
                warn!("ignoring a message from the remote node {}: {error}", self.node);
                return Ok(());
            }
        };
        match answer {
            Answer::Reply(reply) => self.replied(&reply, inputs).await,
            // After a takeover, results go to the other node.
            Answer::Notice(Notice::Finished(_)) if self.takeover.1 => {}
            Answer::Notice(Notice::Finished(finished)) => self.finished(*finished, inputs).await,
            Answer::Notice(Notice::NewClient) if self.takeover.0 => self.takeover.1 = true,
            Answer::Notice(Notice::NewClient) => {
                self.claimed = true;
                return Err(Failure::Other(format!(
                    "another cluster has connected to the remote node: delete the resource {} in one of \
                     the two clusters, then run {} in the other",
                    self.node,
                    command!("systole resource cleanup {}", self.node)
                )));
            }
            Answer::Notice(Notice::Proxied(message)) => tools.receive(*message),
            Answer::Notice(Notice::Unknown { operation }) => {
                debug!("{} sent an unknown message: {operation}", self.node);
            }
            Answer::Notice(Notice::Poked | Notice::Resource { .. }) => {}
        }
        Ok(())
    }

    async fn replied(&mut self, reply: &Reply, inputs: &Inputs) {
        let refused = reply.result < 0;
        match self.awaited.remove(&reply.to) {
            Some(Awaited::Check(answer)) => {
                // The receiver may be gone.
                let _ = answer.send(());
            }
            Some(Awaited::Query(answer)) => {
                if let Body::Text(text) = &reply.body {
                    let _ = answer.send(text.clone());
                }
            }
            Some(Awaited::Run(run)) if refused => {
                let error = io::Error::from_raw_os_error(reply.result.saturating_neg());
                let reason = format!("{} refused to run the agent: {error}", self.node);
                self.ended(run, Outcome::broken(Status::Error, code::ERROR, reason), inputs).await;
            }
            Some(Awaited::Metadata(agent)) if refused => self.is_described(&agent, inputs).await,
            _ => {}
        }
    }

    async fn finished(&mut self, finished: Finished, inputs: &Inputs) {
        if finished.operation.action == "meta-data" {
            let agent = self.registered.get(&finished.operation.resource);
            let agent = agent.filter(|agent| self.describing.contains(*agent)).cloned();
            let Some(agent) = agent else { return };
            if finished.code == code::OK && finished.output.contains("<resource-agent") {
                let (node, text) = (self.node.clone(), kept(finished.output));
                let agent = agent.clone();
                inputs.send(Input::RemoteMetadata { node, agent, text }).await;
            } else {
                // The agent may be installed or fixed later.
                self.described.remove(&agent);
            }
            self.is_described(&agent, inputs).await;
            return;
        }
        let Some(run) = finished.operation.tag.parse().ok().map(RunId) else { return };
        self.ended(run, outcome(finished), inputs).await;
    }

    /// Sends the result, unless it must wait for the agent's metadata.
    async fn ended(&mut self, id: RunId, outcome: Outcome, inputs: &Inputs) {
        let Some(run) = self.runs.get_mut(&id) else { return };
        run.outcome = Some(outcome);
        if !self.describing.contains(&run.agent) {
            self.report(id, inputs).await;
        }
    }

    async fn is_described(&mut self, agent: &Agent, inputs: &Inputs) {
        self.describing.remove(agent);
        let waiting = self.runs.iter().filter(|(_, run)| run.agent == *agent);
        let waiting = waiting.filter(|(_, run)| run.outcome.is_some()).map(|(id, _)| *id);
        for id in waiting.collect::<Vec<RunId>>() {
            self.report(id, inputs).await;
        }
    }

    async fn report(&mut self, run: RunId, inputs: &Inputs) {
        let Some(Run { hidden, outcome: Some(outcome), .. }) = self.runs.remove(&run) else {
            return;
        };
        let reason = kept(stderr::masked(&hidden, &outcome.reason));
        // The output may be metadata, whose examples of passwords are not secret.
        let output = kept(cib_model::redaction::without_values(&hidden, &outcome.output));
        let reason = common_text::shortened(&reason, cib_model::EXIT_REASON_MAX).into_owned();
        let (node, outcome) = (self.node.clone(), Outcome { reason, output, ..outcome });
        inputs.send(Input::RemoteFinished { node, run, outcome }).await;
    }
}

/// Truncates output to the same limit as for local agents.
fn kept(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(OUTPUT_MAX));
    text
}

fn outcome(finished: Finished) -> Outcome {
    // These are `op-status` values. 3 means an unsupported action, which the exit code also indicates.
    let status = match finished.status {
        0 | 3 => Status::Done,
        1 => Status::Cancelled,
        2 => Status::TimedOut,
        7 => Status::NotInstalled,
        _ => Status::Error,
    };
    let Finished { code, reason, output, .. } = finished;
    Outcome { status, code, reason, output }
}
