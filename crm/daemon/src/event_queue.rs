//! The main loop's event queue, bounded in count and in size.
//!
//! Senders block while the queue is full. If the ring's thread blocks, the node stops responding to its
//! peers, which is intended when its main loop cannot keep up. The loop waits for the ring's thread only when
//! leaving, and discards its events then to avoid a deadlock. Events that the loop produces itself bypass the
//! queue.

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, PoisonError};

use crm_node::{Answer, Input};
use crm_runner::Inputs;
use tokio::sync::mpsc;

use crate::ipc;
use crate::planner::{Computed, Failed};
use crate::ring::RingEvent;

/// The maximum number of events.
const WAITING_MAX: usize = 4096;
/// Maximum total size of queued ring messages in bytes. A larger message is admitted only on its own.
const BYTES_MAX: usize = 128 << 20;

/// Events for the main loop.
pub(crate) enum Incoming {
    /// An input of the node.
    Node(Input),
    /// An event from the ring.
    Ring(RingEvent),
    /// A plan number and the planning result.
    Planned(u32, Result<Computed, Failed>),
    /// A request from a tool.
    Asked(ipc::ClientRequest),
    /// A client id and the result of its query.
    Answered(u64, Answer),
    /// There is a message for this node on a disk.
    DiskMessage,
}

impl From<Input> for Incoming {
    fn from(input: Input) -> Incoming {
        Incoming::Node(input)
    }
}

impl Incoming {
    /// The size in bytes of the part that network peers control.
    pub(crate) fn len(&self) -> usize {
        match self {
            Incoming::Ring(RingEvent::Node(Input::Delivered(delivered))) => delivered.bytes.len(),
            _ => 0,
        }
    }
}

/// The sending end of the queue.
#[derive(Clone)]
pub(crate) struct Sender {
    sender: mpsc::Sender<Incoming>,
    bytes: Arc<Bytes>,
}

/// The receiving end of the queue.
pub(crate) struct Receiver {
    receiver: mpsc::Receiver<Incoming>,
    bytes: Arc<Bytes>,
    /// The non-ring events that were queued when the ring's events were dropped.
    kept: VecDeque<Incoming>,
}

pub(crate) fn channel() -> (Sender, Receiver) {
    let (sender, receiver) = mpsc::channel(WAITING_MAX);
    let bytes = Arc::new(Bytes::default());
    let kept = VecDeque::new();
    (Sender { sender, bytes: Arc::clone(&bytes) }, Receiver { receiver, bytes, kept })
}

// In all these functions, an error means that the loop has ended and no longer needs any events.
impl Sender {
    /// A sender of node inputs only.
    pub(crate) fn inputs(&self) -> Inputs {
        Arc::new(self.sender.clone())
    }

    /// Sends from a task.
    pub(crate) async fn send(&self, incoming: Incoming) {
        let _ = self.sender.send(incoming).await;
    }

    /// Sends from a thread that may block.
    pub(crate) fn send_from_thread(&self, incoming: Incoming) {
        let _ = self.sender.blocking_send(incoming);
    }

    /// Wakes the loop for a message on a disk, unless it is already busy.
    pub(crate) fn wake_for_disks(&self) {
        let _ = self.sender.try_send(Incoming::DiskMessage);
    }

    /// Sends from the ring's thread.
    pub(crate) fn send_message(&self, incoming: Incoming) {
        if self.bytes.add(incoming.len()) {
            let _ = self.sender.blocking_send(incoming);
        }
    }
}

impl Receiver {
    pub(crate) async fn recv(&mut self) -> Option<Incoming> {
        if let Some(kept) = self.kept.pop_front() {
            return Some(kept);
        }
        let incoming = self.receiver.recv().await?;
        self.bytes.remove(incoming.len());
        Some(incoming)
    }

    /// The number of waiting events.
    pub(crate) fn len(&self) -> usize {
        self.kept.len() + self.receiver.len()
    }

    pub(crate) fn try_recv(&mut self) -> Option<Incoming> {
        self.kept.pop_front().or_else(|| self.take())
    }

    fn take(&mut self) -> Option<Incoming> {
        let incoming = self.receiver.try_recv().ok()?;
        self.bytes.remove(incoming.len());
        Some(incoming)
    }

