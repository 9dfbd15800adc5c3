//! Tells all members about a state disk that hangs or has failed.

use std::collections::BTreeMap;

use crm_api::faults::{DISK_FAILED, LEFT_FOR_DISK};
use crm_attributes::{Change, Message};
use crm_controller::Level;

use super::Node;
use crate::Observed;

impl Node {
    /// Sets or clears one of this node's [`crm_api::faults`].
    pub(super) fn report_own_fault(&mut self, prefix: &'static str, cause: Option<String>) {
        let values = BTreeMap::from_iter(cause.map(|cause| (self.name().to_owned(), cause)));
        self.observed(vec![Observed { prefix, private: false, values }]);
        self.publish_observations();
    }

    /// Remembers why another member is about to leave.
    pub(super) fn note_failed_disk(&mut self, sender: &str, message: &Message) {
        let Message::Update(updates) = message else { return };
        if sender == self.name() {
            return;
        }

        for update in updates {
            if update.name.strip_prefix(DISK_FAILED) == Some(sender)
                && let Change::Set(cause) = &update.change
                && self.failed_disks.insert(sender.to_owned(), cause.clone()).is_none()
            {
                self.log(Level::Warning, format!("node {sender} is leaving because {cause}"));
            }
        }
    }

    /// Call after a view change. `newcomers` have joined or restarted, so their disks work.
    pub(super) fn report_failed_disks(&mut self, newcomers: &[String]) {
        if self.failed_disks.is_empty() {
            return;
        }
        let is_configured = |name: &String| self.setup.nodes.values().any(|node| node == name);
        self.failed_disks.retain(|name, _| is_configured(name) && !newcomers.contains(name));

        let values = self.failed_disks.clone();
        self.observed(vec![Observed { prefix: LEFT_FOR_DISK, private: false, values }]);
    }
}
