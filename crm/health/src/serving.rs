//! Whether a node would serve a new client of a resource, for load balancers.

use cib_model::{ResourceKind, Role};
use crm_scheduler::overview::{Overview, RscView};
use crm_service::{Freshness, Service};

use crate::state::ClusterState;
use crate::status::{primitives, role};

/// A resource on one node.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Serving {
    /// `None` unless it is active there, and neither failed nor changing its role.
    pub role: Option<Role>,
    /// Why a replicated service accepts no new connection in that role.
    pub obstacle: Option<&'static str>,
    /// For a standby: how far it is behind the primary, if that is known.
    pub lag_bytes: Option<u64>,
}

/// The state of the resource `id` on a node; `None` if there is no such resource.
pub fn serving(cluster: &ClusterState, id: &str, node: &str) -> Option<Serving> {
    let view = &cluster.view;
    let is_named = |rsc: &&RscView| *rsc.id == *id || *rsc.shown_id == *id || *rsc.def.id == *id;
    let named: Vec<&RscView> = view.resources.iter().filter(is_named).collect();
    if named.is_empty() {
        return None;
    }

    let at = view.nodes.iter().position(|known| *known.name == *node);
    let Some(role) = named.iter().filter_map(|rsc| role_on(view, rsc, at?)).max() else {
        return Some(Serving::default());
    };

    let mut found = Serving { role: Some(role), ..Serving::default() };
    let parts = primitives(view, named);
    let is_part = |service: &&Service| parts.iter().any(|part| *part.def.id == *service.id);
    if let Some(service) = cluster.services.iter().find(is_part) {
        found.obstacle = obstacle(service, node, role);
        found.lag_bytes = service.lag_of(node);
    }
    Some(found)
}

/// An instance counts as started while its supervisor runs, whatever the state of its server.
fn obstacle(service: &Service, node: &str, role: Role) -> Option<&'static str> {
    let Some(member) =
        service.members.get(node).filter(|member| member.report == Freshness::Current)
    else {
        return Some("the state of the server is unknown");
    };

    let has_role = if role == Role::Promoted { member.is_primary } else { member.is_readable };
    if !has_role {
        Some("the server is not ready")
    } else if member.refuses_connections {
        Some("the server refuses new connections")
    } else {
        None
    }
}

fn role_on(view: &Overview, rsc: &RscView, node: usize) -> Option<Role> {
    if rsc.children.is_empty() {
        let is_changing =
            matches!(rsc.pending.as_deref(), Some("start" | "stop" | "promote" | "demote"));
        if !rsc.nodes.contains(&node) || crate::status::has_failed(view, rsc) || is_changing {
            return None;
        }
        return Some(role(view, rsc));
    }

    let of = |part: usize, node: usize| role_on(view, &view.resources[part], node);
    let parts = rsc.children.iter().map(|part| of(*part, node));
    match rsc.def.kind {
        // `None` is the minimum, so a group is active only if all its members are.
        ResourceKind::Group => parts.min()?,
        ResourceKind::Bundle => {
            let roles = rsc.replicas.iter().filter_map(|replica| {
                let container = of(replica.container, node)?;
                match replica.child {
                    Some(child) => of(child, *view.resources[child].nodes.first()?),
                    None => Some(container),
                }
            });
            roles.max()
        }
        _ => parts.max()?,
    }
}
