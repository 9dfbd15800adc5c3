//! Tests for quorum device votes.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::time::Duration;

use membership_base::{Delivered, Instant, NodeId, View};
use membership_quorum::{Control, Device, Report, Rules, UnsafeChange, Views, Votequorum};

const NOW: Instant = Instant(1);
const TIMEOUT: Duration = Duration::from_secs(30);
const RING: u64 = 1024;

/// Rules for node `me` in a cluster of `nodes` with one vote each, and a device with `votes`.
fn rules(me: u32, nodes: u32, votes: u32) -> Rules {
    Rules {
        enabled: true,
        me: NodeId(me),
        votes: (1..=nodes).map(|n| (NodeId(n), 1)).collect(),
        votes_only: [].into(),
        expected_votes: nodes + votes,
        two_node: false,
        wait_for_all: false,
        tie_breaker: None,
        last_man_standing: None,
        allow_downscale: false,
        device: Some(Device { votes, timeout: TIMEOUT, settings: 1, may_linger: false }),
    }
}

/// The counter of a node that has been in a view with all others.
fn counter(me: u32, nodes: u32, votes: u32) -> Votequorum {
    let mut counter = Votequorum::new(rules(me, nodes, votes));
    assert!(see(&mut counter, 0, &(1..=nodes).collect::<Vec<_>>()));
    counter.up_to_date();
    counter
}

fn see(counter: &mut Votequorum, ring: u64, members: &[u32]) -> bool {
    let members: Vec<NodeId> = members.iter().copied().map(NodeId).collect();
    let device_reports: BTreeMap<_, _> =
        members.iter().map(|m| (*m, counter.attachment())).collect();
    counter.view(NOW, ring, &members, &device_reports)
}

fn record_vote(counter: &mut Votequorum, member: u32, vote: bool) -> Option<bool> {
    counter.control(NodeId(member), Control::Device { ring: RING, vote })
}

#[test]
fn one_of_two_nodes_is_quorate_with_the_vote_only() {
    let mut counter = counter(1, 2, 1);
    assert!(see(&mut counter, RING, &[1, 2]) && !counter.is_undecided());
    assert!(counter.is_exclusive(&[NodeId(1), NodeId(2)]));
    assert!(counter.may_need_device(&[NodeId(1)]));
    assert!(!counter.transitional(&[NodeId(1)]));

    assert!(!see(&mut counter, RING, &[1]) && counter.is_undecided());
    assert_eq!(record_vote(&mut counter, 1, true), Some(true));
    assert!(!counter.is_undecided());
    assert!(!counter.is_exclusive(&[NodeId(1)]), "the vote may go to the other node later");
    assert_eq!(record_vote(&mut counter, 1, false), Some(false));
}

#[test]
fn lingering_votes_give_quorum_but_not_sole_quorum() {
    for may_linger in [false, true] {
        let mut rules = rules(1, 2, 1);
        rules.device = rules.device.map(|device| Device { may_linger, ..device });
        let mut counter = Votequorum::new(rules);
        assert!(see(&mut counter, 0, &[1, 2]));
        counter.up_to_date();
        assert!(!see(&mut counter, RING, &[1]));
        assert_eq!(record_vote(&mut counter, 1, true), Some(true));
        assert_eq!(counter.is_sole(&[NodeId(1)]), !may_linger);
    }
}

#[test]
fn a_node_that_has_just_started_is_not_quorate_by_the_vote() {
    let mut counter = Votequorum::new(rules(1, 4, 1));
    assert!(!see(&mut counter, RING, &[1, 2]) && !counter.is_undecided());
    assert_eq!([1, 2].map(|member| record_vote(&mut counter, member, true)), [None, None]);
    assert!(see(&mut counter, RING * 2, &[1, 2, 3]), "a majority of the nodes does not need it");
}

#[test]
fn all_members_must_have_the_vote() {
    let mut counter = counter(1, 4, 1);
    assert!(!see(&mut counter, RING, &[1, 2]) && counter.is_undecided());
    assert_eq!(record_vote(&mut counter, 1, true), None);
    assert!(counter.is_undecided(), "node 2 has said nothing");
    assert_eq!(record_vote(&mut counter, 2, true), Some(true));
    assert_eq!(record_vote(&mut counter, 2, false), Some(false));
    assert!(!counter.is_undecided(), "it is decided as soon as one member says no");
}

