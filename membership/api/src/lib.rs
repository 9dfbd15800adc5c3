//! Protocol between the Corosync client libraries and the daemon.
//!
//! A client opens two connections. The first receives events and sends nothing after the hello, so it polls
//! as readable exactly while events are pending. The second carries requests, which get one response each,
//! and process group messages, which get none.
//!
//! All data is framed ([`frame`]). Group messages are forwarded unchanged, so they can be read, ordered and
//! delivered in batches.

#![forbid(unsafe_code)]

pub mod frame;
mod values;

pub use values::{CS, Value};

use membership_base::Versions;
use serde::{Deserialize, Serialize};

/// Supported protocol versions. A running client keeps its old library across a daemon upgrade.
pub const PROTOCOL: Versions = Versions::new(1, 1);

/// Socket name in the daemon's run directory.
pub const SOCKET: &str = "libraries.sock";

/// Maximum size of a process group message.
pub const MESSAGE_MAX: usize = 16 << 20;

/// The first message a client sends on a connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Hello {
    /// Opens the event connection.
    Events {
        /// Protocol versions the client supports.
        versions: Versions,
        library: Library,
    },
    /// Opens the request connection.
    Requests {
        /// The id assigned to the event connection.
        connection: u64,
    },
}

/// A client library. The discriminant is its Corosync service id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Library {
    Cmap = 0,
    Cfg = 1,
    Cpg = 2,
    Quorum = 3,
    Votequorum = 5,
}

/// A group member, with the reason it appears in a configuration change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Address {
    pub node: u32,
    pub pid: u32,
    /// One of `cpg_reason_t`.
    pub reason: u32,
}

/// A ring id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ring {
    /// The ring's representative.
    pub node: u32,
    /// Ring sequence number.
    pub seq: u64,
}

/// A client request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Joins a process group.
    Join {
        group: Vec<u8>,
        /// The process id as reported by the client.
        pid: u32,
        /// Whether to send the current ring after joining.
        wants_ring: bool,
    },
    /// Leaves the group.
    Leave,
    /// Lists the members of a group.
    Members {
        group: Vec<u8>,
    },
    /// Lists all groups and their members.
    Groups,
    /// Queries membership and vote state.
    State,
    /// Subscribes to membership and quorum events.
    Track {
        /// Send the current state immediately.
        current: bool,
        /// Send every change.
        changes: bool,
    },
    /// Cancels the subscription.
    TrackStop,
    /// Sets the expected votes.
    ExpectVotes(u32),
    /// A call for the named quorum device.
    Device(String, DeviceCall),
    /// Lists the keys with this prefix.
    Keys(String),
    SetKey(String, Value),
    DeleteKey(String),
    /// Adds a delta to an integer key.
    AdjustKey(String, i64),
    /// Enables or disables key change notifications.
    TrackKeys(bool),
    /// Reloads `corosync.conf` on all nodes.
    Reload,
    /// Terminates the daemon on a node, with a reason.
    Kill(u32, String),
    /// Shuts down the local daemon.
    Shutdown {
        /// One of `corosync_cfg_shutdown_flags_t`.
        flags: u32,
    },
    /// Enables or disables shutdown confirmation requests.
    TrackShutdown(bool),
    /// Approves or vetoes a shutdown.
    AnswerShutdown(bool),
}

/// A request from an external quorum device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeviceCall {
    /// Registers the client as this node's quorum device.
    Register,
    Unregister,
    Rename(String),
    /// Grants or withholds the device's votes for this ring.
    Vote(Ring, bool),
    /// Sets whether the device's votes alone give quorum.
    MasterWins(bool),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// The connection was accepted.
    Connected {
        /// Connection id.
        connection: u64,
        /// The local node.
        node: u32,
    },
    Done,
    /// The request failed with this `cs_error_t`.
    Failed(u32),
    Members(Vec<Address>),
    /// Groups with their members.
    Groups(Vec<(Vec<u8>, Vec<Address>)>),
    State(Box<State>),
    /// Keys and values, in order.
    Keys(Vec<(String, Value)>),
}

/// An asynchronous notification to a client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// The membership of the client's process group changed.
    Group { group: Vec<u8>, members: Vec<Address>, left: Vec<Address>, joined: Vec<Address> },
    /// The process groups have synchronized on a new ring.
    Ring { ring: Ring, members: Vec<u32> },
    /// The ring membership changed.
    Nodes {
        ring: Ring,
        members: Vec<u32>,
        joined: Vec<u32>,
        /// Nodes that left, including those that have since rejoined.
        left: Vec<u32>,
    },
    /// The partition's quorum state.
    Quorum {
        ring: Ring,
        quorate: bool,
        members: Vec<u32>,
        /// All configured nodes, and whether they are members.
        nodes: Vec<(u32, bool)>,
    },
    /// The expected votes have changed.
    ExpectedVotes(u32),
    /// Changed keys with their old and new values.
    Keys(Vec<(String, Option<Value>, Option<Value>)>),
    /// Asks the client to approve a shutdown with these `corosync_cfg_shutdown_flags_t`.
    Shutdown { flags: u32 },
}

/// Membership and vote state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// The local node.
    pub local: u32,
    pub quorate: bool,
    /// Currently expected votes.
    pub expected_votes: u32,
    /// The higher of the configured and the currently expected votes.
    pub highest_expected: u32,
    /// Votes currently present.
    pub total_votes: u32,
    /// Votes required for quorum.
    pub quorum: u32,
    /// Cluster-wide `VOTEQUORUM_INFO_*` flags.
    pub flags: u32,
    /// The votes of the quorum device, if there is one.
    pub device_votes: Option<u32>,
    /// The configured nodes.
    pub nodes: Vec<Node>,
}

/// A configured node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    pub id: u32,
    pub votes: u32,
    pub is_member: bool,
    /// Whether the node holds the quorum device's votes.
    pub has_device: bool,
    pub links: Vec<Link>,
}

/// A link to a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    pub number: u8,
    /// Local address.
    pub from: String,
    /// Peer address.
    pub to: String,
    pub is_up: bool,
    /// Path MTU; 0 if unknown.
    pub mtu: u32,
}
