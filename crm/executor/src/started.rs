//! Records the parameters that resources were started with.
//!
//! A stop must undo its start, so it needs the start parameters: the configured ones may have changed since,
//! or been deleted with the resource. The same applies to all other operations on the running resource
//! (demote, notify, probe).
//!
//! Clone options are recorded too. Once the clone is deleted, plans no longer contain them, and agents such
//! as `pgsql` would refuse to demote and report a successful stop without doing anything.
//!
//! With a refresh, an operator declares that the resource was changed manually: the next probe tries the
//! configured parameters first, and records them if it finds the resource.

use std::collections::{BTreeMap, BTreeSet};

use membership_base::mutant::{Mutant, mutant};
use serde::{Deserialize, Serialize};

use crate::{Agent, Operation, Outcome, Status, code};

/// The agent and the parameters that a resource was started with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartedWith {
    /// The agent that was called.
    pub agent: Agent,
    /// Sorted by name. Includes the clone options, but not the parameters that the cluster adds per call.
    pub params: Vec<(String, String)>,
    /// An inbound migration may complete at any time, so a "not running" result is not conclusive yet.
    #[serde(default)]
    pub inbound: bool,
}

/// Name of the parameter that lists, separated by spaces, the operation-specific parameters. These are not
/// passed to other operations on the resource.
pub const OWN_PARAMS: &str = "CRM_meta_own_params";

/// The meta-attributes that identify a resource to its agent as a clone instance.
const CLONE_OPTIONS: [&str; 10] = [
    "clone",
    "clone_max",
    "clone_node_max",
    "globally_unique",
    "master_max",
    "master_node_max",
    "notify",
    "promotable",
    "promoted_max",
    "promoted_node_max",
];

impl StartedWith {
    pub fn of(operation: &Operation) -> StartedWith {
        let is_kept = |name: &str| is_clone_option(name) || !is_for_call(operation, name);
        let kept = operation.params.iter().filter(|(name, _)| is_kept(name));
        let mut params: Vec<_> = kept.cloned().collect();
        params.sort();
        StartedWith { agent: operation.agent.clone(), params, inbound: false }
    }

    /// The parameters of the agent itself.
    pub fn configured(&self) -> impl Iterator<Item = &(String, String)> {
        self.params.iter().filter(|(name, _)| !is_clone_option(name))
    }

    fn clone_options(&self) -> impl Iterator<Item = &(String, String)> {
        self.params.iter().filter(|(name, _)| is_clone_option(name))
    }

    /// Whether an operation has the same agent and parameters.
    fn matches(&self, operation: &Operation) -> bool {
        let other = StartedWith::of(operation);
        self.agent == other.agent && self.configured().eq(other.configured())
    }

    /// Replaces the agent and the parameters of an operation.
    fn apply_to(&self, operation: &mut Operation) {
        operation.agent = self.agent.clone();
        let planned = operation.clone();
        operation.params.retain(|(name, _)| is_for_call(&planned, name));
        operation.params.extend(self.configured().cloned());
        // A planned probe is for a configured resource, which may have left its clone.
        let has = |wanted: &str| planned.params.iter().any(|(name, _)| name == wanted);
        let is_unplanned = planned.is_unplanned_probe() || !has("CRM_meta_on_node");
        if matches!(&*planned.action, "demote" | "stop") || is_unplanned {
            operation.params.extend(self.clone_options().filter(|(name, _)| !has(name)).cloned());
        }
    }
}

fn is_clone_option(name: &str) -> bool {
    name.strip_prefix("CRM_meta_").is_some_and(|name| CLONE_OPTIONS.contains(&name))
}

/// Whether a parameter is for this operation only.
fn is_for_call(operation: &Operation, name: &str) -> bool {
    let own = operation.params.iter().find(|(name, _)| name == OWN_PARAMS);
    is_added(name) || own.is_some_and(|(_, names)| names.split(' ').any(|own| own == name))
}

/// Whether the cluster itself adds the parameter, for one call.
fn is_added(name: &str) -> bool {
    name.starts_with("CRM_meta_") || name == "crm_feature_set"
}

