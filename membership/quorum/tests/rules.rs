//! One case for each rule of votequorum(5).

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::time::Duration;

use membership_base::{Instant, NodeId};
use membership_quorum::{Control, Rules, TieBreaker, UnsafeChange, Votequorum};

const NOW: Instant = Instant(1);

fn rules(nodes: u32) -> Rules {
    Rules {
        enabled: true,
        me: NodeId(1),
        votes: (1..=nodes).map(|n| (NodeId(n), 1)).collect(),
        votes_only: [].into(),
        expected_votes: nodes,
        two_node: false,
        wait_for_all: false,
        tie_breaker: None,
        last_man_standing: None,
        allow_downscale: false,
        device: None,
    }
}

fn ids(list: &[u32]) -> Vec<NodeId> {
    list.iter().copied().map(NodeId).collect()
}

/// Installs a view on one counter, with all members' attachments equal to its own.
fn see(counter: &mut Votequorum, members: &[u32]) -> bool {
    let attachment = counter.attachment();
    let all = ids(members).into_iter().map(|m| (m, attachment.clone())).collect();
    counter.view(NOW, 1, &ids(members), &all)
}

/// Installs one view on several counters, marks them up to date and asserts that they agree.
fn together(counters: &mut BTreeMap<u32, Votequorum>, members: &[u32]) -> bool {
    let verdict = briefly(counters, members);
    members.iter().for_each(|m| counters.get_mut(m).unwrap().up_to_date());
    verdict
}

/// Like `together`, but the view ends before the nodes have caught up.
fn briefly(counters: &mut BTreeMap<u32, Votequorum>, members: &[u32]) -> bool {
    let device_reports = members.iter().map(|m| (NodeId(*m), counters[m].attachment())).collect();
    let ring = 1 + counters.values().map(Votequorum::device_ring).max().unwrap_or(0);
    let verdicts: Vec<bool> = members
        .iter()
        .map(|m| counters.get_mut(m).unwrap().view(NOW, ring, &ids(members), &device_reports))
        .collect();
    assert!(verdicts.iter().all(|v| *v == verdicts[0]), "one verdict for all: {verdicts:?}");
    verdicts[0]
}

fn counters(rules: &Rules) -> BTreeMap<u32, Votequorum> {
    let one = |n: &NodeId| (n.0, Votequorum::new(Rules { me: *n, ..rules.clone() }));
    rules.votes.keys().map(one).collect()
}

#[test]
fn more_than_half_is_quorate() {
    for (nodes, present, quorate) in
        [(1, 1, true), (2, 1, false), (3, 1, false), (3, 2, true), (4, 2, false), (4, 3, true)]
    {
        let members: Vec<u32> = (1..=present).collect();
        let mut counter = Votequorum::new(rules(nodes));
        assert_eq!(see(&mut counter, &members), quorate, "{present} of {nodes}");
    }
}

#[test]
fn votes_count_not_nodes() {
    let mut r = rules(3);
    r.votes.insert(NodeId(1), 3);
    r.expected_votes = 5;
    assert!(see(&mut Votequorum::new(r.clone()), &[1]));
    assert!(!see(&mut Votequorum::new(r), &[2, 3]));
}

#[test]
fn without_a_provider_every_partition_is_quorate() {
    let mut counter = Votequorum::new(Rules { enabled: false, ..rules(5) });
    assert!(see(&mut counter, &[1]));
    assert!(counter.transitional(&ids(&[1])));
}

#[test]
fn two_node_needs_both_once_and_then_one() {
    let r = Rules { two_node: true, wait_for_all: true, ..rules(2) };
    let mut counter = Votequorum::new(r);
    assert!(!see(&mut counter, &[1]), "waits for all");
    assert!(counter.status().waiting_for_all);
    assert!(see(&mut counter, &[1, 2]));
    counter.up_to_date();
    assert!(see(&mut counter, &[1]));
    assert_eq!(counter.status().flags, ["Quorate", "2Node", "WaitForAll"]);
    assert_eq!(counter.status().quorum, 1);
}

#[test]
fn wait_for_all_ends_on_joining_member_that_saw_all() {
    let r = Rules { wait_for_all: true, ..rules(4) };
    let mut all = counters(&r);
    assert!(!together(&mut all, &[1, 2, 3]), "a majority, but not all seen");
    assert!(together(&mut all, &[1, 2, 3, 4]));
    assert!(together(&mut all, &[1, 2, 3]));
    all.insert(3, Votequorum::new(Rules { me: NodeId(3), ..r.clone() }));
    assert!(!together(&mut all, &[3]));
    assert!(together(&mut all, &[1, 2, 3]), "the others have seen all");
}

