//! Runs what the workloads ask of this node, and publishes the results: see [`crm_procedures::task`].

use std::collections::{BTreeMap, BTreeSet};

use cib_model::base_name;
use crm_executor::environment::NATIVE_PROVIDER;
use crm_executor::{Agent, Input, Operation, Report, Status, code};
use crm_procedures::demands;
use crm_procedures::task::{self, Call, Observer, Task};
use membership_base::Instant;

use super::Node;
use crate::Observed;

/// The operations' tags begin with these. No resource's id does.
const TASK: &str = "#task-";
const OBSERVER: &str = "#observer-";
/// Maximum length of a result, in bytes. It is sent to all nodes.
const RESULT_MAX: usize = 32 << 10;

#[derive(Default)]
pub(super) struct Tasks {
    wanted: Vec<Task>,
    /// Those that have begun, by key, with their encoded results once they have ended.
    begun: BTreeMap<String, Option<String>>,
    /// By the prefix of their reports.
    observers: BTreeMap<&'static str, Observing>,
}

struct Observing {
    observer: Observer,
    /// By service.
    reports: BTreeMap<String, String>,
    /// The services that are starting or stopping.
    changing: BTreeSet<String>,
}

impl Observing {
    fn published(&self, prefix: &'static str) -> Observed {
        let mut values = self.reports.clone();
        let withheld = self.observer.unknown.iter().filter(|(id, _)| self.changing.contains(*id));
        values.extend(withheld.map(|(id, report)| (id.clone(), report.clone())));
        Observed { prefix, private: true, values }
    }
}

fn observer_resource(prefix: &str) -> String {
    format!("{OBSERVER}{}", prefix.trim_matches(['#', '-']))
}

pub(super) fn is_own(operation: &Operation) -> bool {
    operation.tag.starts_with(TASK) || operation.tag.starts_with(OBSERVER)
}

fn operation(call: &Call, resource: String, tag: String) -> Operation {
    let timeout_ms = call.timeout_s.saturating_mul(1000);
    let mut params = call.parameters.clone();
    params.push(("CRM_meta_timeout".to_owned(), timeout_ms.to_string()));

    let provider = Some(NATIVE_PROVIDER.to_owned());
    Operation {
        resource,
        action: call.action.to_owned(),
        interval_ms: 0,
        timeout_ms,
        start_delay_ms: 0,
        agent: Agent { class: "ocf".to_owned(), provider, name: call.agent.to_owned() },
        params,
        tag,
    }
}

fn result_of(report: &Report) -> Result<String, String> {
    let outcome = &report.outcome;
    match (outcome.status, outcome.code) {
        (Status::Done, code::OK) if outcome.output.len() > RESULT_MAX => {
            Err(format!("the result has more than {RESULT_MAX} bytes"))
        }
        (Status::Done, code::OK) => Ok(outcome.output.trim().to_owned()),
        (Status::TimedOut, _) => {
            Err(format!("it did not end within {} s", report.operation.timeout_ms / 1000))
        }
        _ => Err(outcome.reason.clone()),
    }
}

impl Node {
    /// Call when the configuration may have changed.
    pub(super) fn note_tasks(&mut self, now: Instant) {
        self.tasks.wanted = demands::tasks(self.setup.workloads, self.cib(), self.name());

        let Tasks { wanted, begun, .. } = &mut self.tasks;
        let keys: BTreeSet<&String> = wanted.iter().map(|task| &task.key).collect();
        let known = begun.len();
        begun.retain(|key, _| keys.contains(key));
        if begun.len() < known {
            self.publish_results();
        }

        for workload in self.setup.workloads.replicating() {
            let observer = workload.observer(self.cib());
            self.set_observer(now, workload.report_prefix(), observer);
        }
    }

    fn set_observer(&mut self, now: Instant, prefix: &'static str, observer: Option<Observer>) {
        let known = self.tasks.observers.get_mut(prefix);
        match (known, observer) {
            (None, None) => return,
            (Some(known), Some(observer)) if known.observer == observer => return,
            (Some(known), Some(observer)) => known.observer = observer,
            (None, Some(observer)) => {
                let observing =
                    Observing { observer, reports: BTreeMap::new(), changing: BTreeSet::new() };
                self.tasks.observers.insert(prefix, observing);
            }
            (Some(_), None) => {
                self.tasks.observers.remove(prefix);
                self.executor.handle(now, Input::Forget { resource: observer_resource(prefix) });
                return self.observed(vec![Observed {
                    prefix,
                    private: true,
                    values: BTreeMap::new(),
                }]);
            }
        }
        self.observe_anew(now, prefix);
    }