/// Resources that were started on a node and are not known to have stopped since.
///
/// The executor tracks this for its own node. For a remote node, all members track it from the requests and
/// results, because any of them may become the next connection host.
#[derive(Clone, Debug, Default)]
pub struct Started {
    kept: BTreeMap<String, StartedWith>,
    /// Resources that have been refreshed and not probed since.
    refreshed: BTreeSet<String>,
}

/// Whether a probe has found its resource running.
pub(crate) fn finds(outcome: &Outcome) -> bool {
    outcome.status == Status::Done && matches!(outcome.code, code::OK | code::PROMOTED)
}

impl Started {
    /// Restores previously persisted state.
    pub fn new(kept: BTreeMap<String, StartedWith>) -> Started {
        Started { kept, refreshed: BTreeSet::new() }
    }

    /// The resources and their start parameters.
    pub fn all(&self) -> &BTreeMap<String, StartedWith> {
        &self.kept
    }

    /// Records an operation that another member was instructed to execute.
    pub fn ordered(&mut self, operation: &Operation) {
        // On an error, the executing member rejects the operation too.
        let _ = self.prepare(&mut operation.clone());
    }

    /// Adds the entries received from another member that are missing here.
    pub fn learn(&mut self, told: BTreeMap<String, StartedWith>) {
        for (resource, with) in told {
            self.kept.entry(resource).or_insert(with);
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &StartedWith)> {
        self.kept.iter().map(|(resource, with)| (resource.as_str(), with))
    }

    /// Resources started here, excluding inbound migrations.
    pub(crate) fn here(&self) -> impl Iterator<Item = &str> {
        self.iter().filter(|(_, with)| !with.inbound).map(|(resource, _)| resource)
    }

    pub(crate) fn refresh(&mut self, resource: String) {
        if self.kept.contains_key(&resource) {
            self.refreshed.insert(resource);
        }
    }

    /// Whether the operation is the first probe after a refresh and its parameters differ from the start
    /// parameters.
    pub(crate) fn is_tentative(&mut self, operation: &Operation) -> bool {
        let is_probe = operation.action == "monitor" && operation.interval_ms == 0;
        let has_agent = |with: &StartedWith| with.agent == operation.agent;
        is_probe
            && self.refreshed.remove(&operation.resource)
            && self.kept.get(&operation.resource).is_some_and(has_agent)
            && self.differs(operation)
    }

    /// Prepares an operation for execution. For a start, the returned value must be persisted before the
    /// agent is called. Operations on a running resource get its start parameters.
    ///
    /// # Errors
    /// If the resource to start is still running with other parameters: the next stop could undo only one of
    /// the two starts.
    pub(crate) fn prepare(
        &mut self,
        operation: &mut Operation,
    ) -> Result<Option<StartedWith>, Outcome> {
        match operation.action.as_str() {
            // A fence device does not run anywhere, and is used with its current parameters.
            _ if operation.agent.class == "stonith" => Ok(None),
            "start" => {
                if self.differs(operation) {
                    return Err(Outcome::broken(
                        Status::Error,
                        code::ERROR,
                        format!(
                            "{} was started here with different parameters and has not been stopped since; \
                             stop it first",
                            operation.resource
                        ),
                    ));
                }
                let with = StartedWith::of(operation);
                Ok(Some(self.set(&operation.resource, with)))
            }
            // The target would expect parameters that the resource was never started with. Force a stop and
            // start.
            "migrate_to" if self.differs(operation) => Err(Outcome::broken(
                Status::Error,
                code::ERROR,
                format!(
                    "the parameters of {} changed after it was started: it must be restarted instead of \
                     migrated",
                    operation.resource
                ),
            )),
            _ if operation.is_reload() => Ok(None),
            // A recurring monitor has its own parameters.
            _ if operation.interval_ms > 0 => Ok(None),
            _ => {
                if let Some(with) = self.kept.get(&operation.resource)
                    && !mutant(Mutant::StopParameters)
                {
                    with.apply_to(operation);
                }
                // A migrated resource runs with the parameters that its source was started with. A
                // promoted one may have become a promotable clone since its start.
                let renews = operation.action == "migrate_from"
                    || (operation.action == "promote"
                        && self.kept.contains_key(&operation.resource));
                let with = renews.then(|| StartedWith::of(operation));
                Ok(with.map(|with| self.set(&operation.resource, with)))
            }
        }
    }

    /// Whether the resource's start parameters differ from the operation's.
    fn differs(&self, operation: &Operation) -> bool {
        let started = self.kept.get(&operation.resource).filter(|with| !with.inbound);
        started.is_some_and(|with| !with.matches(operation))
    }

    /// Records an inbound migration and its parameters.
    pub fn expect(&mut self, migration: &Operation) -> Option<StartedWith> {
        // An earlier inbound migration may have had other parameters.
        let known = self.kept.get(&migration.resource).is_some_and(|with| !with.inbound);
        let with = StartedWith { inbound: true, ..StartedWith::of(migration) };
        (!known).then(|| self.set(&migration.resource, with))
    }

    /// Records how an operation ended. The returned value has to be stored, or deleted if it is
    /// `None`.
    pub fn ended(
        &mut self,
        operation: &Operation,
        outcome: &Outcome,
    ) -> Option<Option<StartedWith>> {
        // A start that timed out may have succeeded.
        let late = outcome.status == Status::TimedOut && operation.action == "start";
        if (outcome.status != Status::Done && !late) || operation.interval_ms > 0 {
            return None;
        }
        if operation.action == "monitor" && finds(outcome) && operation.agent.class != "stonith" {
            let known = self.kept.get(&operation.resource).cloned();
            if known.as_ref().is_some_and(|with| !with.inbound && with.matches(operation)) {
                return None;
            }
            let known = known.filter(|with| with.inbound);
            // The resource was migrated here, or started or changed outside the cluster.
            let with = known.unwrap_or_else(|| StartedWith::of(operation));
            let with = StartedWith { inbound: false, ..with };
            return Some(Some(self.set(&operation.resource, with)));
        }
        let with = self.kept.get(&operation.resource)?;
        match (operation.action.as_str(), outcome.code) {
            // An inbound migration can still complete after a stop that found nothing.
            ("stop", code::OK) if !with.inbound => {}
            ("monitor", code::NOT_RUNNING) if !with.inbound => {}
            // The record may stem from a rejected request, or from a member that was absent.
            ("start", _) if *with != StartedWith::of(operation) => {
                let with = StartedWith::of(operation);
                return Some(Some(self.set(&operation.resource, with)));
            }
            (_, code::OK) if operation.is_reload() => {
                let with = StartedWith::of(operation);
                return Some(Some(self.set(&operation.resource, with)));
            }
            _ => return None,
        }
        self.kept.remove(&operation.resource);
        self.refreshed.remove(&operation.resource);
        Some(None)
    }

    fn set(&mut self, resource: &str, with: StartedWith) -> StartedWith {
        self.kept.insert(resource.to_owned(), with.clone());
        with
    }
}

#[cfg(test)]
mod tests {
    use membership_base::Instant;

