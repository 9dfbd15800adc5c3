//! The steps in which the drill of a watchdog differs. The node records a failure itself: only it knows the timeout.

use cib_store::Operation;
use serde::{Deserialize, Serialize};

use super::{DrillResult, FAILED_WATCHDOG, FenceDrill, Phase, WATCHDOG_ATTRIBUTE};
use crate::edit::{self, NOTHING};
use crate::observation::Observation;
use crate::step::{Action, Cause, Failure, Step};

/// Longer than the timeouts that clusters with multipath disks use.
pub(super) const EXPIRY_S: u64 = 180;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Expiry {
    earlier_result: Option<String>,
}

impl FenceDrill {
    pub fn of_watchdog(node: &str, timeout_s: u64) -> FenceDrill {
        FenceDrill { watchdog: Some(Expiry::default()), ..FenceDrill::new(node, timeout_s) }
    }

    /// Returns the step's note; `None` for a drill of the fence devices.
    pub(super) fn begin_expiry(&mut self, seen: &Observation<'_>) -> Option<String> {
        self.watchdog.as_mut()?.earlier_result =
            edit::node_attribute(&seen.facts.cib, &self.node, WATCHDOG_ATTRIBUTE)
                .map(str::to_owned);
        Some(format!("Letting the watchdog of {} expire", self.node))
    }

    fn reported_failure(&self, seen: &Observation<'_>) -> Option<String> {
        let value = edit::node_attribute(&seen.facts.cib, &self.node, WATCHDOG_ATTRIBUTE)?;
        match DrillResult::split(value)? {
            (_, DrillResult::Failed(reason))
                if self.watchdog.as_ref()?.earlier_result.as_deref() != Some(value) =>
            {
                Some(reason)
            }
            _ => None,
        }
    }

    /// When the node was lost during this drill.
    fn lost_at_ms(&self, seen: &Observation<'_>) -> Option<u64> {
        let absence = seen.facts.absences.iter().rfind(|absence| absence.node == self.node)?;
        Some(absence.since_ms).filter(|at| *at >= self.since_ms)
    }

    pub(super) fn may_yet_expire(&self, seen: &Observation<'_>) -> bool {
        self.watchdog.is_some()
            && self.reported_failure(seen).is_none()
            && self.lost_at_ms(seen).is_none()
    }

    pub(super) fn await_expiry(&mut self, seen: &Observation<'_>) -> Result<Step, Failure> {
        self.ensure_not_outlived(seen)?;
        let Some(lost_at_ms) = self.lost_at_ms(seen) else {
            return Ok(Step::wait(
                EXPIRY_S,
                "the node has neither restarted nor reported a failure",
            ));
        };

        if seen
            .facts
            .absences
            .iter()
            .any(|absence| absence.since_ms == lost_at_ms && absence.announced)
        {
            return Err(Cause::Failed
                .because(format!("the drill has no result: {} was shut down", self.node)));
        }

        self.fenced_ms = lost_at_ms - self.since_ms;
        self.since_ms = lost_at_ms;
        self.phase = Phase::Rejoining;
        Ok(Action::new(format!("The watchdog has fired. Waiting for {} to rejoin", self.node))
            .into())
    }

    fn ensure_not_outlived(&self, seen: &Observation<'_>) -> Result<(), Failure> {
        match self.reported_failure(seen) {
            Some(reason) => Err(Cause::Failed.because(reason)),
            None => Ok(()),
        }
    }

    /// The node may only have been cut off for a moment, and have reported a failure since.
    pub(super) fn watchdog_record(
        &self,
        seen: &Observation<'_>,
        result: Option<&DrillResult>,
    ) -> Operation {
        let (Some(passed @ DrillResult::Passed { .. }), None) =
            (result, self.reported_failure(seen))
        else {
            return NOTHING;
        };
        let set = |name, value: &str| edit::set_in_node(&seen.facts.cib, &self.node, name, value);
        edit::all([
            set(WATCHDOG_ATTRIBUTE, &format!("{} {passed}", seen.facts.now.text())),
            set(FAILED_WATCHDOG, ""),
        ])
    }
}
