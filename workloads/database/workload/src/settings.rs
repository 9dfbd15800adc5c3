//! Changes the settings of a database, with the restarts that they need, or only restarts its servers.
//!
//! The standbys restart first, one at a time, so that a value with which no server starts never reaches the
//! primary. A standby keeps a limit such as `max_connections` at the primary's value. So a switchover can raise
//! it, but only a restart in place can lower it, after which the standbys restart once more.

use std::collections::{BTreeMap, BTreeSet};

use cib_store::Operation;
use cib_xml::Doc;
use cib_xml::digest::md5_hex;
use common_text::command;
use crm_api::Request;
use crm_procedures::claims::Claims;
use crm_procedures::edit;
use crm_procedures::guard::{Disruption, Interruption};
use crm_procedures::kinds::{Stored, find_resource, write};
use crm_procedures::observation::Observation;
use crm_procedures::step::{Action, Age, Cause, Failure, Kind, Step};
use database_replication::{Position, Report, State, list, slots};
use serde::{Deserialize, Serialize};

use crate::database::{self, Database};
use crate::refusals::Refusals;
use crate::switchover::Switchover;

/// The agent's parameter with the list of the server's settings.
const SETTINGS: &str = "settings";
const HBA: &str = "hba";
const SLOTS: &str = "slots";
const APPLY_S: u64 = 60;
/// A logical slot waits for all open transactions. The agent gives up after 600 s, and reports that.
const LOGICAL_SLOT_S: u64 = 660;
const RESTART_S: u64 = 600;

/// Parameters of the agent. One that is not set has an empty value.
type Parameters = BTreeMap<String, String>;

/// The servers that an operator wants to restart.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selection {
    /// Only the server on this node. A primary then restarts in place.
    pub node: Option<String>,
    /// Only those with a pending restart.
    pub is_pending_only: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    database: String,
    /// The new values. After the first step, they include the complete list of settings.
    parameters: Parameters,
    /// The settings to change in that list, with `None` for a reset.
    settings: Vec<(String, Option<String>)>,
    restarts: bool,
    /// Set if the procedure only restarts servers, and changes nothing.
    selection: Option<Selection>,
    phase: Phase,
    previous: Parameters,
    earlier_failures: BTreeSet<String>,
    /// The nodes whose servers were in service at the beginning.
    serving: BTreeSet<String>,
    /// The nodes whose servers refused connections at the beginning.
    refusing: BTreeSet<String>,
    /// The standbys that have restarted since the beginning, or since the primary has.
    restarted: BTreeSet<String>,
    is_primary_done: bool,
    /// Set while the primary restarts in place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    in_place: Option<InPlace>,
}

/// What a failover would cost. The account is gone with the primary, so it is noted before its restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct InPlace {
    timeline: u32,
    /// What the promotion of each node would destroy.
    losses: BTreeMap<String, String>,
}

impl InPlace {
    fn of(database: &Database) -> Option<InPlace> {
        let loss = |node: &String| Some((node.clone(), database.lost_by_promotion(node)?));
        let losses = database.reports.keys().filter_map(loss).collect();
        Some(InPlace { timeline: database.record.as_ref()?.timeline, losses })
    }

    /// Describes the failover that has taken the place of the restart, if it has destroyed anything.
    fn cost(&self, database: &Database) -> Option<String> {
        let record = database.record.as_ref().filter(|record| record.timeline > self.timeline)?;
        let loss = self.losses.get(&record.primary)?;
        Some(format!(
            "a failover has promoted {}, and {} has lost {loss}",
            record.primary, database.id
        ))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    #[default]
    New,
    Applying,
    Restarting(Restarting),
    SwitchingOver(Switchover),
    /// The standbys must have the primary's record of the new values.
    CatchingUp {
        to: Option<Position>,
    },
    Restoring,
}

/// A restart that has been requested.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Restarting {
    node: String,
    former_state: State,
    former_start_ms: u64,
    resends: u32,
    #[serde(default)]
    had_refused_settings: bool,
}

