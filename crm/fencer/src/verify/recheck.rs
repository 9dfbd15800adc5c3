//! Tries every device at once, because an operator has asked for that.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use membership_base::Instant;

use super::{Key, is_same_check};
use crate::Fencer;
use crate::readiness::Check;

/// A device that has no result by then has been removed or is hung. Two failed checks of 60 s take about as long.
const RECHECK_MAX: Duration = Duration::from_secs(150);

/// The devices whose new results are awaited.
#[derive(Debug, Default)]
pub(super) struct Recheck {
    until: Instant,
    /// By device: the members that have a new result.
    answered: BTreeMap<String, BTreeSet<String>>,
}

impl Recheck {
    pub(super) fn awaits(&self, now: Instant, device: &str) -> bool {
        now < self.until && self.answered.contains_key(device)
    }
}

impl Fencer {
    /// Makes one check of each device due, and all that have failed. Every member does so at the same point of the
    /// total order.
    pub(crate) fn recheck(&mut self, now: Instant) {
        self.retry_logins();

        let own = BTreeSet::from_iter(self.verifier.tasks.keys().map(|(device, _)| device.clone()));
        for device in &own {
            self.hasten_check(now, device);
        }
        for task in self.verifier.tasks.values_mut().filter(|task| task.failures > 0) {
            task.due = task.due.min(now);
        }

        let of_others = self.verifier.checks.values().flatten().map(|check| check.device.clone());
        let answered = own.into_iter().chain(of_others).map(|device| (device, BTreeSet::new()));
        self.verifier.recheck = Recheck { until: now + RECHECK_MAX, answered: answered.collect() };
    }

    /// Makes this member's next check of a device due.
    pub(super) fn hasten_check(&mut self, now: Instant, device: &str) {
        let is_of_device = |(id, _): &Key| id == device;
        let tasks = self.verifier.tasks.iter_mut().filter(|(key, _)| is_of_device(key));
        if let Some(next) = tasks.map(|(_, task)| task).min_by_key(|task| task.due) {
            next.due = next.due.min(now);
        }
    }

    /// Takes a member's new results. One is enough for a device, unless others have an older one that differs.
    pub(super) fn note_rechecked(&mut self, member: &str, found: &[Check]) {
        for new in found {
            let Some(answered) = self.verifier.recheck.answered.get_mut(&new.device) else {
                continue;
            };
            answered.insert(member.to_owned());

            let differs = |old: &Check| {
                // The check of a device itself stands for those of its nodes.
                let is_comparable =
                    is_same_check(old, new) || (old.device == new.device && new.target.is_none());
                is_comparable && old.problem.is_some() != new.problem.is_some()
            };
            let mut silent =
                self.verifier.checks.iter().filter(|(other, _)| !answered.contains(*other));
            if !silent.any(|(_, checks)| checks.iter().any(differs)) {
                self.verifier.recheck.answered.remove(&new.device);
            }
        }
    }

    /// The devices whose results an operator is still waiting for. One that has just rejected a login is not tried.
    pub fn rechecked_devices(&self, now: Instant) -> Vec<String> {
        let Recheck { answered, .. } = &self.verifier.recheck;
        let is_awaited = |device: &&String| {
            self.verifier.recheck.awaits(now, device) && self.pause_of(now, device).is_none()
        };
        answered.keys().filter(is_awaited).cloned().collect()
    }
}
