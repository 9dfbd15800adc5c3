//! Procedures. Any node stores its clients' orders, and the DC executes the rounds of decisions.

use std::collections::BTreeMap;
use std::time::Duration;

use cib_store::{ErrorKind, Requester, StoreError, Version, acl};
use crm_api::{ProcedureOrder, Request, Response, exit};
use crm_controller::Level;
use crm_procedures::job::{Job, Round, Timers, Write};
use crm_procedures::replicated::Reports;
use crm_procedures::{Facts, Progress, Workloads, demands, orders, record, registry};
use membership_base::Instant;

use super::{Node, Originator};
use crate::authorization::is_restricted;
use crate::query::refusal;
use crate::{Effect, author, cib};

/// The client id of the requests that procedures make. Their replies are dropped.
pub(super) const OWN_CLIENT: u64 = u64::MAX;

/// The least interval between rounds, and the interval while nothing changes.
const TICK: Duration = Duration::from_millis(100);
const ROUND_EVERY: Duration = Duration::from_secs(1);
/// The delay after the scheduler has failed, or the store has rejected a step.
const BACKOFF: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Procedures {
    /// Set while the CIB has a record.
    tick_at: Option<Instant>,
    timers: Timers,
    /// The view of the round in flight. There is at most one.
    asked_in: Option<u64>,
    /// The inputs and the time of the latest round.
    latest: Option<(Version, BTreeMap<String, Reports>, Instant)>,
}

/// A step whose write has not been acknowledged yet.
pub(super) struct PendingStep {
    progress: Progress,
    requests: Vec<Request>,
    is_undo_step: bool,
}

impl Node {
    /// Call when the cluster options may have changed.
    pub(super) fn note_procedures(&mut self, now: Instant) {
        self.note_update(now);
        self.note_trials(now);
        self.note_tasks(now);
        self.note_drills();
        if record::blocks(self.cib()).next().is_some() {
            self.procedures.tick_at.get_or_insert(now);
        } else {
            self.procedures.tick_at = None;
            self.procedures.timers.clear();
        }
    }

    pub(super) fn procedures_deadline(&self) -> Option<Instant> {
        self.procedures.tick_at.into_iter().chain(self.update_deadline()).min()
    }

    pub(super) fn drives_procedures(&self) -> bool {
        self.controller.dc() == Some(self.setup.local) && self.view.quorate && self.is_synced()
    }

    pub(super) fn procedures_timeout(&mut self, now: Instant) {
        self.update_timeout(now);
        if self.procedures.tick_at.is_none_or(|at| at > now) {
            return;
        }
        self.procedures.tick_at = Some(now + TICK);
        self.begin_tasks(now);

        if !self.drives_procedures() {
            // The timers outlast the election after each change of the membership, so that a flapping node
            // cannot postpone a time limit for ever.
            let has_other_dc = self.dc().is_some_and(|dc| dc != self.setup.local);
            if has_other_dc || !self.view.quorate {
                self.procedures.timers.clear();
            }
            return;
        }

        let is_unchanged = self.procedures.latest.as_ref().is_some_and(|(version, reports, at)| {
            *version == self.store.version()
                && now.since(*at) < ROUND_EVERY
                && *reports == self.reports()
        });
        if !is_unchanged {
            self.begin_round(now);
        }
    }

    /// Has the driver make a round of decisions, unless the previous one is still being made or stored.
    pub(super) fn begin_round(&mut self, now: Instant) {
        let is_writing =
            self.pending_requests.has_cib_request(|by| matches!(by, Originator::Step(_)));
        if is_writing || self.procedures.asked_in.is_some() {
            return;
        }

        let mut facts = self.facts(now);
        if demands::has_drill(self.setup.workloads, self.cib()) {
            facts.prospects = Some(self.prospects(now));
        }

        self.procedures.asked_in = Some(self.view.id);
        self.procedures.latest = Some((self.store.version(), facts.reports.clone(), now));
        self.note_update_round(now);
        let job = Job {
            workloads: self.setup.workloads,
            facts,
            now,
            timers: self.procedures.timers.clone(),
        };
        self.effects.push_back(Effect::DecideProcedures(Box::new(job)));
    }

    pub fn workloads(&self) -> Workloads {
        self.setup.workloads
    }

    /// What this node knows about the cluster. Only the driver can add the votes and links.
    pub fn facts(&mut self, now: Instant) -> Facts {
        let cib = self.store.snapshot();
        Facts {
            now_ms: self.wall_ms(now),
            ring: self.view.id,
            voting: self.voting.clone(),
            absences: self.controller.absences().to_vec(),
            reports: self.reports(),
            checks: Some(self.readiness_results()),
            fences: self.fencer.history().cloned().collect(),
            fence_waits: self.fence_waits(),
            fence_readiness: self.fencer.readiness(),
            cib_problems: self.cib_problems(),
            pulls: self.pull_results(),
            tasks: self.task_results(),
            ..Facts::new(self.info(now), cib, self.local_time(now))
        }
    }

