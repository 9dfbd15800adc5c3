//! Replaces one copy of a volume with a blank disk, on the same node or on another, and lets DRBD fill it.
//!
//! An undo returns to the old copy only until the definition has been switched. After a sync to the new disk has
//! begun, DRBD could take the old one for the target of that sync, and would then skip what it had copied.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use cib_xml::Doc;
use common_text::command;
use crm_api::Request;
use crm_procedures::claims::Claims;
use crm_procedures::edit;
use crm_procedures::kinds::{NEVER, Stored};
use crm_procedures::observation::Observation;
use crm_procedures::pause::Pause;
use crm_procedures::step::{Action, Age, Cause, Failure, Kind, Step};
use crm_procedures::task::Task;
use serde::{Deserialize, Serialize};

use super::{Jobs, STEP_S, copies, ensure_managed, find, is_primary, unavailable};
use crate::copies::Condition;
use crate::definition::{Definition, Disk, Standing, check_word, disk_id};
use crate::job::{Backing, Inspection, Job, Role, Target};
use crate::report::DiskState;
use crate::resources;

/// A sync that makes progress is noted at least this often, which renews its time limit.
const NOTE_EVERY: Duration = Duration::from_secs(STEP_S / 3);
/// Several reports of each node, which can disagree for a moment while the roles change.
const LOST_SOURCE_S: u64 = 10;
/// Several monitors of a secondary, which update its promotion score.
const NO_PROMOTION_S: u64 = 45;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replacement {
    /// The node whose copy is given up.
    pub old_node: String,
    pub new_node: String,
    pub address: IpAddr,
    /// By default, the same kind as the old one.
    pub backing: Backing,
    /// Erase what is on the new device, which may be the old one.
    pub wipes: bool,
    /// Proceed although the other copy may lack writes.
    pub accepts_loss: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replace {
    jobs: Jobs,
    order: Replacement,
    phase: Phase,
    /// Set by the first step.
    before: Option<Before>,
    /// Set after the inspection.
    target: Option<Target>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Before {
    volume: Definition,
    old: Disk,
    survivor: String,
    inspection: Inspection,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    New,
    Inspecting,
    Vacating,
    Preparing,
    /// With the progress that was noted last, and the failures from before the switch.
    Syncing {
        percent: u64,
        missing_bytes: u64,
        failures: BTreeSet<String>,
    },
    // The undo.
    Discarding,
    Returned,
}

impl Replace {
    /// `token` is a random number.
    pub fn new(name: &str, order: Replacement, token: u64) -> Replace {
        Replace {
            jobs: Jobs::new(name, token),
            order,
            phase: Phase::New,
            before: None,
            target: None,
        }
    }

    fn enter(&mut self, phase: Phase, action: Action) -> Result<Step, Failure> {
        self.phase = phase;
        Ok(action.into())
    }

    fn ban(&self) -> Pause {
        let [disks, _] = resources::clones(&self.jobs.volume);
        Pause::on_node(&disks, &self.order.old_node, NEVER)
    }

    fn current_jobs(&self) -> Vec<(&str, Job)> {
        let Some(before) = &self.before else { return Vec::new() };
        let job = match (&self.phase, self.target.clone()) {
            (Phase::Inspecting, _) => Job::Inspect(before.inspection.clone()),
            (Phase::Preparing, Some(target)) => Job::Prepare { minor: before.volume.minor, target },
            (Phase::Discarding, Some(target)) => Job::Discard { target },
            (Phase::Syncing { .. }, _) => {
                let job =
                    Job::SetStanding { disk: before.old.clone(), standing: Standing::Replaced };
                return vec![(&before.old.node, job)];
            }
            _ => return Vec::new(),
        };
        vec![(&self.order.new_node, job)]
    }

    /// Returns the size of the DRBD device.
    fn ensure_source(&self, seen: &Observation<'_>, survivor: &str) -> Result<u64, Failure> {
        let name = &self.jobs.volume;
        let copies = copies(seen, name);
        let condition = copies.condition(survivor);
        let reason = format!(
            "the copy of {name} on {survivor} would be the only one, but it is {condition}"
        );

        let state = copies.states.get(survivor);
        let is_usable = |disk| {
            matches!(disk, DiskState::UpToDate | DiskState::Consistent | DiskState::Outdated)
        };
        let Some(state) = state.filter(|state| is_usable(state.disk)) else {
            return Err(Cause::Refused.because(reason));
        };
        if condition != Condition::Current && !self.order.accepts_loss {
            let old_node = &self.order.old_node;
            let remedy = if seen.online.contains(old_node) {
                format!("To give up the writes that only {old_node} has,")
            } else {
                format!("Bring {old_node} back if you can, or")
            };
            return Err(
                Cause::Refused.because(format!("{reason}. {remedy} add --accept-data-loss"))
            );
        }
        Ok(state.bytes)
    }

    fn begin(&mut self, seen: &Observation<'_>) -> Result<Step, Failure> {
        let cib = &seen.facts.cib;
        let name = &self.jobs.volume;
        let Replacement { old_node, new_node, address, .. } = &self.order;
        let volume = find(seen, name)?;
        let refused = |reason: String| Cause::Refused.because(reason);

        let [one, other] = volume.nodes();
        let old = volume.disk_on(old_node).cloned();
        let old =
            old.ok_or_else(|| refused(format!("the copies of {name} are on {one} and {other}")))?;
        let kept = &volume.disks[usize::from(one == old_node)];
        check_word(new_node).map_err(refused)?;
        if *new_node == kept.node {
            return Err(refused(format!("{new_node} has the other copy of {name}")));
        }
        if address.is_ipv4() != kept.address.is_ipv4() {
            return Err(refused(format!(
                "{address} is not of the same kind as {}; use --address",
                kept.address
            )));
        }
        if let Some(reason) = unavailable(seen, new_node) {
            return Err(refused(format!(
                "{reason}; bring it into service, or name another with --to"
            )));
        }
        ensure_managed(seen, &resources::tops(cib, name))?;

        let bytes = self.ensure_source(seen, &kept.node)?;
        let (directory, file_system) = resources::mount(cib, name)
            .ok_or_else(|| refused(format!("{name} is not a file system of type ext4 or xfs")))?;
        let inspection = Inspection {
            name: name.clone(),
            node: new_node.clone(),
            address: *address,
            backing: self.backing(&old),
            bytes: Some(bytes),
            file_system,
            directory: directory.to_owned(),
            role: if new_node == old_node {
                Role::Holder { mark: old.mark }
            } else {
                Role::Newcomer
            },
            wipes: self.order.wipes,
        };

        let note = format!("Checking {new_node}");
        let survivor = kept.node.clone();
        self.before = Some(Before { volume, old, survivor, inspection });
        self.enter(Phase::Inspecting, Action::new(note))
    }

    fn backing(&self, old: &Disk) -> Backing {
        let Replacement { backing, new_node, wipes, .. } = &self.order;
        let is_same_node = *new_node == old.node;
        match (backing, &old.group) {
            (Backing::Automatic, Some(group)) if is_same_node && !wipes => {
                Backing::Group(group.clone())
            }
            (Backing::Automatic, _) if is_same_node => Backing::Device(old.device.clone()),
            _ => backing.clone(),
        }
    }

    fn await_inspection(
        &mut self,
        seen: &Observation<'_>,
        before: &Before,
    ) -> Result<Step, Failure> {
        let Replacement { old_node, new_node, address, .. } = &self.order;
        let job = Job::Inspect(before.inspection.clone());
        let Some(findings) = self.jobs.findings(seen, new_node, &job) else {
            return Ok(Step::wait(STEP_S, &format!("{new_node} did not answer")));
        };
        let findings = findings.map_err(|reason| Cause::Refused.because(reason))?;

        let Definition { minor, port, .. } = &before.volume;
        if findings.minors.contains(minor) || findings.ports.contains(port) {
            let reason = format!(
                "{new_node} uses the DRBD minor {minor} or the TCP port {port} for something else"
            );
            return Err(Cause::Refused.because(reason));
        }
        self.ensure_source(seen, &before.survivor)?;

        let mut target = Target::new(new_node, *address, self.jobs.mark(0), &findings);
        if self.reuses_old_disk(before, &target) {
            target.disk.group.clone_from(&before.old.group);
        }
        let action = Action::new(format!("Stopping the copy on {old_node}"))
            .disruptive_edit(self.ban().begin);
        self.target = Some(target);
        self.enter(Phase::Vacating, action)
    }

    fn reuses_old_disk(&self, before: &Before, target: &Target) -> bool {
        let Disk { node, device, .. } = &target.disk;
        *node == before.old.node && *device == before.old.device && target.new_bytes.is_none()
    }

    fn await_vacancy(
        &mut self,
        seen: &Observation<'_>,
        before: &Before,
        target: &Target,
    ) -> Result<Step, Failure> {
        let name = &self.jobs.volume;
        let Before { survivor, old, .. } = before;

        // The survivor has failed, or has restarted and waits for its peer. The copy that is being stopped may now be
        // the only one that can serve, so it has to return. During an operation, there is no report to judge.
        if copies(seen, name).condition(survivor) != Condition::Unknown
            && self.ensure_source(seen, survivor).is_err()
        {
            let reason =
                format!("the copy on {survivor} is no longer current; try again once it is");
            return Ok(Step::Stalled {
                limit_s: LOST_SOURCE_S,
                failure: Cause::Failed.because(reason),
            });
        }

        let clones = resources::clones(name);
        if clones
            .iter()
            .any(|clone| seen.instances_of(clone).any(|instance| instance.node == old.node))
        {
            return Ok(Step::wait(STEP_S, &format!("the copy on {} did not stop", old.node)));
        }

        // A report may be two seconds old. A promotion is DRBD's own proof that a copy is current.
        if !self.order.accepts_loss && !is_primary(seen, name, survivor) {
            return Ok(await_promotion(seen, name, survivor));
        }
        self.ensure_source(seen, survivor)?;

        let note = format!("Preparing {} on {}", target.disk.device, target.disk.node);
        self.enter(Phase::Preparing, Action::new(note))
    }

    fn switch(
        &mut self,
        seen: &Observation<'_>,
        before: &Before,
        target: &Target,
    ) -> Result<Step, Failure> {
        if let Some(wait) = self.jobs.unfinished(seen, &self.current_jobs())? {
            return Ok(wait);
        }

        // The survivor may be restarting. Without it, the old copy is not given up.
        if let Err(failure) = self.ensure_source(seen, &before.survivor) {
            return Ok(Step::Wait { limit_s: STEP_S, failure });
        }

        let cib = &seen.facts.cib;
        let name = &self.jobs.volume;
        let mut volume = find(seen, name)?;
        for disk in volume.disks.iter_mut().filter(|disk| disk.node == before.old.node) {
            *disk = target.disk.clone();
        }
        // The new disk takes its position as its node id, so the survivor's position has to be the id that it has.
        let kept_id =
            copies(seen, name).states.get(&before.survivor).and_then(|state| state.node_id);
        if kept_id.is_some_and(|id| (id == 0) != (volume.disks[0].node == before.survivor)) {
            volume.disks.reverse();
        }

        let mut operations = vec![resources::redefine(cib, &volume), self.ban().end];
        if copies(seen, name).keepers.is_some_and(|keepers| !keepers.contains(&before.survivor)) {
            operations.push(resources::lift_fence(cib, name));
        }
        let node = &target.disk.node;
        let cleanup =
            Request::ForgetResource { node: Some(node.clone()), resource: Some(disk_id(name)) };
        let action = Action::new(format!("Copying from {} to {node}", before.survivor));

        let failures =
            resources::clones(name).iter().flat_map(|clone| seen.failure_ids(clone)).collect();
        let phase = Phase::Syncing { percent: 0, missing_bytes: u64::MAX, failures };
        self.enter(phase, action.edit(edit::all(operations)).request(cleanup))
    }

    fn await_sync(
        &mut self,
        seen: &Observation<'_>,
        age: Age,
        before: &Before,
        target: &Target,
    ) -> Result<Step, Failure> {
        let name = &self.jobs.volume;
        let node = &target.disk.node;
        let copies = copies(seen, name);
        let is_marking = self.current_jobs().iter().any(|job| self.jobs.is_awaited(seen, age, job));
        if copies.is_current(node) && copies.is_current(&before.survivor) && !is_marking {
            let mut result = format!("{name} has current copies on {} and {node}", before.survivor);
            if (&before.old.node, &before.old.device) != (node, &target.disk.device) {
                result += &format!(
                    "; {} on {} is kept, and no longer used",
                    before.old.device, before.old.node
                );
            }
            return Ok(Step::Done(result));
        }

        let Phase::Syncing { percent: noted, missing_bytes, failures } = &mut self.phase else {
            return Err(Cause::Failed.because("it is being undone"));
        };
        let [disks, _] = resources::clones(name);
        if let Some(failure) = seen.new_failure(&disks, failures) {
            return Err(Cause::Failed.because(failure));
        }

        if let (Condition::Syncing { percent }, Some(state)) =
            (copies.condition(node), copies.states.get(node))
        {
            let has_advanced = state.out_of_sync_bytes < *missing_bytes;
            if percent / 10 > *noted / 10 || (has_advanced && age.elapsed >= NOTE_EVERY) {
                *noted = percent;
                *missing_bytes = state.out_of_sync_bytes;
                return Ok(Action::new(format!("Copied {percent}%")).into());
            }
        }
        Ok(Step::wait(STEP_S, "the sync made no progress"))
    }
}

/// The volume is down meanwhile, so the old copy has to return once the cluster has stopped trying.
fn await_promotion(seen: &Observation<'_>, name: &str, survivor: &str) -> Step {
    let [_, drbd] = resources::clones(name);
    let reason =
        format!("{survivor} was not promoted; see {}", command!("systole explain {}", drbd));
    if seen.is_at_rest(&drbd) {
        return Step::Stalled { limit_s: NO_PROMOTION_S, failure: Cause::Failed.because(reason) };
    }
    Step::wait(STEP_S, &reason)
}

impl Stored for Replace {
    const TAG: &'static str = "volume-replace";
}

impl Kind for Replace {
    fn name(&self) -> &'static str {
        Replace::TAG
    }

    fn title(&self) -> String {
        format!("replacement of the copy of {} on {}", self.jobs.volume, self.order.old_node)
    }

    fn claims(&self) -> Claims {
        self.jobs.claims()
    }

    fn rights(&self, cib: &Doc) -> Result<Vec<Request>, Failure> {
        Ok(self.jobs.rights(cib))
    }

    fn is_new(&self) -> bool {
        self.phase == Phase::New && self.before.is_none() && self.target.is_none()
    }

    fn step(&mut self, seen: &Observation<'_>, age: Age) -> Result<Step, Failure> {
        let Some(before) = self.before.clone() else { return self.begin(seen) };
        let Some(target) = self.target.clone() else { return self.await_inspection(seen, &before) };
        match self.phase {
            Phase::Vacating => self.await_vacancy(seen, &before, &target),
            Phase::Preparing => self.switch(seen, &before, &target),
            _ => self.await_sync(seen, age, &before, &target),
        }
    }

    fn undo(&mut self, seen: &Observation<'_>, _: Age, _: &Failure) -> Result<Step, Failure> {
        let name = &self.jobs.volume;
        let Replacement { old_node, new_node, .. } = &self.order;
        match self.phase {
            Phase::New | Phase::Inspecting => Ok(Step::Done("nothing was changed".to_owned())),
            Phase::Syncing { .. } => Ok(Step::Done(format!(
                "the new copy on {new_node} stays, and DRBD fills it when it can; see {}",
                command!("systole volume status {}", name)
            ))),
            Phase::Preparing => {
                self.enter(Phase::Discarding, Action::new("Releasing the new disk"))
            }
            Phase::Returned => Ok(Step::Done(format!(
                "{name} has its former definition; see {}",
                command!("systole volume status {}", name)
            ))),
            Phase::Vacating | Phase::Discarding => {
                // A disk that is left does less harm than a ban that stays.
                if seen.online.contains(new_node)
                    && let Ok(Some(wait)) = self.jobs.unfinished(seen, &self.current_jobs())
                {
                    return Ok(wait);
                }
                let action = Action::new(format!("Starting the copy on {old_node} again"))
                    .edit(self.ban().end);
                self.enter(Phase::Returned, action)
            }
        }
    }

    fn is_applied(&self) -> bool {
        matches!(self.phase, Phase::Syncing { .. })
    }

    fn figures(&self) -> BTreeMap<String, u64> {
        match self.phase {
            Phase::Syncing { percent, .. } => [("percent".to_owned(), percent)].into(),
            _ => BTreeMap::new(),
        }
    }

    fn tasks(&self) -> Vec<Task> {
        self.jobs.tasks(self.current_jobs())
    }
}
