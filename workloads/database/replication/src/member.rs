//! The state machine of one instance.
//!
//! It is level-triggered: each step compares the desired role with the observed state and returns at most one
//! action. The driver steps it again after that action, after any event, and periodically.

mod abandoned;
mod commit_waits;
mod flow;
mod hand_back;
mod hands_off;
mod leave;
mod loss;
mod missing_data;
mod outside;
mod poolers;
mod primary;
mod promotion;
mod readiness;
mod reads;
mod recovery;
mod relief;
mod restore;
mod score;
mod stalls;
mod standby;

use std::collections::BTreeSet;
use std::time::Duration;

use self::commit_waits::CommitWaits;
use self::hand_back::HandBack;
pub use self::poolers::DRAIN_TIME;
use self::recovery::Recovery;
use crate::pace::Meter;
use crate::stopwatch::Stopwatch;
use crate::voters::Voters;
use crate::{Data, Files, Job, Local, Policy, Quorum, Record, Repair, Report, Reports, Request};
use crate::{JobError, Position, Progress, Replay, Role, Server, State, election};

/// How long a condition must persist before it is reported as a problem.
const PROBLEM_AFTER: Duration = Duration::from_secs(5);
/// How long a promotion request stays valid.
const REQUEST_TIME: Duration = Duration::from_secs(60);
/// Initial and maximum delay of the exponential backoff after failed starts and jobs.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(30));
/// Retry delay after a failed write of the record.
const WRITE_PAUSE: Duration = Duration::from_millis(200);

/// The shared state, as this node last read it from the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Shared {
    /// `None` until the database has been created.
    pub record: Option<Record>,
    /// The reports of the nodes in this partition.
    pub reports: Reports,
}

/// Work for the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Replace the record if it still equals [`Shared::record`], then call [`Member::write_ended`]. After a
    /// success, the next step must see the new record or a later one.
    Write(Record),
    /// Persist a copy of the record on this node.
    Store(Record),
    /// Persist, together with that copy, the serial of the record that this member is about to write.
    NoteSerial(u64),
    /// Discard the stored state, which describes other files than those in the data directory.
    Adopt,
    /// Discard the stored record, because the database follows an outside primary from now on.
    Forget,
    /// Start the server. A standby gets no upstream and [`Quorum::closed`]; a primary keeps its last quorum.
    Start(Role),
    /// Stop the server gracefully, or forcibly after a timeout.
    Stop,
    /// Stop the server without a shutdown.
    Kill,
    /// End what holds up the standby's replay: a pause, conflicting queries, or suspended processes.
    ReleaseReplay,
    /// End the primary's replication connection with this node.
    Disconnect(String),
    /// Set the standby's upstream.
    Follow(Option<String>),
    /// Promote the standby onto this timeline.
    Promote(u32),
    /// Set the primary's quorum.
    Enforce(Quorum),
    /// Begin a job, and call [`Member::job_ended`] when it ends. A copy discards the stored record with the data.
    Begin(Job),
    /// Make the running [`Job::Restore`] fail. This is repeated until it has ended.
    CancelJob,
    /// Forget the [`Staged`](crate::Staged) restore. The former data stays where it was moved.
    FinishRestore,
    /// Delete the data that has been moved aside.
    Discard,
    /// Pause the poolers, and call [`Member::poolers_paused`].
    PausePoolers,
    /// Resume the poolers, and retry until that succeeds.
    ResumePoolers {
        /// Wait for the primary's floating address first. Until then it may lead to the former primary.
        awaits_address: bool,
    },
}

/// The state reported to the cluster manager.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Health {
    /// Running in this role. A standby may be waiting for data or for a primary.
    Is(Role),
    /// A promotion or demotion is in progress.
    Changing,
    /// The instance should be the primary but cannot be, for the given reason.
    Failed(String),
}

/// The result of a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    pub action: Option<Action>,
    /// The driver adds the details and publishes it.
    pub report: Report,
    /// The promotion score, if this instance may be promoted.
    pub score: Option<u32>,
    pub health: Health,
    /// No change is expected soon, so the next step can be delayed.
    pub is_steady: bool,
    /// The members with which the driver should keep trying a replication connection.
    pub probes: Vec<String>,
}

