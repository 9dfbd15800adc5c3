//! The daemon's files: the CIB, the history, scheduler inputs, transient attributes and lock files.

pub(crate) mod archive;
pub(crate) mod attributes;
pub(crate) mod cib;
mod directory;
pub(crate) mod evidence;
pub(crate) mod history;
pub(crate) mod incidents;
pub(crate) mod last_run;
pub(crate) mod last_standing;
pub(crate) mod latest;
mod lines_backwards;
pub(crate) mod lock;
pub(crate) mod scheduler_inputs;

/// The limit for reading a file of the history or the incident log, in bytes. Only damage makes one this large.
const RECORD_FILE_MAX: u64 = 64 << 20;
