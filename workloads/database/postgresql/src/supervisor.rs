//! The supervisor: the long-running process that manages one PostgreSQL instance.
//!
//! Replication and failover are decided by a [`Member`], a state machine without I/O. The supervisor is its driver.
//! Each step of the loop reads the state that the members share through the cluster, observes the local server, steps
//! the member, executes the member's action, and publishes the member's report.
//!
//! While nothing happens, most steps are saved: see [`doze`].
//!
//! Only the loop changes the member. Other threads run slow jobs and receive the agent's orders, and send an [`Event`]
//! to the loop. The agent's actions get their answer from the [`Monitor`], so they never wait for a step.

mod configure;
mod doze;
mod duties;
mod effects;
mod report;
mod setup;
mod stalls;
mod upkeep;

use std::path::PathBuf;
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, bail};
use common_fs::shortage;
use database_replication::login::Refusal;
use database_replication::monitor::{Faults, Monitor, Publication};
use database_replication::restore_command::Deadline;
use database_replication::shutdown::Shutdown;
use database_replication::{Data, Decision, Job, Local, Member, Position, Report};
use database_replication::{Request, Role, Server, Shared, State};

use self::configure::Starts;
use self::doze::Calm;
use super::archive::Archive;
use super::census::Census;
use super::cluster::{self, Cluster};
use super::config::Config;
use super::control::{self, Order, Status};
use super::corrections::Corrections;
use super::directory::{Control, Directory, system};
use super::histories::Comparison;
use super::inspection::Inspection;
use super::installation::Installation;
use super::jobs::Signals;
use super::journal::Journal;
use super::logins::Logins;
use super::losses::Losses;
use super::maintenance::Checked;
use super::observe::{Known, Observer, QUERY_TIME};
use super::outside::Evidence;
use super::password::PasswordFile;
use super::peers::Peers;
use super::poolers::Poolers;
use super::progress::{ProgressFiles, ProgressWriter};
use super::self_test::SelfTest;
use super::server::{Others, Postmaster};
use super::server_log::Refusals;
use super::sessions::Sessions;
use super::settings::{self, Replication};
use super::slots::Slots;
use super::sql::Connection;
use super::watchdog::Watchdog;
use super::{METADATA, diagnosis, jobs, processes, room};
use resource_agents_agents::ocf::Context;

