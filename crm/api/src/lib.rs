//! Message types of the protocol between tools and the daemon.
//!
//! A tool sends a [`Request`] and receives one [`Response`]; after [`Request::Subscribe`] it receives
//! [`Response::Event`]s until it disconnects. Permissions are determined by the socket's peer credentials;
//! root and the cluster user may impersonate another user ([`Request::ActFor`]).

#![forbid(unsafe_code)]

pub mod alone;
pub mod drill;
pub mod faults;
pub mod inquiry;
pub mod prospects;
pub mod reload;
pub mod secret;
pub mod watchdog;
pub mod witness;

use std::collections::BTreeMap;
use std::fmt;

use cib_store::Operation;
use crm_attributes::Update;
use crm_fencer::{Readiness, Record};
use crm_history::Absence;
use membership_base::{NodeId, Versions};
use serde::{Deserialize, Serialize};

/// Supported protocol versions. See `manual/src/developers/extending.md` for how to change a message and when to raise them.
pub const PROTOCOL: Versions = Versions::new(9, 10);

/// Fallback for 0.6.0: the first version of the protocol that has [`Request::Evidence`],
/// [`Request::ReloadService`] and [`Request::PasswordStamp`].
pub const EVIDENCE_SINCE: u8 = 10;

/// Error returned when a remote node of a Pacemaker cluster rejects a transaction. Tools match on this text.
pub const ONLY_ON_CLUSTER_NODES: &str = "this change of the CIB can only be made on a cluster node";

