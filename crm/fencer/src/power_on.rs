//! Deferred power-on after a reboot by a built-in power agent.
//!
//! Fencing completes as soon as "off" is confirmed, so that recovery does not wait for the BMC to power the
//! host on. The owner does that afterwards, in an operation that is recorded in the history only if it fails:
//! a successful `on` entry would mean that the node is unfenced.
//!
//! The same follows a reboot that a watchdog has completed while an agent was running. That agent is ended, but
//! its device may have accepted the power-off, so the power-on is repeated as a precaution.
//!
//! Invariants:
//! - a power-on is suspended while other fencing of the node is pending, and dropped if that succeeds, so a
//!   node that is fenced with `off` stays off;
//! - if the owner is lost first, another member takes over.

use std::time::Duration;

use crm_graph::FenceAction;
use membership_base::Instant;

use crate::operation::{Operation, Order};
use crate::record::POWER_ON_CLIENT;
use crate::{Cause, Effect, Fencer, Message, OperationId, Record, State};

/// How long other members stay ready to take over without a completion message. An owner that ran a stock
/// agent or runs an older release sends none.
const WATCH_TIME: Duration = Duration::from_secs(120);
/// The timeout of the agent after a takeover, unless the device sets one.
const TAKEOVER_TIMEOUT_MS: u64 = 60_000;
/// How long a power-on is repeated as a precaution. This outlasts a slow power-off, and the minute for which a
/// BMC keeps the session of an agent that was ended.
const PRECAUTION_TIME: Duration = Duration::from_secs(90);
/// The time before the first of those power-ons, in which the agent of the power-off ends and logs out.
const FIRST_PRECAUTION: Duration = Duration::from_secs(2);
/// The pause between those power-ons, in which the device is free for its verification.
const PRECAUTION_INTERVAL: Duration = Duration::from_secs(10);
/// How long a node stays off if it has rejoined during its fence. The DC then requests another fence within the
/// default grace period, which must not interrupt a boot.
const SECOND_FENCE_WAIT: Duration = Duration::from_secs(10);

/// A node and the device that powered it off.
pub(crate) type Supply = (String, String);

/// An outstanding power-on.
pub(crate) struct PowerOn {
    /// The operation that powered the node off.
    fence: OperationId,
    timeout_ms: u64,
    stage: Stage,
    /// If it is unknown whether the node is off: until when the power-on is repeated. Its result is not reported.
    precaution_until: Option<Instant>,
}

enum Stage {
    /// Another member is responsible.
    Watching { director: String, until: Instant },
    /// This member is responsible from then on.
    Waiting { until: Instant },
    /// This member is responsible.
    Due,
    /// In flight as this operation.
    Running(OperationId),
}

impl Fencer {
    /// Schedules power-ons for the devices that a successful local operation left off.
    pub(crate) fn power_on_later(
        &mut self,
        now: Instant,
        fence: &OperationId,
        operation: &Operation,
    ) {
        let mut schedule = |device: &str, stage, precaution_until| {
            let timeout_ms = operation.timeout_ms();
            let power_on = PowerOn { fence: fence.clone(), timeout_ms, stage, precaution_until };
            self.power_ons.insert((operation.target().to_owned(), device.to_owned()), power_on);
        };

        for device in operation.left_off() {
            if operation.is_for_missing() && self.outdated.contains(fence) {
                schedule(device, Stage::Waiting { until: now + SECOND_FENCE_WAIT }, None);
            } else {
                schedule(device, Stage::Due, None);
            }
        }
        for device in operation.interrupted_devices() {
            let stage = Stage::Waiting { until: now + FIRST_PRECAUTION };
            schedule(&device, stage, Some(now + PRECAUTION_TIME));
        }
    }

    /// A node with two power supplies has rejoined in the middle of its reboot, and must not be left with one.
    pub(crate) fn restore_supplies(&mut self, fence: &OperationId, operation: &Operation) {
        for device in operation.half_switched_devices() {
            let timeout_ms = operation.timeout_ms();
            let power_on = PowerOn {
                fence: fence.clone(),
                timeout_ms,
                stage: Stage::Due,
                precaution_until: None,
            };
            self.power_ons.insert((operation.target().to_owned(), device), power_on);
        }
    }

