//! What the container engines of this host have outside the cluster, as Compose leaves it.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use application_workload::engine::{Engine, Quirks};
use application_workload::{build, remnants, writable_layer};
use cib_model::container::bundle_of;
use cib_model::container::copy::PlainContainer;
use serde_json::Value;

use crate::names::plain;

/// The time limit for each question.
const TIMEOUT_S: u32 = 120;
/// The exit status of `timeout` for a program that does not exist.
const NOT_INSTALLED: i32 = 127;
/// How many objects one call inspects, because its output is limited.
const NAMES_MAX: usize = 50;
/// Selects the containers that Compose has created.
const OF_COMPOSE: &str = "--filter=label=com.docker.compose.project";

/// Asks the engines at most once. Most deployments need not ask.
pub(crate) struct Survey {
    ask: Option<fn() -> Engines>,
    answer: OnceCell<Engines>,
}

impl Survey {
    pub(crate) fn new(ask: Option<fn() -> Engines>) -> Survey {
        Survey { ask, answer: OnceCell::new() }
    }

    pub(crate) fn engines(&self) -> &Engines {
        self.answer.get_or_init(|| self.ask.map(|ask| ask()).unwrap_or_default())
    }

    /// Empty if nothing has been asked.
    pub(crate) fn failures(&self) -> &[String] {
        self.answer.get().map_or(&[], |engines| &engines.failures)
    }
}

#[derive(Debug, Default)]
pub struct Engines {
    pub(crate) images: Vec<Image>,
    pub(crate) containers: Vec<Container>,
    pub(crate) volumes: Vec<Volume>,
    /// Why the containers and volumes of an installed engine are not known.
    pub(crate) failures: Vec<String>,
    /// Yields the output of `diff` for a container. That is slow, so only a takeover asks for it.
    pub diff: Option<fn(&PlainContainer) -> anyhow::Result<String>>,
}

#[derive(Debug, Default)]
pub(crate) struct Image {
    pub(crate) engine: String,
    pub(crate) id: String,
    pub(crate) tags: Vec<String>,
    /// Each as `NAME@DIGEST`.
    pub(crate) digests: Vec<String>,
    /// See [`build::content`].
    pub(crate) content: Option<String>,
}

#[derive(Debug, Default)]
pub(crate) struct Container {
    id: String,
    /// The name under which it got its image, and the id of that.
    pub(crate) image_name: String,
    pub(crate) image_id: String,
    pub(crate) plain: PlainContainer,
    /// Compose's labels.
    pub(crate) project: String,
    pub(crate) service: String,
    pub(crate) made_from: MadeFrom,
    pub(crate) is_removed_at_exit: bool,
    pub(crate) mounts: Vec<Mounted>,
    /// The paths in it that have a tmpfs.
    pub(crate) scratch: Vec<String>,
    pub(crate) networks: Vec<String>,
    pub(crate) environment: Environment,
}

/// What Compose has read to create a container, according to its labels.
#[derive(Debug, Default)]
pub(crate) struct MadeFrom {
    pub(crate) directory: PathBuf,
    pub(crate) files: Vec<PathBuf>,
    pub(crate) env_files: Vec<PathBuf>,
}

/// The variables of a container. They may be secret, so they can only be compared.
#[derive(Default)]
pub(crate) struct Environment(BTreeMap<String, String>);

impl Environment {
    pub(crate) fn contradicts(&self, name: &str, value: &str) -> bool {
        self.0.get(name).is_some_and(|own| own != value)
    }
}

