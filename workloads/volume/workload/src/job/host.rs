//! What a job can see of a node, and do there. The agent implements this, and so does the simulator.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::definition::FileSystem;
use crate::report::State;

/// Each error says what has failed.
pub trait Host {
    /// Loads DRBD's module if it can.
    fn survey(&mut self) -> Result<Survey, String>;

    /// Whether a program is installed. One with an absolute path, or else in the usual directories.
    fn has_program(&mut self, program: &str) -> bool;

    fn has_address(&mut self, address: IpAddr) -> bool;

    fn groups(&mut self) -> Result<Vec<Group>, String>;
    /// One of [`Host::groups`]. A host may be able to read it although it cannot read all.
    fn group(&mut self, name: &str) -> Result<Option<Group>, String> {
        Ok(self.groups()?.into_iter().find(|group| group.name == name))
    }

    /// `None` if there is no such block device.
    fn device(&mut self, path: &str) -> Result<Option<Device>, String>;

    fn directory(&mut self, path: &str) -> Result<Directory, String>;

    /// The space that the files below a directory take.
    fn used_bytes(&mut self, path: &str) -> Result<u64, String>;

    /// `None` if the DRBD resource is down.
    fn drbd(&mut self, name: &str) -> Result<Option<State>, String>;

    /// The effect is on disk when this returns.
    fn act(&mut self, act: Act<'_>) -> Result<(), String>;
}

#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// As `uname -n` prints it.
    pub host_name: String,
    pub has_module: bool,
    /// DRBD's resources, from its configuration files and from the kernel.
    pub resources: Vec<Configured>,
    /// The TCP ports on which something listens.
    pub ports: BTreeSet<u16>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Configured {
    pub name: String,
    /// Its file is the one that Systole writes for a volume of that name.
    pub is_ours: bool,
    pub minors: BTreeSet<u32>,
    pub ports: BTreeSet<u16>,
}

/// A volume group of LVM.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    pub name: String,
    pub free_bytes: u64,
    pub volumes: Vec<LogicalVolume>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogicalVolume {
    pub name: String,
    pub bytes: u64,
    pub tags: Vec<String>,
}

#[derive(Clone, Debug, Default)]
pub struct Device {
    /// A path that does not depend on the order in which disks are found, if there is one.
    pub stable_path: String,
    pub bytes: u64,
    /// It is mounted, or held by another device.
    pub is_busy: bool,
    pub signatures: Vec<Signature>,
}

/// The sign of a file system, partition table or other content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signature {
    pub kind: String,
    pub uuid: String,
}

impl Signature {
    pub fn drbd(mark: u64) -> Signature {
        Signature { kind: "drbd".to_owned(), uuid: format!("{mark:x}") }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Directory {
    Missing,
    Empty,
    Filled,
    /// This device is mounted there.
    Mounted(String),
    /// A file or a link, or a directory with mounts below it.
    Unsuitable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act<'a> {
    CreateLogical {
        group: &'a str,
        name: &'a str,
        bytes: u64,
        tag: &'a str,
    },
    ActivateLogical {
        device: &'a str,
    },
    ExtendLogical {
        device: &'a str,
        bytes: u64,
    },
    RemoveLogical {
        device: &'a str,
    },
    /// Erases all signatures.
    Wipe {
        device: &'a str,
    },
    /// The new metadata has the mark 0.
    CreateMetadata {
        minor: u32,
        device: &'a str,
    },
    Mark {
        minor: u32,
        device: &'a str,
        mark: u64,
    },
    ChangeMark {
        device: &'a str,
        mark: u64,
    },
    /// Makes a lone secondary's copy the current one.
    DeclareCurrent {
        name: &'a str,
        is_outdated: bool,
    },
    /// Notes where the metadata is. If the device has grown while DRBD was down, moves it to the new end.
    TrackMetadata {
        name: &'a str,
        minor: u32,
    },
    DeclareInSync {
        name: &'a str,
    },
    GrowDrbd {
        name: &'a str,
    },
    MakeFileSystem {
        device: &'a str,
        kind: FileSystem,
        bytes: u64,
    },
    GrowFileSystem {
        device: &'a str,
        directory: &'a str,
        kind: FileSystem,
        bytes: u64,
    },
    /// Gives a directory the SELinux label that belongs to the path `like`. Does nothing on a host without SELinux.
    Label {
        path: &'a str,
        like: &'a str,
    },
    /// Copies the content, owner and mode. `to` cannot be unmounted meanwhile.
    CopyDirectory {
        from: &'a str,
        to: &'a str,
    },
    Rename {
        from: &'a str,
        to: &'a str,
    },
    MakeDirectory {
        path: &'a str,
    },
    /// Fails unless it is empty.
    RemoveDirectory {
        path: &'a str,
    },
}
