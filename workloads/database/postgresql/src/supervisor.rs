//! The supervisor: the long-running process that manages one PostgreSQL instance.
//!
//! Replication and failover are decided by a [`Member`], a state machine without I/O. The supervisor is its driver.
//! Each step of the loop reads the state that the members share through the cluster, observes the local server, steps
//! the member, executes the member's action, and publishes the member's report.
//!
//! The [`Supervisor`] consists of parts, each of which keeps its fields private and states its invariants in its module.
//!
//! While nothing happens, most steps are saved: see [`doze`].
//!
//! Only the loop changes the member. Other threads run slow jobs and receive the agent's orders, and send an [`Event`]
//! to the loop. The agent's actions get their answer from the [`Monitor`], so they never wait for a step.

mod configure;
mod doze;
mod duties;
mod effects;
mod kept_data;
mod notes;
mod observation;
mod report;
mod running;
mod schedule;
mod setup;
mod stalls;
mod upkeep;
mod workshop;

use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, bail};
use common_fs::shortage;
use database_replication::monitor::{Faults, Monitor, Publication};
use database_replication::shutdown::Shutdown;
use database_replication::{Decision, Job, Member, Position, Report, Request, Role, Shared, State};

use self::configure::{Acceptance, Reloads};
use self::doze::Tempo;
use self::kept_data::KeptData;
use self::notes::Notes;
use self::running::Running;
use self::schedule::Schedule;
use self::stalls::StreamWatch;
use self::workshop::Workshop;
use super::archive::Archive;
use super::census::Census;
use super::cluster::{self, Cluster};
use super::config::Config;
use super::confinement::Failure;
use super::control::{self, Order, Status};
use super::corrections::Corrections;
use super::directory::{Control, Directory, system};
use super::inspection::Inspection;
use super::installation::Installation;
use super::journal::Journal;
use super::logins::Logins;
use super::losses::Losses;
use super::maintenance::Checked;
use super::observe::Observer;
use super::password::PasswordFile;
use super::peers::Peers;
use super::poolers::Poolers;
use super::progress::{ProgressFiles, ProgressWriter};
use super::self_test::SelfTest;
use super::server::Others;
use super::settings::{self, Replication};
use super::slots::Slots;
use super::watchdog::Watchdog;
use super::{METADATA, diagnosis, jobs, processes};
use resource_agents_agents::ocf::Context;

/// The pause after a step that has executed an action.
const PAUSE_AFTER_ACTION: Duration = Duration::from_millis(1);
/// The pause after an error, and during a stop. No step can be expected to succeed sooner.
const PAUSE_WITHOUT_STEP: Duration = Duration::from_millis(100);
/// The capacity of the event queue, and the number of queued events that are handled before a step.
const EVENTS_MAX: usize = 64;

/// A message from another thread to the loop.
enum Event {
    /// The cluster's state may have changed, so the next step is due at once.
    Wake,
    /// An order from one of the agent's actions.
    Order(Order),
    /// A write of the database's record to the cluster has ended.
    RecordWritten(anyhow::Result<()>),
    JobEnded(anyhow::Result<()>),
    /// The postmaster has exited, for this reason.
    ServerEnded(Failure),
    PoolersPaused,
}

/// The [`Monitor`] and its clock, shared with the threads that must keep working while the loop is blocked.
#[derive(Clone)]
struct SharedMonitor {
    monitor: Arc<Mutex<Monitor>>,
    began: Instant,
}

impl SharedMonitor {
    fn lock(&self) -> MutexGuard<'_, Monitor> {
        self.monitor.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> Duration {
        self.began.elapsed()
    }
}

struct Supervisor {
    config: Config,
    installation: Installation,
    /// The name of this node.
    node: String,
    journal: Journal,

    // The loop.
    events: SyncSender<Event>,
    monitor: SharedMonitor,
    tempo: Tempo,
    schedule: Schedule,
    notes: Notes,
    is_stopping: bool,

    // The state machine that makes all decisions, and where its results go.
    member: Member,
    progress: ProgressWriter,
    cluster: Cluster,
    /// The report of the previous step.
    last_report: Report,

    // The data.
    directory: Directory,
    workshop: Workshop,
    kept_data: KeptData,
    /// The end of the WAL when the server last responded.
    wal_end: Option<Position>,

    // The server, and what is known about it.
    server: Running,
    latest_run: LatestRun,
    watchdog: Watchdog,
    stream: StreamWatch,
    self_test: SelfTest,
    peers: Peers,

