//! The main loop.

mod database_preflight;
mod effects;
mod ignored_settings;
mod library_clients;
mod load;
mod vip_watcher;

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use cib_store::Requester;
use crm_api::{EventKind, Request, Response, exit};
use crm_logging::{Log, panics};
use crm_node::{Authorization, Driver, Input, Node, Question};
use crm_runner::{Agents, FileWorker, KillHandles, Secrets, StartedFiles};
use crm_settings::environment::Environment;
use membership_base::Instant;
use membership_conf::CmapEntry;
use membership_transport as transport;
use tokio::sync::mpsc;
use tracing::{error, info, warn};

use crate::clock::Clock;
use crate::event_queue::{self, Incoming};
use crate::heartbeat::{BEAT, ServiceNotifier};
use crate::ipc::fair_queue::FairQueue;
use crate::ipc::{self, failed, reply};
use crate::planner::{Computed, Failed, Planner};
use crate::remote_nodes::RemoteNodes;
use crate::ring::{Ring, RingEvent};
use crate::runtime::{self, Signalled, Signals};
use crate::self_fence::fail_fast::Running;
use crate::self_fence::sbd::{self, Disks};
use crate::self_fence::watchdog::{self, SILENCE_NOTICED, Watchdog};
use crate::statistics::{self, Durations};
use crate::storage::archive::Archive;
use crate::storage::attributes::AttributeFile;
use crate::storage::cib::CibFiles;
use crate::storage::lock;
use crate::{Options, environment};
use database_preflight::Surveys;
use ignored_settings::IgnoredSettings;
use load::LoadMeter;
use vip_watcher::Vips;

/// Polling interval for problems that the cluster cannot repair. A problem is reported when it is found
/// twice.
const POLL_INTERVAL: Duration = Duration::from_secs(45);
/// The number of inputs that are handled before the timers are checked again.
const BURST: usize = 64;
/// Timeout for pending disk writes on exit.
const FILES_WAIT: Duration = Duration::from_secs(5);
/// The maximum number of tool requests that wait for a reply.
const CLIENTS_MAX: usize = 10_000;

/// Runs the daemon until it leaves the cluster; returns the exit status of the process.
///
/// # Errors
/// If it cannot start because the configuration, key, directories or socket are unusable. Nothing has been
/// changed in that case.
pub fn run(options: Options, log: &Log) -> anyhow::Result<i32> {
    panics::abort_unless_contained(log.clone());
    log.keep_recent();
    runtime::protect_memory();
    runtime::block_on(runtime::with_workers(), async |signals| {
        Daemon::start(options, log.clone())?.serve(signals).await
    })
}

struct Daemon {
    node: Node,
    ring: Ring,
    files: Arc<CibFiles>,
    log: Log,
    environment: Environment,
    idle: IgnoredSettings,
    started: StartedFiles,
    attribute_file: AttributeFile,
    archive: Archive,
    agents: Agents,
    vips: Vips,
    surveys: Surveys,
    remote_nodes: RemoteNodes,
    secrets: Secrets,
    clock: Clock,
    sender: event_queue::Sender,
    receiver: event_queue::Receiver,
    /// Events that the loop has produced itself; they are handled first.
    own: VecDeque<Input>,
    errands: FileWorker,
    planner: Planner,
    /// Planning time statistics.
    planning: Durations,
    alive: ServiceNotifier,
    watchdog: Option<Watchdog>,
    disks: Option<Disks>,
    /// Number of views that the node has processed.
    views: u64,
    load: LoadMeter,
    /// Time of the last poll for problems that the cluster cannot repair.
    polled_at: Instant,
    requests: ipc::Requests,
    remote: ipc::Remote,
    /// Tools that wait for a reply.
    clients: BTreeMap<u64, mpsc::Sender<Response>>,
    client_count: u64,
    questions: FairQueue<Question>,
    subscribers: Vec<(Requester, mpsc::Sender<Response>)>,
    kills: KillHandles<crm_executor::RunId>,
    fence_kills: KillHandles<crm_fencer::RunId>,
    exit: Option<i32>,
    _running: Running,
    /// While these locks are held, no other daemon can start here.
    _locks: [File; 2],
}

