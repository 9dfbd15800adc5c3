//! Transfer of a CIB that is too large for one message.

use std::collections::VecDeque;

use cib_store::{Effect, Input, Message, Setup, Store};
use cib_xml::{Doc, Style};
use membership_base::{Incarnation, Instant, NodeId, View};

/// Chosen to split a two-byte character.
const PART_MAX: usize = 999;

/// Two members on a perfect ring, whose disks respond immediately.
struct Pair {
    stores: [Store; 2],
    ring: VecDeque<(NodeId, Message)>,
    /// The number of messages with a part of the CIB.
    parts: usize,
}

impl Pair {
    fn new(first: Doc, second: Doc) -> Pair {
        let nodes = [NodeId(1), NodeId(2)];
        let store = |local: NodeId, doc: Doc| {
            Store::new(Setup {
                local,
                uname: format!("node{local}"),
                incarnation: Incarnation(1),
                votes: nodes.map(|node| (node, 1)).into(),
                expected_votes: 2,
                doc,
                part_max: PART_MAX,
            })
        };
        let stores = [store(nodes[0], first), store(nodes[1], second)];
        let mut pair = Pair { stores, ring: VecDeque::new(), parts: 0 };
        let members = nodes.to_vec();
        let view = View { id: 1, members, quorate: true, exclusive: true, ..View::default() };
        (0..2).for_each(|at| pair.input(at, Input::View(view.clone())));
        while let Some((sender, message)) = pair.ring.pop_front() {
            for at in 0..2 {
                pair.input(at, Input::Delivered { sender, message: message.clone() });
            }
        }
        pair
    }

    fn input(&mut self, at: usize, input: Input) {
        let store = &mut self.stores[at];
        store.handle(Instant(0), input);
        let effects: Vec<Effect> = std::iter::from_fn(|| store.poll_effect()).collect();
        for effect in effects {
            match effect {
                Effect::Broadcast(message) => self.send(NodeId(at as u32 + 1), message),
                Effect::Persist { version, .. } => self.input(at, Input::Persisted { version }),
                Effect::Warning(text) | Effect::Failed(text) => panic!("{text}"),
                _ => {}
            }
        }
    }

    fn send(&mut self, sender: NodeId, message: Message) {
        if let Message::Part { xml, .. } | Message::Full { xml, .. } = &message {
            assert!(xml.len() <= PART_MAX, "{} bytes", xml.len());
            let waits = |(_, other): &(_, Message)| matches!(other, Message::Part { .. });
            assert!(!self.ring.iter().any(waits), "several are under way");
            self.parts += 1;
        }
        self.ring.push_back((sender, message));
    }
}

#[test]
fn multi_part_cib_reaches_rejoining_member() {
    let mut cib = cib_store::empty_cib();
    cib.set_attr(cib.root_id(), "epoch", "5");
    let status = cib.root().child("status").expect("it has one").id();
    let state = cib.append_element(status, "node_state");
    let long = "ä".repeat(10 * PART_MAX);
    cib.set_attr(state, "crmd", &long);
    let pair = Pair::new(cib, cib_store::empty_cib());
    assert!(pair.parts > 20, "{} parts", pair.parts);
    for store in &pair.stores {
        assert!(store.is_synced());
        assert!(store.doc().root().to_xml(Style::Compact).contains(&long));
    }
}
