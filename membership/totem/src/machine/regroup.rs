//! Forms a majority out of minority rings that cannot merge, because two of their nodes cannot reach each other.
//!
//! Only whole rings merge. So a node whose ring lacks quorum, and has been blocked for a while, looks for a fully
//! connected majority that includes it. It leaves all other nodes out of its ring and of its list of heard peers,
//! until it is in a majority. The ordinary merges do the rest.
//!
//! The nodes need not agree. Each takes the first such majority in the order of node ids, and it hears all members
//! of those that include it. So all members of the first majority of all choose the same one.

use std::time::Duration;

use membership_base::{Instant, NodeId};

use super::merge::MERGE_BACKOFF_FIRST;
use super::{Reason, Totem};
use crate::wire::Phase;

/// How long the same pair must block a merge. The ports of a returning switch come up within about a second.
const BLOCKED_MIN: Duration = Duration::from_secs(2);
/// Bounds the search, which is exponential. With a few broken pairs it takes about one step per node.
const STEPS_MAX: u32 = 2000;

#[derive(Default)]
pub(crate) struct Regrouping {
    /// The pair that blocks a merge, and since when.
    blocked: Option<((NodeId, NodeId), Instant)>,
    /// The majority that this node tries to form.
    target: Option<Vec<NodeId>>,
}

impl Regrouping {
    pub(super) fn leaves_out(&self, node: NodeId) -> bool {
        self.target.as_ref().is_some_and(|target| !target.contains(&node))
    }
}

impl Totem {
    pub(super) fn review_regrouping(&mut self) {
        if self.is_quorate == Some(true) || self.is_majority(self.ring.members.len()) {
            self.regrouping.blocked = None;
            self.regrouping.target = None;
            return;
        }
        if self.regrouping.target.is_none() && !self.has_lasting_obstacle() {
            return;
        }

        let target = self.reachable_majority();
        if target != self.regrouping.target {
            for peer in self.peers.values_mut() {
                peer.merge_after = self.now;
                peer.merge_backoff = MERGE_BACKOFF_FIRST;
            }
            self.regrouping.target = target;
        }

        let must_split = self.ring.members.iter().any(|node| self.regrouping.leaves_out(*node));
        if must_split && self.phase == Phase::Operational {
            self.start_gather(Reason::Regrouping);
        }
    }

    fn has_lasting_obstacle(&mut self) -> bool {
        let is_still_broken = |((ours, theirs), _): &((NodeId, NodeId), Instant)| {
            self.ring.contains(*ours) && !self.are_connected(*ours, *theirs)
        };
        let known = self.regrouping.blocked.filter(is_still_broken);

        let outside = self.peers.values().filter(|peer| !self.ring.contains(peer.id));
        let mut reachable = outside.filter(|peer| peer.is_connected());
        let found = reachable.find_map(|peer| self.broken_pair(peer));
        self.regrouping.blocked = found.map(|pair| known.unwrap_or((pair, self.now)));

        // In a large cluster, news of a contact takes several rounds of heartbeats to spread.
        let wait = BLOCKED_MIN + self.round() * 4;
        self.regrouping.blocked.is_some_and(|(_, since)| self.now.since(since) >= wait)
    }

    /// A fully connected majority that includes this node.
    fn reachable_majority(&self) -> Option<Vec<NodeId>> {
        let is_usable = |node: &NodeId| {
            let peer = self.peers.get(node);
            peer.is_some_and(|peer| peer.is_connected() && peer.conduct.quarantined_for().is_none())
        };

        // Never compete with a majority that exists.
        if let Some(members) = self.other_majority() {
            if !members.iter().all(|node| *node == self.me || is_usable(node)) {
                return None;
            }

            // It admits all of these at once, and waits for them to agree.
            let joining = self.peers.keys().copied().filter(|node| self.can_join(*node, members));
            return Some(joining.chain([self.me]).collect());
        }

        let candidates: Vec<NodeId> = self.peers.keys().copied().filter(is_usable).collect();
        let mut chosen = vec![self.me];
        let mut steps_left = STEPS_MAX;
        self.extend_to_majority(&mut chosen, &candidates, &mut steps_left).then_some(chosen)
    }

    /// Whether a majority exists that this node could join and one of `nodes` could not. A gather with
    /// that node would never agree with the majority's.
    pub(super) fn is_any_barred_from_majority(&self, nodes: &[NodeId]) -> bool {
        if self.is_quorate == Some(true) || self.is_majority(self.ring.members.len()) {
            return false;
        }
        let Some(members) = self.other_majority() else { return false };
        nodes.iter().any(|node| !self.can_join(*node, members)) && self.can_join(self.me, members)
    }

    /// The members of a peer's ring, if they are a majority.
    fn other_majority(&self) -> Option<&[NodeId]> {
        let present = self.peers.values().filter(|peer| peer.is_present());
        let in_majority = present.filter(|peer| self.is_majority(peer.ring_members.len()));
        in_majority.max_by_key(|peer| peer.ring.seq).map(|peer| peer.ring_members.as_slice())
    }

    fn can_join(&self, node: NodeId, members: &[NodeId]) -> bool {
        members.contains(&node) || members.iter().all(|member| self.are_connected(*member, node))
    }

    /// Depth-first search. All `candidates` are connected with all `chosen` nodes.
    fn extend_to_majority(
        &self,
        chosen: &mut Vec<NodeId>,
        candidates: &[NodeId],
        steps_left: &mut u32,
    ) -> bool {
        if self.is_majority(chosen.len()) {
            return true;
        }

        for (at, node) in candidates.iter().enumerate() {
            if *steps_left == 0 || !self.is_majority(chosen.len() + candidates.len() - at) {
                return false;
            }
            *steps_left -= 1;

            let later = candidates[at + 1..].iter().copied();
            let rest: Vec<NodeId> =
                later.filter(|other| self.are_connected(*node, *other)).collect();
            chosen.push(*node);
            if self.extend_to_majority(chosen, &rest, steps_left) {
                return true;
            }
            chosen.pop();
        }
        false
    }
}
