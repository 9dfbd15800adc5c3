//! Takes an application from one definition to another, service by service, and back if one fails.
//!
//! Invariants:
//! - nothing is stopped before every eligible node has the images and has accepted the containers;
//! - a service is changed only after those that it depends on are healthy and its jobs have completed;
//! - no resource is deleted before the whole new definition is healthy, and no data ever is;
//! - data is copied only while its users are stopped, and once the copy is in use, no service returns to the original;
//! - an undo runs no job, and starts no service that the operator has disabled meanwhile;
//! - an undo does not return a service to its earlier image once the new one may have migrated the data;
//! - the result is "healthy" only if every service is, including those that have not changed.

mod copying;
mod images;
mod migration;
mod plan;
mod recovery;
mod task;

use std::collections::BTreeSet;
use std::time::Duration;

use cib_xml::Doc;
use common_text::command;
use crm_api::Request;
use crm_api::secret::Place;
use crm_procedures::claims::Claims;
use crm_procedures::kinds::Stored;
use crm_procedures::observation::Observation;
use crm_procedures::step::{Action, Age, Cause, Failure, Kind, Step};
use crm_procedures::update::image::{self, Image};
use crm_procedures::update::{Policy, stored};
use serde::{Deserialize, Serialize};

pub use self::copying::COPY_S;
use self::copying::Copying;
use self::images::Pins;
pub use self::plan::{Goal, Task, plan};
use self::recovery::PATIENCE;
use self::task::{Context, Outcome, Tolerance, Work, running};
use crate::application::history::{self, History, ProjectFiles};
use crate::application::relocation::Relocation;
use crate::application::{self, Definition, Service, exits, new_data};

/// A parameter of a pull: the image that a plain container runs, as a [`Pulled`](cib_model::container::Pulled).
/// The service takes it over.
pub const KEPT_IMAGE: &str = "CRM_meta_kept";
/// A parameter of a pull: the ids of the build that a service without a digest runs.
pub const DEPLOYED_BUILD: &str = "CRM_meta_deployed";
/// A parameter of a pull: the addresses that the cluster moves between nodes, as a JSON list.
pub const CLUSTER_ADDRESSES: &str = "CRM_meta_addresses";

/// The limit of a wait that a task ends by itself.
const UNLIMITED_S: u64 = u64::MAX;
/// How long the nodes get to remove old images. Those that take longer keep them.
const PRUNING_MS: u32 = 60_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deployment {
    order: Order,
    phase: Phase,
    tasks: Vec<Task>,
    /// The index of the current task.
    position: usize,
    work: Work,
    /// What an undo could not restore.
    problems: Vec<String>,
    /// The services without a task that were running at the beginning.
    #[serde(default)]
    bystanders: BTreeSet<String>,
    #[serde(default)]
    pins: Pins,
    /// After the commit or the undo: the images to remove, by the keys of those requests.
    #[serde(default)]
    obsolete: Vec<(String, Image)>,
    /// The images that nodes have failed to remove, each as a clause.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    leftovers: Vec<String>,
    #[serde(default, skip_serializing_if = "Copying::is_unused")]
    copying: Copying,
    /// The services whose new version may migrate the application's data.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    migrating: BTreeSet<String>,
    /// The services that the undo leaves with their new definition.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    kept: Vec<String>,
}

/// What the operator asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    pub application: String,
    pub purpose: Purpose,
    /// The definition that the operator has compared the new one with.
    pub previous: Definition,
    pub wanted: Definition,
    /// The images to pull first, each with the nodes that may run its service.
    pub images: Vec<Image>,
    pub policy: Policy,
    /// Set if the application keeps its data on one storage resource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub relocation: Option<Relocation>,
    /// See [`Revision::file`](history::Revision::file).
    #[serde(default, skip_serializing_if = "serde_json::Value::is_null")]
    pub file: serde_json::Value,
    /// The node on which the project was read, and its files there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project_files: Option<(String, ProjectFiles)>,
}

