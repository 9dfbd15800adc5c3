//! Exit watcher: triggers a resource's monitors as soon as its process exits.
//!
//! systemd reports when its units stop, and the kernel reports lost IP addresses (`address_watcher.rs`). The
//! recurring `monitor` of an OCF agent may print the line `pid=NUMBER` to its standard output to name the
//! resource's main process. The `ocf:systole` agents do; the container agents of bundles do not, so their
//! runtime is queried. If a process cannot be watched, detection falls back to the recurring monitors.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cib_model::container::Engine;
use crm_executor::{Operation, Outcome, Suspect, code};
use crm_node::Input;
use rustix::process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::process::Command;
use tokio::task::AbortHandle;
use tracing::debug;

use crate::sink::Inputs;
use crate::{address_watcher, bundles, inherited, process, systemd, tasks};

/// Prefix of the line with which an agent names a process.
const PROCESS: &str = "pid=";
/// Timeout for querying a container's process from its runtime.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for a runtime that is restarting.
const RESTART_TIMEOUT: Duration = Duration::from_secs(60);

/// Watches resources for process exits.
#[derive(Clone)]
pub(crate) struct ExitWatcher {
    /// The watches by resource.
    watches: Arc<Mutex<BTreeMap<String, Watch>>>,
    /// Channel for reporting exits.
    inputs: Inputs,
}

struct Watch {
    target: WatchTarget,
    task: AbortHandle,
}

impl ExitWatcher {
    pub(crate) fn new(inputs: Inputs) -> ExitWatcher {
        address_watcher::watch(inputs.clone());
        ExitWatcher { watches: Arc::default(), inputs }
    }

    fn watches(&self) -> MutexGuard<'_, BTreeMap<String, Watch>> {
        self.watches.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs an agent and then watches the process that it found running. The watch is suspended during
    /// actions that may stop the resource.
    pub(crate) async fn during(
        &self,
        operation: &Operation,
        run: impl Future<Output = Outcome>,
    ) -> Outcome {
        let monitor = operation.action == "monitor";
        if !monitor && let Some(watch) = self.watches().remove(&operation.resource) {
            watch.task.abort();
        }
        let outcome = run.await;
        let runs = matches!(outcome.code, code::OK | code::PROMOTED);
        if monitor && operation.interval_ms > 0 && runs {
            let mut watches = self.watches();
            let watched =
                watches.get(&operation.resource).is_some_and(|watch| !watch.task.is_finished());
            let has_room = watches.len() < inherited::watches_max();
            if !watched && let Some(watch) = self.watch(operation, &outcome, has_room) {
                watches.insert(operation.resource.clone(), watch);
            }
        }
        outcome
    }

    /// `has_room` tells whether the watch may take a file descriptor, which that of a unit does not need.
    fn watch(&self, operation: &Operation, outcome: &Outcome, has_room: bool) -> Option<Watch> {
        let target = WatchTarget::of(operation, outcome)?;
        if !has_room && !matches!(target, WatchTarget::Unit(_)) {
            return None;
        }

        let (resource, inputs) = (operation.resource.clone(), self.inputs.clone());
        let life = target.clone();
        let task = tasks::spawn(async move {
            match life.has_ended().await {
                Ok(()) => {
                    let suspect = Suspect::Resource(resource);
                    inputs.send(Input::CheckNow(suspect)).await;
                }
                Err(error) => debug!("no longer watching the process of {resource}: {error}"),
            }
        });
        Some(Watch { target, task: task.abort_handle() })
    }

    /// Kills what is watched for a resource. A process id is used only while its watch shows that it has not ended.
    pub(crate) async fn kill(&self, resource: &str) -> io::Result<()> {
        let target = {
            let watches = self.watches();
            let running = watches.get(resource).filter(|watch| !watch.task.is_finished());
            running.map(|watch| watch.target.clone())
        };

        let process = match target.ok_or_else(|| io::Error::other("its process is not known"))? {
            WatchTarget::Unit(unit) => return systemd::kill(&unit).await.map_err(io::Error::other),
            WatchTarget::Process(process) => process,
            WatchTarget::Container { runtime, name } => first_process(&runtime, &name).await?,
        };
        Ok(kill_process(process, Signal::KILL)?)
    }
}

/// The process or unit whose exit indicates a resource failure.
#[derive(Clone)]
enum WatchTarget {
    Unit(String),
    Process(Pid),
    Container { runtime: String, name: String },
}

impl WatchTarget {
    fn of(operation: &Operation, outcome: &Outcome) -> Option<WatchTarget> {
        let agent = &operation.agent;
        match agent.class.as_str() {
            "ocf" if bundles::has_containers(agent) => {
                let given = operation.params.iter().find(|(name, _)| name == "name");
                let name = given.map_or(&operation.resource, |(_, name)| name).clone();
                Some(WatchTarget::Container { runtime: agent.name.clone(), name })
            }
            "ocf" => named_process(&outcome.output).map(WatchTarget::Process),
            _ => Some(WatchTarget::Unit(agent.name.clone())),
        }
    }

