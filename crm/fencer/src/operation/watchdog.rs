//! Waits for a missing target's watchdog beside the attempts on its devices.
//!
//! A host that loses power takes its BMC with it, and an agent needs up to its whole timeout to give up. The
//! watchdog's time passes meanwhile, and its expiry proves as much as it would after the other levels.

use cib_model::WATCHDOG_AGENT;
use crm_graph::FenceAction;
use membership_base::mutant::{Mutant, mutant};

use super::{Operation, Phase, Step};
use crate::agent::SBD;
use crate::{AgentFailure, State};

/// The state of the wait for the watchdog.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Fallback {
    /// No later level consists of a watchdog, or the wait has failed.
    None,
    Due {
        device: String,
        action: FenceAction,
        timeout_ms: u64,
    },
    Waiting {
        device: String,
    },
    /// The watchdog has fenced the target.
    Expired {
        has_interrupted_agent: bool,
    },
}

impl Operation {
    pub(super) fn is_watchdog(&self, device: &str) -> bool {
        self.config.devices[device].agent == WATCHDOG_AGENT
    }

    /// A member is fenced by its devices first: its watchdog does not expire unless it is asked to.
    pub(super) fn plan_watchdog(&mut self) {
        let is_lost = self.order.if_missing && self.order.action.cuts_off();
        if !is_lost || self.fallback != Fallback::None || mutant(Mutant::LateWatchdog) {
            return;
        }

        for level in self.levels.iter().skip(1) {
            if let [device] = &level.devices[..]
                && let Some(task) = level.tasks.front()
                && self.is_watchdog(device)
                && !self.config.devices[device].banned.contains(&self.local)
            {
                self.fallback = Fallback::Due {
                    device: device.clone(),
                    action: task.action,
                    timeout_ms: task.timeout_ms,
                };
                return;
            }
        }
    }

    pub(super) fn watchdog_step(&mut self) -> Option<Step> {
        let Fallback::Due { device, action, timeout_ms } = self.fallback.clone() else {
            return None;
        };
        self.fallback = Fallback::Waiting { device: device.clone() };
        Some(Step::AwaitWatchdog { device, action, timeout_ms })
    }

    /// Handles the end of the wait. After a failure, the watchdog's level is still tried in its turn.
    pub(crate) fn watchdog_ended(&mut self, failure: Option<AgentFailure>) {
        let Fallback::Waiting { device } = self.fallback.clone() else { return };
        if failure.is_some() || self.has_ended() {
            self.fallback = Fallback::None;
            return;
        }

        self.fallback = Fallback::Expired { has_interrupted_agent: self.run().is_some() };
        self.last_attempt = Some((device, self.local.clone()));
        self.phase = Phase::Ended(State::Done);
    }

    /// The devices that may yet leave the target off, because its watchdog has ended a reboot during their level.
    pub(crate) fn interrupted_devices(&self) -> Vec<String> {
        let Some(level) = self.levels.front() else { return Vec::new() };
        let Fallback::Expired { has_interrupted_agent } = self.fallback else { return Vec::new() };
        let has_begun =
            has_interrupted_agent || level.split.as_ref().is_some_and(|split| split.begun);
        if self.order.action != FenceAction::Reboot || !has_begun {
            return Vec::new();
        }
        self.devices_that_power_on(&level.devices)
    }

    pub(super) fn devices_that_power_on(&self, devices: &[String]) -> Vec<String> {
        let can_power_on = |id: &&String| {
            let device = &self.config.devices[*id];
            let agent = self.agents.get(&device.agent);
            !self.is_watchdog(id)
                && !device.listens_for_dumps()
                && !device.must_unfence(agent)
                && !SBD.contains(&device.agent.as_str())
                && device.stays_off(agent).is_none()
        };
        devices.iter().filter(can_power_on).cloned().collect()
    }
}
