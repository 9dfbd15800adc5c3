//! The ring's interface to the rest of the process.
//!
//! [`Membership`] is what the upper layers need from any backend. [`Transport`] implements it for the built-in ring: it
//! starts the ring thread (`driver`), and posts requests to that thread's mailbox. Sending has backpressure: when too
//! many bytes are queued, a message is refused as [`SubmitError::Busy`], and an event announces when there is room.

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use membership_base::{Incarnation, NodeId};
use membership_qdevice::wire;
use membership_quorum::Control;
use membership_totem::Guarantee;
use nix::sys::eventfd::{EfdFlags, EventFd};

use crate::address;
use crate::driver::{Driver, DriverRequest, DriverShared};
use crate::keyfile;
use crate::liveness::Pulse;
use crate::mailbox::{Mailbox, Refusal};
use crate::shared::{
    BACKLOG_MAX, GROUPS_MAX, Options, Reload, ReloadAnswer, Shared, Sink, StartError, Status,
};
use crate::state;

/// Maximum message size.
const MESSAGE_MAX: usize = 64 << 20;
/// The thread counts as hung if one loop iteration takes longer than this.
const HUNG_AFTER: Duration = Duration::from_secs(2);
/// How long [`Transport::status`] waits for the ring thread.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// Begins a new incarnation of this node: a number that grows with every start, even if the clock
/// is set back. It is stored in `state_dir`, which is [`Options::state_dir`]. Call this once per
/// start.
///
/// # Errors
/// If it cannot be stored.
pub fn begin_incarnation(state_dir: &Path) -> Result<Incarnation, StartError> {
    state::begin_incarnation(state_dir)
        .map_err(|source| StartError::State { path: state_dir.to_owned(), source })
}

/// Why a message was not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubmitError {
    /// Too many messages are waiting; [`crate::Event::Ready`] follows once there is room again.
    #[error("too many messages are waiting to be sent")]
    Busy,
    /// Larger than 64 MiB.
    #[error("the message is larger than 64 MiB")]
    TooLarge,
    /// The node has left the ring.
    #[error("this node has left the ring")]
    Stopped,
    /// Not supported by this backend; the text names the program to use instead.
    #[error("{0}")]
    Elsewhere(&'static str),
}

impl From<Refusal> for SubmitError {
    fn from(refusal: Refusal) -> SubmitError {
        match refusal {
            Refusal::Full => SubmitError::Busy,
            Refusal::Closed => SubmitError::Stopped,
        }
    }
}

/// The membership interface used by the upper layers, implemented by the built-in ring ([`Transport`]) and by
/// the Corosync backend. Both report [`Event`](crate::Event)s.
pub trait Membership: Send + Sync {
    /// Whether the ring thread is neither stopped nor hung.
    fn is_alive(&self) -> bool;

    /// How long ago all members of the latest ring were provably still in it; `None` while that ring is
    /// unconfirmed. An implementation without such a proof reports zero.
    fn confirmation_age(&self) -> Option<std::time::Duration> {
        Some(std::time::Duration::ZERO)
    }

    /// Sends a message to all members, in order. It is delivered to the local node as well, exactly
    /// once, as long as this process lives.
    ///
    /// # Errors
    /// If it was not accepted; it will not be delivered then.
    fn submit(&self, bytes: Vec<u8>, guarantee: Guarantee) -> Result<(), SubmitError>;

    /// Sets the expected votes on all members of the partition.
    ///
    /// # Errors
    /// If the node has left the ring.
    fn set_expected_votes(&self, votes: u32) -> Result<(), SubmitError>;

    /// Cancels `wait_for_all` on all members of the partition.
    ///
    /// # Errors
    /// If the node has left the ring.
    fn cancel_wait_for_all(&self) -> Result<(), SubmitError>;

    /// Changes the configuration atomically on all members of the partition. `answer` is called on the ring
    /// thread with the changes, or with the reason why nothing changed.
    ///
    /// # Errors
    /// If the node has left the ring.
    fn reload(&self, request: Reload, answer: ReloadAnswer) -> Result<(), SubmitError>;

    /// Requests the status, which is passed to `answer` on the ring thread.
    ///
    /// # Errors
    /// If the node has left the ring.
    fn status_with(&self, answer: Box<dyn FnOnce(Status) + Send>) -> Result<(), SubmitError>;

    /// Notifies the vote counter that this node has caught up with the members of this view; see
    /// [`Votequorum::up_to_date`](membership_quorum::Votequorum::up_to_date).
    fn synced(&self, view: u64);

    /// Drops all datagrams from and to the other members for some time, as a broken network would. Corosync's
    /// traffic is not ours to drop.
    fn cut(&self, _time: std::time::Duration) {}

