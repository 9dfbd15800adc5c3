//! The main loop of a cluster node's daemon.
//!
//! The loop owns the [`Node`], a pure state machine. It passes the node one input at a time, and
//! executes all resulting effects (`effects`) before the next input. Slow work, such as agents,
//! disk writes and plans, runs in other tasks and threads, whose results return through the event
//! queue.
//!
//! The loop must not block, because each iteration also renews the feeding of the watchdog.

mod at_boot;
mod cluster_disks;
mod effects;
mod examinations;
mod feeding;
mod full_disk;
mod ignored_settings;
mod library_clients;
mod load;
mod own_bmc;
mod readiness;
mod reboot_worker;
mod requests;
mod saved_edits;
mod secret_expiry;
mod servers;
mod slow_steps;
mod startup;
mod unit_guard;
mod vip_watcher;

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use cib_store::Requester;
use crm_api::inquiry::Answer;
use crm_api::{EventKind, Response};
use crm_logging::{Log, panics};
use crm_node::{Driver, Input, Node, Query};
use crm_runner::{Agents, KillHandles, StartParams};
use crm_settings::environment::Environment;
use sd_notify::NotifyState;
use tokio::sync::mpsc;
use tracing::{info, warn};

use membership_transport::StartError;

use crate::clock::Clock;
use crate::event_queue::{self, Incoming};
use crate::heartbeat::{Heartbeat, notify_manager};
use crate::ipc::fair_queue::FairQueue;
use crate::planner::{Computed, Failed, Planner};
use crate::remote_nodes::RemoteNodes;
use crate::ring::startup::wait_for_own_name;
use crate::ring::{Ring, RingEvent};
use crate::runtime::{self, Signalled, Signals};
use crate::self_fence::fail_fast::CrashMarker;
use crate::self_fence::feed_thread::FeedThread;
use crate::self_fence::sbd::{self, Disks};
use crate::self_fence::watchdog::Watchdog;
use crate::self_fence::watchdog_search::WatchdogSearch;
use crate::statistics::Durations;
use crate::storage::archive::Archive;
use crate::storage::attributes::AttributeFile;
use crate::storage::cib::CibFiles;
use crate::storage::evidence::EvidenceFile;
use crate::storage::incidents::Incidents;
use crate::storage::last_standing::LastStandingFile;
use crate::{Options, ipc};
use ignored_settings::IgnoredSettings;
use load::LoadMeter;
use reboot_worker::RebootWorker;
use slow_steps::Step;
use vip_watcher::Vips;

/// The number of inputs that are handled before the timers are checked again.
const EVENTS_PER_ITERATION: usize = 64;
/// Timeout for pending disk writes on exit.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the daemon until it leaves the cluster; returns the exit status of the process.
///
/// # Errors
/// If it cannot start because the configuration, key, directories or socket are unusable. Nothing has been
/// changed in that case.
pub fn run(options: Options, log: &Log) -> anyhow::Result<i32> {
    panics::abort_unless_contained(log.clone());
    log.keep_recent();
    runtime::protect_memory();
    runtime::block_on(runtime::with_workers(), async |mut signals| {
        let storage = tokio::select! {
            biased;
            storage = full_disk::open(&options) => storage?,
            () = signals.end() => return Ok(0),
        };
        tokio::select! {
            biased;
            () = signals.end() => return Ok(0),
            resolved = wait_for_own_name(&options) => resolved?,
        }

        let run_dir = options.run_dir.clone();
        let daemon = match Daemon::start(options, storage, log.clone()) {
            // This node was abandoned. With any other exit status, systemd would restart the daemon
            // until it reaches the unit's start limit.
            Err(error) if matches!(error.downcast_ref(), Some(StartError::Abandoned { .. })) => {
                tracing::error!("{error}");
                return Ok(effects::EXIT_FATAL);
            }
            started => started?,
        };

        let status = daemon.serve(signals).await?;
        if status == effects::EXIT_DISK {
            full_disk::count_exit(&run_dir);
        }
        Ok(status)
    })
}

/// A tool that follows the cluster's events.
struct Subscriber {
    who: Requester,
    /// Whether it gets only alerts. The others get none, because a tool of an earlier release cannot decode them.
    wants_alerts: bool,
    events: mpsc::Sender<Response>,
}

