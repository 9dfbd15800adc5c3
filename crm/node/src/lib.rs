//! Wires together the state machines of one node, identically in the daemon and in the simulator.
//!
//! A [`Node`] holds the CIB store, the attribute manager, the fencer, the executor and the controller, and
//! routes the output of each to the others. The remaining output consists of external effects ([`Effect`]):
//! ring messages, files, processes, replies to tools. The ring is not part of the node; it provides
//! [`Input::View`] and [`Input::Delivered`].
//!
//! The node itself authorizes requests ([`Node::authorize`]), and ensures that a plan is computed only from a
//! CIB that contains all of this node's earlier writes.
//!
//! This file defines the node's interface: its [`Setup`], every [`Input`] and every [`Effect`]. It uses these
//! terms:
//!
//! - The *ring* is the membership layer, which delivers messages to all members in one total order. A *view*
//!   is one membership of the ring.
//! - The *driver* is the daemon or the simulator. It supplies inputs and executes effects; see [`Driver`].
//! - A *tool* is a client of the daemon, such as a command-line program.
//! - A *plan* is the scheduler's list of actions. The *DC* is the member that computes and executes plans.
//! - The *witness* is a quorum device: a host outside the cluster whose vote decides an even split.

#![forbid(unsafe_code)]

mod acl_filter;
mod author;
mod authorization;
mod cib;
mod clocks;
mod crash_loops;
mod driver;
mod examination;
mod history;
mod host_waits;
mod node;
mod preparations;
mod protocol;
mod query;
mod restarts;
mod secret_job;
mod secrets;
mod standing;
mod watchdog;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cib_model::Time;
use cib_store::{Requester, Version, disk};
use cib_xml::Doc;
use crm_api::secret::{Change, Place};
use crm_api::{EventKind, Request, Response, inquiry};
use crm_controller::{Level, Subject};
use crm_executor::{Agent, Operation, Outcome, StartedWith, Suspect};
use crm_graph::Transition;
use crm_history::{Fact, Note};
use crm_readiness::{Check, CheckId, Records, Requirement, Verdict};
use membership_base::{Delivered, Guarantee, Incarnation, NodeId, View};
use serde::{Deserialize, Serialize};

pub use author::attribute_to;
pub use authorization::Authorization;
pub use crm_alerts::{Call as AlertCall, CallId as AlertCallId};
pub use crm_controller::Load;
pub use crm_fencer::AgentFailure;
pub use driver::{Driver, Exit, RESERVED_RECORDS, execute, unrecorded_start};
pub use examination::Inquiry;
pub use node::{DiskTimeouts, Node, SbdOrder, SbdTerms, SelfFencing};
pub use query::{Answer, Query};
pub use secret_job::{SecretFiles, SecretJob, fill_in_secrets};
pub use standing::{LastStanding, Restart};
pub use watchdog::lease::{Feeder, WatchdogOrder};

/// A node's startup parameters.
pub struct Setup {
    /// The workloads whose procedures and services the node can read.
    pub workloads: crm_procedures::Workloads,
    /// This node.
    pub local: NodeId,
    /// All configured nodes with their names; contains the local one.
    pub nodes: BTreeMap<NodeId, String>,
    /// The nodes that have no name in `corosync.conf`, each with its address. If the local node is one of
    /// them, its host name is in [`Setup::nodes`]. The others announce their host names when they join.
    pub unnamed: BTreeMap<NodeId, String>,
    /// The votes of each node.
    pub votes: BTreeMap<NodeId, u32>,
    /// Expected votes, including the quorum device's votes.
    pub expected_votes: u32,
    /// Vote-only nodes, possibly including the local one. They run no resources and keep no cluster state.
    pub votes_only: BTreeSet<NodeId>,
    /// The cluster's name.
    pub cluster: String,
    /// Identifies this start of the daemon.
    pub incarnation: Incarnation,
    /// Wall-clock milliseconds since the epoch at the time when the node's monotonic clock was zero.
    pub wall_ms: u64,
    /// The offset of local time from UTC in seconds, east positive.
    pub zone_s: i32,
    /// The CIB as it was on disk.
    pub cib: Doc,
    /// Resources that earlier daemons on this host started and did not stop: everything recorded by
    /// [`Effect::KeepStarted`] and [`Effect::RunAgent`] since the host booted.
    pub started: BTreeMap<String, StartedWith>,
    /// The earliest daemon incarnation that started anything in [`Setup::started`], if known.
    pub left_by: Option<Incarnation>,
    /// Whether messages between members are encrypted.
    pub encrypted: bool,
    /// Grace period for a missing node before it is fenced, unless its fence device reports it as off.
    pub grace_period: Duration,
    /// Whether the node joins in standby; `None` keeps its previous state (`PCMK_node_start_state`).
    pub start_standby: Option<bool>,
    /// The timeout of the watchdog in the host's own configuration, unless SBD disks use that watchdog.
    pub watchdog: Option<Duration>,
    /// The program's version string, which tools and alert agents are told.
    pub version: String,
}