    use super::*;
    use crate::{Effect, Executor, Input, Report, RunId};

    fn op(action: &str, ip: Option<&str>) -> Operation {
        let agent = Agent { class: "ocf".into(), provider: Some("p".into()), name: "Ip".into() };
        let meta = ("CRM_meta_timeout".to_owned(), "20000".to_owned());
        let ip = ip.map(|ip| ("ip".to_owned(), ip.to_owned()));
        Operation {
            resource: "vip".into(),
            action: action.into(),
            interval_ms: 0,
            timeout_ms: 20_000,
            start_delay_ms: 0,
            agent,
            params: ip.into_iter().chain([meta]).collect(),
            tag: action.into(),
        }
    }

    /// An executor and its driver's persisted state.
    struct Rig {
        executor: Executor,
        kept: BTreeMap<String, StartedWith>,
        reports: Vec<Report>,
        called: Vec<(String, Option<String>)>,
    }

    impl Rig {
        fn new(kept: BTreeMap<String, StartedWith>) -> Rig {
            let executor = Executor::new(kept.clone());
            Rig { executor, kept, reports: Vec::new(), called: Vec::new() }
        }

        /// Executes an operation whose agent returns `code`.
        fn run(&mut self, operation: Operation, code: i32) {
            self.input(Input::Execute(operation), code);
        }

