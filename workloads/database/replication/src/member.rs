//! The state machine of one instance.
//!
//! It is level-triggered: each step compares the desired role with the observed state and returns at most one
//! action. The driver steps it again after that action, after any event, and periodically.
//!
//! A [`Member`] consists of parts, each of which keeps its fields private and states its invariants in its module.
//! [`office`] has the role and its phase, and is the place to begin. [`promotion`], [`primary`] and [`standby`] decide in
//! those phases.

mod abandoned;
mod commit_waits;
mod flow;
mod hand_back;
mod hands_off;
mod leave;
mod loss;
mod missing_data;
mod office;
mod outside;
mod poolers;
mod primary;
mod promotion;
mod readiness;
mod reads;
mod recovery;
mod relief;
mod reporting;
mod restore;
mod retries;
mod runs;
mod score;
mod stalls;
mod standby;
mod term;
mod waiting;
mod writes;

use std::collections::BTreeSet;
use std::time::Duration;

use self::commit_waits::CommitWaits;
use self::flow::Flow;
use self::hand_back::HandBack;
use self::loss::Evidence;
use self::office::Office;
use self::outside::Following;
pub use self::poolers::DRAIN_TIME;
use self::poolers::Poolers;
use self::readiness::Readiness;
use self::reads::Reads;
use self::relief::Relief;
use self::restore::Restore;
use self::retries::Retries;
use self::runs::Runs;
use self::score::Candidacy;
use self::stalls::Stalls;
use self::standby::Standby;
use self::term::Recovery;
use self::waiting::Waiting;
use self::writes::Writes;
use crate::pace::Meter;
use crate::stopwatch::Stopwatch;
use crate::voters::Voters;
use crate::{Data, Files, Job, Local, Policy, Quorum, Record, Report, Reports, Request};
use crate::{JobError, Progress, Replay, Role, Server, election};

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
    /// The member cannot be the primary, and gives up until it is demoted.
    Fail(String),
}

/// The state machine of one instance. Times are relative to its creation.
#[derive(Clone)]
pub struct Member {
    name: String,

    // What the driver has said about the configuration.
    policy: Policy,
    /// The nodes in other sites.
    distant: BTreeSet<String>,
    abandoned: BTreeSet<String>,
    is_hands_off: bool,

    // What the safety of commits rests on.
    office: Office,
    writes: Writes,
    evidence: Evidence,
    voters: Voters,

    // The work that is under way, or has been ordered.
    runs: Runs,
    retries: Retries,
    waiting: Waiting,
    candidacy: Candidacy,
    standby: Standby,
    following: Following,
    restore: Option<Restore>,
    hand_back: HandBack,
    poolers: Poolers,
    wants_discard: bool,

    // The verdicts on symptoms that have lasted: see `Member::track`.
    stalls: Stalls,
    flow: Flow,
    relief: Relief,
    commit_waits: CommitWaits,
    readiness: Readiness,
    reads: Reads,
    replay_meter: Meter,
    /// Runs while [`Member::is_leaving`].
    leaving: Stopwatch,
}

impl Member {
    /// Creates a standby on the node `name`, with its server down. `progress` is the last persisted
    /// value of [`Member::progress`].
    pub fn new(name: &str, policy: Policy, progress: Progress) -> Member {
        Member {
            name: name.to_owned(),
            policy,
            distant: BTreeSet::new(),
            abandoned: BTreeSet::new(),
            is_hands_off: false,
            office: Office::default(),
            writes: Writes::default(),
            evidence: Evidence::new(progress),
            voters: Voters::default(),
            runs: Runs::default(),
            retries: Retries::default(),
            waiting: Waiting::default(),
            candidacy: Candidacy::default(),
            standby: Standby::default(),
            following: Following::default(),
            restore: None,
            hand_back: HandBack::default(),
            poolers: Poolers::default(),
            wants_discard: false,
            stalls: Stalls::default(),
            flow: Flow::default(),
            relief: Relief::default(),
            commit_waits: CommitWaits::default(),
            readiness: Readiness::default(),
            reads: Reads::default(),
            replay_meter: Meter::default(),
            leaving: Stopwatch::default(),
        }
    }

