//! The failure detector's monitoring graph.
//!
//! Each ring member exchanges frequent heartbeats only with its neighbours: the two members before and the
//! two after it, by id. Each member thus sends four datagrams per interval regardless of the ring size, and:
//!
//! - The graph is a function of the membership, so all members know it.
//! - Monitoring is symmetric.
//! - The graph stays connected after the loss of any three members.
//! - With up to five members, the graph is complete.

use membership_base::NodeId;

/// Number of neighbours in each direction.
const REACH: usize = 2;

/// Maximum number of neighbours.
pub const NEIGHBOURS: usize = 2 * REACH;

/// The neighbours of `node` in a ring of `members`, which are in ascending order; none if it is not
/// among them.
pub fn neighbours(members: &[NodeId], node: NodeId) -> Vec<NodeId> {
    let Ok(at) = members.binary_search(&node) else { return Vec::new() };
    let count = members.len();
    let mut found: Vec<NodeId> = (1..=REACH)
        .flat_map(|d| [at + d, at + count * REACH - d])
        .map(|i| members[i % count])
        .collect();
    found.sort();
    found.dedup();
    found.retain(|n| *n != node);
    found
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn memberships() -> impl Strategy<Value = Vec<NodeId>> {
        proptest::collection::btree_set(1u32..5000, 1..200)
            .prop_map(|ids| ids.into_iter().map(NodeId).collect())
    }

    /// Counts the members reachable in the monitoring graph from the first node of `alive`.
    fn reached(members: &[NodeId], alive: &BTreeSet<NodeId>) -> usize {
        let mut seen = BTreeSet::new();
        let mut next: Vec<NodeId> = alive.first().copied().into_iter().collect();
        while let Some(node) = next.pop() {
            if seen.insert(node) {
                next.extend(neighbours(members, node).iter().filter(|n| alive.contains(n)));
            }
        }
        seen.len()
    }

    proptest! {
        #[test]
        fn each_member_has_four_mutual_neighbours(members in memberships()) {
            for node in &members {
                let watched = neighbours(&members, *node);
                prop_assert_eq!(watched.len(), NEIGHBOURS.min(members.len() - 1));
                for other in watched {
                    prop_assert!(neighbours(&members, other).contains(node));
                }
            }
        }

        #[test]
        fn graph_stays_connected_after_three_losses(
            members in memberships(),
            lost in proptest::collection::vec(0usize..200, 0..NEIGHBOURS),
        ) {
            let mut alive: BTreeSet<NodeId> = members.iter().copied().collect();
            for at in lost {
                alive.remove(&members[at % members.len()]);
            }
            prop_assert_eq!(reached(&members, &alive), alive.len());
        }
    }

    #[test]
    fn up_to_five_members_watch_each_other() {
        let members: Vec<NodeId> = [2, 3, 5, 8, 13].map(NodeId).into();
        assert_eq!(neighbours(&members, NodeId(5)), [2, 3, 8, 13].map(NodeId));
        assert_eq!(neighbours(&members[..2], NodeId(3)), [NodeId(2)]);
        assert_eq!(neighbours(&members[..1], NodeId(2)), []);
        assert_eq!(neighbours(&members, NodeId(4)), [], "not a member");
    }
}
