//! The daemon of a remote node (`systole remote`, `pacemaker-remoted`): runs agents for a cluster that this
//! host is not a member of.
//!
//! [`crm_remote::service`] makes the decisions; agents run as on cluster nodes. Tools use the same socket
//! path as for the cluster daemon, and their requests are proxied over the connection.

mod init;
mod listener;
mod proxy;
mod queries;
mod vip_watcher;

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use crm_executor::{Operation, RunId, StartedWith};
use crm_logging::{Log, panics};
use crm_remote::message::{self, Notice, Proxied};
use crm_remote::service::{Connection, Effect, Input, Service};
use crm_runner::fs::{read_record, replace_json};
use crm_runner::procfs::boot_id;
use crm_runner::{Agents, Inputs, KillHandles, StartParams, orphans, tasks};
use crm_tls::Access;
use membership_conf::Logging;
use sd_notify::NotifyState;
use tokio::sync::mpsc;
use tracing::{error, info, warn};

use crate::clock::Clock;
use crate::expiries::RemoteCertificates;
use crate::ipc::{self, ClientRequest};
use crate::runtime::{self, Signalled, Signals};
use crate::storage::lock;
use crate::{Options, addresses, environment, heartbeat};
use listener::{Acceptor, FromCluster, Outbox};
use proxy::Tools;

pub use init::fork_if_init;

/// The longest sleep of the main loop, which also checks whether the wall clock was set.
const SLEEP_MAX: Duration = Duration::from_secs(10);
/// Timeout for flushing connections on exit.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The exit status after which systemd does not start the daemon again.
const EXIT_NO_RESTART: i32 = 100;

/// Runs the daemon of a remote node until shutdown, and returns the process exit status. `port` overrides
/// `PCMK_remote_port`.
///
/// # Errors
/// If it cannot start, for instance because this host is a cluster node.
pub fn run_remote(options: &Options, port: Option<u16>, log: &Log) -> anyhow::Result<i32> {
    panics::abort_unless_contained(log.clone());
    log.keep_recent();
    runtime::protect_memory();
    // Agents run as separate processes, so one thread is enough, and a host may run many such daemons.
    runtime::block_on(tokio::runtime::Builder::new_current_thread(), async |signals| {
        Daemon::start(options, port, log).await?.serve(signals).await
    })
}

struct Daemon {
    service: Service,
    /// The sessions of local tools, whose requests are proxied to the connection host.
    tools: Tools,
    queries: queries::Queries,
    agents: Agents,
    /// The stored start parameters of the running resources.
    started: StartParams,
    kills: KillHandles<RunId>,
    clock: Clock,
    requests: ipc::Requests,
    socket: PathBuf,
    /// Whether the watcher of virtual IP addresses has been started.
    watches_links: bool,
    certificates: RemoteCertificates,
    /// The listener; `None` during shutdown.
    acceptor: Option<Acceptor>,
    from_clusters: mpsc::Receiver<FromCluster>,
    /// The send queue of each connection. Dropping it closes the connection.
    outboxes: BTreeMap<Connection, Outbox>,
    /// The channel through which agents report their results.
    inputs: Inputs,
    receiver: mpsc::Receiver<crm_node::Input>,
    /// The exit status, once the daemon has decided to exit.
    exit: Option<i32>,
    log: Log,
    /// While it is held, no other daemon can start here.
    _lock: File,
}

impl Daemon {
    async fn start(options: &Options, port: Option<u16>, log: &Log) -> anyhow::Result<Daemon> {
        let lock = lock::take_run_dir(&options.run_dir)?;

        let environment = environment::read()?;
        log.configure(&Logging::default(), &environment);
        for text in environment.without_effect() {
            warn!("{text}");
        }
        for name in ["PCMK_node_action_limit", "PCMK_fail_fast"] {
            if environment.get(name).is_some() {
                warn!("{name} has no effect on a remote node");
            }
        }

        // Take over from the previous daemon of this boot.
        orphans::take_over(&options.run_dir)?;
        let directory = options.run_dir.join("started");
        let (started, left_running) = StartParams::open(directory.clone(), None)
            .with_context(|| format!("cannot use the directory {}", directory.display()))?;
        if !left_running.is_empty() {
            let names: Vec<&str> = left_running.keys().map(String::as_str).collect();
            info!("resources left running by a previous daemon: {}", names.join(", "));
        }

        let start_state = environment::start_standby(&environment)
            .map(|standby| if standby { "standby" } else { "online" }.to_owned());
        let (inputs, receiver) = crm_runner::input_channel();

        // Listen for the cluster, and for local tools.
        let (clusters, from_clusters) = mpsc::channel(listener::WAITING_MAX);
        let address = environment.get("PCMK_remote_address");
        let port = port.unwrap_or_else(|| environment::remote_port(&environment));
        let acceptor = Acceptor::open(address, port, Access::new(&environment), clusters).await?;
        let socket = options.run_dir.join("systole.sock");
        let (requests, _) = ipc::listen(&socket, environment::PAM_SERVICE)?;

        let agents = Agents::new(inputs.clone(), &options.state_dir, log.clone());
        let mut agents = agents.context("cannot start the file reader thread")?;
        agents.secrets.remember_in(&options.run_dir);

        let clock = Clock::start();
        let mut service = Service::new(left_running, start_state);
        service.set_boot_mark(boot_mark(&options.run_dir)?);
        service.handle(clock.now(), Input::WallClock(clock.wall_ms()));

        info!("waiting for a cluster to connect to port {port}");
        heartbeat::notify_manager(NotifyState::Ready);
        Ok(Daemon {
            service,
            tools: Tools::new(&random_uuid()?),
            queries: queries::Queries::new(&agents, log),
            agents,
            started,
            kills: KillHandles::default(),
            clock,
            requests,
            socket,
            watches_links: false,
            certificates: RemoteCertificates::new(&environment),
            acceptor: Some(acceptor),
            from_clusters,
            outboxes: BTreeMap::new(),
            inputs,
            receiver,
            exit: None,
            log: log.clone(),
            _lock: lock,
        })
    }

