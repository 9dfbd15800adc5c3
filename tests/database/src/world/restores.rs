//! The driver's part of a restore, and the checks of its outcome.

use std::collections::{BTreeMap, BTreeSet};

use database_replication::{JobError, Outcome, Record};

use super::World;
use super::servers::temporary;
use crate::server::{Disk, Entry};

/// What has become of the orders to restore, by their ids.
#[derive(Default)]
pub(crate) struct Restores {
    backup: Disk,
    /// Only a cancellation ends their jobs.
    pub(super) are_endless: bool,
    /// The database is to be created from a backup, with a command that fails.
    pub(super) is_creation_failing: bool,
    failed_creations: u32,
    /// The data that their jobs have made.
    made: BTreeMap<u64, Disk>,
    /// The record has named their data.
    recorded: BTreeSet<u64>,
    /// A member has reported their failure.
    failed: BTreeSet<u64>,
}

impl World {
    /// Makes a backup of the primary, with its archived log.
    pub fn back_up(&mut self) {
        if let Some(disk) = self.primary().and_then(|at| self.hosts[at].disk.clone()) {
            self.restores.backup = disk;
        }
    }

    /// Makes the command of a restore run until it is cancelled.
    pub fn prolong_restores(&mut self) {
        self.restores.are_endless = true;
    }

    /// Whether the command that creates the database from a backup fails.
    pub fn set_creation_failing(&mut self, is_failing: bool) {
        self.restores.is_creation_failing = is_failing;
    }

    /// How often that command has failed.
    pub fn failed_creations(&self) -> u32 {
        self.restores.failed_creations
    }

    /// Whether the scheduler demotes the primary and promotes no other, as during a restore.
    pub fn bar_promotion(&mut self, is_barred: bool) {
        self.is_promotion_barred = is_barred;
    }

    /// Orders a node to restore the backup, and returns the id of the order.
    pub fn order_restore(&mut self, at: usize) -> u64 {
        let id = self.unique();
        self.note(at, &format!("is ordered to restore, as {id}"));
        if let Some(instance) = &mut self.hosts[at].instance {
            instance.member.order_restore(id);
        }
        id
    }

    /// What a node reports about an order.
    pub fn restore_outcome(&self, at: usize, id: u64) -> Option<&Outcome> {
        let (reported, outcome) = self.report(at)?.restore.as_ref()?;
        if *reported == id { Some(outcome) } else { None }
    }

    /// The numbers of restores that have taken effect, and that were reported as failed.
    pub fn restore_counts(&self) -> (usize, usize) {
        (self.restores.recorded.len(), self.restores.failed.len())
    }

    pub(super) fn restore(
        &mut self,
        at: usize,
        id: u64,
        is_cancelled: bool,
    ) -> Result<(), JobError> {
        // A cancellation may come too late to fail the job.
        if self.rng.chance(if is_cancelled { 900 } else { 100 }) {
            return Err(temporary("the command failed"));
        }

        // Recovery ends on the next timeline that the archive does not know, which the cluster may have used.
        let backup = &self.restores.backup;
        let length = 1 + self.rng.below(backup.log.len() as u64) as usize;
        let mut disk = backup.prefix(length, format!("restored{id}"));
        let timeline = disk.newest_timeline + 1 + self.rng.below(3) as u32;
        disk.append(Entry { timeline, id: self.unique() });
        self.restores.made.insert(id, disk.clone());

        let host = &mut self.hosts[at];
        if let Some(staged) = &mut host.staged {
            staged.system = Some(disk.system.clone());
        }
        host.disk = Some(disk);
        host.is_unusable = false;
        Ok(())
    }

    /// The driver leaves the remains to be undone like those of any other restore.
    pub(super) fn fail_creation(&mut self, at: usize) -> Result<(), JobError> {
        self.restores.failed_creations += 1;
        self.hosts[at].stage_restore(0);
        Err(temporary("there is no backup"))
    }

    pub(super) fn begin_undo(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let system = host.disk.take().map(|disk| disk.system);
        host.is_unusable = true;

        if self.record.as_ref().is_some_and(|record| Some(&record.system) == system.as_ref()) {
            self.violate(at, "the restored database is lost in a rollback");
        }
    }

    pub(super) fn undo_restore(&mut self, at: usize) -> Result<(), JobError> {
        if self.rng.chance(100) {
            return Err(temporary("a file cannot be moved"));
        }

        let host = &mut self.hosts[at];
        if let Some(former) = host.former.take() {
            host.disk = former.disk;
            host.is_unusable = former.is_unusable;
            host.stored = former.stored;
        }
        host.staged = None;
        Ok(())
    }

    /// Called before `new` becomes the record.
    pub(super) fn check_restore_write(&mut self, at: usize, new: &Record) {
        if self.record.as_ref().is_none_or(|old| old.system == new.system) {
            return;
        }
        let made = self.restores.made.iter().find(|(_, disk)| disk.system == new.system);
        let Some((id, disk)) = made else { return };

        self.acknowledged.replace(disk);
        let has_failed = self.restores.failed.contains(id);
        let is_new = self.restores.recorded.insert(*id);
        let has_data = self.hosts[at].disk.as_ref().is_some_and(|disk| disk.system == new.system);
        if has_failed || !is_new || !has_data {
            self.violate(at, "a restore takes effect after its end");
        }
    }

    pub(super) fn check_restore_outcome(&mut self, at: usize) {
        let Some((id, outcome)) = self.report(at).and_then(|report| report.restore.clone()) else {
            return;
        };

        let is_recorded = self.restores.recorded.contains(&id);
        let is_true = match outcome {
            Outcome::Running => true,
            Outcome::Succeeded => is_recorded,
            Outcome::Failed(_) => {
                self.restores.failed.insert(id);
                !is_recorded
            }
        };
        if !is_true {
            self.violate(at, &format!("restore {id} is falsely reported as {outcome:?}"));
        }
    }
}
