//! History of configuration changes, requests and transitions.
//!
//! Every node passes the [`Fact`]s that it receives in the ring's total order to its [`Recorder`], so the
//! nodes' histories agree. The recorder turns them into [`Entry`]s, which a driver stores. All members
//! already receive changes and operation results; the DC additionally broadcasts the cause and the end of
//! each transition ([`Note`]).
//!
//! The history is informational. No cluster decision depends on it, so it may be written late, and the last
//! entries may be missing after a power loss.

#![forbid(unsafe_code)]

pub mod files;
pub mod incident;
pub mod missed;
mod outage;
mod recorder;
mod request;

use std::fmt;
use std::sync::Arc;

use cib_xml::Doc;
use serde::{Deserialize, Serialize};

pub use outage::{Absence, DeclaredLost, Reason};
pub use recorder::Recorder;
pub use request::{Request, ticket_actions};

/// Maximum patchset size in an entry, in bytes of XML. Larger changes are recorded without their patchset.
pub const PATCH_MAX: usize = 1 << 20;
/// Maximum number of results in the entry of one transition; further ones are counted.
pub const ACTIONS_MAX: usize = 4096;

/// Globally unique transition id: the transition number and the DC's UUID.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransitionId {
    /// The number, as in transition keys.
    pub number: u32,
    /// The DC's UUID, as in transition keys.
    pub dc: String,
}

impl TransitionId {
    /// The transition that requested the operation with this key
    /// (`ACTION:TRANSITION:EXPECTED:UUID`), and the expected exit code.
    pub fn of_key(key: &str) -> Option<(TransitionId, i32)> {
        let mut parts = key.splitn(4, ':').skip(1);
        let number = parts.next()?.parse().ok()?;
        let expected = parts.next()?.parse().ok()?;
        Some((TransitionId { number, dc: parts.next()?.to_owned() }, expected))
    }
}

impl fmt::Display for TransitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let run: String = self.dc.chars().take(4).collect();
        write!(f, "{}-{run}", self.number)
    }
}

/// The DC's broadcast about a transition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Note {
    Begun {
        id: TransitionId,
        /// Human-readable cause.
        reason: String,
        /// The number of actions, without pseudo-actions.
        planned: u32,
        /// The scheduler input file on the DC, if one was saved.
        input: Option<String>,
    },
    Ended {
        id: TransitionId,
        outcome: Outcome,
        /// The abort reason, if any.
        why: Option<String>,
        /// The number of actions that were not started, including pseudo-actions.
        left: u32,
    },
}

/// How a transition ended, in Pacemaker's terms.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    /// All actions completed.
    Complete,
    /// Aborted in favour of a new plan.
    Stopped,
    /// The remaining actions depended on an action outside the transition.
    Terminated,
    /// The DC was lost.
    Lost,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Outcome::Complete => "Complete",
            Outcome::Stopped => "Stopped",
            Outcome::Terminated => "Terminated",
            Outcome::Lost => "Lost",
        })
    }
}

/// A change of the CIB as received by a node.
#[derive(Clone, Debug)]
pub struct Changed {
    /// The version before.
    pub from: String,
    /// The version after.
    pub to: String,
    pub patch: Arc<Doc>,
    /// The originating node.
    pub node: String,
    /// The requester; `None` if the CIB was synchronized from `node`.
    pub asked: Option<Asked>,
}

/// The requester of a change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Asked {
    pub user: String,
    /// The client program.
    pub client: String,
    /// The program's command, if known.
    pub command: String,
    /// The operation's name, such as `cib_modify`.
    pub operation: String,
}

/// Inputs of the recorder.
#[derive(Clone, Debug)]
pub enum Fact {
    /// The configuration changed.
    Changed(Changed),
    /// The current configuration; only used after facts were lost.
    Configuration(Arc<Doc>),
    /// A message from the DC about a transition.
    Note {
        /// The DC's name.
        dc: String,
        note: Note,
    },
    /// An operation has ended on a node.
    Result {
        /// The transition key.
        key: String,
        action: Action,
    },
    /// Fencing has ended.
    Fenced(Action),
    /// A node outage has begun or been updated.
    Absence(Absence),
    /// A user has asked for an action.
    Requested(Request),
    /// This many facts were lost.
    Lost(u64),
    /// An input of the incident log, which the recorder ignores.
    Incident(incident::Input),
}

/// A history entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub enum Entry {
    /// A change of the configuration.
    Change(Change),
    /// A transition that has ended.
    Transition(Transition),
    /// A node outage. A later entry may update the same outage.
    Absence(Absence),
    /// A user has asked for an action that is no change of the configuration.
    Request(Request),
    /// A gap: this many facts could not be recorded.
    Gap {
        /// Wall-clock milliseconds since the epoch.
        at_ms: u64,
        lost: u64,
    },
}

