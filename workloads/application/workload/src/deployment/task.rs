//! Brings one service to the goal of its task. A service that runs gets new parameters by a rolling update. Any
//! other is stopped first, so that no failure of its old definition is blamed on the new one.

use std::collections::BTreeSet;
use std::time::Duration;

use cib_model::container::VOLUMES;
use cib_xml::Doc;
use common_text::command;
use crm_api::Request;
use crm_procedures::edit::{resource, set_in_resource};
use crm_procedures::observation::Observation;
use crm_procedures::step::{Action, Age};
use crm_procedures::update::{self, Policy, stored};
use serde::{Deserialize, Serialize};

use super::edit;
use super::plan::{Goal, Task};
use super::recovery::{self, Recovery, start_timeout};
use crate::application::{self, Service, address_id};

/// How long the cluster may be at rest without the result. A cleanup may be on its way.
const AT_REST_MAX: Duration = Duration::from_secs(15);
/// How much longer than its deadline a stop or a rolling update may take: both wait for operations in flight.
const UPDATE_MARGIN: Duration = Duration::from_secs(1900);

pub(super) struct Context<'a> {
    pub(super) seen: &'a Observation<'a>,
    pub(super) age: Age,
    pub(super) policy: &'a Policy,
    pub(super) task: &'a Task,
    /// The definition to reach, and the one to leave.
    pub(super) service: Option<&'a Service>,
    pub(super) other: Option<&'a Service>,
    pub(super) is_undo: bool,
    /// The definition to reach has another image, which may migrate the data.
    pub(super) may_migrate: bool,
}

pub(super) enum Outcome {
    Act(Box<Action>),
    Wait,
    /// With a note for the user.
    Done(String),
}

/// The progress of the tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Work {
    stage: Stage,
    /// The ids of the failures that a definition had before it was replaced.
    earlier_failures: BTreeSet<String>,
    /// Those among them whose cleanup has been requested.
    cleaned: BTreeSet<String>,
    has_started_any: bool,
    #[serde(default)]
    recovery: Recovery,
}

/// Which failures of a service are left to the cluster's restarts, for a limited time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tolerance {
    None,
    Exits,
    /// The deployment has not changed the service, but may have interrupted what it needs.
    All,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Stage {
    #[default]
    New,
    Stopping,
    /// With the id of the rolling update, and its step that was reported last.
    Updating {
        id: String,
        step: String,
    },
    Starting,
    /// A job has completed, and its container is being removed.
    Finishing,
}

impl From<Action> for Outcome {
    fn from(action: Action) -> Outcome {
        Outcome::Act(Box::new(action))
    }
}