    // Its configuration.
    acceptance: Acceptance,
    reloads: Reloads,
    replication: Replication,
    logins: Logins,
    passwords: PasswordFile,
    /// The password hash that this supervisor gave the replication role, unless that has to be done again.
    role_hash: Option<String>,
    /// The synchronous quorum has changed. Waiting commits may satisfy the new one, but PostgreSQL releases them only
    /// when a standby replies.
    needs_replies: bool,

    // The duties beside the member.
    archive: Archive,
    slots: Slots,
    losses: Losses,
    poolers: Poolers,
    corrections: Corrections,
}

/// What has been found out about one run of the server. It outlasts that run, and is replaced as a whole at the next start.
#[derive(Default)]
struct LatestRun {
    observer: Observer,
    checked: Checked,
    inspection: Inspection,
    census: Census,
}

fn context_of(environment: std::collections::BTreeMap<String, String>) -> Context {
    Context::new(environment, "start", &METADATA)
}

fn config_of(context: &Context) -> anyhow::Result<Config> {
    Config::of(context).map_err(|failure| anyhow!(failure.reason.unwrap_or_default()))
}

/// Runs until asked to stop. Reads the parameters from standard input.
pub(super) fn run() -> anyhow::Result<()> {
    let Order::Configure(environment) = control::receive(std::io::stdin())? else {
        bail!("the supervisor is started by the action 'start'");
    };

    let context = context_of(environment);
    let config = config_of(&context)?;
    let node = context.node().context("the node has no name")?.to_owned();
    let node_directory = setup::open_node_directory(&config.place);
    let listener = setup::prepare(&context, &config)?;

    let (events, inbox) = sync_channel(EVENTS_MAX);
    let journal = Journal::of(&config.place);
    let wake = events.clone();
    let progress = ProgressFiles::open(&config.place.home, node_directory, journal.clone())?;
    let mut supervisor = Supervisor {
        installation: Installation::find(&config)?,
        member: Member::new(&node, config.policy.clone(), progress.latest().clone()),
        progress: ProgressWriter::start(progress)?,
        // A full queue wakes the loop as well.
        cluster: Cluster::open(&config.place.id, move || _ = wake.try_send(Event::Wake))?,
        directory: Directory::open(&config.place)?,
        watchdog: Watchdog::start(&config, journal.clone())?,
        passwords: PasswordFile::open(&config),
        slots: Slots::open(&config),
        losses: Losses::open(&config),
        config,
        node,
        journal,
        events,
        monitor: SharedMonitor { monitor: Arc::default(), began: Instant::now() },
        tempo: Tempo::new(),
        schedule: Schedule::new(),
        notes: Notes::default(),
        is_stopping: false,
        last_report: Report::default(),
        workshop: Workshop::default(),
        kept_data: KeptData::default(),
        wal_end: None,
        server: Running::default(),
        latest_run: LatestRun::default(),
        stream: StreamWatch::default(),
        self_test: SelfTest::default(),
        peers: Peers::default(),
        acceptance: Acceptance::default(),
        reloads: Reloads::default(),
        replication: Replication::default(),
        logins: Logins::default(),
        role_hash: None,
        needs_replies: false,
        archive: Archive::default(),
        poolers: Poolers::default(),
        corrections: Corrections::default(),
    };

    // This thread answers the agent's actions, so that they do not wait for a step.
    let monitor = supervisor.monitor.clone();
    let events = supervisor.events.clone();
    let watchdog = supervisor.watchdog.clone();
    shortage::try_thread(None, move || {
        control::serve(&listener, |order| answer_order(order, &monitor, &events, &watchdog))
    })?;

    // This thread reports hung storage, which also blocks the loop.
    let monitor = supervisor.monitor.clone();
    let watchdog = supervisor.watchdog.clone();
    let amender = supervisor.cluster.amender();
    shortage::try_thread(None, move || {
        stalls::report_for_hung_loop(&monitor, &watchdog, &amender)
    })?;

    supervisor.journal.note("instance starting");
    if supervisor.directory.marker.was_damaged {
        supervisor.journal.note("state.json is damaged, and is written anew");
    }
    supervisor.apply_settings();
    supervisor.run(&inbox);
    supervisor.progress.finish();
    Ok(())
}

