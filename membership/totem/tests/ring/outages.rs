//! Reporting of single-link failures.

use membership_base::NodeId;

use crate::world::{World, ms};

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);

fn formed() -> World {
    let mut world = World::new(1, 2);
    world.links = 2;
    world.start_all();
    assert!(world.run_until(ms(500), |w| w.is_one_ring(&[ONE, TWO])));
    world.run_for(ms(2000));
    world
}

#[test]
fn one_of_two_links_is_reported_when_it_has_failed_and_when_it_works_again() {
    let mut world = formed();
    assert_eq!(world.outages, [], "nothing has happened");
    world.cut.insert((TWO, ONE, 1));
    world.run_for(ms(1000));
    assert_eq!(world.outages, [], "it may be a moment only");
    world.run_for(ms(4000));
    assert_eq!(world.outages, [(ONE, TWO, 1, true)], "node 2 hears node 1");
    world.cut.clear();
    world.run_for(ms(500));
    world.cut.insert((TWO, ONE, 1));
    world.run_for(ms(5000));
    assert_eq!(world.outages.len(), 1, "a loose cable is not reported again and again");
    world.cut.clear();
    world.run_for(ms(2000));
    assert_eq!(world.outages[1..], [(ONE, TWO, 1, false)]);
}

#[test]
fn the_loss_of_a_node_is_not_a_failure_of_its_links() {
    let mut world = formed();
    world.crash(TWO);
    world.run_for(ms(5000));
    world.start(TWO);
    world.run_for(ms(5000));
    assert_eq!(world.outages, []);
}
