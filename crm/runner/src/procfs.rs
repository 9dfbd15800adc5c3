//! The host's processes, as proc(5) lists them.

use std::{fs, io};

use nix::unistd::Pid;

/// The fields of `/proc/PID/stat` that identify a process and its relatives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Process {
    pub(crate) id: i32,
    pub(crate) parent: i32,
    pub(crate) group: i32,
    pub(crate) session: i32,
    /// Start time in clock ticks since boot. Together with the id, it identifies the process.
    pub(crate) started: u64,
    /// The process has exited but has not been reaped.
    pub(crate) is_zombie: bool,
}

impl Process {
    /// `None` if there is no such process.
    pub(crate) fn read(id: i32) -> Option<Process> {
        // The name is not necessarily UTF-8.
        Process::parse(id, &String::from_utf8_lossy(&fs::read(format!("/proc/{id}/stat")).ok()?))
    }

    fn parse(id: i32, stat: &str) -> Option<Process> {
        // The name, in parentheses, may contain anything. Field 3 follows it.
        let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_ascii_whitespace().collect();
        let field = |number: usize| fields.get(number - 3).copied();
        Some(Process {
            id,
            parent: field(4)?.parse().ok()?,
            group: field(5)?.parse().ok()?,
            session: field(6)?.parse().ok()?,
            started: field(22)?.parse().ok()?,
            // The state is that of the main thread, which may exit before the others.
            is_zombie: matches!(field(3)?, "Z" | "X") && matches!(field(20)?, "0" | "1"),
        })
    }

    pub(crate) fn pid(&self) -> Pid {
        Pid::from_raw(self.id)
    }

    /// Whether the same process still exists and has not exited.
    pub(crate) fn is_alive(&self) -> bool {
        Process::read(self.id).is_some_and(|now| now.started == self.started && !now.is_zombie)
    }

    /// The value of a variable in the process's initial environment.
    pub(crate) fn variable(&self, name: &str) -> Option<String> {
        let environment = fs::read(format!("/proc/{}/environ", self.id)).ok()?;
        let mut entries = environment.split(|byte| *byte == 0);
        let value =
            entries.find_map(|entry| entry.strip_prefix(name.as_bytes())?.strip_prefix(b"="))?;
        Some(String::from_utf8_lossy(value).into_owned())
    }
}

/// Identifies the current boot of the host: a machine by the kernel's boot id, a host made of namespaces by
/// the start time of its process 1.
pub fn boot_id() -> io::Result<String> {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
    let init = Process::parse(1, &fs::read_to_string("/proc/1/stat")?);
    Ok(format!("{} {}", boot.trim(), init.map(|init| init.started.to_string()).unwrap_or_default()))
}

pub(crate) fn all() -> Vec<Process> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| Process::read(entry.file_name().to_str()?.parse().ok()?)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stat(state: &str, threads: u32) -> String {
        format!("7 (a) S (b) {state} 6 5 4 0 -1 0 0 0 0 0 0 0 0 0 20 0 {threads} 0 1234 0 0")
    }

    #[test]
    fn stat_is_parsed_whatever_the_name() {
        let expected =
            Process { id: 7, parent: 6, group: 5, session: 4, started: 1234, is_zombie: false };
        assert_eq!(Process::parse(7, &stat("D", 1)), Some(expected));
        assert_eq!(Process::parse(7, "7 (a) S 6"), None);
    }

    #[test]
    fn a_process_with_a_thread_left_is_no_zombie() {
        let is_zombie = |threads| Process::parse(7, &stat("Z", threads)).unwrap().is_zombie;
        assert!(is_zombie(1) && !is_zombie(2));
    }
}
