//! The executor of one node: calls agents, one at a time for each resource, and repeats recurring
//! operations at their interval.
//!
//! Pure: it neither starts processes nor reads a clock. It requests a run with [`Effect::Run`], its
//! end with [`Effect::Kill`], and learns the result from [`Input::Finished`].
//!
//! Invariants:
//! - at most one agent runs for a resource at any time;
//! - every [`Input::Execute`] is answered by exactly one [`Effect::Report`] (a recurring operation:
//!   by one for its first run and by one for every later change of its result; every other run is an
//!   [`Effect::Unchanged`]);
//! - a run that exceeds its time-out is killed once, and reported as timed out however its process
//!   ends;
//! - what a resource was started with is kept before its agent is called, and is what it is stopped
//!   with;
//! - an agent that cannot exist is never called;
//! - a stop that its agent refuses has failed only if the resource may be active (`activity.rs`).

#![forbid(unsafe_code)]

mod activity;
mod agent;
pub mod environment;
mod queue;
mod started;

use std::collections::BTreeMap;
use std::time::Duration;

use membership_base::Instant;
use serde::{Deserialize, Serialize};

pub use queue::{Executor, Suspect, ends_monitors};
pub use started::{OWN_PARAMS, Started, StartedWith};

/// OCF exit codes (OCF Resource Agent API 1.1, "Return codes").
pub mod code {
    /// The action succeeded; for a monitor: active.
    pub const OK: i32 = 0;
    /// Generic error.
    pub const ERROR: i32 = 1;
    /// Missing or invalid parameters.
    pub const ARGS: i32 = 2;
    /// The agent does not support the action.
    pub const UNIMPLEMENTED: i32 = 3;
    /// The agent, or software that it needs, is not installed.
    pub const NOT_INSTALLED: i32 = 5;
    /// The configuration is invalid.
    pub const NOT_CONFIGURED: i32 = 6;
    /// Cleanly stopped.
    pub const NOT_RUNNING: i32 = 7;
    /// Active in the promoted role.
    pub const PROMOTED: i32 = 8;
    /// Failed in the promoted role.
    pub const PROMOTED_FAILED: i32 = 9;
    /// Active, but in a condition that makes a failure more likely.
    pub const DEGRADED: i32 = 190;
    /// The same in the promoted role.
    pub const DEGRADED_PROMOTED: i32 = 191;
}

/// Identifies an agent.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Agent {
    /// `ocf`, `systemd`, `stonith`, `lsb` or `service`.
    pub class: String,
    /// The provider, for `ocf`.
    pub provider: Option<String>,
    /// The agent's name.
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
    /// The agent to call.
    pub agent: Agent,
    /// Parameters and meta-attributes, passed in the agent's environment.
    pub params: Vec<(String, String)>,
    /// The requester's tag, returned with the result.
    pub tag: String,
}

impl Operation {
    /// Whether the resource may be active, or promoted, because of it.
    pub fn may_activate(&self) -> bool {
        matches!(self.action.as_str(), "start" | "promote" | "migrate_from")
    }

    /// Whether it has the running resource use new parameters. Before OCF 1.1, `reload` did that.
    pub fn is_reload(&self) -> bool {
        matches!(self.action.as_str(), "reload-agent" | "reload")
    }
}

/// How a run ended, seen from outside the agent. The numbers are those of `op-status` in the CIB.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Status {
    /// The agent ran and returned an exit code.
    Done,
    /// The recurring operation was cancelled.
    Cancelled,
    /// It did not end in time.
    TimedOut,
    /// It could not be started, or was killed.
    Error,
    /// The agent is not installed.
    NotInstalled,
}

impl Status {
    /// The number in `op-status`.
    pub fn number(self) -> i32 {
        match self {
            Status::Done => 0,
            Status::Cancelled => 1,
            Status::TimedOut => 2,
            Status::Error => 4,
            Status::NotInstalled => 7,
        }
    }
}

