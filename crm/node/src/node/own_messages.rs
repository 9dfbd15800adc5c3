//! Tracks which of this node's messages the ring has delivered back to it, and holds the replies to
//! tools that wait for them.
//!
//! A message takes effect only on delivery. A tool that got its reply earlier could read the old
//! state with its next request. Only [awaited](crate::Message::is_awaited) messages are counted.
//! The ring delivers a node's messages in the order in which they were sent, so counts suffice.
//!
//! Invariants:
//! - Every message that was sent is either in flight or delivered.
//! - A held reply is released only after all messages sent before it have been delivered.
//! - Replies are released in the order in which they were held.

use std::collections::VecDeque;

use crm_api::Response;

/// The number of held replies at which further requests are rejected.
const REPLIES_MAX: usize = 16_384;

/// A position in the sequence of this node's messages. The default is before the first message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position(u64);

struct HeldReply {
    /// The reply waits for all messages up to this position.
    after: Position,
    client: u64,
    response: Response,
}

#[derive(Default)]
pub(super) struct OwnMessages {
    sent: u64,
    delivered: u64,
    /// Not computed as `sent - delivered`: a delivery that matches no message of this daemon must
    /// not make a later message count as delivered in [`OwnMessages::are_all_delivered`].
    in_flight: u64,
    held_replies: VecDeque<HeldReply>,
}

impl OwnMessages {
    pub(super) fn note_sent(&mut self) {
        self.sent += 1;
        self.in_flight += 1;
    }

    pub(super) fn note_delivered(&mut self) {
        self.delivered += 1;
        self.in_flight = self.in_flight.saturating_sub(1);
        debug_assert!(self.sent <= self.delivered + self.in_flight, "a message is unaccounted for");
    }

    pub(super) fn are_all_delivered(&self) -> bool {
        self.in_flight == 0
    }

    /// The position of the last message that was sent.
    pub(super) fn position(&self) -> Position {
        Position(self.sent)
    }

    pub(super) fn are_delivered_up_to(&self, position: Position) -> bool {
        self.delivered >= position.0
    }

    /// Holds a reply until all messages sent so far have been delivered.
    pub(super) fn hold_reply(&mut self, client: u64, response: Response) {
        let after = self.position();
        debug_assert!(self.held_replies.back().is_none_or(|last| last.after <= after));
        self.held_replies.push_back(HeldReply { after, client, response });
    }

    /// Takes the oldest held reply, with its client id, if it no longer has to wait.
    pub(super) fn release_reply(&mut self) -> Option<(u64, Response)> {
        let oldest = self.held_replies.front()?;
        if !self.are_delivered_up_to(oldest.after) {
            return None;
        }
        self.held_replies.pop_front().map(|reply| (reply.client, reply.response))
    }

    /// Backpressure: whether so many replies are held that further requests must be rejected.
    pub(super) fn is_backlogged(&self) -> bool {
        self.held_replies.len() >= REPLIES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn released(messages: &mut OwnMessages) -> Vec<u64> {
        std::iter::from_fn(|| messages.release_reply()).map(|(client, _)| client).collect()
    }

    #[test]
    fn a_reply_waits_for_earlier_messages_only() {
        let mut messages = OwnMessages::default();
        messages.note_sent();
        messages.hold_reply(1, Response::Done);
        messages.hold_reply(2, Response::Done);
        messages.note_sent();
        messages.hold_reply(3, Response::Done);
        assert!(released(&mut messages).is_empty());

        messages.note_delivered();
        assert_eq!(released(&mut messages), [1, 2]);
        assert!(!messages.are_all_delivered());

        messages.note_delivered();
        assert_eq!(released(&mut messages), [3]);
        assert!(messages.are_all_delivered());
    }

    #[test]
    fn an_unmatched_delivery_does_not_hide_a_message_in_flight() {
        let mut messages = OwnMessages::default();
        messages.note_delivered();
        messages.note_sent();
        assert!(!messages.are_all_delivered());
    }

    #[test]
    fn backpressure_lasts_until_replies_are_released() {
        let mut messages = OwnMessages::default();
        messages.note_sent();
        for _ in 0..REPLIES_MAX {
            assert!(!messages.is_backlogged());
            messages.hold_reply(1, Response::Done);
        }
        assert!(messages.is_backlogged());

        messages.note_delivered();
        assert!(messages.release_reply().is_some());
        assert!(!messages.is_backlogged());
    }
}
