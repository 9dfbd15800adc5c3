//! The last start of each resource on each node: the strongest evidence of whether it can start there.
//!
//! The CIB's history cannot say that, because a stop overwrites the start, and a cleanup or a restart of the node
//! erases it. So the member that runs a start keeps a record on its own disk, and a reinstalled host has none.
//!
//! Invariants:
//! - a record applies only to the definition with which the resource was started;
//! - a failure stays until a start succeeds, or the operator says that the node is repaired;
//! - a success is forgotten when a check of the resource's needs has passed and then fails;
//! - a resource that fails within [`PROBATION`] of its start has proved nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cib_model::base_name;
use crm_executor::{Agent, Operation, Outcome, StartedWith, Status, code};
use membership_base::Instant;
use serde::{Deserialize, Serialize};

use crate::CHECKS_MAX;
use crate::check::{Fingerprint, short_reason};

/// A server whose port is taken often exits only after its start has been reported as a success.
pub const PROBATION: Duration = Duration::from_secs(10);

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

/// The last start of a resource on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    pub definition: Definition,
    /// When it ended, in milliseconds since the epoch.
    pub at_ms: u64,
    /// The reason, if it has failed.
    pub failure: Option<String>,
}

/// By node and resource. Besides itself, a member has the remote nodes that it has been connected to.
pub type Starts = BTreeMap<String, BTreeMap<String, Start>>;

/// A node and a resource.
type Place = (String, String);

/// One member's own records.
#[derive(Default)]
pub(crate) struct StartLog {
    starts: Starts,
    /// The successful starts that are on probation, each with the end of that.
    young: BTreeMap<Place, (Start, Instant)>,
    /// Where the last start did not outlast its probation. The next one counts only once it has.
    died_young: BTreeSet<Place>,
    has_changed: bool,
}

impl StartLog {
    pub(crate) fn new(starts: Starts) -> StartLog {
        StartLog { starts, ..StartLog::default() }
    }

    pub(crate) fn starts(&self) -> &Starts {
        &self.starts
    }

