//! Ends the container of an `app run` when its storage is stopped.
//!
//! The container has its own mount namespace, so the host's unmount succeeds while it keeps the file system mounted.
//! Another node would then mount that too. So the container is listed under each resource that it needs, and the daemon
//! reports a stop of one only after [`end_all`]. The list is on the host, because it must outlast the command's
//! procedure and the daemon.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use cib_model::agent_log::WARNING;
use resource_agents_agents::container_spec::dependent_commands;
use resource_agents_agents::ocf::{Context, Failure};

use super::command::Command;
use super::config::Config;
use super::runtime::{AnonymousVolumes, Runtime, State};

/// Added to an entry whose container is being ended.
const ENDING: &str = ".ending";
const ENTRY_MAX: u64 = 4096;

/// A container's entries. Each has the container's name, and contains that of its runtime.
pub(super) struct Entries(Vec<(String, PathBuf)>);

impl Entries {
    pub(super) fn of(config: &Config, needs: &[String]) -> Entries {
        Entries(
            needs
                .iter()
                .map(|id| (id.clone(), dependent_commands(id).join(&config.name)))
                .collect(),
        )
    }

    /// Call before the container is created. One that [`end_all`] does not find then cannot hold the mount.
    pub(super) fn add(&self, config: &Config) -> Result<(), Failure> {
        for (_, path) in &self.0 {
            fs::create_dir_all(path.with_file_name(""))
                .and_then(|()| common_fs::volatile::write(path, &config.runtime))
                .map_err(|error| {
                    Failure::generic(format!("Cannot write {}: {error}", path.display()))
                })?;
        }
        Ok(())
    }

    /// The resource whose stop has ended the container, if any.
    pub(super) fn stopped(&self) -> Option<&str> {
        self.0.iter().find(|(_, path)| !path.exists()).map(|(id, _)| id.as_str())
    }

    /// Call once the container is gone. An entry that stays only costs a call at the next stop.
    pub(super) fn remove(&self) {
        for (_, path) in &self.0 {
            let _ = fs::remove_file(path);
            let _ = fs::remove_dir(path.with_file_name(""));
        }
    }
}

/// Kills and removes a container, and checks that it is gone.
pub(super) fn end(runtime: &Command, name: &str) -> Result<(), Failure> {
    if runtime.state(name)? == State::Absent {
        return Ok(());
    }

    // Podman's removal would first wait for a graceful stop. Usually the container has exited.
    let _ = runtime.kill(name);
    let removed = runtime.remove(name, AnonymousVolumes::Delete);

    // The command's own agent may be removing it too.
    match runtime.state(name)? {
        State::Absent | State::Ended { .. } => Ok(()),
        _ => removed.and(Err(Failure::generic(format!("Container {name} is still running")))),
    }
}

pub(super) fn end_all(context: &Context) -> Result<(), Failure> {
    let directory = dependent_commands(context.instance());
    let failed = |error: std::io::Error| {
        Failure::generic(format!("Cannot use {}: {error}", directory.display()))
    };
    let listed = match fs::read_dir(&directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        listed => listed.and_then(Iterator::collect::<Result<Vec<_>, _>>).map_err(failed)?,
    };

    for entry in listed {
        let file_name = entry.file_name().to_string_lossy().into_owned();
        let name = file_name.trim_end_matches(ENDING);
        let ending = directory.join(format!("{name}{ENDING}"));
        let runtime = match take(&entry.path(), &ending) {
            // The command has just ended.
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            runtime => runtime.map_err(failed)?,
        };

        eprintln!("{WARNING}ending the container {name}, which uses {}", context.instance());
        end(&Command::find(&runtime)?, name)?;
        fs::remove_file(&ending).map_err(failed)?;
    }
    let _ = fs::remove_dir(&directory);
    Ok(())
}

/// Renames an entry, which tells the command's agent why its container ends. Returns the runtime.
fn take(entry: &Path, ending: &Path) -> std::io::Result<String> {
    common_fs::volatile::rename(entry, ending)?;
    common_fs::bounded::read_to_string(ending, ENTRY_MAX)
}
