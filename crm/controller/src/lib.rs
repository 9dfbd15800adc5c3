//! The controller: DC election, joining, transition execution, and each node's operation history.
//!
//! Every node runs one. After each membership change all members send [`Message::Hello`], the join message.
//! Once all of these have been delivered in the ring's total order, all members compute the same DC, so the
//! election needs no rounds of its own. The DC records the members in the CIB, requests a transition, and
//! sends its actions to the members' executors.
//!
//! [`Controller`] is a pure state machine: it takes [`Input`]s and returns [`Effect`]s. This file
//! defines those, and the [`Message`]s between controllers. `machine` implements the duties of
//! every member. The DC is a separate machine (`dc`) that runs on the elected member; `role` tracks
//! that role.
//!
//! Invariants:
//! - the DC requests a plan only when its own earlier writes are in the CIB, the previous transition starts
//!   no more actions, and all members of the view have published their history;
//! - an action is executed only after all of its inputs have completed as expected, and after every in-flight
//!   operation of an earlier transition on the same resource;
//! - an operation that changes a resource is recorded as pending in the CIB before it begins;
//! - a node counts as fenced only when the fencer confirms it;
//! - an unrequested or unexpected result always triggers a new plan.

#![forbid(unsafe_code)]

mod announcements;
mod barrier;
mod cluster;
mod connecting;
mod dc;
mod fail_counts;
mod fate;
mod fence_limit;
mod fences;
mod history;
mod in_flight;
mod joining;
mod load;
mod machine;
mod migrations;
mod milestone;
mod missing_nodes;
mod outages;
mod pending;
mod plan_throttle;
mod post_notify;
mod precedence;
mod remote_migrations;
mod remotes;
mod retries;
mod role;
mod transition;

use std::collections::BTreeMap;
use std::time::Duration;

use cib_model::write::ResourceRecord;
use crm_attributes::Update;
use crm_executor::{Agent, Operation, Outcome, Report, StartedWith};
use crm_graph::{FenceAction, Transition, Turn, Yielding};
use crm_history::{Absence, Note};
use membership_base::mutant::{Mutant, mutant};
use membership_base::{Guarantee, Incarnation, Instant, NodeId, View};
use serde::{Deserialize, Serialize};

pub use crate::remote_migrations::{MigrationStage, RemoteMigration};
pub use announcements::{Announcement, DiskAnnouncement};
pub use crm_graph::Proof;
pub use in_flight::{InFlightOperation, operation as planned_operation};
pub use load::Load;
pub use machine::Controller;
pub use missing_nodes::MINORITY_QUERIES_MAX;

/// A controller's startup parameters.
#[derive(Clone, Debug)]
pub struct Setup {
    /// This node.
    pub local: NodeId,
    /// All configured nodes with their names; contains the local one.
    pub nodes: BTreeMap<NodeId, String>,
    /// `cluster_name` of `corosync.conf`, possibly empty.
    pub cluster_name: String,
    /// Unique among the daemons started on this node.
    pub incarnation: Incarnation,
    /// Wall-clock milliseconds since the epoch at the origin of the machine's clock.
    pub wall_ms: u64,
    /// Resources that an earlier daemon on this host may have left running, with their agents.
    pub left_running: BTreeMap<String, Agent>,
    /// Grace period for a missing node before it is fenced, unless its fence device reports it as off.
    pub grace_period: Duration,
    /// Whether the node joins in standby; `None` keeps its previous state (`PCMK_node_start_state`).
    pub start_standby: Option<bool>,
    /// The time within which the watchdog resets this host after its peers have lost it, unless it runs no
    /// resources. `None` if no watchdog is armed.
    pub watchdog: Option<Duration>,
}

/// The state of one incarnation of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IncarnationState {
    /// This is the current incarnation.
    Alive,
    /// The node has not sent its join message yet.
    Unknown,
    /// A later incarnation has replaced this one, whose resources may still be running.
    Succeeded,
    /// The incarnation has ended, and so have all its resources.
    Over,
}

