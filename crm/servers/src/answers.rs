//! Asks the servers that run on this node whether they answer, and joins declared checks to their operations.
//!
//! A start with a declared check ends with the first good answer. So whatever waits for a start, such as a dependent
//! resource, a rolling update or a drill, waits until clients are served. A monitor fails if the check has.

mod watch;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use cib_model::base_name;
use cib_model::server_check::Reaction;
use crm_api::inquiry::Listener;
use crm_executor::{Operation, Outcome, RunId, Status, code};
use membership_base::Instant;

use self::watch::Watch;
pub use self::watch::{PATIENCE, WARM_UP};
use crate::job::{Ask, Job};
use crate::ports;
use crate::report::{self, AnswerReport, Answering};
use crate::server::Server;

/// Each takes a thread.
const ASKS_MAX: usize = 16;
/// The search for ports is repeated at doubling intervals, because a server may open them late.
const SEARCH_PAUSE_MIN: Duration = Duration::from_millis(250);
const SEARCH_PAUSE_MAX: Duration = Duration::from_secs(300);
/// A search reads all processes, so the pause after it is at least this multiple of its duration.
const SEARCH_REST: u32 = 9;
/// A held start ends this long before its timeout, which would hide the reason.
const START_MARGIN: Duration = Duration::from_millis(500);
/// A reload is often only a signal, after which the old workers answer for a moment.
const RELOAD_SETTLE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) enum Output {
    Job(Job),
    /// The result of a start that was held back.
    Release(RunId, Outcome),
    /// Run the monitors of the resource with this name in the executor.
    Monitor(String),
    /// The cluster has started this server, and it has passed its declared check.
    Started(String),
    /// The end of [`Answers::verify`]: whether a client was served, or else that no check can tell.
    Verified(Result<bool, String>),
}

struct Running {
    /// Its name in the executor.
    instance: String,
    watch: Watch,
    attempt: Attempt,
    held_start: Option<HeldStart>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Attempt {
    Due(Instant),
    Begun { number: u64, at: Instant },
}

struct HeldStart {
    run: RunId,
    outcome: Outcome,
    until: Instant,
    /// Its named files have edits that the other nodes lack, so it may well work there.
    has_edits: bool,
}

/// The question whether a server serves after a reload.
struct Verification {
    server: String,
    /// Only an attempt that begins from now on counts.
    from: Instant,
    until: Instant,
    /// The server is expected to be down, and to be started again.
    awaits_start: bool,
}

/// The search for the host's listening sockets.
#[derive(Default)]
struct Search {
    due: Option<Instant>,
    running_since: Option<Instant>,
    not_before: Instant,
    pause: Duration,
}

#[derive(Default)]
pub(crate) struct Answers {
    servers: Option<BTreeMap<String, Arc<Server>>>,
    running: BTreeMap<String, Running>,
    /// The operations in progress that tell whether a resource runs, each with its beginning.
    operations: BTreeMap<RunId, (Operation, Instant)>,
    search: Search,
    verification: Option<Verification>,
    asks_in_flight: usize,
    last_number: u64,
    /// No timer of a [`Running`] is earlier.
    wake_at: Option<Instant>,
    has_new_reports: bool,
    outputs: VecDeque<Output>,
}

fn no_later_than(timer: &mut Option<Instant>, at: Instant) {
    *timer = Some(timer.map_or(at, |set| set.min(at)));
}

impl Answers {
    pub(crate) fn set_servers(&mut self, now: Instant, servers: BTreeMap<String, Arc<Server>>) {
        let is_news = self.servers.is_some();
        let mut has_changed = false;
        for (id, running) in &mut self.running {
            if running.watch.set_server(servers.get(id).cloned(), is_news) {
                running.attempt = Attempt::Due(now);
                has_changed = true;
            }
        }

        self.servers = Some(servers);
        if has_changed {
            self.has_new_reports = true;
            self.search_soon(now);
            no_later_than(&mut self.wake_at, now);
        }
    }

    /// The name in the executor of a server that runs here.
    pub(crate) fn instance(&self, id: &str) -> Option<&str> {
        self.running.get(id).map(|running| running.instance.as_str())
    }

    pub(crate) fn is_in_doubt(&self, id: &str) -> bool {
        self.running.get(id).is_some_and(|running| running.watch.is_in_doubt())
    }

    pub(crate) fn start_timeout(&self, id: &str) -> Option<Duration> {
        self.running.get(id).map(|running| running.watch.start_timeout)
    }

