//! Request queue from other threads to the ring thread.
//!
//! The standard library's channels are unsuitable because the receiver spins while a sender has reserved a
//! slot but not filled it. With real-time priority and no idle CPU, this is a priority inversion that stalls
//! the ring for up to a second.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError, TryLockError};
use std::thread;
use std::time::Duration;

/// Queue capacity; further requests are rejected.
const WAITING_MAX: usize = 4096;
/// Retry interval for a request that must not be lost while the queue is full.
const TRY_AGAIN: Duration = Duration::from_millis(10);

/// Why a request was not added.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    Full,
    /// The ring thread has exited.
    Closed,
}

struct Queue<T> {
    waiting: VecDeque<T>,
    /// The ring thread has exited.
    closed: bool,
}

/// Senders must wake the ring thread after every attempt, even if the queue was full, because the thread may
/// have found the queue locked.
pub(crate) struct Mailbox<T> {
    queue: Mutex<Queue<T>>,
}

impl<T> Mailbox<T> {
    pub(crate) fn new() -> Self {
        Self { queue: Mutex::new(Queue { waiting: VecDeque::new(), closed: false }) }
    }

    fn queue(&self) -> MutexGuard<'_, Queue<T>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a request, or returns it with the reason.
    pub(crate) fn post(&self, mail: T) -> Result<(), (Refusal, T)> {
        let mut queue = self.queue();
        if queue.closed {
            return Err((Refusal::Closed, mail));
        }
        if queue.waiting.len() >= WAITING_MAX {
            return Err((Refusal::Full, mail));
        }
        queue.waiting.push_back(mail);
        Ok(())
    }

    /// Adds a request and wakes the thread, blocking while the queue is full. The request is dropped if the
    /// thread has exited.
    pub(crate) fn post_blocking(&self, mut mail: T, ring_bell: impl Fn()) {
        while let Err((Refusal::Full, refused)) = self.post(mail) {
            ring_bell();
            thread::sleep(TRY_AGAIN);
            mail = refused;
        }
        ring_bell();
    }

    /// Swaps the queued requests with `empty`. Never blocks: if a sender holds the lock, nothing is swapped
    /// and that sender's wakeup follows.
    pub(crate) fn take(&self, empty: &mut VecDeque<T>) {
        let mut queue = match self.queue.try_lock() {
            Ok(queue) => queue,
            Err(TryLockError::Poisoned(error)) => error.into_inner(),
            Err(TryLockError::WouldBlock) => return,
        };
        std::mem::swap(&mut queue.waiting, empty);
    }

    /// Drops all queued requests and rejects further ones.
    pub(crate) fn close(&self) {
        let mut queue = self.queue();
        queue.closed = true;
        let dropped = std::mem::take(&mut queue.waiting);
        drop(queue);
        // Drop outside the lock, because the reply callbacks may use the queue.
        drop(dropped);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    #[test]
    fn requests_wait_for_room_until_the_thread_ends() {
        let mailbox = Mailbox::new();
        for _ in 0..WAITING_MAX {
            mailbox.post(1).unwrap();
        }
        assert_eq!(mailbox.post(2), Err((Refusal::Full, 2)));
        // The thread is woken to make room, and finds the queue unlocked.
        let taken = RefCell::new(VecDeque::new());
        mailbox.post_blocking(3, || {
            let mut now = VecDeque::new();
            mailbox.take(&mut now);
            taken.borrow_mut().append(&mut now);
        });
        assert_eq!(taken.borrow().len(), WAITING_MAX + 1);
        assert_eq!(taken.borrow().back(), Some(&3));
        mailbox.close();
        mailbox.post_blocking(2, || {});
        assert_eq!(mailbox.post(2), Err((Refusal::Closed, 2)));
        let mut taken = VecDeque::new();
        mailbox.take(&mut taken);
        assert!(taken.is_empty());
    }

    #[test]
    fn the_ring_does_not_wait_for_a_thread_that_is_adding_a_request() {
        let mailbox = Mailbox::<u32>::new();
        let adding = mailbox.queue();
        let mut taken = VecDeque::new();
        mailbox.take(&mut taken);
        assert!(taken.is_empty());
        drop(adding);
    }
}
