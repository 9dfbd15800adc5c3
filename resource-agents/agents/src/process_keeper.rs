//! The keeper: the parent of a program, which records how it has ended and what it has written last.
//!
//! It also adopts the program's orphans, and exits after the last one. A program whose keeper is killed gets `SIGPIPE`
//! when it next writes to its output.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, PipeReader, PipeWriter, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use cib_model::agent_log::WARNING;
use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::unistd::{dup2_stderr, dup2_stdin, dup2_stdout, setsid};

/// Enough for a traceback, and one page of `/run`.
const TAIL_BYTES: usize = 4000;
/// The capacity of a pipe.
const CHUNK_BYTES: usize = 64 << 10;
/// The keeper writes its record as soon as it gets a processor.
const RECORD_TIME: Duration = Duration::from_millis(500);

/// How a program has ended.
pub(crate) struct Ending {
    pub(crate) status: ExitStatus,
    pub(crate) output: String,
}

/// The file for the [`Ending`], beside the resource's state file.
pub(crate) fn record_of(state: &Path) -> PathBuf {
    let mut path = state.as_os_str().to_owned();
    path.push(".ending");
    path.into()
}

impl Ending {
    /// Call once the program has exited. `None` if nothing has recorded that.
    pub(crate) fn read(state: &Path) -> Option<Ending> {
        let began = Instant::now();
        loop {
            let bytes = common_fs::bounded::read(record_of(state), 2 * TAIL_BYTES as u64).ok()?;
            if let Some((status, output)) = String::from_utf8_lossy(&bytes).split_once('\n') {
                let status = ExitStatus::from_raw(status.parse().ok()?);
                return Some(Ending { status, output: output.to_owned() });
            }
            if began.elapsed() >= RECORD_TIME {
                return None;
            }
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    /// Passes the output on to the daemon, which masks secrets in it, and puts it into its log and the incident.
    pub(crate) fn print_output(&self) {
        for line in self.output.lines().filter(|line| !line.trim().is_empty()) {
            eprintln!("{WARNING}last output: {line}");
        }
    }
}

/// Runs in a child of the agent. Reports the program's process id and then its wait status, and returns once it has no
/// descendants.
pub(crate) fn keep(
    mut command: Command,
    spawn: impl FnOnce(Command) -> io::Result<Child>,
    mut record: Option<File>,
    reports: &mut PipeWriter,
) -> io::Result<()> {
    // The daemon waits for the end of the agent's output, and may signal its process group.
    let null = File::options().read(true).write(true).open("/dev/null")?;
    dup2_stdin(&null)?;
    dup2_stdout(&null)?;
    dup2_stderr(&null)?;
    setsid()?;
    nix::unistd::chdir("/")?;
    nix::sys::prctl::set_child_subreaper(true)?;
    // `killall systole` must not reach it.
    nix::sys::prctl::set_name(c"keeper")?;

    let (mut output, writer) = io::pipe()?;
    fcntl(&output, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
    command.stdout(writer.try_clone()?).stderr(writer.try_clone()?);
    let exits = SignalFd::with_flags(
        &SigSet::from(Signal::SIGCHLD),
        SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK,
    )?;
    let program = spawn(command)?.id().cast_signed();

    // From here on, an error must not end the keeper. The agent stops reading soon after the start.
    let _ = SigSet::all().thread_block();
    let _ = writeln!(reports, "{program}");

    let mut tail = VecDeque::new();
    loop {
        let _ = exits.read_signal();
        loop {
            let mut status = 0;
            // SAFETY: the pointer is valid. The wrapper in nix fails for a process that a real-time signal has ended.
            match Errno::result(unsafe { libc::waitpid(-1, &raw mut status, libc::WNOHANG) }) {
                Ok(0) => break,
                Ok(pid) if pid == program => {
                    read_into(&mut tail, &mut output);
                    let text = [format!("{status}\n").as_bytes(), whole_lines(&mut tail)].concat();
                    let _ = record.take().map(|mut file| file.write_all(&text));
                    let _ = writeln!(reports, "{status}");
                }
                Err(Errno::ECHILD) => return Ok(()),
                Ok(_) | Err(_) => {}
            }
        }

        // The keeper's own `writer` keeps the pipe from being readable all the time once the program has closed it.
        let mut watched =
            [output.as_fd(), exits.as_fd()].map(|fd| PollFd::new(fd, PollFlags::POLLIN));
        let _ = poll(&mut watched, PollTimeout::NONE);
        read_into(&mut tail, &mut output);
    }
}

fn read_into(tail: &mut VecDeque<u8>, output: &mut PipeReader) {
    let mut chunk = Vec::new();
    // It ends with an error once the pipe is empty.
    let _ = output.take(CHUNK_BYTES as u64).read_to_end(&mut chunk);

    tail.extend(&chunk[chunk.len().saturating_sub(TAIL_BYTES)..]);
    tail.drain(..tail.len().saturating_sub(TAIL_BYTES));
}

/// Without the line that the limit has cut, in which a secret would not be recognized.
fn whole_lines(tail: &mut VecDeque<u8>) -> &[u8] {
    let bytes = tail.make_contiguous();
    if bytes.len() < TAIL_BYTES {
        return bytes;
    }
    bytes.splitn(2, |byte| *byte == b'\n').nth(1).unwrap_or_default()
}
