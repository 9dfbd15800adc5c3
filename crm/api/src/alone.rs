//! Requests for stand-alone daemons: `pacemaker-fenced --stand-alone`, `pacemaker-attrd --stand-alone` and
//! `pacemaker-execd`. In a cluster, the CIB and the controller replace these requests.

pub use crm_executor::{Agent, Status};
use serde::{Deserialize, Serialize};

/// A request to a stand-alone daemon.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Fencer: add a device, or replace it.
    AddDevice {
        id: String,
        /// The fence agent's name.
        agent: String,
        params: Vec<(String, String)>,
    },
    /// Fencer: remove a device.
    RemoveDevice { id: String },
    /// Fencer: add devices to a level.
    AddLevel {
        /// A node's name, a pattern after `@`, or a node attribute as `NAME=VALUE`.
        target: String,
        index: u32,
        devices: Vec<String>,
    },
    /// Fencer: remove a level.
    RemoveLevel {
        /// As in [`Command::AddLevel`].
        target: String,
        index: u32,
    },
    /// Fencer: check whether a device responds.
    AskDevice {
        id: String,
        /// Timeout, unless the device sets its own.
        timeout_ms: u64,
    },
    /// Executor: send events from now on.
    Listen {
        /// Client id, see [`Call`].
        client: u32,
    },
    /// Executor: add a resource, or replace it.
    AddResource { id: String, agent: Agent },
    /// Executor: remove a resource if it exists.
    RemoveResource { id: String },
    /// Executor: return the agent of a resource.
    GetResource { id: String },
    /// Executor: execute an operation on a resource. Results are delivered as events.
    Execute(Box<Call>),
    /// Executor: cancel a recurring or queued operation.
    Cancel { resource: String, action: String, interval_ms: u64 },
}

/// An operation on a resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    pub resource: String,
    pub action: String,
    /// 0 for a one-shot operation.
    pub interval_ms: u64,
    /// Timeout of one run.
    pub timeout_ms: u64,
    /// Delay before the first run.
    pub start_delay_ms: u64,
    pub params: Vec<(String, String)>,
    /// The only client that receives the events; `None` for all clients.
    pub only: Option<u32>,
    /// Send events only when the result changes.
    pub changes: bool,
}

/// The reply to a [`Command`] that returns data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    Event(Event),
    /// The agent of a resource.
    Agent(Agent),
}

/// A resource event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    pub resource: String,
    pub kind: EventKind,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventKind {
    /// The resource was added.
    Added,
    /// The resource was removed.
    Removed,
    /// A run of an operation has ended.
    Executed {
        action: String,
        interval_ms: u64,
        /// The agent's exit code.
        code: i32,
        status: Status,
    },
}
