//! The interface between a node and the outside world.
//!
//! A [`Node`](crate::Node) does no I/O: it emits [`Effect`]s. [`execute`] turns each effect into a call of a
//! [`Driver`], and decides what follows if the call fails. The daemon and the simulator each implement
//! `Driver` and share `execute`, so effects and their failures behave the same in both.

use std::sync::Arc;
use std::time::Duration;

use cib_model::Time;
use cib_model::not_ready::Lack;
use cib_store::{Loss, Version, disk};
use cib_xml::Doc;
use crm_api::inquiry::{Answer, Question};
use crm_api::{EventKind, NodeLog, Response, exit, watchdog};
use crm_controller::{Level, Subject};
use crm_executor::{Attempt, Operation, Outcome, StartedWith, Status, code};
use crm_history::Fact;
use crm_procedures::job::Job;
use membership_base::{Guarantee, NodeId};

use crate::{
    AlertCall, AlertCallId, Effect, Input, Inquiry, LastStanding, Query, ReadinessJob, SecretJob,
};

/// For how many resources a driver reserves disk space to record start parameters; see
/// [`Driver::force_start_params`].
pub const RESERVED_RECORDS: usize = 32;

/// The daemon's exit reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Exit {
    /// The node left the ring gracefully.
    Left,
    /// The node left gracefully because it cannot write the CIB. It may be restarted, and joins once it can
    /// write again.
    CannotWrite,
    /// The other nodes assume that the watchdog has reset this node, but it was spared because it ran no
    /// resources. The daemon must be restarted, and joins as a new incarnation.
    Rejoin,
    /// The node left the ring without stopping everything, so its peers will fence it.
    Forced,
    /// The node left the ring after a fatal error. It must not be restarted automatically.
    Failed {
        /// Resources that may still be running on the host.
        left: Vec<String>,
    },
}

impl Exit {
    /// Whether the host must reboot to stop resources that may still run there and will be recovered
    /// elsewhere.
    pub fn needs_restart(&self) -> bool {
        match self {
            Exit::Left | Exit::CannotWrite | Exit::Rejoin => false,
            Exit::Forced => true,
            Exit::Failed { left } => !left.is_empty(),
        }
    }
}

/// A node's interface to the outside world. All methods return immediately; the result of a slow operation
/// arrives later as an [`Input`]. An error means that nothing was done, and gives the reason.
///
/// Where a method "sends" an input, the driver passes that input to [`Node::handle`](crate::Node::handle).
pub trait Driver {
    /// Passes a message to the ring.
    ///
    /// # Errors
    /// If the ring's queue is full, or was full for an earlier message: members rely on receiving a node's
    /// messages without gaps.
    fn send(&mut self, bytes: Vec<u8>, guarantee: Guarantee) -> Result<(), String>;

    /// Writes the CIB or its changes to disk, then sends [`Input::Persisted`], [`Input::DiskFull`] or [`Input::NotPersisted`].
    fn persist(&mut self, save: disk::Save, version: Version);

    /// Backs up a CIB that was superseded by another partition's CIB. The next [`Driver::persist`] must fail
    /// unless the backup is on disk.
    fn set_aside(&mut self, doc: Doc, reason: String, loss: Option<Loss>);

    /// Stores or removes a resource's start parameters for later daemons on this host.
    ///
    /// # Errors
    /// If the record cannot be written or removed.
    fn save_start_params(
        &mut self,
        resource: &str,
        with: Option<StartedWith>,
    ) -> Result<(), String>;

    /// Like [`Driver::save_start_params`], for changes that the node cannot refuse if the write fails: an
    /// inbound migration, or the result of a probe or reload. It should therefore succeed for
    /// [`RESERVED_RECORDS`] resources even if the file system is full.
    ///
    /// # Errors
    /// If the record cannot be written or removed.
    fn force_start_params(
        &mut self,
        resource: &str,
        with: Option<StartedWith>,
    ) -> Result<(), String> {
        self.save_start_params(resource, with)
    }