/// The other node may have acted alone while this one was down.
#[test]
fn two_node_waits_again_after_brief_contact() {
    let r = Rules { two_node: true, wait_for_all: true, ..rules(2) };
    let mut all = counters(&r);
    assert!(together(&mut all, &[1, 2]) && together(&mut all, &[1]));
    all.insert(2, Votequorum::new(Rules { me: NodeId(2), ..r }));
    assert!(briefly(&mut all, &[1, 2]));
    assert!(!together(&mut all, &[2]), "it does not know what node 1 did");
    assert!(together(&mut all, &[1]));
    assert!(together(&mut all, &[1, 2]) && together(&mut all, &[2]));
}

#[test]
fn a_majority_has_waited_for_all_once_it_has_seen_them() {
    let mut all = counters(&Rules { wait_for_all: true, ..rules(3) });
    assert!(briefly(&mut all, &[1, 2, 3]));
    assert!(briefly(&mut all, &[1, 2]));
}

#[test]
fn waiting_can_be_cancelled() {
    let mut counter = Votequorum::new(Rules { wait_for_all: true, ..rules(3) });
    assert!(!see(&mut counter, &[1, 2]));
    assert_eq!(counter.control(NodeId(1), Control::CancelWaitForAll), Some(true));
    assert!(see(&mut counter, &[1, 2]), "and stays so in the next view");
}

#[test]
fn tie_breaker_resolves_even_split() {
    for (breaker, winner, loser) in [
        (TieBreaker::Lowest, [1, 2], [3, 4]),
        (TieBreaker::Highest, [3, 4], [1, 2]),
        (TieBreaker::List(ids(&[3, 1])), [3, 2], [1, 4]),
    ] {
        let r = Rules { tie_breaker: Some(breaker), ..rules(4) };
        assert!(see(&mut Votequorum::new(r.clone()), &winner));
        assert!(!see(&mut Votequorum::new(r), &loser));
    }
}

/// Otherwise both halves would eventually be quorate.
#[test]
fn the_next_node_of_a_list_does_not_break_ties_in_place_of_a_lost_one() {
    let r = Rules { tie_breaker: Some(TieBreaker::List(ids(&[3, 1]))), ..rules(4) };
    let mut all = counters(&r);
    assert!(together(&mut all, &[1, 2, 3, 4]) && together(&mut all, &[1, 2, 4]));
    assert!(!together(&mut all, &[1, 2]));
    assert!(together(&mut all, &[3, 4]), "node 3 was only cut off");
}

#[test]
fn last_man_standing_keeps_quorum() {
    let window = Duration::from_secs(10);
    let r = Rules { last_man_standing: Some(window), ..rules(5) };
    let mut all = counters(&r);
    assert!(together(&mut all, &[1, 2, 3, 4, 5]));
    assert!(together(&mut all, &[1, 2, 3]));
    let at = all[&1].poll_timeout().expect("a timer runs");
    assert_eq!(at, NOW + window);
    let control = all.get_mut(&1).unwrap().handle_timeout(at).expect("the first member asks");
    assert_eq!(all.get_mut(&2).unwrap().handle_timeout(at), None);
    for n in 1..=3 {
        assert_eq!(all.get_mut(&n).unwrap().control(NodeId(1), control), None, "still quorate");
    }
    assert_eq!(all[&2].status().expected_votes, 3);
    assert!(together(&mut all, &[1, 2]), "two of three");
    assert!(!together(&mut all, &[4]), "five expected");
    assert!(together(&mut all, &[1, 2, 3, 4]), "it grows again");
    assert_eq!(all[&1].status().expected_votes, 4);
}

/// The last step needs a tie breaker, as votequorum(5) says.
#[test]
fn last_man_standing_needs_tie_breaker_for_one_node() {
    let window = Some(Duration::from_secs(1));
    for tie_breaker in [None, Some(TieBreaker::Lowest)] {
        let last = tie_breaker.is_some();
        let r = Rules { last_man_standing: window, wait_for_all: true, tie_breaker, ..rules(3) };
        let mut all = counters(&r);
        assert!(together(&mut all, &[1, 2, 3]) && together(&mut all, &[1, 2]));
        for n in 1..=2 {
            all.get_mut(&n).unwrap().control(NodeId(1), Control::Shrink);
        }
        assert_eq!(all[&1].status().expected_votes, 2);
        assert!(!together(&mut all, &[2]), "the others may be going on");
        assert_eq!(together(&mut all, &[1]), last);
    }
}

