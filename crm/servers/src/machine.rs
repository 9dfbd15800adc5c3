//! [`Servers`]: joins the checks and the files of this node's servers, and keeps their list up to date.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use cib_model::{base_name, unit_name};
use crm_api::reload::{Failure, FailureKind, Order, Report};
use crm_executor::{Operation, Outcome, RunId, Status, code};
use membership_base::Instant;

use crate::answers::{self, Answers};
use crate::files::{self, Comparisons, Files, Members, Message};
use crate::job::{Done, Job, MAY_RESTART, RELOAD, RESTARTED};
use crate::report::{ANSWER_PREFIX, FILES_PREFIX};
use crate::server::Server;

/// The pause after a listing, as a multiple of its duration, unless something waits for the next one.
const LIST_REST: u32 = 49;
const LIST_REST_MAX: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub enum Input {
    /// A new membership, with this node's name.
    Members(String, Members),
    /// The configuration has changed. The flag tells whether any resource may have `check` or `files`.
    Configured {
        has_settings: bool,
    },
    /// The result of [`Effect::List`].
    Listed(Vec<Server>),
    Done(Done),
    /// systemd has started or reloaded this unit, on anybody's order.
    UnitApplied(String),
    /// The result of [`Effect::Reload`]; `None` if the server is being stopped.
    Reloaded(Option<Outcome>),
    Delivered(String, Message),
    /// A tool's order, with its client id.
    Order(u64, Order),
    /// An operator wants everything looked at now.
    Recheck,
    /// An operator says that the differences between the files of this server are intended.
    Accept(String),
}

#[derive(Debug)]
pub enum Effect {
    /// Derive the servers from the current CIB.
    List,
    Job(Job),
    Broadcast(Message),
    /// Store these for later daemons on this host; see [`Servers::new`].
    Keep(Comparisons),
    /// Replace this node's attributes with this prefix.
    Publish(&'static str, BTreeMap<String, String>),
    /// Pass this result, which [`Servers::operation_ended`] has held back, to the executor.
    Release(RunId, Outcome),
    /// Run the monitors of the resource with this name in the executor.
    Monitor(String),
    /// Have the executor run this operation.
    Reload(Operation),
    /// What this server has shown on this node was with other files.
    FilesChanged(String),
    /// A reload or a copy that this node has begun is over. `client` is the tool that has ordered it.
    Ended {
        server: String,
        client: Option<u64>,
        report: Report,
    },
}

/// How far the list of servers follows the configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Listing {
    /// The node has no configuration yet.
    Awaited,
    Current,
    Outdated,
    Running {
        since: Instant,
        is_outdated: bool,
    },
}

/// The servers of one node; see the crate documentation.
pub struct Servers {
    answers: Answers,
    files: Files,
    /// The servers that are units, by the unit's name.
    by_unit: BTreeMap<String, String>,
    listing: Listing,
    list_after: Instant,
    has_settings: bool,
    /// The name in the executor of the server that is being reloaded.
    reloading: Option<String>,
    effects: VecDeque<Effect>,
}

impl Servers {
    /// `comparisons` are those of the last [`Effect::Keep`] on this host.
    pub fn new(local: &str, is_encrypted: bool, comparisons: Comparisons) -> Servers {
        Servers {
            answers: Answers::default(),
            files: Files::new(local, is_encrypted, comparisons),
            by_unit: BTreeMap::new(),
            listing: Listing::Awaited,
            list_after: Instant::default(),
            has_settings: false,
            reloading: None,
            effects: VecDeque::new(),
        }
    }