    pub(super) fn reports(&self) -> BTreeMap<String, Reports> {
        let mut all: BTreeMap<String, Reports> = BTreeMap::new();
        for (name, node, value) in self.attributes.all() {
            if let Some((id, _)) = self.setup.workloads.reported_in(name) {
                all.entry(id.to_owned()).or_default().insert(node.to_owned(), value.to_owned());
            }
        }
        all
    }

    pub(super) fn round_decided(&mut self, now: Instant, round: Option<Round>) {
        let asked_in = self.procedures.asked_in.take();
        let Some(Round { timers, writes, services }) = round else {
            self.back_off(now);
            return self.update_observed(now, None);
        };
        self.update_observed(now, Some(services));

        // The checks of quorum and redundancy hold only for the membership that they were made for.
        if asked_in != Some(self.view.id) || !self.drives_procedures() {
            return;
        }
        self.procedures.timers = timers;
        for Write { progress, operation, requests, is_undo_step } in writes {
            // The history attributes each step to the user who began the procedure.
            let user = progress.user.clone().unwrap_or_default();
            let who = Requester {
                user,
                command: progress.title.clone(),
                ..cib::internal(cib::CONTROLLER)
            };
            let step = Box::new(PendingStep { progress, requests, is_undo_step });
            self.submit_to_store(now, Originator::Step(step), who, operation, true);
        }
    }

    pub(super) fn step_stored(
        &mut self,
        now: Instant,
        step: PendingStep,
        result: Result<(), StoreError>,
    ) {
        match result {
            Ok(()) if step.is_undo_step => self.log(Level::Notice, step.progress.latest_step()),
            Ok(()) if step.progress.cause.is_some() => {
                self.log(Level::Warning, step.progress.line())
            }
            Ok(()) => self.log(Level::Notice, step.progress.line()),
            // The step raced with another change or with the membership, and is decided again.
            Err(error) if matches!(error.kind, ErrorKind::NoSuchItem | ErrorKind::Overtaken) => {
                return;
            }
            Err(error) => {
                self.back_off(now);
                let text = format!(
                    "a step of procedure {} could not be stored: {error}",
                    step.progress.id
                );
                return self.log(Level::Warning, text);
            }
        }

        if step.requests.is_empty() {
            return;
        }
        if let Some(timer) = self.procedures.timers.get_mut(&step.progress.id) {
            timer.note_request(step.progress.steps);
        }
        let who = Requester {
            user: step.progress.user.unwrap_or_default(),
            command: step.progress.title,
            ..cib::internal("systole")
        };
        for request in step.requests {
            self.permitted(now, OWN_CLIENT, who.clone(), request);
        }
    }

    fn back_off(&mut self, now: Instant) {
        if let Some(at) = &mut self.procedures.tick_at {
            *at = now + BACKOFF;
        }
    }

    /// A user whom ACLs restrict sees only that user's own procedures.
    pub(super) fn list_procedures(&mut self, now: Instant, client: u64, who: &Requester) {
        let mut all = registry::all(self.setup.workloads, self.cib(), self.local_time(now));
        if is_restricted(self.cib(), who) {
            all.retain(|progress| progress.user.as_ref() == Some(&who.user));
        }
        self.reply(client, Response::Procedures(all.iter().map(Progress::encode).collect()));
    }

    /// Stores an order that has been authorized.
    pub(super) fn order_procedure(
        &mut self,
        now: Instant,
        client: u64,
        who: Requester,
        order: &ProcedureOrder,
    ) {
        if !self.view.quorate {
            return self.fail(
                client,
                exit::QUORUM,
                "this partition has no quorum; see 'systole quorum status'",
            );
        }
        if let Some(feature) = orders::feature(self.setup.workloads, order)
            && !self.view.supports(feature)
        {
            let reason = "a node runs an earlier release, which does not know this procedure: upgrade all \
                nodes first";
            return self.fail(client, exit::PROTOCOL, reason);
        }

        let author = author::named(&who);
        match orders::execute(
            self.setup.workloads,
            self.cib(),
            self.local_time(now),
            &author,
            order,
        ) {
            Ok((operation, progress)) => {
                // No ACL grants access to a record.
                let who = Requester { internal: acl::required(&who), ..who };
                let originator =
                    Originator::Order(client, progress.iter().map(Progress::encode).collect());
                self.submit_to_store(now, originator, who, operation, false);
            }
            Err((code, reason)) => self.fail(client, code, &reason),
        }
    }

    pub(super) fn order_stored(
        &mut self,
        client: u64,
        progress: Vec<String>,
        result: Result<(), StoreError>,
    ) {
        match result {
            Ok(()) => self.reply(client, Response::Procedures(progress)),
            Err(error) if error.kind == ErrorKind::NoSuchItem => {
                self.reply(client, refusal(ErrorKind::OldData.into()));
            }
            Err(error) => self.reply(client, refusal(error)),
        }
    }
}
