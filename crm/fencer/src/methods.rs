//! Enumerates the fencing methods of a node in advance, without fencing it.

use std::cmp::Reverse;

use cib_model::{FenceAgent, FenceLevel as Level};
use crm_graph::FenceAction;

use crate::device::{Agents, Configuration, Device};

impl Configuration {
    /// The methods to fence `target`, in the order in which they are tried; all devices of a method must
    /// succeed. `lists` returns whether a device that must be queried can fence the node. Crash dump
    /// listeners are excluded, because most failed nodes write no dump.
    pub(crate) fn ways(
        &self,
        target: &str,
        agents: &Agents,
        lists: impl Fn(&Device) -> bool,
    ) -> Vec<Vec<&Device>> {
        if let Some((levels, _)) = self.usable_levels(target, agents) {
            let devices =
                |ids: Vec<String>| ids.iter().filter_map(|id| self.devices.get(id)).collect();
            let ways = levels.into_iter().map(|level| devices(level.devices));
            return ways
                .filter(|way: &Vec<&Device>| !way.iter().any(|d| d.listens_for_dumps()))
                .collect();
        }
        let covers = |device: &&Device| {
            let agent = agents.get(&device.agent);
            device.can_fence(agent) && device.covers(target, agent).unwrap_or_else(|| lists(device))
        };
        let mut devices: Vec<&Device> = self.devices.values().filter(covers).collect();
        devices.sort_by_key(|device| (Reverse(device.priority()), &device.id));
        devices.into_iter().map(|device| vec![device]).collect()
    }

    /// A disabled device that would otherwise fence `target`.
    pub fn disabled_for(&self, target: &str) -> Option<&str> {
        let levels = self.levels_for(target);
        let is_needed = |device: &&Device| {
            let is_in_level =
                |levels: &Vec<Level>| levels.iter().any(|level| level.devices.contains(&device.id));
            device.can_fence(None)
                && device.covers(target, None) != Some(false)
                && levels.as_ref().is_none_or(is_in_level)
        };
        self.disabled.iter().find(is_needed).map(|device| device.id.as_str())
    }

    /// Explains why `target` has no fencing method.
    pub(crate) fn without_method(&self, target: &str, agents: &Agents) -> String {
        if let Some(id) = self.disabled_for(target) {
            return format!("its fence device {id} is disabled");
        }

        let flaws = self.usable_levels(target, agents).map(|(_, flaws)| flaws.join("; "));
        let reason = match self.devices.values().any(Device::listens_for_dumps) {
            true => {
                "fence_kdump works only for a node that is writing a crash dump: for all other failures, \
                 add a separate fencing level with a device that powers the node off"
            }
            false => "no fence device covers this node",
        };
        flaws.filter(|flaws| !flaws.is_empty()).unwrap_or_else(|| reason.to_owned())
    }
}

impl Device {
    /// Whether the device can fence, as opposed to only unfencing or listening for crash dumps.
    fn can_fence(&self, agent: Option<&FenceAgent>) -> bool {
        !self.listens_for_dumps()
            && agent.is_none_or(|agent| agent.has("off") || agent.has("reboot"))
    }

    /// Whether `member` may use this device to fence `target`.
    pub(crate) fn serves(&self, member: &str, target: &str, agent: Option<&FenceAgent>) -> bool {
        member != target
            && !self.banned.contains(member)
            && !self.works_on_target_only(self.possible(FenceAction::Reboot, agent).name(), agent)
    }
}