    pub fn handle(&mut self, now: Instant, input: Input) {
        match input {
            Input::Members(local, members) => self.files.set_members(now, &local, members),
            Input::Configured { has_settings } => {
                // A start waits for the list of such a configuration, and the removal of a check must take effect.
                if has_settings || self.has_settings {
                    self.list_after = now;
                }
                self.has_settings = has_settings;
                self.files.outdate_servers();
                self.listing = match self.listing {
                    Listing::Running { since, .. } => Listing::Running { since, is_outdated: true },
                    _ => Listing::Outdated,
                };
            }
            Input::Listed(servers) => self.listed(now, servers),
            Input::Done(Done::Listeners(listeners)) => self.answers.found(now, &listeners),
            Input::Done(Done::Asked { server, number, reactions }) => {
                self.answers.asked(now, &server, number, reactions);
            }
            Input::Done(Done::Files(result)) => self.files.job_done(now, &self.answers, result),
            Input::UnitApplied(unit) => {
                // A wrapper such as `postgresql.service` stands for its instances.
                let wrapper = unit.split_once('@').map(|(stem, _)| unit_name(stem));
                let mut names = [Some(unit), wrapper].into_iter().flatten();
                if let Some(id) = names.find_map(|name| self.by_unit.get(&name))
                    && self.answers.instance(id).is_some()
                {
                    self.answers.look_again(now, id);
                    self.files.applied(now, id);
                }
            }
            Input::Reloaded(outcome) => {
                // The operation has ended the watch of the server's process.
                self.effects.extend(self.reloading.take().map(Effect::Monitor));
                self.files.reloaded(outcome.map_or(Ok(false), |outcome| judge_reload(&outcome)));
            }
            Input::Delivered(sender, message) => self.files.delivered(now, &sender, message),
            Input::Order(client, order) => self.order(client, order),
            Input::Recheck => {
                self.list_after = now;
                self.answers.recheck(now);
                self.files.recheck();
            }
            Input::Accept(id) => self.files.accept(now, base_name(&id)),
        }
        self.handle_timeout(now);
    }

    fn listed(&mut self, now: Instant, servers: Vec<Server>) {
        let Listing::Running { since, is_outdated } = self.listing else { return };
        self.listing = if is_outdated { Listing::Outdated } else { Listing::Current };
        if !self.has_settings {
            self.list_after = now + (now.since(since) * LIST_REST).min(LIST_REST_MAX);
        }

        let units = servers.iter().filter(|server| server.agent.may_be_unit());
        self.by_unit = units.map(|one| (unit_name(&one.agent.name), one.id.clone())).collect();

        let by_id = servers.into_iter().map(|server| (server.id.clone(), Arc::new(server)));
        let servers = BTreeMap::from_iter(by_id);
        self.answers.set_servers(now, servers.clone());
        self.files.set_servers(now, servers, !is_outdated);
    }

    fn order(&mut self, client: u64, order: Order) {
        let server = order.resource.clone();
        if !self.files.order(client, order) {
            let failure = FailureKind::Other.because("too many reloads are waiting; try again");
            let report = Report { failures: vec![(String::new(), failure)], ..Report::default() };
            self.effects.push_back(Effect::Ended { server, client: Some(client), report });
        }
    }

    /// Whether an operation has to wait. Ask again after each input.
    pub fn holds(&self, operation: &Operation) -> bool {
        if operation.action != "start" || operation.agent.class == "stonith" {
            return false;
        }
        (self.has_settings && self.listing != Listing::Current)
            || self.files.holds_start(base_name(&operation.resource))
    }

    /// Whether a server has yet to answer, or has stopped to, so that a good monitor proves nothing.
    pub fn is_in_doubt(&self, resource: &str) -> bool {
        self.answers.is_in_doubt(base_name(resource))
    }

    /// Call before an agent runs on this node.
    pub fn operation_began(&mut self, now: Instant, run: RunId, operation: &Operation) {
        if operation.agent.class != "stonith" {
            self.answers.operation_began(now, run, operation);
            self.handle_timeout(now);
        }
    }

    /// Call when it has exited. Returns the outcome for the executor, or `None` if an [`Effect::Release`] follows.
    pub fn operation_ended(
        &mut self,
        now: Instant,
        run: RunId,
        outcome: Outcome,
    ) -> Option<Outcome> {
        let outcome =
            self.answers.operation_ended(now, run, outcome, |id| self.files.has_edits(id));
        self.handle_timeout(now);
        outcome
    }

