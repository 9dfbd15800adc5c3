//! The main loop.

mod cluster_disks;
mod effects;
mod feeding;
mod full_disk;
mod ignored_settings;
mod library_clients;
mod load;
mod own_bmc;
mod readiness;
mod reboot_worker;
mod requests;
mod resource_logs;
mod saved_edits;
mod slow_steps;
mod startup;
mod vip_watcher;

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use cib_store::Requester;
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
use crate::storage::incidents::Incidents;
use crate::storage::last_standing::LastStandingFile;
use crate::{Options, ipc};
use ignored_settings::IgnoredSettings;
use load::LoadMeter;
use reboot_worker::RebootWorker;
use slow_steps::Step;
use vip_watcher::Vips;

/// The number of inputs that are handled before the timers are checked again.
const BURST: usize = 64;
/// Timeout for pending disk writes on exit.
const FILES_WAIT: Duration = Duration::from_secs(5);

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

        let run_dir = options.run_dir.clone();
        let daemon = match Daemon::start(options, storage, log.clone()) {
            // With any other status, systemd would restart the daemon until it gives up on the unit.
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

struct Daemon {
    node: Node,
    ring: Ring,
    files: Arc<CibFiles>,
    log: Log,
    environment: Environment,
    ignored: IgnoredSettings,
    started: StartParams,
    attribute_file: AttributeFile,
    last_standing: LastStandingFile,
    archive: Archive,
    incidents: Incidents,
    agents: Agents,
    vips: Vips,
    readiness: readiness::ReadinessJobs,
    remote_nodes: RemoteNodes,
    clock: Clock,
    sender: event_queue::Sender,
    receiver: event_queue::Receiver,
    /// Events that the loop has produced itself; they are handled first.
    own: VecDeque<Input>,
    planner: Planner,
    /// Planning time statistics.
    planning: Durations,
    heartbeat: Heartbeat,
    watchdog: Option<Watchdog>,
    /// Set at an exit that leaves resources running.
    pending_reset: Option<FeedThread>,
    watchdog_search: WatchdogSearch,
    /// See [`crm_node::SelfFencing::confirmation_lag`].
    confirmation_lag: Duration,
    disks: Option<Disks>,
    cluster_disks: cluster_disks::ClusterDisks,
    /// The watchdog is left to expire in a drill.
    is_starving: bool,
    /// Number of views that the node has processed.
    views: u64,
    load: LoadMeter,
    reboot_worker: RebootWorker,
    requests: ipc::Requests,
    remote: ipc::Remote,
    /// Tools that wait for a reply.
    clients: BTreeMap<u64, mpsc::Sender<Response>>,
    client_count: u64,
    queries: FairQueue<Query>,
    subscribers: Vec<(Requester, mpsc::Sender<Response>)>,
    kills: KillHandles<crm_executor::RunId>,
    fence_kills: KillHandles<crm_fencer::RunId>,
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
            let mut first = None;
            tokio::select! {
                biased;
                signalled = signals.next() => match signalled {
                    Signalled::Shutdown => self.input(Input::Shutdown),
                    Signalled::Verbose(on) => self.log.set_verbose(on),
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
            self.ring.queue.cork();
            waiting.into_iter().for_each(|asked| self.take(Incoming::Asked(asked)));
            self.ring.queue.flush();
            let now = self.clock.now();
            if self.node.poll_timeout().is_some_and(|at| at <= now) {
                Step::Timers.run(|| {
                    self.node.handle_timeout(now);
                    self.execute();
                });
                self.handle_internal_events();
            }
            if let Some(status) = self.exit {
                if status == 0 {
                    self.archive.finish();
                }
                self.incidents.finish(status == 0);
                self.finish_files().await;
                if let Some(thread) = self.pending_reset {
                    thread.await_reset();
                }
                return Ok(status);
            }
        }
    }

    /// The work of every iteration. Returns how long the loop may sleep.
    fn check_host(&mut self) -> Duration {
        self.follow_sbd_order();
        self.poll_disks();
        self.feed_watchdog();
        self.execute();
        self.handle_internal_events();

        if self.clock.wall_moved() {
            let (wall_ms, zone_s) = (self.clock.wall_ms(), self.clock.zone_s());
            self.input(Input::Clock { wall_ms, zone_s });
        }
        if let Some(load) = self.load.read() {
            self.input(Input::Load(load));
        }

        self.last_standing.refresh();
        self.reboot_worker.update(&self.node);
        self.check_health();

        let beat = self.beat_interval();
        let wait = self.node.poll_timeout().map_or(beat, |at| at.since(self.clock.now()).min(beat));
        self.vips.update(&mut self.node).map_or(wait, |soon| soon.min(wait))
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
            // These must not add to the ring's backlog: an overflow would terminate this daemon.
            Incoming::Node(Input::Incident(_) | Input::ResourceLogRead { .. })
                if self.ring.queue.is_busy() => {}
            Incoming::Node(input) => self.input(input),
            Incoming::Ring(RingEvent::Node(input)) => {
                self.views += u64::from(matches!(input, Input::View(_)));
                // Without quorum, this node is about to release its addresses.
                if matches!(&input, Input::View(view) if view.quorate) {
                    self.vips.members_changed();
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

    fn input(&mut self, input: Input) {
        self.own.push_back(input);
        self.handle_internal_events();
    }

    fn handle_internal_events(&mut self) {
        while let Some(input) = self.own.pop_front() {
            if matches!(input, Input::Shutdown | Input::NotPersisted { .. }) {
                notify_manager(NotifyState::Stopping);
            }
            Step::of(&input).run(|| {
                self.node.handle(self.clock.now(), input);
                self.execute();
            });
        }
    }

    /// Executes all pending effects of the node.
    fn execute(&mut self) {
        while let Some(effect) = self.node.poll_effect() {
            let input = crm_node::execute(effect, self);
            self.own.extend(input);
        }
        // The copy is made at this point, so that there are never more copies than threads.
        while let Some((id, query)) = self.queries.next() {
            if query.needs_guard() {
                self.judge(id, query);
                continue;
            }
            let cib = self.node.snapshot();
            let sender = self.sender.clone();
            tokio::task::spawn_blocking(move || {
                sender.send_from_thread(Incoming::Answered(id, query.answer(&cib)));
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
