//! Keeps a service with the data in its image's volumes, which is on the disk of the node where it has run.
//!
//! Those volumes are known only once the nodes have the image, so the constraint is not part of the definition: the
//! deployment maintains it.

use cib_model::new_data::{image_volumes_constraint as constraint_id, image_volumes_location};
use cib_xml::{Doc, Node};

use super::Service;
use super::history::History;

/// The key of the node in [`History::data`](super::history::History::data).
pub(crate) fn data_key(service: &str) -> String {
    format!("the image volumes of {service}")
}

/// The key for one of those volumes.
pub(crate) fn path_key(service: &str, path: &str) -> String {
    format!("{}: {path}", data_key(service))
}

/// The node on which a service has last run with a volume of the runtime at this path in its container.
pub fn node_with<'a>(history: &'a History, service: &str, path: &str) -> Option<&'a String> {
    history.data.get(&path_key(service, path.trim_end_matches('/')))
}

/// All such paths of a service, each with that node.
pub fn recorded<'a>(history: &'a History, service: &str) -> Vec<(&'a str, &'a str)> {
    let prefix = path_key(service, "");
    let entries = history.data.iter();
    entries.filter_map(|(key, node)| Some((key.strip_prefix(&prefix)?, node.as_str()))).collect()
}

/// Whether a service mounts other storage on each of those paths, as after its data was moved.
pub(crate) fn are_covered(history: &History, service: &Service) -> bool {
    let (paths, mounts) = (recorded(history, &service.id), service.mounts());
    let is_covered =
        |path: &str| mounts.iter().any(|[_, target, _]| target.trim_end_matches('/') == path);
    !paths.is_empty() && paths.iter().all(|(path, _)| is_covered(path))
}

/// Whether the data in its image's volumes must decide where a service runs. It does wherever the service could move,
/// also with other data that moves: the container would find these volumes empty there.
pub(crate) fn decide_placement_of(service: &Service) -> bool {
    service.replicas() == 1 && !service.is_job() && service.nodes().len() != 1
}

/// The node that has a service's image volumes, if the service must stay there.
pub fn node_of<'a>(cib: &'a Doc, service: &str) -> Option<&'a str> {
    let constraint =
        cib_model::section(cib.root(), "constraints")?.find_id(&constraint_id(service))?;
    constraint.descendants().find_map(|test| test.attr("value"))
}

pub(crate) fn pin(cib: &mut Doc, service: &str, node: &str) {
    if node_of(cib, service).is_some() {
        return;
    }
    let Some(section) = cib_model::section(cib.root(), "constraints").map(Node::id) else { return };

    cib.append_copy(section, image_volumes_location(service, node).root());
}

/// Does to a preview what the deployment will do to a service that has only one node anyway.
pub fn release_if_placed(cib: &mut Doc, service: &Service) {
    if !decide_placement_of(service) {
        release(cib, &service.id);
    }
}

pub(crate) fn release(cib: &mut Doc, service: &str) {
    super::delete(cib, &constraint_id(service));
}