    /// Leaves the ring, so that the others continue without waiting for a timeout, and waits for
    /// the thread to end. Messages accepted before are sent first, if that takes no longer than
    /// half a second. Must not be called from the callback.
    fn leave(&self);
}

/// A handle to the running ring; clones refer to the same ring. It runs until [`Transport::leave`],
/// even if all handles are dropped.
#[derive(Clone)]
pub struct Transport {
    me: NodeId,
    mail: Arc<Mailbox<DriverRequest>>,
    shared: Arc<Shared>,
    thread: Arc<Mutex<Option<JoinHandle<()>>>>,
}

impl Transport {
    /// Starts the ring. `sink` is called on the ring's thread for every event and must return
    /// immediately. Warnings about the configuration are logged.
    ///
    /// # Errors
    /// See [`StartError`].
    pub fn start(options: Options, sink: Sink) -> Result<Transport, StartError> {
        let config = &options.config;
        for warning in &config.warnings {
            tracing::warn!(%warning, "corosync.conf");
        }

        let me = address::find_local(config, options.local.as_deref())?;
        let key = if config.totem.encrypted {
            match &options.key {
                Some(key) => Some(key.clone()),
                None => Some(keyfile::load_key(&keyfile::path_of(config))?),
            }
        } else {
            tracing::warn!("encryption is disabled: any host on the network can join the cluster");
            None
        };

        let incarnation = match options.incarnation {
            Some(incarnation) => incarnation,
            None => begin_incarnation(&options.state_dir)?,
        };
        let saved = state::Saved { incarnation, ..state::load(&options.state_dir) };

        let flags = EfdFlags::EFD_NONBLOCK | EfdFlags::EFD_CLOEXEC;
        let shared = Arc::new(Shared {
            wake: EventFd::from_value_and_flags(0, flags).map_err(io::Error::from)?,
            waiting: AtomicUsize::new(0),
            wants_ready: AtomicBool::new(false),
            groups_want_room: AtomicBool::new(false),
            synced: AtomicU64::new(0),
            tolerates_pauses: AtomicBool::new(false),
            cut_until: AtomicU64::new(0),
            confirmed_at: AtomicU64::new(0),
            stopped: AtomicBool::new(false),
            pulse: Pulse::new(HUNG_AFTER),
        });
        let mail = Arc::new(Mailbox::new());
        let wiring = DriverShared { shared: shared.clone(), mail: mail.clone(), sink };

        let driver = Driver::new(options, me, key, saved, wiring)?;
        let thread = thread::Builder::new().name("ring".to_owned()).spawn(move || driver.run())?;
        Ok(Transport { me, mail, shared, thread: Arc::new(Mutex::new(Some(thread))) })
    }

    /// The local node.
    pub fn me(&self) -> NodeId {
        self.me
    }

    /// Sends messages to the process groups on all members, in order, like [`Membership::submit`]. The caller
    /// must then call [`Transport::wake`], regardless of the result.
    ///
    /// # Errors
    /// If not all messages were accepted; the rest stay in `queue`. After [`SubmitError::Busy`],
    /// [`crate::Event::GroupsReady`] follows once there is room.
    pub fn submit_to_groups(&self, queue: &mut VecDeque<Vec<u8>>) -> Result<(), SubmitError> {
        let sent = self.post_to_groups(queue);
        self.shared.groups_want_room.fetch_or(sent == Err(SubmitError::Busy), Ordering::AcqRel);
        sent
    }

    /// Wakes the ring thread to send submitted group messages. That thread may preempt the caller, so submit
    /// everything first.
    pub fn wake(&self) {
        self.shared.wake_ring_thread();
    }

    /// Sets whether a silent member is kept for the token timeout, as in Corosync, capped by
    /// [`Options::silence_limit`] and any quorum device. Has no effect if `corosync.conf` has
    /// `heartbeat_confirm`, or `detection: fast` and no `token`.
    pub fn tolerate_pauses(&self, tolerates: bool) {
        self.shared.tolerates_pauses.store(tolerates, Ordering::Release);
        self.shared.wake_ring_thread();
    }

    /// Moves messages from `queue` to the mailbox until the backlog reaches [`GROUPS_MAX`].
    fn post_to_groups(&self, queue: &mut VecDeque<Vec<u8>>) -> Result<(), SubmitError> {
        if self.shared.stopped.load(Ordering::Acquire) {
            return Err(SubmitError::Stopped);
        }

        while self.shared.waiting.load(Ordering::Acquire) < GROUPS_MAX
            && let Some(bytes) = queue.pop_front()
        {
            let mail = DriverRequest::Group(bytes);
            let cost = mail.cost();
            self.shared.waiting.fetch_add(cost, Ordering::AcqRel);
            if let Err((refusal, DriverRequest::Group(bytes))) = self.mail.post(mail) {
                self.shared.waiting.fetch_sub(cost, Ordering::AcqRel);
                queue.push_front(bytes);
                return Err(refusal.into());
            }
        }

        if queue.is_empty() { Ok(()) } else { Err(SubmitError::Busy) }
    }