impl Order {
    /// The relocation, if a node has a part in it.
    pub fn copy(&self) -> Option<&Relocation> {
        self.relocation.as_ref().filter(|relocation| relocation.has_jobs())
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    #[default]
    Deploy,
    /// With the number of the revision.
    RollBack(u64),
    Remove,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    New,
    /// With the id in the keys of the pulls.
    Pulling(String),
    /// With the warnings that have yet to be shown.
    Pulled(Vec<String>),
    Changing,
    Watching,
    Committed,
    Undoing,
    Undone,
}

/// Applies a change of a copy of the CIB.
fn edit(cib: &Doc, change: impl FnOnce(&mut Doc)) -> cib_store::Operation {
    let mut next = cib.clone();
    change(&mut next);
    if next.root().is_written_as(cib.root()) {
        crm_procedures::edit::NOTHING
    } else {
        stored::operation(cib, &next)
    }
}

impl Deployment {
    pub fn new(order: Order) -> Deployment {
        Deployment {
            order,
            phase: Phase::New,
            tasks: Vec::new(),
            position: 0,
            work: Work::default(),
            problems: Vec::new(),
            bystanders: BTreeSet::new(),
            pins: Pins::default(),
            obsolete: Vec::new(),
            leftovers: Vec::new(),
            copying: Copying::default(),
            migrating: BTreeSet::new(),
            kept: Vec::new(),
        }
    }

    fn ensure_unchanged(&self, cib: &Doc) -> Result<(), Failure> {
        let Order { application, previous, wanted, .. } = &self.order;
        if Definition::of(cib, application, &[previous.ids(), wanted.ids()].concat()) == *previous {
            return Ok(());
        }
        Err(Cause::Refused.because(format!("another command has changed {application}; try again")))
    }

    fn begin(&mut self, seen: &Observation<'_>) -> Result<Step, Failure> {
        self.ensure_unchanged(&seen.facts.cib)?;
        if let Some(relocation) = self.order.copy() {
            copying::ensure_possible(relocation, seen)?;
        }
        if self.order.images.is_empty() {
            self.phase = Phase::Pulled(Vec::new());
            return self.prepare(seen);
        }

        for image in &mut self.order.images {
            image.nodes.retain(|node| seen.online.contains(node));
        }
        let (admin_epoch, epoch) = cib_store::Version::of(&seen.facts.cib).config();
        self.phase = Phase::Pulling(format!("app-{admin_epoch}.{epoch}"));

        let names: BTreeSet<&str> =
            self.order.images.iter().map(|image| image::without_digest(&image.name)).collect();
        Ok(Action::new(format!("Pulling {}", Vec::from_iter(names).join(", "))).into())
    }

    fn await_pulls(&mut self, seen: &Observation<'_>, id: &str) -> Result<Step, Failure> {
        let Order { application, images, wanted, policy, relocation, .. } = &mut self.order;
        let storage = match relocation {
            Some(relocation) => Some(relocation.storage.clone()),
            None => History::read(&seen.facts.cib, application).replicated.map(|one| one.storage),
        };
        if images::fall_back_to_deployed_builds(images, id, &seen.facts.pulls) {
            return Ok(
                Action::new("The nodes have different builds, so trying the deployed ones").into()
            );
        }

        let mut warnings = Vec::from_iter(images.iter().filter_map(images::fallback_warning));
        let mut awaited = None;

        for (index, image) in images.iter_mut().enumerate() {
            let key = image::key(id, index);
            image.nodes.retain(|node| seen.online.contains(node));
            match image.progress(&key, &seen.facts.pulls) {
                image::Progress::Failed(reason) => return Err(Cause::Invalid.because(reason)),
                image::Progress::Waiting(node) => {
                    awaited = Some(format!("{node} has not pulled {}", image.name));
                    continue;
                }
                image::Progress::Done(digest) => image.digest = digest,
            }
            warnings.extend(image.warnings(&key, &seen.facts.pulls));

            // If no node was asked, the service keeps the digest or build that it has.
            let service = wanted.services.iter_mut().find(|service| service.id == image.target);
            let ids = image.ids(&key, &seen.facts.pulls);
            let Some(service) = service.filter(|_| !ids.is_empty()) else { continue };

            let reference = image.reference();
            let build = images::build_of(image, &ids);
            *service = images::with_build(&service.with_image(&reference), build.as_deref());

            let mut volumes = image.unmounted_volumes(&key, &seen.facts.pulls);
            if let Some(storage) =
                storage.as_ref().filter(|one| service.keeps_image_volumes_on(one))
            {
                for target in std::mem::take(&mut volumes) {
                    *service = service.with_image_volume(storage, &target);
                }
            }
            warnings.extend(self.pins.note(service, &volumes));
        }
        if let Some(awaited) = awaited {
            return Ok(Step::wait(u64::from(policy.deadline_ms).div_ceil(1000), &awaited));
        }

        images.clear();
        self.phase = Phase::Pulled(warnings);
        Ok(Action::new("The nodes have the images, and accept the containers").into())
    }

