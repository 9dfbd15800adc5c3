//! Translates a Compose file into an application: each service becomes a bundle; see
//! [`application_workload::application`].
//!
//! A file takes one way, which [`translate`] spells out:
//!
//! | module | step |
//! |---|---|
//! | `document` | makes one tree of the project's files |
//! | `read` | reads the settings of that tree into the types of `model` |
//! | `plan` | decides where the services and their data may be |
//! | `cib` | writes the bundles, constraints and secrets |
//!
//! This crate never asks or changes a cluster. What it must know arrives as a [`Cluster`] and a [`Host`].
//!
//! Source: the Compose Specification.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

mod changes;
mod cib;
mod document;
mod host;
mod input;
#[cfg(test)]
mod layout_tests;
mod masked;
mod model;
mod names;
mod output;
mod plan;
mod read;

use std::collections::BTreeSet;

use anyhow::Context;
use application_workload::application::Definition;
use application_workload::application::history::History;
pub use application_workload::engine::Engine;
use crm_procedures::edit::xml_id;

pub use self::changes::ineffective_changes;
use self::document::Document;
pub use self::document::Files;
pub use self::document::discovery::compose_files;
pub use self::document::variables::{Values, Variables};
pub use self::host::Host;
pub use self::host::engines::Engines;
use self::host::engines::Survey;
pub use self::host::registry::has_tag_moved;
pub use self::input::{Cluster, OneOff, Options, Purpose, Replication};
pub use self::masked::print_file;
use self::model::project::Project;
pub use self::output::{Source, Translation};

/// Translates the files of a project. Warnings are added to `notes`.
///
/// # Errors
/// If a file is not valid, or if the application cannot run in this cluster.
pub fn translate(
    files: Files<'_>,
    options: &Options,
    cluster: &Cluster<'_>,
    host: &Host,
    notes: &mut Vec<String>,
) -> anyhow::Result<Translation> {
    let is_deployed = |name: &str| {
        !Definition::of(cluster.cib, name, &[]).services.is_empty()
            || History::read(cluster.cib, name) != History::default()
    };
    let Document { name, compose_name, root, directory, variables } =
        files.combine(options, &is_deployed, notes)?;
    masked::ensure_complete(&root)?;
    let listed = root.get("services").filter(|all| !all.entries().is_empty());
    let listed = listed.context("the file defines no services")?;

    let ids: Vec<String> =
        listed.entries().iter().map(|(service, _)| xml_id(&format!("{name}-{service}"))).collect();
    let previous = Definition::of(cluster.cib, &name, &ids);
    let mut history = History::read(cluster.cib, &name);
    history.remember(&previous);

    let volumes = options.volumes.as_ref().map(|base| std::path::absolute(base.join(&name)));
    let survey = Survey::new(if cluster.local_node.is_some() { options.survey } else { None });
    let mut project = Project {
        compose_name,
        is_named: options.project.is_some(),
        purpose: options.purpose,
        pulls_all: options.pull,
        root: &root,
        directory,
        volumes: volumes.transpose()?,
        variables,
        engine: read::engine::choose(options, host, &survey, &previous, &history, &name),
        survey,
        cluster,
        host,
        history,
        others: read::others::read(cluster.cib, &name, &ids),
        replicated: None,
        previous,
        name,
    };
    let mut source = Source { name: project.name.clone(), ..Source::default() };
    project.replicated =
        plan::relocation::choose(&project, options.replicated.as_ref(), &mut source, notes)?;

    let (mut services, is_incomplete) = read::services::read(&project, listed, notes)?;
    let relocator = plan::decide(&project, &mut services, options, &mut source, notes)?;
    source.has_stored_commands = masked::store_secret_commands(&project, &mut services);
    let mut definition = cib::bundle::define(&project, &services, &mut source, notes)?;
    if let Some(relocator) = relocator {
        relocator.finish(&services, &mut definition, &mut source, notes)?;
    }
    plan::beginnings::complete(&project, &services, &mut source);
    source.outsiders = plan::outsiders::describe(&project, &services, source.relocation.as_ref());
    source.services = definition.ids();
    plan::images::keep(&project, &services, &definition, &mut source, notes);
    if let Some(has_tag_moved) = options.has_tag_moved
        && cluster.local_node.is_some()
    {
        plan::images::preview_pulls(&project, &definition, has_tag_moved, &mut source);
    }

    source.file = masked::file(&project, &services);
    source.files.inputs = changes::fingerprints(&project.directory, &project.variables.inputs());
    source.node.clone_from(&cluster.local_node);
    if let Some(node) = &source.node
        && let Some(deployed) = project.history.project_files.get(node)
    {
        notes.extend(changes::forgotten_inputs(&deployed.inputs, &source.files.inputs));
    }

    notes.extend(services.iter().flat_map(|service| &service.notes).cloned());
    notes.extend(read::unused::warn_skipped(&root));
    // Several services can share a YAML node, which duplicates warnings.
    let mut known = BTreeSet::new();
    notes.retain(|note| known.insert(note.clone()));

    let line = listed.line.number;
    Ok(Translation { definition, previous: project.previous, source, line, is_incomplete })
}