    /// The executor drops the result of a call that is still running.
    fn observe_anew(&mut self, now: Instant, prefix: &'static str) {
        let Some(Observing { observer, .. }) = self.tasks.observers.get(prefix) else { return };
        let once =
            operation(&observer.call, observer_resource(prefix), format!("{OBSERVER}{prefix}"));
        let recurring = Operation { interval_ms: observer.interval_ms, ..once };
        self.executor.handle(now, Input::Execute(recurring));
    }

    fn observing(&mut self, operation: &Operation) -> Option<(&'static str, &mut Observing)> {
        let id = base_name(&operation.resource);
        let mut all = self.tasks.observers.iter_mut();
        all.find(|(_, own)| own.observer.unknown.contains_key(id))
            .map(|(prefix, own)| (*prefix, own))
    }

    /// Call before an agent runs. A report from before a restart would otherwise stand for the restarted instance.
    pub(super) fn withhold_report(&mut self, operation: &Operation) {
        if matches!(operation.action.as_str(), "start" | "stop")
            && let Some((prefix, observing)) = self.observing(operation)
        {
            observing.changing.insert(base_name(&operation.resource).to_owned());
            let published = observing.published(prefix);
            self.observed(vec![published]);
        }
    }

    /// Call when an operation has ended.
    pub(super) fn renew_report(&mut self, now: Instant, operation: &Operation) {
        if matches!(operation.action.as_str(), "start" | "stop" | "promote" | "demote")
            && let Some((prefix, observing)) = self.observing(operation)
        {
            observing.reports = observing.published(prefix).values;
            observing.changing.remove(base_name(&operation.resource));
            self.observe_anew(now, prefix);
        }
    }

    /// Call regularly while there is a record.
    pub(super) fn begin_tasks(&mut self, now: Instant) {
        // Otherwise the record may be outdated.
        if !self.is_synced() || !self.view.quorate {
            return;
        }

        let Tasks { wanted, begun, .. } = &mut self.tasks;
        for Task { key, queue, call, .. } in wanted.iter() {
            if begun.contains_key(key) {
                continue;
            }
            begun.insert(key.clone(), None);
            let operation = operation(call, format!("{TASK}{queue}"), format!("{TASK}{key}"));
            self.executor.handle(now, Input::Execute(operation));
        }
    }

    /// Call with every report of an operation that [`is_own`] accepts, even an unchanged one.
    pub(super) fn task_ended(&mut self, report: &Report) {
        if report.outcome.status == Status::Cancelled {
            return;
        }
        let tag = &report.operation.tag;
        let result = result_of(report);

        if let Some(prefix) = tag.strip_prefix(OBSERVER) {
            let mut all = self.tasks.observers.iter_mut();
            let Some((prefix, observing)) = all.find(|(known, _)| **known == prefix) else {
                return;
            };
            observing.reports = observing.observer.reports(result.as_deref().ok());
            let published = observing.published(prefix);
            return self.observed(vec![published]);
        }

        if let Some(known) = tag.strip_prefix(TASK).and_then(|key| self.tasks.begun.get_mut(key)) {
            *known = Some(task::encode(&result));
            self.publish_results();
        }
    }

    fn publish_results(&mut self) {
        let begun = self.tasks.begun.iter();
        let values =
            begun.filter_map(|(key, result)| Some((key.clone(), result.clone()?))).collect();
        self.observed(vec![Observed { prefix: task::ATTRIBUTE, private: true, values }]);
    }

    /// The results of all members' tasks.
    pub(super) fn task_results(&self) -> task::Results {
        let results = self.attributes.all().filter_map(|(name, node, value)| {
            let key = name.strip_prefix(task::ATTRIBUTE)?;
            Some(((node.to_owned(), key.to_owned()), task::decode(value)?))
        });
        results.collect()
    }
}
