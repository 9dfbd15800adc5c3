//! A failover drill: for each step it takes the forecast, causes the event, measures what clients see, and waits until
//! the cluster is redundant again.
//!
//! ```text
//!  New ─► TryingClients ─► Choosing ─► StartingClients ─► Noticing ─► Recovering ─► Measuring ─► Settling
//!                           │   ▲                                                                   │
//!             no step left  │   └───────────────────────────────────────────────────────────────────┘
//!                           ▼
//!       any surprise ─► Returning ─► Collecting ─► Confirming ─► Ended
//! ```
//!
//! `steps` has the first row, and `ending` the second.
//!
//! Invariants:
//! - no event is caused for which the forecast says that a service stays down or loses data, or does not know;
//! - a node fails only after a fence has really restarted it, and each of its services has run on its successor;
//! - a node that a step has left off is switched on again on every way to the end: see `power`;
//! - every way to the end removes the constraints and the standby, and clears the failures that the drill has caused. The
//!   exception is a service that no longer works on its own node: see `refuge`;
//! - the ending never fails or exceeds a time limit, because the engine would then drop the record with work left to do.

mod clients;
mod ending;
mod evidence;
pub mod foresight;
mod pins;
mod plan;
mod power;
mod refuge;
pub mod report;
mod steps;
mod verdicts;

use std::collections::{BTreeMap, BTreeSet};

use cib_model::drill_client::LASTING;
use cib_store::{Operation, Target};
use cib_xml::Doc;
use crm_api::Request;
use serde::{Deserialize, Serialize};

use self::clients::{Baselines, Round};
pub use self::plan::{
    Event, Method, Obstacle, PROBES_MAX, Placed, Plan, Probe, STEPS_MAX, Unit, Writer,
};
use self::report::{Report, StepResult};
use super::{FenceDrill, Stored, write};
use crate::claims::Claims;
use crate::edit;
use crate::guard::Expectation;
use crate::observation::{FailCount, FailedOperation, Observation};
use crate::pause::Pause;
use crate::redundancy::Redundancy;
use crate::step::{Action, Age, Cause, Failure, Kind, Step};
use crate::task::Task;

/// The name and the tag of this kind.
pub const KIND: &str = "failover-drill";
/// The longest time limit of a plan. A DC takes a record that has not advanced for an hour to be abandoned.
pub const TIMEOUT_MAX_S: u64 = 1800;
/// Maximum number of entries in the timeline of a step.
const TIMELINE_MAX: usize = 16;

