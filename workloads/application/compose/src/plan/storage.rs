//! Decides where the data of each mount is, so that no service fails over to an empty or stale directory.
//!
//! Unless the file or the cluster shows that a path moves or is shared, it is on one node's disk, and the service
//! stays on that node.

use std::collections::BTreeSet;
use std::path::Path;

use admin_ops::workloads::application::Source;
use anyhow::{Context, bail, ensure};
use application_workload::application::{image_volumes, parameter};
use cib_model::container::VOLUMES;
use cib_xml::Node;
use common_text::command;
use resource_agents_agents::container_spec::Volume;

use super::extension::{self, Home};
use super::mounts::{Mount, Origin};
use super::networks::external_name;
use super::options::text;
use super::relocation::{self, Relocator};
use super::service::{Service, as_options};
use super::sharing::Use;
use super::{Engine, Project, Purpose, files, others, replicated};
use crate::yaml::YamlNode;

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
    ["/var/lib/docker/volumes", "/var/lib/containers/storage/volumes"];
/// File systems that all nodes which mount them see alike.
const SHARED: [&str; 9] =
    ["ceph", "cifs", "fuse.ceph-fuse", "fuse.glusterfs", "gfs2", "nfs", "nfs4", "ocfs2", "smb3"];

/// A mount's data.
pub(super) struct Data {
    /// A path on the host, or the name of a volume of the runtime.
    pub(super) source: String,
    pub(super) volume: Volume,
    pub(super) home: Option<Home>,
    pub(super) movable: Movable,
}

/// What `--replicated` can do with data that has no home.
pub(super) enum Movable {
    /// The file, or `--volumes`, says where it is.
    No,
    Path,
    Volume(Named),
}

pub(super) struct Named {
    /// Unique in the application.
    pub(super) key: String,
    /// Where the cluster keeps it otherwise; `None` if it is external.
    pub(super) directory: Option<String>,
    /// What Compose calls it; `None` if it is anonymous.
    pub(super) runtime_name: Option<String>,
    /// Empty, or with a leading slash.
    pub(super) subpath: String,
    pub(super) seed: Option<String>,
}

/// What decides the node of a service's data.
struct Nodes {
    /// Where the data of its earlier mounts is.
    of_data: Option<String>,
    /// See [`node_of_peers`].
    of_peers: Option<String>,
}

pub(super) fn place(
    project: &Project<'_>,
    services: &mut [Service],
    mut relocator: Option<&mut Relocator<'_>>,
    source: &mut Source,
    notes: &mut Vec<String>,
) -> anyhow::Result<()> {
    let mounts =
        services.iter().flat_map(|service| &service.mounts).filter(|mount| !mount.is_read_only());
    let written: Vec<String> = mounts
        .filter_map(|mount| match &mount.origin {
            Origin::Path { path, .. } if !is_of_host(path, mount) => Some(path.clone()),
            _ => None,
        })
        .collect();

    let node_of_peers = node_of_peers(project, services);

    for service in services.iter_mut() {
        let mut nodes = Nodes { of_data: None, of_peers: node_of_peers.clone() };
        for mount in std::mem::take(&mut service.mounts) {
            let place =
                format!("line {}: the mount at {} of {}", mount.line, mount.target, service.name);
            let Some(mut data) =
                data_of(project, service, &mount, &written).context(place.clone())?
            else {
                continue;
            };
            if let Some(relocator) = &mut relocator {
                relocator.adopt(service, &mount, &mut data).context(place.clone())?;
            }
            add(project, service, &mount, data, source, &mut nodes).context(place)?;
        }

        if let Some(node) = nodes.of_data {
            let allowed = &mut service.extension.nodes;
            ensure!(
                allowed.is_empty() || allowed.contains(&node),
                "line {}: {} has data on {node}, which is not among its x-systole.nodes, or its placement",
                service.line,
                service.name
            );
            *allowed = vec![node];
            service.is_pinned = true;
            ensure!(
                service.allowed_nodes(project).is_none_or(|nodes| !nodes.is_empty()),
                "line {}: {} has data on {}, which its placement excludes; move the data, or change the placement",
                service.line,
                service.name,
                service.extension.nodes.concat()
            );
        }
    }

    notes.extend(stranded(project, services));
    match relocator {
        Some(relocator) => relocator.gather(services),
        None => Ok(()),
    }
}

