//! What the members of a view say about the votes of the quorum device.

use std::collections::BTreeMap;
use std::time::Duration;

use membership_base::{Instant, NodeId};

/// Changes of the verdict in one ring. After these the device is ignored until the next ring, because
/// the numbers for views between two rings are limited.
const CHANGES_MAX: u32 = 500;

/// The quorum device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Device {
    /// Its votes.
    pub votes: u32,
    /// How long the members wait to hear from it after a change of the membership.
    pub timeout: Duration,
    /// Stands for everything else that is configured for it. With other settings it counts as
    /// another device: what members have said about the former one is void.
    pub settings: u64,
    /// Whether a node may still have the votes when the witness has given them to others. The daemon gives
    /// them up before that, but `corosync-qdevice` notices only later that it has lost contact.
    pub may_linger: bool,
}

/// What the members have said in one ring.
#[derive(Clone, Debug, Default)]
pub(crate) struct Said {
    pub(crate) ring: u64,
    /// When waiting for members that have said nothing ends.
    pub(crate) until: Option<Instant>,
    votes: BTreeMap<NodeId, bool>,
    /// How often the verdict has changed.
    pub(crate) changes: u32,
}

impl Said {
    pub(crate) fn new(ring: u64) -> Said {
        Said { ring, ..Said::default() }
    }

    /// The members have another device. What is still under way about the former one has an older
    /// number.
    pub(crate) fn renew(&mut self) {
        *self = Said { changes: self.changes, ..Said::new(self.ring + 1) };
    }

    /// A member has the device's votes, or does not. What was said in another ring is outdated.
    pub(crate) fn hear(&mut self, ring: u64, member: NodeId, vote: bool) {
        if ring == self.ring {
            self.votes.insert(member, vote);
        }
    }

    /// Members that have said nothing do not have the votes.
    pub(crate) fn close(&mut self, ring: u64, members: &[NodeId]) {
        if ring == self.ring {
            members.iter().for_each(|member| _ = self.votes.entry(*member).or_insert(false));
        }
    }

    /// Whether all members have the votes.
    pub(crate) fn is_yes(&self, members: &[NodeId]) -> bool {
        self.changes <= CHANGES_MAX && members.iter().all(|m| self.votes.get(m) == Some(&true))
    }

    /// Whether all members may still turn out to have the votes.
    pub(crate) fn is_open(&self, members: &[NodeId]) -> bool {
        let silent = members.iter().any(|m| !self.votes.contains_key(m));
        silent && self.votes.values().all(|vote| *vote)
    }

    /// The members that have the votes.
    pub(crate) fn holders(&self) -> Vec<NodeId> {
        self.votes.iter().filter(|(_, vote)| **vote).map(|(id, _)| *id).collect()
    }
}
