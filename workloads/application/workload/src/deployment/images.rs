//! What a deployment makes of the nodes' reports about images, and which images it leaves unused.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::container::{APPLICATION, BUNDLE};
use cib_xml::Doc;
use crm_procedures::edit::{self, set_in_resource};
use crm_procedures::observation::Observation;
use crm_procedures::task;
use crm_procedures::update::image::{self, Image, Progress, Pulls, without_digest};
use serde::{Deserialize, Serialize};

use super::{DEPLOYED_BUILD, KEPT_IMAGE};
use crate::application::history::{self, History};
use crate::application::{Definition, LOCAL_IMAGE, Service, image_volumes};
use crate::build;

/// The ids to which a pull ties its service. An image from a registry has none: its name has a digest.
pub(super) fn build_of(image: &Image, found: &[&str]) -> Option<String> {
    if image.reference().contains('@') {
        return None;
    }

    // A rollback passes on the parameter of its revision.
    let of_revision = parameter(image, LOCAL_IMAGE).and_then(|pin| pin.rsplit('=').next());
    let deployed = parameter(image, DEPLOYED_BUILD).map(String::as_str);
    Some(build::list(found, deployed.or(of_revision)))
}

/// The same service, tied to the build with these ids.
pub(super) fn with_build(service: &Service, image_id: Option<&str>) -> Service {
    let value = image_id.map(|id| format!("{}={id}", service.image()));
    if service.parameter(LOCAL_IMAGE) == value || service.parameter(APPLICATION).is_none() {
        return service.clone();
    }

    let mut cib = cib_store::empty_cib();
    service.put(&mut cib, &[]);
    let change = edit::resource(&cib, &service.id).map(|bundle| {
        set_in_resource(
            bundle,
            "instance_attributes",
            LOCAL_IMAGE,
            value.as_deref().unwrap_or_default(),
        )
    });
    let changed = change.and_then(|change| edit::after(&cib, &change).ok());
    changed.and_then(|cib| Service::of(&cib, &service.id, &[])).unwrap_or_else(|| service.clone())
}

fn parameter<'a>(image: &'a Image, name: &str) -> Option<&'a String> {
    image.params.iter().find(|(own, _)| own == name).map(|(_, value)| value)
}

/// Replaces each pull that has found a new build on only some nodes with one of the deployed build. Nobody may have
/// meant to deploy the new one, so it must not block other changes. Returns whether there was such a pull.
pub(super) fn fall_back_to_deployed_builds(
    images: &mut Vec<Image>,
    id: &str,
    pulls: &Pulls,
) -> bool {
    let mut fallbacks = Vec::new();
    for (index, image) in images.iter_mut().enumerate() {
        let key = image::key(id, index);
        let has_succeeded = |node: &String| {
            let result = pulls.get(&(node.clone(), key.clone()));
            result.is_some_and(|result| !result.starts_with(task::FAILED))
        };
        let is_disputed = image.nodes.iter().all(has_succeeded)
            && matches!(image.progress(&key, pulls), Progress::Failed(_));

        if is_disputed
            && parameter(image, KEPT_IMAGE).is_none()
            && let Some(deployed) = parameter(image, DEPLOYED_BUILD)
        {
            let mut fallback = image.clone();
            fallback.params.push((KEPT_IMAGE.to_owned(), deployed.clone()));
            fallbacks.push(fallback);
            // Its position is part of the keys, so it stays in the list.
            image.nodes.clear();
        }
    }

    let has_any = !fallbacks.is_empty();
    images.append(&mut fallbacks);
    has_any
}

/// A warning if a pull comes from [`fall_back_to_deployed_builds`].
pub(super) fn fallback_warning(image: &Image) -> Option<String> {
    parameter(image, KEPT_IMAGE).and(parameter(image, DEPLOYED_BUILD))?;
    Some(format!(
        "{} keeps its build, because {} is not the same image on all nodes; to update it, load the new build on each",
        image.target, image.name
    ))
}

/// The digest of a service's image, or the id of its build.
fn identity(service: &Service) -> Option<String> {
    let image = service.image();
    match image.split_once('@') {
        Some((_, digest)) => Some(digest.to_owned()),
        None => service.parameter(LOCAL_IMAGE),
    }
}

