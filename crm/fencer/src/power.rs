//! Queries fence devices for the power state of a missing node.

use crate::device::Device;
use crate::{Effect, Fencer, Level, RunFor};

/// Timeout of a query whether a node is off, unless the device sets one.
const STATUS_TIMEOUT_MS: u64 = 5000;
/// Agents whose `status` reports the last command sent to the node rather than its actual state.
const STATUS_ECHOES_COMMAND: [&str; 3] = ["external/sbd", "fence_sbd", "fence_systole_sbd"];

impl Fencer {
    /// Queries the devices that would fence the node, unless a query is already in flight. Fencing does not wait
    /// for these queries, so they do not count towards `pcmk_action_limit`.
    pub(crate) fn check_power(&mut self, target: &str, limit_ms: u64) {
        self.off.retain(|(node, _)| node != target);

        let levels = self.config.usable_levels(target, &self.agents).map(|(usable, _)| usable);
        let devices = self.config.devices.values().filter(|device| {
            !device.banned.contains(&self.local)
                && self.reports_power(device)
                && self.is_known_to_cover(device, target, levels.as_deref())
        });
        let devices: Vec<Device> = devices.cloned().collect();

        for device in devices {
            let purpose = RunFor::Power { target: target.to_owned(), device: device.id.clone() };
            if self.running.values().any(|known| *known == purpose) {
                continue;
            }
            let timeout_ms = device.timeout_ms("status").unwrap_or(STATUS_TIMEOUT_MS);
            self.start_run(purpose, &device, "status", Some(target), timeout_ms.min(limit_ms));
        }
    }

    /// A slow answer must not count for a later outage of the node.
    pub(crate) fn discard_power_checks(&mut self, nodes: &[String]) {
        self.off.retain(|(node, _)| !nodes.contains(node));
        self.running.retain(
            |_, purpose| !matches!(purpose, RunFor::Power { target, .. } if nodes.contains(target)),
        );
    }

    /// Whether the status "off" means that a node is not running. It may run without access to its storage.
    fn reports_power(&self, device: &Device) -> bool {
        let agent = self.agents.get(&device.agent);
        !device.must_unfence(agent)
            && agent.is_none_or(|agent| agent.has("status"))
            && !STATUS_ECHOES_COMMAND.contains(&device.agent.as_str())
    }

    /// A device may report a node that it does not know as off.
    fn is_known_to_cover(&self, device: &Device, target: &str, levels: Option<&[Level]>) -> bool {
        if let Some(levels) = levels {
            return levels.iter().any(|level| level.devices.contains(&device.id));
        }
        if let Some(covers) = device.covers(target, self.agents.get(&device.agent)) {
            return covers;
        }
        self.listed.get(&device.id).is_some_and(|hosts| device.listed_covers(hosts, target))
    }

    /// Whether the device results show that a node is off. A node with several power supplies has a level
    /// with one device per supply.
    pub(crate) fn is_off(&self, target: &str) -> bool {
        let says_so = |device: &String| self.off.contains(&(target.to_owned(), device.clone()));
        match self.config.usable_levels(target, &self.agents) {
            Some((levels, _)) => levels.iter().any(|level| level.devices.iter().all(says_so)),
            None => self.config.devices.keys().any(says_so),
        }
    }

    pub(crate) fn power_checked(&mut self, target: String, device: String, off: bool) {
        let supply = (target.clone(), device);
        if !off {
            self.off.remove(&supply);
            return;
        }
        self.off.insert(supply);
        if self.is_off(&target) {
            self.effects.push_back(Effect::PoweredOff { target });
        }
    }
}