    /// Whether the host is short of processes, memory or descriptors at this moment.
    fn has_shortage(&self) -> bool {
        false
    }

    /// Stores the node's transient attributes until a graceful shutdown or a reboot.
    fn save_attributes(&mut self, attributes: Vec<crm_attributes::Update>);

    /// Stores or removes the record that this node was the last one running. The record lasts until the host
    /// reboots. The default stores nothing, so a restarted daemon waits for the other nodes.
    fn save_last_standing(&mut self, _record: Option<LastStanding>) {}

    /// Tells the witness whether to prefer the other side of a split ([`Effect::YieldVote`]). The default
    /// does nothing, so the witness uses its tie-breaker.
    fn yield_vote(&mut self, _ring: u64, _yields: bool) {}

    /// Runs a resource agent, then sends [`Input::AgentFinished`].
    fn run_agent(&mut self, run: crm_executor::RunId, operation: Operation);

    /// Kills a resource agent with its whole process group.
    fn kill_agent(&mut self, run: crm_executor::RunId);

    /// Runs a resource agent once on a remote node, then sends [`Input::RemoteFinished`], unless
    /// [`Input::RemoteLost`] comes first. If there is no connection, the run ends with an error.
    fn run_remotely(&mut self, node: &str, run: crm_executor::RunId, operation: Operation);

    /// Treats the connection to a remote node as broken, and sends [`Input::RemoteLost`].
    fn abandon_remote(&mut self, node: &str, reason: String);

    /// Kills a resource agent on a remote node, if that is possible. Its end is reported as usual.
    fn kill_remotely(&mut self, node: &str, run: crm_executor::RunId);

    /// Runs a fence agent, then sends [`Input::FenceAgentFinished`]. The agent is killed after
    /// `timeout_ms`.
    fn run_fence_agent(
        &mut self,
        run: crm_fencer::RunId,
        device: String,
        agent: String,
        options: Vec<(String, String)>,
        timeout_ms: u64,
    );

    /// Kills a fence agent with its whole process group. Its end is reported as usual.
    fn kill_fence_agent(&mut self, run: crm_fencer::RunId);

    /// Calls an alert agent, then sends [`Input::AlertAgentEnded`].
    fn call_alert_agent(&mut self, id: AlertCallId, call: AlertCall);

    /// Queues a job for [`SecretJob::execute`], to run in FIFO order, and sends the inputs that it
    /// returns.
    ///
    /// # Errors
    /// If the queue is full.
    fn secrets(&mut self, job: SecretJob) -> Result<(), String>;

    /// Starts a job of the readiness checker.
    fn check_readiness(&mut self, job: ReadinessJob);

    /// Starts a job for the servers. It is called only after [`Node::with_servers`](crate::Node::with_servers).
    fn care_for_servers(&mut self, _job: crate::ServersJob) {}

    /// Starts a job for a trial of ports. It is called only after [`Node::with_paths`](crate::Node::with_paths).
    fn try_paths(&mut self, _job: crm_readiness::paths::Job) {}

    /// Computes a plan, then sends [`Input::Planned`].
    fn schedule(&mut self, plan: u32, cib: Arc<Doc>, now: Time);

    /// Computes the next steps of the running procedures ([`Effect::DecideProcedures`]), then sends
    /// [`Input::ProceduresDecided`].
    fn decide_procedures(&mut self, job: Job);

    /// Saves the CIB from which the latest plan was computed, so that an operator can examine the plan later.
    fn save_input(&mut self);

    /// Adds a fact to the history.
    fn record(&mut self, at_ms: u64, fact: Fact);

    /// Queues a query for evaluation against [`Node::snapshot`](crate::Node::snapshot) outside the machines,
    /// then sends [`Input::Answered`].
    ///
    /// # Errors
    /// If the queue is full.
    fn ask(&mut self, id: u64, query: Query) -> Result<(), String>;

