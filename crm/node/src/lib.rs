//! The machines of one node, wired together: in the same way in the daemon and in the simulator.
//!
//! A [`Node`] holds the CIB store, the attribute manager, the fencer, the executor and the
//! controller, and passes the output of each to the others. What remains are effects on the outside
//! world ([`Effect`]): messages for the ring, files, processes, replies to tools. The ring itself
//! is not part of it; it provides [`Input::View`] and [`Input::Delivered`].
//!
//! It makes no decisions, with one exception: a plan is computed only from a CIB that contains
//! everything that this node has written so far.

#![forbid(unsafe_code)]

mod cib;
mod driver;
mod errand;
mod history;
mod node;
mod protocol;
mod question;
mod visible;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cib_model::{Time, Trouble};
use cib_store::{Version, Who, disk};
use cib_xml::Doc;
use crm_api::secret::{Change, Place};
use crm_api::{EventKind, NodeLog, Request, Response};
use crm_controller::{Level, Subject};
use crm_executor::{Agent, Operation, Outcome, StartedWith, Suspect};
use crm_graph::Transition;
use crm_history::{Fact, Note};
use membership_base::{Delivered, Guarantee, Incarnation, NodeId, View};
use serde::{Deserialize, Serialize};

pub use crm_alerts::{Call as AlertCall, CallId as AlertCallId};
pub use crm_controller::Load;
pub use crm_fencer::AgentFailure;
pub use driver::{Driver, Exit, carry_out};
pub use errand::{SecretErrand, SecretFiles, fill_in_secrets};
pub use node::Node;
pub use question::{Answer, Question};

/// What a node needs to know when it starts.
pub struct Setup {
    /// This node.
    pub local: NodeId,
    /// All configured nodes with their names; contains the local one.
    pub nodes: BTreeMap<NodeId, String>,
    /// The nodes for which `corosync.conf` has only addresses, with these. If the local node is one of
    /// them, it has its host name in [`Setup::nodes`]. The others tell theirs.
    pub unnamed: BTreeMap<NodeId, String>,
    /// The votes of each node.
    pub votes: BTreeMap<NodeId, u32>,
    /// How many votes are expected, with those of the quorum device.
    pub expected_votes: u32,
    /// The nodes that only vote, possibly the local one. They run nothing, and keep nothing of what the
    /// cluster does.
    pub votes_only: BTreeSet<NodeId>,
    /// The cluster's name.
    pub cluster: String,
    /// Identifies this start of the daemon.
    pub incarnation: Incarnation,
    /// Wall-clock milliseconds since the epoch at the origin of the machine's clock.
    pub wall_ms: u64,
    /// The offset of local time from UTC in seconds, east positive.
    pub zone_s: i32,
    /// The CIB as it was on disk.
    pub cib: Doc,
    /// What earlier daemons on this host have started and not stopped: everything recorded by
    /// [`Effect::KeepStarted`] and [`Effect::RunAgent`] since the host booted.
    pub started: BTreeMap<String, StartedWith>,
    /// The earliest daemon that anything in [`Setup::started`] is from, if that is known.
    pub left_by: Option<Incarnation>,
    /// Whether messages between members are encrypted.
    pub encrypted: bool,
    /// How long a missing node may take to return before it is fenced, if its fence device does not
    /// say that it is off.
    pub patience: Duration,
    /// Whether the node joins in standby; `None` to join in the state that it had
    /// (`PCMK_node_start_state`).
    pub start_standby: Option<bool>,
    /// The time within which this host's watchdog restarts it after it was cut off from the other
    /// nodes, unless nothing runs here. `None` if no watchdog is armed.
    pub watchdog: Option<Duration>,
    /// The name of this program.
    pub version: String,
}

/// The messages between the machines of different nodes, in the total order of the ring. See
/// `CONTRIBUTING.md` for how to change them.
#[derive(Clone, Debug, Serialize, Deserialize)]
enum Message {
    Cib(cib_store::Message),
    Attributes(crm_attributes::Message),
    Fencer(crm_fencer::Message),
    Controller(crm_controller::Message),
    History(Note),
    Secret(node::SecretMessage),
    /// A member has to restart its host: its watchdog is the only device to fence it.
    Restart {
        node: NodeId,
        incarnation: Option<Incarnation>,
        reason: String,
    },
    /// The host name of the sender, for which `corosync.conf` has only addresses.
    Name(String),
    /// These members only vote. If the sender is one of them, nothing runs on its host.
    VotesOnly {
        view: u64,
        nodes: Vec<NodeId>,
    },
    Log(node::LogMessage),
    Barrier(node::BarrierMessage),
    Ping(node::PingMessage),
}

/// The largest message that a node sends, encoded, in bytes. A larger one is refused before it is
/// sent, and logged.
pub const MESSAGE_MAX: usize = (64 << 20) - 1024;
/// The largest request of a tool, encoded: the resulting message always fits into the ring's limit.
pub const REQUEST_MAX: usize = 32 << 20;

