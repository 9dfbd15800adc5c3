//! Handling of "port unreachable" replies for the ring's port.

use membership_base::NodeId;
use membership_totem::Input;

use crate::world::{World, ms};

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);

fn formed() -> World {
    let mut world = World::new(1, 3);
    world.start_all();
    let all = world.up();
    assert!(world.run_until(ms(500), |w| w.is_one_ring(&all)));
    world
}

/// Reports node 2's port as closed to node 1 every 100 ms for `time_ms`.
fn deny(world: &mut World, time_ms: u64) {
    for _ in 0..time_ms / 100 {
        world.input(ONE, Input::PortClosed(TWO));
        world.run_for(ms(100));
    }
}

#[test]
fn daemon_exit_without_restart_is_reported_once() {
    let mut world = formed();
    world.crash(TWO);
    deny(&mut world, 1900);
    assert_eq!(world.ended, [], "it may be starting again");
    deny(&mut world, 3000);
    assert_eq!(world.ended, [(ONE, TWO)]);
    world.start(TWO);
    world.run_for(ms(1000));
    world.crash(TWO);
    deny(&mut world, 2100);
    assert_eq!(world.ended.len(), 2, "the next time as well");
}

#[test]
fn timely_daemon_restart_is_not_reported() {
    let mut world = formed();
    world.crash(TWO);
    deny(&mut world, 1500);
    world.start(TWO);
    world.run_for(ms(2000));
    assert_eq!(world.ended, []);
}

#[test]
fn forged_port_unreachable_is_harmless_even_before_a_later_failure() {
    let mut world = formed();
    deny(&mut world, 5000);
    assert!(world.is_one_ring(&[ONE, TWO, NodeId(3)]));
    world.pause(TWO, ms(1800));
    deny(&mut world, 1800);
    world.run_for(ms(1000));
    assert_eq!(world.ended, []);
    world.leave(TWO);
    deny(&mut world, 3000);
    assert_eq!(world.ended, [], "it has said farewell");
}
