//! The way back, after the last step or after a surprise: the original placement, and nothing left behind. Only a service
//! that no longer works on its own node ends in a [refuge](super::refuge).
//!
//! Each wait here gives up by itself and goes on. The engine's own time limits and its guard would end the procedure
//! instead, and leave the constraints in place.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::drill_client::STEADY;
use crm_api::Request;
use crm_api::drill::Order;
use serde::{Deserialize, Serialize};

use super::clients::Finding;
use super::plan::{Event, Method, Unit};
use super::report::{StepResult, Verdict};
use super::{Drill, Part, Phase, Switch, foresight, pins};
use crate::edit;
use crate::guard::BRIEF_WAIT_S;
use crate::guard::Objection;
use crate::observation::Observation;
use crate::step::{Action, Age, Cause, Failure, Step};

/// How long a fault that has been ordered may take to show.
pub(super) const EFFECT_S: u64 = 10;
/// How long the ending waits while a node is missing that the drill has not taken down. Its recovery is not ours to
/// wait for, and the drill's claim keeps the operator from other planned work.
const FOREIGN_FAULT_S: u64 = 60;
/// After so long without an action, as in a restored backup, the placement of that time means nothing any more.
const ABANDONED_MS: u64 = 3_600_000;

/// The state of the return.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Way {
    /// A fault may be on its way.
    expects_fault: bool,
    /// The nodes that the drill has taken down, and that should come back.
    awaited: BTreeSet<String>,
    /// The units whose move home has been tried.
    tried: BTreeSet<String>,
    /// The unit that is being moved.
    moving: Option<String>,
    /// The part has failed, or belongs to the step that has.
    undoes_part: Option<Failure>,
}

/// A wait that never fails; `None` once its time is up.
pub(super) fn patiently(age: Age, limit_s: u64) -> Option<Step> {
    (age.elapsed.as_secs() < limit_s).then(|| Step::wait(u64::MAX, "it did not end"))
}

impl<S: Switch> Drill<S> {
    /// `idle_ms` is the time since the latest action.
    pub(super) fn end(
        &mut self,
        seen: &Observation<'_>,
        age: Age,
        failure: Option<&Failure>,
        idle_ms: u64,
    ) -> Step {
        match self.phase.clone() {
            Phase::Returning(way) => self.return_home(seen, age, way),
            Phase::Collecting => self.collect(seen, age),
            Phase::Confirming => self.conclude(seen, age),
            Phase::Ended => match patiently(age, BRIEF_WAIT_S) {
                Some(wait) if !seen.is_idle() => wait,
                _ => Step::Done(self.whereabouts(seen)),
            },
            _ => self.turn_back(seen, failure, idle_ms),
        }
    }

    /// Records the failure, and lifts the ban at once: it may be all that keeps a service from running.
    fn turn_back(
        &mut self,
        seen: &Observation<'_>,
        failure: Option<&Failure>,
        idle_ms: u64,
    ) -> Step {
        let mut way = Way { expects_fault: self.phase == Phase::Noticing, ..Way::default() };
        self.report.verdict = Verdict::Passed;
        if let Some(failure) = failure {
            self.record_failure(seen, failure);
            way.undoes_part = Some(failure.clone());
        }

        // A node that has had its time, or whose fence has failed its test, is not waited for again.
        let is_cancelled = failure.is_some_and(|failure| failure.cause == Cause::Cancelled);
        let has_timed_out = failure.is_some_and(|failure| failure.cause == Cause::Timeout);
        if let Some(course) = &self.course
            && (is_cancelled
                || self.left_off.is_some()
                || (course.event.is_node_failure() && !has_timed_out))
        {
            way.awaited.clone_from(&course.expectation.lost);
        }
        if idle_ms > ABANDONED_MS {
            self.left_off = None;
            way.tried = self.plan.units.iter().map(|unit| unit.name.clone()).collect();
            self.touched.clear();
            self.broken.clear();
        }
        self.note_broken(seen);

        self.phase = Phase::Returning(way);
        let action =
            Action::new(if failure.is_some() { "Stopping the drill" } else { "Ending the drill" });
        let needs_pins = pins::exist(&seen.facts.cib) || !self.refugees(seen).is_empty();
        if needs_pins && idle_ms <= ABANDONED_MS {
            return action.edit(self.gentle_pins(seen)).into();
        }
        action.edit(pins::remove()).into()
    }

