//! Chooses the directory or the engine volume for a named volume, from its top-level definition.

use std::path::Path;

use anyhow::{Context, ensure};
use resource_agents_agents::container_spec::Volume;

use super::data::{Data, Movable, Named, host_data};
use super::locations::{SHARED, detected_home, file_systems, storage};
use crate::document::paths::absolute;
use crate::document::values::{as_options, external_name, text};
use crate::document::yaml::YamlNode;
use crate::input::Purpose;
use crate::model::extension::Home;
use crate::model::mount::Mount;
use crate::model::project::Project;
use crate::model::service::Service;
use crate::read::extension;

/// Whether a volume has this directory only because nothing says otherwise.
pub(crate) fn is_unplaced(project: &Project<'_>, path: &str) -> bool {
    project.volumes.is_none() && detected_home(project, path).is_none()
}

/// The directory of a named volume without a `path` or `storage`. It stays where it is unless `--volumes` is given.
pub(crate) fn volume_path(project: &Project<'_>, name: &str) -> String {
    if let Some(directory) = &project.volumes {
        return directory.join(name).display().to_string();
    }

    let earlier = project.previous.services.iter().flat_map(|service| service.mounts());
    let mut sources =
        earlier.map(|[source, ..]| source).chain(project.history.data.keys().cloned());
    let ending = format!("/{}/{name}", project.name);
    // A directory beside the Compose file can have the same ending, and so can its copy.
    let copies = project.replicated.iter().map(|storage| Path::new(&storage.directory));
    let others = Vec::from_iter(copies.chain([project.directory.as_path()]));
    let is_own = |path: &String| {
        path.ends_with(&ending) && others.iter().all(|other| !Path::new(path).starts_with(other))
    };
    sources.find(is_own).unwrap_or(format!("/srv{ending}"))
}

/// The name of the engine's volume that Compose creates for a volume of the file.
pub(super) fn name_for_compose(project: &Project<'_>, name: &str) -> String {
    match project.declared("volumes", name).and_then(|part| text(part, "name")) {
        Some(own) => own.to_owned(),
        None => format!("{}_{name}", project.compose_name),
    }
}

