//! Test cases for the decision algorithms.

use std::collections::BTreeSet;

use membership_base::NodeId;
use membership_qdevice::decision::{Voter, ffsplit, is_stable, lms};
use membership_qdevice::wire::{Heuristics, RingId, TieBreaker};

fn ids(list: &[u32]) -> BTreeSet<NodeId> {
    list.iter().copied().map(NodeId).collect()
}

/// The connected nodes in these partitions of a cluster of `nodes`. A negative id marks a disconnected node.
fn voters(nodes: u32, partitions: &[&[i32]]) -> Vec<Voter> {
    let configured: Vec<u32> = (1..=nodes).collect();
    let mut all = Vec::new();
    for (seq, partition) in (1..).zip(partitions) {
        let members: Vec<u32> = partition.iter().map(|id| id.unsigned_abs()).collect();
        for id in partition.iter().filter(|id| **id > 0) {
            all.push(Voter {
                id: NodeId(id.unsigned_abs()),
                ring: RingId { node: NodeId(members[0]), seq },
                members: ids(&members),
                configured: ids(&configured),
                heuristics: Heuristics::Undefined,
            });
        }
    }
    assert!(is_stable(&all));
    all
}

fn split(nodes: u32, partitions: &[&[i32]], active: &[u32], tie: TieBreaker) -> Vec<u32> {
    let chosen = ffsplit(&voters(nodes, partitions), &ids(active), true, tie);
    chosen.unwrap_or_default().into_iter().map(|id| id.0).collect()
}

fn last(nodes: u32, partitions: &[&[i32]], active: &[u32], tie: TieBreaker) -> Vec<u32> {
    let chosen = lms(&voters(nodes, partitions), &ids(active), tie);
    chosen.unwrap_or_default().into_iter().map(|id| id.0).collect()
}

use TieBreaker::{Highest, Lowest, Node};

#[test]
fn ffsplit_prefers_more_than_half() {
    assert_eq!(split(4, &[&[1], &[2, 3, 4]], &[1], Lowest), [2, 3, 4]);
    assert_eq!(split(4, &[&[1], &[2, -3, -4]], &[1], Lowest), [2, 3, 4]);
    assert_eq!(split(3, &[&[1], &[2, 3]], &[1], Lowest), [2, 3]);
    assert_eq!(split(5, &[&[1, 2], &[3, 4], &[5]], &[], Lowest), [0; 0]);
    assert_eq!(split(4, &[&[1], &[2], &[3, 4]], &[], Lowest), [3, 4], "only one is half");
    assert_eq!(split(4, &[&[1], &[2]], &[], Lowest), [0; 0]);
}

#[test]
fn ffsplit_breaks_ties() {
    assert_eq!(split(2, &[&[1], &[2]], &[1, 2], Lowest), [1]);
    assert_eq!(split(2, &[&[1], &[2]], &[1, 2], Highest), [2]);
    assert_eq!(split(4, &[&[1, 2], &[3, 4]], &[], Node(NodeId(3))), [3, 4]);
    assert_eq!(split(2, &[&[1], &[2]], &[2], Lowest), [2], "it had the vote");
    let all = voters(2, &[&[1], &[2]]);
    assert_eq!(ffsplit(&all, &ids(&[2]), false, Lowest), Some(ids(&[1])), "nobody wants that");
    assert_eq!(split(4, &[&[1, -2], &[3, 4]], &[1, 2], Lowest), [3, 4], "more are connected");
    assert_eq!(split(4, &[&[-1, -2], &[3, 4]], &[], Lowest), [3, 4]);
}

#[test]
fn ffsplit_prefers_the_half_whose_checks_pass() {
    let mut all = voters(2, &[&[1], &[2]]);
    all[0].heuristics = Heuristics::Fail;
    all[1].heuristics = Heuristics::Pass;
    assert_eq!(ffsplit(&all, &ids(&[1]), true, Lowest), Some(ids(&[2])));
    // 1 + 1 against 2: then the number of connected nodes decides.
    let mut four = voters(4, &[&[1, -2], &[3, 4]]);
    four[0].heuristics = Heuristics::Pass;
    assert_eq!(ffsplit(&four, &ids(&[1, 2]), true, Lowest), Some(ids(&[3, 4])));
}

#[test]
fn lms_votes_for_the_last_node() {
    assert_eq!(last(4, &[&[3]], &[1, 2], Lowest), [3]);
    assert_eq!(last(4, &[&[1, 2], &[3]], &[1, 2, 3], Highest), [1, 2], "the larger one");
    assert_eq!(last(4, &[&[1, 2], &[3, 4]], &[], Highest), [3, 4]);
    assert_eq!(last(4, &[&[1, 2], &[3]], &[3], Lowest), [3], "newcomers do not take it away");
    assert_eq!(lms(&[], &ids(&[1]), Lowest), None);
}

#[test]
fn nothing_is_decided_while_nodes_disagree() {
    let mut all = voters(2, &[&[1], &[2]]);
    all[1].members = ids(&[1, 2]);
    assert!(!is_stable(&all), "2 has not noticed that 1 is gone");
    all[1].members = ids(&[]);
    assert!(is_stable(&all), "2 has only just connected");
    all[0].members = ids(&[1, 2]);
    assert!(!is_stable(&all), "2 has not said who its members are");
    let mut all = voters(2, &[&[1, 2]]);
    all[0].ring.seq = 9;
    assert!(!is_stable(&all), "an old ring with the same members");
    let mut all = voters(2, &[&[1], &[2]]);
    all[0].configured = ids(&[1, 2, 3]);
    assert!(!is_stable(&all), "the configuration is being changed");
}
