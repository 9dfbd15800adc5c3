//! A snapshot of the cluster state for the pages.

use admin_ops::Cluster;
use admin_ops::status::{self, Status};
use cib_model::parse_op_key;
use cib_xml::Doc;
use crm_api::Membership;
use crm_scheduler::overview::Overview;

use super::time::Timestamp;

pub(super) struct State {
    pub(super) status: Status,
    pub(super) view: Overview,
    pub(super) cib: Doc,
    /// This node's membership view, if visible to the user.
    pub(super) ring: Option<Membership>,
}

/// A resource's recent history.
pub(super) struct RecentHistory {
    /// When the resource entered its current state on this node.
    pub(super) since: Option<Timestamp>,
    /// The last failure.
    pub(super) failure: Option<String>,
}

impl State {
    /// Reads the state from the daemon.
    ///
    /// # Errors
    /// If the daemon is unreachable or rejects the request.
    pub(super) fn read(cluster: &mut Cluster) -> anyhow::Result<State> {
        let status = status::of(cluster)?;
        let ring = cluster.membership_if_allowed()?;
        let cib = cluster.cib()?;
        Ok(State { status, view: status::view_of(cib.clone()), cib, ring })
    }

    /// The number of working and total links to another node.
    pub(super) fn links(&self, node: &str) -> Option<(usize, usize)> {
        let peer = self.ring.as_ref()?.health.peers.iter().find(|peer| peer.name == node)?;
        Some((peer.links.iter().filter(|link| link.up).count(), peer.links.len()))
    }

    /// The history of the resource with this displayed id on its current nodes.
    pub(super) fn past(&self, id: &str, nodes: &[String]) -> RecentHistory {
        let name = |node: usize| &*self.view.nodes[node].name;
        let since = status::since(&self.view, id, |at| nodes.iter().any(|node| node == name(at)));
        let failures = self.view.failed.iter().filter_map(|failed| {
            let (rsc, action, _) = parse_op_key(failed.op.key()?)?;
            let own = rsc == id || rsc.split(':').next() == Some(id);
            own.then(|| (failed.op.last_rc_change().unwrap_or(0), action, name(failed.node)))
        });
        let failure = failures.max().map(|(at, action, node)| match at {
            0 => format!("{action} on {node}"),
            _ => format!("{action} on {node}, {} ago", Timestamp::of(at).ago),
        });
        RecentHistory { since: since.map(Timestamp::of), failure }
    }
}
