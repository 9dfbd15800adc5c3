//! Replayed, forged and corrupted datagrams.

use membership_base::NodeId;
use membership_totem::{Input, NodeLinks, Settings, Totem};

use crate::world::{Attacker, World, ms};
use crate::{formed, ids};

/// Replays datagrams captured while a node's clock was far ahead, after the clock was corrected.
#[test]
fn replayed_high_incarnation_does_not_lock_out_node() {
    let mut world = World::new(17, 3);
    world.encrypted = true;
    world.nodes.get_mut(&NodeId(3)).unwrap().next_incarnation = Some(1 << 60);
    world.attacker = Some(Attacker::default());
    world.start_all();
    assert!(world.run_until(ms(500), |w| w.is_one_ring(&ids(1..=3))));
    ids(1..=3).into_iter().for_each(|id| world.crash(id));
    world.run_for(ms(1000));
    let captured = world.captured();
    let node = world.nodes.get_mut(&NodeId(3)).unwrap();
    node.next_incarnation = Some(10);
    world.start(NodeId(1));
    world.start(NodeId(2));
    let replay = |world: &mut World| {
        for (to, link, bytes) in &captured {
            world.input(*to, Input::Packet { link: *link, bytes: bytes[..].into() });
        }
    };
    replay(&mut world);
    world.start(NodeId(3));
    for _ in 0..20 {
        replay(&mut world);
        world.run_for(ms(20));
    }
    assert!(world.run_until(ms(500), |w| w.is_one_ring(&ids(1..=3))));
    world.run_for(ms(300));
    let before = world.view(NodeId(1)).unwrap().ring;
    replay(&mut world);
    world.run_for(ms(1000));
    assert_eq!(world.view(NodeId(1)).unwrap().ring, before, "it disturbs nobody");
    world.check();
}

/// Without encryption, any host can send this.
#[test]
fn rejects_spoofed_ring_number() {
    let mut world = formed(18, 3);
    for seq in [u64::MAX, 1 << 62, 1 << 50] {
        let before = world.view(NodeId(1)).unwrap().ring.seq;
        world.spoof_heartbeat(NodeId(1), NodeId(2), seq);
        world.run_for(ms(100));
        world.crash(NodeId(3));
        assert!(world.run_until(ms(1000), |w| w.is_one_ring(&ids(1..=2))));
        world.start(NodeId(3));
        assert!(world.run_until(ms(1000), |w| w.is_one_ring(&ids(1..=3))));
        let after = world.view(NodeId(1)).unwrap().ring.seq;
        assert!(after < before + (1 << 30), "{seq}: {before} to {after}");
    }
    world.check();
}

proptest::proptest! {
    #[test]
    fn arbitrary_datagrams_never_panic(bytes in proptest::collection::vec(0u8..=255, 0..300)) {
        let nodes = vec![
            NodeLinks { node: NodeId(1), links: vec![0] },
            NodeLinks { node: NodeId(2), links: vec![0] },
        ];
        let mut settings = Settings::new(NodeId(1), nodes);
        settings.key = None;
        settings.cluster_name = "alpha".into();
        let now = membership_base::Instant(5);
        let mut machine = Totem::new(settings.clone(), now);
        settings.me = NodeId(2);
        let mut other = Totem::new(settings, now);
        machine.handle(now, membership_totem::Input::Start);
        other.handle(now, membership_totem::Input::Start);
        // Complete the handshake first, so that the test exercises the frame itself.
        let mut header = Vec::new();
        for _ in 0..6 {
            for bytes in sent(&mut other) {
                header = bytes[..36].to_vec();
                machine.handle(now, membership_totem::Input::Packet { link: 0, bytes: bytes[..].into() });
            }
            for bytes in sent(&mut machine) {
                other.handle(now, membership_totem::Input::Packet { link: 0, bytes: bytes[..].into() });
            }
        }
        header[33] = 0x7f;
        header.extend_from_slice(&[1, 0, 0, 0, 0]);
        header.extend_from_slice(&bytes);
        machine.handle(now, membership_totem::Input::Packet { link: 0, bytes: header[..].into() });
        machine.handle(now, membership_totem::Input::Packet { link: 9, bytes: bytes[..].into() });
        while machine.poll_effect().is_some() {}
    }
}

fn sent(machine: &mut Totem) -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    while let Some(effect) = machine.poll_effect() {
        if let membership_totem::Effect::Transmit { bytes, .. } = effect {
            all.push(bytes.to_vec());
        }
    }
    all
}