    /// Drops the ring's events, except one that is currently being sent. The ring's thread no longer blocks
    /// on the queue, so the loop can wait for it without a deadlock.
    pub(crate) fn ignore_ring(&mut self) {
        self.bytes.refuse();
        for _ in 0..WAITING_MAX {
            let Some(incoming) = self.take() else { return };
            if !matches!(incoming, Incoming::Ring(_)) {
                self.kept.push_back(incoming);
            }
        }
    }

    /// Closes the queue and unblocks all senders.
    pub(crate) fn close(&mut self) {
        self.receiver.close();
        self.bytes.refuse();
    }
}

#[derive(Default)]
struct Bytes {
    waiting: Mutex<Waiting>,
    room: Condvar,
}

#[derive(Default)]
struct Waiting {
    bytes: usize,
    /// The ring's thread is blocked waiting for space.
    needs_space: bool,
    /// The loop no longer accepts ring events.
    refused: bool,
}

impl Bytes {
    /// Waits for space. Returns false if the loop no longer accepts the event.
    fn add(&self, bytes: usize) -> bool {
        let waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        let full = |waiting: &mut Waiting| {
            let fits = waiting.bytes == 0 || waiting.bytes.saturating_add(bytes) <= BYTES_MAX;
            let waits = !waiting.refused && bytes > 0 && !fits;
            waiting.needs_space |= waits;
            waits
        };
        let waited = self.room.wait_while(waiting, full);
        let mut waiting = waited.unwrap_or_else(PoisonError::into_inner);
        waiting.bytes += bytes;
        !waiting.refused
    }

    fn remove(&self, bytes: usize) {
        if bytes > 0 {
            let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
            waiting.bytes = waiting.bytes.saturating_sub(bytes);
            // Notifying is a system call even without a waiter.
            if std::mem::take(&mut waiting.needs_space) {
                self.room.notify_all();
            }
        }
    }

    fn refuse(&self) {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner).refused = true;
        self.room.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use membership_base::{Delivered, NodeId};

    fn message(bytes: usize) -> Incoming {
        let delivered = Delivered { sender: NodeId(1), bytes: vec![0; bytes] };
        Incoming::Ring(RingEvent::Node(Input::Delivered(delivered)))
    }

    #[test]
    fn ring_blocks_only_while_the_queue_is_full() {
        let (sender, mut receiver) = channel();
        sender.send_message(message(BYTES_MAX));
        let (sent, is_sent) = std::sync::mpsc::channel();
        let second = sender.clone();
        let thread = std::thread::spawn(move || {
            second.send_message(message(1));
            sent.send(()).unwrap();
        });
        assert_eq!(receiver.bytes.waiting.lock().unwrap().bytes, BYTES_MAX);
        assert!(is_sent.try_recv().is_err());
        assert!(receiver.try_recv().is_some());
        is_sent.recv().unwrap();
        thread.join().unwrap();
        assert!(receiver.try_recv().is_some());
        assert_eq!(receiver.bytes.waiting.lock().unwrap().bytes, 0);
    }

    #[test]
    fn ignoring_the_ring_unblocks_it_and_keeps_other_events() {
        let (sender, mut receiver) = channel();
        sender.wake_for_disks();
        for _ in 1..WAITING_MAX {
            sender.send_message(message(1));
        }
        let thread = std::thread::spawn(move || {
            for _ in 0..2 * WAITING_MAX {
                sender.send_message(message(1));
            }
            sender.send_from_thread(Incoming::DiskMessage);
        });
        receiver.ignore_ring();
        thread.join().unwrap();
        let rest: Vec<Incoming> = std::iter::from_fn(|| receiver.try_recv()).collect();
        let is_ring = |incoming: &&Incoming| matches!(incoming, Incoming::Ring(_));
        let of_ring = rest.iter().filter(is_ring).count();
        assert!(of_ring <= 1, "{of_ring}");
        assert_eq!(rest.len() - of_ring, 2);
    }

    #[test]
    fn closing_the_queue_unblocks_senders() {
        let (sender, mut receiver) = channel();
        for _ in 0..WAITING_MAX {
            sender.send_message(message(BYTES_MAX / WAITING_MAX));
        }
        let thread = std::thread::spawn(move || {
            sender.send_message(message(2 * BYTES_MAX));
            sender.send_from_thread(message(0));
        });
        receiver.close();
        thread.join().unwrap();
    }
}
