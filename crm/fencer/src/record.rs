//! Entries of the fencing history.

use membership_base::Incarnation;
use serde::{Deserialize, Serialize};

/// The client of an `on` that should have completed a reboot.
pub(crate) const POWER_ON_CLIENT: &str = "power-on-after-reboot";

/// An operation's id, unique in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct OperationId {
    /// The node that directs it.
    pub owner: String,
    /// The incarnation of the requesting daemon.
    pub incarnation: Incarnation,
    /// The asking node's name.
    pub asked_by: String,
    /// Counter of that node's requests.
    pub number: u64,
}

/// The state of an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    /// In progress.
    Pending,
    /// The device confirmed it.
    Done,
    /// No device confirmed it, for this reason.
    Failed(String),
}

/// In which way something has failed: programs tell these apart by the exit status of a tool.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// There was nothing that could do it: no device, or not its agent.
    Missing,
    /// It took too long.
    TimedOut,
    /// Anything else.
    Refused,
}

/// One entry of the fencing history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// Which operation.
    pub id: OperationId,
    /// The node that was to be fenced.
    pub target: String,
    /// `reboot`, `off` or `on`.
    pub action: String,
    /// The incarnation of the target's daemon that is to be fenced; `None` if unknown.
    pub incarnation: Option<Incarnation>,
    /// Who requested it: a daemon or a tool.
    pub client: String,
    /// How it stands.
    pub state: State,
    /// In which way it has failed; `None` unless it has.
    pub cause: Option<Cause>,
    /// The device that confirmed it, or that was tried last.
    pub device: Option<String>,
    /// The node whose agent run was decisive.
    pub executor: Option<String>,
    /// When it ended (or began, while pending), by its owner's clock, in seconds since the epoch.
    pub at_s: u64,
}

impl Record {
    /// Whether it says that a node was fenced for a reboot, and has stayed off.
    pub fn is_failed_power_on(&self) -> bool {
        self.action == "on"
            && self.client == POWER_ON_CLIENT
            && matches!(self.state, State::Failed(_))
    }

    /// What an operator is told if [`Record::is_failed_power_on`].
    pub fn left_off(&self) -> Option<String> {
        let State::Failed(reason) = &self.state else { return None };
        self.is_failed_power_on().then(|| {
            format!(
                "Node {} was fenced, but could not be powered on again: {reason}. Recovery is not affected. Power it \
                 on with its BMC or its power button.",
                self.target
            )
        })
    }

    /// How it has ended, for the log.
    pub(crate) fn summary(&self) -> String {
        let Record { target, action, client, .. } = self;
        let by = self.executor.as_deref().unwrap_or("anyone");
        let result = match &self.state {
            State::Pending => "in progress",
            State::Done => "OK",
            State::Failed(reason) => reason,
        };
        format!("Operation '{action}' targeting {target} by {by} for {client}: {result}")
    }
}