    fn record_failure(&mut self, seen: &Observation<'_>, failure: &Failure) {
        let verdict =
            if failure.cause == Cause::Cancelled { Verdict::Interrupted } else { Verdict::Failed };
        self.report.verdict = verdict;
        self.report.reason = Some(failure.reason.clone());

        let culprit = self
            .unexpected_failure(seen)
            .map(|failure| (failure.resource.clone(), failure.node.clone()));
        let is_measured = self.phase == Phase::Measuring
            && self.round.as_ref().is_some_and(|round| round.has_ended(seen));
        if is_measured {
            self.record_measurements(seen);
        }
        if self.course.is_none() {
            self.round = None;
        }

        if let Some(result) = self.result() {
            result.verdict = verdict;
            result.reason = Some(failure.reason.clone());
            result.culprit = culprit;
        }
    }

    /// Keeps what runs where it is, and sends the rest home. Nothing is tied to a node on which it has failed, although it
    /// may be running there between two crashes.
    fn gentle_pins(&self, seen: &Observation<'_>) -> cib_store::Operation {
        let preferences = pins::keeping(&self.plan, seen, |unit| {
            if let Some(refuge) = self.refuge(seen, unit) {
                return Some(refuge);
            }

            let has_failed_on = |node: &str| {
                let mut failures = seen.failures.iter().filter(|failure| failure.node == node);
                failures.any(|failure| unit.contains(&failure.lineage))
            };
            let mut nodes = unit.node(seen).into_iter().chain([unit.home.as_str()]);
            nodes.find(|node| !has_failed_on(node))
        });

        // A preference would lose against the user's own, or against stickiness.
        let mut edits = vec![preferences];
        for unit in self.refugees(seen).into_iter().filter(|unit| unit.switches.is_none()) {
            edits.push(pins::banning(&self.plan, seen, unit));
        }
        edit::all(edits)
    }

    /// Sends the units elsewhere that have just turned out not to work where they were to end.
    fn change_course(
        &mut self,
        seen: &Observation<'_>,
        units: Vec<String>,
        way: &mut Way,
    ) -> Option<Step> {
        let has_failed_at_home = |name: &&String| {
            self.plan
                .unit(name)
                .is_some_and(|unit| self.broken.contains(&(unit.name.clone(), unit.home.clone())))
        };
        let names = Vec::from_iter(units.iter().filter(has_failed_at_home).cloned());
        if names.is_empty() {
            return None;
        }

        way.tried.retain(|name| !names.contains(name));
        let note = format!("Looking for a node on which {} works", names.join(" and "));
        Some(Action::new(note).edit(self.gentle_pins(seen)).into())
    }

    /// A pin may be older than a failure, and would send its service back to the broken node once that is cleared.
    fn clean_up_in_place(&mut self, seen: &Observation<'_>, age: Age) -> Option<Step> {
        match self.clean_up(seen, age)? {
            Step::Act(action) if pins::exist(&seen.facts.cib) => {
                Some(action.edit(self.gentle_pins(seen)).into())
            }
            step => Some(step),
        }
    }

    fn return_home(&mut self, seen: &Observation<'_>, age: Age, mut way: Way) -> Step {
        let newly_broken = self.note_broken(seen);
        let step = self
            .change_course(seen, newly_broken, &mut way)
            .or_else(|| self.power_on(seen, age))
            .or_else(|| self.follow_part(seen, age, &mut way))
            .or_else(|| self.end_move(seen, age, &mut way))
            .or_else(|| self.await_rest(seen, age, &way))
            .or_else(|| self.clean_up_in_place(seen, age))
            .or_else(|| self.await_nodes(seen, age, &way))
            .or_else(|| self.move_home(seen, age, &mut way));
        if let Some(step) = step {
            way.expects_fault &= !matches!(step, Step::Act(_));
            self.phase = Phase::Returning(way);
            return step;
        }

        let whereabouts = self.whereabouts(seen);
        let now_ms = self.report.took_ms;
        let since_cause_ms =
            self.course.as_ref().map(|course| now_ms.saturating_sub(course.caused_at_ms));
        if let Some(result) = self.result() {
            result.aftermath = Some(whereabouts);

            // The clients have ended unserved, or there are none.
            if result.clients.is_empty()
                || result.clients.iter().any(|client| client.measurement.unserved.is_some())
            {
                let is_outage = result.forecast.is_some()
                    && result.verdict == Verdict::Failed
                    && !result.event.takes_node_down();
                result.downtime_ms = if is_outage { since_cause_ms } else { None };
            }
        }

        let grace_s = self.grace_s(self.touched_units());
        if let Some(round) = &mut self.round {
            round.release();
            round.finish(grace_s);
        }
        self.phase = Phase::Collecting;
        Action::new("The cluster is at rest").request(Request::Drill(Order::StepEnds)).into()
    }

