//! Creates a volume, and moves a directory onto it if there is one.
//!
//! The cluster itself starts DRBD and mounts the file system, at first in a staging directory. So a failure at any
//! step is recovered like any other. The volume gets its real directory last: until then an undo erases it, and from
//! then on nothing does.
//!
//! A volume that has [lost] both copies gets new ones by the same steps.

mod lost;
mod plan;

use std::collections::BTreeSet;

use cib_xml::Doc;
use common_text::command;
use crm_api::Request;
use crm_api::secret::Place;
use crm_procedures::claims::Claims;
use crm_procedures::edit;
use crm_procedures::kinds::Stored;
use crm_procedures::observation::Observation;
use crm_procedures::step::{Action, Age, Cause, Failure, Kind, Step};
use crm_procedures::task::Task;
use serde::{Deserialize, Serialize};

use self::lost::Lost;
use self::plan::Plan;
pub use self::plan::{Candidate, Order};
use super::{Jobs, STEP_S, are_stopped, copies, is_primary, is_up_on, pause};
use crate::definition::{Definition, SECRET, disk_id};
use crate::job::{Job, staging_directory};
use crate::report::{DiskState, Link};
use crate::resources;
use crate::size;

/// Claimed by every creation, because two at once could choose the same port.
const NUMBERS: &str = "#volume-numbers";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Create {
    order: Order,
    jobs: Jobs,
    phase: Phase,
    /// Set after the inspection.
    plan: Option<Plan>,
    /// The users that ran before they were stopped.
    interrupted: Vec<String>,
    /// Set if the volume is configured already, and has lost both copies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lost: Option<Lost>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    New,
    Inspecting,
    Preparing,
    Connecting,
    Declaring,
    Promoting,
    Formatting,
    Staging,
    Filling,
    Unstaging,
    SettingAside,
    Mounting,
    // The undo.
    PuttingBack,
    Stopping,
    Discarding,
}

pub(super) fn staging_id(name: &str) -> String {
    format!("{name}-staging")
}

impl Create {
    /// `token` is a random number.
    pub fn new(order: Order, token: u64) -> Create {
        let jobs = Jobs::new(&order.name, token);
        Create { order, jobs, phase: Phase::New, plan: None, interrupted: Vec::new(), lost: None }
    }

    /// Gives a volume new disks in place of those in its present definition, `former`.
    pub fn in_place_of(former: Definition, order: Order, token: u64) -> Create {
        Create { lost: Some(Lost::new(former)), ..Create::new(order, token) }
    }

    fn enter(&mut self, phase: Phase, action: Action) -> Result<Step, Failure> {
        self.phase = phase;
        Ok(action.into())
    }

    /// Goes back to a phase whose result has been lost, as by a power cut.
    fn return_to(&mut self, phase: Phase) -> Result<Step, Failure> {
        self.jobs.retry()?;
        self.enter(phase, Action::new("Waiting for the nodes after an interruption"))
    }

    /// The resources that it adds before the real mount.
    fn own_resources(&self) -> Vec<String> {
        let mut all = vec![staging_id(&self.order.name)];
        all.extend(resources::clones(&self.order.name));
        all
    }

    fn current_jobs(&self) -> Vec<(&str, Job)> {
        let order = &self.order;
        let Some(Plan { volume, targets }) = &self.plan else {
            return if self.phase == Phase::Inspecting { order.inspections() } else { Vec::new() };
        };

        let name = order.name.clone();
        let minor = volume.minor;
        let directory = order.directory.clone();
        let on_both = targets.iter().map(|target| (target.disk.node.as_str(), target.clone()));
        let on_first = match self.phase {
            Phase::Preparing => {
                return on_both
                    .map(|(node, target)| (node, Job::Prepare { minor, target }))
                    .collect();
            }
            Phase::Discarding => {
                return on_both.map(|(node, target)| (node, Job::Discard { target })).collect();
            }
            Phase::Declaring => Job::DeclareInSync { name },
            Phase::Formatting => {
                Job::Format { minor, file_system: order.file_system, bytes: volume.bytes }
            }
            Phase::Filling => {
                let source = order.has_data.then(|| directory.clone());
                Job::Fill { name, minor, source, directory: Some(directory) }
            }
            Phase::SettingAside => Job::SetAside { directory, kept: order.kept() },
            Phase::PuttingBack => Job::PutBack { directory, kept: order.kept() },
            _ => return Vec::new(),
        };
        vec![(volume.nodes()[0], on_first)]
    }

