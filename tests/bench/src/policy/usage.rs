//! Resource usage of a child process or of a closure.

use std::io;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use nix::time::{ClockId, clock_gettime};

/// Resource usage over the lifetime of a process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    /// User plus system CPU time.
    pub(crate) cpu: Duration,
    /// Peak memory, in bytes. At least the size of this process when it spawned the child, so this process
    /// must stay small until then.
    pub(crate) peak: u64,
    /// Whether the exit status was 0.
    pub(crate) success: bool,
}

/// Runs a program with its output discarded, and returns its resource usage.
///
/// # Errors
/// If the program cannot be run.
pub(crate) fn of(command: &mut Command) -> anyhow::Result<Usage> {
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let child = command.spawn().with_context(|| format!("run {command:?}"))?;
    let pid = i32::try_from(child.id()).context("a process id fits")?;
    let mut status = 0;
    // SAFETY: `rusage` contains only integers, so all zeroes is a valid value.
    let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
    // SAFETY: both pointers refer to live variables of the expected types.
    let ended = unsafe { libc::wait4(pid, &mut status, 0, &mut usage) };
    ensure!(ended == pid, "wait for {command:?}: {}", io::Error::last_os_error());
    let time = |t: libc::timeval| {
        Duration::from_secs(t.tv_sec as u64) + Duration::from_micros(t.tv_usec as u64)
    };
    let peak = u64::try_from(usage.ru_maxrss).unwrap_or(0) * 1024;
    let success = libc::WIFEXITED(status) && libc::WEXITSTATUS(status) == 0;
    Ok(Usage { cpu: time(usage.ru_utime) + time(usage.ru_stime), peak, success })
}

/// Returns the CPU time and the result of `work`.
///
/// # Errors
/// If the clock cannot be read.
pub(crate) fn timed<T>(work: impl FnOnce() -> T) -> anyhow::Result<(Duration, T)> {
    let now = || clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).map(Duration::from);
    let before = now()?;
    let made = work();
    Ok((now()? - before, made))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::{of, timed};

    #[test]
    fn processes_and_work_are_measured() {
        let usage =
            of(Command::new("sh").args(["-c", "i=0; while [ $i -lt 1000 ]; do i=$((i+1)); done"]));
        assert!(usage.unwrap().peak > 100_000);
        assert!(!of(&mut Command::new("false")).unwrap().success);
        assert!(of(&mut Command::new("/there-is-no-such-program")).is_err());
        let (took, sum) =
            timed(|| (0..1_000_000_u64).map(std::hint::black_box).sum::<u64>()).unwrap();
        assert!(!took.is_zero());
        assert_eq!(sum, 499_999_500_000);
    }
}
