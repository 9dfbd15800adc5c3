//! The interface between a kind of procedure and the engine.

use std::collections::BTreeMap;
use std::time::Duration;

use cib_store::Operation;
use cib_xml::Doc;
use crm_api::Request;
use crm_api::secret::Place;
use membership_base::Feature;
use serde::{Deserialize, Serialize};

use crate::claims::Claims;
use crate::edit::NOTHING;
use crate::guard::Disruption;
use crate::observation::Observation;
use crate::task::Task;

const RESEND_AFTER: Duration = Duration::from_secs(10);
const RESENDS_MAX: u32 = 5;

/// What a kind of procedure decides. Its changes to `self` are kept only along with a [`Step::Act`] that is
/// taken.
pub trait Kind {
    /// The name in JSON output.
    fn name(&self) -> &'static str;

    /// A noun phrase, such as `restart of web`.
    fn title(&self) -> String;

    /// See [`Progress::subject`](crate::Progress::subject).
    fn subject(&self) -> Option<String> {
        None
    }

    fn claims(&self) -> Claims;

    /// Requests that the user must be allowed to make. The DC takes the steps with its own rights.
    fn rights(&self, cib: &Doc) -> Result<Vec<Request>, Failure>;

    /// What all members must support, for a kind that the previous release lacks.
    fn feature(&self) -> Option<Feature> {
        None
    }

    /// Whether no step has been taken. A client must not supply the state of later ones.
    fn is_new(&self) -> bool;

    /// Called once, before the record is stored.
    fn ordered_by(&mut self, _user: &str) {}

    /// The next step forward. After an error, only [`Kind::undo`] is called.
    fn step(&mut self, seen: &Observation<'_>, age: Age) -> Result<Step, Failure>;

    /// The next step back. It is not called for a new procedure, and an error ends it.
    fn undo(
        &mut self,
        seen: &Observation<'_>,
        age: Age,
        failure: &Failure,
    ) -> Result<Step, Failure>;

    /// Whether all changes have been made, and only their effect is awaited.
    fn is_applied(&self) -> bool {
        false
    }

    /// Whether its time limits include the stops of resources, because the user has chosen them for that.
    fn limits_stops(&self) -> bool {
        false
    }

    /// Measurements for the client, by name.
    fn figures(&self) -> BTreeMap<String, u64> {
        BTreeMap::new()
    }

    /// The tasks that it waits for.
    fn tasks(&self) -> Vec<Task> {
        Vec::new()
    }

    /// A bundle that it is stopping, and whose starts in flight are to be aborted.
    fn stopping(&self) -> Option<&str> {
        None
    }

    /// A bundle whose new definition it is trying, and whose starts are to fail as soon as they are unhealthy.
    fn on_trial(&self) -> Option<&str> {
        None
    }

    /// The secrets that it refers to. The resources may no longer, or not yet.
    fn secrets(&self) -> Vec<Place> {
        Vec::new()
    }
}

/// How long ago the last action was taken.
#[derive(Clone, Copy, Debug, Default)]
pub struct Age {
    /// A new DC counts from zero, so time without quorum does not count.
    pub elapsed: Duration,
    /// The DC that recorded the action may have failed before it sent the request.
    pub is_inherited: bool,
}

impl Age {
    /// Whether a request without any visible effect should be considered lost.
    pub fn suggests_lost_request(self) -> bool {
        self.is_inherited && self.elapsed >= RESEND_AFTER
    }

    /// Whether to repeat an idempotent request that has had no visible effect. It is lost if its node briefly
    /// leaves the ring.
    pub fn calls_for_resend(self, resends: u32) -> bool {
        resends < RESENDS_MAX && self.elapsed >= RESEND_AFTER
    }
}

pub enum Step {
    Act(Box<Action>),
    /// The cluster is at work. Fail if the last action is older than the limit.
    Wait {
        limit_s: u64,
        failure: Failure,
    },
    /// The cluster is at rest without the result. Fail if that lasts: an agent's attribute may be in flight.
    Stalled {
        limit_s: u64,
        failure: Failure,
    },
    /// With a description of the observed state.
    Done(String),
}

impl Step {
    /// Waits, and fails with "`what` within N s".
    pub fn wait(limit_s: u64, what: &str) -> Step {
        let failure = Cause::Timeout.because(format!("{what} within {limit_s} s"));
        Step::Wait { limit_s, failure }
    }

    pub fn stalled(reason: String) -> Step {
        Step::Stalled { limit_s: 3, failure: Cause::Failed.because(reason) }
    }
}

pub struct Action {
    /// Tells the user what is being done.
    pub note: String,
    /// What the guard must allow first.
    pub disruption: Option<Disruption>,
    /// Written together with the record.
    pub edit: Operation,
    /// Sent at most once, after that write. Their responses are ignored: the next step observes the effect.
    pub requests: Vec<Request>,
}

impl Action {
    pub fn new(note: impl Into<String>) -> Action {
        Action { note: note.into(), disruption: None, edit: NOTHING, requests: Vec::new() }
    }

    pub fn edit(self, edit: Operation) -> Action {
        Action { edit, ..self }
    }

    pub fn disruptive_edit(self, edit: Operation) -> Action {
        self.disrupts(Disruption::Change(edit.clone())).edit(edit)
    }

    pub fn request(self, request: Request) -> Action {
        Action { requests: vec![request], ..self }
    }

    pub fn disrupts(self, disruption: Disruption) -> Action {
        Action { disruption: Some(disruption), ..self }
    }
}

impl From<Action> for Step {
    fn from(action: Action) -> Step {
        Step::Act(Box::new(action))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub cause: Cause,
    pub reason: String,
}

/// Determines a client's exit status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    /// A step would not have been safe.
    Refused,
    /// The requested configuration does not work.
    Invalid,
    Timeout,
    Cancelled,
    #[serde(other)]
    Failed,
}

impl Cause {
    pub fn because(self, reason: impl Into<String>) -> Failure {
        Failure { cause: self, reason: reason.into() }
    }
}
