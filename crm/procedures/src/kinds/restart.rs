//! Restarts a resource as a whole, or a clone or bundle node by node.

use std::collections::BTreeSet;

use cib_store::Operation;
use cib_xml::Doc;
use common_text::command;
use crm_api::Request;
use serde::{Deserialize, Serialize};

use super::{NEVER, Stored, expiry, find_resource, write};
use crate::claims::Claims;
use crate::edit;
use crate::guard::Disruption;
use crate::observation::Observation;
use crate::pause::Pause;
use crate::step::{Action, Age, Cause, Failure, Kind, Step};

/// The least time limit for a start, if giving up would protect no other instance.
const START_S: u64 = 600;
/// How long agents may take to set the attribute on which a start or promotion depends.
const ATTRIBUTE_S: u64 = 30;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restart {
    resource: String,
    is_rolling: bool,
    /// The time limit for each stop and each start.
    timeout_s: u64,
    phase: Phase,
    /// What must run again after each stop.
    expected: Count,
    /// In a rolling restart: the current node, and those after it.
    node: Option<String>,
    pending: BTreeSet<String>,
    earlier_failures: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    New,
    Stopping { release: Operation },
    Starting,
    BetweenNodes,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Count {
    running: usize,
    promoted: usize,
}

impl Restart {
    /// For a rolling restart, `resource` must be a clone or bundle.
    pub fn new(resource: &str, is_rolling: bool, timeout_s: u64) -> Restart {
        Restart {
            resource: resource.to_owned(),
            is_rolling,
            timeout_s,
            phase: Phase::New,
            expected: Count::default(),
            node: None,
            pending: BTreeSet::new(),
            earlier_failures: BTreeSet::new(),
        }
    }

    fn count(&self, seen: &Observation<'_>) -> Count {
        let mut count = Count::default();
        for instance in
            seen.instances_of(&self.resource).filter(|one| one.is_up && !one.is_disabled)
        {
            count.running += 1;
            count.promoted += usize::from(instance.is_promoted);
        }
        count
    }

    fn runs_as_before(&self, seen: &Observation<'_>) -> bool {
        let count = self.count(seen);
        count.running >= self.expected.running
            && count.promoted >= self.expected.promoted
            && !seen.busy.contains(&self.resource)
    }

    fn failure(&self, cause: Cause, reason: &str) -> Failure {
        match &self.node {
            Some(node) => cause
                .because(format!("the restart of {} stopped at {node}: {reason}", self.resource)),
            None => cause.because(reason),
        }
    }

    fn ensure_restartable(&self, seen: &Observation<'_>) -> Result<(), Failure> {
        let id = &self.resource;
        let reason = if seen.instances_of(id).next().is_none() {
            format!("{id} is not running, so it cannot be restarted")
        } else if seen.instances_of(id).all(|one| !one.is_managed) {
            format!("{id} is not managed, so it cannot be restarted")
        } else if let Some(one) = seen.instances_of(id).find(|one| !one.is_managed) {
            format!("{id} is not managed on {}, so it cannot be restarted there", one.node)
        } else if seen.instances_of(id).all(|one| one.is_disabled) {
            format!(
                "{id} is being stopped, or another restart is in progress: wait for it to finish"
            )
        } else {
            return Ok(());
        };
        Err(Cause::Failed.because(reason))
    }

    fn begin(&mut self, seen: &Observation<'_>) -> Result<Step, Failure> {
        self.ensure_restartable(seen)?;
        self.expected = self.count(seen);
        self.expected.running = self.expected.running.max(1);
        self.earlier_failures = seen.failure_ids(&self.resource);
        self.node = None;
        self.pending.clear();

        if self.is_rolling {
            self.pending = seen.instances_of(&self.resource).map(|one| one.node.clone()).collect();
            return Ok(self.stop_next(seen));
        }

        let element = find_resource(&seen.facts.cib, &self.resource)?;
        let pause = Pause::of(element, &expiry(seen, self.timeout_s));
        self.phase = Phase::Stopping { release: pause.end };
        let action = Action::new(format!("Stopping {}", self.resource));
        Ok(action.disrupts(Disruption::Restart(pause.begin.clone())).edit(pause.begin).into())
    }

    /// Promoted instances come last, so that the role moves only once.
    fn stop_next(&mut self, seen: &Observation<'_>) -> Step {
        let id = &self.resource;
        if !self.runs_as_before(seen) {
            return Step::wait(self.timeout_s, &format!("not all instances of {id} were running"));
        }

        let has_promoted =
            |node: &str| seen.instances_of(id).any(|one| one.node == node && one.is_promoted);
        let Some(node) = self.pending.iter().min_by_key(|node| has_promoted(node)).cloned() else {
            return Step::Done(format!("all instances of {id} were restarted"));
        };

        let pause = Pause::on_node(id, &node, &expiry(seen, self.timeout_s));
        let action = Action::new(format!("Stopping {id} on {node}")).disruptive_edit(pause.begin);
        self.pending.remove(&node);
        self.node = Some(node);
        self.phase = Phase::Stopping { release: pause.end };
        action.into()
    }

    fn await_stop(&mut self, seen: &Observation<'_>, release: Operation) -> Step {
        let id = &self.resource;
        let is_affected = |node: &String| self.node.as_ref().is_none_or(|current| current == node);
        // An instance that has yet to be probed looks stopped, but the probe keeps the resource busy.
        if !seen.busy.contains(id) && !seen.instances_of(id).any(|one| is_affected(&one.node)) {
            return self.release(release);
        }

        // Its dependents have stopped already, so they must not wait for the time limit.
        if seen.is_at_rest(id) {
            let blocked =
                format!("{id} cannot be stopped; see {}", command!("systole explain {}", id));
            let reason = seen.new_failure(id, &self.earlier_failures).unwrap_or(blocked);
            return Step::stalled(self.failure(Cause::Failed, &reason).reason);
        }
        let reason = format!("{id} did not stop within {} s", self.timeout_s);
        Step::Wait { limit_s: self.timeout_s, failure: self.failure(Cause::Failed, &reason) }
    }

    fn release(&mut self, release: Operation) -> Step {
        self.phase = Phase::Starting;
        Action::new(format!("Starting {}", self.resource)).edit(release).into()
    }

    fn await_start(&mut self, seen: &Observation<'_>) -> Step {
        let id = &self.resource;
        if self.runs_as_before(seen) {
            let Some(node) = self.node.take() else {
                return Step::Done(format!("{id} runs again"));
            };
            self.phase = Phase::BetweenNodes;
            return Action::new(format!("{id} was restarted on {node}.")).into();
        }

        if !seen.is_at_rest(id) {
            let limit_s =
                if self.is_rolling { self.timeout_s } else { self.timeout_s.max(START_S) };
            let reason = format!("{id} did not start within {limit_s} s");
            return Step::Wait { limit_s, failure: self.failure(Cause::Timeout, &reason) };
        }
        if let Some(reason) = seen.new_failure(id, &self.earlier_failures) {
            return Step::stalled(self.failure(Cause::Failed, &reason).reason);
        }
        let reason =
            format!("{id} did not start again; see {}", command!("systole explain {}", id));
        Step::Stalled { limit_s: ATTRIBUTE_S, failure: self.failure(Cause::Failed, &reason) }
    }
}

impl Stored for Restart {
    const TAG: &'static str = "restart";
}

impl Kind for Restart {
    fn name(&self) -> &'static str {
        "restart"
    }

    fn title(&self) -> String {
        format!("{}restart of {}", if self.is_rolling { "rolling " } else { "" }, self.resource)
    }

    fn limits_stops(&self) -> bool {
        true
    }

    fn claims(&self) -> Claims {
        Claims::on_resources([&self.resource])
    }

    fn rights(&self, cib: &Doc) -> Result<Vec<Request>, Failure> {
        let element = find_resource(cib, &self.resource)?;
        if !self.is_rolling {
            return Ok(vec![write(Pause::of(element, NEVER).begin)]);
        }
        let nodes = cib_model::node_names(cib.root());
        let bans = nodes.map(|(_, node)| Pause::on_node(&self.resource, node, NEVER).begin);
        Ok(vec![write(edit::all(bans))])
    }

    fn is_new(&self) -> bool {
        self.phase == Phase::New
    }

    fn step(&mut self, seen: &Observation<'_>, _: Age) -> Result<Step, Failure> {
        find_resource(&seen.facts.cib, &self.resource)?;
        Ok(match self.phase.clone() {
            Phase::New => self.begin(seen)?,
            Phase::Stopping { release } => self.await_stop(seen, release),
            Phase::Starting => self.await_start(seen),
            Phase::BetweenNodes => self.stop_next(seen),
        })
    }

    fn undo(&mut self, seen: &Observation<'_>, _: Age, _: &Failure) -> Result<Step, Failure> {
        if let Phase::Stopping { release } = self.phase.clone() {
            return Ok(self.release(release));
        }

        let id = &self.resource;
        let running = self.count(seen).running;
        Ok(Step::Done(if self.runs_as_before(seen) {
            format!("{id} is running")
        } else if !seen.is_at_rest(id) {
            "it is allowed to start again".to_owned()
        } else if running == 0 {
            format!("{id} is not running")
        } else {
            format!("{running} of its {} instances are running", self.expected.running)
        }))
    }

    fn is_applied(&self) -> bool {
        self.phase == Phase::Starting && self.pending.is_empty()
    }
}
