//! Partial faults of one node: the others stay together, and keep delivering.

use std::time::Duration;

use membership_base::{Instant, NodeId};
use membership_totem::{Fault, Guarantee, Input, Settings};

use crate::world::{Entry, World, ms};

/// The longest time for which one node may delay the messages of the others.
const DELAY_MAX: Duration = Duration::from_secs(10);
/// How long a node may take to return after a fault, which can include two failed rounds of consensus. Any
/// quarantine is longer.
const RETURN_MAX: Duration = Duration::from_millis(2500);
/// Whether a fault affects the packets to the node, and those from it.
const DIRECTIONS: [(bool, bool); 3] = [(true, true), (true, false), (false, true)];

struct Trial {
    world: World,
    faulty: NodeId,
    healthy: Vec<NodeId>,
    began: Instant,
}

/// Clusters of several sizes, each with its lowest and its highest node as the faulty one.
fn trials() -> impl Iterator<Item = Trial> {
    trials_with(|_| {})
}

fn trials_with(tune: fn(&mut Settings)) -> impl Iterator<Item = Trial> {
    let cases = [(3, 1), (3, 3), (5, 1), (5, 5), (7, 4)];
    cases.into_iter().zip(crate::seeds()).map(move |((count, faulty), seed)| {
        println!("seed {seed}: node {faulty} of {count}");
        let mut world = World::new(seed, count);
        world.tune = tune;
        world.start_all();
        world.run_for(ms(2500));

        let faulty = NodeId(faulty);
        let healthy = world.up().into_iter().filter(|node| *node != faulty).collect();
        Trial { began: world.now, world, faulty, healthy }
    })
}

impl Trial {
    fn drop_packets(&mut self, (inbound, outbound): (bool, bool), above: usize, per_mille: u64) {
        println!("{per_mille} per mille above {above} bytes; in {inbound}, out {outbound}");
        for node in &self.healthy {
            if inbound {
                self.world.filters.insert((*node, self.faulty), (above, per_mille));
            }
            if outbound {
                self.world.filters.insert((self.faulty, *node), (above, per_mille));
            }
        }
    }

    /// Sends large messages for this long, and checks their delay.
    fn work(&mut self, length: Duration) {
        let end = self.world.now + length;
        let sender = self.healthy[0];
        let delivered = |world: &World| {
            let log = world.log(sender).iter();
            log.filter(|(_, entry)| matches!(entry, Entry::Message(from, ..) if *from == sender))
                .count()
        };

        while self.world.now < end {
            let before = delivered(&self.world);
            self.world.submit(self.faulty, Guarantee::Agreed, 4000);
            self.world.run_for(ms(5));
            self.world.submit(sender, Guarantee::Safe, 4000);
            assert!(
                self.world.run_until(DELAY_MAX, |world| delivered(world) > before),
                "no progress"
            );
            self.world.run_for(ms(250));
        }
    }

    /// Ends a fault after this long, and asserts that nothing keeps the node out of the ring afterwards.
    fn ends_without_consequence(&mut self, length: Duration) {
        let end = self.world.now + length;
        while self.world.now < end {
            self.world.submit(self.faulty, Guarantee::Agreed, 4000);
            self.world.submit(self.healthy[0], Guarantee::Safe, 4000);
            self.world.run_for(ms(250));
        }
        self.world.filters.clear();

        let all = self.world.up();
        assert!(self.world.run_until(RETURN_MAX, |world| world.is_one_ring(&all)), "it returns");
        self.world.run_for(RETURN_MAX);
        let views = self.views_since_start(self.healthy[0]);
        self.world.run_for(ms(5000));
        assert!(self.world.is_one_ring(&all), "it stays");
        assert_eq!(self.views_since_start(self.healthy[0]), views);
    }

    fn views_since_start(&self, node: NodeId) -> usize {
        self.world.log(node).iter().filter(|(_, entry)| matches!(entry, Entry::View(_))).count()
    }