impl Context<'_> {
    fn id(&self) -> &str {
        &self.task.service
    }

    fn cib(&self) -> &Doc {
        &self.seen.facts.cib
    }

    fn running(&self, id: &str) -> usize {
        running(self.seen, id)
    }

    fn is_at_rest(&self) -> bool {
        self.seen.is_at_rest(self.id()) && self.seen.is_at_rest(&address_id(self.id()))
    }

    fn deadline(&self) -> Duration {
        Duration::from_millis(self.policy.deadline_ms.into())
    }

    fn wait(&self, limit: Duration, what: &str) -> Result<Outcome, String> {
        if self.age.elapsed < limit {
            return Ok(Outcome::Wait);
        }
        Err(format!("{} {what} within {} s", self.id(), limit.as_secs()))
    }

    /// Waits while the cluster is at work.
    fn await_effect(&self, limit: Duration, what: &str) -> Result<Outcome, String> {
        if self.is_at_rest() && self.age.elapsed >= AT_REST_MAX {
            return Err(format!("{} {what}{}", self.id(), self.obstacle()));
        }
        self.wait(limit, what)
    }

    /// Why the cluster does nothing, as far as that is known. The service itself may be gone after the undo.
    fn obstacle(&self) -> String {
        let is_stopped = |id: &&String| {
            self.seen.instances_of(id).next().is_none()
                && Service::of(self.cib(), id, &[]).is_none()
        };
        let [needs, nodes] =
            [Service::needs, Service::nodes].map(|read| self.service.map(read).unwrap_or_default());

        if self.seen.instances_of(self.id()).any(|instance| !instance.is_managed) {
            ", because it is unmanaged or in maintenance mode".to_owned()
        } else if let Some(storage) = needs.iter().find(is_stopped) {
            format!(
                ", because {storage} does not run; see {}",
                command!("systole explain {}", storage)
            )
        } else if nodes.is_empty() {
            "; see 'systole status'".to_owned()
        } else {
            format!(", and may run only on {}; see 'systole status'", nodes.join(" and "))
        }
    }

    /// An undo ignores holds and limits, as the rollback of an update does.
    fn action(&self, note: String, change: cib_store::Operation) -> Outcome {
        let action = Action::new(note);
        if self.is_undo {
            action.edit(change).into()
        } else {
            action.disruptive_edit(change).into()
        }
    }

    fn put(&self, service: &Service) -> cib_store::Operation {
        edit(self.cib(), |cib| service.put(cib, &Vec::from_iter(self.other)))
    }

    fn disable(&self) -> cib_store::Operation {
        let bundle = resource(self.cib(), self.id());
        bundle.map_or(crm_procedures::edit::NOTHING, |bundle| {
            set_in_resource(bundle, "meta_attributes", "target-role", "Stopped")
        })
    }
}

/// The number of a service's replicas that are up.
pub(super) fn running(seen: &Observation<'_>, id: &str) -> usize {
    seen.instances_of(id).filter(|one| one.is_up && is_main_part(one, id)).count()
}

/// A replica of a bundle may also have an address.
fn is_main_part(instance: &crm_procedures::observation::Instance, id: &str) -> bool {
    let own = instance.lineage.first().map(String::as_str).unwrap_or_default();
    own == id || cib_model::container::bundle_of(own) == Some(id)
}

impl Work {
    pub(super) fn is_stopping(&self) -> bool {
        self.stage == Stage::Stopping
    }

    pub(super) fn is_starting(&self) -> bool {
        self.stage == Stage::Starting
    }

    /// Whether a task with [`Goal::Run`] has enabled its service, or found it enabled.
    pub(super) fn has_enabled(&self) -> bool {
        matches!(self.stage, Stage::Starting | Stage::Updating { .. })
    }

    /// The services that have failed, and that the cluster is restarting.
    pub(super) fn awaited(&self) -> &BTreeSet<String> {
        self.recovery.awaited()
    }

    pub(super) fn has_started_any(&self) -> bool {
        self.has_started_any
    }

    pub(super) fn next_task(&mut self) {
        self.stage = Stage::New;
        self.recovery.renew();
    }

    /// Accepts the failures that a service has now.
    pub(super) fn forgive(&mut self, seen: &Observation<'_>, id: &str) {
        self.earlier_failures.extend(seen.failure_ids(id));
        self.earlier_failures.extend(seen.failure_ids(&address_id(id)));
    }

    /// Follows a service that should be running. Returns a note if it has failed, or is back. An error says why the
    /// deployment cannot go on.
    pub(super) fn watch(
        &mut self,
        seen: &Observation<'_>,
        service: &Service,
        tolerance: Tolerance,
        patience: Duration,
    ) -> Result<Option<String>, String> {
        let id = &service.id;
        let is_up = running(seen, id) > 0;
        let has_recovered = is_up && tolerance == Tolerance::All;
        let is_new = |id: &String| !self.earlier_failures.contains(id);
        let failure =
            if has_recovered { None } else { seen.failures_of(id).find(|one| is_new(&one.id)) };

        let Some(failure) = failure else {
            if tolerance != Tolerance::All
                && let Some(reason) = self.new_failure(seen, id)
            {
                return Err(reason);
            }
            let is_back = is_up && seen.is_at_rest(id) && self.recovery.is_back(id);
            return Ok(is_back.then(|| format!("{id} runs again")));
        };

        let is_tolerated = match tolerance {
            Tolerance::None => false,
            Tolerance::Exits => recovery::is_retried_exit(seen, service, failure),
            Tolerance::All => !failure.is_fatal,
        };
        if !is_tolerated || !self.recovery.allows(id, seen.facts.now.seconds, patience) {
            return Err(failure.description.clone());
        }

        // Its node clears the failure after a pause.
        self.earlier_failures.insert(failure.id.clone());
        self.cleaned.insert(failure.id.clone());
        Ok(Some(format!("Waiting for a restart of {id}: {}", failure.description)))
    }