/// The inputs of a step.
#[derive(Clone, Copy)]
struct View<'a> {
    now: Duration,
    local: &'a Local,
    /// `None` while the cluster is unreachable.
    shared: Option<&'a Shared>,
}

impl<'a> View<'a> {
    /// The record, and the report of its primary if that is running.
    fn primary(self) -> Option<(&'a Record, &'a Report)> {
        let shared = self.shared?;
        let record = shared.record.as_ref()?;
        Some((record, election::running_primary(record, &shared.reports)?))
    }
}

/// The outcome of the role-specific logic.
enum Next {
    Do(Action),
    Steady,
    /// Waiting for an operation or a precondition. The text is reported if the wait persists.
    Wait(String),
    /// Like `Wait`, but only an operator or another node can resolve it.
    Stuck(String),
}

/// Failure count and retry backoff.
#[derive(Clone, Default)]
struct Attempts {
    failures: u32,
    next: Duration,
    reason: String,
    /// The latest start has failed because another program has the server's port.
    is_port_taken: bool,
}

impl Attempts {
    fn failed(&mut self, now: Duration, reason: String) {
        let pause = BACKOFF.0.saturating_mul(1 << self.failures.min(16)).min(BACKOFF.1);
        // The first failure is retried immediately, because most failures are crashes.
        let pause = if self.failures == 0 { Duration::ZERO } else { pause };
        let failures = self.failures.saturating_add(1);
        *self = Attempts { failures, next: now + pause, reason, is_port_taken: false };
    }
}

/// The state machine of one instance. Times are relative to its creation.
#[derive(Clone)]
pub struct Member {
    name: String,
    policy: Policy,
    wanted: Role,
    /// The last record that this member wrote since its promotion was requested.
    written: Option<Record>,
    writing: Option<Record>,
    /// The last write failed but may still take effect.
    is_in_doubt: bool,
    write_after: Duration,
    /// Set once the requested promotion has completed.
    term: Option<primary::Term>,
    failure: Option<String>,
    /// Why this primary asks to be replaced. It serves until the cluster acts, which it does not in maintenance mode.
    resignation: Option<String>,
    promotion: promotion::Promotion,
    standby: standby::Standby,
    recovery: Recovery,
    progress: Progress,
    /// The opposite of [`Report::is_unconfirmed`].
    is_confirmed: bool,
    /// The primary's position when this server began to stream.
    confirmed_at: Option<Position>,
    voters: Voters,
    /// The nodes in other sites.
    distant: BTreeSet<String>,
    abandoned: BTreeSet<String>,
    /// The last result of [`Member::is_best_survivor`].
    succeeds_abandoned: bool,
    flow: flow::Flow,
    commit_waits: CommitWaits,
    relief: relief::Relief,
    stalls: stalls::Stalls,
    poolers: poolers::Poolers,
    readiness: readiness::Readiness,
    reads: reads::Reads,
    replay_meter: Meter,
    /// After a demotion, the server may stay down until then: see [`Member::expects_stop`].
    rests_until: Option<Duration>,
    restore: Option<restore::Restore>,
    hand_back: HandBack,
    following: outside::Following,
    is_hands_off: bool,
    wants_discard: bool,
    starts: Attempts,
    jobs: Attempts,
    /// Apart from `jobs`, so that undoing a failed creation from a backup does not end its backoff.
    undos: Attempts,
    /// The server was started and no stop was requested.
    should_run: bool,
    wants_restart: bool,
    /// Runs while [`Member::is_leaving`].
    leaving: Stopwatch,
    /// A promotion request and its expiry time.
    bid: Option<(Request, Duration)>,
    waiting_since: Option<Duration>,
    waiting_for: String,
    score: Option<u32>,
}

