//! The controller: who is the DC, who has joined, what remains to be done in the current
//! transition, and what the executor of each node has done.
//!
//! Every node runs one. After each membership change all members send [`Message::Hello`]. Once all
//! of these have been delivered in the ring's total order, everybody knows the same DC, so an
//! election needs no rounds of its own. The DC records the members in the CIB, has a transition
//! computed, and sends its actions to the executors of the members.
//!
//! What every member does is in `machine`. The DC is a machine of its own (`dc`), which the member
//! that was elected runs; `role` says when that is.
//!
//! Invariants:
//! - the DC requests a plan only when its own earlier writes are part of the CIB, the previous
//!   transition starts nothing any more, and all members of the view have published their history;
//! - an action is carried out only after all of its inputs have completed as expected, and after
//!   every operation of the same resource that an earlier transition has left under way;
//! - an operation that changes a resource is in the CIB's history as pending before it begins;
//! - a node counts as fenced only when the fencer says so;
//! - a result that was not asked for, or not as asked for, always leads to a new plan.

#![forbid(unsafe_code)]

mod absences;
mod awaiting;
mod brake;
mod cluster;
mod connecting;
mod dc;
mod fail_counts;
mod fences;
mod history;
mod joining;
mod load;
mod machine;
mod migrations;
mod pace;
mod pending;
mod post_notify;
mod remotes;
mod retries;
mod role;
mod transition;
mod underway;

use std::collections::BTreeMap;
use std::time::Duration;

use cib_model::write::ResourceRecord;
use crm_attributes::Update;
use crm_executor::{Agent, Operation, Outcome, Report, StartedWith};
use crm_graph::Transition;
use crm_history::{Absence, Note};
use membership_base::mutant::{Mutant, mutant};
use membership_base::{Guarantee, Incarnation, Instant, NodeId, View};
use serde::{Deserialize, Serialize};

pub use load::Load;
pub use machine::Controller;
pub use underway::Underway;

/// What a controller needs to know when it starts.
#[derive(Clone, Debug)]
pub struct Setup {
    /// This node.
    pub local: NodeId,
    /// All configured nodes with their names; contains the local one.
    pub nodes: BTreeMap<NodeId, String>,
    /// `cluster_name` of `corosync.conf`, possibly empty.
    pub cluster_name: String,
    /// Differs from that of any earlier daemon on this node.
    pub incarnation: Incarnation,
    /// Wall-clock milliseconds since the epoch at the origin of the machine's clock.
    pub wall_ms: u64,
    /// Resources that an earlier daemon on this host may have left running, with their agents.
    pub left_running: BTreeMap<String, Agent>,
    /// How long a missing node may take to return before it is fenced, if its fence device does not
    /// say that it is off.
    pub patience: Duration,
    /// Whether the node joins in standby; `None` to join in the state that it had
    /// (`PCMK_node_start_state`).
    pub start_standby: Option<bool>,
    /// The time within which this host's watchdog restarts it after it was cut off from the other
    /// nodes, unless nothing runs here. `None` if no watchdog is armed.
    pub watchdog: Option<Duration>,
}

/// What has become of an incarnation of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It is the present one.
    Alive,
    /// The node has not greeted yet.
    Unknown,
    /// The daemon was restarted, and what it had started may still run.
    Succeeded,
    /// It has ended, with everything that it had started.
    Over,
}

/// The watchdog of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WatchdogOf {
    /// It restarts its host within this time after the node was cut off.
    Armed(Duration),
    /// It has none, or does not use it.
    None,
    /// The node has not been a member since this daemon started.
    Unknown,
}