impl std::fmt::Debug for Environment {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_list().entries(self.0.keys()).finish()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Mounted {
    /// A path on the host, or the name of a volume.
    pub(crate) source: String,
    pub(crate) target: String,
    pub(crate) is_read_only: bool,
}

impl Mounted {
    pub(crate) fn is_anonymous(&self) -> bool {
        remnants::is_anonymous(&self.source)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Volume {
    pub(crate) engine: String,
    pub(crate) name: String,
    pub(crate) directory: String,
    /// It has no driver or options, so its data is on this host's disk.
    pub(crate) is_local: bool,
    /// The directory of the host that its options bind.
    pub(crate) device: Option<String>,
    /// Compose's labels: its project, and its name in the file.
    pub(crate) project: String,
    pub(crate) key: String,
}

impl Engines {
    pub fn of_this_host() -> Engines {
        let diff = |container: &PlainContainer| ask(&container.engine, &["diff", &container.name]);
        let mut engines = Engines { diff: Some(diff), ..Engines::default() };
        for engine in Engine::ALL {
            let name = engine.name();
            let described = describe(name, "container", &["--all"])
                .and_then(|containers| Ok((containers, describe(name, "volume", &[])?)));
            match described {
                Ok((containers, volumes)) => {
                    engines.add(name, &containers, &volumes);
                    // Without its digests, a container's image is still known by its id.
                    engines.add_images(name, &describe(name, "image", &[]).unwrap_or_default());
                }
                // Only the client is installed.
                Err(_) if engine.has_daemon() && !has_had_daemon(engine) => {}
                Err(error) => engines.failures.push(format!("{error:#}")),
            }
        }
        engines
    }

    /// See [`writable_layer::loss`].
    pub(crate) fn loss_in_layer(&self, container: &Container) -> Option<String> {
        let PlainContainer { engine, name, .. } = &container.plain;
        let changes = (self.diff?)(&container.plain).map_err(|error| format!("{error:#}"));

        let mut mounted =
            Vec::from_iter(container.mounts.iter().map(|mount| mount.target.as_str()));
        mounted.extend(container.scratch.iter().map(String::as_str));
        writable_layer::loss(engine, name, changes, &mounted)
    }

    /// The containers of a Compose project that run. Those of the cluster inherit the labels of an image that Compose
    /// has built.
    pub(crate) fn running_in<'a>(
        &'a self,
        project: &'a str,
    ) -> impl Iterator<Item = &'a Container> {
        self.containers.iter().filter(move |one| {
            one.plain.is_running
                && plain(&one.project) == project
                && bundle_of(&one.plain.name).is_none()
        })
    }

    /// Takes the output of `image inspect`.
    pub fn add_images(&mut self, engine: &str, images: &[Value]) {
        let texts = |json: &Value| json.as_array().into_iter().flatten().map(text).collect();
        for json in images {
            self.images.push(Image {
                engine: engine.to_owned(),
                id: image_id(&json["Id"]),
                tags: texts(&json["RepoTags"]),
                digests: texts(&json["RepoDigests"]),
                content: build::content(json),
            });
        }
    }

    /// Takes the output of `inspect`. `docker` may be Podman's wrapper, which lists everything again.
    pub fn add(&mut self, engine: &str, containers: &[Value], volumes: &[Value]) {
        for container in containers.iter().map(|json| read_container(engine, json)) {
            if self.containers.iter().all(|known| known.id != container.id) {
                self.containers.push(container);
            }
        }

        for json in volumes {
            let has_options = json["Options"].as_object().is_some_and(|all| !all.is_empty());
            let is_bind = text(&json["Options"]["o"]).split(',').any(|option| option == "bind");
            let volume = Volume {
                device: is_bind.then(|| text(&json["Options"]["device"])),
                project: text(&json["Labels"]["com.docker.compose.project"]),
                key: text(&json["Labels"]["com.docker.compose.volume"]),
                engine: engine.to_owned(),
                name: text(&json["Name"]),
                directory: text(&json["Mountpoint"]),
                is_local: json["Driver"] == "local" && !has_options,
            };
            let is_same = |known: &Volume| {
                (&known.name, &known.directory) == (&volume.name, &volume.directory)
            };
            if !self.volumes.iter().any(is_same) {
                self.volumes.push(volume);
            }
        }
    }
}

fn has_had_daemon(engine: Engine) -> bool {
    Quirks::of(engine).daemon_paths.iter().any(|path| Path::new(path).exists())
}

fn text(json: &Value) -> String {
    json.as_str().unwrap_or_default().to_owned()
}

/// Only Docker writes the prefix.
fn image_id(json: &Value) -> String {
    text(json).trim_start_matches("sha256:").to_owned()
}

fn read_container(engine: &str, json: &Value) -> Container {
    let labels = &json["Config"]["Labels"];
    let policy = &json["HostConfig"]["RestartPolicy"]["Name"];
    let mounted = |mount: &Value| Mounted {
        source: text(&mount[if mount["Type"] == "volume" { "Name" } else { "Source" }]),
        target: text(&mount["Destination"]).trim_end_matches('/').to_owned(),
        is_read_only: mount["RW"] == false,
    };
    let listed = json["Mounts"].as_array().into_iter().flatten().map(mounted);
    // A tmpfs has no source, and is listed only if it was given as a mount.
    let (in_memory, mounts): (Vec<_>, Vec<_>) = listed.partition(|mount| mount.source.is_empty());
    let mut scratch = Vec::from_iter(in_memory.into_iter().map(|mount| mount.target));
    let of_options = json["HostConfig"]["Tmpfs"].as_object().into_iter().flatten();
    scratch.extend(of_options.map(|(target, _)| target.clone()));

    let networks = json["NetworkSettings"]["Networks"].as_object().into_iter().flatten();
    let variables = json["Config"]["Env"].as_array().into_iter().flatten();
    let variables = variables.filter_map(|variable| variable.as_str()?.split_once('='));
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));

    Container {
        id: text(&json["Id"]),
        image_name: text(&json["Config"]["Image"]),
        image_id: image_id(&json["Image"]),
        plain: PlainContainer {
            engine: engine.to_owned(),
            name: text(&json["Name"]).trim_start_matches('/').to_owned(),
            is_running: json["State"]["Running"] == true,
            starts_at_boot: policy == "always" || policy == "unless-stopped",
        },
        project: text(&labels["com.docker.compose.project"]),
        service: text(&labels["com.docker.compose.service"]),
        made_from: read_made_from(labels),
        networks: networks.map(|(name, _)| name.clone()).collect(),
        environment: Environment(variables.collect()),
        is_removed_at_exit: json["HostConfig"]["AutoRemove"] == true,
        mounts,
        scratch,
    }
}