    fn inspect(&mut self, seen: &Observation<'_>) -> Result<Step, Failure> {
        // A lost disk may return at any time before the volume is paused.
        if let Some(lost) = &self.lost {
            lost.check(seen, &self.order)?;
        } else if self.phase == Phase::New {
            self.order.check(seen)?;
        }
        if self.phase == Phase::New {
            return self.enter(Phase::Inspecting, Action::new("Checking the nodes"));
        }

        let Some(plan) = self.order.plan(seen, &self.jobs)? else {
            return Ok(Step::wait(STEP_S, "a node did not answer"));
        };
        let [one, other] =
            plan.volume.disks.each_ref().map(|disk| format!("{} on {}", disk.device, disk.node));
        self.plan = Some(plan);

        let mut action = Action::new(format!("Preparing {one} and {other}"));
        if let Some(lost) = &self.lost {
            action = action.edit(lost.pause(&seen.facts.cib).begin);
        }
        self.enter(Phase::Preparing, action)
    }

    /// The steps up to the empty file system.
    fn make_device(&mut self, seen: &Observation<'_>, plan: &Plan) -> Result<Step, Failure> {
        let volume = &plan.volume;
        let name = &volume.name;
        let first = volume.nodes()[0];

        let copies = copies(seen, name);
        let runs =
            volume.nodes().iter().all(|node| is_up_on(seen, &resources::clones(name)[1], node));
        let connected =
            copies.states.get(first).filter(|state| runs && state.link == Link::Connected);
        match self.phase {
            Phase::Declaring if connected.is_none() => return self.return_to(Phase::Connecting),
            Phase::Formatting if !is_primary(seen, name, first) => {
                return self.return_to(Phase::Promoting);
            }
            _ => {}
        }
        if let Some(wait) = self.jobs.unfinished(seen, &self.current_jobs())? {
            return Ok(wait);
        }

        match (self.phase, connected.map(|state| state.disk)) {
            (Phase::Preparing, _) => self.start_device(seen, volume),
            (Phase::Connecting, Some(DiskState::Inconsistent | DiskState::UpToDate)) => {
                self.enter(Phase::Declaring, Action::new("Initializing both copies"))
            }
            (Phase::Connecting, _) if !runs => {
                Ok(Step::wait(STEP_S, "DRBD did not start on both nodes"))
            }
            (Phase::Connecting, _) => {
                let [one, other] = volume.disks.each_ref().map(|disk| disk.address);
                let port = volume.port;
                let what = format!("DRBD did not connect {one} and {other} on TCP port {port}");
                // Once both run, DRBD tries to connect every few seconds.
                Ok(Step::Stalled { limit_s: 60, failure: Cause::Timeout.because(what) })
            }
            (Phase::Declaring, _) => {
                self.enter(Phase::Promoting, Action::new(format!("Promoting {first}")))
            }
            (Phase::Promoting, _) if is_primary(seen, name, first) => {
                self.enter(Phase::Formatting, Action::new("Creating the file system"))
            }
            (Phase::Promoting, _) => Ok(Step::wait(STEP_S, &format!("{first} was not promoted"))),
            _ => self.stage(seen, plan),
        }
    }

    fn start_device(
        &mut self,
        seen: &Observation<'_>,
        volume: &Definition,
    ) -> Result<Step, Failure> {
        let name = &volume.name;
        let pin = resources::pin(name, volume.nodes()[0]);
        let action = Action::new("Starting DRBD");

        let Some(lost) = &mut self.lost else {
            let edit = edit::all([resources::add_device(volume), pin]);
            return self.enter(Phase::Connecting, action.edit(edit));
        };
        if !are_stopped(seen, &resources::clones(name)) {
            return Ok(Step::wait(STEP_S, "the former disks were not stopped"));
        }

        let edit = edit::all([lost.switch_to(seen, volume), pin]);
        let cleanup = Request::ForgetResource { node: None, resource: Some(disk_id(name)) };
        self.enter(Phase::Connecting, action.edit(edit).request(cleanup))
    }

    /// The resources are new or have new disks, so every failure since then is this procedure's.
    fn own_failure(&self, seen: &Observation<'_>) -> Option<String> {
        let none = BTreeSet::new();
        let earlier = match &self.lost {
            Some(_) if self.phase == Phase::Preparing => return None,
            Some(lost) => &lost.earlier_failures,
            None => &none,
        };
        let mut own = self.own_resources().into_iter().chain([self.order.name.clone()]);
        own.find_map(|id| seen.new_failure(&id, earlier))
    }