/// The messages between the machines of different nodes, in the total order of the ring. See
/// `manual/src/developers/extending.md` for how to change them.
#[derive(Clone, Debug, Serialize, Deserialize)]
enum Message {
    Cib(cib_store::Message),
    Attributes(crm_attributes::Message),
    Fencer(crm_fencer::Message),
    Controller(crm_controller::Message),
    /// From the DC, for every member's history: a transition has begun or ended.
    History(Note),
    Secret(secrets::SecretMessage),
    /// Asks a member to reboot itself, because its watchdog is its only fence device.
    Restart {
        node: NodeId,
        incarnation: Option<Incarnation>,
        reason: String,
    },
    /// The host name of a sender that has no name in `corosync.conf`.
    Name(String),
    /// These members are vote-only. If the sender is one of them, it runs no resources.
    VotesOnly {
        view: u64,
        nodes: Vec<NodeId>,
    },
    /// No supported release sends this. It keeps the positions of the later variants.
    Log,
    /// Determines whether the cluster is idle, for a tool that waits for that.
    Barrier(node::BarrierMessage),
    Ping(node::PingMessage),
    Readiness(crm_readiness::Message),
    Incident(crm_history::incident::Message),
    /// Unused, like [`Message::Log`].
    Survey,
    /// See [`crm_api::Request::ExpireWatchdog`].
    ExpireWatchdog {
        target: String,
    },
    /// For the history: a user has asked the sender for an action.
    Requested(crm_history::Request),
    /// From the DC, in a cluster with a witness: where each service runs and could run. After a split, the
    /// members use this to decide which side should yield.
    Stakes(Box<crm_graph::Stakes>),
    /// A tool's question to the members, or an answer.
    Inquiry(node::InquiryMessage),
    /// The members compare their wall clocks.
    Clock(clocks::Message),
    /// A step of a failover drill.
    Drill(crm_api::drill::Order),
    /// The files of ordinary servers.
    Servers(crm_servers::Message),
    /// A trial of the sender's ports.
    Paths(crm_readiness::paths::Message),
}

/// The largest message that a node sends, encoded, in bytes. A larger one is refused before it is
/// sent, and logged.
pub const MESSAGE_MAX: usize = (64 << 20) - 1024;
/// The largest request of a tool, encoded: the resulting message always fits into the ring's limit.
pub const REQUEST_MAX: usize = 32 << 20;

