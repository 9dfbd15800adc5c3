//! What is known about the answers of one running server.
//!
//! Invariants:
//! - nothing counts against a server while it warms up, or for the time in which its host holds it up;
//! - only a declared check fails a monitor, and only one that has passed before or was there for the start.

use std::sync::Arc;
use std::time::Duration;

use cib_model::server_check::{Certificate, Check, Protocol, Reaction};
use crm_api::inquiry::Listener;
use membership_base::Instant;

use crate::job::Question;
use crate::ports::{self, Endpoint};
use crate::report::{AnswerReport, Answering};
use crate::server::Server;

/// Most servers log each request or connection. This makes two entries a minute.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(30);
/// For a declared check without a monitor.
const DECLARED_INTERVAL: Duration = Duration::from_secs(10);
/// For the certificates on the ports that a declared check does not ask. A reload has them read at once.
const CERTIFICATE_INTERVAL: Duration = Duration::from_secs(600);
/// The pause after a failure that is not yet confirmed. It is also what the wait for a start may add.
const RETRY: Duration = Duration::from_secs(1);
/// The pause after a confirmed failure, so that the problem ends soon after its cause.
const RECHECK: Duration = Duration::from_secs(10);
/// A first attempt is short, so that a hang is noticed soon. A slow server then gets longer ones.
const FIRST_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a declared check may fail, unless the monitor has a timeout. It is the default timeout of an operation.
pub const PATIENCE: Duration = Duration::from_secs(20);
/// systemd's default for a start. An agent's advice is for its own start, which may end long before the first answer.
pub const WARM_UP: Duration = Duration::from_secs(90);
/// The most that an overloaded host excuses, as for the built-in agents. A server that spins also looks held up.
const EXCUSE_MAX: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    /// It has not answered since its start, or since a probe has found it.
    WarmingUp {
        since: Instant,
    },
    /// Its check was declared while it ran, and has not passed yet. A mistake in it must not restart the server.
    Untried,
    Serving,
}

/// The best that a port has done, weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Best {
    Nothing,
    Accepted,
    Error,
    Answer,
}

/// An unbroken series of failed attempts.
#[derive(Debug)]
struct Fault {
    since: Instant,
    attempts: u32,
    is_silent: bool,
    reason: String,
}

/// The ports with TLS that a declared check does not ask. An attempt of its own reads their certificates.
#[derive(Debug, Default)]
struct OtherPorts {
    endpoints: Vec<Endpoint>,
    read_at: Option<Instant>,
    is_being_read: bool,
    certificate: Option<Certificate>,
}

#[derive(Debug)]
pub(super) struct Watch {
    /// `None` until it is listed, and for a resource that is not a server.
    server: Option<Arc<Server>>,
    standing: Standing,
    /// Those of the operations that the executor has run.
    pub(super) start_timeout: Duration,
    pub(super) monitor_interval: Option<Duration>,
    ports: Vec<(Endpoint, Best)>,
    others: OtherPorts,
    /// The one that ends first among those of its last good attempt.
    certificate: Option<Certificate>,
    pub(super) processes: Vec<i32>,
    fault: Option<Fault>,
    /// For how long the host has held it up since its last good answer.
    excused: Duration,
    pub(super) report: AnswerReport,
}

impl Watch {
    pub(super) fn new(now: Instant, server: Option<Arc<Server>>) -> Watch {
        let mut watch = Watch {
            server,
            standing: Standing::WarmingUp { since: now },
            start_timeout: WARM_UP,
            monitor_interval: None,
            ports: Vec::new(),
            others: OtherPorts::default(),
            certificate: None,
            processes: Vec::new(),
            fault: None,
            excused: Duration::ZERO,
            report: AnswerReport::default(),
        };
        watch.set_listeners(&[]);
        watch
    }

    pub(super) fn server(&self) -> Option<&Arc<Server>> {
        self.server.as_ref()
    }

    pub(super) fn check(&self) -> Option<&Check> {
        self.server.as_ref()?.settings.check.as_ref()
    }

