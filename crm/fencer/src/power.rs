//! Queries fence devices for the power state of a missing node.

use crate::device::Device;
use crate::{Effect, Fencer, RunFor};

/// Timeout of a query whether a node is off, unless the device sets one.
const STATUS_TIMEOUT_MS: u64 = 5000;
/// Agents whose `status` reports the last command sent to the node rather than its actual state.
const STATUS_ECHOES_COMMAND: [&str; 3] = ["external/sbd", "fence_sbd", "fence_systole_sbd"];

impl Fencer {
    /// Queries the devices that would fence the node, unless a query is already in flight. Skips devices with
    /// an unknown host list (they may report an unknown node as off), storage fencing devices (the node may
    /// run without access), and devices that only report their last command. Fencing does not wait for these
    /// queries, so they do not count towards `pcmk_action_limit`.
    pub(crate) fn check_power(&mut self, target: &str, limit_ms: u64) {
        self.off.retain(|(node, _)| node != target);
        let levels = self.config.usable_levels(target, &self.agents).map(|(usable, _)| usable);
        let covers = |device: &&Device| {
            let agent = self.agents.get(&device.agent);
            if device.must_unfence(agent)
                || agent.is_some_and(|agent| !agent.has("status"))
                || STATUS_ECHOES_COMMAND.contains(&device.agent.as_str())
            {
                return false;
            }
            let covered = device.covers(target, agent);
            match (&levels, self.listed.get(&device.id)) {
                _ if device.banned.contains(&self.local) => false,
                (Some(levels), _) => levels.iter().any(|l| l.devices.contains(&device.id)),
                (None, Some(hosts)) if covered.is_none() => device.listed_covers(hosts, target),
                (None, _) => covered == Some(true),
            }
        };
        let devices: Vec<Device> = self.config.devices.values().filter(covers).cloned().collect();
        for device in devices {
            let purpose = RunFor::Power { target: target.to_owned(), device: device.id.clone() };
            if self.running.values().any(|known| *known == purpose) {
                continue;
            }
            let timeout_ms = device.timeout_ms("status").unwrap_or(STATUS_TIMEOUT_MS);
            self.start_run(purpose, &device, "status", Some(target), timeout_ms.min(limit_ms));
        }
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
