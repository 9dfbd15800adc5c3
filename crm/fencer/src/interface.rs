//! Inputs, effects and peer messages of the fencer.

use std::collections::BTreeMap;
use std::time::Duration;

use common_disks::SharedDisks;
use crm_graph::FenceAction;
use membership_base::Incarnation;
use serde::{Deserialize, Serialize};

use crate::device::Configuration;
use crate::readiness::{Check, Readiness};
use crate::record::{Cause, OperationId, Record};

/// Messages between fencers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Requests an operation; the owner starts it when this is delivered.
    Begin {
        id: OperationId,
        /// The node to fence.
        target: String,
        action: FenceAction,
        /// The incarnation of the target's daemon, if known.
        incarnation: Option<Incarnation>,
        /// The requesting client.
        client: String,
        /// Timeout of one agent run in milliseconds, unless the device sets one.
        timeout_ms: u64,
        /// The target was missing; do not fence it if it has rejoined by now.
        unless_returned: bool,
        /// See [`Input::Request`].
        delay_ms: Option<u64>,
    },
    /// The owner asks a member to run an agent.
    Run {
        id: OperationId,
        /// The owner's number for this attempt.
        attempt: u64,
        /// The member that runs the agent.
        executor: String,
        device: String,
        action: FenceAction,
        /// The node to be fenced.
        target: String,
        timeout_ms: u64,
    },
    /// The answer to [`Message::Run`].
    Ran {
        id: OperationId,
        attempt: u64,
        /// `None` on success.
        error: Option<AgentFailure>,
    },
    /// The operation is over; sent by its owner.
    End(Record),
    /// The requester withdraws the operation, which is cancelled if no agent has run yet.
    Withdraw { id: OperationId },
    /// An operator confirms that the node is down.
    Confirm {
        /// Id of the resulting history entry.
        id: OperationId,
        target: String,
        /// The incarnation of the target's daemon, if known.
        incarnation: Option<Incarnation>,
        /// The confirming client.
        client: String,
        /// The time, in seconds since the epoch.
        at_s: u64,
    },
    /// State transfer to new members: finished operations, followed by the pending ones that a new request
    /// would be merged with.
    History(Vec<Record>),
    /// Delete finished operations from the history.
    Forget {
        /// The node; `None` for all.
        target: Option<String>,
    },
    /// The owner asks a member to check whether a device can fence the target.
    Ask {
        id: OperationId,
        /// The member that queries the device.
        executor: String,
        device: String,
        /// The node to be fenced.
        target: String,
    },
    /// The answer to [`Message::Ask`].
    Answer {
        id: OperationId,
        device: String,
        /// Whether the device can fence the target, or the error of the query.
        covers: Result<bool, String>,
    },
    /// The sender claims this device for verification. The first claim wins, and other members wait.
    Verify { device: String },
    /// The sender releases its device. The results replace its earlier ones for the same devices and nodes.
    Verified(Vec<Check>),
    /// The system UUID of the sender's host.
    SystemUuid(String),
    /// A device has powered a node back on after fencing, so no takeover is needed.
    PoweredOn { target: String, device: String },
    /// The target has rejoined: the member that runs an agent for this operation ends it.
    Recall { id: OperationId },
    /// A device has rejected the credentials of a check, or may have. No member tries again for a while.
    LoginRejected { device: String, reason: String },
}

impl Message {
    /// The first version of the node protocol that supports this message.
    pub fn since(&self) -> u8 {
        match self {
            Message::SystemUuid(_) | Message::PoweredOn { .. } => 12,
            Message::Recall { .. } => 15,
            Message::LoginRejected { .. } => 16,
            _ => 10,
        }
    }

    /// Whether fencing works without this message. An optional message is never waited for, and is dropped
    /// while the node is no member.
    pub fn is_optional(&self) -> bool {
        matches!(self, Message::SystemUuid(_) | Message::PoweredOn { .. })
    }
}

/// Identifies one agent run of this fencer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RunId(pub u64);

/// What this member knows about a remote node that is up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemoteContact {
    /// It answers on this member's connection.
    Answering,
    /// It has stopped doing so.
    Silent,
    /// Another member has the connection, so this one cannot tell whether the node is running.
    Elsewhere,
}

