//! The processor time that the nodes of an idle database use.

use std::time::{Duration, Instant};

use anyhow::Context;
use tests_lab::Cluster;

use crate::footprint::tick;
use crate::report::Report;

/// Longer than the work that follows the creation of a database, such as its first checks and statistics.
const SETTLING_TIME: Duration = Duration::from_secs(75);
/// A whole number of the intervals of all periodic checks up to a minute.
const MEASURING_TIME: Duration = Duration::from_secs(120);

/// Clock ticks, for all nodes together.
#[derive(Clone, Copy, Default)]
struct Usage {
    all: u64,
    /// The server, and its supervisor or Patroni.
    database: u64,
}

/// Adds the mean of the nodes for each run, in seconds per hour.
///
/// The clusters are measured at the same time, because the speed of a virtual machine's processors varies.
pub(super) fn measure(
    clusters: &[(&'static str, &Cluster)],
    runs: u32,
    report: &mut Report,
) -> anyhow::Result<()> {
    std::thread::sleep(SETTLING_TIME);

    for _ in 0..runs {
        let began = Instant::now();
        let mut usages_before = Vec::new();
        for (_, cluster) in clusters {
            usages_before.push(usage(cluster)?);
        }
        std::thread::sleep(MEASURING_TIME);

        for ((stack, cluster), before) in clusters.iter().zip(usages_before) {
            let after = usage(cluster)?;
            let node_hours = began.elapsed().as_secs_f64() / 3600.0 * cluster.nodes().len() as f64;
            for (name, ticks) in [
                ("CPU seconds per hour and node", after.all.saturating_sub(before.all)),
                (
                    "of these, the server and its supervisor",
                    after.database.saturating_sub(before.database),
                ),
            ] {
                let seconds = tick()?.as_secs_f64() * ticks as f64 / node_hours;
                eprintln!("{stack}, {name}: {seconds:.1}");
                report.add(*stack, name, "", seconds);
            }
        }
    }
    Ok(())
}

fn usage(cluster: &Cluster) -> anyhow::Result<Usage> {
    let mut usage = Usage::default();
    for node in cluster.nodes() {
        for (pid, command) in cluster.processes(node)? {
            // The time of a process that has just ended counts for its parent.
            let Ok(stat) = std::fs::read_to_string(format!("/proc/{pid}/stat")) else { continue };
            let ticks = ticks_with_children(&stat).context("a malformed /proc/PID/stat")?;

            usage.all += ticks;
            if is_database(&command) {
                usage.database += ticks;
            }
        }
    }
    Ok(usage)
}

fn is_database(command: &str) -> bool {
    let program = command.split(' ').next().unwrap_or_default();
    let is_patroni = program.contains("python") && command.contains("patroni");
    is_patroni
        || matches!(program, "postgres:" | "systole/postgresql")
        || program.ends_with("/postgres")
}

/// The name, in parentheses, may contain anything. 11 fields later come the times of the process and of its children.
fn ticks_with_children(stat: &str) -> Option<u64> {
    let fields = stat.rsplit(')').next()?.split_whitespace();
    fields.skip(11).take(4).map(|field| field.parse::<u64>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn children_that_have_ended_count() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194560 900 800 0 0 1 20 300 4000 20 0 1 0 55";
        assert_eq!(ticks_with_children(stat), Some(4321));
    }

    #[test]
    fn the_cluster_software_is_not_the_database() {
        assert!(
            is_database("postgres: walwriter") && is_database("systole/postgresql supervise pg")
        );
        assert!(is_database("/opt/p/bin/python3 /opt/p/bin/patroni patroni.yml"));
        assert!(!is_database("systole daemon") && !is_database("/usr/bin/etcd --name node1"));
    }
}