impl Member {
    /// Creates a standby on the node `name`, with its server down. `progress` is the last persisted
    /// value of [`Member::progress`].
    pub fn new(name: &str, policy: Policy, progress: Progress) -> Member {
        Member {
            name: name.to_owned(),
            policy,
            wanted: Role::Standby,
            written: None,
            writing: None,
            is_in_doubt: false,
            write_after: Duration::ZERO,
            term: None,
            failure: None,
            resignation: None,
            promotion: promotion::Promotion::default(),
            standby: standby::Standby::default(),
            recovery: Recovery::default(),
            progress,
            is_confirmed: false,
            confirmed_at: None,
            voters: Voters::default(),
            distant: BTreeSet::new(),
            abandoned: BTreeSet::new(),
            succeeds_abandoned: false,
            flow: flow::Flow::default(),
            commit_waits: CommitWaits::default(),
            relief: relief::Relief::default(),
            stalls: stalls::Stalls::default(),
            poolers: poolers::Poolers::default(),
            readiness: readiness::Readiness::default(),
            reads: reads::Reads::default(),
            replay_meter: Meter::default(),
            rests_until: None,
            restore: None,
            hand_back: HandBack::default(),
            following: outside::Following::default(),
            is_hands_off: false,
            wants_discard: false,
            starts: Attempts::default(),
            jobs: Attempts::default(),
            undos: Attempts::default(),
            should_run: false,
            wants_restart: false,
            leaving: Stopwatch::default(),
            bid: None,
            waiting_since: None,
            waiting_for: String::new(),
            score: None,
        }
    }

    /// What the driver persists after each step, without waiting for the disk.
    pub fn progress(&self) -> &Progress {
        &self.progress
    }

    /// Changes the settings. Operations that failed with the old ones are retried immediately.
    pub fn configure(&mut self, policy: Policy) {
        self.policy = policy;
        self.starts.next = Duration::ZERO;
        self.jobs.next = Duration::ZERO;
    }

    /// Called when the cluster manager promotes or demotes this instance.
    pub fn set_role(&mut self, now: Duration, role: Role) {
        if role == self.wanted {
            return;
        }
        self.wanted = role;
        self.failure = None;
        self.resignation = None;
        self.waiting_since = None;
        self.recovery = Recovery::default();

        // Every promotion has its own election, and an operator's consent to a loss covers only one.
        let is_forced = self.accepts_loss(now);
        self.promotion = promotion::Promotion::new(now, is_forced);
        self.bid = None;
        self.succeeds_abandoned = false;
        self.written = None;

        // A demotion keeps the term until the server has stopped.
        if role == Role::Primary {
            self.term = None;
            self.fail_restore("the instance was promoted");
        }
    }

    /// Accepts an operator's request. [`Request::Restore`] needs [`Member::order_restore`] too.
    pub fn request(&mut self, now: Duration, request: Request) {
        match request {
            Request::Restart => self.wants_restart = true,
            // The driver carries these out.
            Request::Restore | Request::Reload => {}
            Request::CancelRestore => self.fail_restore("it was cancelled"),
            Request::Discard => self.wants_discard = true,
            Request::HandBack if self.hand_back.is_final() => {}
            Request::HandBack => self.hand_back = HandBack::Asked,
            _ if self.wanted == Role::Primary => {}
            Request::Rebuild => self.standby.rebuild(),
            Request::Switchover | Request::AcceptDataLoss => {
                self.bid = Some((request, now + REQUEST_TIME));
            }
        }
        self.reset_backoff();
    }

    fn reset_backoff(&mut self) {
        self.starts = Attempts::default();
        self.jobs = Attempts::default();
        self.undos = Attempts::default();
    }

    /// Reports the result of [`Action::Write`].
    pub fn write_ended(&mut self, now: Duration, succeeded: bool) {
        let record = self.writing.take();
        self.is_in_doubt = !succeeded;
        if succeeded {
            self.promotion.without_quorum_since = None;
        }

        if !succeeded {
            self.write_after = now + WRITE_PAUSE;
        } else if self.wanted == Role::Primary {
            self.written = record;
        } else {
            self.written = None;
        }
    }

    /// Reports, in addition to [`Member::write_ended`], that the write was refused for lack of quorum.
    pub fn write_lacked_quorum(&mut self, now: Duration) {
        self.promotion.without_quorum_since.get_or_insert(now);
    }

