//! Runs and interrupts `archive_command`.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use nix::sys::signal::Signal;
use resource_agents_agents::process_tree::{Process, ProcessTree};

use crate::processes::{is_titled, of_server, signal};

const POLL: Duration = Duration::from_millis(20);
/// The timeout while a repair waits. A command that is killed may leave a partial file in the archive.
const HURRIED_TIME: Duration = Duration::from_secs(10);

pub(crate) fn expand(template: &str, path: &Path, name: &str) -> String {
    let expand_part = |part: &str| part.replace("%f", name).replace("%p", &path.to_string_lossy());
    template.split("%%").map(expand_part).collect::<Vec<_>>().join("%")
}

/// The messages replace the file `log`. They stay out of the status, because they may quote a password.
pub(super) fn run(
    mut command: Command,
    log: &Path,
    timeout: Duration,
    hurries: &AtomicBool,
) -> anyhow::Result<()> {
    // Archiving may be what frees a full disk.
    let messages = common_fs::volatile::create(log).map_or_else(|_| Stdio::null(), Stdio::from);
    command.process_group(0).stdout(Stdio::null()).stderr(messages);
    let mut child = command.spawn().context("cannot run archive_command")?;

    let began = Instant::now();
    loop {
        match child.try_wait()? {
            Some(status) if status.success() => return Ok(()),
            Some(status) => bail!("archive_command failed with {status}, see {}", log.display()),
            None => std::thread::sleep(POLL),
        }

        let limit = if hurries.load(Ordering::Relaxed) { HURRIED_TIME } else { timeout };
        if began.elapsed() >= limit {
            signal(-child.id().cast_signed(), Signal::SIGKILL);
            child.wait()?;
            bail!("archive_command did not finish within {} s", limit.as_secs());
        }
    }
}

/// Kills the command that the server's archiver is running. The file stays pending.
pub(crate) fn interrupt_server(data: &Path) {
    let all = Process::all().unwrap_or_default();
    for pid in of_server(data) {
        if is_titled(pid, "archiver")
            && let Some(archiver) = Process::read(pid)
        {
            let tree = ProcessTree::new(pid, archiver.started).living(&all);
            for child in tree.into_iter().filter(|member| *member != pid) {
                signal(child, Signal::SIGKILL);
            }
        }
    }
}
