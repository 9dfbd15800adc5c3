//! Keeps the checks of all members together from locking an account whose password is wrong.
//!
//! Invariant: after a rejected login, no member checks that device for a minute. Fences are not held back.

use std::time::Duration;

use membership_base::Instant;

use super::{FAILURES, REASON_MAX};
use crate::agent::built_in_for_bmc;
use crate::device::Device;
use crate::fault::Fault;
use crate::readiness::Check;
use crate::{Effect, Fencer, Message};

/// After each rejection in a row. The first outlasts the time for which iDRAC and Supermicro count failures. Others
/// count until a login succeeds.
const PAUSES: [Duration; 4] = [
    Duration::from_secs(65),
    Duration::from_secs(10 * 60),
    Duration::from_secs(60 * 60),
    Duration::from_secs(6 * 60 * 60),
];
const ADVICE: &str =
    ". Checks pause to keep the account unlocked; 'systole check --recheck' tries again";

#[derive(Debug)]
pub(super) struct Rejection {
    /// In a row.
    count: usize,
    at: Instant,
    until: Instant,
    reason: String,
}

impl Fencer {
    /// The reason, if a device must not be tried now except for a fence.
    pub fn pause_of(&self, now: Instant, device: &str) -> Option<&str> {
        let rejection = self.verifier.rejections.get(device)?;
        (now < rejection.until).then_some(&rejection.reason)
    }

    /// Whether a member is trying the credentials of a BMC for the first time, with an agent that would report their
    /// rejection. Another name, such as `fence_ipmilan`, may be that of a stock agent, which does not.
    pub fn is_first_login(&self, device: &str) -> bool {
        let Some(Device { agent, .. }) = self.config.devices.get(device) else { return false };
        let is_built_in = built_in_for_bmc(agent) == Some(agent.as_str());

        let mut checks = self.verifier.checks.values().flatten();
        is_built_in && self.is_claimed(device) && checks.all(|check| check.device != device)
    }

    pub(super) fn next_login(&self, device: &str) -> Instant {
        self.verifier.rejections.get(device).map_or(Instant::default(), |rejection| rejection.until)
    }

    pub(crate) fn login_rejected(&mut self, now: Instant, device: String, reason: &str) {
        // Another attempt may have been under way.
        if self.pause_of(now, &device).is_some() || !self.config.devices.contains_key(&device) {
            return;
        }

        let earlier = self.verifier.rejections.get(&device).map_or(0, |rejection| rejection.count);
        let reason = reason.chars().take(REASON_MAX - ADVICE.len()).collect::<String>() + ADVICE;
        let until = now + PAUSES[earlier.min(PAUSES.len() - 1)];

        // Some BMCs reject the right password now and then.
        let mut checks = self.verifier.checks.values().flatten();
        let has_worked = checks.any(|check| check.device == device && check.problem.is_none());
        if earlier > 0 || !has_worked {
            self.fail_checks_of(now, &device, &reason);
        }
        self.verifier
            .rejections
            .insert(device, Rejection { count: earlier + 1, at: now, until, reason });
    }

    /// All members have the same credentials, so none needs to find out for itself.
    fn fail_checks_of(&mut self, now: Instant, device: &str, reason: &str) {
        let at_s = self.wall_s(now);
        let mut found = Vec::new();
        for ((id, target), task) in
            self.verifier.tasks.iter_mut().filter(|((id, _), _)| id == device)
        {
            task.failures = task.failures.max(FAILURES);
            task.due = now;

            let problem = Some(Fault::Failed(reason.to_owned()));
            found.push(Check {
                device: id.clone(),
                target: target.clone(),
                lists: Vec::new(),
                problem,
                at_s,
            });
        }

        if !found.is_empty() {
            self.effects.push_back(Effect::Broadcast(Message::Verified(found)));
        }
    }

    pub(crate) fn retry_logins(&mut self) {
        for rejection in self.verifier.rejections.values_mut() {
            rejection.until = rejection.until.min(rejection.at + PAUSES[0]);
        }
    }
}
