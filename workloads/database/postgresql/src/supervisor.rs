//! An instance's long-running supervisor. Its loop observes the state, steps the member and executes the
//! decision.

mod configure;
mod duties;
mod effects;
mod report;
mod setup;
mod stalls;
mod upkeep;

use std::path::PathBuf;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, bail};
use database_replication::login::Refusal;
use database_replication::monitor::{Faults, Monitor, Publication};
use database_replication::shutdown::Shutdown;
use database_replication::{Data, Decision, Job, Local, Member, Position, Report};
use database_replication::{Request, Role, Server, State};

use super::archive::Archive;
use super::cluster::{self, Cluster};
use super::config::Config;
use super::control::{self, Order, Status};
use super::directory::{Control, Directory};
use super::histories::Comparison;
use super::inspection::Inspection;
use super::installation::Installation;
use super::jobs::Signals;
use super::journal::Journal;
use super::logins::Logins;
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
use super::settings::{self, Replication};
use super::slots::Slots;
use super::sql::Connection;
use super::watchdog::Watchdog;
use super::{METADATA, diagnosis, jobs, room};
use resource_agents_agents::ocf::Context;

/// The time between steps. It grows once the member is steady, and once nothing has changed for [`BUSY_TIME`].
const PAUSES: [Duration; 3] =
    [Duration::from_millis(10), Duration::from_millis(100), Duration::from_millis(500)];
/// The longest pause of a primary, which bounds the age of what it remembers as acknowledged.
const PRIMARY_PAUSE: Duration = Duration::from_millis(200);
/// How often a pausing standby checks that its WAL receiver exists.
const RECEIVER_POLL: Duration = Duration::from_millis(50);
const BUSY_TIME: Duration = Duration::from_secs(2);
const UPKEEP_EVERY: Duration = Duration::from_secs(1);
/// Settings are checked this often, and in each maintenance run for some time after a reload.
const CHECK_EVERY: Duration = Duration::from_secs(10);
const PROMOTED_BY_HAND: &str = "it was promoted by hand, and is being converted back to a standby";

enum Event {
    Wake,
    Order(Order),
    Written(anyhow::Result<()>),
    JobEnded(anyhow::Result<()>),
    ServerEnded(String),
    PoolersPaused,
}

/// Shared with the threads that answer for the loop.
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
    node: String,
    journal: Journal,
    events: SyncSender<Event>,
    monitor: SharedMonitor,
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
    inspection: Inspection,
    logins: Logins,
    postmaster: Option<Postmaster>,
    sql: Option<Connection>,
    observer: Observer,
    refusals: Refusals,
    self_test: SelfTest,
    outside: Evidence,
    comparison: Comparison,
    /// The data comes from `copy_command`, and has not streamed yet.
    has_unproven_copy: bool,
    replication: Replication,
    /// The quorum has changed, so commits that wait may have their copies already.
    needs_replies: bool,
    upstream: Option<String>,
    job: Option<(Job, Arc<Signals>)>,
    /// The shell command of the latest order to restore.
    restore_command: String,
    /// The directories that restores and rebuilds have moved aside.
    kept_data: Vec<PathBuf>,
    deletion: Option<JoinHandle<anyhow::Result<()>>>,
    /// The end of the WAL when the server last responded.
    end: Option<Position>,
    checked: Checked,
    settings_refusal: Option<Refusal>,
    /// The number of requests to reload, and why the latest has failed.
    reloads: u32,
    reload_error: Option<String>,
    /// When this supervisor last tried to close the order to create the database.
    order_closed_at: Option<Instant>,
    /// The password hash that this supervisor gave the replication role, unless that has to be done again.
    role_hash: Option<String>,
    upkeep_at: Option<Instant>,
    checked_at: Option<Instant>,
    reloaded_at: Instant,
    /// The last failure of the driver itself, until a step succeeds.
    error: Option<(String, Instant)>,
    /// A manual change that was reverted.
    notice: Option<(String, Instant)>,
    last: Report,
    changed_at: Instant,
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
    let (events, inbox) = sync_channel(64);
    let (journal, wake) = (Journal::of(&config.place), events.clone());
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
        inspection: Inspection::default(),
        logins: Logins::default(),
        monitor: SharedMonitor { monitor: Arc::default(), began: Instant::now() },
        config,
        node,
        journal,
        events,
        postmaster: None,
        sql: None,
        observer: Observer::default(),
        refusals: Refusals::default(),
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
        end: None,
        checked: Checked::default(),
        settings_refusal: None,
        reloads: 0,
        reload_error: None,
        order_closed_at: None,
        role_hash: None,
        upkeep_at: None,
        checked_at: None,
        reloaded_at: Instant::now(),
        error: None,
        notice: None,
        last: Report::default(),
        changed_at: Instant::now(),
        is_stopping: false,
    };
    let (monitor, events, watchdog) =
        (supervisor.monitor.clone(), supervisor.events.clone(), supervisor.watchdog.clone());
    std::thread::Builder::new().spawn(move || {
        control::serve(&listener, |order| answer(order, &monitor, &events, &watchdog))
    })?;

    let monitor = supervisor.monitor.clone();
    let watchdog = supervisor.watchdog.clone();
    let amender = supervisor.cluster.amender();
    std::thread::Builder::new()
        .spawn(move || stalls::report_for_hung_loop(&monitor, &watchdog, &amender))?;

    supervisor.journal.note("instance starting");
    if supervisor.directory.marker.was_damaged {
        supervisor.journal.note("state.json is damaged, and is written anew");
    }
    supervisor.apply_settings();
    supervisor.run(&inbox);
    supervisor.progress.finish();
    Ok(())
}

