//! Types shared between the ring thread and its handles: the [`Options`] that start the ring, the [`Event`]s and the
//! [`Status`] that it reports, its errors, and the atomics ([`Shared`]) through which both sides signal without a lock.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use membership_base::{Delivered, Incarnation, NodeId, PROTOCOL, Versions, View};
use membership_conf::{Change, CmapEntry, Config};
use membership_qdevice::wire::RingId;
use membership_totem::Reason;
use nix::sys::eventfd::EventFd;

use crate::address::AddressError;
use crate::keyfile::{Key, KeyError};
use crate::liveness::Pulse;
use crate::socket::headers;

/// Send backlog in bytes above which [`crate::Transport::submit`] returns `Busy`.
pub(crate) const BACKLOG_MAX: usize = 16 << 20;
/// Backlog limit for [`crate::Transport::submit_to_groups`]: enough to keep the ring busy, but small enough
/// to barely delay the daemon's own messages queued behind it.
pub(crate) const GROUPS_MAX: usize = 1 << 20;

/// The arguments of [`crate::Transport::start`].
#[derive(Clone, Debug)]
pub struct Options {
    pub config: Config,
    /// Path of the configuration, which a reload reads again.
    pub config_file: Option<PathBuf>,
    /// The local node's name or address, if the host's name and addresses do not identify it.
    pub local: Option<String>,
    /// The key. `None`: read the configured or default key file, unless the configuration disables
    /// encryption.
    pub key: Option<Key>,
    /// Directory for persistent state.
    pub state_dir: PathBuf,
    /// The result of [`crate::begin_incarnation`], if other components also need it. `None` begins a new
    /// incarnation.
    pub incarnation: Option<Incarnation>,
    /// Lock the whole process's memory.
    pub lock_memory: bool,
    /// The main loop's liveness signal; the ring sends nothing while it is overdue. Without one, the ring
    /// runs as long as the process does.
    pub pulse: Option<Pulse>,
    /// Cluster protocol versions to offer.
    pub versions: Versions,
    /// A limit for [`crate::Transport::tolerate_pauses`].
    pub silence_limit: Option<SilenceLimit>,
    /// This node was the last one to run, so it need not wait for the others; see
    /// [`Votequorum::resume`](membership_quorum::Votequorum::resume).
    pub was_last: bool,
}

/// Upper limit on how long the ring may keep a silent member, for components that rely on this node detecting
/// a partition in time.
#[derive(Clone, Copy, Debug)]
pub struct SilenceLimit {
    pub time: Duration,
    /// Log advice on raising the limit, in the form "raise X".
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
            was_last: false,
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

/// Why a reload changed nothing.
#[derive(Debug, thiserror::Error)]
pub enum ReloadError {
    /// Another reload or a membership change interfered; a retry may succeed.
    #[error("{0}")]
    Conflict(String),
    /// The configuration is invalid, or a member cannot apply it.
    #[error("{0}")]
    Rejected(String),
    /// All members use the configuration, but some may lose it in a restart.
    #[error(
        "the change is in effect, but not all nodes have stored it. Check their disks, and copy corosync.conf \
         and the key to them before they restart.\n{0}"
    )]
    NotStored(String),
}

/// Receives the result of a reload: the changes that all members have made, or the error.
pub type ReloadAnswer = Box<dyn FnOnce(Result<Vec<Change>, ReloadError>) + Send>;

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
        link: u8,
        /// The local address.
        address: String,
        source: io::Error,
    },
    /// Persistent state cannot be written.
    #[error(
        "cannot write to {path}; check that the disk is writable and has free space",
        path = path.display()
    )]
    State {
        /// The state directory.
        path: PathBuf,
        source: io::Error,
    },
    /// A member has told this node that the cluster has abandoned it.
    #[error(
        "the cluster has abandoned this node, so it must run nothing. To use the host again, add it with \
         'systole cluster node add' on a member. Only if that cluster no longer exists, delete {path}",
        path = path.display()
    )]
    Abandoned {
        /// The record of the notice.
        path: PathBuf,
    },
    /// A thread or eventfd cannot be created.
    #[error("cannot create a thread or file descriptor: {0}")]
    System(#[from] io::Error),
}

