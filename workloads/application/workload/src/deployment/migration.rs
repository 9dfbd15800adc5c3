//! Decides which services an undo leaves with their new version.
//!
//! A new version often migrates the data when it starts, and the old one may then damage that. The data may be in
//! another service, such as a database. Only the operator knows, so the return to the old version takes an order.

use std::collections::BTreeSet;

use super::plan::{Goal, Task};
use crate::application::history::History;
use crate::application::{Definition, LOCAL_IMAGE, Service};
use crate::build;

/// The services that would run another image on existing data.
pub(super) fn candidates(
    previous: &Definition,
    wanted: &Definition,
    history: &History,
) -> BTreeSet<String> {
    // A resource outside the application that a service needs is its storage, or its database.
    let has_data = |service: &Service| {
        !service.data_sources().is_empty()
            || service.needs().iter().any(|id| previous.get(id).is_none())
    };
    if !history.has_data() && !previous.services.iter().any(has_data) {
        return BTreeSet::new();
    }

    let mut ids = BTreeSet::new();
    for service in wanted.services.iter().filter(|service| !service.is_job()) {
        let earlier = previous.get(&service.id).or_else(|| renamed(service, previous, wanted));
        if earlier.is_some_and(|earlier| !has_same_image(earlier, service)) {
            ids.insert(service.id.clone());
        }
    }
    ids
}

/// The removed service whose data a new one takes.
fn renamed<'a>(
    service: &Service,
    previous: &'a Definition,
    wanted: &Definition,
) -> Option<&'a Service> {
    let mut removed = previous.services.iter().filter(|old| wanted.get(&old.id).is_none());
    removed.find(|old| !old.data_sources().is_disjoint(&service.data_sources()))
}

fn has_same_image(one: &Service, other: &Service) -> bool {
    if one.image() != other.image() {
        return false;
    }

    let ids =
        |service: &Service| Some(service.parameter(LOCAL_IMAGE)?.rsplit_once('=')?.1.to_owned());
    match (ids(one), ids(other)) {
        (Some(own), Some(others)) => build::is_same(&own, &others),
        // The deployment only pins the build that an imported service runs.
        _ => true,
    }
}

/// The services that keep their new definition after these tasks have started them. If there is a candidate among
/// them, that includes the services that are new to the application, because it may need those.
pub(super) fn kept(
    started: &[Task],
    candidates: &BTreeSet<String>,
    previous: &Definition,
) -> Vec<String> {
    let running = started.iter().filter(|task| task.goal == Goal::Run);
    let mut ids = Vec::from_iter(running.map(|task| task.service.clone()));
    if !ids.iter().any(|id| candidates.contains(id)) {
        return Vec::new();
    }

    ids.retain(|id| candidates.contains(id) || previous.get(id).is_none());
    ids
}

/// The definition that the undo returns to.
pub(super) fn with_kept(previous: &Definition, wanted: &Definition, kept: &[String]) -> Definition {
    let mut services = previous.services.clone();
    for service in wanted.services.iter().filter(|service| kept.contains(&service.id)) {
        // The undo deletes the other new services, such as a job that this one has waited for.
        let is_deleted = |id: &str| {
            wanted.get(id).is_some()
                && previous.get(id).is_none()
                && !kept.iter().any(|own| own == id)
        };
        let service = service.referring_only_to(|id| !is_deleted(id));

        match services.iter_mut().find(|old| old.id == service.id) {
            Some(old) => *old = service,
            None => services.push(service),
        }
    }
    Definition { services }
}

#[cfg(test)]
mod tests {
    use cib_xml::Doc;

    use super::*;
    use crate::deployment::{Purpose, plan};

    /// Each service is `NAME:IMAGE`, followed by `:PATH` if it has data.
    fn definition(services: &[&str]) -> Definition {
        let mut bundles = String::new();
        for service in services {
            let mut parts = service.split(':');
            let id = parts.next().unwrap();
            let image = parts.next().unwrap();
            let volume = parts.next().map(|path| format!(r#"{{"host":{{"path":"{path}"}}}}"#));
            bundles += &format!(
                "<bundle id='{id}'><podman image='{image}'/><instance_attributes id='{id}-p'>\
                 <nvpair id='{id}-a' name='application' value='x'/><nvpair id='{id}-v' name='volumes' value='[{}]'/>\
                 </instance_attributes></bundle>",
                volume.unwrap_or_default()
            );
        }

        let xml =
            format!("<cib><configuration><resources>{bundles}</resources></configuration></cib>");
        Definition::of(&Doc::parse(&xml).unwrap(), "x", &[])
    }

    /// The services that are kept if the deployment fails after all of its tasks.
    fn kept_of(previous: &[&str], wanted: &[&str]) -> Vec<String> {
        let previous = definition(previous);
        let wanted = definition(wanted);
        let tasks = plan(&previous, &wanted, Purpose::Deploy);
        let candidates = candidates(&previous, &wanted, &History::default());

        assert_eq!(kept(&[], &candidates, &previous), [""; 0]);
        kept(&tasks, &candidates, &previous)
    }

    #[test]
    fn only_another_image_in_an_application_with_data_is_kept() {
        assert_eq!(kept_of(&["db:1", "web:1"], &["db:1", "web:2"]), [""; 0]);
        assert_eq!(kept_of(&["db:1:/d"], &["db:1:/d", "web:1"]), [""; 0]);

        assert_eq!(kept_of(&["db:1:/d", "web:1"], &["db:1:/d", "web:2"]), ["web"]);
        assert_eq!(kept_of(&["db:1:/d"], &["cache:1", "db:2:/d"]), ["cache", "db"]);
        assert_eq!(kept_of(&["db:1:/d"], &["renamed:2:/d"]), ["renamed"]);
    }
}