    fn prepare(&mut self, seen: &Observation<'_>) -> Result<Step, Failure> {
        if let Some(relocation) = self.order.copy()
            && let Some(step) = self.copying.check(&self.order.application, relocation, seen)?
        {
            return Ok(step);
        }
        self.create(seen)
    }

    /// Adds the new services, stopped, so that the constraints between services can all be written.
    fn create(&mut self, seen: &Observation<'_>) -> Result<Step, Failure> {
        self.ensure_unchanged(&seen.facts.cib)?;
        let Order { application, purpose, previous, wanted, relocation, .. } = &self.order;
        self.tasks = plan(previous, wanted, *purpose);
        if *purpose == Purpose::Deploy {
            let history = History::read(&seen.facts.cib, application);
            self.migrating = migration::candidates(previous, wanted, &history);
        }
        if let Some(relocation) = self.order.copy() {
            let users = relocation.users(previous, wanted);
            let releases = plan::releases(&users);
            self.tasks.retain(|task| !releases.contains(task));
            // One that the file does not change has to be started again too.
            for user in users.iter().rev().filter(|user| wanted.get(&user.id) == Some(**user)) {
                if self.tasks.iter().all(|task| task.service != user.id) {
                    self.tasks.push(plan::restoring(user));
                }
            }
            self.copying.after_tasks = releases.len();
            self.tasks.splice(..0, releases);
        }
        self.phase = Phase::Changing;
        self.work = Work::default();

        for id in wanted.ids() {
            if running(seen, &id) > 0 && self.tasks.iter().all(|task| task.service != id) {
                self.work.forgive(seen, &id);
                self.bystanders.insert(id);
            }
        }

        let is_service = |other: Option<&str>| {
            other.is_some_and(|id| wanted.get(id).or(previous.get(id)).is_some())
        };
        let change = edit(&seen.facts.cib, |cib| {
            for service in &wanted.services {
                match previous.get(&service.id) {
                    // A renamed service's address still belongs to the old one.
                    None => service.enabled(false).add(cib, |element| element.name() == "bundle"),
                    earlier => service.put_constraints(cib, earlier, is_service),
                }
            }
            // A new service is probed wherever it may run.
            for service in
                wanted.services.iter().filter(|service| previous.get(&service.id).is_none())
            {
                service.put_constraints(cib, None, |_| true);
            }

            let mut history = History::read(cib, application);
            history.remember(previous);
            history.remember_new(wanted);
            if let Some(relocation) = relocation.as_ref().filter(|one| !one.has_jobs()) {
                relocation.record(&mut history, wanted, seen.facts.now.seconds);
            }
            // A service stays with the volumes of its image until they are copied.
            if self.order.copy().is_none() {
                self.pins.prepare(cib, &history, seen);
            }
            if *purpose == Purpose::Deploy {
                for task in &self.tasks {
                    exits::forget_earlier_definitions(cib, &task.service);
                }

                let remembered = history.replicated.as_ref().map(|one| &one.storage);
                if let Some(storage) = relocation.as_ref().map(|one| &one.storage).or(remembered) {
                    new_data::order_image_volumes(cib, application, storage, previous, wanted);
                }
            }
            history.write(cib, application);
        });

        let note = match self.tasks.len() {
            0 => "No service has to change".to_owned(),
            1 => "Changing 1 service".to_owned(),
            _ => format!(
                "Changing {} services",
                BTreeSet::from_iter(self.tasks.iter().map(|task| &task.service)).len()
            ),
        };
        Ok(Action::new(note).disruptive_edit(change).into())
    }