#[test]
fn a_vote_for_another_ring_does_not_count() {
    let mut counter = counter(1, 2, 1);
    see(&mut counter, RING, &[1]);
    assert_eq!(record_vote(&mut counter, 1, true), Some(true));
    assert!(!see(&mut counter, RING * 2, &[1]) && counter.is_undecided());
    assert_eq!(record_vote(&mut counter, 1, true), None);
    assert!(counter.is_undecided());
}

#[test]
fn outdated_member_records_device_votes() {
    let mut counter = Votequorum::new(Rules { device: None, ..rules(1, 4, 1) });
    counter.set_outdated(true);
    assert!(!see(&mut counter, RING, &[1, 2]) && !counter.is_undecided());
    assert_eq!([1, 2].map(|member| record_vote(&mut counter, member, true)), [None, None]);
    assert!(counter.adopt(rules(1, 4, 1)));
}

#[test]
fn partition_with_device_vote_can_remove_a_node() {
    let mut counter = counter(1, 3, 1);
    see(&mut counter, RING, &[1, 2]);
    let two = rules(1, 2, 1);
    assert_eq!(counter.may_adopt(&two), Err(UnsafeChange::NoQuorum));
    assert_eq!([1, 2].map(|member| record_vote(&mut counter, member, true)), [None, Some(true)]);
    assert_eq!(counter.may_adopt(&two), Ok(()));
    assert!(counter.adopt(two));
}

/// The votes of the device with `algorithm: lms`.
fn lms(nodes: u32) -> u32 {
    (nodes - 1).max(1)
}

#[test]
fn with_lms_nodes_are_added_and_removed_although_the_votes_of_the_device_change() {
    for nodes in 2..=8 {
        let mut counter = counter(1, nodes + 1, lms(nodes + 1));
        let rest: Vec<u32> = (1..=nodes).collect();
        see(&mut counter, RING, &rest);
        rest.iter().for_each(|member| _ = record_vote(&mut counter, *member, true));
        assert_eq!(counter.may_adopt(&rules(1, nodes, lms(nodes))), Ok(()), "{nodes} are left");
        assert!(counter.adopt(rules(1, nodes, lms(nodes))));
        assert_eq!(counter.may_adopt(&rules(1, nodes + 1, lms(nodes + 1))), Ok(()), "and back");
    }
}

/// During any allowed change, with some nodes on the old rules and some on the new, no two partitions are
/// quorate, regardless of which holds the device's votes. Nodes in only one of the two configurations are
/// down or newly started.
#[test]
fn no_allowed_change_lets_two_partitions_act() {
    let all = || (2..=5).flat_map(|nodes| [(nodes, 1), (nodes, lms(nodes))]);
    let mut allowed = 0;
    for ((old, old_votes), (new, new_votes)) in all().flat_map(|a| all().map(move |b| (a, b))) {
        let common = old.min(new);
        let members: Vec<u32> = (1..=common).collect();
        let mut running = counter(1, old, old_votes);
        see(&mut running, RING, &members);
        members.iter().for_each(|member| _ = record_vote(&mut running, *member, true));
        if running.may_adopt(&rules(1, new, new_votes)).is_err() {
            continue;
        }
        allowed += 1;
        let quorate = |(nodes, votes): (u32, u32), mask: u32, has_device: bool| {
            let set: Vec<u32> = (1..=nodes).filter(|n| mask >> n & 1 != 0).collect();
            let mut counter = match set.iter().any(|n| *n <= common) {
                true => counter(1, nodes, votes),
                false => Votequorum::new(rules(1, nodes, votes)),
            };
            see(&mut counter, RING, &set);
            set.iter().filter(|_| has_device).for_each(|n| _ = record_vote(&mut counter, *n, true));
            !set.is_empty() && counter.is_quorate()
        };
        for one in 0..32 {
            let (one, other) = (one << 1, (31 - one) << 1);
            for device in [true, false] {
                let both = quorate((old, old_votes), one, device)
                    && quorate((new, new_votes), other, !device);
                assert!(!both, "{old} nodes and {new}, {one:b} and {other:b}");
            }
        }
    }
    assert!(allowed > 10, "{allowed}");
}