fn answer(
    order: Order,
    monitor: &SharedMonitor,
    events: &SyncSender<Event>,
    watchdog: &Watchdog,
) -> Status {
    match order {
        Order::Promote => monitor.lock().order(Role::Primary),
        Order::Demote => monitor.lock().order(Role::Standby),
        Order::Status | Order::Configure(_) | Order::Stop => {}
    }
    let faults = Faults { hang: watchdog.hang(), write_error: watchdog.write_error() };
    let status = monitor.lock().status(monitor.now(), faults);

    if !matches!(order, Order::Status) {
        // Send from another thread, because the queue may be full and this thread must not block.
        let events = events.clone();
        std::thread::spawn(move || events.send(Event::Order(order)).is_ok());
    }
    status
}

impl Supervisor {
    fn now(&self) -> Duration {
        self.monitor.now()
    }

    fn run(&mut self, inbox: &Receiver<Event>) {
        let mut pause = Duration::ZERO;
        while !(self.is_stopping && self.postmaster.is_none() && self.archive.wind_down()) {
            let first = self.await_event(inbox, pause);
            first.into_iter().chain(inbox.try_iter().take(64)).for_each(|event| self.handle(event));
            self.monitor.lock().step_begins(self.now());
            self.watch_shutdown();
            if self.is_stopping {
                pause = PAUSES[1];
                if self.postmaster.as_ref().is_some_and(|server| !server.is_stopping()) {
                    self.stop_server();
                }
                continue;
            }
            pause = self.step().unwrap_or_else(|error| {
                self.failed(&error);
                PAUSES[1]
            });
        }

        self.hand_over_ledger().unwrap_or_else(|error| self.failed(&error));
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

    /// Nobody would be left to resume the poolers after the last instance. Each withdraws its report before it
    /// looks for others, so one of several that stop together finds none.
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

    /// The exit of the WAL receiver also ends the pause, because a crashed primary waits for this standby's answer.
    fn await_event(&mut self, inbox: &Receiver<Event>, pause: Duration) -> Option<Event> {
        let Some(receiver) = self.observer.receiver_pid.take() else {
            return inbox.recv_timeout(pause).ok();
        };

        let began = Instant::now();
        loop {
            let left = pause.saturating_sub(began.elapsed());
            let event = inbox.recv_timeout(left.min(RECEIVER_POLL)).ok();
            if event.is_some() || left <= RECEIVER_POLL || !super::processes::exists(receiver) {
                return event;
            }
        }
    }

    fn failed(&mut self, error: &anyhow::Error) {
        let text = format!("{error:#}");
        if self.error.as_ref().is_none_or(|(known, _)| *known != text) {
            self.journal.note(&text);
        }
        self.error = Some((text, Instant::now()));
    }

    fn handle(&mut self, event: Event) {
        let now = self.now();
        match event {
            Event::Wake | Event::Order(Order::Status) => return,
            Event::Order(order @ (Order::Promote | Order::Demote)) => {
                let role =
                    if matches!(order, Order::Promote) { Role::Primary } else { Role::Standby };
                self.journal.note(&format!("the cluster assigned the role {role:?}"));
                self.member.set_role(now, role);
                self.role_hash = None;
                self.monitor.lock().order_delivered();
            }
            Event::Order(Order::Configure(environment)) => {
                match config_of(&context_of(environment)) {
                    Ok(config) => self.configure(config),
                    Err(error) => self.failed(&error),
                }
            }
            Event::Order(Order::Stop) => self.is_stopping = true,
            Event::Written(result) => {
                result.iter().for_each(|()| self.journal.note("record written"));
                if let Err(error) = &result {
                    self.journal.note(&format!("cannot write the record: {error:#}"));
                }
                self.cluster.forget();
                self.member.write_ended(now, result.is_ok());
                if result.is_err_and(|error| super::cluster::is_lack_of_quorum(&error)) {
                    self.member.write_lacked_quorum(now);
                }
            }
            Event::JobEnded(result) => {
                let Some((job, _)) = self.job.take() else { return };
                let result = result.map_err(|error| format!("{error:#}"));
                self.journal.note(&format!(
                    "{job:?} finished: {}",
                    result.as_ref().map_or_else(|e| e.as_str(), |()| "done")
                ));
                if job.replaces_data() {
                    self.end = self.end.filter(|_| result.is_err());
                    self.reopen_data().unwrap_or_else(|error| self.failed(&error));
                }
                self.member.job_ended(
                    now,
                    &job,
                    result.map_err(|reason| jobs::classify(&job, reason)),
                );
            }
            Event::ServerEnded(reason) => self.server_ended(reason),
            Event::PoolersPaused => self.member.poolers_paused(now),
        }
        self.changed_at = Instant::now();
    }

    /// New data may be of another major version, and has its own login rules.
    fn reopen_data(&mut self) -> anyhow::Result<()> {
        self.directory.reopen()?;
        self.installation = Installation::find(&self.config)?;
        self.locate_logins();
        Ok(())
    }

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
        self.directory.reopen().unwrap_or_else(|error| self.failed(&error));

        // A server may crash or be killed while it shuts down. Its next start is then a crash recovery.
        if was_asked
            && let Ok(control) = Control::read(&self.installation, &self.config.place.data)
            && control.is_shut_down()
        {
            self.journal.note("the server exited: as requested");
            return;
        }

        self.journal.note(&format!("the server exited: {reason}"));
        if !was_asked && diagnosis::is_damage(&reason) {
            self.member.server_rejected_data();
        }
        if let Err(error) = settings::retire_rejected_certificate(&self.config, &reason) {
            self.failed(&error);
        }
        let is_port_taken = diagnosis::is_port_taken(&reason);
        self.member.server_ended(self.now(), reason);
        if is_port_taken {
            self.member.server_lacked_port();
        }
    }

