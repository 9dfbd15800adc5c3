//! The processes that belong to a program: the members of its session, which includes its process
//! group, the orphans that carry its mark, and their descendants.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

pub use common_fs::processes::Process;

/// The environment variable that marks the processes of a program, even those that have become daemons.
pub const MARK: &str = "SYSTOLE_PROCESS";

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
        let leader = common_fs::shortage::outlast(|| Process::find(self.leader)).ok()??;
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
        parent.is_none_or(|parent| parent.started <= self.started)
            && process.variable(MARK).is_some_and(|value| value == mark.as_os_str().as_bytes())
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
        Process { pid, parent, group: session, session, started, is_alive: true }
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
}