/// `rules`, with another witness.
fn moved(me: u32, nodes: u32, votes: u32) -> Rules {
    let device = Some(Device { votes, timeout: TIMEOUT, settings: 2, may_linger: false });
    Rules { device, ..rules(me, nodes, votes) }
}

#[test]
fn a_device_is_added_replaced_and_removed_while_the_nodes_have_a_majority_without_it() {
    for (nodes, votes) in [(2, 1), (3, 1), (3, lms(3)), (4, 1), (8, lms(8))] {
        let all: Vec<u32> = (1..=nodes).collect();
        let none = Rules { device: None, expected_votes: nodes, ..rules(1, nodes, 0) };
        let mut counter = Votequorum::new(none.clone());
        assert!(see(&mut counter, RING, &all));
        for new in [rules(1, nodes, votes), moved(1, nodes, votes), none] {
            assert_eq!(counter.may_adopt(&new), Ok(()), "{nodes} nodes");
            counter.prepare(&new);
            assert!(counter.adopt(new), "{nodes} nodes");
            assert!(!counter.is_undecided());
        }
    }
    let mut alone = counter(1, 2, 1);
    see(&mut alone, RING, &[1]);
    assert_eq!(record_vote(&mut alone, 1, true), Some(true));
    assert_eq!(
        alone.may_adopt(&moved(1, 2, 1)),
        Err(UnsafeChange::NotExclusive),
        "it needs the vote"
    );
}

#[test]
fn votes_for_replaced_device_are_discarded() {
    let mut counter = counter(1, 2, 1);
    see(&mut counter, RING, &[1, 2]);
    [1, 2].iter().for_each(|member| _ = record_vote(&mut counter, *member, true));
    assert_eq!(counter.status().total_votes, 3);
    counter.adopt(moved(1, 2, 1));
    record_vote(&mut counter, 1, true);
    record_vote(&mut counter, 2, true);
    assert_eq!(counter.status().total_votes, 2, "these messages were on their way");
    let ring = counter.device_ring();
    assert!(ring > RING);
    for member in [1, 2] {
        counter.control(NodeId(member), Control::Device { ring, vote: true });
    }
    assert_eq!(counter.status().total_votes, 3);
}

/// The ring breaks while the last node reports that it is ready. One node has adopted the new witness and the
/// other has not, so each may get its own witness's vote.
#[test]
fn neither_device_gives_quorum_during_replacement() {
    let [mut old, mut new] = [1, 2].map(|me| counter(me, 2, 1));
    for counter in [&mut old, &mut new] {
        see(counter, RING, &[1, 2]);
    }
    old.prepare(&moved(1, 2, 1));
    new.prepare(&moved(2, 2, 1));
    new.adopt(moved(2, 2, 1));
    for (counter, me) in [(&mut old, 1), (&mut new, 2)] {
        see(counter, 2 * RING, &[me]);
        counter.control(NodeId(me), Control::Device { ring: 2 * RING, vote: true });
        assert!(!counter.is_quorate() && !counter.is_undecided(), "node {me}");
    }

    // If no node adopts the change, the old device still counts.
    let mut kept = counter(1, 2, 1);
    see(&mut kept, RING, &[1, 2]);
    kept.prepare(&moved(1, 2, 1));
    kept.keep();
    see(&mut kept, 2 * RING, &[1]);
    let vote = Control::Device { ring: 2 * RING, vote: true };
    assert_eq!(kept.control(NodeId(1), vote), Some(true));
}

#[test]
fn device_wait_times_out() {
    let mut counter = counter(1, 2, 1);
    see(&mut counter, RING, &[1]);
    let end = counter.poll_timeout().unwrap();
    assert_eq!(end, NOW + TIMEOUT);
    let control = counter.handle_timeout(end).unwrap();
    assert_eq!(Control::decode(&control.encode()), Some(control));
    assert_eq!(counter.control(NodeId(1), control), None);
    assert!(!counter.is_undecided() && !counter.is_quorate());
    assert_eq!(record_vote(&mut counter, 1, true), Some(true), "it may still come");
}