/// The inputs of a node.
#[derive(strum::IntoStaticStr)]
pub enum Input {
    /// The wall clock or time zone was changed, or the wall clock has drifted from the monotonic clock
    /// (suspend, NTP).
    Clock {
        /// Milliseconds since the epoch when the monotonic clock was zero, according to the
        /// current wall clock.
        wall_ms: u64,
        /// The new value of [`Setup::zone_s`]: it changes with daylight saving time.
        zone_s: i32,
    },
    /// The ring has a new membership.
    View(View),
    /// Precedes the view with the id `view`, which has lost `node`. The node has been silent for `time`, so
    /// its loss is dated back by that much.
    Silent { view: u64, node: NodeId, time: Duration },
    /// Whether the operator has set the witness's `tie_breaker`, rather than leaving the default.
    TieBreaker { is_explicit: bool },
    /// A new ring has formed in a cluster with a witness. Its [`Input::View`] may be delayed until the witness
    /// has voted. The node answers with [`Effect::YieldVote`].
    WitnessAsked { ring: u64, members: Vec<NodeId> },
    /// These nodes are not members, but are in contact with all members.
    Joining(Vec<NodeId>),
    /// How much longer than [`Setup::grace_period`] to wait for a missing node if only fencing protects
    /// its resources.
    GraceExtension(Duration),
    /// The settings of the ring and of quorum have changed. The node uses them only to predict quorum, for
    /// example in the forecast of what a failure would cause.
    Voting(Box<crm_api::prospects::Voting>),
    /// The ring delivers a message.
    Delivered(Delivered),
    /// One of several links to a node has failed or recovered.
    LinkOutage { node: NodeId, link: u8, failed: bool },
    /// All members switch to a new `corosync.conf` at this point in the total order.
    Configured {
        /// The new value of [`Setup::nodes`].
        nodes: BTreeMap<NodeId, String>,
        /// The new value of [`Setup::unnamed`].
        unnamed: BTreeMap<NodeId, String>,
        /// The new value of [`Setup::votes`].
        votes: BTreeMap<NodeId, u32>,
        /// The new value of [`Setup::expected_votes`].
        expected_votes: u32,
        /// The new value of [`Setup::votes_only`].
        votes_only: BTreeSet<NodeId>,
        /// The new value of [`Setup::grace_period`].
        grace_period: Duration,
    },
    /// The nodes that `corosync.conf` lists as abandoned. Precedes the [`Input::Configured`] that removes them.
    Abandoned(Vec<NodeId>),
    /// A request from a tool; answered with [`Effect::Reply`].
    Client {
        /// The client id assigned by the driver.
        id: u64,
        /// The sender's identity.
        who: Requester,
        request: Request,
    },
    /// An authorized request that the driver passes to the ring itself. The node only records its author.
    AskedOfRing { who: Requester, request: Request },
    /// The result of [`Effect::Ask`].
    Answered {
        /// The client id assigned by the driver.
        id: u64,
        answer: Answer,
    },
    /// A resource agent has exited.
    AgentFinished { run: crm_executor::RunId, outcome: Outcome },
    /// A resource's agent has spent this time waiting for a processor or a slow disk.
    AgentHeldUp { resource: String, time: Duration },
    /// The output of a resource agent's `meta-data`; sent before the end of its first run.
    Metadata { agent: Agent, text: String },
    /// The agent of an [`Effect::RunRemotely`] has exited or was killed.
    RemoteFinished {
        node: String,
        /// Run ids are per remote node.
        run: crm_executor::RunId,
        outcome: Outcome,
    },
    /// The output of `meta-data` of an agent on a remote node; sent before the end of its first run.
    RemoteMetadata { node: String, agent: Agent, text: String },
    /// A newly connected remote node requests an initial state (`PCMK_node_start_state`); sent before the
    /// connection's start completes.
    RemoteStartState { node: String, standby: bool },
    /// A value that changes when a remote node reboots; sent before the connection's start completes.
    RemoteBootMark { node: String, mark: String },
    /// The kernel of a connected remote node has stopped answering, or answers again.
    RemoteSilence { node: String, is_silent: bool },
    /// The connection to a remote node broke unexpectedly. Its resources and agents keep running, but their
    /// results are no longer reported.
    RemoteLost {
        node: String,
        reason: String,
        /// Whether another cluster has connected to the node.
        claimed: bool,
    },
    /// A fence agent has exited.
    FenceAgentFinished {
        run: crm_fencer::RunId,
        /// The agent's standard output, or the failure.
        result: Result<String, AgentFailure>,
    },
    /// The result of [`Effect::CallAlertAgent`].
    AlertAgentEnded { id: AlertCallId, result: Result<(), String> },
    /// The result of [`Node::begin_health_check`]; `None` if the scheduler has failed.
    HealthChecked(Option<crm_alerts::Findings>),
    /// The result of [`Effect::DecideProcedures`]; `None` if the scheduler has failed.
    ProceduresDecided(Option<crm_procedures::job::Round>),
    /// A plan has been computed.
    Planned {
        plan: u32,
        result: Result<Transition, String>,
        /// The saved scheduler input file, if any.
        input: Option<String>,
    },
    /// An [`Effect::Persist`] is durable.
    Persisted {
        /// The version of the CIB.
        version: Version,
    },
    /// An [`Effect::Persist`] failed for lack of space. `reason` has the path and the error.
    DiskFull { reason: String },
    /// An [`Effect::Persist`] failed for a reason other than lack of space.
    NotPersisted {
        /// The path and the error.
        reason: String,
    },
    /// The result of [`SecretJob::Keep`].
    SecretKept {
        /// The node that received the request.
        asker: NodeId,
        /// The requesting node's id for the change.
        number: u64,
        error: Option<String>,
    },
    /// The result of [`SecretJob::Fill`].
    SecretFilled { place: Place, error: Option<String> },
    /// The result of [`SecretJob::Look`].
    SecretsFound {
        view: u64,
        /// The secrets on this node, with their timestamps in milliseconds since the epoch.
        secrets: Vec<(Place, u64)>,
    },
    /// One of the secrets of [`SecretJob::Read`].
    SecretRead {
        /// The secret's timestamp, in milliseconds since the epoch.
        at_ms: u64,
        change: Change,
    },
    /// The result of [`Effect::Examine`] or [`Effect::TestWatchdog`].
    Examined(Box<Inquiry>, inquiry::Answer),
    /// A message from this node's replica of the incident log to all members.
    Incident(crm_history::incident::Message),
    /// The load of this host; sent periodically.
    Load(Load),
    /// An event on this host suggests that a resource has failed, so it is monitored at once.
    CheckNow(Suspect),
    /// Host attributes observed by the driver. They replace earlier ones with the same prefix.
    Observed(Vec<Observed>),
    /// The result of [`ReadinessJob::List`].
    ChecksListed(Vec<Check>),
    /// The result of [`ReadinessJob::Run`].
    Checked(CheckId, Verdict),
    /// The result of an [`Effect::Servers`], or a job of systemd that concerns a server.
    Servers(crm_servers::Input),
    /// The result of an [`Effect::Paths`], or the ports that [`ServersJob::List`] has found.
    Paths(PathsInput),
    /// Leave the cluster gracefully.
    Shutdown,
    /// The result of [`Effect::AskForObjections`].
    Objections(Vec<String>),
    /// A fatal error: the node leaves the ring and stops its resources.
    Fail {
        /// The cause for the log, as a complete sentence.
        reason: String,
    },
}