    fn flap(&mut self, down: Duration, up: Duration) {
        self.world.partition(&[self.faulty], &self.healthy);
        self.world.run_for(down);
        self.world.cut.clear();
        self.world.run_for(up);
    }

    /// Counts a healthy node's views since the fault began, and checks that they have all healthy nodes.
    fn views_of(&self, node: NodeId) -> usize {
        let mut count = 0;
        for (at, entry) in self.world.log(node) {
            if let Entry::View(view) = entry
                && *at > self.began
                && !view.transitional
            {
                assert!(
                    self.healthy.iter().all(|node| view.members.contains(node)),
                    "{at:?}: {view:?}"
                );
                count += 1;
            }
        }
        count
    }

    fn views(&self) -> usize {
        self.healthy.iter().map(|node| self.views_of(*node)).max().unwrap()
    }

    fn reported(&self) -> Vec<Fault> {
        let reports = self.healthy.iter().filter_map(|node| self.world.faults.get(node));
        reports.filter_map(|faults| faults.get(&self.faulty).copied()).collect()
    }

    fn heal(mut self) {
        self.world.filters.clear();
        self.world.cut.clear();
        let all = self.world.up();
        assert!(self.world.run_until(ms(45_000), |world| world.is_one_ring(&all)), "it returns");

        self.world.run_for(ms(2500));
        self.views();
        // The measurements of links take longer to recover.
        let is_of_link = |fault: &Fault| matches!(fault, Fault::SmallMtu { .. } | Fault::Links(_));
        assert!(self.reported().iter().all(is_of_link));
        self.world.check();
        self.world.check_own_delivered();
    }
}

#[test]
fn an_mtu_black_hole_evicts_nobody() {
    for limit in [1372, 972, 548] {
        for direction in DIRECTIONS {
            for mut trial in trials() {
                trial.drop_packets(direction, limit, 1000);
                trial.work(ms(4000));
                assert_eq!(trial.views(), 0);
                assert!(trial.world.messages_on[0] < 5000, "retransmission is bounded");
                trial.heal();
            }
        }
    }
}

#[test]
fn a_smaller_mtu_is_reported() {
    let mut trial = trials().next().unwrap();
    trial.drop_packets((true, true), 972, 1000);
    trial.work(ms(20_000));
    assert_eq!(trial.reported(), [Fault::SmallMtu { link: 0, datagram: 972 }; 2]);
}

#[test]
fn recovery_ends_although_old_messages_no_longer_fit() {
    for mut trial in trials().skip(2) {
        trial.drop_packets((true, true), 972, 1000);
        trial.world.submit(trial.faulty, Guarantee::Agreed, 4000);
        trial.world.run_for(ms(2));
        let leaving = trial.healthy.pop().unwrap();
        trial.world.leave(leaving);
        trial.work(ms(5000));
        trial.heal();
    }
}

/// With five nodes or more, the commit token does not pass either.
#[test]
fn a_node_that_passes_only_tiny_packets_is_kept_out() {
    for direction in DIRECTIONS {
        for mut trial in trials() {
            trial.drop_packets(direction, 300, 1000);
            trial.work(ms(40_000));
            assert!(trial.views() <= 16, "{} views", trial.views());
            trial.heal();
        }
    }
}

#[test]
fn a_node_with_heavy_loss_is_kept_out() {
    for (direction, per_mille) in DIRECTIONS.into_iter().zip([750, 900, 900]) {
        for mut trial in trials() {
            trial.drop_packets(direction, 0, per_mille);
            trial.work(ms(25_000));
            let views = trial.views();
            trial.work(ms(15_000));
            assert_eq!(trial.views(), views);
            assert!(trial.world.is_one_ring(&trial.healthy));
            assert_ne!(trial.reported(), []);
            trial.heal();
        }
    }
}

