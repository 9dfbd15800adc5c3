//! Checks that a rewind discards no log that has not been saved.

use database_replication::diverged::{self, LogEnd};
use database_replication::{Data, Local, Reports};

use super::World;

impl World {
    /// Call when the member on `at` begins a rewind from `source`.
    pub(super) fn check_saved_log(
        &mut self,
        at: usize,
        local: &Local,
        source: &str,
        reports: &Reports,
    ) {
        let host = &self.hosts[at];
        let (Some(disk), Some(instance)) = (&host.disk, &host.instance) else { return };
        let (Data::Present(files), Some(report)) = (&local.data, reports.get(source)) else {
            return;
        };
        // Such a rewind fails before it changes anything.
        let Some(theirs) = self.host_named(source).and_then(|to| self.reach(at, to)) else {
            return;
        };
        if disk.is_dirty {
            return;
        }

        let end = LogEnd { observed: instance.observed_end, reached: files.reached }.position();
        let start = diverged::start(end, &disk.history(end), report);
        let saved = start.unwrap_or(end.offset)..end.offset;

        let kept = disk.log.iter().zip(&theirs.log).take_while(|(own, other)| own == other).count();
        let discarded = kept as u64..disk.log.len() as u64;
        if !discarded.clone().all(|offset| saved.contains(&offset)) {
            self.violate(at, &format!("its rewind discards {discarded:?}, but saves {saved:?}"));
        }
        self.saved_entries += discarded.count();
    }
}