/// The inputs of a node.
pub enum Input {
    /// The wall clock or its zone was set, or has drifted from the machine's clock, as after a suspend or with
    /// NTP.
    Clock {
        /// Milliseconds since the epoch at the origin of the machine's clock, according to the
        /// current wall clock.
        wall_ms: u64,
        /// The new value of [`Setup::zone_s`]: it changes with daylight saving time.
        zone_s: i32,
    },
    /// The ring has a new membership.
    View(View),
    /// The ring delivers a message.
    Delivered(Delivered),
    /// One of several links to a node has failed, or works again.
    LinkOutage {
        /// The node.
        node: NodeId,
        /// The link's number.
        link: u8,
        /// Whether it has failed.
        failed: bool,
    },
    /// All members use another `corosync.conf` from this point of the order on.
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
        /// The new value of [`Setup::patience`].
        patience: Duration,
    },
    /// A request of a tool; it is answered with [`Effect::Reply`].
    Client {
        /// The driver's number for the tool.
        id: u64,
        /// Who sent it.
        who: Who,
        /// The request.
        request: Request,
    },
    /// [`Effect::Ask`] has been carried out.
    Answered {
        /// The driver's number for the tool.
        id: u64,
        /// The result.
        answer: Answer,
    },
    /// A resource agent has exited.
    AgentFinished {
        /// The run.
        run: crm_executor::RunId,
        /// The result.
        outcome: Outcome,
    },
    /// The output of a resource agent's `meta-data`; sent before the end of its first run.
    Metadata {
        /// The agent.
        agent: Agent,
        /// The output.
        text: String,
    },
    /// [`Effect::RunRemotely`] has been carried out, or its agent was killed.
    RemoteFinished {
        /// The remote node.
        node: String,
        /// The run; each remote node has its own numbers.
        run: crm_executor::RunId,
        /// The result.
        outcome: Outcome,
    },
    /// The output of `meta-data` of an agent on a remote node; sent before the end of its first run.
    RemoteMetadata {
        /// The remote node.
        node: String,
        /// The agent.
        agent: Agent,
        /// The output.
        text: String,
    },
    /// A remote node that was just connected asks to begin in a certain state (`PCMK_node_start_state`); sent
    /// before the end of the connection's start.
    RemoteStartState {
        /// The remote node.
        node: String,
        /// Whether that is standby.
        standby: bool,
    },
    /// The connection to a remote node broke by itself. What was running there goes on, and its runs
    /// are not reported any more.
    RemoteLost {
        /// The remote node.
        node: String,
        /// What happened.
        reason: String,
        /// Whether another cluster has connected to it.
        claimed: bool,
    },
    /// A fence agent has exited.
    FenceAgentFinished {
        /// The run.
        run: crm_fencer::RunId,
        /// Its standard output, or why it did not succeed.
        result: Result<String, AgentFailure>,
    },
    /// [`Effect::CallAlertAgent`] has been carried out.
    AlertAgentEnded {
        /// The call.
        id: AlertCallId,
        /// Why it failed, if it did.
        result: Result<(), String>,
    },
    /// What the cluster could not repair on its own so far: see [`Node::wants_troubles`].
    Troubles(BTreeSet<Trouble>),
    /// A plan has been computed.
    Planned {
        /// Its number.
        plan: u32,
        /// The plan, or why there is none.
        result: Result<Transition, String>,
        /// The file that its input is kept in, if any.
        input: Option<String>,
    },
    /// What [`Effect::Persist`] has asked for is on disk.
    Persisted {
        /// The version of the CIB.
        version: Version,
    },
    /// It could not be written: the disk is full or has failed.
    NotPersisted {
        /// The path and the error.
        reason: String,
    },
    /// [`SecretErrand::Keep`] has been carried out.
    SecretKept {
        /// The node that received the request.
        asker: NodeId,
        /// The number that this node gave the change.
        number: u64,
        /// The reason, if it failed.
        error: Option<String>,
    },
    /// [`SecretErrand::Fill`] has been carried out.
    SecretFilled {
        /// The name of the secret.
        place: Place,
        /// The reason, if it failed.
        error: Option<String>,
    },
    /// [`SecretErrand::Look`] has been carried out.
    SecretsFound {
        /// The view that it was for.
        view: u64,
        /// The secrets on this node, with their timestamps in milliseconds since the epoch.
        secrets: Vec<(Place, u64)>,
    },
    /// One of the secrets of [`SecretErrand::Read`].
    SecretRead {
        /// Its timestamp, in milliseconds since the epoch.
        at_ms: u64,
        /// The secret.
        change: Change,
    },
    /// [`Effect::ReadLog`] has been carried out.
    LogRead {
        /// The member that asks.
        asker: NodeId,
        /// From when to when, in milliseconds since the epoch.
        span: (u64, u64),
        /// What this host has logged.
        log: NodeLog,
    },
    /// The load of this host; to be sent regularly.
    Load(Load),
    /// An event on this host suggests that something has failed.
    CheckNow(Suspect),
    /// What the driver has found out about this host, in place of earlier findings with the same prefix.
    Observed(Vec<Observed>),
    /// Leave the cluster in an orderly way.
    Shutdown,
    /// A failure after which the node cannot go on.
    Fail {
        /// A sentence that describes it.
        reason: String,
    },
}

