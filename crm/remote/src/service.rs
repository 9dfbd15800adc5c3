//! The remote node's side: executes the cluster's requests with the same executor that cluster nodes use.
//!
//! A remote node is served by one cluster node at a time: the last one to register. The others are notified
//! so that they disconnect. While no cluster is connected, resources keep running unmonitored and agent
//! results are lost, so the cluster must probe again.
//!
//! Pure: drain [`Service::poll_effect`] after each input.

mod calls;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crm_executor::{Agent, Executor, Operation, Outcome, RunId, StartedWith, Suspect};
use membership_base::Instant;

use crate::message::{Answer, Body, Command, Notice, Proxied, Reply, Request, Resource};
use crate::{PROTOCOL, proxied};
use calls::Call;

/// Maximum number of resources and calls.
const KNOWN_MAX: usize = 20_000;
/// Timeout for the cluster's reply to a shutdown request; the same as in Pacemaker's remote daemon.
const CONSENT_TIME: Duration = Duration::from_secs(20);
/// Timeout for the cluster to stop the resources.
const LEAVE_TIME: Duration = Duration::from_secs(30 * 60);
/// Grace period before a replaced cluster node is disconnected.
const REPLACED_TIME: Duration = Duration::from_secs(60);

/// The errno values used in the protocol.
mod errno {
    pub(super) const AGAIN: i32 = 11;
    pub(super) const ACCES: i32 = 13;
    pub(super) const BUSY: i32 = 16;
    pub(super) const NODEV: i32 = 19;
    pub(super) const PROTO: i32 = 71;
    pub(super) const OPNOTSUPP: i32 = 95;
    pub(super) const INPROGRESS: i32 = 115;
}

/// Connection id; increases with each connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Connection(pub u64);

/// Inputs of the service.
#[derive(Clone, Debug)]
pub enum Input {
    /// Wall-clock time at the origin of the machine's clock, in milliseconds since the epoch.
    WallClock(u64),
    /// An authenticated client has connected.
    Connected(Connection),
    /// A message has arrived.
    Received(Connection, Box<Request>),
    /// A connection has ended.
    Disconnected(Connection),
    /// An agent has ended.
    Finished { run: RunId, outcome: Outcome },
    /// An event on this host suggests that something has failed.
    CheckNow(Suspect),
    /// Shut down the daemon.
    End,
}

/// Effects for the driver to execute.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Send a message.
    Send(Connection, Answer),
    /// Close a connection.
    Close(Connection),
    /// A message from the cluster for a local tool.
    Proxied(Proxied),
    /// Answer a [`Command::Query`], in a reply to this request.
    Query { connection: Connection, request: u32, text: String },
    /// Call an agent, as [`crm_executor::Effect::Run`].
    Run {
        run: RunId,
        operation: Operation,
        /// To be stored before the agent is called.
        keep: Option<StartedWith>,
    },
    /// As [`crm_executor::Effect::Keep`].
    Keep {
        resource: String,
        /// The start parameters; `None` once the resource has stopped.
        with: Option<StartedWith>,
    },
    /// Kill the run's agent.
    Kill { run: RunId },
    /// Log a change that is relevant to the operator.
    Log(String),
    /// Log an error.
    Error(String),
    /// Exit the daemon.
    Exit {
        /// Whether systemd may start it again.
        may_restart: bool,
    },
}

/// The cluster node that serves the tools of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Server {
    pub connection: Connection,
    /// Whether the cluster runs Systole and provides the service for its tools.
    pub is_systole: bool,
}

