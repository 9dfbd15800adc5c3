//! The state of the shared disks through which nodes are fenced.
//!
//! A node's fencer gives a built-in agent an [`Inspection`], and gets a [`Report`]. The node then tells its peers what
//! they need of it, as [`SharedDisks`]. That type is part of the wire format.

#![forbid(unsafe_code)]

mod inspection;

use std::collections::BTreeMap;

pub use inspection::{DerivedKeys, Inspection, Report, Task};
use serde::{Deserialize, Serialize};

/// What one node says about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedDisks {
    pub sbd: Sbd,
    /// By fence device.
    pub devices: BTreeMap<String, Access>,
}

/// Whether a node obeys messages on SBD disks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Sbd {
    #[default]
    Off,
    /// It should, but cannot be relied on to. Has the reason, with its remedy.
    Unusable(String),
    Watching {
        disks: Vec<Disk>,
        msgwait_s: u32,
    },
}

/// How a node sees the disks of one fence device.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    /// The reservation key with which it was last unfenced.
    pub key: Option<u64>,
    /// Whether the cluster lets it run resources that need the disks.
    pub is_unfenced: bool,
    /// Empty until they have been inspected.
    pub disks: Vec<Disk>,
    /// The ids of the disks behind each path that a resource uses.
    pub used: BTreeMap<String, Vec<String>>,
    /// The number of a repair in which it may be about to register its key.
    pub repair: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disk {
    /// The configured path.
    pub name: String,
    /// The same on all hosts: the WWID, or the UUID in the SBD header.
    pub id: Option<String>,
    pub condition: Condition,
}

/// A disk, from one node's point of view. An SBD disk is sound or unreachable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    Sound,
    /// These paths are down, and will have to be registered when they return.
    PathsDown(Vec<String>),
    /// The node is registered, but any host can write.
    Unreserved,
    /// These paths work, but are not registered.
    PathsMissing(Vec<String>),
    /// It has neither the node's key nor a reservation, as after a restart of the array.
    Forgotten,
    /// It is reserved, and lacks the node's key.
    Excluded,
    Unreachable(String),
}

impl Condition {
    pub fn has_key(&self) -> bool {
        !matches!(self, Condition::Forgotten | Condition::Excluded | Condition::Unreachable(_))
    }

    /// A fence leaves [`Condition::Excluded`], which is never repaired.
    pub fn needs_registration(&self) -> bool {
        matches!(self, Condition::Forgotten | Condition::PathsMissing(_))
    }

    pub fn is_unreserved(&self) -> bool {
        matches!(self, Condition::Forgotten | Condition::Unreserved)
    }
}

impl Access {
    pub fn any(&self, applies: impl Fn(&Condition) -> bool) -> bool {
        self.disks.iter().any(|disk| applies(&disk.condition))
    }
}