fn read_made_from(labels: &Value) -> MadeFrom {
    let label = |name: &str| text(&labels[format!("com.docker.compose.project.{name}")]);
    let directory = PathBuf::from(label("working_dir"));

    // Older releases of Compose, and podman-compose, write relative paths.
    let paths = |name: &str| {
        let list = label(name);
        let named = list.split(',').filter(|path| !path.is_empty());
        Vec::from_iter(named.map(|path| directory.join(path)))
    };
    MadeFrom { files: paths("config_files"), env_files: paths("environment_file"), directory }
}

/// The descriptions of all containers, volumes or images.
fn describe(engine: &str, noun: &str, options: &[&str]) -> anyhow::Result<Vec<Value>> {
    let list = |filter: &[&str]| ask(engine, &[&[noun, "ls", "--quiet"], options, filter].concat());
    let names = list(&[])?;
    let names = Vec::from_iter(names.split_whitespace());

    let mut all = Vec::new();
    for names in names.chunks(NAMES_MAX) {
        if let Ok(described) = inspect(engine, noun, names) {
            all.extend(described);
            continue;
        }

        // One that has been removed meanwhile is skipped, and so is a damaged container that is not from Compose.
        let needed = list(if noun == "container" { &[OF_COMPOSE] } else { &[] })?;
        for name in names {
            match inspect(engine, noun, &[name]) {
                Ok(described) => all.extend(described),
                Err(error) if needed.split_whitespace().any(|one| one == *name) => {
                    return Err(error);
                }
                Err(_) => {}
            }
        }
    }
    Ok(all)
}

fn inspect(engine: &str, noun: &str, names: &[&str]) -> anyhow::Result<Vec<Value>> {
    let json = ask(engine, &[&[noun, "inspect"], names].concat())?;
    serde_json::from_str(&json).with_context(|| format!("the answer of {engine} cannot be read"))
}

fn ask(engine: &str, arguments: &[&str]) -> anyhow::Result<String> {
    ask_within(TIMEOUT_S, engine, arguments)
}

/// An engine that is not installed has nothing.
pub(super) fn ask_within(
    timeout_s: u32,
    engine: &str,
    arguments: &[&str],
) -> anyhow::Result<String> {
    let mut command = Command::new("timeout");
    command.arg(timeout_s.to_string()).arg(engine).args(arguments);
    let output = match common_fs::bounded::output(&mut command) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            anyhow::bail!("timeout is not installed")
        }
        other => other.with_context(|| format!("cannot run {engine}"))?,
    };
    if output.status.code() == Some(NOT_INSTALLED) {
        return Ok(String::new());
    }

    let errors = String::from_utf8_lossy(&output.stderr);
    let reason = errors.lines().last().unwrap_or("no answer in time");
    ensure!(output.status.success(), "{engine} does not answer ({reason})");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_damaged_container_of_compose_is_an_obstacle() {
        let directory = tempfile::tempdir().unwrap();
        let describe_with = |of_compose: &str| {
            let engine = directory.path().join("engine");
            let script = format!(
                "case $* in *label=*) echo {of_compose} ;; *--quiet*) echo good bad ;; *bad*) exit 125 ;; \
                 *) echo '[1]' ;; esac"
            );
            // A file that this process has written could still be open in another test's child, and not be executable.
            let install = r#"printf '#!/bin/sh\n%s\n' "$0" >"$1"; chmod +x "$1""#;
            assert!(
                Command::new("sh")
                    .args(["-c", install, &script])
                    .arg(&engine)
                    .status()
                    .unwrap()
                    .success()
            );
            describe(engine.to_str().unwrap(), "container", &["--all"])
        };

        assert_eq!(describe_with("good").unwrap(), [1]);
        assert!(describe_with("bad").is_err());
    }
}
