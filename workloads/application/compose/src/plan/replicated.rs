//! `x-systole.replicated`: the volumes that a deployment must provide first.
//!
//! A volume is mounted at the directory that the data has anyway. So all revisions of the application see the same
//! data, whether they name the volume or not.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{bail, ensure};
use common_text::command;
use volume_workload::job::Backing;
use volume_workload::request::New;
use volume_workload::size;

use super::locations;
use crate::input::Purpose;
use crate::model::extension::Replicated;
use crate::model::project::Project;
use crate::model::service::Service;
use crate::names::plain;
use crate::output::Source;

/// Adds the volume for a path to those of the application. Returns its name if it exists.
pub(crate) fn require(
    project: &Project<'_>,
    service: &mut Service,
    path: &str,
    wanted: &Replicated,
    source: &mut Source,
) -> anyhow::Result<Option<String>> {
    ensure!(
        path.starts_with('/'),
        "the runtime manages the volume {path}, so it cannot be replicated"
    );
    ensure!(
        service.is_single(),
        "a replicated volume is on one node at a time, but the service has several replicas"
    );

    let last_part = path.rsplit('/').next().unwrap_or_default();
    let (key, directory) = wanted.named.clone().unwrap_or((last_part.to_owned(), path.to_owned()));
    let existing = volume_workload::resources::mounted_at(project.cluster.cib, &directory);

    let mut new = New {
        name: plain(&format!("{}_{key}", project.name)),
        bytes: Some(wanted.bytes),
        backing: wanted.group.clone().map(Backing::Group).unwrap_or_default(),
        directory: Some(directory.clone()),
        ..New::default()
    };
    if let Some(volume) = &existing {
        new.name.clone_from(&volume.name);
        if volume.bytes > wanted.bytes {
            let note = format!(
                "the volume {} keeps its {}: it cannot shrink",
                new.name,
                size::show(volume.bytes)
            );
            service.notes.push(note);
        }
    } else {
        ensure!(
            project.purpose == Purpose::Deploy,
            "the replicated volume for {directory} does not exist; use 'systole app deploy', which creates it"
        );
        ensure!(
            project.cluster.cib.root().find_id(&new.name).is_none(),
            "{} exists, but is not a volume at {directory}; rename this one, or set its x-systole.path",
            new.name
        );
        find_data(project, &directory, &mut new)?;
    }

    match source.volumes.iter().find(|known| known.name == new.name) {
        Some(known) => ensure!(
            (&known.directory, known.bytes) == (&new.directory, new.bytes),
            "another mount would also get the volume {}, with another directory or size; use named volumes",
            new.name
        ),
        None => source.volumes.push(new),
    }
    Ok(existing.map(|volume| volume.name))
}

/// Finds the node that has data in the directory already, and the services that use it.
fn find_data(project: &Project<'_>, directory: &str, new: &mut New) -> anyhow::Result<()> {
    let is_inside = |path: &str| Path::new(path).starts_with(directory);
    if locations::node_of_other_application(project.cluster.cib, &project.name, directory).is_some()
    {
        bail!(
            "another application uses {directory}; move it with 'systole volume create --from', naming all users"
        );
    }

    let users = project.previous.services.iter();
    let users = users.filter(|user| user.mounts().iter().any(|[path, ..]| is_inside(path)));
    new.users = users.map(|user| user.id.clone()).collect();

    let known = project.history.data.iter().filter(|(path, _)| is_inside(path));
    let nodes = BTreeSet::from_iter(known.map(|(_, node)| node));
    new.from = match Vec::from_iter(nodes)[..] {
        [node] => Some(node.clone()),
        [] if new.users.is_empty() && Path::new(directory).is_dir() => {
            project.cluster.local_node.clone()
        }
        [] if new.users.is_empty() => None,
        _ => bail!(
            "it is not known which node has the data in {directory}; create the volume with {}",
            command!("systole volume create {} --mount {} --from NODE", new.name, directory)
        ),
    };
    Ok(())
}
