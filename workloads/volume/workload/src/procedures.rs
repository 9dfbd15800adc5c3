//! The procedures that create and change volumes, and what they have in common.

mod create;
mod delete;
mod promote;
mod reclaim;
mod replace;
mod resize;

use cib_store::{Operation, Target};
use cib_xml::Doc;
use common_text::command;
use crm_api::Request;
use crm_procedures::claims::Claims;
use crm_procedures::edit;
use crm_procedures::kinds::{NEVER, write};
use crm_procedures::observation::Observation;
use crm_procedures::pause::Pause;
use crm_procedures::step::{Age, Cause, Failure, Step};
use crm_procedures::task::{Call, Reply, Task};
use serde::{Deserialize, Serialize};

pub use self::create::{Candidate, Create, Order};
pub use self::delete::Delete;
pub use self::promote::Promote;
pub use self::reclaim::Reclaim;
pub use self::replace::{Replace, Replacement};
pub use self::resize::Resize;
use crate::copies::Copies;
use crate::definition::{Definition, drbd_id};
use crate::job::{self, Findings, Job, Signature};
use crate::resources;

/// The time for a job, or for the cluster's actions. It covers a reboot of a node.
const STEP_S: u64 = 900;
const OPTIONAL_JOB_S: u64 = 60;
/// The time for a copy of existing data.
const COPY_S: u64 = 86_400;
/// How often a procedure goes back because a node or the link has failed during a job.
const RETRIES_MAX: u32 = 5;

/// Tells the jobs of one procedure from all others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Jobs {
    volume: String,
    /// A random number. It also gives the new disks their marks.
    token: u64,
    retries: u32,
}

impl Jobs {
    fn new(volume: &str, token: u64) -> Jobs {
        Jobs { volume: volume.to_owned(), token, retries: 0 }
    }

    /// Never 0, and of full length, so that every tool prints it alike.
    fn mark(&self, number: u64) -> u64 {
        (self.token ^ number) | 1 << 62
    }

    fn key(&self, job: &Job) -> String {
        format!("{}-{:x}-{}-{}", self.volume, self.token, self.retries, job.name())
    }

    /// The claims of a procedure that changes an existing volume.
    fn claims(&self) -> Claims {
        Claims::on_resources(&resources::clones(&self.volume))
    }

    /// The rights for such a procedure.
    fn rights(&self, cib: &Doc) -> Vec<Request> {
        rights(cib, &resources::tops(cib, &self.volume))
    }

    fn tasks(&self, jobs: Vec<(&str, Job)>) -> Vec<Task> {
        let task = |(node, job): (&str, Job)| {
            let json = serde_json::to_string(&job).expect("all keys are strings");
            let call = Call {
                agent: crate::AGENT.into(),
                action: job::ACTION,
                parameters: vec![(job::PARAMETER.to_owned(), json)],
                timeout_s: limit_s(&job),
            };
            Task {
                node: node.to_owned(),
                key: self.key(&job),
                queue: self.volume.clone(),
                call,
                reply: Reply::Json,
            }
        };
        jobs.into_iter().map(task).collect()
    }

    /// `None` until the job has ended.
    fn result(
        &self,
        seen: &Observation<'_>,
        node: &str,
        job: &Job,
    ) -> Option<Result<String, String>> {
        let result = seen.facts.tasks.get(&(node.to_owned(), self.key(job)))?;
        Some(result.clone().map_err(|reason| format!("{node}: {reason}")))
    }

    /// The wait for the jobs that have not ended, if any.
    ///
    /// # Errors
    /// If one has failed.
    fn unfinished(
        &self,
        seen: &Observation<'_>,
        jobs: &[(&str, Job)],
    ) -> Result<Option<Step>, Failure> {
        let mut wait = None;
        for (node, job) in jobs {
            match self.result(seen, node, job) {
                Some(Ok(_)) => {}
                Some(Err(reason)) => return Err(Cause::Failed.because(reason)),
                None => {
                    wait =
                        Some(Step::wait(limit_s(job), &format!("{node} did not finish its part")))
                }
            }
        }
        Ok(wait)
    }

    /// Whether a job that need not succeed is still worth waiting for. Its disk may hang.
    fn is_awaited(&self, seen: &Observation<'_>, age: Age, (node, job): &(&str, Job)) -> bool {
        seen.online.contains(*node)
            && age.elapsed.as_secs() < OPTIONAL_JOB_S
            && self.result(seen, node, job).is_none()
    }

    /// The findings of an inspection; `None` until it has ended.
    fn findings(
        &self,
        seen: &Observation<'_>,
        node: &str,
        job: &Job,
    ) -> Option<Result<Findings, String>> {
        let read = |output: String| {
            let found: Findings =
                serde_json::from_str(&output).map_err(|error| format!("{node}: {error}"))?;
            match owner_of(&seen.facts.cib, &found.signatures).filter(|owner| *owner != self.volume)
            {
                Some(owner) => {
                    Err(format!("{node}: {} belongs to the volume {owner}", found.device))
                }
                None => Ok(found),
            }
        };
        Some(self.result(seen, node, job)?.and_then(read))
    }

