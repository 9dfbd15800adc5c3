//! What `/proc` shows of a process's progress. These files stay readable while its storage hangs.

use std::fs;

use common_fs::processes;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Sample {
    /// The letter of proc(5), or `None` if the process is gone.
    state: Option<char>,
    switches: u64,
}

impl Sample {
    pub(super) fn of(pid: i32) -> Sample {
        Sample::parse(&processes::read_text(pid, "status").unwrap_or_default())
    }

    /// [`Sample::of`] covers only the main thread, which may just wait for the others.
    pub(super) fn of_threads(pid: i32) -> Vec<(i32, Sample)> {
        let entries = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
        let threads = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        threads.map(|thread| (thread, Sample::of(thread))).collect()
    }

    fn parse(status: &str) -> Sample {
        let mut sample = Sample::default();
        for (name, value) in status.lines().filter_map(|line| line.split_once(':')) {
            if name == "State" {
                sample.state = value.trim().chars().next();
            } else if name.ends_with("ctxt_switches") {
                sample.switches += value.trim().parse().unwrap_or(0);
            }
        }
        sample
    }

    /// A process that waits for a processor counts as having run.
    pub(super) fn has_run_since(&self, earlier: &Sample) -> bool {
        self.is_runnable() || self.switches != earlier.switches
    }

    pub(super) fn is_runnable(&self) -> bool {
        self.state == Some('R')
    }

    pub(super) fn awaits_storage(&self) -> bool {
        self.state == Some('D')
    }

    pub(super) fn has_exited(&self) -> bool {
        matches!(self.state, Some('Z' | 'X'))
    }

    pub(super) fn is_suspended(&self) -> bool {
        matches!(self.state, Some('T' | 't'))
    }
}

/// Counters that change with every read or write of a process, but not when only a timer wakes it.
pub(super) fn transfers(pid: i32) -> String {
    processes::read_text(pid, "io").unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_working_thread_is_seen_while_the_main_thread_waits() {
        let worker = std::thread::spawn(|| {
            let own = nix::unistd::gettid().as_raw();
            let threads = Sample::of_threads(std::process::id().cast_signed());
            threads.iter().any(|(thread, sample)| *thread == own && sample.is_runnable())
        });
        assert!(worker.join().unwrap());
    }

    #[test]
    fn a_slow_process_differs_from_a_hung_one() {
        let sample = |state: &str, count: u32| {
            Sample::parse(&format!("State:\t{state}\nvoluntary_ctxt_switches:\t{count}\n"))
        };
        let earlier = sample("D (disk sleep)", 7);

        assert!(!sample("D (disk sleep)", 7).has_run_since(&earlier));
        assert!(sample("D (disk sleep)", 8).has_run_since(&earlier));
        assert!(sample("R (running)", 7).has_run_since(&earlier));
    }

    #[test]
    fn a_name_that_is_cut_off_in_a_character_does_not_hide_a_process() {
        let worker = std::thread::spawn(|| {
            nix::sys::prctl::set_name(c"Sicherung_der_\xc3").unwrap();
            Sample::of(nix::unistd::gettid().as_raw()).is_runnable()
        });
        assert!(worker.join().unwrap());
    }
}