        fn input(&mut self, input: Input, code: i32) {
            self.executor.handle(Instant(0), input);
            while let Some(effect) = self.executor.poll_effect() {
                match effect {
                    Effect::Run { run, operation, keep } => {
                        self.kept.extend(keep.map(|with| (operation.resource.clone(), with)));
                        let ip = operation.params.iter().find(|(name, _)| name == "ip");
                        let ip = ip.map(|(_, value)| value.clone());
                        self.called.push((operation.action, ip));
                        self.finish(run, code);
                    }
                    Effect::Keep { resource, with: Some(with) } => {
                        self.kept.insert(resource, with);
                    }
                    Effect::Keep { resource, with: None } => {
                        self.kept.remove(&resource);
                    }
                    Effect::Report(report) => self.reports.push(report),
                    _ => {}
                }
            }
        }

        fn finish(&mut self, run: RunId, code: i32) {
            let outcome = Outcome::done(code);
            self.executor.handle(Instant(1), Input::Finished { run, outcome });
        }

        fn last_call(&self) -> (&str, Option<&str>) {
            self.called.last().map(|(action, ip)| (action.as_str(), ip.as_deref())).unwrap()
        }
    }

    #[test]
    fn a_stop_gets_the_parameters_of_its_start_though_they_were_changed_or_removed() {
        for (now, promised) in [(Some("2"), "changed"), (None, "removed")] {
            let mut rig = Rig::new(BTreeMap::new());
            rig.run(op("start", Some("1")), 0);
            for action in ["promote", "demote", "notify", "monitor", "stop"] {
                rig.run(op(action, now), 0);
                assert_eq!(rig.last_call(), (action, Some("1")), "{promised}");
            }
            assert!(rig.kept.is_empty(), "it has stopped");
            rig.run(op("start", Some("2")), 0);
            assert_eq!(rig.last_call(), ("start", Some("2")));
        }
    }

    #[test]
    fn an_instance_of_a_deleted_clone_is_demoted_and_stopped_as_one() {
        let option = ("CRM_meta_master_max".to_owned(), "1".to_owned());
        let mut rig = Rig::new(BTreeMap::new());
        rig.run(op("start", Some("1")), 0);
        let mut promote = op("promote", Some("1"));
        promote.params.push(option.clone());
        rig.run(promote, 0);
        let mut rig = Rig::new(rig.kept);
        for action in ["monitor", "demote", "stop"] {
            rig.run(op(action, None), 0);
            let params = &rig.reports.last().unwrap().operation.params;
            assert!(params.contains(&option), "{action}: {params:?}");
        }
    }

    #[test]
    fn changed_clone_options_are_not_changed_parameters() {
        let with_max = |action: &str, max: &str| {
            let mut operation = op(action, Some("1"));
            operation.params.push(("CRM_meta_clone_max".to_owned(), max.to_owned()));
            operation
        };
        let mut rig = Rig::new(BTreeMap::new());
        for (action, max) in [("start", "2"), ("start", "3"), ("migrate_to", "4"), ("stop", "5")] {
            rig.run(with_max(action, max), 0);
            assert_eq!(rig.last_call(), (action, Some("1")));
            let params = &rig.reports.last().unwrap().operation.params;
            let given = params.iter().filter(|(name, _)| name == "CRM_meta_clone_max");
            assert_eq!(given.map(|(_, value)| value).collect::<Vec<_>>(), [max]);
        }
    }

    #[test]
    fn a_refresh_adopts_the_configured_parameters_if_the_probe_finds_the_resource() {
        let mut rig = Rig::new(BTreeMap::new());
        rig.run(op("start", Some("1")), 0);
        rig.input(Input::Refresh { resource: "vip".into() }, 0);
        rig.run(op("monitor", Some("2")), 0);
        assert_eq!(rig.last_call(), ("monitor", Some("2")));
        rig.run(op("monitor", Some("3")), 0);
        assert_eq!(rig.last_call(), ("monitor", Some("2")), "there was no further refresh");
        assert!(rig.kept["vip"].params.contains(&("ip".into(), "2".into())));
    }