#[derive(Clone, Debug, Default)]
struct Client {
    /// Empty until the client registers.
    name: String,
    serves_tools: bool,
    /// Disconnect deadline, set once another client has replaced this one.
    until: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
enum Ending {
    /// Shutdown has been requested from the cluster.
    Asked { until: Instant },
    /// The cluster stops the resources, and then disconnects.
    Allowed { until: Instant },
    /// The daemon stops what the cluster has left running.
    Stopping,
}

/// See the module's documentation.
#[derive(Debug)]
pub struct Service {
    executor: Executor,
    wall_ms: u64,
    start_state: Option<String>,
    clients: BTreeMap<Connection, Client>,
    resources: BTreeMap<String, Agent>,
    calls: BTreeMap<u32, Call>,
    last_call: u32,
    /// Node parameters that the cluster passes with each call, such as the node name.
    about_node: Vec<(String, String)>,
    ending: Option<Ending>,
    /// The cluster relies on a watchdog on this node, so the daemon must leave no resource behind.
    lacks_watchdog: bool,
    effects: VecDeque<Effect>,
}

impl Service {
    /// `started` holds the resources that a previous daemon on this host left running. `start_state`
    /// (`standby`) is sent to connecting clusters until the first agent call.
    pub fn new(started: BTreeMap<String, StartedWith>, start_state: Option<String>) -> Service {
        Service {
            executor: Executor::new(started),
            wall_ms: 0,
            start_state,
            clients: BTreeMap::new(),
            resources: BTreeMap::new(),
            calls: BTreeMap::new(),
            last_call: 0,
            about_node: Vec::new(),
            ending: None,
            lacks_watchdog: false,
            effects: VecDeque::new(),
        }
    }

    /// The cluster node that serves the tools, if one is connected.
    pub fn server(&self) -> Option<Server> {
        let (connection, client) = self.clients.iter().rfind(|(_, client)| client.serves_tools)?;
        let is_systole = client.name == proxied::own::CLIENT;
        Some(Server { connection: *connection, is_systole })
    }

    /// The cluster's name for this node; known after the first agent call.
    pub fn node(&self) -> Option<&str> {
        let name = self.about_node.iter().find(|(name, _)| name == "CRM_meta_on_node");
        name.map(|(_, value)| value.as_str())
    }

    /// Whether the daemon is shutting down and accepts no further connections.
    pub fn is_ending(&self) -> bool {
        self.ending.is_some()
    }

