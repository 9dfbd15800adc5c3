//! Measures how long an overloaded host holds up a tree of processes, so that time limits can leave that out.
//!
//! A thread is held up if it is ready to run but has had little of a processor, or if it waits for a disk that
//! still completes its requests. A thread that sleeps, spins, is stopped or waits for a hung disk is not.

use std::collections::BTreeMap;
use std::fs;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

use common_fs::shortage;
use nix::unistd::gettid;

/// The interval of samples. Work that ends sooner costs none.
pub const SAMPLE_EVERY: Duration = Duration::from_millis(500);
/// Limits the cost of a sample.
const THREADS_MAX: usize = 512;

/// The scheduler's view of a thread: proc(5), and the kernel's `sched-stats.rst`.
#[derive(Clone, Copy, Debug)]
struct Thread {
    state: char,
    /// Processor time since the thread began.
    ran: Duration,
}

impl Thread {
    fn read(pid: i32, id: i32) -> Option<Thread> {
        let state = common_fs::processes::thread_state(pid, id)?;

        let times = fs::read_to_string(format!("/proc/{pid}/task/{id}/schedstat")).ok()?;
        let ran = Duration::from_nanos(times.split(' ').next()?.parse().ok()?);
        Some(Thread { state, ran })
    }

    /// `ran_before` is the thread's processor time at the beginning of `interval`.
    fn is_held_up(self, ran_before: Duration, interval: Duration) -> bool {
        let ran = self.ran.saturating_sub(ran_before);
        match self.state {
            'R' => ran < interval / 2,
            'D' => !ran.is_zero(),
            _ => false,
        }
    }
}

/// The threads of these processes and of their descendants, except for the calling thread.
fn threads_of(roots: &[i32]) -> BTreeMap<i32, Thread> {
    let mut threads = BTreeMap::new();
    let mut unvisited = roots.to_vec();

    while let Some(pid) = unvisited.pop() {
        for entry in fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten() {
            let Ok(id) = entry.file_name().to_string_lossy().parse::<i32>() else { continue };
            let Some(thread) = Thread::read(pid, id) else { continue };
            if id == gettid().as_raw() || threads.insert(id, thread).is_some() {
                continue;
            }
            if threads.len() == THREADS_MAX {
                return threads;
            }

            let children = fs::read_to_string(entry.path().join("children")).unwrap_or_default();
            unvisited.extend(children.split_whitespace().flat_map(str::parse::<i32>));
        }
    }
    threads
}

/// Samples some processes and their descendants.
pub struct Meter {
    roots: Vec<i32>,
    sampled: Instant,
    threads: BTreeMap<i32, Thread>,
}

impl Meter {
    pub fn new(roots: Vec<i32>) -> Meter {
        Meter { roots, sampled: Instant::now(), threads: BTreeMap::new() }
    }

    /// The time since the previous sample if a thread is held up, otherwise zero.
    pub fn sample(&mut self) -> Duration {
        let now = Instant::now();
        let interval = now - std::mem::replace(&mut self.sampled, now);
        let before = std::mem::replace(&mut self.threads, threads_of(&self.roots));

        let is_held_up = self.threads.iter().any(|(id, thread)| {
            let ran_before = before.get(id).map_or(Duration::ZERO, |thread| thread.ran);
            thread.is_held_up(ran_before, interval)
        });
        if is_held_up { interval } else { Duration::ZERO }
    }
}

/// A deadline for the agent's own work, which moves while the agent or its children are held up.
pub struct Deadline {
    at: Instant,
    delays: Receiver<Duration>,
    /// Ends the sampling thread when it is dropped.
    _stop: Sender<()>,
}

impl Deadline {
    /// The action's timeout, which the daemon extends in the same way, bounds the extension.
    pub fn after(timeout: Duration) -> Deadline {
        let (stop, stopped) = mpsc::channel();
        let (report, delays) = mpsc::channel();
        let mut meter = Meter::new(vec![own_pid()]);

        shortage::thread(move || {
            while stopped.recv_timeout(SAMPLE_EVERY) == Err(RecvTimeoutError::Timeout) {
                // The deadline may just have been dropped.
                let _ = report.send(meter.sample());
            }
        });
        Deadline { at: Instant::now() + timeout, delays, _stop: stop }
    }

    pub fn left(&mut self) -> Duration {
        self.at += self.delays.try_iter().sum::<Duration>();
        self.at.saturating_duration_since(Instant::now())
    }
}

/// Waits for a result that the agent's children or the process `server` produce. Time in which they are held up
/// does not count, up to twice the timeout.
pub fn receive<T>(result: &Receiver<T>, timeout: Duration, server: Option<i32>) -> Option<T> {
    let mut meter = Meter::new([own_pid()].into_iter().chain(server).collect());
    let began = Instant::now();
    let mut allowed = timeout;

    loop {
        let left = allowed.checked_sub(began.elapsed())?;
        match result.recv_timeout(left.min(SAMPLE_EVERY)) {
            Ok(value) => return Some(value),
            Err(RecvTimeoutError::Disconnected) => return None,
            Err(RecvTimeoutError::Timeout) => {}
        }
        allowed = allowed.saturating_add(meter.sample()).min(timeout.saturating_mul(3));
    }
}

fn own_pid() -> i32 {
    std::process::id().cast_signed()
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn only_a_thread_that_waits_for_a_working_host_is_held_up() {
        let second = Duration::from_secs(1);
        for (state, ran_ms, expected) in [
            ('R', 0, true),
            ('R', 20, true),
            ('R', 990, false),
            ('D', 1, true),
            ('D', 0, false),
            ('S', 20, false),
            ('T', 0, false),
        ] {
            let thread = Thread { state, ran: second + Duration::from_millis(ran_ms) };
            assert_eq!(thread.is_held_up(second, second), expected, "{state} after {ran_ms} ms");
        }
    }

    #[test]
    fn descendants_are_sampled() {
        let script = "sleep 600 & trap 'kill $!' TERM; wait";
        let mut shell = Command::new("sh").args(["-c", script]).spawn().unwrap();
        let pid = shell.id().cast_signed();

        // Waits until the shell has its child and its trap.
        loop {
            let threads = threads_of(&[pid]);
            if threads.len() == 2 && threads.values().all(|thread| thread.state == 'S') {
                break;
            }
            std::thread::yield_now();
        }

        nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), nix::sys::signal::SIGTERM).unwrap();
        shell.wait().unwrap();
        assert!(threads_of(&[pid]).is_empty());
    }
}
