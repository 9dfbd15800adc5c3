//! Takes the disks of a deleted volume back.

use cib_xml::Doc;
use crm_api::Request;
use crm_procedures::claims::Claims;
use crm_procedures::edit;
use crm_procedures::kinds::Stored;
use crm_procedures::observation::Observation;
use crm_procedures::step::{Action, Age, Cause, Failure, Kind, Step};
use crm_procedures::task::Task;
use serde::{Deserialize, Serialize};

use super::{Jobs, await_mount, copies, keep_steps, unavailable};
use crate::definition::{self, Standing, disk_id};
use crate::deleted::{Deleted, lacks_secret};
use crate::job::Job;
use crate::resources;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reclaim {
    jobs: Jobs,
    phase: Phase,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    New,
    Marking(Box<Deleted>),
    Starting,
}

impl Reclaim {
    /// `token` is a random number.
    pub fn new(name: &str, token: u64) -> Reclaim {
        Reclaim { jobs: Jobs::new(name, token), phase: Phase::New }
    }

    fn current_jobs(&self) -> Vec<(&str, Job)> {
        let Phase::Marking(deleted) = &self.phase else { return Vec::new() };
        let disks = deleted.volume.disks.iter();
        disks
            .map(|disk| {
                (&*disk.node, Job::SetStanding { disk: disk.clone(), standing: Standing::InUse })
            })
            .collect()
    }

    /// An old backup may have brought the resources back, with other disks than the last ones.
    fn begin(&mut self, seen: &Observation<'_>) -> Result<Step, Failure> {
        let cib = &seen.facts.cib;
        let name = &self.jobs.volume;
        let refused = |reason: String| Err(Cause::Refused.because(reason));
        let Some(mut deleted) = Deleted::to_reclaim(cib, name) else {
            return refused(format!(
                "no deleted volume {name} is known; restore a configuration that has it first"
            ));
        };

        let has_failed_disk =
            seen.failures_of(&disk_id(name)).next().is_some() || lacks_secret(cib, name);
        let is_in_use = copies(seen, name).primary().is_some() || !has_failed_disk;
        if definition::exists(cib, name) && is_in_use {
            return refused(format!("the volume {name} exists"));
        }
        if let Some(reason) = deleted.volume.nodes().iter().find_map(|node| unavailable(seen, node))
        {
            return refused(reason);
        }

        // Later volumes may have taken its numbers, or its directory.
        let mut others = resources::definitions(cib);
        others.retain(|other| other.name != *name);
        if let Some(other) = others.iter().find(|other| {
            resources::mount(cib, &other.name).is_some_and(|(at, _)| at == deleted.directory)
        }) {
            return refused(format!(
                "the volume {} is mounted at {} now",
                other.name, deleted.directory
            ));
        }
        let volume = &mut deleted.volume;
        while others.iter().any(|other| other.minor == volume.minor || other.port == volume.port) {
            volume.minor = volume.minor.wrapping_add(1);
            volume.port = volume.port.wrapping_add(1);
        }

        self.phase = Phase::Marking(Box::new(deleted));
        Ok(Action::new("Checking the disks").into())
    }
}

fn configure(cib: &Doc, deleted: &Deleted) -> Action {
    let Deleted { volume, directory, file_system, keeper } = deleted;
    let name = &volume.name;
    let mut operations = vec![deleted.forget()];
    if let Some(mount) = edit::resource(cib, name).filter(|_| definition::exists(cib, name)) {
        let device = definition::drbd_device(volume.minor);
        operations.push(edit::set_in_resource(mount, "instance_attributes", "device", &device));
        operations.extend([resources::redefine(cib, volume), resources::lift_fence(cib, name)]);
    } else {
        operations.extend([
            resources::add_device(volume),
            resources::add_mount(volume, name, directory, *file_system),
        ]);
    }
    operations.extend(keeper.iter().map(|node| resources::place_fence(name, node)));

    let cleanup = Request::ForgetResource { node: None, resource: Some(disk_id(name)) };
    Action::new("Starting DRBD, and mounting").edit(edit::all(operations)).request(cleanup)
}

impl Stored for Reclaim {
    const TAG: &'static str = "volume-reclaim";
}

impl Kind for Reclaim {
    fn name(&self) -> &'static str {
        Reclaim::TAG
    }

    fn title(&self) -> String {
        format!("return of the deleted volume {}", self.jobs.volume)
    }

    fn claims(&self) -> Claims {
        self.jobs.claims()
    }

    fn rights(&self, cib: &Doc) -> Result<Vec<Request>, Failure> {
        Ok(self.jobs.rights(cib))
    }

    fn is_new(&self) -> bool {
        self.phase == Phase::New
    }

    fn is_applied(&self) -> bool {
        self.phase == Phase::Starting
    }

    fn tasks(&self) -> Vec<Task> {
        self.jobs.tasks(self.current_jobs())
    }

    fn undo(&mut self, _: &Observation<'_>, _: Age, _: &Failure) -> Result<Step, Failure> {
        Ok(keep_steps())
    }

    fn step(&mut self, seen: &Observation<'_>, _: Age) -> Result<Step, Failure> {
        if let Some(wait) = self.jobs.unfinished(seen, &self.current_jobs())? {
            return Ok(wait);
        }
        match &self.phase {
            Phase::New => self.begin(seen),
            Phase::Marking(deleted) => {
                let action = configure(&seen.facts.cib, deleted);
                self.phase = Phase::Starting;
                Ok(action.into())
            }
            Phase::Starting => Ok(await_mount(seen, &self.jobs.volume)),
        }
    }
}
