//! Notices that a client's session has begun to work, without a query.
//!
//! A session that hangs before its first write of WAL changes no file. But it has used the processor, and its title no
//! longer says that it is idle. The processor time of a process costs one system call, so only that is read at each look.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common_fs::processes::{self, Process};
use nix::time::{clock_getcpuclockid, clock_gettime};
use nix::unistd::Pid;

/// The processes of a server at the last look.
#[derive(Default)]
pub(super) struct Sessions {
    postmaster: Option<(i32, Duration)>,
    /// With the processor time of each.
    children: BTreeMap<i32, Duration>,
    /// The other processes of the host, whose parents need not be read again.
    strangers: BTreeSet<i32>,
}

impl Sessions {
    /// Whether a session has run since the last call, and is not idle now.
    pub(super) fn have_begun_work(&mut self, postmaster: i32) -> bool {
        // The postmaster runs for each new connection.
        let latest = processor_time(postmaster).map(|time| (postmaster, time));
        if std::mem::replace(&mut self.postmaster, latest) != latest {
            self.find_children(postmaster);
        }

        let mut has_begun = false;
        for (pid, earlier) in &mut self.children {
            let Some(time) = processor_time(*pid) else { continue };
            if std::mem::replace(earlier, time) != time && !has_begun {
                let title = processes::read_text(*pid, "cmdline").unwrap_or_default();
                has_begun = is_working_session(&title);
            }
        }
        has_begun
    }

    fn find_children(&mut self, postmaster: i32) {
        let all = BTreeSet::from_iter(processes::ids().unwrap_or_default());
        self.children.retain(|pid, _| all.contains(pid));
        self.strangers.retain(|pid| all.contains(pid));

        for pid in all {
            if self.children.contains_key(&pid) || self.strangers.contains(&pid) {
                continue;
            }
            if Process::read(pid).is_some_and(|process| process.parent == postmaster) {
                self.children.insert(pid, Duration::ZERO);
            } else {
                self.strangers.insert(pid);
            }
        }
    }
}

fn processor_time(pid: i32) -> Option<Duration> {
    let clock = clock_getcpuclockid(Pid::from_raw(pid)).ok()?;
    clock_gettime(clock).ok().map(Duration::from)
}

/// A session's title is `postgres: USER DATABASE HOST(PORT) ACTIVITY`. With `update_process_title=off` it has no activity,
/// and so always counts as working.
fn is_working_session(title: &str) -> bool {
    let is_endpoint =
        |word: &&str| *word == "[local]" || (word.ends_with(')') && !word.starts_with('('));
    let words = Vec::from_iter(title.split([' ', '\0']));
    let Some(endpoint) = words.iter().rposition(is_endpoint) else { return false };
    !title.contains(": walsender ") && words.get(endpoint + 1) != Some(&"idle")
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::os::unix::process::CommandExt;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn only_the_titles_of_working_clients_count() {
        for (title, is_working) in [
            ("postgres: app shop 10.0.0.7(51234) COMMIT\0\0", true),
            ("postgres: main: idle idle [local] INSERT", true),
            ("postgres: app shop ::1(51234) \0", true),
            ("postgres: app shop [local] idle\0\0", false),
            ("postgres: app shop 10.0.0.7(51234) idle in transaction (aborted)", false),
            ("postgres: walsender systole_replication 10.0.0.2(4000) streaming 0/3000148", false),
            ("postgres: walwriter ", false),
        ] {
            assert_eq!(is_working_session(title), is_working, "{title}");
        }
    }

    #[test]
    fn a_new_session_that_hangs_is_noticed_once() {
        let own = std::process::id().cast_signed();
        let mut sessions = Sessions::default();
        assert!(!sessions.have_begun_work(own));

        let mut shell = Command::new("/bin/sh");
        shell.arg0("postgres: app shop [local] COMMIT").args(["-c", "echo; read line"]);
        let mut session = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        session.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        assert!(sessions.have_begun_work(own));

        let pid = session.id().cast_signed();
        while crate::activity::Sample::of(pid).is_runnable() {
            std::thread::yield_now();
        }
        sessions.have_begun_work(own);
        assert!(!sessions.have_begun_work(own));
        session.wait().unwrap();
    }
}