/// A tool's request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, strum::IntoStaticStr)]
pub enum Request {
    /// Query or change the CIB.
    Cib {
        operation: Operation,
        /// Whether to make the change even without quorum.
        force: bool,
    },
    /// Change node attributes. An empty node name means the local node.
    UpdateAttributes(Vec<Update>),
    /// Remove all attributes of a node whose name starts with the prefix.
    ClearAttributes {
        /// The node; empty for the local node.
        node: String,
        prefix: String,
    },
    /// Query transient attributes from the attribute manager's memory. If both name and node are given, and
    /// the attribute exists without a value for that node, the value is empty.
    QueryAttributes {
        /// Filter by attribute.
        name: Option<String>,
        /// Filter by node; empty for the local node.
        node: Option<String>,
    },
    /// Write all attributes to the CIB again.
    RefreshAttributes,
    /// Fence a node and wait for the result.
    Fence {
        target: String,
        /// `reboot`, `off` or `on`.
        action: String,
        /// Default timeout of one agent run in milliseconds.
        timeout_ms: u64,
        /// Milliseconds to wait in addition to the devices' own delays; `None` for no delay at all.
        delay_ms: Option<u64>,
        /// Added to the client's name in logs and in the history.
        tag: Option<String>,
    },
    /// Confirm that a node is down.
    ConfirmFenced { target: String },
    /// The fencing history.
    FencingHistory,
    /// Clear the fencing history of one node, or all of it.
    ClearFencingHistory { target: Option<String> },
    /// The devices that can fence a node (`None`: all devices).
    FencingDevices { target: Option<String> },
    /// Clear the resource state on nodes, so that the resources are probed again.
    ForgetResource {
        /// The node; `None` for all.
        node: Option<String>,
        /// The resource's name in the executor; `None` for all.
        resource: Option<String>,
    },
    /// The state of this node and its cluster.
    Info,
    /// The state of ring and quorum.
    Membership,
    /// The settings of `corosync.conf` as keys and values.
    Cmap {
        /// Only keys with this prefix.
        prefix: String,
    },
    /// Set the expected votes.
    ExpectVotes(u32),
    /// Stop waiting for all nodes (`wait_for_all`) although not all have been seen.
    CancelWaitForAll,
    /// Leave the cluster gracefully, then exit.
    Shutdown,
    /// Send events from now on.
    Subscribe,
    /// Change a secret on all members; answered once each of them has stored it. Root only.
    KeepSecret(secret::Change),
    /// Reload `corosync.conf` on all members or on none. Root only.
    Reload {
        /// New file content for each member; `None` if the members already have the new file.
        text: Option<String>,
        /// Whether to rotate the cluster key as well.
        new_key: bool,
    },
    /// The most recent node outages.
    Absences,
    /// Impersonate a user: that user's permissions apply to all further requests on this connection.
    /// Restricted to root and the cluster user.
    ActFor {
        user: String,
        /// The user's groups; `None` to let the daemon look them up.
        groups: Option<Vec<String>>,
    },
    /// Inject a resource failure.
    FailResource {
        /// The node on which the resource is active.
        node: String,
        /// The resource's name in the executor.
        resource: String,
    },
    /// A request to a stand-alone daemon.
    Alone(alone::Command),
    /// Whether each member can be fenced by the others.
    Readiness,
    /// Verify a user's password on behalf of a service that lacks the privileges to do so. Restricted to root
    /// and the cluster user.
    CheckLogin {
        login: Login,
        /// The user's IP address.
        from: String,
    },
    /// The newest entries of this node's history of changes and transitions (`crm_history::Entry`).
    History {
        /// Filter by entry id.
        id: Option<String>,
        /// Maximum number of entries.
        limit: u32,
    },
    /// Fallback for 0.6.0: its tools send this instead of [`inquiry::Question::Log`].
    Log {
        /// Start of the range, in milliseconds since the epoch.
        from_ms: u64,
        /// End of the range.
        to_ms: u64,
    },
    /// Wait until the DC is idle, having seen every change that any node acknowledged before this request.
    AwaitIdle {
        /// Capped at [`Idle::WAIT_MAX_MS`] by the daemon.
        timeout_ms: u64,
    },
    /// Ask a member for the state of its controller. Fails with [`exit::TIMEOUT`] if the node is not a
    /// member, does not answer in time, or the membership changes.
    Ping {
        node: String,
        /// Capped at [`Pong::WAIT_MAX_MS`] by the daemon.
        timeout_ms: u64,
    },
    /// The results of all members' failover readiness checks.
    FailoverChecks,
    /// Make all members repeat these checks. The reply does not wait for the results.
    RepeatFailoverChecks,
    /// The events of the incident log.
    Incidents,
    /// Fallback for 0.6.0: its tools send this instead of [`inquiry::Question::ResourceLog`].
    ResourceLog(LogSelection),
    /// Whether acknowledged changes of the CIB are at risk or lost.
    CibProblems,
    /// Continue without the absent nodes, although they may have a newer CIB. Root only.
    StopWaitingForCib,
    /// Stop reporting the lost changes in [`CibProblems::losses`]. Root only.
    DismissCibLosses,
    /// The procedures in progress, and the latest results.
    Procedures,
    /// Begin, cancel or complete a procedure. Answered with its progress once the order is stored.
    /// Fails with [`exit::UNSAFE`] if another procedure claims the same nodes or resources.
    OrderProcedure(ProcedureOrder),
    /// Fallback for 0.6.0: its tools send this instead of [`inquiry::Question::Watchdog`].
    Watchdogs {
        /// Nodes without an armed watchdog test this value of `fencing-watchdog-device`. Root only.
        test: Option<String>,
    },
    /// Check whether a change of the CIB would disrupt services, including those that ACLs hide from
    /// the user. The user must be allowed to make the change, but it is not made.
    CheckChange(Operation),
    /// The SBD disks and reservation keys that each member has announced.
    SharedDisks,
    /// For a fence drill, ask a member without resources to let its watchdog expire.
    ExpireWatchdog { target: String },
    /// No supported release sends this. It keeps the numbers of the later variants.
    Retired,
    /// The reasons why local clients of Corosync's libraries would veto this node's leaving now.
    Objections,
    /// The data that a failover forecast needs in addition to the cluster's state.
    DetailedProspects,
    /// Put an [`inquiry::Question`] to the members.
    Inquire(inquiry::Encoded),
    /// Fallback for 0.6.0: what its tools ask instead of [`Request::Evidence`].
    Starts,
    /// The operator says that the cause of failed starts is repaired, so that they no longer count against a node.
    ForgetFailedStarts {
        /// The node; `None` for all.
        node: Option<String>,
        /// The resource's name in the executor; `None` for all.
        resource: Option<String>,
    },
    /// Send [`EventKind::Alert`] from now on, and no other events.
    SubscribeToAlerts,
    /// A step of a failover drill. Only the DC makes this request, and no tool may.
    Drill(drill::Order),
    /// The members' records of evidence, which complete [`Request::FailoverChecks`].
    Evidence,
    /// Test, copy and apply the files of a service. Answered when that has ended, or has been undone.
    ReloadService(reload::Order),
    /// A digest that changes with a user's password, so that a service can end the user's sessions. It is refused for an
    /// account that is locked or has expired. Restricted to root and the cluster user.
    PasswordStamp { user: String },
}