    /// Lets a switchover or a test of the fencing finish, or undoes it.
    fn follow_part(&mut self, seen: &Observation<'_>, age: Age, way: &mut Way) -> Option<Step> {
        let kind = self.part.as_mut()?.kind();
        let step = match &way.undoes_part {
            Some(_) if kind.is_new() => Ok(Step::Done(String::new())),
            Some(failure) => kind.undo(seen, age, failure),
            None => kind.step(seen, age),
        };

        let failure = match step {
            Ok(Step::Act(mut action)) => {
                match action.disruption.take().map(|what| seen.guard.objections(&what)) {
                    Some(objections) if !objections.is_empty() => {
                        if let Some(wait) = await_objections(age, &objections) {
                            return Some(wait);
                        }
                        Some(Cause::Refused.because(crate::guard::listed(&objections)))
                    }
                    _ => return Some(Step::Act(action)),
                }
            }
            Ok(Step::Wait { limit_s, failure } | Step::Stalled { limit_s, failure }) => {
                if let Some(wait) = patiently(age, limit_s.max(BRIEF_WAIT_S)) {
                    return Some(wait);
                }
                Some(failure)
            }
            Ok(Step::Done(_)) => None,
            Err(failure) => Some(failure),
        };

        if let (Some(failure), None) = (failure, &way.undoes_part) {
            let note = format!("The switchover has failed: {}", failure.reason);
            way.undoes_part = Some(failure);
            return Some(Action::new(note).into());
        }

        let note = match self.part.take() {
            Some(Part::Fence(_)) => "The test of the fencing has ended",
            _ => "The switchover has ended",
        };
        Some(Action::new(note).into())
    }

    /// Lifts the ban of a move home as soon as that has ended, has failed, or has lost its node.
    fn end_move(&mut self, seen: &Observation<'_>, age: Age, way: &mut Way) -> Option<Step> {
        let unit = self.plan.unit(way.moving.as_deref()?)?;
        let is_working = unit.resources.iter().any(|resource| seen.busy.contains(&resource.id));
        if is_working
            && !seen.is_in_flux
            && let Some(wait) = patiently(age, self.plan.timeout_s)
        {
            return Some(wait);
        }

        // An instance may become promotable only some seconds after the demotion.
        let destination = self.destination(seen, unit);
        let has_failed = seen
            .failures
            .iter()
            .any(|failure| failure.node == destination && unit.contains(&failure.lineage));
        if unit.node(seen).is_none()
            && !has_failed
            && seen.online.contains(destination)
            && let Some(wait) = patiently(age, BRIEF_WAIT_S)
        {
            return Some(wait);
        }

        let note = format!("The move of {} has ended", unit.name);
        way.moving = None;
        Some(Action::new(note).edit(self.gentle_pins(seen)).into())
    }

    fn await_rest(&self, seen: &Observation<'_>, age: Age, way: &Way) -> Option<Step> {
        let is_unnoticed =
            self.course.as_ref().is_some_and(|course| course.ring == seen.facts.ring);
        if way.expects_fault
            && is_unnoticed
            && let Some(wait) = patiently(age, EFFECT_S)
        {
            return Some(wait);
        }

        let is_fencing =
            seen.facts.fences.iter().any(|fence| fence.state == crm_fencer::State::Pending);
        if seen.is_idle() && !is_fencing {
            return None;
        }
        let has_foreign_fault =
            self.before.online.difference(&seen.online).any(|node| !way.awaited.contains(node));
        patiently(age, if has_foreign_fault { FOREIGN_FAULT_S } else { self.plan.timeout_s })
    }