    /// Returns whether the check has changed. `is_news` is false for the daemon's first listing.
    pub(super) fn set_server(&mut self, server: Option<Arc<Server>>, is_news: bool) -> bool {
        let earlier = self.check().cloned();
        let was_listed = std::mem::replace(&mut self.server, server).is_some();
        let is_changed = self.check() != earlier.as_ref();

        if is_changed {
            self.ports.clear();
            self.others = OtherPorts::default();
            self.fault = None;
            let listens = std::mem::take(&mut self.report.listens);
            self.report = AnswerReport { listens, ..AnswerReport::default() };
            if is_news {
                self.standing = Standing::Untried;
            }
            self.set_listeners(&[]);
        }
        is_changed || was_listed != self.server.is_some()
    }

    /// Returns whether there is something else to ask now. A server that has closed all its ports is asked at the
    /// former ones.
    pub(super) fn set_listeners(&mut self, own: &[&Listener]) -> bool {
        let Some(server) = &self.server else { return false };
        if !own.is_empty() {
            self.processes = own.iter().filter_map(|listener| listener.pid).collect();
            self.report.is_replaced = own.iter().any(|listener| listener.is_replaced);

            let endpoints = ports::other_secure_endpoints(server, own);
            if endpoints != self.others.endpoints {
                self.others = OtherPorts {
                    endpoints,
                    is_being_read: self.others.is_being_read,
                    ..OtherPorts::default()
                };
            }
        }

        let found = match &server.settings.check {
            Some(Check::Request(request)) => vec![ports::declared_endpoint(server, own, request)],
            Some(Check::Command(_)) => Vec::new(),
            None if server.is_ordinary => ports::default_endpoints(server, own),
            None => Vec::new(),
        };
        let is_same = |(known, _): &(Endpoint, Best), new: &Endpoint| {
            (known.request.port, &known.target) == (new.request.port, &new.target)
        };
        let is_unchanged = found.len() == self.ports.len()
            && self.ports.iter().zip(&found).all(|(known, new)| is_same(known, new));
        if found.is_empty() || is_unchanged {
            return false;
        }

        let earlier = std::mem::take(&mut self.ports);
        for new in found {
            let known = earlier.iter().find(|known| is_same(known, &new));
            self.ports.push(known.cloned().unwrap_or((new, Best::Nothing)));
        }
        true
    }

    pub(super) fn can_be_asked(&self) -> bool {
        !self.ports.is_empty() || matches!(self.check(), Some(Check::Command(_)))
    }

    /// Call when the server may have other certificates.
    pub(super) fn outdate_certificates(&mut self) {
        self.others.read_at = None;
    }

    pub(super) fn are_certificates_due(&self, now: Instant) -> bool {
        let OtherPorts { endpoints, read_at, .. } = &self.others;
        let is_well = self.fault.is_none() && self.standing == Standing::Serving;
        is_well
            && !endpoints.is_empty()
            && read_at.is_none_or(|at| at + CERTIFICATE_INTERVAL <= now)
    }

    /// Begins an attempt. With `may_digress`, it may be one that only reads certificates.
    pub(super) fn question(&mut self, now: Instant, may_digress: bool) -> Question {
        self.others.is_being_read = may_digress && self.are_certificates_due(now);
        if self.others.is_being_read {
            self.others.read_at = Some(now);
            return Question::Endpoints(self.others.endpoints.clone());
        }

        match (self.check(), &self.server) {
            (Some(Check::Command(line)), Some(server)) => {
                Question::Command { line: line.clone(), addresses: server.addresses.clone() }
            }
            _ => Question::Endpoints(self.ports.iter().map(|(one, _)| one.clone()).collect()),
        }
    }

    pub(super) fn timeout(&self) -> Duration {
        match (self.check(), &self.fault) {
            _ if self.others.is_being_read => FIRST_TIMEOUT,
            // An attempt that is cut short would have to be repeated, and a command may have side effects.
            (Some(Check::Command(_)), _) => self.patience(),
            (_, None) => FIRST_TIMEOUT,
            (None, Some(_)) => RETRY_TIMEOUT,
            (Some(_), Some(fault)) if fault.attempts == 1 => {
                self.patience().saturating_sub(FIRST_TIMEOUT + RETRY).max(FIRST_TIMEOUT)
            }
            (Some(_), Some(_)) => RETRY_TIMEOUT.min(self.patience()),
        }
    }

