//! Keeps the worker of a rolling reboot running while it is this node's turn.

use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf, absolute};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use crm_node::Node;
use crm_runner::{process, procfs};
use tokio::task::JoinHandle;
use tracing::warn;

/// The minimum time between two starts. A worker exits at once if the previous daemon's is still running.
const RESTART_DELAY: Duration = Duration::from_secs(3);

pub(crate) struct RebootWorker {
    run_dir: PathBuf,
    state_dir: PathBuf,
    /// The thread that starts the worker and waits for it. A start blocks while the program's disk does.
    child: Option<JoinHandle<()>>,
    started: Option<Instant>,
}

impl RebootWorker {
    pub(crate) fn new(run_dir: PathBuf, state_dir: PathBuf) -> RebootWorker {
        RebootWorker { run_dir, state_dir, child: None, started: None }
    }

    /// Call in each main loop iteration.
    pub(crate) fn update(&mut self, node: &Node) {
        self.child.take_if(|child| child.is_finished());
        let is_due = node.dc().is_some()
            && crm_procedures::reboot::record::is_turn_of(node.cib(), node.name());
        if !is_due
            || self.child.is_some()
            || self.started.is_some_and(|at| at.elapsed() < RESTART_DELAY)
        {
            return;
        }
        self.started = Some(Instant::now());

        let run_dir = self.run_dir.clone();
        let state_dir = self.state_dir.clone();
        self.child = Some(tokio::task::spawn_blocking(move || {
            if let Err(error) = run(&run_dir, &state_dir) {
                warn!("cannot begin this node's reboot: {error}");
            }
        }));
    }
}

/// Unlike an agent, the worker is not killed with the daemon.
fn run(run_dir: &Path, state_dir: &Path) -> std::io::Result<()> {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("systole").args(["node", "reboot", "--worker", &procfs::boot_id()?]);
    command.arg(absolute(state_dir)?).env("SYSTOLE_RUN_DIR", absolute(run_dir)?);
    command.current_dir("/").stdin(Stdio::null());
    for name in process::OF_DAEMON {
        command.env_remove(name);
    }
    command.process_group(0).status().map(drop)
}
