//! Flow control and fairness on a busy ring.

use std::time::Duration;

use membership_base::NodeId;
use membership_totem::Guarantee;

use crate::world::{Entry, World, ms};

#[test]
fn two_busy_senders_do_not_starve_a_third() {
    let mut world = World::new(1, 5);
    world.start_all();
    let all = world.up();
    assert!(world.run_until(ms(500), |w| w.is_one_ring(&all)));
    // Wait for path MTU discovery.
    world.run_for(ms(1000));
    for id in [NodeId(1), NodeId(2)] {
        world.submit(id, Guarantee::Agreed, 4 << 20);
    }
    let small = NodeId(5);
    world.submit(small, Guarantee::Agreed, 50);
    let first = |world: &World| {
        world.log(small).iter().find_map(|(_, entry)| match entry {
            Entry::Message(sender, ..) => Some(*sender),
            Entry::View(_) => None,
        })
    };
    assert!(world.run_until(ms(2000), |w| first(w).is_some()));
    assert_eq!(first(&world), Some(small), "the large ones take many rotations of the token");
    world.run_for(ms(2000));
    world.check();
    world.check_own_delivered();
}

#[test]
fn messages_in_quick_succession_cost_one_rotation_of_the_token_each_time() {
    let mut world = World::new(2, 3);
    // Datagrams stay in order.
    world.delay = (Duration::from_micros(100), Duration::from_micros(100));
    world.start_all();
    let all = world.up();
    assert!(world.run_until(ms(500), |w| w.is_one_ring(&all)));
    // Wait for path MTU discovery.
    world.run_for(ms(3000));
    for sender in all {
        let before = world.sent;
        for _ in 0..100 {
            let delivered = world.log(sender).len();
            (0..5).for_each(|_| world.submit(sender, Guarantee::Agreed, 50));
            world.run_for(ms(1));
            assert_eq!(world.log(sender).len(), delivered + 5, "it does not wait");
        }
        // Two data datagrams, three for the token, one token request, and some heartbeats.
        let each = (world.sent - before) / 100;
        assert!(each < 8, "{each} datagrams each time that {sender} sends");
    }
    world.check();
    world.check_own_delivered();
}

/// The token is held after each message, and only its next rotation reveals a missed one.
#[test]
fn a_lost_message_is_sent_again_soon_even_if_a_lost_token_is_not() {
    let mut world = World::new(3, 3);
    world.tune = |s| s.timing.token_retransmit = ms(400);
    world.start_all();
    let all = world.up();
    assert!(world.run_until(ms(3000), |w| w.is_one_ring(&all)));
    world.run_for(ms(3000));
    let (sender, other) = (NodeId(3), NodeId(2));
    let before = world.log(other).len();
    world.cut.insert((sender, other, 0));
    world.submit(sender, Guarantee::Agreed, 50);
    world.run_for(ms(1));
    world.cut.clear();
    assert_eq!(world.log(other).len(), before, "it is lost");
    assert!(world.run_until(ms(5), |w| w.log(other).len() > before));
    world.check();
    world.check_own_delivered();
}

/// Models the load after a membership change, when every node sends a little.
#[test]
fn large_ring_holds_token_without_retransmitting() {
    let mut world = World::new(4, 32);
    world.start_all();
    let all = world.up();
    assert!(world.run_until(ms(2000), |w| w.is_one_ring(&all)));
    // A rotation takes 9.6 ms.
    world.delay = (Duration::from_micros(300), Duration::from_micros(300));
    let talk = |world: &mut World, messages: usize| {
        for sender in all.iter().cycle().take(messages) {
            world.submit(*sender, Guarantee::Safe, 50);
            world.run_for(ms(5));
        }
    };
    // Counts rotations and token retransmissions by any member.
    let counts = |world: &World| {
        let status = |id: &NodeId| world.nodes[id].machine.as_ref().unwrap().status();
        (status(&all[0]).tokens / 32, all.iter().map(|id| status(id).resent_tokens).sum::<u64>())
    };
    talk(&mut world, 200);
    let before = counts(&world);
    talk(&mut world, 200);
    let after = counts(&world);
    assert!((35..50).contains(&(after.0 - before.0)), "{before:?} to {after:?} in a second");
    assert_eq!(after.1, before.1);

    let view = world.view(all[0]).unwrap().id;
    world.loss_per_mille = 50;
    talk(&mut world, 100);
    world.loss_per_mille = 0;
    world.run_for(ms(1000));
    assert!(counts(&world).1 > after.1, "a token that is lost is sent again");
    assert_eq!(world.view(all[0]).unwrap().id, view);
    world.check();
    world.check_own_delivered();
}