    /// Gives the next jobs new keys, so that they run again.
    fn retry(&mut self) -> Result<(), Failure> {
        self.retries += 1;
        if self.retries > RETRIES_MAX {
            return Err(Cause::Failed.because(format!("it was interrupted {} times", self.retries)));
        }
        Ok(())
    }
}

fn limit_s(job: &Job) -> u64 {
    match job {
        // The users of the directory must not start before that is in place again.
        Job::Fill { source: Some(_), .. } | Job::PutBack { .. } => COPY_S,
        _ => STEP_S,
    }
}

/// The volume that has a disk with one of these signatures.
fn owner_of(cib: &Doc, signatures: &[Signature]) -> Option<String> {
    let has_it = |volume: &Definition| {
        volume.disks.iter().any(|disk| signatures.contains(&Signature::drbd(disk.mark)))
    };
    resources::definitions(cib).into_iter().find(has_it).map(|volume| volume.name)
}

fn find(seen: &Observation<'_>, name: &str) -> Result<Definition, Failure> {
    Definition::of(&seen.facts.cib, name).map_err(|reason| Cause::Failed.because(reason))
}

fn copies(seen: &Observation<'_>, name: &str) -> Copies {
    let service = seen.replicated.get(&drbd_id(name));
    service.map(|service| Copies::read(&seen.facts.cib, service)).unwrap_or_default()
}

fn is_up_on(seen: &Observation<'_>, id: &str, node: &str) -> bool {
    seen.instances_of(id).any(|instance| instance.node == node && instance.is_up)
}

/// Whether both the cluster and DRBD say that a node is the primary.
fn is_primary(seen: &Observation<'_>, name: &str, node: &str) -> bool {
    let is_promoted = seen
        .instances_of(&drbd_id(name))
        .any(|one| one.node == node && one.is_up && one.is_promoted);
    is_promoted && copies(seen, name).primary().is_some_and(|(primary, _)| primary == node)
}

fn await_mount(seen: &Observation<'_>, name: &str) -> Step {
    match seen.instances_of(name).find(|mount| mount.is_up) {
        Some(mount) => Step::Done(format!("{name} is mounted on {}", mount.node)),
        None => Step::wait(
            STEP_S / 3,
            &format!("{name} was not mounted (see {})", command!("systole explain {}", name)),
        ),
    }
}

/// Ends a failed procedure whose steps cannot be undone.
fn keep_steps() -> Step {
    Step::Done("its steps so far stay in effect; see 'systole volume status'".to_owned())
}

fn are_stopped(seen: &Observation<'_>, ids: &[String]) -> bool {
    ids.iter().all(|id| seen.instances_of(id).next().is_none() && !seen.busy.contains(id))
}

/// Why a node cannot take a copy now.
fn unavailable(seen: &Observation<'_>, node: &str) -> Option<String> {
    if !seen.online.contains(node) {
        return Some(format!("{node} is not an online cluster node"));
    }
    seen.in_standby.contains(node).then(|| format!("{node} is in standby"))
}

fn ensure_managed(seen: &Observation<'_>, ids: &[String]) -> Result<(), Failure> {
    let facts = seen.facts;
    if cib_model::cluster_options(facts.cib.root(), facts.now).flag("maintenance-mode") {
        return Err(Cause::Refused.because("the cluster is in maintenance mode"));
    }
    match ids.iter().find(|id| seen.instances_of(id).any(|instance| !instance.is_managed)) {
        Some(id) => {
            Err(Cause::Refused
                .because(format!("{id} is not managed, or its node is in maintenance")))
        }
        None => Ok(()),
    }
}

/// Keeps resources stopped until the pause is ended: they might otherwise start on a directory that is being moved.
fn pause(cib: &Doc, ids: &[String]) -> Pause {
    let resources = ids.iter().filter_map(|id| edit::resource(cib, id));
    let (begins, ends): (Vec<_>, Vec<_>) = resources
        .map(|resource| Pause::of(resource, NEVER))
        .map(|one| (one.begin, one.end))
        .unzip();
    Pause { begin: edit::all(begins), end: edit::all(ends) }
}

/// Whoever may add resources and constraints can run any program as root, and so could change disks anyway.
fn rights(cib: &Doc, changed: &[String]) -> Vec<Request> {
    let id = edit::free_id(cib, "volume-rights");
    let add = |section: &str, element: Doc| Operation::Create {
        target: Target::Section(section.to_owned()),
        xml: element.to_compact_xml(),
    };
    let ban = format!("{id}-ban");
    let resource =
        [("id", &*id), ("class", "ocf"), ("provider", "systole"), ("type", crate::AGENT)];
    let constraint = [("id", &*ban), ("rsc", &id), ("node", "none"), ("score", "0")];

    vec![write(edit::all([
        add("resources", Doc::with_attrs("primitive", &resource)),
        add("constraints", Doc::with_attrs("rsc_location", &constraint)),
        pause(cib, changed).begin,
    ]))]
}
