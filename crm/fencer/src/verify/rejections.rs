//! Keeps the checks of all members together from locking an account whose password is wrong.
//!
//! Invariant: after a rejected login, no member checks that device for a minute. Fences are not held back.
//!
//! The built-in agents report a rejected password as such. Those of `fence-agents` have one message for that and for a
//! device that cannot be reached. Such a *failed* login pauses the checks too, but for a shorter time. Another member
//! then goes first: if it succeeds, the password is right, and the first member's failures no longer pause anything.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use membership_base::Instant;

use super::{FAILURES, REASON_MAX};
use crate::agent::built_in_for_bmc;
use crate::device::Device;
use crate::fault::Fault;
use crate::kinds::DeviceKind;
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
/// After each failed login in a row. vCenter locks an account after five failures within three minutes. The device
/// may only be unreachable, so its return must not go unnoticed for long.
const PAUSES_AFTER_FAILURE: [Duration; 3] =
    [Duration::from_secs(65), Duration::from_secs(130), Duration::from_secs(5 * 60)];
/// How much longer the members pause whose login has failed, so that another one claims the device first.
const YIELD: Duration = Duration::from_secs(5);

/// What the agents of `fence-agents` print if they cannot log in.
const LOGIN_FAILED: &str = "Unable to connect/login to fencing device";
/// What `fence_ipmilan` and `fence_redfish` print instead.
const BMC_LOGIN_FAILED: [&str; 2] =
    ["Unable to obtain correct plug status", "Couldn't get power information"];

const ADVICE: &str =
    ". Checks pause to keep the account unlocked; 'systole check --recheck' tries again";

#[derive(Debug, Default)]
pub(super) struct Rejections {
    /// By device.
    recent: BTreeMap<String, Rejection>,
    /// By device: the members whose logins have failed although another member's then succeeded.
    unreachable_from: BTreeMap<String, BTreeSet<String>>,
}

#[derive(Debug, Default)]
struct Rejection {
    /// The pauses in a row.
    count: usize,
    at: Instant,
    until: Instant,
    reason: String,
    /// The members whose logins have failed. Empty if the device has said that it rejects the password.
    members: BTreeSet<String>,
    /// There has been only one failed login, which may have been a glitch.
    is_single: bool,
}

impl Rejections {
    pub(super) fn retain(&mut self, is_current: impl Fn(&String) -> bool) {
        self.recent.retain(|device, _| is_current(device));
        self.unreachable_from.retain(|device, _| is_current(device));
    }

    /// A new check has shown that the device accepts the password.
    pub(super) fn accepted(&mut self, device: &str, member: &str) {
        if let Some(rejection) = self.recent.remove(device) {
            self.unreachable_from.entry(device.to_owned()).or_default().extend(rejection.members);
        }
        if let Some(members) = self.unreachable_from.get_mut(device) {
            members.remove(member);
        }
    }
}

fn with_advice(reason: &str) -> String {
    reason.chars().take(REASON_MAX - ADVICE.len()).collect::<String>() + ADVICE
}

impl Fencer {
    /// The reason, if a device must not be tried now except for a fence.
    pub fn pause_of(&self, now: Instant, device: &str) -> Option<&str> {
        let rejection = self.verifier.rejections.recent.get(device)?;
        (now < rejection.until).then_some(&rejection.reason)
    }

    /// As [`Fencer::pause_of`], for the monitor of the device's resource. One failed login does not fail that.
    pub fn pause_of_monitor(&self, now: Instant, device: &str) -> Option<&str> {
        if self.verifier.rejections.recent.get(device)?.is_single {
            return None;
        }
        self.pause_of(now, device)
    }

    /// Whether an agent's error is one that it also prints for a wrong password.
    pub(crate) fn is_failed_login(&self, device: &str, reason: &str) -> bool {
        let is_bmc =
            self.config.devices.get(device).is_some_and(|device| device.kind() == DeviceKind::Bmc);
        reason.contains(LOGIN_FAILED)
            || (is_bmc && BMC_LOGIN_FAILED.iter().any(|text| reason.contains(text)))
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
        match self.verifier.rejections.recent.get(device) {
            Some(rejection) if rejection.members.contains(&self.local) => rejection.until + YIELD,
            Some(rejection) => rejection.until,
            None => Instant::default(),
        }
    }

    pub(crate) fn login_rejected(&mut self, now: Instant, device: String, reason: &str) {
        // Another attempt may have been under way, or this is the result of an operation that the pause has failed.
        if self.pause_of(now, &device).is_some()
            || self.is_failed_login(&device, reason)
            || !self.config.devices.contains_key(&device)
        {
            return;
        }

        let earlier =
            self.verifier.rejections.recent.get(&device).map_or(0, |rejection| rejection.count);
        let reason = with_advice(reason);
        let until = now + PAUSES[earlier.min(PAUSES.len() - 1)];

        // Some BMCs reject the right password now and then.
        let mut checks = self.verifier.checks.values().flatten();
        let has_worked = checks.any(|check| check.device == device && check.problem.is_none());
        if earlier > 0 || !has_worked || self.verifier.recheck.awaits(now, &device) {
            self.fail_checks_of(now, &device, &reason);
        }

        let rejection =
            Rejection { count: earlier + 1, at: now, until, reason, ..Rejection::default() };
        self.verifier.rejections.recent.insert(device, rejection);
    }

    /// Takes the error of any member's agent, and pauses the checks if it [may be](Fencer::is_failed_login) due to the
    /// password. Without verification, nothing would end the failures that a pause causes.
    pub(crate) fn agent_failed(&mut self, now: Instant, member: &str, device: &str, reason: &str) {
        let unreachable_from = self.verifier.rejections.unreachable_from.get(device);
        if !self.is_failed_login(device, reason)
            || unreachable_from.is_some_and(|members| members.contains(member))
            || self.verifier.every.is_none()
            || !self.config.devices.contains_key(device)
        {
            return;
        }

        // An operator who asks for a check wants its result, and cannot wait for a second login.
        let is_rechecked = self.verifier.recheck.awaits(now, device);
        let rejection = self.verifier.rejections.recent.entry(device.to_owned()).or_default();
        rejection.is_single = rejection.count == 0 && !is_rechecked;
        rejection.members.insert(member.to_owned());
        if rejection.until <= now {
            let pause = PAUSES_AFTER_FAILURE[rejection.count.min(PAUSES_AFTER_FAILURE.len() - 1)];
            rejection.count += 1;
            rejection.at = now;
            rejection.until = now + pause;
            rejection.reason = with_advice(reason);
        }

        if rejection.members.len() > 1 || is_rechecked {
            self.fail_checks_of(now, device, &with_advice(reason));
        } else {
            self.hasten_check(now, device);
        }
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

    pub(super) fn retry_logins(&mut self) {
        for rejection in self.verifier.rejections.recent.values_mut() {
            rejection.until = rejection.until.min(rejection.at + PAUSES[0]);
        }
    }
}