    /// Describes a failure of a service or its address with the present definition.
    fn new_failure(&self, seen: &Observation<'_>, id: &str) -> Option<String> {
        let failure_of = |id: &str| seen.new_failure(id, &self.earlier_failures);
        failure_of(id).or_else(|| failure_of(&address_id(id)))
    }

    fn forgive_failures(&mut self, cx: &Context<'_>) {
        self.forgive(cx.seen, cx.id());
    }

    /// An error says why the goal cannot be reached.
    pub(super) fn advance(&mut self, cx: &Context<'_>) -> Result<Outcome, String> {
        match self.stage.clone() {
            Stage::New => self.begin(cx),
            Stage::Stopping => self.await_stop(cx),
            Stage::Updating { id, step } => self.await_update(cx, &id, &step),
            Stage::Starting => self.await_start(cx),
            Stage::Finishing if cx.is_at_rest() => {
                Ok(Outcome::Done(format!("{} has completed", cx.id())))
            }
            Stage::Finishing => cx.wait(cx.deadline(), "was not cleaned up"),
        }
    }

    fn begin(&mut self, cx: &Context<'_>) -> Result<Outcome, String> {
        let id = cx.id();
        let update = stored::read(cx.cib()).filter(|record| !record.state.has_ended());
        if let Some(record) =
            update.clone().filter(|record| record.targets.iter().any(|target| target.id == id))
        {
            return end_update(cx, record);
        }

        let present = Service::of(cx.cib(), id, &[]);
        let runs =
            cx.running(id) > 0 && present.as_ref().is_some_and(|present| !present.is_disabled());
        let (Some(service), Some(present), Goal::Run, true) =
            (cx.service, present, cx.task.goal, runs)
        else {
            return Ok(self.stop(cx));
        };
        // The containers of two runtimes have different ids, so nothing would order them.
        if present.runtime() != service.runtime() || present.is_job() {
            return Ok(self.stop(cx));
        }
        // An update changes the constraints first, so the old version would start on the new data. If it fails, it
        // starts the old version on migrated data.
        let has_other_data = present.parameter(VOLUMES) != service.parameter(VOLUMES);
        if (has_other_data || cx.may_migrate) && present.replicas().min(service.replicas()) == 1 {
            return Ok(self.stop(cx));
        }

        if !cx.is_at_rest() {
            return cx.wait(cx.deadline(), "did not settle");
        }
        if update.is_some() {
            return cx.wait(cx.deadline(), "did not get its turn after another rolling update");
        }
        self.update(cx, service)
    }

    fn stop(&mut self, cx: &Context<'_>) -> Outcome {
        let id = cx.id();
        if cx.seen.instances_of(id).next().is_none() && cx.is_at_rest() && cx.service.is_some() {
            return self.put(cx);
        }

        self.stage = Stage::Stopping;
        let is_active = cx.seen.instances_of(id).next().is_some();
        cx.action(
            format!("{} {id}", if is_active { "Stopping" } else { "Preparing" }),
            cx.disable(),
        )
    }