/// An event from the ring, reported in order.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// A new membership, or a new quorum decision for the same one. A transitional view may come first,
    /// followed by the messages that could not become safe in the old view, and then the new view.
    View(View),
    /// An ordered message.
    Delivered(Delivered),
    /// All members use this configuration from this point in the total order.
    Configured(Box<Config>),
    /// Like `Configured`, but reported immediately for the quorum device, whose votes `Configured` may have
    /// to wait for.
    Device(Box<Config>),
    /// The ring's members or quorum device changed. Reported immediately for the device; if quorum depends on
    /// its votes, the view follows once they are known.
    Ring {
        /// The ring id. Its number increases when the device changes.
        ring: RingId,
        members: Vec<NodeId>,
        /// Nodes that have announced their leave, and so hold no vote of the device.
        left: Vec<NodeId>,
    },
    /// The ring's members changed; ordered with the process group messages.
    Members {
        ring: RingId,
        members: Vec<NodeId>,
        /// Members that came from this node's previous ring and delivered the same messages.
        together: Vec<NodeId>,
    },
    /// A message that was sent with [`crate::Transport::submit_to_groups`].
    Group(Delivered),
    /// There is room for group messages again.
    GroupsReady,
    /// All members have received a [`crate::Transport::device_vote`].
    DeviceVote {
        ring: RingId,
        /// Whether this node has the device's votes.
        vote: bool,
    },
    /// A new ring is being formed: nothing is delivered until the next view, and the current one is
    /// in doubt.
    Gathering(Reason),
    /// One of several links to a node has a sustained failure, or has recovered.
    Outage { node: NodeId, link: u8, failed: bool },
    /// The set of peers with partial faults has changed. Carries the whole new set.
    Faults(BTreeMap<NodeId, membership_totem::Fault>),
    /// See [`membership_totem::Effect::Joining`].
    Joining(Vec<NodeId>),
    /// `node` has been silent for `time`, and will be missing from the view with the id `view`. That view may be
    /// reported later, if it has to wait for the quorum device.
    Silent { view: u64, node: NodeId, time: std::time::Duration },
    /// The host of an evicted node reports that its daemon has exited and was not restarted. Resources it
    /// started may still be running.
    Ended(NodeId),
    /// This process was paused for this long; the others may have continued without it.
    Paused(Duration),
    /// After [`crate::SubmitError::Busy`]: there is room again.
    Ready,
    /// This node cannot remain a member; [`Event::Stopped`] follows.
    Failed(String),
    /// The node has left the ring; this is the last event.
    Stopped,
}

/// The state of one link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkStatus {
    pub link: u8,
    /// The local address.
    pub local: String,
    /// Per peer: id, address (empty if unresolved), and whether the link to it is up.
    pub peers: Vec<(NodeId, String, bool)>,
}

/// Membership status for tools.
#[derive(Clone, Debug)]
pub struct Status {
    /// The local node.
    pub me: NodeId,
    /// The names of all configured nodes.
    pub names: BTreeMap<NodeId, String>,
    /// The vote-only nodes.
    pub votes_only: BTreeSet<NodeId>,
    /// The last view announced.
    pub view: View,
    pub ring: membership_totem::Status,
    pub quorum: membership_quorum::Status,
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
        let links = self.links.iter().filter(|status| status.link == link);
        let mut peers = links.flat_map(|status| &status.peers);
        peers.find(|(peer, ..)| *peer == node).map_or("", |(_, address, _)| address)
    }

    /// The path MTU to a peer on one link, capped at `netmtu`; `None` until known.
    pub fn path_mtu(&self, node: NodeId, link: &membership_totem::LinkStatus) -> Option<usize> {
        let is_v6 = self.address(node, link.link).contains(':');
        link.datagram.map(|size| size + headers(is_v6))
    }
}

/// The callback that receives every event, on the ring thread.
pub(crate) type Sink = Box<dyn FnMut(Event) + Send>;

/// State that the ring thread and its handles share without a lock.
pub(crate) struct Shared {
    /// Interrupts the ring thread's wait for datagrams.
    pub(crate) wake: EventFd,
    /// Bytes submitted and not yet in the ring.
    pub(crate) waiting: AtomicUsize,
    /// A sender is waiting for [`Event::Ready`].
    pub(crate) wants_ready: AtomicBool,
    /// A sender is waiting for [`Event::GroupsReady`].
    pub(crate) groups_want_room: AtomicBool,
    /// The view from the latest [`Transport::synced`](crate::Transport::synced) call; reset to 0 when the
    /// thread reads it.
    pub(crate) synced: AtomicU64,
    /// See [`Transport::tolerate_pauses`](crate::Transport::tolerate_pauses).
    pub(crate) tolerates_pauses: AtomicBool,
    /// The end of a [cut](crate::Membership::cut), as an `Instant`; 0 if there has been none.
    pub(crate) cut_until: AtomicU64,
    /// The value of [`membership_totem::Totem::confirmed_at`], or 0 for `None`. It is stored only after the events up
    /// to that time have been reported.
    pub(crate) confirmed_at: AtomicU64,
    /// The ring thread has ended.
    pub(crate) stopped: AtomicBool,
    /// The ring thread's liveness signal.
    pub(crate) pulse: Pulse,
}

impl Shared {
    pub(crate) fn wake_ring_thread(&self) {
        // The only possible error is an overflow of the counter, and then the event is signalled
        // already.
        let _ = self.wake.write(1);
    }

    /// Resets `wake` after the ring thread has woken up.
    pub(crate) fn clear_wake(&self) {
        let _ = self.wake.read();
    }

    /// Whether a refused sender should try again. Half the limit leaves room for more than one message.
    pub(crate) fn has_room(&self) -> bool {
        self.waiting.load(Ordering::Acquire) < BACKLOG_MAX / 2
    }
}
