//! What the ring's thread and the handles to it have in common.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use membership_base::{Delivered, Incarnation, NodeId, PROTOCOL, Versions, View};
use membership_conf::{CmapEntry, Config};
use membership_qdevice::wire::RingId;
use membership_totem::Reason;
use nix::sys::eventfd::EventFd;

use crate::address::AddressError;
use crate::keyfile::{Key, KeyError};
use crate::pulse::Pulse;
use crate::socket::headers;

/// Bytes that may wait to be sent before [`crate::Transport::submit`] returns `Busy`.
pub(crate) const BACKLOG_MAX: usize = 16 << 20;
/// The same for [`crate::Transport::submit_to_groups`]: enough to keep the ring busy, and so little that
/// the daemon's own messages, which queue behind it, hardly wait.
pub(crate) const GROUPS_MAX: usize = 1 << 20;

/// How to run the ring.
#[derive(Clone, Debug)]
pub struct Options {
    /// The configuration.
    pub config: Config,
    /// The file that it was read from, to be read again by [`crate::Transport::reload`].
    pub config_file: Option<PathBuf>,
    /// The local node's name or address, if the host's name and addresses do not identify it.
    pub local: Option<String>,
    /// The key. `None`: read the configured or default key file, unless the configuration disables
    /// encryption.
    pub key: Option<Key>,
    /// Folder for data that must survive a restart.
    pub state_dir: PathBuf,
    /// The result of [`crate::begin_incarnation`], if others need it as well. `None`: begin a new
    /// one.
    pub incarnation: Option<Incarnation>,
    /// Lock the whole process's memory.
    pub lock_memory: bool,
    /// The main loop's pulse: the ring is silent while it does not beat. Without one the ring works
    /// as long as the process runs.
    pub pulse: Option<Pulse>,
    /// The versions of the protocol between nodes to offer.
    pub versions: Versions,
    /// A limit for [`crate::Transport::tolerate_pauses`].
    pub silence_limit: Option<SilenceLimit>,
}

/// How long the ring may keep a silent member without endangering something that relies on this node
/// noticing that it is cut off.
#[derive(Clone, Copy, Debug)]
pub struct SilenceLimit {
    /// The time.
    pub time: Duration,
    /// What an operator can do to raise it, for the log: "raise X".
    pub remedy: &'static str,
}

impl Options {
    /// Options with default values.
    pub fn new(config: Config, state_dir: PathBuf) -> Options {
        Options {
            config,
            config_file: None,
            local: None,
            key: None,
            state_dir,
            incarnation: None,
            lock_memory: false,
            pulse: None,
            versions: PROTOCOL,
            silence_limit: None,
        }
    }
}

/// A request to change the configuration of the running cluster.
#[derive(Clone, Debug, Default)]
pub struct Reload {
    /// The text that replaces the file on all members. `None`: each has the new file already.
    pub text: Option<String>,
    /// Generate a new key and replace the key file of all members with it.
    pub new_key: bool,
    /// Nodes that are not members and not known to be down: they cannot be removed.
    pub lost: BTreeSet<NodeId>,
}

/// Why the ring cannot be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The local node cannot be identified.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// There is no usable key although encryption is enabled.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// A socket cannot be opened.
    #[error("link {link}: cannot use {address}")]
    Socket {
        /// The link.
        link: u8,
        /// The local address.
        address: String,
        /// The system's error.
        source: io::Error,
    },
    /// Data that must survive a restart cannot be stored.
    #[error(
        "cannot write to {path}; check that the disk is writable and has free space",
        path = path.display()
    )]
    State {
        /// The folder.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// The system refuses threads or event descriptors.
    #[error("cannot get a thread or file descriptor from the system: {0}")]
    System(#[from] io::Error),
}

/// What the ring reports, in order.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// A new membership, or a new quorum verdict for the same one. Sometimes two follow each other:
    /// first the transitional members, then, after they were delivered what could not become safe
    /// in the old view, the new view.
    View(View),
    /// An ordered message.
    Delivered(Delivered),
    /// All members use this configuration from this point of the order on.
    Configured(Box<Config>),
    /// The same, but reported immediately, for the quorum device: `Configured` may have to wait for
    /// its votes.
    Device(Box<Config>),
    /// The ring has new members, or another quorum device. Reported immediately, for that device; if
    /// its votes decide about the view, the view follows once they are known.
    Ring {
        /// The ring. After a change of the device its number is larger than before.
        ring: RingId,
        /// Its members.
        members: Vec<NodeId>,
    },
    /// The ring has new members, at its place among the messages of process groups.
    Members {
        /// The ring.
        ring: RingId,
        /// Its members.
        members: Vec<NodeId>,
        /// Those that came from the same ring as this node and have delivered the same messages.
        together: Vec<NodeId>,
    },
    /// A message that was sent with [`crate::Transport::submit_to_groups`].
    Group(Delivered),
    /// There is room for such messages again.
    GroupsReady,
    /// All members know what [`crate::Transport::device_vote`] said.
    DeviceVote {
        /// The ring.
        ring: RingId,
        /// Whether this node has the device's votes.
        vote: bool,
    },
    /// A new ring is being formed: nothing is delivered until the next view, and the current one is
    /// in doubt.
    Gathering(Reason),
    /// One of several links to a node has failed, and not just for a moment, or works again.
    Outage {
        /// The node.
        node: NodeId,
        /// The link's number.
        link: u8,
        /// Whether it has failed.
        failed: bool,
    },
    /// The daemon of a node that was left out has ended, as its host says, and was not started again. What
    /// it has started may still be running.
    Ended(NodeId),
    /// This process was paused for this long; the others may have continued without it.
    Paused(Duration),
    /// After [`crate::SubmitError::Busy`]: there is room again.
    Ready,
    /// This node cannot remain a member; [`Event::Stopped`] follows.
    Failed(String),
    /// The ring was left; no event follows.
    Stopped,
}