/// Cluster options that the controller itself applies, in milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// `dc-deadtime`: how long a starting cluster waits for its other nodes.
    pub dc_deadtime_ms: u64,
    /// `cluster-recheck-interval`: the longest time between two plans; 0 for no limit.
    pub recheck_ms: u64,
    /// `fencing-timeout`.
    pub fencing_timeout_ms: u64,
    /// `shutdown-escalation`: how long a node that leaves waits for its resources to stop.
    pub shutdown_escalation_ms: u64,
    /// `cluster-delay`: added to an operation's timeout before its node is considered unresponsive.
    pub cluster_delay_ms: u64,
    /// `fence-limit`: how many fences the failures of one resource, or on one node, may cause; 0 for no
    /// limit.
    pub fence_limit: u64,
    /// `fence-limit-interval`: the period in which `fence-limit` applies.
    pub fence_limit_interval_ms: u64,
    /// `load-threshold`: the load of a node, in percent, from which on it gets fewer operations at
    /// a time; 0 for none.
    pub load_threshold: u32,
    /// `node-action-limit`: how many operations may run on a node at a time; 0 for twice the number
    /// of its processors.
    pub node_actions: u32,
    /// `fencing-max-attempts`: after how many failures in a row fencing a node is no longer retried
    /// until something changes.
    pub fencing_attempts: u32,
    /// `fencing-reaction`: whether a node that learns of its own fence restarts its host (`panic`)
    /// or stops its resources (`stop`).
    pub panics: bool,
    /// How long a member may take to greet: the shortest of `join-integration-timeout`,
    /// `election-timeout`, and `node-pending-timeout` if that is set.
    pub greeting_ms: u64,
    /// `join-finalization-timeout`: how long a member may take to publish its history.
    pub publishing_ms: u64,
    /// `node-pending-timeout` is set: members that do not join are fenced.
    pub fences_pending: bool,
    /// `transition-delay`: how long to wait for further events before a plan is made.
    pub transition_delay_ms: u64,
    /// `no-quorum-policy` is `stop`, `demote` or `fence`: a partition without quorum stops or
    /// demotes what it runs.
    pub stops_without_quorum: bool,
    /// `no-quorum-policy` is `fence`: a node that loses quorum restarts its host.
    pub ends_without_quorum: bool,
    /// `shutdown-lock`: resources wait for a node that was shut down to return.
    pub shutdown_lock: bool,
    /// `have-watchdog`, as the DC has written it before.
    pub have_watchdog: bool,
    /// `fencing-enabled`: nothing of a lost node is started elsewhere before its fence is confirmed.
    pub fences: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            dc_deadtime_ms: 20_000,
            recheck_ms: 15 * 60_000,
            fencing_timeout_ms: 60_000,
            shutdown_escalation_ms: 20 * 60_000,
            cluster_delay_ms: 60_000,
            fence_limit: 2,
            fence_limit_interval_ms: 3_600_000,
            load_threshold: 80,
            node_actions: 0,
            fencing_attempts: 10,
            panics: false,
            greeting_ms: 120_000,
            publishing_ms: 30 * 60_000,
            fences_pending: false,
            transition_delay_ms: 0,
            stops_without_quorum: true,
            ends_without_quorum: false,
            shutdown_lock: false,
            have_watchdog: false,
            fences: true,
        }
    }
}

