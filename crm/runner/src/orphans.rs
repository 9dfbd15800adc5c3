//! Kills the processes of actions that were running when the previous daemon died.
//!
//! The kernel kills an agent with its daemon, but not the agent's children. One of them could finish
//! a start after the next daemon has probed the resource and found it stopped. So each running
//! action has a record in the run directory, and the next daemon kills the processes of every record
//! that it finds. A record is removed when its agent exits: what a finished action leaves running is
//! never touched.
//!
//! Invariant: no agent is called for a resource while a process of an interrupted action on it is
//! alive. Such a call waits for `EXIT_TIMEOUT` and then fails.

mod record;

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError, mpsc};
use std::time::{Duration, Instant};

use anyhow::Context;
use common_fs::processes::Process;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getpid};
use serde::Serialize;
use tokio::process::Command;
use tokio::sync::watch;
use tracing::{info, warn};

use crate::procfs::boot_id;
use record::{Action, Leader, Record};

/// The environment variable that marks the processes of an action.
const MARKER: &str = "SYSTOLE_ACTION_ID";
/// How long an operation waits for killed processes to exit: half of the default operation timeout.
pub(crate) const EXIT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the daemon's start waits for the signals to be sent. Reading the environment of a process
/// that hangs in the kernel can block.
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of scans for processes that were forked during the previous scan.
const SEARCHES_MAX: usize = 16;

static OF_DAEMON: OnceLock<Actions> = OnceLock::new();

/// Kills the previous daemon's leftover processes, and starts recording this daemon's actions. The caller
/// holds the lock of `run_dir`.
pub fn take_over(run_dir: &Path) -> anyhow::Result<()> {
    let directory = run_dir.join("actions");
    let actions = Actions::open(directory.clone())
        .with_context(|| format!("cannot use the directory {}", directory.display()))?;
    anyhow::ensure!(OF_DAEMON.set(actions).is_ok(), "this process already runs a daemon");
    Ok(())
}

/// The records of this process; `None` before [`take_over`].
pub(crate) fn of_daemon() -> Option<&'static Actions> {
    OF_DAEMON.get()
}

/// The resource that a command acts on. An init script stands for its service.
fn resource_of(command: &Command) -> Option<String> {
    let command = command.as_std();
    let instance = command.get_envs().find(|(name, _)| *name == "OCF_RESOURCE_INSTANCE");
    let script = Some(command.get_program()).filter(|p| Path::new(p).starts_with("/etc/init.d"));
    let name = script.or(instance.and_then(|(_, value)| value))?;
    Some(name.to_string_lossy().into_owned())
}

/// The processes of interrupted actions that are still alive, by resource. The list is empty until
/// they have been searched for.
type Survivors = BTreeMap<String, Vec<i32>>;

/// The directory with the records.
pub(crate) struct Actions {
    directory: PathBuf,
    host: String,
    daemon: Process,
    count: AtomicU64,
    survivors: watch::Receiver<Survivors>,
}

impl Actions {
    /// Kills the processes of the records in `directory`. A thread waits for them to exit.
    pub(crate) fn open(directory: PathBuf) -> io::Result<Actions> {
        DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
        let host = boot_id()?;
        let daemon = Process::read(getpid().as_raw())
            .ok_or_else(|| io::Error::other("/proc does not list this process"))?;
        let mut interrupted = Vec::new();
        for entry in fs::read_dir(&directory)? {
            let path = entry?.path();
            // Without a complete first line, the agent was never started.
            match Record::parse(&String::from_utf8_lossy(&crate::fs::read_record(&path)?)) {
                Some(record) if record.action.host == host => {
                    interrupted.push(Interrupted { path, record, killed: Vec::new() });
                }
                _ => fs::remove_file(&path)?,
            }
        }
        let (publish, survivors) = watch::channel(survivors(&interrupted));
        if !interrupted.is_empty() {
            let (signalled, is_signalled) = mpsc::channel();
            std::thread::Builder::new().name("systole-orphans".into()).spawn(move || {
                for action in &mut interrupted {
                    action.kill();
                }
                let _ = signalled.send(());
                wait_for_exits(interrupted, &publish);
            })?;
            // Fencing does not wait for survivors, so those of fence agents are killed first.
            let _ = is_signalled.recv_timeout(SIGNAL_TIMEOUT);
        }
        Ok(Actions { directory, host, daemon, count: AtomicU64::new(0), survivors })
    }

