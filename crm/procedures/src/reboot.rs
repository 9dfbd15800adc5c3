//! A rolling reboot: drains one node at a time, runs a command, reboots it, and waits for redundancy.
//!
//! The state is one [`record`] in the CIB. Only the node whose turn it is advances it, so a reboot depends on
//! neither the operator's terminal nor the DC.
//!
//! Invariants:
//! - a node reboots only while it is in standby and empty, and the others are online and keep quorum;
//! - the next node is drained only after the cluster is as redundant as at the beginning;
//! - a drain that loses a service is undone;
//! - a phase is recorded before its action, so a node's command is never repeated unless the user resumes;
//! - nothing is started after a phase's deadline, so a restored old record reboots nothing.

mod observe;
pub mod record;

use serde::{Deserialize, Serialize};

use crate::claims::Claims;
use crate::redundancy::Redundancy;

/// How long after a deadline the node still has to record the failure itself.
const GRACE_PERIOD_S: u64 = 15;
/// How long a service may be lost before the drain is undone. The attribute that lets it start may be in flight.
const LOST_MAX_S: u64 = 3;

/// The progress of the current node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// Waiting until it is safe to drain the node.
    #[default]
    Checking,
    Draining,
    Command,
    /// Waiting until the node has another boot id than this one.
    Rebooting(String),
    /// The node is back; waiting for redundancy.
    Recovering,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reboot {
    pub id: u64,
    /// Increases with each write.
    pub revision: u64,
    pub done: Vec<String>,
    pub node: String,
    pub pending: Vec<String>,
    pub phase: Phase,
    /// The time limit of each phase.
    pub timeout_s: u64,
    /// The end of that time, in seconds since the epoch.
    pub deadline_s: u64,
    pub has_command: bool,
    /// Whether holds, limits and the outage of a service are accepted.
    pub is_forced: bool,
    pub baseline: Redundancy,
    /// The node was in standby before its turn, and stays so.
    pub was_standby: bool,
    pub waiting_for: Option<String>,
    pub failure: Option<String>,
    /// Since when the drain has left a service down. Earlier releases ignore this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_since_s: Option<u64>,
}

/// The cluster, as seen by the node whose turn it is.
#[derive(Clone, Debug, Default)]
pub struct Observation {
    pub now_s: u64,
    /// By how much another member's clock may be ahead. The next node and the tools judge the deadline too.
    pub clock_spread_s: u64,
    pub boot_id: String,
    pub is_standby: bool,
    pub redundancy: Redundancy,
    /// The cluster's outstanding actions, if it is not idle.
    pub busy: Option<String>,
    /// The resources on the node, if there are any.
    pub remaining: Option<String>,
    /// Why the node must not go down now, such as a loss of quorum.
    pub obstacle: Option<String>,
    /// Why draining the node needs force, such as a hold.
    pub objection: Option<String>,
    /// A service that is down, and that the cluster will not bring back while the node is in standby.
    pub lost: Option<String>,
    /// For the undoing of a failed drain.
    pub way_back: crate::observation::WayBack,
    /// The result of this phase's action, if this process has executed it.
    pub outcome: Option<Result<(), String>>,
}

/// The next thing for the node to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Wait,
    /// Replace the record, and change the node's standby in the same write.
    Save {
        next: Box<Reboot>,
        standby: Option<bool>,
    },
    /// Replace the record, and run the command if that write succeeds.
    RunCommand(Box<Reboot>),
    RebootHost,
    /// Replace the record, end the standby in the same write, and take [`Observation::way_back`].
    UndoDrain(Box<Reboot>),
    /// Delete the record.
    Finish,
}

