//! Reconciles node attributes with the driver's observations of the host's network.
//!
//! They are compared rather than sent once, because a daemon inherits stale values after a crash, and the
//! cluster clears a node's attributes on several occasions.

use std::collections::BTreeMap;

use crm_attributes::{Change, Message, Update};
use crm_fencer::BmcAddresses;

use super::Node;
use super::own_messages::Position;
use crate::Observed;

pub(super) struct Observations {
    observed: Vec<Observed>,
    /// Whether the attributes may differ from the observations.
    is_stale: bool,
    /// The position of this node's last message with updates. The table lacks them until it is delivered.
    sent: Position,
}

impl Default for Observations {
    /// A new daemon knows of no faults, whatever its predecessor has reported.
    fn default() -> Observations {
        let none = |prefix| Observed { prefix, private: false, values: BTreeMap::new() };
        let own = [
            cib_model::crash_loop::ATTRIBUTE,
            cib_model::clock_offset::PREFIX,
            cib_model::reachability::CLOSED_PORT_PREFIX,
            crm_servers::report::ANSWER_PREFIX,
            crm_servers::report::FILES_PREFIX,
            crm_readiness::paths::ATTRIBUTE,
            crm_readiness::shortage::PREFIX,
        ];
        let prefixes = crm_api::faults::ALL.into_iter().chain(own);
        Observations {
            observed: prefixes.map(none).collect(),
            is_stale: false,
            sent: Position::default(),
        }
    }
}

impl Observations {
    pub(super) fn contains(&self, observed: &Observed) -> bool {
        self.observed.contains(observed)
    }

    /// Call when this node's attributes have changed, so that they are compared again.
    pub(super) fn mark_stale(&mut self) {
        self.is_stale = true;
    }
}

impl Node {
    pub(super) fn observed(&mut self, observed: Vec<Observed>) {
        self.observations
            .observed
            .retain(|old| observed.iter().all(|new| new.prefix != old.prefix));
        self.observations.observed.extend(observed);
        self.observations.is_stale = true;
    }

    pub(super) fn observe_if_changed(&mut self, observed: Observed) {
        if !self.observations.contains(&observed) {
            self.observed(vec![observed]);
        }
    }

    /// Gives the fencer the addresses that the members have read from their own BMCs.
    pub(super) fn pass_on_bmc_addresses(&mut self) {
        let mut reported = BmcAddresses::default();
        for member in self.view.members.iter().filter_map(|id| self.setup.nodes.get(id)) {
            if let Some(value) = self.attributes.get(member, BmcAddresses::ATTRIBUTE) {
                reported.set(member, value);
            }
        }
        self.fencer.set_bmc_addresses(reported);
    }

    pub(super) fn publish_observations(&mut self) {
        let Observations { observed, is_stale, sent } = &self.observations;
        let is_due = *is_stale && self.own_messages.are_delivered_up_to(*sent);
        if !is_due || !self.view.members.contains(&self.setup.local) || !self.is_synced() {
            return;
        }
        let node = self.name();
        let own = self.attributes.all().filter(|(_, of, _)| *of == node);
        let own: BTreeMap<&str, &str> = own.map(|(name, _, value)| (name, value)).collect();
        let updates: Vec<Update> = observed.iter().flat_map(|o| o.updates(node, &own)).collect();
        self.observations.is_stale = false;
        if !updates.is_empty() {
            self.send(crate::Message::Attributes(Message::Update(updates)));
            self.observations.sent = self.own_messages.position();
        }
    }
}

impl Observed {
    /// The updates after which `node`, whose attributes are `own`, has these values.
    pub fn updates(&self, node: &str, own: &BTreeMap<&str, &str>) -> Vec<Update> {
        let Observed { prefix, private, values } = self;
        let is_over =
            |name: &str| name.strip_prefix(prefix).is_some_and(|id| !values.contains_key(id));
        let over = own.keys().filter(|name| is_over(name));
        let over = over.map(|name| Update::new(node, name, Change::Delete));
        let named = values.iter().map(|(id, value)| (format!("{prefix}{id}"), value.as_str()));
        let changed = named.filter(|(name, value)| own.get(name.as_str()) != Some(value));
        let changed = changed.map(|(name, value)| Update::set(node, &name, value));
        over.chain(changed).map(|update| Update { private: *private, ..update }).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_differences_under_the_prefix_are_sent() {
        let values = [("same", "1"), ("changed", "2"), ("new", "3")];
        let values = values.map(|(id, value)| (id.to_owned(), value.to_owned())).into();
        let own = [("#x-same", "1"), ("#x-changed", "1"), ("#x-over", "1"), ("other", "1")].into();
        let expected = [
            Update::new("a", "#x-over", Change::Delete),
            Update::set("a", "#x-changed", "2"),
            Update::set("a", "#x-new", "3"),
        ];
        assert_eq!(Observed { prefix: "#x-", private: false, values }.updates("a", &own), expected);
    }
}
