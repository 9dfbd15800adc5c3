//! The algorithms that choose the winning partition, as pure functions of the connected nodes' reports.

use std::collections::BTreeSet;

use membership_base::NodeId;

use crate::wire::{Algorithm, Heuristics, RingId, TieBreaker};

/// The state reported by a connected node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voter {
    pub id: NodeId,
    pub ring: RingId,
    /// The members of its partition; empty until reported.
    pub members: BTreeSet<NodeId>,
    /// The nodes in its configuration; empty until reported.
    pub configured: BTreeSet<NodeId>,
    pub heuristics: Heuristics,
}

/// Whether the nodes agree on the partitions. Until they do, some have not yet detected a change, and no
/// decision is possible.
pub fn is_stable(voters: &[Voter]) -> bool {
    let agree = |a: &Voter, b: &Voter| {
        let related = a.members.contains(&b.id) || b.members.contains(&a.id);
        let same_config = a.configured == b.configured;
        let config_known = !a.configured.is_empty() && !b.configured.is_empty();
        (same_config || !config_known) && (!related || (a.ring == b.ring && a.members == b.members))
    };
    voters.iter().enumerate().all(|(at, a)| voters[at + 1..].iter().all(|b| agree(a, b)))
}

/// Whether `node` has not reported a ring since `other` formed one without it. A node that has is running,
/// whatever its fence device says.
pub(crate) fn is_left_behind(node: &Voter, other: &Voter) -> bool {
    node.ring.seq < other.ring.seq
        && node.members.contains(&other.id)
        && !other.members.is_empty()
        && !other.members.contains(&node.id)
}

/// A partition with at least one connected node.
struct Partition<'a> {
    members: &'a BTreeSet<NodeId>,
    connected: usize,
    /// Number of connected nodes, plus one for each with passing heuristics, minus one for each with failing
    /// heuristics.
    score: i64,
    /// Whether one of its connected nodes held the vote last.
    active: bool,
}

fn partitions<'a>(voters: &'a [Voter], active: &BTreeSet<NodeId>) -> Vec<Partition<'a>> {
    let mut all: Vec<Partition<'a>> = Vec::new();
    for voter in voters.iter().filter(|voter| !voter.members.is_empty()) {
        let known = all.iter().position(|p| *p.members == voter.members);
        let at = known.unwrap_or_else(|| {
            all.push(Partition { members: &voter.members, connected: 0, score: 0, active: false });
            all.len() - 1
        });
        all[at].connected += 1;
        all[at].active |= active.contains(&voter.id);
        all[at].score += match voter.heuristics {
            Heuristics::Undefined => 1,
            Heuristics::Pass => 2,
            Heuristics::Fail => 0,
        };
    }
    all
}

fn is_preferred(members: &BTreeSet<NodeId>, of: &BTreeSet<NodeId>, breaker: TieBreaker) -> bool {
    let node = match breaker {
        TieBreaker::Lowest => of.first().copied(),
        TieBreaker::Highest => of.last().copied(),
        TieBreaker::Node(id) => Some(id),
    };
    node.is_some_and(|id| members.contains(&id))
}

/// `ffsplit`: chooses the partition with more than half of the configured nodes. An even split is decided by
/// the higher score, then by more connected nodes, then (with `keep_active`) by which half had the vote, then
/// by the tie-breaker node.
///
/// `active` lists the nodes that held the vote last.
pub fn ffsplit(
    voters: &[Voter],
    active: &BTreeSet<NodeId>,
    keep_active: bool,
    breaker: TieBreaker,
) -> Option<BTreeSet<NodeId>> {
    let configured = voters.iter().map(|v| &v.configured).find(|c| !c.is_empty())?;
    let size = |p: &Partition<'_>| p.members.intersection(configured).count() * 2;
    let all = partitions(voters, active);
    let best = all.iter().filter(|p| size(p) >= configured.len()).max_by_key(|p| {
        let preferred = is_preferred(p.members, configured, breaker);
        let majority = size(p) > configured.len();
        (majority, p.score, p.connected, keep_active && p.active, preferred)
    });
    best.map(|p| p.members.clone())
}

/// `lms`: among partitions with connected nodes, the one that has the vote keeps it. If several or none had
/// it, the highest score wins, then the most connected nodes, then the tie-breaker node.
///
/// `active` lists the nodes that held the vote last.
pub fn lms(
    voters: &[Voter],
    active: &BTreeSet<NodeId>,
    breaker: TieBreaker,
) -> Option<BTreeSet<NodeId>> {
    let connected: BTreeSet<NodeId> = voters.iter().map(|v| v.id).collect();
    let all = partitions(voters, active);
    let best = all.iter().max_by_key(|p| {
        (p.active, p.score, p.connected, is_preferred(p.members, &connected, breaker))
    });
    best.map(|p| p.members.clone())
}

/// Whether a partition gets the vote while no other one is connected.
pub fn chooses_lone(
    algorithm: Algorithm,
    members: &[NodeId],
    configured: BTreeSet<NodeId>,
) -> bool {
    let voter = |id: &NodeId| Voter {
        id: *id,
        ring: RingId::default(),
        members: members.iter().copied().collect(),
        configured: configured.clone(),
        heuristics: Heuristics::Undefined,
    };
    let voters: Vec<Voter> = members.iter().map(voter).collect();

    // Ties need a second partition.
    let active = BTreeSet::new();
    match algorithm {
        Algorithm::FfSplit => ffsplit(&voters, &active, false, TieBreaker::Lowest).is_some(),
        Algorithm::Lms => lms(&voters, &active, TieBreaker::Lowest).is_some(),
        Algorithm::Other(_) => false,
    }
}

/// The members that get the vote when a ring that had it splits into `sides`. Each side comes with whether it yields.
/// Only the `connected` nodes reach the witness, and their own heuristics are taken to be equal.
pub fn chooses_between(
    algorithm: Algorithm,
    breaker: TieBreaker,
    sides: &[(BTreeSet<NodeId>, bool)],
    connected: &BTreeSet<NodeId>,
    configured: &BTreeSet<NodeId>,
) -> Option<BTreeSet<NodeId>> {
    let mut voters = Vec::new();
    for (members, yields) in sides {
        for id in members.intersection(connected) {
            voters.push(Voter {
                id: *id,
                ring: RingId::default(),
                members: members.clone(),
                configured: configured.clone(),
                heuristics: if *yields { Heuristics::Fail } else { Heuristics::Undefined },
            });
        }
    }

    match algorithm {
        Algorithm::FfSplit => ffsplit(&voters, connected, false, breaker),
        Algorithm::Lms => lms(&voters, connected, breaker),
        Algorithm::Other(_) => None,
    }
}