/// A tool's command about a procedure: planned work of several steps, which the cluster carries
/// out or undoes.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProcedureOrder {
    /// Begin the procedure that this `crm_procedures::Intent` describes. The intent is JSON, so that
    /// a new kind of procedure needs no new message.
    Begin(String),
    /// Undo the procedure with this id.
    Cancel(String),
    /// Release the claim with this id: the client has done the work that the claim protected.
    Complete(String),
}

/// Omits the intent, which may contain passwords.
impl fmt::Debug for ProcedureOrder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ProcedureOrder::Begin(_) => f.write_str("Begin(..)"),
            ProcedureOrder::Cancel(id) => write!(f, "Cancel({id:?})"),
            ProcedureOrder::Complete(id) => write!(f, "Complete({id:?})"),
        }
    }
}

impl Request {
    /// Puts a question to the members.
    pub fn inquiry(question: &inquiry::Question) -> Request {
        Request::Inquire(inquiry::Encoded::of(question))
    }

    /// Whether the request is answered by a stream of events until the tool disconnects.
    pub fn subscribes(&self) -> bool {
        matches!(
            self,
            Request::Subscribe
                | Request::SubscribeToAlerts
                | Request::Alone(alone::Command::Listen { .. })
        )
    }
}

/// The first message from a tool on another host. The reply is [`Response::Done`] if the login is accepted.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// Must be a member of the cluster's group.
    pub user: String,
    pub password: String,
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("user", &self.user).finish_non_exhaustive()
    }
}

/// The daemon's response.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Response {
    Done,
    /// The result of a CIB operation, with XML if there is any.
    Cib(Option<String>),
    /// Attributes as (name, node, value).
    Attributes(Vec<(String, String, String)>),
    /// The fencing history, oldest first, with each entry's time in seconds since the epoch.
    Fencing(Vec<(Record, u64)>),
    /// Device ids.
    Devices(Vec<String>),
    /// Answer to [`Request::Info`].
    Info(Box<Info>),
    /// Answer to [`Request::Membership`].
    Membership(Box<Membership>),
    /// Answer to [`Request::Cmap`], as (key, type, value).
    Cmap(Vec<(String, String, String)>),
    Event(Event),
    /// The request failed.
    Failed {
        /// Exit status for the tool, with Pacemaker's numbering.
        code: i32,
        reason: String,
    },
    /// All members have reloaded `corosync.conf`. Contains one description per change.
    Reloaded(Vec<String>),
    /// Node outages, oldest first.
    Absences(Vec<Absence>),
    /// The reply of a stand-alone daemon.
    Alone(alone::Answer),
    /// Whether each member can be fenced by the others; empty if readiness is not checked.
    Readiness(Vec<Readiness>),
    /// The login is valid. Contains the canonical user name.
    User(String),
    /// History entries as JSON, oldest first.
    History(Vec<String>),
    /// Answer to the questions about logs.
    Log(Vec<NodeLog>),
    /// Answer to [`Request::AwaitIdle`].
    Idle(Idle),
    /// Answer to [`Request::Ping`].
    Pong(Pong),
    /// Answer to [`Request::FailoverChecks`].
    FailoverChecks(crm_readiness::Results),
    /// The events of the incident log, oldest first.
    Incidents(Vec<crm_history::incident::Event>),
    /// Answer to [`Request::CibProblems`].
    CibProblems(CibProblems),
    /// The progress of each procedure: a `crm_procedures::Progress` as JSON.
    Procedures(Vec<String>),
    /// Answer to [`inquiry::Question::Watchdog`], by node name.
    Watchdogs(Vec<(String, watchdog::State)>),
    /// Answer to [`Request::CheckChange`].
    ChangeVerdict(ChangeVerdict),
    /// Answer to [`Request::SharedDisks`], by node name; `None` for a node that is not a member.
    SharedDisks(Vec<(String, Option<common_disks::SharedDisks>)>),
    /// No supported release sends this. It keeps the numbers of the later variants.
    Retired,
    /// Answer to [`Request::Objections`]. Each text is a clause that a tool can put in a sentence.
    Objections(Vec<String>),
    /// Answer to [`Request::DetailedProspects`].
    DetailedProspects(
        Option<Box<prospects::Voting>>,
        Box<(prospects::Prospects, prospects::Details)>,
    ),
    /// Answer to [`Request::Inquire`]: the [`inquiry::Answer`] of each cluster node that was asked.
    Answers(Vec<(String, Result<inquiry::Encoded, inquiry::Silence>)>),
    /// Answer to [`Request::Starts`], by the name of the member that keeps the records.
    Starts(BTreeMap<String, crm_readiness::Starts>),
    /// Answer to [`Request::Evidence`], likewise.
    Evidence(BTreeMap<String, crm_readiness::Records>),
    /// Answer to [`Request::ReloadService`].
    ServiceReloaded(Box<reload::Report>),
    /// Answer to [`Request::PasswordStamp`].
    PasswordStamp(String),
}