impl Daemon {
    fn start(options: Options, log: Log) -> anyhow::Result<Daemon> {
        let locks = lock::take(&options)?;
        let (sender, receiver) = event_queue::channel();
        let alive = ServiceNotifier::new();
        let clock = Clock::start();
        let files = CibFiles::open(&options.state_dir.join("cib")).with_context(|| {
            format!("cannot use the directory {}", options.state_dir.join("cib").display())
        })?;
        let loaded = files.load().context("cannot read the CIB")?;
        loaded.warnings.iter().for_each(|text| error!("{text}"));
        files.try_to_write(&loaded.doc).with_context(|| {
            format!(
                "cannot write the CIB to {}, so this node will not join the cluster; check that the disk \
                 has free space",
                files.directory().display()
            )
        })?;
        let prepared = Ring::prepare(&options)?;
        let mut environment = environment::read()?;
        let config = &prepared.config;
        log.configure(&config.logging, &environment);
        environment.without_effect().iter().for_each(|text| warn!("{text}"));
        watchdog::settle(&mut environment, watchdog::sbd_is_enabled(), &config.watchdog);
        crm_runner::fence::use_environment(&environment);
        let running = Running::begin(&options.run_dir, &environment, &log)?;
        let idle = IgnoredSettings::default();
        idle.log(&loaded.doc);
        let remote_port = cib_model::remote_port(loaded.doc.root());
        let archive = Archive::start(&options.state_dir, &loaded.doc)
            .context("cannot start the history writer thread")?;
        let directory = options.run_dir.join("started");
        let (started_files, started) =
            StartedFiles::open(directory.clone(), Some(prepared.incarnation))
                .with_context(|| format!("cannot use the directory {}", directory.display()))?;
        let name = prepared.nodes.get(&prepared.local).cloned().unwrap_or_default();
        let continues = running.follows_crash || !started.is_empty();
        let to_loop = sender.clone();
        let (watchdog, disks) = sbd::configured(&environment, &name, continues, move || {
            to_loop.wake_for_disks();
        })?;
        let token = config.totem.token;
        let (attribute_file, attributes) =
            AttributeFile::open(&options.run_dir, running.follows_crash)
                .context("cannot read the boot id of this host")?;
        let vips = Vips::start(sender.inputs(), started.values());
        let node = Node::new(crm_node::Setup {
            local: prepared.local,
            nodes: prepared.nodes.clone(),
            unnamed: config.unnamed(),
            votes: config.votes(),
            expected_votes: config.expected_votes(),
            votes_only: config.votes_only(),
            cluster: config.totem.cluster_name.clone(),
            incarnation: prepared.incarnation,
            wall_ms: clock.wall_ms(),
            zone_s: clock.zone_s(),
            cib: loaded.doc,
            started,
            left_by: started_files.left_by(),
            encrypted: config.totem.encrypted,
            patience: config.totem.patience,
            start_standby: environment::start_standby(&environment),
            // Twice the timeout, because a crash closes the device, which feeds it once more. With SBD disks,
            // the node is fenced through those and need not reset on quorum loss.
            watchdog: (watchdog.as_ref().filter(|_| disks.is_none()))
                .map(|device| 2 * device.timeout + token + SILENCE_NOTICED),
            version: env!("CARGO_PKG_VERSION").to_owned(),
        })
        .with_attributes(attributes)
        .with_system_uuid(&crm_runner::fence::system_uuid());
        let socket = options.run_dir.join("systole.sock");
        let (requests, mut remote) = ipc::listen(&socket, environment::pam_service(&environment))?;
        remote.listen_on(remote_port, &environment);
        info!("starting node {} of cluster '{}'", node.name(), config.totem.cluster_name);
        let to_loop = sender.clone();
        let orders = library_clients::orders(sender.clone());
        let leeway = disks.as_ref().map(Disks::leeway);
        let limit = watchdog.as_ref().map(|_| watchdog::silence_limit(leeway, token));
        let ring = prepared.start(alive.pulse(), limit, orders, move |event| {
            to_loop.send_message(Incoming::Ring(event));
        })?;
        let errands = FileWorker::start().context("cannot start the file writer thread")?;
        let secrets = Secrets::new(&options.state_dir);
        let remote_nodes = RemoteNodes::new(
            sender.inputs(),
            &environment,
            secrets.clone(),
            errands.clone(),
            remote.ipc_context(),
        );
        let load = LoadMeter::new(environment::action_limit(&environment));
        let agents = Agents::new(sender.inputs(), secrets.clone(), errands.clone(), log.clone());
        Ok(Daemon {
            node,
            ring,
            files: Arc::new(files),
            log,
            environment,
            idle,
            started: started_files,
            attribute_file,
            archive,
            surveys: Surveys::new(agents.clone(), sender.inputs()),
            agents,
            vips,
            remote_nodes,
            secrets,
            clock,
            sender,
            receiver,
            own: VecDeque::new(),
            errands,
            planner: Planner::default(),
            planning: Durations::default(),
            alive,
            watchdog: watchdog.map(Watchdog::Unused),
            disks,
            views: 0,
            load,
            polled_at: Instant::default(),
            requests,
            remote,
            clients: BTreeMap::new(),
            client_count: 0,
            questions: FairQueue::default(),
            subscribers: Vec::new(),
            kills: KillHandles::default(),
            fence_kills: KillHandles::default(),
            exit: None,
            _running: running,
            _locks: locks,
        })
    }