/// The watchdog of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WatchdogOf {
    /// The watchdog resets the host within this time after the node is isolated.
    Armed(Duration),
    /// The node has no watchdog, or does not use it.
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
    /// `cluster-delay`: added to an operation's timeout before its node is considered unresponsive.
    pub cluster_delay_ms: u64,
    /// `fence-limit`: how many times the failures of one resource, or on one node, may cause fencing; 0 for
    /// no limit.
    pub fence_limit: u64,
    /// `fence-limit-interval`: the period in which `fence-limit` applies.
    pub fence_limit_interval_ms: u64,
    /// `load-threshold`: the node load, in percent, at which its operations are throttled; 0 disables
    /// throttling.
    pub load_threshold: u32,
    /// `node-action-limit`: maximum number of concurrent operations per node; 0 for twice the number of
    /// processors.
    pub node_actions: u32,
    /// `fencing-max-attempts`: number of consecutive failures after which fencing a node is not retried until
    /// something changes.
    pub fencing_attempts: u32,
    /// `fencing-reaction`: whether a node that learns that it was fenced reboots (`panic`) or stops its
    /// resources (`stop`).
    pub panics: bool,
    /// Timeout for a member's join message: the shortest of `join-integration-timeout`, `election-timeout`,
    /// and `node-pending-timeout` if that is set.
    pub hello_timeout_ms: u64,
    /// `join-finalization-timeout`: timeout for a member to publish its history.
    pub publishing_ms: u64,
    /// `node-pending-timeout` is set: members that do not join are fenced.
    pub fences_pending: bool,
    /// `transition-delay`: how long to wait for further events before a plan is made.
    pub transition_delay_ms: u64,
    /// `no-quorum-policy` is `stop`, `demote` or `fence`: a partition without quorum stops or demotes its
    /// resources.
    pub stops_without_quorum: bool,
    /// `no-quorum-policy` is `fence`: a node that loses quorum reboots.
    pub ends_without_quorum: bool,
    /// `no-quorum-policy` is `ignore`: a partition without quorum fences the other nodes.
    pub ignores_quorum: bool,
    /// `shutdown-lock`: resources wait for a node that was shut down to return.
    pub shutdown_lock: bool,
    /// `have-watchdog`, as last written by the DC.
    pub have_watchdog: bool,
    /// `fencing-enabled`: a lost node's resources are not recovered until its fencing is confirmed.
    pub fences: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            dc_deadtime_ms: 20_000,
            recheck_ms: 15 * 60_000,
            fencing_timeout_ms: 60_000,
            cluster_delay_ms: 60_000,
            fence_limit: 2,
            fence_limit_interval_ms: 3_600_000,
            load_threshold: 80,
            node_actions: 0,
            fencing_attempts: 10,
            panics: false,
            hello_timeout_ms: 120_000,
            publishing_ms: 30 * 60_000,
            fences_pending: false,
            transition_delay_ms: 0,
            stops_without_quorum: true,
            ends_without_quorum: false,
            ignores_quorum: false,
            shutdown_lock: false,
            have_watchdog: false,
            fences: true,
        }
    }
}

