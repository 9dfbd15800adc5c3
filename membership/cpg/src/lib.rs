//! Closed process groups, compatible with Corosync's `libcpg`.
//!
//! Processes on any node join groups by name. All members of a group receive the same messages and membership
//! changes in the ring's total order.
//!
//! [`Groups`] is one node's state machine. Its inputs are ring deliveries and local client requests; its
//! [`Effect`]s are ring broadcasts and client notifications.
//!
//! After a merge, nodes from different rings do not know each other's processes, so each member broadcasts a
//! list of its own. Until the last list is delivered, at the same point in the order on all nodes, groups
//! continue unchanged: messages reach only processes on nodes from the same previous ring. A merge therefore
//! blocks no sender, and no process receives a message from a sender whose join it has not seen. If nodes
//! were only lost, no lists are needed, because the survivors have identical state.

#![forbid(unsafe_code)]

mod flow_control;
mod groups;
mod message;

pub use groups::{Effect, Groups, Refusal};
pub use message::{Message, Name, is_data};

use membership_base::NodeId;

/// Maximum processes per group. Clients allocate arrays of this size (`CPG_MEMBERS_MAX`).
pub const MEMBERS_MAX: usize = 128;

/// A local client connection. It belongs to at most one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientId(pub u64);

/// A process on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Process {
    pub node: NodeId,
    pub pid: u32,
}

/// The ring id shown to clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RingId {
    /// The ring's representative.
    pub node: NodeId,
    /// Ring sequence number.
    pub seq: u64,
}

/// Why a process joined or left a group. The values match `cpg_reason_t`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u32)]
pub enum Reason {
    Joined = 1,
    Left = 2,
    /// The process's node was lost.
    NodeDown = 3,
    /// The process's node joined the ring.
    NodeUp = 4,
    /// The process exited or lost its connection to the daemon.
    ProcessDown = 5,
}