/// A workload's own way to change the primary of a replicated service.
pub trait Switch: Stored {
    fn to(service: &str, node: &str) -> Self;
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Drill<S> {
    plan: Plan,
    phase: Phase,
    /// The position in the plan of the next event.
    next: usize,
    /// The step in progress, whose result is the last one of the report.
    course: Option<Course>,
    /// Another kind that is doing a part of the work.
    part: Option<Part<S>>,
    round: Option<Round>,
    /// The positions of the probes whose clients were served before the first step.
    usable: BTreeSet<usize>,
    #[serde(default)]
    baselines: Baselines,
    #[serde(default)]
    left_off: Option<power::LeftOff>,
    /// For each unit that has clients: their error in the last round, or `None` if they were served.
    #[serde(default)]
    last_errors: BTreeMap<String, Option<String>>,
    report: Report,
    before: Before,
    /// The names of the units that a step has interrupted.
    touched: BTreeSet<String>,
    /// Each unit with a node on which it has failed, or has not served its clients, during this drill.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    broken: BTreeSet<(String, String)>,
    /// What the steps have shown, for the nodes' records.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    findings: Vec<crm_readiness::DrillFinding>,
    /// How often each resource has been cleaned up on each node since the step began.
    cleanups: BTreeMap<String, u8>,
    /// The DC's wall clock at the latest action. The report has the time that the drill has taken until then.
    acted_ms: u64,
}

/// The cluster as the drill has found it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Before {
    online: BTreeSet<String>,
    in_standby: BTreeSet<String>,
    redundancy: Redundancy,
    failures: BTreeSet<String>,
    fail_counts: Vec<FailCount>,
    /// The ids of the constraints of `resource move` and `resource ban`.
    #[serde(default)]
    moves: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    New,
    TryingClients,
    Choosing,
    StartingClients,
    /// The fault is on its way, or a person is.
    Noticing,
    Recovering,
    Measuring,
    Settling,
    Returning(ending::Way),
    /// Waits for the clients of a step that has not passed.
    Collecting,
    /// All clients try once more, and remove what they have written.
    Confirming,
    Ended,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Course {
    event: Event,
    expectation: Expectation,
    /// The ring, and the time since the drill began, when the event was caused or noticed.
    ring: u64,
    caused_at_ms: u64,
    /// The time since the drill began when the agents had done their work.
    #[serde(default)]
    recovered_at_ms: u64,
    earlier_fences: Vec<crm_fencer::OperationId>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Part<S> {
    Switch(S),
    Fence(Box<FenceDrill>),
}

impl<S: Switch> Part<S> {
    fn kind(&mut self) -> &mut dyn Kind {
        match self {
            Part::Switch(switch) => switch,
            Part::Fence(drill) => &mut **drill,
        }
    }
}

impl<S: Switch> Drill<S> {
    pub fn new(plan: Plan) -> Drill<S> {
        Drill {
            plan,
            phase: Phase::New,
            next: 0,
            course: None,
            part: None,
            round: None,
            usable: BTreeSet::new(),
            baselines: Baselines::default(),
            left_off: None,
            last_errors: BTreeMap::new(),
            report: Report::default(),
            before: Before::default(),
            touched: BTreeSet::new(),
            broken: BTreeSet::new(),
            findings: Vec::new(),
            cleanups: BTreeMap::new(),
            acted_ms: 0,
        }
    }

    /// Advances the drill's clock. Call before any action.
    ///
    /// The age misses the time in which there was no DC, so the wall clock is preferred while it is plausible.
    fn tick(&mut self, seen: &Observation<'_>, age: Age) {
        let aged_ms = u64::try_from(age.elapsed.as_millis()).unwrap_or(u64::MAX);
        let by_wall_ms = seen.facts.now_ms.saturating_sub(self.acted_ms);
        let do_clocks_agree = cib_model::clock_offset::spread_s(seen.facts.cib.root()) == 0;
        let is_plausible = by_wall_ms <= aged_ms.saturating_add(self.plan.timeout_s * 1000);

        let elapsed_ms =
            if do_clocks_agree && is_plausible { by_wall_ms.max(aged_ms) } else { aged_ms };
        self.report.took_ms = self.report.took_ms.saturating_add(elapsed_ms);
        self.acted_ms = seen.facts.now_ms;
    }

    /// Adds the note of an action to the timeline of the step.
    fn log(&mut self, step: &Step) {
        let at_ms = self.report.took_ms;
        if let Step::Act(action) = step
            && let Some(result) = self.result()
            && result.timeline.len() < TIMELINE_MAX
        {
            result.timeline.push((at_ms, action.note.clone()));
        }
    }

    /// The result of the step in progress.
    fn result(&mut self) -> Option<&mut StepResult> {
        self.course.as_ref().and(self.report.steps.last_mut())
    }

    /// How long clients may stay unserved after these units have started.
    fn grace_s<'a>(&self, units: impl IntoIterator<Item = &'a Unit>) -> u64 {
        let slowest = units.into_iter().map(|unit| unit.warm_up_s).max().unwrap_or(0);
        slowest.min(self.plan.timeout_s).max(LASTING.as_secs())
    }

    fn touched_units(&self) -> impl Iterator<Item = &Unit> {
        self.plan.units.iter().filter(|unit| self.touched.contains(&unit.name))
    }

    /// The id for the next round of clients. Each has an action of its own, and so another time.
    fn round_id(&self) -> String {
        format!("{}-{}", self.report.began_s, self.report.took_ms)
    }

    /// A round in which each of these clients tries once, from another node than that of its service if possible.
    fn single_round(&self, seen: &Observation<'_>, slots: impl Iterator<Item = usize>) -> Round {
        let (mut clients, mut at_home) = (BTreeMap::new(), BTreeSet::new());
        for slot in slots {
            let probe = &self.plan.probes[slot];
            let unit = probe.service.as_deref().and_then(|name| self.plan.unit(name));
            at_home.extend(unit.filter(|unit| unit.node(seen) == Some(&unit.home)).map(|_| slot));
            let avoided = [unit.and_then(|unit| unit.node(seen)), None];
            if let Some(node) = clients::node_for(seen, &probe.method, &BTreeSet::new(), avoided) {
                clients.insert(slot, node);
            }
        }
        let mut round = Round::once(self.round_id(), clients);
        round.at_home = at_home;
        round
    }

    /// Puts the clients' measurements into the result of the step.
    fn record_measurements(&mut self, seen: &Observation<'_>) {
        let Some(round) = self.round.take() else { return };
        let mut clients = Vec::new();
        let mut answers = Vec::new();
        for (slot, finding) in round.findings(seen) {
            if let (Some(probe), Ok(measurement)) = (self.plan.probes.get(slot), finding) {
                answers.push((probe.clone(), measurement.clone()));
                clients.push(report::ClientResult {
                    service: probe.service.clone(),
                    title: probe.method.title(),
                    node: round.clients[&slot].clone(),
                    measurement,
                });
            }
        }

        self.note_clients(seen, &answers);

        let longest = clients.iter().map(|client| client.measurement.downtime_ms()).max();
        let has_lost_clients = clients.len() < round.clients.len();
        let Some(result) = self.result() else { return };
        let is_unmeasured = has_lost_clients && result.reason.is_none();
        result.downtime_ms = longest.or(result.downtime_ms.filter(|_| !is_unmeasured));
        result.clients = clients;

        if is_unmeasured {
            result.is_unproven = true;
            let sentence = format!(
                "What clients saw when {}, because their node or its daemon was restarted.",
                result.title
            );
            self.note_untested(sentence);
        }
    }

    /// The next cleanup of a failure that the drill may have caused, or a wait for the effect of the last one.
    ///
    /// Each gets two tries: a request is lost with its DC, but a resource that keeps failing must keep its fail count.
    fn clean_up(&mut self, seen: &Observation<'_>, age: Age) -> Option<Step> {
        const TRIES_MAX: u8 = 2;
        const EFFECT_S: u64 = 10;

        let touched = Vec::from_iter(self.touched.iter().filter_map(|name| self.plan.unit(name)));
        let lost = self.course.as_ref().map(|course| &course.expectation.lost);
        let is_node_down = lost.is_some_and(|lost| !lost.is_empty());

        for failure in self.new_failures(seen) {
            if !is_node_down && !touched.iter().any(|unit| unit.contains(&failure.lineage)) {
                continue;
            }
            // That failure is real, and its cleanup would only cause the next one.
            let has_left = |unit: &&Unit| {
                unit.home == failure.node
                    && unit.contains(&failure.lineage)
                    && self.refuge(seen, unit).is_some()
            };
            if touched.iter().any(has_left) {
                continue;
            }

            let tries =
                self.cleanups.entry(format!("{} {}", failure.resource, failure.node)).or_default();
            if *tries > 0 && age.elapsed.as_secs() < EFFECT_S {
                return Some(Step::wait(2 * EFFECT_S, "a failure was not cleared"));
            }
            if *tries < TRIES_MAX {
                *tries += 1;
                let note =
                    format!("Clearing the failure of {} on {}", failure.resource, failure.node);
                let node = Some(failure.node.clone());
                let request =
                    Request::ForgetResource { node, resource: Some(failure.resource.clone()) };
                return Some(Action::new(note).request(request).into());
            }
        }
        None
    }

    /// The resources that have failed on some node since the drill began.
    fn new_failures(&self, seen: &Observation<'_>) -> Vec<FailCount> {
        let mut found = Vec::new();
        for failure in seen.failures.iter().filter(|one| !self.before.failures.contains(&one.id)) {
            let FailedOperation { resource, node, lineage, .. } = failure.clone();
            found.push(FailCount { resource, node, lineage });
        }

        let counts = seen.fail_counts.iter().filter(|one| !self.before.fail_counts.contains(one));
        found.extend(counts.cloned());
        found
    }

    fn has_root_programs(&self) -> bool {
        let mut methods = self.plan.probes.iter().map(|probe| &probe.method);
        methods.any(|method| matches!(method, Method::Commits(_) | Method::Command(_)))
    }
}

impl<S: Switch> Stored for Drill<S> {
    const TAG: &'static str = KIND;
}

impl<S: Switch> Kind for Drill<S> {
    fn name(&self) -> &'static str {
        KIND
    }