/// The messages between controllers. All are broadcast; `to` names the member that has to act.
///
/// A `tag` is a transition key, which identifies one action of one transition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Sent by every member in every view.
    Hello(Box<Hello>),
    /// The DC requests an operation.
    Execute {
        /// The member that executes the operation.
        to: NodeId,
        /// The operation; its tag is the transition key.
        operation: Operation,
        /// The target remote node, if `to` is only its connection host.
        remote: Option<String>,
        /// Whether the resource is an instance of an anonymous clone.
        instance: bool,
    },
    /// The DC cancels a recurring operation.
    Cancel {
        to: NodeId,
        /// The target remote node, if not `to` itself.
        remote: Option<String>,
        resource: String,
        action: String,
        interval_ms: u64,
        /// The transition key.
        tag: String,
    },
    /// An operation has ended.
    Result { report: Box<WireReport> },
    /// A node has completed a requested cancellation or history deletion.
    Acknowledged {
        /// The transition key.
        tag: String,
    },
    /// A node rejects a request that did not come from its DC, or is for a remote node that it is not
    /// connected to.
    Refused {
        /// The transition key.
        tag: String,
    },
    /// Asks a node to delete the history of one or all resources.
    Forget {
        to: NodeId,
        /// The target remote node, if not `to` itself.
        remote: Option<String>,
        /// The resource; `None` for all.
        resource: Option<String>,
        /// The transition key, if this is part of a transition.
        tag: Option<String>,
    },
    /// The DC no longer waits for the nodes of a starting cluster.
    Started,
    /// The DC grants a node's shutdown request.
    LeaveGranted { to: NodeId },
    /// The DC is about to fence a node because a resource failed there.
    MemberFence(MemberFence),
    /// The DC blocks a resource on a node, although its failure calls for fencing the node.
    Hold {
        to: NodeId,
        /// The remote node that the resource is on, if it is not on `to` itself.
        remote: Option<String>,
        resource: String,
        reason: String,
    },
    /// A member asks for a new plan.
    Replan { reason: String },
    /// The sender has written the complete history of its executor to the CIB since this view
    /// began.
    HistoryPublished { view: u64 },
    /// Evicts a member that has missed the join timeout.
    Expel {
        node: NodeId,
        /// The view that the member should have joined.
        view: u64,
        /// Time at which the node became a member, in seconds since the epoch.
        since_s: u64,
        reason: String,
        /// The member has sent its join message, but not its history.
        greeted: bool,
    },
    /// The load of the sender has changed.
    Load(Load),
    /// Asks a node to delete a resource's expired last failure.
    ForgetFailure {
        to: NodeId,
        /// The remote node, if the failure was not on `to` itself.
        remote: Option<String>,
        resource: String,
    },
    /// Timelines of recent outages: from the DC, or from the former DC to the new one.
    Absences(Vec<Absence>),
    /// An operator injects a resource failure on a node.
    FailResource {
        to: NodeId,
        /// The remote node that the resource is on, if it is not on `to` itself.
        remote: Option<String>,
        resource: String,
        /// Identifies the requester.
        reason: String,
    },
    /// Nodes whose shutdown is blocked according to the DC's latest plan, each with the reason.
    Detained(BTreeMap<NodeId, String>),
    /// The sender has lost its connection to a remote node. The results of its in-flight operations there
    /// will never be known.
    RemoteLost { node: String },
    /// A guest node has stopped along with the resource that it runs in.
    GuestFenced { node: String },
    /// The watchdogs of the sender and of absent nodes.
    Watchdogs(Vec<Announcement>),
    /// In a two-node cluster, the DC proposes which node should lose a split, and why.
    Precedence { view: u64, yielding: Option<(NodeId, Yielding)> },
    /// Acknowledges a [`Message::Precedence`]; `number` counts the proposals in the view.
    PrecedenceSeen { view: u64, number: u32 },
    /// The SBD disks and reservation keys of the sender and of absent nodes.
    Disks(Vec<DiskAnnouncement>),
    /// The unfinished migrations from or to remote nodes that the sender knows of.
    Migrations(Vec<RemoteMigration>),
}

impl Message {
    /// The delivery guarantee that the message needs.
    ///
    /// These messages are delivered only once all members have them (safe delivery):
    /// - a migration, because it also affects its target. Otherwise, members that lose contact
    ///   with both nodes would fence the source without probing the target;
    /// - an operation that may activate a resource on a remote node, because the resource keeps
    ///   running if the connection host is fenced;
    /// - announcements of watchdogs and disks, because a node may disarm its watchdog, or register
    ///   its reservation key again, only once all members know of it.
    pub fn guarantee(&self) -> Guarantee {
        match self {
            Message::Execute { operation, .. }
                if in_flight::migrates_to(operation).is_some()
                    && !mutant(Mutant::AgreedMigration) =>
            {
                Guarantee::Safe
            }
            Message::Execute { operation, remote: Some(_), .. } if operation.may_activate() => {
                Guarantee::Safe
            }
            Message::Watchdogs(_) | Message::Disks(_) => Guarantee::Safe,
            _ => Guarantee::Agreed,
        }
    }
}

/// The join message: a member's state at the start of a view.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The view that the message belongs to; it is ignored in any other.
    pub view: u64,
    /// Whether the member has been the DC until now.
    pub is_dc: bool,
    /// Whether the member's previous partition was quorate.
    pub was_quorate: bool,
    /// Whether the member's cluster had finished starting, so that `dc-deadtime` no longer applies.
    pub started: bool,
    /// Distinguishes this daemon from earlier ones on the same node.
    pub incarnation: Incarnation,
    /// The member's in-flight operations.
    pub busy: Vec<InFlightOperation>,
    /// The member's outstanding inbound migrations.
    pub inbound: BTreeMap<String, InboundMigration>,
    /// Start time of the latest operation in the member's history, by its own clock, in seconds since the
    /// epoch.
    pub latest_s: u64,
    /// The member's records of fencing caused by resource failures, each with its age in seconds.
    pub member_fences: Vec<(MemberFence, u64)>,
    /// Nodes that have left the member's partition and may return, each with the milliseconds since then.
    pub missing: Vec<(NodeId, u64)>,
    /// The member's load, if known.
    pub load: Option<Load>,
    /// [`Setup::watchdog`].
    pub watchdog: Option<Duration>,
    /// Whether an earlier daemon on the host had left resources running when this one started.
    pub inherited: bool,
    /// The remote nodes that the member is connected to.
    pub connected: Vec<String>,
    /// Start parameters of resources on remote nodes, by node and resource. Of the members that
    /// come from the same view, usually only the lowest sends them.
    pub started_remotely: BTreeMap<String, BTreeMap<String, StartedWith>>,
}