#[test]
fn rejoining_node_learns_lowered_expected_votes() {
    let r = Rules { last_man_standing: Some(Duration::from_secs(1)), ..rules(5) };
    let mut all = counters(&r);
    together(&mut all, &[1, 2, 3, 4, 5]);
    together(&mut all, &[1, 2, 3]);
    for n in 1..=3 {
        all.get_mut(&n).unwrap().control(NodeId(1), Control::Shrink);
    }
    assert!(!together(&mut all, &[4, 5]), "the others expect five");
    assert!(together(&mut all, &[2, 3, 4]));
    assert_eq!(all[&4].status().expected_votes, 3);
}

#[test]
fn nodes_excluded_by_last_man_standing_stay_inquorate() {
    let window = Some(Duration::from_secs(1));
    let r = Rules { last_man_standing: window, wait_for_all: true, ..rules(5) };
    let mut all = counters(&r);
    assert!(together(&mut all, &[1, 2, 3, 4, 5]));
    // Nodes are cut off one at a time, and the remaining partition shrinks each time.
    for left in 3..=5u32 {
        let rest: Vec<u32> = [1, 2, 3, 4].into_iter().filter(|n| *n < 8 - left).collect();
        assert!(!together(&mut all, &[8 - left]), "alone");
        assert!(together(&mut all, &rest), "{rest:?}");
        for n in &rest {
            all.get_mut(n).unwrap().control(NodeId(1), Control::Shrink);
        }
    }
    assert!(all[&1].is_quorate() && all[&2].is_quorate());
    assert!(!together(&mut all, &[3, 4, 5]), "three of five, but the others continue");
    assert!(together(&mut all, &[1, 3, 4, 5]), "until they meet one that has kept quorum");
}

#[test]
fn a_restarted_daemon_waits_again() {
    let r = Rules { two_node: true, wait_for_all: true, ..rules(2) };
    let mut all = counters(&r);
    assert!(together(&mut all, &[1, 2]) && together(&mut all, &[1]));
    let mut restarted = Votequorum::new(Rules { me: NodeId(2), ..r });
    let device_reports = [(NodeId(2), restarted.attachment())].into();
    assert!(!restarted.view(NOW, 1, &ids(&[2]), &device_reports), "the other one may be going on");
    all.insert(2, restarted);
    assert!(together(&mut all, &[1, 2]));
}

#[test]
fn the_operator_sets_expected_votes() {
    let mut counter = Votequorum::new(rules(5));
    assert!(!see(&mut counter, &[1, 2]));
    assert_eq!(counter.control(NodeId(1), Control::ExpectedVotes(3)), Some(true));
    assert_eq!(counter.control(NodeId(1), Control::ExpectedVotes(1)), None);
    assert_eq!(counter.status().expected_votes, 2, "not below what is present");
}

#[test]
fn at_most_one_partition_is_quorate() {
    for nodes in 1..=7u32 {
        for breaker in [None, Some(TieBreaker::Lowest), Some(TieBreaker::Highest)] {
            for split in 0..(1u32 << nodes) {
                let side = |bit| (1..=nodes).filter(|n| split >> (n - 1) & 1 == bit).collect();
                let (left, right): (Vec<u32>, Vec<u32>) = (side(0), side(1));
                let r = Rules { tie_breaker: breaker.clone(), ..rules(nodes) };
                let quorate = |m: &[u32]| !m.is_empty() && see(&mut Votequorum::new(r.clone()), m);
                assert!(!(quorate(&left) && quorate(&right)), "{left:?} {right:?}");
            }
        }
    }
}

#[test]
fn controls_round_trip_and_garbage_is_rejected() {
    for control in [Control::ExpectedVotes(7), Control::CancelWaitForAll, Control::Shrink] {
        assert_eq!(Control::decode(&control.encode()), Some(control));
    }
    for bytes in [&[][..], &[1], &[1, 0, 0, 0, 0], &[9, 0, 0, 0, 0], &[1, 1, 0, 0, 0, 0]] {
        assert_eq!(Control::decode(bytes), None);
    }
}

