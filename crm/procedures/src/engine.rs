//! Advances a procedure of any kind: applies the guard and the time limits, and turns a failure into an undo.

use std::time::Duration;

use cib_model::redaction;
use cib_store::Operation;
use crm_api::Request;
use membership_base::Instant;
use membership_base::mutant::{Mutant, mutant};

use crate::claims::Claims;
use crate::edit::{self, NOTHING};
pub use crate::guard::BRIEF_WAIT_S;
use crate::guard::{self, Objection};
use crate::observation::Observation;
use crate::progress::{Progress, State};
use crate::record::{self, Intent, Record};
use crate::step::{Action, Age, Cause, Failure, Step};

/// A DC that finds an older record undoes it: nobody expects its next disruption any more.
const RECORD_AGE_MAX_S: i64 = 3600;
/// The record of a long step is written again at this age, so that the next DC does not take it for outdated.
const RENEWAL_AGE_S: i64 = 600;
/// The most time that stops can add to one wait. Each stop has its timeout, but a resource may be stopped again and again.
const STOPS_MAX: Duration = Duration::from_secs(86_400);
/// Maximum length of the reason for a failure, in characters. It may quote servers and agents.
const REASON_MAX: usize = 2000;

/// All that the driver of a procedure keeps in memory.
#[derive(Clone, Copy, Debug)]
pub struct Timer {
    /// The number of steps and whether they are being undone, and since when.
    position: Option<((usize, bool), Instant)>,
    /// Since when the procedure has been stalled or objected to.
    stuck_since: Option<Instant>,
    /// The step whose request this driver has sent.
    requested: usize,
    /// For how long resources have been stopping during this step, and since when one still is.
    stopping: (Duration, Option<Instant>),
}

impl Timer {
    pub const NEW: Timer =
        Timer { position: None, stuck_since: None, requested: 0, stopping: (Duration::ZERO, None) };

    /// Call when the request of a record's latest step has been sent.
    pub fn note_request(&mut self, steps: usize) {
        self.requested = steps;
    }

    fn age(&mut self, record: &Record, now: Instant) -> Age {
        let position = (record.steps, record.failure.is_some());
        let since = match self.position {
            Some((known, since)) if known == position => since,
            _ => {
                self.position = Some((position, now));
                self.stuck_since = None;
                self.stopping = (Duration::ZERO, None);
                now
            }
        };
        Age { elapsed: now.since(since), is_inherited: self.requested != record.steps }
    }

    /// The time that this step has spent waiting for stops. A stop cannot be called off, and its service has said
    /// how long it may take, so that time does not count against the step's limit.
    fn time_in_stops(&mut self, is_stopping: bool, now: Instant) -> Duration {
        let (mut total, since) = self.stopping;
        if let Some(since) = since {
            total = STOPS_MAX.min(total + now.since(since));
        }
        self.stopping = (total, is_stopping.then_some(now));
        total
    }

    fn is_stuck_for(&mut self, limit_s: u64, now: Instant) -> bool {
        now.since(*self.stuck_since.get_or_insert(now)) >= Duration::from_secs(limit_s)
    }
}

#[derive(Clone, Debug)]
pub enum Decision {
    Wait,
    /// Store the record together with the edit, and then send the requests.
    Continue {
        record: Box<Record>,
        edit: Operation,
        requests: Vec<Request>,
    },
    End(Box<Progress>),
}

impl Decision {
    fn store(record: Record) -> Decision {
        Decision::Continue { record: Box::new(record), edit: NOTHING, requests: Vec::new() }
    }
}

/// The objections to the first step, so that a client can refuse or wait before anything is stored.
///
/// # Errors
/// If the procedure would fail at once.
pub fn first_objections(
    intent: &Intent,
    seen: &Observation<'_>,
) -> Result<Vec<Objection>, Failure> {
    match intent.work.clone().kind_mut().step(seen, Age::default())? {
        Step::Act(action) => Ok(objections(intent, &action, seen)),
        _ => Ok(Vec::new()),
    }
}

/// Decides the next step. If the decision is lost, the next call makes it again.
pub fn advance(
    record: &Record,
    seen: &Observation<'_>,
    timer: &mut Timer,
    now: Instant,
) -> Decision {
    if record.failure.is_none() && timer.position.is_none() && is_outdated(record, seen) {
        let reason = "it was interrupted for too long, or its record is from a saved configuration";
        return fail(record, Cause::Cancelled.because(reason));
    }

    match decide(record, seen, timer, now) {
        Ok(Decision::Wait) if age_s(record, seen) > RENEWAL_AGE_S && record.steps > 0 => {
            Decision::store(record.clone())
        }
        Ok(decision) => decision,
        Err(failure) if record.failure.is_none() => fail(record, failure),
        Err(failure) => end(record, &failure.reason),
    }
}

