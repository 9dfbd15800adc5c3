//! The protocol between tools and the daemon, as data.
//!
//! A tool sends a [`Request`] and receives one [`Response`]; after [`Request::Subscribe`] it
//! receives [`Response::Event`]s until it disconnects. Whose permissions apply follows from the
//! peer's credentials, which the daemon takes from the socket; root and the cluster's own user may
//! ask for those of somebody else ([`Request::ActFor`]).

#![forbid(unsafe_code)]

pub mod alone;
pub mod secret;

use std::fmt;

use cib_store::Operation;
use crm_attributes::Update;
use crm_fencer::{Readiness, Record};
use crm_history::Absence;
use membership_base::{NodeId, Versions};
use serde::{Deserialize, Serialize};

/// The protocol between tools and daemon. `CONTRIBUTING.md` says how to change a message and when to
/// raise these numbers.
pub const PROTOCOL: Versions = Versions::new(3, 4);

/// Why a remote node of a Pacemaker cluster refuses a transaction. Tools recognize this text.
pub const ONLY_ON_CLUSTER_NODES: &str = "this change of the CIB can only be made on a cluster node";

/// A tool's request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Request {
    /// Query or change the CIB.
    Cib {
        /// The operation.
        operation: Operation,
        /// Whether to make the change even without quorum.
        force: bool,
    },
    /// Change node attributes. An empty node name means the local node.
    UpdateAttributes(Vec<Update>),
    /// Remove all attributes of a node whose name starts with the prefix.
    ClearAttributes {
        /// The node, empty for the local one.
        node: String,
        /// The prefix.
        prefix: String,
    },
    /// Transient attributes from the attribute manager's memory. If both name and node are given, and
    /// the attribute exists without a value for that node, the value is empty.
    QueryAttributes {
        /// Only this attribute.
        name: Option<String>,
        /// Only this node's, empty for the local one.
        node: Option<String>,
    },
    /// Write all attributes to the CIB again.
    RefreshAttributes,
    /// Fence a node and wait until that has ended.
    Fence {
        /// The node.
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
    ConfirmFenced {
        /// The node.
        target: String,
    },
    /// The fencing history.
    FencingHistory,
    /// Clear the fencing history of one node, or all of it.
    ClearFencingHistory {
        /// The node.
        target: Option<String>,
    },
    /// The devices that can fence a node (`None`: all devices).
    FencingDevices {
        /// The node.
        target: Option<String>,
    },
    /// Make nodes forget the state of resources, so that these are probed again.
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
    /// Leave the cluster in good order, then exit.
    Shutdown,
    /// Send events from now on.
    Subscribe,
    /// Change a secret on all members; answered once each of them has stored it. Root only.
    KeepSecret(secret::Change),
    /// Load `corosync.conf` again on all members, or on none. Root only.
    Reload {
        /// The text that replaces the file of each member; `None` if each has the new file already.
        text: Option<String>,
        /// Whether to replace the cluster's key with a new one as well.
        new_key: bool,
    },
    /// The latest absences of nodes from the membership.
    Absences,
    /// Act for another user: the permissions of that user apply to whatever is requested on this
    /// connection from now on. Only root and the cluster's own user may do that.
    ActFor {
        /// The user's name.
        user: String,
        /// The user's groups; `None` to have them looked up.
        groups: Option<Vec<String>>,
    },
    /// Have the cluster react as if a resource had failed.
    FailResource {
        /// The node that it is active on.
        node: String,
        /// The resource's name in the executor.
        resource: String,
    },
    /// For a daemon that runs alone.
    Alone(alone::Command),
    /// Whether each member can be fenced by the others.
    Readiness,
    /// Check the password of somebody who logs in from this address. Only root and the cluster's own
    /// user may do that, for a service that has no right to it.
    CheckLogin {
        /// The user and the password.
        login: Login,
        /// The user's IP address.
        from: String,
    },
    /// The newest entries of this node's record of changes and transitions (`crm_history::Entry`).
    History {
        /// Only those with this id.
        id: Option<String>,
        /// How many at most.
        limit: u32,
    },
    /// What all members have logged in some time, as far as they still have it in memory.
    Log {
        /// The beginning, in milliseconds since the epoch.
        from_ms: u64,
        /// The end.
        to_ms: u64,
    },
    /// Wait until the DC is idle, having seen every change that any node acknowledged before this
    /// request. Only for daemons that have version [`Idle::SINCE`] of this protocol.
    AwaitIdle {
        /// How long to wait in milliseconds; the daemon limits it to [`Idle::WAIT_MAX_MS`].
        timeout_ms: u64,
    },
    /// Ask a member for the state of its controller. Fails with [`exit::TIMEOUT`] if the node is not a
    /// member, does not answer in time, or the membership changes. Only for daemons that have version
    /// [`Pong::SINCE`] of this protocol.
    Ping {
        /// The node.
        node: String,
        /// How long to wait in milliseconds; the daemon limits it to [`Pong::WAIT_MAX_MS`].
        timeout_ms: u64,
    },
}

