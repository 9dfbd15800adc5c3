//! Gives a fence device one state: a failed start or monitor calls its verification into doubt, and a good
//! verification clears that failure.

use std::time::Duration;

use cib_model::exit::INSUFFICIENT_PRIVILEGES;
use crm_controller::{Level, WireReport};
use crm_executor::{Operation, Outcome, Status, code};
use crm_fencer::Check;
use membership_base::Instant;

use super::Node;
use crate::host_waits::Place;

/// A device that passes its verification, but fails every start, would otherwise be tried without a pause.
const CLEANUP_PAUSE: Duration = Duration::from_secs(30);

impl Node {
    /// Call with every member's results.
    pub(super) fn doubt_failed_device(&mut self, now: Instant, report: &WireReport) {
        let WireReport { operation, outcome, .. } = report;
        let asks_device = operation.action == "start" || operation.interval_ms > 0;
        let has_failed = outcome.code != code::OK && outcome.status != Status::Cancelled;
        if operation.agent.class == "stonith" && asks_device && has_failed {
            let device = cib_model::base_name(&operation.resource).to_owned();
            let reason = outcome.reason.clone();
            let input = if outcome.code == INSUFFICIENT_PRIVILEGES {
                crm_fencer::Input::LoginRejected { device: device.clone(), reason }
            } else {
                crm_fencer::Input::AgentFailed {
                    member: report.node.clone(),
                    device: device.clone(),
                    reason,
                }
            };
            self.fencer.handle(now, input);
            self.fencer.handle(now, crm_fencer::Input::DeviceFailed { device });
        }
    }

    /// The result of a start or monitor that must not log in, because the device has just rejected its password.
    pub(super) fn spared_login(&self, now: Instant, operation: &Operation) -> Option<Outcome> {
        let asks_device = operation.action == "start" || operation.interval_ms > 0;
        if operation.agent.class != "stonith" || !asks_device {
            return None;
        }

        let device = cib_model::base_name(&operation.resource);
        let reason = if operation.interval_ms > 0 {
            self.fencer.pause_of_monitor(now, device)?
        } else {
            self.fencer.pause_of(now, device)?
        };
        Some(Outcome::broken(Status::Done, INSUFFICIENT_PRIVILEGES, reason))
    }

    /// Whether a device's start waits for its first check, so that a wrong password costs one login and not two.
    pub(super) fn awaits_first_login(&self, operation: &Operation) -> bool {
        operation.agent.class == "stonith"
            && operation.action == "start"
            && self.fencer.is_first_login(cib_model::base_name(&operation.resource))
    }

    /// Call with every member's checks, once the fencer has them.
    pub(super) fn clean_up_verified_devices(&mut self, now: Instant, checks: &[Check]) {
        self.cleaned_devices.retain(|_, at| now.since(*at) < CLEANUP_PAUSE);

        for device in
            checks.iter().filter(|check| check.problem.is_none()).map(|check| &check.device)
        {
            let place = Place { node: self.name().to_owned(), resource: device.clone() };
            let may_try = self.can_clean_up() && !self.cleaned_devices.contains_key(device);
            if !may_try || self.fencer.fails_here(device) || !self.has_fail_count(&place) {
                continue;
            }

            self.cleaned_devices.insert(device.clone(), now);
            if self.forget(Some(place.node), Some(place.resource)).is_ok() {
                self.log(
                    Level::Notice,
                    format!("{device} works again: clearing its failures on this node"),
                );
            }
        }
    }
}