fn is_outdated(record: &Record, seen: &Observation<'_>) -> bool {
    let has_ended = record::results(&seen.facts.cib).any(|result| result.id == record.id);
    // The record has the time of the former DC, or if it is new, that of the client's node.
    let spread_s = cib_model::clock_offset::spread_s(seen.facts.cib.root());
    let least_age_s = age_s(record, seen).saturating_sub(spread_s);
    has_ended || (record.steps > 0 && least_age_s > RECORD_AGE_MAX_S)
}

fn age_s(record: &Record, seen: &Observation<'_>) -> i64 {
    seen.facts.now.seconds.saturating_sub(record.written_s)
}

fn decide(
    record: &Record,
    seen: &Observation<'_>,
    timer: &mut Timer,
    now: Instant,
) -> Result<Decision, Failure> {
    let age = timer.age(record, now);
    let mut next = record.clone();
    let kind = next.intent.work.kind_mut();
    let waits_for_stops = !kind.limits_stops();
    let step = match &record.failure {
        None => kind.step(seen, age)?,
        Some(_) if kind.is_new() || mutant(Mutant::NoUndo) => Step::Done(String::new()),
        Some(failure) => kind.undo(seen, age, failure)?,
    };

    match step {
        Step::Done(observed) => Ok(end(record, &observed)),
        Step::Wait { limit_s, failure } => {
            timer.stuck_since = None;
            let is_stopping = waits_for_stops && seen.stopping().is_some();
            let waited = age.elapsed.saturating_sub(timer.time_in_stops(is_stopping, now));
            if waited >= Duration::from_secs(limit_s) {
                return Err(failure);
            }
            Ok(Decision::Wait)
        }
        Step::Stalled { limit_s, failure } => {
            if timer.is_stuck_for(limit_s, now) {
                return Err(failure);
            }
            Ok(Decision::Wait)
        }
        Step::Act(action) => {
            let mut objections = objections(&record.intent, &action, seen);
            if record.has_partial_view {
                guard::conceal_protections(&mut objections);
            }
            if !objections.is_empty() {
                return wait_or_refuse(record, &objections, timer, now);
            }
            take(next, *action, seen)
        }
    }
}

fn objections(intent: &Intent, action: &Action, seen: &Observation<'_>) -> Vec<Objection> {
    let Some(disruption) = &action.disruption else { return Vec::new() };
    let mut objections = seen.guard.objections(disruption);
    if intent.is_forced {
        objections.retain(|objection| !objection.yields_to_force());
    }
    objections
}

fn wait_or_refuse(
    record: &Record,
    objections: &[Objection],
    timer: &mut Timer,
    now: Instant,
) -> Result<Decision, Failure> {
    let mut limit_s = record.intent.max_wait_s;
    if objections.iter().all(Objection::is_brief) {
        limit_s = limit_s.max(BRIEF_WAIT_S);
    }
    if !objections.iter().all(Objection::may_pass) || timer.is_stuck_for(limit_s, now) {
        return Err(Cause::Refused.because(guard::refusal(objections)));
    }

    let waiting = Some(guard::listed(objections));
    if waiting == record.waiting {
        return Ok(Decision::Wait);
    }
    Ok(Decision::store(Record { waiting, ..record.clone() }))
}

fn take(mut next: Record, action: Action, seen: &Observation<'_>) -> Result<Decision, Failure> {
    let cib = &seen.facts.cib;
    let Action { note, disruption, mut edit, requests } = action;

    // The store would reject an invalid edit each time, and the procedure would never end.
    if edit != NOTHING {
        let invalid =
            |problem| Cause::Invalid.because(format!("the CIB cannot be changed: {problem}"));
        let edited = edit::after(cib, &edit).map_err(|error| invalid(error.to_string()))?;
        if let Some(problem) = cib_schema::validate(&edited).first()
            && cib_schema::validate(cib).is_empty()
        {
            return Err(invalid(problem.to_string()));
        }
    }

    // Holds and running instances are in the status, so the check is valid for this version only.
    if disruption.is_some() && seen.guard.has_protections() {
        edit = edit::if_same_status(cib, edit);
    }

    next.add_step(note);
    Ok(Decision::Continue { record: Box::new(next), edit, requests })
}

fn fail(record: &Record, failure: Failure) -> Decision {
    let failure = Some(failure.cause.because(presentable(&failure.reason)));
    Decision::store(Record { failure, waiting: None, ..record.clone() })
}

/// `observed` describes the state in which the procedure leaves the cluster.
fn end(record: &Record, observed: &str) -> Decision {
    let observed = presentable(observed);
    let (state, summary) = match &record.failure {
        None => (State::Succeeded, observed),
        Some(failure) if observed.is_empty() => (State::Failed, failure.reason.clone()),
        Some(failure) => (State::Failed, format!("{}; {observed}", failure.reason)),
    };
    Decision::End(Box::new(Progress {
        state,
        summary,
        claims: Claims::default(),
        waiting: None,
        remedy: String::new(),
        ..record.progress()
    }))
}

fn presentable(text: &str) -> String {
    let masked = redaction::output(&[], text);
    masked.chars().map(|c| if c.is_control() { ' ' } else { c }).take(REASON_MAX).collect()
}
