//! The way forward: one step after another, until the plan is done or something unexpected happens.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cib_model::crash_loop::PROBATION;
use cib_model::drill_client::{LASTING, STEADY};
use cib_model::moves;
use common_text::command;
use crm_api::Request;
use crm_api::drill::{CUT_MAX_S, Fault, Order};
use crm_fencer::State;

use super::clients::{self, FIRST_ANSWERS_S, Round};
use super::evidence::{MONITOR_INTERVAL_MAX, MONITOR_MARGIN};
use super::plan::{Event, Method, Unit};
use super::report::{self, Forecast, StepResult, Subject, Verdict};
use super::{Before, Course, Drill, Part, Phase, Switch, foresight, pins};
use crate::guard::Expectation;
use crate::kinds::FenceDrill;
use crate::observation::{FailedOperation, Observation};
use crate::step::{Action, Age, Cause, Failure, Step};

/// How long the cluster may take to come to rest before a step.
const REST_S: u64 = 60;
/// How long a fault may go unnoticed. A process is watched, and Corosync's token timeout is some seconds.
const NOTICE_S: u64 = 60;
/// How long the forecast may doubt a node that has just returned. Its readiness and fence devices are checked anew, and a BMC
/// is slow while its host boots.
const CHECKS_S: u64 = 30;
/// How long a person may take to reach a host.
const PERSON_S: u64 = 600;
/// How long agents may take to set the attribute on which a start or promotion depends.
const ATTRIBUTE_S: u64 = 30;
/// A cut outlasts the forecast recovery by this much, so that it does not end just before a slow fence.
const CUT_MARGIN_S: u64 = 20;

fn failed(reason: impl Into<String>) -> Failure {
    Cause::Failed.because(reason)
}

impl<S: Switch> Drill<S> {
    pub(super) fn advance(&mut self, seen: &Observation<'_>, age: Age) -> Result<Step, Failure> {
        match self.phase {
            Phase::New => return Ok(self.begin(seen)),
            Phase::Returning(_) | Phase::Collecting | Phase::Confirming | Phase::Ended => {
                return Ok(self.end(seen, age, None, 0));
            }
            _ => self.ensure_no_surprise(seen)?,
        }

        let Some(course) = self.course.clone() else {
            if self.phase == Phase::TryingClients {
                return self.sort_out_clients(seen);
            }
            return self.choose(seen, age);
        };
        match self.phase {
            Phase::StartingClients => self.cause(seen, &course.event),
            Phase::Noticing => self.await_notice(seen, &course),
            Phase::Recovering => self.await_recovery(seen, age, &course),
            Phase::Measuring => self.await_measurements(seen, &course),
            _ => self.await_redundancy(seen, age, &course),
        }
    }

    fn begin(&mut self, seen: &Observation<'_>) -> Step {
        if !seen.is_idle() {
            return restless();
        }

        self.before = Before {
            online: seen.online.clone(),
            in_standby: seen.in_standby.clone(),
            redundancy: seen.redundancy.clone(),
            failures: seen.failures.iter().map(|failure| failure.id.clone()).collect(),
            fail_counts: seen.fail_counts.clone(),
            moves: self.moves(seen).into_keys().collect(),
        };
        self.report.began_s = seen.facts.now.seconds;
        self.report.took_ms = 0;
        self.report.remarks.clone_from(&self.plan.remarks);
        self.report.untested.clone_from(&self.plan.untested);
        self.report.nodes = report::cluster_nodes(&seen.facts.cib);
        self.report.origin = Some(report::Origin::of(seen.facts, &self.plan.scope));
        self.baselines.nodes = self.report.nodes.union(&seen.online).cloned().collect();

        self.round = Some(self.single_round(seen, 0..self.plan.probes.len()));
        self.phase = Phase::TryingClients;
        Action::new("Trying the clients").into()
    }