/// The messages between controllers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Sent by every member in every view.
    Hello(Box<Hello>),
    /// The DC orders an operation.
    Execute {
        /// The node that carries it out.
        to: NodeId,
        /// The operation; its tag is the transition key.
        operation: Operation,
        /// The remote node that it is for, if the member only has it carried out there.
        remote: Option<String>,
        /// Whether the resource is an instance of an anonymous clone.
        instance: bool,
    },
    /// The DC cancels a recurring operation.
    Cancel {
        /// The node.
        to: NodeId,
        /// The remote node that it is for, if it is not for `to` itself.
        remote: Option<String>,
        /// The resource.
        resource: String,
        /// The action.
        action: String,
        /// Its interval in milliseconds.
        interval_ms: u64,
        /// The transition key.
        tag: String,
    },
    /// An operation has ended.
    Result {
        /// The result.
        report: Box<WireReport>,
    },
    /// A node has cancelled a recurring operation, or forgotten a resource, as ordered.
    Acknowledged {
        /// The transition key.
        tag: String,
    },
    /// A node refuses an order: it did not come from a DC that the node knows, or is for a remote node
    /// that it is not connected to.
    Refused {
        /// The transition key.
        tag: String,
    },
    /// A node is to forget the history of a resource, or of all.
    Forget {
        /// The node.
        to: NodeId,
        /// The remote node whose history it is, if it is not that of `to`.
        remote: Option<String>,
        /// The resource; `None` for all.
        resource: Option<String>,
        /// The transition key, if this is part of a transition.
        tag: Option<String>,
    },
    /// The DC no longer waits for the nodes of a starting cluster.
    Started,
    /// The DC allows a node to leave that asked for it.
    LeaveGranted {
        /// The node.
        to: NodeId,
    },
    /// The DC is about to have a node fenced because a resource failed there.
    MemberFence(MemberFence),
    /// The DC has a node keep a resource as it is, although its failure calls for fencing the node.
    Hold {
        /// The node.
        to: NodeId,
        /// The remote node that the resource is on, if it is not on `to` itself.
        remote: Option<String>,
        /// The resource.
        resource: String,
        /// The reason.
        reason: String,
    },
    /// A member asks for a new plan.
    Replan {
        /// The reason.
        reason: String,
    },
    /// The sender has written the complete history of its executor to the CIB since this view
    /// began.
    HistoryPublished {
        /// The view.
        view: u64,
    },
    /// A member takes too long to join, and has to leave.
    Expel {
        /// The member.
        node: NodeId,
        /// The view that it should have joined.
        view: u64,
        /// Since when it has been a member, in seconds since the epoch.
        since_s: u64,
        /// The reason.
        reason: String,
        /// It has greeted, but its history is missing.
        greeted: bool,
    },
    /// The load of the sender has changed.
    Load(Load),
    /// A node is to forget the last failure of a resource: it has expired.
    ForgetFailure {
        /// The node.
        to: NodeId,
        /// The remote node, if it did not fail on `to` itself.
        remote: Option<String>,
        /// The resource.
        resource: String,
    },
    /// The stories of the latest absences, from the DC, or from the former one to the new one.
    Absences(Vec<Absence>),
    /// An operator has a node treat a resource as failed.
    FailResource {
        /// The node.
        to: NodeId,
        /// The remote node that the resource is on, if it is not on `to` itself.
        remote: Option<String>,
        /// The resource.
        resource: String,
        /// Who did that.
        reason: String,
    },
    /// Nodes that were asked to leave and cannot, according to the DC's latest plan, each with the
    /// reason.
    Detained(BTreeMap<NodeId, String>),
    /// The sender has lost its connection to a remote node. How the operations end that it has under
    /// way there will never be known.
    RemoteLost {
        /// The remote node.
        node: String,
    },
    /// A guest node has ended with the resource that it runs in.
    GuestFenced {
        /// The guest node.
        node: String,
    },
}

impl Message {
    /// When the message may be delivered. A migration affects a node other than the one that
    /// carries it out, so it starts only once all members know about it. Otherwise, members that
    /// lose contact with both would fence the source, and not check what has arrived on the target. In
    /// the same way, what is started on a remote node goes on if the member is fenced that had it
    /// started.
    pub fn guarantee(&self) -> Guarantee {
        match self {
            Message::Execute { operation, .. }
                if underway::migrates_to(operation).is_some()
                    && !mutant(Mutant::AgreedMigration) =>
            {
                Guarantee::Safe
            }
            Message::Execute { operation, remote: Some(_), .. } if operation.may_activate() => {
                Guarantee::Safe
            }
            _ => Guarantee::Agreed,
        }
    }
}

