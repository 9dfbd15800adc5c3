//! Data that a change of `data_dir` has left behind.

use serde::{Deserialize, Serialize};

/// The data of a node is still in the directory in which its server last ran, and not in the configured one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MovedData {
    pub former: String,
    pub configured: String,
}

impl MovedData {
    /// What the node reports as its problem.
    pub fn describe(&self) -> String {
        format!("its data is in {}, but data_dir is now {}", self.former, self.configured)
    }
}
