//! The ports that each node needs, and what follows if the others cannot reach them: see [`crm_readiness::paths`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cib_model::Model;
use cib_xml::Doc;
use common_text::command;
use crm_api::faults::{LINK_DOWN, SMALL_MTU};
use crm_procedures::Workloads;
use crm_readiness::paths::{ATTRIBUTE, Closed, Findings, Narrow, Need, Place, Port, Purpose};
use crm_scheduler::overview::{Overview, overview};
use crm_service::{Code, Problem, Remedy, Subject};

use crate::names::list;
use crate::servers::addresses::Addresses;
use crate::servers::findings::addresses_before;
use crate::servers::{self, Server, allowed_nodes};
use crate::services::{self, is_up, parameters};

/// The MTU that every Ethernet has.
const STANDARD_MTU: u32 = 1500;

/// The servers of a CIB, as one node has to see them, and the ports that it needs for all its services.
pub fn with_servers(
    workloads: Workloads,
    cib: &Doc,
    model: &Arc<Model>,
    node: &str,
) -> (Vec<Server>, Vec<Need>) {
    let view = overview(Arc::clone(model), model.now);
    let node = view.nodes.iter().position(|known| *known.name == *node);

    let servers = servers::all(cib, &view, node);
    let needs = node.map(|node| needs(workloads, cib, &view, node, &servers));
    (servers, needs.unwrap_or_default())
}

/// What a node needs for its ordinary `servers` and its replicated services.
fn needs(
    workloads: Workloads,
    cib: &Doc,
    view: &Overview,
    node: usize,
    servers: &[Server],
) -> Vec<Need> {
    let mut found = Vec::new();
    for server in servers {
        found.push(Need {
            service: server.id.clone(),
            purpose: Purpose::Clients,
            place: Place::Beside(server.addresses.clone()),
            ports: BTreeSet::new(),
            nodes: server.nodes.clone(),
        });
    }

    let name = &*view.nodes[node].name;
    for (id, workload) in workloads.services(cib) {
        let Some(ix) = view.resources.iter().position(|rsc| *rsc.def.id == *id) else { continue };
        let Some(port) = workload.port(cib, id, name, &parameters(view, ix, Some(node))) else {
            continue;
        };

        let replication = Need {
            service: id.to_owned(),
            purpose: if port.is_for_clients { Purpose::Peers } else { Purpose::Partner },
            place: port.address.map_or(Place::Ring, Place::Own),
            ports: [Port::tcp(port.number)].into(),
            nodes: allowed_nodes(view, ix),
        };
        if port.is_for_clients {
            let top = services::lineage(view, ix).last().unwrap_or(ix);
            let floating = Addresses::new(view).of(top, Some(node)).into_iter().map(|(_, ip)| ip);
            let place = Place::Beside(floating.collect());
            found.push(Need { purpose: Purpose::Clients, place, ..replication.clone() });
        }
        found.push(replication);
    }

    found.retain(|need| need.nodes.contains(name));
    found
}

/// Whether some node has findings. Most clusters have none, and need no further look.
pub fn are_reported(cib: &Doc) -> bool {
    let states = cib.root().child("status").into_iter().flat_map(|status| status.children());
    let attributes = states.filter_map(|state| state.child("transient_attributes"));
    attributes.flat_map(|all| all.descendants()).any(|pair| pair.attr("name") == Some(ATTRIBUTE))
}

/// The findings of the nodes that are up.
fn findings(view: &Overview) -> BTreeMap<&str, Findings> {
    let mut all = BTreeMap::new();
    for node in view.nodes.iter().filter(|node| is_up(node)) {
        if let Some((_, value)) = node.attrs.iter().find(|(name, _)| &**name == ATTRIBUTE) {
            all.extend(Findings::decode(value).map(|own| (&*node.name, own)));
        }
    }

    if !all.is_empty() && is_any_reported(view, LINK_DOWN) {
        for own in all.values_mut() {
            own.allow_for_lost_link();
        }
    }
    all
}

fn is_any_reported(view: &Overview, prefix: &str) -> bool {
    view.nodes.iter().flat_map(|node| &node.attrs).any(|(name, _)| name.starts_with(prefix))
}