    /// Returns the time until the next step.
    fn step(&mut self) -> anyhow::Result<Duration> {
        let record = self.cluster.record.clone();
        let shared = self.cluster.read().inspect_err(|error| self.failed(error)).ok();
        if record != self.cluster.record {
            self.changed_at = Instant::now();
        }
        if shared.is_some() {
            self.member.set_hands_off(self.now(), self.cluster.is_hands_off);
            self.member.set_distant(self.cluster.distant_from(&self.node));
            self.member.set_abandoned(self.cluster.abandoned.clone());
            self.follow_added_nodes();
            self.take_request().unwrap_or_else(|error| self.failed(&error));
            self.close_creation_order();
        }

        let local = self.observe();
        self.prompt_replies(&local.server).unwrap_or_else(|error| self.failed(&error));
        let decision = self.member.step(self.now(), &local, shared.as_ref());
        self.progress.update(self.member.progress());
        let Decision { action, mut report, score, health, is_steady, probes } = decision;
        if let Some(shared) = &shared {
            self.peers.probe(&probes, &shared.reports, &self.config, &self.installation);
        }
        self.complete(&mut report);
        self.step_duties(&local, shared.as_ref(), &mut report);
        if (report.state, &report.problem) != (self.last.state, &self.last.problem) {
            let problem =
                report.problem.as_ref().map(|text| format!(": {text}")).unwrap_or_default();
            self.journal.note(&format!("{}{problem}", report.state.name()));
            self.changed_at = Instant::now();
        }
        self.last = report.clone();
        self.monitor.lock().decided(&health);

        let has_acted = action.is_some();
        let done = action.map_or(Ok(()), |action| self.carry_out(action, shared.as_ref()));
        // Standbys connect as soon as they learn of a new primary.
        self.upkeep(&local, shared.as_ref(), report.state)
            .unwrap_or_else(|error| self.failed(&error));
        let is_published = shared.as_ref().is_some_and(|shared| {
            let is_missing = !shared.reports.contains_key(&self.node);
            self.cluster
                .publish(&report, score, is_missing)
                .inspect_err(|error| self.failed(error))
                .is_ok()
        });
        let publication = match &self.error {
            _ if is_published => Publication::Done,
            Some((reason, _)) => Publication::Failed(reason.clone()),
            None => Publication::Pending,
        };
        self.monitor.lock().step_ended(&health, publication);
        done?;

        if local.is_replaced && matches!(report.state, State::Primary | State::Streaming) {
            self.directory.accept_files()?;
        }
        if has_acted {
            return Ok(PAUSES[0] / 10);
        }
        let is_calm = self.changed_at.elapsed() >= BUSY_TIME;
        let pause = PAUSES[usize::from(is_steady) + usize::from(is_calm)];
        Ok(if report.state == State::Primary { pause.min(PRIMARY_PAUSE) } else { pause })
    }