    pub(crate) fn operation_began(&mut self, now: Instant, run: RunId, operation: &Operation) {
        match operation.action.as_str() {
            "start" | "monitor" | "migrate_from" => {
                let brief = Operation { params: Vec::new(), ..operation.clone() };
                self.operations.insert(run, (brief, now));
            }
            // A stop that the cluster has planned says nothing against the files.
            "stop" | "migrate_to" => self.forget(base_name(&operation.resource), Ok(false)),
            _ => {}
        }
    }

    /// Returns the outcome for the executor, or `None` if an [`Output::Release`] follows.
    pub(crate) fn operation_ended(
        &mut self,
        now: Instant,
        run: RunId,
        outcome: Outcome,
        has_edits: impl Fn(&str) -> bool,
    ) -> Option<Outcome> {
        let Some((operation, began)) = self.operations.remove(&run) else { return Some(outcome) };
        let id = base_name(&operation.resource);
        if outcome.status != Status::Done {
            return Some(outcome);
        }
        if !matches!(outcome.code, code::OK | code::PROMOTED | code::DEGRADED) {
            self.forget(id, Err("it no longer runs".to_owned()));
            return Some(outcome);
        }

        let is_verified = self.verification.as_ref().is_some_and(|one| one.server == id);
        let is_start = operation.action != "monitor";
        if is_start || !self.running.contains_key(id) {
            self.begin_watch(now, began, &operation.resource);
        }
        let running = self.running.get_mut(id)?;
        let watch = &mut running.watch;

        if is_start {
            watch.start_timeout = Duration::from_millis(operation.timeout_ms);
            if watch.check().is_some() {
                let until = began + watch.start_timeout.saturating_sub(START_MARGIN);
                running.held_start =
                    Some(HeldStart { run, outcome, until, has_edits: has_edits(id) });
                return None;
            }
            self.outputs.push_back(Output::Started(id.to_owned()));
        } else if operation.interval_ms > 0 {
            watch.monitor_interval = Some(Duration::from_millis(operation.interval_ms));
            // A failed reload is undone, which is gentler than a restart.
            if let Some(reason) = watch.monitor_failure(now).filter(|_| !is_verified) {
                let code = match outcome.code {
                    code::PROMOTED => code::PROMOTED_FAILED,
                    _ => code::ERROR,
                };
                return Some(Outcome::broken(Status::Done, code, format!("it fails {reason}")));
            }
        }
        Some(outcome)
    }

    /// Ends a start that is held back. Returns its outcome, if there is one.
    pub(crate) fn release(&mut self, run: RunId) -> Option<Outcome> {
        let mut all = self.running.values_mut();
        all.find_map(|one| one.held_start.take_if(|held| held.run == run)).map(|held| held.outcome)
    }

    /// Ends a start that is held back, because a reload would have to wait for it.
    pub(crate) fn release_start(&mut self, id: &str) -> Option<(RunId, Outcome)> {
        let held = self.running.get_mut(id)?.held_start.take()?;
        Some((held.run, held.outcome))
    }

    fn begin_watch(&mut self, now: Instant, since: Instant, instance: &str) {
        let id = base_name(instance);
        let server = self.servers.as_ref().and_then(|all| all.get(id)).cloned();
        if server.is_some() {
            self.search_soon(now);
            no_later_than(&mut self.wake_at, now);
        }

        let running = Running {
            instance: instance.to_owned(),
            watch: Watch::new(since, server),
            attempt: Attempt::Due(now),
            held_start: None,
        };
        self.has_new_reports |= self.running.insert(id.to_owned(), running).is_some();
    }

    fn forget(&mut self, id: &str, verdict: Result<bool, String>) {
        let Some(running) = self.running.remove(id) else { return };
        self.has_new_reports |= running.watch.report != AnswerReport::default();
        if let Some(held) = running.held_start {
            self.outputs.push_back(Output::Release(held.run, held.outcome));
        }
        if self.verification.take_if(|one| one.server == id && !one.awaits_start).is_some() {
            self.outputs.push_back(Output::Verified(verdict));
        }
    }

