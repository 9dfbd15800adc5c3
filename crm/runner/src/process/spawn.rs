//! Starts a child process without a fork, and without waiting for its program to be loaded.
//!
//! A fork copies the daemon's page tables, and makes the real-time threads fault on each page that they write next.
//! `posix_spawn` avoids that, but cannot make the child die with the daemon, and returns its id only after the `exec`,
//! which blocks for as long as the disk with the program does.
//!
//! So each child has a small thread that creates it, and sleeps until it has ended. The child reports its id first, and
//! a blocked `exec` times out like any slow agent.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use nix::fcntl::OFlag;
use nix::unistd::{Gid, Pid, Uid, pipe2, read};
use rustix::io::retry_on_intr;
use rustix::process::{WaitOptions, waitpid};
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe::{Receiver, Sender};
use tokio::process::Command;
use tokio::sync::oneshot;

use super::OF_DAEMON;
use super::exec::{Launch, Pipes};

const THREAD_STACK_BYTES: usize = 128 << 10;

pub(super) struct Child {
    /// Also the id of its process group.
    pub(super) id: Pid,
    pub(super) stdin: Sender,
    pub(super) stdout: Receiver,
    pub(super) stderr: Receiver,
    pub(super) exit: Exit,
}

pub(super) struct Exit {
    status: oneshot::Receiver<io::Result<ExitStatus>>,
    /// See [`Pipes::report`].
    report: Receiver,
}

impl Exit {
    /// Fails if the program could not be executed. Cancel-safe, but must complete only once.
    pub(super) async fn wait(&mut self) -> io::Result<ExitStatus> {
        let status = (&mut self.status).await.map_err(io::Error::other)??;

        let mut errno = [0; size_of::<i32>()];
        if read(&self.report, &mut errno) == Ok(errno.len()) {
            return Err(io::Error::from_raw_os_error(i32::from_ne_bytes(errno)));
        }
        Ok(status)
    }
}

/// Starts `command` in its own process group, with pipes for its standard streams. Only its program, arguments,
/// variables and directory are used.
pub(super) async fn spawn(mut command: Command, account: Option<(Uid, Gid)>) -> io::Result<Child> {
    for name in OF_DAEMON {
        command.env_remove(name);
    }

    let (its_stdin, stdin) = pipe2(OFlag::O_CLOEXEC)?;
    let (stdout, its_stdout) = pipe2(OFlag::O_CLOEXEC)?;
    let (stderr, its_stderr) = pipe2(OFlag::O_CLOEXEC)?;
    let (report, its_report) = pipe2(OFlag::O_CLOEXEC)?;
    let pipes =
        Pipes { stdin: its_stdin, stdout: its_stdout, stderr: its_stderr, report: its_report };
    let launch = Launch::new(command.as_std(), account, pipes)?;

    let stdin = Sender::from_owned_fd(stdin)?;
    let stdout = Receiver::from_owned_fd(stdout)?;
    let stderr = Receiver::from_owned_fd(stderr)?;
    let (ended, status) = oneshot::channel();
    let mut exit = Exit { status, report: Receiver::from_owned_fd(report)? };

    let thread = std::thread::Builder::new().name("systole-agent".to_owned());
    thread.stack_size(THREAD_STACK_BYTES).spawn(move || {
        // The caller may be gone.
        let _ = ended.send(launch.start().and_then(reap));
    })?;

    let mut id = [0; size_of::<i32>()];
    if exit.report.read_exact(&mut id).await.is_err() {
        let status = exit.wait().await?;
        return Err(io::Error::other(format!("its process ended before its start ({status})")));
    }
    Ok(Child { id: Pid::from_raw(i32::from_ne_bytes(id)), stdin, stdout, stderr, exit })
}

fn reap(child: Pid) -> io::Result<ExitStatus> {
    let child = rustix::process::Pid::from_raw(child.as_raw());
    let ended = retry_on_intr(|| waitpid(child, WaitOptions::empty()))?;
    let (_, status) = ended.ok_or(io::ErrorKind::WouldBlock)?;
    Ok(ExitStatus::from_raw(status.as_raw()))
}