    /// Waits for the nodes that the drill has taken down, and for the standbys on which a switchover depends.
    fn await_nodes(&self, seen: &Observation<'_>, age: Age, way: &Way) -> Option<Step> {
        if !way.awaited.is_subset(&seen.online) {
            return patiently(age, self.plan.timeout_s);
        }

        let is_whole = self.before.online.is_subset(&seen.online);
        let is_redundant = self.before.redundancy.missing_in(&seen.redundancy).is_none();
        let has_work_left = self
            .plan
            .units
            .iter()
            .any(|unit| unit.switches.is_some() && self.is_astray(seen, unit, way));
        if is_whole && !is_redundant && has_work_left {
            return patiently(age, self.plan.timeout_s);
        }
        None
    }

    /// Whether a unit runs away from a destination that could take it.
    fn is_astray(&self, seen: &Observation<'_>, unit: &Unit, way: &Way) -> bool {
        let destination = self.destination(seen, unit);
        let is_elsewhere = unit.node(seen).is_some_and(|node| node != destination);
        let may_move = unit.is_managed(seen) && !seen.in_standby.contains(destination);
        is_elsewhere && may_move && !way.tried.contains(&unit.name)
    }

    fn move_home(&mut self, seen: &Observation<'_>, age: Age, way: &mut Way) -> Option<Step> {
        if !seen.is_idle() {
            return None;
        }

        for unit in self.plan.units.clone() {
            let destination = self.destination(seen, &unit);
            let event = Event::Move { service: unit.name.clone(), to: destination.to_owned() };
            if !self.touched.contains(&unit.name)
                || !self.is_astray(seen, &unit, way)
                || foresight::expectation(&self.plan, seen, &event).is_err()
            {
                continue;
            }

            let disruption = foresight::disruption(&self.plan, seen, &event)?;
            let objections = seen.guard.objections(&disruption);
            if !objections.is_empty() {
                match await_objections(age, &objections) {
                    Some(wait) => return Some(wait),
                    None => continue,
                }
            }

            way.tried.insert(unit.name.clone());
            way.moving = Some(unit.name.clone());
            way.undoes_part = None;
            return Some(self.move_unit(seen, &unit.name, destination).into());
        }
        None
    }

    fn collect(&mut self, seen: &Observation<'_>, age: Age) -> Step {
        if let Some(round) = &mut self.round
            && !round.has_ended(seen)
            && let Some(wait) = patiently(age, round.finish(0))
        {
            return wait;
        }

        self.record_measurements(seen);
        self.course = None;
        let patience_s = self.grace_s(self.touched_units());
        self.round =
            Some(self.single_round(seen, self.usable.iter().copied()).with_patience(patience_s));
        self.phase = Phase::Confirming;
        Action::new("Trying the clients once more").into()
    }

    /// Stores the report, and removes the constraints.
    fn conclude(&mut self, seen: &Observation<'_>, age: Age) -> Step {
        if let Some(round) = self.round.as_ref().filter(|round| !round.has_ended(seen))
            && let Some(wait) = patiently(age, round.first_answers_s())
        {
            return wait;
        }

        // A service that the ending has started gets the time to die of what its start has not noticed.
        if self.report.verdict != Verdict::Passed
            && let Some(wait) = patiently(age, STEADY.as_secs() + 1)
        {
            return wait;
        }

        let findings = self.round.take().map(|round| round.findings(seen)).unwrap_or_default();
        if let Some(step) = self.reconsider(seen, &findings) {
            return step;
        }

        self.note_last_round(&findings);
        let whereabouts = self.whereabouts(seen);
        for aftermath in self.report.steps.iter_mut().filter_map(|step| step.aftermath.as_mut()) {
            aftermath.clone_from(&whereabouts);
        }
        let bans = self.settle_refugees(seen);
        for slot in &self.usable {
            let method = &self.plan.probes[*slot].method;
            let error = match findings.get(slot) {
                Some(Ok(_)) => continue,
                Some(Err(error)) => error.as_str(),
                None => "its node did not answer",
            };
            self.report
                .remarks
                .push(format!("After the drill, {} failed: {error}.", method.title()));
            if let Method::Commits(writer) = method {
                self.report
                    .remarks
                    .push(format!("The next drill removes what is left of {}.", writer.place));
            }
        }

        for event in self.plan.events.iter().skip(self.next) {
            self.report.steps.push(StepResult::new(event, self.plan.title(event)));
        }
        self.phase = Phase::Ended;

        // A drill that was refused or cancelled before it has done anything leaves the last result standing.
        let has_result =
            |step: &StepResult| step.forecast.is_some() || step.verdict == Verdict::NotCaused;
        let report = if self.report.steps.iter().any(has_result) {
            self.report.write(&seen.facts.cib)
        } else {
            edit::NOTHING
        };
        let action = Action::new("Storing the result");
        let found = Request::Drill(Order::Found(self.take_findings(seen)));
        action.edit(edit::all([pins::remove(), bans, report])).request(found).into()
    }

