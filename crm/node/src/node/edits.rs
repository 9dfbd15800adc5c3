//! Adopts edits of `<status>` by tools instead of reverting them.
//!
//! `pcs stonith update-scsi-devices` patches the digests in a device's history and in node attributes, so
//! that changed parameters cause no restart.

use cib_model::write::attribute_id;
use cib_model::{AttributeEdit, RecordedNode};
use cib_store::Requested;
use cib_xml::Doc;
use crm_attributes::{Change, Update};
use membership_base::{Instant, NodeId};

use super::Node;
use crate::Message;

impl Node {
    /// Makes the controller reconcile its histories with those in the CIB.
    pub(super) fn adopt_history_edits(&mut self, now: Instant) {
        let local = self.setup.local.to_string();
        let histories = RecordedNode::all(self.cib().root()).filter_map(|state| {
            let id = state.id().filter(|id| state.is_remote() || *id == local)?;
            Some((state.is_remote().then(|| id.to_owned()), state.history()))
        });
        for (remote, resources) in histories.collect::<Vec<_>>() {
            self.controller.handle(now, crm_controller::Input::HistoryEdited { remote, resources });
        }
    }

    /// Turns edits of single transient attributes into updates. Returns `false` if the attributes have
    /// to be written again instead: a replaced CIB may have outdated ones, such as promotion scores.
    pub(super) fn adopt_attribute_edits(
        &mut self,
        patch: &Doc,
        origin: NodeId,
        asked: Option<&Requested>,
    ) -> bool {
        let replaces = asked.is_none_or(|asked| asked.operation == "cib_replace");
        let edits = AttributeEdit::all(patch.root()).filter(|edits| !replaces && !edits.is_empty());
        let Some(edits) = edits else { return false };
        let updates: Option<Vec<Update>> = edits.iter().map(|edit| self.update_for(edit)).collect();
        let Some(updates) = updates else { return false };
        if origin == self.setup.local {
            self.send(Message::Attributes(crm_attributes::Message::Update(updates)));
        }
        true
    }

    /// `None` if the attribute manager would write the attribute to another element.
    fn update_for(&self, edit: &AttributeEdit<'_>) -> Option<Update> {
        let member = edit.node.parse().ok().and_then(|id| self.setup.nodes.get(&NodeId(id)));
        let node = member.map_or(edit.node, String::as_str);
        let is_it = |name: &&str| attribute_id(edit.set, name) == edit.id;
        let (name, change) = match edit.pair {
            Some((name, value)) => (Some(name).filter(is_it)?, Change::Set(value.to_owned())),
            None => (self.attributes.all().map(|(name, ..)| name).find(is_it)?, Change::Delete),
        };
        let set = (edit.set != format!("status-{}", edit.node)).then(|| edit.set.to_owned());
        Some(Update { set, ..Update::new(node, name, change) })
    }
}