    /// The time until the next attempt.
    pub(super) fn pause(&self, now: Instant) -> Duration {
        let interval = match self.check() {
            Some(_) => self.monitor_interval.unwrap_or(DECLARED_INTERVAL),
            None => DEFAULT_INTERVAL,
        };
        match &self.fault {
            None => interval,
            Some(fault) if self.check().is_none() && fault.attempts > 1 => RECHECK,
            Some(_) if self.is_confirmed(now) => RECHECK.min(interval),
            Some(_) => RETRY,
        }
    }

    pub(super) fn patience(&self) -> Duration {
        self.server.as_ref().and_then(|server| server.monitor_timeout).unwrap_or(PATIENCE)
    }

    /// How long it may take from a start to the first answer.
    pub(super) fn warm_up(&self) -> Duration {
        let configured = self.server.as_ref().and_then(|server| server.start_timeout);
        configured.unwrap_or(self.start_timeout.max(WARM_UP))
    }

    pub(super) fn warm_up_ends(&self) -> Option<Instant> {
        match self.standing {
            Standing::WarmingUp { since } => Some(since + self.warm_up() + self.excused),
            Standing::Untried | Standing::Serving => None,
        }
    }

    /// Call when the server has been restarted in place.
    pub(super) fn warm_up_again(&mut self, now: Instant) {
        if self.standing != Standing::Untried {
            self.standing = Standing::WarmingUp { since: now };
        }
        self.fault = None;
    }

    /// Call when a reload has failed its check, so that its undo comes before a restart.
    pub(super) fn renew_patience(&mut self, now: Instant) {
        if let Some(fault) = &mut self.fault {
            fault.since = now;
        }
    }

    /// Takes the result of an attempt that ran from `began` until `now`.
    pub(super) fn note(&mut self, began: Instant, now: Instant, reactions: Vec<Reaction>) {
        let certificates = reactions.iter().filter_map(|reaction| match reaction {
            Reaction::Answer(reply) => reply.certificate.clone(),
            _ => None,
        });
        let certificate = certificates.min_by_key(|certificate| certificate.ends_s);

        if std::mem::take(&mut self.others.is_being_read) {
            self.others.certificate = certificate;
            return self.report_certificate();
        }

        let is_held_up = reactions.iter().any(|one| matches!(one, Reaction::HeldUp(_)));
        if is_held_up && self.excused < EXCUSE_MAX {
            self.excused += now.since(began) + RETRY;
        }

        let verdict = match self.check() {
            Some(check) => judge_declared(check, reactions),
            None => self.judge_ports(reactions),
        };
        match verdict {
            Ok(state) => {
                if state != Answering::NotChecked {
                    self.standing = Standing::Serving;
                }
                self.fault = None;
                self.excused = Duration::ZERO;
                self.report.state = state;
                let working = self
                    .ports
                    .iter()
                    .filter(|(_, best)| matches!(best, Best::Accepted | Best::Answer));
                self.report.ports = working.map(|(endpoint, _)| endpoint.request.port).collect();
                self.certificate = certificate;
                self.report_certificate();
            }
            Err((is_silent, reason)) => self.note_fault(began, now, is_silent, reason),
        }
    }

    fn report_certificate(&mut self) {
        let all = self.certificate.iter().chain(&self.others.certificate);
        self.report.certificate = all.min_by_key(|certificate| certificate.ends_s).cloned();
    }

    fn note_fault(&mut self, began: Instant, now: Instant, is_silent: bool, reason: String) {
        let earlier = self.fault.take();
        let since = earlier.as_ref().map_or(began, |fault| fault.since);
        let attempts = earlier.map_or(1, |fault| fault.attempts.saturating_add(1));
        self.fault = Some(Fault { since, attempts, is_silent, reason: reason.clone() });

        // The first reason stands, because each change of the report is a change of the CIB.
        match &self.report.state {
            Answering::Silent(_) if is_silent => {}
            Answering::Errs(_) if !is_silent => {}
            Answering::NeverPassed(_) => {}
            _ if !self.is_confirmed(now) => {}
            _ if self.standing == Standing::Untried && self.check().is_some() => {
                self.report.state = Answering::NeverPassed(reason);
            }
            _ if is_silent => self.report.state = Answering::Silent(reason),
            _ => self.report.state = Answering::Errs(reason),
        }
    }