    /// Replies to a tool.
    fn reply(&mut self, id: u64, response: Response);

    /// Notifies the subscribers.
    fn publish(&mut self, event: EventKind);

    /// Writes a line to the log.
    fn log(&mut self, level: Level, text: String);

    /// Writes a line to the log, tagged with its subject.
    fn log_about(&mut self, level: Level, text: String, _subject: Subject) {
        self.log(level, text);
    }

    /// Returns this host's log messages in a time range, in milliseconds since the epoch. The result must fit
    /// into a small message; [`NodeLog::lacks`] reports truncation.
    fn read_log(&mut self, span: (u64, u64)) -> NodeLog;

    /// Answers a question that takes time, then sends [`Input::Examined`]. The default stays silent.
    fn examine(&mut self, _inquiry: Inquiry) {}

    /// Stores the records of starts, in the background. The default stores nothing, so they end with the daemon.
    fn save_evidence(&mut self, _records: crm_readiness::Records) {}

    /// Asks the clients of Corosync's libraries whether this node may leave, then sends [`Input::Objections`].
    /// It is called only after [`Node::with_library_clients`](crate::Node::with_library_clients).
    fn ask_for_objections(&mut self) {}

    /// Leaves the ring; the daemon keeps running.
    fn leave_ring(&mut self);

    /// Does this to the own node, for a failover drill.
    fn cause_fault(&mut self, fault: crm_api::drill::Fault);

    /// Notifies the vote counter that this node has the same CIB and secrets as the members of this view.
    fn synced(&mut self, view: u64);

    /// Tells the witness that these nodes are off ([`Effect::PoweredOff`]). The default does nothing, so the
    /// witness waits for them until its timeout.
    fn report_powered_off(&mut self, _ring: u64, _nodes: Vec<NodeId>) {}

    /// Arms and disarms a watchdog device to find out whether it works.
    ///
    /// # Errors
    /// If the watchdog is unusable. The message says how to fix that.
    fn test_watchdog(
        &mut self,
        device: &str,
        timeout: Duration,
    ) -> Result<watchdog::Device, String>;

    /// Restarts the host immediately, if possible.
    fn restart_host(&mut self);

    /// Exits the daemon.
    fn end(&mut self, exit: Exit);
}