fn is_running(report: &Report) -> bool {
    matches!(report.state, State::Primary | State::Streaming | State::Detached)
}

fn needs_restart(report: &Report) -> bool {
    !report.details.pending_restart.is_empty()
}

/// The standby that takes over when the primary has to restart.
///
/// # Errors
/// If the primary restarts in place, with the reason unless there is simply no standby that is ready.
pub fn successor_for_restart(database: &Database) -> Result<&str, Option<String>> {
    let standby = database.best_successor(&database.barred).ok_or(None)?;
    if let Some(loss) = database.lost_with(Some(standby)) {
        return Err(Some(would_lose(&loss)));
    }
    if database.stakes().is_none() {
        return Err(Some("it is unknown what another primary would lose".to_owned()));
    }
    if database.reports[standby].unready.is_some() {
        return Err(None);
    }
    Ok(standby)
}

fn would_lose(loss: &str) -> String {
    format!("another primary would lose {loss}")
}

fn wait(database: &Database, limit_s: u64, what: &str) -> Step {
    let reason = database.explain(&format!("{what} within {limit_s} s"));
    Step::Wait { limit_s, failure: Cause::Invalid.because(reason) }
}

/// Adds the nodes with a pending restart to the description of a result.
fn done(database: &Database, result: &str) -> Step {
    let pending = database.reports.iter().filter(|(_, report)| needs_restart(report));
    let nodes: Vec<&str> = pending.map(|(node, _)| node.as_str()).collect();
    if nodes.is_empty() {
        return Step::Done(result.to_owned());
    }
    Step::Done(format!(
        "{result}, and a restart is pending on {}: run {}",
        nodes.join(", "),
        command!("systole database restart {} --pending", database.id)
    ))
}

impl Settings {
    /// Without `restarts`, they are left pending.
    pub fn new(
        database: &str,
        parameters: Parameters,
        settings: Vec<(String, Option<String>)>,
        restarts: bool,
    ) -> Settings {
        Settings {
            database: database.to_owned(),
            parameters,
            settings,
            restarts,
            ..Settings::default()
        }
    }

    /// Restarts servers without changing a setting.
    pub fn restart_of(database: &str, selection: Selection) -> Settings {
        Settings {
            database: database.to_owned(),
            restarts: true,
            selection: Some(selection),
            ..Settings::default()
        }
    }

    /// The change of the configuration.
    ///
    /// # Errors
    /// If there is no such resource, or its present settings are malformed.
    pub fn edit(&self, cib: &Doc) -> Result<Operation, Failure> {
        self.set(cib, &self.wanted(cib)?)
    }