/// The node to which data binds a service of another application that shares a network with this one.
fn node_of_peers(project: &Project<'_>, services: &[Service]) -> Option<String> {
    let own = services.iter().flat_map(|service| &service.networks);
    let own: Vec<&String> = own.map(|network| &network.name).collect();
    let mut pinned = project.others.iter().filter(|other| other.is_pinned);
    let peer = pinned.find(|other| other.networks.iter().any(|one| own.contains(&&one.name)))?;
    peer.extension.nodes.first().cloned()
}

pub(super) fn is_of_host(path: &str, mount: &Mount) -> bool {
    let is_below = |roots: &[&str]| roots.iter().any(|root| Path::new(path).starts_with(root));
    if is_below(&RUNTIME_VOLUMES) && !RUNTIME_VOLUMES.contains(&path) {
        return false;
    }

    let is_socket = path.ends_with(".sock") && is_below(&["/run", "/var/run"]);
    let is_root = ["/", "/tmp"].contains(&path) || OF_HOST_IF_READ.contains(&path);
    is_socket
        || is_root
        || is_below(&OF_HOST)
        || (mount.is_read_only() && is_below(&OF_HOST_IF_READ))
}

/// `None` if the mount has no data; it is then added to the service. `written` are the paths that any service
/// writes to.
fn data_of(
    project: &Project<'_>,
    service: &mut Service,
    mount: &Mount,
    written: &[String],
) -> anyhow::Result<Option<Data>> {
    let (path, is_relative) = match &mount.origin {
        Origin::Path { path, is_relative } => (path, *is_relative),
        Origin::Volume { name, subpath, is_seeded } => {
            return named_volume(project, service, mount, name, subpath.as_deref(), *is_seeded)
                .map(Some);
        }
        Origin::Anonymous if service.is_single() => {
            let name = format!("{}{}", service.name, mount.target.replace('/', "_"));
            let path = volume_path(project, &name);
            let seed = Some(mount.target.clone());
            let mut data = host_data(path.clone(), seed.clone(), mount.extension.home.clone());
            if is_unplaced(project, &path) {
                let directory = Some(path);
                let subpath = String::new();
                data.movable = Movable::Volume(Named {
                    key: name,
                    directory,
                    runtime_name: None,
                    subpath,
                    seed,
                });
            }
            return Ok(Some(data));
        }
        Origin::Anonymous => {
            service.options.push(format!("--volume={}", mount.target));
            service.notes.push(format!(
                "line {}: the volume {} of {} has no name, so a replica has other contents on each node",
                mount.line, mount.target, service.name
            ));
            return Ok(None);
        }
    };

    let is_special = project.replicated.is_some() && relocation::is_special(mount);
    if is_special || (mount.extension.home.is_none() && !is_relative && is_of_host(path, mount)) {
        if path.ends_with("/docker.sock") && project.engine == Engine::Podman {
            service.notes.push(format!(
                "line {}: {} uses Docker's socket; enable podman.socket and install podman-docker on every node, or \
                 use --engine docker",
                mount.line, service.name
            ));
        }
        service.binds.push(mount.bound_to(path.clone()));
        return Ok(None);
    }

    let overlaps =
        |other: &String| Path::new(other).starts_with(path) || Path::new(path).starts_with(other);
    let is_constant = mount.is_read_only()
        && !written.iter().any(overlaps)
        && !relocation::is_superseded(project, path, written);
    if (is_relative || project.is_beside_file(path))
        && is_constant
        && mount.extension.home.is_none()
        && detected_home(project, path).is_none()
    {
        match files::read_tree(Path::new(path), service.room()) {
            Ok(files) => {
                service.payload.mounts.insert(mount.target.clone(), files);
                return Ok(None);
            }
            Err(why) => service
                .notes
                .push(format!("line {}: the cluster does not store {path}: {why:#}", mount.line)),
        }
    }
    let data = host_data(path.clone(), None, mount.extension.home.clone());
    Ok(Some(Data { movable: Movable::Path, ..data }))
}

pub(super) fn host_data(path: String, seed: Option<String>, home: Option<Home>) -> Data {
    Data {
        source: path.clone(),
        volume: Volume::Host { path, shared: false, seed, node: None, since: None },
        home,
        movable: Movable::No,
    }
}

/// Whether a volume has this directory only because nothing says otherwise.
fn is_unplaced(project: &Project<'_>, path: &str) -> bool {
    project.volumes.is_none() && detected_home(project, path).is_none()
}

