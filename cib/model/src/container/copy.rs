//! What a deployment asks of the node that has an application's data, to get that onto storage that moves.
//!
//! These types are in the records of deployments, so a new field needs a default.

use serde::{Deserialize, Serialize};

/// The container agent's internal action, and its parameter with a [`Job`] as JSON.
pub const ACTION: &str = "copy-data";
pub const PARAMETER: &str = "CRM_meta_job";

/// Where an application keeps the data that its file does not place otherwise.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Storage {
    /// The resource that the services run with.
    pub id: String,
    pub mount_point: String,
    /// The application's own directory below that.
    pub directory: String,
}

/// A file or directory to copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transfer {
    pub origin: Origin,
    pub destination: String,
    /// The paths in it that are mounted by themselves too, relative to it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inner_mounts: Vec<String>,
    /// Whether [`Step::Retire`] takes the origin out of service. It is kept in [`ORIGINALS`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sets_origin_aside: bool,
}

/// Where the originals are kept. On another file system, they are in [`ORIGINALS_ELSEWHERE`] at the top of that.
pub const ORIGINALS: &str = "/var/lib/systole-originals";
pub const ORIGINALS_ELSEWHERE: &str = ".systole-originals";

/// The link that replaces an origin leads to this prefix, followed by the path of the copy. Nothing can be created in
/// `/proc`, so no engine can start a container on an empty directory in its place.
pub const MOVED_PREFIX: &str = "/proc/moved-to";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Origin {
    Path(String),
    Volume { engine: String, name: String },
}

impl Origin {
    /// The source of a mount of it.
    pub fn source(&self) -> &str {
        match self {
            Origin::Path(path) => path,
            Origin::Volume { name, .. } => name,
        }
    }
}

/// A container that runs the application outside the cluster, as Compose starts it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlainContainer {
    /// `podman` or `docker`.
    pub engine: String,
    pub name: String,
    pub is_running: bool,
    pub starts_at_boot: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    pub step: Step,
    /// The same in all jobs of one deployment, and in no other. It is part of file names.
    pub token: String,
    pub storage: Storage,
    pub transfers: Vec<Transfer>,
    pub containers: Vec<PlainContainer>,
}

/// No step changes the contents of an origin, and each may be repeated. The output of the last two is a remark for the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Step {
    /// Changes nothing, and fails if the copy would.
    Check,
    /// Stops the containers, and copies. A destination appears only once all copies are complete and on disk.
    Copy,
    /// Ends the copy, sets aside what it has completed, and starts the containers again.
    Abandon,
    /// Keeps the containers from starting at boot, and sets the origins aside, because they are outdated now.
    Retire,
}

impl Step {
    pub fn name(self) -> &'static str {
        match self {
            Step::Check => "check",
            Step::Copy => "copy",
            Step::Abandon => "abandon",
            Step::Retire => "retire",
        }
    }
}

/// Names the data that a container keeps at a path of its image's volumes. The digest keeps `/a_b` and `/a/b` apart.
pub fn image_volume_name(container: &str, path: &str) -> String {
    let readable = path.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    let digest = cib_xml::digest::md5_hex(path.as_bytes());
    format!("{container}{readable:.100}-{digest:.6}")
}