    fn await_stop(&mut self, cx: &Context<'_>) -> Result<Outcome, String> {
        let id = cx.id();
        let is_active = |id: &str| cx.seen.instances_of(id).next().is_some();
        if is_active(id) || !cx.is_at_rest() {
            // A start and a stop may be in flight, and each has its own timeout.
            return cx.await_effect(
                start_timeout(cx.other) + cx.deadline() + UPDATE_MARGIN,
                "did not stop",
            );
        }
        if cx.service.is_some() {
            return Ok(self.put(cx));
        }

        self.forgive_failures(cx);
        Ok(self.clean_up(cx).unwrap_or_else(|| Outcome::Done(format!("{id} is stopped"))))
    }

    /// Writes the whole definition of a service that is stopped.
    fn put(&mut self, cx: &Context<'_>) -> Outcome {
        let id = cx.id();
        let Some(service) = cx.service else { return Outcome::Done(format!("{id} is stopped")) };
        self.forgive_failures(cx);
        self.stage = Stage::Starting;
        self.has_started_any |= cx.task.goal == Goal::Run;

        let (note, is_enabled) = match cx.task.goal {
            Goal::Run => (format!("Starting {id}"), true),
            Goal::Complete => (format!("Running {id}"), true),
            Goal::Stop | Goal::Release => (format!("Configuring {id}"), false),
        };
        cx.action(note, cx.put(&service.enabled(is_enabled)))
    }

    fn update(&mut self, cx: &Context<'_>, service: &Service) -> Result<Outcome, String> {
        let id = cx.id();
        self.forgive_failures(cx);

        // Storage must be there before the first replica needs it, and stay until the last one is gone.
        let mut after = cx.cib().clone();
        service.put_constraints(&mut after, None, |_| true);
        let mut source = cib_store::empty_cib();
        service.put(&mut source, &[]);
        update::adopt(&mut after, &source);

        let staged = stored::stage(cx.cib(), &after, cx.policy.clone(), cx.seen.facts.now.seconds)?;
        let Some((staged, mut record)) = staged else {
            self.stage = Stage::Starting;
            return Ok(cx.action(format!("Configuring {id}"), cx.put(service)));
        };

        // The deployment has pulled them.
        record.images.clear();
        for target in &mut record.targets {
            target.instances = cx.running(id);
        }
        self.stage = Stage::Updating { id: record.id.clone(), step: record.step() };
        let change = stored::operation(cx.cib(), &stored::with_record(&staged, &record));
        Ok(cx.action(format!("Updating {id}"), change))
    }

    fn await_update(
        &mut self,
        cx: &Context<'_>,
        update: &str,
        reported: &str,
    ) -> Result<Outcome, String> {
        let id = cx.id();
        let record = stored::read(cx.cib()).filter(|record| record.id == update);
        let (Some(record), Some(service)) = (record, cx.service) else {
            // Another update can begin as soon as this one has ended. The next attempt shows how it ended.
            self.stage = Stage::New;
            return Ok(Action::new(format!("Checking {id}")).into());
        };

        if let Some(outcome) = accept_fewer_replicas(cx, &record) {
            return Ok(outcome);
        }
        if let Some(reason) = record.failure.as_ref().or(record.paused.as_ref()) {
            return Err(reason.clone());
        }
        if record.state == update::State::Complete {
            self.stage = Stage::Starting;
            self.forgive_failures(cx);
            return Ok(cx.action(format!("{id}: all replicas are updated"), cx.put(service)));
        }

        let step = record.step();
        if step != reported && record.current.is_some() {
            self.stage = Stage::Updating { id: record.id, step: step.clone() };
            return Ok(Action::new(format!("{id}: {step}")).into());
        }
        cx.wait(cx.deadline() + UPDATE_MARGIN, "was not updated")
    }

    /// A failed start keeps a service off its node, and any failure keeps a job from running.
    fn clean_up(&mut self, cx: &Context<'_>) -> Option<Outcome> {
        let address = address_id(cx.id());
        let is_job = cx.service.is_some_and(Service::is_job);
        let failure =
            cx.seen.failures_of(cx.id()).chain(cx.seen.failures_of(&address)).find(|failure| {
                (failure.action == "start" || (is_job && failure.action != "stop"))
                    && self.earlier_failures.contains(&failure.id)
                    && !self.cleaned.contains(&failure.id)
            })?;

        self.cleaned.insert(failure.id.clone());
        let request = Request::ForgetResource {
            node: Some(failure.node.clone()),
            resource: Some(failure.resource.clone()),
        };
        let note = format!("Clearing the failure of {} on {}", failure.resource, failure.node);
        Some(Action::new(note).request(request).into())
    }

