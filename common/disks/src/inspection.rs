//! The action with which the daemon inspects disks. It runs in an agent, because any command to a disk may hang.
//!
//! After an upgrade of the package, the agent is newer than the daemon. So fields may only be added.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::Disk;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Inspection {
    pub task: Task,
    /// [`Report::verified`] of the previous inspection.
    pub verified: Vec<String>,
    /// Block devices, or directories of them, that resources use.
    pub used: BTreeSet<String>,
    /// Whether to fill in [`Report::derived`].
    pub derives_keys: bool,
}

/// What to do before the disks are read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Task {
    #[default]
    Read,
    /// Register this node where that is needed. No command is sent after this time of the wall clock.
    Register { not_after_ms: u64 },
    /// Reserve the unreserved disks that have all of these keys.
    Reserve { with_keys: BTreeSet<u64> },
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    pub key: Option<u64>,
    pub disks: Vec<Disk>,
    /// The keys on each unreserved disk.
    pub unreserved: Vec<BTreeSet<u64>>,
    /// Digests of the states in which all paths to a disk were found registered. That test writes to the array, so
    /// it is not repeated until something changes.
    pub verified: Vec<String>,
    /// See [`crate::Access::used`].
    pub used: BTreeMap<String, Vec<String>>,
    /// By node.
    pub derived: BTreeMap<String, DerivedKeys>,
    /// Why the task has failed.
    pub failures: Vec<String>,
}

/// The keys that `fence_scsi` would derive for a node now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DerivedKeys {
    pub by_position: u64,
    pub by_name: u64,
}

impl Inspection {
    pub const ACTION: &str = "inspect";
    /// The agent's option that carries it.
    pub const OPTION: &str = "inspection";

    pub fn encode(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    pub fn decode(text: &str) -> Result<Inspection, String> {
        serde_json::from_str(text).map_err(|error| format!("the inspection is malformed: {error}"))
    }
}

impl Report {
    pub fn encode(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    pub fn decode(text: &str) -> Result<Report, String> {
        serde_json::from_str(text)
            .map_err(|error| format!("the agent's report is malformed: {error}"))
    }
}
