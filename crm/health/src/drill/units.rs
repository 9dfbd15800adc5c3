//! Divides the running services into those that move together.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cib_model::known_agents::{self, AgentKind};
use cib_model::{INFINITY, ResourceKind, Role};
use crm_procedures::kinds::drill::{Placed, Unit};
use crm_scheduler::overview::{NodeSort, Overview};

use crate::failover::Survey;
use crate::forecast::targets;
use crate::servers;
use crate::services::lineage;
use crate::state::ClusterState;

/// A unit, with the indices of its services in the [`Survey`].
pub(super) struct Members {
    pub(super) unit: Unit,
    pub(super) services: Vec<usize>,
}

impl Members {
    pub(super) fn is_called(&self, survey: &Survey<'_>, name: &str) -> bool {
        let view = survey.view;
        let instances = self.services.iter().map(|at| survey.services[*at].instances[0]);
        let mut containers = instances.flat_map(|ix| lineage(view, ix));
        self.unit.name == name || containers.any(|ix| *view.resources[ix].def.id == *name)
    }

    pub(super) fn is_on_guest(&self, survey: &Survey<'_>) -> bool {
        let mut nodes = survey.view.nodes.iter();
        nodes.any(|node| *node.name == *self.unit.home && node.sort == NodeSort::Guest)
    }
}

/// In the order of the configuration.
pub(super) fn of(cluster: &ClusterState, survey: &Survey<'_>) -> Vec<Members> {
    let view = &cluster.view;

    // The services of each top-level resource that serves on one node, and that node.
    let mut tops: BTreeMap<usize, (Vec<usize>, usize)> = BTreeMap::new();
    for at in 0..survey.services.len() {
        if let Some(node) = single_node(survey, at) {
            tops.entry(survey.services[at].top).or_insert((Vec::new(), node)).0.push(at);
        }
    }

    let mut switching = cluster.workloads.services(&cluster.cib);
    switching.retain(|(_, workload)| workload.has_switchover());

    let mut units = Vec::new();
    for together in tied(view, &tops.keys().copied().collect()) {
        let services = Vec::from_iter(together.iter().flat_map(|top| tops[top].0.iter().copied()));
        let names = Vec::from_iter(services.iter().map(|at| survey.services[*at].name.to_owned()));
        let homes = BTreeSet::from_iter(together.iter().map(|top| tops[top].1));

        // A database's read address follows its standbys, and has no place of its own.
        let is_part =
            |name: &String| cluster.services.iter().any(|whole| whole.parts.contains(name));
        let is_managed = together.iter().all(|top| view.resources[*top].managed);
        let (Some(home), 1) = (homes.first(), homes.len()) else { continue };
        if !is_managed
            || (names.iter().all(is_part)
                && !names.iter().any(|name| cluster.service(name).is_some()))
        {
            continue;
        }

        let switches = switching
            .iter()
            .find(|(id, _)| names.iter().any(|name| name == id))
            .map(|(id, _)| (*id).to_owned());

        let placed = |top: &usize| Placed {
            id: view.resources[*top].def.id.to_string(),
            is_promoted: tops[top].0.iter().any(|at| survey.promoted_on(*at).is_some()),
        };
        let targets =
            services.iter().filter_map(|at| targets::of(view, survey.services[*at].instances[0]));
        let unit = Unit {
            name: switches.clone().unwrap_or_else(|| name_of(cluster, survey, &services)),
            resources: together.iter().map(placed).collect(),
            services: names,
            home: view.nodes[*home].name.to_string(),
            switches,
            warm_up_s: services
                .iter()
                .map(|at| warm_up(cluster, survey, *at))
                .max()
                .unwrap_or_default()
                .as_secs(),
            target_ms: targets
                .min()
                .map(|limit| u64::try_from(limit.as_millis()).unwrap_or(u64::MAX)),
        };
        units.push(Members { unit, services });
    }
    units
}