pub(crate) fn named_volume(
    project: &Project<'_>,
    service: &mut Service,
    mount: &Mount,
    name: &str,
    subpath: Option<&str>,
    is_seeded: bool,
) -> anyhow::Result<Data> {
    let declared = project.declared("volumes", name);
    // Earlier releases have imported such files.
    ensure!(
        declared.is_some() || project.purpose == Purpose::Import,
        "the file does not define the volume {name}; add it under volumes"
    );
    let mut extension =
        declared.map(|part| extension::of_volume(project, part)).transpose()?.unwrap_or_default();
    let usual_name = format!("{}_{name}", project.compose_name);
    let runtime_name = &*name_for_compose(project, name);
    ensure!(
        !runtime_name.contains("{{"),
        "the name of the volume {name} has a template, which only Swarm expands; write the name itself"
    );

    let subpath_text = subpath.unwrap_or_default().trim_end_matches('/');
    let seed = is_seeded.then(|| mount.target.clone());
    let as_volume = |directory: Option<&str>, runtime_name: &str| {
        Movable::Volume(Named {
            key: name.to_owned(),
            directory: directory.map(str::to_owned),
            runtime_name: Some(runtime_name.to_owned()),
            subpath: subpath_text.to_owned(),
            seed: seed.clone(),
        })
    };

    let mut movable = Movable::No;
    let mut path = extension.path;
    if let Some(declared) = declared {
        let settings = declared.get("driver_opts");
        let setting = |key: &str| settings.and_then(|all| all.get(key)?.peek());
        let is_bind =
            setting("o").is_some_and(|options| options.split(',').any(|one| one == "bind"));
        if is_bind && let Some(device) = setting("device") {
            settings.inspect(|all| all.accept());
            declared.get("driver").inspect(|driver| driver.expect(&["local"]));
            path = Some(absolute(&project.directory, device));
            movable = Movable::Path;
        } else if let Some(mut data) =
            runtime_volume(name, runtime_name, declared, extension.home.clone())
        {
            ensure!(
                path.is_none() && subpath.is_none(),
                "the runtime manages the volume {name}, so it can have no path or subpath"
            );
            if matches!(data.volume, Volume::Runtime { external: true, .. }) {
                data.movable = as_volume(None, &data.source);
            }
            return Ok(data);
        }
    }

    let has_default_path = path.is_none() && extension.home.is_none();
    let has_own_path = path.is_some() || subpath.is_some() || project.volumes.is_some();
    let path = match (path, &extension.home) {
        (Some(path), _) => path,
        (None, Some(Home::Storage(id))) => {
            let directory = storage(project, id)?
                .into_iter()
                .flat_map(file_systems)
                .map(|(_, directory)| directory)
                .last();
            let directory = directory.with_context(|| {
                format!(
                    "{id} is no Filesystem of the cluster; add x-systole.path to the volume {name}"
                )
            })?;
            Path::new(directory).join(&project.name).join(name).display().to_string()
        }
        (None, _) => volume_path(project, name),
    };

    if has_default_path && is_unplaced(project, &path) {
        movable = as_volume(Some(&path), runtime_name);
    }

    if let Some(declared) = declared
        && runtime_name != usual_name
    {
        // Other applications, and programs that use the runtime's socket, find a volume by its name.
        let is_local = matches!(extension.home, None | Some(Home::Node(_) | Home::PerNode));
        if is_local && !has_own_path && !is_taken(project, &path) {
            let is_name = runtime_name.starts_with(|c: char| c.is_ascii_alphanumeric())
                && runtime_name.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c));
            ensure!(is_name, "'{runtime_name}' is not the name of a volume");

            let name = runtime_name.to_owned();
            let volume = Volume::Runtime {
                name: name.clone(),
                options: Vec::new(),
                external: false,
                node: None,
            };
            return Ok(Data { source: name, volume, home: extension.home, movable });
        }
        service.notes.push(format!(
            "line {}: the volume {name} is the directory {path}, so the runtime has no volume named {runtime_name}",
            declared.line
        ));
    }
    if let Some(Home::Replicated(replicated)) = &mut extension.home {
        replicated.named = Some((name.to_owned(), path.trim_end_matches('/').to_owned()));
    }

    Ok(Data { movable, ..host_data(path + subpath_text, seed, extension.home) })
}

/// Whether a volume's directory may have data already, or is on storage that other nodes can use.
fn is_taken(project: &Project<'_>, path: &str) -> bool {
    may_have_data(project, path) || detected_home(project, path).is_some()
}

fn may_have_data(project: &Project<'_>, path: &str) -> bool {
    project.previous.services.iter().any(|service| service.uses(path))
        || project.history.data.contains_key(path)
        || Path::new(path).exists()
}

/// A volume that is external, or that has a driver or options.
fn runtime_volume(key: &str, name: &str, declared: &YamlNode, home: Option<Home>) -> Option<Data> {
    if let Some(name) = external_name(key, declared) {
        let volume = Volume::Runtime {
            name: name.to_owned(),
            options: Vec::new(),
            external: true,
            node: None,
        };
        return Some(Data { source: name.to_owned(), volume, home, movable: Movable::No });
    }

    let driver = text(declared, "driver").filter(|driver| *driver != "local");
    let mut options = Vec::from_iter(driver.map(|driver| format!("--driver={driver}")));
    options.extend(as_options("opt", declared.get("driver_opts")));
    if options.is_empty() {
        return None;
    }

    let implied = match options.iter().find_map(|option| option.strip_prefix("--opt=type=")) {
        Some("tmpfs") => Some(Home::PerNode),
        Some(kind) if SHARED.contains(&kind) => Some(Home::Shared),
        _ => None,
    };
    let volume = Volume::Runtime { name: name.to_owned(), options, external: false, node: None };
    Some(Data { source: name.to_owned(), volume, home: home.or(implied), movable: Movable::No })
}
