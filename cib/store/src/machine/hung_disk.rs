//! Detects a disk that hangs without reporting an error.
//!
//! Leaving moves the node's resources, and the disk may only be overloaded. So the node leaves soon only if a
//! client's change waits for this disk. It stays if the others would lose quorum, or if their disks hang too, as
//! with shared storage.

use std::collections::BTreeSet;
use std::time::Duration;

use membership_base::{Instant, NodeId};

use super::{Effect, Store};

/// A write's age is counted in checks, so that a pause of the whole host counts only once.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const REPORT_AFTER: Duration = Duration::from_secs(10);
/// The limit for a write that delays an acknowledgement.
pub(super) const BLOCKING_MAX: Duration = Duration::from_secs(20);
/// Any other write fails after at least two such periods, if other disks have worked during the last one.
const PERIOD: Duration = Duration::from_secs(60);

/// The progress of one disk write.
#[derive(Debug)]
pub(super) struct Watch {
    /// The next check.
    pub(super) due: Instant,
    age: Duration,
    /// Other members that have completed a write in this [`PERIOD`].
    writers: BTreeSet<NodeId>,
}

impl Watch {
    pub(super) fn new(now: Instant) -> Watch {
        Watch { due: now + CHECK_INTERVAL, age: Duration::ZERO, writers: BTreeSet::new() }
    }

    pub(super) fn is_reported(&self) -> bool {
        self.age >= REPORT_AFTER
    }
}

impl Store {
    /// Records that a member has completed a disk write.
    pub(super) fn written_by(&mut self, member: NodeId) {
        if member != self.local
            && let Some(writing) = &mut self.persisting
        {
            writing.watch.writers.insert(member);
        }
    }

    pub(super) fn check_write(&mut self) {
        let Some(writing) = &mut self.persisting else { return };
        let watch = &mut writing.watch;
        if self.now < watch.due {
            return;
        }
        watch.due = self.now + CHECK_INTERVAL;
        watch.age += CHECK_INTERVAL;

        let age = watch.age;
        let seconds = age.as_secs();
        let ends_period = seconds.is_multiple_of(PERIOD.as_secs());
        let writers =
            if ends_period { std::mem::take(&mut watch.writers) } else { BTreeSet::new() };

        if age == REPORT_AFTER {
            self.emit(Effect::Warning(format!(
                "the disk has not completed a write of the CIB for {seconds} s: check the disk; if this \
                 persists while other nodes can write, this node will leave the cluster"
            )));
            let cause = format!("its state disk has not completed a write for over {seconds} s");
            self.emit(Effect::DiskStalled(Some(cause)));
        }

        let is_blocking = age >= BLOCKING_MAX && self.delays_acknowledgement();
        let is_left_behind = age > PERIOD && self.can_continue_with(self.votes_of(writers.iter()));
        if is_blocking || is_left_behind {
            let reason = format!("its state disk: a write did not complete within {seconds} s");
            self.emit(Effect::CannotWrite(reason));
        }
    }

    /// Whether a change is waiting that would be acknowledged if this node left.
    pub(super) fn delays_acknowledgement(&self) -> bool {
        let Some(change) = self.unacknowledged.back() else { return false };
        let (term, version) = self.local_durable;
        let is_stored_here = term == self.term && version.config() >= change.version;

        let storing = self.votes_storing(change.version);
        !is_stored_here && storing < self.votes_needed() && self.can_continue_with(storing)
    }

    /// Whether other nodes with these votes keep quorum. With two nodes, one is enough.
    fn can_continue_with(&self, votes: u64) -> bool {
        let all_votes = self.votes_of(self.votes.keys());
        let other_votes = self.votes_of(self.votes.keys().filter(|node| **node != self.local));
        votes >= (all_votes / 2 + 1).min(other_votes).max(1)
    }
}