    /// Reports the result of [`Action::Begin`].
    pub fn job_ended(&mut self, now: Duration, job: &Job, result: Result<(), JobError>) {
        match (job, result) {
            (Job::Checkpoint, result) => self.voters.checkpoint_ended(result.is_ok()),
            (Job::Verify(_), result) => self.verification_ended(result),
            (Job::Restore { .. }, result) => self.restore_job_ended(result),
            // The remembered positions describe the data that is back.
            (Job::UndoRestore, Ok(())) => {
                self.starts = Attempts::default();
                self.undos = Attempts::default();
            }
            (Job::UndoRestore, Err(error)) => self.undos.failed(now, error.reason().to_owned()),
            (Job::HandBack, result) => {
                self.hand_back = HandBack::Ended(result.map_err(|error| error.reason().to_owned()));
            }
            (_, Ok(())) => {
                // The data was created, copied or rewound, so the remembered positions describe another log.
                self.progress = Progress::default();
                self.is_confirmed = false;
                self.reset_backoff();
                self.waiting_since = None;
                self.standby.repaired(job);
            }
            (_, Err(JobError::Data(reason))) => {
                self.standby.rewind_refused();
                self.jobs.failed(now, reason);
            }
            (_, Err(JobError::Other(reason))) => self.jobs.failed(now, reason),
        }
    }

    /// Reports that the server exited or could not be started. Only a clean shutdown after [`Action::Stop`]
    /// is not reported.
    pub fn server_ended(&mut self, now: Duration, reason: String) {
        // The forced stop of a standby does not count against its next start, which a rewind needs.
        if self.should_run || self.wanted == Role::Primary {
            self.starts.failed(now, reason);
        }
        self.should_run = false;

        // Crash recovery may find less log than the server had.
        self.is_confirmed = false;
        if self.wanted == Role::Primary
            && let Some(term) = &mut self.term
        {
            term.crashed(now);
            self.recovery = Recovery::Asking { since: now };
        }
    }

    /// Reports, in addition to [`Member::server_ended`], that the server named its data as the cause.
    pub fn server_rejected_data(&mut self) {
        self.standby.start_refused();
    }

    /// Reports, after [`Member::server_ended`], that the server could not get its port or socket.
    pub fn server_lacked_port(&mut self) {
        self.starts.is_port_taken = true;
    }

    /// Names the nodes that are known to stand in another site than this one.
    pub fn set_distant(&mut self, nodes: BTreeSet<String>) {
        self.distant = nodes;
    }

    /// Computes the next action.
    pub fn step(&mut self, now: Duration, local: &Local, shared: Option<&Shared>) -> Decision {
        let tainted = self.tainted_by_upstream(local, shared);
        let local = tainted.as_ref().unwrap_or(local);
        self.track(local, shared);
        self.track_stalls(View { now, local, shared });
        self.resignation = self.reason_to_resign(local);
        if let Server::Primary { log, links, .. } = &local.server
            && let Some(written) = &self.written
        {
            let counts = |node: &String| {
                self.policy.members.may_vote(node) || written.quorum.voters.contains(node)
            };
            self.flow.observe(now, log.position.offset, links, written.quorum.copies, counts);
        }
        self.commit_waits.observe(now, &local.server, &local.symptoms.waiting_commits);
        self.track_relief(View { now, local, shared });
        self.track_readiness(View { now, local, shared });
        self.track_reads(View { now, local, shared });
        self.track_pace(now, local);
        self.leaving.observe(now, self.is_leaving());

        // The cluster's copy of this member's own report may be stale.
        let mut shared = shared.cloned();
        if let Some(shared) = &mut shared {
            let own = self.report(local, Some(shared));
            shared.reports.insert(self.name.clone(), own);
        }

        let view = View { now, local, shared: shared.as_ref() };
        self.succeeds_abandoned = self.is_best_survivor(view);
        let next = self.decide(view);
        self.track_poolers(view);

        let is_idle = matches!(next, Next::Steady | Next::Stuck(_));
        let mut action = None;
        let mut problem = None;
        match next {
            Next::Do(wanted) => {
                // A problem that ended with each retry would cause a new plan each time.
                let is_retry = self.is_in_doubt && matches!(wanted, Action::Write(_));
                if is_retry && self.waiting_since.is_some() {
                    problem = self.note_wait(now, self.waiting_for.clone());
                }
                action = self.began(now, self.signed(wanted, local));
            }
            Next::Steady => self.waiting_since = None,
            Next::Wait(reason) | Next::Stuck(reason) => problem = self.note_wait(now, reason),
        }
        if action.is_none() {
            action = self.side_action(local);
        }

        self.score = self.score(view);
        let is_steady = is_idle || (problem.is_some() && !self.is_in_doubt);
        if !self.progress.is_kept {
            problem = self.stall_problem(local).or(problem).or_else(|| self.readiness_problem());
        }
        let report = Report { problem, ..self.report(local, view.shared) };
        Decision {
            action,
            report,
            score: self.score,
            health: self.health(local),
            is_steady,
            probes: self.probes(view),
        }
    }