/// Attributes of the local node that the driver determines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observed {
    /// Name prefix. Other attributes with this prefix are removed.
    pub prefix: &'static str,
    /// Do not write the attributes to the CIB.
    pub private: bool,
    /// The values, keyed by name without the prefix.
    pub values: BTreeMap<String, String>,
}

/// Background work that checks whether this host could take over resources in a failover.
pub enum ReadinessJob {
    /// Derive a node's checks from a CIB, then send [`Input::ChecksListed`].
    List { cib: Arc<Doc>, now: Time, node: String },
    /// Test a requirement on this host, then send [`Input::Checked`].
    Run(CheckId, Requirement),
    /// End a check early. Its result is sent as usual.
    Cancel(CheckId),
}

/// An input for the trials of this node's ports.
pub type PathsInput = crm_readiness::paths::Input<Box<Inquiry>>;

/// Background work for the checks and the files of this host's servers. Results are sent as [`Input::Servers`].
pub enum ServersJob {
    /// Derive a node's servers from a CIB, and the ports that it needs.
    List {
        workloads: crm_procedures::Workloads,
        cib: Arc<Doc>,
        now: Time,
        node: String,
    },
    Run(crm_servers::Job),
    /// Store these for later daemons on this host; see [`Node::with_servers`].
    Keep(crm_servers::Comparisons),
}

