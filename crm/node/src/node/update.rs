//! Rolling updates. While one is in progress, every node monitors its current instance, and
//! the DC feeds [`crm_procedures::update::Machine`] with observations.

use std::time::Duration;

use cib_model::update::Service;
use cib_store::{ErrorKind, Requester, StoreError, Version};
use crm_controller::Level;
use crm_executor::Suspect;
use crm_procedures::update::{Machine, Observation, Record, stored};
use membership_base::Instant;

use super::{Node, Originator};
use crate::cib;

const TICK: Duration = Duration::from_millis(250);
/// How long the scheduler's report is reused for an unchanged CIB. Holds and rules depend on the time.
const REPORT_AGE_MAX: Duration = Duration::from_secs(5);
/// Interval between additional monitors of the current instance.
const CHECK_EVERY: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct Updates {
    active: Option<Active>,
    /// The input of the scheduler run in flight. There is at most one.
    asked: Option<Basis>,
}

/// The inputs of a scheduler report.
struct Basis {
    record: Record,
    view: u64,
    version: Version,
    at: Instant,
}

struct Active {
    record: Record,
    machine: Machine,
    tick_at: Instant,
    check_at: Instant,
    report: Option<(Basis, Vec<Service>)>,
    /// Why the store has rejected a step.
    refusal: Option<String>,
}

impl Node {
    pub(super) fn active_update(&self) -> Option<&Record> {
        self.updates.active.as_ref().map(|active| &active.record)
    }

    /// Call when the cluster options may have changed.
    pub(super) fn note_update(&mut self, now: Instant) {
        let record = stored::read(self.cib());
        let mut known = self.updates.active.take();
        let old_step = known.as_ref().map(|known| known.record.step());
        if let Some(record) = record.as_ref().filter(|r| old_step.is_some_and(|s| s != r.step())) {
            let level = if record.state.has_failed() { Level::Warning } else { Level::Notice };
            self.log(level, format!("rolling update of {}: {}", record.subject(), record.step()));
        }
        let record = record.filter(|record| !record.state.has_ended());
        known.take_if(|known| record.as_ref().is_none_or(|r| r.id != known.record.id));
        if let (Some(record), Some(known)) = (&record, &known) {
            // A start with the previous definition is only requested after this change, so a start that is in
            // flight has the new one.
            for resource in record.reverted_on(self.name(), &known.record) {
                self.executor.handle(now, crm_executor::Input::AbortStart { resource });
            }
        }
        self.updates.active = record.map(|record| match known {
            Some(known) => Active { record, ..known },
            None => Active {
                record,
                machine: Machine::default(),
                tick_at: now,
                check_at: now,
                report: None,
                refusal: None,
            },
        });
    }

    pub(super) fn update_deadline(&self) -> Option<Instant> {
        self.updates.active.as_ref().map(|active| active.tick_at)
    }

    pub(super) fn update_timeout(&mut self, now: Instant) {
        if self.update_deadline().is_none_or(|at| at > now) {
            return;
        }
        if self.is_synced() {
            self.begin_tasks(now);
            self.check_current_instance(now);
        }
        let (drives, view, version) =
            (self.drives_procedures(), self.view.id, self.store.version());
        let Some(active) = &mut self.updates.active else { return };
        active.tick_at = now + TICK;
        if !drives {
            // Time without quorum does not count towards a deadline.
            (active.machine, active.report) = (Machine::default(), None);
            return;
        }
        let is_fresh = active.report.as_ref().is_some_and(|(basis, _)| {
            (basis.view, basis.version) == (view, version) && now.since(basis.at) < REPORT_AGE_MAX
        });
        if is_fresh {
            self.advance_update(now);
        } else {
            self.begin_round(now);
        }
    }

    /// Call when a round of decisions begins. It includes the scheduler's report.
    pub(super) fn note_update_round(&mut self, now: Instant) {
        self.updates.asked = self.updates.active.as_ref().map(|active| Basis {
            record: active.record.clone(),
            view: self.view.id,
            version: self.store.version(),
            at: now,
        });
    }

    pub(super) fn update_observed(&mut self, now: Instant, services: Option<Vec<Service>>) {
        let asked = self.updates.asked.take();
        let Some(active) = &mut self.updates.active else { return };
        if active.report.as_ref().is_none_or(|(basis, _)| basis.view != self.view.id) {
            active.machine.interrupt();
        }
        if services.is_none() {
            active.tick_at = now + REPORT_AGE_MAX;
        }
        active.report = asked.zip(services);
        self.advance_update(now);
    }

