//! The host's processes, as proc(5) lists them.
//!
//! A process chooses its own name, which may have spaces, parentheses and any encoding, and it may exit between two
//! reads. Neither affects what is read about other processes.

use std::fs;
use std::io::{self, ErrorKind};

use crate::bounded;

/// The largest file is the environment, which the kernel limits to a quarter of the stack.
const FILE_MAX: u64 = 8 << 20;
/// `ESRCH`, which a read returns if the process has been reaped since the file was opened.
const NO_SUCH_PROCESS: i32 = 3;

/// The fields of proc_pid_stat(5) that identify a process and its relatives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Process {
    pub pid: i32,
    pub parent: i32,
    pub group: i32,
    pub session: i32,
    /// In clock ticks since the boot. Process ids are reused, so this is part of the identity.
    pub started: u64,
    /// False once all of its threads have exited, even if it has not been reaped.
    pub is_alive: bool,
}

impl Process {
    /// `None` if there is no such process, or if it cannot be read.
    pub fn read(pid: i32) -> Option<Process> {
        Process::find(pid).ok().flatten()
    }

    /// `None` if there is no such process, or if `/proc` hides it from this user.
    ///
    /// # Errors
    /// If that is unknown, for example because the caller has run out of file descriptors.
    pub fn find(pid: i32) -> io::Result<Option<Process>> {
        match read_text(pid, "stat") {
            Ok(stat) => Ok(Process::parse(pid, &stat)),
            Err(error) if shows_absence(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The processes that this user can see.
    pub fn all() -> io::Result<Vec<Process>> {
        let mut all = Vec::new();
        for pid in ids()? {
            all.extend(Process::find(pid)?);
        }
        Ok(all)
    }

    fn parse(pid: i32, stat: &str) -> Option<Process> {
        let fields = fields_after_name(stat)?;
        let field = |number: usize| fields.get(number - 3).copied();

        // The state is that of the main thread, which may exit before the others.
        let threads: u32 = field(20)?.parse().ok()?;
        let is_alive = !matches!(field(3)?, "Z" | "X") || threads > 1;

        Some(Process {
            pid,
            parent: field(4)?.parse().ok()?,
            group: field(5)?.parse().ok()?,
            session: field(6)?.parse().ok()?,
            started: field(22)?.parse().ok()?,
            is_alive,
        })
    }

    /// Whether the same process is alive now. In doubt, it is.
    pub fn still_runs(&self) -> bool {
        match Process::find(self.pid) {
            Ok(Some(now)) => now.started == self.started && now.is_alive,
            Ok(None) => false,
            Err(_) => true,
        }
    }

    pub fn is_kernel_thread(&self) -> bool {
        self.session == 0 && read_text(self.pid, "cmdline").is_ok_and(|line| line.is_empty())
    }

    /// The value of a variable in the initial environment. The read can block if the process hangs in the kernel.
    pub fn variable(&self, name: &str) -> Option<Vec<u8>> {
        let environment = bounded::read(format!("/proc/{}/environ", self.pid), FILE_MAX).ok()?;
        let mut entries = environment.split(|byte| *byte == 0);
        let value =
            entries.find_map(|entry| entry.strip_prefix(name.as_bytes())?.strip_prefix(b"="))?;
        Some(value.to_vec())
    }
}

/// The ids of all processes.
pub fn ids() -> io::Result<Vec<i32>> {
    let mut ids = Vec::new();
    for entry in fs::read_dir("/proc")? {
        if let Ok(pid) = entry?.file_name().to_string_lossy().parse() {
            ids.push(pid);
        }
    }
    Ok(ids)
}

/// A file in `/proc/PID`. Bytes that are not UTF-8 are replaced: the kernel cuts a name off after 15 bytes, even in the
/// middle of a character.
pub fn read_text(pid: i32, file: &str) -> io::Result<String> {
    let bytes = bounded::read(format!("/proc/{pid}/{file}"), FILE_MAX)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// The letter for the state of a thread, such as `R` or `D`.
pub fn thread_state(pid: i32, thread: i32) -> Option<char> {
    let stat = read_text(pid, &format!("task/{thread}/stat")).ok()?;
    fields_after_name(&stat)?.first()?.chars().next()
}

/// The name is field 2. It ends at the last parenthesis, because the kernel escapes nothing in it.
fn fields_after_name(stat: &str) -> Option<Vec<&str>> {
    let (_, rest) = stat.rsplit_once(')')?;
    Some(rest.split_ascii_whitespace().collect())
}

fn shows_absence(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied)
        || error.raw_os_error() == Some(NO_SUCH_PROCESS)
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::io::Read;
    use std::os::unix::ffi::OsStrExt;
    use std::process::{Command, Stdio};

    use super::*;

    fn stat(state: &str, threads: u32) -> String {
        format!("7 (a) S (b) {state} 6 5 4 0 -1 0 0 0 0 0 0 0 0 0 20 0 {threads} 0 1234 0 0")
    }

    #[test]
    fn fields_are_counted_from_the_end_of_the_name() {
        let expected =
            Process { pid: 7, parent: 6, group: 5, session: 4, started: 1234, is_alive: true };
        assert_eq!(Process::parse(7, &stat("D", 1)), Some(expected));
        assert_eq!(Process::parse(7, "7 (a) S 6"), None);
    }

    #[test]
    fn a_zombie_has_ended_unless_it_has_threads() {
        assert!(!Process::parse(7, &stat("Z", 1)).unwrap().is_alive);
        assert!(Process::parse(7, &stat("Z", 2)).unwrap().is_alive);
    }

    #[test]
    fn a_process_is_found_whatever_its_name() {
        let mut shell = Command::new("sh");
        shell.args(["-c", r#"printf %s "$0" >/proc/self/comm; echo; read line"#]);
        shell.arg(OsStr::from_bytes(b"a) Z (\n\xe4")).env("COLOUR", "blue");
        let mut child = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        child.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
        let pid = child.id().cast_signed();

        let process = Process::read(pid).unwrap();
        assert_eq!(process.parent, std::process::id().cast_signed());
        assert_eq!(process.variable("COLOUR").unwrap(), b"blue");
        assert_eq!(read_text(pid, "comm").unwrap(), "a) Z (\n\u{fffd}\n");
        assert!(process.still_runs());
        assert!(Process::all().unwrap().contains(&process));

        child.wait().unwrap();
        assert!(!process.still_runs());
    }
}
