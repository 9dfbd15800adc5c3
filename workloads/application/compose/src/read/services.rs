//! Reads the list of services, and skips those that are disabled or cannot run in a cluster.

use std::collections::BTreeSet;

use anyhow::{bail, ensure};
use cib_model::container::APPLICATION;

use super::error::Fatal;
use crate::document::naming::NAME_MAX;
use crate::document::variables::Variables;
use crate::document::yaml::YamlNode;
use crate::input::Purpose;
use crate::model::project::Project;
use crate::model::service::Service;

/// Maximum length of both together, which is part of file names.
const ID_MAX: usize = 200;

/// Maximum number of containers in a project.
const CONTAINERS_MAX: u32 = 1000;

/// The services that can run in a cluster, and whether the file has others that Compose would run.
pub(crate) fn read(
    project: &Project<'_>,
    listed: &YamlNode,
    notes: &mut Vec<String>,
) -> anyhow::Result<(Vec<Service>, bool)> {
    let mut services: Vec<Service> = Vec::new();
    let mut containers = 0_u32;
    let mut has_others = false;

    for (name, part) in listed.entries() {
        let line = &part.line;
        ensure!(
            name.len() <= NAME_MAX,
            "line {line}: the service name has more than {NAME_MAX} characters"
        );
        let mut skip = |why: &str| {
            part.accept();
            notes.push(format!("line {line}: the service {name} is skipped: {why}"));
        };
        if !is_enabled(part, &project.variables) {
            skip("it only runs if COMPOSE_PROFILES includes one of its profiles");
            continue;
        }

        let service = match ensure_available(project, name)
            .and_then(|()| Service::read(project, name, part))
        {
            Ok(service) if service.replicas == 0 && project.purpose != Purpose::Deploy => {
                skip("it has no replicas");
                continue;
            }
            Ok(service) => service,
            Err(error) if error.is::<Fatal>() || project.purpose == Purpose::Deploy => {
                let has_line = error.to_string().starts_with("line ");
                let place = if has_line { String::new() } else { format!("line {line}: ") };
                return Err(error.context(format!("{place}the service {name}")));
            }
            Err(why) => {
                skip(&format!("{why:#}"));
                has_others = true;
                continue;
            }
        };

        containers = containers.saturating_add(service.replicas);
        ensure!(
            containers <= CONTAINERS_MAX,
            "line {line}: with the replicas of the service {name}, the project exceeds the limit of {CONTAINERS_MAX} \
             containers"
        );
        ensure!(
            services.iter().all(|other| other.id != service.id),
            "line {line}: two services would have the id {}; rename one",
            service.id
        );
        services.push(service);
    }

    ensure!(
        !services.is_empty(),
        "no service can run: {}",
        notes[..notes.len().min(20)].join("; ")
    );
    Ok((services, has_others))
}

/// Fails if a service's id is too long, or that of a bundle which it cannot replace.
fn ensure_available(project: &Project<'_>, service: &str) -> anyhow::Result<()> {
    let id = project.id(service);
    ensure!(
        id.len() <= ID_MAX,
        "its name and the project's have more than {ID_MAX} characters together"
    );
    let Some(earlier) = project.previous.get(&id) else { return Ok(()) };

    if let Some(other) = earlier.parameter(APPLICATION).filter(|other| *other != project.name) {
        bail!("{id} belongs to the application {other}; rename the service");
    }
    let has_resource = earlier
        .doc()
        .root()
        .child("bundle")
        .is_some_and(|bundle| bundle.child("primitive").is_some());
    ensure!(
        !has_resource,
        "the bundle {id} has a resource inside; delete that resource, or rename the service"
    );
    Ok(())
}

/// Whether the active profiles enable a service.
pub(crate) fn is_enabled(service: &YamlNode, variables: &Variables) -> bool {
    let profiles = variables.get("COMPOSE_PROFILES").unwrap_or_default();
    let profiles: BTreeSet<&str> = profiles.split(',').map(str::trim).collect();

    let own: Vec<&str> = service
        .get("profiles")
        .into_iter()
        .flat_map(YamlNode::items)
        .filter_map(YamlNode::text)
        .collect();
    own.is_empty() || profiles.contains("*") || own.iter().any(|name| profiles.contains(name))
}
