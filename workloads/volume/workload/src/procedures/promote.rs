//! Continues with the only copy that is left, although the other may have later writes.

use cib_xml::Doc;
use crm_api::Request;
use crm_procedures::claims::Claims;
use crm_procedures::edit;
use crm_procedures::kinds::Stored;
use crm_procedures::observation::Observation;
use crm_procedures::step::{Action, Age, Cause, Failure, Kind, Step};
use crm_procedures::task::Task;
use serde::{Deserialize, Serialize};

use super::{Jobs, await_mount, copies, ensure_managed, find, keep_steps};
use crate::job::Job;
use crate::resources;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promote {
    jobs: Jobs,
    accepts_loss: bool,
    phase: Phase,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    New,
    Declaring { node: String },
    Starting,
}

impl Promote {
    /// `token` is a random number.
    pub fn new(name: &str, accepts_loss: bool, token: u64) -> Promote {
        Promote { jobs: Jobs::new(name, token), accepts_loss, phase: Phase::New }
    }

    fn current_jobs(&self) -> Vec<(&str, Job)> {
        match &self.phase {
            Phase::Declaring { node } => {
                vec![(node, Job::DeclareCurrent { name: self.jobs.volume.clone() })]
            }
            Phase::New | Phase::Starting => Vec::new(),
        }
    }

    fn begin(&mut self, seen: &Observation<'_>) -> Result<Step, Failure> {
        let cib = &seen.facts.cib;
        let name = &self.jobs.volume;
        let volume = find(seen, name)?;
        ensure_managed(seen, &resources::tops(cib, name))?;

        let copies = copies(seen, name);
        let Some(node) = copies.lone_doubtful() else {
            let [one, other] = volume
                .nodes()
                .map(|node| format!("the one on {node} is {}", copies.condition(node)));
            return Err(Cause::Refused.because(format!(
                "this is for a whole copy that waits for a stopped one, but {one}, and {other}"
            )));
        };
        if seen.is_in_flux {
            return Err(Cause::Refused
                .because("a node is joining, or has yet to be fenced; see 'systole status'"));
        }

        let lost = &volume.disks[usize::from(volume.disks[0].node == node)].node;
        let loss =
            format!("writes that {lost} has acknowledged since it was last connected to {node}");
        if !self.accepts_loss {
            return Err(Cause::Refused.because(format!(
                "this gives up any {loss}. Bring {lost} back if you can, or add --accept-data-loss"
            )));
        }

        self.phase = Phase::Declaring { node: node.to_owned() };
        let fence =
            edit::all([resources::lift_fence(cib, name), resources::place_fence(name, node)]);
        Ok(Action::new(format!("Continuing on {node}, without any {loss}")).edit(fence).into())
    }
}

impl Stored for Promote {
    const TAG: &'static str = "volume-promote";
}

impl Kind for Promote {
    fn name(&self) -> &'static str {
        Promote::TAG
    }

    fn title(&self) -> String {
        format!("promotion of the last copy of {}", self.jobs.volume)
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
        match self.phase {
            Phase::New => self.begin(seen),
            Phase::Declaring { .. } => {
                self.phase = Phase::Starting;
                Ok(Action::new("Mounting").into())
            }
            Phase::Starting => Ok(await_mount(seen, &self.jobs.volume)),
        }
    }
}
