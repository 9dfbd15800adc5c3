//! Keeps a node in the cluster while its disk is full.
//!
//! The journal has reserved space, so changes are appended there for as long as only `cib.xml` cannot be written.
//! After that, the node reports nothing as durable, and so counts for no acknowledgement. It leaves only if a change
//! cannot be acknowledged without its disk, as in a pair.

use std::time::Duration;

use membership_base::Instant;

use super::hung_disk::BLOCKING_MAX;
use super::{Effect, Store};

/// Each attempt formats the whole CIB.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The state from a write that lacked space until `cib.xml` has been written again.
#[derive(Debug)]
pub(super) struct FullDisk {
    pub(super) retry_at: Instant,
    /// Since when a change has been waiting for this disk.
    blocks_since: Option<Instant>,
}

impl Store {
    pub(super) fn on_disk_full(&mut self, reason: &str) {
        let Some(failed) = self.persisting.take() else { return };
        self.requeue(failed);

        let earlier = self.full_disk.take();
        if earlier.is_none() {
            self.emit(Effect::Warning(format!(
                "the CIB cannot be written to {reason}; this node keeps its resources, and writes the CIB once the \
                 disk has free space"
            )));
        }
        self.emit(Effect::DiskStalled(Some(format!("its state disk is full ({reason})"))));

        let mut blocks_since = None;
        if self.unsaved.changes.is_none() && self.delays_acknowledgement() {
            let since = earlier.and_then(|full| full.blocks_since).unwrap_or(self.now);
            if self.now.since(since) >= BLOCKING_MAX {
                self.emit(Effect::CannotWrite(reason.to_owned()));
            }
            blocks_since = Some(since);
        }

        self.full_disk = Some(FullDisk { retry_at: self.now + RETRY_INTERVAL, blocks_since });
        self.persist();
    }
}
