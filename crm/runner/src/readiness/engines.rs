//! Tests a container engine: whether it answers, has an image, has room, and runs what it should not.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use cib_model::container::{Engine, bundle_of};
use crm_readiness::Verdict;
use tokio::process::Command;
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::process::{self, kill_on};

/// Less than the timeout of a check, whose result would be unknown.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// With less free space or fewer free inodes, a store is running full.
const FREE_PERCENT_MIN: u64 = 10;
/// A large disk has enough room with this much, whatever its share.
const FREE_BYTES_ENOUGH: u64 = 10 << 30;

const PROJECT_LABEL: &str = "com.docker.compose.project";

/// A call of an engine that has failed.
struct Failed {
    message: String,
    /// It has done a part of its work.
    has_printed: bool,
}

impl Failed {
    fn with(message: String) -> Failed {
        Failed { message, has_printed: false }
    }
}

/// The program of an engine.
struct Program(PathBuf);

impl Program {
    fn find(runtime: &str) -> Result<Program, String> {
        let names =
            Engine::programs(runtime).ok_or_else(|| format!("runtime={runtime} is not valid"))?;

        let program = names.iter().find_map(|name| which::which(name).ok());
        program.map(Program).ok_or_else(|| format!("{} is not installed", names.join(" or ")))
    }

