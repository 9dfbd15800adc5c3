//! The processes of a server, and the supervisor's user.

use std::fs;
use std::io::ErrorKind;
use std::os::fd::{AsFd, FromRawFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::bail;
use common_fs::shortage;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, Uid, geteuid, getresuid, setgroups, setresgid, setresuid};
use resource_agents_agents::process_tree::Process;

use crate::account::User;
use crate::activity::Sample;

const POLL: Duration = Duration::from_millis(10);
/// How long killed processes may take to exit, even if they still run.
const KILL_TIME_MAX: Duration = Duration::from_secs(120);

/// The server processes for this data directory. Each has its own session and may outlive the postmaster, but
/// all use it as their working directory.
pub(super) fn of_server(data: &Path) -> Vec<i32> {
    let data = fs::canonicalize(data).unwrap_or_else(|_| data.to_owned());
    let deleted = format!("{} (deleted)", data.display());
    let is_member = |pid: &i32| {
        let is_inside = |cwd: &Path| cwd == data || cwd == Path::new(&deleted);
        fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|cwd| is_inside(&cwd))
            && shares_directory(*pid, &data)
    };
    of_any_server().into_iter().filter(is_member).collect()
}

/// The processes of all servers on this host. This needs neither their users nor their storage.
pub(super) fn of_any_server() -> Vec<i32> {
    // A process must not count as gone because the host has no descriptor to spare.
    let is_server = |pid: &i32| {
        let name = shortage::outlast(|| fs::read(format!("/proc/{pid}/comm"))).unwrap_or_default();
        matches!(&name[..], b"postgres\n" | b"postmaster\n")
    };
    let all = shortage::outlast(common_fs::processes::ids).unwrap_or_default();
    all.into_iter().filter(is_server).collect()
}

/// Whether the working directory of a process, which has the path `data`, is also the same directory. A server in a
/// container often has its own data under the same path.
fn shares_directory(pid: i32, data: &Path) -> bool {
    // These links can be read while the storage hangs, and after the directory has been deleted.
    let namespace = |process: &str| fs::read_link(format!("/proc/{process}/ns/mnt")).ok();
    if namespace(&pid.to_string()) == namespace("self") {
        return true;
    }

    // A unit with `PrivateTmp` has its own namespace too, but the host's data.
    match (fs::metadata(format!("/proc/{pid}/cwd")), fs::metadata(data)) {
        (Ok(theirs), Ok(ours)) => (theirs.dev(), theirs.ino()) == (ours.dev(), ours.ino()),
        (Ok(theirs), Err(error)) if error.kind() == ErrorKind::NotFound => theirs.nlink() == 0,
        // A server must not be overlooked because its storage fails.
        _ => true,
    }
}

/// Whether a process of the server is of this kind, such as `archiver`.
pub(super) fn is_titled(pid: i32, kind: &str) -> bool {
    let title = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    String::from_utf8_lossy(&title).contains(&format!(": {kind} "))
}

/// Whether a process of the server has a title. The postmaster has none, and neither has a connection until its client
/// has sent a request that the server accepts.
pub(super) fn has_title(pid: i32) -> bool {
    fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|title| title.starts_with(b"postgres: "))
}

/// The children of a process that has one thread.
pub(super) fn children(pid: i32) -> Vec<i32> {
    if let Ok(list) = common_fs::processes::read_text(pid, &format!("task/{pid}/children")) {
        return list.split_whitespace().flat_map(str::parse).collect();
    }

    // Not every kernel has that file.
    let all = Process::all().unwrap_or_default().into_iter();
    all.filter(|process| process.parent == pid).map(|process| process.pid).collect()
}

/// Blocks until a process has exited.
pub(super) fn await_exit(pid: i32) {
    /// For a kernel without process descriptors.
    const EXIT_POLL: Duration = Duration::from_millis(50);

    // SAFETY: the call has no pointers.
    let descriptor = unsafe { libc::syscall(libc::SYS_pidfd_open, pid, 0) };
    if let Ok(descriptor @ 0..) = i32::try_from(descriptor) {
        // SAFETY: the descriptor is new, and has no other owner.
        let descriptor = unsafe { OwnedFd::from_raw_fd(descriptor) };
        let mut waits = [PollFd::new(descriptor.as_fd(), PollFlags::POLLIN)];
        if poll(&mut waits, PollTimeout::NONE).is_ok() {
            return;
        }
    }

    while exists(pid) {
        sleep(EXIT_POLL);
    }
}

/// Whether the postmaster has finished its startup, and is not shutting down.
pub(super) fn is_ready(data: &Path) -> bool {
    lock_line::<String>(data, 7).is_some_and(|status| status == "ready")
}

