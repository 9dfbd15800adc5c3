//! Turns a database into a follower of a primary outside the cluster.
//!
//! 1. Set the parameters, and hold back the promotion. The primary shuts down, which sends the rest of its WAL to the
//!    other site, and starts again as a standby.
//! 2. Delete the replication record. The members forget their copies, and follow.
//!
//! Until step 2 an undo brings the primary back. After it, only `database promote` does, because the other site may
//! have been promoted.

use cib_store::Operation;
use cib_xml::Doc;
use common_text::command;
use crm_api::Request;
use crm_procedures::claims::Claims;
use crm_procedures::edit::{self, outermost, set_in_resource};
use crm_procedures::kinds::{Stored, find_resource, write};
use crm_procedures::observation::Observation;
use crm_procedures::step::{Action, Age, Cause, Failure, Kind, Step};
use database_replication::{OUTSIDE, Report, State, names};
use serde::{Deserialize, Serialize};

use crate::database::{self, Database};
use crate::refusals::Refusals;

/// Longer than a checkpoint and a shutdown may take.
const DEMOTION_S: u64 = 150;
/// The members only have to read the CIB.
const FOLLOW_S: u64 = 60;

/// The resources that wait for a follower's promotion, each with its role until then.
fn held_resources(cib: &Doc, id: &str) -> Vec<(String, &'static str)> {
    let mut held = vec![(outermost(cib, id).to_owned(), "Unpromoted")];
    if edit::resource(cib, &names::address(id)).is_some() {
        held.push((names::address(id), "Stopped"));
    }
    held
}

fn block_id(resource: &str) -> String {
    format!("{resource}-follow")
}

/// Tells the cluster that there is no primary by intent, so that it reports no outage. The blocks override the
/// operator's own settings, and leave them untouched.
pub fn hold_back(cib: &Doc, id: &str) -> Operation {
    let mut operations = Vec::new();
    for (resource, role) in held_resources(cib, id) {
        let Some(owner) = edit::resource(cib, &resource) else { continue };
        let block = block_id(&resource);
        let pair = format!("{block}-target-role");

        let mut element = Doc::new(owner.name());
        element.set_attr(element.root_id(), "id", &resource);
        let attributes = [("id", block.as_str()), ("score", "INFINITY")];
        let added = element.append_with(element.root_id(), "meta_attributes", &attributes);
        element.append_with(
            added,
            "nvpair",
            &[("id", &pair), ("name", "target-role"), ("value", role)],
        );
        operations.push(edit::modify("resources", &element, false));
    }
    edit::all(operations)
}

/// Ends [`hold_back`], and sets these parameters. Those for following are cleared.
///
/// # Errors
/// If there is no such resource.
pub fn stop_following(
    cib: &Doc,
    id: &str,
    parameters: &[(&str, &str)],
) -> Result<Operation, Failure> {
    let mut operations = Vec::new();
    for (resource, _) in held_resources(cib, id) {
        operations.extend(delete(cib, &block_id(&resource)));
    }

    let primitive = find_resource(cib, id)?;
    for (name, value) in [("follow", ""), ("resigned_timeline", "")].iter().chain(parameters) {
        operations.push(set_in_resource(primitive, "instance_attributes", name, value));
    }
    Ok(edit::all(operations))
}

/// The edit that gives a database in `wanted` the role among its sites that it has in `live`, if they differ. An
/// earlier role could make both sites accept writes, or neither.
pub fn keep_role(live: &Doc, wanted: &Doc, id: &str) -> Option<Operation> {
    let primitive = edit::resource(wanted, id)?;
    let value = |cib, name| edit::parameter(cib, id, name).unwrap_or_default();
    let role = |cib| (value(cib, "follow").is_empty(), value(cib, "resigned_timeline"));
    if role(live) == role(wanted) {
        return None;
    }

    let present = |name| (name, value(live, name));
    let adoption = ["initial_primary", "adopt"].map(present);
    if value(live, "follow").is_empty() {
        return stop_following(wanted, id, &adoption).ok();
    }

    let mut operations = vec![hold_back(wanted, id)];
    for (name, value) in
        ["follow", "follow_password", "resigned_timeline"].map(present).into_iter().chain(adoption)
    {
        operations.push(set_in_resource(primitive, "instance_attributes", name, value));
    }
    Some(edit::all(operations))
}

