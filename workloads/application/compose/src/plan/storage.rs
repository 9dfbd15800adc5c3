//! Decides where the data of each mount is, so that no service fails over to an empty or stale directory.
//!
//! Unless the file or the cluster shows that a path moves or is shared, it is on one node's disk, and the service
//! stays on that node.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, bail, ensure};
use application_workload::application::image_volumes;
use cib_model::container::VOLUMES;
use resource_agents_agents::container_spec::Volume;

use super::data::{Data, Movable, Named, host_data};
use super::locations::{self, detected_home, is_of_host, use_storage};
use super::relocation::{self, Relocator};
use super::volumes::{is_unplaced, named_volume, volume_path};
use super::{beginnings, replicated};
use crate::input::Purpose;
use crate::model::extension::Home;
use crate::model::mount::{Mount, Origin, Use};
use crate::model::project::Project;
use crate::model::service::Service;
use crate::output::Source;

/// What decides the node of a service's data.
struct Nodes {
    /// Where the data of its earlier mounts is.
    of_data: Option<String>,
    /// See [`node_of_peers`].
    of_peers: Option<String>,
}

pub(crate) fn place(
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
                project.allowed_nodes(service).is_none_or(|nodes| !nodes.is_empty()),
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
        if path.ends_with("/docker.sock") && !project.quirks().has_docker_socket {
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
        match service.read_stored_path(project, Path::new(path), &mount.target) {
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
    if let Some(node) =
        locations::node_of_other_application(project.cluster.cib, &project.name, path)
    {
        return Some(node);
    }

    let mut users = project.previous.services.iter();
    if let Some(user) = users.find(|user| path.starts_with('/') && user.uses(path)) {
        return only(user.nodes()).or_else(|| only(project.nodes_running(&user.id)));
    }

    // New data joins the rest of the application's.
    let own = project.previous.get(&service.id).and_then(|earlier| only(earlier.nodes()));
    let own = own.or(image_volumes::node_of(project.cluster.cib, &service.id).map(str::to_owned));
    let of_others = source.data.values().next().cloned();
    let of_files = if path.starts_with('/') && Path::new(path).exists() {
        project.cluster.local_node.clone()
    } else {
        None
    };
    let allowed = project.allowed_nodes(service).unwrap_or_default();
    let mut usual =
        [own, of_others, of_peers, project.cluster.local_node.clone()].into_iter().flatten();
    only(service.extension.nodes.clone())
        .or(of_files)
        .or_else(|| usual.find(|node| allowed.is_empty() || allowed.contains(node)))
        .or_else(|| project.cluster.local_node.as_ref().and(allowed.first().cloned()))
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

    source.beginnings.mounts.extend(beginnings::new_mount(
        project,
        service,
        mount,
        &volume,
        home.as_ref(),
    ));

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
        None if project.purpose == Purpose::Deploy && project.cluster.local_node.is_some() => {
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

fn set_node(project: &Project<'_>, volume: &mut Volume, name: &str) {
    match volume {
        Volume::Runtime { node, .. } => *node = Some(name.to_owned()),
        Volume::Host { path, node, since, .. } => {
            *node = Some(name.to_owned());
            *since = used_since(project, path)
                .or_else(|| project.cluster.cib.root().attr("epoch")?.parse().ok());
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
         if it is data, give it x-systole.replicated: SIZE, and if every node has its own, x-systole.per_node"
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
