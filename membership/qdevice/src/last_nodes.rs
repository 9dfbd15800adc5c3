//! The witness's memory of the clusters in which one node was the last to have quorum.
//!
//! After a reboot, that node has the latest CIB, and need not wait for the others. It still fences them. The memory
//! ends with the witness's process; a running node restores it when it reconnects.

use std::collections::BTreeMap;

use membership_base::NodeId;

use crate::decision::Voter;

/// By cluster: the node, and the number of its ring.
#[derive(Clone, Debug, Default)]
pub(crate) struct LastNodes(BTreeMap<String, (NodeId, u64)>);

impl LastNodes {
    /// A node reports that its partition has quorum. Beyond `clusters_max` clusters, a last node waits like any other.
    pub(crate) fn has_quorum(
        &mut self,
        cluster: &str,
        voter: &Voter,
        has_vote: bool,
        clusters_max: usize,
    ) {
        let is_alone = voter.members.len() == 1;
        if !is_alone || self.of(cluster) != Some(voter.id) {
            self.0.remove(cluster);
        }
        if is_alone && has_vote && self.0.len() < clusters_max {
            self.0.insert(cluster.to_owned(), (voter.id, voter.ring.seq));
        }
    }

    pub(crate) fn of(&self, cluster: &str) -> Option<NodeId> {
        self.0.get(cluster).map(|(node, _)| *node)
    }

    /// A node with an earlier ring has lost its stored state, or was reverted.
    pub(crate) fn was_last(&self, cluster: &str, voter: &Voter) -> bool {
        self.0.get(cluster).is_some_and(|(node, ring)| *node == voter.id && *ring <= voter.ring.seq)
    }
}