/// Returns the instance's status to the agent at once, and forwards the order to the loop.
fn answer_order(
    order: Order,
    monitor: &SharedMonitor,
    events: &SyncSender<Event>,
    watchdog: &Watchdog,
) -> Status {
    match order {
        Order::Promote => monitor.lock().order(Role::Primary),
        Order::Demote => monitor.lock().order(Role::Standby),
        Order::Status | Order::Configure(_) | Order::Stop | Order::Account(_) => {}
    }
    let faults = Faults { hang: watchdog.hang(), write_error: watchdog.write_error() };
    let status = monitor.lock().status(monitor.now(), faults);

    if !matches!(order, Order::Status)
        && let Err(TrySendError::Full(event)) = events.try_send(Event::Order(order))
    {
        // This thread must not wait for the loop.
        let events = events.clone();
        shortage::thread(move || events.send(event).is_ok());
    }
    status
}

impl Supervisor {
    fn now(&self) -> Duration {
        self.monitor.now()
    }

    /// Handles events and runs steps until the instance has stopped.
    fn run(&mut self, inbox: &Receiver<Event>) {
        let mut pause = Duration::ZERO;
        loop {
            // A stop is complete once the server has exited and the archiving task has ended.
            if self.is_stopping && self.server.postmaster().is_none() && self.archive.wind_down() {
                break;
            }

            if let Some(event) = self.await_event(inbox, pause) {
                self.handle(event);
            }
            for event in inbox.try_iter().take(EVENTS_MAX) {
                self.handle(event);
            }

            self.monitor.lock().step_begins(self.now());
            self.watch_shutdown();
            if self.is_stopping {
                pause = PAUSE_WITHOUT_STEP;
                if self.server.is_up() {
                    self.stop_server();
                }
                continue;
            }

            pause = match self.step() {
                Ok(pause) => pause,
                Err(error) => {
                    self.note_error(&error);
                    self.tempo.wake();
                    PAUSE_WITHOUT_STEP
                }
            };
        }

        // A server that someone starts by hand must not accept writes beside the successor.
        if self.member.is_resting()
            && self.directory.marker.system == system(&self.config.place.data)
        {
            self.directory.mark_as_standby().unwrap_or_else(|error| self.note_error(&error));
        }
        self.hand_over_ledger().unwrap_or_else(|error| self.note_error(&error));
        self.release_poolers();
        setup::withdraw(&self.config);
        self.journal.note("instance stopped");
    }

    /// Requests a fast shutdown of the server.
    fn stop_server(&mut self) {
        let Some(postmaster) = self.server.postmaster_mut() else { return };
        let policy = &self.config.policy;

        let senders = self.latest_run.observer.senders.iter();
        let eligible = senders.filter(|(node, _)| policy.members.may_lead(node));
        let successors = eligible.map(|(_, pid)| *pid).collect();
        postmaster.stop(
            Shutdown::with_successors(successors)
                .awaiting(self.latest_run.observer.consumers.clone()),
        );
    }

    fn watch_shutdown(&mut self) {
        let Some(postmaster) = self.server.postmaster_mut() else { return };
        let others = Others {
            own: &self.node,
            policy: &self.config.policy,
            reports: &|| self.cluster.amender().reports().unwrap_or_default(),
            journal: &self.journal,
            awaits_stop: self.is_stopping,
        };
        postmaster.watch_shutdown(&self.installation, &others);
    }

    /// Resumes the connection poolers if this is the last instance, because no other would be left to do that.
    ///
    /// Each instance withdraws its report before it reads the other reports. If several stop at the same time, at least
    /// one of them therefore finds no other.
    fn release_poolers(&mut self) {
        if self.poolers.is_empty() {
            return;
        }

        let _ = cluster::withdraw(&self.config.place.id);
        let reports = self.cluster.amender().reports().unwrap_or_default();
        if reports.keys().all(|node| *node == self.node) {
            self.poolers.resume_and_wait();
        }
    }

    /// Waits for an event, or until the next step is due.
    fn await_event(&mut self, inbox: &Receiver<Event>, pause: Duration) -> Option<Event> {
        // The exit of the WAL receiver ends the wait, because a crashed primary waits for this standby's answer.
        if let Some(pid) = self.latest_run.observer.receiver_pid
            && self.server.await_receiver(pid)
        {
            let events = self.events.clone();
            shortage::thread(move || {
                processes::await_exit(pid);
                // A full queue wakes the loop as well.
                let _ = events.try_send(Event::Wake);
            });
        }

        if self.tempo.dozes_since().is_some() {
            return self.doze(inbox, pause);
        }
        inbox.recv_timeout(pause).ok()
    }