    /// What the driver persists after each step, without waiting for the disk.
    pub fn progress(&self) -> &Progress {
        self.evidence.progress()
    }

    /// Changes the settings. Operations that failed with the old ones are retried immediately.
    pub fn configure(&mut self, policy: Policy) {
        self.policy = policy;
        self.retries.starts.hasten();
        self.retries.jobs.hasten();
    }

    /// Called when the cluster manager promotes or demotes this instance.
    pub fn set_role(&mut self, now: Duration, role: Role) {
        if role == self.office.wanted() {
            return;
        }

        match role {
            Role::Primary => {
                self.office.promote(now, self.candidacy.accepts_loss(now));
                self.candidacy.use_up_claims();
                self.fail_restore("the instance was promoted");
            }
            Role::Standby => self.office.demote(),
        }
        self.waiting.end();
    }

    /// Accepts an operator's request. [`Request::Restore`] needs [`Member::order_restore`] too.
    pub fn request(&mut self, now: Duration, request: Request) {
        match request {
            Request::Restart => self.runs.order_restart(),
            // The driver carries these out.
            Request::Restore | Request::Reload => {}
            Request::CancelRestore => self.fail_restore("it was cancelled"),
            Request::Discard => self.wants_discard = true,
            Request::HandBack if self.hand_back.is_final() => {}
            Request::HandBack => self.hand_back = HandBack::Asked,
            _ if self.office.wanted() == Role::Primary => {}
            Request::Rebuild => self.standby.rebuild(),
            Request::Switchover | Request::AcceptDataLoss => self.candidacy.bid(now, request),
        }
        self.reset_backoff();
    }

    fn reset_backoff(&mut self) {
        self.retries = Retries::default();
    }

    /// Reports the result of [`Action::Write`].
    pub fn write_ended(&mut self, now: Duration, succeeded: bool) {
        if !succeeded {
            self.writes.failed(now);
        } else if let Some(record) = self.writes.succeeded() {
            self.office.wrote(record);
        }
    }

    /// Reports, in addition to [`Member::write_ended`], that the write was refused for lack of quorum.
    pub fn write_lacked_quorum(&mut self, now: Duration) {
        if let Some(promotion) = self.office.promotion_mut() {
            promotion.lacks_quorum(now);
        }
    }

    /// Reports the result of [`Action::Begin`].
    pub fn job_ended(&mut self, now: Duration, job: &Job, result: Result<(), JobError>) {
        match (job, result) {
            (Job::Checkpoint, result) => self.voters.checkpoint_ended(result.is_ok()),
            (Job::Verify(_), result) => self.verification_ended(result),
            (Job::Restore { .. }, result) => self.restore_job_ended(result),
            // The remembered positions describe the data that is back.
            (Job::UndoRestore, Ok(())) => {
                self.retries.starts.reset();
                self.retries.undos.reset();
            }
            (Job::UndoRestore, Err(error)) => {
                self.retries.undos.failed(now, error.reason().to_owned());
            }
            (Job::HandBack, result) => {
                self.hand_back = HandBack::Ended(result.map_err(|error| error.reason().to_owned()));
            }
            (_, Ok(())) => {
                self.evidence.data_replaced();
                self.reset_backoff();
                self.waiting.end();
                self.standby.repaired(job);
            }
            (_, Err(JobError::Data(reason))) => {
                self.standby.rewind_refused();
                self.retries.jobs.failed(now, reason);
            }
            (_, Err(JobError::Other(reason))) => self.retries.jobs.failed(now, reason),
        }
    }

    /// Reports that the server exited or could not be started. Only a clean shutdown after [`Action::Stop`]
    /// is not reported.
    pub fn server_ended(&mut self, now: Duration, reason: String) {
        // The forced stop of a standby does not count against its next start, which a rewind needs.
        if self.runs.should_run() || self.office.wanted() == Role::Primary {
            self.retries.starts.failed(now, reason);
        }
        self.runs.stopped();

        self.evidence.server_crashed();
        if let Some(term) = self.office.term_mut() {
            term.crashed(now);
        }
    }

    /// Reports, in addition to [`Member::server_ended`], that the server named its data as the cause.
    pub fn server_rejected_data(&mut self) {
        self.standby.start_refused();
    }

