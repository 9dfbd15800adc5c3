//! The work that the machines ask of their driver, and its results.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use cib_model::server_check::Reaction;
use crm_api::inquiry::Listener;
use crm_api::reload::Failure;

use crate::ports::Endpoint;
use crate::server::Server;
use crate::tree::{Digests, Named, Revision, Tree};

/// The action with which the executor has a running server read its files. Unlike `reload`, it leaves the monitors alone.
pub const RELOAD: &str = "reload-service";
/// Its parameter that allows the restart of a unit that cannot reload.
pub const MAY_RESTART: &str = "CRM_meta_may_restart";
/// Its output after such a restart.
pub const RESTARTED: &str = "restarted";

/// Each job has exactly one result.
#[derive(Debug)]
pub enum Job {
    /// Ends with [`Done::Listeners`].
    FindListeners,
    /// Ends with [`Done::Asked`].
    Ask(Ask),
    /// Ends with [`Done::Files`]. There is at most one at a time.
    Files(Arc<Server>, FileJob),
}

#[derive(Debug)]
pub struct Ask {
    pub server: String,
    pub number: u64,
    pub question: Question,
    pub timeout: Duration,
    /// The server's processes, which show whether the host holds it up.
    pub processes: Vec<i32>,
}

#[derive(Debug)]
pub enum Question {
    Endpoints(Vec<Endpoint>),
    /// It is told the first of the addresses that the host has.
    Command {
        line: String,
        addresses: Vec<IpAddr>,
    },
}

#[derive(Debug)]
pub enum FileJob {
    /// Looks at the files. The first scan also undoes a [`FileJob::Try`] that a crash has interrupted.
    ///
    /// A scan that is not thorough may assume that the server uses the same paths as before, if none has changed.
    Scan {
        is_thorough: bool,
    },
    /// Reads the named files, either as they are now or as they are in the revision.
    Read {
        is_of_revision: bool,
    },
    /// Puts these files in place until a commit or an undo, and then runs the server's test.
    Try {
        files: Option<Arc<Tree>>,
        overwrites_edits: bool,
        is_running: bool,
    },
    Commit {
        revision: Revision,
        files: Arc<Tree>,
    },
    /// Brings the files from before the try back. With `reverts_edits`, those of the revision replace the user's.
    Undo {
        reverts_edits: bool,
    },
}

#[derive(Debug)]
pub enum Done {
    Listeners(Vec<Listener>),
    /// With one reaction for each endpoint, or for the command.
    Asked {
        server: String,
        number: u64,
        reactions: Vec<Reaction>,
    },
    Files(Result<FileResult, Failure>),
}

#[derive(Debug)]
pub enum FileResult {
    /// `evident` is `None` if the files could not be found out, and `named` if there are none.
    Scanned {
        evident: Option<Digests>,
        named: Option<Result<Named, String>>,
    },
    Read(Tree),
    /// `test` is the command that has passed. `saved` is a directory with files that have no other copy.
    Changed {
        test: Option<String>,
        saved: Option<String>,
    },
}
