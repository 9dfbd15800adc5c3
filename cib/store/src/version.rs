//! The three numbers that order the states of a CIB.

use std::fmt;

use cib_xml::{Doc, NodeId};
use serde::{Deserialize, Serialize};

/// Version of a CIB; later states compare greater.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Version {
    /// Set by administrators; never changed by the cluster except on erasing and upgrading.
    pub admin_epoch: u64,
    /// Incremented by every configuration change.
    pub epoch: u64,
    /// Incremented by every other change, and reset to 0 with each epoch.
    pub num_updates: u64,
}

impl Version {
    /// The version in the root element of `doc`; missing or invalid numbers count as 0.
    pub fn of(doc: &Doc) -> Version {
        let root = doc.root();
        let get = |name| root.attr(name).and_then(|v| v.parse().ok()).unwrap_or(0);
        Version {
            admin_epoch: get("admin_epoch"),
            epoch: get("epoch"),
            num_updates: get("num_updates"),
        }
    }

    /// Writes the version to the root element of `doc`.
    pub fn write(self, doc: &mut Doc) {
        let root: NodeId = doc.root_id();
        doc.set_attr(root, "admin_epoch", &self.admin_epoch.to_string());
        doc.set_attr(root, "epoch", &self.epoch.to_string());
        doc.set_attr(root, "num_updates", &self.num_updates.to_string());
    }

    /// Whether both versions have the same configuration.
    pub fn same_config(self, other: Version) -> bool {
        self.config() == other.config()
    }

    /// The part that counts changes of the configuration.
    pub fn config(self) -> (u64, u64) {
        (self.admin_epoch, self.epoch)
    }
}

/// The last quorate view that a CIB state was part of; later terms compare greater.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Term {
    /// Incremented when a partition that is quorate without a majority learns that all other nodes are down.
    /// It then outranks any views those nodes formed on their own.
    pub generation: u64,
    /// The view id, or a higher number.
    pub view: u64,
}

/// Metadata stored with a CIB state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Standing {
    pub(crate) term: Term,
    /// The version of the last change in a quorate view.
    pub(crate) committed: Version,
    /// A generation later than the term's that other nodes may have started; 0 if none.
    #[serde(default)]
    pub(crate) reserved: u64,
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.admin_epoch, self.epoch, self.num_updates)
    }
}
