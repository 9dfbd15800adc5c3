//! The work that a procedure asks of one node, and the decisions in it.
//!
//! A job may be repeated at any time, and may come from an outdated record. So it first looks at the [`Host`], does
//! only what is missing, and refuses whatever could destroy data.

mod disks;
mod files;
mod host;
mod inspection;

use serde::{Deserialize, Serialize};

pub use self::disks::{Target, check_identity};
pub use self::host::{
    Act, Configured, Device, Directory, Group, Host, LogicalVolume, Signature, Survey,
};
pub use self::inspection::{Backing, Findings, Inspection, Role};
use crate::definition::{Disk, FileSystem, Standing};

/// The agent's action that runs a job, and its parameter with the job as JSON.
pub const ACTION: &str = "job";
pub const PARAMETER: &str = "CRM_meta_job";
/// The action that runs only [`Job::Inspect`], for a dry run.
pub const SURVEY: &str = crm_api::inquiry::SURVEY;

/// Where a volume is mounted while it is being created.
pub fn staging_directory(name: &str) -> String {
    format!("/run/systole-volumes/{name}")
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Job {
    /// Changes nothing. Its output is the [`Findings`].
    Inspect(Inspection),
    /// Makes the disk, with metadata that says that it has no data.
    Prepare {
        minor: u32,
        target: Target,
    },
    /// The reverse.
    Discard {
        target: Target,
    },
    /// Marks a disk that DRBD does not use.
    SetStanding {
        disk: Disk,
        standing: Standing,
    },
    /// See [`Act::DeclareCurrent`].
    DeclareCurrent {
        name: String,
    },
    /// Declares two blank disks equal, which saves the first sync.
    DeclareInSync {
        name: String,
    },
    Format {
        minor: u32,
        file_system: FileSystem,
        bytes: u64,
    },
    /// Empties and labels the new file system, and copies a directory into it.
    Fill {
        name: String,
        minor: u32,
        source: Option<String>,
        /// Where the volume will be mounted. Releases up to 0.6.0 do not send it.
        #[serde(default)]
        directory: Option<String>,
    },
    /// Renames a directory, and leaves an empty one.
    SetAside {
        directory: String,
        kept: String,
    },
    /// The reverse.
    PutBack {
        directory: String,
        kept: String,
    },
    CheckRoom {
        disk: Disk,
        bytes: u64,
    },
    Extend {
        name: String,
        minor: u32,
        disk: Disk,
        bytes: u64,
    },
    /// Grows the DRBD device and its mounted file system.
    Grow {
        name: String,
        minor: u32,
        file_system: FileSystem,
        directory: String,
        bytes: u64,
    },
}

impl Job {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Job::Inspect(_) => "inspect",
            Job::Prepare { .. } => "prepare",
            Job::Discard { .. } => "discard",
            Job::SetStanding { .. } => "mark",
            Job::DeclareCurrent { .. } => "promote",
            Job::DeclareInSync { .. } => "declare",
            Job::Format { .. } => "format",
            Job::Fill { .. } => "fill",
            Job::SetAside { .. } => "set-aside",
            Job::PutBack { .. } => "put-back",
            Job::CheckRoom { .. } => "check-room",
            Job::Extend { .. } => "extend",
            Job::Grow { .. } => "grow",
        }
    }

    /// Returns the job's output.
    ///
    /// # Errors
    /// What has failed or was refused, with the remedy.
    pub fn run(&self, host: &mut dyn Host) -> Result<String, String> {
        match self {
            Job::Inspect(inspection) => {
                let findings = inspection.run(host)?;
                return serde_json::to_string(&findings).map_err(|error| error.to_string());
            }
            Job::Prepare { minor, target } => disks::prepare(host, *minor, target),
            Job::Discard { target } => disks::discard(host, target),
            Job::SetStanding { disk, standing } => disks::set_standing(host, disk, *standing),
            Job::DeclareCurrent { name } => disks::declare_current(host, name),
            Job::DeclareInSync { name } => disks::declare_in_sync(host, name),
            Job::Format { minor, file_system, bytes } => {
                files::format(host, *minor, *file_system, *bytes)
            }
            Job::Fill { name, minor, source, directory } => {
                files::fill(host, name, *minor, source.as_deref(), directory.as_deref())
            }
            Job::SetAside { directory, kept } => files::set_aside(host, directory, kept),
            Job::PutBack { directory, kept } => files::put_back(host, directory, kept),
            Job::CheckRoom { disk, bytes } => disks::missing_bytes(host, disk, *bytes).map(drop),
            Job::Extend { name, minor, disk, bytes } => {
                disks::extend(host, name, *minor, disk, *bytes)
            }
            Job::Grow { name, minor, file_system, directory, bytes } => {
                files::grow(host, (name, *minor), *file_system, directory, *bytes)
            }
        }?;
        Ok(String::new())
    }
}