/// The state of one link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkStatus {
    /// Its number.
    pub link: u8,
    /// The local address.
    pub local: String,
    /// For each peer its id, its address (empty if not resolved), and whether it is heard on this
    /// link.
    pub peers: Vec<(NodeId, String, bool)>,
}

/// The state for tools.
#[derive(Clone, Debug)]
pub struct Status {
    /// The local node.
    pub me: NodeId,
    /// The names of all configured nodes.
    pub names: BTreeMap<NodeId, String>,
    /// Those that only vote.
    pub votes_only: BTreeSet<NodeId>,
    /// The last view announced.
    pub view: View,
    /// The ring.
    pub ring: membership_totem::Status,
    /// Votes.
    pub quorum: membership_quorum::Status,
    /// Links.
    pub links: Vec<LinkStatus>,
    /// Whether the ring's thread has real-time priority.
    pub realtime: bool,
    /// Whether datagrams are encrypted.
    pub encrypted: bool,
    /// All keys: those from the file, and runtime values.
    pub cmap: Vec<CmapEntry>,
}

impl Status {
    /// A peer's address on a link; empty if it is not known.
    pub fn address(&self, node: NodeId, link: u8) -> &str {
        let peers = self.links.iter().filter(|l| l.link == link).flat_map(|l| &l.peers);
        peers.into_iter().find(|(peer, ..)| *peer == node).map_or("", |(_, address, _)| address)
    }

    /// The largest packet that arrives at a peer on one of its links, as far as `netmtu` allows;
    /// `None` before that is known.
    pub fn path_mtu(&self, node: NodeId, link: &membership_totem::LinkStatus) -> Option<usize> {
        let is_v6 = self.address(node, link.link).contains(':');
        link.datagram.map(|size| size + headers(is_v6))
    }
}

pub(crate) type Sink = Box<dyn FnMut(Event) + Send>;

/// Data shared by both threads.
pub(crate) struct Shared {
    pub(crate) wake: EventFd,
    /// Bytes submitted and not yet in the ring.
    pub(crate) waiting: AtomicUsize,
    /// Somebody is waiting for [`Event::Ready`].
    pub(crate) wants_ready: AtomicBool,
    /// Somebody is waiting for [`Event::GroupsReady`].
    pub(crate) groups_want_room: AtomicBool,
    /// The view of the latest call of [`Transport::synced`](crate::Transport::synced), until the
    /// thread has seen it; else 0.
    pub(crate) synced: AtomicU64,
    /// See [`Transport::tolerate_pauses`](crate::Transport::tolerate_pauses).
    pub(crate) tolerates_pauses: AtomicBool,
    pub(crate) stopped: AtomicBool,
    /// That of the ring's thread.
    pub(crate) pulse: Pulse,
}

impl Shared {
    pub(crate) fn ring_bell(&self) {
        // The only possible error is an overflow of the counter, and then the event is signalled
        // already.
        let _ = self.wake.write(1);
    }

    pub(crate) fn is_roomy(&self) -> bool {
        self.waiting.load(Ordering::Acquire) < BACKLOG_MAX / 2
    }
}

/// Resets the event counter.
pub(crate) fn silence(bell: &EventFd) {
    let _ = bell.read();
}