/// The directory of a named volume without a `path` or `storage`. It stays where it is unless `--volumes` is given.
fn volume_path(project: &Project<'_>, name: &str) -> String {
    if let Some(directory) = &project.volumes {
        return directory.join(name).display().to_string();
    }

    let earlier = project.previous.services.iter().flat_map(|service| service.mounts());
    let mut sources =
        earlier.map(|[source, ..]| source).chain(project.history.data.keys().cloned());
    let ending = format!("/{}/{name}", project.name);
    // A directory beside the Compose file can have the same ending, and so can its copy.
    let copies = project.replicated.iter().map(|storage| Path::new(&storage.directory));
    let others = Vec::from_iter(copies.chain([project.directory.as_path()]));
    let is_own = |path: &String| {
        path.ends_with(&ending) && others.iter().all(|other| !Path::new(path).starts_with(other))
    };
    sources.find(is_own).unwrap_or(format!("/srv{ending}"))
}

fn named_volume(
    project: &Project<'_>,
    service: &mut Service,
    mount: &Mount,
    name: &str,
    subpath: Option<&str>,
    is_seeded: bool,
) -> anyhow::Result<Data> {
    let declared = project.declared("volumes", name);
    // Earlier releases have imported such files.
    ensure!(
        declared.is_some() || project.purpose == Purpose::Import,
        "the file does not define the volume {name}; add it under volumes"
    );
    let mut extension =
        declared.map(|part| extension::of_volume(project, part)).transpose()?.unwrap_or_default();
    let usual_name = format!("{}_{name}", project.name);
    let runtime_name = declared.and_then(|part| text(part, "name")).unwrap_or(&usual_name);
    ensure!(
        !runtime_name.contains("{{"),
        "the name of the volume {name} has a template, which only Swarm expands; write the name itself"
    );

    let subpath_text = subpath.unwrap_or_default().trim_end_matches('/');
    let seed = is_seeded.then(|| mount.target.clone());
    let as_volume = |directory: Option<&str>, runtime_name: &str| {
        Movable::Volume(Named {
            key: name.to_owned(),
            directory: directory.map(str::to_owned),
            runtime_name: Some(runtime_name.to_owned()),
            subpath: subpath_text.to_owned(),
            seed: seed.clone(),
        })
    };

    let mut movable = Movable::No;
    let mut path = extension.path;
    if let Some(declared) = declared {
        let settings = declared.get("driver_opts");
        let setting = |key: &str| settings.and_then(|all| all.get(key)?.peek());
        let is_bind =
            setting("o").is_some_and(|options| options.split(',').any(|one| one == "bind"));
        if is_bind && let Some(device) = setting("device") {
            settings.inspect(|all| all.accept());
            declared.get("driver").inspect(|driver| driver.expect(&["local"]));
            path = Some(super::mounts::absolute(&project.directory, device));
            movable = Movable::Path;
        } else if let Some(mut data) =
            runtime_volume(name, runtime_name, declared, extension.home.clone())
        {
            ensure!(
                path.is_none() && subpath.is_none(),
                "the runtime manages the volume {name}, so it can have no path or subpath"
            );
            if matches!(data.volume, Volume::Runtime { external: true, .. }) {
                data.movable = as_volume(None, &data.source);
            }
            return Ok(data);
        }
    }

    let has_default_path = path.is_none() && extension.home.is_none();
    let has_own_path = path.is_some() || subpath.is_some() || project.volumes.is_some();
    let path = match (path, &extension.home) {
        (Some(path), _) => path,
        (None, Some(Home::Storage(id))) => {
            let directory = storage(project, id)?
                .into_iter()
                .flat_map(file_systems)
                .map(|(_, directory)| directory)
                .last();
            let directory = directory.with_context(|| {
                format!(
                    "{id} is no Filesystem of the cluster; add x-systole.path to the volume {name}"
                )
            })?;
            Path::new(directory).join(&project.name).join(name).display().to_string()
        }
        (None, _) => volume_path(project, name),
    };

    if has_default_path && is_unplaced(project, &path) {
        movable = as_volume(Some(&path), runtime_name);
    }

    if let Some(declared) = declared.filter(|_| runtime_name != usual_name) {
        // Other applications, and programs that use the runtime's socket, find a volume by its name.
        let is_local = matches!(extension.home, None | Some(Home::Node(_) | Home::PerNode));
        if is_local && !has_own_path && !is_taken(project, &path) {
            let is_name = runtime_name.starts_with(|c: char| c.is_ascii_alphanumeric())
                && runtime_name.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c));
            ensure!(is_name, "'{runtime_name}' is not the name of a volume");

            let name = runtime_name.to_owned();
            let volume = Volume::Runtime {
                name: name.clone(),
                options: Vec::new(),
                external: false,
                node: None,
            };
            return Ok(Data { source: name, volume, home: extension.home, movable });
        }
        service.notes.push(format!(
            "line {}: the volume {name} is the directory {path}, so the runtime has no volume named {runtime_name}",
            declared.line
        ));
    }
    if project.replicated.is_none() || matches!(movable, Movable::No) {
        service.notes.extend(earlier_data(runtime_name, name, &path));
    }
    if let Some(Home::Replicated(replicated)) = &mut extension.home {
        replicated.named = Some((name.to_owned(), path.trim_end_matches('/').to_owned()));
    }

    Ok(Data { movable, ..host_data(path + subpath_text, seed, extension.home) })
}