    fn stage(&mut self, seen: &Observation<'_>, plan: &Plan) -> Result<Step, Failure> {
        let Order { name, file_system, users, has_data, .. } = &self.order;
        let mount = resources::add_mount(
            &plan.volume,
            &staging_id(name),
            &staging_directory(name),
            *file_system,
        );
        if !has_data || users.is_empty() {
            return self.enter(Phase::Staging, Action::new("Trying the file system").edit(mount));
        }

        let runs = |user: &&String| seen.instances_of(user).any(|instance| instance.is_up);
        self.interrupted = users.iter().filter(runs).cloned().collect();
        let edit = edit::all([mount, pause(&seen.facts.cib, users).begin]);
        let action = Action::new(format!("Stopping {}", users.join(", "))).disruptive_edit(edit);
        self.enter(Phase::Staging, action)
    }

    /// The steps in the staging directory.
    fn fill(&mut self, seen: &Observation<'_>, plan: &Plan) -> Result<Step, Failure> {
        let Order { name, directory, has_data, users, .. } = &self.order;
        let staging = [staging_id(name)];
        let first = plan.volume.nodes()[0];

        let is_ready =
            is_up_on(seen, &staging[0], first) && (!has_data || are_stopped(seen, users));
        if self.phase == Phase::Filling && !is_ready {
            return self.return_to(Phase::Staging);
        }
        if let Some(wait) = self.jobs.unfinished(seen, &self.current_jobs())? {
            return Ok(wait);
        }

        match self.phase {
            Phase::Staging if !is_ready => {
                Ok(Step::wait(STEP_S, "the file system was not mounted, or its users did not stop"))
            }
            Phase::Staging if *has_data => {
                self.enter(Phase::Filling, Action::new(format!("Copying {directory} on {first}")))
            }
            Phase::Staging => self.enter(Phase::Filling, Action::new("Emptying the file system")),
            Phase::Filling => {
                let edit = pause(&seen.facts.cib, &staging).begin;
                self.enter(
                    Phase::Unstaging,
                    Action::new("Unmounting the staging directory").edit(edit),
                )
            }
            Phase::Unstaging if !are_stopped(seen, &staging) => {
                Ok(Step::wait(STEP_S, "the staging directory was not unmounted"))
            }
            Phase::Unstaging if *has_data => {
                let note = format!("Keeping the old copy as {}", self.order.kept());
                self.enter(Phase::SettingAside, Action::new(note))
            }
            _ => self.mount(seen, plan),
        }
    }

    fn mount(&mut self, seen: &Observation<'_>, plan: &Plan) -> Result<Step, Failure> {
        let cib = &seen.facts.cib;
        let Order { name, directory, file_system, users, with, .. } = &self.order;

        let mount = match &self.lost {
            Some(lost) => lost.pause(cib).end,
            None => resources::add_mount(&plan.volume, name, directory, *file_system),
        };
        let mut operations = vec![
            resources::unpin(cib, name),
            resources::remove(cib, &[staging_id(name)]),
            mount,
            pause(cib, users).end,
        ];
        let remaining = users.iter().filter(|user| edit::resource(cib, user).is_some());
        operations.extend(remaining.map(|user| resources::add_user(name, user)));
        operations.extend(with.iter().map(|leader| resources::keep_together(name, leader)));

        let action = Action::new(format!("Mounting {directory}")).edit(edit::all(operations));
        self.enter(Phase::Mounting, action)
    }

    fn await_mount(&self, seen: &Observation<'_>, plan: &Plan) -> Result<Step, Failure> {
        let Order { name, directory, has_data, .. } = &self.order;
        let Some(mount) = seen.instances_of(name).find(|instance| instance.is_up) else {
            return Ok(Step::wait(STEP_S, &format!("{directory} was not mounted")));
        };
        if let Some(user) =
            self.interrupted.iter().find(|user| !seen.instances_of(user).any(|one| one.is_up))
        {
            return Ok(Step::wait(STEP_S, &format!("{user} did not start again")));
        }

        let [first, second] = plan.volume.nodes();
        let size = size::show(plan.volume.bytes);
        let mut result = format!(
            "{name} has {size} on {first} and {second}, and is mounted at {directory} on {}",
            mount.node
        );
        if *has_data {
            result += &format!("; the old copy is {} on {first}", self.order.kept());
        }
        Ok(Step::Done(result))
    }

    fn begin_stop(&mut self, cib: &Doc) -> Result<Step, Failure> {
        let edit =
            edit::all([pause(cib, &self.own_resources()).begin, pause(cib, &self.order.users).end]);
        self.enter(Phase::Stopping, Action::new("Stopping DRBD").edit(edit))
    }

