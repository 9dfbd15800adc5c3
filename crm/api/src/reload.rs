//! The order to reload a service, and what has come of it.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// The id of a primitive.
    pub resource: String,
    /// The node whose files count, whatever has been edited on the others.
    pub from: Option<String>,
    /// Whether a unit that cannot reload may be restarted for its changed files.
    pub may_restart: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The node whose files were to be copied, with those that have changed.
    pub source: Option<(String, Vec<String>)>,
    /// The command that has tested the configuration, and the nodes on which it has passed.
    pub test: Option<(String, Vec<String>)>,
    /// The other nodes that have the files now.
    pub copied_to: Vec<String>,
    /// The nodes on which the service runs with the files. After a failure, those are the former ones.
    pub reloads: Vec<Reload>,
    /// Each node and directory in which files were saved before they were replaced.
    pub saved: Vec<(String, String)>,
    /// Each with its node. The first has ended the reload, and the others have happened while it was undone.
    pub failures: Vec<(String, Failure)>,
    /// Whether the edits on the source were replaced by the former files.
    pub is_reverted: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reload {
    pub node: String,
    pub is_restart: bool,
    /// False if no check can tell.
    pub is_served: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub kind: FailureKind,
    /// A clause that quotes no file.
    pub reason: String,
    /// The words of the server's test, which may.
    pub detail: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailureKind {
    /// The node has edits of its own.
    Conflict,
    /// The server's test, its reload or its check has failed, so the files are at fault.
    Rejected,
    /// The service has no way to reload, and is not to be restarted.
    CannotReload,
    Other,
}

impl FailureKind {
    pub fn because(self, reason: impl Into<String>) -> Failure {
        Failure { kind: self, reason: reason.into(), detail: None }
    }
}
