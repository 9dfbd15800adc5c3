//! What a fencer is told, what it asks its driver to do, and what fencers tell each other.

use std::time::Duration;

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
        /// Its number.
        id: OperationId,
        /// The node to fence.
        target: String,
        /// The action.
        action: String,
        /// The incarnation of the target's daemon, if known.
        incarnation: Option<Incarnation>,
        /// Who requests it.
        client: String,
        /// Timeout of one agent run in milliseconds, unless the device sets one.
        timeout_ms: u64,
        /// The target was missing, and is not to be fenced if it has returned by now.
        unless_returned: bool,
        /// See [`Input::Request`].
        delay_ms: Option<u64>,
    },
    /// The owner asks a member to run an agent.
    Run {
        /// The operation.
        id: OperationId,
        /// The owner's number for this attempt.
        attempt: u64,
        /// The member that should run it.
        executor: String,
        /// The device.
        device: String,
        /// The device's action.
        action: String,
        /// The node to be fenced.
        target: String,
        /// The timeout in milliseconds.
        timeout_ms: u64,
    },
    /// The answer to [`Message::Run`].
    Ran {
        /// The operation.
        id: OperationId,
        /// The attempt.
        attempt: u64,
        /// `None` if the device confirmed it.
        error: Option<AgentFailure>,
    },
    /// The operation is over; sent by its owner.
    End(Record),
    /// The requester no longer needs it: it ends if nothing has been done yet.
    Withdraw {
        /// Its number.
        id: OperationId,
    },
    /// An operator confirms that the node is down.
    Confirm {
        /// The id of the history entry for it.
        id: OperationId,
        /// The node.
        target: String,
        /// The incarnation of its daemon, if known.
        incarnation: Option<Incarnation>,
        /// Who confirmed it.
        client: String,
        /// The time, in seconds since the epoch.
        at_s: u64,
    },
    /// Operations, for members that have just joined: finished ones, then those in progress that a
    /// new request would be merged with.
    History(Vec<Record>),
    /// Delete finished operations from the history.
    Forget {
        /// The node; `None` for all.
        target: Option<String>,
    },
    /// The owner asks a member to find out whether a device can fence the target.
    Ask {
        /// The operation.
        id: OperationId,
        /// The member that should do it.
        executor: String,
        /// The device.
        device: String,
        /// The node to be fenced.
        target: String,
    },
    /// The answer to [`Message::Ask`].
    Answer {
        /// The operation.
        id: OperationId,
        /// The device.
        device: String,
        /// Whether it can, or why it did not say.
        covers: Result<bool, String>,
    },
    /// The sender is about to verify that it can use this device. Of several members, the first one
    /// does, and the others wait.
    Verify {
        /// The device.
        device: String,
    },
    /// The sender has finished with its device. What it says replaces what it said about the same
    /// devices and nodes.
    Verified(Vec<Check>),
    /// The system UUID of the sender's host.
    SystemUuid(String),
    /// A device has switched a node on again after a fence, so nobody has to take that over.
    PoweredOn {
        /// The node.
        target: String,
        /// The device.
        device: String,
    },
}

impl Message {
    /// The first version of the node protocol that has it.
    pub fn since(&self) -> u8 {
        match self {
            Message::SystemUuid(_) | Message::PoweredOn { .. } => 12,
            _ => 10,
        }
    }

    /// Whether fencing works without it: nothing waits for it, and it is dropped if a member could not read it.
    pub fn is_optional(&self) -> bool {
        matches!(self, Message::SystemUuid(_) | Message::PoweredOn { .. })
    }
}

