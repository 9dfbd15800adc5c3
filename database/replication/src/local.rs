//! The state of an instance, as its driver observes it.

use std::collections::BTreeMap;

use crate::{History, Position, Quorum, Record};

/// The role of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It applies the log of another server.
    Standby,
    /// It writes the log.
    Primary,
}

/// A way to make data follow the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repair {
    /// Undo the changes after the fork.
    Rewind,
    /// Replace the data.
    Copy,
}

/// Work that takes long. An instance has one job at a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Job {
    /// Create an empty database.
    Initialize,
    /// Repair the data from this node. The server is down.
    Repair(Repair, String),
    /// Write all changed pages. Every setting that was changed before is in effect afterwards.
    Checkpoint,
}

/// The data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Data {
    /// It is empty or does not exist.
    Missing,
    /// A job on it has failed or was interrupted.
    Unusable,
    /// It has files, but no database.
    Foreign,
    /// It has a database.
    Present(Files),
}

/// A database on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Files {
    /// See [`Record::system`].
    pub system: String,
    /// It has run as a primary without the member's decision.
    pub is_tainted: bool,
    /// The repair after which it has not been consistent yet. It may need the primary's log for that.
    pub unfinished: Option<Repair>,
    /// A position that it has at least reached.
    pub reached: Position,
    /// The highest timeline that it knows of.
    pub newest_timeline: u32,
}

/// The log of a running server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Log {
    /// The end of what a primary has flushed, or a standby has applied.
    pub position: Position,
    /// The ancestors of that position's timeline.
    pub history: History,
    /// See [`Report::oldest`](crate::Report::oldest).
    pub oldest: u64,
    /// See [`Report::needs`](crate::Report::needs).
    pub needs: u64,
}

/// A standby, as its primary sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Link {
    /// It has caught up since it connected.
    pub has_caught_up: bool,
    /// The offset up to which it has the log on disk.
    pub flushed: u64,
}

/// The database server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Server {
    /// It has no process.
    Down,
    /// It does not answer queries, usually because it is starting.
    Starting(Role),
    /// It was told to stop.
    Stopping(Role),
    /// It runs as a standby.
    Standby {
        /// Its log.
        log: Log,
        /// It is connected to its upstream.
        is_streaming: bool,
        /// It is not connected, and has applied all of the log that it has.
        is_settled: bool,
    },
    /// It runs as a primary.
    Primary {
        /// Its log.
        log: Log,
        /// The quorum in its settings.
        enforced: Quorum,
        /// The connected standbys.
        links: BTreeMap<String, Link>,
        /// It has made a checkpoint on its current timeline.
        has_checkpoint: bool,
    },
}

impl Server {
    /// Its role, unless it is down.
    pub fn role(&self) -> Option<Role> {
        match self {
            Server::Down => None,
            Server::Starting(role) | Server::Stopping(role) => Some(*role),
            Server::Standby { .. } => Some(Role::Standby),
            Server::Primary { .. } => Some(Role::Primary),
        }
    }

    /// Its log, if it answers queries.
    pub fn log(&self) -> Option<&Log> {
        match self {
            Server::Standby { log, .. } | Server::Primary { log, .. } => Some(log),
            _ => None,
        }
    }
}

/// Everything that a member knows about its own instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Local {
    /// See [`Data`].
    pub data: Data,
    /// See [`Server`].
    pub server: Server,
    /// The node that the server is set to follow. There is none after a start.
    pub upstream: Option<String>,
    /// The running job.
    pub job: Option<Job>,
    /// The record of the last [`Action::Store`](crate::Action::Store).
    pub stored: Option<Record>,
    /// The disk has enough free space for a primary.
    pub has_room: bool,
}

impl Local {
    pub(crate) fn files(&self) -> Option<&Files> {
        match &self.data {
            Data::Present(files) => Some(files),
            _ => None,
        }
    }
}
