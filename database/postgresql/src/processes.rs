//! The processes of a server, and the supervisor's user.

use std::ffi::CString;
use std::fs;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::bail;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, Uid, User, geteuid, getresuid, initgroups, setresgid, setresuid};

/// The server processes for this data directory. Each has its own session and may outlive the postmaster, but
/// all use it as their working directory.
pub(super) fn of_server(data: &Path) -> Vec<i32> {
    let data = fs::canonicalize(data).unwrap_or_else(|_| data.to_owned());
    let deleted = format!("{} (deleted)", data.display());
    let is_member = |pid: &i32| {
        let name = fs::read(format!("/proc/{pid}/comm")).unwrap_or_default();
        let is_inside = |cwd: &Path| cwd == data || cwd == Path::new(&deleted);
        matches!(&name[..], b"postgres\n" | b"postmaster\n")
            && fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|cwd| is_inside(&cwd))
    };
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).filter(is_member).collect()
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

/// Sends a signal, ignoring a process that has already exited.
pub(super) fn signal(pid: i32, signal: Signal) {
    let _ = kill(Pid::from_raw(pid), signal);
}

/// Stops all servers on this data directory with a fast shutdown, killing them after `grace`.
pub(super) fn end_server(data: &Path, grace: Duration, timeout: Duration) -> anyhow::Result<()> {
    let (began, mut left) = (Instant::now(), of_server(data));
    let postmaster = lock_line(data, 0).filter(|pid| left.contains(pid));
    for pid in postmaster.iter().filter(|_| !grace.is_zero()) {
        signal(*pid, Signal::SIGINT);
        signal(*pid, Signal::SIGCONT);
    }
    while let Some(pid) = left.first() {
        if began.elapsed() >= timeout {
            bail!("server process {pid} still exists after SIGKILL; its storage may be hung");
        }
        if postmaster.is_none() || began.elapsed() >= grace {
            left.iter().for_each(|pid| signal(*pid, Signal::SIGKILL));
        }
        sleep(Duration::from_millis(10));
        left = of_server(data);
    }
    Ok(())
}

/// Drops privileges to `user`, whose files must not be accessed as root. Only [`as_root`] regains them; child
/// programs cannot.
pub(super) fn become_user(user: &User) -> anyhow::Result<()> {
    if geteuid().is_root() {
        initgroups(&CString::new(user.name.as_str())?, user.gid)?;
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
