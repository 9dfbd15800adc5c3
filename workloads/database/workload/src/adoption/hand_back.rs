//! Undoes an adoption after the database has been configured.
//!
//! Only the supervisor of the adopted data knows whether that is still safe, so it is asked first. Once it has
//! agreed, no member can be promoted any more.

use cib_store::Operation;
use cib_store::unconfirmed::patchset;
use crm_api::Request;
use crm_attributes::Update;
use crm_procedures::edit;
use crm_procedures::observation::Observation;
use crm_procedures::step::{Action, Age, Failure, Step};
use database_replication::{Outcome, names};
use serde::{Deserialize, Serialize};

use super::STOP_S;
use crate::database::{self, Database, forget_record};

const HAND_BACK_S: u64 = 60;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct HandBack {
    database: String,
    /// The patchset that deletes the database, and brings back a former resource.
    reversal: String,
    phase: Phase,
    /// Describes the standbys that were not handed back.
    leftovers: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    New,
    AskingSource { resends: u32 },
    AskingOthers { resends: u32 },
    Removing,
    Removed,
}

impl HandBack {
    pub(super) fn new(database: &str, reversal: String) -> HandBack {
        HandBack {
            database: database.to_owned(),
            reversal,
            phase: Phase::New,
            leftovers: Vec::new(),
        }
    }

    /// `as_before` describes the result of a complete undo.
    pub(super) fn step(
        &mut self,
        seen: &Observation<'_>,
        age: Age,
        as_before: &str,
    ) -> Result<Step, Failure> {
        let id = &self.database;
        Ok(match self.phase {
            Phase::New | Phase::AskingSource { .. } => {
                self.await_source(seen, &database::find(seen, id)?, age)
            }
            Phase::AskingOthers { resends } => {
                self.await_others(&database::find(seen, id)?, age, resends)
            }
            Phase::Removing => self.await_stop(seen),
            Phase::Removed if self.leftovers.is_empty() => Step::Done(as_before.to_owned()),
            Phase::Removed => Step::Done(format!("{as_before}, but {}", self.leftovers.join("; "))),
        })
    }

    fn stays(&self, reason: &str) -> String {
        format!("{} stays in place, because {reason}", self.database)
    }

    fn ask(&self, nodes: &[&str]) -> Step {
        let name = names::request(&self.database);
        let request = database_replication::Request::HandBack.name();
        let updates = nodes.iter().map(|node| Update::set(node, &name, request)).collect();
        Action::new(format!("Handing the data back on {}", nodes.join(", ")))
            .request(Request::UpdateAttributes(updates))
            .into()
    }

    fn await_source(&mut self, seen: &Observation<'_>, database: &Database, age: Age) -> Step {
        if let Some((primary, _)) = database.primary() {
            return Step::Done(self.stays(&format!("{primary} is its primary")));
        }
        let Some(source) = edit::parameter(&seen.facts.cib, &self.database, "initial_primary")
        else {
            return Step::Done(self.stays("it has no parameter initial_primary"));
        };

        // A request to an instance that does not run would be obeyed whenever it starts.
        let waiting =
            Step::wait(HAND_BACK_S, &self.stays(&format!("{source} did not hand the data back")));
        let Some(report) = database.reports.get(source) else { return waiting };

        let Phase::AskingSource { resends } = self.phase else {
            self.phase = Phase::AskingSource { resends: 0 };
            return self.ask(&[source]);
        };
        match &report.hand_back {
            Some(Outcome::Succeeded) => self.ask_others(database, 0),
            Some(Outcome::Failed(reason)) => {
                Step::Done(self.stays(&format!("{source} could not hand the data back: {reason}")))
            }
            None if age.calls_for_resend(resends) => {
                self.phase = Phase::AskingSource { resends: resends + 1 };
                self.ask(&[source])
            }
            None | Some(Outcome::Running) => waiting,
        }
    }

    fn ask_others(&mut self, database: &Database, resends: u32) -> Step {
        let unasked = database.reports.iter().filter(|(_, report)| report.hand_back.is_none());
        let nodes: Vec<&str> = unasked.map(|(node, _)| node.as_str()).collect();

        self.phase = Phase::AskingOthers { resends };
        if nodes.is_empty() {
            return Action::new("Waiting for the other instances").into();
        }
        self.ask(&nodes)
    }

    fn await_others(&mut self, database: &Database, age: Age, resends: u32) -> Step {
        let has_unasked = database.reports.values().any(|report| report.hand_back.is_none());
        if has_unasked && age.calls_for_resend(resends) {
            return self.ask_others(database, resends + 1);
        }

        // The former primary is back, so a standby's failure is no reason to keep the database.
        let mut leftovers = Vec::new();
        for (node, report) in &database.reports {
            let reason = match &report.hand_back {
                Some(Outcome::Succeeded) => continue,
                Some(Outcome::Failed(reason)) => reason,
                _ if age.elapsed.as_secs() >= HAND_BACK_S => "it did not respond",
                _ => return Step::wait(HAND_BACK_S, &format!("{node} did not hand the data back")),
            };
            leftovers.push(format!("the server on {node} needs a check ({reason})"));
        }

        self.leftovers = leftovers;
        self.phase = Phase::Removing;
        Action::new(format!("Removing {}", self.database))
            .edit(Operation::Patch { xml: self.reversal.clone() })
            .into()
    }

    /// A running instance would restore the record.
    fn await_stop(&mut self, seen: &Observation<'_>) -> Step {
        let id = &self.database;
        if !seen.is_at_rest(id) || seen.instances_of(id).next().is_some() {
            return Step::wait(STOP_S, &format!("{id} was removed, but did not stop"));
        }

        let cib = &*seen.facts.cib;
        let mut after = cib.clone();
        forget_record(&mut after, id);
        self.phase = Phase::Removed;
        Action::new(format!("Deleting the replication record of {id}"))
            .edit(Operation::Patch { xml: patchset(cib, &after) })
            .into()
    }
}