/// The requests to remove those images of the `earlier` services that no revision or resource in `cib` has.
pub(super) fn obsolete(earlier: &[Service], cib: &Doc, nodes: &BTreeSet<String>) -> Vec<Image> {
    let mut used = BTreeSet::new();
    for (application, _) in history::blocks(cib) {
        for revision in History::read(cib, application).revisions {
            used.extend(revision.definition.services.iter().filter_map(identity));
        }
    }
    // Other containers may name an image without its digest.
    let resources = cib_model::section(cib.root(), "resources").into_iter();
    for (_, value) in resources.flat_map(|all| all.descendants()).flat_map(|one| one.attrs()) {
        used.insert(value.split_once('@').map_or(value, |(_, digest)| digest).to_owned());
    }

    let mut requests = Vec::new();
    for service in earlier {
        let name = service.image();
        let is_named = name.split_once('@').is_some_and(|(tagged, _)| used.contains(tagged));
        if is_named || identity(service).is_none_or(|identity| used.contains(&identity)) {
            continue;
        }

        let mut params = vec![("CRM_meta_obsolete".to_owned(), "true".to_owned())];
        if let Some(build) = service.parameter(LOCAL_IMAGE) {
            params
                .extend([(LOCAL_IMAGE.to_owned(), build), (BUNDLE.to_owned(), service.id.clone())]);
        }
        let nodes = nodes.iter().cloned().collect();
        let request = Image { name, runtime: service.runtime(), nodes, params, ..Image::default() };
        if !requests.contains(&request) {
            requests.push(request);
        }
    }
    requests
}

/// The volumes of each service whose image was examined.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Pins(BTreeMap<String, ImageVolumes>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ImageVolumes {
    /// Those on which nothing is mounted.
    paths: BTreeSet<String>,
    /// Whether the service must stay with their data.
    must_stay: bool,
}

impl Pins {
    /// Takes the paths of the volumes on which a service mounts nothing. Returns a warning.
    pub(super) fn note(&mut self, service: &Service, paths: &BTreeSet<String>) -> Option<String> {
        let id = &service.id;
        let must_stay = !paths.is_empty() && image_volumes::decide_placement_of(service);
        self.0.insert(id.clone(), ImageVolumes { paths: paths.clone(), must_stay });
        if paths.is_empty() || service.is_job() || service.nodes().len() == 1 {
            return None;
        }

        let paths = Vec::from_iter(paths.iter().map(String::as_str)).join(" and ");
        let consequence =
            if must_stay { "so it cannot fail over" } else { "and does not move with it" };
        Some(format!(
            "the data of {id} in its image's volume {paths} is kept on the disk of its node, {consequence}; mount a \
             volume with storage that moves there, or a tmpfs if the data may be lost"
        ))
    }

    /// Before the services change: a new one returns to the data of its predecessor.
    pub(super) fn prepare(&self, cib: &mut Doc, history: &History, seen: &Observation<'_>) {
        let exists =
            |node: &&String| seen.facts.info.nodes.iter().any(|(_, name, _)| name == *node);
        for (id, ImageVolumes { must_stay, .. }) in &self.0 {
            let known = history.data.get(&image_volumes::data_key(id));
            match known.filter(|node| exists(node) || seen.online.contains(*node)) {
                _ if !must_stay => image_volumes::release(cib, id),
                Some(node) => image_volumes::pin(cib, id, node),
                None => {}
            }
        }
    }

    /// Those of these services.
    pub(super) fn of(&self, services: &[String]) -> Pins {
        let mut own = self.clone();
        own.0.retain(|id, _| services.contains(id));
        own
    }

    /// Reverses [`Pins::prepare`].
    pub(super) fn restore(&self, cib: &mut Doc, history: &History, previous: &Definition) {
        for service in self.0.keys().filter_map(|id| previous.get(id)) {
            if image_volumes::decide_placement_of(service)
                && !image_volumes::are_covered(history, service)
                && let Some(node) = history.data.get(&image_volumes::data_key(&service.id))
            {
                image_volumes::pin(cib, &service.id, node);
            }
        }
    }

    /// Once the services are healthy: each stays where it runs. Data that is no longer used stays in the history, so
    /// that a rollback returns to it.
    pub(super) fn commit(&self, cib: &mut Doc, history: &mut History, seen: &Observation<'_>) {
        for (id, ImageVolumes { paths, must_stay }) in &self.0 {
            if paths.is_empty() {
                continue;
            }
            let Some(instance) = seen.instances_of(id).next() else { continue };
            if *must_stay {
                image_volumes::pin(cib, id, &instance.node);
            }

            let keys = paths.iter().map(|path| image_volumes::path_key(id, path));
            history.data.extend(
                keys.chain([image_volumes::data_key(id)]).map(|key| (key, instance.node.clone())),
            );
        }
    }
}