    /// Reports, after [`Member::server_ended`], that the server could not get its port or socket.
    pub fn server_lacked_port(&mut self) {
        self.retries.starts.lacked_port();
    }

    /// Names the nodes that are known to stand in another site than this one.
    pub fn set_distant(&mut self, nodes: BTreeSet<String>) {
        self.distant = nodes;
    }

    /// Whether the server has been down since a demotion. The data is still that of a primary then.
    pub fn is_resting(&self) -> bool {
        self.runs.is_resting()
    }

    /// Computes the next action.
    pub fn step(&mut self, now: Duration, local: &Local, shared: Option<&Shared>) -> Decision {
        // 1. Correct the observation, so that nothing below trusts the positions of tainted data.
        let tainted = self.tainted_by_upstream(local, shared);
        let local = tainted.as_ref().unwrap_or(local);

        // 2. Draw conclusions from it. This member's own report consists of those.
        self.track(View { now, local, shared });

        // 3. Replace the cluster's copy of that report, which may be stale, because an election counts it.
        let mut shared = shared.cloned();
        if let Some(shared) = &mut shared {
            let own = self.report(local, Some(shared));
            shared.reports.insert(self.name.clone(), own);
        }
        let view = View { now, local, shared: shared.as_ref() };
        self.candidacy.set_best_survivor(self.is_best_survivor(view));

        // 4. Decide. The poolers follow the decision, which may have begun a term or a pause.
        let next = self.decide(view);
        let is_idle = matches!(next, Next::Steady | Next::Stuck(_));
        self.track_poolers(view);
        let (action, mut problem) = self.pursue(view, next);
        let action = action.or_else(|| self.side_action(local));

        // 5. Report anew. The score comes first, because it depends on the decision, and is part of the report.
        self.candidacy.set_score(self.score(view));
        let is_steady = is_idle || (problem.is_some() && !self.writes.is_in_doubt());
        if !self.progress().is_kept {
            problem = self.stall_problem(local).or(problem).or_else(|| self.readiness_problem());
        }
        let decision = Decision {
            action,
            report: Report { problem, ..self.report(local, view.shared) },
            score: self.candidacy.score(),
            health: self.health(local),
            is_steady,
            probes: self.probes(view),
        };
        self.assert_invariants(view, &decision);
        decision
    }

    /// Passes an observation to the parts that remember or time something. None of them acts.
    fn track(&mut self, view: View<'_>) {
        let View { now, local, .. } = view;

        // A resignation, and the fitness for readers, follow from the stalls as of this step.
        self.track_stalls(view);
        self.track_resignation(local);
        self.track_reads(view);

        // A primary may ask for relief only after the flow has shown that it could commit.
        self.track_flow(now, local);
        self.track_relief(view);

        // These depend on no other tracker.
        self.track_evidence(local, view.shared);
        self.commit_waits.observe(now, &local.server, &local.symptoms.waiting_commits);
        self.track_readiness(view);
        self.track_pace(now, local);
        self.leaving.observe(now, self.is_leaving());
    }

    fn track_flow(&mut self, now: Duration, local: &Local) {
        let Server::Primary { log, links, .. } = &local.server else { return };
        let Some(Record { quorum, .. }) = self.office.written() else { return };

        let counts =
            |node: &String| self.policy.members.may_vote(node) || quorum.voters.contains(node);
        self.flow.observe(now, log.position.offset, links, quorum.copies, counts);
    }

    fn track_pace(&mut self, now: Duration, local: &Local) {
        let is_free = matches!(local.symptoms.replay, Replay::Active | Replay::Inactive);
        let log = match &local.server {
            Server::Standby { log, .. } if is_free => Some(log),
            _ => None,
        };
        self.replay_meter.observe(now, log);
    }

    fn decide(&mut self, view: View<'_>) -> Next {
        if self.keeps_hands_off() {
            return self.stand_by(view);
        }
        if let Some(next) = self.escalate(view) {
            return next;
        }

        match self.office.wanted() {
            Role::Standby => self.be_standby(view),
            Role::Primary if self.office.failure().is_some() => self.stop_if_primary(view.local),
            Role::Primary if self.office.is_leading() => self.be_primary(view),
            Role::Primary => self.promote(view),
        }
    }