    /// Notifies all members whether this node has the quorum device's votes in this ring. Blocks while the
    /// queue is full, so it must not be called from the callback.
    pub fn device_vote(&self, ring: wire::RingId, vote: bool) {
        self.post_blocking(DriverRequest::Control(Control::Device { ring: ring.seq, vote }));
    }

    /// Tells the vote counter that, according to the witness, no other partition has had quorum since this node had
    /// it. Blocks like [`Self::device_vote`].
    pub fn was_last(&self, ring: wire::RingId) {
        self.post_blocking(DriverRequest::Control(Control::WasLast { ring: ring.seq }));
    }

    /// Requests the state and waits for it, for at most two seconds.
    pub fn status(&self) -> Option<Status> {
        let (sender, receiver) = channel();
        let answer = move |status| {
            // Fails if the caller has timed out.
            let _ = sender.send(status);
        };
        self.status_with(Box::new(answer)).ok()?;
        receiver.recv_timeout(STATUS_TIMEOUT).ok()
    }

    /// Stops without notifying the others, as if the process had died. For tests.
    #[doc(hidden)]
    pub fn kill(&self) {
        self.post_blocking(DriverRequest::Kill);
        self.join_thread();
    }

    /// Waits for the ring thread to end, unless another handle already does or has done so.
    fn join_thread(&self) {
        let thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(thread) = thread {
            let _ = thread.join();
        }
    }

    /// Posts a request that must not be lost, waiting for room if necessary.
    fn post_blocking(&self, mail: DriverRequest) {
        self.mail.post_blocking(mail, || self.shared.wake_ring_thread());
    }

    /// Posts a request unless the mailbox is full or closed. A message counts towards the backlog from now on.
    fn post(&self, mail: DriverRequest) -> Result<(), SubmitError> {
        let cost = mail.cost();
        self.shared.waiting.fetch_add(cost, Ordering::AcqRel);
        let sent = self.mail.post(mail).map_err(|(refusal, _)| refusal.into());
        if let Err(error) = sent {
            self.shared.waiting.fetch_sub(cost, Ordering::AcqRel);
            self.shared.wants_ready.fetch_or(error == SubmitError::Busy, Ordering::AcqRel);
        }
        self.shared.wake_ring_thread();
        sent
    }
}

impl Membership for Transport {
    fn cut(&self, time: std::time::Duration) {
        self.shared.cut_until.store((crate::realtime::now() + time).0, Ordering::Release);
    }

    fn is_alive(&self) -> bool {
        !self.shared.stopped.load(Ordering::Acquire) && self.shared.pulse.overdue().is_none()
    }

    fn confirmation_age(&self) -> Option<std::time::Duration> {
        let at = self.shared.confirmed_at.load(Ordering::Acquire);
        (at > 0).then(|| crate::realtime::now().since(membership_base::Instant(at)))
    }

    fn submit(&self, bytes: Vec<u8>, guarantee: Guarantee) -> Result<(), SubmitError> {
        if self.shared.stopped.load(Ordering::Acquire) {
            return Err(SubmitError::Stopped);
        }
        if bytes.len() >= MESSAGE_MAX {
            return Err(SubmitError::TooLarge);
        }

        // An empty backlog accepts a message of any permitted size, which could otherwise never be sent.
        let waiting = self.shared.waiting.load(Ordering::Acquire);
        if waiting > 0 && waiting + bytes.len() > BACKLOG_MAX {
            self.shared.wants_ready.store(true, Ordering::Release);
            // The backlog may have drained before the flag was set, so make the ring thread check again.
            self.shared.wake_ring_thread();
            return Err(SubmitError::Busy);
        }
        self.post(DriverRequest::Submit(bytes, guarantee))
    }

    fn set_expected_votes(&self, votes: u32) -> Result<(), SubmitError> {
        self.post(DriverRequest::Control(Control::ExpectedVotes(votes)))
    }

    fn cancel_wait_for_all(&self) -> Result<(), SubmitError> {
        self.post(DriverRequest::Control(Control::CancelWaitForAll))
    }

    fn reload(&self, request: Reload, answer: ReloadAnswer) -> Result<(), SubmitError> {
        self.post(DriverRequest::Reload(request, answer))
    }

    fn status_with(&self, answer: Box<dyn FnOnce(Status) + Send>) -> Result<(), SubmitError> {
        self.post(DriverRequest::Status(answer))
    }

    fn synced(&self, view: u64) {
        self.shared.synced.store(view, Ordering::Release);
        self.shared.wake_ring_thread();
    }

    fn leave(&self) {
        self.post_blocking(DriverRequest::Leave);
        self.join_thread();
    }
}