    /// Whether a successful operation has left its target off, so that another one would interrupt no boot.
    pub fn has_left_off(&self, record: &Record) -> bool {
        let device = record.device.as_ref().and_then(|id| self.config.devices.get(id));
        device.is_some_and(|device| device.powers_on_later(self.agents.get(&device.agent)))
    }

    /// These nodes have rejoined. One more power-on is enough for a second supply that was left off.
    pub(crate) fn end_precautions(&mut self, nodes: &[String]) {
        for ((target, _), power_on) in &mut self.power_ons {
            if let Some(until) = &mut power_on.precaution_until
                && nodes.contains(target)
            {
                *until = Instant(0);
            }
        }
    }

    pub(crate) fn next_power_on(&self) -> Option<Instant> {
        let times = self.power_ons.values().filter_map(|power_on| match power_on.stage {
            Stage::Waiting { until } => Some(until),
            Stage::Watching { .. } | Stage::Due | Stage::Running(_) => None,
        });
        times.min()
    }

    /// Starts watching for the power-on after the owner reports the end of an operation.
    pub(crate) fn watch_power_on(&mut self, now: Instant, record: &Record) {
        let Record { id, target, device: Some(last), .. } = record else { return };
        if record.is_failed_power_on() {
            return self.powered_on(target, last);
        }
        if record.action != FenceAction::Reboot
            || record.state != State::Done
            || id.owner == self.local
        {
            return;
        }

        // The record names only the last device, but all devices of its level are off.
        let levels = self.config.levels_for(target).into_iter().flatten();
        let level = levels.map(|level| level.devices).find(|devices| devices.contains(last));
        for device in level.unwrap_or_else(|| vec![last.clone()]) {
            let known = self.config.devices.get(&device);
            if known.is_some_and(|known| known.powers_on_later(self.agents.get(&known.agent))) {
                let stage = Stage::Watching { director: id.owner.clone(), until: now + WATCH_TIME };
                let power_on = PowerOn {
                    fence: id.clone(),
                    timeout_ms: TAKEOVER_TIMEOUT_MS,
                    stage,
                    precaution_until: None,
                };
                self.power_ons.insert((target.clone(), device), power_on);
            }
        }
    }

    /// Records a completed power-on, which needs no takeover.
    pub(crate) fn powered_on(&mut self, target: &str, device: &str) {
        self.stop_watching(|supply| (supply.0.as_str(), supply.1.as_str()) == (target, device));
    }

    pub(crate) fn stop_watching(&mut self, is_meant: impl Fn(&Supply) -> bool) {
        self.power_ons.retain(|supply, power_on| match power_on.stage {
            Stage::Watching { .. } => !is_meant(supply),
            Stage::Waiting { .. } | Stage::Due | Stage::Running(_) => true,
        });
    }

    /// The first remaining member takes over from a lost owner.
    pub(crate) fn take_over_power_ons(&mut self, now: Instant, is_lost: impl Fn(&String) -> bool) {
        self.power_ons.retain(|_, power_on| match power_on.stage {
            Stage::Watching { until, .. } => now < until,
            Stage::Waiting { .. } | Stage::Due | Stage::Running(_) => true,
        });

        for ((target, _), power_on) in &mut self.power_ons {
            let Stage::Watching { director, .. } = &power_on.stage else { continue };
            if !is_lost(director) {
                continue;
            }
            let next = self.members.iter().find(|member| *member != target && !is_lost(member));
            power_on.stage = match next.filter(|next| **next != self.local) {
                Some(next) => Stage::Watching { director: next.clone(), until: now + WATCH_TIME },
                None => Stage::Due,
            };
        }
    }

