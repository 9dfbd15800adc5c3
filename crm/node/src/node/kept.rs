//! The node's own transient attributes outlive a crash of its daemon, as its resources do.
//!
//! Without them the next plan would lack promotion scores, ping results, fail counts and the record of the unfencing,
//! and would stop or move healthy resources.

use crm_attributes::{Message, Update};

use super::Node;
use crate::Effect;

impl Node {
    /// The same node after a crash of its daemon, with the values of that daemon's last [`Effect::KeepAttributes`].
    #[must_use]
    pub fn with_attributes(mut self, mut kept: Vec<Update>) -> Node {
        // A request to shut down was meant for that daemon.
        kept.retain(|update| update.name != "shutdown");
        self.attributes.restore(kept);
        self
    }

    pub(super) fn concerns_own_attributes(&self, message: &Message) -> bool {
        match message {
            Message::Update(updates) => updates.iter().any(|update| update.node == self.name()),
            Message::Clear { node, .. } => node == self.name(),
            // Changes are applied again once all of these have arrived.
            Message::Own { .. } => true,
        }
    }

    pub(super) fn keep_attributes(&mut self) {
        self.effects.push_back(Effect::KeepAttributes(self.attributes.own()));
    }
}