    /// Asks a server until it serves, after it has been reloaded or restarted.
    pub(crate) fn verify(&mut self, now: Instant, id: &str, is_restart: bool, awaits_start: bool) {
        let mut until = now + RELOAD_SETTLE;
        match self.running.get_mut(id) {
            Some(running) => {
                if is_restart {
                    running.watch.warm_up_again(now);
                }
                let watch = &running.watch;
                until = (until + watch.patience()).max(watch.warm_up_ends().unwrap_or(until));
            }
            None if awaits_start => until = until + Watch::new(now, None).warm_up(),
            None => return self.outputs.push_back(Output::Verified(Ok(false))),
        }

        let from = now + RELOAD_SETTLE;
        self.verification = Some(Verification { server: id.to_owned(), from, until, awaits_start });
        self.look_again(now, id);
    }

    /// Call when a server may have other ports or another certificate.
    pub(crate) fn look_again(&mut self, now: Instant, id: &str) {
        if let Some(running) = self.running.get_mut(id) {
            running.watch.outdate_certificates();
            running.attempt = Attempt::Due(now + RELOAD_SETTLE);
            no_later_than(&mut self.wake_at, now + RELOAD_SETTLE);
            self.search_soon(now + RELOAD_SETTLE / 2);
        }
    }

    /// Asks all servers now.
    pub(crate) fn recheck(&mut self, now: Instant) {
        for running in self.running.values_mut() {
            running.watch.outdate_certificates();
            if let Attempt::Due(at) = &mut running.attempt {
                *at = now;
            }
        }
        no_later_than(&mut self.wake_at, now);
        self.search_soon(now);
    }

    fn search_soon(&mut self, at: Instant) {
        self.search.pause = SEARCH_PAUSE_MIN;
        no_later_than(&mut self.search.due, at);
    }

    pub(crate) fn found(&mut self, now: Instant, listeners: &[Listener]) {
        let took = now.since(self.search.running_since.take().unwrap_or(now));
        let units = ports::units(self.servers.iter().flatten().map(|(_, server)| &**server));

        let mut is_anything_missing = false;
        for running in self.running.values_mut() {
            let Some(server) = running.watch.server().cloned() else { continue };
            let earlier = running.watch.report.clone();
            let mut own = ports::owned(&server, &units, listeners);
            if !own.is_empty() {
                running.watch.report.listens = ports::public(&own);
            }
            own.retain(|listener| ports::request_for(listener).is_some());
            if running.watch.set_listeners(&own) {
                running.attempt = Attempt::Due(now);
                no_later_than(&mut self.wake_at, now);
            }
            self.has_new_reports |= running.watch.report != earlier;
            is_anything_missing |= running.watch.processes.is_empty();
        }

        let search = &mut self.search;
        search.not_before = now + took * SEARCH_REST;
        search.pause = match is_anything_missing {
            true => (search.pause * 2).min(SEARCH_PAUSE_MAX),
            false => SEARCH_PAUSE_MAX,
        };
        no_later_than(&mut search.due, now + search.pause);
    }

    pub(crate) fn asked(&mut self, now: Instant, id: &str, number: u64, reactions: Vec<Reaction>) {
        self.asks_in_flight = self.asks_in_flight.saturating_sub(1);
        if self.asks_in_flight + 1 == ASKS_MAX {
            no_later_than(&mut self.wake_at, now);
        }

        let Some(running) = self.running.get_mut(id) else { return };
        let began = match running.attempt {
            Attempt::Begun { number: own, at } if own == number => at,
            _ => return,
        };

        let watch = &mut running.watch;
        let earlier = watch.report.clone();
        let was_failing = watch.last_failure().is_some();
        watch.note(began, now, reactions);
        self.has_new_reports |= watch.report != earlier;

        let failure = watch.last_failure().map(|(_, reason)| reason.to_owned());
        let verification = self.verification.as_ref().filter(|one| one.server == id);
        let next = match verification {
            Some(_) => now + RELOAD_SETTLE,
            None if watch.are_certificates_due(now) => now + RELOAD_SETTLE,
            None => now + watch.pause(now),
        };
        running.attempt = Attempt::Due(next);
        no_later_than(&mut self.wake_at, next);

        let is_served = watch.report.state == Answering::Answers;
        let counts = verification.is_some_and(|one| one.from <= began);
        if watch.monitor_failure(now).is_some() {
            self.outputs.push_back(Output::Monitor(running.instance.clone()));
        }

        if failure.is_none() {
            if let Some(held) = running.held_start.take() {
                self.outputs.push_back(Output::Release(held.run, held.outcome));
                self.outputs.push_back(Output::Started(id.to_owned()));
            }
            if counts {
                self.end_verification(Ok(is_served));
            }
        } else if !was_failing {
            // The server may only have moved to another port.
            self.search_soon(now);
        }
    }