/// What a member reports about itself in a new view.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The view that it is meant for; in others it is ignored.
    pub view: u64,
    /// Whether the member has been the DC until now.
    pub is_dc: bool,
    /// Whether its previous partition was quorate.
    pub was_quorate: bool,
    /// Whether it has been in a cluster that no longer waited for its nodes.
    pub started: bool,
    /// Distinguishes this daemon from earlier ones on the same node.
    pub incarnation: Incarnation,
    /// Operations that its executor has not finished.
    pub busy: Vec<Underway>,
    /// Resources that may still arrive on it by migration.
    pub inbound: BTreeMap<String, InboundMigration>,
    /// When the latest operation in its history began by its own clock, in seconds since the epoch.
    pub latest_s: u64,
    /// Fences because of failures that it remembers, each with its age in seconds.
    pub member_fences: Vec<(MemberFence, u64)>,
    /// Nodes that have left its partition and may return, each with the milliseconds since then.
    pub missing: Vec<(NodeId, u64)>,
    /// Its load, if that is known.
    pub load: Option<Load>,
    /// [`Setup::watchdog`].
    pub watchdog: Option<Duration>,
    /// Whether an earlier daemon on its host had left something running when it started.
    pub inherited: bool,
    /// The remote nodes that it is connected to.
    pub connected: Vec<String>,
    /// What resources on remote nodes were started with. One of the members that came together tells
    /// it.
    pub started_remotely: BTreeMap<String, BTreeMap<String, StartedWith>>,
}

/// A fence of a member, or of a remote node that is connected, because a resource failed there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberFence {
    /// The node's name.
    pub target: String,
    /// The incarnation of the node; a remote node has none, and 0 stands for the present.
    pub incarnation: Incarnation,
    /// The resource that failed.
    pub resource: String,
}

/// A migration whose target has not taken over yet. It is carried out by the source, which may
/// continue while nobody hears from it; and until the target has done its part, only the history of
/// the source tells where the resource is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InboundMigration {
    /// The source.
    pub from: NodeId,
    /// The last known incarnation of the source.
    pub incarnation: Option<Incarnation>,
    /// The transition key.
    pub tag: String,
    /// The source was in another view since the migration was ordered.
    pub lost: bool,
    /// The source has reported that it has ended.
    pub ended: bool,
}

/// [`Report`] in the form in which it is sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WireReport {
    /// The name of the node that the operation was for.
    pub node: String,
    /// The operation.
    pub operation: Operation,
    /// The number of the call on that node.
    pub call: u32,
    /// The result.
    pub outcome: Outcome,
    /// When it began, in seconds since the epoch.
    pub started_s: u64,
    /// How long it ran, in milliseconds.
    pub ran_ms: u64,
    /// How long it was queued, in milliseconds.
    pub queued_ms: u64,
}

/// The result of a fencing operation, as the controller needs it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fenced {
    /// The tickets of this controller that it answers.
    pub tickets: Vec<u64>,
    /// The node.
    pub target: String,
    /// `reboot`, `off` or `on`.
    pub action: String,
    /// `None` if a device confirmed it, otherwise the reason of the failure.
    pub error: Option<String>,
    /// Who requested it.
    pub client: String,
    /// The incarnation of the node that it was requested for; `None` if that was unknown.
    pub incarnation: Option<Incarnation>,
    /// The node rejoined from another view while it was under way.
    pub outdated: bool,
}

/// What has changed in the CIB, as far as plans depend on it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CibChange {
    /// Something in `<configuration>`.
    pub configuration: bool,
    /// A transient attribute.
    pub attributes: bool,
    /// A ticket was granted, revoked or put on standby.
    pub tickets: bool,
    /// An entry of the operation history was removed by something outside the cluster.
    pub history_removed: bool,
    /// Something outside the cluster has removed or changed other parts of the CIB that the cluster
    /// maintains itself: the nodes and their states.
    pub kept_changed: bool,
}

/// A node that has been a member before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seen {
    /// Its id.
    pub node: NodeId,
    /// It is expected to be down: it left in an orderly way, or its fence was confirmed.
    pub down: bool,
}