    fn advance_update(&mut self, now: Instant) {
        let Some(seen) = self.update_observation(now) else { return };
        let Some(Active { machine, .. }) = &mut self.updates.active else { return };
        machine.handle(now, &seen);
        for effect in std::iter::from_fn(|| machine.poll_effect()).collect::<Vec<_>>() {
            match effect {
                crm_procedures::update::Effect::Store(record) => {
                    let next = stored::with_record(self.cib(), &record);
                    let operation = stored::operation(self.cib(), &next);
                    let command =
                        format!("rolling update of {}: {}", record.subject(), record.step());
                    let who = Requester { command, ..cib::internal(cib::CONTROLLER) };
                    self.submit_to_store(now, Originator::Update, who, operation, true);
                }
                crm_procedures::update::Effect::Replan if self.controller.is_idle() => {
                    let change =
                        crm_controller::CibChange { history_removed: true, ..Default::default() };
                    self.controller.handle(now, crm_controller::Input::CibChanged(change));
                }
                crm_procedures::update::Effect::Replan => {}
                crm_procedures::update::Effect::CleanUp { resource, node } => {
                    if let Err(reason) = self.forget(Some(node), Some(resource.clone())) {
                        self.log(Level::Info, format!("cannot clean up {resource}: {reason}"));
                    }
                }
            }
        }
    }

    /// The machine's input, unless the latest report is outdated or a step is being written.
    fn update_observation(&self, now: Instant) -> Option<Observation> {
        if !self.drives_procedures() {
            return None;
        }

        let active = self.updates.active.as_ref()?;
        let (basis, services) = active.report.as_ref()?;
        let is_writing =
            self.pending_requests.has_cib_request(|by| matches!(by, Originator::Update));
        if is_writing || basis.record != active.record || basis.view != self.view.id {
            return None;
        }
        // A node that returns within its grace period keeps its fail counts, which the rollback has to clear.
        let is_rolling_back = basis.record.state == crm_procedures::update::State::RollingBack;
        if is_rolling_back && !self.controller.awaited(now).is_empty() {
            return None;
        }

        // A missing node is online in the CIB until its grace period has expired.
        let absent = self.setup.nodes.keys().filter(|id| !self.view.members.contains(id));
        let absent = self.names_of(absent);
        let mut services = services.clone();
        for service in &mut services {
            service.eligible.retain(|node| !absent.contains(node));
            service.instances.retain(|one| one.node.as_ref().is_none_or(|n| !absent.contains(n)));
        }
        let conflict = active.refusal.clone().or_else(|| stored::conflict(self.cib()));
        Some(Observation {
            record: basis.record.clone(),
            services,
            pulls: self.pull_results(),
            conflict,
        })
    }

    pub(super) fn update_stored(&mut self, now: Instant, result: Result<(), StoreError>) {
        let (Err(error), Some(active)) = (result, &mut self.updates.active) else { return };
        // The step raced with a change of the configuration or the membership, and is decided again.
        if matches!(error.kind, ErrorKind::NoSuchItem | ErrorKind::Overtaken) {
            return;
        }
        active.tick_at = now + REPORT_AGE_MAX;
        let text = format!("a step of the rolling update could not be stored: {error}");
        if matches!(error.kind, ErrorKind::SchemaInvalid | ErrorKind::TooLarge) {
            active.refusal = Some(text.clone());
        }
        self.log(Level::Warning, text);
    }

    /// A monitor's interval may be longer than the healthy time.
    fn check_current_instance(&mut self, now: Instant) {
        let Some(active) = self.updates.active.as_mut().filter(|a| a.check_at <= now) else {
            return;
        };
        active.check_at = now + CHECK_EVERY;
        let check = |id: &String| crm_executor::Input::CheckNow(Suspect::Resource(id.clone()));
        for id in active.record.watched_on(&self.setup.nodes[&self.setup.local]) {
            self.executor.handle(now, check(id));
        }
        for (node, _) in self.controller.remote_nodes() {
            for id in active.record.watched_on(node) {
                self.remotes.handle(now, node, check(id));
            }
        }
    }
}