/// An exclusive partition shares a member with every other partition that can ever act.
#[test]
fn any_two_exclusive_partitions_share_a_node_whatever_the_rules() {
    let tie = |breaker| Rules { tie_breaker: Some(breaker), ..rules(4) };
    let uneven = Rules {
        votes: (1..=5).map(|n| (NodeId(n), if n == 1 { 3 } else { 1 })).collect(),
        expected_votes: 7,
        ..rules(5)
    };
    let two = Rules { two_node: true, ..rules(2) };
    let none = Rules { enabled: false, ..rules(3) };
    let arbiter = Rules { votes_only: [NodeId(3)].into(), ..rules(5) };
    let all = [rules(3), rules(5), tie(TieBreaker::Lowest), uneven, two, none, arbiter];
    for rules in all {
        let counter = Votequorum::new(rules.clone());
        let nodes: Vec<NodeId> = rules.votes.keys().copied().collect();
        let subset = |bits: u32| {
            let picked = nodes.iter().enumerate().filter(|(at, _)| bits & (1 << at) != 0);
            picked.map(|(_, node)| *node).collect::<Vec<_>>()
        };
        let subsets: Vec<Vec<NodeId>> = (1..1 << nodes.len()).map(subset).collect();
        let exclusive: Vec<_> = subsets.iter().filter(|s| counter.is_exclusive(s)).collect();
        assert!(exclusive.iter().any(|s| **s == nodes), "all together: {rules:?}");
        for (a, b) in exclusive.iter().flat_map(|a| exclusive.iter().map(move |b| (a, b))) {
            let knows_both = |n: &NodeId| b.contains(n) && !rules.votes_only.contains(n);
            assert!(a.iter().any(knows_both), "{a:?} and {b:?}: {rules:?}");
        }
    }
}

/// The result of a partition's attempt to adopt new rules.
fn adoption(old: &Rules, members: &[u32], new: &Rules) -> Result<bool, UnsafeChange> {
    let mut counter = Votequorum::new(old.clone());
    see(&mut counter, members);
    counter.may_adopt(new)?;
    Ok(counter.adopt(new.clone()))
}

#[test]
fn nodes_are_added_and_removed_online_one_at_a_time() {
    for nodes in 3..12 {
        let all: Vec<u32> = (1..=nodes).collect();
        assert_eq!(adoption(&rules(nodes), &all, &rules(nodes + 1)), Ok(true), "{nodes} and one");
        assert_eq!(adoption(&rules(nodes + 1), &all, &rules(nodes)), Ok(true), "and back");
    }
    let two = Rules { two_node: true, wait_for_all: true, ..rules(2) };
    assert_eq!(adoption(&rules(1), &[1], &two), Ok(true));
    assert_eq!(adoption(&two, &[1, 2], &rules(3)), Ok(true));
    assert_eq!(adoption(&rules(3), &[1, 2], &two), Ok(true));
}

#[test]
fn rejects_changes_risking_quorum_loss_or_split_brain() {
    let refused =
        |old: &Rules, members: &[u32], new: &Rules| adoption(old, members, new).unwrap_err();
    assert_eq!(refused(&rules(3), &[1], &rules(2)), UnsafeChange::NoQuorum);
    assert_eq!(
        refused(&rules(3), &[1, 2], &rules(4)),
        UnsafeChange::TooFewVotes { votes: 2, needed: 3 }
    );
    // {1, 2} could count as a majority of three while {3, 4, 5} already is one of five.
    assert_eq!(refused(&rules(3), &[1, 2, 3], &rules(5)), UnsafeChange::TooLarge);
    let tie = Rules { tie_breaker: Some(TieBreaker::Lowest), ..rules(4) };
    assert_eq!(refused(&rules(5), &[1, 2, 3, 4], &tie), UnsafeChange::TooLarge);
    assert_eq!(adoption(&rules(4), &[1, 2, 3, 4], &tie), Ok(true), "as a step of its own");
}

/// Only network settings or a timeout change.
#[test]
fn rules_that_stay_the_same_are_never_refused() {
    let tie = Rules { tie_breaker: Some(TieBreaker::Lowest), ..rules(4) };
    let few = Rules { expected_votes: 2, allow_downscale: true, wait_for_all: true, ..rules(4) };
    for same in [tie, few] {
        assert_eq!(adoption(&same, &[1, 2, 3, 4], &same), Ok(true), "{same:?}");
    }
}

