//! Runs a program and collects its output. All agent calls of the tools, the verbs and the web server use this.

use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

/// Maximum bytes kept per stream.
const OUTPUT_MAX: usize = 16 << 20;
/// Maximum pipe capacity.
const READ_MAX: u64 = 1 << 20;
const POLL: Duration = Duration::from_millis(2);

/// The result of a program run.
pub struct ChildOutput {
    /// `None` if it was killed after the timeout.
    pub status: Option<ExitStatus>,
    pub stdout: String,
    pub stderr: String,
}

impl ChildOutput {
    pub fn succeeded(&self) -> bool {
        self.code() == Some(0)
    }

    /// The exit code, unless the program was killed.
    pub fn code(&self) -> Option<i32> {
        self.status?.code()
    }
}

struct Stream<R> {
    pipe: R,
    bytes: Vec<u8>,
}

impl<R: Read + AsFd> Stream<R> {
    fn new(pipe: Option<R>) -> io::Result<Self> {
        let pipe = pipe.ok_or(io::ErrorKind::BrokenPipe)?;
        fcntl(&pipe, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        Ok(Stream { pipe, bytes: Vec::new() })
    }

    fn drain(&mut self) {
        // An error means that no more data is available yet; data read before it is kept.
        let _ = self.pipe.by_ref().take(READ_MAX).read_to_end(&mut self.bytes);
        self.bytes.truncate(OUTPUT_MAX);
    }

    fn text(&self) -> String {
        String::from_utf8_lossy(&self.bytes).into_owned()
    }
}

/// Runs `command` with `input`, and kills it after `timeout`, with its process group if the caller gave it
/// one. Otherwise the user can interrupt it, and it can prompt on the terminal. Does not wait for EOF, because
/// a daemon started by the program may keep the pipes open.
pub fn run(
    command: &mut Command,
    input: &str,
    timeout: Option<Duration>,
) -> io::Result<ChildOutput> {
    command.stdin(if input.is_empty() { Stdio::null() } else { Stdio::piped() });
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    if let Some(mut stdin) = child.stdin.take() {
        // A program that does not read its input closes the pipe, which is legitimate.
        let _ = stdin.write_all(input.as_bytes());
    }
    let mut stdout = Stream::new(child.stdout.take())?;
    let mut stderr = Stream::new(child.stderr.take())?;
    let since = Instant::now();
    let status = loop {
        let status = child.try_wait()?;
        stdout.drain();
        stderr.drain();
        if status.is_some() {
            break status;
        }
        if timeout.is_some_and(|timeout| since.elapsed() >= timeout) {
            let group = Pid::from_raw(child.id().cast_signed());
            killpg(group, Signal::SIGKILL).or_else(|_| child.kill())?;
            // A process in uninterruptible sleep must not block the caller.
            std::thread::spawn(move || child.wait());
            break None;
        }
        std::thread::sleep(POLL);
    };
    Ok(ChildOutput { status, stdout: stdout.text(), stderr: stderr.text() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str, timeout: Duration) -> ChildOutput {
        run(Command::new("sh").args(["-c", script]), "", Some(timeout)).unwrap()
    }

    #[test]
    fn a_program_is_killed_after_its_timeout() {
        assert_eq!(shell("exec sleep 600", Duration::from_millis(10)).status, None);
    }

    #[test]
    fn a_program_stays_in_the_callers_process_group() {
        let ended = shell("cut -d' ' -f5 /proc/self/stat", Duration::from_secs(600));
        assert_eq!(ended.stdout.trim(), nix::unistd::getpgrp().to_string());
    }

    #[test]
    fn input_is_passed_and_then_closed() {
        let ended = run(&mut Command::new("cat"), "action=off\n", None).unwrap();
        assert_eq!((ended.succeeded(), &*ended.stdout), (true, "action=off\n"));
    }

    #[test]
    fn a_daemon_that_keeps_the_pipes_open_is_not_awaited() {
        let ended = shell("sleep 600 & echo $!; echo no >&2; exit 3", Duration::from_secs(600));
        let daemon = Pid::from_raw(ended.stdout.trim().parse().unwrap());
        nix::sys::signal::kill(daemon, Signal::SIGKILL).unwrap();
        assert_eq!((ended.status.unwrap().code(), &*ended.stderr), (Some(3), "no\n"));
    }
}