    async fn serve(mut self, mut signals: Signals) -> anyhow::Result<i32> {
        self.alive.ready();
        loop {
            self.alive.beat();
            self.poll_disks();
            self.feed_watchdog();
            if self.clock.wall_moved() {
                let (wall_ms, zone_s) = (self.clock.wall_ms(), self.clock.zone_s());
                self.input(Input::Clock { wall_ms, zone_s });
            }
            if let Some(load) = self.load.read() {
                self.input(Input::Load(load));
            }
            self.poll_problems();
            self.surveys.update(&self.node);
            let wait = match self.node.poll_timeout() {
                Some(at) => at.since(self.clock.now()).min(BEAT),
                None => BEAT,
            };
            let wait = self.vips.update(&mut self.node).map_or(wait, |soon| soon.min(wait));
            let mut first = None;
            tokio::select! {
                biased;
                signalled = signals.next() => match signalled {
                    Signalled::End => self.input(Input::Shutdown),
                    Signalled::Details(on) => self.log.log_details(on),
                },
                Some(incoming) = self.receiver.recv() => {
                    self.take(incoming);
                    for _ in 1..BURST {
                        let Some(incoming) = self.receiver.try_recv() else { break };
                        self.take(incoming);
                    }
                }
                Some(asked) = self.requests.next() => first = Some(asked),
                () = tokio::time::sleep(wait) => {}
            }
            // Serve clients even while the cluster is busy.
            let waiting: Vec<_> = first.into_iter().chain(self.requests.waiting()).collect();
            self.ring.cork();
            waiting.into_iter().for_each(|asked| self.take(Incoming::Asked(asked)));
            self.ring.flush();
            let now = self.clock.now();
            if self.node.poll_timeout().is_some_and(|at| at <= now) {
                self.node.handle_timeout(now);
                self.execute();
                self.handle_internal_events();
            }
            if let Some(status) = self.exit {
                if status == 0 {
                    self.archive.finish();
                }
                self.finish_files().await;
                return Ok(status);
            }
        }
    }

