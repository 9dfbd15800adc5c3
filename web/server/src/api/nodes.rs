//! Nodes, membership and fencing.

use std::collections::BTreeMap;

use admin_ops::operate::command::{Command, NodeAction};
use admin_ops::records::fence_history;
use admin_ops::records::outage::schema::Absence;
use admin_ops::records::outage::{self, Outage};
use admin_ops::state::{node, status};
use axum::extract::Path;
use cib_store::Operation;
use crm_api::{LinkHealth, PeerHealth};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::input::{Body, IfMatch, WriteOptions};
use super::outcome::Outcome;
use super::strict::ActionBody;
use crate::caller::{Caller, ChangeResponse, Reply, Writer};
use crate::problem::Problem;

/// A node.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = NodeDetails)]
pub(crate) struct Node {
    /// The node id.
    pub(crate) id: String,
    /// The node name.
    pub(crate) name: String,
    /// Whether the node is a member.
    pub(crate) member: bool,
    /// Whether the node is the DC.
    pub(crate) dc: bool,
    /// Whether the node can run resources.
    pub(crate) online: bool,
    /// Whether the node is in standby.
    pub(crate) standby: bool,
    /// Whether the node is in maintenance.
    pub(crate) maintenance: bool,
    /// Whether the node was lost and is not confirmed down.
    pub(crate) unclean: bool,
    /// The health score: negative is red, zero yellow, positive green.
    pub(crate) health: i32,
    /// Permanent and transient node attributes.
    pub(crate) attributes: BTreeMap<String, String>,
    /// The resources active on the node.
    pub(crate) resources: Vec<String>,
}

/// All nodes.
#[utoipa::path(get, path = "/api/v1/nodes", operation_id = "list_nodes", tag = "nodes", responses(
    (status = 200, description = "The nodes", body = Vec<Node>),
))]
pub(crate) async fn list(caller: Caller) -> Reply<Vec<Node>> {
    let all = caller.reply(|cluster| {
        let (info, view) = (cluster.info()?, status::view_of(cluster.cib()?));
        let nodes = view.nodes.iter().map(|node| {
            let id = |rsc: &usize| view.resources[*rsc].id.to_string();
            let attributes = node.attrs.iter();
            Node {
                id: node.id.to_string(),
                name: node.name.to_string(),
                member: info.nodes.iter().any(|(_, name, member)| **name == *node.name && *member),
                dc: info.dc.as_deref() == Some(&*node.name),
                online: node.online,
                standby: node.standby,
                maintenance: node.maintenance,
                unclean: node.unclean,
                health: node.health,
                attributes: attributes
                    .map(|(n, v)| (n.to_string(), cib_model::redaction::value(n, v)))
                    .collect(),
                resources: node.running.iter().map(id).collect(),
            }
        });
        Ok(nodes.collect())
    });
    all.await
}

/// Values to set. `null` removes a value, and omitted ones are unchanged.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = NodeUpdate)]
pub(crate) struct Update {
    /// Permanent attributes.
    attributes: BTreeMap<String, Option<String>>,
}

/// Change the permanent attributes of a node.
#[utoipa::path(patch, path = "/api/v1/nodes/{name}", operation_id = "update_node", tag = "nodes", request_body = Update,
    params(("name" = String, Path, description = "The node name"), WriteOptions, IfMatch), responses(Outcome))]
pub(crate) async fn update(
    writer: Writer,
    Path(name): Path<String>,
    Body(update): Body<Update>,
) -> ChangeResponse {
    writer
        .change(move |cluster, cib| {
            let info = cluster.info()?;
            node::id(cib, &info, &name)?;
            let steps = update.attributes.iter().filter_map(|(attribute, value)| {
                let value = value.as_deref().unwrap_or_default();
                match node::set(cib, &info, &name, attribute, value) {
                    // Removing an unset attribute is a no-op.
                    Err(_) if value.is_empty() => None,
                    step => Some(step),
                }
            });
            Ok(Operation::Transaction(steps.collect::<anyhow::Result<_>>()?))
        })
        .await
}

/// Put a node into standby or maintenance and back, fence it, or confirm that it is down.
#[utoipa::path(post, path = "/api/v1/nodes/{name}/actions", operation_id = "act_on_node", tag = "nodes", request_body = NodeAction,
    params(("name" = String, Path, description = "The node name"), WriteOptions, IfMatch), responses(Outcome))]
pub(crate) async fn act(
    writer: Writer,
    Path(name): Path<String>,
    ActionBody(action): ActionBody<NodeAction>,
) -> ChangeResponse {
    writer.command(Command::Node(name, action)).await
}

/// Fence devices and fencing history.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = FencingDetails)]
pub(crate) struct Fencing {
    /// The ids of all devices.
    pub(crate) devices: Vec<String>,
    /// Past and pending fencing operations, oldest first.
    pub(crate) history: Vec<fence_history::Entry>,
    /// Whether each node can be fenced by the others; empty if that is not verified.
    #[schema(value_type = Vec<Readiness>)]
    pub(crate) readiness: Vec<crm_fencer::Readiness>,
}

/// Whether a node can be fenced by the others.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Readiness {
    /// The node.
    pub(crate) node: String,
    /// `Yes`, `Reduced` (not by every device from every member), `No` or `Unknown`.
    pub(crate) state: String,
    /// The problems found.
    pub(crate) problems: Vec<Trouble>,
    /// When one of the node's devices last passed a check, in seconds since the epoch.
    pub(crate) verified_s: Option<u64>,
}

