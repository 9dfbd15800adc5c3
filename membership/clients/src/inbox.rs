//! Queue from other threads, mainly the ring thread, to the server thread.

use std::io;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering, fence};
use std::sync::mpsc;

use membership_base::{Delivered, NodeId};
use membership_conf::Config;
use membership_cpg::{ClientId, RingId};
use membership_qdevice::wire;
use membership_transport::Status;
use nix::sys::eventfd::{EfdFlags, EventFd};

/// Limit on queued message bytes. If the server thread is starved until it is reached, further client
/// messages are dropped and all group members are disconnected.
const BYTES_MAX: usize = 128 << 20;

/// Events for the server.
pub(crate) enum Incoming {
    Members {
        ring: RingId,
        members: Vec<NodeId>,
        together: Vec<NodeId>,
    },
    Delivered(Delivered),
    /// Client messages were dropped at this point.
    Gap,
    Room,
    Quorum {
        quorate: bool,
        members: Vec<NodeId>,
    },
    Configured(Box<Config>),
    /// Like `Configured`, but delivered without waiting for the quorum device's votes.
    Device(Box<Config>),
    /// The ring id that the members use in quorum device votes.
    DeviceRing(wire::RingId),
    /// Ring status, requested for a client or for change detection.
    Status(Option<ClientId>, Box<Status>),
    /// The ring is too busy to report its status for this client.
    Refused(ClientId),
    Reloaded(ClientId, bool),
    /// The daemon is about to leave.
    Objections(crate::Objections),
    /// A connection that passed the access check.
    Admitted(UnixStream, Peer),
}

/// Peer credentials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Peer {
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    pub(crate) pid: i32,
}

struct Shared {
    bell: Arc<EventFd>,
    /// Set while the receiver is blocked and must be woken through the eventfd.
    sleeps: AtomicBool,
    bytes: AtomicUsize,
    has_gap: AtomicBool,
}

#[derive(Clone)]
pub(crate) struct Sender {
    queue: mpsc::Sender<Incoming>,
    shared: Arc<Shared>,
}

pub(crate) struct Receiver {
    queue: mpsc::Receiver<Incoming>,
    shared: Arc<Shared>,
    next: Option<Incoming>,
}

pub(crate) fn channel() -> io::Result<(Sender, Receiver)> {
    let flags = EfdFlags::EFD_NONBLOCK | EfdFlags::EFD_CLOEXEC;
    let shared = Arc::new(Shared {
        bell: Arc::new(EventFd::from_value_and_flags(0, flags)?),
        sleeps: AtomicBool::new(false),
        bytes: AtomicUsize::new(0),
        has_gap: AtomicBool::new(false),
    });
    let (sender, receiver) = mpsc::channel();
    let sender = Sender { queue: sender, shared: shared.clone() };
    Ok((sender, Receiver { queue: receiver, shared, next: None }))
}

impl Sender {
    pub(crate) fn send(&self, incoming: Incoming) {
        // The receiver lives as long as the daemon.
        let _ = self.queue.send(incoming);
        self.wake();
    }

    pub(crate) fn wake(&self) {
        // The receiver sets `sleeps` and then rechecks the queue.
        fence(Ordering::SeqCst);
        if self.shared.sleeps.swap(false, Ordering::AcqRel) {
            // Fails only if the eventfd is already signalled.
            let _ = self.shared.bell.write(1);
        }
    }

    pub(crate) fn deliver(&self, delivered: Delivered) {
        let size = delivered.bytes.len();
        let waiting = self.shared.bytes.fetch_add(size, Ordering::AcqRel);
        if waiting > BYTES_MAX && membership_cpg::is_data(&delivered.bytes) {
            self.shared.bytes.fetch_sub(size, Ordering::AcqRel);
            if !self.shared.has_gap.swap(true, Ordering::AcqRel) {
                self.send(Incoming::Gap);
            }
            return;
        }
        self.send(Incoming::Delivered(delivered));
    }
}

impl Receiver {
    pub(crate) fn next(&mut self) -> Option<Incoming> {
        let next = self.next.take().or_else(|| self.queue.try_recv().ok())?;
        match &next {
            Incoming::Delivered(delivered) => {
                self.shared.bytes.fetch_sub(delivered.bytes.len(), Ordering::AcqRel);
            }
            Incoming::Gap => self.shared.has_gap.store(false, Ordering::Release),
            _ => {}
        }
        Some(next)
    }

    /// Prepares to block; returns true if the queue is empty.
    pub(crate) fn sleeps(&mut self) -> bool {
        self.shared.sleeps.store(true, Ordering::Release);
        fence(Ordering::SeqCst);
        self.is_empty()
    }

    pub(crate) fn is_empty(&mut self) -> bool {
        self.next = self.next.take().or_else(|| self.queue.try_recv().ok());
        self.next.is_none()
    }

    /// Whether the queue was empty and nothing has been sent since.
    pub(crate) fn is_idle(&self) -> bool {
        self.next.is_none() && self.shared.sleeps.load(Ordering::Acquire)
    }

    pub(crate) fn wakes(&mut self, has_rung: bool) {
        self.shared.sleeps.store(false, Ordering::Release);
        if has_rung {
            let _ = self.shared.bell.read();
        }
    }

    pub(crate) fn bell(&self) -> Arc<EventFd> {
        self.shared.bell.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delivered(bytes: Vec<u8>) -> Delivered {
        Delivered { sender: NodeId(1), bytes }
    }

    #[test]
    fn overflow_drops_only_client_messages_and_marks_gap() {
        let (sender, mut receiver) = channel().unwrap();
        sender.deliver(delivered(vec![0; BYTES_MAX + 1]));
        (0..3).for_each(|_| sender.deliver(delivered(vec![0; 8])));
        sender.deliver(delivered(vec![1; 8]));
        assert!(
            matches!(receiver.next(), Some(Incoming::Delivered(d)) if d.bytes.len() > BYTES_MAX)
        );
        assert!(matches!(receiver.next(), Some(Incoming::Gap)));
        assert!(matches!(receiver.next(), Some(Incoming::Delivered(d)) if d.bytes == [1; 8]));
        assert!(receiver.next().is_none() && receiver.sleeps() && receiver.is_idle());
        sender.deliver(delivered(vec![0; 8]));
        assert!(!receiver.is_idle());
        assert!(!receiver.sleeps() && !receiver.is_idle(), "there is room again");
    }
}
