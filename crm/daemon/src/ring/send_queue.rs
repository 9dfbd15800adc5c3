//! Queues outgoing messages while the ring is full.

use std::collections::VecDeque;
use std::sync::Arc;

use membership_transport::{self as transport, Guarantee, SubmitError};
use tracing::error;

/// The maximum size of messages that wait for the ring, in bytes: the node's own messages, and two
/// of maximum size.
const WAITING_MAX: usize = 256 << 20;
/// Backpressure threshold: above this backlog, tools must wait.
const BUSY_BYTES: usize = 8 << 20;

pub(crate) struct SendQueue {
    transport: Arc<dyn transport::Membership>,
    /// Messages that the ring has not accepted yet, in order.
    waiting: VecDeque<(Vec<u8>, Guarantee)>,
    waiting_bytes: usize,
    is_corked: bool,
    /// A message was rejected. All later ones must be too, even if they are smaller.
    has_overflowed: bool,
}

impl SendQueue {
    pub(super) fn new(transport: Arc<dyn transport::Membership>) -> SendQueue {
        let waiting = VecDeque::new();
        SendQueue { transport, waiting, waiting_bytes: 0, is_corked: false, has_overflowed: false }
    }

    /// Sends a message to all members, queueing it if the ring is full.
    ///
    /// # Errors
    /// If the backlog overflows, which means that the ring has long been stalled. The message is lost, which
    /// breaks the node's guarantees, so the node must stop.
    pub(crate) fn send(&mut self, bytes: Vec<u8>, guarantee: Guarantee) -> Result<(), String> {
        self.has_overflowed |= self.waiting_bytes + bytes.len() > WAITING_MAX;
        if self.has_overflowed {
            return Err(format!(
                "{} bytes of messages are queued because the ring is not accepting messages",
                self.waiting_bytes
            ));
        }
        self.waiting_bytes += bytes.len();
        self.waiting.push_back((bytes, guarantee));
        // Flush a large corked backlog, or tools would be rejected although the ring has room.
        if !self.is_corked || self.is_busy() {
            self.flush();
        }
        Ok(())
    }

    /// Batches messages until [`SendQueue::flush`], so that they share one token rotation and one disk write per
    /// member.
    pub(crate) fn cork(&mut self) {
        self.is_corked = true;
    }

    /// Whether tools have to wait before they may send more requests.
    pub(crate) fn is_busy(&self) -> bool {
        self.waiting_bytes > BUSY_BYTES
    }

    /// Number of messages that the ring has not accepted yet.
    pub(crate) fn backlog(&self) -> usize {
        self.waiting.len()
    }

    /// Sends the waiting messages.
    pub(crate) fn flush(&mut self) {
        self.is_corked = false;
        while let Some((bytes, guarantee)) = self.waiting.pop_front() {
            let size = bytes.len();
            match self.transport.submit(bytes.clone(), guarantee) {
                Ok(()) => {}
                Err(SubmitError::Busy) => {
                    self.waiting.push_front((bytes, guarantee));
                    return;
                }
                // Nothing can be sent any more; the daemon is about to exit.
                Err(SubmitError::Stopped) => {
                    self.waiting.clear();
                    self.waiting_bytes = 0;
                    return;
                }
                Err(error) => error!("cannot send a message of {size} bytes: {error}"),
            }
            self.waiting_bytes -= size;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Accepts all messages.
    struct Roomy;

    impl transport::Membership for Roomy {
        fn is_alive(&self) -> bool {
            true
        }

        fn submit(&self, _: Vec<u8>, _: Guarantee) -> Result<(), SubmitError> {
            Ok(())
        }

        fn set_expected_votes(&self, _: u32) -> Result<(), SubmitError> {
            Err(SubmitError::Stopped)
        }

        fn cancel_wait_for_all(&self) -> Result<(), SubmitError> {
            Err(SubmitError::Stopped)
        }

        fn reload(
            &self,
            _: transport::Reload,
            _: transport::ReloadAnswer,
        ) -> Result<(), SubmitError> {
            Err(SubmitError::Stopped)
        }

        fn status_with(
            &self,
            _: Box<dyn FnOnce(transport::Status) + Send>,
        ) -> Result<(), SubmitError> {
            Err(SubmitError::Stopped)
        }

        fn synced(&self, _: u64) {}

        fn leave(&self) {}
    }

    fn ring() -> SendQueue {
        SendQueue::new(Arc::new(Roomy))
    }

    #[test]
    fn no_message_follows_one_that_was_refused() {
        let mut ring = ring();
        ring.send(vec![0], Guarantee::Agreed).unwrap();
        ring.send(vec![0; WAITING_MAX + 1], Guarantee::Agreed).unwrap_err();
        ring.send(vec![0], Guarantee::Agreed).unwrap_err();
    }

    #[test]
    fn corking_does_not_cause_client_rejections() {
        let mut ring = ring();
        ring.cork();
        ring.send(vec![0], Guarantee::Agreed).unwrap();
        assert_eq!(ring.backlog(), 1);
        ring.send(vec![0; BUSY_BYTES], Guarantee::Agreed).unwrap();
        assert_eq!((ring.backlog(), ring.is_busy()), (0, false));
    }
}