    #[test]
    fn a_refresh_that_finds_nothing_probes_with_the_parameters_of_the_start_as_well() {
        let mut rig = Rig::new(BTreeMap::new());
        rig.run(op("start", Some("1")), 0);
        rig.input(Input::Refresh { resource: "vip".into() }, 0);
        rig.run(op("monitor", Some("2")), code::NOT_RUNNING);
        let probe = |ip: &str| ("monitor".to_owned(), Some(ip.to_owned()));
        assert_eq!(rig.called[1..], [probe("2"), probe("1")]);
        assert_eq!(rig.reports.len(), 2, "only the second probe is reported");
    }

    #[test]
    fn probe_report_includes_the_parameters_used() {
        let mut rig = Rig::new(BTreeMap::new());
        rig.run(op("start", Some("1")), 0);
        rig.run(op("monitor", Some("2")), 0);
        let params = &rig.reports.last().unwrap().operation.params;
        assert!(params.contains(&("ip".into(), "1".into())), "{params:?}");
        assert!(params.iter().any(|(name, _)| name == "CRM_meta_timeout"), "{params:?}");
    }

    #[test]
    fn start_result_corrects_the_record_of_a_rejected_request() {
        let mut known = Started::default();
        known.ordered(&op("start", Some("1")));
        let start = op("start", Some("2"));
        known.ordered(&start);
        let _ = known.ended(&start, &Outcome::done(code::OK));
        let with = &known.all()["vip"];
        assert!(with.params.contains(&("ip".into(), "2".into())), "{with:?}");
    }

    #[test]
    fn start_parameters_survive_a_daemon_restart() {
        let mut rig = Rig::new(BTreeMap::new());
        rig.run(op("start", Some("1")), 0);
        let mut next = Rig::new(rig.kept);
        next.run(op("stop", None), 0);
        assert_eq!(next.last_call(), ("stop", Some("1")));
        assert!(next.kept.is_empty());
    }

    #[test]
    fn start_parameters_are_persisted_from_before_start_until_stopped() {
        let mut rig = Rig::new(BTreeMap::new());
        rig.run(op("start", Some("1")), 1);
        rig.run(op("stop", Some("2")), 1);
        assert_eq!(rig.kept.len(), 1, "neither a failed start nor a failed stop ends it");
        rig.run(op("stop", Some("2")), 0);
        assert!(rig.kept.is_empty());
    }

    #[test]
    fn inactive_resource_may_start_with_other_parameters() {
        let mut rig = Rig::new(BTreeMap::new());
        rig.run(op("start", Some("1")), 0);
        rig.run(op("monitor", Some("2")), code::NOT_RUNNING);
        rig.run(op("start", Some("2")), 0);
        assert_eq!(rig.last_call(), ("start", Some("2")));
    }

    #[test]
    fn start_is_rejected_while_running_with_other_parameters() {
        let mut rig = Rig::new(BTreeMap::new());
        rig.run(op("start", Some("1")), 0);
        rig.run(op("start", Some("1")), 0);
        rig.run(op("start", Some("2")), 0);
        assert_eq!(rig.called.len(), 2, "the same start again does no harm");
        let outcome = &rig.reports.last().unwrap().outcome;
        assert_eq!((outcome.status, outcome.code), (Status::Error, code::ERROR));
        assert!(outcome.reason.contains("stop it first"), "{}", outcome.reason);
    }

    #[test]
    fn migration_replaces_the_parameters_of_an_earlier_inbound_migration() {
        let mut rig = Rig::new(BTreeMap::new());
        for at in ["1", "2"] {
            rig.executor.handle(Instant(0), Input::Expect(op("migrate_to", Some(at))));
        }
        rig.run(op("migrate_from", Some("3")), 0);
        assert_eq!(rig.last_call(), ("migrate_from", Some("2")));
    }

    #[test]
    fn migration_is_rejected_while_running_with_other_parameters() {
        let mut rig = Rig::new(BTreeMap::new());
        rig.run(op("start", Some("1")), 0);
        rig.run(op("migrate_to", Some("2")), 0);
        let outcome = &rig.reports.last().unwrap().outcome;
        assert_eq!((outcome.status, outcome.code), (Status::Error, code::ERROR));
        rig.run(op("migrate_to", Some("1")), 0);
        assert_eq!(rig.last_call(), ("migrate_to", Some("1")));
    }