impl Reboot {
    pub fn step(&self, seen: &Observation) -> Step {
        if self.failure.is_some() {
            return Step::Wait;
        }
        if let Some(Err(reason)) = &seen.outcome {
            return self.fail(seen, reason.clone());
        }
        if seen.now_s > self.deadline_s {
            return self.fail(seen, self.timed_out());
        }
        let lacking = || self.baseline.missing_in(&seen.redundancy).or(seen.busy.clone());
        let latest_s = seen.now_s.saturating_add(seen.clock_spread_s);
        let enter = |phase| self.in_phase(phase, latest_s);
        let reboot = || save(enter(Phase::Rebooting(seen.boot_id.clone())), None);
        match &self.phase {
            Phase::Checking => {
                let objection = seen.objection.clone().filter(|_| !self.is_forced);
                let next = Reboot { was_standby: seen.is_standby, ..enter(Phase::Draining) };
                let drain = save(next, (!seen.is_standby).then_some(true));
                self.unless(seen.obstacle.clone().or_else(lacking).or(objection), drain)
            }
            Phase::Rebooting(before) if *before != seen.boot_id => {
                save(enter(Phase::Recovering), self.end_standby(seen))
            }
            Phase::Recovering => self.unless(lacking(), self.next_node(latest_s)),
            Phase::Rebooting(_) if seen.outcome.is_some() => Step::Wait,
            _ if !seen.is_standby => {
                let failure = Some(format!("{} was taken out of standby", self.node));
                save(Reboot { failure, ..enter(Phase::Checking) }, None)
            }
            Phase::Draining
                if !self.is_forced && (seen.lost.is_some() || self.lost_since_s.is_some()) =>
            {
                self.watch_lost_service(seen)
            }
            Phase::Draining if self.has_command => {
                self.unless(self.danger(seen), Step::RunCommand(Box::new(enter(Phase::Command))))
            }
            Phase::Draining => self.unless(self.danger(seen), reboot()),
            Phase::Command if seen.outcome.is_some() => reboot(),
            Phase::Command => {
                self.fail(seen, format!("the command was interrupted on {}", self.node))
            }
            // The command may have taken long, so check again. Clear an old reason first: it would be
            // reported if the node did not return.
            Phase::Rebooting(_) if self.waiting_for.is_some() => {
                self.unless(self.danger(seen), reboot())
            }
            Phase::Rebooting(_) => self.unless(self.danger(seen), Step::RebootHost),
        }
    }

    fn watch_lost_service(&self, seen: &Observation) -> Step {
        let Some(lost) = &seen.lost else {
            return save(Reboot { lost_since_s: None, ..self.clone() }, None);
        };
        match self.lost_since_s {
            None => {
                let waiting_for = Some(lost.clone());
                save(Reboot { lost_since_s: Some(seen.now_s), waiting_for, ..self.clone() }, None)
            }
            Some(since_s) if seen.now_s.abs_diff(since_s) < LOST_MAX_S => Step::Wait,
            Some(_) => {
                self.fail(seen, format!("{} could not be drained: without it, {lost}", self.node))
            }
        }
    }

    pub fn claims(&self) -> Claims {
        Claims::to_drain(self.pending.iter().chain([&self.node]))
    }

    /// Why the reboot has stopped. A node that does not return cannot record that itself.
    pub fn failure_at(&self, now_s: u64) -> Option<String> {
        let is_overdue = now_s > self.deadline_s.saturating_add(GRACE_PERIOD_S);
        self.failure.clone().or_else(|| is_overdue.then(|| self.timed_out()))
    }

    /// Retries the phase that failed.
    #[must_use]
    pub fn resumed(&self, now_s: u64) -> Reboot {
        let phase = if self.phase == Phase::Command { Phase::Draining } else { self.phase.clone() };
        Reboot { failure: None, ..self.in_phase(phase, now_s) }
    }

    /// Whether the node is in standby because of this reboot.
    pub fn holds_standby(&self) -> bool {
        !self.was_standby && !matches!(self.phase, Phase::Checking | Phase::Recovering)
    }