struct Daemon {
    node: Node,
    ring: Ring,
    files: Arc<CibFiles>,
    log: Log,
    environment: Environment,
    /// Logs the settings in the CIB that have no effect.
    ignored: IgnoredSettings,
    /// The stored start parameters of the running resources.
    start_params: StartParams,
    attribute_file: AttributeFile,
    /// Records for the next daemon whether this node was the last member with quorum.
    last_standing: LastStandingFile,
    /// Stores the cluster's history and the scheduler inputs.
    archive: Archive,
    incidents: Incidents,
    agents: Agents,
    vips: Vips,
    unit_guard: unit_guard::UnitGuard,
    readiness: readiness::ReadinessJobs,
    servers: servers::ServersDriver,
    paths: crm_runner::paths::PathJobs,
    shortages: crm_runner::shortage::Sampler,
    evidence: EvidenceFile,
    examinations: examinations::Examinations,
    remote_nodes: RemoteNodes,
    clock: Clock,
    /// The event queue, through which other tasks and threads reach the loop.
    sender: event_queue::Sender,
    receiver: event_queue::Receiver,
    /// The next inputs of the node. They are handled before anything from the event queue.
    pending_inputs: VecDeque<Input>,
    planner: Planner,
    /// Planning time statistics.
    planning: Durations,
    heartbeat: Heartbeat,
    watchdog: Option<Watchdog>,
    /// Set if the daemon exits while resources still run. The process then waits for the watchdog
    /// to reset the host.
    pending_reset: Option<FeedThread>,
    watchdog_search: WatchdogSearch,
    /// See [`crm_node::SelfFencing::confirmation_lag`].
    confirmation_lag: Duration,
    /// The SBD disks, if any are configured.
    disks: Option<Disks>,
    cluster_disks: cluster_disks::ClusterDisks,
    /// Whether a fence drill is letting the watchdog expire.
    lets_watchdog_expire: bool,
    /// Number of views that the node has processed.
    views_processed: u64,
    load: LoadMeter,
    reboot_worker: RebootWorker,
    secret_expiry: secret_expiry::SecretExpiry,
    /// The tools' requests that the loop has not handled yet.
    requests: ipc::Requests,
    /// The listener for tools on other hosts.
    remote: ipc::Remote,
    /// Tools that wait for a reply, by request id.
    clients: BTreeMap<u64, mpsc::Sender<Response>>,
    /// The last request id.
    client_count: u64,
    /// Queries of the CIB that wait for a thread, in a fair queue per user.
    queries: FairQueue<Query>,
    subscribers: Vec<Subscriber>,
    agent_kills: KillHandles<crm_executor::RunId>,
    fence_kills: KillHandles<crm_fencer::RunId>,
    /// The exit status, once the daemon has decided to exit.
    exit: Option<i32>,
    _crash_marker: CrashMarker,
    /// While these locks are held, no other daemon can start here.
    _locks: [File; 2],
}

impl Daemon {
    async fn serve(mut self, mut signals: Signals) -> anyhow::Result<i32> {
        notify_manager(NotifyState::Ready);
        loop {
            self.heartbeat.beat();
            let wait = Step::HostChecks.run(|| self.check_host());

            let mut first_event = None;
            let mut first_request = None;
            let wake_at = std::time::Instant::now() + wait;
            tokio::select! {
                biased;
                signalled = signals.next() => match signalled {
                    Signalled::Shutdown => self.input(Input::Shutdown),
                    Signalled::Verbose(on) => self.log.set_verbose(on),
                },
                Some(incoming) = self.receiver.recv() => first_event = Some(incoming),
                Some(request) = self.requests.next() => first_request = Some(request),
                () = tokio::time::sleep(wait) => {}
            }
            self.shortages.note_delay(wake_at.elapsed());

            if let Some(first) = first_event {
                self.handle_incoming(first);
                for _ in 1..EVENTS_PER_ITERATION {
                    let Some(incoming) = self.receiver.try_recv() else { break };
                    self.handle_incoming(incoming);
                }
            }

            // Serve tools in every iteration. The `select!` prefers events, so a busy cluster would
            // otherwise starve them.
            self.serve_tools(first_request);
            self.handle_timers();

            if let Some(status) = self.exit {
                self.finish(status).await;
                if let Some(thread) = self.pending_reset {
                    thread.await_reset();
                }
                return Ok(status);
            }
        }
    }

    /// Handles `first` and all other waiting requests. Their broadcasts are sent as one batch.
    fn serve_tools(&mut self, first: Option<ipc::ClientRequest>) {
        let requests: Vec<_> = first.into_iter().chain(self.requests.waiting()).collect();

        self.ring.queue.cork();
        for request in requests {
            self.handle_incoming(Incoming::Asked(request));
        }
        self.ring.queue.flush();
    }

    fn handle_timers(&mut self) {
        let now = self.clock.now();
        if self.node.poll_timeout().is_some_and(|at| at <= now) {
            Step::Timers.run(|| {
                self.node.handle_timeout(now);
                self.execute_effects();
            });
            self.handle_pending_inputs();
        }
    }

    /// Completes the files on disk before an exit with this status.
    async fn finish(&mut self, status: i32) {
        let is_clean = status == 0;
        if is_clean {
            self.archive.finish();
            self.unit_guard.finish().await;
        }
        self.incidents.finish(is_clean);
        self.checkpoint_cib().await;
    }