/// During any allowed change, no two disjoint sets of nodes are quorate, one under the old rules and one
/// under the new.
#[test]
fn no_allowed_change_lets_two_partitions_act() {
    let tie = |on: bool| on.then_some(TieBreaker::Lowest);
    let weigh = |heavy: u32, on: bool, nodes: u32| {
        let mut r = Rules { tie_breaker: tie(on), ..rules(nodes) };
        r.votes.insert(NodeId(1), heavy);
        r.expected_votes = r.votes.values().sum();
        r
    };
    let all: Vec<Rules> = (2..=5)
        .flat_map(|nodes| (1..=3).map(move |heavy| (nodes, heavy)))
        .flat_map(|(nodes, heavy)| [false, true].map(|on| weigh(heavy, on, nodes)))
        .collect();
    let set = |mask: u32| (1..=5).filter(|n| mask >> n & 1 != 0).collect::<Vec<u32>>();
    let quorate = |r: &Rules, mask| see(&mut Votequorum::new(r.clone()), &set(mask));
    let mut allowed = 0;
    for (old, new) in all.iter().flat_map(|old| all.iter().map(move |new| (old, new))) {
        let members: Vec<u32> = old.votes.keys().map(|n| n.0).collect();
        if adoption(old, &members, new).is_err() {
            continue;
        }
        allowed += 1;
        for one in 0..32 {
            let (one, other) = (one << 1, (31 - one) << 1);
            assert!(!(quorate(old, one) && quorate(new, other)), "{old:?} and {new:?}");
        }
    }
    assert!(allowed > 100, "{allowed}");
}

/// Installs a view in which node `last` has different rules from the rest.
fn with_outdated(counters: &mut BTreeMap<u32, Votequorum>, members: &[u32], last: u32) {
    let device_reports: BTreeMap<_, _> = members
        .iter()
        .filter(|m| **m != last)
        .map(|m| (NodeId(*m), counters[m].attachment()))
        .collect();
    for m in members {
        let counter = counters.get_mut(m).unwrap();
        counter.set_outdated(*m == last);
        assert_eq!(counter.view(NOW, 1, &ids(members), &device_reports), *m != last, "node {m}");
    }
}

#[test]
fn adopting_node_inherits_wait_for_all_state() {
    let r = Rules { wait_for_all: true, ..rules(4) };
    let mut all = counters(&r);
    assert!(together(&mut all, &[1, 2, 3, 4]) && together(&mut all, &[1, 2, 3]));
    let old = Rules { me: NodeId(3), two_node: true, ..r.clone() };
    all.insert(3, Votequorum::new(old));
    with_outdated(&mut all, &[1, 2, 3], 3);

    let mut alone = all[&3].clone();
    alone.up_to_date();
    alone.set_outdated(false);
    assert!(!see(&mut alone, &[3]), "not by the rules that the others have replaced");

    for id in 1..=3 {
        let counter = all.get_mut(&id).unwrap();
        assert!(counter.adopt(Rules { me: NodeId(id), ..r.clone() }), "node {id}");
    }
}

#[test]
fn a_partition_that_has_shrunk_keeps_quorum_when_a_node_gets_its_configuration() {
    let window = Duration::from_secs(10);
    let r = Rules { last_man_standing: Some(window), ..rules(7) };
    let mut all = counters(&r);
    for members in [&[1, 2, 3, 4, 5, 6, 7][..], &[1, 2, 3, 4], &[1, 2, 3], &[1, 2]] {
        assert!(together(&mut all, members));
        for m in members {
            all.get_mut(m).unwrap().control(NodeId(1), Control::Shrink);
        }
    }
    // One node has a different token timeout; the other counts votes differently.
    assert!(together(&mut all, &[1, 2, 3]));
    all.insert(4, Votequorum::new(Rules { me: NodeId(4), ..rules(5) }));
    with_outdated(&mut all, &[1, 2, 3, 4], 4);
    for id in 1..=4 {
        let counter = all.get_mut(&id).unwrap();
        assert!(counter.adopt(Rules { me: NodeId(id), ..r.clone() }), "node {id}");
        assert_eq!(counter.status().expected_votes, 4, "node {id}");
    }
    let other = Rules { expected_votes: 8, ..r };
    assert!(!all.get_mut(&1).unwrap().adopt(other), "lowered votes do not remain");
}

/// Five nodes, of which three are enough for the configured `expected_votes`.
fn downscaling() -> BTreeMap<u32, Votequorum> {
    let r = Rules { expected_votes: 3, allow_downscale: true, wait_for_all: true, ..rules(5) };
    let mut all = counters(&r);
    assert!(!together(&mut all, &[1, 2, 3]), "they wait for the others");
    assert!(together(&mut all, &[1, 2, 3, 4, 5]));
    all
}