/// Fencing of a member or a connected remote node, caused by a resource failure there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberFence {
    /// The node's name.
    pub target: String,
    /// The node's incarnation. A remote node has none, and 0 stands for the current one.
    pub incarnation: Incarnation,
    /// The resource that failed.
    pub resource: String,
}

/// A migration that the target has not completed yet. The source executes it, and may continue while
/// partitioned. Until the target has done its part, only the source's history records where the resource is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InboundMigration {
    pub from: NodeId,
    /// The last known incarnation of the source.
    pub incarnation: Option<Incarnation>,
    /// The transition key.
    pub tag: String,
    /// The source has been in another view since the migration was requested.
    pub lost: bool,
    /// The source has reported the end of its part.
    pub ended: bool,
}

/// The wire form of [`Report`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WireReport {
    /// The name of the node that the operation was for.
    pub node: String,
    pub operation: Operation,
    /// The call id on that node.
    pub call: u32,
    pub outcome: Outcome,
    /// Start time in seconds since the epoch.
    pub started_s: u64,
    /// Execution time.
    pub ran_ms: u64,
    /// Time spent in the queue.
    pub queued_ms: u64,
}

/// A missing node that may also have quorum, and race to fence this partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rival {
    /// Whether the rival's node id is lower than that of every member.
    pub has_lowest_id: bool,
    /// The `priority-fencing-delay` that the rival applies to this partition.
    pub delay_ms: u64,
    /// The rest of the grace period, if a fence device has cut it short by reporting the rival as
    /// off. Should that report be false, the rival waits this much longer before it fences.
    pub grace_left: Duration,
    /// Whether this node fences first or last; `None` if the two have no agreement.
    pub turn: Option<Turn>,
}

/// The result of a fencing operation, as the controller needs it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fenced {
    /// The tickets of this controller's [`Effect::Fence`] requests that the operation answers.
    pub tickets: Vec<u64>,
    pub target: String,
    pub action: FenceAction,
    /// `None` on success, otherwise the failure reason.
    pub error: Option<String>,
    /// The requesting client.
    pub client: String,
    /// The incarnation that was to be fenced; `None` if unknown.
    pub incarnation: Option<Incarnation>,
    /// The node rejoined from another view while the operation was in flight.
    pub outdated: bool,
    /// The device has only powered the node off, and it is not booting yet.
    pub is_left_off: bool,
    /// The evidence that the node is down, if the operation succeeded.
    pub proof: Proof,
}

impl Fenced {
    /// Whether the operation has isolated its target: it succeeded, and was not an unfencing.
    pub(crate) fn has_cut_off(&self) -> bool {
        self.error.is_none() && self.action.cuts_off()
    }
}

/// The kinds of CIB change that affect plans.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CibChange {
    /// `<configuration>` has changed.
    pub configuration: bool,
    /// A transient attribute has changed.
    pub attributes: bool,
    /// A ticket was granted, revoked or put on standby.
    pub tickets: bool,
    /// A client has removed an entry of the operation history.
    pub history_removed: bool,
    /// A client has removed or changed the nodes or their states, which the cluster maintains itself.
    pub maintained_changed: bool,
}

