//! What a long-lived daemon and the database use of their hosts.

use std::time::Duration;

use anyhow::{Context, ensure};
use tests_lab::Database;

use crate::faults::site::Site;

/// The bounds that the manual states for a cluster of this size.
const ANONYMOUS_MAX_MIB: f64 = 48.0;
const DESCRIPTORS_MAX: f64 = 64.0;
const THREADS_MAX: f64 = 48.0;
/// The WAL may exceed its earlier peak by this much, because a server keeps spare segments up to `max_wal_size`.
const WAL_GROWTH_MAX: f64 = 1.5;

#[derive(Debug)]
pub(super) struct Sample {
    pid: f64,
    anonymous_mib: f64,
    descriptors: f64,
    threads: f64,
    /// The state directory, with the history and the scheduler's inputs.
    disk_mib: f64,
    /// The largest of the nodes' database directories, without the WAL that rewinds have saved.
    database_mib: f64,
    /// That WAL, which is kept for days.
    diverged_mib: f64,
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

        // Files may vanish while they are counted.
        let largest = |what: &str| -> anyhow::Result<f64> {
            let script = format!(
                "cd {}; {{ du -sk {what} 2>/dev/null || echo 0; }} | head -1 | cut -f1",
                Database::HOME
            );
            let mut most: f64 = 0.0;
            for node in site.nodes() {
                most = most.max(site.sh(node, &script)?.trim().parse()?);
            }
            Ok(most / 1024.0)
        };

        Ok(Sample {
            database_mib: largest("--exclude=diverged .")?,
            diverged_mib: largest("diverged")?,
            pid,
            anonymous_mib: status("RssAnon")? / 1024.0,
            descriptors: number(&format!("ls /proc/{pid}/fd | wc -l"))?,
            threads: status("Threads")?,
            disk_mib: number("du -sk /var/lib/pacemaker | cut -f1")? / 1024.0,
        })
    }
}

pub(super) fn print(samples: &[Sample], interval: Duration) {
    println!(
        "\n| minute | anonymous memory | descriptors | threads | state directory | database | saved WAL |"
    );
    println!("|---|---|---|---|---|---|---|");
    for (number, sample) in (0..).zip(samples) {
        let Sample {
            anonymous_mib,
            descriptors,
            threads,
            disk_mib,
            database_mib,
            diverged_mib,
            ..
        } = sample;
        let minute = number * interval.as_secs() / 60;
        println!(
            "| {minute} | {anonymous_mib:.1} MiB | {descriptors} | {threads} | {disk_mib:.0} MiB | \
             {database_mib:.0} MiB | {diverged_mib:.0} MiB |"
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

    // A run needs some samples before it has a trend.
    let (earlier, later) = samples.split_at(samples.len().div_ceil(2));
    let peak = |part: &[Sample]| part.iter().map(|sample| sample.database_mib).fold(0.0, f64::max);
    ensure!(
        earlier.len() < 3 || peak(later) <= WAL_GROWTH_MAX * peak(earlier),
        "the database's disk use has not levelled off: {:.0} MiB, and then {:.0} MiB",
        peak(earlier),
        peak(later)
    );
    Ok(())
}