/// Whether a volume's directory may have data already, or is on storage that other nodes can use.
fn is_taken(project: &Project<'_>, path: &str) -> bool {
    project.previous.services.iter().any(|service| service.uses(path))
        || project.history.data.contains_key(path)
        || Path::new(path).exists()
        || detected_home(project, path).is_some()
}

/// A volume that is external, or that has a driver or options.
fn runtime_volume(key: &str, name: &str, declared: &YamlNode, home: Option<Home>) -> Option<Data> {
    if let Some(name) = external_name(key, declared) {
        let volume = Volume::Runtime {
            name: name.to_owned(),
            options: Vec::new(),
            external: true,
            node: None,
        };
        return Some(Data { source: name.to_owned(), volume, home, movable: Movable::No });
    }

    let driver = text(declared, "driver").filter(|driver| *driver != "local");
    let mut options = Vec::from_iter(driver.map(|driver| format!("--driver={driver}")));
    options.extend(as_options("opt", declared.get("driver_opts")));
    if options.is_empty() {
        return None;
    }

    let implied = match options.iter().find_map(|option| option.strip_prefix("--opt=type=")) {
        Some("tmpfs") => Some(Home::PerNode),
        Some(kind) if SHARED.contains(&kind) => Some(Home::Shared),
        _ => None,
    };
    let volume = Volume::Runtime { name: name.to_owned(), options, external: false, node: None };
    Some(Data { source: name.to_owned(), volume, home: home.or(implied), movable: Movable::No })
}

/// Warns if Compose has run the project on this host, so that the new volume would begin without its data.
fn earlier_data(runtime_name: &str, name: &str, path: &str) -> Option<String> {
    if Path::new(path).exists() {
        return None;
    }

    let old = runtime_directory(runtime_name)?;
    Some(format!(
        "the volume {name} begins empty, but this host has data in {old}; to keep that, first copy it to {path}, \
         or let --replicated place the volume"
    ))
}

/// Where a runtime with its default settings has the data of a volume on this host.
pub(super) fn runtime_directory(name: &str) -> Option<String> {
    let mut directories = RUNTIME_VOLUMES.iter().map(|root| format!("{root}/{name}/_data"));
    directories.find(|directory| Path::new(directory).is_dir())
}

/// The resource with this id; `None` without a cluster.
pub(super) fn storage<'a>(project: &Project<'a>, id: &str) -> anyhow::Result<Option<Node<'a>>> {
    let resources = cib_model::section(project.cib.root(), "resources");
    let found = resources
        .and_then(|all| all.find_id(id))
        .filter(|found| admin_ops::shared::edit::KINDS.contains(&found.name()));
    ensure!(
        found.is_some() || project.nodes.is_empty(),
        "the storage {id} does not exist; create that resource first"
    );
    Ok(found)
}

/// The `Filesystem` resources in an element, with their directories.
pub(super) fn file_systems(within: Node<'_>) -> impl Iterator<Item = (Node<'_>, &str)> {
    let primitives =
        within.descendants().filter(|element| element.attr("type") == Some("Filesystem"));
    primitives.filter_map(|primitive| Some((primitive, parameter(primitive, "directory")?)))
}

