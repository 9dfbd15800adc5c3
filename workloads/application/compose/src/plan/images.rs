//! Finds the images that Compose runs, so that a takeover does not upgrade a service whose tag has moved, and those that
//! a pull would upgrade.

use std::collections::BTreeMap;

use application_workload::application::Definition;
use application_workload::engine::Engine;
use cib_model::container::Pulled;
use crm_procedures::update::image::without_digest;

use crate::host::engines::Container;
use crate::input::Purpose;
use crate::model::project::Project;
use crate::model::service::Service;
use crate::names::plain;
use crate::output::Source;

/// Adds the image that each new service takes over to `source`.
pub(crate) fn keep(
    project: &Project<'_>,
    services: &[Service],
    definition: &Definition,
    source: &mut Source,
    notes: &mut Vec<String>,
) {
    let is_copying = source.relocation.as_ref().is_some_and(|one| !one.transfers.is_empty());
    // What Compose has left is older than the data that the cluster has run on since.
    let is_outdated = project.history.replicated.as_ref().is_some_and(|one| !one.paths.is_empty());
    let is_current = !is_outdated || is_copying || project.runs_under_compose();
    if project.purpose != Purpose::Deploy || !is_current {
        return;
    }

    for service in services {
        let has_digest = definition.get(&service.id).is_some_and(|one| one.image().contains('@'));
        let has_build = source.removed_builds.contains_key(&service.id);
        if has_digest || has_build || project.previous.get(&service.id).is_some() {
            continue;
        }

        let engines = project.survey.engines();
        let mut containers = Vec::from_iter(
            engines.containers.iter().filter(|one| plain(&one.project) == project.name),
        );
        containers.sort_by_key(|one| (one.service != service.name, !one.plain.is_running));

        let has_image = |one: &Container| is_same_name(&one.image_name, &service.image);
        if let Some(own) = containers.first().filter(|one| one.service == service.name)
            && !has_image(own)
        {
            notes.push(format!(
                "{} changes its image: the container {} has {}, and the file names {}",
                service.name, own.plain.name, own.image_name, service.image
            ));
        }

        // Without a container, Compose would start the image that this host has under the name.
        let of_container = containers.iter().find(|one| has_image(one)).map(|one| &one.image_id);
        let mut on_host = engines.images.iter().filter(|one| one.engine == project.engine.name());
        let tagged =
            on_host.find(|one| one.tags.iter().any(|tag| is_same_name(tag, &service.image)));
        let id = match (of_container, tagged) {
            (Some(id), _) => id,
            (None, Some(image)) if is_copying || !containers.is_empty() => &image.id,
            _ => continue,
        };

        let mut kept = Pulled { id: id.clone(), ..Pulled::default() };
        for image in engines.images.iter().filter(|image| image.id == *id) {
            kept.digests.extend_from_slice(&image.digests);
            kept.content.clone_from(&image.content);
        }
        source.kept.insert(service.id.clone(), kept.to_string());
    }
}

/// Adds to `source` which of the images that are pulled again would change. Call after [`keep`].
pub(crate) fn preview_pulls(
    project: &Project<'_>,
    definition: &Definition,
    has_tag_moved: fn(Engine, &str) -> Option<bool>,
    source: &mut Source,
) {
    // Services often share an image.
    let mut answers = BTreeMap::new();
    for service in definition.services.iter().filter(|one| source.refreshed.contains(&one.id)) {
        let image = service.image();
        let in_use = match source.kept.get(&service.id) {
            Some(kept) => Pulled::parse(kept).digests.pop().unwrap_or_default(),
            None => image.clone(),
        };
        let Some((_, digest)) = in_use.rsplit_once('@') else { continue };

        let name = without_digest(&image);
        let answer = answers
            .entry(format!("{name}@{digest}"))
            .or_insert_with_key(|pinned| has_tag_moved(project.engine, pinned));
        let Some(has_moved) = *answer else { continue };

        source.has_new_image.insert(service.id.clone(), has_moved);
        if has_moved {
            source.changes.push(format!("~ {}: the registry's new image for {name}", service.id));
        }
    }
}

/// Whether an engine's name for an image is the one that the file has. Podman adds the registry that it has found a
/// short name in.
pub(super) fn is_same_name(of_engine: &str, written: &str) -> bool {
    let complete = |name: &str| {
        let name = name.trim_start_matches("docker.io/").trim_start_matches("library/");
        let has_tag = name.rsplit('/').next().is_some_and(|last| last.contains(':'));
        if has_tag { name.to_owned() } else { format!("{name}:latest") }
    };
    let of_engine = complete(of_engine);
    let written = complete(written);

    let without_registry = of_engine
        .split_once('/')
        .filter(|(host, _)| host.contains(['.', ':']) || *host == "localhost");
    of_engine == written || without_registry.is_some_and(|(_, rest)| rest == written)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_compared_with_their_defaults() {
        for (of_engine, written, is_same) in [
            ("docker.io/library/postgres:latest", "postgres", true),
            ("postgres:16", "docker.io/library/postgres:16", true),
            ("localhost/shop:latest", "shop", true),
            ("registry:5000/db", "registry:5000/db:latest", true),
            ("postgres:16", "postgres:17", false),
            ("bitnami/postgres:16", "postgres:16", false),
        ] {
            assert_eq!(is_same_name(of_engine, written), is_same, "{of_engine} and {written}");
        }
    }
}