    /// Keeps an error for the member's report.
    fn note_error(&mut self, error: &anyhow::Error) {
        self.notes.add_error(&self.journal, error);
    }

    fn handle(&mut self, event: Event) {
        let now = self.now();
        self.tempo.wake();
        match event {
            Event::Wake | Event::Order(Order::Status) => return,
            Event::Order(Order::Promote) => self.assign_role(now, Role::Primary),
            Event::Order(Order::Demote) => self.assign_role(now, Role::Standby),
            Event::Order(Order::Configure(environment)) => {
                match config_of(&context_of(environment)) {
                    Ok(config) => self.configure(config),
                    Err(error) => self.note_error(&error),
                }
            }
            Event::Order(Order::Stop) => self.is_stopping = true,
            Event::Order(Order::Account(asked_ms)) => {
                self.latest_run.census.ask(asked_ms);
                // The upkeep lists the slots.
                self.schedule.hasten_upkeep();
            }
            Event::RecordWritten(result) => self.record_written(now, result),
            Event::JobEnded(result) => {
                let Some(job) = self.workshop.end() else { return };
                self.job_ended(now, &job, result);
            }
            Event::ServerEnded(failure) => self.server_ended(&failure),
            Event::PoolersPaused => self.member.poolers_paused(now),
        }
        self.tempo.note_change();
    }

    fn assign_role(&mut self, now: Duration, role: Role) {
        self.journal.note(&format!("the cluster assigned the role {role:?}"));
        self.member.set_role(now, role);
        self.role_hash = None;
        self.monitor.lock().order_delivered();
    }

    fn record_written(&mut self, now: Duration, result: anyhow::Result<()>) {
        match &result {
            Ok(()) => self.journal.note("record written"),
            Err(error) => self.journal.note(&format!("cannot write the record: {error:#}")),
        }

        // Invalidate the cache, so that the next step sees the write.
        self.cluster.forget();
        self.member.write_ended(now, result.is_ok());
        if result.is_err_and(|error| cluster::is_lack_of_quorum(&error)) {
            self.member.write_lacked_quorum(now);
        }
    }

    fn job_ended(&mut self, now: Duration, job: &Job, result: anyhow::Result<()>) {
        let result = result.map_err(|error| format!("{error:#}"));
        let outcome = match &result {
            Ok(()) => "done",
            Err(reason) => reason,
        };
        self.journal.note(&format!("{job:?} finished: {outcome}"));

        if job.replaces_data() {
            if result.is_ok() {
                // The known end of the WAL belonged to the data that has been replaced.
                self.wal_end = None;
            }
            self.reopen_data().unwrap_or_else(|error| self.note_error(&error));
        }
        self.member.job_ended(now, job, result.map_err(|reason| jobs::classify(job, reason)));
    }

    /// Reads the data directory again after a job. New data may be of another major version, and has its own login
    /// rules.
    fn reopen_data(&mut self) -> anyhow::Result<()> {
        self.directory.reopen()?;
        self.installation = Installation::find(&self.config)?;
        self.locate_logins();
        Ok(())
    }

    /// Passes an operator's pending request, if any, to the member.
    fn take_request(&mut self) -> anyhow::Result<()> {
        let Some(request) = self.cluster.take_request()? else { return Ok(()) };
        self.journal.note(&format!("operator request: {}", request.name()));

        if request == Request::Restore
            && let Some(order) = self.cluster.take_restore_order()?
        {
            self.workshop.order_restore(order.command);
            self.member.order_restore(order.id);
        }
        if request == Request::Reload {
            self.reload_on_request();
        }
        self.member.request(self.now(), request);
        Ok(())
    }

    fn server_ended(&mut self, failure: &Failure) {
        let reason = failure.to_string();
        let was_asked = self.server.is_stopping();
        self.server.ended();
        self.watchdog.watch(None);
        self.self_test = SelfTest::default();
        self.directory.reopen().unwrap_or_else(|error| self.note_error(&error));

        // A server may crash or be killed while it shuts down. Its next start is then a crash recovery.
        if was_asked
            && let Ok(control) = Control::read(&self.installation, &self.config.place.data)
            && control.is_shut_down()
        {
            self.journal.note("the server exited: as requested");
            return;
        }

        self.journal.note(&format!("the server exited: {reason}"));
        if !was_asked {
            self.fall_back_after_failed_start(&reason);
        }
        if !was_asked && diagnosis::is_damage(&reason) {
            self.member.server_rejected_data();
        }
        if failure.denial.is_none()
            && let Err(error) = settings::retire_rejected_certificate(&self.config, &reason)
        {
            self.note_error(&error);
        }
        // The server has the same words for a port that it may not use.
        let is_port_taken = failure.denial.is_none() && diagnosis::is_port_taken(&reason);
        self.member.server_ended(self.now(), reason);
        if is_port_taken {
            self.member.server_lacked_port();
        }
    }