pub(super) fn enclosing_clone(resource: Node<'_>) -> Option<Node<'_>> {
    std::iter::successors(Some(resource), |inner| inner.parent())
        .find(|outer| matches!(outer.name(), "clone" | "master"))
}

/// Where a path is, as far as the cluster's resources or this host's mounts show it.
pub(super) fn detected_home(project: &Project<'_>, path: &str) -> Option<Home> {
    let resources = cib_model::section(project.cib.root(), "resources").into_iter();
    let managed = resources
        .flat_map(file_systems)
        .filter(|(_, directory)| Path::new(path).starts_with(directory));
    if let Some((primitive, _)) = managed.max_by_key(|(_, directory)| directory.len()) {
        return Some(Home::Storage(primitive.attr("id")?.to_owned()));
    }

    project.local_node.as_ref()?;
    let mounts = common_fs::mounts::own().ok()?;
    let kind = common_fs::mounts::enclosing(&mounts, Path::new(path))?.kind.as_str();
    SHARED.contains(&kind).then_some(Home::Shared)
}

/// The node whose disk has the data in a path, or will have it. `None` if that cannot be known.
fn node_with(
    project: &Project<'_>,
    service: &Service,
    path: &str,
    source: &Source,
    of_peers: Option<String>,
) -> Option<String> {
    let only = |mut nodes: Vec<String>| if nodes.len() == 1 { nodes.pop() } else { None };
    let known = source.data.get(path).or(project.history.data.get(path));
    if let Some(node) = known {
        return Some(node.clone());
    }
    if let Some(node) = others::node_with(project.cib, &project.name, path) {
        return Some(node);
    }

    let mut users = project.previous.services.iter();
    if let Some(user) = users.find(|user| path.starts_with('/') && user.uses(path)) {
        return only(user.nodes()).or_else(|| {
            only(admin_ops::workloads::application::nodes_running(project.cib, &user.id))
        });
    }

    // New data joins the rest of the application's.
    let own = project.previous.get(&service.id).and_then(|earlier| only(earlier.nodes()));
    let own = own.or(image_volumes::node_of(project.cib, &service.id).map(str::to_owned));
    let of_others = source.data.values().next().cloned();
    let of_files = if path.starts_with('/') && Path::new(path).exists() {
        project.local_node.clone()
    } else {
        None
    };
    let allowed = service.allowed_nodes(project).unwrap_or_default();
    let mut usual = [own, of_others, of_peers, project.local_node.clone()].into_iter().flatten();
    only(service.extension.nodes.clone())
        .or(of_files)
        .or_else(|| usual.find(|node| allowed.is_empty() || allowed.contains(node)))
        .or_else(|| project.local_node.as_ref().and(allowed.first().cloned()))
}

fn add(
    project: &Project<'_>,
    service: &mut Service,
    mount: &Mount,
    data: Data,
    source: &mut Source,
    nodes: &mut Nodes,
) -> anyhow::Result<()> {
    let Data { source: path, mut volume, home, .. } = data;
    let is_path = path.starts_with('/');
    let detected = if is_path { detected_home(project, &path) } else { None };
    if let (Some(Home::Storage(id)), Some(Home::Node(_) | Home::PerNode)) = (&detected, &home) {
        bail!(
            "{path} is on the storage {id}; name that in x-systole.storage, or choose another x-systole.path"
        );
    }

    let home = match home {
        Some(Home::Replicated(wanted)) => {
            match replicated::require(project, service, &path, &wanted, source)? {
                Some(name) => Some(Home::Storage(name)),
                None if detected.is_some() => {
                    bail!("{path} is on other storage; choose another x-systole.path")
                }
                // The file is read again once the volume exists.
                None => Some(Home::Replicated(wanted)),
            }
        }
        other => other.or(detected),
    };
    let is_chosen = home.is_some();
    let home = home.or_else(|| {
        node_with(project, service, &path, source, nodes.of_peers.clone()).map(Home::Node)
    });
    service.uses.push(Use {
        source: path.clone(),
        home: home.clone(),
        writes: !mount.is_read_only(),
    });

    match home {
        Some(Home::Storage(id)) => use_storage(project, service, &path, &id)?,
        Some(Home::Shared) => {
            if let Volume::Host { shared, .. } = &mut volume {
                *shared = true;
                source.shared_directories.insert(path.clone());
            }
        }
        Some(Home::PerNode | Home::Replicated(_)) => {}
        Some(Home::Node(node)) => {
            ensure!(
                service.is_single(),
                "{path} is on one node's disk, but the service has several replicas; mark it as x-systole.shared if \
                 all nodes mount it, or as per_node if no replica needs what was written on another node"
            );
            if let Some(other) = nodes.of_data.as_ref().filter(|other| **other != node) {
                bail!("{path} is on {node}, but the service has other data on {other}; name one node in x-systole.node");
            }
            if !is_chosen {
                service.stranded.push(path.clone());
            }
            set_node(project, &mut volume, &node);
            source.data.insert(path.clone(), node.clone());
            nodes.of_data = Some(node);
        }
        None if project.purpose == Purpose::Deploy && project.local_node.is_some() => {
            bail!("it is not known which node has {path}; say in x-systole whether it is on a node, on storage, or shared")
        }
        None => service.notes.push(format!(
            "line {}: it is not known which node has {path}, so {} could start with an empty or stale directory; \
             say in x-systole whether it is on a node, on storage, or shared",
            mount.line, service.name
        )),
    }

    service.volumes.push(volume);
    service.binds.push(mount.bound_to(path));
    Ok(())
}

pub(super) fn use_storage(
    project: &Project<'_>,
    service: &mut Service,
    path: &str,
    id: &str,
) -> anyhow::Result<()> {
    let is_replicated = project.replicated.as_ref().is_some_and(|storage| storage.id == id);
    let is_planned = is_replicated && project.cib.root().find_id(id).is_none();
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
    service
        .storage
        .insert(clone.unwrap_or(admin_ops::workloads::volume::leader(project.cib, id)).to_owned());
    Ok(())
}

/// Whether the operator has chosen a stickiness for a resource, whatever its value.
fn is_sticky(project: &Project<'_>, resource: Node<'_>) -> bool {
    let group = resource.parent().filter(|parent| parent.name() == "group");
    let owners = [Some(resource), group, cib_model::section(project.cib.root(), "rsc_defaults")];
    let mut pairs = owners.into_iter().flatten().flat_map(Node::descendants);
    pairs.any(|pair| pair.attr("name") == Some("resource-stickiness"))
}

fn set_node(project: &Project<'_>, volume: &mut Volume, name: &str) {
    match volume {
        Volume::Runtime { node, .. } => *node = Some(name.to_owned()),
        Volume::Host { path, node, since, .. } => {
            *node = Some(name.to_owned());
            *since = used_since(project, path)
                .or_else(|| project.cib.root().attr("epoch")?.parse().ok());
        }
    }
}

fn used_since(project: &Project<'_>, wanted: &str) -> Option<u64> {
    let lists = project.previous.services.iter().filter_map(|service| service.parameter(VOLUMES));
    let mut volumes =
        lists.flat_map(|json| serde_json::from_str::<Vec<Volume>>(&json).unwrap_or_default());
    volumes.find_map(|volume| match volume {
        Volume::Host { path, since, .. } if path == wanted => since,
        _ => None,
    })
}

/// One warning for all services that their data keeps on a node, although the file does not say so.
fn stranded(project: &Project<'_>, services: &[Service]) -> Option<String> {
    const LISTED_MAX: usize = 3;

    let services = Vec::from_iter(services.iter().filter(|service| !service.stranded.is_empty()));
    let names = Vec::from_iter(services.iter().map(|service| service.name.as_str()));
    let nodes = services.iter().flat_map(|service| &service.extension.nodes).map(String::as_str);
    let nodes = Vec::from_iter(BTreeSet::from_iter(nodes));
    let paths = services.iter().flat_map(|service| &service.stranded).map(String::as_str);
    let paths = Vec::from_iter(BTreeSet::from_iter(paths));

    let data = match paths.len() {
        0 => return None,
        1 => format!("{} is", paths[0]),
        2..=LISTED_MAX => format!("{} are", paths.join(", ")),
        count => format!("{} and {} more are", paths[..LISTED_MAX].join(", "), count - LISTED_MAX),
    };
    let remedy = if project.replicated.is_some() {
        "--replicated leaves that where it is, because it belongs to the host, another application or a driver; \
         mark it as x-systole.per_node if every node has its own, or as x-systole.shared"
    } else {
        "'systole app deploy --replicated SIZE' moves the data onto a replicated volume; mark a path as \
         x-systole.per_node if every node has it"
    };
    Some(format!(
        "{} cannot fail over, because {data} on the disk of {}; {remedy}",
        names.join(", "),
        nodes.join(" and ")
    ))
}
