//! The result of a translation.

use std::collections::{BTreeMap, BTreeSet};

use application_workload::application::Definition;
use application_workload::application::history::ProjectFiles;
use application_workload::application::relocation::Relocation;
use application_workload::remnants::Beginnings;
use crm_api::secret::Change;
use volume_workload::request::New;

pub struct Translation {
    /// The application as the file describes it.
    pub definition: Definition,
    /// The application as the cluster has it.
    pub previous: Definition,
    pub source: Source,
    /// The line of the file at which its services begin.
    pub line: usize,
    /// Whether an import has skipped a service that cannot run in a cluster.
    pub is_incomplete: bool,
}

/// What a Compose file means beside its resources and constraints.
#[derive(Clone, Debug, Default)]
pub struct Source {
    pub name: String,
    /// The ids of the bundles.
    pub services: Vec<String>,
    /// The secrets that the cluster does not have yet.
    pub secrets: Vec<Change>,
    /// The changes in those secrets, one per line and without values.
    pub changes: Vec<String>,
    /// The services whose changed environment or files are among those lines.
    pub described: BTreeSet<String>,
    /// The services for whose images the registry is asked even if the name is unchanged.
    pub refreshed: BTreeSet<String>,
    /// For each of those, whether the registry has another image than the one in use, if that is known.
    pub has_new_image: BTreeMap<String, bool>,
    /// The images that services take over from Compose, each as a [`Pulled`](cib_model::container::Pulled).
    pub kept: BTreeMap<String, String>,
    /// The builds that services without a digest had when they were removed, each as the image's ids.
    pub removed_builds: BTreeMap<String, String>,
    /// Describes the containers of Compose that go on writing to data which a service would write to as well.
    pub second_writers: Vec<String>,
    /// Describes the data and settings of Compose that a deployment would not carry over, each with a remedy.
    pub left_behind: Vec<String>,
    /// The data that is new to the application. Only the nodes know whether Compose has some for it.
    pub beginnings: Beginnings,
    /// A service has a command among its secrets.
    pub has_stored_commands: bool,
    /// Describes the containers that share a network with the services, but would not follow them to another node.
    pub outsiders: Vec<String>,
    /// The merged Compose file, as a revision keeps it.
    pub file: serde_json::Value,
    /// The files of the project, and the node that has them.
    pub files: ProjectFiles,
    pub node: Option<String>,
    /// The node whose disk has the data in each path.
    pub data: BTreeMap<String, String>,
    /// The directories on shared storage. The agent does not create those, because a node may lack the storage.
    pub shared_directories: BTreeSet<String>,
    /// The replicated volumes. The definition is complete only if they exist.
    pub volumes: Vec<New>,
    /// Set if the application keeps its data on one storage resource.
    pub relocation: Option<Relocation>,
}