    /// Has the data copied, and then puts the copy to use.
    fn copy(&mut self, seen: &Observation<'_>, relocation: &Relocation) -> Result<Step, Failure> {
        let Order { application, previous, wanted, .. } = &mut self.order;
        let users = relocation.users(previous, wanted);
        if let Some(user) = users.iter().find(|user| seen.instances_of(&user.id).next().is_some()) {
            return Err(Cause::Failed.because(format!("{} was started during the copy", user.id)));
        }
        if let Some(step) = self.copying.copy(relocation, seen)? {
            return Ok(step);
        }

        let moved = relocation.applied_to(previous, wanted);
        let change = edit(&seen.facts.cib, |cib| {
            for (old, new) in previous.services.iter().zip(&moved.services) {
                if old != new {
                    new.enabled(false).put(cib, &[old]);
                }
            }

            let mut history = History::read(cib, application);
            self.pins.prepare(cib, &history, seen);
            self.copying.earlier.clone_from(&history.replicated);
            relocation.record(&mut history, wanted, seen.facts.now.seconds);
            history.write(cib, application);
        });
        *previous = moved;

        let note = format!("From now on, {application} has its data on {}", relocation.storage.id);
        Ok(Action::new(note).edit(change).into())
    }

    /// The last steps of a deployment that has begun a copy. `None` if there are none left.
    fn conclude_copy(&mut self, seen: &Observation<'_>, age: Age) -> Option<Step> {
        let relocation = self.order.copy()?;
        if !self.copying.is_open() {
            return self.copying.conclude(relocation, seen, age);
        }
        if !self.copying.is_in_use() {
            return Some(self.copying.abandon().into());
        }

        // The cluster cannot run the plain containers on the copy, so only they return to the original. That is safe
        // once no service is left that could write.
        let Order { application, previous, wanted, .. } = &self.order;
        let is_gone = wanted.ids().iter().all(|id| seen.instances_of(id).next().is_none());
        if self.phase != Phase::Undone || !previous.services.is_empty() || !is_gone {
            return Some(self.copying.retire().into());
        }

        let change = edit(&seen.facts.cib, |cib| {
            let mut history = History::read(cib, application);
            history.replicated.clone_from(&self.copying.earlier);
            history.write(cib, application);
        });
        Some(self.copying.abandon().edit(change).into())
    }

    /// Advances the current task.
    fn advance(&mut self, seen: &Observation<'_>, age: Age, task: &Task) -> Result<Step, String> {
        let Order { previous, wanted, policy, .. } = &self.order;
        let is_undo = self.phase == Phase::Undoing;
        let [goal, other] = if is_undo { [previous, wanted] } else { [wanted, previous] };
        let service = if task.goal == Goal::Release { None } else { goal.get(&task.service) };
        let other = other.get(&task.service);
        let may_migrate = !is_undo && self.migrating.contains(&task.service);
        let context = Context { seen, age, policy, task, service, other, is_undo, may_migrate };

        match self.work.advance(&context)? {
            Outcome::Act(action) => Ok(Step::Act(action)),
            Outcome::Wait => Ok(Step::wait(UNLIMITED_S, "")),
            Outcome::Done(note) => {
                self.position += 1;
                self.work.next_task();
                Ok(Action::new(note).into())
            }
        }
    }

    fn deadline(&self) -> Duration {
        Duration::from_millis(self.order.policy.deadline_ms.into())
    }

    /// The services that the tasks have enabled, and that someone else has disabled since.
    fn disabled_meanwhile(&self, cib: &Doc) -> Vec<String> {
        let begun = self.position + usize::from(self.work.has_enabled());
        let started = self.tasks.iter().take(begun).filter(|task| task.goal == Goal::Run);
        let services = started.filter_map(|task| Service::of(cib, &task.service, &[]));
        services.filter(Service::is_disabled).map(|service| service.id).collect()
    }

    /// Follows the services that the tasks have started, and in the end the others too. Returns a step if one of them
    /// has failed and gets more time, or is back.
    fn watch(&mut self, seen: &Observation<'_>) -> Result<Option<Step>, Failure> {
        if let Some(id) = self.disabled_meanwhile(&seen.facts.cib).first() {
            return Err(
                Cause::Cancelled.because(format!("{id} was disabled during the {}", self.title()))
            );
        }

        let begun = self.position + usize::from(self.work.is_starting());
        let starts = |task: &&Task| task.goal == Goal::Run;
        // A service that is started alone has nothing to wait for.
        let is_alone = self.tasks.iter().filter(starts).count() == 1;
        let tolerance = if is_alone { Tolerance::None } else { Tolerance::Exits };

        let started = self.tasks.iter().take(begun).filter(starts);
        let mut watched: Vec<_> = started.map(|task| (&task.service, tolerance)).collect();
        if self.phase == Phase::Watching {
            watched.extend(self.bystanders.iter().map(|id| (id, Tolerance::All)));
        }

        let current = self.tasks.get(self.position).filter(starts);
        let starting = current.and_then(|task| self.order.wanted.get(&task.service));
        let deadline = self.deadline();
        for (id, tolerance) in watched {
            let Some(service) = self.order.wanted.get(id) else { continue };
            let patience = recovery::patience(service, starting).min(deadline);
            let note = self.work.watch(seen, service, tolerance, patience);
            if let Some(note) = note.map_err(|reason| Cause::Failed.because(reason))? {
                return Ok(Some(Action::new(note).into()));
            }
        }
        Ok(None)
    }