/// A problem with a fence device.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Trouble {
    /// The device; `null` if there is none.
    pub(crate) device: Option<String>,
    /// The members that detected the problem.
    pub(crate) members: Vec<String>,
    /// The reason.
    pub(crate) reason: String,
}

/// Fence devices, their history and their readiness.
#[utoipa::path(get, path = "/api/v1/fencing", operation_id = "show_fencing", tag = "nodes", responses(
    (status = 200, description = "The fencing status", body = Fencing),
))]
pub(crate) async fn fencing(caller: Caller) -> Reply<Fencing> {
    let all = caller.reply(|cluster| {
        let devices = cluster.fence_devices(None)?;
        let history = fence_history::history(cluster)?;
        Ok(Fencing { devices, history, readiness: cluster.readiness()? })
    });
    all.await
}

/// Quorum, and this node's connectivity to the others.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Membership {
    /// The sequence number of the ring.
    pub(crate) ring: u64,
    /// Whether this partition has quorum.
    pub(crate) quorate: bool,
    /// The votes expected in total.
    pub(crate) expected_votes: u32,
    /// The votes present.
    pub(crate) total_votes: u32,
    /// The votes needed.
    pub(crate) quorum: u32,
    /// Quorum flags, such as `Quorate` and `WaitForAll`.
    pub(crate) flags: Vec<String>,
    /// The members.
    pub(crate) members: Vec<Member>,
    /// The token rotation time while the ring is busy, in microseconds.
    pub(crate) rotation_us: Option<u64>,
    /// Tokens retransmitted by this node since it started.
    pub(crate) resent_tokens: u64,
    /// Messages retransmitted by this node since it started.
    pub(crate) resent_messages: u64,
    /// All other nodes, as seen from this one.
    pub(crate) peers: Vec<Peer>,
    /// Recent node outages, oldest first.
    #[schema(value_type = Vec<Absence>)]
    pub(crate) absences: Vec<Outage>,
}

/// A member of the ring.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Member {
    /// The node id.
    pub(crate) id: u32,
    /// The node name.
    pub(crate) name: String,
    /// The node's votes.
    pub(crate) votes: u32,
    /// The node's address.
    pub(crate) address: String,
}

/// This node's view of a peer.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Peer {
    /// The peer's name.
    pub(crate) name: String,
    /// `heard`, `suspected`, `lost`, `never heard` or `incompatible`.
    pub(crate) state: String,
    /// Time in this state, in milliseconds.
    pub(crate) for_ms: u64,
    /// Links to the peer, in order of preference.
    #[schema(value_type = Vec<Link>)]
    pub(crate) links: Vec<LinkHealth>,
}

/// A link to another node.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Link {
    /// The link number.
    pub(crate) link: u8,
    /// The other node's address.
    pub(crate) address: String,
    /// Whether the link to the other node is up.
    pub(crate) up: bool,
    /// Average round-trip time, in microseconds.
    pub(crate) latency_us: Option<u64>,
    /// Average packet loss, per mille.
    pub(crate) lost_per_mille: u32,
    /// The path MTU.
    pub(crate) mtu: Option<u32>,
    /// Whether the link carries messages, and not just heartbeats.
    pub(crate) used: bool,
}

/// Quorum and membership, as this node sees them.
#[utoipa::path(get, path = "/api/v1/membership", operation_id = "show_membership", tag = "nodes", responses(
    (status = 200, description = "Members, votes and links", body = Membership),
    (status = 403, description = "The user is restricted by ACLs", body = Problem),
))]
pub(crate) async fn membership(caller: Caller) -> Reply<Membership> {
    let seen = caller.reply(|cluster| {
        let ring = cluster.membership()?;
        let info = cluster.info()?;
        let absences = outage::latest(cluster, &info)?;
        let members = ring.members.into_iter();
        let peer =
            |PeerHealth { name, state, for_ms, links, .. }| Peer { name, state, for_ms, links };
        Ok(Membership {
            ring: ring.ring,
            quorate: ring.quorate,
            expected_votes: ring.expected_votes,
            total_votes: ring.total_votes,
            quorum: ring.quorum,
            flags: ring.flags,
            members: members
                .map(|(id, name, votes, address)| Member { id: id.0, name, votes, address })
                .collect(),
            rotation_us: ring.health.rotation_us,
            resent_tokens: ring.health.resent_tokens,
            resent_messages: ring.health.resent_messages,
            peers: ring.health.peers.into_iter().map(peer).collect(),
            absences,
        })
    });
    seen.await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::testing::described;

    #[test]
    fn readiness_and_links_match_schema() {
        let problem =
            crm_fencer::Problem { device: None, members: vec!["b".into()], reason: "why".into() };
        let (state, problems) = (crm_fencer::Ready::Reduced, vec![problem]);
        let readiness =
            crm_fencer::Readiness { node: "a".into(), state, problems, verified_s: Some(1) };
        assert_eq!(described::<Readiness>(&readiness).state, "reduced");
        let (address, latency_us, mtu) = ("10.0.0.1".to_owned(), Some(80), None);
        let link = LinkHealth {
            link: 1,
            address,
            up: true,
            latency_us,
            lost_per_mille: 0,
            mtu,
            used: true,
        };
        assert_eq!(described::<Link>(&link).latency_us, Some(80));
    }
}