/// The start of a unit, a process or a container may end long before its first answer. A stock agent for a known server
/// waits for that itself.
fn warm_up(cluster: &ClusterState, survey: &Survey<'_>, at: usize) -> Duration {
    let def = &cluster.view.resources[survey.services[at].placed[0]].def;
    let known = known_agents::of(def);
    let has_waited = def.class.as_deref() == Some("ocf")
        && known.kind == AgentKind::Other
        && !known.services.is_empty();
    let is_server = servers::is_ordinary(def) || matches!(known.kind, AgentKind::Container(_));
    if has_waited || !is_server {
        return Duration::ZERO;
    }
    servers::configured_timeout(def, "start").unwrap_or(crm_servers::WARM_UP)
}

/// The node of a service that clients find on exactly one. A connection to a remote node has no clients.
fn single_node(survey: &Survey<'_>, at: usize) -> Option<usize> {
    let (view, service) = (survey.view, &survey.services[at]);
    let first = &view.resources[service.placed[0]];
    if first.def.is_remote_connection() || !first.managed || first.disabled {
        return None;
    }

    let instances = service.instances.iter().map(|ix| &view.resources[*ix]);
    match instances.filter(|rsc| rsc.role == Role::Promoted).count() {
        0 if service.instances.len() == 1 && service.nodes.len() == 1 => {
            service.nodes.first().copied()
        }
        1 => survey.promoted_on(at),
        _ => None,
    }
}

/// Partitions top-level resources by the mandatory colocations between them.
fn tied(view: &Overview, tops: &BTreeSet<usize>) -> Vec<BTreeSet<usize>> {
    let top_of = |ix: usize| lineage(view, ix).last().unwrap_or(ix);
    let mut partners: BTreeMap<usize, Vec<usize>> = BTreeMap::new();

    for colocation in &view.colocations {
        let ends = [
            (colocation.primary, colocation.primary_role),
            (colocation.dependent, colocation.dependent_role),
        ];
        let is_on_one_node = |(ix, role): &(usize, Role)| {
            tops.contains(&top_of(*ix))
                && (*role == Role::Promoted || !view.resources[top_of(*ix)].promotable)
        };
        if colocation.score >= INFINITY
            && &*colocation.attr == "#uname"
            && ends.iter().all(is_on_one_node)
        {
            let [one, other] = ends.map(|(ix, _)| top_of(ix));
            partners.entry(one).or_default().push(other);
            partners.entry(other).or_default().push(one);
        }
    }

    let mut seen = BTreeSet::new();
    let mut all = Vec::new();
    for first in tops {
        let mut together = BTreeSet::new();
        let mut left = vec![*first];
        while let Some(top) = left.pop() {
            if seen.insert(top) {
                together.insert(top);
                left.extend(partners.get(&top).into_iter().flatten());
            }
        }
        all.extend((!together.is_empty()).then_some(together));
    }
    all
}

/// A group's id, or else that of the service that is most likely the purpose of the others.
fn name_of(cluster: &ClusterState, survey: &Survey<'_>, services: &[usize]) -> String {
    use cib_model::known_agents::{self, AgentKind};

    let view = &cluster.view;
    let rank = |at: &&usize| {
        let service = &survey.services[**at];
        let is_support = matches!(
            known_agents::of(&view.resources[service.placed[0]].def).kind,
            AgentKind::Address(_)
                | AgentKind::BlockDevice
                | AgentKind::Mount
                | AgentKind::PortBlock
        );
        let is_storage = cluster
            .services
            .iter()
            .any(|whole| whole.parts.iter().any(|part| part == service.name));
        (!is_support, !is_storage)
    };

    let Some(main) = services.iter().max_by_key(rank).map(|at| &survey.services[*at]) else {
        return String::new();
    };
    let top = &view.resources[main.top].def;
    if top.kind == ResourceKind::Group { top.id.to_string() } else { main.name.to_owned() }
}