fn delete(cib: &Doc, id: &str) -> Option<Operation> {
    Some(Operation::DeleteAll { xpath: cib_xml::path_of(cib.root().find_id(id)?) })
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Follow {
    database: String,
    /// The value of the parameter `follow`.
    source: String,
    /// Proceed even if the other site may lack commits of this one.
    accepts_loss: bool,
    phase: Phase,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    New,
    Demoting {
        timeline: u32,
    },
    /// With the end of the former primary's WAL.
    Following {
        end: String,
    },
    Returning,
}

impl Follow {
    pub fn new(database: &str, source: &str, accepts_loss: bool) -> Follow {
        Follow {
            database: database.to_owned(),
            source: source.to_owned(),
            accepts_loss,
            phase: Phase::New,
        }
    }

    fn edit(&self, cib: &Doc, timeline: u32) -> Result<Operation, Failure> {
        let primitive = find_resource(cib, &self.database)?;
        let set = |name: &str, value: &str| {
            set_in_resource(primitive, "instance_attributes", name, value)
        };
        Ok(edit::all([
            set("follow", &self.source),
            set("resigned_timeline", &timeline.to_string()),
            hold_back(cib, &self.database),
        ]))
    }

    fn begin(&mut self, seen: &Observation<'_>, database: &Database) -> Result<Step, Failure> {
        let id = &self.database;
        database.ensure_not_paused()?;
        let Some(record) = &database.record else {
            return Err(Cause::Refused.because(format!("{id} has had no primary of its own")));
        };

        let has_replica =
            database.primary().is_some_and(|(_, own)| own.details.outside_standbys > 0);
        if !has_replica && !self.accepts_loss {
            return Err(Cause::Refused.because(format!(
                "no standby outside the cluster streams from {id}, so the other site may lack commits of this \
                 one. They would be discarded, and their WAL saved in the directory 'diverged'. Let the other site \
                 follow this one first, or add --accept-data-loss"
            )));
        }

        self.phase = Phase::Demoting { timeline: record.timeline };
        let edit = self.edit(&seen.facts.cib, record.timeline)?;
        Ok(Action::new("Shutting down the primary").disruptive_edit(edit).into())
    }

    fn await_demotion(
        &mut self,
        seen: &Observation<'_>,
        database: &Database,
        timeline: u32,
    ) -> Result<Step, Failure> {
        let id = &self.database;
        let Some(record) = database.record.as_ref().filter(|record| record.timeline == timeline)
        else {
            return Err(Cause::Failed.because(format!("{id} has failed over meanwhile")));
        };

        // A member without the parameter would restore the record.
        let is_ready = |report: &Report| {
            report.details.resigned_timeline == Some(timeline) && !report.is_promoted
        };
        let are_all_ready = seen.is_at_rest(id)
            && seen.instances_of(id).all(|one| {
                !one.is_promoted && database.reports.get(&one.node).is_some_and(is_ready)
            });

        let former = database.reports.get(&record.primary);
        // It reports a problem once it has been a standby for some seconds, so it has read its own WAL by then.
        let was_killed = former.is_some_and(|report| {
            is_ready(report)
                && report.state == State::Detached
                && report.problem.is_some()
                && !report.details.ends_in_shutdown
        });
        if was_killed && !self.accepts_loss {
            return Err(Cause::Failed.because(format!(
                "the primary of {id} did not shut down cleanly: check that no standby at the other site hangs"
            )));
        }

        let final_report = former
            .filter(|report| report.state == State::Detached && report.details.ends_in_shutdown);
        if !are_all_ready || (final_report.is_none() && !self.accepts_loss) {
            return Ok(wait(database, DEMOTION_S, "the primary did not shut down cleanly"));
        }

        let end = former.and_then(|report| report.position).map(|end| end.to_string());
        let edit = delete(&seen.facts.cib, &names::record(id));
        self.phase = Phase::Following { end: end.unwrap_or_default() };
        Ok(Action::new("Following the other site").edit(edit::all(edit)).into())
    }

    fn await_following(&self, database: &Database, end: &str) -> Step {
        // One that is still being copied or repaired follows afterwards.
        let follows = |report: &Report| {
            report.stored == 0 && (report.position.is_none() || report.details.upstream.is_some())
        };
        if !database.follows_outside || !database.reports.values().all(follows) {
            return wait(database, FOLLOW_S, "the instances did not begin to follow");
        }

        let mut result = format!("{} accepts no writes, and follows {OUTSIDE}", self.database);
        if !end.is_empty() {
            result += &format!("; its WAL ends at position {end}");
        }
        Step::Done(result)
    }
}

fn wait(database: &Database, limit_s: u64, what: &str) -> Step {
    let reason = database.explain(&format!("{what} within {limit_s} s"));
    Step::Wait { limit_s, failure: Cause::Timeout.because(reason) }
}

impl Stored for Follow {
    const TAG: &'static str = "database-follow";
}

impl Kind for Follow {
    fn name(&self) -> &'static str {
        Follow::TAG
    }

    fn title(&self) -> String {
        format!("change of {} into a follower", self.database)
    }

    fn claims(&self) -> Claims {
        Claims::on_resources([&self.database])
    }

    fn rights(&self, cib: &Doc) -> Result<Vec<Request>, Failure> {
        let mut rights = vec![write(self.edit(cib, 1)?)];
        rights.extend(delete(cib, &names::record(&self.database)).map(write));
        Ok(rights)
    }

    fn is_new(&self) -> bool {
        self.phase == Phase::New
    }

    fn step(&mut self, seen: &Observation<'_>, _: Age) -> Result<Step, Failure> {
        let database = &database::find(seen, &self.database)?;
        match self.phase.clone() {
            Phase::New => self.begin(seen, database),
            Phase::Demoting { timeline } => self.await_demotion(seen, database, timeline),
            Phase::Following { end } => Ok(self.await_following(database, &end)),
            Phase::Returning => Err(Cause::Failed.because("it is being undone")),
        }
    }

    fn undo(&mut self, seen: &Observation<'_>, _: Age, _: &Failure) -> Result<Step, Failure> {
        let id = self.database.clone();
        let database = &database::find(seen, &id)?;
        match self.phase {
            Phase::Following { .. } if database.record.is_none() => Ok(Step::Done(format!(
                "{id} stays a follower: if the other site has no primary, run {}",
                command!("systole database promote {}", id)
            ))),
            Phase::Returning => match database.primary() {
                Some((primary, _)) if seen.is_at_rest(&id) => {
                    Ok(Step::Done(format!("{primary} is the primary")))
                }
                _ => Ok(wait(database, DEMOTION_S, "no node was promoted")),
            },
            _ => {
                self.phase = Phase::Returning;
                let edit = stop_following(&seen.facts.cib, &id, &[])?;
                Ok(Action::new("Promoting a node again").edit(edit).into())
            }
        }
    }

    fn is_applied(&self) -> bool {
        matches!(self.phase, Phase::Following { .. })
    }
}