impl Request {
    /// Whether it is answered by events until the tool disconnects.
    pub fn subscribes(&self) -> bool {
        matches!(self, Request::Subscribe | Request::Alone(alone::Command::Listen { .. }))
    }
}

/// What a tool on another host says before anything else. It gets [`Response::Done`] if the login is
/// accepted.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// The user, who has to be a member of the cluster's group.
    pub user: String,
    /// The user's password.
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
    /// Done.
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
    /// Keys with types and values.
    Cmap(Vec<(String, String, String)>),
    /// An event.
    Event(Event),
    /// The request failed.
    Failed {
        /// Exit status for the tool, with Pacemaker's numbering.
        code: i32,
        /// The reason.
        reason: String,
    },
    /// All members have loaded `corosync.conf`; each change is a sentence.
    Reloaded(Vec<String>),
    /// Absences, the latest last.
    Absences(Vec<Absence>),
    /// The answer of a daemon that runs alone.
    Alone(alone::Answer),
    /// Whether each member can be fenced by the others; empty if that is not verified.
    Readiness(Vec<Readiness>),
    /// The login is right, and this is the user's name as the system knows it.
    User(String),
    /// Entries of the record, the newest last, each as JSON.
    History(Vec<String>),
    /// What each node has logged.
    Log(Vec<NodeLog>),
    /// Answer to [`Request::AwaitIdle`].
    Idle(Idle),
    /// Answer to [`Request::Ping`].
    Pong(Pong),
}

/// The answer of a node, which it sent after the request was made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pong {
    /// Its name.
    pub node: String,
    /// Its controller's state, such as `S_IDLE`; `None` if an older release does not report it.
    pub state: Option<String>,
}

impl Pong {
    /// The first version of the protocol that has [`Request::Ping`].
    pub const SINCE: u8 = 4;
    /// The longest wait for one request. A tool that waits longer repeats the request.
    pub const WAIT_MAX_MS: u64 = 20_000;
}

/// The result of waiting for the DC to be idle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Idle {
    /// The DC of this partition is idle, with or without quorum. The CIB of the node that answers
    /// contains the results.
    Reached,
    /// The timeout has expired. The text says what the cluster is waiting for.
    Busy(String),
    /// The cluster cannot tell, because a member runs an older release.
    Unsupported,
}

impl Idle {
    /// The first version of the protocol that has [`Request::AwaitIdle`].
    pub const SINCE: u8 = 4;
    /// The longest wait for one request. A tool that waits longer repeats the request, so the daemon
    /// keeps nothing for longer than this for a tool that has disconnected.
    pub const WAIT_MAX_MS: u64 = 5000;
}

/// What a node has logged in some time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeLog {
    /// Its name.
    pub node: String,
    /// Its messages, the newest last.
    pub lines: Vec<LogLine>,
    /// Why there may have been others, if so.
    pub lacks: Option<String>,
}

/// A message in the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogLine {
    /// Milliseconds since the epoch, by the clock of its node.
    pub at_ms: u64,
    /// `error`, `warning` or `info`.
    pub level: String,
    /// The message.
    pub text: String,
}

/// The state of a node and its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Info {
    /// The local node.
    pub local: NodeId,
    /// Its name.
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
    /// Missing nodes that may still return: the name, and after how many milliseconds the cluster
    /// continues without the node.
    pub awaited: Vec<(String, u64)>,
    /// Nodes whose fence was confirmed, and since when a member can have seen them again, in
    /// milliseconds since the epoch by the clock of the local node.
    pub fenced: Vec<(String, Option<u64>)>,
    /// Members that were asked to leave and cannot, each with the reason.
    pub detained: Vec<(String, String)>,
    /// What the cluster waits for before it starts or recovers anything, in words.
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
    /// Flags of the vote counting, such as `Quorate`, `2Node`, `WaitForAll`.
    pub flags: Vec<String>,
    /// Members: id, name, votes, address.
    pub members: Vec<(NodeId, String, u32, String)>,
    /// The votes of the quorum device, if there is one, and the members that have them.
    pub device: Option<(u32, Vec<NodeId>)>,
    /// The links of the local node.
    pub links: Vec<LinkState>,
    /// How well the ring works.
    pub health: RingHealth,
    /// Configured nodes that only vote, with their names.
    pub votes_only: Vec<(NodeId, String)>,
}

