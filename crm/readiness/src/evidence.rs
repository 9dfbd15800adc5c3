//! What is known about each resource on each node: the one record that starts, drills and checks write.
//!
//! The CIB's history cannot hold it, because a stop overwrites the start, and a cleanup or a restart of the node
//! erases it. So the member that runs a start keeps the record on its own disk, and a reinstalled host has none.
//!
//! Invariants:
//! - a record applies only to the definition with which the resource was started or reloaded, and a success only to the files that it had;
//! - a start counts only after a monitor has succeeded that began at least [`PROBATION`] later. No timer confirms it;
//! - a failure stays until a [`Trial`] that is at least as hard succeeds, or the operator says that the node is repaired;
//! - a success is forgotten when a check of the resource's needs has passed and then fails.

use std::collections::BTreeMap;

use cib_model::base_name;
use cib_model::container::bundle_of;
use cib_model::crash_loop::PROBATION;
use crm_executor::{Agent, Operation, Outcome, Report, StartedWith, Status, code};
use membership_base::Instant;
use membership_base::mutant::{Mutant, mutant};
use serde::{Deserialize, Serialize};

use crate::CHECKS_MAX;
use crate::check::{Fingerprint, short_reason};

/// A hash of an agent and its parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition(u64);

impl Definition {
    pub fn of<'a>(agent: &Agent, params: impl Iterator<Item = (&'a str, &'a str)>) -> Definition {
        let sorted: BTreeMap<&str, &str> = params.filter(|(_, value)| !value.is_empty()).collect();

        let mut fingerprint = Fingerprint::new();
        fingerprint.add(&[&agent.to_string().to_ascii_lowercase()]);
        for (name, value) in sorted {
            fingerprint.add(&[name, value]);
        }
        Definition(fingerprint.finish())
    }

    fn of_operation(operation: &Operation) -> Definition {
        let with = StartedWith::of(operation);
        let params = with.configured().map(|(name, value)| (name.as_str(), value.as_str()));
        Definition::of(&with.agent, params)
    }
}

/// What is known about a resource on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    pub definition: Definition,
    /// When the start or the failure happened on which it rests, in milliseconds since the epoch.
    pub at_ms: u64,
    pub finding: Finding,
    /// The resource has started again, and no monitor has confirmed that yet.
    pub is_on_probation: bool,
}

/// The successes are ordered from weak to strong.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Finding {
    Failed(Failure),
    /// A start has succeeded. That alone counts for nothing.
    Started,
    /// A monitor has confirmed the start.
    Ran,
    /// It has also served a client of a drill.
    Served,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Failure {
    pub trial: Trial,
    pub reason: String,
}

/// What a resource was put to. A confirmed start passes the first two.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Trial {
    Start,
    /// The time from the start until its confirmation.
    Probation,
    /// A move in a drill.
    Drill,
    /// A kill, or the loss of a node, in a drill.
    HardDrill,
}

/// What a step of a drill has shown of a resource on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillFinding {
    pub node: String,
    /// The id of a primitive or a bundle.
    pub resource: String,
    pub trial: Trial,
    pub finding: Finding,
}

/// By node and resource. Besides itself, a member has the remote nodes that it has been connected to, and the failures
/// of the other members, which count while those are offline.
pub type Records = BTreeMap<String, BTreeMap<String, Record>>;

/// A node and a resource.
type Place = (String, String);

impl Record {
    pub fn failure(&self) -> Option<&Failure> {
        match &self.finding {
            Finding::Failed(failure) => Some(failure),
            Finding::Started | Finding::Ran | Finding::Served => None,
        }
    }

    /// Whether the resource has run there, and has not failed since.
    pub fn has_run(&self) -> bool {
        self.finding >= Finding::Ran
    }

    fn has_failed_drill(&self) -> bool {
        self.failure().is_some_and(|failure| failure.trial >= Trial::Drill)
    }
}