    async fn serve(mut self, mut signals: Signals) -> anyhow::Result<i32> {
        loop {
            if self.clock.wall_moved() {
                self.input(Input::WallClock(self.clock.wall_ms()));
            }

            let now = self.clock.now();
            if self.service.poll_timeout().is_some_and(|at| at <= now) {
                self.service.handle_timeout(now);
                self.execute_effects();
            }
            let messages = self.tools.expire(now);
            self.forward_to_cluster(messages);

            if let Some(status) = self.exit {
                info!("the daemon is shutting down");
                // Dropping an outbox closes its connection.
                self.outboxes.clear();
                let _ = tokio::time::timeout(CLOSE_TIMEOUT, self.all_closed()).await;
                return Ok(status);
            }

            let due =
                self.service.poll_timeout().into_iter().chain(self.tools.poll_timeout()).min();
            let wait = due.map_or(SLEEP_MAX, |at| at.since(now).min(SLEEP_MAX));
            tokio::select! {
                signalled = signals.next() => match signalled {
                    Signalled::Shutdown => self.shut_down(),
                    Signalled::Verbose(on) => self.log.set_verbose(on),
                },
                Some(event) = self.from_clusters.recv() => self.handle_cluster_event(event),
                Some(input) = self.receiver.recv() => self.handle_agent_event(input),
                Some(asked) = self.requests.next() => self.handle_tool_request(asked),
                () = tokio::time::sleep(wait) => {}
            }
        }
    }

    async fn all_closed(&mut self) {
        // Each connection and the listener hold a sender, so the channel closes once all have ended.
        self.acceptor = None;
        while self.from_clusters.recv().await.is_some() {}
    }

    /// Begins a graceful shutdown.
    fn shut_down(&mut self) {
        self.close_port();
        self.input(Input::End);
    }

    /// Keeps the cluster from connecting again during the shutdown.
    fn close_port(&mut self) {
        if self.acceptor.take().is_some() {
            heartbeat::notify_manager(NotifyState::Stopping);
        }
    }

    /// Passes an input to the service, and executes its effects.
    fn input(&mut self, input: Input) {
        let previous_server = self.service.server();
        self.service.handle(self.clock.now(), input);

        if self.service.server() != previous_server {
            self.tools.server_changed();
        }
        if self.service.is_ending() {
            self.close_port();
        }
        self.execute_effects();
    }

    fn handle_cluster_event(&mut self, event: FromCluster) {
        match event {
            FromCluster::Connected(connection, outbox) => {
                self.outboxes.insert(connection, outbox);
                self.input(Input::Connected(connection));
            }
            FromCluster::Received(connection, request) => {
                self.input(Input::Received(connection, request));
            }
            FromCluster::Ended(connection) => {
                self.outboxes.remove(&connection);
                self.input(Input::Disconnected(connection));
            }
        }
    }

    fn handle_agent_event(&mut self, input: crm_node::Input) {
        match input {
            crm_node::Input::AgentFinished { run, outcome } => {
                self.input(Input::Finished { run, outcome })
            }
            crm_node::Input::CheckNow(suspect) => self.input(Input::CheckNow(suspect)),
            _ => {}
        }
    }

    /// Shuts down at a trusted user's request, and passes all other requests to the proxy.
    fn handle_tool_request(&mut self, asked: ClientRequest) {
        if matches!(asked.request, crm_api::Request::Shutdown) && ipc::is_trusted(&asked.who.user) {
            ipc::reply(&asked.answer, crm_api::Response::Done);
            return self.shut_down();
        }

        let node = self.service.node().map(str::to_owned);
        let messages = self.tools.ask(self.clock.now(), self.service.server(), node, asked);
        self.forward_to_cluster(messages);
    }