impl Entry {
    /// Time of the entry (the start, for a transition or an outage), in wall-clock milliseconds since the
    /// epoch.
    pub fn at_ms(&self) -> u64 {
        match self {
            Entry::Change(change) => change.at_ms,
            Entry::Transition(transition) => transition.at_ms,
            Entry::Absence(absence) => absence.since_ms,
            Entry::Request(request) => request.at_ms,
            Entry::Gap { at_ms, .. } => *at_ms,
        }
    }

    /// Whether the entry is kept when its file is condensed. Only transitions without a fence are not: a resource
    /// that keeps failing causes thousands of them in a night.
    pub fn is_lasting(&self) -> bool {
        match self {
            Entry::Transition(transition) => {
                transition.actions.iter().any(|action| action.resource.is_empty())
            }
            Entry::Change(_) | Entry::Absence(_) | Entry::Request(_) | Entry::Gap { .. } => true,
        }
    }

    /// The entry's id; `None` for outages and gaps.
    pub fn id(&self) -> Option<&str> {
        match self {
            Entry::Change(change) => Some(&change.id),
            Entry::Transition(transition) => Some(&transition.id),
            Entry::Request(request) => Some(&request.id),
            Entry::Absence(_) | Entry::Gap { .. } => None,
        }
    }
}

/// A change of the configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// `ADMIN_EPOCH.EPOCH` of the resulting configuration.
    pub id: String,
    /// Wall-clock milliseconds since the epoch.
    pub at_ms: u64,
    /// The version before.
    pub from: String,
    /// The version after.
    pub to: String,
    /// The requesting user.
    pub user: String,
    /// The client program.
    pub client: String,
    /// The program's command, if known.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub command: String,
    /// The operation's name, such as `cib_modify`; `taken over` for another member's CIB that won
    /// when partitions merged.
    pub operation: String,
    /// The originating node.
    pub node: String,
    /// The names of the old and new schema, if they differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema: Option<(String, String)>,
    /// The patchset, restricted to the configuration; `None` if it was too large.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub patch: Option<String>,
    /// The reverse patchset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reverse: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transition {
    /// The transition number and the first part of the DC's UUID.
    pub id: String,
    /// Start time in wall-clock milliseconds since the epoch.
    pub at_ms: u64,
    pub ended_ms: u64,
    /// The DC's name.
    pub dc: String,
    /// Human-readable cause.
    pub reason: String,
    /// The id of the last configuration change before the transition.
    pub configuration: String,
    /// The scheduler input file on the DC, if one was saved.
    pub input: Option<String>,
    pub outcome: Outcome,
    /// The abort reason, if any.
    pub why: Option<String>,
    /// Number of planned actions, excluding pseudo-actions.
    pub planned: u32,
    /// The number of actions that were not started, including pseudo-actions.
    pub left: u32,
    /// The actions that ended since the previous transition, followed by those that ended during this one.
    pub actions: Vec<Action>,
    /// The number of further results, which are not recorded.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub further: u64,
}

fn is_false(flag: &bool) -> bool {
    !flag
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// A finished operation or fence.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Action {
    /// End time in wall-clock milliseconds since the epoch.
    pub at_ms: u64,
    pub node: String,
    /// The resource; empty for a fence.
    pub resource: String,
    /// `start`, `monitor`, …; for a fence `reboot`, `off` or `on`.
    pub action: String,
    /// The interval in milliseconds, 0 if it runs once.
    pub interval_ms: u64,
    /// Execution time, if known.
    pub ran_ms: Option<u64>,
    /// The exit code, for an operation.
    pub code: Option<i32>,
    /// Whether the result was as expected.
    pub good: bool,
    /// Whether an earlier transition requested the action.
    #[serde(default, skip_serializing_if = "is_false")]
    pub earlier: bool,
    /// Details: an exit reason, or the device that confirmed a fence.
    pub text: String,
}

impl Action {
    /// The resource state found by a successful probe; `None` for any other action.
    pub fn finding(&self) -> Option<&'static str> {
        finding(&self.action, self.interval_ms, self.code?)
    }

    /// Whether the action failed. An unexpected probe result is not a failure.
    pub fn has_failed(&self) -> bool {
        !self.good && self.finding().is_none()
    }
}

/// Maps a probe's OCF exit code to the resource state; `None` if the probe failed or the action is not a
/// probe.
pub fn finding(action: &str, interval_ms: u64, code: i32) -> Option<&'static str> {
    match code {
        _ if (action, interval_ms) != ("monitor", 0) => None,
        0 | 190 => Some("running"),
        5 => Some("not installed"),
        7 => Some("stopped"),
        8 | 191 => Some("promoted"),
        _ => None,
    }
}