/// One member's own records.
#[derive(Default)]
pub(crate) struct EvidenceLog {
    records: Records,
    /// The end of each start that is on probation, by the monotonic clock and by the wall clock.
    on_probation: BTreeMap<Place, (Instant, u64)>,
    has_changed: bool,
}

impl EvidenceLog {
    pub(crate) fn new(mut records: Records) -> EvidenceLog {
        // The probe of a resource that is still running begins its probation anew.
        for record in records.values_mut().flat_map(BTreeMap::values_mut) {
            record.is_on_probation = false;
        }
        EvidenceLog { records, ..EvidenceLog::default() }
    }

    pub(crate) fn records(&self) -> &Records {
        &self.records
    }

    /// Whether the records have changed since the last call.
    pub(crate) fn take_change(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    /// Call with the result of each operation that this member has run, also if a monitor's result is unchanged.
    pub(crate) fn ended(&mut self, at_ms: u64, node: &str, report: &Report) {
        let Report { operation, outcome, started: began, ran, .. } = report;
        if operation.agent.class == "stonith" || outcome.status == Status::Cancelled {
            return;
        }

        let place = (node.to_owned(), base_name(&operation.resource).to_owned());
        let probation_ends = self.on_probation.get(&place).map(|(since, _)| *since + PROBATION);
        let is_late_enough = probation_ends.is_some_and(|end| end <= *began);
        if is_late_enough && mutant(Mutant::TimerProvesStart) {
            return self.confirm(&place);
        }

        let is_done = outcome.status == Status::Done;
        let is_running = is_done
            && matches!(
                outcome.code,
                code::OK | code::PROMOTED | code::DEGRADED | code::DEGRADED_PROMOTED
            );
        let failure = |trial| Failure { trial, reason: reason_of(outcome) };

        match operation.action.as_str() {
            "start" | "migrate_from" if is_done && outcome.code == code::OK => {
                self.begin_probation(place, operation, (*began + *ran, at_ms));
            }
            // It goes on with other parameters, as each database does soon after its creation.
            _ if operation.is_reload() && is_done && outcome.code == code::OK => {
                self.begin_probation(place, operation, (*began + *ran, at_ms));
            }
            // The cluster itself finds out when the host has what the agent says it lacks.
            "start" if outcome.lack().is_some() => {
                self.retain(|own, record| own != (&place.0, &place.1) || record.has_failed_drill());
            }
            "start" => self.fail(place, operation, at_ms, failure(Trial::Start)),
            "stop" => self.end_probation(&place),
            "monitor" if is_running && is_late_enough => self.confirm(&place),
            // It was started by somebody else, or by an earlier daemon.
            "monitor"
                if is_running && operation.interval_ms == 0 && self.is_unconfirmed(&place) =>
            {
                self.begin_probation(place, operation, (*began + *ran, at_ms));
            }
            "monitor" if !is_running && probation_ends.is_some() => {
                self.end_probation(&place);
                // A lost connection to a remote node says nothing about the resource.
                if is_done || outcome.status == Status::TimedOut {
                    self.fail(place, operation, at_ms, failure(Trial::Probation));
                }
            }
            _ => {}
        }
    }

    /// Whether a resource has neither run on a node, nor is on probation there.
    fn is_unconfirmed(&self, place: &Place) -> bool {
        self.get(place).is_none_or(|record| !record.has_run() && !record.is_on_probation)
    }

    fn begin_probation(&mut self, place: Place, operation: &Operation, since: (Instant, u64)) {
        if let Some(record) = self.current(&place, operation, since.1) {
            record.is_on_probation = true;
            self.on_probation.insert(place, since);
        }
    }

    fn end_probation(&mut self, place: &Place) {
        if self.on_probation.remove(place).is_some()
            && let Some(record) = self.change(place)
        {
            record.is_on_probation = false;
        }
    }

    fn confirm(&mut self, place: &Place) {
        let Some((_, at_ms)) = self.on_probation.remove(place) else { return };
        let Some(record) = self.change(place) else { return };

        record.is_on_probation = false;
        if !record.has_failed_drill() {
            record.at_ms = at_ms;
            record.finding = record.finding.clone().max(Finding::Ran);
        }
    }

    fn fail(&mut self, place: Place, operation: &Operation, at_ms: u64, failure: Failure) {
        if let Some(record) = self.current(&place, operation, at_ms)
            && !record.has_failed_drill()
        {
            record.at_ms = at_ms;
            record.finding = Finding::Failed(failure);
        }
    }

    /// Adds what a drill has seen. It has no effect on a resource that this member has not started on that node.
    pub(crate) fn drilled(&mut self, at_ms: u64, found: &DrillFinding) {
        let own = self.records.get_mut(&found.node).into_iter().flatten();
        let is_meant = |id: &str| id == found.resource || bundle_of(id) == Some(&found.resource);

        for (_, record) in own.filter(|(id, _)| is_meant(id)) {
            let stands = match record.failure() {
                // What the node has seen itself is more precise, and ends with its next confirmed start.
                Some(failure) => failure.trial < Trial::Drill || failure.trial > found.trial,
                None => found.finding >= Finding::Started && found.finding <= record.finding,
            };
            if !stands {
                record.at_ms = at_ms;
                record.finding = found.finding.clone();
                self.has_changed = true;
            }
        }
    }

    /// Keeps the failures among the records that another member has sent about itself.
    pub(crate) fn copy_failures(&mut self, member: &str, sent: &Records) {
        let mut failures = sent.get(member).cloned().unwrap_or_default();
        failures.retain(|_, record| record.failure().is_some());

        let former = self.records.remove(member).unwrap_or_default();
        self.has_changed |= former != failures;
        if !failures.is_empty() {
            self.records.insert(member.to_owned(), failures);
        }
    }

    /// Takes over a failure that a drill of release 0.6.0 has stored in its report. A record that says more than
    /// "started" is from a later release, and so is newer.
    pub(crate) fn adopt_unserved(&mut self, node: &str, resource: &str) {
        let own = self.records.get_mut(node).into_iter().flatten();
        for (id, record) in own {
            if record.finding == Finding::Started
                && !record.is_on_probation
                && (id == resource || bundle_of(id) == Some(resource))
            {
                let reason = "it did not serve its clients".to_owned();
                record.finding = Finding::Failed(Failure { trial: Trial::Drill, reason });
                self.has_changed = true;
            }
        }
    }

    /// Forgets failures. `None` stands for all nodes, or for all resources.
    pub(crate) fn repaired(&mut self, node: Option<&str>, resource: Option<&str>) {
        let is_meant = |(own_node, own_resource): (&String, &String)| {
            node.is_none_or(|node| node == own_node)
                && resource.is_none_or(|resource| base_name(resource) == own_resource)
        };

        for (own_node, own) in &mut self.records {
            for (id, record) in own {
                if record.failure().is_some() && record.is_on_probation && is_meant((own_node, id))
                {
                    record.finding = Finding::Started;
                    self.has_changed = true;
                }
            }
        }
        self.retain(|place, record| record.failure().is_none() || !is_meant(place));
    }

    /// Forgets a success, because the host has changed for the worse since.
    pub(crate) fn outdate(&mut self, (node, resource): &Place) {
        self.retain(|place, record| place != (node, resource) || record.failure().is_some());
    }

    /// Forgets what a resource has shown, because that was with other files. A start on probation can show it anew.
    pub(crate) fn withdraw(&mut self, place: &Place) {
        if self.get(place).is_some_and(Record::has_run)
            && let Some(record) = self.change(place)
        {
            record.finding = Finding::Started;
        }
    }

    /// Forgets the resources that were deleted.
    pub(crate) fn keep_configured(&mut self, is_configured: impl Fn(&str) -> bool) {
        self.retain(|(_, resource), _| is_configured(resource));
    }

    fn retain(&mut self, is_kept: impl Fn((&String, &String), &Record) -> bool) {
        for (node, own) in &mut self.records {
            for (resource, _) in own.extract_if(.., |id, record| !is_kept((node, id), record)) {
                self.on_probation.remove(&(node.clone(), resource));
                self.has_changed = true;
            }
        }
        self.records.retain(|_, own| !own.is_empty());
    }

    fn get(&self, (node, resource): &Place) -> Option<&Record> {
        self.records.get(node)?.get(resource)
    }

    /// A record that is about to be changed.
    fn change(&mut self, (node, resource): &Place) -> Option<&mut Record> {
        let record = self.records.get_mut(node)?.get_mut(resource)?;
        self.has_changed = true;
        Some(record)
    }

    /// The record for the definition of this operation, which replaces that for any other. `None` if there is no room.
    fn current(&mut self, place: &Place, operation: &Operation, at_ms: u64) -> Option<&mut Record> {
        let definition = Definition::of_operation(operation);
        let known = self.get(place).map(|record| record.definition);
        let count: usize = self.records.values().map(BTreeMap::len).sum();

        if known != Some(definition) && (known.is_some() || count < CHECKS_MAX) {
            let new =
                Record { definition, at_ms, finding: Finding::Started, is_on_probation: false };
            self.records.entry(place.0.clone()).or_default().insert(place.1.clone(), new);
        }
        self.change(place)
    }
}

fn reason_of(outcome: &Outcome) -> String {
    match outcome.reason.trim_end_matches('.') {
        "" if outcome.status == Status::TimedOut => "it timed out".to_owned(),
        "" => cib_model::exit_status_text(outcome.code).to_string(),
        reason => short_reason(reason),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    struct Test {
        log: EvidenceLog,
        now: Instant,
        port: &'static str,
    }

    impl Default for Test {
        fn default() -> Test {
            Test { log: EvidenceLog::default(), now: Instant::default(), port: "80" }
        }
    }

    impl Test {
        fn run(&mut self, action: &str, code: i32) {
            let params =
                [("port", self.port), ("CRM_meta_timeout", "20000"), ("crm_feature_set", "3")];
            let operation = Operation {
                resource: "web:1".to_owned(),
                action: action.replace("probe", "monitor"),
                interval_ms: if action == "monitor" { 5000 } else { 0 },
                timeout_ms: 20_000,
                start_delay_ms: 0,
                agent: agent(),
                params: params.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
                tag: String::new(),
            };
            let report = Report {
                operation,
                call: 1,
                outcome: Outcome::broken(Status::Done, code, "no certificate."),
                started: self.now,
                ran: Duration::ZERO,
                queued: Duration::ZERO,
            };
            self.log.ended(self.now.as_millis(), "beta", &report);
        }

        /// A start, and a monitor with this result after the probation.
        fn run_until_monitor(&mut self, code: i32) {
            self.run("start", code::OK);
            self.run("monitor", code::OK);
            self.now = self.now + PROBATION;
            self.run("monitor", code);
            self.run("stop", code::OK);
        }

        fn drill(&mut self, trial: Trial, finding: Finding) {
            let found = DrillFinding {
                node: "beta".to_owned(),
                resource: "web".to_owned(),
                trial,
                finding,
            };
            self.log.drilled(1, &found);
        }

        fn finding(&self) -> Option<Finding> {
            Some(self.log.get(&("beta".to_owned(), "web".to_owned()))?.finding.clone())
        }
    }

    fn agent() -> Agent {
        Agent { class: "ocf".into(), provider: Some("site".into()), name: "web".into() }
    }

    fn failed(trial: Trial) -> Finding {
        Finding::Failed(Failure { trial, reason: "no certificate".to_owned() })
    }

    #[test]
    fn a_reload_with_other_parameters_counts_as_their_start() {
        let mut test = Test::default();
        test.run("start", code::OK);
        test.port = "81";
        test.run("reload-agent", code::OK);
        test.now = test.now + PROBATION;
        test.run("monitor", code::OK);

        let record = &test.log.records()["beta"]["web"];
        assert_eq!(record.definition, Definition::of(&agent(), [("port", "81")].into_iter()));
        assert_eq!(record.finding, Finding::Ran);
    }

    #[test]
    fn a_confirmed_start_is_recorded_with_its_parameters_and_outlasts_its_stop() {
        let mut test = Test::default();
        test.run_until_monitor(code::OK);
        test.run("probe", code::NOT_RUNNING);

        let definition = test.log.records()["beta"]["web"].definition;
        assert_eq!(test.finding(), Some(Finding::Ran));
        assert_eq!(definition, Definition::of(&agent(), [("port", "80")].into_iter()));
        assert_ne!(definition, Definition::of(&agent(), [("port", "81")].into_iter()));
    }

    #[test]
    fn time_alone_confirms_no_start() {
        let mut test = Test::default();
        test.run("start", code::OK);
        test.run("monitor", code::OK);
        test.now = test.now + 100 * PROBATION;
        test.run("stop", code::OK);
        assert_eq!(test.finding(), Some(Finding::Started));
    }

    #[test]
    fn a_death_before_the_confirmation_is_a_failure_and_a_later_one_is_not() {
        let mut test = Test::default();
        test.run_until_monitor(code::NOT_RUNNING);
        test.run("start", code::OK);
        assert_eq!(test.finding(), Some(failed(Trial::Probation)));

        test.now = test.now + PROBATION;
        test.run("monitor", code::OK);
        test.run("monitor", code::NOT_RUNNING);
        assert_eq!(test.finding(), Some(Finding::Ran));
    }

    #[test]
    fn a_failed_start_counts_until_one_is_confirmed_or_the_node_is_repaired() {
        let mut test = Test::default();
        test.run("start", code::ERROR);
        test.run("stop", code::OK);
        test.run("probe", code::NOT_RUNNING);
        test.log.repaired(Some("alpha"), None);
        test.log.repaired(None, Some("mail"));
        test.drill(Trial::HardDrill, Finding::Served);
        assert_eq!(test.finding(), Some(failed(Trial::Start)));

        test.log.repaired(Some("beta"), Some("web"));
        assert_eq!(test.finding(), None);

        test.run("start", code::ERROR);
        test.run_until_monitor(code::OK);
        test.log.repaired(None, None);
        assert_eq!(test.finding(), Some(Finding::Ran));
    }

    #[test]
    fn the_failure_of_a_drill_ends_only_with_one_that_is_as_hard() {
        let mut test = Test::default();
        test.run_until_monitor(code::OK);
        test.drill(Trial::Drill, Finding::Served);
        test.drill(Trial::Drill, Finding::Ran);
        test.run_until_monitor(code::OK);
        assert_eq!(test.finding(), Some(Finding::Served));

        test.drill(Trial::HardDrill, failed(Trial::HardDrill));
        test.run("start", code::ERROR);
        test.run_until_monitor(code::OK);
        test.drill(Trial::Drill, Finding::Served);
        assert_eq!(test.finding(), Some(failed(Trial::HardDrill)));

        test.drill(Trial::HardDrill, Finding::Served);
        assert_eq!(test.finding(), Some(Finding::Served));
    }

    #[test]
    fn a_resource_that_is_found_running_is_on_probation() {
        let mut test = Test::default();
        test.run("probe", code::OK);
        assert_eq!(test.finding(), Some(Finding::Started));
        test.now = test.now + PROBATION;
        test.run("monitor", code::OK);
        assert_eq!(test.finding(), Some(Finding::Ran));

        test.log.keep_configured(|_| false);
        assert!(test.log.records().is_empty());
    }
}