    /// Takes one input.
    pub fn handle(&mut self, now: Instant, input: Input) {
        match input {
            Input::WallClock(wall_ms) => self.wall_ms = wall_ms,
            Input::Connected(connection) => {
                self.clients.insert(connection, Client::default());
            }
            Input::Received(connection, request) => self.received(now, connection, *request),
            Input::Disconnected(connection) => self.disconnected(now, connection),
            Input::Finished { run, outcome } => {
                self.execute(now, crm_executor::Input::Finished { run, outcome });
            }
            Input::CheckNow(suspect) => {
                self.execute(now, crm_executor::Input::CheckNow(suspect));
            }
            Input::End => self.end(now),
        }
    }

    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// When [`Service::handle_timeout`] should be called.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let ending = match self.ending {
            Some(Ending::Asked { until } | Ending::Allowed { until }) => Some(until),
            Some(Ending::Stopping) | None => None,
        };
        let clients = self.clients.values().filter_map(|client| client.until);
        clients.chain(ending).chain(self.executor.poll_timeout()).min()
    }

    /// Call when the deadline from [`Service::poll_timeout`] expires.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.executor.handle_timeout(now);
        self.execute_effects();
        for (connection, client) in &mut self.clients {
            if client.until.is_some_and(|until| until <= now) {
                client.until = None;
                self.effects.push_back(Effect::Close(*connection));
            }
        }
        match self.ending {
            Some(Ending::Asked { until }) if until <= now => {
                self.give_up_leaving(
                    now,
                    "the cluster did not respond to the request to stop this node's resources",
                );
            }
            Some(Ending::Allowed { until }) if until <= now => {
                self.give_up_leaving(now, "the cluster did not stop this node's resources in time");
            }
            _ => {}
        }
    }

    fn received(&mut self, now: Instant, connection: Connection, request: Request) {
        let Some(client) = self.clients.get(&connection) else { return };
        let is_known = !client.name.is_empty();
        let is_replaced = client.serves_tools
            && self.server().is_some_and(|server| server.connection != connection);
        let to = request.id;
        let reply = |result, body| Answer::Reply(Reply { to, call: 0, result, body });
        let mut notice = None;
        let (result, body) = match request.command {
            Command::Register { client, protocol, serves_tools } => {
                self.register(now, connection, client, &protocol, serves_tools)
            }
            _ if !is_known => (-errno::ACCES, Body::Empty),
            Command::RegisterResource(resource) => {
                let id = resource.id.clone();
                let result = self.register_resource(resource);
                notice = Some(Notice::Resource { id, is_registered: true, result });
                (result, Body::Empty)
            }
            Command::ResourceInfo { resource } => match self.resources.get(&resource) {
                Some(agent) => (0, Body::Resource(resource_of(resource, agent))),
                None => (-errno::NODEV, Body::Empty),
            },
            Command::UnregisterResource { resource } => {
                let result = self.unregister(now, &resource);
                notice = Some(Notice::Resource { id: resource, is_registered: false, result });
                (result, Body::Empty)
            }
            // Reject stale requests from a cluster node that has been replaced.
            Command::Execute(_) | Command::Query { .. } if is_replaced => {
                (-errno::BUSY, Body::Empty)
            }
            Command::Query { text } => {
                return self.effects.push_back(Effect::Query { connection, request: to, text });
            }
            Command::Execute(execution) => {
                // The reply must precede the result, which may be available immediately.
                let (result, operation) = self.call(connection, execution);
                self.send(connection, reply(result, Body::Empty));
                operation.into_iter().for_each(|operation| self.run(now, operation));
                return;
            }
            Command::Cancel { resource, action, interval_ms } => {
                (self.cancel(now, resource, action, interval_ms), Body::Empty)
            }
            Command::Poke => {
                notice = Some(Notice::Poked);
                (0, Body::Empty)
            }
            Command::CheckWatchdog { timeout } => {
                return self.check_watchdog(now, timeout.as_deref());
            }
            Command::Proxied(proxied) => {
                self.proxied(now, proxied);
                (0, Body::Empty)
            }
            Command::Alert(_) | Command::Unknown { .. } => (-errno::OPNOTSUPP, Body::Empty),
        };
        self.send(connection, reply(result, body));
        notice.iter().for_each(|notice| self.notify_all(notice));
    }

    fn register(
        &mut self,
        now: Instant,
        connection: Connection,
        name: String,
        protocol: &str,
        serves_tools: bool,
    ) -> (i32, Body) {
        let token = format!("{}{}", proxied::own::TOKEN_PREFIX, connection.0);
        let body = Body::Registered {
            token,
            protocol: PROTOCOL.to_owned(),
            uptime_s: Some(now.as_millis() / 1000),
            // Otherwise a connection failover would put an active node into standby.
            start_state: self.start_state.clone().filter(|_| self.last_call == 0),
        };
        let major = |version: &str| version.split('.').next().map(str::to_owned);
        if major(protocol) != major(PROTOCOL) {
            let text = format!(
                "refused a cluster with protocol version {protocol}: this node uses {PROTOCOL}"
            );
            self.effects.push_back(Effect::Error(text));
            return (-errno::PROTO, body);
        }
        if serves_tools {
            let until = Some(now + REPLACED_TIME);
            let others = self.clients.values_mut().filter(|client| client.serves_tools);
            others.for_each(|client| client.until = client.until.or(until));
            self.about_node.clear();
            self.effects.push_back(Effect::Log(format!("a cluster connected ({name})")));
            self.notify_all(&Notice::NewClient);
        }
        let name = if name.is_empty() { "unnamed".to_owned() } else { name };
        self.clients.insert(connection, Client { name, serves_tools, until: None });
        (0, body)
    }

    fn disconnected(&mut self, now: Instant, connection: Connection) {
        let Some(client) = self.clients.remove(&connection) else { return };
        if client.serves_tools {
            let text = format!("a cluster disconnected ({})", client.name);
            self.effects.push_back(Effect::Log(text));
        }
        if self.clients.values().all(|client| client.name.is_empty()) {
            // A cluster that connects later knows nothing of these monitors.
            self.end_all_recurring(now);
        }
        let waits = matches!(self.ending, Some(Ending::Asked { .. } | Ending::Allowed { .. }));
        if waits && self.server().is_none() {
            self.exit(now);
        }
    }

    fn proxied(&mut self, now: Instant, proxied: Proxied) {
        match (proxied, self.ending) {
            (Proxied::ShutdownAck, Some(Ending::Asked { .. })) => {
                self.ending = Some(Ending::Allowed { until: now + LEAVE_TIME });
                let text = "the cluster is stopping this node's resources".to_owned();
                self.effects.push_back(Effect::Log(text));
            }
            (Proxied::ShutdownNack, Some(Ending::Asked { .. })) => {
                self.give_up_leaving(now, "the cluster is not currently managing this node");
            }
            (Proxied::ShutdownAck | Proxied::ShutdownNack, _) => {}
            (proxied, _) => self.effects.push_back(Effect::Proxied(proxied)),
        }
    }

    /// See [`crate::BOOT_MARK`].
    pub fn set_boot_mark(&mut self, mark: String) {
        let agent = Agent { class: "lsb".to_owned(), provider: None, name: mark };
        self.resources.insert(crate::BOOT_MARK.to_owned(), agent);
    }

    /// Asks the connected cluster, if any, to stop this node's resources.
    fn end(&mut self, now: Instant) {
        if self.ending.is_some() {
            return;
        }
        let Some(server) = self.server() else {
            return self.exit(now);
        };
        self.ending = Some(Ending::Asked { until: now + CONSENT_TIME });
        let request = Notice::Proxied(Box::new(Proxied::ShutdownRequest));
        self.send(server.connection, Answer::Notice(request));
    }

    /// Exits although the cluster has not stopped the resources.
    fn give_up_leaving(&mut self, now: Instant, why: &str) {
        let consequence = if self.lacks_watchdog {
            "stopping the resources without the cluster"
        } else {
            "exiting and leaving resources running"
        };
        self.effects.push_back(Effect::Error(format!("{why}: {consequence}")));
        self.exit(now);
    }

    fn exit(&mut self, now: Instant) {
        if !self.lacks_watchdog {
            return self.effects.push_back(Effect::Exit { may_restart: true });
        }

        // The daemon exits when the executor reports the end of these stops.
        self.ending = Some(Ending::Stopping);
        let added = self.about_node.clone();
        self.execute(now, crm_executor::Input::StopAll { added });
    }

    /// A cluster that relies on a watchdog would presume this node dead after the timeout, and start its
    /// resources elsewhere. So the node leaves as in a shutdown: only the cluster knows the order and the
    /// timeouts of the stops, and it has no reason to fence the node while they succeed.
    fn check_watchdog(&mut self, now: Instant, timeout: Option<&str>) {
        let is_relied_on = timeout.and_then(cib_model::parse_ms).is_some_and(|ms| ms != 0);
        if !is_relied_on || self.lacks_watchdog {
            return;
        }

        self.lacks_watchdog = true;
        let text = "the cluster sets stonith-watchdog-timeout, but this node has no watchdog: stopping its \
            resources and exiting. Remove that option, or give this node a fence device and leave it out of the \
            pcmk_host_list of a fence_watchdog device with the id 'watchdog'";
        self.effects.push_back(Effect::Error(text.to_owned()));
        self.end(now);
    }

    fn send(&mut self, connection: Connection, answer: Answer) {
        self.effects.push_back(Effect::Send(connection, answer));
    }

    /// Notifies all registered clients.
    fn notify_all(&mut self, notice: &Notice) {
        for (connection, client) in &self.clients {
            if !client.name.is_empty() {
                let answer = Answer::Notice(notice.clone());
                self.effects.push_back(Effect::Send(*connection, answer));
            }
        }
    }
}

fn resource_of(id: String, agent: &Agent) -> Resource {
    let Agent { class, provider, name } = agent.clone();
    Resource { id, class, provider, agent: name }
}

#[cfg(test)]
mod tests;
