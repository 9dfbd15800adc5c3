//! The state of an instance, as its driver observes it.

use std::collections::{BTreeMap, BTreeSet};

use crate::liveness::Silence;
use crate::{History, Position, Profile, Quorum, Record};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Replays the log of another server.
    Standby,
    /// Writes the log.
    Primary,
}

/// A method of resynchronizing data with the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repair {
    /// Undo the changes after the fork point.
    Rewind,
    /// Replace the data with a full copy.
    Copy,
}

/// A long-running operation. An instance runs one job at a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Job {
    /// Create an empty database.
    Initialize,
    /// Repair the data from the given node. The server is down.
    Repair(Repair, String),
    /// Flush all dirty pages. All earlier changes to settings are in effect afterwards.
    Checkpoint,
    /// Check that crash recovery would reach this position. The server is down, and nothing is changed.
    Verify(Position),
    /// Move the data aside, and restore the backup of the order `id` in its place: see [`Staged`].
    Restore { id: u64, serial: u64 },
    /// Delete what a restore has made, and put the former data back.
    UndoRestore,
    /// Undo the changes of an adoption, and start the server that ran before, if there was one.
    HandBack,
}

impl Job {
    /// Whether the data directory has no usable database while the job runs.
    pub fn replaces_data(&self) -> bool {
        !matches!(self, Job::Checkpoint | Job::Verify(_))
    }
}

/// A restore that has begun, and is neither finished nor undone. It is durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Staged {
    /// The serial of the record at its beginning.
    pub serial: u64,
    /// The identifier of the restored database, once that is complete. No other database has it.
    pub system: Option<String>,
}

/// Why a job failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobError {
    /// The local data is known to be the cause, so waiting does not help.
    Data(String),
    /// Any other cause, including an unknown one. It never justifies replacing the data.
    Other(String),
}

impl JobError {
    pub fn reason(&self) -> &str {
        match self {
            JobError::Data(reason) | JobError::Other(reason) => reason,
        }
    }
}

/// The state of the data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Data {
    /// Empty or nonexistent.
    Missing,
    /// A job on the directory failed or was interrupted.
    Unusable,
    /// Contains files, but no database.
    Foreign,
    /// Contains a database.
    Present(Files),
}

/// A database on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Files {
    /// See [`Record::system`].
    pub system: String,
    /// The database has log from a promotion that no member performed.
    pub is_tainted: bool,
    /// The repair after which the database has not reached consistency yet. Recovery may need the primary's
    /// log.
    pub unfinished: Option<Repair>,
    /// A lower bound of the log position.
    pub reached: Position,
    /// The highest timeline known to the database.
    pub newest_timeline: u32,
}

/// The log of a running server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Log {
    /// The flush position of a primary, or the replay position of a standby.
    pub position: Position,
    /// The offset up to which a standby has flushed streamed log since its start, or 0.
    pub received: u64,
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
    /// The standby has caught up since it connected.
    pub has_caught_up: bool,
    /// The log offset that the standby has flushed to disk.
    pub flushed: u64,
}

/// The state of the database server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Server {
    /// No process is running.
    Down,
    /// Not answering queries, usually because it is starting.
    Starting(Role),
    /// A stop was requested. A primary counts as a standby once its log is complete and has been sent.
    Stopping(Role),
    Standby {
        log: Log,
        /// Connected to its upstream.
        is_streaming: bool,
        /// Disconnected, and all local log has been replayed.
        is_settled: bool,
    },
    Primary {
        log: Log,
        /// The quorum in the server's settings.
        enforced: Quorum,
        /// The connected standbys.
        links: BTreeMap<String, Link>,
        /// A checkpoint has completed on the current timeline.
        has_checkpoint: bool,
    },
}

impl Server {
    /// `None` if the server is down.
    pub fn role(&self) -> Option<Role> {
        match self {
            Server::Down => None,
            Server::Starting(role) | Server::Stopping(role) => Some(*role),
            Server::Standby { .. } => Some(Role::Standby),
            Server::Primary { .. } => Some(Role::Primary),
        }
    }

    /// `None` unless the server answers queries.
    pub fn log(&self) -> Option<&Log> {
        match self {
            Server::Standby { log, .. } | Server::Primary { log, .. } => Some(log),
            _ => None,
        }
    }
}

/// What a standby's replay has done since the last observation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Replay {
    /// Its process has run, or waits for a processor.
    #[default]
    Active,
    /// Its process has not run: it has no work, or it hangs.
    Inactive,
    /// It is paused, or waits for a conflicting query.
    Held,
    /// It waits for the configured delay of a commit.
    Delayed,
    /// Its process was stopped by a signal or a debugger.
    Suspended,
}

/// Why a running server rejects new connections. A lack of capacity does not count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    pub reason: String,
    /// The reason names the data.
    pub is_damage: bool,
    /// The server has lost its shared memory, which only a restart creates anew.
    pub needs_restart: bool,
}

/// Observations that tell a stalled instance from a slow one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Symptoms {
    /// Describes a write that has been pending for some seconds.
    pub storage_stall: Option<String>,
    /// Why the data cannot be read. It counts as [`Data::Foreign`] meanwhile.
    pub read_error: Option<String>,
    pub rejection: Option<Rejection>,
    pub silence: Option<Silence>,
    pub replay: Replay,
    /// An operator has paused replay.
    pub is_paused: bool,
    /// How often since its start the server has asked its upstream for log that was removed there. It only asks
    /// once it has replayed its own log, and has found no more in the archive.
    pub refusals: u32,
    /// See [`Deadline::is_overdue`](crate::restore_command::Deadline::is_overdue).
    pub has_hung_restore_command: bool,
    /// The upstream's timeline forks before the end of this server's log.
    pub has_forked: bool,
    /// What the outside primary has answered about its history.
    pub lineage: crate::Lineage,
    /// Replay cannot go on, because the primary has raised a limit above this server's. A start raises it too.
    pub has_low_limits: bool,
    /// A standby has a connection to an upstream, even if it does not stream yet.
    pub has_receiver: bool,
    /// Sessions of a primary wait to write its log.
    pub awaits_log: bool,
    /// The oldest commits of a primary that wait for standbys. Each has a name that no other commit has.
    pub waiting_commits: BTreeSet<String>,
    /// Those of [`Decision::probes`](crate::Decision::probes) that have just accepted a replication connection.
    pub reaches: BTreeSet<String>,
    /// `None` until the running server has been examined.
    pub profile: Option<Profile>,
}

/// The observed state of a member's own instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Local {
    pub data: Data,
    /// The database files are not the ones that the stored state describes, as after a restore by hand.
    pub is_replaced: bool,
    pub server: Server,
    /// The node that the server is configured to follow. `None` after a start.
    pub upstream: Option<String>,
    /// The running job.
    pub job: Option<Job>,
    /// The record of the last [`Action::Store`](crate::Action::Store).
    pub stored: Option<Record>,
    /// The serial of the last [`Action::NoteSerial`](crate::Action::NoteSerial), or 0.
    pub noted_serial: u64,
    pub staged: Option<Staged>,
    /// The disk has enough free space for a primary.
    pub has_room: bool,
    pub symptoms: Symptoms,
}

impl Local {
    pub(crate) fn files(&self) -> Option<&Files> {
        match &self.data {
            Data::Present(files) => Some(files),
            _ => None,
        }
    }
}