    /// Later fencing of the node supersedes its outstanding power-ons.
    pub(crate) fn supersede_power_ons(&mut self, record: &Record) {
        if record.state != State::Done || !record.is_fencing() || !record.is_by_device() {
            return;
        }

        let superseded = self.power_ons.extract_if(.., |(target, _), power_on| {
            *target == record.target && power_on.fence != record.id
        });
        let superseded: Vec<_> = superseded.collect();
        for (_, power_on) in superseded {
            self.interrupt(&power_on.stage);
        }
    }

    fn interrupt(&mut self, stage: &Stage) {
        if let Stage::Running(own) = stage {
            self.owned.remove(own);
            self.end_attempts(own);
        }
    }

    /// Whether another fence of the node is pending, whose `off` the power-on could undo.
    fn is_contested(&self, (target, _): &Supply, power_on: &PowerOn) -> bool {
        self.pending.values().any(|record| {
            record.target == *target && record.is_fencing() && record.id != power_on.fence
        })
    }

    pub(crate) fn suspend_power_ons(&mut self) {
        let mut contested = Vec::new();
        for (supply, power_on) in &self.power_ons {
            if matches!(power_on.stage, Stage::Running(_)) && self.is_contested(supply, power_on) {
                contested.push(supply.clone());
            }
        }

        for supply in contested {
            let Some(power_on) = self.power_ons.get_mut(&supply) else { continue };
            let stage = std::mem::replace(&mut power_on.stage, Stage::Due);
            self.interrupt(&stage);
        }
    }

    /// Returns whether an operation was started.
    pub(crate) fn begin_power_ons(&mut self, now: Instant) -> bool {
        for power_on in self.power_ons.values_mut() {
            if matches!(power_on.stage, Stage::Waiting { until } if until <= now) {
                power_on.stage = Stage::Due;
            }
        }

        let mut due = Vec::new();
        for (supply, power_on) in &self.power_ons {
            if matches!(power_on.stage, Stage::Due) && !self.is_contested(supply, power_on) {
                due.push(supply.clone());
            }
        }

        for supply in &due {
            let (target, device) = supply;
            let id = OperationId { owner: self.local.clone(), ..self.new_id(target) };
            let Some(power_on) = self.power_ons.get_mut(supply) else { continue };
            power_on.stage = Stage::Running(id.clone());

            let order = Order {
                target: target.clone(),
                action: FenceAction::On,
                timeout_ms: power_on.timeout_ms,
                delay_ms: None,
                if_missing: false,
            };
            let operation = Operation::new(&self.members, &self.local, order);
            self.owned.insert(id, operation.by_device(device, &self.config, &self.agents));
        }
        !due.is_empty()
    }

    /// Handles the end of a power-on operation, which is not in the history.
    pub(crate) fn power_on_ended(
        &mut self,
        now: Instant,
        id: &OperationId,
        (state, cause): (State, Option<Cause>),
        executor: Option<String>,
    ) {
        let is_it =
            |_: &Supply, it: &mut PowerOn| matches!(&it.stage, Stage::Running(own) if own == id);
        let Some((supply, power_on)) = self.power_ons.extract_if(.., is_it).next() else {
            return;
        };
        if let Some(until) = power_on.precaution_until {
            if now < until {
                let stage = Stage::Waiting { until: now + PRECAUTION_INTERVAL };
                self.power_ons.insert(supply, PowerOn { stage, ..power_on });
            }
            return;
        }

        let (target, device) = supply;
        let message = match state {
            State::Failed(reason) => Message::End(Record {
                id: id.clone(),
                target,
                action: FenceAction::On,
                incarnation: None,
                client: POWER_ON_CLIENT.to_owned(),
                state: State::Failed(reason),
                cause,
                device: Some(device),
                executor,
                at_s: self.wall_s(now),
            }),
            State::Done | State::Pending => {
                self.effects.push_back(Effect::Log(format!("{device} powered {target} on again")));
                Message::PoweredOn { target, device }
            }
        };
        self.effects.push_back(Effect::Broadcast(message));
    }
}
