//! Replaces the resource that manages a PostgreSQL server with a database.

use std::collections::BTreeSet;

use cib_store::Operation;
use cib_xml::Doc;
use crm_api::Request;
use serde::{Deserialize, Serialize};

use super::{NEVER, expiry, find_database, find_resource, write};
use crate::claims::Claims;
use crate::observation::Observation;
use crate::pause::Pause;
use crate::step::{Action, Age, Cause, Failure, Kind, Step};

const STOP_S: u64 = 600;
const START_S: u64 = 600;
/// How long the servers may report problems while none of them is the primary.
const PROBLEM_S: u64 = 60;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adoption {
    former: String,
    database: String,
    /// The outermost new resources. Until they exist, the CIB does not tie them to the database.
    created: BTreeSet<String>,
    /// The patchset that deletes the former resource and creates the database.
    replacement: String,
    phase: Phase,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    New,
    Stopping { release: Operation },
    Replaced,
    Released,
}

impl Adoption {
    pub fn new(former: &str, database: &str, before: &Doc, after: &Doc) -> Adoption {
        Adoption {
            former: former.to_owned(),
            database: database.to_owned(),
            created: &outermost_resources(after) - &outermost_resources(before),
            replacement: cib_store::unconfirmed::patchset(before, after),
            phase: Phase::New,
        }
    }

    fn replacement(&self) -> Operation {
        Operation::Patch { xml: self.replacement.clone() }
    }

    fn replace_when_stopped(&mut self, seen: &Observation<'_>) -> Step {
        let former = &self.former;
        if !seen.is_at_rest(former) {
            return Step::wait(STOP_S, &format!("{former} did not stop"));
        }
        if seen.instances_of(former).next().is_some() {
            return Step::stalled(format!("{former} did not stop: see 'systole status'"));
        }

        // The pause is deleted with the resource.
        self.phase = Phase::Replaced;
        Action::new(format!("Replacing {former} with {}", self.database))
            .edit(self.replacement())
            .into()
    }

    fn await_primary(&self, seen: &Observation<'_>) -> Result<Step, Failure> {
        let database = find_database(seen, &self.database)?;
        if let Some((primary, _)) = database.primary() {
            return Ok(Step::Done(format!("{primary} is the primary")));
        }

        let failure = Cause::Failed.because(database.explain("no node was promoted"));
        if seen.is_at_rest(&self.database) {
            if let Some(reason) = seen.new_failure(&self.database, &BTreeSet::new()) {
                return Ok(Step::stalled(reason));
            }
            if database.reports.values().all(|report| report.problem.is_some()) {
                return Ok(Step::Stalled { limit_s: PROBLEM_S, failure });
            }
        }
        Ok(Step::Wait { limit_s: START_S, failure })
    }
}

fn outermost_resources(cib: &Doc) -> BTreeSet<String> {
    let Some(section) = cib_model::section(cib.root(), "resources") else {
        return BTreeSet::new();
    };
    section.children().filter_map(|resource| resource.attr("id")).map(str::to_owned).collect()
}

impl Kind for Adoption {
    fn name(&self) -> &'static str {
        "adoption"
    }

    fn title(&self) -> String {
        format!("database adoption of {} as {}", self.former, self.database)
    }

    fn claims(&self) -> Claims {
        Claims::on_resources(self.created.iter().chain([&self.former, &self.database]))
    }

    fn rights(&self, cib: &Doc) -> Result<Vec<Request>, Failure> {
        let pause = Pause::of(find_resource(cib, &self.former)?, NEVER);
        Ok(vec![write(pause.begin), write(self.replacement())])
    }

    fn is_new(&self) -> bool {
        self.phase == Phase::New
    }

    fn step(&mut self, seen: &Observation<'_>, _: Age) -> Result<Step, Failure> {
        match self.phase {
            Phase::New => {
                let pause =
                    Pause::of(find_resource(&seen.facts.cib, &self.former)?, &expiry(seen, STOP_S));
                self.phase = Phase::Stopping { release: pause.end };
                let note = format!("Stopping {}, which currently manages the server", self.former);
                Ok(Action::new(note).disruptive_edit(pause.begin).into())
            }
            Phase::Stopping { .. } => Ok(self.replace_when_stopped(seen)),
            Phase::Replaced | Phase::Released => self.await_primary(seen),
        }
    }

    fn undo(&mut self, _: &Observation<'_>, _: Age, _: &Failure) -> Result<Step, Failure> {
        let former = &self.former;
        Ok(match self.phase.clone() {
            Phase::Stopping { release } => {
                self.phase = Phase::Released;
                Action::new(format!("Starting {former}")).edit(release).into()
            }
            // The supervisors may have changed the data, or promoted a node that the former agent takes for a
            // standby.
            Phase::Replaced => Step::Done(format!("{} stays in place of {former}", self.database)),
            Phase::New | Phase::Released => {
                Step::Done(format!("{former} manages the server as before"))
            }
        })
    }

    fn is_applied(&self) -> bool {
        self.phase == Phase::Replaced
    }
}