/// Attributes of the local node that the driver determines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observed {
    /// Begins their names. Other attributes with this prefix are removed.
    pub prefix: &'static str,
    /// They are not written to the CIB.
    pub private: bool,
    /// The values, by the rest of the name.
    pub values: BTreeMap<String, String>,
}

/// What a node wants to be done.
pub enum Effect {
    /// Send this over the ring.
    Send {
        /// The message.
        bytes: Vec<u8>,
        /// When it may be delivered.
        guarantee: Guarantee,
    },
    /// Write this to disk, then send [`Input::Persisted`] or [`Input::NotPersisted`].
    Persist {
        /// The CIB, or what has changed in it.
        save: disk::Save,
        /// The version that is then on disk.
        version: Version,
    },
    /// Save this CIB to a file and name the file in the log: it lost against that of another
    /// partition.
    SetAside {
        /// The CIB.
        doc: Doc,
        /// The reason.
        reason: String,
    },
    /// Run a resource agent.
    RunAgent {
        /// The run's number.
        run: crm_executor::RunId,
        /// What to run.
        operation: Operation,
        /// To be recorded first, as by [`Effect::KeepStarted`]. If that fails, the run ends with an
        /// error and the agent is not called.
        keep: Option<StartedWith>,
    },
    /// Record what a resource was started with for later daemons on this host, or remove the
    /// record.
    KeepStarted {
        /// The resource.
        resource: String,
        /// What it was started with; `None` once it has stopped.
        with: Option<StartedWith>,
    },
    /// Record the node's transient attributes for a daemon that follows a crash; see
    /// [`Node::with_attributes`].
    KeepAttributes(Vec<crm_attributes::Update>),
    /// Kill the whole process group of a resource agent.
    KillAgent {
        /// The run.
        run: crm_executor::RunId,
    },
    /// Run a resource agent once on a remote node that this node is connected to, then send
    /// [`Input::RemoteFinished`], unless [`Input::RemoteLost`] comes first.
    RunRemotely {
        /// The remote node, which is also the id of its connection resource.
        node: String,
        /// The run; each remote node has its own numbers.
        run: crm_executor::RunId,
        /// What to run.
        operation: Operation,
    },
    /// Kill the whole process group of a resource agent on a remote node, if that is possible.
    KillRemotely {
        /// The remote node.
        node: String,
        /// The run.
        run: crm_executor::RunId,
    },
    /// Run a fence agent.
    RunFenceAgent {
        /// The run's number.
        run: crm_fencer::RunId,
        /// The device's id.
        device: String,
        /// The agent's name.
        agent: String,
        /// Options for its standard input.
        options: Vec<(String, String)>,
        /// Its timeout in milliseconds.
        timeout_ms: u64,
    },
    /// Call an alert agent.
    CallAlertAgent {
        /// The call's number.
        id: AlertCallId,
        /// What to call.
        call: AlertCall,
    },
    /// Work on the secrets of this host, see [`SecretErrand::carry_out`].
    Secrets(SecretErrand),
    /// Compute a plan.
    Schedule {
        /// Its number.
        plan: u32,
        /// From this CIB.
        cib: Arc<Doc>,
        /// At this time.
        now: Time,
    },
    /// Keep the input of the latest plan: the plan is being carried out.
    KeepInput,
    /// Add an event to the history; nothing waits for it.
    History {
        /// Wall-clock milliseconds since the epoch.
        at_ms: u64,
        /// The event.
        fact: Fact,
    },
    /// Have this question answered from [`Node::snapshot`], outside of the machines, then send
    /// [`Input::Answered`].
    Ask {
        /// The driver's number for the tool that asks.
        id: u64,
        /// The question.
        question: Question,
    },
    /// Reply to a tool.
    Reply {
        /// The driver's number.
        id: u64,
        /// The answer.
        response: Response,
    },
    /// Notify the subscribers.
    Event(EventKind),
    /// A line for the log.
    Log(Level, String),
    /// The same, with what it is about.
    LogAbout(Level, String, Subject),
    /// Look up what this host has logged, then send [`Input::LogRead`].
    ReadLog {
        /// The member that asks.
        asker: NodeId,
        /// From when to when, in milliseconds since the epoch.
        span: (u64, u64),
    },
    /// Leave the ring: the first step after a failure with which the node cannot go on. Its
    /// resources are stopped next, and [`Exit::Failed`] follows.
    LeaveRing,
    /// Tell the vote counter that this node has the CIB and the secrets of the members of this view,
    /// and that no lost node can have others acknowledged.
    Synced {
        /// The id of the view.
        view: u64,
    },
    /// Restart the host immediately. If that is not possible, go on with the next effects.
    RestartHost,
    /// Exit the daemon.
    End(Exit),
    /// Kill the whole process group of a fence agent that only reads a state.
    KillFenceAgent {
        /// The run.
        run: crm_fencer::RunId,
    },
}