    fn observe(&mut self) -> Local {
        let job = self.job.as_ref().map(|(job, _)| job.clone());
        let data = match &job {
            Some(job) if job.replaces_data() => Data::Unusable,
            // Data that cannot be read must not be replaced.
            _ => self.directory.observe(&self.installation).unwrap_or_else(|error| {
                self.failed(&error);
                Data::Foreign
            }),
        };
        let is_replaced = job.is_none() && self.directory.marker.is_replaced();
        // The server may be stopped because of this before it is ever seen as a primary.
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
        self.end = server.log().map(|log| log.position).or(self.end);
        let (upstream, stored) = (self.upstream.clone(), self.directory.stored());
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

    fn ask_server(&mut self) -> Option<Server> {
        // Keep the connection open, in case clients use up all connection slots.
        let sql = self.sql.take().filter(|sql| !sql.is_closed());
        let sql = sql.or_else(|| {
            self.is_ready().then(|| Connection::open(&self.config, QUERY_TIME).ok())?
        })?;
        let known = Known {
            installation: &self.installation,
            data: &self.config.place.data,
            segment_bytes: self.directory.control().segment_bytes(),
            quorum: &self.replication.quorum,
            has_upstream: self.upstream.is_some(),
            nodes: &self.cluster.nodes,
        };
        let observed = self.observer.observe(&sql, &known);
        self.sql = Some(sql);

        // Without its own session, the member would notice no other stall.
        if let Err(error) = &observed
            && matches!(error.downcast_ref(), Some(super::sql::Error::TimedOut))
        {
            self.observer.resume_session();
        }

        let server = observed.ok();
        let role = server.as_ref()?.role()?;
        self.postmaster.iter_mut().for_each(|postmaster| postmaster.role = role);
        if role == Role::Primary && !self.replication.is_primary {
            self.notice(PROMOTED_BY_HAND);
        }
        let consistent =
            self.directory.update(|marker| (marker.is_copied, marker.is_rewound) = (false, false));
        consistent.unwrap_or_else(|error| self.failed(&error));
        server
    }

    /// A refused connection would cost a process and a line in the server's log.
    fn is_ready(&self) -> bool {
        super::processes::is_ready(&self.config.place.data)
    }

    fn notice(&mut self, text: &str) {
        if self.notice.as_ref().is_none_or(|(last, at)| last != text || at.elapsed() >= CHECK_EVERY)
        {
            self.journal.note(text);
        }
        self.notice = Some((text.to_owned(), Instant::now()));
    }
}