    /// Polls periodically for problems that the cluster cannot repair, if an alert agent is configured for
    /// them.
    fn poll_problems(&mut self) {
        let now = self.clock.now();
        if now.since(self.polled_at) < POLL_INTERVAL {
            return;
        }
        self.polled_at = now;
        let Some((cib, time)) = self.node.problem_check_input(now) else { return };
        let sender = self.sender.clone();
        tokio::task::spawn_blocking(move || {
            // A panic is logged and only skips this poll.
            if let Ok(found) =
                panics::contain(|| crm_scheduler::overview::unresolved_problems(&cib, time))
            {
                sender.send_from_thread(Incoming::Node(Input::Troubles(found)));
            }
        });
    }

    /// Acts on SBD messages from other nodes.
    fn poll_disks(&mut self) {
        while let Some(order) = self.disks.as_mut().and_then(Disks::next) {
            match order {
                sbd::Order::Leave(reason) => {
                    info!("{reason}: this node is leaving the cluster");
                    self.input(Input::Shutdown);
                }
                sbd::Order::End(end) => {
                    let error = end.execute(self.disks.as_ref(), &mut self.watchdog);
                    let reason = format!(
                        "this node was fenced, but its host cannot be rebooted or powered off ({error})"
                    );
                    self.input(Input::Fail { reason });
                }
            }
        }
    }

    /// Called in each loop iteration, so at least about once a second.
    fn feed_watchdog(&mut self) {
        let is_outdated = self.ring.is_ahead_of(self.views);
        let may_live = match &mut self.disks {
            Some(disks) => disks.may_live(self.node.is_vouched_for(is_outdated)),
            None => self.node.may_live(is_outdated),
        };
        if let Some(watchdog) = &mut self.watchdog
            && let Err(error) = watchdog.feed(may_live)
        {
            self.watchdog = None;
            self.input(Input::Fail { reason: format!("{error:#}") });
        }
    }

    /// Checkpoints the journal into `cib.xml`, so that tools and other releases can use it without this
    /// daemon.
    async fn finish_files(&self) {
        let files = Arc::clone(&self.files);
        let finishing = tokio::task::spawn_blocking(move || files.finish());
        let reason = match tokio::time::timeout(FILES_WAIT, finishing).await {
            Ok(Ok(Ok(()))) => return,
            Ok(Ok(Err(error))) => error.to_string(),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "the disk does not respond".to_owned(),
        };
        warn!(
            "cib.xml in {} may lack the latest changes, which are in cib.journal: {reason}; the daemon \
             will apply them at its next start",
            self.files.directory().display()
        );
    }

    fn take(&mut self, incoming: Incoming) {
        match incoming {
            Incoming::Node(input) => self.input(input),
            Incoming::Ring(RingEvent::Node(input)) => {
                self.views += u64::from(matches!(input, Input::View(_)));
                // Without quorum, this node is about to release its addresses.
                if matches!(&input, Input::View(view) if view.quorate) {
                    self.vips.members_changed();
                }
                self.input(input);
            }
            Incoming::Ring(RingEvent::Ready) => self.ring.flush(),
            // Only a wake-up: every iteration polls the disks.
            Incoming::DiskMessage => {}
            Incoming::Ring(RingEvent::Logging(logging)) => self.log.reload(*logging),
            Incoming::Ring(RingEvent::Gathering(reason)) => {
                info!("forming a new membership: {reason}");
                self.publish(EventKind::Gathering { reason });
            }
            Incoming::Planned(plan, computed) => self.planned(plan, computed),
            Incoming::Asked(asked) => self.asked(asked),
            Incoming::Answered(id, answer) => {
                self.questions.answered(id);
                self.input(Input::Answered { id, answer });
            }
        }
    }

    fn input(&mut self, input: Input) {
        self.own.push_back(input);
        self.handle_internal_events();
    }

    fn handle_internal_events(&mut self) {
        while let Some(input) = self.own.pop_front() {
            if matches!(input, Input::Shutdown | Input::NotPersisted { .. }) {
                self.alive.stopping();
            }
            self.node.handle(self.clock.now(), input);
            self.execute();
        }
    }