    /// The checks at the start of every iteration: SBD, the watchdog, the clock, the load and the
    /// cluster's health. Returns how long the loop may sleep.
    fn check_host(&mut self) -> Duration {
        self.follow_sbd_order();
        self.poll_disks();
        self.feed_watchdog();
        self.execute_effects();
        self.handle_pending_inputs();

        if self.clock.wall_moved() {
            let wall_ms = self.clock.wall_ms();
            let zone_s = self.clock.zone_s();
            self.input(Input::Clock { wall_ms, zone_s });
        }
        if let Some(load) = self.load.read() {
            self.input(Input::Load(load));
        }

        self.last_standing.refresh();
        self.reboot_worker.update(&self.node);
        self.secret_expiry.update(&self.node, &self.agents);
        self.check_health();

        let mut wait = self.beat_interval();
        if let Some(deadline) = self.node.poll_timeout() {
            wait = wait.min(deadline.since(self.clock.now()));
        }
        if let Some(next_update) = self.unit_guard.update(&mut self.node) {
            wait = wait.min(next_update);
        }
        if let Some(next_update) = self.vips.update(&mut self.node) {
            wait = wait.min(next_update);
        }
        wait
    }

    /// Acts on SBD messages from other nodes.
    fn poll_disks(&mut self) {
        while let Some(order) = self.disks.as_mut().and_then(Disks::next) {
            match order {
                sbd::Order::Leave(reason) => {
                    info!("{reason}: this node is leaving the cluster");
                    self.input(Input::Shutdown);
                }
                sbd::Order::SelfFence(fence) => {
                    // This returns only if it fails.
                    let error = fence.execute(self.disks.as_ref(), &mut self.watchdog);
                    let reason = format!(
                        "this node was fenced, but its host cannot be rebooted or powered off ({error})"
                    );
                    self.input(Input::Fail { reason });
                }
            }
        }
    }

    /// Checkpoints the journal into `cib.xml`, so that tools and other releases can use it without this
    /// daemon.
    async fn checkpoint_cib(&self) {
        let files = Arc::clone(&self.files);
        let finishing = tokio::task::spawn_blocking(move || files.finish());
        let reason = match tokio::time::timeout(CHECKPOINT_TIMEOUT, finishing).await {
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

    /// Handles one event from the queue.
    fn handle_incoming(&mut self, incoming: Incoming) {
        match incoming {
            // These inputs would be broadcast. They are dropped while the ring has a backlog,
            // because an overflow of its queue would terminate this daemon.
            Incoming::Node(Input::Incident(_) | Input::Examined(_, Answer::Logs(_)))
                if self.ring.queue.is_busy() => {}
            Incoming::Node(input) => self.input(input),
            Incoming::Ring(RingEvent::Node(input)) => {
                if let Input::View(view) = &input {
                    self.views_processed += 1;
                    // Without quorum, this node is about to release its addresses anyway.
                    if view.quorate {
                        self.vips.members_changed();
                    }
                }
                self.input(input);
            }
            Incoming::Ring(RingEvent::Ready) => self.ring.queue.flush(),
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
                self.queries.answered(id);
                self.input(Input::Answered { id, answer });
            }
        }
    }

    /// Passes an input to the node, and then any inputs that its effects return synchronously.
    fn input(&mut self, input: Input) {
        self.pending_inputs.push_back(input);
        self.handle_pending_inputs();
    }

    fn handle_pending_inputs(&mut self) {
        while let Some(input) = self.pending_inputs.pop_front() {
            if matches!(input, Input::Shutdown | Input::NotPersisted { .. }) {
                self.announce_stop();
            }
            Step::of(&input).run(|| {
                self.node.handle(self.clock.now(), input);
                self.execute_effects();
            });
        }
    }

    /// Tells the service manager that the daemon is leaving, and how long that may take. Its own timeout does not
    /// know those of the resources.
    fn announce_stop(&self) {
        // After its limit, the daemon still has to leave the ring and to write its state.
        const EXIT_TIME: Duration = Duration::from_secs(60);

        let limit = self.node.shutdown_limit(self.clock.now()) + EXIT_TIME;
        notify_manager(NotifyState::Stopping);
        notify_manager(NotifyState::Custom(&format!("EXTEND_TIMEOUT_USEC={}", limit.as_micros())));
    }

    /// Executes all pending effects of the node, and starts the queries for which a thread is free.
    fn execute_effects(&mut self) {
        while let Some(effect) = self.node.poll_effect() {
            let input = crm_node::execute(effect, self);
            self.pending_inputs.extend(input);
        }

        // A query gets its snapshot of the CIB only when it starts, so that there are never more
        // snapshots than threads.
        while let Some((id, query)) = self.queries.next() {
            if query.needs_guard() {
                self.check_change(id, query);
                continue;
            }

            let cib = self.node.snapshot();
            let sender = self.sender.clone();
            tokio::task::spawn_blocking(move || {
                sender.send_from_thread(Incoming::Answered(id, query.answer(&cib)));
            });
        }
    }

    /// Passes the planner's result to the node, with the path under which its input can be saved.
    fn planned(&mut self, plan: u32, computed: Result<Computed, Failed>) {
        let (result, input) = match computed {
            Ok(Computed { cib, now, took, transition, series, series_max }) => {
                self.planning.add(took);
                let path = self.archive.offer(cib, now, series, series_max);
                (Ok(transition), path.map(|path| path.to_string_lossy().into_owned()))
            }
            Err(Failed { mut reason, input }) => {
                if let Some((cib, now)) = input
                    && let Some(path) = self.archive.save_failed_input(cib, now)
                {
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