/// Something that keeps packets from a node.
pub struct Obstacle {
    /// Empty if it concerns no service.
    pub services: Vec<String>,
    pub nodes: Vec<String>,
    /// Clauses.
    pub cause: String,
    pub advice: String,
    /// Whether those services surely would not work there.
    pub is_defect: bool,
}

impl Obstacle {
    /// For some closed ports of one service on one node.
    pub fn of_closed(node: &str, all: &[&Closed], is_defect: bool) -> Obstacle {
        let Closed { service, purpose, address, from, firewall, .. } = all[0];
        let ports = Vec::from_iter(BTreeSet::from_iter(all.iter().map(|closed| closed.port)));
        let named = common_text::format::listed(&Vec::from_iter(ports.iter().map(Port::to_string)));

        let user = if *purpose == Purpose::Join { "a joining node" } else { service };
        let verb = if ports.len() == 1 { "is" } else { "are" };
        let senders = list(&Vec::from_iter(from.iter().map(String::as_str)));
        Obstacle {
            services: Vec::from_iter((*purpose != Purpose::Join).then(|| service.clone())),
            nodes: vec![node.to_owned()],
            cause: format!(
                "{named}, which {user} needs, {verb} closed on {node}: packets from {senders} to {address} \
                 are blocked"
            ),
            advice: firewall.advice(node, &ports),
            is_defect,
        }
    }

    pub fn of_narrow(node: &str, narrow: &Narrow) -> Obstacle {
        let Narrow { from, address, interface, lost, is_standard_enough, services } = narrow;
        let lower = if *is_standard_enough {
            format!(
                "or run {} on {node}, do the same on the other nodes, and keep that in their network settings",
                command!("ip link set {} mtu {}", interface, STANDARD_MTU)
            )
        } else {
            format!("or lower that of {interface} on all nodes")
        };
        Obstacle {
            services: services.clone(),
            nodes: vec![node.to_owned()],
            cause: format!(
                "the MTU of {interface} on {node} is too large for its network: packets of {lost} bytes from \
                 {from} to {address} are lost, while smaller ones arrive"
            ),
            advice: format!("raise the MTU of the switches between them, {lower}"),
            is_defect: !services.is_empty(),
        }
    }

    /// The cause and the advice, as one clause.
    pub fn text(&self) -> String {
        format!("{}; {}", self.cause, self.advice)
    }

    fn problem(&self) -> Problem {
        let code = if self.services.is_empty() { Code::HostProblem } else { Code::HostNotReady };
        let remedy = Remedy::repair(capitalized(&self.advice));
        let mut problem = Problem::new(code, capitalized(&self.cause), remedy);
        problem.subject.resource = self.services.first().cloned();
        problem.subject.nodes.clone_from(&self.nodes);
        problem
    }
}

fn capitalized(clause: &str) -> String {
    let mut letters = clause.chars();
    letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect()
}

fn obstacles(view: &Overview) -> Vec<Obstacle> {
    let all = findings(view);
    let mut found = Vec::new();
    for (node, own) in &all {
        let mut by_service: BTreeMap<(&str, bool), Vec<&Closed>> = BTreeMap::new();
        for closed in &own.closed {
            // A database has one port for its standbys and its clients.
            let is_repeated = closed.purpose == Purpose::Clients
                && own.closed.iter().any(|other| {
                    other.purpose == Purpose::Peers
                        && (other.address, other.port) == (closed.address, closed.port)
                });
            if !is_repeated && let Some(is_defect) = closed.is_defect(&all) {
                by_service.entry((&closed.service, is_defect)).or_default().push(closed);
            }
        }
        for ((_, is_defect), closed) in by_service {
            found.push(Obstacle::of_closed(node, &closed, is_defect));
        }
    }
    found.extend(narrow_network(view, &all));
    found
}

