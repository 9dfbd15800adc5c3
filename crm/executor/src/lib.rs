//! The executor of one node: calls agents, one at a time per resource, and repeats recurring operations at
//! their interval.
//!
//! Pure: it neither starts processes nor reads a clock. It starts a run with [`Effect::Run`], kills it with
//! [`Effect::Kill`], and receives the result as [`Input::Finished`].
//!
//! Invariants:
//! - at most one agent runs for a resource at any time;
//! - every [`Input::Execute`] is answered by exactly one [`Effect::Report`] (a recurring operation reports
//!   its first run and every later change of its result; any other run is an [`Effect::Unchanged`] or
//!   [`Effect::Tolerated`]);
//! - a run that exceeds its timeout is killed once, and reported as timed out however its process exits. For a
//!   built-in agent or a unit, delays from an overloaded host extend the timeout, by at most [`Operation::allowance`];
//! - a stop of a unit or container that times out is followed by one forced stop, if a fence would follow;
//! - an operation whose agent could not be asked is repeated within its timeout. No report has
//!   [`Status::CouldNotAsk`];
//! - a resource's start parameters are persisted before its agent is called, and are used for its stop;
//! - an agent with an invalid name is never called;
//! - a stop that the agent refuses fails only if the resource may be active (`activity.rs`).

#![forbid(unsafe_code)]

mod activity;
mod agent;
pub mod environment;
pub mod packages;
mod queue;
mod started;

use std::collections::BTreeMap;
use std::time::Duration;

use cib_model::not_ready::Lack;
use membership_base::Instant;
use serde::{Deserialize, Serialize};

pub use queue::{Executor, Suspect, ends_monitors};
pub use started::{OWN_PARAMS, Started, StartedWith};

/// OCF exit codes (OCF Resource Agent API 1.1, "Return codes").
pub mod code {
    pub use cib_model::exit::{
        DEGRADED, DEGRADED_PROMOTED, ERROR, FAILED_PROMOTED as PROMOTED_FAILED,
        INVALID_PARAM as ARGS, NOT_CONFIGURED, NOT_INSTALLED, NOT_RUNNING, OK, PROMOTED,
        UNIMPLEMENTED,
    };
}

/// The most by which overload extends a timeout; see [`Operation::allowance`].
const OVERLOAD_ALLOWANCE: Duration = Duration::from_secs(120);

/// Identifies an agent.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Agent {
    /// `ocf`, `systemd`, `stonith`, `lsb` or `service`.
    pub class: String,
    /// The provider, for `ocf`.
    pub provider: Option<String>,
    pub name: String,
}

/// A requested operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// The resource's id, as the agent sees it.
    pub resource: String,
    /// `start`, `stop`, `monitor`, `promote`, `demote`, `notify`, …
    pub action: String,
    /// Interval in milliseconds, 0 to run once.
    pub interval_ms: u64,
    /// Timeout of one run in milliseconds.
    pub timeout_ms: u64,
    /// Delay before the first run in milliseconds.
    pub start_delay_ms: u64,
    pub agent: Agent,
    /// Parameters and meta-attributes, passed in the agent's environment.
    pub params: Vec<(String, String)>,
    /// The requester's tag, returned with the result.
    pub tag: String,
}

impl Operation {
    /// Whether this is a probe that a node has started itself, outside any transition. Its
    /// transition key then ends with an empty DC id.
    pub fn is_unplanned_probe(&self) -> bool {
        self.action == "monitor" && self.interval_ms == 0 && self.tag.trim_end().ends_with(':')
    }

    /// Whether this is the probe or start of a unit, with which its timeouts are read.
    pub fn precedes_use_of_unit(&self) -> bool {
        let is_probe = self.action == "monitor" && self.interval_ms == 0;
        self.agent.may_be_unit() && (is_probe || self.action == "start")
    }

