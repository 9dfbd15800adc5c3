//! Finds out how clients use a service. The configuration names addresses, but seldom ports, so those come from the
//! sockets on which the service really listens.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use cib_model::container::RunOptions;
use cib_model::known_agents::{self, AgentKind};
use cib_model::{base_name, unit_name};
use crm_api::inquiry::Listener;
use crm_procedures::kinds::drill::Method;
use crm_scheduler::overview::{Overview, RscView};

use super::units::Members;
use crate::failover::Survey;
use crate::services::parameters;
use crate::state::ClusterState;

/// More ports of one service say little more about it.
const PORTS_MAX: usize = 4;
/// The ports that get a real request. Another protocol would only log an error for it.
const HTTP_PORTS: [u16; 7] = [80, 3000, 8000, 8008, 8080, 8081, 8888];

/// A port, with the address that it is bound to if that is a particular one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Port {
    number: u16,
    ip: Option<IpAddr>,
    is_http: bool,
}

pub(super) fn of(
    cluster: &ClusterState,
    survey: &Survey<'_>,
    members: &Members,
    listeners: &BTreeMap<String, Vec<Listener>>,
) -> Vec<Method> {
    let view = &cluster.view;
    let home = view.nodes.iter().position(|node| *node.name == *members.unit.home);
    let addresses = addresses(survey, members, home);

    let mut methods = Vec::new();
    for (id, workload) in cluster.workloads.services(&cluster.cib) {
        if members.unit.services.iter().any(|name| name == id) {
            methods.extend(
                workload
                    .writer(&cluster.cib, &cluster.replicated(id), addresses.first().copied())
                    .map(Method::Commits),
            );
        }
    }
    let has_writer = !methods.is_empty();

    let at_home = listeners.get(&members.unit.home).map_or(&[][..], Vec::as_slice);
    let mut ports = BTreeSet::new();
    for at in &members.services {
        let ix = survey.services[*at].placed[0];
        let rsc = &view.resources[ix];
        match known_agents::of(&rsc.def).kind {
            AgentKind::Container(_) => ports.extend(published(&parameters(view, ix, home))),
            AgentKind::Server if has_writer => {}
            _ => ports.extend(
                at_home.iter().filter(|listener| is_owner(view, rsc, listener)).map(port_of),
            ),
        }
    }
    if !has_writer {
        ports.extend(
            at_home
                .iter()
                .filter(|listener| addresses.contains(&listener.address.ip()))
                .map(port_of),
        );
    }

    let mut numbers = BTreeSet::new();
    for Port { number, ip, is_http } in ports {
        let hosts = match (ip, addresses.first()) {
            (Some(ip), _) if addresses.contains(&ip) => vec![ip],
            // Clients cannot follow a port on a node's own address, or on the loopback interface.
            (Some(_), _) => continue,
            (None, Some(address)) => vec![*address],
            (None, None) => node_addresses(cluster),
        };
        if !hosts.is_empty() && numbers.len() < PORTS_MAX && numbers.insert(number) {
            methods.push(Method::Port { hosts, port: number, is_http });
        }
    }

    if methods.is_empty() {
        methods.extend(addresses.first().copied().map(Method::Address));
    }
    methods
}

fn addresses(survey: &Survey<'_>, members: &Members, home: Option<usize>) -> Vec<IpAddr> {
    let view = survey.view;
    let mut found = Vec::new();
    for service in members.services.iter().map(|at| &survey.services[*at]) {
        let of_bundle = view.resources[service.top].replicas.first().and_then(|replica| replica.ip);
        for ix in std::iter::once(service.placed[0]).chain(of_bundle) {
            if let Some(parameter) = known_agents::of(&view.resources[ix].def).address_parameter() {
                let value = parameters(view, ix, home).get(parameter).map(str::to_owned);
                found.extend(value.and_then(|text| text.split('/').next()?.parse::<IpAddr>().ok()));
            }
        }
    }
    found
}

fn node_addresses(cluster: &ClusterState) -> Vec<IpAddr> {
    let members = cluster.membership.iter().flat_map(|membership| &membership.members);
    members.filter_map(|(.., address)| address.parse().ok()).collect()
}

fn port_of(listener: &Listener) -> Port {
    let (ip, number) = (listener.address.ip(), listener.address.port());
    Port { number, ip: (!ip.is_unspecified()).then_some(ip), is_http: HTTP_PORTS.contains(&number) }
}

/// A daemon that an agent has started has the resource's id in its environment, unless it has overwritten that.
fn is_owner(view: &Overview, rsc: &RscView, listener: &Listener) -> bool {
    match rsc.def.class.as_deref() {
        Some("ocf") => match &listener.resource {
            Some(resource) => base_name(resource) == &*rsc.def.id,
            None => known_agents::of(&rsc.def).services.contains(&listener.program.as_str()),
        },
        _ if is_in_unit_of(rsc, listener) => true,
        // Several units may run the same program.
        _ => {
            rsc.def.agent.as_deref() == Some(&listener.program)
                && !view.resources.iter().any(|other| is_in_unit_of(other, listener))
        }
    }
}

fn is_in_unit_of(rsc: &RscView, listener: &Listener) -> bool {
    if rsc.def.class.as_deref() == Some("ocf") {
        return false;
    }

    let Some(agent) = rsc.def.agent.as_deref() else { return false };
    listener.unit.as_deref() == Some(&unit_name(agent))
}

/// The TCP ports of a container, each of which is given as `[ADDRESS:]HOST:CONTAINER[/PROTOCOL]`.
fn published(parameters: &cib_model::Attrs) -> Vec<Port> {
    let options = Vec::from_iter(parameters.get("run_opts").unwrap_or_default().split_whitespace());
    let mut mappings = RunOptions::parse(&options).ports;
    mappings
        .extend(parameters.get("port").unwrap_or_default().split([',', ' ']).map(str::to_owned));

    let port = |mapping: &String| {
        let mapping = mapping.trim_matches(['"', '\'']);
        let mut parts = mapping.strip_suffix("/tcp").unwrap_or(mapping).rsplitn(3, ':');
        let inner: u16 = parts.next()?.parse().ok()?;
        let number = parts.next()?.parse().ok()?;
        let ip = parts.next().and_then(|text| text.trim_matches(['[', ']']).parse::<IpAddr>().ok());
        Some(Port {
            number,
            ip: ip.filter(|ip| !ip.is_unspecified()),
            is_http: HTTP_PORTS.contains(&inner),
        })
    };
    mappings.iter().filter_map(port).collect()
}