    fn configured<'a>(&self, cib: &'a Doc, name: &str) -> &'a str {
        edit::parameter(cib, &self.database, name).unwrap_or_default()
    }

    fn wanted(&self, cib: &Doc) -> Result<Parameters, Failure> {
        let parsed = list::settings(self.configured(cib, SETTINGS));
        let mut settings = parsed.map_err(|reason| Cause::Invalid.because(reason))?;
        for (name, value) in &self.settings {
            settings.retain(|(known, _)| known != name);
            settings.extend(value.clone().map(|value| (name.clone(), value)));
        }

        let mut wanted = self.parameters.clone();
        wanted.insert(SETTINGS.to_owned(), list::join(&settings));
        Ok(wanted)
    }

    fn set(&self, cib: &Doc, values: &Parameters) -> Result<Operation, Failure> {
        let primitive = find_resource(cib, &self.database)?;
        let set = |(name, value): (&String, &String)| {
            edit::set_in_resource(primitive, "instance_attributes", name, value)
        };
        Ok(edit::all(values.iter().map(set)))
    }

    fn begin(&mut self, seen: &Observation<'_>, database: &Database) -> Result<Step, Failure> {
        database.ensure_not_paused()?;
        self.earlier_failures = seen.failure_ids(&self.database);
        self.serving =
            database.reports.keys().filter(|node| database.serves_on(node)).cloned().collect();
        let refusing = database.reports.iter().filter(|(_, own)| own.details.refuses_connections);
        self.refusing = refusing.map(|(node, _)| node.clone()).collect();

        let Some(selection) = &self.selection else { return self.apply(seen) };
        let mut running = database.reports.iter().filter(|(_, report)| is_running(report));
        if !running.any(|(node, _)| self.is_selected(node)) {
            let place = selection.node.as_deref().unwrap_or("any node");
            let reason = format!("no server of {} is running on {place}", self.database);
            return Err(Cause::Refused.because(database.explain(&reason)));
        }
        self.restart_next(seen, database)
    }

    fn apply(&mut self, seen: &Observation<'_>) -> Result<Step, Failure> {
        let cib = &seen.facts.cib;
        self.parameters = self.wanted(cib)?;
        let names = self.parameters.keys();
        self.previous =
            names.map(|name| (name.clone(), self.configured(cib, name).to_owned())).collect();

        self.phase = Phase::Applying;
        Ok(Action::new("Applying the settings")
            .disruptive_edit(self.set(cib, &self.parameters)?)
            .into())
    }

    /// Whether all supervisors have reloaded the configured parameters.
    fn is_reloaded(&self, seen: &Observation<'_>, database: &Database) -> bool {
        let settings = self.configured(&seen.facts.cib, SETTINGS);
        let hba_digest = md5_hex(self.configured(&seen.facts.cib, HBA).as_bytes());
        let has_them = |node| {
            let Some(Report { details, .. }) = database.reports.get(node) else { return false };
            let has_hba = details.hba_digest.as_ref() == Some(&hba_digest);
            details.settings == settings && (has_hba || !self.parameters.contains_key(HBA))
        };
        !seen.busy.contains(&self.database)
            && seen.instances_of(&self.database).all(|instance| has_them(&instance.node))
    }

    fn ensure_unharmed(&self, seen: &Observation<'_>) -> Result<(), Failure> {
        if let Some(failure) = seen.new_failure(&self.database, &self.earlier_failures) {
            return Err(Cause::Invalid.because(failure));
        }
        for (name, value) in &self.parameters {
            if self.configured(&seen.facts.cib, name) != value {
                return Err(Cause::Failed.because(format!("another command has changed {name}")));
            }
        }
        Ok(())
    }

    fn await_reload(
        &mut self,
        seen: &Observation<'_>,
        database: &Database,
    ) -> Result<Step, Failure> {
        if !self.is_reloaded(seen, database) {
            return Ok(wait(database, APPLY_S, "the settings were not applied"));
        }
        for (node, report) in &database.reports {
            if let Some(error) = &report.details.settings_error {
                return Err(Cause::Invalid.because(format!("{node} refuses the settings: {error}")));
            }
        }
        self.ensure_not_overridden(database)?;
        self.restart_next(seen, database)
    }

    fn ensure_not_overridden(&self, database: &Database) -> Result<(), Failure> {
        for (name, _) in self.settings.iter().filter(|(_, value)| value.is_some()) {
            for (node, report) in &database.reports {
                if report.details.overridden.contains(name) {
                    return Err(Cause::Invalid.because(format!(
                        "ALTER SYSTEM overrides {name} on {node}: run 'ALTER SYSTEM RESET {name}' there"
                    )));
                }
            }
        }
        Ok(())
    }

    /// A node whose server has begun to refuse connections.
    fn newly_refusing<'a>(&self, database: &'a Database) -> Option<&'a String> {
        let refusing = database.reports.iter().filter(|(_, own)| own.details.refuses_connections);
        refusing.map(|(node, _)| node).find(|node| !self.refusing.contains(*node))
    }

    fn only_node(&self) -> Option<&str> {
        self.selection.as_ref()?.node.as_deref()
    }

    fn is_selected(&self, node: &str) -> bool {
        self.only_node().is_none_or(|only| only == node)
    }

    fn wants_restart(&self, node: &str, report: &Report) -> bool {
        // Once the primary is done, each server has restarted, and only a pending restart needs another.
        let is_ordered = self.selection.as_ref().is_some_and(|own| !own.is_pending_only)
            && is_running(report)
            && !self.is_primary_done
            && !self.restarted.contains(node);
        self.is_selected(node) && (is_ordered || needs_restart(report))
    }

    /// Waits until the primary has the permanent slots that this change adds.
    fn await_slots(&self, database: &Database) -> Result<Option<Step>, Failure> {
        let Some((node, primary)) = database.primary() else { return Ok(None) };
        // The restart may be all that a slot needs, as for `wal_level`.
        if needs_restart(primary) {
            return Ok(None);
        }

        let slots_in = |parameters: &Parameters| {
            parameters.get(SLOTS).and_then(|text| slots::parse(text).ok()).unwrap_or_default()
        };
        let earlier = slots_in(&self.previous);
        let mut missing = slots_in(&self.parameters);
        missing.retain(|slot| !earlier.contains(slot) && !primary.slots.contains_key(&slot.name));

        for slot in &missing {
            if let Some(error) = primary.details.slot_errors.get(&slot.name) {
                let reason = format!("{node} cannot create the slot {}: {error}", slot.name);
                return Err(Cause::Invalid.because(reason));
            }
        }
        Ok(missing.first().map(|slot| {
            let limit_s = if slot.decoding.is_some() { LOGICAL_SLOT_S } else { APPLY_S };
            wait(database, limit_s, &format!("the slot {} was not created", slot.name))
        }))
    }

    fn finish(&self, database: &Database) -> Result<Step, Failure> {
        if let Some(waiting) = self.await_slots(database)? {
            return Ok(waiting);
        }

        let result = match (&self.selection, self.only_node()) {
            (None, _) => "the settings were applied".to_owned(),
            _ if self.is_new() => "no restart was needed".to_owned(),
            (_, Some(node)) => format!("the server on {node} was restarted"),
            (_, None) => "the servers were restarted".to_owned(),
        };
        Ok(done(database, &result))
    }

    fn restart_next(
        &mut self,
        seen: &Observation<'_>,
        database: &Database,
    ) -> Result<Step, Failure> {
        if let Some(node) = self.newly_refusing(database) {
            let reason = database.explain(&format!("{node} refuses new connections"));
            return Err(Cause::Invalid.because(reason));
        }
        if !self.restarts {
            return self.finish(database);
        }
        // A server that has restarted for another reason shows no pending restart, even if it cannot start.
        if let Some(node) = self.out_of_service(seen, database) {
            return Ok(wait(database, APPLY_S, &format!("{node} did not return to service")));
        }

        for (node, report) in &database.reports {
            if report.state != State::Primary
                && self.wants_restart(node, report)
                && !self.restarted.contains(node)
            {
                return Ok(self.restart(database, node, 0));
            }
        }

        let Some((primary, report)) = database.primary() else { return self.finish(database) };
        if self.is_primary_done || !self.wants_restart(primary, report) {
            return self.finish(database);
        }
        let successor = match self.only_node() {
            Some(_) => Err(None),
            None => successor_for_restart(database),
        };
        match successor {
            Ok(standby) if !needs_restart(&database.reports[standby]) => {
                self.switch_over(Switchover::new(&self.database, standby), seen, Age::default())
            }
            Ok(_) | Err(None) => Ok(self.restart(database, primary, 0)),
            Err(Some(reason)) => Ok(self.restart_in_place(database, primary, &reason)),
        }
    }

    fn restart_in_place(&mut self, database: &Database, primary: &str, reason: &str) -> Step {
        let mut step = self.restart(database, primary, 0);
        if let Step::Act(action) = &mut step {
            action.note += &format!(" without a switchover, because {reason}");
        }
        step
    }

    /// A node that still runs an instance, but whose server is no longer in service.
    fn out_of_service(&self, seen: &Observation<'_>, database: &Database) -> Option<&String> {
        let runs = |node: &String| seen.instances_of(&self.database).any(|one| one.node == *node);
        self.serving.iter().find(|node| runs(node) && !database.serves_on(node))
    }

    fn restart_request(&self, node: &str) -> Request {
        database::request(&self.database, node, database_replication::Request::Restart)
    }

    fn restart(&mut self, database: &Database, node: &str, resends: u32) -> Step {
        let report = &database.reports[node];
        self.phase = Phase::Restarting(Restarting {
            node: node.to_owned(),
            former_state: report.state,
            former_start_ms: report.details.started_ms,
            resends,
            had_refused_settings: report.details.settings_error.is_some(),
        });
        if report.state == State::Primary {
            self.in_place = InPlace::of(database);
        }

        let mut note = format!("Restarting {node}");
        if needs_restart(report) {
            note += &format!(" for {}", report.details.pending_restart.join(", "));
        }
        let disruption = Disruption::Server {
            service: self.database.clone(),
            node: node.to_owned(),
            interruption: Interruption::Restart,
        };
        Action::new(note).disrupts(disruption).request(self.restart_request(node)).into()
    }

    fn await_restart(
        &mut self,
        seen: &Observation<'_>,
        age: Age,
        restarting: Restarting,
    ) -> Result<Step, Failure> {
        let Restarting { node, former_state, former_start_ms, resends, had_refused_settings } =
            restarting;
        let database = &database::find(seen, &self.database)?;
        let waiting = wait(database, RESTART_S, &format!("{node} did not restart"));
        let Some(report) = database.reports.get(&node) else {
            if seen.is_at_rest(&self.database) {
                return Ok(Step::stalled(format!("{} no longer runs on {node}", self.database)));
            }
            return Ok(waiting);
        };
        if let (State::Waiting, Some(problem)) = (report.state, &report.problem) {
            return Err(Cause::Invalid.because(format!("{node}: {problem}")));
        }

        if report.details.started_ms == former_start_ms {
            if report.state == former_state && age.calls_for_resend(resends) {
                return Ok(self.restart(database, &node, resends + 1));
            }
            return Ok(waiting);
        }

        // A failover may have changed the server's role meanwhile.
        let is_back = match report.state {
            State::Primary => true,
            State::Streaming => !database.awaits_vote_of(&node),
            state => state == former_state || database.serves_on(&node),
        };
        if !is_back {
            return Ok(waiting);
        }
        if former_state == State::Primary {
            if self.cost_of_failover(database).is_some() {
                return Err(Cause::Failed.because(format!("{node} did not restart in place")));
            }
            // The supervisor has gone back to the values with which the server last started.
            if let Some(error) = &report.details.settings_error
                && !had_refused_settings
            {
                return Err(Cause::Invalid.because(format!("{node} refuses the settings: {error}")));
            }
            return Ok(self.let_standbys_catch_up(database));
        }
        self.restarted.insert(node);
        self.restart_next(seen, database)
    }

    fn switch_over(
        &mut self,
        mut switchover: Switchover,
        seen: &Observation<'_>,
        age: Age,
    ) -> Result<Step, Failure> {
        // The account that the switchover has asked for may show more than the earlier one.
        let database = &database::find(seen, &self.database)?;
        if !switchover.is_applied()
            && let Some(loss) = switchover.loss(database)
            && let Some((primary, _)) = database.primary()
        {
            return Ok(self.restart_in_place(database, primary, &would_lose(&loss)));
        }

        let step = switchover.step(seen, age)?;
        if let Step::Done(_) = step {
            return Ok(self.let_standbys_catch_up(database));
        }
        self.phase = Phase::SwitchingOver(switchover);
        Ok(step)
    }

    fn let_standbys_catch_up(&mut self, database: &Database) -> Step {
        self.is_primary_done = true;
        self.in_place = None;
        self.restarted.clear();
        self.phase =
            Phase::CatchingUp { to: database.primary().and_then(|(_, report)| report.position) };
        Action::new("Waiting for the standbys").into()
    }

    fn await_catch_up(
        &mut self,
        seen: &Observation<'_>,
        database: &Database,
        to: Option<Position>,
    ) -> Result<Step, Failure> {
        for (node, report) in &database.reports {
            let has_caught_up = report.position >= to || database.is_delayed(node);
            if self.serving.contains(node) && !(database.serves_on(node) && has_caught_up) {
                return Ok(wait(database, RESTART_S, "the standbys did not catch up"));
            }
        }
        self.restart_next(seen, database)
    }

    fn cost_of_failover(&self, database: &Database) -> Option<String> {
        self.in_place.as_ref()?.cost(database)
    }

    /// Waits until the servers are in service as at the beginning. `result` says what the undo has done.
    fn await_recovery(&self, seen: &Observation<'_>, database: &Database, result: &str) -> Step {
        if let Some(node) = self.out_of_service(seen, database).or(self.newly_refusing(database)) {
            return wait(database, APPLY_S, &format!("{result}, but {node} did not recover"));
        }
        if !self.serving.is_empty() && !database.follows_outside && database.primary().is_none() {
            return wait(database, APPLY_S, &format!("{result}, but no node was promoted"));
        }
        done(database, result)
    }

    fn restore(&mut self, seen: &Observation<'_>) -> Result<Step, Failure> {
        // A value that another command has set since is not ours to undo.
        let cib = &seen.facts.cib;
        let mut previous = self.previous.clone();
        previous.retain(|name, _| {
            self.parameters.get(name).is_some_and(|own| own == self.configured(cib, name))
        });

        let mut action =
            Action::new("Restoring the previous settings").edit(self.set(cib, &previous)?);
        // A failed operation could keep an instance from starting with them.
        if seen.new_failure(&self.database, &self.earlier_failures).is_some() {
            let resource = Some(self.database.clone());
            action = action.request(Request::ForgetResource { node: None, resource });
        }
        self.phase = Phase::Restoring;
        Ok(action.into())
    }
}

