//! Carries out the steps of the operations that this node owns.

use membership_base::Instant;

use crate::operation::{Known, Operation, Step, Usage};
use crate::power::Wait;
use crate::{Cause, Effect, Fencer, Message, OperationId, Record, RunFor, State};

impl Fencer {
    /// Advances every operation that this node owns, in request order. Starts over when one releases a
    /// device, because an earlier operation may be waiting for it.
    pub(crate) fn advance(&mut self, now: Instant) {
        self.suspend_power_ons();
        while self.advance_until_release(now) {}
        if self.begin_power_ons(now) {
            while self.advance_until_release(now) {}
        }
    }

    /// Returns true as soon as an operation releases a device, without advancing the later ones.
    fn advance_until_release(&mut self, now: Instant) -> bool {
        let mut ids: Vec<OperationId> =
            self.owned.keys().filter(|id| self.may_advance(id)).cloned().collect();
        // Power-ons have no request order and come last, so fencing gets a device first.
        ids.sort_by_key(|id| self.order.get(id).copied().unwrap_or(u64::MAX));

        for id in &ids {
            let used_before = self.device_used_by(id);
            self.advance_one(now, id);
            if used_before.is_some() && used_before != self.device_used_by(id) {
                return true;
            }
        }
        false
    }

    fn device_used_by(&self, id: &OperationId) -> Option<String> {
        self.owned.get(id)?.device_in_use().map(str::to_owned)
    }

    /// Carries out the steps of an operation until it waits or ends.
    fn advance_one(&mut self, now: Instant, id: &OperationId) {
        if !self.prepare(now, id) {
            return;
        }

        let others = self.owned.keys().filter(|other| *other != id);
        let devices = self.config.devices.keys();
        let usage = Usage {
            fencing: others.filter_map(|other| self.device_used_by(other)).collect(),
            reading: devices.filter(|device| self.is_being_read(device)).cloned().collect(),
            gates: self
                .owned
                .get(id)
                .map(|operation| self.gates(operation.target()))
                .unwrap_or_default(),
        };

        while let Some(operation) = self.owned.get_mut(id) {
            let id = id.clone();
            let target = operation.target().to_owned();
            let step = operation.next(now, &usage);
            self.effects.extend(operation.pending_logs().into_iter().map(Effect::Log));

            match step {
                Step::Wait => return,
                Step::Ask { device, executor } => {
                    if executor == self.local {
                        self.ask(id, device, target);
                    } else {
                        let message = Message::Ask { id, executor, device, target };
                        self.effects.push_back(Effect::Broadcast(message));
                    }
                }
                Step::Run { attempt, executor, device, action, timeout_ms } => {
                    self.note_attempt(&device, action, &target);
                    if executor == self.local {
                        self.end_power_checks_of(&device);
                        self.run(now, (id, attempt), &device, action, &target, timeout_ms);
                    } else {
                        let message = Message::Run {
                            id,
                            attempt,
                            executor,
                            device,
                            action,
                            target,
                            timeout_ms,
                        };
                        self.effects.push_back(Effect::Broadcast(message));
                    }
                }
                Step::CheckPower { left } => {
                    self.check_power(now, &target, Wait::RaceDelay, left);
                    self.check_contacts(now, &target);
                }
                Step::Probe { attempt, device, timeout_ms } => {
                    if let Some(device) = self.config.devices.get(&device).cloned() {
                        self.probe(now, &target, &device, Some((id, attempt)), timeout_ms);
                    }
                }
                Step::AwaitWatchdog { device, action, timeout_ms } => {
                    if let Some(device) = self.config.devices.get(&device).cloned() {
                        let purpose = RunFor::Watchdog(id);
                        self.start_run(purpose, &device, action.name(), Some(&target), timeout_ms);
                    }
                }
                Step::End { state, cause, device, executor } => {
                    self.retire(now, &id, &state);
                    self.report_end(now, &id, (state, cause), device, executor);
                }
            }
        }
    }

    /// Drops an operation that has no more runs.
    fn retire(&mut self, now: Instant, id: &OperationId, state: &State) {
        let Some(operation) = self.owned.remove(id) else { return };
        if *state == State::Done {
            self.power_on_later(now, id, &operation);
        } else if self.members.contains(operation.target()) {
            self.restore_supplies(id, &operation);
        }
    }

    fn report_end(
        &mut self,
        now: Instant,
        id: &OperationId,
        (state, cause): (State, Option<Cause>),
        device: Option<String>,
        executor: Option<String>,
    ) {
        // Only a power-on has no record.
        let Some(record) = self.pending.get(id) else {
            return self.power_on_ended(now, id, (state, cause), executor);
        };

        // The operation stays pending, and blocks later ones, until its end is delivered.
        let at_s = self.wall_s(now);
        let record = Record { state, cause, device, executor, at_s, ..record.clone() };
        self.effects.push_back(Effect::Broadcast(Message::End(record)));
    }

    /// Gives a new operation the current configuration. Returns whether the operation can take steps.
    fn prepare(&mut self, now: Instant, id: &OperationId) -> bool {
        let Some(operation) = self.owned.get(id) else { return false };
        if !operation.is_new() {
            return true;
        }
        let is_off = self.is_off(operation.target());
        let is_out_of_race = self.is_out_of_race(operation.target());
        let rivalry = self.rivalries.get(operation.target());
        let ignores_random_delays = rivalry.is_some_and(|rivalry| rivalry.ignores_random_delays);
        let refused = self.unusable_devices(id, operation.target());
        let is_reading_agents = self.is_reading_agents();

        let Some(operation) = self.owned.get_mut(id) else { return false };
        if is_reading_agents && operation.waits_for_agents(now) {
            return false;
        }
        let known = Known {
            config: &self.config,
            agents: &self.agents,
            listed: &self.listed,
            is_off,
            is_out_of_race,
            ignores_random_delays,
            refused,
        };
        operation.prepare(known, &mut self.rng);
        true
    }

    /// Serializes the operations on one target, whichever members own them.
    pub(crate) fn may_advance(&self, id: &OperationId) -> bool {
        // A withdrawn operation only has to end.
        if self.owned.get(id).is_some_and(Operation::is_withdrawn) {
            return true;
        }
        // A power-on has no record, and is suspended instead.
        let Some(record) = self.pending.get(id) else { return true };

        let is_earlier = |other: &Record| self.order.get(&other.id) < self.order.get(id);
        !self.pending.values().any(|other| other.target == record.target && is_earlier(other))
    }
}
