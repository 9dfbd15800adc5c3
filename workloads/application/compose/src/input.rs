//! What the caller provides beside the files: the options of the command, and facts about the cluster.

use std::path::PathBuf;

use application_workload::engine::Engine;
use cib_xml::Doc;
use volume_workload::size;

use crate::host::engines::Engines;

/// Options for a Compose file.
#[derive(Default)]
pub struct Options {
    pub purpose: Purpose,
    /// By default, the one that the application or its Compose project has, or else the one that is installed.
    pub engine: Option<Engine>,
    /// The directory for named volumes; by default, the one that the application has, or else `/srv`.
    pub volumes: Option<PathBuf>,
    /// The prefix of all names; by default, as chosen by Compose.
    pub project: Option<String>,
    /// The files that override the first one, in order; by default, the override file of one with a usual name.
    pub overrides: Option<Vec<PathBuf>>,
    /// The command names no file: they are those of [`compose_files`](crate::compose_files).
    pub is_discovered: bool,
    pub one_off: Option<OneOff>,
    /// Where the data goes that the file does not place; by default, where an earlier deployment has put it.
    pub replicated: Option<Replication>,
    /// Finds the containers and volumes that Compose has left on this host.
    pub survey: Option<fn() -> Engines>,
    /// Every image is pulled again, unless the file has its digest or forbids that.
    pub pull: bool,
    /// Tells a preview which of those pulls would change an image; see [`has_tag_moved`](crate::has_tag_moved).
    pub has_tag_moved: Option<fn(Engine, &str) -> Option<bool>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    /// A service that cannot run in a cluster is skipped.
    #[default]
    Import,
    /// Such a service is an error: the application would be incomplete.
    Deploy,
}

/// Only prepares a command in one service: nothing runs but what that depends on.
pub struct OneOff {
    pub service: String,
    pub with_needs: bool,
}

/// The value of `--replicated`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Replication {
    /// A replicated volume of this size, which the deployment creates.
    Bytes(u64),
    /// The id of an existing resource.
    Storage(String),
}

impl std::str::FromStr for Replication {
    type Err = String;

    /// No id begins with a digit.
    fn from_str(text: &str) -> Result<Replication, String> {
        if text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_') {
            return Ok(Replication::Storage(text.to_owned()));
        }
        size::parse(text).map(Replication::Bytes)
    }
}

/// The cluster that the application is for.
pub struct Cluster<'a> {
    /// Without a cluster, an empty configuration.
    pub cib: &'a Doc,
    /// The node on which the file is read; `None` without a cluster.
    pub local_node: Option<String>,
    /// Empty without a cluster.
    pub nodes: Vec<String>,
    /// The ids of its databases.
    pub databases: Vec<String>,
    /// The nodes on which the bundle with an id has a container.
    pub nodes_running: fn(&Doc, &str) -> Vec<String>,
    /// The value of a resource's secret parameter; `None` if it is missing, or if the user may not read it.
    pub stored_secret: fn(&str, &str) -> Option<String>,
    /// A new name for a service's stored environment and files. The argument is whether there is a cluster.
    pub payload_name: fn(bool) -> String,
}