    fn track_pace(&mut self, now: Duration, local: &Local) {
        let is_free = matches!(local.symptoms.replay, Replay::Active | Replay::Inactive);
        let log = match &local.server {
            Server::Standby { log, .. } if is_free => Some(log),
            _ => None,
        };
        self.replay_meter.observe(now, log);
    }

    /// Whether the server has been down since a demotion. The data is still that of a primary then.
    pub fn is_resting(&self) -> bool {
        self.rests_until.is_some()
    }

    fn decide(&mut self, view: View<'_>) -> Next {
        if self.keeps_hands_off(view.local) {
            return self.stand_by(view);
        }
        if let Some(next) = self.escalate(view) {
            return next;
        }

        match self.wanted {
            Role::Standby => self.be_standby(view),
            Role::Primary if self.failure.is_some() => self.stop_if_primary(view.local),
            Role::Primary if self.term.is_some() => self.be_primary(view),
            Role::Primary => self.promote(view),
        }
    }

    /// Work that waits for a step without another action.
    fn side_action(&mut self, local: &Local) -> Option<Action> {
        if let Some(resume) = self.take_resume() {
            return Some(resume);
        }
        if self.take_release() && !self.is_hands_off {
            return Some(Action::ReleaseReplay);
        }

        // The data of a restore that is under way may still have to return.
        let is_wanted = std::mem::take(&mut self.wants_discard);
        if is_wanted && local.staged.is_none() && self.restore_is_idle(local) {
            return Some(Action::Discard);
        }
        None
    }

    /// Returns the reason for a wait once it has lasted long enough to be a problem.
    fn note_wait(&mut self, now: Duration, reason: String) -> Option<String> {
        // For a standby, all reasons count as one problem: it is not streaming.
        if self.wanted == Role::Primary && reason != self.waiting_for {
            self.waiting_since = None;
        }
        self.waiting_for.clone_from(&reason);

        let since = *self.waiting_since.get_or_insert(now);
        if now >= since + PROBLEM_AFTER { Some(reason) } else { None }
    }

    /// `local` with its data marked as tainted, if the server has followed its upstream onto a timeline that
    /// the member never stored. The upstream may have been promoted by hand, onto a number that the cluster
    /// also uses.
    fn tainted_by_upstream(&self, local: &Local, shared: Option<&Shared>) -> Option<Local> {
        let files = local.files()?;
        let visible = shared.and_then(|shared| shared.record.as_ref());
        // A member that has lost its copy must not win an election with an unrecorded timeline either.
        let stored =
            self.stored(local).or(visible.filter(|record| record.system == files.system))?;

        // A standby follows a primary that is promoted again without the member's help.
        let is_recorded = visible.is_some_and(|record| {
            record.primary == stored.primary && files.newest_timeline <= record.timeline
        });
        let is_tainted = files.newest_timeline > stored.timeline
            && files.unfinished.is_none()
            && local.server.role() != Some(Role::Primary)
            && !is_recorded;
        if !is_tainted {
            return None;
        }

        let data = Data::Present(Files { is_tainted, ..files.clone() });
        Some(Local { data, ..local.clone() })
    }

    /// Whether the timeline of `record` is newer than the stored one. It is stored before it is streamed.
    fn lacks_timeline(&self, local: &Local, record: &Record) -> bool {
        self.stored(local).is_none_or(|stored| stored.timeline < record.timeline)
    }