    fn await_restart(&self, id: &str) -> Step {
        Step::wait(self.deadline().as_secs(), &format!("{id} did not come back"))
    }

    /// Whether the cluster is still bringing up a service that has no replica.
    fn is_starting_any(&self, seen: &Observation<'_>) -> bool {
        let mut services = self.order.wanted.services.iter();
        services.any(|service| running(seen, &service.id) == 0 && seen.busy.contains(&service.id))
    }

    fn change(&mut self, seen: &Observation<'_>, age: Age) -> Result<Step, Failure> {
        if self.copying.is_due(self.position)
            && let Some(relocation) = self.order.copy().cloned()
        {
            return self.copy(seen, &relocation);
        }
        if let Some(step) = self.watch(seen)? {
            return Ok(step);
        }
        if let Some(task) = self.tasks.get(self.position).cloned() {
            if self.work.awaited().contains(&task.service) {
                return Ok(self.pass_over(&task.service));
            }
            return self.advance(seen, age, &task).map_err(|reason| Cause::Failed.because(reason));
        }

        // A rolling update has waited for each replica already.
        let is_complete = self.work.awaited().is_empty()
            && self.bystanders.iter().all(|id| running(seen, id) > 0)
            && !self.is_starting_any(seen);
        if is_complete && !self.work.has_started_any() {
            return Ok(self.commit(seen));
        }
        self.phase = Phase::Watching;
        let seconds = f64::from(self.order.policy.healthy_ms) / 1000.0;
        Ok(Action::new(format!("Checking that the services stay healthy for {seconds} s")).into())
    }

    /// A service that has exited may need a later one without saying so. The later ones go ahead, unless they need it.
    fn pass_over(&mut self, id: &str) -> Step {
        let later = self.tasks.iter().skip(self.position + 1);
        let mut later = later.filter_map(|task| self.order.wanted.get(&task.service));
        if later.any(|service| service.needs().iter().any(|needed| needed == id)) {
            return self.await_restart(id);
        }

        self.position += 1;
        self.work.next_task();
        Action::new(format!("Going on while {id} is restarted")).into()
    }

    fn await_health(&mut self, seen: &Observation<'_>, age: Age) -> Result<Step, Failure> {
        if let Some(step) = self.watch(seen)? {
            return Ok(step);
        }
        if let Some(id) = self.work.awaited().first() {
            return Ok(self.await_restart(id));
        }

        let healthy_time = Duration::from_millis(self.order.policy.healthy_ms.into());
        if age.elapsed < healthy_time || (age.elapsed < PATIENCE && self.is_starting_any(seen)) {
            return Ok(Step::wait(UNLIMITED_S, ""));
        }
        Ok(self.commit(seen))
    }

    /// Asks the nodes to remove these images.
    fn prune(&mut self, seen: &Observation<'_>, images: Vec<Image>) {
        let (admin_epoch, epoch) = cib_store::Version::of(&seen.facts.cib).config();
        let key = |index| image::key(&format!("old-{admin_epoch}.{epoch}"), index);
        self.obsolete = (0..).map(key).zip(images).collect();
    }

    /// A node that fails to remove an image only keeps it.
    fn await_pruning(&mut self, seen: &Observation<'_>, age: Age) -> Step {
        let is_pending = |(key, image): &(String, Image)| {
            let mut nodes = image.nodes.iter().filter(|node| seen.online.contains(*node));
            nodes.any(|node| !seen.facts.pulls.contains_key(&(node.clone(), key.clone())))
        };
        if self.obsolete.iter().any(is_pending) && age.elapsed.as_millis() < PRUNING_MS.into() {
            return Step::wait(UNLIMITED_S, "");
        }

        self.leftovers = images::leftovers(&self.obsolete, &seen.facts.pulls);
        self.obsolete.clear();
        Action::new("The nodes were asked to remove the images that no revision needs").into()
    }