/// The inputs of a controller.
#[derive(Clone, Debug)]
pub enum Input {
    /// The wall clock was set, or has drifted: milliseconds since the epoch at the origin of the
    /// machine's clock.
    Clock(u64),
    /// A new membership.
    View(View),
    /// A member that only votes has left. The view without it follows.
    VoterLost,
    /// Nodes were added or removed, or the patience has changed.
    Configured {
        /// The new value of [`Setup::nodes`].
        nodes: BTreeMap<NodeId, String>,
        /// The new value of [`Setup::patience`].
        patience: Duration,
    },
    /// A message, in the total order.
    Delivered {
        /// The sender.
        sender: NodeId,
        /// The message.
        message: Message,
    },
    /// All members of the view hold the same CIB.
    Synced {
        /// The nodes that have been members before, according to that CIB.
        seen: Vec<Seen>,
    },
    /// The CIB has changed.
    CibChanged(CibChange),
    /// The options that are now in force.
    Options(Options),
    /// The plan that [`Effect::Schedule`] requested.
    Planned {
        /// Its number.
        plan: u32,
        /// The plan, or why there is none.
        result: Result<Transition, String>,
        /// The file for its input, if that is kept; see [`Effect::KeepInput`].
        input: Option<String>,
    },
    /// The local executor has finished an operation.
    Report(Report),
    /// The local executor has cancelled a recurring operation.
    Cancelled {
        /// The operation as it was ordered, if it was known.
        operation: Option<Operation>,
        /// The tag of the cancellation.
        tag: String,
    },
    /// The executor for a remote node has finished an operation.
    RemoteReport {
        /// The remote node.
        node: String,
        /// The result.
        report: Report,
    },
    /// The executor for a remote node has cancelled a recurring operation.
    RemoteCancelled {
        /// The remote node.
        node: String,
        /// The operation as it was ordered, if it was known.
        operation: Option<Operation>,
        /// The tag of the cancellation.
        tag: String,
    },
    /// A remote node that was just connected asks to begin in a certain state (`PCMK_node_start_state`); sent
    /// before the end of the connection's start.
    RemoteStartState {
        /// The remote node.
        node: String,
        /// Whether that is standby.
        standby: bool,
    },
    /// The connection to a remote node broke.
    RemoteLost {
        /// The remote node.
        node: String,
        /// What happened.
        reason: String,
        /// Whether it is in maintenance: then it is not fenced for that.
        maintenance: bool,
        /// Whether another cluster has connected to it.
        claimed: bool,
    },
    /// What the CIB has about a remote node whose connection has just moved here; sent before the
    /// report of that.
    RemoteHistory {
        /// The remote node.
        node: String,
        /// Its history, by resource.
        resources: BTreeMap<String, ResourceRecord>,
    },
    /// A tool has edited or deleted history entries; sent before the [`Input::CibChanged`] of that.
    HistoryEdited {
        /// The remote node that they are of; `None` for this node.
        remote: Option<String>,
        /// The history that the CIB has now, by resource.
        resources: BTreeMap<String, ResourceRecord>,
    },
    /// The output of `meta-data` of an agent.
    Metadata {
        /// The agent.
        agent: Agent,
        /// The document.
        text: String,
    },
    /// The fence device of a missing node says that it is off; see [`Effect::CheckPower`].
    PoweredOff {
        /// The node.
        target: String,
    },
    /// A fencing operation has ended.
    Fenced(Fenced),
    /// The load of this host.
    Load(Load),
    /// This node is to leave the cluster in an orderly way.
    Shutdown,
}

/// The severity of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// An operator has to act.
    Error,
    /// An operator may have to act.
    Warning,
    /// What happened, and why.
    Notice,
    /// Details.
    Info,
}