    /// Records that an action is starting, or suppresses it.
    fn began(&mut self, now: Duration, action: Action) -> Option<Action> {
        match &action {
            Action::Write(_) if self.writing.is_some() || now < self.write_after => return None,
            Action::Write(record) => self.writing = Some(record.clone()),
            Action::Start(_) => {
                self.should_run = true;
                self.rests_until = None;
                self.wants_restart = false;
                self.voters = Voters::default();
                self.flow = flow::Flow::default();
                self.confirmed_at = None;
                self.standby.started_at = now;
            }
            Action::Begin(job) if job.replaces_data() => self.rests_until = None,
            Action::Adopt | Action::Forget => self.progress = Progress::default(),
            Action::CancelJob if now < self.jobs.next => return None,
            Action::CancelJob => self.jobs.next = now + BACKOFF.0,
            Action::Stop | Action::Kill => {
                self.should_run = false;
                // An inquiry is still open if an operator has started the server since its crash.
                self.recovery.restart_inquiry(now);
            }
            // A restart that was meant to repair the stream does not end the problem.
            Action::Follow(Some(_)) if self.standby.has_restarted => {}
            Action::Promote(_) | Action::Follow(Some(_)) => self.waiting_since = None,
            _ => {}
        }
        Some(action)
    }

    /// A number that differs between members and between moments (FNV-1a).
    fn stamp(&self, now: Duration) -> u32 {
        let bytes = self.name.bytes().chain(now.as_nanos().to_le_bytes());
        bytes.fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
    }

    fn bids(&self, now: Duration, request: Request) -> bool {
        self.bid.is_some_and(|(own, end)| own == request && now < end)
    }

    /// Whether an operator has agreed that a promotion of this member loses commits.
    fn accepts_loss(&self, now: Duration) -> bool {
        self.succeeds_abandoned || self.bids(now, Request::AcceptDataLoss)
    }

    fn stop_if_primary(&self, local: &Local) -> Next {
        match local.server {
            Server::Primary { .. } | Server::Starting(Role::Primary) => Next::Do(Action::Stop),
            _ => Next::Wait("the server is being stopped".to_owned()),
        }
    }

    fn fail(&mut self, reason: String) -> Next {
        self.failure = Some(reason.clone());
        Next::Wait(reason)
    }

    fn health(&self, local: &Local) -> Health {
        match (self.wanted, self.failure.as_ref().or(self.resignation.as_ref())) {
            (_, Some(reason)) => Health::Failed(reason.clone()),
            (Role::Primary, None) if self.term.is_some() => Health::Is(Role::Primary),
            (Role::Standby, None) if local.server.role() != Some(Role::Primary) => {
                Health::Is(Role::Standby)
            }
            _ => Health::Changing,
        }
    }

    fn state(&self, local: &Local, record: Option<&Record>) -> State {
        let is_leading = self.term.is_some() && self.failure.is_none();
        let is_foreign = |files: &Files| record.is_some_and(|record| record.system != files.system);

        match (&local.job, &local.server) {
            (Some(Job::Initialize), _) => State::Initializing,
            (Some(Job::Repair(Repair::Copy, _)), _) => State::Copying,
            (Some(Job::Repair(Repair::Rewind, _)), _) => State::Rewinding,
            (Some(Job::Restore { .. }), _) => State::Restoring,
            _ if local.staged.is_some() => State::Restoring,
            (_, Server::Primary { .. }) if is_leading => State::Primary,
            (_, Server::Standby { is_streaming: true, .. }) => State::Streaming,
            (_, Server::Standby { .. }) => State::Detached,
            (_, Server::Down) if local.files().is_none_or(is_foreign) => State::Waiting,
            (_, Server::Down) if self.starts.failures > 1 => State::Waiting,
            _ => State::Starting,
        }
    }

