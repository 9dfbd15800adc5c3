//! Minimal init for running as PID 1 in a container: the kernel reparents orphans to that process, and does
//! not apply default signal actions to it.

use std::convert::Infallible;

use anyhow::Context;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{ForkResult, Pid, fork};

/// Signals that PID 1 forwards to the daemon.
const SIGNALS: [Signal; 5] =
    [Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP, Signal::SIGUSR1, Signal::SIGUSR2];

/// If this is PID 1, forks: this function returns in the child, and the parent exits when the child does.
/// Call it before starting any thread.
///
/// # Errors
/// If the fork fails.
pub fn fork_if_init() -> anyhow::Result<()> {
    if std::process::id() != 1 {
        return Ok(());
    }
    let mut signals: SigSet = SIGNALS.into_iter().collect();
    signals.add(Signal::SIGCHLD);
    signals.thread_block().context("cannot wait for signals")?;
    // SAFETY: this process has a single thread, so the child may do anything that it could do.
    match unsafe { fork() }.context("cannot start a process")? {
        ForkResult::Child => signals.thread_unblock().context("cannot receive signals"),
        ForkResult::Parent { child } => match supervise(child, &signals) {
            Ok(never) => match never {},
            Err(error) => Err(error).context("cannot wait for signals"),
        },
    }
}

fn supervise(daemon: Pid, signals: &SigSet) -> nix::Result<Infallible> {
    loop {
        match signals.wait()? {
            Signal::SIGCHLD => reap(daemon),
            // The daemon may have just exited.
            signal => _ = kill(daemon, signal),
        }
    }
}

/// One signal may stand for several exited children.
fn reap(daemon: Pid) {
    loop {
        match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::Exited(pid, status)) if pid == daemon => std::process::exit(status),
            Ok(WaitStatus::Signaled(pid, signal, _)) if pid == daemon => {
                std::process::exit(128 + signal as i32);
            }
            Ok(WaitStatus::StillAlive) | Err(_) => return,
            Ok(_) => {}
        }
    }
}
