//! Judges by the fence devices whether a host is powered, before an operator's word is taken that it is gone.
//!
//! Unlike the readings that shorten a wait (`power`), these need no verification, because a node that has started alone
//! has verified nothing. They only ever prevent an action.

use std::collections::BTreeMap;

use cib_model::{FenceAgent, WATCHDOG_AGENT};

use crate::agent::{RESERVATIONS, SBD, is_bmc_agent};
use crate::device::{Configuration, Device, listed_hosts};
use crate::{AgentFailure, STATUS_OFF};

/// The answer of one device for one host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reading {
    On,
    Off,
    /// With the reason.
    Failed(String),
}

impl Reading {
    /// Interprets the result of the action `status`.
    pub fn of_status(result: Result<String, AgentFailure>) -> Reading {
        match result {
            Ok(_) => Reading::On,
            Err(failure) if failure.code == Some(STATUS_OFF) => Reading::Off,
            Err(failure) => Reading::Failed(failure.reason),
        }
    }
}

/// What the readings of a host's devices amount to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostPower {
    On {
        device: String,
    },
    Off,
    /// No device has answered, or not all that a fencing level needs.
    Unknown,
}

impl Device {
    /// Whether the action `status` says if a host is powered. For storage, it only says if the host has access.
    pub fn has_power_state(&self, agent: Option<&FenceAgent>) -> bool {
        let name = self.agent.as_str();
        let is_storage =
            self.must_unfence(agent) || SBD.contains(&name) || RESERVATIONS.contains(&name);
        let has_status = agent.is_none_or(|agent| agent.has("status"))
            && self.param("pcmk_status_action").is_none_or(|action| action == "status");

        has_status && !is_storage && !self.listens_for_dumps() && name != WATCHDOG_AGENT
    }

    /// Whether the output of the action `list` has the node.
    pub fn is_listing(&self, output: &str, target: &str) -> bool {
        self.listed_covers(&listed_hosts(output), target)
    }
}

impl Configuration {
    /// Whether the node `local` should ask a device for the power of `target`.
    pub fn should_read(
        &self,
        device: &Device,
        agent: Option<&FenceAgent>,
        local: &str,
        target: &str,
    ) -> bool {
        // A BMC answers with the state of its own host, whichever node it is asked for. Without a host list, only the
        // ban shows that it is the BMC of this host.
        let is_own_bmc = is_bmc_agent(&device.agent)
            && device.banned.contains(local)
            && !self.is_assigned(&device.id, target);

        device.has_power_state(agent) && device.covers(target, agent) != Some(false) && !is_own_bmc
    }

    /// `readings` are by the id of the device.
    pub fn power_of(&self, target: &str, readings: &BTreeMap<String, Reading>) -> HostPower {
        let reads = |id: &String, expected: Reading| readings.get(id) == Some(&expected);

        // The first level that answers decides, because a fence would use it too. A later one may be an outlet or a
        // hypervisor's host, which stay on while the node is off.
        for level in self.levels_for(target).unwrap_or_default() {
            if let Some(device) = level.devices.iter().find(|id| reads(id, Reading::On)) {
                return HostPower::On { device: device.clone() };
            }
            if !level.devices.is_empty() && level.devices.iter().all(|id| reads(id, Reading::Off)) {
                return HostPower::Off;
            }
        }

        // Devices outside levels have no such order. But a BMC sees the host itself, and so outranks an outlet.
        let is_bmc = |id: &String| self.devices.get(id).is_some_and(|it| is_bmc_agent(&it.agent));
        let is_off_by_bmc = readings.keys().any(|id| is_bmc(id) && reads(id, Reading::Off));
        for id in readings.keys() {
            if reads(id, Reading::On) && (is_bmc(id) || !is_off_by_bmc) {
                return HostPower::On { device: id.clone() };
            }
        }

        let are_all_off = !readings.is_empty() && readings.keys().all(|id| reads(id, Reading::Off));
        if is_off_by_bmc || are_all_off { HostPower::Off } else { HostPower::Unknown }
    }
}

#[cfg(test)]
mod tests {
    use cib_model::{FenceLevel, FenceTarget};

    use super::Reading::{Off, On};
    use super::*;

    fn device(id: &str, agent: &str, params: &[(&str, &str)]) -> Device {
        Device {
            id: id.to_owned(),
            agent: agent.to_owned(),
            params: params.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect(),
            unfences: false,
            banned: [].into(),
        }
    }

    fn dead() -> Reading {
        Reading::Failed("no answer".to_owned())
    }

    fn on(device: &str) -> HostPower {
        HostPower::On { device: device.to_owned() }
    }

    /// The verdict for a node with the devices `bmc`, `left` and `right`, of which the last two are outlets.
    fn power(levels: &[&[&str]], readings: [Reading; 3]) -> HostPower {
        let devices = [("bmc", "fence_ipmilan"), ("left", "fence_apc"), ("right", "fence_apc")];
        let mut config = Configuration::default();
        for (id, agent) in devices {
            config.devices.insert(id.to_owned(), device(id, agent, &[]));
        }
        for (index, ids) in (1..).zip(levels) {
            let devices = ids.iter().map(|id| (*id).to_owned()).collect();
            let target = FenceTarget::Name("b".to_owned());
            config.levels.push(FenceLevel { target, index, devices });
        }

        let ids = devices.map(|(id, _)| id.to_owned());
        config.power_of("b", &ids.into_iter().zip(readings).collect())
    }

    #[test]
    fn the_first_level_that_answers_decides() {
        let levels: &[&[&str]] = &[&["bmc"], &["left", "right"]];
        assert_eq!(power(levels, [On, Off, Off]), on("bmc"));
        assert_eq!(power(levels, [Off, On, On]), HostPower::Off);
        assert_eq!(power(levels, [dead(), Off, On]), on("right"));
        assert_eq!(power(levels, [dead(), Off, Off]), HostPower::Off);
        assert_eq!(power(levels, [dead(), Off, dead()]), HostPower::Unknown);
    }

    #[test]
    fn a_device_outside_the_levels_counts_if_they_are_silent() {
        assert_eq!(power(&[&["left"]], [On, dead(), dead()]), on("bmc"));
    }

    #[test]
    fn without_levels_only_a_bmc_outranks_a_powered_outlet() {
        assert_eq!(power(&[], [Off, On, On]), HostPower::Off);
        assert_eq!(power(&[], [dead(), Off, On]), on("right"));
        assert_eq!(power(&[], [On, Off, Off]), on("bmc"));
        assert_eq!(power(&[], [dead(), dead(), dead()]), HostPower::Unknown);
    }

    #[test]
    fn only_devices_with_the_power_state_of_that_node_are_read() {
        let is_read = |device: &Device| {
            let devices = [(device.id.clone(), device.clone())].into();
            Configuration { devices, ..Configuration::default() }
                .should_read(device, None, "a", "b")
        };
        assert!(is_read(&device("pdu", "fence_apc", &[])));
        assert!(!is_read(&device("pdu", "fence_apc", &[("pcmk_host_list", "a c")])));
        assert!(!is_read(&device("pdu", "fence_apc", &[("pcmk_status_action", "monitor")])));
        for agent in ["fence_scsi", "fence_mpath", "fence_sbd", "fence_kdump", "fence_watchdog"] {
            assert!(!is_read(&device("other", agent, &[])), "{agent}");
        }

        let banned_here = |params| Device {
            banned: ["a".to_owned()].into(),
            ..device("bmc", "fence_ipmilan", params)
        };
        assert!(!is_read(&banned_here(&[])));
        assert!(is_read(&banned_here(&[("pcmk_host_list", "b")])));
    }
}