#[test]
fn no_wait_if_device_cannot_affect_quorum() {
    let mut five = counter(1, 5, 1);
    assert!(!see(&mut five, RING, &[1, 2]) && !five.is_undecided(), "too few");
    assert!(see(&mut five, RING, &[1, 2, 3, 4]) && !five.is_undecided(), "enough");
}

#[test]
fn with_lms_the_last_node_is_quorate() {
    let mut counter = counter(1, 5, 4);
    assert!(!see(&mut counter, RING, &[1]));
    assert_eq!(record_vote(&mut counter, 1, true), Some(true));
}

#[test]
fn flapping_device_is_eventually_ignored() {
    let mut counter = counter(1, 2, 1);
    see(&mut counter, RING, &[1]);
    let changes = (0..2000).filter(|n| record_vote(&mut counter, 1, n % 2 == 0).is_some()).count();
    assert!(changes < 600 && !counter.is_quorate());
    see(&mut counter, RING * 2, &[1]);
    let vote = Control::Device { ring: RING * 2, vote: true };
    assert_eq!(counter.control(NodeId(1), vote), Some(true), "a new ring starts the count again");
}

#[test]
fn a_view_is_held_back_until_the_device_has_decided() {
    let ids = |list: &[u32]| list.iter().copied().map(NodeId).collect::<Vec<_>>();
    let view = |id, members: &[u32]| View { id, members: ids(members), ..View::default() };
    let seen = |views: &mut Views| -> Vec<(u64, bool)> {
        let reports = std::iter::from_fn(|| views.poll());
        let view = |report| match report {
            Report::View(view) => Some((view.id, view.quorate)),
            Report::Delivered(_) => None,
        };
        reports.filter_map(view).collect()
    };
    let message = |bytes| Delivered { sender: NodeId(1), bytes: vec![0; bytes] };
    let device_reports = |views: &Views, members: &[u32]| -> BTreeMap<NodeId, Vec<u8>> {
        members.iter().map(|m| (NodeId(*m), views.quorum().attachment())).collect()
    };
    let mut views = Views::new(rules(1, 2, 1));
    views.install(NOW, view(1024, &[1, 2]), Some(&device_reports(&views, &[1, 2])));
    assert_eq!(seen(&mut views), [(1024, true)]);
    views.up_to_date();

    views.install(NOW, view(2047, &[1]), None);
    views.deliver(message(1));
    views.install(NOW, view(2048, &[1]), Some(&device_reports(&views, &[1])));
    views.deliver(message(1));
    assert!(views.is_waiting() && views.poll().is_none());
    views.control(NodeId(1), Control::Device { ring: 2048, vote: true });
    assert_eq!(seen(&mut views), [(2047, false), (2048, true)]);
    views.control(NodeId(1), Control::Device { ring: 2048, vote: false });
    assert_eq!(seen(&mut views), [(2049, false)]);

    views.install(NOW, view(3072, &[1]), Some(&device_reports(&views, &[1])));
    views.deliver(message(64 << 20));
    assert!(views.is_waiting());
    views.deliver(message(1));
    assert_eq!(seen(&mut views), [(3072, false)], "no more can be held back");

    views.install(NOW, view(4096, &[1, 2]), Some(&device_reports(&views, &[1, 2])));
    views.hold();
    assert_eq!(seen(&mut views), []);
    views.install(NOW, view(5120, &[1, 2]), Some(&device_reports(&views, &[1, 2])));
    assert_eq!(seen(&mut views), [(4096, true), (5120, true)]);

    // The device's vote for the old ring does not apply to its surviving members.
    views.install(NOW, view(6144, &[1]), Some(&device_reports(&views, &[1])));
    views.install(NOW, view(7167, &[1]), None);
    views.control(NodeId(1), Control::Device { ring: 6144, vote: true });
    views.control(NodeId(1), Control::Device { ring: 6144, vote: false });
    views.install(NOW, view(7168, &[1, 2]), Some(&device_reports(&views, &[1, 2])));
    assert_eq!(seen(&mut views), [(6144, false), (7167, false), (7168, true)]);
}
