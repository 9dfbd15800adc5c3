//! What a node knows about its own CIB: whether it is complete, which changes it contains, and which of them
//! were acknowledged. This is stored with the CIB, and compared at the start of a view.
//!
//! Terms and versions cannot answer these questions. Once a node has lost data, two partitions can use the
//! same numbers for different changes.

use cib_xml::digest;
use membership_base::NodeId;
use serde::{Deserialize, Serialize};

use crate::version::{Term, Version};

/// The number of views with changes that an [`Ancestry`] remembers.
const BRANCHES_MAX: usize = 64;
/// The number of losses that are remembered, including dismissed ones.
const LOSSES_MAX: usize = 64;

/// Whether a node still has everything that it once reported as stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Integrity {
    Complete,
    /// The node started without a CIB. It cannot know whether it is new or was wiped.
    #[default]
    Empty,
    /// The node fell back to an older CIB.
    Damaged,
}

/// Identifies a client's change of the configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChangeId {
    /// Identifies the view of the change, even if its number was used twice.
    pub(crate) branch: u64,
    pub(crate) term: Term,
    /// See [`Version::config`].
    pub(crate) version: (u64, u64),
}

/// A value for [`ChangeId::branch`].
pub(crate) fn branch_of(identity: &impl Serialize) -> u64 {
    let bytes = postcard::to_stdvec(identity).expect("numbers and text can be encoded");
    u64::from_str_radix(&digest::md5_hex(&bytes)[..12], 16).expect("a digest is hexadecimal")
}

/// The changes that a CIB contains.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ancestry {
    /// The last change of each branch, oldest first.
    changes: Vec<ChangeId>,
    /// Changes up to this term may be in the CIB without being listed.
    unlisted: Option<Term>,
}

impl Ancestry {
    /// For a CIB from an operator, from Pacemaker or from an earlier release. Its content counts as one change.
    pub(crate) fn unknown(term: Term, version: Version, config_digest: &str) -> Ancestry {
        let content =
            ChangeId { branch: branch_of(&config_digest), term, version: version.config() };
        Ancestry { changes: vec![content], unlisted: Some(term) }
    }

    pub(crate) fn record(&mut self, change: ChangeId) {
        self.changes.pop_if(|last| last.branch == change.branch);
        self.changes.push(change);

        if self.changes.len() > BRANCHES_MAX {
            let oldest = self.changes.remove(0);
            self.unlisted = self.unlisted.max(Some(oldest.term));
        }
    }

    /// `None` if nobody has configured anything yet.
    pub(crate) fn latest(&self) -> Option<ChangeId> {
        self.changes.last().copied()
    }

    fn last_of(&self, branch: u64) -> Option<&ChangeId> {
        self.changes.iter().find(|last| last.branch == branch)
    }

    /// Whether the CIB certainly has this change.
    pub(crate) fn contains(&self, change: ChangeId) -> bool {
        self.last_of(change.branch).is_some_and(|last| last.version >= change.version)
    }

    /// Whether the CIB certainly does not have this change.
    pub(crate) fn lacks(&self, change: ChangeId) -> bool {
        match self.last_of(change.branch) {
            Some(last) => last.version < change.version,
            None => Some(change.term) > self.unlisted,
        }
    }

    /// Whether the CIB certainly has all changes of another one.
    pub(crate) fn includes(&self, other: &Ancestry) -> bool {
        other.latest().is_none_or(|change| self.contains(change))
    }
}

/// A node had acknowledged changes that the cluster's CIB lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// The node that keeps its former CIB in [`Loss::file_name`].
    pub node: NodeId,
    /// The last of the changes.
    pub(crate) change: ChangeId,
    /// A dismissed loss is remembered, so that a returning node does not report it again.
    pub(crate) is_dismissed: bool,
}

impl Loss {
    /// The name in the CIB directory. Every member can derive it, without asking the node.
    pub fn file_name(&self) -> String {
        let (_, epoch) = self.change.version;
        format!("cib.xml.lost-{epoch}-{:012x}", self.change.branch)
    }
}

/// See the module's documentation. The default describes a node without a CIB.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Provenance {
    pub(crate) integrity: Integrity,
    pub(crate) ancestry: Ancestry,
    /// The latest change that is known to have reached enough disks for an acknowledgement.
    pub(crate) acknowledged: Option<ChangeId>,
    pub(crate) losses: Vec<Loss>,
}

impl Provenance {
    /// Whether this CIB has all changes of another one, and an acknowledged change that the other one lacks. A
    /// change does not count once an operator has accepted its loss.
    pub(crate) fn is_strictly_newer_than(&self, other: &Provenance) -> bool {
        let Some(change) = self.acknowledged else { return false };
        let is_given_up =
            other.losses.iter().any(|loss| loss.is_dismissed && loss.change == change);
        self.ancestry.includes(&other.ancestry) && other.ancestry.lacks(change) && !is_given_up
    }

    /// Adds a loss, or its dismissal.
    pub(crate) fn note_loss(&mut self, loss: Loss) {
        let is_same = |known: &&mut Loss| known.node == loss.node && known.change == loss.change;
        match self.losses.iter_mut().find(is_same) {
            Some(known) => known.is_dismissed |= loss.is_dismissed,
            None => self.losses.push(loss),
        }

        if self.losses.len() > LOSSES_MAX {
            let dismissed = self.losses.iter().position(|loss| loss.is_dismissed);
            self.losses.remove(dismissed.unwrap_or(0));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(view: u64, epoch: u64) -> ChangeId {
        ChangeId { branch: view, term: Term { generation: 0, view }, version: (0, epoch) }
    }

    #[test]
    fn a_higher_version_does_not_imply_the_changes_of_another_branch() {
        let mut ancestry = Ancestry::default();
        for recorded in [change(1, 4), change(1, 5), change(3, 20)] {
            ancestry.record(recorded);
        }

        assert!(ancestry.contains(change(1, 4)));
        assert!(ancestry.lacks(change(1, 6)));
        assert!(ancestry.lacks(change(2, 6)));
    }

    #[test]
    fn a_change_that_is_too_old_to_be_listed_does_not_count_as_lost() {
        let mut ancestry = Ancestry::default();
        for view in 1..200 {
            ancestry.record(change(view, view));
        }

        assert_eq!(ancestry.changes.len(), BRANCHES_MAX);
        assert!(!ancestry.contains(change(1, 1)));
        assert!(!ancestry.lacks(change(1, 1)));
    }
}