/// A node that has been a member before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seen {
    pub node: NodeId,
    /// The node is expected to be down: it left gracefully, or its fencing was confirmed.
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
    /// The next view lacks these members, which fell silent at this time.
    Silent { nodes: Vec<NodeId>, since: Instant },
    /// In a two-node cluster, the node that should lose a fence race, if any. The DC proposes it
    /// with [`Message::Precedence`].
    Yielding(Option<(NodeId, Yielding)>),
    /// A ring was installed. Its view may follow later, because it waits for the witness's vote.
    RingInstalled { ring: u64 },
    /// The previous daemon on this host was the last member, had quorum, and knew these nodes to be
    /// down. Follows a view in which the new daemon is also alone and quorate, provided that it has
    /// met no other node before.
    Resumed { down: Vec<NodeId> },
    /// A remote node that the cluster has no record of was added to the configuration.
    RemoteAdded { node: String },
    /// These nodes are not members, but are in contact with all members.
    Joining(Vec<NodeId>),
    /// The time that is added to [`Setup::grace_period`] if no resource can be recovered without
    /// fencing. Initially zero.
    GraceExtension(Duration),
    /// Whether any resource may be recovered without fencing (`requires=quorum`). Precedes a view that lacks
    /// quorum or has lost a member.
    Unprotected(bool),
    /// The new value of [`Setup::watchdog`].
    Watchdog(Option<Duration>),
    /// This node's SBD disks and reservation keys, to be announced to the members.
    Disks(common_disks::SharedDisks),
    /// This node has found that another partition has fenced it, for this reason.
    FencedUnawares(String),
    /// A vote-only member has left. The view without it follows.
    VoterLost,
    /// The current view has no quorum after all, because its CIB may be stale. Precedes [`Input::Synced`].
    QuorumWithheld,
    /// An operator has declared these former nodes to be gone for good, so the CIB must not list them.
    Abandoned(Vec<NodeId>),
    /// Nodes were added or removed, or the grace period has changed.
    Configured {
        /// The new value of [`Setup::nodes`].
        nodes: BTreeMap<NodeId, String>,
        /// The new value of [`Setup::grace_period`].
        grace_period: Duration,
    },
    /// A message, in the total order.
    Delivered { sender: NodeId, message: Message },
    /// All members of the view hold the same CIB.
    Synced {
        /// The nodes that have been members before, according to that CIB.
        seen: Vec<Seen>,
    },
    /// The CIB has changed.
    CibChanged(CibChange),
    /// The effective options have changed.
    Options(Options),
    /// The plan that [`Effect::Schedule`] requested.
    Planned {
        plan: u32,
        result: Result<Transition, String>,
        /// The scheduler input file, if inputs are saved; see [`Effect::KeepInput`].
        input: Option<String>,
    },
    /// The local executor has finished an operation.
    Report(Report),
    /// The local executor has cancelled a recurring operation.
    Cancelled {
        /// The operation as originally requested, if it was known.
        operation: Option<Operation>,
        /// The tag of the cancellation.
        tag: String,
    },
    /// The executor for a remote node has finished an operation.
    RemoteReport { node: String, report: Report },
    /// The executor for a remote node has cancelled a recurring operation.
    RemoteCancelled {
        node: String,
        /// The operation as originally requested, if it was known.
        operation: Option<Operation>,
        /// The tag of the cancellation.
        tag: String,
    },
    /// A newly connected remote node requests an initial state (`PCMK_node_start_state`); sent before the
    /// connection's start completes.
    RemoteStartState { node: String, standby: bool },
    /// The connection to a remote node broke.
    RemoteLost {
        node: String,
        reason: String,
        /// Whether the node is in maintenance, in which case it is not fenced for this.
        maintenance: bool,
        /// Whether another cluster has connected to the node.
        claimed: bool,
    },
    /// The CIB's history of a remote node whose connection has just moved here; sent before the migration's
    /// report.
    RemoteHistory {
        node: String,
        /// The history, by resource.
        resources: BTreeMap<String, ResourceRecord>,
    },
    /// A tool has edited or deleted history entries; sent before the corresponding [`Input::CibChanged`].
    HistoryEdited {
        /// The remote node that the entries belong to; `None` for this node.
        remote: Option<String>,
        /// The history that the CIB has now, by resource.
        resources: BTreeMap<String, ResourceRecord>,
    },
    /// The output of `meta-data` of an agent.
    Metadata { agent: Agent, text: String },
    /// The fence device of a missing node reports it as off; see [`Effect::CheckPower`].
    PoweredOff { target: String },
    /// A fencing operation has ended.
    Fenced(Fenced),
    /// The load of this host.
    Load(Load),
    /// Leave the cluster gracefully, and after `limit` even if resources are left.
    Shutdown { limit: Duration },
}

