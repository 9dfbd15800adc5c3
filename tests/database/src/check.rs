//! The invariants.

use crate::server::{Disk, Entry};

/// The commits that clients were told of.
#[derive(Clone, Default)]
pub(crate) struct Acknowledged {
    /// The log of the primary up to the last one.
    pub(crate) log: Vec<Entry>,
    pub(crate) count: usize,
}

impl Acknowledged {
    /// A primary acknowledges the commit that ends at `offset`.
    pub(crate) fn add(&mut self, disk: &Disk, offset: usize, may_lose: bool) -> Result<(), String> {
        let timeline = disk.log[offset - 1].timeline;
        let latest = self.log.last().map_or(0, |entry| entry.timeline);
        if !may_lose && timeline < latest {
            return Err(format!("two primaries: timeline {timeline} acknowledges after {latest}"));
        }
        if !may_lose {
            self.are_in(disk)?;
        }
        if may_lose || offset > self.log.len() {
            self.log.clear();
            self.log.extend(&disk.log[..offset]);
        }
        self.count += 1;
        Ok(())
    }

    /// A restore has taken effect, so its log is the one that must not be lost.
    pub(crate) fn replace(&mut self, restored: &Disk) {
        self.log.clone_from(&restored.log);
    }

    pub(crate) fn are_in(&self, disk: &Disk) -> Result<(), String> {
        match disk.log.starts_with(&self.log) {
            true => Ok(()),
            false => {
                Err(format!("an acknowledged commit is lost on timeline {}", disk.end().timeline))
            }
        }
    }
}
