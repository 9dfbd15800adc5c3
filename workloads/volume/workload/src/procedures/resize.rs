//! Grows a mounted volume: both disks, then DRBD, then the file system.
//!
//! The volume works after each of these steps, so an undo shrinks nothing.

use cib_xml::Doc;
use crm_api::Request;
use crm_procedures::claims::Claims;
use crm_procedures::kinds::Stored;
use crm_procedures::observation::Observation;
use crm_procedures::step::{Action, Age, Cause, Failure, Kind, Step};
use crm_procedures::task::Task;
use serde::{Deserialize, Serialize};

use super::{Jobs, STEP_S, copies, find};
use crate::definition::{Definition, FileSystem};
use crate::job::Job;
use crate::{resources, size};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resize {
    jobs: Jobs,
    bytes: u64,
    phase: Phase,
    /// As it was at the first step.
    before: Option<Before>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Before {
    volume: Definition,
    directory: String,
    file_system: FileSystem,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    New,
    Checking,
    Extending,
    Growing {
        node: String,
    },
    /// A node or the link has failed during one of the last two phases.
    Interrupted,
    Recorded,
}

impl Resize {
    /// `token` is a random number.
    pub fn new(name: &str, bytes: u64, token: u64) -> Resize {
        Resize { jobs: Jobs::new(name, token), bytes, phase: Phase::New, before: None }
    }

    fn enter(&mut self, phase: Phase, action: Action) -> Result<Step, Failure> {
        self.phase = phase;
        Ok(action.into())
    }

    fn current_jobs(&self) -> Vec<(&str, Job)> {
        let Some(Before { volume, directory, file_system }) = &self.before else {
            return Vec::new();
        };
        let Definition { name, minor, disks, .. } = volume;
        let bytes = self.bytes;
        let on_both = disks.iter().map(|disk| (disk.node.as_str(), disk.clone()));

        match &self.phase {
            Phase::Checking => {
                on_both.map(|(node, disk)| (node, Job::CheckRoom { disk, bytes })).collect()
            }
            Phase::Extending => on_both
                .map(|(node, disk)| {
                    (node, Job::Extend { name: name.clone(), minor: *minor, disk, bytes })
                })
                .collect(),
            Phase::Growing { node } => {
                let directory = directory.clone();
                let file_system = *file_system;
                vec![(
                    node,
                    Job::Grow { name: name.clone(), minor: *minor, file_system, directory, bytes },
                )]
            }
            Phase::New | Phase::Interrupted | Phase::Recorded => Vec::new(),
        }
    }

    fn begin(&mut self, seen: &Observation<'_>) -> Result<Step, Failure> {
        let name = &self.jobs.volume;
        let volume = find(seen, name)?;
        let present = size::show(volume.bytes);
        if self.bytes == volume.bytes {
            return Ok(Step::Done(format!("{name} has {present}")));
        }
        if self.bytes < volume.bytes {
            return Err(
                Cause::Refused.because(format!("{name} has {present}, and a volume cannot shrink"))
            );
        }

        host_if_whole(seen, &volume).map_err(|reason| Cause::Refused.because(reason))?;
        let (directory, file_system) =
            resources::mount(&seen.facts.cib, name).ok_or_else(|| {
                Cause::Refused.because(format!("{name} is not a file system of type ext4 or xfs"))
            })?;
        self.before = Some(Before { volume, directory: directory.to_owned(), file_system });
        self.enter(Phase::Checking, Action::new("Checking the free space"))
    }
}

/// The node on which a volume is mounted, if both copies are current.
fn host_if_whole(seen: &Observation<'_>, volume: &Definition) -> Result<String, String> {
    let name = &volume.name;
    let copies = copies(seen, name);
    if let Some(node) = volume.nodes().into_iter().find(|node| !copies.is_current(node)) {
        return Err(format!(
            "the copy of {name} on {node} is {}, but both must be current",
            copies.condition(node)
        ));
    }

    let mount = seen.instances_of(name).find(|instance| instance.is_up);
    mount.map(|mount| mount.node.clone()).ok_or_else(|| format!("{name} is not mounted"))
}

impl Stored for Resize {
    const TAG: &'static str = "volume-resize";
}

impl Kind for Resize {
    fn name(&self) -> &'static str {
        Resize::TAG
    }

    fn title(&self) -> String {
        format!("growth of the volume {} to {}", self.jobs.volume, size::show(self.bytes))
    }

    fn claims(&self) -> Claims {
        self.jobs.claims()
    }

    fn rights(&self, cib: &Doc) -> Result<Vec<Request>, Failure> {
        Ok(self.jobs.rights(cib))
    }

    fn is_new(&self) -> bool {
        self.phase == Phase::New && self.before.is_none()
    }

    fn step(&mut self, seen: &Observation<'_>, _: Age) -> Result<Step, Failure> {
        let Some(Before { volume, .. }) = self.before.clone() else { return self.begin(seen) };
        let size = size::show(self.bytes);
        if self.phase == Phase::Recorded {
            return Ok(Step::Done(format!("{} has {size}", volume.name)));
        }

        let host = match (host_if_whole(seen, &volume), &self.phase) {
            (Ok(host), Phase::Growing { node }) if host != *node => None,
            (Err(reason), Phase::Checking | Phase::Interrupted) => {
                let failure = Cause::Timeout.because(reason);
                return Ok(Step::Wait { limit_s: STEP_S, failure });
            }
            (host, _) => host.ok(),
        };
        let Some(node) = host else {
            self.jobs.retry()?;
            return self.enter(
                Phase::Interrupted,
                Action::new("Waiting for both copies after an interruption"),
            );
        };
        if let Some(wait) = self.jobs.unfinished(seen, &self.current_jobs())? {
            return Ok(wait);
        }

        match self.phase {
            Phase::Extending => {
                let note = format!("Growing the file system on {node}");
                self.enter(Phase::Growing { node }, Action::new(note))
            }
            Phase::Growing { .. } => {
                let grown = Definition { bytes: self.bytes, ..find(seen, &volume.name)? };
                let edit = resources::redefine(&seen.facts.cib, &grown);
                self.enter(Phase::Recorded, Action::new("Recording the size").edit(edit))
            }
            _ => self.enter(Phase::Extending, Action::new("Extending both disks")),
        }
    }

    fn undo(&mut self, _: &Observation<'_>, _: Age, _: &Failure) -> Result<Step, Failure> {
        Ok(Step::Done(match self.phase {
            Phase::New | Phase::Checking => "nothing was changed".to_owned(),
            Phase::Recorded => format!("{} has {}", self.jobs.volume, size::show(self.bytes)),
            _ => "the disks may have grown, which does no harm; repeat the command to finish"
                .to_owned(),
        }))
    }

    fn is_applied(&self) -> bool {
        self.phase == Phase::Recorded
    }

    fn tasks(&self) -> Vec<Task> {
        self.jobs.tasks(self.current_jobs())
    }
}