    /// Whether this operation can make the resource active or promoted.
    pub fn may_activate(&self) -> bool {
        matches!(self.action.as_str(), "start" | "promote" | "migrate_from")
    }

    /// The most by which an overloaded host can extend this operation's timeout. It is zero except
    /// for built-in agents, and for units, which wait for systemd's reloads. All others keep Pacemaker's timeouts.
    pub fn allowance(&self) -> Duration {
        let is_built_in = self.agent.provider.as_deref() == Some(environment::NATIVE_PROVIDER);
        let is_unit = matches!(self.agent.class.as_str(), "systemd" | "service");
        if is_built_in || is_unit { OVERLOAD_ALLOWANCE } else { Duration::ZERO }
    }

    /// The longest time from the request to the result, in milliseconds, not counting any wait
    /// behind other operations of the resource.
    pub fn limit_ms(&self) -> u64 {
        let allowance_ms = (self.allowance() + self.forced_stop_time()).as_secs() * 1000;
        self.timeout_ms.saturating_add(self.start_delay_ms).saturating_add(allowance_ms)
    }

    /// Whether `on-fail` asks for something other than a restart.
    pub fn has_own_failure_policy(&self) -> bool {
        self.params.iter().any(|(name, value)| {
            name == "CRM_meta_on_fail" && !matches!(value.as_str(), "restart" | "restart-container")
        })
    }

    /// Whether this operation applies new parameters to a running resource. Before OCF 1.1, `reload` did
    /// that.
    pub fn is_reload(&self) -> bool {
        matches!(self.action.as_str(), "reload-agent" | "reload")
    }
}

/// Execution status of a run, independent of the agent's exit code. Corresponds to `op-status` in the CIB.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Status {
    /// The agent ran and returned an exit code.
    Done,
    /// The recurring operation was cancelled.
    Cancelled,
    TimedOut,
    /// The agent could not be spawned, or was killed.
    Error,
    /// The agent is not installed.
    NotInstalled,
    /// The host was short of processes, memory or descriptors, so the result says nothing about the resource.
    /// Only a driver gives this to its executor, so it is in no message; see [`Outcome::settled`].
    #[serde(skip)]
    CouldNotAsk(Attempt),
}

/// How far the call of an agent got during a shortage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attempt {
    /// The agent was not executed.
    NotBegun,
    /// It has run without success, and its own commands may have failed to start.
    Disturbed,
}

impl Status {
    /// The number in `op-status`.
    pub fn number(self) -> i32 {
        match self {
            Status::Done => 0,
            Status::Cancelled => 1,
            Status::TimedOut => 2,
            Status::Error | Status::CouldNotAsk(_) => 4,
            Status::NotInstalled => 7,
        }
    }
}

/// The result of one run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    pub status: Status,
    /// The OCF exit code.
    pub code: i32,
    /// The reason given by the agent or the driver; empty if there is none.
    pub reason: String,
    /// The agent's standard output, truncated to a sane length.
    pub output: String,
}

impl Outcome {
    /// A run that ended with `code` and no further information.
    pub fn done(code: i32) -> Outcome {
        Outcome { status: Status::Done, code, reason: String::new(), output: String::new() }
    }

    /// The prerequisite that the host is missing, if the agent gave that as the cause of its failure.
    pub fn lack(&self) -> Option<Lack> {
        if !matches!(self.status, Status::Done | Status::Error) || self.code == code::OK {
            return None;
        }
        Lack::in_output(&self.output)
    }

    /// The outcome that counts if the agent is not asked again.
    #[must_use]
    pub fn settled(self) -> Outcome {
        let status = match self.status {
            Status::CouldNotAsk(Attempt::NotBegun) => Status::Error,
            Status::CouldNotAsk(Attempt::Disturbed) => Status::Done,
            status => status,
        };
        Outcome { status, ..self }
    }

    /// A run that failed outside the agent.
    pub fn broken(status: Status, code: i32, reason: impl Into<String>) -> Outcome {
        Outcome { status, code, reason: reason.into(), output: String::new() }
    }
}