/// With unequal votes, the node that is kept out could have quorum alone, and fence all others.
#[test]
fn a_majority_without_quorum_keeps_nobody_out() {
    for mut trial in trials() {
        trial.drop_packets((true, true), 0, 750);
        trial.work(ms(25_000));
        assert!(trial.world.is_one_ring(&trial.healthy));

        for node in &trial.healthy {
            trial.world.input(*node, Input::Quorate(false));
        }
        trial.world.run_for(ms(1500));
        assert!(!trial.reported().contains(&Fault::Lossy));
        trial.ends_without_consequence(Duration::ZERO);
    }
}

#[test]
fn moderate_loss_is_tolerated() {
    for mut trial in trials() {
        trial.drop_packets((true, true), 0, 250);
        trial.work(ms(30_000));
        assert_eq!(trial.views(), 0);
    }
}

/// As with `token: 30000`.
fn long_token_timeout(settings: &mut Settings) {
    settings.timing.token = ms(30_000);
    settings.timing.grace = ms(30_000);
    settings.timing.commit = ms(5000);
}

#[test]
fn a_fault_shorter_than_the_token_timeout_keeps_nobody_out() {
    for (above, per_mille) in [(0, 600), (0, 750), (0, 900), (300, 1000)] {
        for direction in DIRECTIONS {
            for mut trial in trials() {
                for _ in 0..3 {
                    trial.drop_packets(direction, above, per_mille);
                    trial.ends_without_consequence(ms(2500));
                }
            }
            for mut trial in trials_with(long_token_timeout) {
                trial.drop_packets(direction, above, per_mille);
                trial.ends_without_consequence(ms(27_000));
            }
        }
    }
}

#[test]
fn moderate_loss_and_a_pause_keep_nobody_out() {
    for mut trial in trials() {
        // With a third of the packets, the meter mistakes the loss for a heavy one in 3 of 100 trials.
        trial.drop_packets((true, true), 0, 250);
        for _ in 0..6 {
            trial.world.run_for(ms(8000));
            trial.world.pause(trial.faulty, ms(600));
            trial.world.run_for(ms(600));
            let all = trial.world.up();
            assert!(trial.world.run_until(ms(2400), |world| world.is_one_ring(&all)));
        }
    }
}

#[test]
fn a_flapping_node_is_kept_out_until_it_is_stable() {
    for mut trial in trials() {
        for _ in 0..25 {
            trial.flap(ms(2000), ms(700));
        }
        assert!(trial.views() <= 10, "{} views", trial.views());
        assert!(trial.reported().contains(&Fault::Flapping));
        trial.heal();
    }
}

#[test]
fn a_node_is_not_kept_out_while_it_has_grace_left() {
    for mut trial in trials() {
        for (down, count) in [(2500, 1), (500, 5), (1500, 1), (1200, 2)].repeat(2) {
            for _ in 0..count {
                trial.flap(ms(down), ms(500));
                assert!(trial.world.is_one_ring(&trial.world.up()), "after {down} ms");
            }
            trial.world.run_for(ms(3500));
        }
    }
}

#[test]
fn brief_cuts_never_keep_a_node_out() {
    for mut trial in trials() {
        for _ in 0..20 {
            trial.flap(ms(1000), ms(1500));
            assert!(trial.world.is_one_ring(&trial.world.up()));
        }
    }
}

#[test]
fn a_quarantine_ends_when_the_majority_needs_the_node() {
    let mut trial = trials().next().unwrap();
    for _ in 0..10 {
        trial.flap(ms(2000), ms(700));
    }
    assert!(trial.world.is_one_ring(&trial.healthy));

    trial.world.crash(trial.healthy[0]);
    assert!(trial.world.run_until(ms(1000), |world| world.is_one_ring(&world.up())));
}

#[test]
fn a_broken_pair_is_reported() {
    let mut world = crate::formed(1, 3);
    world.run_for(ms(500));
    world.partition(&[NodeId(1)], &[NodeId(3)]);
    world.run_for(ms(5000));
    assert_eq!(world.faults[&NodeId(2)], [(NodeId(3), Fault::CutOffFrom(NodeId(1)))].into());
}
