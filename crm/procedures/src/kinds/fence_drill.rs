//! A fence drill: drains a node, fences it or lets its watchdog expire, and waits until it is back.

mod miswiring;
mod result;
mod watchdog;

use std::collections::BTreeMap;
use std::time::Duration;

use cib_store::Operation;
use cib_xml::Doc;
use crm_api::Request;
use crm_fencer::{DRILL_TAG, MISWIRED_ATTRIBUTE, REFUSED_ATTRIBUTE, Ready, State};
use serde::{Deserialize, Serialize};

pub use self::result::DrillResult;
use super::{Stored, write};
use crate::claims::Claims;
use crate::edit::{self, NOTHING};
use crate::guard::Disruption;
use crate::observation::{Observation, WayBack};
use crate::redundancy::Redundancy;
use crate::step::{Action, Age, Cause, Failure, Kind, Step};

/// The permanent node attribute with the last result: date and time in UTC, `passed` or `failed`, and details.
pub const ATTRIBUTE: &str = "fence-drill";
/// The same for the node's watchdog.
pub const WATCHDOG_ATTRIBUTE: &str = "watchdog-drill";
/// The permanent node attribute that names a watchdog which has not fired in time.
pub const FAILED_WATCHDOG: &str = "watchdog-failed";
/// The figures: the time until the fence was confirmed, and from then until the node rejoined.
pub const FENCED_MS: &str = "fenced_ms";
pub const BACK_MS: &str = "back_ms";

/// The requester of a drill's fence, as the histories name it.
pub fn client() -> String {
    format!("systole.{DRILL_TAG}")
}

/// Fences a node in the name of a drill.
pub(super) fn fence_request(node: &str, action: &str) -> Request {
    Request::Fence {
        target: node.to_owned(),
        action: action.to_owned(),
        timeout_ms: 60_000,
        delay_ms: Some(0),
        tag: Some(DRILL_TAG.to_owned()),
    }
}

/// The time limit for all devices and levels together.
const FENCE_S: u64 = 900;
/// How long the result waits for the resources to return, so that the next drill finds them running.
const SETTLE_S: u64 = 60;
/// How long the members may need to notice the loss of a fenced node. On Corosync, that takes the token timeout.
const LOSS_NOTICED_S: u64 = 30;
const UNSETTLED: &str = "the resources did not return";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FenceDrill {
    node: String,
    /// The time limit for the drain, and for the return.
    timeout_s: u64,
    phase: Phase,
    /// The node was in standby before, and stays so.
    was_standby: bool,
    baseline: Redundancy,
    /// The ring, and the fences of earlier drills, when the fence was requested.
    ring: u64,
    earlier_fences: Vec<crm_fencer::OperationId>,
    /// The beginning of the phase, by the wall clock.
    since_ms: u64,
    fenced_ms: u64,
    back_ms: u64,
    /// The node's last result when the fence was requested. The node records a failure itself if it outlives the fence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    earlier_result: Option<String>,
    /// The other members when the fence was requested.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    bystanders: Vec<String>,
    /// The beginning of the latest outage of any node when the fence was requested.
    #[serde(default)]
    earlier_outage_ms: u64,
    /// The bystander that went down instead of the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    victim: Option<String>,
    /// Set if the watchdog is tested, instead of the fence devices.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    watchdog: Option<watchdog::Expiry>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    #[default]
    New,
    Draining,
    Fencing,
    Rejoining,
    Released {
        was_fenced: bool,
    },
}

fn seconds(ms: u64) -> f64 {
    Duration::from_millis(ms).as_secs_f64()
}

fn is_settling(seen: &Observation<'_>, age: Age) -> bool {
    !seen.busy.is_empty() && age.elapsed.as_secs() < SETTLE_S
}

impl FenceDrill {
    pub fn new(node: &str, timeout_s: u64) -> FenceDrill {
        FenceDrill { node: node.to_owned(), timeout_s, ..FenceDrill::default() }
    }