/// What a controller wants to be done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Broadcast this message.
    Broadcast(Message),
    /// Record these facts in the CIB: all of them or none.
    Cib(Vec<cib_model::write::Update>),
    /// Change node attributes.
    Attributes(Vec<Update>),
    /// Remove all attributes of a node whose names start with the prefix.
    ClearAttributes {
        /// The node.
        node: String,
        /// Start of the names.
        prefix: String,
    },
    /// A command for the local executor.
    Execute(crm_executor::Input),
    /// A command for the executor of a remote node.
    ExecuteRemotely {
        /// The remote node.
        node: String,
        /// The command.
        input: crm_executor::Input,
    },
    /// This node is connected to a remote node, which needs an executor here.
    Connected {
        /// The remote node.
        node: String,
        /// What was started there and may still run.
        started: BTreeMap<String, StartedWith>,
        /// The highest number of a call in its history.
        calls: u32,
    },
    /// This node is no longer connected to a remote node. Operations in progress there are not
    /// reported any more.
    Disconnected {
        /// The remote node.
        node: String,
    },
    /// A member has connected to a remote node: a fence of it that is under way says nothing about what
    /// runs there now.
    RemoteReturned {
        /// The remote node.
        node: String,
    },
    /// A remote node has come up or is gone. This does not include a connection that moves.
    RemoteNode {
        /// The remote node.
        node: String,
        /// Whether it is up.
        up: bool,
    },
    /// Compute a plan from the CIB once all earlier writes of this node have been applied.
    Schedule {
        /// The number of the plan, which is returned with it and becomes the id of the transition.
        plan: u32,
    },
    /// Keep the input of the latest plan in the file that was named with it: the plan is being
    /// carried out.
    KeepInput,
    /// Fence a node; the result refers to the ticket.
    Fence {
        /// This controller's number of the request.
        ticket: u64,
        /// The node.
        target: String,
        /// The action.
        action: String,
        /// The incarnation to fence, if it is known.
        incarnation: Option<Incarnation>,
        /// The default timeout of a single agent run, in milliseconds.
        timeout_ms: u64,
        /// How long to wait first, in addition to what the devices are configured to wait.
        delay_ms: u64,
        /// The target may have quorum as well and want this node fenced; it goes first.
        yields: bool,
    },
    /// Ask the fence devices of a missing node whether it is off: then it cannot return, and is
    /// fenced at once.
    CheckPower {
        /// The node.
        target: String,
        /// When the answer no longer matters, in milliseconds.
        timeout_ms: u64,
    },
    /// A requested fence is no longer needed: stop it if it has not done anything yet. It is
    /// answered in any case.
    WithdrawFence {
        /// The ticket of the request.
        ticket: u64,
    },
    /// Whether this node is the DC from now on.
    Dc(bool),
    /// Leave the ring and exit: everything that ran on this node has been stopped.
    Leave,
    /// The same, although that took too long: something may still run.
    LeaveAnyway,
    /// Leave the ring immediately and stop what was started here: the others believe that this node
    /// is down.
    Fail(String),
    /// The same, but restart the host if possible.
    Panic(String),
    /// Broadcast an event for the history.
    Note(Note),
    /// Add this to the history of the local node.
    Absence(Absence),
    /// A line for the log.
    Log(Level, String),
    /// The same, with what it is about.
    LogAbout(Level, String, Subject),
}

/// What a line of the log is about, so that it can be found by that.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subject {
    /// The name of a node.
    pub node: Option<String>,
    /// The id of a resource.
    pub resource: Option<String>,
    /// The operation on the resource or, without one, on the node.
    pub operation: Option<String>,
}

impl Subject {
    /// An operation on a resource.
    pub(crate) fn operation(node: &str, operation: &Operation) -> Subject {
        Subject {
            node: Some(node.to_owned()),
            resource: Some(operation.resource.clone()),
            operation: Some(operation.action.clone()),
        }
    }

    /// A fence of a node.
    pub(crate) fn fence(node: &str, action: &str) -> Subject {
        let (node, operation) = (Some(node.to_owned()), Some(action.to_owned()));
        Subject { node, resource: None, operation }
    }
}

/// The state of a controller, for status displays (`crmadmin --status`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// Waiting for the greetings of the members.
    Joining,
    /// A member that is not the DC.
    Member,
    /// The DC, waiting for nodes of a starting cluster.
    DcWaiting,
    /// The DC, while a plan is computed.
    DcPlanning,
    /// The DC, while a transition is carried out.
    DcTransition,
    /// The DC, with nothing to do.
    DcIdle,
}

impl Phase {
    /// Pacemaker's name for it, as `crmadmin --status` prints it.
    pub fn name(self) -> &'static str {
        match self {
            Phase::Joining => "S_PENDING",
            Phase::Member => "S_NOT_DC",
            Phase::DcWaiting => "S_INTEGRATION",
            Phase::DcPlanning => "S_POLICY_ENGINE",
            Phase::DcTransition => "S_TRANSITION_ENGINE",
            Phase::DcIdle => "S_IDLE",
        }
    }
}

/// A deadline that is never reached.
const NEVER: Instant = Instant(u64::MAX);
