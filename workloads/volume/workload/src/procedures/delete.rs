//! Stops a volume, and removes its resources. Its disks keep their data, and are marked as deleted.

use cib_xml::Doc;
use crm_api::Request;
use crm_procedures::claims::Claims;
use crm_procedures::edit;
use crm_procedures::kinds::Stored;
use crm_procedures::observation::Observation;
use crm_procedures::step::{Action, Age, Cause, Failure, Kind, Step};
use crm_procedures::task::Task;
use serde::{Deserialize, Serialize};

use super::create::staging_id;
use super::{Jobs, STEP_S, are_stopped, copies, ensure_managed, find, pause};
use crate::definition::{Disk, Standing};
use crate::deleted::Deleted;
use crate::job::Job;
use crate::resources;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delete {
    name: String,
    phase: Phase,
    /// Says where the data is.
    farewell: String,
    /// The disks to mark, once the resources are removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    marking: Option<(Jobs, [Disk; 2])>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    New,
    Stopping,
    Removed,
    Restarted,
}

impl Delete {
    pub fn new(name: &str) -> Delete {
        Delete { name: name.to_owned(), phase: Phase::New, farewell: String::new(), marking: None }
    }

    /// A creation that could not be undone leaves its staging mount.
    fn resources(&self, cib: &Doc) -> Vec<String> {
        let mut all = resources::tops(cib, &self.name);
        all.push(staging_id(&self.name));
        all
    }

    fn current_jobs(&self) -> Vec<(&str, Job)> {
        let disks = self.marking.iter().flat_map(|(_, disks)| disks);
        disks
            .map(|disk| {
                (&*disk.node, Job::SetStanding { disk: disk.clone(), standing: Standing::Deleted })
            })
            .collect()
    }

    fn remove(&mut self, seen: &Observation<'_>) -> Result<Step, Failure> {
        let cib = &seen.facts.cib;
        self.ensure_unused(cib)?;
        let mut operations = vec![resources::remove(cib, &self.resources(cib))];
        if let Some(deleted) = Deleted::describe(cib, &self.name) {
            operations.push(deleted.keep(cib));
            self.marking = Some((Jobs::new(&self.name, seen.facts.now_ms), deleted.volume.disks));
        }

        self.phase = Phase::Removed;
        Ok(Action::new("Removing the resources").edit(edit::all(operations)).into())
    }

    fn ensure_unused(&self, cib: &Doc) -> Result<(), Failure> {
        let name = &self.name;
        let mut users = resources::users(cib, name);
        users.remove(&staging_id(name));
        if users.is_empty() {
            return Ok(());
        }

        let users = Vec::from_iter(users).join(", ");
        Err(Cause::Refused.because(format!(
            "the volume {name} is used by {users}, which would then run without its data; delete that first"
        )))
    }

    fn begin(&mut self, seen: &Observation<'_>) -> Result<Step, Failure> {
        let cib = &seen.facts.cib;
        let volume = find(seen, &self.name)?;
        self.ensure_unused(cib)?;
        ensure_managed(seen, &self.resources(cib))?;

        let copies = copies(seen, &self.name);
        let [one, other] = volume.disks.map(|disk| {
            let note =
                if copies.is_current(&disk.node) { "current" } else { "not known to be current" };
            format!("{} on {} ({note})", disk.device, disk.node)
        });
        self.farewell =
            format!("the volume {} is deleted; its data is kept in {one} and {other}", self.name);

        self.phase = Phase::Stopping;
        let edit = pause(cib, &self.resources(cib)).begin;
        Ok(Action::new("Unmounting, and stopping DRBD").disruptive_edit(edit).into())
    }
}

impl Stored for Delete {
    const TAG: &'static str = "volume-delete";
}

impl Kind for Delete {
    fn name(&self) -> &'static str {
        Delete::TAG
    }

    fn title(&self) -> String {
        format!("deletion of the volume {}", self.name)
    }

    fn claims(&self) -> Claims {
        Claims::on_resources(resources::clones(&self.name).iter().chain([&self.name]))
    }

    fn rights(&self, cib: &Doc) -> Result<Vec<Request>, Failure> {
        Ok(super::rights(cib, &self.resources(cib)))
    }

    fn is_new(&self) -> bool {
        self.phase == Phase::New && self.marking.is_none()
    }

    fn step(&mut self, seen: &Observation<'_>, age: Age) -> Result<Step, Failure> {
        let cib = &seen.facts.cib;
        match self.phase {
            Phase::New => self.begin(seen),
            Phase::Stopping if seen.is_in_flux || !are_stopped(seen, &self.resources(cib)) => {
                Ok(Step::wait(STEP_S, "the volume did not stop"))
            }
            Phase::Stopping => self.remove(seen),
            Phase::Removed
                if self.marking.as_ref().is_some_and(|(jobs, _)| {
                    self.current_jobs().iter().any(|job| jobs.is_awaited(seen, age, job))
                }) =>
            {
                Ok(Step::wait(STEP_S, "the disks were not marked"))
            }
            Phase::Removed => Ok(Step::Done(self.farewell.clone())),
            Phase::Restarted => Err(Cause::Failed.because("it is being undone")),
        }
    }

    fn undo(&mut self, seen: &Observation<'_>, _: Age, _: &Failure) -> Result<Step, Failure> {
        let cib = &seen.facts.cib;
        let name = &self.name;
        match self.phase {
            Phase::Removed => Ok(Step::Done(self.farewell.clone())),
            Phase::Restarted if seen.instances_of(name).any(|mount| mount.is_up) => {
                Ok(Step::Done(format!("{name} is mounted")))
            }
            Phase::Restarted => Ok(Step::wait(STEP_S, &format!("{name} was not mounted again"))),
            Phase::New | Phase::Stopping => {
                self.phase = Phase::Restarted;
                Ok(Action::new("Starting the volume again")
                    .edit(pause(cib, &self.resources(cib)).end)
                    .into())
            }
        }
    }

    fn tasks(&self) -> Vec<Task> {
        self.marking.iter().flat_map(|(jobs, _)| jobs.tasks(self.current_jobs())).collect()
    }

    fn is_applied(&self) -> bool {
        self.phase == Phase::Removed
    }
}
