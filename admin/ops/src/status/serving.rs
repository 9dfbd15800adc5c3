//! Whether a node would serve a new client of a resource, for load balancers.

use cib_model::{ResourceKind, Role};
use crm_procedures::database::Database;
use crm_scheduler::overview::{Overview, RscView};
use database_replication::State;

use super::{Facts, primitives, role};

/// A resource on one node.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Serving {
    /// `None` unless it is active there, and neither failed nor changing its role.
    pub role: Option<Role>,
    /// Why a database serves no new connection in that role.
    pub obstacle: Option<&'static str>,
    /// For a database's standby: the WAL that it has yet to replay, if that is known.
    pub lag_bytes: Option<u64>,
}

/// The state of the resource `id` on a node; `None` if there is no such resource.
pub fn serving(facts: &Facts, id: &str, node: &str) -> Option<Serving> {
    let view = &facts.view;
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
    let is_part = |database: &&Database| parts.iter().any(|part| *part.def.id == *database.id);
    if let Some(database) = facts.databases.iter().find(is_part) {
        found.obstacle = obstacle(database, node, role, facts.now_s());
        if let Some((_, primary)) = database.primary()
            && !primary.is_stale(facts.now_s())
        {
            found.lag_bytes = database.lag_of(node);
        }
    }
    Some(found)
}

/// An instance counts as started while its supervisor runs, whatever the state of its server.
fn obstacle(database: &Database, node: &str, role: Role, now_s: i64) -> Option<&'static str> {
    let Some(report) = database.reports.get(node).filter(|report| !report.is_stale(now_s)) else {
        return Some("the state of the server is unknown");
    };

    let has_role = match role {
        Role::Promoted => database.primary().is_some_and(|(primary, _)| primary == node),
        _ => {
            matches!(report.state, State::Streaming | State::Detached) && report.position.is_some()
        }
    };
    if !has_role {
        Some("the server is not ready")
    } else if report.details.refuses_connections {
        Some("the server refuses new connections")
    } else {
        None
    }
}

fn role_on(view: &Overview, rsc: &RscView, node: usize) -> Option<Role> {
    if rsc.children.is_empty() {
        let is_changing =
            matches!(rsc.pending.as_deref(), Some("start" | "stop" | "promote" | "demote"));
        if !rsc.nodes.contains(&node) || rsc.failed || is_changing {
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