/// Whether a change of the CIB would violate a hold or a disruption limit, or endanger the copies
/// of a replicated service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeVerdict {
    pub has_objections: bool,
    /// Whether all objections may go away by themselves, so that a tool can wait and ask again.
    pub may_pass: bool,
    /// If set, the verdict holds only for this version of the CIB: a concurrent change could make
    /// the checked one unsafe.
    pub only_at: Option<cib_store::Version>,
}

/// The consequences of nodes having lost their stored CIB. Each text includes the remedy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CibProblems {
    /// The reason why the partition acts as if it had no quorum, although it has enough votes.
    pub wait: Option<String>,
    /// Descriptions of the changes that were acknowledged, but are missing from the CIB.
    pub losses: Vec<String>,
}

/// A node's reply to a ping, sent after the request was made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pong {
    pub node: String,
    /// The controller's state, such as `S_IDLE`. A daemon always reports it.
    pub state: Option<String>,
}

impl Pong {
    /// Maximum timeout of one request. To wait longer, a tool repeats the request.
    pub const WAIT_MAX_MS: u64 = 20_000;
}

/// The result of waiting for the DC to be idle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Idle {
    /// The DC of this partition is idle, with or without quorum. The responding node's CIB contains the
    /// results.
    Reached,
    /// The timeout has expired. The text describes what the cluster is waiting for.
    Busy(String),
    /// Unavailable on a remote node of a Pacemaker cluster.
    Unsupported,
}

impl Idle {
    /// Maximum timeout of one request. To wait longer, a tool repeats the request. This bounds how long the
    /// daemon keeps state for a disconnected tool.
    pub const WAIT_MAX_MS: u64 = 5000;
}

/// Selects the last lines of the logs of some resources.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogSelection {
    /// Ids of primitives, without instance numbers.
    pub resources: Vec<String>,
    /// The number of lines of each log.
    pub lines: u32,
}

impl LogSelection {
    pub const LINES_MAX: u32 = 1000;
    pub const RESOURCES_MAX: usize = 256;

    /// Selects resource usage instead of logs: one line of the level [`LogLine::USAGE`] for each
    /// running container. This is encoded as a request for zero lines.
    pub fn usage(resources: Vec<String>) -> LogSelection {
        LogSelection { resources, lines: 0 }
    }

    pub fn is_usage(&self) -> bool {
        self.lines == 0
    }
}

/// One node's log messages in a time range.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeLog {
    pub node: String,
    /// Oldest first.
    pub lines: Vec<LogLine>,
    /// If messages may be missing from `lines`, the reason for that.
    pub lacks: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogLine {
    /// Milliseconds since the epoch, by the originating node's clock.
    pub at_ms: u64,
    /// `error`, `warning`, `info`, or [`LogLine::OUTPUT`].
    pub level: String,
    pub text: String,
}

