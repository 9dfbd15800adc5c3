//! Decides which runs count as one state: those with equal disks, records, reports, roles and budgets.
//!
//! The clock and the members' private fields, such as their timers, are left out. So the checker goes on with
//! only the first of two runs that differ in nothing else.

use std::collections::BTreeMap;
use std::fmt::{self, Debug, Formatter};
use std::hash::{Hash, Hasher};

use database_replication::{Record, Report};

use super::events::Run;
use crate::host::Host;

/// Stamps are derived from the clock.
fn unstamped(record: Option<&Record>) -> Option<Record> {
    record.map(|record| Record { stamps: BTreeMap::new(), ..record.clone() })
}

fn describe_host(host: &Host, f: &mut Formatter<'_>) -> fmt::Result {
    let Host { disk, is_unusable, noted_serial, progress, .. } = host;
    let records = [&host.stored, &host.cib_record].map(|record| unstamped(record.as_ref()));
    writeln!(f, "{:?}", (disk, is_unusable, noted_serial, progress, records))?;
    writeln!(
        f,
        "{:?}",
        [host.is_off, host.is_isolated, host.is_unclean, host.is_unplugged, host.is_standby]
    )?;

    let Some(instance) = &host.instance else { return Ok(()) };
    writeln!(
        f,
        "{:?}",
        (&host.process, &host.upstream, &host.quorum, &instance.job, &instance.health)
    )?;
    // These fields depend on the clock too.
    let report =
        host.report.clone().map(|one| Report { problem: None, inquiry: None, answer: None, ..one });
    writeln!(f, "{:?}", (report.as_ref().map(Report::encode), host.score))
}

impl Debug for Run {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let cluster = &self.cluster;
        for host in &cluster.hosts {
            describe_host(host, f)?;
        }

        // Only the order of the versions matters.
        let rank =
            |version: u32| cluster.cib_versions.iter().filter(|other| **other < version).count();
        writeln!(f, "{:?}", (cluster.cib_versions.map(rank), cluster.wiped_cib))?;
        if let Some((at, version)) = self.snapshot {
            let snapshot = &cluster.hosts[at].snapshot;
            let records =
                [&snapshot.stored, &snapshot.record].map(|record| unstamped(record.as_ref()));
            writeln!(
                f,
                "{:?}",
                (
                    at,
                    rank(version),
                    &snapshot.disk,
                    snapshot.noted_serial,
                    &snapshot.progress,
                    records
                )
            )?;
        }

        if self.left.stale_records > 0 {
            writeln!(f, "{:?}", unstamped(cluster.previous_record.as_ref()))?;
        }
        if !self.left.damages.is_empty() {
            writeln!(f, "{:?}", cluster.sampled)?;
        }
        let role = cluster.promoted.map(|at| (at, cluster.is_demoting));
        writeln!(
            f,
            "{:?}",
            (role, cluster.lagging, &cluster.acknowledged.log, &cluster.violation)
        )?;
        writeln!(f, "{:?}", (self.pace, self.left, cluster.has_damage))
    }
}

impl Hash for Run {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        format!("{self:?}").hash(hasher);
    }
}

impl PartialEq for Run {
    fn eq(&self, other: &Run) -> bool {
        format!("{self:?}") == format!("{other:?}")
    }
}
