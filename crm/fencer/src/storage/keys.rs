//! Decides which reservation key is whose.
//!
//! By default, `fence_scsi` derives a key from the node's position in `corosync.conf`, which changes when another node
//! is removed. So each node records such a key in a permanent attribute, and the agent is told which one to use.

use common_disks::Condition;
use crm_graph::FenceAction;

use crate::device::Device;
use crate::{Effect, Fencer};

/// The node attribute, in hexadecimal digits.
pub const KEY_ATTRIBUTE: &str = "fence-key";

const MPATH: &str = "fence_mpath";

impl Device {
    fn derives_keys(&self) -> bool {
        self.reserves()
            && self.agent != MPATH
            && self.param("key").is_none()
            && self.param("pcmk_host_argument") != Some("key")
    }

    /// Whether the agent derives keys from the order of the nodes.
    pub fn has_positional_keys(&self) -> bool {
        self.derives_keys() && self.param("key_value") != Some("hash")
    }

    /// The key in `pcmk_host_map`, if that holds keys.
    pub(super) fn configured_key(&self, node: &str) -> Option<String> {
        self.mapped(node)
            .filter(|_| self.reserves() && !self.derives_keys() && self.param("key").is_none())
    }
}

impl Fencer {
    /// `None` leaves the key to the agent.
    pub(super) fn key_for(&self, device: &Device, node: &str, action: FenceAction) -> Option<u64> {
        if !device.derives_keys() {
            return None;
        }
        if !device.has_positional_keys() {
            return self.known_key(device, node).filter(|_| action.cuts_off());
        }
        if let Some(key) = self.known_key(device, node) {
            return Some(key);
        }

        // A new node may have the former position of another one.
        let derived = self.storage.watches.get(&device.id)?.report.derived.get(node)?;
        let recorded = self.config.node_attributes.keys().map(|(node, _)| node);
        let mut others = self.storage.announced.keys().chain(recorded);
        let is_taken =
            others.any(|other| self.known_key(device, other) == Some(derived.by_position));
        Some(if is_taken { derived.by_name } else { derived.by_position })
    }

    fn announced_key(&self, device: &Device, node: &str) -> Option<u64> {
        if node == self.local {
            return self.storage.watches.get(&device.id)?.access.key;
        }
        self.storage.access(node, &device.id)?.key
    }

    fn recorded_key(&self, node: &str) -> Option<u64> {
        let text = self.config.node_attributes.get(&(node.to_owned(), KEY_ATTRIBUTE.to_owned()))?;
        u64::from_str_radix(text.trim_start_matches("0x"), 16).ok()
    }

    fn known_key(&self, device: &Device, node: &str) -> Option<u64> {
        self.announced_key(device, node).or_else(|| self.recorded_key(node))
    }

    pub(super) fn record_own_key(&mut self, device: &str) {
        let access = &self.storage.watches[device].access;
        let device = &self.config.devices[device];
        // After a change to hashed keys, the record stands until this node has its new key.
        let is_recorded = device.derives_keys() && self.recorded_key(&self.local).is_some();
        if let Some(key) = access.key
            && access.any(Condition::has_key)
            && (device.has_positional_keys() || is_recorded)
            && self.storage.standing.is_unrivalled
            && self.recorded_key(&self.local) != Some(key)
        {
            self.effects.push_back(Effect::RecordKey(key));
        }
    }
}
