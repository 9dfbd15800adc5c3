//! What a long-lived daemon uses of its host.

use std::time::Duration;

use anyhow::{Context, ensure};

use crate::faults::site::Site;

/// The bounds that the manual states for a cluster of this size.
const ANONYMOUS_MAX_MIB: f64 = 48.0;
const DESCRIPTORS_MAX: f64 = 64.0;
const THREADS_MAX: f64 = 48.0;

#[derive(Debug)]
pub(super) struct Sample {
    pid: f64,
    anonymous_mib: f64,
    descriptors: f64,
    threads: f64,
    /// The state directory, with the history and the scheduler's inputs.
    disk_mib: f64,
}

impl Sample {
    /// Measures the node that has no faults.
    pub(super) fn of(site: &Site) -> anyhow::Result<Sample> {
        let number = |script: &str| -> anyhow::Result<f64> {
            let text = site.sh(site.observer(), script)?;
            text.trim().parse().with_context(|| format!("{script} printed {text}"))
        };
        let pid = number("cat /run/systole/systole.lock")?;
        let status =
            |name: &str| number(&format!("awk '/^{name}:/ {{print $2}}' /proc/{pid}/status"));

        Ok(Sample {
            pid,
            anonymous_mib: status("RssAnon")? / 1024.0,
            descriptors: number(&format!("ls /proc/{pid}/fd | wc -l"))?,
            threads: status("Threads")?,
            disk_mib: number("du -sk /var/lib/pacemaker | cut -f1")? / 1024.0,
        })
    }
}

pub(super) fn print(samples: &[Sample], interval: Duration) {
    println!("\n| minute | anonymous memory | descriptors | threads | state directory |");
    println!("|---|---|---|---|---|");
    for (number, sample) in (0..).zip(samples) {
        let Sample { anonymous_mib, descriptors, threads, disk_mib, .. } = sample;
        let minute = number * interval.as_secs() / 60;
        println!(
            "| {minute} | {anonymous_mib:.1} MiB | {descriptors} | {threads} | {disk_mib:.0} MiB |"
        );
    }
}

pub(super) fn check(samples: &[Sample]) -> anyhow::Result<()> {
    for sample in samples {
        ensure!(sample.pid == samples[0].pid, "the daemon was restarted: {sample:?}");
        ensure!(
            sample.anonymous_mib <= ANONYMOUS_MAX_MIB
                && sample.descriptors <= DESCRIPTORS_MAX
                && sample.threads <= THREADS_MAX,
            "the daemon has outgrown its bounds: {sample:?}"
        );
    }
    Ok(())
}