/// Makes a node leave cleanly. Returns whether the others are quorate before and after it has gone.
fn leave(all: &mut BTreeMap<u32, Votequorum>, members: &[u32], node: u32) -> [bool; 2] {
    let control = all.get_mut(&node).unwrap().farewell().expect("the others have to know");
    for member in members {
        all.get_mut(member).unwrap().control(NodeId(node), control);
    }
    let rest: Vec<u32> = members.iter().copied().filter(|n| *n != node).collect();
    [all[&rest[0]].is_quorate(), together(all, &rest)]
}

#[test]
fn clean_leave_lowers_expected_votes() {
    let mut all = downscaling();
    for (members, left, expected) in
        [(&[1, 2, 3, 4, 5][..], 5, 4), (&[1, 2, 3, 4], 4, 3), (&[1, 2, 3], 3, 3)]
    {
        assert_eq!(leave(&mut all, members, left), [true, true], "without {left}");
        assert_eq!(all[&1].status().expected_votes, expected, "without {left}");
    }
    assert!(!together(&mut all, &[1]), "the configured votes are always expected");
    assert!(Votequorum::new(rules(5)).farewell().is_none());
}

#[test]
fn node_loss_keeps_expected_votes() {
    let mut all = downscaling();
    assert!(together(&mut all, &[1, 2, 3]));
    assert_eq!(leave(&mut all, &[1, 2, 3], 3), [false, false], "nodes 4 and 5 may be somewhere");
}

#[test]
fn leaving_node_is_not_quorate_alone() {
    let heavy =
        Rules { votes: [(NodeId(1), 3), (NodeId(2), 1), (NodeId(3), 1)].into(), ..rules(3) };
    let mut all = counters(&Rules { expected_votes: 1, allow_downscale: true, ..heavy });
    assert!(together(&mut all, &[1, 2, 3]));
    assert_eq!(leave(&mut all, &[1, 2, 3], 1), [true, true]);
    assert!(!together(&mut all, &[1]), "its host was paused before it could leave");
}

#[test]
fn leaving_member_is_not_counted_for_quorum() {
    let r = Rules { expected_votes: 2, allow_downscale: true, wait_for_all: true, ..rules(4) };
    let mut all = counters(&r);
    assert!(together(&mut all, &[1, 2, 3, 4]));
    let control = all.get_mut(&4).unwrap().farewell().unwrap();
    for id in 1..=3 {
        all.get_mut(&id).unwrap().control(NodeId(4), control);
    }
    // Node 4 has not received its own message yet.
    let device_reports: BTreeMap<_, _> = [1, 4].map(|n| (NodeId(n), all[&n].attachment())).into();
    let with_it = all.get_mut(&1).unwrap();
    assert!(!with_it.transitional(&ids(&[1, 4])));
    assert!(!with_it.view(NOW, 2, &ids(&[1, 4]), &device_reports));
    assert!(together(&mut all, &[2, 3]), "two of the three that are expected");
}

/// The nodes leave the ring at different times. The last one must not remain expected.
#[test]
fn nodes_that_leave_together_are_not_expected_afterwards() {
    let r = Rules { expected_votes: 3, allow_downscale: true, wait_for_all: true, ..rules(7) };
    let mut all = counters(&r);
    assert!(together(&mut all, &[1, 2, 3, 4, 5, 6, 7]));
    for leaver in 4..=7 {
        let control = all.get_mut(&leaver).unwrap().farewell().unwrap();
        // The last message is not delivered to the others before the next ring forms.
        for counter in all.values_mut().filter(|_| leaver < 7) {
            counter.control(NodeId(leaver), control);
        }
    }
    let members = [1, 2, 3, 5, 6, 7];
    let device_reports: BTreeMap<_, _> = members.map(|n| (NodeId(n), all[&n].attachment())).into();
    for id in 1..=3 {
        assert!(all.get_mut(&id).unwrap().view(NOW, 2, &ids(&members), &device_reports));
    }
    assert!(together(&mut all, &[1, 2, 3]));
    assert_eq!(all[&1].status().expected_votes, 3);
}