    fn end_verification(&mut self, verdict: Result<bool, String>) {
        if self.verification.take().is_some() {
            self.outputs.push_back(Output::Verified(verdict));
        }
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        if self.next_search().is_some_and(|at| at <= now) {
            self.search.due = None;
            if self.running.values().any(|running| running.watch.server().is_some()) {
                self.search.running_since = Some(now);
                self.outputs.push_back(Output::Job(Job::FindListeners));
            }
        }
        if self.wake_at.take_if(|at| *at <= now).is_some() {
            self.end_overdue_starts(now);
            self.begin_due_attempts(now);
            self.verify_unaskable(now);
        }

        if let Some(one) = self.verification.as_ref().filter(|one| one.until <= now) {
            let reason = match self.running.get(&one.server).map(|own| own.watch.last_failure()) {
                Some(Some((_, reason))) => format!("it fails {reason}"),
                Some(None) => "it has not answered in time".to_owned(),
                None => "it has not been started again".to_owned(),
            };
            if let Some(running) = self.running.get_mut(&one.server) {
                running.watch.renew_patience(now);
            }
            self.end_verification(Err(reason));
        }
    }

    /// A server that cannot be asked passes once its ports have been looked for.
    fn verify_unaskable(&mut self, now: Instant) {
        let Some(one) = &self.verification else { return };
        let Some(running) = self.running.get(&one.server) else { return };
        if running.watch.can_be_asked() {
            return;
        }

        if one.from <= now && self.search.running_since.is_none() {
            self.end_verification(Ok(false));
        } else {
            no_later_than(&mut self.wake_at, now + SEARCH_PAUSE_MIN);
        }
    }

    /// An error fails only a start with edited files. It may be that of a backend, and must not ban the server from every node.
    fn end_overdue_starts(&mut self, now: Instant) {
        for running in self.running.values_mut() {
            let Some(held) = running.held_start.take_if(|held| held.until <= now) else {
                if let Some(held) = &running.held_start {
                    no_later_than(&mut self.wake_at, held.until);
                }
                continue;
            };

            let watch = &running.watch;
            let has_had_its_time =
                watch.warm_up_ends().is_some_and(|end| end <= held.until + START_MARGIN);
            let outcome = match watch.last_failure() {
                Some((is_silent, reason)) if has_had_its_time && (is_silent || held.has_edits) => {
                    let seconds = watch.warm_up().as_secs();
                    let reason = format!("{seconds} s after its start, it still fails {reason}");
                    Outcome::broken(Status::Done, code::ERROR, reason)
                }
                _ => held.outcome,
            };
            self.outputs.push_back(Output::Release(held.run, outcome));
        }
    }

    fn begin_due_attempts(&mut self, now: Instant) {
        for (id, running) in &mut self.running {
            let Attempt::Due(at) = running.attempt else { continue };
            if !running.watch.can_be_asked() {
                // Its check has been removed.
                if let Some(held) = running.held_start.take() {
                    self.outputs.push_back(Output::Release(held.run, held.outcome));
                }
            } else if at > now {
                no_later_than(&mut self.wake_at, at);
            } else if self.asks_in_flight < ASKS_MAX {
                self.asks_in_flight += 1;
                self.last_number += 1;
                running.attempt = Attempt::Begun { number: self.last_number, at: now };
                self.outputs.push_back(Output::Job(Job::Ask(Ask {
                    server: id.clone(),
                    number: self.last_number,
                    question: running.watch.question(now, self.verification.is_none()),
                    timeout: running.watch.timeout(),
                    processes: running.watch.processes.clone(),
                })));
            }
        }
    }

    fn next_search(&self) -> Option<Instant> {
        let Search { due, running_since, not_before, .. } = self.search;
        if running_since.is_some() {
            return None;
        }
        due.map(|due| due.max(not_before))
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let verification = self.verification.as_ref().map(|one| one.until);
        [self.wake_at, self.next_search(), verification].into_iter().flatten().min()
    }

    pub(crate) fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// All reports by server, if any has changed since the last call.
    pub(crate) fn take_reports(&mut self) -> Option<BTreeMap<String, String>> {
        if !std::mem::take(&mut self.has_new_reports) {
            return None;
        }

        let all = self.running.iter().map(|(id, running)| (id, &running.watch.report));
        let telling = all.filter(|(_, report)| **report != AnswerReport::default());
        Some(telling.map(|(id, own)| (id.clone(), report::encode(own))).collect())
    }
}