    fn fence_request(&self) -> Request {
        if self.watchdog.is_some() {
            return Request::ExpireWatchdog { target: self.node.clone() };
        }
        fence_request(&self.node, "reboot")
    }

    /// The fences of this node that belong to no earlier drill.
    fn fences<'a>(
        &self,
        seen: &'a Observation<'_>,
    ) -> impl Iterator<Item = &'a crm_fencer::Record> {
        let own = seen.facts.fences.iter().filter(|fence| fence.target == self.node);
        own.filter(|fence| {
            fence.client.ends_with(DRILL_TAG) && !self.earlier_fences.contains(&fence.id)
        })
    }

    fn ensure_fenceable(&self, seen: &Observation<'_>) -> Result<(), Failure> {
        // Only a drill can clear a watchdog that has failed, or a device that has refused or is miswired.
        let is_set = |name| edit::node_attribute(&seen.facts.cib, &self.node, name).is_some();
        if self.watchdog.is_some() || is_set(REFUSED_ATTRIBUTE) || is_set(MISWIRED_ATTRIBUTE) {
            return Ok(());
        }

        let mut all = seen.facts.fence_readiness.iter();
        match all.find(|readiness| readiness.node == self.node && readiness.state == Ready::No) {
            Some(readiness) => {
                Err(Cause::Failed.because(format!("the drill would fail: {readiness}")))
            }
            None => Ok(()),
        }
    }

    fn drain(&mut self, seen: &Observation<'_>) -> Result<Step, Failure> {
        self.ensure_fenceable(seen)?;
        self.was_standby = seen.in_standby.contains(&self.node);
        self.baseline = seen.redundancy.clone();
        self.phase = Phase::Draining;

        let action = Action::new(format!("Moving resources off {}", self.node));
        let action = action.disrupts(Disruption::Drain { node: self.node.clone() });
        Ok(action.edit(self.standby(seen, true)).into())
    }

    fn standby(&self, seen: &Observation<'_>, is_on: bool) -> Operation {
        if self.was_standby {
            return NOTHING;
        }
        edit::standby(&seen.facts.cib, &self.node, is_on)
    }

    fn fence_when_drained(&mut self, seen: &Observation<'_>) -> Result<Step, Failure> {
        let node = self.node.clone();
        if !seen.in_standby.contains(&node) {
            return Err(Cause::Failed.because(format!("{node} was taken out of standby")));
        }
        if let Some(outage) = seen.lost_service(&self.baseline) {
            return Ok(Step::stalled(format!("without {node}, {outage}")));
        }
        if !seen.is_idle() {
            let failure = Cause::Failed
                .because("the cluster still has pending actions: see 'systole status'");
            return Ok(Step::Wait { limit_s: self.timeout_s, failure });
        }
        if let Some(id) = seen.remaining_on(&node) {
            return Ok(Step::stalled(format!("{id} cannot be moved off the node")));
        }
        self.ensure_fenceable(seen)?;

        self.earlier_fences.clear();
        self.earlier_fences = self.fences(seen).map(|fence| fence.id.clone()).collect();
        self.earlier_result =
            edit::node_attribute(&seen.facts.cib, &node, ATTRIBUTE).map(str::to_owned);
        self.ring = seen.facts.ring;
        self.bystanders = seen.online.iter().filter(|other| **other != node).cloned().collect();
        self.earlier_outage_ms =
            seen.facts.absences.iter().map(|one| one.since_ms).max().unwrap_or(0);
        self.since_ms = seen.facts.now_ms;
        self.phase = Phase::Fencing;

        let note = self.begin_expiry(seen).unwrap_or_else(|| format!("Fencing {node}"));
        let action = Action::new(note).request(self.fence_request());
        Ok(action.disrupts(Disruption::TakeDown { node }).into())
    }

    fn await_fence(&mut self, seen: &Observation<'_>, age: Age) -> Result<Step, Failure> {
        match self.fences(seen).last().map(|fence| &fence.state) {
            Some(State::Done) => {}
            Some(State::Failed(reason)) => {
                return Err(Cause::Failed.because(reason));
            }
            // It is not repeated, because the node may have been fenced without a trace.
            None if age.suggests_lost_request() => {
                return Err(Cause::Cancelled.because("the DC changed before the fence began"));
            }
            Some(State::Pending) | None => {
                return Ok(Step::wait(FENCE_S, "the fence was not confirmed"));
            }
        }

        self.fenced_ms = seen.facts.now_ms.saturating_sub(self.since_ms);
        self.since_ms = seen.facts.now_ms;
        self.phase = Phase::Rejoining;
        let note =
            format!("The fence device confirmed the fencing. Waiting for {} to rejoin", self.node);
        Ok(Action::new(note).into())
    }

    fn await_return(&mut self, seen: &Observation<'_>) -> Result<Step, Failure> {
        // An unchanged ring means that the other nodes have not yet noticed the node's loss.
        let is_back = seen.facts.ring != self.ring && seen.online.contains(&self.node);

        // The daemon of a node that has outlived its fence restarts, and is worth a short wait.
        if let Some(reason) = self.outlived(seen) {
            let failure = Cause::Failed.because(reason);
            return if is_back {
                Err(failure)
            } else {
                Ok(Step::Wait { limit_s: LOSS_NOTICED_S, failure })
            };
        }

        if is_back {
            self.ensure_lost_alone(seen)?;
            self.back_ms = seen.facts.now_ms.saturating_sub(self.since_ms);
            return Ok(self.release(seen, Some(&self.passed())));
        }

        let last = seen.facts.fences.iter().rfind(|fence| fence.target == self.node);
        if let Some(text) = last.and_then(crm_fencer::Record::left_off) {
            return Err(Cause::Failed.because(text.trim_end_matches('.')));
        }
        let reason = format!(
            "the node was fenced after {:.1} s, but did not rejoin within {} s",
            seconds(self.fenced_ms),
            self.timeout_s
        );
        Ok(Step::Wait { limit_s: self.timeout_s, failure: Cause::Failed.because(reason) })
    }

    fn outlived(&self, seen: &Observation<'_>) -> Option<String> {
        let value = edit::node_attribute(&seen.facts.cib, &self.node, ATTRIBUTE)?;
        let is_new = self.watchdog.is_none() && self.earlier_result.as_deref() != Some(value);

        // A record of release 0.5.0 has no earlier result, and an old failure must not count for it.
        match DrillResult::split(value)? {
            (_, DrillResult::Failed(reason))
                if is_new
                    && edit::node_attribute(&seen.facts.cib, &self.node, REFUSED_ATTRIBUTE)
                        .is_some() =>
            {
                Some(reason)
            }
            _ => None,
        }
    }

    fn passed(&self) -> DrillResult {
        DrillResult::Passed {
            fenced_after: Duration::from_millis(self.fenced_ms),
            back_after: Duration::from_millis(self.back_ms),
        }
    }

    fn with_outage(&self, seen: &Observation<'_>, result: String) -> String {
        match self.baseline.service_down_in(&seen.redundancy, |_| true) {
            Some(outage) => format!("{result}; {outage}"),
            None => result,
        }
    }

    /// Ends the standby, and records the result if fencing was tested.
    fn release(&mut self, seen: &Observation<'_>, result: Option<&DrillResult>) -> Step {
        let mut edits = vec![self.standby(seen, false)];
        if self.watchdog.is_some() {
            edits.push(self.watchdog_record(seen, result));
        } else if let Some(result) = result {
            let value = format!("{} {result}", seen.facts.now.text());
            edits.push(edit::set_in_node(&seen.facts.cib, &self.node, ATTRIBUTE, &value));
            edits.push(self.wiring_record(seen, result));
        }
        self.phase = Phase::Released { was_fenced: self.phase != Phase::Draining };

        let WayBack { bans, cleanups, note } = seen.way_back(&self.baseline, &self.node);
        let action = Action::new(format!("Returning {} to its previous state{note}", self.node))
            .edit(edit::all(edits.into_iter().chain(bans)));
        Action { requests: cleanups, ..action }.into()
    }
}