    fn name(&self) -> String {
        self.0.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// Returns its output. `None` if the check was cancelled.
    async fn ask(
        &self,
        arguments: &[&str],
        kill: oneshot::Receiver<()>,
    ) -> Option<Result<String, Failed>> {
        let mut command = Command::new(&self.0);
        command.args(arguments).current_dir("/");
        let is_cancelled = async {
            tokio::select! {
                () = sleep(ANSWER_TIMEOUT) => false,
                _ = kill => true,
            }
        };

        Some(match kill_on(is_cancelled, |kill| process::run(command, Vec::new(), kill)).await {
            (_, Some(true)) => return None,
            (_, Some(false)) => {
                Err(Failed::with(format!("no answer within {} s", ANSWER_TIMEOUT.as_secs())))
            }
            (Ok(ended), None) if ended.status.success() => Ok(ended.stdout),
            (Ok(ended), None) => {
                Err(Failed { message: ended.stderr, has_printed: !ended.stdout.trim().is_empty() })
            }
            (Err(error), None) => Err(Failed::with(error.to_string())),
        })
    }
}

fn last_line(error: &str) -> &str {
    error.trim().lines().last().unwrap_or("no message")
}

pub(super) async fn answers(runtime: &str, kill: oneshot::Receiver<()>) -> Verdict {
    let engine = match Program::find(runtime) {
        Ok(engine) => engine,
        Err(reason) => return Verdict::Failed(reason),
    };

    match engine.ask(&["ps", "--quiet", "--last", "1"], kill).await {
        None => super::cancelled(),
        Some(Ok(_)) => Verdict::Passed,
        Some(Err(error)) => Verdict::Failed(format!(
            "{} does not work: {}",
            engine.name(),
            last_line(&error.message)
        )),
    }
}

pub(super) async fn lacks_compose(
    runtime: &str,
    applications: &BTreeSet<String>,
    kill: oneshot::Receiver<()>,
) -> Verdict {
    let is_meant =
        |_: &str, labels: &str| project_in(labels).is_some_and(|name| applications.contains(name));
    lacks_containers(runtime, &[format!("--filter=label={PROJECT_LABEL}")], is_meant, kill).await
}

pub(super) async fn lacks_outsiders(
    runtime: &str,
    networks: &BTreeSet<String>,
    own: &BTreeSet<String>,
    kill: oneshot::Receiver<()>,
) -> Verdict {
    let filters = Vec::from_iter(networks.iter().map(|name| format!("--filter=network={name}")));
    lacks_containers(runtime, &filters, |name, _| !own.contains(name), kill).await
}

/// Fails with the names of the running containers outside of bundles that `is_meant` accepts by their name and labels.
async fn lacks_containers(
    runtime: &str,
    filters: &[String],
    is_meant: impl Fn(&str, &str) -> bool,
    kill: oneshot::Receiver<()>,
) -> Verdict {
    let engine = match Program::find(runtime) {
        Ok(engine) => engine,
        Err(reason) => return Verdict::Unknown(reason),
    };
    let mut arguments = vec!["ps", "--format", "{{.Names}}\t{{.Labels}}"];
    arguments.extend(filters.iter().map(String::as_str));
    let listing = match engine.ask(&arguments, kill).await {
        None => return super::cancelled(),
        Some(Ok(listing)) => listing,
        Some(Err(failed)) => return Verdict::Unknown(last_line(&failed.message).to_owned()),
    };

    let mut names = BTreeSet::new();
    for (name, labels) in listing.lines().filter_map(|line| line.split_once(['\t', ' '])) {
        if bundle_of(name).is_none() && is_meant(name, labels) {
            names.insert(name);
        }
    }
    if names.is_empty() {
        Verdict::Passed
    } else {
        Verdict::Failed(Vec::from_iter(names).join(", "))
    }
}

/// The application for a container's Compose project. Docker prints a label as `NAME=VALUE`, and Podman as `NAME:VALUE`.
fn project_in(labels: &str) -> Option<&str> {
    let value =
        labels.split(PROJECT_LABEL).skip(1).find_map(|rest| rest.strip_prefix(['=', ':']))?;
    // No id begins with a digit.
    let project = value.split([',', ' ', ']']).next()?;
    Some(project.trim_start_matches(|c: char| !c.is_ascii_alphabetic()))
}

pub(super) async fn has_image(
    runtime: &str,
    image: &str,
    may_pull: bool,
    kill: oneshot::Receiver<()>,
) -> Verdict {
    let engine = match Program::find(runtime) {
        Ok(engine) => engine,
        Err(reason) => return Verdict::Failed(reason),
    };

    // A build has an id for each kind of store. The engine prints those that it has, but fails unless it has all.
    let mut arguments = vec!["image", "inspect", "--format", "{{.Id}}", "--"];
    arguments.extend(image.split(cib_model::container::BUILD_SEPARATOR));
    let error = match engine.ask(&arguments, kill).await {
        None => return super::cancelled(),
        Some(Ok(_)) => return Verdict::Passed,
        Some(Err(failed)) if failed.has_printed => return Verdict::Passed,
        Some(Err(failed)) => failed.message,
    };

    if !Engine::NO_IMAGE.iter().any(|text| error.to_ascii_lowercase().contains(text)) {
        Verdict::Unknown(format!("cannot inspect image {image}: {}", last_line(&error)))
    } else if may_pull {
        Verdict::Unknown(format!("image {image} would have to be pulled first"))
    } else {
        Verdict::Failed(format!("image {image} is missing, and allow_pull is not set"))
    }
}

/// Where containerd keeps its data by default. Docker does not report that directory.
const CONTAINERD_ROOT: &str = "/var/lib/containerd";

/// The directories of each runtime's store. Asking for them is expensive, and fails once the store is full.
#[derive(Clone, Default)]
pub(super) struct Stores(Arc<Mutex<BTreeMap<String, Vec<PathBuf>>>>);

impl Stores {
    pub(super) async fn has_room(&self, runtime: &str, kill: oneshot::Receiver<()>) -> Verdict {
        let known = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let remembered = known().get(runtime).cloned();
        let directories = match remembered {
            Some(directories) => directories,
            None => match store_of(runtime, kill).await {
                Ok(directories) => directories,
                Err(reason) => return Verdict::Unknown(reason),
            },
        };
        known().insert(runtime.to_owned(), directories.clone());

        for directory in directories {
            match room_in(&directory) {
                Ok(Verdict::Passed) => {}
                Ok(verdict) => return verdict,
                Err(error) => {
                    known().remove(runtime);
                    return Verdict::Unknown(format!(
                        "cannot access {}: {error}",
                        directory.display()
                    ));
                }
            }
        }
        Verdict::Passed
    }
}

fn room_in(directory: &Path) -> nix::Result<Verdict> {
    let usage = nix::sys::statvfs::statvfs(directory)?;
    let bytes = |blocks| usage.fragment_size().saturating_mul(blocks);

    // As for `df`, reserved blocks are not part of the total.
    let used = bytes(usage.blocks().saturating_sub(usage.blocks_free()));
    let available = bytes(usage.blocks_available());
    let space = (available, used.saturating_add(available));
    Ok(judge_room(directory, space, (usage.files_available(), usage.files())))
}

async fn store_of(runtime: &str, kill: oneshot::Receiver<()>) -> Result<Vec<PathBuf>, String> {
    let engine = Program::find(runtime)?;
    let answer = engine
        .ask(&["info", "--format", "{{json .}}"], kill)
        .await
        .ok_or("the check was cancelled")?;
    let output = answer.map_err(|error| last_line(&error.message).to_owned())?;

    let info: serde_json::Value = serde_json::from_str(&output).unwrap_or_default();
    let directory =
        Engine::ALL.iter().find_map(|engine| info.pointer(engine.store_pointer())?.as_str());
    let directory = directory.filter(|path| path.starts_with('/'));
    let directory =
        directory.ok_or_else(|| format!("{} does not name its store", engine.name()))?;

    let mut directories = vec![PathBuf::from(directory)];
    // A containerd that Docker has started itself keeps its data inside Docker's directory.
    if uses_containerd_store(&info) && Path::new(CONTAINERD_ROOT).exists() {
        directories.push(CONTAINERD_ROOT.into());
    }
    Ok(directories)
}

/// Whether Docker keeps images and layers in containerd's store, as a fresh Docker 29 does.
fn uses_containerd_store(info: &serde_json::Value) -> bool {
    let mut pairs = info["DriverStatus"].as_array().into_iter().flatten();
    pairs.any(|pair| pair[0] == "driver-type" && pair[1] == "io.containerd.snapshotter.v1")
}

/// Each pair has what is free, and the total. Some file systems have no limit on inodes, and report none.
fn judge_room(directory: &Path, bytes: (u64, u64), inodes: (u64, u64)) -> Verdict {
    let percent = |(free, total): (u64, u64)| {
        (u128::from(free) * 100).checked_div(total.into()).unwrap_or(100)
    };
    let is_low = |pair| percent(pair) < FREE_PERCENT_MIN.into();

    let (pair, what) = if is_low(bytes) && bytes.0 < FREE_BYTES_ENOUGH {
        (bytes, "space")
    } else if is_low(inodes) {
        (inodes, "inodes")
    } else {
        return Verdict::Passed;
    };
    Verdict::Failed(format!("{} has {} % of its {what} left", directory.display(), percent(pair)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_containerd_store_is_told_from_the_classic_one() {
        let info = |pair| serde_json::json!({"DriverStatus": [pair]});
        assert!(uses_containerd_store(&info(["driver-type", "io.containerd.snapshotter.v1"])));
        assert!(!uses_containerd_store(&info(["Backing Filesystem", "extfs"])));
    }

    #[test]
    fn a_store_runs_full_of_bytes_or_of_inodes() {
        let judge = |bytes, inodes| judge_room(Path::new("/store"), bytes, inodes);
        let failed = |text: &str| Verdict::Failed(text.to_owned());

        assert_eq!(judge((10, 100), (0, 0)), Verdict::Passed);
        assert_eq!(judge((30 << 30, 1 << 40), (5, 10)), Verdict::Passed);
        assert_eq!(judge((9, 100), (5, 10)), failed("/store has 9 % of its space left"));
        assert_eq!(judge((50, 100), (0, 10)), failed("/store has 0 % of its inodes left"));
    }
}