/// A line of `postmaster.pid`, counted from 0.
pub(super) fn lock_line<T: std::str::FromStr>(data: &Path, line: usize) -> Option<T> {
    let text = crate::untrusted::read_text(&data.join("postmaster.pid")).ok()?;
    text.lines().nth(line)?.trim().parse().ok()
}

pub(super) fn exists(pid: i32) -> bool {
    kill(Pid::from_raw(pid), None).is_ok()
}

/// Sends a signal, ignoring a process that has already exited.
pub(super) fn signal(pid: i32, signal: Signal) {
    let _ = kill(Pid::from_raw(pid), signal);
}

/// Continues the server's processes, in case a signal has stopped some.
pub(super) fn resume_server(data: &Path) {
    for pid in of_server(data) {
        signal(pid, Signal::SIGCONT);
    }
}

/// Stops all servers on this data directory with a fast shutdown, and after `grace` with [`kill_all`].
pub(super) fn end_server(data: &Path, grace: Duration, stall_time: Duration) -> anyhow::Result<()> {
    let began = Instant::now();
    if !grace.is_zero()
        && let Some(postmaster) = lock_line(data, 0)
        && of_server(data).contains(&postmaster)
    {
        signal(postmaster, Signal::SIGINT);
        resume_server(data);
        while began.elapsed() < grace && !of_server(data).is_empty() {
            sleep(POLL);
        }
    }
    kill_all(|| Ok(of_server(data)), stall_time)
}

/// Kills processes until `list` finds none. Fails once none of them has exited or run for `stall_time`.
pub(super) fn kill_all(
    mut list: impl FnMut() -> std::io::Result<Vec<i32>>,
    stall_time: Duration,
) -> anyhow::Result<()> {
    let began = Instant::now();
    let mut advanced_at = began;
    let mut earlier = Vec::new();
    let mut killed = Vec::new();
    loop {
        let left = shortage::outlast(&mut list)?;
        let Some(&first) = left.first() else { return Ok(()) };
        // A repeated signal could wake a process, which would look like progress.
        for pid in left.iter().filter(|pid| !killed.contains(*pid)) {
            signal(*pid, Signal::SIGKILL);
        }
        killed = left;

        let samples: Vec<Sample> = killed.iter().map(|pid| Sample::of(*pid)).collect();
        if samples != earlier || samples.iter().any(Sample::is_runnable) {
            advanced_at = Instant::now();
        }
        if advanced_at.elapsed() >= stall_time || began.elapsed() >= KILL_TIME_MAX {
            bail!("process {first} still exists after SIGKILL; its storage may be hung");
        }
        earlier = samples;
        sleep(POLL.max(began.elapsed() / 50));
    }
}

/// Drops privileges to `user`, whose files must not be accessed as root. Only [`as_root`] regains them; child
/// programs cannot.
pub(super) fn become_user(user: &User) -> anyhow::Result<()> {
    if geteuid().is_root() {
        setgroups(&user.groups)?;
        setresgid(user.gid, user.gid, user.gid)?;
        setresuid(user.uid, user.uid, Uid::from_raw(0))?;
    }
    Ok(())
}

/// Runs `work` as root, in this thread only.
pub(super) fn as_root<T>(work: impl FnOnce() -> T) -> T {
    let Some(ids) = getresuid().ok().filter(|ids| ids.saved.is_root()) else { return work() };
    // SAFETY: the call has no pointers. The C library's function would change all threads.
    let become_ = |uid: libc::uid_t| unsafe { libc::syscall(libc::SYS_setresuid, -1, uid, -1) };
    become_(0);
    let result = work();
    assert_eq!(become_(ids.effective.as_raw()), 0, "root can become any user");
    result
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    #[ignore = "needs root"]
    fn a_server_in_a_container_with_the_same_path_is_not_ours() {
        let root = tempfile::tempdir().unwrap();
        let data = root.path().join("data");
        fs::create_dir(&data).unwrap();
        std::os::unix::fs::symlink("/bin/sh", root.path().join("postgres")).unwrap();

        let server = |preparation: &str| {
            let script = format!("{preparation}; cd data; exec ../postgres -c 'echo; read line'");
            let mut unshare = Command::new("unshare");
            unshare.args(["--mount", "sh", "-ec", &script]).current_dir(root.path());
            let mut child = unshare.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
            child.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
            child
        };
        let mut own = server("true");
        let mut foreign = server("mount -t tmpfs none data");

        let found = of_server(&data);
        own.wait().unwrap();
        foreign.wait().unwrap();
        assert_eq!(found, [own.id().cast_signed()]);
    }
}
