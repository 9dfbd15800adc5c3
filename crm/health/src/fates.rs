//! Why absent nodes count as down, and what pending fences are waiting for.

use std::fmt;

use crm_fencer::{Proof, State, proof_by};
use crm_scheduler::overview::{NodeSort, NodeView, Overview};
use serde::Serialize;

use crate::state::ClusterState;
use crate::time;

/// A member's fence is confirmed at about the time when it leaves, and the two times come from different clocks.
const SAME_OUTAGE_MS: u64 = 10_000;

/// A node that is known to run nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Down {
    pub node: String,
    pub proof: Proof,
    /// The device that has completed its fence.
    pub device: Option<String>,
}

impl Down {
    /// A node whose fence has succeeded with this device.
    pub fn after_fence(node: &str, device: Option<&str>, view: &Overview) -> Down {
        let resource = view.resources.iter().find(|rsc| Some(&*rsc.def.id) == device);
        let proof = proof_by(device, resource.and_then(|rsc| rsc.def.agent.as_deref()));
        let device = device.filter(|_| proof != Proof::Operator).map(str::to_owned);
        Down { node: node.to_owned(), proof, device }
    }
}

impl fmt::Display for Down {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is down: {}", self.node, self.proof.explanation(self.device.as_deref()))
    }
}

/// The absent nodes for which this member knows a proof.
pub fn down(cluster: &ClusterState) -> Vec<Down> {
    let absent = cluster.view.nodes.iter().filter(|node| !node.online && !node.unclean);
    absent.filter_map(|node| proof_of(cluster, node)).collect()
}

fn proof_of(cluster: &ClusterState, node: &NodeView) -> Option<Down> {
    let name = &*node.name;
    let outage = cluster.outages.iter().map(|away| &away.timeline).find(|away| away.node == name);
    if outage.is_some_and(|away| away.announced && away.fenced_ms.is_none()) {
        return Some(Down { node: name.to_owned(), proof: Proof::Recorded, device: None });
    }

    let mut fences = cluster.fences.iter().filter(|fence| fence.target == name);
    let Some(fence) = fences.rfind(|fence| fence.action.cuts_off() && fence.state == State::Done)
    else {
        // The history of fences was cleared, or has ended with the previous daemon.
        let is_recorded = outage.is_some_and(|away| away.fenced_ms.is_some());
        return is_recorded.then(|| Down {
            node: name.to_owned(),
            proof: Proof::Recorded,
            device: None,
        });
    };
    let is_current = match (node.sort, outage) {
        (NodeSort::Cluster, Some(away)) => {
            fence.at_s.saturating_mul(1000) >= away.since_ms.saturating_sub(SAME_OUTAGE_MS)
        }
        (NodeSort::Cluster, None) => true,
        (NodeSort::Remote | NodeSort::Guest, _) => node.was_fenced,
    };
    is_current.then(|| Down::after_fence(name, fence.device.as_deref(), &cluster.view))
}

/// Whether the target has rejoined during its fence, which is therefore not retried.
pub(crate) fn is_recalled(cluster: &ClusterState, target: &str) -> bool {
    let mut waits = cluster.fence_waits.iter();
    waits.any(|wait| wait.target == target && wait.awaited == crm_fencer::Awaited::SentCommand)
}

/// Continues "the fence waits for", with the latest end of each wait.
pub(crate) fn waits_of(cluster: &ClusterState, target: &str) -> Option<String> {
    let mut parts = Vec::new();
    for wait in cluster.fence_waits.iter().filter(|wait| wait.target == target) {
        let Some(until_ms) = wait.until_ms else {
            parts.push(wait.awaited.to_string());
            continue;
        };
        let left_s = until_ms.saturating_sub(cluster.now_ms).div_ceil(1000);
        let until = time::text(until_ms, cluster.now.offset);
        parts.push(format!("{} (at most {left_s} s, until {until})", wait.awaited));
    }
    (!parts.is_empty()).then(|| parts.join(", or for "))
}