/// The report of a result to the controller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub operation: Operation,
    /// The number of the call on this node, starting at 1.
    pub call: u32,
    pub outcome: Outcome,
    pub started: Instant,
    /// Execution time.
    pub ran: Duration,
    /// Time spent in the resource's queue.
    pub queued: Duration,
}

/// Identifies one run of an agent; never reused on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RunId(pub u64);

/// Inputs of the executor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// Execute this operation.
    Execute(Operation),
    /// Cancel the recurring operation `action` with this interval. With interval 0, cancel a queued one-shot
    /// operation.
    Cancel {
        resource: String,
        action: String,
        interval_ms: u64,
        /// The tag of the cancellation itself.
        tag: String,
    },
    /// Forget the resource: its recurring operations end without a report.
    Forget { resource: String },
    /// An operator has deleted the resource's history. If the next probe finds the resource running with the
    /// configured parameters, they replace the start parameters.
    Refresh { resource: String },
    /// A run has ended.
    Finished { run: RunId, outcome: Outcome },
    /// The resource's agent has spent this time waiting for a processor, or for a slow but working
    /// disk. Its timeout is extended by that time; see [`Operation::allowance`].
    HeldUp { resource: String, time: Duration },
    /// Announces an inbound migration: the resource may arrive with this operation's parameters.
    Expect(Operation),
    /// A node was lost, possibly temporarily. Queued migrations to it end without calling their agents.
    TargetLost { node: String },
    /// The peers consider this node down. Stop every started resource, execute nothing else, and finish with
    /// [`Effect::AllStopped`].
    StopAll {
        /// Parameters that the cluster adds to each call, such as the node name.
        added: Vec<(String, String)>,
    },
    /// An external event suggests a failure. Run the affected recurring monitors immediately, rate-limited to
    /// one such run per monitor every two seconds.
    CheckNow(Suspect),
    /// The definition with which the resource is starting was rolled back. Kill the start now
    /// instead of waiting for its timeout.
    AbortStart { resource: String },
    /// Report this operation as failed without calling an agent.
    Fail { operation: Operation, reason: String },
}

/// Effects for the driver to execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Call the agent; [`Input::Finished`] is always expected.
    Run {
        run: RunId,
        operation: Operation,
        /// Start parameters to persist, as for [`Effect::Keep`], before the agent is called. If that fails,
        /// the run ends with an error and the agent is not called.
        keep: Option<StartedWith>,
    },
    /// Store or delete a resource's start parameters. The storage must survive a daemon restart but not a
    /// reboot; a restarted daemon is given the stored values.
    Keep {
        resource: String,
        /// The start parameters; `None` once the resource has stopped.
        with: Option<StartedWith>,
    },
    /// Kill the run's process group; [`Input::Finished`] is still expected.
    Kill { run: RunId },
    /// A result for the controller.
    Report(Report),
    /// A recurring operation returned the same result as before.
    Unchanged(Report),
    /// A recurring monitor has failed, and is retried before the failure is reported; see
    /// [`Executor::allow_retries`].
    Tolerated(Report),
    /// A recurring operation that has reported before will not run again. The report has its last exit
    /// code, and the status [`Status::Cancelled`].
    Retired(Report),
    /// [`Input::StopAll`] has completed; no more agents will be called.
    AllStopped {
        /// Resources that may still be running because their stops have failed.
        left: Vec<String>,
    },
    /// An operation has ended, as requested by the cancellation with this tag.
    Cancelled {
        /// The cancelled operation as originally requested; `None` if there was none.
        operation: Option<Operation>,
        /// The cancellation's tag.
        tag: String,
    },
}

/// Identifies a recurring operation: resource, action and interval in milliseconds.
type RecurringKey = (String, String, u64);
type RecurringTable = BTreeMap<RecurringKey, queue::Recurring>;