/// Otherwise the votes of a lost node and of the rejoined one would allow two quorate partitions.
#[test]
fn a_node_that_has_left_is_expected_again_once_it_is_back() {
    let r = Rules { expected_votes: 3, allow_downscale: true, wait_for_all: true, ..rules(6) };
    let mut all = counters(&r);
    assert!(together(&mut all, &[1, 2, 3, 4, 5, 6]));
    assert_eq!(leave(&mut all, &[1, 2, 3, 4, 5, 6], 6), [true, true]);
    assert!(together(&mut all, &[1, 2, 3, 4]) && !together(&mut all, &[5]));
    all.insert(6, Votequorum::new(Rules { me: NodeId(6), ..r }));
    assert!(together(&mut all, &[1, 2, 3, 4, 6]));
    assert_eq!(all[&6].status().expected_votes, 6);
    assert!(!together(&mut all, &[1, 2, 6]) && !together(&mut all, &[3, 4, 5]));
}

/// Otherwise three of seven nodes would give it quorum while the other four continue.
#[test]
fn paused_node_does_not_determine_expected_nodes() {
    let r = Rules { expected_votes: 3, allow_downscale: true, wait_for_all: true, ..rules(7) };
    let mut all = counters(&r);
    assert!(together(&mut all, &[1, 2, 3, 4, 5, 6, 7]));
    for leaver in 4..=7 {
        let members: Vec<u32> = (1..=3).chain(leaver..=7).collect();
        assert_eq!(leave(&mut all, &members, leaver), [true, true], "without {leaver}");
    }
    // From here on, node 3 is paused.
    assert!(together(&mut all, &[1, 2]));
    for id in 4..=7 {
        all.insert(id, Votequorum::new(Rules { me: NodeId(id), ..r.clone() }));
    }
    assert!(together(&mut all, &[1, 2, 4, 5, 6, 7]));
    assert!(together(&mut all, &[1, 2, 4, 5]) && !together(&mut all, &[6, 7]));
    assert!(!together(&mut all, &[3, 6, 7]));
}

/// An operator confirmed that these nodes were down. One of the running nodes is lost when they join.
#[test]
fn nodes_joining_after_cancelled_wait_become_expected() {
    let r = Rules { expected_votes: 3, allow_downscale: true, wait_for_all: true, ..rules(6) };
    let mut all = counters(&r);
    assert!(!together(&mut all, &[1, 2, 3, 4]));
    for id in 1..=4 {
        let counter = all.get_mut(&id).unwrap();
        assert_eq!(counter.control(NodeId(1), Control::CancelWaitForAll), Some(true));
    }
    assert!(together(&mut all, &[1, 2, 3]) && !together(&mut all, &[4]));
    assert!(together(&mut all, &[1, 2, 3, 5]) && together(&mut all, &[1, 2, 3, 5, 6]));
    assert!(!together(&mut all, &[1, 2, 3]) && !together(&mut all, &[4, 5, 6]));
}

/// A node partitioned together with newly started nodes must not outvote the others, which expect neither.
#[test]
fn unexpected_nodes_do_not_make_a_partition_quorate() {
    let mut all = downscaling();
    let rules = Rules { expected_votes: 3, allow_downscale: true, wait_for_all: true, ..rules(5) };
    assert_eq!(leave(&mut all, &[1, 2, 3, 4, 5], 5), [true, true]);
    assert_eq!(leave(&mut all, &[1, 2, 3, 4], 4), [true, true]);
    for id in [4, 5] {
        all.insert(id, Votequorum::new(Rules { me: NodeId(id), ..rules.clone() }));
    }
    let mut cut = all.clone();
    assert!(together(&mut cut, &[1, 2]) && !together(&mut cut, &[3, 4, 5]));
    assert!(together(&mut cut, &[1, 2, 3]) && together(&mut cut, &[1, 2, 3, 4, 5]));

    // Two halves that merge are quorate, although node 5 is still down.
    assert!(together(&mut all, &[1, 2, 3, 4]));
    assert!(!together(&mut all, &[1, 2]) && !together(&mut all, &[3, 4]));
    assert!(together(&mut all, &[1, 2, 3, 4]));
}

#[test]
fn split_last_men_do_not_both_regain_quorum() {
    let window = Some(Duration::from_secs(1));
    let r = Rules { last_man_standing: window, wait_for_all: true, ..rules(5) };
    let mut all = counters(&r);
    assert!(together(&mut all, &[1, 2, 3, 4, 5]));
    for (members, lost) in [(&[1, 2, 3][..], &[4, 5][..]), (&[1, 2], &[3])] {
        assert!(together(&mut all, members) && !together(&mut all, lost));
        for n in members {
            all.get_mut(n).unwrap().control(NodeId(1), Control::Shrink);
        }
    }
    assert!(!together(&mut all, &[1, 3]) && !together(&mut all, &[2, 4, 5]));
}

