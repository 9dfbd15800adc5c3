//! Makes a database of an existing PostgreSQL server, in place of the resource that manages it, if any.

mod hand_back;

use std::collections::BTreeSet;

use cib_store::Operation;
use cib_store::unconfirmed::patchset;
use cib_xml::Doc;
use crm_api::Request;
use crm_procedures::claims::Claims;
use crm_procedures::edit::{self, NOTHING};
use crm_procedures::kinds::{NEVER, Stored, expiry, find_resource, write};
use crm_procedures::observation::Observation;
use crm_procedures::pause::Pause;
use crm_procedures::step::{Action, Age, Cause, Failure, Kind, Step};
use database_replication::State;
use serde::{Deserialize, Serialize};

use self::hand_back::HandBack;
use crate::database::{self, Database, forget_record};

const STOP_S: u64 = 600;
const START_S: u64 = 600;
/// How long the servers may report problems while none of them is the primary.
const PROBLEM_S: u64 = 60;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adoption {
    former: Option<String>,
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
    Replaced(HandBack),
    Released,
}

impl Adoption {
    pub fn new(former: Option<&str>, database: &str, before: &Doc, after: &Doc) -> Adoption {
        Adoption {
            former: former.map(str::to_owned),
            database: database.to_owned(),
            created: &outermost_resources(after) - &outermost_resources(before),
            replacement: patchset(before, after),
            phase: Phase::New,
        }
    }

    fn replacement(&self) -> Operation {
        Operation::Patch { xml: self.replacement.clone() }
    }

    fn replace_when_stopped(
        &mut self,
        seen: &Observation<'_>,
        former: &str,
        release: &Operation,
    ) -> Result<Step, Failure> {
        if !seen.is_at_rest(former) {
            return Ok(Step::wait(STOP_S, &format!("{former} did not stop")));
        }
        if seen.instances_of(former).next().is_some() {
            return Ok(Step::stalled(format!("{former} did not stop: see 'systole status'")));
        }

        // The pause is deleted with the resource.
        self.replace(seen, release, format!("Replacing {former} with {}", self.database))
    }

    fn replace(
        &mut self,
        seen: &Observation<'_>,
        release: &Operation,
        note: String,
    ) -> Result<Step, Failure> {
        let invalid = |error| Cause::Invalid.because(format!("the CIB cannot be changed: {error}"));

        // The reversal is applied with the DC's rights, so the client must not supply it. It brings back neither
        // the pause nor the record of an earlier database.
        let mut before = edit::after(&seen.facts.cib, release).map_err(invalid)?;
        let after = edit::after(&before, &self.replacement()).map_err(invalid)?;
        forget_record(&mut before, &self.database);

        self.phase = Phase::Replaced(HandBack::new(&self.database, patchset(&after, &before)));
        Ok(Action::new(note).edit(self.replacement()).into())
    }

    fn await_primary(&self, seen: &Observation<'_>) -> Result<Step, Failure> {
        let database = &database::find(seen, &self.database)?;
        if let Some((primary, _)) = database.primary() {
            return Ok(Step::Done(format!("{primary} is the primary")));
        }
        ensure_source_starts(seen, database)?;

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

/// The former server is down meanwhile, so a server that does not start with its data is not waited for.
fn ensure_source_starts(seen: &Observation<'_>, database: &Database) -> Result<(), Failure> {
    if let Some(source) = edit::parameter(&seen.facts.cib, &database.id, "initial_primary")
        && let Some(report) = database.reports.get(source)
        && let (State::Waiting, Some(_), Some(problem)) =
            (report.state, &report.system, &report.problem)
    {
        return Err(Cause::Failed.because(format!("{source}: {problem}")));
    }
    Ok(())
}

fn outermost_resources(cib: &Doc) -> BTreeSet<String> {
    let Some(section) = cib_model::section(cib.root(), "resources") else {
        return BTreeSet::new();
    };
    section.children().filter_map(|resource| resource.attr("id")).map(str::to_owned).collect()
}

impl Stored for Adoption {
    const TAG: &'static str = "adoption";
}

impl Kind for Adoption {
    fn name(&self) -> &'static str {
        "adoption"
    }

    fn title(&self) -> String {
        let former = self.former.as_deref().unwrap_or("a server");
        format!("database adoption of {former} as {}", self.database)
    }

    fn claims(&self) -> Claims {
        Claims::on_resources(self.created.iter().chain(&self.former).chain([&self.database]))
    }

    fn rights(&self, cib: &Doc) -> Result<Vec<Request>, Failure> {
        let mut rights = vec![write(self.replacement())];
        if let Some(former) = &self.former {
            rights.push(write(Pause::of(find_resource(cib, former)?, NEVER).begin));
        }
        Ok(rights)
    }

    fn is_new(&self) -> bool {
        self.phase == Phase::New
    }

    fn step(&mut self, seen: &Observation<'_>, _: Age) -> Result<Step, Failure> {
        match (self.phase.clone(), self.former.clone()) {
            (Phase::New, None) => {
                self.replace(seen, &NOTHING, format!("Adopting the server as {}", self.database))
            }
            (Phase::New, Some(former)) => {
                let resource = find_resource(&seen.facts.cib, &former)?;
                let pause = Pause::of(resource, &expiry(seen, STOP_S));
                self.phase = Phase::Stopping { release: pause.end };
                let note = format!("Stopping {former}, which currently manages the server");
                Ok(Action::new(note).disruptive_edit(pause.begin).into())
            }
            (Phase::Stopping { release }, Some(former)) => {
                self.replace_when_stopped(seen, &former, &release)
            }
            _ => self.await_primary(seen),
        }
    }

    fn undo(&mut self, seen: &Observation<'_>, age: Age, _: &Failure) -> Result<Step, Failure> {
        let as_before = match &self.former {
            Some(former) => format!("{former} manages the server as before"),
            None => "the former server runs as before".to_owned(),
        };
        match &mut self.phase {
            Phase::Stopping { release } => {
                let former = self.former.as_deref().unwrap_or_default();
                let action = Action::new(format!("Starting {former}")).edit(release.clone());
                self.phase = Phase::Released;
                Ok(action.into())
            }
            Phase::Replaced(hand_back) => hand_back.step(seen, age, &as_before),
            Phase::New | Phase::Released => Ok(Step::Done(as_before)),
        }
    }

    fn is_applied(&self) -> bool {
        matches!(self.phase, Phase::Replaced(_))
    }
}
