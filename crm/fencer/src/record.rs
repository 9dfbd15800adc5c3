//! Entries of the fencing history.

use cib_model::{WATCHDOG_AGENT, WATCHDOG_DEVICE};
use crm_graph::{FenceAction, Proof};
use membership_base::Incarnation;
use serde::{Deserialize, Serialize};

use crate::device::listens_for_dumps;

/// The device name recorded for a manual confirmation, as in Pacemaker.
pub(crate) const MANUAL: &str = "manual_ack";
/// The client name of the `on` that completes a reboot.
pub(crate) const POWER_ON_CLIENT: &str = "power-on-after-reboot";
/// The failure reason of an operation that its requester withdrew before any agent ran.
pub(crate) const WITHDRAWN: &str =
    "cancelled before any action was taken: fencing is no longer needed";
/// The failure reason of an operation whose missing target has come back.
pub(crate) const REJOINED: &str = "the node has rejoined";

/// What a successful fence rests on, by the device in its record. `agent` is that device's, if it is configured.
pub fn proof_by(device: Option<&str>, agent: Option<&str>) -> Proof {
    match (device, agent) {
        (None | Some(MANUAL), _) => Proof::Operator,
        (_, Some(WATCHDOG_AGENT)) | (Some(WATCHDOG_DEVICE), None) => Proof::Watchdog,
        (_, Some(agent)) if listens_for_dumps(agent) => Proof::CrashDump,
        _ => Proof::Device,
    }
}

/// An operation's id, unique in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct OperationId {
    /// The node that coordinates the operation.
    pub owner: String,
    /// The incarnation of the requesting daemon.
    pub incarnation: Incarnation,
    /// The requesting node's name.
    pub asked_by: String,
    /// Counter of that node's requests.
    pub number: u64,
}

/// The state of an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    /// In progress.
    Pending,
    /// Confirmed by a device.
    Done,
    /// Failed, with the reason.
    Failed(String),
}

/// Kind of failure; determines the exit status of tools.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// No device, or its agent is not installed.
    Missing,
    TimedOut,
    /// Any other failure.
    Refused,
}

/// One entry of the fencing history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    pub id: OperationId,
    /// The node that was to be fenced.
    pub target: String,
    pub action: FenceAction,
    /// The incarnation of the target's daemon that is to be fenced; `None` if unknown.
    pub incarnation: Option<Incarnation>,
    /// The requesting daemon or tool.
    pub client: String,
    pub state: State,
    /// `None` unless the operation has failed.
    pub cause: Option<Cause>,
    /// The device that confirmed the operation, or that was tried last.
    pub device: Option<String>,
    /// The node whose agent run was decisive.
    pub executor: Option<String>,
    /// End time (start time while pending) by the owner's clock, in seconds since the epoch.
    pub at_s: u64,
}

impl Record {
    /// Whether the operation was cancelled before any agent ran, so that it says nothing about its target.
    pub fn is_withdrawn(&self) -> bool {
        matches!(&self.state, State::Failed(reason) if reason == WITHDRAWN)
    }

    /// Whether the operation was given up because its target came back. That says nothing about a later loss.
    pub fn has_target_rejoined(&self) -> bool {
        matches!(&self.state, State::Failed(reason) if reason == REJOINED)
    }

    /// Whether the node was fenced for a reboot but could not be powered back on.
    pub fn is_failed_power_on(&self) -> bool {
        self.action == FenceAction::On
            && self.client == POWER_ON_CLIENT
            && matches!(self.state, State::Failed(_))
    }

    /// The operator message if [`Record::is_failed_power_on`].
    pub fn left_off(&self) -> Option<String> {
        let State::Failed(reason) = &self.state else { return None };
        if !self.is_failed_power_on() {
            return None;
        }
        Some(format!(
            "Node {} was fenced, but could not be powered on again: {reason}. Recovery is not affected. Power it \
             on with its BMC or its power button.",
            self.target
        ))
    }

    /// Whether the action cuts its target off, as opposed to unfencing it or powering it on.
    pub(crate) fn is_fencing(&self) -> bool {
        self.action.cuts_off()
    }

    /// Whether the result comes from a device, and not from an operator or a refusal.
    pub(crate) fn is_by_device(&self) -> bool {
        self.device.as_deref().is_some_and(|device| device != MANUAL)
    }

    /// Log message for the result.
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