/// Nodes 1 and 2, plus a vote-only node.
fn with_arbiter() -> Rules {
    Rules { votes_only: [NodeId(3)].into(), ..rules(3) }
}

#[test]
fn one_of_two_nodes_is_quorate_with_vote_only_node() {
    let mut all = counters(&with_arbiter());
    assert!(together(&mut all, &[1, 2]), "it is not needed as long as both are there");
    assert!(together(&mut all, &[1, 2, 3]) && together(&mut all, &[1, 3]));
    let one = ids(&[1, 3]);
    assert!(all[&1].is_sole(&one) && !all[&1].is_exclusive(&one), "it may vote for node 2 later");
    assert!(!together(&mut all, &[2]));
}

/// The node may have been fenced, and the other may have continued since.
#[test]
fn new_node_is_not_quorate_with_vote_only_node() {
    let mut all = counters(&with_arbiter());
    assert!(together(&mut all, &[1, 2, 3]) && together(&mut all, &[1, 3]));
    all.insert(2, Votequorum::new(Rules { me: NodeId(2), ..with_arbiter() }));
    assert!(!together(&mut all, &[2, 3]), "neither of them knows what node 1 has done");
    assert!(briefly(&mut all, &[1, 2, 3]));
    assert!(!together(&mut all, &[2, 3]), "there was no time to learn it");
    assert!(together(&mut all, &[1, 2, 3]) && together(&mut all, &[2, 3]));
}

#[test]
fn changing_votes_only_needs_enough_full_members() {
    let mut all = counters(&with_arbiter());
    assert!(together(&mut all, &[1, 2, 3]));
    assert_eq!(all[&1].may_adopt(&rules(3)), Ok(()));
    assert!(together(&mut all, &[1, 3]));
    assert_eq!(all[&1].may_adopt(&rules(3)), Err(UnsafeChange::NotExclusive));
    assert_eq!(all[&1].may_adopt(&with_arbiter()), Ok(()), "other settings can change");
    all.insert(2, Votequorum::new(Rules { me: NodeId(2), ..with_arbiter() }));
    assert!(briefly(&mut all, &[1, 2, 3]));
    assert_eq!(all[&2].may_adopt(&rules(3)), Err(UnsafeChange::TooEarly), "node 1 may be lost now");
}

/// Node 5 is vote-only, as node 4 was until now.
#[test]
fn former_vote_only_node_waits_until_caught_up() {
    let only = |voters: &[u32]| Rules { votes_only: ids(voters).into_iter().collect(), ..rules(5) };
    let mut all = counters(&only(&[4, 5]));
    assert!(together(&mut all, &[1, 2, 3, 4, 5]));
    for (node, counter) in &mut all {
        assert!(counter.adopt(Rules { me: NodeId(*node), ..only(&[5]) }));
    }
    all.insert(3, Votequorum::new(Rules { me: NodeId(3), ..only(&[5]) }));
    assert!(!together(&mut all, &[3, 4, 5]));
}

#[test]
fn a_survivor_gets_quorum_by_abandoning_all_other_nodes() {
    let mut survivor = Votequorum::new(Rules { wait_for_all: true, ..rules(3) });
    assert!(!see(&mut survivor, &[1]));

    let alone = Rules { wait_for_all: true, ..rules(1) };
    assert_eq!(survivor.may_adopt(&alone), Err(UnsafeChange::NoQuorum));
    assert_eq!(survivor.may_abandon(&alone), Ok(()));
    assert!(survivor.adopt(alone));
}

#[test]
fn survivors_need_a_majority_of_the_nodes_that_are_not_abandoned() {
    let mut counter = Votequorum::new(rules(5));
    assert!(!see(&mut counter, &[1, 2]));

    let too_few = UnsafeChange::TooFewSurvivors { votes: 2, needed: 3 };
    assert_eq!(counter.may_abandon(&rules(4)), Err(too_few));
    assert_eq!(counter.may_abandon(&rules(3)), Ok(()));
}

#[test]
fn two_node_keeps_the_quorum_of_a_survivor_but_gives_it_none() {
    let mut survivor = Votequorum::new(rules(3));
    assert!(!see(&mut survivor, &[1]));

    let pair = Rules { two_node: true, ..rules(2) };
    let too_few = UnsafeChange::TooFewSurvivors { votes: 1, needed: 2 };
    assert_eq!(survivor.may_abandon(&pair), Err(too_few));

    survivor.control(NodeId(1), Control::ExpectedVotes(1));
    assert_eq!(survivor.may_abandon(&pair), Ok(()));
}
