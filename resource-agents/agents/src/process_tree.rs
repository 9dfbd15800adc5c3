//! The processes that belong to a program: the members of its session, which includes its process
//! group, the orphans that carry its mark, and their descendants.

use std::collections::BTreeSet;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The environment variable that marks the processes of a program, even those that have become daemons.
pub const MARK: &str = "SYSTOLE_PROCESS";
/// The kernel limits the environment to a quarter of the stack.
const ENVIRONMENT_MAX: u64 = 8 << 20;

/// Fields of `/proc/PID/stat` (proc(5)).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Process {
    pub(crate) pid: i32,
    pub(crate) parent: i32,
    session: i32,
    /// In clock ticks since the boot. Process ids are reused, so this is part of the identity.
    pub started: u64,
    pub(crate) is_alive: bool,
}

impl Process {
    pub fn read(pid: i32) -> Option<Process> {
        // The name of the program may be in any encoding.
        let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
        Process::parse(pid, &String::from_utf8_lossy(&stat))
    }

    fn parse(pid: i32, stat: &str) -> Option<Process> {
        let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
        let field = |number: usize| fields.get(number - 3).copied();
        let threads: u32 = field(20)?.parse().ok()?;
        Some(Process {
            pid,
            parent: field(4)?.parse().ok()?,
            session: field(6)?.parse().ok()?,
            started: field(22)?.parse().ok()?,
            // A process whose main thread has exited looks like a zombie.
            is_alive: !matches!(field(3)?, "Z" | "X") || threads > 1,
        })
    }

    pub(crate) fn is_kernel_thread(&self) -> bool {
        fs::read(format!("/proc/{}/cmdline", self.pid)).is_ok_and(|line| line.is_empty())
            && self.session == 0
    }

    fn has_mark(&self, value: &Path) -> bool {
        let mark = [MARK.as_bytes(), b"=", value.as_os_str().as_bytes()].concat();
        let environment =
            common_fs::bounded::read(format!("/proc/{}/environ", self.pid), ENVIRONMENT_MAX);
        environment.is_ok_and(|all| all.split(|byte| *byte == 0).any(|entry| entry == mark))
    }

    pub fn all() -> io::Result<Vec<Process>> {
        let mut all = Vec::new();
        for entry in fs::read_dir("/proc")? {
            let pid = entry?.file_name().to_str().and_then(|name| name.parse().ok());
            all.extend(pid.and_then(Process::read));
        }
        Ok(all)
    }
}

/// Identifies this boot of the host; empty if that is not possible.
pub fn boot_id() -> String {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default().trim().to_owned()
}

pub struct ProcessTree {
    leader: i32,
    started: u64,
    /// Members seen earlier. One in another session stays a member when its parent exits.
    known: BTreeSet<(i32, u64)>,
    /// The value of [`MARK`] that the program was started with.
    mark: Option<PathBuf>,
}

impl ProcessTree {
    pub fn new(leader: i32, started: u64) -> ProcessTree {
        ProcessTree { leader, started, known: BTreeSet::new(), mark: None }
    }

    #[must_use]
    pub fn marked(self, value: &Path) -> ProcessTree {
        ProcessTree { mark: Some(value.to_owned()), ..self }
    }

    /// Reads `PID STARTED [BOOT]`. `None` if it is not such a record, or one of an earlier boot.
    pub fn from_record(text: &str, boot: &str) -> Option<ProcessTree> {
        let mut words = text.split_whitespace();
        let leader = words.next()?.parse().ok().filter(|pid| *pid > 1)?;
        let started = words.next()?.parse().ok()?;
        let is_current = boot.is_empty() || words.next().is_none_or(|word| word == boot);
        is_current.then(|| ProcessTree::new(leader, started))
    }

    pub fn living_leader(&self) -> Option<i32> {
        let leader = Process::read(self.leader)?;
        (leader.is_alive && leader.started == self.started).then_some(leader.pid)
    }

    /// Reading an environment can block on a hung process, so only possible orphans are examined: an orphan is
    /// adopted by a process that is older than the program.
    fn is_marked_orphan(&self, process: &Process, all: &[Process]) -> bool {
        let Some(mark) = &self.mark else { return false };
        if process.started < self.started {
            return false;
        }
        let parent = all.iter().find(|other| other.pid == process.parent);
        parent.is_none_or(|parent| parent.started <= self.started) && process.has_mark(mark)
    }

    /// The members among `all` that are still running.
    pub fn living(&mut self, all: &[Process]) -> Vec<i32> {
        // The kernel reuses the leader's pid only after the last member of its session has exited.
        let is_reused = all.iter().any(|p| p.pid == self.leader && p.started != self.started);
        let is_member = |p: &&Process| {
            let in_session = !is_reused && p.session == self.leader && p.started >= self.started;
            in_session || self.known.contains(&(p.pid, p.started)) || self.is_marked_orphan(p, all)
        };
        let mut members: BTreeSet<i32> = all.iter().filter(is_member).map(|p| p.pid).collect();
        let mut count = 0;
        while count != members.len() {
            count = members.len();
            for process in all {
                if members.contains(&process.parent) {
                    members.insert(process.pid);
                }
            }
        }
        let members = all.iter().filter(|p| members.contains(&p.pid));
        self.known = members.clone().map(|p| (p.pid, p.started)).collect();
        members.filter(|p| p.is_alive).map(|p| p.pid).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process(pid: i32, parent: i32, session: i32, started: u64) -> Process {
        Process { pid, parent, session, started, is_alive: true }
    }

    #[test]
    fn descendants_in_other_sessions_stay_members_after_the_leader_has_ended() {
        let mut tree = ProcessTree::new(10, 500);
        let all = [process(10, 1, 10, 500), process(9, 10, 9, 501), process(12, 1, 12, 502)];
        assert_eq!(tree.living(&all), [10, 9]);
        assert_eq!(tree.living(&[process(9, 1, 9, 501), all[2]]), [9]);
        assert_eq!(tree.living(&[process(9, 1, 9, 900)]), [0; 0]);
    }

    #[test]
    fn reused_pid_is_not_a_member() {
        let all = [process(10, 1, 10, 800), process(11, 10, 10, 801)];
        assert_eq!(ProcessTree::new(10, 500).living(&all), [0; 0]);
        assert!(ProcessTree::from_record("10 500 earlier", "now").is_none());
        assert!(ProcessTree::from_record("10 500 now", "now").is_some());
        assert!(ProcessTree::from_record("10 500", "now").is_some(), "as written by 0.1.0");
    }

    #[test]
    fn a_zombie_has_ended_unless_it_has_threads() {
        for (threads, expected) in [(1, false), (3, true)] {
            let stat = format!("7 (a) b) Z 1 7 7 0 -1 0 0 0 0 0 0 0 0 0 20 0 {threads} 0 555 0");
            let expected = Process { is_alive: expected, ..process(7, 1, 7, 555) };
            assert_eq!(Process::parse(7, &stat), Some(expected));
        }
    }
}
