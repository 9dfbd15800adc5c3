//! Runs what the workloads ask of this node, and publishes the results: see [`crm_procedures::task`].

use std::collections::{BTreeMap, BTreeSet};

use cib_model::base_name;
use crm_executor::environment::NATIVE_PROVIDER;
use crm_executor::{Agent, Input, Operation, Report, Status, code};
use crm_procedures::demands;
use crm_procedures::task::{self, Call, Observer, Task};
use crm_procedures::update::image::{self, Pulls};
use membership_base::Instant;

use super::Node;
use crate::Observed;

/// The operations' tags begin with these. No resource's id does.
const TASK: &str = "#task-";
const OBSERVER: &str = "#observer-";
/// Maximum length of a result, in bytes. It is sent to all nodes.
const RESULT_MAX: usize = 32 << 10;
/// A host pulls at most so many images at once. The limit on procedures bounds the other tasks.
const PULLS_MAX: usize = 3;

#[derive(Default)]
pub(super) struct Tasks {
    /// In the order in which they begin.
    wanted: Vec<(Task, Phase)>,
    /// By the prefix of their reports.
    observers: BTreeMap<&'static str, Observing>,
}

#[derive(PartialEq, Eq)]
enum Phase {
    Waiting,
    Running,
    /// With the encoded result.
    Ended(String),
}

fn tag(task: &Task) -> String {
    format!("{TASK}{}", task.key)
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
        agent: Agent { class: "ocf".to_owned(), provider, name: call.agent.to_string() },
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
        let mut tasks = demands::tasks(self.setup.workloads, self.cib(), self.name());
        if let Some(record) = self.active_update().filter(|record| !record.state.has_failed()) {
            for (index, image) in record.images.iter().enumerate() {
                let pulls = image.tasks(&image::key(&record.id, index), record.policy.deadline_ms);
                tasks.extend(pulls.into_iter().filter(|task| task.node == self.name()));
            }
        }
        self.replace_tasks(tasks);

        for workload in self.setup.workloads.replicating() {
            let observer = workload.observer(self.cib());
            self.set_observer(now, workload.report_prefix(), observer);
        }
    }

    /// A task that is still wanted keeps its phase. The results of the others are withdrawn.
    fn replace_tasks(&mut self, tasks: Vec<Task>) {
        let wanted = &mut self.tasks.wanted;
        let mut earlier = std::mem::take(wanted);

        for task in tasks {
            let known = earlier.iter().position(|(known, _)| known.key == task.key);
            let phase = known.map_or(Phase::Waiting, |at| earlier.swap_remove(at).1);
            wanted.push((task, phase));
        }
        for (task, _) in earlier {
            self.publish_results(task.reply.prefix());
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
        self.run_job(now, None, recurring);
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
        let is_record_current = self.is_synced() && self.view.quorate;
        let is_pull = |task: &Task| task.call.action == image::PULL;
        let running = self.tasks.wanted.iter().filter(|(_, phase)| *phase == Phase::Running);
        let mut pulls = running.filter(|(task, _)| is_pull(task)).count();

        let mut jobs = Vec::new();
        for (task, phase) in &mut self.tasks.wanted {
            if *phase != Phase::Waiting
                || !is_record_current
                || (is_pull(task) && pulls >= PULLS_MAX)
            {
                continue;
            }
            *phase = Phase::Running;
            pulls += usize::from(is_pull(task));
            jobs.push(operation(&task.call, task.resource(), tag(task)));
        }
        for job in jobs {
            self.run_job(now, None, job);
        }
    }

    /// Call with every report of an operation that [`is_own`] accepts, even an unchanged one.
    pub(super) fn task_ended(&mut self, report: &Report) {
        if report.outcome.status == Status::Cancelled {
            return;
        }
        let result = result_of(report);

        if let Some(prefix) = report.operation.tag.strip_prefix(OBSERVER) {
            let mut all = self.tasks.observers.iter_mut();
            let Some((prefix, observing)) = all.find(|(known, _)| **known == prefix) else {
                return;
            };
            observing.reports = observing.observer.reports(result.as_deref().ok());
            let published = observing.published(prefix);
            return self.observed(vec![published]);
        }

        let mut wanted = self.tasks.wanted.iter_mut();
        if let Some((task, phase)) = wanted.find(|(task, _)| tag(task) == report.operation.tag) {
            *phase = Phase::Ended(task.reply.encode(result));
            let prefix = task.reply.prefix();
            self.publish_results(prefix);
        }
    }

    fn publish_results(&mut self, prefix: &'static str) {
        let mut values = BTreeMap::new();
        for (task, phase) in &self.tasks.wanted {
            if let Phase::Ended(result) = phase
                && task.reply.prefix() == prefix
            {
                values.insert(task.key.clone(), result.clone());
            }
        }
        self.observed(vec![Observed { prefix, private: true, values }]);
    }

    /// The results that all members have published as a [`Reply::Line`].
    pub(super) fn pull_results(&self) -> Pulls {
        let results = self.attributes.all().filter_map(|(name, node, value)| {
            let key = name.strip_prefix(task::LINE_ATTRIBUTE)?;
            Some(((node.to_owned(), key.to_owned()), value.to_owned()))
        });
        results.collect()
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