/// How well the ring works, as seen by the local node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RingHealth {
    /// How long the token takes for one rotation while there is work, in microseconds.
    pub rotation_us: Option<u64>,
    /// Tokens that this node has sent again since its start.
    pub resent_tokens: u64,
    /// Messages that this node has sent again since its start.
    pub resent_messages: u64,
    /// All other configured nodes.
    pub peers: Vec<PeerHealth>,
}

/// What the local node knows about another one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerHealth {
    /// Its id.
    pub node: NodeId,
    /// Its name.
    pub name: String,
    /// `heard`, `suspected`, `lost`, `never heard`, or `incompatible`: its release and this node's
    /// cannot form a ring.
    pub state: String,
    /// For how long, in milliseconds.
    pub for_ms: u64,
    /// The links to it, in the order of preference.
    pub links: Vec<LinkHealth>,
}

/// The quality of a link to another node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkHealth {
    /// Its number.
    pub link: u8,
    /// The other node's address.
    pub address: String,
    /// Whether the other node is heard on it.
    pub up: bool,
    /// The average time for the way there and back, in microseconds.
    pub latency_us: Option<u64>,
    /// How much is lost, on average.
    pub lost_per_mille: u32,
    /// The largest packet that arrives, as far as `netmtu` allows; `None` before that is known.
    pub mtu: Option<u32>,
    /// Whether it carries messages, and not just heartbeats.
    pub used: bool,
}

/// A link: its number, the local address, and for each peer whether it is reachable.
pub type LinkState = (u32, String, Vec<(NodeId, bool)>);

/// An event with its time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Wall-clock milliseconds since the epoch.
    pub at_ms: u64,
    /// What happened.
    pub kind: EventKind,
}

/// What happened.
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
    Gathering {
        /// The reason.
        reason: String,
    },
    /// The CIB has changed. What has changed is only told to those to whom no access rules apply.
    CibChanged(Option<CibChanges>),
    /// An agent's result.
    Operation {
        /// The node.
        node: String,
        /// The resource.
        resource: String,
        /// The action.
        action: String,
        /// Its interval in milliseconds.
        interval_ms: u64,
        /// The agent's exit code.
        code: i32,
        /// Its reason.
        reason: String,
    },
    /// Fencing has started.
    FencingBegun {
        /// The node.
        target: String,
        /// The action.
        action: String,
    },
    /// Fencing has ended.
    FencingEnded {
        /// The node.
        target: String,
        /// The action.
        action: String,
        /// The device that confirmed it.
        device: Option<String>,
        /// The error, if it failed.
        error: Option<String>,
    },
    /// A log message.
    Log {
        /// `error`, `warning`, `notice` or `info`.
        level: String,
        /// The message.
        text: String,
    },
    /// A node can no longer be fenced by the others, or can again.
    Readiness(Readiness),
    /// A transition has ended; a moment later, the record has it.
    TransitionEnded {
        /// Its id there.
        id: String,
    },
}

/// What has changed in the CIB.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CibChanges {
    /// The new version.
    pub version: String,
    /// The changed elements; only the first ones if there are many.
    pub elements: Vec<ElementChange>,
    /// How many more there are.
    pub more: u32,
}

/// A changed element of the CIB.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ElementChange {
    /// `create`, `modify`, `move` or `delete`.
    pub change: String,
    /// Its path, such as `/cib/configuration/resources/primitive[@id='vip']`.
    pub path: String,
}

/// Exit statuses shared with Pacemaker's tools (`crm_error --list --exit`).
pub mod exit {
    use crm_fencer::Cause;

    /// Success.
    pub const OK: i32 = 0;
    /// Generic error.
    pub const ERROR: i32 = 1;
    /// The user lacks permission.
    pub const INSUFFICIENT_PRIVILEGES: i32 = 4;
    /// The command line is invalid.
    pub const USAGE: i32 = 64;
    /// The input is invalid.
    pub const DATAERR: i32 = 65;
    /// No connection to the daemon.
    pub const DISCONNECT: i32 = 102;
    /// A named object does not exist.
    pub const NOSUCH: i32 = 105;
    /// No quorum.
    pub const QUORUM: i32 = 106;
    /// Too many requests at once.
    pub const BUSY: i32 = 113;
    /// Timeout.
    pub const TIMEOUT: i32 = 124;
    /// It works, but something is wrong.
    pub const DEGRADED: i32 = 190;

    /// The status for fencing that has failed in this way.
    pub fn of_fencing(cause: Option<Cause>) -> i32 {
        match cause {
            Some(Cause::Missing) => NOSUCH,
            Some(Cause::TimedOut) => TIMEOUT,
            Some(Cause::Refused) | None => ERROR,
        }
    }
}