    fn execute_effects(&mut self) {
        while let Some(effect) = self.service.poll_effect() {
            match effect {
                Effect::Send(connection, answer) => self.send(connection, &answer),
                Effect::Close(connection) => _ = self.outboxes.remove(&connection),
                Effect::Proxied(proxied) => {
                    let messages = self.tools.receive(proxied);
                    self.forward_to_cluster(messages);
                }
                Effect::Query { connection, request, text } => {
                    if let Some(outbox) = self.outboxes.get(&connection) {
                        self.queries.answer(outbox, request, &text);
                    }
                }
                Effect::Run { run, operation, keep } => self.run_agent(run, operation, keep),
                Effect::Keep { resource, with } => {
                    if let Err(error) = self.started.force(&resource, with) {
                        error!(
                            "the recorded start parameters of {resource} are out of date: {error}"
                        );
                    }
                }
                Effect::Kill { run } => self.kills.kill(&run),
                Effect::Log(text) => info!("{text}"),
                Effect::Error(text) => error!("{text}"),
                Effect::Exit { may_restart } => {
                    self.exit = Some(if may_restart { 0 } else { EXIT_NO_RESTART });
                }
            }
        }
    }

    /// Starts to watch the network links of virtual IP addresses. This is deferred until the first
    /// operation on such an address, because most remote nodes never have one.
    fn watch_links(&mut self) {
        // A Pacemaker cluster would ignore the watcher's reports.
        let is_systole = self.service.server().is_some_and(|server| server.is_systole);
        if self.watches_links || !is_systole {
            return;
        }
        let Some(node) = self.service.node() else { return };

        self.watches_links = true;
        if let Err(error) =
            vip_watcher::start(self.socket.clone(), node.to_owned(), self.certificates.clone())
        {
            addresses::warn_unwatched(&error);
        }
    }

    /// Calls an agent, after storing the start parameters in `keep`.
    fn run_agent(&mut self, run: RunId, operation: Operation, keep: Option<StartedWith>) {
        self.queries.cancel_check_of(&operation.resource);
        if addresses::is_vip(&operation.agent) {
            self.watch_links();
        }

        let stored = match keep {
            Some(params) => self.started.keep(&operation.resource, Some(params)),
            None => Ok(()),
        };

        let inputs = self.inputs.clone();
        let agents = self.agents.clone();
        let killed = self.kills.register(run);
        tasks::spawn(async move {
            let outcome = match stored {
                Ok(()) => agents.run(operation, killed).await,
                Err(error) => crm_node::unrecorded_start(
                    &operation.resource,
                    &error,
                    common_fs::shortage::is_cause_of(&error),
                ),
            };
            inputs.send(crm_node::Input::AgentFinished { run, outcome }).await;
        });
    }

    /// Forwards the tools' messages to the connection host.
    fn forward_to_cluster(&mut self, messages: Vec<Proxied>) {
        let Some(server) = self.service.server() else { return };
        for message in messages {
            let notice = Notice::Proxied(Box::new(message));
            self.send(server.connection, &message::Answer::Notice(notice));
        }
    }

    fn send(&mut self, connection: Connection, answer: &message::Answer) {
        let Some(outbox) = self.outboxes.get(&connection) else { return };
        let Err(error) = outbox.try_send(answer.to_xml()) else { return };

        // A closed channel only means that the connection has ended already.
        if matches!(error, mpsc::error::TrySendError::Full(_)) {
            warn!("disconnecting a cluster that is not reading its messages");
        }
        // Without its outbox the connection ends.
        self.outboxes.remove(&connection);
    }
}

/// A new UUID. As a prefix, it makes session names unique across a cluster's remote nodes.
fn random_uuid() -> anyhow::Result<String> {
    let text = std::fs::read_to_string("/proc/sys/kernel/random/uuid");
    Ok(text.context("cannot get a random number")?.trim().to_owned())
}

/// A random value that stays the same across restarts of the daemon, and changes with each boot.
///
/// The kernel's boot id alone would not do, because a container shares it with its host. So the
/// value is kept in the runtime directory. That directory may be on a disk and survive a reboot, so
/// the boot id is stored with it.
fn boot_mark(run_dir: &Path) -> anyhow::Result<String> {
    let path = run_dir.join("boot-mark.json");
    let boot = boot_id()?;

    if let Ok(bytes) = read_record(&path)
        && let Ok((stored_boot, mark)) = serde_json::from_slice::<(String, String)>(&bytes)
        && stored_boot == boot
    {
        return Ok(mark);
    }

    let mark = random_uuid()?;
    replace_json(&path, &path.with_extension("new"), &(&boot, &mark))
        .with_context(|| format!("cannot write {}", path.display()))?;
    Ok(mark)
}