/// Inputs of the fencer.
#[derive(Clone, Debug)]
pub enum Input {
    /// The wall clock has changed: milliseconds since the epoch at the origin of the machine's
    /// clock.
    Clock(u64),
    /// The devices and levels from the CIB.
    Configure(Configuration),
    /// A new membership, as node names.
    View(Vec<String>),
    /// The remote nodes that are up, without guest nodes.
    Remotes(BTreeMap<String, RemoteContact>),
    /// Members outside this node's transitional set. They may have restarted, so operations that they own are
    /// abandoned, their unfencing attempts are cancelled, and a later request to fence one of them does not
    /// refer to the incarnation that an in-flight operation may have terminated.
    Newcomers(Vec<String>),
    /// A member has connected to a remote node (in total order). Operations already in flight do not cover
    /// anything that runs there from now on.
    Returned {
        target: String,
    },
    /// A member has sent its join message. Without `has_rebooted`, it has the resources of an earlier daemon.
    Joined {
        node: String,
        incarnation: Incarnation,
        has_rebooted: bool,
    },
    /// A message in the total order, with its sender's name.
    Delivered(String, Message),
    /// Fence this node. The result comes as [`Effect::Ended`] with the same `ticket`.
    Request {
        /// Request id chosen by the caller.
        ticket: u64,
        /// The node to fence.
        target: String,
        action: FenceAction,
        /// The incarnation of the target's daemon, if known.
        incarnation: Option<Incarnation>,
        /// The requesting client.
        client: String,
        /// Timeout of one agent run in milliseconds, unless the device sets one.
        timeout_ms: u64,
        /// If the target is missing, do not fence it if it rejoins before the operation begins. The request
        /// may have been delayed until a new membership formed.
        unless_returned: bool,
        /// Milliseconds to wait before the first device is used, in addition to its own delay. `None`
        /// disables all delays, including those configured for devices.
        delay_ms: Option<u64>,
    },
    /// Withdraw a request. The operation is cancelled if no agent has run and it has no other requester.
    /// Either way, the request is answered when the operation ends.
    Withdraw {
        ticket: u64,
    },
    /// An operator confirms that the node is down.
    Confirm {
        target: String,
        /// The incarnation of the target's daemon, if known.
        incarnation: Option<Incarnation>,
        /// The confirming client.
        client: String,
    },
    /// Delete finished operations from the history, on all members.
    Forget {
        /// The node; `None` for all.
        target: Option<String>,
    },
    /// These nodes are running: discard the earlier queries of their power state.
    Running(Vec<String>),
    /// Query the power state of a missing node. If devices that can be trusted report it as off,
    /// [`Effect::PoweredOff`] follows.
    CheckPower {
        target: String,
        /// Time after which the result is no longer needed.
        timeout_ms: u64,
    },
    /// An agent's run has ended.
    Finished {
        run: RunId,
        /// The agent's standard output, or the failure.
        result: Result<String, AgentFailure>,
    },
    /// Sets the device verification interval; `None` disables verification.
    VerifyEvery(Option<Duration>),
    /// Like [`Message::LoginRejected`], for the start or monitor of a device's resource.
    LoginRejected {
        device: String,
        reason: String,
    },
    /// The start or monitor of a device's resource has failed with this error, which is no certain rejection.
    AgentFailed {
        member: String,
        device: String,
        reason: String,
    },
    /// An operator wants all devices to be tried now, including those that have rejected a login.
    Recheck,
    /// All members replace a secret of this resource, which may be a device.
    SecretChanged {
        resource: String,
    },
    /// The start or monitor of a device's resource has failed on some member.
    DeviceFailed {
        device: String,
    },
    /// What each node has last announced.
    Disks(BTreeMap<String, SharedDisks>),
    Standing(Standing),
}

/// This node's position in the cluster, as far as its disks depend on it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// Until its first view, a node cannot announce its disks, and so leaves them alone.
    pub has_joined: bool,
    /// This partition has quorum, and no other one can fence this node.
    pub is_unrivalled: bool,
    pub is_unfenced: bool,
    /// `fencing-timeout`.
    pub timeout_ms: u64,
}

/// A failed fence agent run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentFailure {
    /// The exit status, if the agent exited normally. `status` exits with 2 if the target is off.
    pub code: Option<i32>,
    pub cause: Cause,
    /// The agent's error message, or a description of the failure.
    pub reason: String,
}

impl From<String> for AgentFailure {
    fn from(reason: String) -> AgentFailure {
        AgentFailure { code: None, cause: Cause::Refused, reason }
    }
}

/// Effects for the driver to execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Broadcast this message.
    Broadcast(Message),
    /// Run a fence agent with these options on its standard input; [`Input::Finished`] is expected.
    Run {
        run: RunId,
        /// The device's id; empty for a metadata call.
        device: String,
        agent: String,
        /// The options, including `action`, in this order.
        options: Vec<(String, String)>,
        /// Timeout in milliseconds, after which the driver kills the agent and reports an error.
        timeout_ms: u64,
    },
    /// The devices of a missing node report it as off.
    PoweredOff { target: String },
    /// Fencing may have revoked this node's storage access, so the node no longer counts as unfenced.
    LockedOut { target: String },
    /// Another partition has removed this node's key, so it counts as fenced there.
    Preempted { disk: String },
    /// Store this in the node's attribute [`crate::KEY_ATTRIBUTE`].
    RecordKey(u64),
    /// Store `devices` in the target's attribute [`crate::REFUSED_ATTRIBUTE`].
    RecordRefusals { target: String, devices: String },
    /// An operation has ended, regardless of which node requested it.
    Ended {
        /// Tickets of the local requests that this operation answers.
        tickets: Vec<u64>,
        record: Record,
        /// The target rejoined from another view while the operation was in flight, so the operation may have
        /// terminated an earlier incarnation and does not cover the current one.
        outdated: bool,
    },
    /// Log message about the progress of an operation.
    Log(String),
    /// The fence readiness of these members has changed.
    Readiness(Vec<Readiness>),
    /// End the agent of this run; [`Input::Finished`] is still expected.
    EndRun { run: RunId },
}
