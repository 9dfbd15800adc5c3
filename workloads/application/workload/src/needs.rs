//! What an application needs from the configuration: the constraints and the paths of data that were deployed.
//!
//! Its latest revision tells what they have to be. An imported application has none that is current, so there they
//! are only protected as they are.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::new_data::image_volumes_constraint;
use cib_xml::Doc;
use common_text::command;
use crm_procedures::needs::{Constraint, Expected, Needs, Setting};
use crm_service::Remedy;

use crate::application::history::{History, Revision};
use crate::application::{self, Definition, Service};

/// The noun in its [`Needs`].
pub const NOUN: &str = "application";

pub(crate) fn all(cib: &Doc) -> Vec<Needs> {
    application::names(cib).iter().map(|name| of(cib, name)).collect()
}

fn of(cib: &Doc, name: &str) -> Needs {
    let present = Definition::of(cib, name, &[]);
    let history = History::read(cib, name);
    let deployed = history.current();

    let mut constraints = Vec::new();
    let mut settings = Vec::new();
    for service in &present.services {
        let revised = deployed.and_then(|revision| revision.definition.get(&service.id));
        constraints.extend(constraints_of(cib, service, revised));
        settings.extend(data_paths(name, service, deployed.zip(revised)));
    }

    Needs {
        noun: NOUN,
        name: name.to_owned(),
        // A single service may be deleted, so only one stands for the application.
        parts: present.ids().into_iter().take(1).collect(),
        constraints,
        settings,
        primary_addresses: Vec::new(),
        how_to_change: how_to_change(),
        how_to_delete: how_to_change(),
    }
}

fn how_to_change() -> String {
    format!("change its Compose file, and run {}", command!("systole app deploy FILE"))
}

fn constraints_of(cib: &Doc, service: &Service, revised: Option<&Service>) -> Vec<Constraint> {
    let read = |service: &Service| {
        Vec::from_iter(service.doc().root().children().filter_map(Constraint::like))
    };
    let mut all = revised.map(read).unwrap_or_default();

    let known = BTreeSet::from_iter(all.iter().map(|constraint| constraint.id.clone()));
    let pin = cib.root().find_id(&image_volumes_constraint(&service.id)).and_then(Constraint::like);
    let others = read(service).into_iter().chain(pin).filter(|one| !known.contains(&one.id));
    all.extend(others.map(Constraint::optional));
    all
}

/// For each path in the container that has data: where that is on the host.
fn data_paths(
    application: &str,
    service: &Service,
    revised: Option<(&Revision, &Service)>,
) -> Vec<Setting> {
    // A tool that changes a mount does not change the list of data, so the former list counts too.
    let mut with_data = data_targets(service);
    with_data.extend(revised.into_iter().flat_map(|(_, revised)| data_targets(revised)));

    let mut mounts = sources(service);
    for target in &with_data {
        mounts.entry(target.clone()).or_insert_with(|| "nothing".to_owned());
    }

    let mut all = Vec::new();
    for (target, source) in mounts {
        let expected = revised.and_then(|(revision, revised)| {
            let value = sources(revised).remove(&target)?;
            let restore = command!("systole app rollback {} --to {}", application, revision.number);
            Some(Expected { value, remedy: Remedy::run("run", restore.into()) })
        });
        let is_written = service
            .settings()
            .mounts
            .iter()
            .any(|mount| mount.target == target && !mount.is_read_only());
        if with_data.contains(&target) || (revised.is_none() && is_written) {
            let name = format!("the source of {target} in {}", service.id);
            let how_to_change = format!("this does not move the data: {}", how_to_change());
            all.push(Setting { name, value: source, expected, how_to_change });
        }
    }
    all
}

fn sources(service: &Service) -> BTreeMap<String, String> {
    let mounts = service.settings().mounts.iter();
    mounts.map(|mount| (mount.target.clone(), mount.source.clone())).collect()
}

fn data_targets(service: &Service) -> BTreeSet<String> {
    let data = service.data_sources();
    let with_data = sources(service).into_iter().filter(|(_, source)| data.contains(source));
    with_data.map(|(target, _)| target).collect()
}