/// Executes one effect and returns its immediate result, if any. The node handles that result before any
/// other input, once all pending effects have been executed.
#[must_use]
pub fn execute(effect: Effect, driver: &mut impl Driver) -> Option<Input> {
    match effect {
        Effect::Send { bytes, guarantee } => {
            if let Err(reason) = driver.send(bytes, guarantee) {
                // The node cannot continue safely without this message.
                return Some(Input::Fail { reason });
            }
        }
        Effect::Persist { save, version } => driver.persist(save, version),
        Effect::SetAside { doc, reason, loss } => driver.set_aside(doc, reason, loss),
        Effect::RunAgent { run, operation, keep } => {
            return run_agent(driver, run, operation, keep);
        }
        Effect::KeepStarted { resource, with } => {
            if let Err(error) = driver.force_start_params(&resource, with) {
                let text =
                    format!("the recorded start parameters of {resource} are out of date: {error}");
                driver.log(Level::Error, text);
            }
        }
        Effect::KeepAttributes(attributes) => driver.save_attributes(attributes),
        Effect::KeepLastStanding(record) => driver.save_last_standing(record),
        Effect::YieldVote { ring, yields } => driver.yield_vote(ring, yields),
        Effect::KillAgent { run } => driver.kill_agent(run),
        Effect::RunRemotely { node, run, operation } => driver.run_remotely(&node, run, operation),
        Effect::AbandonRemote { node, reason } => driver.abandon_remote(&node, reason),
        Effect::KillRemotely { node, run } => driver.kill_remotely(&node, run),
        Effect::RunFenceAgent { run, device, agent, options, timeout_ms } => {
            driver.run_fence_agent(run, device, agent, options, timeout_ms);
        }
        Effect::CallAlertAgent { id, call } => driver.call_alert_agent(id, call),
        Effect::Secrets(job) => {
            if let Err(reason) = driver.secrets(job.clone()) {
                let text = format!(
                    "the secrets on this node may differ from the other members': {reason}; run \
                     'cibsecret sync'"
                );
                driver.log(Level::Warning, text);
                return job.refused(reason);
            }
        }
        Effect::Schedule { plan, cib, now } => driver.schedule(plan, cib, now),
        Effect::DecideProcedures(job) => driver.decide_procedures(*job),
        Effect::Readiness(job) => driver.check_readiness(job),
        Effect::KeepInput => driver.save_input(),
        Effect::History { at_ms, fact } => driver.record(at_ms, fact),
        Effect::Ask { id, query } => {
            if let Err(reason) = driver.ask(id, query) {
                driver.reply(id, Response::Failed { code: exit::BUSY, reason });
            }
        }
        Effect::Reply { id, response } => driver.reply(id, response),
        Effect::Event(event) => driver.publish(event),
        Effect::Log(level, text) => driver.log(level, text),
        Effect::LogAbout(level, text, subject) => driver.log_about(level, text, subject),
        Effect::Examine(inquiry) => {
            let Question::Log { span } = inquiry.question else {
                driver.examine(*inquiry);
                return None;
            };
            return Some(Input::Examined(inquiry, Answer::Logs(vec![driver.read_log(span)])));
        }
        Effect::Servers(job) => driver.care_for_servers(job),
        Effect::Paths(job) => driver.try_paths(job),
        Effect::KeepEvidence(records) => driver.save_evidence(records),
        Effect::AskForObjections => driver.ask_for_objections(),
        Effect::LeaveRing => driver.leave_ring(),
        Effect::CauseFault(fault) => driver.cause_fault(fault),
        Effect::Synced { view } => driver.synced(view),
        Effect::PoweredOff { ring, nodes } => driver.report_powered_off(ring, nodes),
        Effect::TestWatchdog { inquiry, device, timeout } => {
            let state = match driver.test_watchdog(&device, timeout) {
                Ok(device) => watchdog::State::Usable(device),
                Err(reason) => watchdog::State::Unusable(reason),
            };
            return Some(Input::Examined(inquiry, Answer::Watchdog(state)));
        }
        Effect::RestartHost => driver.restart_host(),
        Effect::End(exit) => driver.end(exit),
        Effect::KillFenceAgent { run } => driver.kill_fence_agent(run),
    }
    None
}

/// Records the start parameters, if any, and then runs the agent. Returns a failed result instead if they
/// cannot be recorded.
fn run_agent(
    driver: &mut impl Driver,
    run: crm_executor::RunId,
    operation: Operation,
    start_params: Option<StartedWith>,
) -> Option<Input> {
    let recorded = match start_params {
        None => Ok(()),
        // The resource runs already, and a failover may depend on it.
        with if operation.action == "promote" => {
            driver.force_start_params(&operation.resource, with)
        }
        with => driver.save_start_params(&operation.resource, with),
    };
    if let Err(error) = recorded {
        let outcome = unrecorded_start(&operation.resource, &error, driver.has_shortage());
        return Some(Input::AgentFinished { run, outcome });
    }

    driver.run_agent(run, operation);
    None
}

/// The result of a start that is not run because it cannot be recorded: a later daemon could not stop the
/// resource. It is repeated during a shortage, and otherwise once there is room.
pub fn unrecorded_start(
    resource: &str,
    error: &dyn std::fmt::Display,
    has_shortage: bool,
) -> Outcome {
    let reason = format!("not starting {resource}: cannot record its start parameters: {error}");
    if has_shortage {
        return Outcome::broken(Status::CouldNotAsk(Attempt::NotBegun), code::ERROR, reason);
    }
    Outcome { output: Lack::Space.line(), ..Outcome::broken(Status::Error, code::ERROR, reason) }
}