/// The number of one agent run of this fencer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RunId(pub u64);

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
    /// Members that did not come with this node from the previous view: they may have been
    /// restarted, so operations that they directed are abandoned, their part in unfencing a node is
    /// given up, and a later request to fence one of them does not refer to the incarnation that an
    /// operation in progress may have ended.
    Newcomers(Vec<String>),
    /// A member has connected to a remote node, in the total order: an operation in progress says
    /// nothing about what runs there from now on.
    Returned {
        /// The remote node.
        target: String,
    },
    /// A message in the total order, with its sender's name.
    Delivered(String, Message),
    /// Fence this node. The result comes as [`Effect::Ended`] with the same `ticket`.
    Request {
        /// The caller's number for it.
        ticket: u64,
        /// The node to fence.
        target: String,
        /// `reboot`, `off` or `on`.
        action: String,
        /// The incarnation of the target's daemon, if known.
        incarnation: Option<Incarnation>,
        /// Who requests it.
        client: String,
        /// Timeout of one agent run in milliseconds, unless the device sets one.
        timeout_ms: u64,
        /// If the target is missing, it is not to be fenced should it return before the operation
        /// begins: the request may have waited for a new membership.
        unless_returned: bool,
        /// Milliseconds to wait before the first device is used, in addition to its own delay.
        /// `None`: without any delay, whatever the devices say.
        delay_ms: Option<u64>,
    },
    /// A request is no longer needed: its operation ends if nothing has been done yet and nobody
    /// else has requested it. In either case the end of the operation answers it.
    Withdraw {
        /// The request.
        ticket: u64,
    },
    /// An operator confirms that the node is down.
    Confirm {
        /// The node.
        target: String,
        /// The incarnation of its daemon, if known.
        incarnation: Option<Incarnation>,
        /// Who confirmed it.
        client: String,
    },
    /// Delete finished operations from the history, on all members.
    Forget {
        /// The node; `None` for all.
        target: Option<String>,
    },
    /// A node is missing: ask its devices whether it is off. If they say so,
    /// [`Effect::PoweredOff`] follows.
    CheckPower {
        /// The node.
        target: String,
        /// When the answer no longer matters, in milliseconds.
        timeout_ms: u64,
    },
    /// An agent's run has ended.
    Finished {
        /// The run.
        run: RunId,
        /// The agent's standard output, or why it did not succeed.
        result: Result<String, AgentFailure>,
    },
    /// How often to verify that the devices can be used; `None` for never.
    VerifyEvery(Option<Duration>),
}

/// Why a fence agent did not succeed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentFailure {
    /// Its exit status, if it ended by itself. `status` ends with 2 if the target is off.
    pub code: Option<i32>,
    /// In which way it failed.
    pub cause: Cause,
    /// What it said, or what went wrong.
    pub reason: String,
}

impl From<String> for AgentFailure {
    fn from(reason: String) -> AgentFailure {
        AgentFailure { code: None, cause: Cause::Refused, reason }
    }
}

/// Effects for the driver to carry out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Broadcast this message.
    Broadcast(Message),
    /// Run a fence agent with these options on its standard input; [`Input::Finished`] is expected.
    Run {
        /// The run's number.
        run: RunId,
        /// The device's id; empty if the agent is only asked for its metadata.
        device: String,
        /// The agent's name.
        agent: String,
        /// The options, including `action`, in this order.
        options: Vec<(String, String)>,
        /// Timeout in milliseconds, after which the driver kills the agent and reports an error.
        timeout_ms: u64,
    },
    /// The devices of a missing node say that it is off.
    PoweredOff {
        /// The node.
        target: String,
    },
    /// A fence may have cut this node off from its storage, so it no longer counts as unfenced.
    LockedOut {
        /// The node.
        target: String,
    },
    /// An operation has ended, whoever requested it.
    Ended {
        /// The tickets of this node's requests that are answered by it.
        tickets: Vec<u64>,
        /// Its result.
        record: Record,
        /// The target rejoined from another view while the operation was in progress, so it may
        /// have ended an earlier incarnation and says nothing about the current one.
        outdated: bool,
    },
    /// A line for the log, about the progress of an operation.
    Log(String),
    /// These members can no longer be fenced by the others, or can again.
    Readiness(Vec<Readiness>),
    /// Kill the agent of this run, which only reads a state or powers a node on; [`Input::Finished`] is still expected.
    EndRun {
        /// The run's number.
        run: RunId,
    },
}