    /// Call when the executor kills a run. Returns its outcome if that was held back, so that no process is left.
    pub fn release(&mut self, run: RunId) -> Option<Outcome> {
        self.answers.release(run)
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        if self.next_listing().is_some_and(|at| at <= now) {
            self.listing = Listing::Running { since: now, is_outdated: false };
            self.effects.push_back(Effect::List);
        }

        self.answers.handle_timeout(now);
        loop {
            self.files.advance(now, &mut self.answers);
            let has_new_input = self.route_answers(now);
            if !self.route_files() && !has_new_input {
                break;
            }
        }

        let reports = [
            (ANSWER_PREFIX, self.answers.take_reports()),
            (FILES_PREFIX, self.files.take_reports()),
        ];
        for (prefix, values) in reports {
            self.effects.extend(values.map(|values| Effect::Publish(prefix, values)));
        }
    }

    /// Returns whether the other machine has had an input.
    fn route_answers(&mut self, now: Instant) -> bool {
        let mut has_passed_on = false;
        while let Some(output) = self.answers.poll_output() {
            match output {
                answers::Output::Job(job) => self.effects.push_back(Effect::Job(job)),
                answers::Output::Release(run, outcome) => {
                    self.effects.push_back(Effect::Release(run, outcome));
                }
                answers::Output::Monitor(name) => self.effects.push_back(Effect::Monitor(name)),
                answers::Output::Started(id) => {
                    self.files.applied(now, &id);
                    has_passed_on = true;
                }
                answers::Output::Verified(verdict) => {
                    self.files.verified(verdict);
                    has_passed_on = true;
                }
            }
        }
        has_passed_on
    }

    /// Returns whether a task has ended at once.
    fn route_files(&mut self) -> bool {
        let mut has_ended_task = false;
        while let Some(output) = self.files.poll_output() {
            let effect = match output {
                files::Output::Job(job) => Effect::Job(job),
                files::Output::Broadcast(message) => Effect::Broadcast(message),
                files::Output::Keep(comparisons) => Effect::Keep(comparisons),
                files::Output::Changed(id) => Effect::FilesChanged(id),
                files::Output::Ended { server, client, report } => {
                    Effect::Ended { server, client, report }
                }
                files::Output::Reload { server, may_restart } => {
                    let Some(operation) = self.reload_of(&server, may_restart) else {
                        self.files.reloaded(Ok(false));
                        has_ended_task = true;
                        continue;
                    };
                    let held = self.answers.release_start(&server.id);
                    self.effects.extend(held.map(|(run, outcome)| Effect::Release(run, outcome)));
                    self.reloading = Some(operation.resource.clone());
                    Effect::Reload(operation)
                }
            };
            self.effects.push_back(effect);
        }
        has_ended_task
    }

    /// `None` if the server no longer runs. The executor adds the parameters with which it was started.
    fn reload_of(&self, server: &Server, may_restart: bool) -> Option<Operation> {
        // A restart takes a stop and a start.
        let timeout = self.answers.start_timeout(&server.id)?.saturating_mul(2);
        let timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);

        let mut params = vec![("CRM_meta_timeout".to_owned(), timeout_ms.to_string())];
        if may_restart {
            params.push((MAY_RESTART.to_owned(), "true".to_owned()));
        }
        Some(Operation {
            resource: self.answers.instance(&server.id)?.to_owned(),
            action: RELOAD.to_owned(),
            interval_ms: 0,
            timeout_ms,
            start_delay_ms: 0,
            agent: server.agent.clone(),
            params,
            tag: String::new(),
        })
    }

    fn next_listing(&self) -> Option<Instant> {
        match self.listing {
            Listing::Outdated if self.files.awaits_servers() => Some(Instant::default()),
            Listing::Outdated => Some(self.list_after),
            Listing::Awaited | Listing::Current | Listing::Running { .. } => None,
        }
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        let timers = [self.next_listing(), self.answers.poll_timeout(), self.files.poll_timeout()];
        timers.into_iter().flatten().min()
    }

    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }
}

/// Whether the server was restarted for its reload.
fn judge_reload(outcome: &Outcome) -> Result<bool, Failure> {
    match (outcome.status, outcome.code) {
        (Status::Done, code::OK) => Ok(outcome.output == RESTARTED),
        (Status::Done, code::UNIMPLEMENTED) => {
            Err(FailureKind::CannotReload.because("it has no way to reload"))
        }
        _ => {
            let detail = Some(outcome.reason.clone()).filter(|reason| !reason.is_empty());
            Err(Failure { detail, ..FailureKind::Rejected.because("its reload has failed") })
        }
    }
}