/// The tasks for the [`obsolete`] images, which come with their keys.
pub(super) fn removals(obsolete: &[(String, Image)], timeout_ms: u32) -> Vec<task::Task> {
    // Podman can fail to remove an image while it removes another one, so they share a queue.
    let tasks = obsolete.iter().flat_map(|(key, image)| image.tasks(key, timeout_ms));
    tasks.map(|task| task::Task { queue: "removals".to_owned(), ..task }).collect()
}

/// A clause for each of these images that a node has not removed.
pub(super) fn leftovers(obsolete: &[(String, Image)], results: &Pulls) -> Vec<String> {
    const LISTED_MAX: usize = 5;

    let mut found = Vec::new();
    for (key, image) in obsolete {
        for node in &image.nodes {
            let reason = match results.get(&(node.clone(), key.clone())) {
                Some(result) => result.strip_prefix(task::FAILED),
                None => Some("its removal did not end"),
            };
            let name = without_digest(&image.name);
            found.extend(
                reason
                    .map(|reason| format!("an unused image of {name} stays on {node} ({reason})")),
            );
        }
    }
    found.truncate(LISTED_MAX);
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_build_on_only_some_nodes_leaves_a_service_its_deployed_one() {
        let pull = |params: &[(&str, &str)]| Image {
            nodes: vec!["a".into(), "b".into()],
            params: params
                .iter()
                .map(|(name, id)| ((*name).to_owned(), (*id).to_owned()))
                .collect(),
            ..Image::default()
        };
        let results = |index: usize, ids: [&str; 2]| -> Pulls {
            let places = ["a", "b"].map(|node| (node.to_owned(), image::key("d", index)));
            places.into_iter().zip(ids.map(str::to_owned)).collect()
        };
        let disputed = results(0, ["02", "01"]);

        let mut images = vec![pull(&[(DEPLOYED_BUILD, "01")])];
        let failure = format!("{}no space", task::FAILED);
        for others in [results(0, ["02", "02"]), results(0, ["02", &failure]), Pulls::default()] {
            assert!(!fall_back_to_deployed_builds(&mut images, "d", &others));
        }
        assert!(!fall_back_to_deployed_builds(&mut vec![pull(&[])], "d", &disputed));

        assert!(fall_back_to_deployed_builds(&mut images, "d", &disputed));
        assert_eq!(images[0].progress("d-0", &disputed), Progress::Done(None));
        assert_eq!(parameter(&images[1], KEPT_IMAGE).unwrap(), "01");
        assert_eq!(images.iter().filter_map(fallback_warning).count(), 1);
        assert!(!fall_back_to_deployed_builds(&mut images, "d", &results(1, ["02", "01"])));
    }

    #[test]
    fn a_build_has_an_id_for_each_kind_of_store() {
        let image = Image { nodes: vec!["a".into(), "b".into()], ..Image::default() };
        let results = |lines: [&str; 2]| -> Pulls {
            let places = ["a", "b"].map(|node| (node.to_owned(), "d".to_owned()));
            places.into_iter().zip(lines.map(str::to_owned)).collect()
        };

        let mixed = results(["01 ; content=c1", "02 ; content=c1"]);
        assert_eq!(image.progress("d", &mixed), Progress::Done(None));
        assert_eq!(build_of(&image, &image.ids("d", &mixed)).unwrap(), "01,02");

        for lines in [["01 ; content=c1", "02 ; content=c2"], ["01", "02"]] {
            assert!(matches!(image.progress("d", &results(lines)), Progress::Failed(_)));
        }
    }

    #[test]
    fn images_are_removed_one_at_a_time_and_a_failure_is_reported() {
        let image =
            |name: &str| Image { name: name.into(), nodes: vec!["a".into()], ..Image::default() };
        let obsolete =
            [("0".to_owned(), image("web@sha256:1")), ("1".to_owned(), image("db@sha256:2"))];
        let tasks = removals(&obsolete, 1000);
        assert_eq!(tasks[0].resource(), tasks[1].resource());

        let results = [("0", String::new()), ("1", format!("{}layer is in use", task::FAILED))];
        let results = results.map(|(key, result)| (("a".to_owned(), key.to_owned()), result));
        assert_eq!(
            leftovers(&obsolete, &results.into()),
            ["an unused image of db stays on a (layer is in use)"]
        );
    }
}