    fn title(&self) -> String {
        "failover drill".to_owned()
    }

    fn claims(&self) -> Claims {
        let taken_down = self.plan.events.iter().filter(|event| event.takes_node_down());
        Claims {
            nodes: taken_down.map(|event| event.node().to_owned()).collect(),
            ..Claims::exclusive()
        }
    }

    /// Even a gentle step can end in a fence, if a stop fails.
    fn rights(&self, cib: &Doc) -> Result<Vec<Request>, Failure> {
        let mut requests = Vec::new();
        for (_, node) in cib_model::node_names(cib.root()) {
            requests.extend(FenceDrill::new(node, 0).rights(cib)?);
        }

        for unit in &self.plan.units {
            for resource in &unit.resources {
                requests.push(write(Pause::on_node(&resource.id, &unit.home, super::NEVER).begin));
            }
            if let Some(id) = &unit.switches {
                requests.extend(S::to(id, &unit.home).rights(cib)?);
            }
        }

        // Whoever may add a resource can have any program run as root anyway.
        if self.has_root_programs() {
            let id = edit::free_id(cib, "systole-drill-client");
            let agent =
                [("id", &*id), ("class", "ocf"), ("provider", "systole"), ("type", "process")];
            let xml = Doc::with_attrs("primitive", &agent).to_compact_xml();
            requests.push(write(Operation::Create {
                target: Target::Section("resources".to_owned()),
                xml,
            }));
        }
        Ok(requests)
    }

