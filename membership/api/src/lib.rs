//! What Corosync's client libraries and the daemon say to each other.
//!
//! A program has two connections. On the first one it gets events, and sends nothing after the
//! greeting: so it can be polled for as long as there is something to read. The second one takes
//! requests, each of which gets one response, and messages for a process group, which get none.
//!
//! Everything is sent in frames ([`frame`]). Messages for a group are passed on as they are, so many of
//! them can be read, ordered and delivered at once.

#![forbid(unsafe_code)]

pub mod frame;
mod values;

pub use values::{CS, Value};

use membership_base::Versions;
use serde::{Deserialize, Serialize};

/// The versions of this protocol. A program keeps the library that it has started with when the daemon
/// is upgraded.
pub const PROTOCOL: Versions = Versions::new(1, 1);

/// The name of the socket, in the daemon's folder.
pub const SOCKET: &str = "libraries.sock";

/// The largest message for a process group.
pub const MESSAGE_MAX: usize = 16 << 20;

/// The first thing that a program sends on a connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Hello {
    /// On the connection for events.
    Events {
        /// The versions that it can use.
        versions: Versions,
        /// The library that it uses.
        library: Library,
    },
    /// On the connection for requests.
    Requests {
        /// The number that the other one has got.
        connection: u64,
    },
}

/// One of the libraries, with the number of its service in Corosync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Library {
    /// `libcmap`.
    Cmap = 0,
    /// `libcfg`.
    Cfg = 1,
    /// `libcpg`.
    Cpg = 2,
    /// `libquorum`.
    Quorum = 3,
    /// `libvotequorum`.
    Votequorum = 5,
}

/// A process on a node, and its part in a change of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Address {
    /// The node.
    pub node: u32,
    /// Its id there.
    pub pid: u32,
    /// One of `cpg_reason_t`.
    pub reason: u32,
}

/// A ring.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ring {
    /// The node that has formed it.
    pub node: u32,
    /// Its number.
    pub seq: u64,
}

/// What a program asks for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// To join a process group.
    Join {
        /// Its name.
        group: Vec<u8>,
        /// The id of the process, as it knows it.
        pid: u32,
        /// Whether it wants to be told of the ring when it has joined.
        wants_ring: bool,
    },
    /// To leave the group.
    Leave,
    /// The members of a group.
    Members {
        /// Its name.
        group: Vec<u8>,
    },
    /// All groups with their members.
    Groups,
    /// The state of membership and votes.
    State,
    /// To be told of members and quorum.
    Track {
        /// Now.
        current: bool,
        /// Whenever they change.
        changes: bool,
    },
    /// Not to be told any more.
    TrackStop,
    /// To change the expected votes.
    ExpectVotes(u32),
    /// Something for the quorum device with this name.
    Device(String, DeviceCall),
    /// The keys that begin with this.
    Keys(String),
    /// To set a key.
    SetKey(String, Value),
    /// To remove a key.
    DeleteKey(String),
    /// To add this to a number.
    AdjustKey(String, i64),
    /// To be told of all keys that change, or not any more.
    TrackKeys(bool),
    /// To have `corosync.conf` read again on all nodes.
    Reload,
    /// To have the daemon of a node end, and why.
    Kill(u32, String),
    /// To have this daemon end.
    Shutdown {
        /// One of `corosync_cfg_shutdown_flags_t`.
        flags: u32,
    },
    /// To be asked before the daemon ends, or not any more.
    TrackShutdown(bool),
    /// Whether the daemon may end.
    AnswerShutdown(bool),
}

/// What a program asks for that is a quorum device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeviceCall {
    /// To be the device of this node.
    Register,
    /// Not to be it any more.
    Unregister,
    /// To have this name.
    Rename(String),
    /// To give the node its votes in this ring, or not.
    Vote(Ring, bool),
    /// Whether these votes are to be enough for quorum.
    MasterWins(bool),
}

/// The response to a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// The connection is there.
    Connected {
        /// Its number.
        connection: u64,
        /// The local node.
        node: u32,
    },
    /// It is done.
    Done,
    /// It is not done. The number is one of `cs_error_t`.
    Failed(u32),
    /// Members of a group.
    Members(Vec<Address>),
    /// Groups with their members.
    Groups(Vec<(Vec<u8>, Vec<Address>)>),
    /// Membership and votes.
    State(Box<State>),
    /// Keys and values, in order.
    Keys(Vec<(String, Value)>),
}

/// What a program is told without having asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// Its process group has changed.
    Group {
        /// Its name.
        group: Vec<u8>,
        /// Those in it now.
        members: Vec<Address>,
        /// Those that were in it before.
        left: Vec<Address>,
        /// Those that were not.
        joined: Vec<Address>,
    },
    /// The ring, to which the process groups have adapted.
    Ring {
        /// The ring.
        ring: Ring,
        /// Its members.
        members: Vec<u32>,
    },
    /// The members have changed.
    Nodes {
        /// The ring.
        ring: Ring,
        /// Its members.
        members: Vec<u32>,
        /// Those that were not there before.
        joined: Vec<u32>,
        /// Those that are gone, or have been for a while.
        left: Vec<u32>,
    },
    /// Whether the partition has quorum.
    Quorum {
        /// The ring.
        ring: Ring,
        /// Whether it has quorum.
        quorate: bool,
        /// Its members.
        members: Vec<u32>,
        /// All configured nodes, and whether they are members.
        nodes: Vec<(u32, bool)>,
    },
    /// The expected votes have changed.
    ExpectedVotes(u32),
    /// Keys have changed: the value before, and the one now.
    Keys(Vec<(String, Option<Value>, Option<Value>)>),
    /// The daemon wants to end, with these `corosync_cfg_shutdown_flags_t`.
    Shutdown {
        /// The flags.
        flags: u32,
    },
}

/// Membership and votes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// The local node.
    pub local: u32,
    /// Whether this partition has quorum.
    pub quorate: bool,
    /// The votes expected now, and those that the configuration expects.
    pub expected_votes: u32,
    /// The largest number of expected votes so far.
    pub highest_expected: u32,
    /// The votes that are there.
    pub total_votes: u32,
    /// The votes that are needed.
    pub quorum: u32,
    /// `VOTEQUORUM_INFO_*` of all nodes alike.
    pub flags: u32,
    /// The votes of the quorum device, if there is one.
    pub device_votes: Option<u32>,
    /// The configured nodes.
    pub nodes: Vec<Node>,
}

/// A configured node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// Its id.
    pub id: u32,
    /// Its votes.
    pub votes: u32,
    /// Whether it is a member.
    pub is_member: bool,
    /// Whether it has the votes of the quorum device.
    pub has_device: bool,
    /// The links to it.
    pub links: Vec<Link>,
}

/// A link to a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// Its number.
    pub number: u8,
    /// The address of the local node on it.
    pub from: String,
    /// That of the node.
    pub to: String,
    /// Whether it works.
    pub is_up: bool,
    /// The largest packet that arrives; 0 if that is not known.
    pub mtu: u32,
}
