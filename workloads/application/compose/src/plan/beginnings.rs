//! Lists the data with which a deployment begins, so that the nodes can be asked what Compose has left of it.

use std::collections::BTreeSet;
use std::path::Path;

use application_workload::remnants::{MountPoint, NewMount};
use cib_model::container::{RunOptions, bundle_of};
use resource_agents_agents::container_spec::Volume;

use super::volumes::name_for_compose;
use crate::input::Purpose;
use crate::model::extension::Home;
use crate::model::mount::{Mount, Origin};
use crate::model::project::Project;
use crate::model::service::{Ending, Service};
use crate::names::plain;
use crate::output::Source;

/// `None` if the application has this data already, or if the mount cannot begin empty.
pub(super) fn new_mount(
    project: &Project<'_>,
    service: &Service,
    mount: &Mount,
    volume: &Volume,
    home: Option<&Home>,
) -> Option<NewMount> {
    let source = match volume {
        Volume::Host { path, .. } => path,
        Volume::Runtime { name, options, external: false, .. } if options.is_empty() => name,
        // An external volume is never created, and a driver has its data elsewhere.
        Volume::Runtime { .. } => return None,
    };
    // A takeover has set the volume aside. So if it has data after a removal, Compose has used it since.
    let is_resumed = project.previous.services.is_empty()
        && matches!(mount.origin, Origin::Volume { .. })
        && is_on_storage(project, source);
    if mount.is_read_only() || (is_known(project, source) && !is_resumed) {
        return None;
    }

    let of_compose = match &mount.origin {
        Origin::Path { path, .. } => Some(path.clone()),
        Origin::Volume { name, .. } => Some(name_for_compose(project, name)),
        Origin::Anonymous => None,
    };
    let node = match home {
        Some(Home::Node(node)) => Some(node.clone()),
        _ => None,
    };
    let at = MountPoint { service: service.name.clone(), target: mount.target.clone() };
    Some(NewMount { at, source: source.clone(), node, of_compose, is_resumed })
}

fn is_on_storage(project: &Project<'_>, source: &str) -> bool {
    project.history.replicated.as_ref().is_some_and(|replicated| {
        let inner = source.strip_prefix(&format!("{}/", replicated.storage.directory));
        inner.is_some_and(|path| replicated.since_s(path).is_some())
    })
}

fn is_known(project: &Project<'_>, source: &str) -> bool {
    is_on_storage(project, source)
        || project.history.data.contains_key(source)
        || project.previous.services.iter().any(|service| service.uses(source))
}

/// Completes the beginnings in `source`. Call once the copies are planned.
pub(crate) fn complete(project: &Project<'_>, services: &[Service], source: &mut Source) {
    let Project { previous, history, .. } = project;
    let beginnings = &mut source.beginnings;
    beginnings.project.clone_from(&project.compose_name);
    beginnings.is_first =
        previous.services.is_empty() && history.data.is_empty() && history.replicated.is_none();

    if beginnings.is_first {
        beginnings.deployed_on.clone_from(&project.cluster.local_node);
        for service in services.iter().filter(|service| service.ending != Ending::Job) {
            let of_options = RunOptions::parse(&service.options).mounts;
            let mounts = service.binds.iter().chain(&of_options);
            let targets = BTreeSet::from_iter(mounts.map(|mount| mount.target.clone()));
            beginnings.targets.insert(service.name.clone(), targets);
        }
    }

    // A takeover examines the containers that it replaces.
    if beginnings.is_first && source.relocation.is_none() && project.purpose == Purpose::Deploy {
        source.left_behind.extend(data_in_layers(project, services));
    }

    // A mount of a copy has data if its origin has.
    let Some(relocation) = &source.relocation else { return };
    beginnings.taken_over_on = Some(relocation.node.clone());
    for mount in &mut beginnings.mounts {
        let mut transfers = relocation.transfers.iter();
        let copy = transfers.find(|one| Path::new(&mount.source).starts_with(&one.destination));
        if let Some(copy) = copy {
            mount.source = copy.origin.source().to_owned();
            mount.node = Some(relocation.node.clone());
        }
    }
}

/// What the project's containers on this node have outside their volumes.
fn data_in_layers(project: &Project<'_>, services: &[Service]) -> Vec<String> {
    if project.cluster.local_node.is_none() {
        return Vec::new();
    }

    let engines = project.survey.engines();
    let replaced = engines.containers.iter().filter(|container| {
        plain(&container.project) == project.name
            && bundle_of(&container.plain.name).is_none()
            && services.iter().any(|service| service.name == container.service)
    });
    replaced.filter_map(|container| engines.loss_in_layer(container)).collect()
}
