//! The resources that may provide what another resource needs: its storage, for example.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use cib_model::known_agents::{self, AgentKind};
use cib_model::{Constraint, INFINITY, ResourceKind, Role};
use crm_readiness::Requirement;
use crm_scheduler::overview::Overview;

use super::requirements::params;
use crate::services::{Service, lineage};

/// Maximum number of prerequisites that are examined per service.
pub(crate) const PREREQUISITES_MAX: usize = 64;

/// For each service, the services that it follows in a group, is ordered after, or is colocated with.
pub(crate) struct Prerequisites(Vec<BTreeSet<usize>>);

impl Prerequisites {
    pub(crate) fn new(view: &Overview, services: &[Service<'_>]) -> Prerequisites {
        let mut direct = vec![BTreeSet::new(); services.len()];
        let mut named: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for (at, service) in services.iter().enumerate() {
            for def in lineage(view, service.instances[0]).map(|ix| &view.resources[ix].def) {
                let members = named.entry(&def.id).or_default();
                if def.kind == ResourceKind::Group {
                    direct[at].extend(members.last().copied());
                }
                members.push(at);
                def.template.iter().for_each(|id| named.entry(id).or_default().push(at));
            }
        }
        for (tag, ids) in &view.model().tags {
            let members = ids.iter().filter_map(|id| named.get(&**id)).flatten().copied().collect();
            named.insert(tag, members);
        }
        let members = |id: &str| named.get(id).into_iter().flatten().copied();
        let mut add = |first: &str, then: &str| {
            for then in members(then) {
                let room = PREREQUISITES_MAX.saturating_sub(direct[then].len());
                direct[then].extend(members(first).take(room));
            }
        };
        for colocation in view.colocations.iter().filter(|colocation| colocation.score > 0) {
            let id = |ix: usize| &*view.resources[ix].def.id;
            add(id(colocation.primary), id(colocation.dependent));
        }
        for constraint in &view.model().constraints {
            let Constraint::Order(order) = constraint else { continue };
            // Treating all sets as one sequence can only add prerequisites, so it causes no false alarm.
            let in_sets = order.sets.iter().flat_map(|set| &set.members);
            let ids: Vec<_> = order.first.iter().chain(&order.then).chain(in_sets).collect();
            ids.windows(2).for_each(|pair| add(pair[0], pair[1]));
        }
        Prerequisites(direct)
    }

    /// Only the services that a mandatory colocation requires on the same node. Of a promotable one, it must require
    /// the promoted instance.
    pub(crate) fn on_same_node(view: &Overview, services: &[Service<'_>]) -> Prerequisites {
        let mut named: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for (at, service) in services.iter().enumerate() {
            for ix in lineage(view, service.instances[0]) {
                named.entry(&view.resources[ix].def.id).or_default().push(at);
            }
        }
        let members = |ix: usize| named.get(&*view.resources[ix].def.id).into_iter().flatten();

        let mut direct = vec![BTreeSet::new(); services.len()];
        for colocation in &view.colocations {
            let is_binding = colocation.score >= INFINITY
                && &*colocation.attr == "#uname"
                && !matches!(colocation.dependent_role, Role::Promoted | Role::Unpromoted)
                && (colocation.primary_role == Role::Promoted
                    || !view.resources[colocation.primary].promotable);
            if !is_binding {
                continue;
            }
            for dependent in members(colocation.dependent) {
                let room = PREREQUISITES_MAX.saturating_sub(direct[*dependent].len());
                direct[*dependent].extend(members(colocation.primary).take(room));
            }
        }
        Prerequisites(direct)
    }

    /// The direct and indirect prerequisites of a service, nearest first.
    pub(crate) fn of(&self, service: usize) -> Vec<usize> {
        let (mut found, mut next) = (vec![service], 0);
        while next < found.len() && found.len() <= PREREQUISITES_MAX {
            for first in &self.0[found[next]] {
                if !found.contains(first) {
                    found.push(*first);
                }
            }
            next += 1;
        }
        found.split_off(1)
    }
}

/// Whether a service is already in the state on a node in which it provides something.
fn has_taken_over(view: &Overview, service: &Service<'_>, node: usize) -> bool {
    if !view.resources[service.top].promotable {
        return service.nodes.contains(&node);
    }
    let mut instances = service.placed.iter().map(|ix| &view.resources[*ix]);
    instances.any(|rsc| rsc.role == Role::Promoted && rsc.nodes.contains(&node))
}

/// The directories in which files appear on a node when `service` starts there.
pub(crate) fn provided_directories(
    view: &Overview,
    service: &Service<'_>,
    node: usize,
) -> Vec<String> {
    let ix = service.placed[0];
    if has_taken_over(view, service, node) {
        return Vec::new();
    }
    match known_agents::of(&view.resources[ix].def).kind {
        AgentKind::Mount => {
            params(view, ix, node).get("directory").map(str::to_owned).into_iter().collect()
        }
        AgentKind::BlockDevice => vec!["/dev".to_owned()],
        AgentKind::Inert | AgentKind::Address(_) => Vec::new(),
        // A running server has its sockets and pid files there.
        _ => vec!["/run".to_owned(), "/var/run".to_owned()],
    }
}

/// Whether starting or promoting `service` on a node might satisfy a requirement there.
pub(crate) fn may_provide(
    view: &Overview,
    service: &Service<'_>,
    node: usize,
    requirement: &Requirement,
) -> bool {
    let ix = service.placed[0];
    match (known_agents::of(&view.resources[ix].def).kind, requirement) {
        _ if has_taken_over(view, service, node) => false,
        // Its daemon may be a resource.
        (_, Requirement::Engine(_)) => view.resources[ix].def.provider.is_none(),
        (_, Requirement::Agent(_)) | (AgentKind::Inert, _) => false,
        // The check of a unit allows for the `provided_directories`. An agent or a unit for a mount may make others.
        (AgentKind::Other, Requirement::Unit { .. }) => {
            let def = &view.resources[ix].def;
            def.provider.is_some()
                || def.agent.as_deref().is_some_and(|name| name.ends_with("mount"))
        }
        (_, Requirement::Unit { .. }) => false,
        // The addresses of well-known agents are not checked at all.
        (kind, Requirement::Address(_)) => kind == AgentKind::Other,
        // A validation may connect to a service, or bind to an address. The built-in agents do neither.
        (AgentKind::Address(_) | AgentKind::Server, _) => {
            matches!(requirement, Requirement::Valid { agent, .. }
                if agent.provider.as_deref() != Some("systole"))
        }
        (AgentKind::Mount, Requirement::Program(path) | Requirement::Path(path)) => {
            let params = params(view, ix, node);
            params.get("directory").is_none_or(|directory| Path::new(path).starts_with(directory))
        }
        (AgentKind::Mount, Requirement::Interface(_)) => false,
        (AgentKind::BlockDevice, _) => {
            matches!(requirement, Requirement::Path(_) | Requirement::Valid { .. })
        }
        _ => true,
    }
}
