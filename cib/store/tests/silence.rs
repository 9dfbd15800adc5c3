//! One replica in a three-member view with scripted messages. Tests its reaction to silent members,
//! unreadable messages and a hung disk.

use cib_store::{Effect, Input, Message, Setup, Store, Version};
use membership_base::{Instant, NodeId, View};

const NOW: Instant = Instant(0);

fn said(store: &mut Store) -> Vec<Effect> {
    std::iter::from_fn(|| store.poll_effect()).collect()
}

fn first_of_three() -> (Store, Message) {
    let mut store = Store::new(Setup {
        local: NodeId(1),
        uname: "node1".into(),
        incarnation: membership_base::Incarnation(1),
        votes: (1..=3).map(|n| (NodeId(n), 1)).collect(),
        expected_votes: 3,
        doc: cib_store::empty_cib(),
        part_max: usize::MAX,
    });
    let members = (1..=3).map(NodeId).collect();
    let view = View { id: 5, members, quorate: true, exclusive: true, ..View::default() };
    store.handle(NOW, Input::View(view));
    let effects = said(&mut store);
    let [Effect::Broadcast(state)] = &effects[..] else { panic!("{effects:?}") };
    (store, state.clone())
}

#[test]
fn unreadable_cib_is_logged_and_fatal_only_if_others_can_read_it() {
    for all in [true, false] {
        let (mut store, own) = first_of_three();
        let Message::StateWithEvidence(mine, evidence) = &own else { panic!("{own:?}") };
        let term = cib_store::Term { generation: 0, view: 4 };
        let other = cib_store::State { term, digest: "other".into(), ..mine.clone() };
        let mut hear = |sender, message| {
            store.handle(NOW, Input::Delivered { sender: NodeId(sender), message });
            said(&mut store)
        };
        hear(1, own.clone());
        hear(2, Message::StateWithEvidence(other.clone(), evidence.clone()));
        hear(3, Message::StateWithEvidence(other, evidence.clone()));
        let full = Message::Full {
            view: 5,
            xml: "<cib".into(),
            version: Version::default(),
            done: Default::default(),
            history: Vec::new(),
        };
        let effects = hear(2, full);
        let [Effect::Broadcast(unreadable @ Message::Unreadable { .. })] = &effects[..] else {
            panic!("{effects:?}")
        };
        let effects = hear(1, unreadable.clone());
        assert!(matches!(&effects[..], [Effect::Warning(text)] if text.contains("node 1 cannot")));
        for node in [2, 3] {
            let term = cib_store::Term { generation: 0, view: 5 };
            let effects = match all {
                true => hear(node, unreadable.clone()),
                false => hear(node, Message::Persisted { term, version: Version::default() }),
            };
            let failed = effects.iter().any(|e| matches!(e, Effect::Failed(_)));
            assert_eq!(failed, !all, "{effects:?}");
            let nobody = |e: &Effect| matches!(e, Effect::Warning(t) if t.contains("no member"));
            assert_eq!(effects.iter().any(nobody), all && node == 3, "{effects:?}");
        }
    }
}

#[test]
fn missing_member_state_is_logged_and_requested_again() {
    let (mut store, own) = first_of_three();
    store.handle(NOW, Input::Delivered { sender: NodeId(1), message: own.clone() });
    store.handle(NOW, Input::Delivered { sender: NodeId(2), message: own.clone() });
    let due = store.poll_timeout().expect("it does not wait in silence");
    store.handle_timeout(due);
    let effects = said(&mut store);
    let [Effect::Warning(text), Effect::Broadcast(Message::StateWithEvidence(..))] = &effects[..]
    else {
        panic!("{effects:?}")
    };
    assert!(text.contains("node 3 has not reported its CIB version in 5 s"), "{text}");
    assert!(store.poll_timeout().is_some_and(|next| next > due));
    store.handle(due, Input::Delivered { sender: NodeId(3), message: own });
    assert!(store.is_synced());
    assert!(!said(&mut store).iter().any(|e| matches!(e, Effect::Warning(_))));
}

/// A disk can hang forever without reporting an error.
#[test]
fn hung_write_fails_if_other_disks_work() {
    let (mut store, own) = first_of_three();
    let hear = |store: &mut Store, node, message| {
        store.handle(NOW, Input::Delivered { sender: NodeId(node), message });
        said(store)
    };
    let wait = |store: &mut Store| {
        // A minute has twelve checks.
        for _ in 0..12 {
            let due = store.poll_timeout().expect("it does not wait in silence");
            store.handle_timeout(due);
        }
        said(store)
    };
    let wrote = |epoch| {
        let term = cib_store::Term { generation: 0, view: 5 };
        Message::Persisted { term, version: Version { epoch, ..Version::default() } }
    };
    let effects = [1, 2, 3].map(|node| hear(&mut store, node, own.clone())).concat();
    assert!(effects.iter().any(|e| matches!(e, Effect::Persist { .. })), "{effects:?}");
    // The other members' disks may have hung right after these writes.
    for (node, epoch) in [(2, 0), (3, 0), (2, 1), (3, 1)] {
        hear(&mut store, node, wrote(epoch));
    }
    let effects = wait(&mut store);
    let [Effect::Warning(text), Effect::DiskStalled(Some(_))] = &effects[..] else {
        panic!("{effects:?}")
    };
    assert!(text.contains("has not completed a write"), "{text}");
    assert!(wait(&mut store).is_empty());
    // One working disk of three is not enough to continue.
    hear(&mut store, 2, wrote(2));
    assert!(wait(&mut store).is_empty());
    [2, 3].into_iter().for_each(|node| drop(hear(&mut store, node, wrote(3))));
    let effects = wait(&mut store);
    assert!(matches!(&effects[..], [Effect::CannotWrite(_)]), "{effects:?}");
}