/// The pause between steps while the member is not steady and something has changed within [`BUSY_TIME`].
const SHORT_PAUSE: Duration = Duration::from_millis(10);
/// The pause if the member is steady or nothing has changed, but not both; also after an error, and during a stop.
const MEDIUM_PAUSE: Duration = Duration::from_millis(100);
/// The pause once the member is steady and nothing has changed for [`BUSY_TIME`].
const LONG_PAUSE: Duration = Duration::from_millis(500);
/// The pause after a step that has executed an action.
const PAUSE_AFTER_ACTION: Duration = Duration::from_millis(1);
/// The capacity of the event queue, and the number of queued events that are handled before a step.
const EVENTS_MAX: usize = 64;
/// The longest pause of a primary, which bounds the age of what it remembers as acknowledged.
const PRIMARY_PAUSE: Duration = Duration::from_millis(200);
/// How long after a change the pauses stay shorter.
const BUSY_TIME: Duration = Duration::from_secs(2);
/// The interval of the periodic work in [`upkeep`].
const UPKEEP_EVERY: Duration = Duration::from_secs(1);
/// Settings are checked this often, and in each maintenance run for some time after a reload.
const CHECK_EVERY: Duration = Duration::from_secs(10);
const PROMOTED_BY_HAND: &str = "it was promoted by hand, and is being converted back to a standby";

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
    ServerEnded(String),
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
    events: SyncSender<Event>,
    monitor: SharedMonitor,

    /// The state machine that makes all decisions.
    member: Member,
    progress: ProgressWriter,
    cluster: Cluster,
    directory: Directory,
    watchdog: Watchdog,
    archive: Archive,
    peers: Peers,
    passwords: PasswordFile,
    poolers: Poolers,
    slots: Slots,
    losses: Losses,
    corrections: Corrections,
    inspection: Inspection,
    census: Census,
    logins: Logins,

    /// The server's main process, from its start until its exit has been handled.
    postmaster: Option<Postmaster>,
    /// The supervisor's own session with the server.
    sql: Option<Connection>,
    observer: Observer,
    /// The WAL receiver whose exit a thread waits for.
    awaited_receiver: Option<i32>,
    refusals: Refusals,
    restore_deadline: Deadline,
    self_test: SelfTest,
    outside: Evidence,
    comparison: Comparison,
    /// The data comes from `copy_command`, and has not streamed yet.
    has_unproven_copy: bool,
    replication: Replication,
    /// The synchronous quorum has changed. Waiting commits may satisfy the new one, but PostgreSQL releases them only
    /// when a standby replies.
    needs_replies: bool,
    /// The node from which the server is configured to stream.
    upstream: Option<String>,

    /// The job that runs in another thread.
    job: Option<(Job, Arc<Signals>)>,
    /// The shell command of the latest order to restore.
    restore_command: String,
    /// The directories that restores and rebuilds have moved aside.
    kept_data: Vec<PathBuf>,
    /// The thread that deletes data which was moved aside.
    deletion: Option<JoinHandle<anyhow::Result<()>>>,
    /// The end of the WAL when the server last responded.
    wal_end: Option<Position>,

    checked: Checked,
    settings_refusal: Option<Refusal>,
    starts: Starts,
    /// The number of requests to reload, and why the latest has failed.
    reloads: u32,
    reload_error: Option<String>,
    /// Why a scratch server does not start with the present files, since a request to reload has shown that.
    unusable_files: Option<String>,
    /// The password hash that this supervisor gave the replication role, unless that has to be done again.
    role_hash: Option<String>,
    /// When the periodic work last ran.
    upkeep_at: Option<Instant>,
    /// When the server's settings were last checked.
    checked_at: Option<Instant>,
    /// When the server's settings were last written and reloaded.
    reloaded_at: Instant,

    /// The last failure of the driver itself, until a step succeeds.
    error: Option<(String, Instant)>,
    /// A manual change that was reverted.
    notice: Option<(String, Instant)>,
    /// The report of the previous step.
    last_report: Report,
    /// The time of the latest event, or change of the record or the report. It determines the pause between steps.
    changed_at: Instant,
    calm: Option<Calm>,
    sessions: Sessions,
    is_stopping: bool,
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
        archive: Archive::default(),
        peers: Peers::default(),
        passwords: PasswordFile::open(&config),
        poolers: Poolers::default(),
        slots: Slots::open(&config),
        losses: Losses::open(&config),
        corrections: Corrections::default(),
        inspection: Inspection::default(),
        census: Census::default(),
        logins: Logins::default(),
        monitor: SharedMonitor { monitor: Arc::default(), began: Instant::now() },
        config,
        node,
        journal,
        events,
        postmaster: None,
        sql: None,
        observer: Observer::default(),
        awaited_receiver: None,
        refusals: Refusals::default(),
        restore_deadline: Deadline::default(),
        self_test: SelfTest::default(),
        outside: Evidence::default(),
        comparison: Comparison::default(),
        has_unproven_copy: false,
        replication: Replication::default(),
        needs_replies: false,
        upstream: None,
        job: None,
        restore_command: String::new(),
        kept_data: Vec::new(),
        deletion: None,
        wal_end: None,
        checked: Checked::default(),
        settings_refusal: None,
        starts: Starts::default(),
        reloads: 0,
        reload_error: None,
        unusable_files: None,
        role_hash: None,
        upkeep_at: None,
        checked_at: None,
        reloaded_at: Instant::now(),
        error: None,
        notice: None,
        last_report: Report::default(),
        changed_at: Instant::now(),
        calm: None,
        sessions: Sessions::default(),
        is_stopping: false,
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
            if self.is_stopping && self.postmaster.is_none() && self.archive.wind_down() {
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
                pause = MEDIUM_PAUSE;
                if self.postmaster.as_ref().is_some_and(|server| !server.is_stopping()) {
                    self.stop_server();
                }
                continue;
            }

            pause = match self.step() {
                Ok(pause) => pause,
                Err(error) => {
                    self.note_error(&error);
                    self.calm = None;
                    MEDIUM_PAUSE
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
        let Some(postmaster) = &mut self.postmaster else { return };
        let policy = &self.config.policy;

        let senders = self.observer.senders.iter();
        let eligible = senders.filter(|(node, _)| policy.members.may_lead(node));
        let successors = eligible.map(|(_, pid)| *pid).collect();
        postmaster
            .stop(Shutdown::with_successors(successors).awaiting(self.observer.consumers.clone()));
    }

    fn watch_shutdown(&mut self) {
        let Some(postmaster) = &mut self.postmaster else { return };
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
        if let Some(pid) = self.observer.receiver_pid
            && self.awaited_receiver.replace(pid) != Some(pid)
        {
            let events = self.events.clone();
            shortage::thread(move || {
                processes::await_exit(pid);
                // A full queue wakes the loop as well.
                let _ = events.try_send(Event::Wake);
            });
        }

        if self.dozes_since().is_some() {
            return self.doze(inbox, pause);
        }
        inbox.recv_timeout(pause).ok()
    }

    /// Keeps an error for the member's report, and writes it to the journal unless it repeats the previous one.
    fn note_error(&mut self, error: &anyhow::Error) {
        let text = format!("{error:#}");
        if self.error.as_ref().is_none_or(|(known, _)| *known != text) {
            self.journal.note(&text);
        }
        self.error = Some((text, Instant::now()));
    }

    fn handle(&mut self, event: Event) {
        let now = self.now();
        self.calm = None;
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
                self.census.ask(asked_ms);
                // The upkeep lists the slots.
                self.upkeep_at = None;
            }
            Event::RecordWritten(result) => self.record_written(now, result),
            Event::JobEnded(result) => {
                let Some((job, _)) = self.job.take() else { return };
                self.job_ended(now, &job, result);
            }
            Event::ServerEnded(reason) => self.server_ended(reason),
            Event::PoolersPaused => self.member.poolers_paused(now),
        }
        self.changed_at = Instant::now();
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
            self.restore_command = order.command;
            self.member.order_restore(order.id);
        }
        if request == Request::Reload {
            self.reload_on_request();
        }
        self.member.request(self.now(), request);
        Ok(())
    }

    fn server_ended(&mut self, reason: String) {
        let was_asked = self.postmaster.take().is_some_and(|server| server.is_stopping());
        self.sql = None;
        self.upstream = None;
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
        if let Err(error) = settings::retire_rejected_certificate(&self.config, &reason) {
            self.note_error(&error);
        }
        let is_port_taken = diagnosis::is_port_taken(&reason);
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
            match self.cluster.publish(&report, score, is_missing) {
                Ok(_) => is_published = true,
                Err(error) => self.note_error(&error),
            }
            self.track_losses(shared, report.state).unwrap_or_else(|error| self.note_error(&error));
        }
        let publication = if is_published {
            Publication::Done
        } else if let Some((reason, _)) = &self.error {
            Publication::Failed(reason.clone())
        } else {
            Publication::Pending
        };
        self.monitor.lock().step_ended(&health, publication);
        action_result?;

        if local.is_replaced && matches!(report.state, State::Primary | State::Streaming) {
            self.directory.accept_files()?;
        }
        Ok(if has_acted { PAUSE_AFTER_ACTION } else { self.idle_pause(report.state, is_steady) })
    }

    /// Reads the state that the members share, and passes the cluster's settings and requests to the member. Returns
    /// `None` if the cluster cannot be read.
    fn read_cluster(&mut self) -> Option<Shared> {
        let previous_record = self.cluster.record.clone();
        let shared = self.cluster.read(self.dozes_since().is_some());
        if let Err(error) = &shared {
            self.note_error(error);
        }
        if self.cluster.record != previous_record {
            self.changed_at = Instant::now();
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
            self.changed_at = Instant::now();
        }
        self.last_report = report.clone();
    }

    /// The pause after a step without an action.
    fn idle_pause(&self, state: State, is_steady: bool) -> Duration {
        let is_quiet = self.changed_at.elapsed() >= BUSY_TIME;
        let pause = match (is_steady, is_quiet) {
            (true, true) => LONG_PAUSE,
            (true, false) | (false, true) => MEDIUM_PAUSE,
            (false, false) => SHORT_PAUSE,
        };
        if state == State::Primary { pause.min(PRIMARY_PAUSE) } else { pause }
    }

    /// Collects the member's input about this node: its data directory, its server and its job.
    fn observe(&mut self) -> Local {
        let job = self.job.as_ref().map(|(job, _)| job.clone());
        let data = match &job {
            Some(job) if job.replaces_data() => Data::Unusable,
            // Data that cannot be read must not be replaced.
            _ => self.directory.observe(&self.installation).unwrap_or_else(|error| {
                self.note_error(&error);
                Data::Foreign
            }),
        };

        let is_replaced = job.is_none() && self.directory.marker.is_replaced();
        // Tainted data has WAL from a promotion that no member performed. Tell the operator here: the member may stop
        // the server for that reason before `ask_server` has ever seen it as a primary.
        if matches!(&data, Data::Present(files) if files.is_tainted) && !is_replaced {
            self.notice(PROMOTED_BY_HAND);
        }

        let server = match &self.postmaster {
            None => Server::Down,
            Some(postmaster) if postmaster.is_stopping() => Server::Stopping(postmaster.role),
            Some(Postmaster { role, .. }) => {
                let starting = Server::Starting(*role);
                self.ask_server().unwrap_or(starting)
            }
        };

        self.wal_end = server.log().map(|log| log.position).or(self.wal_end);
        let upstream = self.upstream.clone();
        let stored = self.directory.stored();
        self.watch_stream(&server);
        let symptoms = self.symptoms(&data, &server);
        Local {
            symptoms,
            data,
            is_replaced,
            server,
            upstream,
            job,
            stored,
            noted_serial: self.directory.marker.noted_serial,
            staged: self.directory.staged.clone(),
            has_room: room::has_room_for_primary(&self.config.place),
        }
    }

    /// Queries the running server for its state. Returns `None` if it does not respond yet.
    fn ask_server(&mut self) -> Option<Server> {
        // Keep the connection open, in case clients use up all connection slots.
        let open_session = self.sql.take().filter(|sql| !sql.is_closed());
        let sql = match open_session {
            Some(sql) => sql,
            None if self.is_ready() => Connection::open(&self.config, QUERY_TIME).ok()?,
            None => return None,
        };

        let known = Known {
            installation: &self.installation,
            data: &self.config.place.data,
            segment_bytes: self.directory.segment_bytes(),
            quorum: &self.replication.quorum,
            has_upstream: self.upstream.is_some(),
            nodes: &self.cluster.nodes,
        };
        let observed = self.observer.observe(&sql, &known);
        self.sql = Some(sql);

        // A signal may have stopped the backend of this session. The member needs the session to notice any other
        // stall.
        if let Err(error) = &observed
            && matches!(error.downcast_ref(), Some(super::sql::Error::TimedOut))
        {
            self.observer.resume_session();
        }

        let server = observed.ok()?;
        let role = server.role()?;
        if let Some(postmaster) = &mut self.postmaster {
            postmaster.role = role;
        }
        self.starts.succeeded();
        if role == Role::Primary && !self.replication.is_primary {
            self.notice(PROMOTED_BY_HAND);
        }

        // A server that answers queries has reached a consistent state after its copy or rewind.
        let updated = self.directory.update(|marker| {
            marker.is_copied = false;
            marker.is_rewound = false;
        });
        updated.unwrap_or_else(|error| self.note_error(&error));
        Some(server)
    }

    /// Whether the server accepts connections. This is checked first, because each refused connection would cost a
    /// process and a line in the server's log.
    fn is_ready(&self) -> bool {
        processes::is_ready(&self.config.place.data)
    }

    /// Shows a notice in the member's report. A notice that keeps being repeated is written to the journal only once.
    fn notice(&mut self, text: &str) {
        if self.notice.as_ref().is_none_or(|(last, at)| last != text || at.elapsed() >= CHECK_EVERY)
        {
            self.journal.note(text);
        }
        self.notice = Some((text.to_owned(), Instant::now()));
    }
}
