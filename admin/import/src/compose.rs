//! Imports a Compose file: gives [`application_compose`] its input, and adds the result to the configuration.

use std::path::Path;
use std::time::Instant;

use admin_ops::workloads::application::{nodes_running, payload_name, stored_secret};
use admin_ops::workloads::database;
use application_compose::{Cluster, Files, Host, Options, Translation};
use application_workload::application::{self, Definition};
use common_text::command;

use super::state::ImportState;

/// Imports the Compose file `file`, whose content is `text`.
pub(super) fn read(
    state: &mut ImportState,
    text: &str,
    file: &Path,
    options: &Options,
) -> anyhow::Result<()> {
    let files = Files::find(text, file, options, &mut state.notes)?;
    read_files(state, files, options)
}

fn read_files(state: &mut ImportState, files: Files<'_>, options: &Options) -> anyhow::Result<()> {
    let info = state.info.as_ref();
    let nodes = info.into_iter().flat_map(|info| &info.nodes);
    let cluster = Cluster {
        cib: &state.doc,
        local_node: info.map(|info| info.name.clone()).filter(|node| !node.is_empty()),
        nodes: nodes.map(|(_, node, _)| node.clone()).collect(),
        databases: database::all(&state.doc).into_iter().map(str::to_owned).collect(),
        nodes_running,
        stored_secret,
        payload_name,
    };
    let Translation { definition, previous, source, line, is_incomplete } =
        application_compose::translate(files, options, &cluster, &Host::LOCAL, &mut state.notes)?;

    state.is_incomplete |= is_incomplete;

    // The translation has waited for container engines and registries, which have time limits of their own.
    state.started = Instant::now();
    state.whole(line, |state| put_services(state, &previous, &definition))?;

    // New services are imported as stopped. Suggest the commands that start them, and any that were disabled before.
    for service in definition.services.iter().filter(|service| !service.is_job()) {
        if previous.get(&service.id).is_none_or(|earlier| earlier.is_disabled()) {
            state.steps.push(command!("systole resource enable {}", &service.id).bare());
        }
    }

    state.application = Some(source);
    Ok(())
}

/// Writes the services that differ from `previous` to the configuration. New ones are disabled.
fn put_services(
    state: &mut ImportState,
    previous: &Definition,
    definition: &Definition,
) -> anyhow::Result<()> {
    for service in &definition.services {
        let earlier = previous.get(&service.id);
        if earlier == Some(service) {
            continue;
        }

        // The ids of a new service and of a new floating address must be free.
        if earlier.is_none() {
            state.ensure_new(&service.id)?;
        }
        let had_address = earlier.is_some_and(|earlier| earlier.address().is_some());
        if service.address().is_some() && !had_address {
            state.ensure_new(&application::address_id(&service.id))?;
        }

        let service = if earlier.is_none() { service.enabled(false) } else { service.clone() };
        service.put(&mut state.doc, &Vec::from_iter(earlier));
        if let Some(bundle) = state.find(&service.id).map(|bundle| bundle.id()) {
            state.mark_changed(bundle);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
