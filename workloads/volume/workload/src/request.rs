//! A request for a volume, from an operator or from a Compose file.

use std::collections::BTreeMap;
use std::net::IpAddr;

use crate::definition::FileSystem;
use crate::job::Backing;

/// A volume to create.
#[derive(Clone, Debug, Default)]
pub struct New {
    pub name: String,
    /// `None` for all of a device.
    pub bytes: Option<u64>,
    /// By default, the first two that can hold a copy.
    pub nodes: Vec<String>,
    pub backing: Backing,
    /// The devices of single nodes, instead of `backing`.
    pub devices: BTreeMap<String, String>,
    /// The addresses of single nodes, instead of those in the cluster's first link.
    pub addresses: BTreeMap<String, IpAddr>,
    pub file_system: FileSystem,
    /// By default, one in `/srv`.
    pub directory: Option<String>,
    /// The node that has data in that directory, which is to be copied.
    pub from: Option<String>,
    /// Without `from`: a node that must get a copy, and be the first to mount the volume.
    pub first: Option<String>,
    /// The resources that are to use it. They are stopped while data is copied.
    pub users: Vec<String>,
    /// A volume that it must be mounted together with.
    pub with: Option<String>,
    pub wipes: bool,
}