impl Stored for Settings {
    const TAG: &'static str = "settings";
}

impl Kind for Settings {
    fn name(&self) -> &'static str {
        if self.selection.is_some() { "database-restart" } else { "settings" }
    }

    fn title(&self) -> String {
        if self.selection.is_some() {
            return format!("restart of the servers of {}", self.database);
        }
        format!("change of the settings of {}", self.database)
    }

    fn claims(&self) -> Claims {
        Claims::on_resources([&self.database])
    }

    fn rights(&self, cib: &Doc) -> Result<Vec<Request>, Failure> {
        // The right to send a request is the same for all nodes.
        let mut rights = vec![self.restart_request("")];
        if self.selection.is_none() {
            rights.push(write(self.edit(cib)?));
        }
        Ok(rights)
    }

    fn is_new(&self) -> bool {
        self.phase == Phase::New
    }

    fn step(&mut self, seen: &Observation<'_>, age: Age) -> Result<Step, Failure> {
        let database = &database::find(seen, &self.database)?;
        if !self.is_new() {
            self.ensure_unharmed(seen)?;
        }

        match self.phase.clone() {
            Phase::New => self.begin(seen, database),
            Phase::Applying | Phase::Restoring => self.await_reload(seen, database),
            Phase::Restarting(restarting) => self.await_restart(seen, age, restarting),
            Phase::SwitchingOver(switchover) => self.switch_over(switchover, seen, age),
            Phase::CatchingUp { to } => self.await_catch_up(seen, database, to),
        }
    }

    fn undo(&mut self, seen: &Observation<'_>, _: Age, _: &Failure) -> Result<Step, Failure> {
        let database = &database::find(seen, &self.database)?;
        let cost = self.cost_of_failover(database).map(|cost| cost + "; ").unwrap_or_default();
        if self.selection.is_some() {
            let result = format!("{cost}no further server was restarted");
            return Ok(self.await_recovery(seen, database, &result));
        }
        if self.phase != Phase::Restoring {
            return self.restore(seen);
        }

        let result = format!("{cost}the previous settings were restored");
        if !self.is_reloaded(seen, database) {
            return Ok(wait(database, APPLY_S, &format!("{result}, but were not applied")));
        }
        Ok(self.await_recovery(seen, database, &result))
    }
}