    /// Turns a decision into the action for the driver, and the problem to report.
    fn pursue(&mut self, view: View<'_>, next: Next) -> (Option<Action>, Option<String>) {
        let View { now, local, .. } = view;
        let reason = match next {
            Next::Do(action) => {
                // A problem that ended with each retry would cause a new plan each time.
                let is_retry = self.writes.is_in_doubt() && matches!(action, Action::Write(_));
                let problem = if is_retry { self.waiting.problem(now) } else { None };
                return (self.began(now, self.signed(action, local)), problem);
            }
            Next::Steady => {
                self.waiting.end();
                return (None, None);
            }
            Next::Fail(reason) => {
                self.office.fail(reason.clone());
                reason
            }
            Next::Wait(reason) | Next::Stuck(reason) => reason,
        };

        self.waiting.note(now, self.office.wanted(), reason);
        (None, self.waiting.problem(now))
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

    /// The invariants that span several parts.
    fn assert_invariants(&self, view: View<'_>, decision: &Decision) {
        let office = &self.office;
        let is_standby = office.wanted() == Role::Standby;
        debug_assert!(is_standby || !self.candidacy.has_claim());
        debug_assert!(office.failure().is_none() || decision.score.is_none());

        if let Some(Action::Begin(job)) = &decision.action {
            debug_assert_eq!(view.local.job, None, "{job:?} begins");
        }
        match &decision.action {
            // A timeline is recorded and stored before it begins.
            Some(Action::Promote(timeline)) => {
                debug_assert!(office.is_promoting() && !self.writes.is_in_doubt());
                debug_assert_eq!(office.written(), view.local.stored.as_ref());
                debug_assert_eq!(office.written().map(|record| record.timeline), Some(*timeline));
            }
            Some(Action::Start(Role::Primary)) => {
                debug_assert!(
                    office.term().is_some_and(|term| term.recovery() == Recovery::Verified)
                );
            }
            Some(Action::Enforce(_)) => debug_assert!(office.written().is_some()),
            Some(Action::Begin(Job::Repair(..) | Job::Restore { .. } | Job::UndoRestore)) => {
                debug_assert!(is_standby && !office.has_term());
                debug_assert_eq!(view.local.server, Server::Down);
            }
            _ => {}
        }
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
            Action::Write(_) if !self.writes.may_begin(now) => return None,
            Action::Write(record) => self.writes.begin(now, record.clone()),
            Action::Start(_) => {
                self.runs.started();
                self.voters = Voters::default();
                self.flow = Flow::default();
                self.evidence.server_started();
                self.standby.started(now);
            }
            Action::Begin(job) if job.replaces_data() => self.runs.data_replaced(),
            Action::Adopt | Action::Forget => self.evidence.forget(),
            Action::CancelJob if !self.retries.jobs.is_due(now) => return None,
            Action::CancelJob => self.retries.jobs.pause(now),
            Action::Stop | Action::Kill => {
                self.runs.stopped();
                // An inquiry is still open if an operator has started the server since its crash.
                if let Some(term) = self.office.term_mut() {
                    term.restart_inquiry(now);
                }
            }
            // A restart that was meant to repair the stream does not end the problem.
            Action::Follow(Some(_)) if self.standby.has_restarted() => {}
            Action::Promote(_) | Action::Follow(Some(_)) => self.waiting.end(),
            _ => {}
        }
        Some(action)
    }

    /// A number that differs between members and between moments (FNV-1a).
    fn stamp(&self, now: Duration) -> u32 {
        let bytes = self.name.bytes().chain(now.as_nanos().to_le_bytes());
        bytes.fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
    }

    fn stop_if_primary(&self, local: &Local) -> Next {
        match local.server {
            Server::Primary { .. } | Server::Starting(Role::Primary) => Next::Do(Action::Stop),
            _ => Next::Wait("the server is being stopped".to_owned()),
        }
    }

    /// This node's copy of the record, if the local data belongs to that database.
    fn stored<'a>(&self, local: &'a Local) -> Option<&'a Record> {
        let files = local.files()?;
        local.stored.as_ref().filter(|record| record.system == files.system)
    }
}
