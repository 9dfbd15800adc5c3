//! What a failover drill asks of the members.

use serde::{Deserialize, Serialize};

/// The longest cut, in seconds. It outlasts the detection and the fence of any usual cluster.
pub const CUT_MAX_S: u64 = 300;

/// Delivered to all members at most once, so a restarted node never repeats a fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    /// Until [`Order::StepEnds`], the incidents that begin on these nodes belong to the drill.
    StepBegins {
        nodes: Vec<String>,
    },
    StepEnds,
    Cause {
        node: String,
        fault: Fault,
    },
    /// From a node that still runs, although this device has confirmed the fence of a drill.
    Outlived {
        node: String,
        device: String,
    },
    /// What the drill has shown of the services, in the order of its steps.
    Found(Vec<crm_readiness::DrillFinding>),
}

/// What a node does to itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fault {
    /// It kills the main process of a resource, which is given by its name in the executor.
    Kill { resource: String },
    /// Its daemon drops the traffic with the other members and the witness. Nothing on the host is changed, so the cut
    /// also ends with the daemon.
    Cut { seconds: u64 },
}