    /// Whether the records have changed since the last call.
    pub(crate) fn take_change(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    /// Call with the result of each operation that this member has run.
    pub(crate) fn ended(
        &mut self,
        now: Instant,
        at_ms: u64,
        node: &str,
        operation: &Operation,
        outcome: &Outcome,
    ) {
        if operation.agent.class == "stonith" || outcome.status == Status::Cancelled {
            return;
        }
        let place = (node.to_owned(), base_name(&operation.resource).to_owned());
        let start =
            |failure| Start { definition: Definition::of_operation(operation), at_ms, failure };

        let is_done = outcome.status == Status::Done;
        let has_succeeded = is_done && outcome.code == code::OK;
        let is_running = is_done
            && matches!(
                outcome.code,
                code::OK | code::PROMOTED | code::DEGRADED | code::DEGRADED_PROMOTED
            );

        match operation.action.as_str() {
            "start" | "migrate_from" if has_succeeded => self.started(now, place, start(None)),
            // The cluster itself finds out when the host has what the agent says it lacks.
            "start" if outcome.lack().is_some() => self.remove(&place),
            "start" => self.set(place, start(Some(reason_of(outcome)))),
            "stop" => _ = self.young.remove(&place),
            // It was started before this member kept records, as by Pacemaker or by an earlier release.
            "monitor" if is_running && operation.interval_ms == 0 && self.get(&place).is_none() => {
                self.started(now, place, start(None));
            }
            "monitor" if !is_running && self.young.remove(&place).is_some() => {
                self.remove(&place);
                self.died_young.insert(place);
            }
            _ => {}
        }
    }

    fn started(&mut self, now: Instant, place: Place, start: Start) {
        if self.died_young.contains(&place) {
            self.remove(&place);
        } else {
            self.set(place.clone(), start.clone());
        }
        self.young.insert(place, (start, now + PROBATION));
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.young.values().map(|(_, until)| *until).min()
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        let proven: Vec<_> = self.young.extract_if(.., |_, (_, until)| *until <= now).collect();
        for (place, (start, _)) in proven {
            if self.died_young.remove(&place) {
                self.set(place, start);
            }
        }
    }

    /// Forgets failed starts. `None` stands for all nodes, or for all resources.
    pub(crate) fn repaired(&mut self, node: Option<&str>, resource: Option<&str>) {
        self.retain(|own_node, own_resource, start| {
            let is_meant = node.is_none_or(|node| node == own_node)
                && resource.is_none_or(|resource| base_name(resource) == own_resource);
            start.failure.is_none() || !is_meant
        });
    }

    /// Forgets a successful start, because the host has changed for the worse since.
    pub(crate) fn outdate(&mut self, place: &Place) {
        if self.get(place).is_some_and(|start| start.failure.is_none()) {
            self.remove(place);
        }
    }

    /// Forgets the resources that were deleted.
    pub(crate) fn keep_configured(&mut self, is_configured: impl Fn(&str) -> bool) {
        self.retain(|_, resource, _| is_configured(resource));
        self.young.retain(|(_, resource), _| is_configured(resource));
        self.died_young.retain(|(_, resource)| is_configured(resource));
    }

    fn retain(&mut self, is_kept: impl Fn(&str, &str, &Start) -> bool) {
        for (node, own) in &mut self.starts {
            let count = own.len();
            own.retain(|resource, start| is_kept(node, resource, start));
            self.has_changed |= own.len() < count;
        }
        self.starts.retain(|_, own| !own.is_empty());
    }

    fn get(&self, (node, resource): &Place) -> Option<&Start> {
        self.starts.get(node)?.get(resource)
    }

    fn set(&mut self, place: Place, start: Start) {
        let count: usize = self.starts.values().map(BTreeMap::len).sum();
        if count < CHECKS_MAX || self.get(&place).is_some() {
            let (node, resource) = place;
            self.starts.entry(node).or_default().insert(resource, start);
            self.has_changed = true;
        }
    }

    fn remove(&mut self, (node, resource): &Place) {
        if let Some(own) = self.starts.get_mut(node) {
            self.has_changed |= own.remove(resource).is_some();
        }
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
    use super::*;

    struct Test {
        log: StartLog,
        now: Instant,
    }

    impl Test {
        fn new() -> Test {
            Test { log: StartLog::default(), now: Instant::default() }
        }

        fn run(&mut self, action: &str, code: i32) {
            let params = [("port", "80"), ("CRM_meta_timeout", "20000"), ("crm_feature_set", "3")];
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
            let outcome = Outcome::broken(Status::Done, code, "no certificate.");
            self.log.ended(self.now, self.now.as_millis(), "beta", &operation, &outcome);
        }

        fn wait(&mut self, time: Duration) {
            self.now = self.now + time;
            self.log.handle_timeout(self.now);
        }

        /// `None` without a record, and otherwise the failure.
        fn record(&self) -> Option<Option<&str>> {
            let start = self.log.get(&("beta".to_owned(), "web".to_owned()))?;
            Some(start.failure.as_deref())
        }
    }

    fn agent() -> Agent {
        Agent { class: "ocf".into(), provider: Some("site".into()), name: "web".into() }
    }

    #[test]
    fn a_start_is_recorded_with_the_configured_parameters_and_outlasts_its_stop() {
        let mut test = Test::new();
        test.run("start", code::OK);
        test.run("stop", code::OK);
        test.run("probe", code::NOT_RUNNING);

        let definition = test.log.starts()["beta"]["web"].definition;
        assert_eq!(test.record(), Some(None));
        assert_eq!(definition, Definition::of(&agent(), [("port", "80")].into_iter()));
        assert_ne!(definition, Definition::of(&agent(), [("port", "81")].into_iter()));
    }

    #[test]
    fn a_failed_start_counts_until_one_succeeds_or_the_node_is_repaired() {
        let mut test = Test::new();
        test.run("start", code::ERROR);
        test.run("stop", code::OK);
        test.run("probe", code::NOT_RUNNING);
        test.log.repaired(Some("alpha"), None);
        test.log.repaired(None, Some("mail"));
        assert_eq!(test.record(), Some(Some("no certificate")));

        test.log.repaired(Some("beta"), Some("web"));
        assert_eq!(test.record(), None);

        test.run("start", code::ERROR);
        test.run("start", code::OK);
        test.log.repaired(None, None);
        assert_eq!(test.record(), Some(None));
    }

    #[test]
    fn a_resource_that_keeps_dying_after_its_start_is_not_proven() {
        let mut test = Test::new();
        for _ in 0..2 {
            test.run("start", code::OK);
            test.run("monitor", code::NOT_RUNNING);
            test.run("stop", code::OK);
        }
        test.run("start", code::OK);
        test.run("stop", code::OK);
        test.wait(PROBATION);
        assert_eq!(test.record(), None);

        test.run("start", code::OK);
        test.wait(PROBATION);
        test.run("monitor", code::NOT_RUNNING);
        assert_eq!(test.record(), Some(None), "a later failure does not undo the proof");
    }

    #[test]
    fn a_resource_that_is_found_running_has_started() {
        let mut test = Test::new();
        test.run("probe", code::OK);
        assert_eq!(test.record(), Some(None));

        test.log.keep_configured(|_| false);
        assert!(test.log.starts().is_empty() && test.log.poll_timeout().is_none());
    }
}
