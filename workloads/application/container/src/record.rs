//! What this host has learned about a container since its boot, and what follows from that without the engine.

use std::fs;
use std::path::{Path, PathBuf};

use common_fs::durable::{self, Access};
use resource_agents_agents::process_tree::ProcessTree;
use serde::{Deserialize, Serialize};

use super::kernel::Root;
use super::payload::PROGRAMS;

const SUFFIX: &str = ".process";
/// Below [`PROGRAMS`], where the name of a container cannot begin with a dot.
const RESTARTING: &str = ".restarting";

/// The first process of a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Init {
    pub(super) pid: i32,
    pub(super) started: u64,
    pub(super) stop_signal: Option<i32>,
}

impl Init {
    pub(super) fn is_alive(self) -> bool {
        ProcessTree::new(self.pid, self.started).living_leader().is_some()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Record {
    /// The engine has no container of this name.
    Absent,
    /// The engine was told to start it, and has not answered.
    Starting,
    Running(Init),
    /// The engine has named a process that this host cannot see.
    Invisible,
    Exited {
        exit_code: i64,
    },
    /// Its first process has ended, and the engine has not said how.
    Gone,
}

/// Why only the engine can tell that a container is stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Doubt {
    Starting,
    Invisible,
    RestartPolicy,
    /// This process is in a container of unknown name.
    Unnamed(i32),
}

impl Doubt {
    /// What remains once no process is known to belong to the container. `unnamed` are those that might.
    pub(super) fn of(record: Option<Record>, restarts: bool, unnamed: &[Root]) -> Option<Doubt> {
        match record {
            Some(Record::Absent) => None,
            Some(Record::Starting) => Some(Doubt::Starting),
            Some(Record::Invisible) => Some(Doubt::Invisible),
            _ if restarts => Some(Doubt::RestartPolicy),
            _ => unnamed.first().map(|root| Doubt::Unnamed(root.pid)),
        }
    }

    /// Completes "the container may run, because".
    pub(super) fn reason(self) -> String {
        match self {
            Doubt::Starting => "the engine has not answered its start".to_owned(),
            Doubt::Invisible => "this host cannot see its processes".to_owned(),
            Doubt::RestartPolicy => {
                "the engine may start it by itself; remove its --restart".to_owned()
            }
            Doubt::Unnamed(pid) => format!("process {pid} is in a container of unknown name"),
        }
    }
}

/// Where a container's record is kept.
pub(super) struct Records {
    path: PathBuf,
    /// Exists while the container has a restart policy. That outlasts a boot, so this does too.
    restart_mark: PathBuf,
}

impl Records {
    pub(super) fn new(state_dir: &Path, container: &str) -> Records {
        Records {
            path: state_dir.join(format!("container-{container}{SUFFIX}")),
            restart_mark: Path::new(PROGRAMS).join(RESTARTING).join(container),
        }
    }

    pub(super) fn read(&self) -> Option<Record> {
        read(&self.path)
    }

    /// After a failure, there is no record rather than an outdated one.
    pub(super) fn write(&self, record: Record) {
        if self.read() == Some(record) {
            return;
        }

        let text = serde_json::to_string(&record).expect("it has only numbers");
        let written = fs::create_dir_all(self.path.with_file_name(""))
            .and_then(|()| common_fs::volatile::write(&self.path, text));
        if let Err(error) = written {
            eprintln!("cannot write {}: {error}", self.path.display());
            self.forget();
        }
    }

    pub(super) fn forget(&self) {
        // There may be none.
        let _ = fs::remove_file(&self.path);
    }

    pub(super) fn has_restart_policy(&self) -> bool {
        self.restart_mark.exists()
    }

    pub(super) fn note_restart_policy(&self, restarts: bool) {
        if restarts == self.has_restart_policy() {
            return;
        }

        let result = if restarts {
            durable::create_directories(&self.restart_mark.with_file_name(""), 0o700)
                .and_then(|()| durable::replace(&self.restart_mark, "", Access::PRIVATE))
        } else {
            durable::remove(&self.restart_mark)
        };
        if let Err(error) = result {
            eprintln!("cannot update {}: {error}", self.restart_mark.display());
        }
    }

    /// Whether a process is the first one of any container with a record.
    pub(super) fn accounts_for(&self, root: &Root) -> bool {
        let entries = fs::read_dir(self.path.with_file_name("")).into_iter().flatten().flatten();
        let mut paths = entries
            .map(|entry| entry.path())
            .filter(|path| path.to_string_lossy().ends_with(SUFFIX));
        paths.any(|path| {
            matches!(read(&path), Some(Record::Running(init)) if (init.pid, init.started) == (root.pid, root.started))
        })
    }
}

fn read(path: &Path) -> Option<Record> {
    serde_json::from_str(&fs::read_to_string(path).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_is_stopped_unless_something_may_have_started_it() {
        let unnamed = [Root { pid: 9, started: 1, container: None }];
        for record in [None, Some(Record::Gone), Some(Record::Exited { exit_code: 0 })] {
            assert_eq!(Doubt::of(record, false, &[]), None);
            assert_eq!(Doubt::of(record, true, &[]), Some(Doubt::RestartPolicy));
            assert_eq!(Doubt::of(record, false, &unnamed), Some(Doubt::Unnamed(9)));
        }

        assert_eq!(Doubt::of(Some(Record::Absent), true, &unnamed), None);
        assert_eq!(Doubt::of(Some(Record::Starting), false, &[]), Some(Doubt::Starting));
        assert_eq!(Doubt::of(Some(Record::Invisible), false, &[]), Some(Doubt::Invisible));
    }
}