    /// A client that is not served beforehand could only blame the failover for a site's firewall.
    fn sort_out_clients(&mut self, seen: &Observation<'_>) -> Result<Step, Failure> {
        let Some(round) = self.round.take_if(|round| round.has_ended(seen)) else {
            return Ok(Step::wait(FIRST_ANSWERS_S, "the clients did not answer"));
        };

        for (slot, finding) in round.findings(seen) {
            let (method, node) = (&self.plan.probes[slot].method, &round.clients[&slot]);
            match (finding, method) {
                (Ok(measurement), _) => {
                    self.usable.insert(slot);
                    if let Some(baseline) = measurement.baseline {
                        self.note_baseline(slot, baseline);
                    }
                }
                (Err(error), Method::Command(_)) => {
                    let reason = format!("your command fails on {node} before the first step: {error}");
                    return Err(Cause::Refused.because(reason));
                }
                (Err(error), _) => self.report.untested.push(format!(
                    "The drill did without {}, which failed on {node} before the first step: {error}.",
                    method.title()
                )),
            }
        }

        self.phase = Phase::Choosing;
        let note =
            format!("Clients that are served: {} of {}", self.usable.len(), self.plan.probes.len());
        Ok(Action::new(note).into())
    }

    fn ensure_no_surprise(&self, seen: &Observation<'_>) -> Result<(), Failure> {
        // The test of the fencing knows more about that loss.
        if matches!(&self.part, Some(Part::Fence(drill)) if drill.wrong_victim(seen).is_some()) {
            return Ok(());
        }

        // A member that is not online may only be joining a new DC.
        let caused = if self.phase == Phase::StartingClients { None } else { self.course.as_ref() };
        for node in self.before.online.iter().filter(|node| seen.facts.is_absent(node)) {
            if !caused.is_some_and(|course| course.expectation.lost.contains(node)) {
                return Err(failed(format!("{node} has left the cluster unexpectedly")));
            }
        }

        if let Some(change) = self.change_by_operator(seen) {
            return Err(Cause::Cancelled.because(change));
        }
        match self.unexpected_failure(seen) {
            Some(failure) => Err(failed(failure.description.clone())),
            None => Ok(()),
        }
    }

    /// The constraints of `resource move` and `resource ban` on the units, each with the name of its unit.
    fn moves(&self, seen: &Observation<'_>) -> BTreeMap<String, &str> {
        let constraints = cib_model::section(seen.facts.cib.root(), "constraints");
        let mut found = BTreeMap::new();
        for constraint in constraints.into_iter().flat_map(|all| all.children()) {
            let [id, resource, node] =
                ["id", "rsc", "node"].map(|name| constraint.attr(name).unwrap_or_default());
            let is_about = |unit: &&Unit| {
                unit.contains(&[resource.to_owned()])
                    || unit.services.iter().any(|own| own == resource)
            };
            if (id.starts_with(moves::BAN_PREFIX) || id.starts_with(moves::PREFER_PREFIX))
                && let Some(unit) = self.plan.units.iter().find(is_about)
            {
                found.insert(format!("{id} {node}"), unit.name.as_str());
            }
        }
        found
    }

    /// Together with the drill's ban, a standby or another ban would leave a service no node. Maintenance would falsify the times.
    fn change_by_operator(&self, seen: &Observation<'_>) -> Option<String> {
        let drained = self.course.as_ref().and_then(|course| match &course.event {
            Event::FenceTest { node } | Event::WatchdogTest { node } => Some(node),
            _ => None,
        });
        let mut in_standby = seen.in_standby.difference(&self.before.in_standby);
        if let Some(node) = in_standby.find(|node| Some(*node) != drained) {
            return Some(format!("{node} was put into standby"));
        }

        if let Some((_, name)) =
            self.moves(seen).into_iter().find(|(id, _)| !self.before.moves.contains(id))
        {
            return Some(format!("{name} was moved or banned by hand"));
        }

        let unit = self.plan.units.iter().find(|unit| !unit.is_managed(seen))?;
        Some(format!("{} was put into maintenance, or unmanaged", unit.name))
    }