    fn done(&self, result: String) -> Step {
        let mut warnings = self.leftovers.clone();
        if !self.copying.remark.is_empty() {
            warnings.insert(0, self.copying.remark.clone());
        }
        if warnings.is_empty() {
            return Step::Done(result);
        }
        Step::Done(format!("{result}. Warning: {}", warnings.join("; ")))
    }

    fn commit(&mut self, seen: &Observation<'_>) -> Step {
        let Order { application, purpose, previous, wanted, .. } = &self.order;
        let now_s = seen.facts.now.seconds;
        let mut obsolete = Vec::new();

        let change = edit(&seen.facts.cib, |cib| {
            let removed = previous.services.iter().filter(|one| wanted.get(&one.id).is_none());
            application::ties::hand_over(cib, application, &Vec::from_iter(removed));
            delete_surplus(cib, previous, wanted);

            let mut history = History::read(cib, application);
            let revisions = history.revisions.iter();
            let mut earlier: Vec<Service> =
                revisions.flat_map(|one| one.definition.services.clone()).collect();
            earlier.extend_from_slice(&previous.services);

            history.remember(wanted);
            self.pins.commit(cib, &mut history, seen);
            history.add(previous, "as found", now_s);
            match purpose {
                Purpose::Deploy => history.add(wanted, "deployed", now_s),
                Purpose::RollBack(number) => {
                    history.add(wanted, &format!("rolled back to {number}"), now_s)
                }
                Purpose::Remove => history.revisions.clear(),
            }
            history.note_removed(previous, wanted);
            history.note_files(&self.order.file, self.order.project_files.as_ref());
            history.write(cib, application);
            obsolete = images::obsolete(&earlier, cib, &seen.online);
        });

        let note = if *purpose == Purpose::Remove {
            "Deleting the resources"
        } else {
            "Recording the revision"
        };

        self.prune(seen, obsolete);
        self.phase = Phase::Committed;
        Action::new(note).edit(change).into()
    }

    fn result(&self, seen: &Observation<'_>) -> String {
        let Order { application, wanted, .. } = &self.order;
        let Some(revision) = History::read(&seen.facts.cib, application).revisions.pop() else {
            return format!("{application} was removed, and its data was kept");
        };

        let number = revision.number;
        let lacks: Vec<String> =
            wanted.services.iter().filter_map(|service| lack(seen, service)).collect();
        if !lacks.is_empty() {
            format!("{application} is at revision {number}, but {}", lacks.join(", and "))
        } else if self.tasks.is_empty() {
            format!("{application} is up to date, at revision {number}")
        } else {
            format!("{application} is healthy at revision {number}")
        }
    }
}

/// Describes a service that should run, but lacks replicas or its address.
fn lack(seen: &Observation<'_>, service: &Service) -> Option<String> {
    let id = &service.id;
    let replicas = running(seen, id);
    let wanted = service.replicas();
    if service.is_job() || service.is_disabled() || wanted == 0 {
        return None;
    }

    let address = application::address_id(id);
    if replicas == 0 {
        Some(format!("{id} is down"))
    } else if service.address().is_some()
        && running(seen, &address) == 0
        && seen.is_at_rest(&address)
    {
        Some(format!("{id} lacks its address"))
    } else {
        (replicas < wanted).then(|| format!("{id} has only {replicas} of its {wanted} replicas"))
    }
}

/// Deletes the services that `kept` lacks. They have been stopped.
fn delete_surplus(cib: &mut Doc, all: &Definition, kept: &Definition) {
    for service in all.services.iter().filter(|service| kept.get(&service.id).is_none()) {
        if service.address().is_some() {
            application::delete(cib, &application::address_id(&service.id));
        }
        application::delete(cib, &service.id);
        exits::forget(cib, &service.id);
    }
}

impl Stored for Deployment {
    const TAG: &'static str = "deployment";
}

impl Kind for Deployment {
    fn name(&self) -> &'static str {
        "deployment"
    }

    fn title(&self) -> String {
        let noun = match self.order.purpose {
            Purpose::Deploy => "deployment",
            Purpose::RollBack(_) => "rollback",
            Purpose::Remove => "removal",
        };
        format!("{noun} of {}", self.order.application)
    }