    /// A port is at fault if it does worse than before, or is silent although its protocol is known.
    fn judge_ports(&mut self, reactions: Vec<Reaction>) -> Verdict {
        let mut faults = Vec::new();
        for ((endpoint, best), reaction) in self.ports.iter_mut().zip(reactions) {
            let request = &mut endpoint.request;
            let (level, problem) = match reaction {
                Reaction::Answer(reply) => {
                    request.protocol = reply.protocol;
                    let level = if reply.error.is_some() { Best::Error } else { Best::Answer };
                    (level, reply.error.unwrap_or_default())
                }
                Reaction::Accepted => (Best::Accepted, "no greeting".to_owned()),
                Reaction::Silence(reason) | Reaction::HeldUp(reason) => (Best::Nothing, reason),
                Reaction::Unasked => continue,
            };

            let is_silent = level == Best::Nothing;
            let is_expected_to_react = *best > level || request.protocol != Protocol::Unknown;
            if (is_silent && is_expected_to_react) || (*best == Best::Answer && level < *best) {
                faults.push((is_silent, format!("{request}: {problem}")));
            }
            *best = level.max(*best);
        }

        if let Some(worst) = faults.into_iter().max_by_key(|(is_silent, _)| *is_silent) {
            return Err(worst);
        }
        Ok(match self.ports.iter().map(|(_, best)| *best).max() {
            Some(Best::Answer) => Answering::Answers,
            Some(Best::Error) => Answering::OnlyErrors,
            Some(Best::Accepted) => Answering::Accepts,
            Some(Best::Nothing) | None => Answering::NotChecked,
        })
    }

    fn is_confirmed(&self, now: Instant) -> bool {
        let Some(fault) = &self.fault else { return false };
        if let Some(end) = self.warm_up_ends() {
            return end <= now;
        }

        let is_declared = self.check().is_some() && self.standing == Standing::Serving;
        let patience = if is_declared { self.patience() } else { RETRY };
        let is_repeated = fault.attempts > 1 || is_declared;
        is_repeated && fault.since + patience + self.excused <= now
    }

    /// Whether the latest attempt has found it silent, and the reason, if that attempt has failed.
    pub(super) fn last_failure(&self) -> Option<(bool, &str)> {
        self.fault.as_ref().map(|fault| (fault.is_silent, fault.reason.as_str()))
    }

    /// The reason for which its monitor has to fail.
    pub(super) fn monitor_failure(&self, now: Instant) -> Option<&str> {
        let counts = self.check().is_some() && self.standing != Standing::Untried;
        let (_, reason) = self.last_failure()?;
        (counts && self.is_confirmed(now)).then_some(reason)
    }

    /// Whether a good monitor says nothing, because the server has yet to answer, or has stopped to.
    pub(super) fn is_in_doubt(&self) -> bool {
        self.fault.is_some() || (self.check().is_some() && self.warm_up_ends().is_some())
    }
}

/// An error says whether the server was silent, and has the reason.
type Verdict = Result<Answering, (bool, String)>;

fn judge_declared(check: &Check, reactions: Vec<Reaction>) -> Verdict {
    let failed = |is_silent: bool, reason: String| match check {
        Check::Request(request) => Err((is_silent, format!("its check with {request}: {reason}"))),
        Check::Command(_) => Err((is_silent, format!("the command of its check: {reason}"))),
    };
    match reactions.into_iter().next() {
        Some(Reaction::Answer(reply)) => match reply.error {
            Some(error) => failed(false, error),
            None => Ok(Answering::Answers),
        },
        Some(Reaction::Accepted) => Ok(Answering::Accepts),
        Some(Reaction::Silence(reason) | Reaction::HeldUp(reason)) => failed(true, reason),
        Some(Reaction::Unasked) | None => Ok(Answering::NotChecked),
    }
}
