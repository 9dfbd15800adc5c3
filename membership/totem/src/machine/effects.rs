//! Queue of pending effects. Frames are sealed lazily, when the driver polls them, so that the first messages
//! of a batch are sent and processed while the rest are being sealed. The token is sealed lazily too: with a
//! lower counter than the messages, it would be rejected as a replay after a very large batch.

use std::collections::VecDeque;
use std::sync::Arc;

use membership_base::NodeId;

use super::{Effect, Totem};
use crate::wire::Frame;

enum Due {
    Effect(Effect),
    /// To be sealed and sent to these nodes.
    Frame(Arc<[NodeId]>, Frame),
}

/// Effects, and frames to be sealed and sent, in order.
#[derive(Default)]
pub(crate) struct Effects(VecDeque<Due>);

impl Effects {
    pub(crate) fn push_back(&mut self, effect: Effect) {
        self.0.push_back(Due::Effect(effect));
    }

    pub(crate) fn push_frame(&mut self, to: Arc<[NodeId]>, frame: Frame) {
        self.0.push_back(Due::Frame(to, frame));
    }
}

impl Extend<Effect> for Effects {
    fn extend<T: IntoIterator<Item = Effect>>(&mut self, effects: T) {
        self.0.extend(effects.into_iter().map(Due::Effect));
    }
}

impl Totem {
    pub fn poll_effect(&mut self) -> Option<Effect> {
        loop {
            let due = self.sealed_datagrams.0.pop_front().or_else(|| self.effects.0.pop_front())?;
            match due {
                Due::Effect(effect) => return Some(effect),
                Due::Frame(to, frame) => {
                    // The frame's datagrams precede all other effects.
                    std::mem::swap(&mut self.effects, &mut self.sealed_datagrams);
                    self.send(&to, &frame);
                    std::mem::swap(&mut self.effects, &mut self.sealed_datagrams);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use membership_base::Instant;

    use super::*;
    use crate::settings::{NodeLinks, Settings};
    use crate::wire::{Data, RingId, Token};

    #[test]
    fn messages_and_tokens_are_sealed_one_by_one_in_their_order() {
        let nodes = [1, 2, 3].map(|id| NodeLinks { node: NodeId(id), links: vec![0] });
        let mut machine = Totem::new(Settings::new(NodeId(1), nodes.to_vec()), Instant(1));
        let others: Arc<[NodeId]> = [NodeId(2), NodeId(3)].into();
        let (ring, origin, body) = (RingId::default(), NodeId(1), Bytes::from(vec![7]));
        for seq in [1, 2] {
            let body = body.clone();
            let data = Data { ring, seq, origin, safe: false, recovered: false, body };
            machine.effects.push_frame(others.clone(), Frame::Data(data));
            machine.send_reliably(NodeId(2), ring, seq, Frame::Token(Token::default()));
        }
        machine.effects.push_back(Effect::Persist { ring_seq: 3 });
        let (mut order, mut counters) = (Vec::new(), Vec::new());
        while let Some(effect) = machine.poll_effect() {
            let waiting = machine.effects.0.iter().filter(|due| matches!(due, Due::Frame(..)));
            order.push(match effect {
                Effect::Transmit { to, bytes, .. } => {
                    // The lowest byte of the sealer's counter.
                    counters.push(bytes[26]);
                    (to.0, waiting.count())
                }
                _ => (0, waiting.count()),
            });
        }
        assert_eq!(order, [(2, 3), (3, 3), (2, 2), (2, 1), (3, 1), (2, 0), (0, 0)]);
        assert_eq!(counters, [1, 1, 2, 3, 3, 4]);
    }
}
