//! Settings of the machine.

use std::collections::BTreeMap;
use std::time::Duration;

use membership_base::{Incarnation, NodeId, PROTOCOL, Versions};

/// Larger clusters use more relaxed failure detection.
pub(crate) const MANY: u32 = 32;

/// A configured node and the links on which it has an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeLinks {
    pub node: NodeId,
    /// Link numbers 0 to 7, ascending.
    pub links: Vec<u8>,
}

/// How traffic is distributed when several links to a node work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LinkMode {
    /// The highest-priority link carries all traffic.
    #[default]
    Passive,
    /// Every link carries all traffic.
    Active,
    /// The links alternate.
    RoundRobin,
}

/// All timeouts and intervals. [`Timing::default`] is tuned for a LAN.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Heartbeat interval.
    pub heartbeat: Duration,
    /// The same in a ring of up to five nodes in which nothing has been wrong for a while.
    pub calm_heartbeat: Duration,
    /// Minimum silence before a peer is suspected.
    pub suspect: Duration,
    /// Upper limit for the adaptive suspicion timeout.
    pub suspect_max: Duration,
    /// A suspect that stays silent this long is declared lost. Extended in clusters of more than 32 nodes.
    pub confirm: Duration,
    /// Minimum silence before a peer is declared lost while pauses are tolerated; see
    /// [`Input::ToleratePauses`](crate::Input::ToleratePauses).
    pub tolerated: Duration,
    /// Interval of probes to a suspected peer.
    pub probe: Duration,
    /// Token loss timeout, after which a new ring is formed.
    pub token: Duration,
    /// How long the cluster waits for an evicted node before it fences that node.
    pub grace: Duration,
    /// Initial token retransmission interval; doubles up to sixteen times this value. With sixteen or more
    /// members, it is multiplied by an eighth of the member count.
    pub token_retransmit: Duration,
    /// How long the representative holds the token of an idle ring.
    pub hold: Duration,
    /// Interval of join messages in the gather phase.
    pub join: Duration,
    /// Members that do not agree within this time are excluded.
    pub consensus: Duration,
    /// Timeout for the commit token's two rounds, and for one round in recovery.
    pub commit: Duration,
    /// How long a starting node waits for all configured nodes before it continues with fewer.
    pub start: Duration,
    /// If a timer fires this late, the node assumes that it was paused and distrusts its view.
    pub pause: Duration,
}

impl Default for Timing {
    fn default() -> Timing {
        let ms = Duration::from_millis;
        Timing {
            heartbeat: ms(50),
            calm_heartbeat: ms(100),
            suspect: ms(250),
            suspect_max: ms(1000),
            confirm: ms(100),
            tolerated: ms(3000),
            probe: ms(10),
            token: ms(3000),
            grace: ms(3000),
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
    /// Defaults for a cluster of `count` nodes. Beyond 32 nodes suspects get more time anyway, so the
    /// heartbeat interval grows: a cluster of 64 sends no more heartbeats than one of 32.
    pub fn for_nodes(count: usize) -> Timing {
        let usual = Timing::default();
        let count = u32::try_from(count).unwrap_or(u32::MAX).clamp(MANY, 2 * MANY);
        let heartbeat = usual.heartbeat * count / MANY;
        Timing { heartbeat, pause: usual.suspect - heartbeat, ..usual }
    }
}

/// Construction parameters of the state machine.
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
    /// Cluster protocol versions this node supports.
    pub versions: Versions,
    /// The last stored value of `Effect::Persist`, 0 at the very first start.
    pub ring_seq: u64,
    pub link_mode: LinkMode,
    /// Priority by link number, default 1. Ties go to the lowest link number.
    pub link_priority: BTreeMap<u8, u8>,
    pub timing: Timing,
    /// Maximum data frames in flight per token rotation. Each member may always send its share, so the limit
    /// is briefly exceeded when others start sending.
    pub window: u32,
    /// Maximum number of data frames that a member sends per visit of the token.
    pub visit: u32,
    /// Idle visits of the token after which the representative holds it for [`Timing::hold`].
    pub idle_visits: u32,
    /// Largest datagram to send, in bytes.
    pub datagram: usize,
    /// Largest message, in bytes.
    pub message_max: usize,
    /// Backlog in bytes above which `Input::Submit` is rejected.
    pub backlog: usize,
}

impl Settings {
    /// Creates settings with default values.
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