    /// Observes the cluster and the server, lets the member decide, executes its action, and publishes its report.
    /// Returns the pause until the next step.
    fn step(&mut self) -> anyhow::Result<Duration> {
        let shared = self.read_cluster();

        let local = self.observe();
        self.prompt_replies(&local.server).unwrap_or_else(|error| self.note_error(&error));
        let decision = self.member.step(self.now(), &local, shared.as_ref());
        self.progress.update(self.member.progress());
        let Decision { action, mut report, score, health, is_steady, probes } = decision;
        if let Some(shared) = &shared {
            self.peers.probe(&probes, &shared.reports, &self.config, &self.installation);
        }
        self.take_census(&local).unwrap_or_else(|error| self.note_error(&error));
        self.complete(&mut report);
        self.step_duties(&local, shared.as_ref(), &mut report);
        self.track_calm(&local, shared.as_ref(), &report, is_steady && action.is_none());
        self.remember_report(&report);
        self.monitor.lock().track_replay(self.now(), &report);
        self.monitor.lock().decided(&health);

        let has_acted = action.is_some();
        // The error of a failed action is returned only after the report has been published.
        let action_result = match action {
            Some(action) => self.carry_out(action, shared.as_ref()),
            None => Ok(()),
        };

        // The upkeep precedes the publication, because standbys connect as soon as they learn of a new primary.
        self.upkeep(&local, shared.as_ref(), report.state)
            .unwrap_or_else(|error| self.note_error(&error));

        let mut is_published = false;
        if let Some(shared) = &shared {
            let is_missing = !shared.reports.contains_key(&self.node);
            let replays_long = self.monitor.lock().replays_long();
            match self.cluster.publish(&report, score, replays_long, is_missing) {
                Ok(_) => is_published = true,
                Err(error) => self.note_error(&error),
            }
            self.track_losses(shared, report.state).unwrap_or_else(|error| self.note_error(&error));
        }
        let publication = if is_published {
            Publication::Done
        } else if let Some(reason) = self.notes.last_error() {
            Publication::Failed(reason.clone())
        } else {
            Publication::Pending
        };
        self.monitor.lock().step_ended(&health, publication);
        action_result?;

        if local.is_replaced && matches!(report.state, State::Primary | State::Streaming) {
            self.directory.accept_files()?;
        }
        Ok(if has_acted { PAUSE_AFTER_ACTION } else { self.tempo.pause(report.state, is_steady) })
    }

    /// Reads the state that the members share, and passes the cluster's settings and requests to the member. Returns
    /// `None` if the cluster cannot be read.
    fn read_cluster(&mut self) -> Option<Shared> {
        let previous_record = self.cluster.record.clone();
        let shared = self.cluster.read(self.tempo.dozes_since().is_some());
        if let Err(error) = &shared {
            self.note_error(error);
        }
        if self.cluster.record != previous_record {
            self.tempo.note_change();
        }
        let shared = shared.ok()?;

        self.member.set_hands_off(self.now(), self.cluster.is_hands_off);
        self.member.set_distant(self.cluster.distant_from(&self.node));
        self.member.set_abandoned(self.cluster.abandoned.clone());
        self.follow_node_count();
        self.take_request().unwrap_or_else(|error| self.note_error(&error));
        self.correct_definition();
        Some(shared)
    }

    /// Keeps the report of this step, and writes to the journal if the state or the problem has changed.
    fn remember_report(&mut self, report: &Report) {
        if report.state != self.last_report.state || report.problem != self.last_report.problem {
            let problem =
                report.problem.as_ref().map(|text| format!(": {text}")).unwrap_or_default();
            self.journal.note(&format!("{}{problem}", report.state.name()));
            self.tempo.note_change();
        }
        self.last_report = report.clone();
    }

    /// Shows a notice in the member's report.
    fn notice(&mut self, text: &str) {
        self.notes.add_notice(&self.journal, text);
    }
}
