//! Levels with one device for each hypervisor, for a virtual machine that migrates.
//!
//! All hypervisors but one rightly read such a machine as off, so a reading is judged for the whole level. The level is
//! contradicted only if all of them read "off" in two rounds in a row: the machine may migrate during one round.
//!
//! Outlets are never judged like this. One that reads "off" beside one that reads "on" may be the wrong outlet, and the
//! node would then keep running on its real second supply.

use membership_base::Instant;

use super::{Answer, Key};
use crate::Fencer;
use crate::device::Device;
use crate::fault::Fault;
use crate::readiness::Check;

/// What one hypervisor has said about a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Presence {
    Here,
    NotHere,
}

impl Fencer {
    /// The checks of all hypervisors that are judged together with this one. Empty if it is judged alone.
    pub(super) fn hypervisors_with(&self, (id, target): &Key) -> Vec<Key> {
        let Some(node) = target else { return Vec::new() };
        if !self.config.devices.get(id).is_some_and(Device::may_lack_node) {
            return Vec::new();
        }

        let mut levels = self.config.ways(node, &self.agents, |_| true);
        levels.retain(|level| level.iter().any(|device| device.id == *id));
        for level in &mut levels {
            level.retain(|device| device.may_lack_node());
        }
        let Some(first) = levels.first() else { return Vec::new() };

        // On a level without the others, the device's "off" would end a fence by itself.
        let is_always_together = first.len() > 1 && levels.iter().all(|level| level == first);
        let can_ask_all = first
            .iter()
            .all(|device| device.serves(&self.local, node, self.agents.get(&device.agent)));
        if !is_always_together || !can_ask_all {
            return Vec::new();
        }
        first.iter().map(|device| (device.id.clone(), target.clone())).collect()
    }

    /// Counts the reading of the check `key`, which is one of `level`, and returns the results that are now certain.
    /// `if_alone` is what an "off" would mean for a single device; `None` for "on".
    pub(super) fn conclude_for_level(
        &mut self,
        now: Instant,
        key: &Key,
        level: &[Key],
        if_alone: Option<Fault>,
    ) -> Vec<Check> {
        let presence = if if_alone.is_some() { Presence::NotHere } else { Presence::Here };

        // The machine has left this hypervisor, so what the others have said is outdated.
        if self.presence(key) == Some(Presence::Here) && presence == Presence::NotHere {
            self.forget_presences(level);
        }
        if let Some(task) = self.verifier.tasks.get_mut(key) {
            task.presence = Some(presence);
            task.is_first = false;
        }

        if level.iter().any(|key| self.presence(key) == Some(Presence::Here)) {
            self.found_machine(now, key, level)
        } else if level.iter().all(|key| self.presence(key).is_some()) {
            self.missed_machine(now, level, if_alone.as_ref())
        } else {
            self.ask_other_hypervisors(now, key, level);
            Vec::new()
        }
    }

    /// Confirms this check, and those that have waited for the machine to be found.
    fn found_machine(&mut self, now: Instant, key: &Key, level: &[Key]) -> Vec<Check> {
        let mut found = Vec::new();
        for other in level {
            let mut own = self.verifier.checks.get(&self.local).into_iter().flatten();
            let is_confirmed = own.any(|check| {
                check.device == other.0 && check.target == other.1 && check.problem.is_none()
            });
            let Some(task) = self.verifier.tasks.get_mut(other) else { continue };
            if task.presence.is_none() {
                continue;
            }

            let has_waited = task.failures > 0 || !is_confirmed;
            task.record(None);
            if other == key || has_waited {
                self.plan_next_check(now, other, true, true);
                found.extend(self.result_of(now, other, None));
            }
        }
        found
    }

    /// Counts a round in which no hypervisor had the machine, and begins the next one.
    fn missed_machine(&mut self, now: Instant, level: &[Key], fault: Option<&Fault>) -> Vec<Check> {
        self.forget_presences(level);

        let mut found = Vec::new();
        for key in level {
            let Some(task) = self.verifier.tasks.get_mut(key) else { continue };
            let is_certain = task.record(fault);
            self.plan_next_check(now, key, is_certain, true);

            if let ((device, Some(node)), Some(fault)) = (key, fault) {
                self.doubt_device(device, node, fault);
            }
            if is_certain {
                found.extend(self.result_of(now, key, fault.cloned()));
            }
        }
        found
    }

    fn ask_other_hypervisors(&mut self, now: Instant, key: &Key, level: &[Key]) {
        self.plan_next_check(now, key, true, true);
        for other in level {
            // A hypervisor that does not answer has its own schedule.
            if let Some(task) = self.verifier.tasks.get_mut(other)
                && task.presence.is_none()
                && (task.failures == 0 || task.was_contradicted)
            {
                task.due = task.due.min(now);
            }
        }
    }

    fn presence(&self, key: &Key) -> Option<Presence> {
        self.verifier.tasks.get(key)?.presence
    }

    fn forget_presences(&mut self, level: &[Key]) {
        for key in level {
            if let Some(task) = self.verifier.tasks.get_mut(key) {
                task.presence = None;
            }
        }
    }

    fn result_of(&self, now: Instant, key: &Key, problem: Option<Fault>) -> Option<Check> {
        let lists = self.listed_by(key, self.config.devices.get(&key.0)?, &Answer::Off);
        let (device, target) = key.clone();
        Some(Check { device, target, lists, problem, at_s: self.wall_s(now) })
    }
}