    fn await_start(&mut self, cx: &Context<'_>) -> Result<Outcome, String> {
        let id = cx.id();
        if let Some(reason) = self.new_failure(cx.seen, id) {
            return Err(reason);
        }
        if let Some(cleanup) = self.clean_up(cx) {
            return Ok(cleanup);
        }
        if cx.task.goal == Goal::Stop {
            return Ok(Outcome::Done(format!("{id} is stopped")));
        }

        let running = cx.running(id);
        if cx.task.goal == Goal::Complete {
            if running == 0 {
                return cx
                    .await_effect(start_timeout(cx.service) + cx.deadline(), "did not complete");
            }
            self.stage = Stage::Finishing;
            return Ok(Action::new(format!("Removing the container of {id}"))
                .edit(cx.disable())
                .into());
        }

        if running == 0 || !cx.is_at_rest() {
            return cx.await_effect(cx.deadline(), "did not become healthy");
        }
        if cx.service.and_then(Service::address).is_some()
            && cx.running(&application::address_id(id)) == 0
        {
            return cx.await_effect(cx.deadline(), "did not get its address");
        }

        let wanted = cx.service.map_or(0, Service::replicas);
        Ok(Outcome::Done(if running < wanted {
            format!(
                "Warning: {id} is healthy, but has nodes for only {running} of its {wanted} replicas"
            )
        } else {
            format!("{id} is healthy")
        }))
    }
}

/// An update waits for missing replicas. That is in vain if each node that is left has one already. The last replica is
/// stopped only for a rollback.
fn accept_fewer_replicas(cx: &Context<'_>, record: &update::Record) -> Option<Outcome> {
    let id = cx.id();
    let running = cx.running(id);
    let allowed = cx.service.map(Service::nodes).unwrap_or_default();
    let usable = cx.seen.online.difference(&cx.seen.in_standby);
    let nodes = usable.filter(|node| allowed.is_empty() || allowed.contains(node)).count();

    let fewest = if record.state.has_failed() { 1 } else { 2 };
    let is_settled = cx.age.elapsed >= AT_REST_MAX && cx.is_at_rest() && !cx.seen.is_in_flux;
    if record.state.has_ended() || !is_settled || running < nodes.max(fewest) {
        return None;
    }

    let mut record = record.clone();
    let target =
        record.targets.iter_mut().find(|target| target.id == id && target.instances > running)?;
    let note =
        format!("Warning: {id} has nodes for only {running} of its {} replicas", target.instances);
    target.instances = running;
    record.paused = None;

    let change = stored::operation(cx.cib(), &stored::with_record(cx.cib(), &record));
    Some(Action::new(note).edit(change).into())
}

/// Has a rolling update of the service roll back, and waits for that.
fn end_update(cx: &Context<'_>, mut record: update::Record) -> Result<Outcome, String> {
    if let Some(outcome) = accept_fewer_replicas(cx, &record) {
        return Ok(outcome);
    }

    let id = cx.id();
    match (record.state.has_failed(), &record.paused) {
        (true, None) => cx.wait((cx.deadline() + UPDATE_MARGIN) * 2, "was not rolled back"),
        (true, Some(reason)) => Err(format!(
            "the rollback of {id} is paused because {reason}; see 'systole update show'"
        )),
        (false, _) => {
            record.fail("its deployment has ended".to_owned());
            let change = stored::operation(cx.cib(), &stored::with_record(cx.cib(), &record));
            Ok(Action::new(format!("Rolling back the replicas of {id}")).edit(change).into())
        }
    }
}