    /// Waits until no interrupted action on the resource of `command` has a process left.
    ///
    /// # Errors
    /// If a process is still alive after `timeout`.
    pub(crate) async fn wait_for_orphans(
        &self,
        command: &Command,
        timeout: Duration,
    ) -> io::Result<()> {
        let Some(resource) = resource_of(command) else { return Ok(()) };
        let mut survivors = self.survivors.clone();
        let gone = survivors.wait_for(|all| !all.contains_key(&resource));
        let _ = tokio::time::timeout(timeout, gone).await;
        let Some(left) = survivors.borrow().get(&resource).cloned() else { return Ok(()) };
        Err(io::Error::other(format!(
            "an action on {resource} was interrupted when the previous daemon died, and its \
             processes{} cannot be killed; check for hung I/O, or reboot this node",
            listed(&left)
        )))
    }

    /// Marks `command` and records it. The action runs even if recording fails, because a failed stop would
    /// get the node fenced.
    pub(crate) fn begin(&self, command: &mut Command) -> Option<Recorded> {
        let number = self.count.fetch_add(1, Ordering::Relaxed);
        let marker = format!("{}-{}-{number}", self.daemon.pid, self.daemon.started);
        command.env(MARKER, &marker);
        let path = self.directory.join(&marker);
        let (host, since) = (self.host.clone(), self.daemon.started);
        let action = Action { host, marker, resource: resource_of(command), since };
        let file = common_fs::volatile::create(&path)
            .inspect_err(|error| not_written(&path, error))
            .ok()?;
        let mut recorded = Recorded { path, file };
        recorded.append(&action);
        Some(recorded)
    }
}

/// The record of a running action. Dropping it leaves the file for the next daemon.
pub(crate) struct Recorded {
    path: PathBuf,
    file: File,
}

impl Recorded {
    /// Adds the agent's process, which has not been reaped yet.
    pub(crate) fn spawned(&mut self, id: i32) {
        if let Some(Process { session, started, .. }) = Process::read(id) {
            self.append(&Leader { id, session, started });
        }
    }

    /// Removes the record of the finished action.
    pub(crate) fn end(self) {
        remove(&self.path);
    }

    fn append(&mut self, line: &impl Serialize) {
        let written = serde_json::to_string(line)
            .map_err(io::Error::from)
            .and_then(|line| self.file.write_all((line + "\n").as_bytes()));
        if let Err(error) = written {
            not_written(&self.path, &error);
        }
    }
}

/// Each call of an agent has a record, so a full `/run` is logged only once a minute.
fn not_written(path: &Path, error: &io::Error) {
    static LOGGED_AT: Mutex<Option<Instant>> = Mutex::new(None);
    let mut logged_at = LOGGED_AT.lock().unwrap_or_else(PoisonError::into_inner);
    if logged_at.is_some_and(|at| at.elapsed() < Duration::from_secs(60)) {
        return;
    }

    *logged_at = Some(Instant::now());
    warn!(
        "cannot write {}: {error}; if the daemon dies now, an agent's processes may survive it",
        path.display()
    );
}

fn remove(path: &Path) {
    if let Err(error) = fs::remove_file(path) {
        warn!("cannot remove {}: {error}", path.display());
    }
}

/// An action of the previous daemon.
struct Interrupted {
    path: PathBuf,
    record: Record,
    /// Killed processes that have not exited yet.
    killed: Vec<Process>,
}

impl Interrupted {
    /// Stops all processes before it kills any: a killed parent's children can no longer be found as
    /// its descendants, and a script whose child is killed would run its next command.
    ///
    /// Returns false if the processes could not be listed, so that some may have been missed.
    fn kill(&mut self) -> bool {
        let mut found: Vec<Process> = Vec::new();
        let mut is_complete = true;
        for _ in 0..SEARCHES_MAX {
            let Ok(all) = Process::all() else {
                is_complete = false;
                break;
            };
            let marker = |process: &Process| String::from_utf8(process.variable(MARKER)?).ok();
            let mut new = self.record.processes(&all, getpid().as_raw(), marker);
            new.retain(|process| {
                let mut known = self.killed.iter().chain(&found);
                !known.any(|other| (other.pid, other.started) == (process.pid, process.started))
            });
            if new.is_empty() {
                break;
            }
            signal(&new, Signal::SIGSTOP);
            found.extend(new);
        }
        signal(&found, Signal::SIGKILL);
        if !found.is_empty() {
            let ids: Vec<i32> = found.iter().map(|process| process.pid).collect();
            let resource = self.record.action.resource.as_deref();
            info!(
                "killed the processes{} of {} that was running when the previous daemon died",
                listed(&ids),
                resource.map_or("an agent".to_owned(), |name| format!("an action on {name}"))
            );
        }
        self.killed.extend(found);
        is_complete
    }