    fn is_new(&self) -> bool {
        self.phase == Phase::New
    }

    fn ordered_by(&mut self, user: &str) {
        // A client must not supply any state of its own.
        *self = Drill::new(std::mem::take(&mut self.plan));
        self.report.user = user.to_owned();
    }

    fn step(&mut self, seen: &Observation<'_>, age: Age) -> Result<Step, Failure> {
        let Plan { events, probes, timeout_s, .. } = &self.plan;
        if events.len() > STEPS_MAX || probes.len() > PROBES_MAX || *timeout_s > TIMEOUT_MAX_S {
            return Err(Cause::Invalid.because("the plan of the drill is too large"));
        }

        self.tick(seen, age);
        let step = self.advance(seen, age)?;
        self.log(&step);
        Ok(step)
    }

    fn undo(
        &mut self,
        seen: &Observation<'_>,
        age: Age,
        failure: &Failure,
    ) -> Result<Step, Failure> {
        let idle_ms = seen.facts.now_ms.saturating_sub(self.acted_ms);
        self.tick(seen, age);
        let step = self.end(seen, age, Some(failure), idle_ms);
        self.log(&step);
        Ok(step)
    }

    fn tasks(&self) -> Vec<Task> {
        self.round.iter().flat_map(|round| round.tasks(&self.plan, &self.baselines)).collect()
    }
}