    #[test]
    fn parameters_of_one_operation_are_not_given_to_the_others() {
        let own = |action: &str, level: &str| {
            let mut operation = op(action, Some("1"));
            operation.params.push(("level".to_owned(), level.to_owned()));
            operation.params.push((OWN_PARAMS.to_owned(), "level".to_owned()));
            operation
        };
        let mut rig = Rig::new(BTreeMap::new());
        rig.run(own("start", "10"), 0);
        rig.run(op("promote", Some("1")), 0);
        let promoted = &rig.reports.last().unwrap().operation;
        assert!(!promoted.params.iter().any(|(name, _)| name == "level"), "{promoted:?}");
        rig.run(own("stop", "20"), 0);
        let stopped = &rig.reports.last().unwrap().operation;
        assert!(stopped.params.contains(&("level".to_owned(), "20".to_owned())), "{stopped:?}");
    }

    #[test]
    fn successful_reload_updates_the_stop_parameters() {
        let mut rig = Rig::new(BTreeMap::new());
        rig.run(op("start", Some("1")), 0);
        rig.run(op("reload-agent", Some("2")), 1);
        rig.run(op("notify", Some("2")), 0);
        assert_eq!(rig.last_call(), ("notify", Some("1")), "the reload failed");
        rig.run(op("reload-agent", Some("2")), 0);
        rig.run(op("stop", Some("3")), 0);
        assert_eq!(rig.last_call(), ("stop", Some("2")));
    }

    #[test]
    fn inbound_migration_is_probed_with_the_source_parameters() {
        let mut rig = Rig::new(BTreeMap::new());
        rig.input(Input::Expect(op("migrate_to", Some("1"))), 0);
        rig.run(op("monitor", Some("2")), code::NOT_RUNNING);
        assert_eq!(rig.last_call(), ("monitor", Some("1")));
        rig.run(op("monitor", Some("2")), 0);
        assert_eq!(rig.last_call(), ("monitor", Some("1")), "it may have arrived since");
        rig.run(op("migrate_from", Some("2")), 0);
        assert_eq!(rig.last_call(), ("migrate_from", Some("1")), "that is what arrives");
        rig.run(op("stop", Some("2")), 0);
        assert_eq!(rig.last_call(), ("stop", Some("1")));
    }

    #[test]
    fn resource_arriving_after_a_stop_is_stopped_with_the_source_parameters() {
        let mut rig = Rig::new(BTreeMap::new());
        rig.input(Input::Expect(op("migrate_to", Some("1"))), 0);
        rig.run(op("stop", Some("1")), 0);
        rig.run(op("stop", Some("2")), 0);
        assert_eq!(rig.last_call(), ("stop", Some("1")), "its source was held up");
        rig.run(op("start", Some("2")), 0);
        rig.run(op("stop", Some("3")), 0);
        assert_eq!(rig.last_call(), ("stop", Some("2")));
        assert!(rig.kept.is_empty());
    }

    #[test]
    fn inbound_migration_survives_a_daemon_restart() {
        let mut rig = Rig::new(BTreeMap::new());
        rig.input(Input::Expect(op("migrate_to", Some("1"))), 0);
        let mut rig = Rig::new(rig.kept);
        rig.run(op("monitor", Some("2")), code::NOT_RUNNING);
        rig.run(op("monitor", Some("2")), 0);
        assert_eq!(rig.last_call(), ("monitor", Some("1")), "it has arrived since");
    }

    #[test]
    fn fence_device_uses_its_current_parameters() {
        let mut rig = Rig::new(BTreeMap::new());
        for (action, ip) in [("start", "1"), ("monitor", "2"), ("start", "3")] {
            let mut operation = op(action, Some(ip));
            operation.agent.class = "stonith".into();
            rig.run(operation, 0);
            assert_eq!(rig.last_call(), (action, Some(ip)));
        }
        assert!(rig.kept.is_empty());
    }
}
