//! Reporting of single-link failures.

use membership_base::NodeId;
use membership_totem::Fault;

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
    world.outages.sort();
    assert_eq!(
        world.outages,
        [(ONE, TWO, 1, true), (TWO, ONE, 1, true)],
        "one direction is enough"
    );
    world.cut.clear();
    world.run_for(ms(500));
    world.cut.insert((TWO, ONE, 1));
    world.run_for(ms(5000));
    assert_eq!(world.outages.len(), 2, "a loose cable is not reported again and again");
    world.cut.clear();
    world.run_for(ms(2000));
    world.outages[2..].sort();
    assert_eq!(world.outages[2..], [(ONE, TWO, 1, false), (TWO, ONE, 1, false)]);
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

/// The failed and the lossy links that a node reports about the other one. Panics on any other fault.
fn bad_links(world: &World, node: NodeId) -> (Vec<u8>, Vec<u8>) {
    match world.faults.get(&node).and_then(|faults| faults.values().next()) {
        Some(Fault::Links(bad)) => (bad.failed().collect(), bad.lossy().collect()),
        Some(other) => panic!("node {node} reports {other:?}"),
        None => Default::default(),
    }
}

/// Runs for 40 s, in which only faults of links may be reported. Returns what node 2 reports then.
fn reported_later(world: &mut World) -> (Vec<u8>, Vec<u8>) {
    for _ in 0..80 {
        world.run_for(ms(500));
        bad_links(world, ONE);
        bad_links(world, TWO);
    }
    bad_links(world, TWO)
}

#[test]
fn a_link_that_only_receives_is_down_and_has_no_small_mtu() {
    let mut world = formed();
    world.cut.insert((TWO, ONE, 1));
    assert_eq!(reported_later(&mut world), (vec![1], vec![]));
    let status = world.nodes[&TWO].machine.as_ref().unwrap().status();
    assert_eq!(Vec::from_iter(status.peers[0].links.iter().map(|link| link.up)), [true, false]);

    world.cut.clear();
    assert_eq!(reported_later(&mut world), (vec![], vec![]));
}

#[test]
fn a_lossy_link_is_reported_while_it_loses_packets_and_never_as_a_small_mtu() {
    for link in [0, 1] {
        for per_mille in [150, 300, 500, 700, 800, 950] {
            let mut world = formed();
            world.lossy_link = Some((link, per_mille));
            let (failed, lossy) = reported_later(&mut world);
            assert_eq!([failed, lossy].concat(), [link], "{per_mille} per mille");

            world.lossy_link = None;
            assert_eq!(reported_later(&mut world), (vec![], vec![]), "{per_mille} per mille");
        }
    }
}

#[test]
fn a_burst_of_loss_and_pauses_of_the_peer_are_no_faults_of_a_link() {
    let mut world = formed();
    world.lossy_link = Some((1, 600));
    world.run_for(ms(2500));
    world.lossy_link = None;
    world.run_for(ms(10_000));

    for _ in 0..8 {
        world.pause(TWO, ms(2000));
        world.run_for(ms(4000));
    }
    assert!(world.faults.is_empty(), "{:?}", world.faults);
}
