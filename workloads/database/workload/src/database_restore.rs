//! Replaces the data of a database with a backup.
//!
//! All instances stay unpromoted while one supervisor runs the operator's command. The restore takes effect when
//! that supervisor records the restored data as another database. Until then, it can return to the former data,
//! and any promotion makes it do so.
//!
//! After a total loss there is no record for that supervisor to replace, so the procedure writes a placeholder.

use cib_store::Operation;
use cib_xml::Doc;
use common_text::command;
use crm_api::Request;
use crm_attributes::{Change, Update};
use crm_procedures::claims::Claims;
use crm_procedures::edit;
use crm_procedures::kinds::{NEVER, Stored, expiry, find_resource, write};
use crm_procedures::observation::Observation;
use crm_procedures::pause::Pause;
use crm_procedures::step::{Action, Age, Cause, Failure, Kind, Step};
use database_replication::{Outcome, Record, RestoreOrder, State, names};
use serde::{Deserialize, Serialize};

use crate::database::{self, Database};
use crate::refusals::Refusals;

const DEMOTION_S: u64 = 600;
const ACCEPT_S: u64 = 60;
const RESTORE_S: u64 = 24 * 3600;
/// Outlasts the restore and its undo.
const PAUSE_S: u64 = RESTORE_S + 3600;
/// A new DC undoes a procedure whose last step is old, and a client stops following it.
const HEARTBEAT_S: u64 = 600;
/// How long a report may be missing while the cluster is at rest.
const SILENCE_S: u64 = 30;
const CANCEL_S: u64 = 600;
const PROMOTION_S: u64 = 600;
/// The identifier in a placeholder record. No data has it, so nothing is promoted or repaired meanwhile.
const NO_SYSTEM: &str = "missing";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseRestore {
    database: String,
    node: String,
    command: String,
    phase: Phase,
    /// The time of the first step, which is also the id of the order.
    began_ms: u64,
    /// The identifier of the database at the beginning.
    former_system: String,
    had_primary: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    #[default]
    New,
    Demoting,
    Ordering {
        resends: u32,
    },
    /// The node has reported the order.
    Restoring,
    Cancelling {
        resends: u32,
    },
    /// The pause has ended.
    Promoting,
}

impl DatabaseRestore {
    pub fn new(database: &str, node: &str, command: &str) -> DatabaseRestore {
        DatabaseRestore {
            database: database.to_owned(),
            node: node.to_owned(),
            command: command.to_owned(),
            ..DatabaseRestore::default()
        }
    }

    fn pause(&self, cib: &Doc, end: &str) -> Result<Pause, Failure> {
        let clone = find_resource(cib, edit::outermost(cib, &self.database))?;
        Ok(Pause::unpromoted(clone, end))
    }

    /// The attribute is private, because the command may contain a password.
    fn change_order(&self, change: Change) -> Update {
        let name = names::restore_order(&self.database);
        Update { private: true, ..Update::new(&self.node, &name, change) }
    }

    fn order_request(&self) -> Request {
        let order = RestoreOrder { id: self.began_ms, command: self.command.clone() };
        let request = database_replication::Request::Restore.name();
        Request::UpdateAttributes(vec![
            self.change_order(Change::Set(order.encode())),
            Update::set(&self.node, &names::request(&self.database), request),
        ])
    }

