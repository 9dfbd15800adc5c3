//! What a child does between its creation and its `exec`.
//!
//! It shares the daemon's memory meanwhile, as a child of `posix_spawn` does. So it only makes system calls: it
//! does not allocate, lock or panic, and runs none of the daemon's signal handlers.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ffi::{CString, OsStr, OsString, c_char, c_int, c_uint, c_void};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::process::Command;

use nix::errno::Errno;
use nix::fcntl::{OFlag, open};
use nix::sys::resource::{Resource, rlim_t, setrlimit};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::stat::Mode;
use nix::unistd::{
    Gid, Pid, Uid, chdir, dup2_stderr, dup2_stdin, dup2_stdout, getpid, getppid, setpgid, write,
};

/// The OOM killer's score adjustment: proc(5).
const OOM_SCORE: &str = "/proc/self/oom_score_adj";
/// `execvpe` keeps a path and a copy of the arguments' pointers on the stack. The latter are added to this.
const STACK_BYTES: usize = 64 << 10;

/// The child's ends of its pipes.
pub(super) struct Pipes {
    pub(super) stdin: OwnedFd,
    pub(super) stdout: OwnedFd,
    pub(super) stderr: OwnedFd,
    /// Gets the child's id once it has its process group, and then the error number if it cannot `exec`.
    pub(super) report: OwnedFd,
}

/// Everything that the child needs.
pub(super) struct Launch {
    program: Program,
    directory: Option<CString>,
    account: Option<(Uid, Gid)>,
    pipes: Pipes,
    daemon: Pid,
    is_exempt_from_oom: bool,
    /// The soft and the hard limit on open files.
    file_limits: Option<(rlim_t, rlim_t)>,
}

impl Launch {
    pub(super) fn new(
        command: &Command,
        account: Option<(Uid, Gid)>,
        pipes: Pipes,
    ) -> io::Result<Launch> {
        let directory =
            command.get_current_dir().map(|path| CString::new(path.as_os_str().as_bytes()));
        Ok(Launch {
            program: Program::of(command)?,
            directory: directory.transpose()?,
            account,
            pipes,
            daemon: getpid(),
            is_exempt_from_oom: is_exempt_from_oom(),
            file_limits: crate::inherited::file_limits_for_children(),
        })
    }

    /// Returns once the child has called `exec` or has exited. The child is killed when this thread ends, and the
    /// thread receives no signals from now on.
    pub(super) fn start(mut self) -> io::Result<Pid> {
        SigSet::all().thread_set_mask()?;

        // The stack grows downwards, and must be aligned like a `u128`.
        let length = STACK_BYTES / size_of::<u128>() + self.program.arguments.pointers.len();
        let mut stack: Vec<u128> = Vec::with_capacity(length);
        let top = stack.spare_capacity_mut().as_mut_ptr_range().end;

        // A process of another user gets only a copy of the memory.
        let sharing = if self.account.is_none() { libc::CLONE_VM } else { 0 };
        let flags = sharing | libc::CLONE_VFORK | libc::SIGCHLD;
        // SAFETY: with CLONE_VFORK, this thread sleeps for as long as the child uses `stack`, `self` and this
        // thread's `errno`. The child changes no other memory.
        let id = unsafe { libc::clone(run_child, top.cast(), flags, (&raw mut self).cast()) };
        Ok(Pid::from_raw(Errno::result(id)?))
    }

    fn exec(&self) -> nix::Result<Infallible> {
        let has_group = setpgid(Pid::from_raw(0), Pid::from_raw(0));
        write(&self.pipes.report, &getpid().as_raw().to_ne_bytes())?;
        has_group?;

        dup2_stdin(&self.pipes.stdin)?;
        dup2_stdout(&self.pipes.stdout)?;
        dup2_stderr(&self.pipes.stderr)?;
        // SAFETY: the child has its own table of descriptors, and never returns to their owners.
        unsafe { close_descriptors_except(&self.pipes.report) };

        if self.is_exempt_from_oom {
            // Run the agent even if the exemption cannot be removed.
            let _ = end_exemption_from_oom();
        }
        if let Some((soft, hard)) = self.file_limits {
            // This fails only if somebody has lowered the daemon's hard limit since its start.
            let _ = setrlimit(Resource::RLIMIT_NOFILE, soft, hard);
        }
        if let Some((user, group)) = self.account {
            become_user(user, group)?;
        }

        // Kill the agent when the daemon dies, because its result would be lost. A change of the user clears this.
        nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?;
        if getppid() != self.daemon {
            // The daemon died before the signal was requested.
            return Err(Errno::ESRCH);
        }
        reset_signals()?;

        // Only these steps can hang on a file system.
        if let Some(directory) = &self.directory {
            chdir(directory.as_c_str())?;
        }
        Err(Errno::from_raw(self.program.exec()))
    }
}

