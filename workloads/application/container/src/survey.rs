//! The internal action `survey`, which prints the [`Remnant`]s that a Compose project has left on this host.

use std::path::Path;
use std::time::Duration;

use application_workload::engine::{Engine, Quirks};
use application_workload::remnants::{self, MountPoint, Question, Remnant};
use application_workload::writable_layer;
use cib_model::container::bundle_of;
use resource_agents_agents::ocf::{Context, Failure};
use serde_json::Value;

use super::command::Command;

pub(crate) const SURVEY: &str = "survey";

/// Both engines may hang, and the action still ends within its 20 s.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(6);
/// The limit for the files that are read here.
const FILE_MAX: u64 = 16 << 20;
/// A new file system or a checkout has these in a directory without data.
const PLACEHOLDERS: [&str; 4] = ["lost+found", ".gitignore", ".gitkeep", ".keep"];

pub(super) fn act(context: &Context) -> Result<(), Failure> {
    let json = context.variable(&format!("OCF_RESKEY_{}", remnants::PARAMETER)).unwrap_or_default();
    let question: Question = serde_json::from_str(json).map_err(|error| {
        Failure::generic(format!("the question cannot be read ({error}); upgrade this node"))
    })?;

    let (paths, names): (Vec<&str>, Vec<&str>) =
        question.sources.iter().map(String::as_str).partition(|source| source.starts_with('/'));
    let mut found = Vec::from_iter(paths.iter().map(|path| remnant(path, path)));

    if let Some(project) = &question.project {
        for engine in Engine::ALL {
            // An engine that is stopped or hangs still has its volumes on the disk.
            let of_engine = ask_engine(engine, project, &names, question.wants_layers);
            found.extend(of_engine.unwrap_or_else(|_| on_disk(engine, &names)));
        }
        let accounts = common_fs::bounded::read("/etc/passwd", FILE_MAX).unwrap_or_default();
        found.extend(rootless(&String::from_utf8_lossy(&accounts), &names));
    }

    found.retain(|remnant| remnant.layer.is_some() || has_data(Path::new(&remnant.directory)));
    let json = serde_json::to_string(&found).expect("all keys are strings");
    resource_agents_agents::print(&json);
    Ok(())
}

fn remnant(source: &str, directory: &str) -> Remnant {
    Remnant { source: source.to_owned(), directory: directory.to_owned(), ..Remnant::default() }
}

/// The link that a takeover has left in the place of an original leads nowhere, so it has none.
fn has_data(path: &Path) -> bool {
    match path.read_dir() {
        Ok(entries) => entries.flatten().any(|entry| {
            let name = entry.file_name();
            PLACEHOLDERS.iter().all(|placeholder| name != *placeholder)
        }),
        Err(_) => path.metadata().is_ok_and(|file| file.is_file() && file.len() > 0),
    }
}

/// The volumes with these names, and whatever the project's containers write to.
fn ask_engine(
    engine: Engine,
    project: &str,
    names: &[&str],
    wants_layers: bool,
) -> Result<Vec<Remnant>, Failure> {
    let command = Command::find(engine.name())?.within(ENGINE_TIMEOUT);
    let mut found = Vec::new();

    let volumes =
        command.call_successfully(&["volume", "ls", "--format", "{{.Name}} {{.Mountpoint}}"])?;
    for (name, directory) in volumes.lines().filter_map(|line| line.split_once(' ')) {
        if names.contains(&name) {
            found.push(remnant(name, directory));
        }
    }

    let filter = format!("--filter=label=com.docker.compose.project={project}");
    let ids = command.call_successfully(&["container", "ls", "--all", "--quiet", &filter])?;
    for id in ids.split_whitespace() {
        // A container that has just been removed mounts nothing.
        let json = command.call_successfully(&["container", "inspect", id]).unwrap_or_default();
        let containers: Vec<Value> = serde_json::from_str(&json).unwrap_or_default();

        // The cluster's containers inherit the labels of an image that Compose has built.
        for container in containers.iter().filter(|one| bundle_of(name_of(one)).is_none()) {
            found.extend(written_by(container));
            if wants_layers {
                found.extend(layer_of(&command, container));
            }
        }
    }
    Ok(found)
}

