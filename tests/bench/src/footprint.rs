//! The memory, CPU time, wake-ups and packets that the daemons of a stack use.

use std::time::Duration;

use anyhow::Context;
use nix::unistd::{SysconfVar, sysconf};

use crate::testbed::Testbed;

/// The memory of the daemons on a host, in KiB.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Memory {
    /// Proportional set size: a shared page is divided among its users on the whole machine.
    pub(crate) pss: f64,
    /// Resident set size: a shared page counts once for each process that maps it.
    pub(crate) rss: f64,
    /// Pages that are not shared.
    pub(crate) private: f64,
    pub(crate) processes: usize,
}

impl Memory {
    /// Adds a process, given its `smaps_rollup`.
    fn add(&mut self, rollup: &str) -> Option<()> {
        let field = |name: &str| {
            let line = rollup.lines().find_map(|line| line.strip_prefix(name))?;
            line.trim().trim_end_matches("kB").trim().parse::<f64>().ok()
        };
        let private = field("Private_Clean:")? + field("Private_Dirty:")?;
        let (pss, rss) = (field("Pss:")?, field("Rss:")?);
        self.pss += pss;
        self.rss += rss;
        self.private += private;
        self.processes += 1;
        Some(())
    }
}

/// The contents of a file in `/proc/PID` for each daemon on a host.
fn proc_files(testbed: &Testbed, host: &str, name: &str) -> anyhow::Result<Vec<String>> {
    // A forked child that has not executed its agent yet looks like a daemon, and may have exited by now.
    let read = |pid| std::fs::read_to_string(format!("/proc/{pid}/{name}")).ok();
    Ok(testbed.daemons(host)?.into_iter().filter_map(read).collect())
}

pub(crate) fn memory(testbed: &Testbed, host: &str) -> anyhow::Result<Memory> {
    let mut memory = Memory::default();
    for rollup in proc_files(testbed, host, "smaps_rollup")? {
        memory.add(&rollup).context("smaps_rollup lacks a field")?;
    }
    Ok(memory)
}

/// The CPU time that the daemons of all nodes have used since their start.
pub(crate) fn cpu_time(testbed: &Testbed) -> anyhow::Result<Duration> {
    let mut ticks = 0;
    for node in testbed.nodes() {
        for stat in proc_files(testbed, node, "stat")? {
            // The name, in parentheses, may contain anything; 11 fields later come utime and stime.
            let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
            ticks += fields.skip(11).take(2).filter_map(|n| n.parse::<u64>().ok()).sum::<u64>();
        }
    }
    Ok(tick()?.mul_f64(ticks as f64))
}

/// How often the threads of all nodes' daemons have gone to sleep. Those that have ended no longer count.
pub(crate) fn wake_ups(testbed: &Testbed) -> anyhow::Result<u64> {
    let mut count = 0;
    for node in testbed.nodes() {
        for pid in testbed.daemons(node)? {
            let threads = std::fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten();
            for thread in threads.flatten() {
                let status = std::fs::read_to_string(thread.path().join("status"));
                count += status.ok().as_deref().and_then(sleeps).unwrap_or(0);
            }
        }
    }
    Ok(count)
}

fn sleeps(status: &str) -> Option<u64> {
    let value = status.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"))?;
    value.trim().parse().ok()
}

/// The packets that all nodes have sent on their first link.
pub(crate) fn packets(testbed: &Testbed) -> anyhow::Result<u64> {
    let mut count = 0;
    for node in testbed.nodes() {
        let tables = proc_files(testbed, node, "net/dev")?;
        let sent = tables.first().and_then(|table| sent_packets(table));
        count += sent.with_context(|| format!("no daemon on {node} shows the counters of eth0"))?;
    }
    Ok(count)
}

/// Eight counters of received traffic, and the sent bytes, come first.
fn sent_packets(table: &str) -> Option<u64> {
    let counters = table.lines().find_map(|line| line.trim_start().strip_prefix("eth0:"))?;
    counters.split_whitespace().nth(9)?.parse().ok()
}

/// The unit of the times in `/proc`.
pub(crate) fn tick() -> anyhow::Result<Duration> {
    let hz = sysconf(SysconfVar::CLK_TCK)?.context("no clock tick length")?;
    Ok(Duration::from_secs_f64(1.0 / hz as f64))
}

#[cfg(test)]
mod tests {
    use super::Memory;

    #[test]
    fn rollups_are_summed() {
        let text = "5580-7ffe ---p 00000000 00:00 0    [rollup]\n\
                    Rss:               20480 kB\nPss:               10240 kB\n\
                    Pss_Anon:           4096 kB\nPrivate_Clean:  1 kB\nPrivate_Dirty:  2 kB\n";
        let mut memory = Memory::default();
        memory.add(text).unwrap();
        memory.add(text).unwrap();
        assert_eq!(memory.add("Rss: 1 kB\n"), None);
        assert_eq!(memory, Memory { pss: 20480.0, rss: 40960.0, private: 6.0, processes: 2 });
    }
}
