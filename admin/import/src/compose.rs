//! Imports a Compose file: gives [`application_compose`] its input, and adds the result to the configuration.

use std::path::Path;

use admin_ops::workloads::application::{nodes_running, payload_name, stored_secret};
use admin_ops::workloads::database;
use application_compose::{Cluster, Files, Host, Options, Translation};
use application_workload::application::{self, Definition};
use common_text::command;

use super::state::ImportState;

pub(super) fn read(
    found: &mut ImportState,
    text: &str,
    file: &Path,
    options: &Options,
) -> anyhow::Result<()> {
    let files = Files::find(text, file, options, &mut found.notes)?;
    read_files(found, files, options)
}

fn read_files(found: &mut ImportState, files: Files<'_>, options: &Options) -> anyhow::Result<()> {
    let info = found.info.as_ref();
    let nodes = info.into_iter().flat_map(|info| &info.nodes);
    let cluster = Cluster {
        cib: &found.doc,
        local_node: info.map(|info| info.name.clone()).filter(|node| !node.is_empty()),
        nodes: nodes.map(|(_, node, _)| node.clone()).collect(),
        databases: database::all(&found.doc).into_iter().map(str::to_owned).collect(),
        nodes_running,
        stored_secret,
        payload_name,
    };
    let Translation { definition, previous, source, line } =
        application_compose::translate(files, options, &cluster, &Host::LOCAL, &mut found.notes)?;

    found.whole(line, |found| add(found, &previous, &definition))?;

    let is_stopped = |id: &&String| previous.get(id).is_none_or(|earlier| earlier.is_disabled());
    let services = definition.services.iter().filter(|service| !service.is_job());
    let stopped = services.map(|service| &service.id).filter(is_stopped);
    found.steps.extend(stopped.map(|id| command!("systole resource enable {}", id).bare()));

    found.application = Some(source);
    Ok(())
}

/// Writes the services. New ones are stopped.
fn add(
    found: &mut ImportState,
    previous: &Definition,
    definition: &Definition,
) -> anyhow::Result<()> {
    for service in &definition.services {
        let earlier = previous.get(&service.id);
        if earlier == Some(service) {
            continue;
        }
        if earlier.is_none() {
            found.ensure_new(&service.id)?;
        }
        let address = application::address_id(&service.id);
        if service.address().is_some() && earlier.is_none_or(|earlier| earlier.address().is_none())
        {
            found.ensure_new(&address)?;
        }

        let service = if earlier.is_none() { service.enabled(false) } else { service.clone() };
        service.put(&mut found.doc, &Vec::from_iter(earlier));
        if let Some(bundle) = found.find(&service.id).map(|bundle| bundle.id()) {
            found.mark_changed(bundle);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