impl Stored for FenceDrill {
    const TAG: &'static str = "drill";
}

impl Kind for FenceDrill {
    fn name(&self) -> &'static str {
        "drill"
    }

    fn title(&self) -> String {
        let subject = if self.watchdog.is_some() { "watchdog" } else { "fence" };
        format!("{subject} drill of {}", self.node)
    }

    fn claims(&self) -> Claims {
        Claims::to_drain([&self.node])
    }

    fn rights(&self, cib: &Doc) -> Result<Vec<Request>, Failure> {
        let result = edit::set_in_node(cib, &self.node, ATTRIBUTE, "passed");
        Ok(vec![write(edit::standby(cib, &self.node, true)), write(result), self.fence_request()])
    }

    fn is_new(&self) -> bool {
        self.phase == Phase::New
    }

    fn step(&mut self, seen: &Observation<'_>, age: Age) -> Result<Step, Failure> {
        if let Some(victim) = self.wrong_victim(seen).cloned() {
            return self.restore_victim(seen, age, victim);
        }

        match self.phase {
            Phase::New => self.drain(seen),
            Phase::Draining => self.fence_when_drained(seen),
            Phase::Fencing if self.watchdog.is_some() => self.await_expiry(seen),
            Phase::Fencing => self.await_fence(seen, age),
            Phase::Rejoining => self.await_return(seen),
            Phase::Released { .. } if is_settling(seen, age) => Ok(Step::wait(SETTLE_S, UNSETTLED)),
            Phase::Released { .. } => {
                Ok(Step::Done(self.with_outage(seen, self.passed().to_string())))
            }
        }
    }

    fn undo(
        &mut self,
        seen: &Observation<'_>,
        age: Age,
        failure: &Failure,
    ) -> Result<Step, Failure> {
        let Phase::Released { was_fenced } = self.phase else {
            if let Some(victim) = self.wrong_victim(seen).cloned() {
                return match self.restore_victim(seen, age, victim) {
                    Ok(step @ Step::Act(_)) => Ok(step),
                    _ => Ok(self.release(seen, Some(&DrillResult::Failed(self.miswiring(seen))))),
                };
            }

            // A fence cannot be withdrawn, and resources must not return just before it.
            let limit_s = match self.fences(seen).last().map(|fence| &fence.state) {
                _ if self.may_yet_expire(seen) => watchdog::EXPIRY_S,
                Some(State::Pending) => FENCE_S,
                // The next procedure must see that the node is down.
                Some(State::Done) if seen.facts.ring == self.ring => LOSS_NOTICED_S,
                Some(_) => 0,
                None => 3,
            };
            if self.phase == Phase::Fencing && age.elapsed.as_secs() < limit_s {
                return Ok(Step::wait(limit_s, "the fence did not end"));
            }
            if self.phase == Phase::Draining || failure.cause == Cause::Cancelled {
                return Ok(self.release(seen, None));
            }
            return Ok(self.release(seen, Some(&DrillResult::Failed(failure.reason.clone()))));
        };

        if is_settling(seen, age) {
            return Ok(Step::wait(SETTLE_S, UNSETTLED));
        }

        let node = &self.node;
        let observed = match (was_fenced, seen.online.contains(node)) {
            (_, false) => format!("{node} is not online: start it"),
            (true, true) => format!("{node} is up and can run resources again"),
            (false, true) => format!("{node} was not fenced and can run resources as before"),
        };
        Ok(Step::Done(self.with_outage(seen, observed)))
    }

    fn figures(&self) -> BTreeMap<String, u64> {
        [(FENCED_MS.to_owned(), self.fenced_ms), (BACK_MS.to_owned(), self.back_ms)].into()
    }
}
