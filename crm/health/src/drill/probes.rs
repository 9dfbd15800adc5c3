//! Finds out how clients use a service: with its check, or else on the ports on which it really listens.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use cib_model::container::RunOptions;
use cib_model::known_agents::{self, AgentKind};
use cib_model::server_check::{Check, Protocol, Request};
use crm_api::inquiry::{EPHEMERAL_PORTS_FROM, Listener};
use crm_procedures::kinds::drill::Method;
use crm_servers::Server;
use crm_servers::ports;

use super::units::Members;
use crate::failover::Survey;
use crate::servers::addresses::address_of;
use crate::services::parameters;
use crate::state::ClusterState;

/// Each gets a client of its own.
const PORTS_MAX: usize = 16;

/// A request, with the address that its port is bound to if that is a particular one.
struct Port {
    request: Request,
    ip: Option<IpAddr>,
    has_command_check: bool,
}

/// Also returns the numbers of the ports that get no client. `servers` are those of the whole cluster.
pub(super) fn of(
    cluster: &ClusterState,
    survey: &Survey<'_>,
    members: &Members,
    servers: &[Server],
    listeners: &BTreeMap<String, Vec<Listener>>,
) -> (Vec<Method>, BTreeSet<u16>) {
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
    let units = ports::units(servers);
    let mut found = Vec::new();
    for server in servers {
        // Only a clone is behind an address without being a part of its unit.
        let is_behind = server.addresses.iter().any(|address| addresses.contains(address));
        if is_behind || members.unit.services.contains(&server.id) {
            found.extend(ports_of(server, &ports::owned(server, &units, at_home)));
        }
    }
    for service in members.services.iter().map(|at| &survey.services[*at]) {
        let ix = service.placed[0];
        let def = &view.resources[ix].def;
        match known_agents::of(def).kind {
            AgentKind::Container(_) => found.extend(published(&parameters(view, ix, home))),
            _ if has_writer || crate::servers::is_ordinary(def) => {}
            _ => {
                let is_own = |one: &&Listener| {
                    one.resource.as_deref().map(cib_model::base_name) == Some(service.name)
                };
                found.extend(at_home.iter().filter(is_own).map(port_of));
            }
        }
    }
    if !has_writer {
        let is_on_address = |listener: &&Listener| addresses.contains(&listener.address.ip());
        found.extend(at_home.iter().filter(is_on_address).map(port_of));
    }

    // A declared request comes before the plain one for its port.
    found.sort_by_key(|Port { request, .. }| {
        (request.host.is_none() && request.subject.is_none(), request.port)
    });
    let has_fixed_port = found.iter().any(|port| {
        port.request.port < EPHEMERAL_PORTS_FROM && port.ip.is_none_or(|ip| !ip.is_loopback())
    });

    let mut asked = BTreeSet::new();
    let mut left_out = BTreeSet::new();
    for Port { request, ip, has_command_check } in found {
        let hosts = match (ip, addresses.first()) {
            (Some(ip), _) if addresses.contains(&ip) => vec![ip],
            (Some(ip), _) if ip.is_loopback() => continue,
            // Clients cannot follow a port on a node's own address.
            (Some(_), _) => Vec::new(),
            (None, Some(address)) => vec![*address],
            (None, None) => node_addresses(cluster),
        };
        let may_change = has_fixed_port
            && request.protocol == Protocol::Web
            && request.port >= EPHEMERAL_PORTS_FROM;

        if hosts.is_empty() || may_change || asked.len() == PORTS_MAX {
            left_out.insert(request.port);
        } else if asked.insert((request.port, request.protocol.is_udp())) {
            methods.push(Method::port(hosts, request, has_command_check));
        }
    }
    left_out.retain(|port| asked.iter().all(|(own, _)| own != port));

    if methods.is_empty() {
        methods.extend(addresses.first().copied().map(Method::Address));
    }
    (methods, left_out)
}

fn addresses(survey: &Survey<'_>, members: &Members, home: Option<usize>) -> Vec<IpAddr> {
    let view = survey.view;
    let mut found = Vec::new();
    for service in members.services.iter().map(|at| &survey.services[*at]) {
        let of_bundle = view.resources[service.top].replicas.first().and_then(|replica| replica.ip);
        let own = std::iter::once(service.placed[0]).chain(of_bundle);
        found.extend(own.filter_map(|ix| address_of(view, ix, home)));
    }
    found
}

fn node_addresses(cluster: &ClusterState) -> Vec<IpAddr> {
    let members = cluster.membership.iter().flat_map(|membership| &membership.members);
    members.filter_map(|(.., address)| address.parse().ok()).collect()
}

/// The ports of a server's sockets. That of a declared check gets its request.
fn ports_of(server: &Server, own: &[&Listener]) -> Vec<Port> {
    let mut found = Vec::from_iter(own.iter().copied().map(port_of));
    for port in &mut found {
        match &server.settings.check {
            Some(Check::Command(_)) => port.has_command_check = true,
            // A page for the node itself may well be closed to others.
            Some(Check::Request(request))
                if (request.port, request.protocol.is_udp())
                    == (port.request.port, port.request.protocol.is_udp())
                    && !is_for_loopback(request) =>
            {
                port.request = request.clone();
            }
            _ => {}
        }
    }
    found
}

fn is_for_loopback(request: &Request) -> bool {
    let is_local =
        |host: &str| host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    request.host.as_deref().is_some_and(is_local)
}

fn port_of(listener: &Listener) -> Port {
    let ip = Some(listener.address.ip()).filter(|ip| !ip.is_unspecified());
    let number = listener.address.port();
    let protocol = match listener.is_udp {
        true => ports::request_for(listener).map_or(Protocol::Datagram, |request| request.protocol),
        false => tcp_protocol(&listener.program, number),
    };
    Port { request: Request::plain(protocol, number), ip, has_command_check: false }
}

/// Unlike the check that runs all day, a drill finds out what an unknown port speaks.
fn tcp_protocol(program: &str, port: u16) -> Protocol {
    match Protocol::expected(program, port) {
        Protocol::Unknown if Protocol::may_be_tried(program, port) => Protocol::Web,
        known => known,
    }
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
            request: Request::plain(tcp_protocol("", inner), number),
            ip: ip.filter(|ip| !ip.is_unspecified()),
            has_command_check: false,
        })
    };
    mappings.iter().filter_map(port).collect()
}
