//! Settings of the machine.

use std::collections::BTreeMap;
use std::time::Duration;

use membership_base::{Incarnation, NodeId, PROTOCOL, Versions};

/// Clusters of more nodes are watched less closely.
pub(crate) const MANY: u32 = 32;

/// A configured node and the links on which it has an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeLinks {
    /// The node's id.
    pub node: NodeId,
    /// Link numbers 0 to 7, ascending.
    pub links: Vec<u8>,
}

/// How the links to a node share the work, while more than one works.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LinkMode {
    /// The one with the highest priority carries everything.
    #[default]
    Passive,
    /// Each carries everything.
    Active,
    /// They take turns.
    RoundRobin,
}

/// All time limits. [`Timing::default`] is meant for a LAN.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Interval of heartbeats.
    pub heartbeat: Duration,
    /// Shortest silence after which a peer is suspected.
    pub suspect: Duration,
    /// Longest silence that adaptation may allow before a peer is suspected.
    pub suspect_max: Duration,
    /// A suspected peer that stays silent for this long is given up. It has more time in a cluster of more than
    /// 32 nodes.
    pub confirm: Duration,
    /// The silence after which a peer is given up at the earliest while pauses are tolerated; see
    /// [`Input::ToleratePauses`](crate::Input::ToleratePauses).
    pub tolerated: Duration,
    /// Interval of probes to a suspected peer.
    pub probe: Duration,
    /// Without a token for this long, a new ring is formed.
    pub token: Duration,
    /// First interval after which a token is sent again; it doubles, up to sixteen times that. In a ring of
    /// sixteen or more, the first wait is multiplied by an eighth of their number.
    pub token_retransmit: Duration,
    /// How long the representative holds the token of an idle ring.
    pub hold: Duration,
    /// Interval of join messages in the gather phase.
    pub join: Duration,
    /// Members that do not agree within this time are left out.
    pub consensus: Duration,
    /// Longest time for the commit token's two rounds, and for one round in recovery.
    pub commit: Duration,
    /// How long a starting node waits for all configured nodes before it continues with fewer.
    pub start: Duration,
    /// If the machine is called later than its timers by this much, it was paused and distrusts its
    /// own view.
    pub pause: Duration,
}

impl Default for Timing {
    fn default() -> Timing {
        let ms = Duration::from_millis;
        Timing {
            heartbeat: ms(50),
            suspect: ms(250),
            suspect_max: ms(1000),
            confirm: ms(100),
            tolerated: ms(3000),
            probe: ms(10),
            token: ms(3000),
            token_retransmit: ms(8),
            hold: ms(200),
            join: ms(20),
            consensus: ms(1000),
            commit: ms(500),
            start: ms(150),
            pause: ms(200),
        }
    }
}

impl Timing {
    /// The defaults for a cluster of `count` nodes. Beyond 32, a suspect is given more time anyway, so
    /// heartbeats are rarer: a cluster of 64 sends no more of them than one of 32.
    pub fn for_nodes(count: usize) -> Timing {
        let usual = Timing::default();
        let count = u32::try_from(count).unwrap_or(u32::MAX).clamp(MANY, 2 * MANY);
        let heartbeat = usual.heartbeat * count / MANY;
        Timing { heartbeat, pause: usual.suspect - heartbeat, ..usual }
    }
}

/// Everything the machine is given when it is created.
#[derive(Clone)]
pub struct Settings {
    /// The local node.
    pub me: NodeId,
    /// All configured nodes, including the local one.
    pub nodes: Vec<NodeLinks>,
    /// The cluster's name: datagrams of clusters with another name are ignored.
    pub cluster_name: String,
    /// The content of the key file; `None` disables encryption and authentication.
    pub key: Option<Vec<u8>>,
    /// The incarnation of this start.
    pub incarnation: Incarnation,
    /// Random at every start.
    pub salt: u64,
    /// The versions of the protocol between nodes that this one can use.
    pub versions: Versions,
    /// The last stored value of `Effect::Persist`, 0 at the very first start.
    pub ring_seq: u64,
    /// How links share the work.
    pub link_mode: LinkMode,
    /// Priority by link number, 1 where none is given. Of equal ones the lowest number is preferred.
    pub link_priority: BTreeMap<u8, u8>,
    /// Time limits.
    pub timing: Timing,
    /// Maximum number of data frames in flight in one rotation of the token. Each member may always send
    /// its share of them, so there are more for a moment when others begin to send.
    pub window: u32,
    /// Maximum number of data frames that a member sends per visit of the token.
    pub visit: u32,
    /// Idle visits of the token after which the representative holds it for [`Timing::hold`].
    pub idle_visits: u32,
    /// Largest datagram to send, in bytes.
    pub datagram: usize,
    /// Largest message, in bytes.
    pub message_max: usize,
    /// Bytes of messages that may wait before `Input::Submit` is refused.
    pub backlog: usize,
}

impl Settings {
    /// Settings with defaults for everything that has one.
    pub fn new(me: NodeId, nodes: Vec<NodeLinks>) -> Settings {
        Settings {
            me,
            timing: Timing::for_nodes(nodes.len()),
            nodes,
            cluster_name: String::new(),
            key: None,
            incarnation: Incarnation(1),
            salt: 0,
            versions: PROTOCOL,
            ring_seq: 0,
            link_mode: LinkMode::default(),
            link_priority: BTreeMap::new(),
            window: 256,
            visit: 128,
            idle_visits: 1,
            datagram: 1452,
            message_max: 64 << 20,
            backlog: 16 << 20,
        }
    }
}
