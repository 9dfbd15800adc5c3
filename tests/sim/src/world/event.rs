//! The simulator's events and their ordering by time.

use bytes::Bytes;
use cib_store::Version;
use crm_graph::Transition;
use crm_node::{AlertCallId, Exit, Input, Query, SecretJob};
use membership_base::{Instant, NodeId};

use super::fault::Fault;
use super::{bmc, remote_host, witness};

/// An event without its time.
pub(super) enum What {
    Boot(NodeId),
    /// The daemon feeds its watchdog about once a second.
    Watchdog(NodeId),
    Packet {
        to: NodeId,
        link: u8,
        bytes: Bytes,
    },
    /// The first node receives a port-unreachable reply from the second.
    PortClosed(NodeId, NodeId),
    Wake(NodeId),
    Resubmit(NodeId, u64),
    Persisted {
        host: NodeId,
        incarnation: u64,
        version: Version,
    },
    Secrets {
        host: NodeId,
        incarnation: u64,
        job: SecretJob,
    },
    /// A client's query is due to be answered.
    Asked {
        host: NodeId,
        incarnation: u64,
        client: u64,
        question: Query,
    },
    /// A slow host has finished reading its log for another host.
    LogRead {
        host: NodeId,
        incarnation: u64,
        input: Box<Input>,
    },
    /// A background job of a rolling update has ended.
    Finished {
        host: NodeId,
        incarnation: u64,
        input: Box<Input>,
    },
    /// A readiness job has ended.
    Checked {
        host: NodeId,
        incarnation: u64,
        input: Box<Input>,
    },
    Planned {
        host: NodeId,
        incarnation: u64,
        plan: u32,
        transition: Box<Transition>,
    },
    Agent {
        host: NodeId,
        incarnation: u64,
        run: crm_executor::RunId,
        operation: crm_executor::Operation,
    },
    AgentDone {
        host: NodeId,
        incarnation: u64,
        run: crm_executor::RunId,
        fails: bool,
    },
    AgentKilled {
        host: NodeId,
        incarnation: u64,
        run: crm_executor::RunId,
    },
    PowerSwitched {
        host: NodeId,
        incarnation: u64,
        run: crm_fencer::RunId,
        action: String,
        target: NodeId,
    },
    FenceDone {
        host: NodeId,
        incarnation: u64,
        run: crm_fencer::RunId,
        action: String,
        target: NodeId,
    },
    /// The unfencing agent exits, or has returned its metadata.
    Unfenced {
        host: NodeId,
        incarnation: u64,
        run: crm_fencer::RunId,
        asked: bool,
    },
    /// The crash dump listener exits. Without a target, it returns its metadata.
    Listened {
        host: NodeId,
        incarnation: u64,
        run: crm_fencer::RunId,
        target: Option<NodeId>,
    },
    AlertDone {
        host: NodeId,
        incarnation: u64,
        call: AlertCallId,
        recipient: String,
    },
    /// A daemon exits after announcing its departure.
    End {
        host: NodeId,
        incarnation: u64,
        exit: Exit,
    },
    /// An event of a BMC or its agent.
    Bmc(bmc::Step),
    /// An agent sends a command to the disk array.
    Array(super::array::Call),
    /// An event of the witness or its connections.
    Witness(witness::Step),
    /// An event of the remote host or its connection.
    Far(remote_host::Step),
    Fault(Fault),
    Heal,
    Write,
}

impl What {
    /// Whether the event is also processed while a daemon on top of Corosync hangs.
    pub(super) fn is_for_ring(&self) -> bool {
        matches!(
            self,
            What::Packet { .. } | What::PortClosed(..) | What::Wake(_) | What::Resubmit(..)
        )
    }

    /// The affected host, whose events are deferred while it is paused.
    pub(super) fn host(&self) -> Option<NodeId> {
        match self {
            What::Packet { to: host, .. }
            | What::PortClosed(host, _)
            | What::Wake(host)
            | What::Resubmit(host, _)
            | What::Persisted { host, .. }
            | What::Secrets { host, .. }
            | What::Asked { host, .. }
            | What::LogRead { host, .. }
            | What::Finished { host, .. }
            | What::Checked { host, .. }
            | What::Planned { host, .. }
            | What::Agent { host, .. }
            | What::AgentDone { host, .. }
            | What::AgentKilled { host, .. }
            | What::PowerSwitched { host, .. }
            | What::Witness(witness::Step::Connect(host, _) | witness::Step::ToNode(host, _))
            | What::AlertDone { host, .. }
            | What::Unfenced { host, .. }
            | What::Listened { host, .. }
            | What::End { host, .. }
            | What::FenceDone { host, .. } => Some(*host),
            What::Bmc(step) => step.host(),
            What::Array(call) => Some(call.host),
            What::Witness(_) | What::Far(_) => None,
            What::Boot(_) | What::Watchdog(_) | What::Fault(_) | What::Heal | What::Write => None,
        }
    }
}

/// An event, ordered earliest first.
pub(super) struct Event {
    pub(super) at: Instant,
    pub(super) seq: u64,
    pub(super) what: What,
}

impl PartialEq for Event {
    fn eq(&self, other: &Self) -> bool {
        (self.at, self.seq) == (other.at, other.seq)
    }
}
impl Eq for Event {}
impl PartialOrd for Event {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for Event {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.seq).cmp(&(other.at, other.seq))
    }
}