    fn outcome<'a>(&self, database: &'a Database) -> Option<&'a Outcome> {
        let (id, outcome) = database.reports.get(&self.node)?.restore.as_ref()?;
        if *id == self.began_ms { Some(outcome) } else { None }
    }

    fn has_taken_effect(&self, database: &Database) -> bool {
        database.record.as_ref().is_some_and(|record| record.system != self.former_system)
    }

    fn begin(&mut self, seen: &Observation<'_>, database: &Database) -> Result<Step, Failure> {
        let id = &self.database;
        let node = &self.node;
        let refused = |reason: String| Cause::Refused.because(database.explain(&reason));

        database.ensure_not_paused()?;
        if database.record.is_none() && !database.awaits_data() {
            return Err(refused(format!(
                "{id} has never had a primary, so it has no data to replace"
            )));
        }
        if !database.reports.contains_key(node) {
            return Err(refused(format!("{id} has no instance on {node}")));
        }
        if !database.members.may_lead(node) {
            return Err(refused(format!("{node} may not become the primary: choose another node")));
        }

        self.began_ms = seen.facts.now_ms;
        self.former_system =
            database.record.as_ref().map_or(NO_SYSTEM, |record| &record.system).to_owned();
        self.had_primary = database.primary().is_some();
        self.phase = Phase::Demoting;
        let pause = self.pause(&seen.facts.cib, &expiry(seen, PAUSE_S))?;
        let mut edits = vec![pause.begin];
        if database.record.is_none() {
            edits.push(self.placeholder());
        }
        Ok(Action::new(format!("Taking {id} out of service"))
            .disruptive_edit(edit::all(edits))
            .into())
    }

    fn placeholder(&self) -> Operation {
        let record = Record {
            serial: 1,
            system: NO_SYSTEM.to_owned(),
            primary: self.node.clone(),
            ..Record::default()
        };
        let name = names::record(&self.database);
        let pair = [("id", &*name), ("name", &name), ("value", &record.to_string())];

        let mut block = Doc::with_attrs("cluster_property_set", &[("id", names::RECORDS)]);
        block.append_with(block.root_id(), "nvpair", &pair);
        edit::modify("crm_config", &block, true)
    }

    fn await_demotion(&mut self, seen: &Observation<'_>, database: &Database) -> Step {
        let id = &self.database;
        let is_promoted = seen.instances_of(id).any(|instance| instance.is_promoted);
        if is_promoted && seen.is_at_rest(id) {
            return Step::stalled(format!(
                "{id} cannot be demoted; see {}",
                command!("systole explain {}", id)
            ));
        }

        let has_primary = database.reports.values().any(|report| report.state == State::Primary);
        if is_promoted || has_primary || !seen.is_at_rest(id) {
            return Step::wait(DEMOTION_S, &format!("{id} was not demoted"));
        }
        self.order(database, 0)
    }

    fn order(&mut self, database: &Database, resends: u32) -> Step {
        // An order to an instance that does not run would be obeyed whenever it starts.
        if !database.reports.contains_key(&self.node) {
            return self.instance_is_gone();
        }

        self.phase = Phase::Ordering { resends };
        Action::new(format!("Starting the restore on {}", self.node))
            .request(self.order_request())
            .into()
    }

    fn instance_is_gone(&self) -> Step {
        let reason = format!("{} no longer runs on {}", self.database, self.node);
        Step::Stalled { limit_s: SILENCE_S, failure: Cause::Failed.because(reason) }
    }

    fn await_acceptance(&mut self, database: &Database, age: Age, resends: u32) -> Step {
        if self.outcome(database).is_some() {
            self.phase = Phase::Restoring;
            return Action::new(format!("{} is restoring the backup", self.node)).into();
        }
        if age.calls_for_resend(resends) {
            return self.order(database, resends + 1);
        }
        Step::wait(ACCEPT_S, &format!("{} did not begin the restore", self.node))
    }

    fn await_restore(
        &self,
        seen: &Observation<'_>,
        database: &Database,
        age: Age,
    ) -> Result<Step, Failure> {
        let node = &self.node;
        if !database.reports.contains_key(node) {
            return Ok(self.instance_is_gone());
        }
        let failed =
            |reason| Cause::Failed.because(format!("the restore on {node} failed: {reason}"));
        match self.outcome(database) {
            None => return Err(failed("its instance has restarted")),
            Some(Outcome::Failed(reason)) => return Err(failed(reason)),
            Some(Outcome::Running | Outcome::Succeeded) => {}
        }

        let elapsed_s = seen.facts.now_ms.saturating_sub(self.began_ms) / 1000;
        if elapsed_s >= RESTORE_S {
            let reason = format!("the restore on {node} did not end within {RESTORE_S} s");
            return Err(Cause::Timeout.because(reason));
        }
        if age.elapsed.as_secs() >= HEARTBEAT_S {
            let minutes = elapsed_s / 60;
            return Ok(Action::new(format!("{node} is still restoring after {minutes} min")).into());
        }
        Ok(Step::wait(RESTORE_S, &format!("the restore on {node} did not end")))
    }

    /// Allows a promotion again, with whichever data is recorded.
    fn release(&mut self, seen: &Observation<'_>, database: &Database) -> Result<Step, Failure> {
        let cib = &seen.facts.cib;
        let mut edits = vec![self.pause(cib, NEVER)?.end];
        let mut note = "Returning to the former data";
        if self.has_taken_effect(database) {
            edits.extend(self.version_change(cib, database)?);
            note = "Promoting the restored data";
        } else if self.former_system == NO_SYSTEM {
            // The placeholder would shut out the real data, which may yet be found.
            edits.extend(database::delete_record(cib, &self.database));
            note = "Waiting for the data again";
        }

        self.phase = Phase::Promoting;
        let forget_order = Request::UpdateAttributes(vec![self.change_order(Change::Delete)]);
        Ok(Action::new(note).edit(edit::all(edits)).request(forget_order).into())
    }

    /// The restored data may be of another major version, which the standbys must then use too.
    fn version_change(&self, cib: &Doc, database: &Database) -> Result<Option<Operation>, Failure> {
        let Some(report) = database.reports.get(&self.node) else { return Ok(None) };
        let version = report.details.version.to_string();
        if edit::parameter(cib, &self.database, "version") == Some(&version) {
            return Ok(None);
        }
        self.set_version(cib, &version).map(Some)
    }

    fn set_version(&self, cib: &Doc, version: &str) -> Result<Operation, Failure> {
        let primitive = find_resource(cib, &self.database)?;
        Ok(edit::set_in_resource(primitive, "instance_attributes", "version", version))
    }

    fn await_primary(&self, seen: &Observation<'_>, database: &Database) -> Step {
        let id = &self.database;
        let is_restored = self.has_taken_effect(database);
        let data = if is_restored { "the restored data" } else { "its former data" };

        match database.primary() {
            Some((primary, _)) if !seen.busy.contains(id) => {
                Step::Done(format!("{id} runs with {data}, and {primary} is the primary"))
            }
            None if !is_restored && self.former_system == NO_SYSTEM => {
                Step::Done(format!("{id} still has no data"))
            }
            None if !is_restored && !self.had_primary => Step::Done(format!("{id} has {data}")),
            _ => {
                let reason =
                    format!("{id} has {data}, but no node was promoted within {PROMOTION_S} s");
                let failure = Cause::Timeout.because(database.explain(&reason));
                Step::Wait { limit_s: PROMOTION_S, failure }
            }
        }
    }

    fn cancel(&mut self, resends: u32) -> Step {
        let request = database_replication::Request::CancelRestore;
        self.phase = Phase::Cancelling { resends };
        Action::new(format!("Ending the restore on {}", self.node))
            .request(database::request(&self.database, &self.node, request))
            .into()
    }

    fn await_cancellation(
        &mut self,
        seen: &Observation<'_>,
        database: &Database,
        age: Age,
        resends: u32,
    ) -> Result<Step, Failure> {
        let is_running = self.outcome(database) == Some(&Outcome::Running);
        if is_running && age.calls_for_resend(resends) {
            return Ok(self.cancel(resends + 1));
        }

        let is_at_work = match database.reports.get(&self.node) {
            // A node that cannot put its former data back must not keep the others from serving theirs.
            Some(_) if matches!(self.outcome(database), Some(Outcome::Failed(_))) => false,
            Some(report) => is_running || report.state == State::Restoring,
            None => seen.is_in_flux,
        };
        // The pause must end in any case. That is safe, because a promotion makes the restore fail.
        if is_at_work && age.elapsed.as_secs() < CANCEL_S {
            return Ok(Step::wait(CANCEL_S, &format!("{} did not end the restore", self.node)));
        }
        self.release(seen, database)
    }
}

