//! Preserves the node's own transient attributes across a daemon crash, which its resources also survive.
//!
//! Without them the next plan would lack promotion scores, ping results, fail counts and the unfencing
//! record, and would stop or move healthy resources.

use crm_attributes::{Message, Update};

use super::Node;
use crate::Effect;

impl Node {
    /// Restores the values of the crashed daemon's last [`Effect::KeepAttributes`].
    #[must_use]
    pub fn with_attributes(mut self, mut kept: Vec<Update>) -> Node {
        // A shutdown request applied only to the previous daemon.
        kept.retain(|update| update.name != "shutdown");
        self.attributes.restore(kept);
        self
    }

    pub(super) fn concerns_own_attributes(&self, message: &Message) -> bool {
        match message {
            Message::Update(updates) => updates.iter().any(|update| update.node == self.name()),
            Message::Clear { node, .. } => node == self.name(),
            // Changes are reapplied once all `Own` messages have arrived.
            Message::Own { .. } => true,
        }
    }

    pub(super) fn save_attributes(&mut self) {
        self.effects.push_back(Effect::KeepAttributes(self.attributes.own()));
    }
}