    /// The node's current step, or the failure and its remedy.
    pub fn describe(&self, now_s: u64) -> String {
        let title = format!("Reboot of {}", self.position());
        if let Some(failure) = self.failure_at(now_s) {
            let standby = if self.holds_standby() { " The node stays in standby." } else { "" };
            return format!(
                "{title} failed: {failure}.{standby} Fix the cause and run 'systole node reboot --resume', or \
                 run 'systole node reboot --cancel'."
            );
        }
        format!("{title}: {}", self.activity())
    }

    /// The current node, and its place among all.
    pub(crate) fn position(&self) -> String {
        let number = self.done.len() + 1;
        format!("{} ({number} of {})", self.node, number + self.pending.len())
    }

    pub(crate) fn activity(&self) -> String {
        let activity = match (&self.phase, &self.waiting_for) {
            (Phase::Checking, None) => "checking the cluster",
            (Phase::Checking | Phase::Rebooting(_), Some(_)) => "waiting until it is safe",
            (Phase::Draining, _) => "moving its resources",
            (Phase::Command, _) => "running the command",
            (Phase::Rebooting(_), None) => "rebooting",
            (Phase::Recovering, _) => "waiting for redundancy",
        };
        let reason =
            self.waiting_for.as_ref().map(|reason| format!(" ({reason})")).unwrap_or_default();
        format!("{activity}{reason}")
    }

    fn danger(&self, seen: &Observation) -> Option<String> {
        let outage = || self.baseline.outage_in(&seen.redundancy, self.is_forced);
        seen.obstacle.clone().or(seen.remaining.clone()).or(seen.busy.clone()).or_else(outage)
    }

    fn unless(&self, reason: Option<String>, step: Step) -> Step {
        match reason {
            None => step,
            reason if reason == self.waiting_for => Step::Wait,
            waiting_for => save(Reboot { waiting_for, ..self.clone() }, None),
        }
    }

    fn in_phase(&self, phase: Phase, now_s: u64) -> Reboot {
        Reboot {
            phase,
            deadline_s: now_s.saturating_add(self.timeout_s),
            waiting_for: None,
            lost_since_s: None,
            ..self.clone()
        }
    }

    fn next_node(&self, now_s: u64) -> Step {
        if self.pending.is_empty() {
            return Step::Finish;
        }
        let mut next = self.in_phase(Phase::Checking, now_s);
        next.done.push(std::mem::replace(&mut next.node, next.pending.remove(0)));
        save(next, None)
    }

    fn end_standby(&self, seen: &Observation) -> Option<bool> {
        (seen.is_standby && !self.was_standby).then_some(false)
    }

    /// A node that could not be drained gets its resources back. Later, it may be half upgraded.
    fn fail(&self, seen: &Observation, reason: String) -> Step {
        let failed = Reboot { failure: Some(reason), ..self.clone() };
        match self.phase {
            Phase::Draining if self.end_standby(seen).is_some() => {
                let failure = failed.failure.clone().map(|reason| reason + &seen.way_back.note);
                Step::UndoDrain(Box::new(Reboot { phase: Phase::Checking, failure, ..failed }))
            }
            Phase::Draining => save(Reboot { phase: Phase::Checking, ..failed }, None),
            _ => save(failed, None),
        }
    }

    fn timed_out(&self) -> String {
        let (node, seconds) = (&self.node, self.timeout_s);
        let what = match (&self.phase, &self.waiting_for) {
            (Phase::Checking, None) => format!("{node} is offline: it did not begin"),
            (Phase::Checking | Phase::Draining, _) => format!("{node} could not be drained"),
            (Phase::Command, _) => format!("the command did not finish on {node}"),
            (Phase::Rebooting(_), None) => format!("{node} did not reboot and rejoin"),
            (Phase::Rebooting(_), Some(_)) => format!("it did not become safe to reboot {node}"),
            (Phase::Recovering, _) => {
                format!("after the reboot of {node}, redundancy did not return")
            }
        };
        let reason =
            self.waiting_for.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
        format!("{what} within {seconds} s{reason}")
    }
}

fn save(next: Reboot, standby: Option<bool>) -> Step {
    Step::Save { next: Box::new(next), standby }
}