impl Stored for DatabaseRestore {
    const TAG: &'static str = "database-restore";
}

impl Kind for DatabaseRestore {
    fn name(&self) -> &'static str {
        "database-restore"
    }

    fn title(&self) -> String {
        format!("restore of {} on {}", self.database, self.node)
    }

    fn claims(&self) -> Claims {
        Claims::on_resources([&self.database])
    }

    fn rights(&self, cib: &Doc) -> Result<Vec<Request>, Failure> {
        let pause = self.pause(cib, NEVER)?.begin;
        Ok(vec![write(pause), write(self.set_version(cib, "0")?), self.order_request()])
    }

    fn is_new(&self) -> bool {
        self.phase == Phase::New
    }

    fn step(&mut self, seen: &Observation<'_>, age: Age) -> Result<Step, Failure> {
        let database = &database::find(seen, &self.database)?;
        match self.phase {
            Phase::New => self.begin(seen, database),
            Phase::Demoting => Ok(self.await_demotion(seen, database)),
            Phase::Promoting => Ok(self.await_primary(seen, database)),
            _ if self.has_taken_effect(database) => self.release(seen, database),
            Phase::Ordering { resends } => Ok(self.await_acceptance(database, age, resends)),
            Phase::Restoring | Phase::Cancelling { .. } => self.await_restore(seen, database, age),
        }
    }

    fn undo(&mut self, seen: &Observation<'_>, age: Age, _: &Failure) -> Result<Step, Failure> {
        let database = &database::find(seen, &self.database)?;
        match self.phase {
            Phase::Promoting => Ok(self.await_primary(seen, database)),
            Phase::New | Phase::Demoting => self.release(seen, database),
            _ if self.has_taken_effect(database) => self.release(seen, database),
            Phase::Ordering { .. } | Phase::Restoring => Ok(self.cancel(0)),
            Phase::Cancelling { resends } => self.await_cancellation(seen, database, age, resends),
        }
    }

    fn is_applied(&self) -> bool {
        self.phase == Phase::Promoting
    }
}