    /// Answers requests about the ring and the history, and passes all others to the node.
    fn asked(&mut self, asked: ipc::ClientRequest) {
        let ipc::ClientRequest { who, request, answer } = asked;
        match self.node.authorize(&who, &request) {
            Authorization::Allowed => {}
            Authorization::SubjectToAcls => return self.submit(who, request, answer),
            Authorization::Denied(response) => return reply(&answer, response),
        }
        match request {
            Request::Subscribe => {
                reply(&answer, Response::Done);
                self.subscribers.push((who, answer));
            }
            Request::History { id, limit } => self.archive.read(id, limit, answer),
            Request::Membership => self.ring.membership(self.node.names().clone(), answer),
            Request::Cmap { prefix } => self.ring.cmap(prefix, self.statistics(), answer),
            Request::ExpectVotes(votes) => reply(&answer, self.ring.expect_votes(votes)),
            Request::CancelWaitForAll => reply(&answer, self.ring.cancel_wait_for_all()),
            Request::Reload { text, new_key } => {
                let lost = self.node.lost(self.clock.now());
                self.ring.reload(transport::Reload { text, new_key, lost }, answer);
            }
            request => self.submit(who, request, answer),
        }
    }

    /// Passes a request to the node, unless the daemon is overloaded.
    fn submit(&mut self, who: Requester, request: Request, answer: mpsc::Sender<Response>) {
        if self.ring.is_busy() {
            let reason = "too many messages to other members are queued; try again later";
            return reply(&answer, failed(exit::BUSY, reason));
        }
        if self.clients.len() >= CLIENTS_MAX {
            self.clients.retain(|_, client| !client.is_closed());
        }
        if self.clients.len() >= CLIENTS_MAX {
            let reason = format!("{CLIENTS_MAX} requests are already pending; try again later");
            return reply(&answer, failed(exit::BUSY, reason));
        }
        // From here on, a start by the service manager waits until the daemon has left.
        if request == Request::Shutdown {
            self.alive.stopping();
        }
        self.client_count += 1;
        self.clients.insert(self.client_count, answer);
        self.input(Input::Client { id: self.client_count, who, request });
    }

    /// The daemon's statistics for monitoring.
    fn statistics(&self) -> Vec<CmapEntry> {
        let queues = [
            ("requests", self.requests.len()),
            ("answers", self.clients.values().filter(|client| !client.is_closed()).count()),
            ("events", self.receiver.len()),
            ("ring", self.ring.backlog()),
            ("operations", self.node.pending_operations().count()),
            ("alerts", self.node.alerts_in_flight()),
        ];
        let disks = self.disks.as_ref().map(Disks::statistics).unwrap_or_default();
        [disks, statistics::queues(&queues), self.planning.statistics()].concat()
    }

    /// Executes all pending effects of the node.
    fn execute(&mut self) {
        while let Some(effect) = self.node.poll_effect() {
            let input = crm_node::execute(effect, self);
            self.own.extend(input);
        }
        // The copy is made at this point, so that there are never more copies than threads.
        while let Some((id, question)) = self.questions.next() {
            let cib = self.node.snapshot();
            let sender = self.sender.clone();
            tokio::task::spawn_blocking(move || {
                sender.send_from_thread(Incoming::Answered(id, question.answer(&cib)));
            });
        }
    }

    fn planned(&mut self, plan: u32, computed: Result<Computed, Failed>) {
        let (result, input) = match computed {
            Ok(Computed { cib, now, took, transition, series, series_max }) => {
                self.planning.add(took);
                let path = self.archive.offer(cib, now, series, series_max);
                (Ok(transition), path.map(|path| path.to_string_lossy().into_owned()))
            }
            Err(Failed { mut reason, input }) => {
                let keep = |(cib, now)| self.archive.save_failed_input(cib, now);
                if let Some(path) = input.and_then(keep) {
                    reason = format!(
                        "{reason}; the scheduler input was saved as {}: please report this with that file. \
                         Running resources are not affected, and the next change triggers another attempt",
                        path.display()
                    );
                }
                (Err(reason), None)
            }
        };
        self.input(Input::Planned { plan, result, input });
    }
}