impl LogLine {
    /// The level of a line that a container or a systemd unit has written.
    pub const OUTPUT: &str = "output";
    /// The level of a line such as `web-podman-0 1.5% 20MB / 1GB`: a container's processor and memory use.
    pub const USAGE: &str = "usage";
    /// Replaces the figures in such a line if the container has exited.
    pub const EXITED: &str = "exited";
}

/// The state of a node and its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Info {
    /// The local node.
    pub local: NodeId,
    /// The local node's name.
    pub name: String,
    /// The cluster's name.
    pub cluster: String,
    /// The DC's name, if one is elected.
    pub dc: Option<String>,
    /// The controller's state, such as `S_IDLE`.
    pub state: String,
    /// Whether this partition has quorum.
    pub quorate: bool,
    /// All configured nodes: id, name, whether a member.
    pub nodes: Vec<(NodeId, String, bool)>,
    /// Missing nodes within their grace period: name and remaining milliseconds.
    pub awaited: Vec<(String, u64)>,
    /// The nodes whose fencing was confirmed. If a member may have seen a node again since, it comes
    /// with the earliest time of that, in milliseconds since the epoch by the local clock.
    pub fenced: Vec<(String, Option<u64>)>,
    /// Members whose shutdown is blocked, each with the reason.
    pub detained: Vec<(String, String)>,
    /// Description of the condition that blocks all starts and recovery.
    pub waits_for: Option<String>,
    /// The daemon's version.
    pub version: String,
}

/// The state of ring and quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// The local node.
    pub local: NodeId,
    /// Sequence number of the ring.
    pub ring: u64,
    /// The ring's representative.
    pub representative: NodeId,
    /// Whether this partition has quorum.
    pub quorate: bool,
    /// Votes expected in total.
    pub expected_votes: u32,
    /// The highest number of expected votes by any rule.
    pub highest_expected: u32,
    /// Votes present.
    pub total_votes: u32,
    /// Votes needed.
    pub quorum: u32,
    /// Quorum flags, such as `Quorate`, `2Node`, `WaitForAll`.
    pub flags: Vec<String>,
    /// Members: id, name, votes, address.
    pub members: Vec<(NodeId, String, u32, String)>,
    /// The quorum device's votes and the members that hold them, if a device is configured.
    pub device: Option<(u32, Vec<NodeId>)>,
    /// The links of the local node.
    pub links: Vec<LinkState>,
    pub health: RingHealth,
    /// Vote-only nodes: id and name.
    pub votes_only: Vec<(NodeId, String)>,
}

impl Membership {
    /// Whether raising the expected votes to this number would cost the partition its quorum.
    pub fn loses_quorum_expecting(&self, votes: u32) -> bool {
        let has_two_nodes = self.flags.iter().any(|flag| flag == "2Node");
        self.quorate
            && !has_two_nodes
            && votes > self.expected_votes
            && self.total_votes <= votes / 2
    }

    /// The hosts that run Corosync but no Systole daemon, and are not vote-only nodes.
    ///
    /// Corosync counts their votes, but only the sum is known, so each host is returned with an
    /// equal share. The built-in ring counts only members, and never has such hosts.
    pub fn hosts_without_daemon(&self) -> Vec<(&PeerHealth, u32)> {
        let mut other_votes = self.total_votes;
        for (_, _, votes, _) in &self.members {
            other_votes = other_votes.saturating_sub(*votes);
        }
        if let Some((votes, holders)) = &self.device
            && holders.contains(&self.local)
        {
            other_votes = other_votes.saturating_sub(*votes);
        }
        if other_votes == 0 {
            return Vec::new();
        }

        let is_member = |peer: &PeerHealth| self.members.iter().any(|(id, ..)| *id == peer.node);
        let hosts =
            self.health.peers.iter().filter(|peer| peer.state == "heard" && !is_member(peer));
        let count = u32::try_from(hosts.clone().count()).unwrap_or(u32::MAX);
        hosts.map(|host| (host, other_votes / count)).collect()
    }

    /// Whether the partition keeps quorum if the named members leave. The votes of a witness that is
    /// down do not count.
    pub fn has_quorum_without(&self, without: &[impl AsRef<str>]) -> bool {
        prospects::Voting::shown_by(self).has_quorum_without(self, without)
    }
}