    /// Whether all processes have exited. The record is removed then.
    fn has_ended(&mut self) -> bool {
        self.killed.retain(Process::still_runs);
        // A process that was stopped in the middle of a fork may have left a child.
        if self.killed.is_empty() && !self.kill() {
            return false;
        }
        if self.killed.is_empty() {
            remove(&self.path);
        }
        self.killed.is_empty()
    }
}

fn signal(processes: &[Process], signal: Signal) {
    for process in processes.iter().filter(|process| process.still_runs()) {
        // The process may have just exited. Survivors are reported by `wait_for_orphans`.
        let _ = kill(Pid::from_raw(process.pid), signal);
    }
}

/// Runs for as long as a process hangs in the kernel, or until the daemon ends.
fn wait_for_exits(mut interrupted: Vec<Interrupted>, publish: &watch::Sender<Survivors>) {
    let mut pause = Duration::from_millis(5);
    loop {
        interrupted.retain_mut(|action| !action.has_ended());
        if publish.send(survivors(&interrupted)).is_err() || interrupted.is_empty() {
            return;
        }
        std::thread::sleep(pause);
        pause = (pause * 2).min(Duration::from_secs(1));
    }
}

fn survivors(interrupted: &[Interrupted]) -> Survivors {
    let mut all = Survivors::new();
    for Interrupted { record, killed, .. } in interrupted {
        if let Some(resource) = &record.action.resource {
            let ids = killed.iter().map(|process| process.pid);
            all.entry(resource.clone()).or_default().extend(ids);
        }
    }
    all
}

/// The first few process ids, for a message.
fn listed(ids: &[i32]) -> String {
    const SHOWN: usize = 8;
    let shown: Vec<String> = ids.iter().take(SHOWN).map(i32::to_string).collect();
    match ids.len() {
        0 => String::new(),
        1..=SHOWN => format!(" ({})", shown.join(", ")),
        all => format!(" ({} and {} more)", shown.join(", "), all - SHOWN),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agent(resource: &str) -> Command {
        let mut command = Command::new("/usr/lib/ocf/resource.d/heartbeat/Filesystem");
        command.env("OCF_RESOURCE_INSTANCE", resource);
        command
    }

    #[test]
    fn resource_agents_have_a_resource_and_fence_agents_have_none() {
        assert_eq!(resource_of(&agent("fs")).as_deref(), Some("fs"));
        let script = "/etc/init.d/web";
        assert_eq!(resource_of(&Command::new(script)).as_deref(), Some(script));
        assert_eq!(resource_of(&Command::new("/usr/sbin/fence_scsi")), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_survivor_fails_the_calls_for_its_resource_until_it_exits() {
        let directory = tempfile::tempdir().unwrap();
        let (publish, survivors) = watch::channel(Survivors::from([("fs".into(), vec![41, 42])]));
        let actions = Actions { survivors, ..Actions::open(directory.path().into()).unwrap() };
        let (fs, vip) = (agent("fs"), agent("vip"));
        actions.wait_for_orphans(&vip, EXIT_TIMEOUT).await.unwrap();
        let error = actions.wait_for_orphans(&fs, EXIT_TIMEOUT).await.unwrap_err().to_string();
        assert!(error.contains("processes (41, 42) cannot be killed"), "{error}");

        let exit = async {
            tokio::time::sleep(EXIT_TIMEOUT / 2).await;
            publish.send(Survivors::new()).unwrap();
        };
        tokio::join!(actions.wait_for_orphans(&fs, EXIT_TIMEOUT), exit).0.unwrap();
    }

    #[test]
    fn records_of_an_earlier_boot_and_incomplete_ones_are_dropped() {
        let directory = tempfile::tempdir().unwrap();
        let earlier = r#"{"host":"earlier","marker":"m","resource":"fs","since":0}"#;
        fs::write(directory.path().join("earlier"), earlier).unwrap();
        fs::write(directory.path().join("incomplete"), "{").unwrap();
        let actions = Actions::open(directory.path().into()).unwrap();
        assert!(actions.survivors.borrow().is_empty());
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    }
}
