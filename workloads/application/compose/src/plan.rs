//! Decides where the services and their data may be.
//!
//! Compose runs all services on one host. Here they can run on several, so the plan says which must stay with their
//! data (`storage`), which must stay together (`together`) to find each other (`names`) or to share files (`sharing`),
//! and which must stay apart (`ports`).
//!
//! Two things are read only here, because the plan decides whether they matter: the top-level definition of a volume,
//! and the files behind a read-only mount.

pub(crate) mod beginnings;
mod data;
mod dependencies;
pub(crate) mod images;
mod left_behind;
mod locations;
mod names;
mod on_demand;
mod origins;
pub(crate) mod outsiders;
mod ports;
pub(crate) mod relocation;
mod replicated;
mod sharing;
mod storage;
mod storage_ties;
mod together;
mod volumes;

use self::relocation::Relocator;
use crate::input::Options;
use crate::model::project::Project;
use crate::model::service::Service;
use crate::output::Source;

/// Adds all decisions to the services. With `--replicated`, returns the copies to make, which can be completed only
/// once the bundles are written.
pub(crate) fn decide<'a>(
    project: &'a Project<'a>,
    services: &mut [Service],
    options: &Options,
    source: &mut Source,
    notes: &mut Vec<String>,
) -> anyhow::Result<Option<Relocator<'a>>> {
    on_demand::mark(services, options.one_off.as_ref(), notes)?;
    dependencies::link(project, services, notes)?;

    let replicated = project.replicated.as_ref();
    let mut relocator = replicated.map(|storage| Relocator::new(project, storage, services));
    storage::place(project, services, relocator.as_mut(), source, notes)?;

    origins::note_remaining_containers(project, services, source, notes);

    for service in services.iter_mut() {
        names::publish_exposed(service);
    }
    ports::separate(project, services, notes);

    let mut links = sharing::links(project, services, notes)?;
    links.extend(names::connect(services, &project.others));
    let sets = together::arrange(project, services, links, notes);
    storage_ties::add(project, services, &sets, source);
    Ok(relocator)
}