/// Effects for the driver to execute.
pub enum Effect {
    /// Send this over the ring.
    Send {
        bytes: Vec<u8>,
        /// The delivery guarantee.
        guarantee: Guarantee,
    },
    /// Write this to disk, then send [`Input::Persisted`], [`Input::DiskFull`] or [`Input::NotPersisted`].
    Persist {
        /// The whole CIB or its changes.
        save: disk::Save,
        /// The version on disk after the write.
        version: Version,
    },
    /// Back up a CIB that was superseded by another partition's CIB, and log the file name.
    SetAside {
        doc: Doc,
        reason: String,
        /// Set if the CIB has acknowledged changes. It determines the file name.
        loss: Option<cib_store::Loss>,
    },
    /// Run a resource agent, then send [`Input::AgentFinished`].
    RunAgent {
        run: crm_executor::RunId,
        operation: Operation,
        /// Start parameters to record first, as by [`Effect::KeepStarted`]. If that fails, the run ends with an
        /// error and the agent is not called.
        keep: Option<StartedWith>,
    },
    /// Store or remove a resource's start parameters for later daemons on this host.
    KeepStarted {
        resource: String,
        /// The start parameters; `None` once the resource has stopped.
        with: Option<StartedWith>,
    },
    /// Store the node's transient attributes for recovery after a daemon crash; see
    /// [`Node::with_attributes`].
    KeepAttributes(Vec<crm_attributes::Update>),
    /// Store or remove the record that this node was the last one running, before executing the next effect.
    /// A restarted daemon passes it to [`Node::with_last_standing`].
    KeepLastStanding(Option<LastStanding>),
    /// Tell the witness whether to give its vote to the nodes that this ring has lost, rather than to this
    /// ring. Every [`Input::WitnessAsked`] gets this answer.
    YieldVote {
        ring: u64,
        yields: bool,
    },
    /// Kill the whole process group of a resource agent.
    KillAgent {
        run: crm_executor::RunId,
    },
    /// Run a resource agent once on a remote node that this node is connected to, then send
    /// [`Input::RemoteFinished`], unless [`Input::RemoteLost`] comes first.
    RunRemotely {
        /// The remote node, which is also the id of its connection resource.
        node: String,
        /// Run ids are per remote node.
        run: crm_executor::RunId,
        operation: Operation,
    },
    /// Treat the connection to a remote node as broken, and send [`Input::RemoteLost`].
    AbandonRemote {
        node: String,
        reason: String,
    },
    /// Kill the whole process group of a resource agent on a remote node, if that is possible.
    KillRemotely {
        node: String,
        run: crm_executor::RunId,
    },
    /// Run a fence agent, then send [`Input::FenceAgentFinished`].
    RunFenceAgent {
        run: crm_fencer::RunId,
        device: String,
        agent: String,
        /// Options for the agent's standard input.
        options: Vec<(String, String)>,
        timeout_ms: u64,
    },
    /// Call an alert agent.
    CallAlertAgent {
        id: AlertCallId,
        call: AlertCall,
    },
    /// Run a background job on this host's secrets; see [`SecretJob::execute`].
    Secrets(SecretJob),
    /// Start or cancel a check of failover readiness.
    Readiness(ReadinessJob),
    Servers(ServersJob),
    Paths(crm_readiness::paths::Job),
    /// Compute a plan, then send [`Input::Planned`] with the same `plan` number.
    Schedule {
        plan: u32,
        cib: Arc<Doc>,
        now: Time,
    },
    /// Compute the next steps of the running procedures, such as a rolling reboot, then send
    /// [`Input::ProceduresDecided`]. The driver adds the current votes to the job, and runs it with
    /// `crm/health/src/guard.rs`.
    DecideProcedures(Box<crm_procedures::job::Job>),
    /// Save the scheduler input of the latest plan, which is now being executed.
    KeepInput,
    /// Add an event to the history; nothing waits for it.
    History {
        /// Wall-clock milliseconds since the epoch.
        at_ms: u64,
        fact: Fact,
    },
    /// Evaluate this query against [`Node::snapshot`] outside the machines, then send [`Input::Answered`].
    Ask {
        /// The client id assigned by the driver.
        id: u64,
        query: Query,
    },
    /// Reply to a tool.
    Reply {
        /// The client id assigned by the driver.
        id: u64,
        response: Response,
    },
    /// Notify the subscribers.
    Event(EventKind),
    Log(Level, String),
    /// Log a message tagged with its subject.
    LogAbout(Level, String, Subject),
    /// Answer a question about this host with [`Input::Examined`]. Without an answer, the node counts as silent.
    Examine(Box<Inquiry>),
    /// Store the records of starts for later daemons on this host; see [`Node::with_evidence`].
    KeepEvidence(Records),
    /// Ask the clients of Corosync's libraries whether this node may leave, then send [`Input::Objections`].
    AskForObjections,
    /// Leave the ring: the first step after a fatal error. The node's resources are stopped next, and
    /// [`Exit::Failed`] follows.
    LeaveRing,
    /// Do this to the own node, for a failover drill.
    CauseFault(crm_api::drill::Fault),
    /// Notify the vote counter that this node has the same CIB and secrets as the members of this view, and
    /// that no lost node can acknowledge different ones.
    Synced {
        view: u64,
    },
    /// Tell the witness that these nodes are off, so that it does not wait for them to vote on this ring.
    PoweredOff {
        ring: u64,
        nodes: Vec<NodeId>,
    },
    /// Arm and disarm a watchdog, then send [`Input::Examined`].
    TestWatchdog {
        inquiry: Box<Inquiry>,
        /// A value of `fencing-watchdog-device`.
        device: String,
        /// The preferred timeout.
        timeout: Duration,
    },
    /// Reboot the host immediately. If that fails, continue with the next effects.
    RestartHost,
    /// Exit the daemon.
    End(Exit),
    /// Kill the whole process group of a fence agent.
    KillFenceAgent {
        run: crm_fencer::RunId,
    },
}
