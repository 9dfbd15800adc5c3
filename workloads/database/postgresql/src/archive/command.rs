//! Runs `archive_command`, and follows its progress. A command that is killed may leave a partial file in the
//! archive.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use common_fs::shortage;
use database_replication::shutdown::{TRANSFER_STALL_TIME, TRANSFER_TIME_MAX, Transfer};
use nix::sys::signal::Signal;
use resource_agents_agents::process_tree::{Process, ProcessTree};

use crate::activity::Sample;
use crate::processes::{is_titled, of_server, signal};

const POLL: Duration = Duration::from_millis(20);
/// Each observation reads all of `/proc`, so most commands should end before the first one.
const OBSERVE_EVERY: Duration = Duration::from_secs(1);

pub(crate) fn expand(template: &str, path: &Path, name: &str) -> String {
    let expand_part = |part: &str| part.replace("%f", name).replace("%p", &path.to_string_lossy());
    template.split("%%").map(expand_part).collect::<Vec<_>>().join("%")
}

/// The messages replace the file `log`. They stay out of the status, because they may quote a password.
pub(super) fn run(
    mut command: Command,
    log: &Path,
    stall_time: Duration,
    hurries: &AtomicBool,
) -> anyhow::Result<()> {
    // Archiving may be what frees a full disk.
    let messages = common_fs::volatile::create(log).map_or_else(|_| Stdio::null(), Stdio::from);
    command.process_group(0).stdout(Stdio::null()).stderr(messages);
    let mut child = shortage::spawn(&mut command).context("cannot run archive_command")?;

    let pid = child.id().cast_signed();
    let began = Instant::now();
    let mut progress = Progress::default();
    let mut observed_at = began;
    let mut advanced_at = began;
    loop {
        match child.try_wait()? {
            Some(status) if status.success() => return Ok(()),
            Some(status) => bail!("archive_command failed with {status}, see {}", log.display()),
            None => std::thread::sleep(POLL),
        }

        if observed_at.elapsed() < OBSERVE_EVERY {
            continue;
        }
        observed_at = Instant::now();
        if progress.observe(&with_descendants(pid)) == Transfer::Advancing {
            advanced_at = observed_at;
        }

        let limit = if hurries.load(Ordering::Relaxed) { TRANSFER_STALL_TIME } else { stall_time };
        if advanced_at.elapsed() >= limit || began.elapsed() >= TRANSFER_TIME_MAX {
            signal(-pid, Signal::SIGKILL);
            child.wait()?;
            bail!("archive_command did not finish within {} s", began.elapsed().as_secs());
        }
    }
}

fn with_descendants(pid: i32) -> Vec<i32> {
    let Some(leader) = Process::read(pid) else { return Vec::new() };
    ProcessTree::new(pid, leader.started).living(&Process::all().unwrap_or_default())
}

/// The threads of a command at the last observation. Their I/O counters would miss what they send to a socket.
#[derive(Default)]
struct Progress(Vec<(i32, Sample)>);

impl Progress {
    fn observe(&mut self, pids: &[i32]) -> Transfer {
        let samples: Vec<_> = pids.iter().flat_map(|pid| Sample::of_threads(*pid)).collect();
        let has_run = samples != self.0 || samples.iter().any(|(_, sample)| sample.is_runnable());
        self.0 = samples;

        if has_run { Transfer::Advancing } else { Transfer::Waiting }
    }
}

/// The archiver of a server that is shutting down.
#[derive(Default)]
pub(crate) struct ServerArchiver {
    pid: Option<i32>,
    progress: Progress,
}

impl ServerArchiver {
    /// `is_alone`: the server waits only for the archiver. That then has a file, even if a library copies it
    /// and no command runs.
    pub(crate) fn observe(&mut self, data: &Path, is_alone: bool) -> Transfer {
        self.pid = of_server(data).into_iter().find(|pid| is_titled(*pid, "archiver"));
        let Some(pid) = self.pid else { return Transfer::None };

        let processes = with_descendants(pid);
        if processes.len() <= 1 && !is_alone {
            return Transfer::None;
        }
        self.progress.observe(&processes)
    }

    /// After SIGTERM, PostgreSQL's archiver completes its file, and begins no other.
    pub(crate) fn end_after_file(&self) {
        if let Some(pid) = self.pid {
            signal(pid, Signal::SIGTERM);
        }
    }

    /// Kills it with its command. The file stays pending.
    pub(crate) fn kill(&self) {
        for pid in self.pid.into_iter().flat_map(with_descendants) {
            signal(pid, Signal::SIGKILL);
        }
    }
}
