//! Where a path is: on every host, on one node's disk, or on a storage resource.

use std::path::Path;

use anyhow::ensure;
use application_workload::application::{Definition, parameter};
use application_workload::engine::{Engine, Quirks};
use cib_xml::{Doc, Node};
use common_text::command;

use crate::model::extension::Home;
use crate::model::mount::Mount;
use crate::model::project::Project;
use crate::model::service::Service;

/// What is below these belongs to the host, even if a service writes to it.
const SYSTEM: [&str; 10] =
    ["/bin", "/boot", "/etc", "/lib", "/lib64", "/run", "/sbin", "/usr", "/var/log", "/var/run"];

pub(super) fn is_system(path: &str) -> bool {
    SYSTEM.iter().any(|root| Path::new(path).starts_with(root))
}

/// The node whose disk has the data that another application keeps in a path, or in a volume of the runtime.
pub(crate) fn node_of_other_application(
    cib: &Doc,
    application: &str,
    source: &str,
) -> Option<String> {
    let mut names = application_workload::application::names(cib);
    names.retain(|name| name != application);
    let mut services = names.iter().flat_map(|name| Definition::of(cib, name, &[]).services);
    services.find_map(|service| service.data_nodes().remove(source))
}

/// Paths that describe a host or lead to its services. Every node has its own.
const OF_HOST: [&str; 13] = [
    "/dev",
    "/etc/localtime",
    "/etc/timezone",
    "/lib/modules",
    "/proc",
    "/run/dbus",
    "/run/systemd",
    "/run/udev",
    "/sys",
    "/var/lib/containers",
    "/var/lib/docker",
    "/var/run/dbus",
    "/tmp/.X11-unix",
];

/// The same, but only these paths themselves, and what is below them if it is mounted read-only.
const OF_HOST_IF_READ: [&str; 5] = ["/etc", "/run", "/usr", "/var/log", "/var/run"];

/// The runtimes' own volumes, which have data although they are below paths of the host.
const RUNTIME_VOLUMES: [&str; 2] =
    [Quirks::of(Engine::Docker).volume_directory, Quirks::of(Engine::Podman).volume_directory];

/// File systems that all nodes which mount them see alike.
pub(crate) const SHARED: [&str; 9] =
    ["ceph", "cifs", "fuse.ceph-fuse", "fuse.glusterfs", "gfs2", "nfs", "nfs4", "ocfs2", "smb3"];

pub(crate) fn is_of_host(path: &str, mount: &Mount) -> bool {
    belongs_to_host(path, mount.is_read_only())
}

/// As [`is_of_host`], for a mount that is not in the file.
pub(super) fn belongs_to_host(path: &str, is_read_only: bool) -> bool {
    let is_below = |roots: &[&str]| roots.iter().any(|root| Path::new(path).starts_with(root));
    if is_below(&RUNTIME_VOLUMES) && !RUNTIME_VOLUMES.contains(&path) {
        return false;
    }

    let is_socket = path.ends_with(".sock") && is_below(&["/run", "/var/run"]);
    let is_root = ["/", "/tmp"].contains(&path) || OF_HOST_IF_READ.contains(&path);
    is_socket || is_root || is_below(&OF_HOST) || (is_read_only && is_below(&OF_HOST_IF_READ))
}

/// Where a runtime with its default settings has the data of a volume on this host.
pub(crate) fn runtime_directory(name: &str) -> Option<String> {
    let mut directories = RUNTIME_VOLUMES.iter().map(|root| format!("{root}/{name}/_data"));
    directories.find(|directory| Path::new(directory).is_dir())
}

/// The resource with this id; `None` without a cluster.
pub(crate) fn storage<'a>(project: &Project<'a>, id: &str) -> anyhow::Result<Option<Node<'a>>> {
    let found = project.resource(id);
    ensure!(
        found.is_some() || project.cluster.nodes.is_empty(),
        "the storage {id} does not exist; create that resource first"
    );
    Ok(found)
}

/// The `Filesystem` resources in an element, with their directories.
pub(crate) fn file_systems(within: Node<'_>) -> impl Iterator<Item = (Node<'_>, &str)> {
    let primitives =
        within.descendants().filter(|element| element.attr("type") == Some("Filesystem"));
    primitives.filter_map(|primitive| Some((primitive, parameter(primitive, "directory")?)))
}

pub(crate) fn enclosing_clone(resource: Node<'_>) -> Option<Node<'_>> {
    std::iter::successors(Some(resource), |inner| inner.parent())
        .find(|outer| matches!(outer.name(), "clone" | "master"))
}

/// Where a path is, as far as the cluster's resources or this host's mounts show it.
pub(crate) fn detected_home(project: &Project<'_>, path: &str) -> Option<Home> {
    let resources = cib_model::section(project.cluster.cib.root(), "resources").into_iter();
    let managed = resources
        .flat_map(file_systems)
        .filter(|(_, directory)| Path::new(path).starts_with(directory));
    if let Some((primitive, _)) = managed.max_by_key(|(_, directory)| directory.len()) {
        return Some(Home::Storage(primitive.attr("id")?.to_owned()));
    }

    project.cluster.local_node.as_ref()?;
    let mounts = (project.host.mounts)().ok()?;
    let kind = common_fs::mounts::enclosing(&mounts, Path::new(path))?.kind.as_str();
    SHARED.contains(&kind).then_some(Home::Shared)
}

pub(crate) fn use_storage(
    project: &Project<'_>,
    service: &mut Service,
    path: &str,
    id: &str,
) -> anyhow::Result<()> {
    let is_replicated = project.replicated.as_ref().is_some_and(|storage| storage.id == id);
    let is_planned = is_replicated && project.cluster.cib.root().find_id(id).is_none();
    let resource = if is_planned { None } else { storage(project, id)? };
    let directories: Vec<&str> =
        resource.into_iter().flat_map(file_systems).map(|(_, directory)| directory).collect();
    ensure!(
        directories.is_empty()
            || directories.iter().any(|directory| Path::new(path).starts_with(directory)),
        "{path} is not on the storage {id}, which is mounted at {}",
        directories.join(" and ")
    );

    let clone = resource.and_then(enclosing_clone).and_then(|clone| clone.attr("id"));
    ensure!(
        service.is_single() || clone.is_some(),
        "{id} is on one node at a time, but the service has several replicas"
    );
    // The file is read again once the volume exists.
    if is_planned {
        return Ok(());
    }
    if clone.is_none() && resource.is_some_and(|resource| !is_sticky(project, resource)) {
        service.notes.push(format!(
            "{id} has no stickiness, so it may move with {} whenever a node leaves or joins; run {}",
            if is_replicated { &project.name } else { &service.name },
            command!("systole resource meta {} resource-stickiness=100", id)
        ));
    }

    service.storage.insert(clone.unwrap_or(id).to_owned());
    // By this the services of volumes that move together are known to stay together.
    service.storage.insert(
        clone.unwrap_or(volume_workload::resources::leader(project.cluster.cib, id)).to_owned(),
    );
    Ok(())
}

/// Whether the operator has chosen a stickiness for a resource, whatever its value.
fn is_sticky(project: &Project<'_>, resource: Node<'_>) -> bool {
    let group = resource.parent().filter(|parent| parent.name() == "group");
    let owners =
        [Some(resource), group, cib_model::section(project.cluster.cib.root(), "rsc_defaults")];
    let mut pairs = owners.into_iter().flatten().flat_map(Node::descendants);
    pairs.any(|pair| pair.attr("name") == Some("resource-stickiness"))
}
