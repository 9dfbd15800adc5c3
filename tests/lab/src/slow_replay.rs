//! Gives a PostgreSQL standby a backlog that takes a while to replay.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;

use crate::Lab;

/// The processor's controller of cgroup v1.
const CONTROLLER: &str = "/sys/fs/cgroup/cpu";
/// The lowest quota that the kernel accepts, in microseconds of each period of 100 ms.
const QUOTA: &str = "1000";

/// Limits a standby's replay to a hundredth of a processor, until it is dropped. That stands for a slow disk.
pub struct SlowReplay {
    group: PathBuf,
}

impl SlowReplay {
    /// Writes about 100 MB of WAL, which such a standby replays in about a minute.
    pub const BULK_LOAD: &str = "drop table if exists bulk; create table bulk (id int primary key, text text); \
        insert into bulk select g, md5(g::text) from generate_series(1, 700000) g";

    pub fn of(lab: &Lab, node: &str) -> anyhow::Result<SlowReplay> {
        let is_replay =
            |title: &str| title.starts_with("postgres: ") && title.contains(" startup ");
        let mut processes = lab.processes(node)?.into_iter();
        let (pid, _) = processes.find(|(_, title)| is_replay(title)).context("no standby runs")?;

        let slow = SlowReplay { group: Path::new(CONTROLLER).join(format!("slow-replay-{pid}")) };
        fs::create_dir(&slow.group).with_context(|| format!("cannot use {CONTROLLER}"))?;
        fs::write(slow.group.join("cpu.cfs_quota_us"), QUOTA)?;
        fs::write(slow.group.join("cgroup.procs"), pid.to_string())?;
        Ok(slow)
    }
}

impl Drop for SlowReplay {
    fn drop(&mut self) {
        // The process has ended if the standby was promoted.
        let members = fs::read_to_string(self.group.join("cgroup.procs")).unwrap_or_default();
        for pid in members.lines() {
            let _ = fs::write(Path::new(CONTROLLER).join("cgroup.procs"), pid);
        }
        let _ = fs::remove_dir(&self.group);
    }
}
