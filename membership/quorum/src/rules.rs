//! The quorum settings, and what follows from them alone.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use membership_base::NodeId;

use crate::device::Device;

/// The fewest votes that `last_man_standing` expects without a tie breaker.
const LAST_MEN: u32 = 2;

/// Which half of an even split continues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TieBreaker {
    /// The half with the lowest configured node id.
    Lowest,
    /// The half with the highest configured node id.
    Highest,
    /// The half with the first of these nodes. The others do not take its place.
    List(Vec<NodeId>),
}

/// The quorum settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rules {
    /// False if no quorum provider is configured: every partition is then quorate.
    pub enabled: bool,
    /// The local node.
    pub me: NodeId,
    /// The configured nodes and their votes.
    pub votes: BTreeMap<NodeId, u32>,
    /// Those that only vote: they keep nothing of what the cluster does.
    pub votes_only: BTreeSet<NodeId>,
    /// The sum of all votes, or the configured `expected_votes`; with those of the device.
    pub expected_votes: u32,
    /// With two nodes, one is sufficient.
    pub two_node: bool,
    /// Not quorate until all nodes have been seen at the same time.
    pub wait_for_all: bool,
    /// Which half of an even split continues.
    pub tie_breaker: Option<TieBreaker>,
    /// How long a partition must be quorate before it lowers the expected votes.
    pub last_man_standing: Option<Duration>,
    /// The votes of nodes that leave in good order are not expected any longer, but never less than
    /// `expected_votes`.
    pub allow_downscale: bool,
    /// The quorum device.
    pub device: Option<Device>,
}

impl Rules {
    /// Whether a node that has just started has to wait for others. One that was fenced could otherwise
    /// get the votes of an arbiter, and continue with an old configuration in place of the partition that
    /// had it fenced.
    pub fn waits(&self) -> bool {
        self.wait_for_all || self.has_arbiter()
    }

    /// Whether somebody votes who does not know what the cluster has done: a quorum device, or nodes that
    /// only vote. Their votes can be in one partition after the other.
    pub(crate) fn has_arbiter(&self) -> bool {
        self.device.is_some() || !self.votes_only.is_empty()
    }

    /// Whether a partition could have quorum by these rules, with the votes of the device if there is
    /// one, while one without a common member has it by `other` rules and its own votes.
    ///
    /// Nodes that are only in one of the two configurations cannot be such a partition with a device:
    /// they are down or have just started, and wait for the others ([`Rules::waits`]).
    pub(crate) fn may_act_beside(&self, other: &Rules) -> bool {
        let of = |rules: &Rules, node| u64::from(rules.votes.get(node).copied().unwrap_or(0));
        let nodes: BTreeSet<&NodeId> = self.votes.keys().chain(other.votes.keys()).collect();
        let all: u64 = nodes.iter().map(|n| of(self, n).max(of(other, n))).sum();
        let device = self.device.map_or(0, |device| u64::from(device.votes));
        let (least, others) = (self.least_quorum().saturating_sub(device), other.least_quorum());
        let common = nodes.iter().filter(|n| of(self, n) > 0 && of(other, n) > 0);
        let weakest = common.map(|n| of(other, n)).min().unwrap_or(0);
        let needs_all = self.device.is_some() && others + weakest > other.votes_of_all();
        least + others <= all && !needs_all
    }

    /// Whether fewer votes may be expected than there are.
    pub(crate) fn shrinks(&self) -> bool {
        self.last_man_standing.is_some() || self.allow_downscale
    }

    /// The fewest votes that `last_man_standing` expects.
    pub(crate) fn last_men(&self) -> u32 {
        if self.tie_breaker.is_some() { 1 } else { LAST_MEN }
    }

    /// The votes that have to be seen at the same time before nobody waits for more.
    pub(crate) fn votes_to_see(&self) -> u64 {
        let expected = u64::from(self.expected_votes);
        if self.allow_downscale { expected.max(self.votes_of_all()) } else { expected }
    }

    /// Whether these rules have another quorum device, or none where the others have one.
    pub(crate) fn replace_device_of(&self, other: &Rules) -> bool {
        let settings = |rules: &Rules| rules.device.map(|device| device.settings);
        settings(self) != settings(other)
    }

    /// These rules as they are for members that cannot count on the device.
    pub(crate) fn without_device(&self) -> Rules {
        Rules { device: None, ..self.clone() }
    }

    pub(crate) fn votes_of_all(&self) -> u64 {
        self.votes.values().map(|votes| u64::from(*votes)).sum()
    }

    /// The fewest votes with which a partition can be quorate.
    pub(crate) fn least_quorum(&self) -> u64 {
        let expected = u64::from(self.expected_votes);
        let tie = self.tie_breaker.is_some() && expected.is_multiple_of(2);
        expected / 2 + u64::from(!tie)
    }
}