    fn subject(&self) -> Option<String> {
        Some(self.order.application.clone())
    }

    /// The name keeps two deployments apart that have no service in common.
    fn claims(&self) -> Claims {
        let name = format!("{}{}", history::PREFIX, self.order.application);
        Claims::on_resources(
            &[self.order.previous.ids(), self.order.wanted.ids(), vec![name]].concat(),
        )
    }

    fn rights(&self, _: &Doc) -> Result<Vec<Request>, Failure> {
        Err(Cause::Refused.because("no ACL permits a deployment"))
    }

    fn is_new(&self) -> bool {
        self.phase == Phase::New && self.copying.is_unused()
    }

    fn step(&mut self, seen: &Observation<'_>, age: Age) -> Result<Step, Failure> {
        if self.phase == Phase::Committed
            && let Some(step) = self.conclude_copy(seen, age)
        {
            return Ok(step);
        }

        match &mut self.phase {
            Phase::New => self.begin(seen),
            Phase::Pulling(id) => {
                let id = id.clone();
                self.await_pulls(seen, &id)
            }
            Phase::Pulled(warnings) => match warnings.pop() {
                Some(warning) => Ok(Action::new(format!("Warning: {warning}")).into()),
                None => self.prepare(seen),
            },
            Phase::Changing => self.change(seen, age),
            Phase::Watching => self.await_health(seen, age),
            Phase::Committed if !self.obsolete.is_empty() => Ok(self.await_pruning(seen, age)),
            Phase::Committed | Phase::Undoing | Phase::Undone => Ok(self.done(self.result(seen))),
        }
    }

    fn undo(&mut self, seen: &Observation<'_>, age: Age, _: &Failure) -> Result<Step, Failure> {
        if matches!(self.phase, Phase::Committed | Phase::Undone)
            && let Some(step) = self.conclude_copy(seen, age)
        {
            return Ok(step);
        }

        let application = self.order.application.clone();
        match self.phase {
            Phase::New | Phase::Pulling(_) | Phase::Pulled(_) => {
                Ok(Step::Done("nothing was changed".to_owned()))
            }
            Phase::Committed => Ok(Step::Done(format!("too late: {}", self.result(seen)))),
            Phase::Changing | Phase::Watching => Ok(self.begin_undo(seen)),
            Phase::Undoing => {
                let Some(task) = self.tasks.get(self.position).cloned() else {
                    return Ok(self.finish_undo(seen));
                };
                // The other services must still be restored.
                self.advance(seen, age, &task).or_else(|problem| {
                    self.position += 1;
                    self.work = Work::default();
                    self.problems.push(problem.clone());
                    if matches!(task.goal, Goal::Stop | Goal::Release) {
                        self.skip_rivals_of(seen, &task.service);
                    }
                    Ok(Action::new(format!("Warning: {problem}")).into())
                })
            }
            Phase::Undone if !self.obsolete.is_empty() => Ok(self.await_pruning(seen, age)),
            Phase::Undone if !self.kept.is_empty() => Ok(self.done(self.kept_result())),
            Phase::Undone if !self.problems.is_empty() => {
                Ok(self
                    .done(format!("not everything could be undone: {}", self.problems.join("; "))))
            }
            Phase::Undone if self.order.previous.services.is_empty() => {
                Ok(self.done(format!("{application} was removed again, and its data was kept")))
            }
            Phase::Undone => Ok(self.done(format!("{application} was rolled back"))),
        }
    }

    fn is_applied(&self) -> bool {
        self.phase == Phase::Committed
    }

    fn tasks(&self) -> Vec<crm_procedures::task::Task> {
        let Phase::Pulling(id) = &self.phase else {
            let mut tasks = images::removals(&self.obsolete, PRUNING_MS);
            tasks.extend(self.order.copy().and_then(|relocation| self.copying.task(relocation)));
            return tasks;
        };
        let deadline_ms = self.order.policy.deadline_ms;
        let images = self.order.images.iter().enumerate();
        images.flat_map(|(index, image)| image.tasks(&image::key(id, index), deadline_ms)).collect()
    }

    fn stopping(&self) -> Option<&str> {
        if !self.work.is_stopping() {
            return None;
        }
        Some(&self.tasks.get(self.position)?.service)
    }

    fn on_trial(&self) -> Option<&str> {
        if self.phase != Phase::Changing {
            return None;
        }
        Some(&self.tasks.get(self.position)?.service)
    }

