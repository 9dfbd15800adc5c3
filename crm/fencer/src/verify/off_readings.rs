//! Checks that have read a member as off.
//!
//! The member may just have lost power, and then the trust in its device is needed at once. So the reading counts
//! against the device only if the node is still a member some time after the ring has delivered the check's result.
//! The delivery alone shows nothing: the ring delivers pending messages just before it reports a loss.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use membership_base::Instant;

/// The ring reports the loss of a silent member well within this time after its last delivery.
const OUTLIVED_AFTER: Duration = Duration::from_secs(3);

/// By device and member: when the reading counts; `None` until its result is delivered.
#[derive(Debug, Default)]
pub(super) struct OffReadings(BTreeMap<(String, String), Option<Instant>>);

impl OffReadings {
    pub(super) fn add(&mut self, device: &str, node: &str) {
        self.0.entry((device.to_owned(), node.to_owned())).or_default();
    }

    /// The ring has delivered this member's latest result.
    pub(super) fn delivered(&mut self, now: Instant) {
        for due in self.0.values_mut() {
            due.get_or_insert(now + OUTLIVED_AFTER);
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.0.values().flatten().copied().min()
    }

    /// Drops the readings that were right, and returns the device and node of those that were not.
    pub(super) fn take_outlived(
        &mut self,
        now: Instant,
        members: &BTreeSet<String>,
    ) -> Vec<(String, String)> {
        self.0.retain(|(_, node), _| members.contains(node));
        let outlived = self.0.extract_if(.., |_, due| due.is_some_and(|at| at <= now));
        outlived.map(|(pair, _)| pair).collect()
    }
}