    fn report(&self, local: &Local, shared: Option<&Shared>) -> Report {
        let record = shared.and_then(|shared| shared.record.as_ref());
        let files = local.files();
        let mut report = Report {
            state: self.state(local, record),
            system: files.map(|files| files.system.clone()),
            awaits_data: self.awaits_data(local, record),
            newest_timeline: files.map_or(0, |files| files.newest_timeline),
            stored: self.stored_serial(local, record),
            has_lost_log: self.progress.has_lost_log,
            is_unconfirmed: !self.is_confirmed,
            inquiry: self.inquiry(),
            instances: self.policy.instances,
            is_candidate: self.score.is_some(),
            is_requested: self.is_requested(),
            is_leaving: self.is_leaving(),
            read_score: self.read_score(),
            pace: self.replay_meter.pace,
            is_promoted: self.wanted == Role::Primary,
            is_impaired: self.is_impaired(local),
            is_blocked: self.is_blocked() || self.relief.relieved_at.is_some(),
            wants_relief: self.wants_relief(),
            reaches: local.symptoms.reaches.clone(),
            profile: local.symptoms.profile.clone(),
            unready: self.readiness.shortfall.clone(),
            restore: self.restore_outcome(local.staged.is_some() || !self.restore_is_idle(local)),
            hand_back: self.hand_back.outcome(),
            ..Report::default()
        };

        // Without a position, a member can neither win an election nor vouch for the winner.
        if self.hand_back.is_final() || local.staged.is_some() {
            return report;
        }
        let is_trusted = self.is_trusted(local, record) || self.promotion.is_forced;
        if is_trusted
            && report.state != State::Starting
            && let Some(log) = local.server.log()
        {
            report.position = Some(log.position);
            report.history = log.history.clone();
            report.oldest = log.oldest;
            report.needs = log.needs;
        }

        if let Some(shared) = shared
            && let Some(record) = record
        {
            // A server that still has an upstream could reconnect, and acknowledge more commits.
            let is_settled = matches!(local.server, Server::Standby { is_settled: true, .. });
            if record.candidate.is_some() && local.upstream.is_none() {
                if is_settled {
                    report.final_for = Some(record.serial);
                } else if is_trusted && let Some(end) = self.received_end(local, record) {
                    report.received_for = Some((record.serial, end));
                }
            }

            if let Some(stored) = &local.stored
                && stored.system == record.system
            {
                report.reserved_timeline = stored.timeline;
            }

            if is_trusted && election::running_primary(record, &shared.reports).is_none() {
                report.seen = self.progress.seen.clone();
                report.answer = recovery::answer(local, shared);
            }
        }

        if let Server::Primary { log, has_checkpoint, enforced, .. } = &local.server {
            if let Some(acknowledged) = self.progress.acknowledged
                && acknowledged.timeline == log.position.timeline
            {
                report.acknowledged = acknowledged.offset;
            }
            report.is_rewind_source = *has_checkpoint;
            report.commits = self.commit_waits.verdict;
            report.enforced_copies = (*enforced != Quorum::unknown()).then_some(enforced.copies);
            report.spares.clone_from(&self.voters.spares);
            report.lagging.clone_from(&self.flow.lagging);
            for (node, link) in &self.flow.links {
                report.lag.insert(node.clone(), log.position.offset.saturating_sub(link.flushed));
            }
        }
        report
    }

    /// Where the replay of a disconnected standby will end, if that is known.
    fn received_end(&self, local: &Local, record: &Record) -> Option<Position> {
        let Server::Standby { log, .. } = &local.server else { return None };
        let end = Position { offset: log.received, ..log.position };

        // The server only counts what it has received since its start, and does not name the timeline.
        let has_streamed = self.is_confirmed && self.confirmed_at.is_some() && end > log.position;
        let is_on_timeline =
            end.timeline == record.timeline && local.files()?.newest_timeline == record.timeline;
        let is_known = has_streamed && is_on_timeline && end.is_record_end();
        if is_known && !local.symptoms.has_receiver { Some(end) } else { None }
    }

    /// The value of [`Report::stored`]. It exceeds the record's serial exactly if this member would restore its
    /// copy, because elections wait for that. Serials alone do not tell once the record has been reverted.
    fn stored_serial(&self, local: &Local, record: Option<&Record>) -> u64 {
        let Some(stored) = self.stored(local) else { return 0 };
        if self.has_other_history(local, record) {
            return 0;
        }

        match record {
            Some(record) if stored.supersedes(record) => stored.serial.max(record.serial + 1),
            Some(record) => stored.serial.min(record.serial),
            None => stored.serial,
        }
    }

    /// This node's copy of the record, if the local data belongs to that database.
    fn stored<'a>(&self, local: &'a Local) -> Option<&'a Record> {
        let files = local.files()?;
        local.stored.as_ref().filter(|record| record.system == files.system)
    }
}