    /// An outage that has outlasted its step's clients has ended only when these were served.
    fn note_last_round(&mut self, findings: &BTreeMap<usize, Finding>) {
        for (slot, finding) in findings {
            if let Some(name) = self.plan.probes[*slot].service.clone() {
                let error = self.last_errors.entry(name).or_default();
                *error = error.take().or(finding.clone().err());
            }
        }

        let waited_ms = findings.values().flatten().map(|one| one.waited_ms).max().unwrap_or(0);
        let is_open = |step: &&mut StepResult| {
            step.clients.iter().any(|one| one.measurement.unserved.is_some())
        };
        if let Some(step) = self.report.steps.iter_mut().rfind(is_open) {
            step.downtime_ms = step.downtime_ms.map(|ms| ms + waited_ms);
        }
    }

    /// Returns once more if a unit does not work where it has ended, and a better node is known. That happens at most once
    /// for each unit and node.
    fn reconsider(
        &mut self,
        seen: &Observation<'_>,
        findings: &BTreeMap<usize, Finding>,
    ) -> Option<Step> {
        let mut names = self.note_broken(seen);
        for (slot, finding) in findings {
            let probe = &self.plan.probes[*slot];
            let unit = probe.service.as_deref().and_then(|name| self.plan.unit(name)).cloned();
            if let (Err(error), Some(unit)) = (finding, unit)
                && let Some(node) = unit.node(seen)
            {
                let reason = format!("{} failed: {error}", probe.method.title());
                if self.note_failure(&unit, &unit.services, (node, &reason)) {
                    names.push(unit.name);
                }
            }
        }

        let refugees = self.refugees(seen);
        let name =
            refugees.iter().map(|unit| &unit.name).find(|name| names.contains(name))?.clone();
        if self.report.verdict == Verdict::Passed {
            self.report.verdict = Verdict::Failed;
            self.report.reason = Some(format!("{name} did not work after the last step"));
        }

        let mut way = Way::default();
        let step = self.change_course(seen, names, &mut way);
        self.phase = Phase::Returning(way);
        step
    }

    /// Where the units are that the drill has interrupted, as a clause.
    fn whereabouts(&self, seen: &Observation<'_>) -> String {
        let mut at_home = Vec::new();
        let mut others = Vec::new();
        for unit in self.touched_units() {
            let Unit { name, home, .. } = unit;
            match (unit.node(seen), self.last_errors.get(name)) {
                (None, _) => others.push(format!("{name} is not running")),
                (Some(node), Some(Some(error))) => {
                    others.push(format!("{name} runs on {node}, but is not served ({error})"))
                }
                (Some(node), _) if node != home => {
                    others.push(format!("{name} runs on {node}, and not on {home}"))
                }
                (_, Some(None)) => at_home.push(format!("{name} is back on {home}")),
                (_, None) => at_home.push(format!("{name} runs on {home} again")),
            }
        }
        others.extend(
            self.before.online.difference(&seen.online).map(|node| format!("{node} is not online")),
        );

        if !others.is_empty() {
            others.join("; ")
        } else if at_home.len() == 1 {
            at_home.remove(0)
        } else {
            "all services run where they ran before".to_owned()
        }
    }
}

/// Waits for objections that usually pass within seconds; `None` if they stand.
fn await_objections(age: Age, objections: &[Objection]) -> Option<Step> {
    if !objections.iter().all(Objection::is_brief) {
        return None;
    }
    patiently(age, BRIEF_WAIT_S)
}