    fn await_discard(&self, seen: &Observation<'_>) -> Step {
        let mut left = Vec::new();
        for (node, job) in self.current_jobs() {
            let Job::Discard { target } = &job else { continue };
            match self.jobs.result(seen, node, &job) {
                Some(Ok(_)) => {}
                None if seen.online.contains(node) => {
                    return Step::wait(STEP_S, &format!("{node} did not answer"));
                }
                _ => left.push(format!("{} on {node}", target.disk.device)),
            }
        }

        let result = match self.lost {
            Some(_) => "the volume has its former definition",
            None => "the volume was removed again",
        };
        if left.is_empty() {
            return Step::Done(result.to_owned());
        }
        Step::Done(format!("{result}, but {} may be left; it has no data", left.join(" and ")))
    }

    fn begin_discard(&mut self, cib: &Doc) -> Result<Step, Failure> {
        let edit = match &self.lost {
            Some(lost) => lost.switch_back(cib),
            None if self.phase == Phase::Preparing => edit::NOTHING,
            None => resources::remove(cib, &self.own_resources()),
        };
        self.enter(Phase::Discarding, Action::new("Releasing the disks").edit(edit))
    }
}

impl Stored for Create {
    const TAG: &'static str = "volume-create";
}

impl Kind for Create {
    fn name(&self) -> &'static str {
        Create::TAG
    }

    fn title(&self) -> String {
        format!("creation of the volume {}", self.order.name)
    }

    fn claims(&self) -> Claims {
        let mut ids = self.own_resources();
        ids.extend([NUMBERS.to_owned(), self.order.name.clone()]);
        Claims::on_resources(ids.iter().chain(&self.order.users))
    }

    fn rights(&self, cib: &Doc) -> Result<Vec<Request>, Failure> {
        Ok(super::rights(cib, &self.order.users))
    }

    fn is_new(&self) -> bool {
        self.phase == Phase::New && self.plan.is_none()
    }

    fn step(&mut self, seen: &Observation<'_>, _: Age) -> Result<Step, Failure> {
        let Some(plan) = self.plan.clone() else { return self.inspect(seen) };

        if let Some(failure) = self.own_failure(seen) {
            return Err(Cause::Failed.because(failure));
        }

        match self.phase {
            Phase::Preparing
            | Phase::Connecting
            | Phase::Declaring
            | Phase::Promoting
            | Phase::Formatting => self.make_device(seen, &plan),
            Phase::Staging | Phase::Filling | Phase::Unstaging | Phase::SettingAside => {
                self.fill(seen, &plan)
            }
            Phase::Mounting => self.await_mount(seen, &plan),
            Phase::New
            | Phase::Inspecting
            | Phase::PuttingBack
            | Phase::Stopping
            | Phase::Discarding => Err(Cause::Failed.because("it is being undone")),
        }
    }

    fn undo(&mut self, seen: &Observation<'_>, _: Age, _: &Failure) -> Result<Step, Failure> {
        let cib = &seen.facts.cib;
        let name = &self.order.name;
        match self.phase {
            Phase::New | Phase::Inspecting => Ok(Step::Done("nothing was changed".to_owned())),
            Phase::Mounting => {
                let status = command!("systole volume status {}", name);
                Ok(Step::Done(format!("the volume stays; see {status}")))
            }
            Phase::Preparing => self.begin_discard(cib),
            Phase::SettingAside => self.enter(Phase::PuttingBack, Action::new("Putting the old copy back")),
            Phase::PuttingBack => match self.jobs.unfinished(seen, &self.current_jobs()) {
                Ok(Some(wait)) => Ok(wait),
                Ok(None) => self.begin_stop(cib),
                Err(Failure { reason, .. }) => Err(Cause::Failed.because(format!(
                    "{reason}; the data is in {}, and its users stay stopped by their blocks '*-restart'",
                    self.order.kept()
                ))),
            },
            Phase::Stopping if !are_stopped(seen, &self.own_resources()) => {
                let delete = command!("systole volume delete {}", name);
                Ok(Step::wait(STEP_S, &format!("run {delete}: DRBD did not stop")))
            }
            Phase::Stopping => self.begin_discard(cib),
            Phase::Discarding => Ok(self.await_discard(seen)),
            _ => self.begin_stop(cib),
        }
    }

    fn is_applied(&self) -> bool {
        self.phase == Phase::Mounting
    }

    fn tasks(&self) -> Vec<Task> {
        self.jobs.tasks(self.current_jobs())
    }

    fn secrets(&self) -> Vec<Place> {
        Vec::from_iter(Place::new(&disk_id(&self.order.name), SECRET))
    }
}
