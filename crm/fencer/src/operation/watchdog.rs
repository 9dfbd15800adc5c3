//! Waits for a missing target's watchdog beside the attempts on its devices.
//!
//! A host that loses power takes its BMC with it, and an agent needs up to its whole timeout to give up. The
//! watchdog's time passes meanwhile, and its expiry proves as much as it would after the other levels.

use cib_model::WATCHDOG_AGENT;
use membership_base::mutant::{Mutant, mutant};

use super::{Operation, Step};
use crate::{AgentFailure, State};

/// The state of the wait for the watchdog.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Fallback {
    /// No later level consists of a watchdog, or the wait has failed.
    None,
    Due {
        device: String,
        action: String,
        timeout_ms: u64,
    },
    Waiting {
        device: String,
    },
    /// The watchdog has fenced the target, and the operation is about to end.
    Expired,
    /// The operation has ended, but still completes the level that was running then.
    Finishing,
}

impl Operation {
    fn is_watchdog(&self, device: &str) -> bool {
        self.config.devices[device].agent == WATCHDOG_AGENT
    }

    /// A member is fenced by its devices first: its watchdog does not expire unless it is asked to.
    pub(super) fn plan_watchdog(&mut self) {
        let is_lost = self.order.if_missing && self.order.action != "on";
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
                    action: task.action.clone(),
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
        if failure.is_some() || self.outcome.is_some() {
            self.fallback = Fallback::None;
            return;
        }

        self.fallback = Fallback::Expired;
        self.last = Some((device, self.local.clone()));
        self.outcome = Some(State::Done);
    }

    /// A slow device may still power the target off. Somebody must then power it on again, so the attempt and
    /// the rest of its level go on, without retries.
    pub(super) fn keep_running_attempt(&mut self) {
        let switches_power = self
            .device_in_use()
            .is_some_and(|device| !self.is_watchdog(device) && !self.listens_for_dumps(device));

        self.levels.truncate(usize::from(switches_power));
        self.executors.clear();
        self.questions.clear();
        self.capable.clear();
        self.fallback = if switches_power { Fallback::Finishing } else { Fallback::None };
    }

    /// Whether the result has been reported, and only a level that was running then goes on.
    pub(crate) fn is_finishing(&self) -> bool {
        self.fallback == Fallback::Finishing
    }
}