    fn secrets(&self) -> Vec<Place> {
        let services = self.order.previous.services.iter().chain(&self.order.wanted.services);
        services.flat_map(Service::secrets).collect()
    }
}

impl Deployment {
    fn begin_undo(&mut self, seen: &Observation<'_>) -> Step {
        let disabled = self.disabled_meanwhile(&seen.facts.cib);
        let Order { application, previous, wanted, .. } = &mut self.order;
        let as_found = previous.clone();

        let mut begun = Vec::from_iter(self.tasks.iter().take(self.position + 1).cloned());
        // The replicas of a rolling update are not among these: the old ones have served on the data all along.
        let started = self.position + usize::from(self.work.is_starting());
        let started = &self.tasks[..started.min(self.tasks.len())];
        self.kept = migration::kept(started, &self.migrating, previous);

        *previous = previous.staying_with_data_of(wanted);
        *previous = migration::with_kept(previous, wanted, &self.kept);
        for service in &mut previous.services {
            if disabled.contains(&service.id) {
                *service = service.enabled(false);
            }
        }

        begun.retain(|task| !self.kept.contains(&task.service));
        self.tasks = plan::reverse(&begun, previous);
        self.position = 0;
        self.work = Work::default();
        self.phase = Phase::Undoing;

        let change = edit(&seen.facts.cib, |cib| {
            let mut history = History::read(cib, application);
            self.pins.restore(cib, &history, previous);
            if !self.kept.is_empty() {
                self.pins.of(&self.kept).commit(cib, &mut history, seen);
                // An explicit rollback needs a revision to return to.
                history.add(&as_found, "as found", seen.facts.now.seconds);
                history.write(cib, application);
            }
        });

        let mut note = format!("Returning {application} to its previous state");
        if !self.kept.is_empty() {
            note += &format!(", except for {}", self.kept.join(", "));
        }
        for id in self.kept.clone() {
            self.skip_rivals_of(seen, &id);
        }
        Action::new(note).edit(change).into()
    }

    fn kept_result(&self) -> String {
        let application = &self.order.application;
        let mut result = format!(
            "the new version of {} stays, because it may have migrated the data; deploy a corrected one, or run {} \
             if the earlier version can use the data, or once you have restored that",
            self.kept.join(", "),
            command!("systole app rollback {}", application)
        );
        for problem in &self.problems {
            result += &format!("; {problem}");
        }
        result
    }

    /// A service that did not stop may still use its data, so no other one may start on it.
    fn skip_rivals_of(&mut self, seen: &Observation<'_>, id: &str) {
        let Order { previous, wanted, .. } = &self.order;
        let uses = wanted.get(id).map(Service::exclusive_uses).unwrap_or_default();
        let is_rival = |task: &Task| {
            let shares = previous
                .get(&task.service)
                .is_some_and(|other| !other.exclusive_uses().is_disjoint(&uses));
            task.goal == Goal::Run && shares && seen.instances_of(&task.service).next().is_none()
        };

        let (rivals, others): (Vec<Task>, Vec<Task>) =
            self.tasks.drain(self.position..).partition(is_rival);
        self.tasks.extend(others);
        let describe = |task: &Task| {
            format!("{} stays stopped, because {id} may still use its data", task.service)
        };
        self.problems.extend(rivals.iter().map(describe));
    }

    fn finish_undo(&mut self, seen: &Observation<'_>) -> Step {
        let Order { application, previous, wanted, .. } = &self.order;
        let mut obsolete = Vec::new();

        let change = edit(&seen.facts.cib, |cib| {
            // What still runs stays configured, and disabled, so that the operator sees it.
            let mut stopped = wanted.clone();
            stopped.services.retain(|service| seen.instances_of(&service.id).next().is_none());
            delete_surplus(cib, &stopped, previous);
            for service in &previous.services {
                service.put_constraints(cib, wanted.get(&service.id), |_| true);
            }

            let mut history = History::read(cib, application);
            history.remember(previous);
            if previous.services.is_empty() {
                history.note_engine(wanted);
            }
            history.write(cib, application);
            obsolete = images::obsolete(&wanted.services, cib, &seen.online);
        });

        self.prune(seen, obsolete);
        self.phase = Phase::Undone;
        Action::new("Restoring the constraints").edit(change).into()
    }
}
