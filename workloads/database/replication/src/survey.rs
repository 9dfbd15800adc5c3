//! The check of whether a node can run a database.

use serde::{Deserialize, Serialize};

/// The result for one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Survey {
    /// The reason that the node cannot run the database, with the remedy.
    pub error: Option<String>,
    /// The major version of the server.
    pub version: u32,
    /// The lowest usable ports, starting at the configured one.
    pub free_ports: Vec<u16>,
    /// The port of a server that runs on the data directory.
    pub running_port: Option<u16>,
    /// The path of the data directory.
    pub data_dir: String,
    /// Whether the data directory is missing or empty.
    pub is_empty: bool,
    /// Identifier of the database in the data directory.
    pub system: Option<String>,
    /// Whether that database is configured as a standby.
    pub is_standby: bool,
    /// Whether this agent has managed that database before.
    pub is_managed: bool,
    /// The parameters of that time that an adoption keeps.
    pub parameters: Vec<(String, String)>,
    /// The size of that database.
    pub data_bytes: u64,
    /// The free space for the data directory.
    pub free_bytes: u64,
    /// What an adoption would change about the server.
    pub changes: Vec<String>,
    /// Why an adoption cannot work, or the settings of a [trial](crate::names::TRIAL), each with the remedy.
    pub obstacles: Vec<String>,
    /// Describes some unlogged tables with content, which a start as a standby empties.
    pub unlogged: Vec<String>,
    /// Settings from the running server's command line, which an adoption has to keep.
    pub options: Vec<(String, String)>,
}

impl Survey {
    /// The output of the agent's action `survey`.
    pub fn encode(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// The inverse of [`Survey::encode`].
    pub fn decode(text: &str) -> Option<Survey> {
        serde_json::from_str(text).ok()
    }
}
