//! A snapshot of the cluster state for the pages.

use std::collections::BTreeSet;
use std::sync::Arc;

use admin_ops::Cluster;
use admin_ops::judge::service::Service;
use admin_ops::shared::edit::KINDS;
use admin_ops::state::status::{self, ClusterState, Resource, Status};
use admin_ops::workloads::volume::{self, Volume};
use cib_model::{Model, parse_op_key};
use cib_xml::{Doc, Node};
use crm_api::Membership;
use crm_scheduler::overview::Overview;

use super::health;
use super::severity::Severity;
use super::time::Timestamp;

pub(super) struct State {
    pub(super) status: Status,
    pub(super) volumes: Vec<Volume>,
    pub(super) view: Overview,
    pub(super) cib: Doc,
    pub(super) model: Arc<Model>,
    /// This node's membership view, if visible to the user.
    pub(super) ring: Option<Membership>,
}

impl State {
    /// Reads the state from the daemon.
    ///
    /// # Errors
    /// If the daemon is unreachable or rejects the request.
    pub(super) fn read(cluster: &mut Cluster) -> anyhow::Result<State> {
        let facts = admin_ops::state::facts::state(cluster)?;
        let status = Status::of(&facts);
        Ok(State::with_status(facts, status))
    }

    /// The state, and what it says about one service.
    pub(super) fn with_service(
        cluster: &mut Cluster,
        id: &str,
    ) -> anyhow::Result<(State, Service)> {
        let facts = admin_ops::state::facts::for_forecast(cluster)?;
        let status = Status::of(&facts);
        let service = Service::of(&facts, &status, id);
        Ok((State::with_status(facts, status), service))
    }

    fn with_status(facts: ClusterState, status: Status) -> State {
        let volumes = volume::all(&facts);
        let ClusterState { facts, view, model, .. } = facts;
        State {
            status,
            volumes,
            view,
            model,
            cib: Arc::unwrap_or_clone(facts.cib),
            ring: facts.membership,
        }
    }

    /// The severity of a resource, including problems that its agent reports while it keeps running.
    pub(super) fn tone(&self, resource: &Resource) -> Severity {
        let leaves = resource.leaves();
        let own = self.status.health.problems.iter().filter(|problem| {
            let mut instances = leaves.iter().filter(|leaf| problem.is_about(&leaf.id));
            instances.any(|leaf| leaf.nodes.iter().any(|node| problem.is_on(node)))
        });
        health::tone(resource).max(Severity::of_problems(own))
    }

    /// The number of working and total links to another node.
    pub(super) fn links(&self, node: &str) -> Option<(usize, usize)> {
        let peer = self.ring.as_ref()?.health.peers.iter().find(|peer| peer.name == node)?;
        Some((peer.links.iter().filter(|link| link.up).count(), peer.links.len()))
    }

    /// When the resource with this displayed id entered its current state on these nodes.
    pub(super) fn since(&self, id: &str, nodes: &[String]) -> Option<Timestamp> {
        let name = |node: usize| &*self.view.nodes[node].name;
        let since = status::since(&self.view, id, |at| nodes.iter().any(|node| node == name(at)));
        since.map(Timestamp::of)
    }

    /// The last failure of a resource on the selected nodes.
    pub(super) fn last_failure(&self, id: &str, is_there: impl Fn(&str) -> bool) -> Option<String> {
        let name = |node: usize| &*self.view.nodes[node].name;
        let failures = self
            .view
            .failed
            .iter()
            .filter(|failed| is_there(name(failed.node)))
            .filter_map(|failed| {
                let (rsc, action, _) = parse_op_key(failed.op.key()?)?;
                let own = rsc == id || rsc.split(':').next() == Some(id);
                own.then(|| (failed.op.last_rc_change().unwrap_or(0), action, name(failed.node)))
            });
        failures.max().map(|(at, action, node)| match at {
            0 => format!("{action} on {node}"),
            _ => format!("{action} on {node}, {} ago", Timestamp::of(at).ago),
        })
    }
}

/// The resource with its ancestors and descendants.
pub(super) fn family(element: Node<'_>) -> BTreeSet<&str> {
    let above = std::iter::successors(element.parent(), |above| above.parent());
    let all = above.chain(element.descendants()).filter(|node| KINDS.contains(&node.name()));
    all.filter_map(|node| node.attr("id")).collect()
}
