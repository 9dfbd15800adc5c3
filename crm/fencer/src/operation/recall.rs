//! Ends an operation that is no longer needed.

use std::time::Duration;

use crm_graph::FenceAction;
use membership_base::Instant;

use super::{Operation, Phase, RunKind, Step};
use crate::State;
use crate::record::{REJOINED, WITHDRAWN};
use crate::steps::Task;

/// How long nothing is started on a target whose device may have accepted a power-off: the stock agents' limit for it.
pub const POWER_OFF_TIME: Duration = Duration::from_secs(20);

/// What is known about a target that has rejoined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// An agent that reboots it may have done so, and be about to report that.
    MayHaveRebooted,
    Unharmed,
}

impl Operation {
    /// Cancels the operation, unless an agent has already run its action.
    pub(crate) fn withdraw(&mut self) {
        if self.commands == 0 && !self.has_ended() {
            self.phase = Phase::Ended(State::Failed(WITHDRAWN.to_owned()));
        }
    }

    /// Whether the operation was cancelled before any agent ran its action.
    pub(crate) fn is_withdrawn(&self) -> bool {
        self.commands == 0 && self.has_ended()
    }

    /// The missing target has rejoined. Returns the member whose agent has to be ended.
    pub(crate) fn recall(&mut self, target: Target) -> Option<String> {
        // After the last power-off of a reboot, the rest only switches on again.
        let task = self.current_task();
        if !self.order.if_missing || !task.map_or(self.order.action, |task| task.action).cuts_off()
        {
            return None;
        }
        let ends_by_itself = task.is_some_and(|task| {
            self.is_watchdog(&task.device)
                || (task.action == FenceAction::Reboot && target == Target::MayHaveRebooted)
        });

        match &mut self.phase {
            Phase::Running(run) if run.kind == RunKind::Command && !ends_by_itself => {
                run.kind = RunKind::Recalled;
                return Some(run.executor.clone());
            }
            Phase::Running(run) if run.kind != RunKind::Probe => {}
            Phase::Recalled { .. } | Phase::Ended(_) => {}
            _ => self.end_as_rejoined(),
        }
        None
    }

    pub(super) fn end_as_rejoined(&mut self) {
        self.phase = Phase::Ended(State::Failed(REJOINED.to_owned()));
    }

    pub(super) fn agent_recalled(&mut self, task: &Task) {
        // A disk acts before it replies, and a listener sends nothing.
        if self.must_unfence(&task.device) || self.listens_for_dumps(&task.device) {
            self.end_as_rejoined();
        } else {
            self.phase = Phase::Recalled { until: None };
        }
    }

    /// If the target is lost again, its next fence must not wait for this one.
    pub(super) fn recalled_step(&mut self, now: Instant, until: Option<Instant>) -> Option<Step> {
        let until = until.unwrap_or(now + POWER_OFF_TIME);
        if now < until && self.members.contains(&self.order.target) {
            self.phase = Phase::Recalled { until: Some(until) };
            return Some(Step::Wait);
        }
        self.end_as_rejoined();
        None
    }

    /// The devices of a reboot that has ended before all of them were off.
    pub(crate) fn half_switched_devices(&self) -> Vec<String> {
        match self.levels.front() {
            Some(level)
                if level.split.as_ref().is_some_and(|split| split.offs < level.devices.len()) =>
            {
                self.devices_that_power_on(&level.devices)
            }
            _ => Vec::new(),
        }
    }
}
