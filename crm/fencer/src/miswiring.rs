//! Keeps the devices out of use that a drill has shown, or may be showing, to control the wrong hosts.
//!
//! If a drill fences one node and another goes down, their devices may be swapped. The recovery would then fence the lost
//! node, and so switch a survivor off. Each member notices that in the view itself, before any recovery can begin. The drill
//! later stores the devices in a node attribute.
//!
//! Invariants:
//! - a device that reads the lost node as off is still used: it controls no running host;
//! - only a drill uses a stored device, because only a drill can show that it has been repaired.

use std::collections::{BTreeMap, BTreeSet};

use common_text::command;

use crate::device::{Configuration, Device};
use crate::{DeviceKind, Fencer, OperationId};

/// The permanent node attribute with the ids of the devices that may control another host than the node.
pub const MISWIRED_ATTRIBUTE: &str = "fence-miswired";

/// The last part of the requester's name, in the fence of a drill.
pub const DRILL_TAG: &str = "drill";

/// Whether a fence with this requester belongs to a drill.
pub fn is_drill(client: &str) -> bool {
    client.rsplit_once('.').is_some_and(|(_, tag)| tag == DRILL_TAG)
}

impl Device {
    /// A site's own agent is taken to switch the power.
    pub fn may_switch_power(&self) -> bool {
        self.ends_node() || self.kind() == DeviceKind::Unknown
    }
}

impl Configuration {
    /// See [`MISWIRED_ATTRIBUTE`].
    pub(crate) fn miswired_devices(&self, node: &str) -> BTreeSet<&str> {
        let value = self.node_attributes.get(&(node.to_owned(), MISWIRED_ATTRIBUTE.to_owned()));
        value.into_iter().flat_map(|ids| ids.split_whitespace()).collect()
    }

    /// Why a stored device is not used for a node.
    pub(crate) fn miswiring(&self, device: &str, node: &str) -> Option<String> {
        if !self.miswired_devices(node).contains(device) {
            return None;
        }
        Some(format!(
            "in a drill, it may have acted on another host. Check which one it controls; it is not ready \
             until {} passes",
            command!("systole stonith drill {}", node)
        ))
    }
}

impl Fencer {
    /// Call with the members of the previous view, before the operations of those that have left are abandoned.
    pub(crate) fn note_bystanders(&mut self, before: &BTreeSet<String>) {
        self.bystanders.retain(|node, _| !self.members.contains(node));

        for record in self.pending.values() {
            let has_missed = record.is_fencing() && self.members.contains(&record.target);
            if is_drill(&record.client) && has_missed {
                for node in before.difference(&self.members) {
                    self.bystanders.insert(node.clone(), record.target.clone());
                }
            }
        }
    }

    /// The devices that an operation must not use, with the reasons.
    pub(crate) fn unusable_devices(
        &self,
        id: &OperationId,
        target: &str,
    ) -> BTreeMap<String, String> {
        let record = self.pending.get(id);
        let is_fencing = record.is_some_and(|record| record.is_fencing());
        let is_test = record.is_some_and(|record| is_drill(&record.client));

        let mut unusable = BTreeMap::new();
        if is_fencing && !is_test {
            for device in self.config.devices.keys() {
                if let Some(reason) = self.config.miswiring(device, target) {
                    unusable.insert(device.clone(), reason);
                }
            }
        }

        if let Some(tested) = self.bystanders.get(target)
            && is_fencing
            && !self.is_off(target)
        {
            let reason = format!(
                "{target} went down instead of {tested} in a drill, so their devices may be swapped. If \
                 {target} does not return, switch it on"
            );
            for device in self.config.devices.values().filter(|one| one.may_switch_power()) {
                unusable.insert(device.id.clone(), reason.clone());
            }
        }

        unusable.extend(self.refused_devices(target));
        unusable
    }
}