    /// Waits for the exit.
    async fn has_ended(self) -> io::Result<()> {
        let process = match &self {
            WatchTarget::Unit(unit) => {
                return systemd::wait_until_dead(unit).await.map_err(io::Error::other);
            }
            WatchTarget::Process(process) => *process,
            WatchTarget::Container { runtime, name } => first_process(runtime, name).await?,
        };
        let process = pidfd_open(process, PidfdFlags::NONBLOCK)?;
        // SAFETY: the descriptor belongs to `process`, which stays open until this is over.
        let end = unsafe { AsyncFd::register_with_interest(process, Interest::READABLE) }?;
        drop(end.readable().await?);

        // A restart of Docker ends its containers. Until it is back, the stock agent could not recover them.
        if let WatchTarget::Container { runtime, name } = &self
            && Engine::named(runtime).is_some_and(Engine::has_daemon)
        {
            tokio::time::timeout(RESTART_TIMEOUT, until_answers(runtime, name)).await??;
        }
        Ok(())
    }
}

/// Parses the process id from an agent's output.
fn named_process(output: &str) -> Option<Pid> {
    let pid = output.lines().find_map(|line| line.strip_prefix(PROCESS))?;
    pid.trim().parse().ok().filter(|pid| *pid > 1).and_then(Pid::from_raw)
}

/// Monitors a container with the `ocf:systole` agent. Returns `None` after a timeout.
async fn inspect(runtime: &str, name: &str) -> io::Result<Option<process::Ended>> {
    let mut command = Command::new(bundles::own_program());
    command.args(["agent", "container", "monitor"]);
    command.env("OCF_RESKEY_runtime", runtime).env("OCF_RESKEY_name", name);
    process::run_within(RESPONSE_TIMEOUT, command, Vec::new()).await.transpose()
}

async fn until_answers(runtime: &str, name: &str) -> io::Result<()> {
    loop {
        let answer = inspect(runtime, name).await?.and_then(|ended| ended.status.code());
        if matches!(answer, Some(code::OK | code::NOT_RUNNING)) {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// The init process of a container.
async fn first_process(runtime: &str, name: &str) -> io::Result<Pid> {
    let ended = inspect(runtime, name).await?;
    let unknown = || io::Error::other(format!("{runtime} reported no process for {name}"));
    ended.and_then(|ended| named_process(&ended.stdout)).ok_or_else(unknown)
}

#[cfg(test)]
mod tests {
    use crm_executor::Agent;

    use super::*;

    #[test]
    fn an_agent_may_name_a_process() {
        assert_eq!(named_process("pid=12\n").map(Pid::as_raw_pid), Some(12));
        assert_eq!(named_process("all is well\npid= 7 \n").map(Pid::as_raw_pid), Some(7));
        for nothing in ["", "pid=", "pid=x", "pid=0", "pid=1", "pid=-5", "my pid=12"] {
            assert_eq!(named_process(nothing), None, "{nothing}");
        }
    }

    #[test]
    fn container_name_matches_its_agent() {
        let monitor = |params: &[(&str, &str)]| Operation {
            resource: "web-podman-0".to_owned(),
            action: "monitor".to_owned(),
            interval_ms: 60_000,
            timeout_ms: 1000,
            start_delay_ms: 0,
            agent: Agent {
                class: "ocf".to_owned(),
                provider: Some("heartbeat".to_owned()),
                name: "podman".to_owned(),
            },
            params: params.iter().map(|(n, v)| ((*n).to_owned(), (*v).to_owned())).collect(),
            tag: String::new(),
        };
        for (params, expected) in [(&[("name", "shop")][..], "shop"), (&[], "web-podman-0")] {
            let life = WatchTarget::of(&monitor(params), &Outcome::done(code::OK));
            let Some(WatchTarget::Container { runtime, name }) = life else {
                panic!("a container")
            };
            assert_eq!((runtime.as_str(), name.as_str()), ("podman", expected));
        }
    }

    #[tokio::test]
    async fn process_exit_is_detected() {
        let mut child = std::process::Command::new("sleep").arg("60").spawn().unwrap();
        let pid = i32::try_from(child.id()).ok().and_then(Pid::from_raw).unwrap();
        let watch = tokio::spawn(WatchTarget::Process(pid).has_ended());
        tokio::task::yield_now().await;
        assert!(!watch.is_finished());
        child.kill().unwrap();
        watch.await.unwrap().unwrap();
        child.wait().unwrap();
        assert!(WatchTarget::Process(pid).has_ended().await.is_err());
    }
}