    pub(super) fn unexpected_failure<'a>(
        &self,
        seen: &'a Observation<'_>,
    ) -> Option<&'a FailedOperation> {
        seen.failures.iter().find(|failure| self.is_unexpected(failure))
    }

    pub(super) fn is_unexpected(&self, failure: &FailedOperation) -> bool {
        let is_expected = match &self.course {
            Some(Course { event: Event::Kill { resource, .. }, .. }) => {
                failure.action == "monitor" && failure.resource == *resource
            }
            // Other nodes' monitors may notice the loss, as those of a remote node's connection do.
            Some(Course { event, expectation, .. }) if event.takes_node_down() => {
                failure.action == "monitor"
                    || (event.is_node_failure() && expectation.lost.contains(&failure.node))
            }
            _ => false,
        };
        !is_expected && !self.before.failures.contains(&failure.id)
    }

    fn choose(&mut self, seen: &Observation<'_>, age: Age) -> Result<Step, Failure> {
        if !seen.is_idle() {
            return Ok(restless());
        }
        while self.plan.events.get(self.next).is_some_and(|event| self.is_needless(seen, event)) {
            self.next += 1;
        }
        let Some(event) = self.plan.events.get(self.next).cloned() else {
            let mut results = self.report.steps.iter();
            return match results.find(|result| result.verdict == Verdict::NotCaused) {
                Some(StepResult { title, reason, .. }) => Err(failed(format!(
                    "it is not safe that {title}: {}",
                    reason.as_deref().unwrap_or_default()
                ))),
                None => match self.final_complaint() {
                    Some(complaint) => Err(failed(complaint)),
                    None => Ok(self.end(seen, age, None, 0)),
                },
            };
        };

        // A failure must meet the cluster as it is configured.
        if !matches!(event, Event::Move { .. }) && pins::exist(&seen.facts.cib) {
            return Ok(Action::new("Removing the drill's constraints").edit(pins::remove()).into());
        }

        self.next += 1;
        let mut result = StepResult::new(&event, self.plan.title(&event));
        match self.foresee(seen, &event) {
            Ok(expectation) => {
                result.bystanders = self.plan.bystanders(&event, &expectation);
                self.report.steps.push(result);
                Ok(self.start_clients(seen, event, expectation))
            }
            Err(_) if self.has_restarted_a_node() && age.elapsed.as_secs() < CHECKS_S => {
                Ok(Step::wait(2 * CHECKS_S, "the checks of a restarted node did not end"))
            }
            Err(reason) => {
                let note = format!("Not caused: {}, because {reason}", result.title);
                result.verdict = Verdict::NotCaused;
                result.reason = Some(reason);
                self.report.steps.push(result);
                Ok(Action::new(note).into())
            }
        }
    }

    fn has_restarted_a_node(&self) -> bool {
        let mut passed = self.report.steps.iter().filter(|step| step.verdict == Verdict::Passed);
        passed.any(|step| step.event.takes_node_down())
    }

    /// After the failure of its node, a service may have returned by itself.
    fn is_needless(&self, seen: &Observation<'_>, event: &Event) -> bool {
        let Event::Move { service, to } = event else { return false };
        self.plan.unit(service).is_some_and(|unit| unit.node(seen) == Some(to))
    }

    /// The forecast, if it and the earlier steps allow the event.
    fn foresee(&self, seen: &Observation<'_>, event: &Event) -> Result<Expectation, String> {
        let expectation = foresight::expectation(&self.plan, seen, event)?;
        if matches!(event, Event::Move { .. }) {
            return Ok(expectation);
        }

        for unit in &self.plan.units {
            for node in
                unit.services.iter().filter_map(|service| expectation.successors.get(service))
            {
                let trial = Event::Move { service: unit.name.clone(), to: node.clone() };
                if *node != unit.home && !self.has_passed(&trial) {
                    return Err(format!("no step has shown that {} works on {node}", unit.name));
                }
            }
        }

        // A device that controls nothing would confirm the fence of a node that still runs its services.
        if event.is_node_failure() {
            for node in &expectation.lost {
                if !self.has_passed(&Event::FenceTest { node: node.clone() }) {
                    return Err(format!("no step has shown that {node} can be fenced"));
                }
            }
        }
        Ok(expectation)
    }

    pub(super) fn has_passed(&self, event: &Event) -> bool {
        self.report
            .steps
            .iter()
            .any(|result| result.event == *event && result.verdict == Verdict::Passed)
    }

    fn start_clients(
        &mut self,
        seen: &Observation<'_>,
        event: Event,
        expectation: Expectation,
    ) -> Step {
        let successor_of =
            |unit: &Unit| unit.services.iter().find_map(|name| expectation.successors.get(name));

        let (mut clients, mut at_home) = (BTreeMap::new(), BTreeSet::new());
        for slot in &self.usable {
            let probe = &self.plan.probes[*slot];
            let unit = probe.service.as_deref().and_then(|name| self.plan.unit(name));
            let successor = unit.and_then(successor_of).map(String::as_str);
            if unit.is_some() && successor.is_none() && !event.takes_node_down() {
                continue;
            }

            let present = unit.and_then(|unit| unit.node(seen));
            if unit.is_some_and(|unit| successor.or(present) == Some(&unit.home)) {
                at_home.insert(*slot);
            }
            let avoided = [successor.or(present).or(Some(event.node())), present];
            if let Some(node) = clients::node_for(seen, &probe.method, &expectation.lost, avoided) {
                clients.insert(*slot, node);
            }
        }

        let interrupted = self.plan.units.iter().filter(|unit| successor_of(unit).is_some());
        self.touched.extend(interrupted.map(|unit| unit.name.clone()));

        // The clients also outlast the return of the services, if the step fails.
        let limit_s = PERSON_S + 4 * self.plan.timeout_s;
        let mut round = Round::continuous(self.round_id(), clients, limit_s);
        round.at_home = at_home;
        self.round = Some(round);

        let mut nodes = expectation.lost.clone();
        nodes.insert(event.node().to_owned());
        nodes.extend(expectation.successors.values().cloned());
        let mark = Request::Drill(Order::StepBegins { nodes: Vec::from_iter(nodes) });

        let note = format!("Next: {}", self.plan.title(&event));
        self.course = Some(Course {
            event,
            expectation,
            ring: 0,
            caused_at_ms: 0,
            recovered_at_ms: 0,
            earlier_fences: Vec::new(),
        });
        self.cleanups.clear();
        self.phase = Phase::StartingClients;
        Action::new(note).request(mark).into()
    }

    fn cause(&mut self, seen: &Observation<'_>, event: &Event) -> Result<Step, Failure> {
        self.ensure_clients_run(seen)?;
        if self.round.as_ref().is_some_and(|round| !round.has_begun(seen)) {
            return Ok(Step::wait(FIRST_ANSWERS_S, "the clients were not served"));
        }

        // The cluster may have changed while the clients started, or while the guard objected.
        let expectation =
            self.foresee(seen, event).map_err(|reason| Cause::Refused.because(reason))?;
        let forecast =
            Forecast { downtime_ms: expectation.downtime_ms, is_minimum: expectation.is_minimum };
        if let Some(result) = self.result() {
            result.forecast = Some(forecast);
        }
        self.course = Some(Course {
            event: event.clone(),
            expectation,
            ring: seen.facts.ring,
            caused_at_ms: self.report.took_ms,
            recovered_at_ms: 0,
            earlier_fences: seen.facts.fences.iter().map(|fence| fence.id.clone()).collect(),
        });

        let mut action = self.action_for(seen, event, forecast);
        action.disruption = foresight::disruption(&self.plan, seen, event);
        let is_planned_work = self.part.is_some() || matches!(event, Event::Move { .. });
        self.phase = if is_planned_work { Phase::Recovering } else { Phase::Noticing };
        Ok(action.into())
    }

    fn action_for(&mut self, seen: &Observation<'_>, event: &Event, forecast: Forecast) -> Action {
        let node = event.node();
        match event {
            Event::Move { service, to } => self.move_unit(seen, service, to),
            Event::Kill { name, resource, .. } => {
                let order = Order::Cause {
                    node: node.to_owned(),
                    fault: Fault::Kill { resource: resource.clone() },
                };
                Action::new(format!("Killing {name} on {node}")).request(Request::Drill(order))
            }
            Event::FenceTest { .. } => {
                self.part = Some(Part::Fence(Box::new(FenceDrill::new(node, self.plan.timeout_s))));
                Action::new(format!("Testing the fence devices of {node}"))
            }
            Event::WatchdogTest { .. } => {
                self.part =
                    Some(Part::Fence(Box::new(FenceDrill::of_watchdog(node, self.plan.timeout_s))));
                Action::new(format!("Testing the watchdog of {node}"))
            }
            Event::PowerOff { .. } => self.power_off(node),
            Event::CutOff { .. } => {
                let seconds = (forecast.downtime_ms / 1000 + CUT_MARGIN_S).min(CUT_MAX_S);
                let order = Order::Cause { node: node.to_owned(), fault: Fault::Cut { seconds } };
                Action::new(format!("Cutting {node} off for at most {seconds} s"))
                    .request(Request::Drill(order))
            }
            Event::PullCords { .. } => Action::new(format!("Now pull all power cords of {node}")),
            Event::PullCables { .. } => Action::new(format!(
                "Now pull all network cables of {node}, except that of its BMC"
            )),
        }
    }

    /// The action that begins the move of a unit.
    pub(super) fn move_unit(&mut self, seen: &Observation<'_>, name: &str, to: &str) -> Action {
        let action = Action::new(format!("Moving {name} to {to}"));
        match self.plan.unit(name) {
            Some(Unit { switches: Some(id), .. }) => {
                self.part = Some(Part::Switch(S::to(id, to)));
                action.edit(pins::keeping(&self.plan, seen, |unit| unit.node(seen)))
            }
            Some(unit) => action.edit(pins::moving(&self.plan, seen, unit, to)),
            None => action,
        }
    }

    /// A client ends early only if it has never been served, or if its daemon was restarted.
    fn ensure_clients_run(&self, seen: &Observation<'_>) -> Result<(), Failure> {
        let Some(round) = &self.round else { return Ok(()) };
        for (slot, finding) in round.findings(seen) {
            if let Err(error) = finding {
                let title = self.plan.probes[slot].method.title();
                return Err(failed(format!("{title} failed on {}: {error}", round.clients[&slot])));
            }
        }
        Ok(())
    }

    /// A node that is not fenced keeps its services, so waiting for their recovery would be in vain.
    fn ensure_no_fence_failed(seen: &Observation<'_>, course: &Course) -> Result<(), Failure> {
        let new =
            seen.facts.fences.iter().filter(|fence| !course.earlier_fences.contains(&fence.id));
        let mut latest = BTreeMap::new();
        for fence in new.filter(|fence| course.expectation.lost.contains(&fence.target)) {
            if latest.get(&fence.target) != Some(&&State::Done) {
                latest.insert(&fence.target, &fence.state);
            }
        }

        for (node, state) in latest {
            if let State::Failed(reason) = state {
                return Err(failed(format!("{node} could not be fenced: {reason}")));
            }
        }
        Ok(())
    }

    /// A node that returns in time keeps its services, and the step has then tested no failover.
    fn ensure_fenced(seen: &Observation<'_>, course: &Course) -> Result<(), Failure> {
        let Course { event, expectation, earlier_fences, .. } = course;
        if !event.is_node_failure() || expectation.successors.is_empty() {
            return Ok(());
        }

        let mut new = seen.facts.fences.iter().filter(|fence| !earlier_fences.contains(&fence.id));
        if new.any(|fence| fence.state == State::Done) {
            return Ok(());
        }
        Err(failed(format!(
            "{} was back before it was fenced, so nothing failed over",
            event.node()
        )))
    }

    fn await_notice(&mut self, seen: &Observation<'_>, course: &Course) -> Result<Step, Failure> {
        Self::ensure_no_fence_failed(seen, course)?;

        let node = course.event.node();
        let is_new = |failure: &FailedOperation| !self.before.failures.contains(&failure.id);
        let (is_noticed, limit_s, what) = match &course.event {
            Event::Kill { resource, .. } => (
                seen.failures
                    .iter()
                    .any(|failure| failure.resource == *resource && is_new(failure)),
                NOTICE_S,
                format!("{resource} was not seen to fail"),
            ),
            event if event.needs_person() => {
                (seen.facts.ring != course.ring, PERSON_S, format!("{node} was not unplugged"))
            }
            _ => (
                seen.facts.ring != course.ring,
                self.plan.timeout_s,
                format!("{node} was not lost"),
            ),
        };
        if !is_noticed {
            return Ok(Step::wait(limit_s, &what));
        }

        if let Some(course) = self.course.as_mut().filter(|course| course.event.needs_person()) {
            course.caused_at_ms = self.report.took_ms;
        }
        self.phase = Phase::Recovering;
        Ok(Action::new("The cluster has noticed it").into())
    }

    fn await_recovery(
        &mut self,
        seen: &Observation<'_>,
        age: Age,
        course: &Course,
    ) -> Result<Step, Failure> {
        let has_part = self.part.is_some();
        if let Some(part) = &mut self.part {
            match part.kind().step(seen, age)? {
                Step::Done(_) => self.part = None,
                step => return Ok(step),
            }
        } else {
            Self::ensure_no_fence_failed(seen, course)?;
        }

        let outage = self.before.redundancy.service_down_in(&seen.redundancy, |_| true);
        let misplaced = match &course.event {
            Event::Move { service, to } if !self.is_needless(seen, &course.event) => {
                Some(format!("{service} does not run on {to}; see {}", command!("systole explain")))
            }
            _ => None,
        };
        let is_working = |unit: &Unit| unit.resources.iter().any(|one| seen.busy.contains(&one.id));
        let is_busy = self.plan.units.iter().any(is_working);

        match outage.or(misplaced) {
            // What follows a switchover or a drain, such as an address, may need a moment more.
            Some(_) if has_part => Ok(Action::new("Waiting for the other services").into()),
            None if is_busy && has_part => Ok(Action::new("Waiting for the other services").into()),
            Some(reason) if seen.is_idle() => {
                Ok(Step::Stalled { limit_s: ATTRIBUTE_S, failure: failed(reason) })
            }
            Some(reason) => Ok(Step::Wait {
                limit_s: self.plan.timeout_s,
                failure: Cause::Timeout.because(reason),
            }),
            None if is_busy => Ok(Step::wait(self.plan.timeout_s, "the operations did not end")),
            None => Ok(self.finish_clients(seen, course)),
        }
    }

    fn finish_clients(&mut self, seen: &Observation<'_>, course: &Course) -> Step {
        // A test of the fencing also takes the time of a reboot, in which the services run.
        let is_timed = course.event.is_node_failure() || !course.event.takes_node_down();
        let took_ms = self.report.took_ms.saturating_sub(course.caused_at_ms);
        if let Some(result) = self.result() {
            result.downtime_ms = is_timed.then_some(took_ms);
        }

        let grace_s = self.grace_s(self.plan.units.iter().filter(|unit| course.interrupts(unit)));
        let awaits_monitor = course.awaits_monitor(seen, Duration::ZERO);
        match &mut self.round {
            Some(round) if awaits_monitor => round.hold(grace_s),
            Some(round) => _ = round.finish(grace_s),
            None => {}
        }
        if let Some(course) = &mut self.course {
            course.recovered_at_ms = self.report.took_ms;
        }
        self.phase = Phase::Measuring;
        let next = if awaits_monitor { "; waiting for their monitors" } else { "" };
        Action::new(format!("The agents report that all services run{next}")).into()
    }

    fn await_measurements(
        &mut self,
        seen: &Observation<'_>,
        course: &Course,
    ) -> Result<Step, Failure> {
        self.ensure_clients_run(seen)?;

        let elapsed =
            Duration::from_millis(self.report.took_ms.saturating_sub(course.recovered_at_ms));
        if course.awaits_monitor(seen, elapsed) {
            let limit = PROBATION + MONITOR_INTERVAL_MAX + 2 * MONITOR_MARGIN;
            return Ok(Step::wait(limit.as_secs(), "no monitor has run"));
        }
        if self.round.as_mut().is_some_and(Round::release) {
            return Ok(Action::new("The monitors have run").into());
        }

        let has_started = elapsed >= LASTING && self.do_awaited_ports_answer(seen);
        if let Some(round) = &mut self.round
            && !round.has_ended(seen)
        {
            if has_started && round.shorten((elapsed + 2 * STEADY).as_secs()) {
                return Ok(
                    Action::new("The service has started, but its clients are not served").into()
                );
            }
            return Ok(Step::wait(round.finish(0), "the clients did not report"));
        }

        self.remark_on_unmonitored(seen, course);
        self.record_measurements(seen);
        let clients = self.result().map(|result| result.clients.clone()).unwrap_or_default();
        if let Some(complaint) = clients.iter().find_map(|client| self.complaint(seen, client)) {
            return Err(failed(complaint));
        }

        self.compare_with_targets(course);
        self.note_early_return(seen, course);
        self.phase = Phase::Settling;
        let note = match self.course.as_ref().map(|course| &course.event) {
            Some(Event::PullCords { node }) => {
                format!("Now plug {node} in again, and switch it on")
            }
            Some(Event::PullCables { node }) => {
                format!("Now plug the cables of {node} in again, and start it if it is off")
            }
            _ => "Waiting until the cluster is redundant again".to_owned(),
        };
        Ok(Action::new(note).into())
    }

    fn await_redundancy(
        &mut self,
        seen: &Observation<'_>,
        age: Age,
        course: &Course,
    ) -> Result<Step, Failure> {
        if let Some(step) = self.power_on(seen, age) {
            return Ok(step);
        }

        let limit_s = self.plan.timeout_s + if course.event.needs_person() { PERSON_S } else { 0 };
        if seen.is_idle()
            && let Some(step) = self.clean_up(seen, age)
        {
            return Ok(step);
        }
        if let Some(missing) = self.before.redundancy.missing_in(&seen.redundancy) {
            let reason = format!("the cluster is not redundant again after {limit_s} s: {missing}");
            return Ok(Step::Wait { limit_s, failure: Cause::Timeout.because(reason) });
        }
        if !seen.is_idle() {
            return Ok(Step::wait(limit_s, "the cluster did not come to rest"));
        }

        Self::ensure_fenced(seen, course)?;

        self.note_returns(seen, course);
        self.note_subjects(seen, course);
        let mut note = String::new();
        if let Some(result) = self.result() {
            result.verdict = Verdict::Passed;
            let word = match (&result.missed_target, result.is_unproven) {
                (Some(_), _) => "Too slow",
                (None, true) => "Not proven",
                (None, false) => "Passed",
            };
            note = format!("{word}: {}", result.title);
        }
        let step = Step::from(Action::new(note).request(Request::Drill(Order::StepEnds)));
        self.log(&step);

        self.course = None;
        self.phase = Phase::Choosing;
        Ok(step)
    }

    /// Records the definitions that a step has proved, and what it has measured beyond the agents' times.
    fn note_subjects(&mut self, seen: &Observation<'_>, course: &Course) {
        let mut proved = BTreeMap::new();
        for unit in self.plan.units.iter().filter(|unit| self.touched.contains(&unit.name)) {
            let ids = unit.resources.iter().map(|resource| resource.id.clone());
            proved.insert(unit.name.as_str(), Vec::from_iter(ids));
        }
        if course.event.takes_node_down() {
            proved.insert("the fencing", self.plan.devices.clone());
        }

        let known =
            BTreeSet::from_iter(self.report.subjects.iter().map(|subject| subject.name.clone()));
        for (name, resources) in proved.into_iter().filter(|(name, _)| !known.contains(*name)) {
            self.report.subjects.push(Subject::new(&seen.facts.cib, name, resources));
        }

        for unit in &self.plan.units {
            let downtime_ms = self.downtime_of(unit, course);
            if let Some(subject) =
                self.report.subjects.iter_mut().find(|subject| subject.name == unit.name)
            {
                subject.downtime_ms = subject.downtime_ms.max(downtime_ms);
            }
        }

        let clients = self.report.steps.last().into_iter().flat_map(|result| &result.clients);
        for client in clients.filter(|client| client.measurement.lag_ms > 0) {
            let Some(unit) = client.service.as_deref().and_then(|name| self.plan.unit(name)) else {
                continue;
            };
            let subject = self.report.subjects.iter_mut().find(|subject| subject.name == unit.name);
            if let (Some(subject), Some(last)) = (subject, unit.services.last()) {
                let known_ms = subject.lag.as_ref().map_or(0, |(_, lag_ms)| *lag_ms);
                subject.lag = Some((last.clone(), known_ms.max(client.measurement.lag_ms)));
            }
        }
    }
}

fn restless() -> Step {
    let reason =
        format!("the cluster did not come to rest within {REST_S} s; see 'systole status'");
    Step::Wait { limit_s: REST_S, failure: Cause::Refused.because(reason) }
}