/// Each end of a path with a small MTU reports it, but it is one fault.
fn narrow_network(view: &Overview, all: &BTreeMap<&str, Findings>) -> Option<Obstacle> {
    let each = all.iter().flat_map(|(node, own)| own.narrow.iter().map(move |one| (*node, one)));
    let each = Vec::from_iter(each);
    let (node, worst) = each.iter().min_by_key(|(_, narrow)| narrow.services.is_empty())?;
    let mut obstacle = Obstacle::of_narrow(node, worst);

    let harmed = each.iter().filter(|(_, narrow)| !narrow.services.is_empty());
    if obstacle.is_defect {
        let services = harmed.clone().flat_map(|(_, narrow)| narrow.services.clone());
        obstacle.services = Vec::from_iter(BTreeSet::from_iter(services));
        obstacle.nodes =
            Vec::from_iter(BTreeSet::from_iter(harmed.map(|(node, _)| node.to_string())));
    }

    // The ring reports a path that is too small even for it.
    (obstacle.is_defect || !is_any_reported(view, SMALL_MTU)).then_some(obstacle)
}

/// Each obstacle with its advice, as a sentence.
pub fn described(view: &Overview) -> Vec<String> {
    obstacles(view).iter().map(|obstacle| obstacle.problem().to_string()).collect()
}

/// The defects, for the health.
pub(crate) fn problems(view: &Overview) -> Vec<Problem> {
    obstacles(view).iter().filter(|one| one.is_defect).map(Obstacle::problem).collect()
}

/// What may be meant that way, or harms no service, for `check`.
pub(crate) fn risks(view: &Overview) -> Vec<Problem> {
    let mut found = Vec::new();
    for obstacle in obstacles(view).iter().filter(|one| !one.is_defect) {
        let mut problem = obstacle.problem();
        if !obstacle.services.is_empty() {
            problem.cause += " It is closed to the nodes everywhere, so it is not known whether a client gets in.";
        }
        found.push(problem);
    }

    for (node, own) in findings(view) {
        if let Some(reason) = own.untried {
            let cause = format!("The ports of {node} have not been tried: {reason}");
            let remedy = Remedy::repair("Give the daemon the capability CAP_NET_RAW");
            found.push(Problem::new(Code::HostUnchecked, cause, remedy).on(node));
        }
    }
    found
}

/// Whether a defect keeps packets from this service on these nodes.
pub(crate) fn obstructs(view: &Overview, subject: &Subject) -> bool {
    let is_own = |one: &Obstacle| {
        one.services.first() == subject.resource.as_ref() && one.nodes == subject.nodes
    };
    obstacles(view).iter().any(|one| one.is_defect && is_own(one))
}

/// A primitive that clients may not reach on a node.
pub(crate) struct Doubt<'a> {
    pub(crate) id: &'a str,
    pub(crate) node: usize,
    pub(crate) text: String,
    pub(crate) is_defect: bool,
}

/// Also for the addresses that would lead clients to such a server.
pub(crate) fn doubts(view: &Overview) -> Vec<Doubt<'_>> {
    let mut obstacles = obstacles(view);
    if obstacles.is_empty() {
        return Vec::new();
    }
    obstacles.sort_by_key(|obstacle| !obstacle.is_defect);

    let mut found = Vec::new();
    for service in services::distinct(view) {
        for obstacle in
            obstacles.iter().filter(|one| one.services.iter().any(|id| id == service.name))
        {
            let addresses = addresses_before(view, &service);
            let ids = addresses.iter().map(|ix| &*view.resources[*ix].def.id).chain([service.name]);
            let is_concerned =
                |node: &usize| obstacle.nodes.iter().any(|own| **own == *view.nodes[*node].name);

            for id in ids {
                for node in (0..view.nodes.len()).filter(is_concerned) {
                    found.push(Doubt {
                        id,
                        node,
                        text: obstacle.text(),
                        is_defect: obstacle.is_defect,
                    });
                }
            }
        }
    }
    found
}

/// The nodes on which a primitive surely would not be reached, each with the reason and the advice.
pub fn unreachable(view: &Overview, id: &str) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    for doubt in doubts(view).into_iter().filter(|doubt| doubt.is_defect && doubt.id == id) {
        found.entry(view.nodes[doubt.node].name.to_string()).or_insert(doubt.text);
    }
    found
}