fn name_of(container: &Value) -> &str {
    container["Name"].as_str().unwrap_or_default().trim_start_matches('/')
}

fn service_of(container: &Value) -> String {
    let label = &container["Config"]["Labels"]["com.docker.compose.service"];
    label.as_str().unwrap_or_default().to_owned()
}

fn layer_of(command: &Command, container: &Value) -> Option<Remnant> {
    let mounts = container["Mounts"].as_array().into_iter().flatten();
    let mut mounted = Vec::from_iter(mounts.filter_map(|mount| mount["Destination"].as_str()));
    let scratch = container["HostConfig"]["Tmpfs"].as_object().into_iter().flatten();
    mounted.extend(scratch.map(|(path, _)| path.as_str()));

    let name = name_of(container);
    let changes = command.call_successfully(&["diff", name]);
    let changes = changes.map_err(|failure| failure.reason.unwrap_or_default());
    let loss = writable_layer::loss(&command.name(), name, changes, &mounted)?;
    Some(Remnant { layer: Some((service_of(container), loss)), ..Remnant::default() })
}

/// Takes an element of the output of `container inspect`.
fn written_by(container: &Value) -> Vec<Remnant> {
    let text = |json: &Value| json.as_str().unwrap_or_default().to_owned();
    let service = service_of(container);

    let mut found = Vec::new();
    for mount in container["Mounts"].as_array().into_iter().flatten() {
        if mount["RW"] == false {
            continue;
        }
        let directory = text(&mount["Source"]);
        let source =
            if mount["Type"] == "volume" { text(&mount["Name"]) } else { directory.clone() };
        let target = text(&mount["Destination"]).trim_end_matches('/').to_owned();

        let mounted_at = Some(MountPoint { service: service.clone(), target });
        found.push(Remnant { source, directory, mounted_at, ..Remnant::default() });
    }
    found
}

/// Where an engine would have the volumes with these names, by its settings.
fn on_disk(engine: Engine, names: &[&str]) -> Vec<Remnant> {
    let quirks = Quirks::of(engine);
    let root = match quirks.daemon_settings.and_then(configured_root) {
        Some(root) => format!("{root}/volumes"),
        None => quirks.volume_directory.to_owned(),
    };
    names.iter().map(|name| remnant(name, &format!("{root}/{name}/_data"))).collect()
}

fn configured_root(settings: &str) -> Option<String> {
    let json = common_fs::bounded::read(settings, FILE_MAX).ok()?;
    let settings: Value = serde_json::from_slice(&json).ok()?;
    settings["data-root"].as_str().map(str::to_owned)
}

/// Where the rootless engines of the accounts in this text of `/etc/passwd` would have the volumes with these names.
fn rootless(accounts: &str, names: &[&str]) -> Vec<Remnant> {
    let mut found = Vec::new();
    for line in accounts.lines() {
        let [user, _, _, _, _, home, ..] = Vec::from_iter(line.split(':'))[..] else { continue };
        for engine in Engine::ALL {
            let root = format!("{home}/{}", Quirks::of(engine).rootless_volume_directory);
            for name in names {
                let volume = remnant(name, &format!("{root}/{name}/_data"));
                found.push(Remnant { user: Some(user.to_owned()), ..volume });
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_rootless_volume_is_found_once_it_has_more_than_placeholders() {
        let home = tempfile::tempdir().unwrap();
        let data = home.path().join(".local/share/docker/volumes/shop_db/_data");
        fs::create_dir_all(data.join("lost+found")).unwrap();
        let accounts = format!("broken\nann:x:1000:1000:Ann:{}:/bin/sh\n", home.path().display());
        let users = || {
            let mut found = rootless(&accounts, &["shop_db", "blog_db"]);
            found.retain(|remnant| has_data(Path::new(&remnant.directory)));
            Vec::from_iter(found.into_iter().filter_map(|remnant| remnant.user))
        };

        assert_eq!(users(), [""; 0]);
        fs::write(data.join("rows"), "1").unwrap();
        assert_eq!(users(), ["ann"]);
    }
}