/// The result of one run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    /// How it ended.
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

    /// A run that failed outside the agent.
    pub fn broken(status: Status, code: i32, reason: impl Into<String>) -> Outcome {
        Outcome { status, code, reason: reason.into(), output: String::new() }
    }
}

/// The report of a result to the controller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The requested operation.
    pub operation: Operation,
    /// The number of the call on this node, starting at 1.
    pub call: u32,
    /// Its result.
    pub outcome: Outcome,
    /// When the run began.
    pub started: Instant,
    /// How long it ran.
    pub ran: Duration,
    /// How long it had waited in the resource's queue.
    pub queued: Duration,
}

/// Identifies one run of an agent; never reused on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RunId(pub u64);

/// Inputs of the executor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// Carry out this operation.
    Execute(Operation),
    /// Stop the recurring operation `action` with this interval. With the interval 0, an operation
    /// that has yet to begin is not carried out.
    Cancel {
        /// The resource.
        resource: String,
        /// The action.
        action: String,
        /// Its interval in milliseconds.
        interval_ms: u64,
        /// The tag of the cancellation itself.
        tag: String,
    },
    /// Forget the resource: its recurring operations end without a report.
    Forget {
        /// The resource.
        resource: String,
    },
    /// An operator has deleted the resource's history: if the next probe finds it running with the
    /// configured parameters, these replace those of its start.
    Refresh {
        /// The resource.
        resource: String,
    },
    /// A run has ended.
    Finished {
        /// The run.
        run: RunId,
        /// Its outcome.
        outcome: Outcome,
    },
    /// A migration to this node begins: the resource may arrive with this operation's parameters.
    Expect(Operation),
    /// A node is lost, or was temporarily: migrations to it that have not begun end without calling
    /// their agents.
    TargetLost {
        /// The node's name.
        node: String,
    },
    /// The others consider this node down: from now on nothing is carried out but the stops of
    /// everything that was started, until [`Effect::AllStopped`].
    StopAll {
        /// What the cluster adds to the parameters of each call, such as the node's name.
        added: Vec<(String, String)>,
    },
    /// An external event suggests a failure: the recurring monitors that can tell run at once, but each
    /// at most every two seconds because of such events.
    CheckNow(Suspect),
    /// Report this operation as failed without calling an agent.
    Fail {
        /// The operation.
        operation: Operation,
        /// The reason.
        reason: String,
    },
}

/// Effects for the driver to carry out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Call the agent; [`Input::Finished`] is always expected.
    Run {
        /// The run's number.
        run: RunId,
        /// The operation with its parameters.
        operation: Operation,
        /// What has to be stored as with [`Effect::Keep`] before the agent is called. If that
        /// fails, the run ends with an error and the agent is not called.
        keep: Option<StartedWith>,
    },
    /// Store what a resource was started with, or delete it, in a place that outlives the daemon
    /// but not the host. A daemon restarted on the same host is given the stored values.
    Keep {
        /// The resource.
        resource: String,
        /// What it was started with; `None` once it has stopped.
        with: Option<StartedWith>,
    },
    /// Kill the run's process group; [`Input::Finished`] is still expected.
    Kill {
        /// Which run.
        run: RunId,
    },
    /// A result for the controller.
    Report(Report),
    /// A recurring operation has had the same result as before.
    Unchanged(Report),
    /// A recurring operation that has reported before will not run again. The report has its last exit
    /// code, and the status [`Status::Cancelled`].
    Retired(Report),
    /// The end of [`Input::StopAll`]: no agent is called any more.
    AllStopped {
        /// Resources that may still be running because their stops have failed.
        left: Vec<String>,
    },
    /// An operation has ended, as requested by the cancellation with this tag.
    Cancelled {
        /// The operation that ended, as it was requested; `None` if there was none.
        operation: Option<Operation>,
        /// The cancellation's tag.
        tag: String,
    },
}

/// Key of a recurring operation.
type RecurringKey = (String, String, u64);
type RecurringTable = BTreeMap<RecurringKey, queue::Recurring>;
