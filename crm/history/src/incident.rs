//! The incident log: the events from which tools reconstruct failures and their recovery.
//!
//! Each event has one author and never changes, so replicas merge by set union. [`Replica`] records and
//! exchanges events. The types are stored and sent between nodes: add new variants at the end.

mod active;
mod filter;
mod replica;
mod retention;
mod serving;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

use crate::Reason;
pub use active::{active_on, is_settled_on, monitored, running_history};
pub use replica::{BYTES_MAX, EVENTS_MAX, Effect, Input, Message, Replica, View};
pub use serving::{Finding, PARTLY_SERVED, SERVE};

/// The action of a failed [`Operation`] without a resource: a running node has to leave, for the failure's reason.
pub const HOST: &str = "host";

/// The action of a failed [`Operation`] for a probe that has found a second copy. Its reason names the other node.
pub const SECOND_COPY: &str = "second-copy";

/// The action of a failed [`Operation`] that stands for all operations of a resource in a crash loop. It has the latest
/// failure, and the number of failures so far in `interval_ms`.
pub const CRASH_LOOP: &str = "crash-loop";

/// The action of the [`Operation`] that ends a crash loop. `interval_ms` is the number of failures, and `ran_ms` says
/// for how long the resource has been running there; it is zero if the resource was stopped.
pub const CRASH_LOOP_END: &str = "crash-loop-end";

/// The actions of the [`Operation`]s without a resource that mark a step of a failover drill. The first has the nodes
/// concerned in `node`, separated by spaces.
pub const DRILL_STEP: &str = "drill-step";
pub const DRILL_STEP_END: &str = "drill-step-end";

/// Stands for the resource in a [`Kind::Output`] whose lines say what its author was short of. The id of a resource that
/// has failed may follow, so that each has a rate limit of its own.
pub const SHORTAGE: &str = "#shortage ";

/// Maximum number of log lines of each source in an event.
pub const LINES_MAX: usize = 30;
/// Maximum length of such a line, in bytes.
pub const LINE_BYTES_MAX: usize = 300;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Milliseconds since the epoch, by the clock that the members share; in release 0.5.0 and before, by the
    /// author's.
    pub at_ms: u64,
    /// The node that recorded the event.
    pub author: String,
    /// Orders an author's events within one millisecond.
    pub sequence: u64,
    pub kind: Kind,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// A new membership, with the nodes that are no longer in it and the resources that were active there. A
    /// loss has the time at which the nodes fell silent; in release 0.4.0 and before, that of the view.
    Members {
        members: Vec<String>,
        quorate: bool,
        left: Vec<(String, Vec<Active>)>,
    },
    /// The DC's assessment of an absent node: whether it shut down, and why it was declared lost.
    Outage {
        node: String,
        announced: bool,
        lost: Option<Reason>,
    },
    /// Fencing was requested, by a client or (`None`) by the cluster.
    FenceBegun {
        node: String,
        client: Option<String>,
        active: Vec<Active>,
    },
    /// Fencing has ended. A success without a device is an operator's confirmation.
    FenceEnded {
        node: String,
        device: Option<String>,
        error: Option<String>,
    },
    Operation(Operation),
    TransitionBegun {
        id: String,
    },
    TransitionEnded {
        id: String,
        complete: bool,
    },
    /// The author's daemon has started after an unclean exit; with the end of the previous daemon's log.
    Restarted {
        after: UncleanExit,
        lines: Vec<String>,
    },
    /// The last output of a resource that failed on the author.
    Output {
        resource: String,
        lines: Vec<String>,
    },
}

/// How the previous daemon of a node ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum UncleanExit {
    /// The host was reset or lost power.
    HostReset,
    /// The daemon crashed or was killed, while the host kept running.
    Crash,
    /// The daemon exited because of an error.
    Error,
}

/// A resource that is active on a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Active {
    pub resource: String,
    /// Whether this is a clone instance.
    pub instance: bool,
    pub promoted: bool,
}

/// An operation that failed, changed a resource's role, or found the resource running.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    pub node: String,
    pub resource: String,
    pub action: String,
    pub interval_ms: u64,
    pub ran_ms: u64,
    /// Whether the resource is a clone instance.
    pub instance: bool,
    /// Whether a monitor found the resource promoted or, if it failed, expected that.
    pub promoted: bool,
    /// Whether the resource is a fence device.
    pub device: bool,
    pub failure: Option<Failure>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The agent's exit code.
    pub code: i32,
    pub timed_out: bool,
    /// The exit reason; may be empty.
    pub reason: String,
}

impl Operation {
    pub fn marks_drill(&self) -> bool {
        matches!(&*self.action, DRILL_STEP | DRILL_STEP_END)
    }
}

impl Event {
    /// Approximate size in bytes, the same on every node.
    fn size(&self) -> usize {
        let of_active = |all: &[Active]| all.iter().map(|a| a.resource.len() + 48).sum::<usize>();
        256 + match &self.kind {
            Kind::Members { left, .. } => left.iter().map(|(_, active)| of_active(active)).sum(),
            Kind::FenceBegun { active, .. } => of_active(active),
            Kind::FenceEnded { error: Some(reason), .. }
            | Kind::Operation(Operation { failure: Some(Failure { reason, .. }), .. }) => {
                reason.len()
            }
            Kind::Restarted { lines, .. } | Kind::Output { lines, .. } => {
                lines.iter().map(String::len).sum()
            }
            _ => 0,
        }
    }
}