extern "C" fn run_child(launch: *mut c_void) -> c_int {
    // SAFETY: `Launch::start` passes itself, and sleeps meanwhile.
    let launch: &Launch = unsafe { &*launch.cast() };
    let Err(errno) = launch.exec();
    let _ = write(&launch.pipes.report, &(errno as i32).to_ne_bytes());
    libc::EXIT_FAILURE
}

fn reset_signals() -> nix::Result<()> {
    for signal in 1..=libc::SIGRTMAX() {
        // SAFETY: installs no handler. It fails for the signals that cannot have one.
        unsafe { libc::signal(signal, libc::SIG_DFL) };
    }
    SigSet::empty().thread_set_mask()
}

/// The C library's functions would try to change the daemon's threads too.
fn become_user(user: Uid, group: Gid) -> nix::Result<()> {
    // SAFETY: the only pointer belongs to an empty list.
    unsafe {
        if Uid::effective().is_root() {
            Errno::result(libc::syscall(libc::SYS_setgroups, 0, std::ptr::null::<libc::gid_t>()))?;
        }
        Errno::result(libc::syscall(libc::SYS_setgid, group.as_raw()))?;
        Errno::result(libc::syscall(libc::SYS_setuid, user.as_raw()))?;
    }
    Ok(())
}

/// Closes all but the standard streams and `kept`. Other agents would otherwise see no end of their input while
/// this `exec` is blocked. Before Linux 5.9 this fails, and the `exec` closes them.
///
/// # Safety
/// Nothing may use those descriptors afterwards.
unsafe fn close_descriptors_except(kept: &OwnedFd) {
    let kept = kept.as_raw_fd().unsigned_abs();
    for (first, last) in [(3, kept.saturating_sub(1)), (kept + 1, c_uint::MAX)] {
        // SAFETY: takes no pointers.
        unsafe { libc::syscall(libc::SYS_close_range, first, last, 0) };
    }
}

/// The arguments of `exec`. They are prepared beforehand, because the child must not allocate.
struct Program {
    arguments: StringArray,
    environment: StringArray,
}

impl Program {
    fn of(command: &Command) -> io::Result<Program> {
        let mut variables: BTreeMap<OsString, OsString> = std::env::vars_os().collect();
        for (name, value) in command.get_envs() {
            match value {
                Some(value) => variables.insert(name.to_owned(), value.to_owned()),
                None => variables.remove(name),
            };
        }
        let assignments =
            variables.iter().map(|(name, value)| [name.as_bytes(), value.as_bytes()].join(&b'='));
        let arguments = std::iter::once(command.get_program()).chain(command.get_args());

        Ok(Program {
            arguments: StringArray::new(arguments.map(OsStr::as_bytes))?,
            environment: StringArray::new(assignments)?,
        })
    }

    /// Returns only on failure, with the error number.
    fn exec(&self) -> i32 {
        let arguments = &self.arguments.pointers;
        // SAFETY: both arrays end with a null pointer, and the first argument is the program.
        unsafe {
            libc::execvpe(arguments[0], arguments.as_ptr(), self.environment.pointers.as_ptr());
        }
        Errno::last_raw()
    }
}

/// A null-terminated array of C strings.
struct StringArray {
    pointers: Vec<*const c_char>,
    _strings: Vec<CString>,
}

// SAFETY: the pointers lead only to the array's own strings, which never change.
unsafe impl Send for StringArray {}

impl StringArray {
    fn new(items: impl Iterator<Item = impl Into<Vec<u8>>>) -> io::Result<StringArray> {
        let strings: Vec<CString> = items.map(CString::new).collect::<Result<_, _>>()?;
        let pointers =
            strings.iter().map(|string| string.as_ptr()).chain([std::ptr::null()]).collect();
        Ok(StringArray { pointers, _strings: strings })
    }
}

/// Whether this process is exempt from the OOM killer, as the service unit requests.
fn is_exempt_from_oom() -> bool {
    std::fs::read_to_string(OOM_SCORE).is_ok_and(|score| score.starts_with('-'))
}

/// Removes the OOM exemption. Services started by an agent inherit the score, and one that exhausts memory
/// must be killed rather than the rest of the host.
fn end_exemption_from_oom() -> nix::Result<()> {
    let file = open(OOM_SCORE, OFlag::O_WRONLY, Mode::empty())?;
    write(file, b"0").map(drop)
}