/// The severity of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// An operator has to act.
    Error,
    /// An operator may have to act.
    Warning,
    /// Significant events and their reasons.
    Notice,
    /// Details.
    Info,
}

/// Effects for the driver to execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Broadcast this message.
    Broadcast(Message),
    /// Apply these updates to the CIB atomically.
    Cib(Vec<cib_model::write::Update>),
    /// Change node attributes.
    Attributes(Vec<Update>),
    /// Remove all attributes of a node whose names start with the prefix.
    ClearAttributes {
        node: String,
        prefix: String,
    },
    /// A command for the local executor.
    Execute(crm_executor::Input),
    /// A command for the executor of a remote node.
    ExecuteRemotely {
        node: String,
        input: crm_executor::Input,
    },
    /// This node is connected to a remote node, which needs an executor here.
    Connected {
        node: String,
        /// Resources that were started there and may still be running.
        started: BTreeMap<String, StartedWith>,
        /// The highest call id in the node's history.
        calls: u32,
    },
    /// This node is no longer connected to a remote node. In-flight operations there will not be reported.
    Disconnected {
        node: String,
    },
    /// A member has connected to a remote node, so in-flight fencing does not cover what runs there now.
    RemoteReturned {
        node: String,
    },
    /// A remote node has come up or gone down. Not sent when a connection moves.
    RemoteNode {
        node: String,
        up: bool,
    },
    /// Compute a plan from the CIB once all earlier writes of this node have been applied.
    Schedule {
        /// The number of the plan, which is returned with it and becomes the id of the transition.
        plan: u32,
    },
    /// Save the scheduler input of the latest plan, which is now being executed, to the file named with it.
    KeepInput,
    /// Fence a node; the result refers to the ticket.
    Fence {
        /// This controller's request id.
        ticket: u64,
        target: String,
        action: FenceAction,
        /// The incarnation to fence, if it is known.
        incarnation: Option<Incarnation>,
        /// The default timeout of a single agent run, in milliseconds.
        timeout_ms: u64,
        /// Initial delay, in addition to the devices' configured delays.
        delay_ms: u64,
        /// Set if the target may also have quorum and be fencing this node.
        rival: Option<Rival>,
    },
    /// Query the power state of a missing node. If it is off, it cannot return, and is fenced immediately.
    CheckPower {
        target: String,
        /// Time after which the result is no longer needed.
        timeout_ms: u64,
    },
    /// Withdraw a fencing request, cancelling it if it has not begun. It is answered either way.
    WithdrawFence {
        ticket: u64,
    },
    /// [`Controller::watchdog`] or [`Controller::disks`] has changed for some node.
    Announced,
    /// A join message has named connected remote nodes, so [`Controller::remote_nodes`] may have
    /// changed.
    RemotesTold,
    /// All members of a quorate view have learned that this node has no watchdog.
    WatchdogWithdrawn,
    /// Whether this node is the DC from now on.
    Dc(bool),
    /// Leave the ring and exit: everything that ran on this node has been stopped.
    Leave,
    /// Leave after the shutdown has timed out; resources may still be running.
    LeaveAnyway,
    /// Leave the ring immediately and stop all local resources, because the peers consider this node down.
    Fail(String),
    /// Like `Fail`, but reboot the host if possible.
    Panic(String),
    /// Broadcast an event for the history.
    Note(Note),
    /// Add this outage to the local node's history.
    Absence(Absence),
    Log(Level, String),
    /// Log a message tagged with its subject.
    LogAbout(Level, String, Subject),
}

/// The subject of a log message, as searchable fields.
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

    /// A fencing operation on a node.
    pub(crate) fn fence(node: &str, action: FenceAction) -> Subject {
        let (node, operation) = (Some(node.to_owned()), Some(action.to_string()));
        Subject { node, resource: None, operation }
    }
}

/// The state of a controller, for status displays (`crmadmin --status`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// Waiting for the members' join messages.
    Joining,
    /// A member that is not the DC.
    Member,
    /// The DC, waiting for nodes of a starting cluster.
    DcWaiting,
    /// The DC, while a plan is computed.
    DcPlanning,
    /// The DC, while a transition is executed.
    DcTransition,
    /// The DC, with nothing to do.
    DcIdle,
}

impl Phase {
    /// Pacemaker's name for the state, as `crmadmin --status` prints it.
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