/// Ring health as seen by the local node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RingHealth {
    /// Token rotation time on a busy ring, in microseconds.
    pub rotation_us: Option<u64>,
    /// Tokens retransmitted by this node since startup.
    pub resent_tokens: u64,
    /// Messages retransmitted by this node since startup.
    pub resent_messages: u64,
    /// All other configured nodes.
    pub peers: Vec<PeerHealth>,
}

/// The local node's view of a peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerHealth {
    pub node: NodeId,
    pub name: String,
    /// `heard`, `suspected`, `lost`, `never heard`, or `incompatible` (the peer's release cannot form a ring
    /// with this node's).
    pub state: String,
    /// Time spent in this state.
    pub for_ms: u64,
    /// Links to the peer, in order of preference.
    pub links: Vec<LinkHealth>,
}

/// The quality of a link to another node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkHealth {
    pub link: u8,
    /// The peer's address.
    pub address: String,
    /// Whether the link works in both directions.
    pub up: bool,
    /// Average round-trip time in microseconds.
    pub latency_us: Option<u64>,
    /// Average packet loss.
    pub lost_per_mille: u32,
    /// Path MTU, capped at `netmtu`; `None` until it has been discovered.
    pub mtu: Option<u32>,
    /// Whether the link carries messages as well as heartbeats.
    pub used: bool,
}

/// A link: its number, the local address, and for each peer whether it is reachable.
pub type LinkState = (u32, String, Vec<(NodeId, bool)>);

/// An event with its time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Wall-clock milliseconds since the epoch.
    pub at_ms: u64,
    pub kind: EventKind,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventKind {
    /// A new membership.
    Membership {
        /// Names of the members.
        members: Vec<String>,
        /// Names of the nodes that left or were lost.
        lost: Vec<String>,
        /// Whether this partition has quorum.
        quorate: bool,
    },
    /// A new ring is being formed: nothing is delivered until the next membership.
    Gathering { reason: String },
    /// The CIB has changed. Details are sent only to clients that are not subject to ACLs.
    CibChanged(Option<CibChanges>),
    /// An agent's result.
    Operation {
        node: String,
        resource: String,
        action: String,
        interval_ms: u64,
        /// The agent's exit code.
        code: i32,
        /// The agent's exit reason.
        reason: String,
    },
    /// Fencing has started.
    FencingBegun { target: String, action: String },
    /// Fencing has ended.
    FencingEnded {
        target: String,
        action: String,
        /// The device that confirmed the fencing.
        device: Option<String>,
        /// The error, if it failed.
        error: Option<String>,
    },
    /// A log message.
    Log {
        /// `error`, `warning`, `notice` or `info`.
        level: String,
        text: String,
    },
    /// A node's fence readiness has changed.
    Readiness(Readiness),
    /// A transition has ended. Its history entry is written shortly afterwards.
    TransitionEnded {
        /// Id of the history entry.
        id: String,
    },
    /// An operation on any node or a fence has ended. These are the variables that an alert agent gets for it, without
    /// their prefix.
    Alert(Vec<(String, String)>),
}

/// Summary of a CIB change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CibChanges {
    /// The new version.
    pub version: String,
    /// The changed elements; truncated if there are many.
    pub elements: Vec<ElementChange>,
    /// Number of omitted elements.
    pub more: u32,
}

/// A changed element of the CIB.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ElementChange {
    /// `create`, `modify`, `move` or `delete`.
    pub change: String,
    /// The element's path, such as `/cib/configuration/resources/primitive[@id='vip']`.
    pub path: String,
}

/// Exit statuses shared with Pacemaker's tools (`crm_error --list --exit`).
pub mod exit {
    pub use cib_model::exit::*;
    use crm_fencer::Cause;

    /// Maps the cause of a fencing failure to an exit status.
    pub fn of_fencing(cause: Option<Cause>) -> i32 {
        match cause {
            Some(Cause::Missing) => NOSUCH,
            Some(Cause::TimedOut) => TIMEOUT,
            Some(Cause::Refused) | None => ERROR,
        }
    }
}
