//! Finds out at which ports a server can be asked, and how. The configuration names addresses, but seldom ports, so
//! those come from the sockets on which the server really listens.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use cib_model::server_check::{Check, Protocol, Request};
use cib_model::{base_name, unit_name};
use crm_api::inquiry::{EPHEMERAL_PORTS_FROM, Listener};
use crm_executor::environment::NATIVE_PROVIDER;
use crm_readiness::paths::Port;

use crate::server::Server;

/// More ports of one server say little more about it.
const PORTS_MAX: usize = 4;
/// The same for the ports whose paths are tried.
const PUBLIC_PORTS_MAX: usize = 16;
const DNS_PORT: u16 = 53;
const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// A request, and where it goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub request: Request,
    pub target: Target,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// The first of these addresses that the host has. So no request reaches another node's instance.
    Local(Vec<IpAddr>),
    /// The user has named an address that is not one of the server's virtual ones.
    Named(IpAddr),
}

/// The systemd units of the cluster's servers.
pub fn units<'a>(servers: impl IntoIterator<Item = &'a Server>) -> BTreeSet<String> {
    let of_units = servers.into_iter().filter(|server| server.agent.may_be_unit());
    of_units.map(|server| unit_name(&server.agent.name)).collect()
}

/// The sockets of a server. `units` are those of all servers, because several may run the same program.
pub fn owned<'a>(
    server: &Server,
    units: &BTreeSet<String>,
    listeners: &'a [Listener],
) -> Vec<&'a Listener> {
    let own_unit = server.agent.may_be_unit().then(|| unit_name(&server.agent.name));

    let is_owned = |listener: &&Listener| {
        if let Some(resource) = &listener.resource {
            return base_name(resource) == server.id;
        }
        if let Some(unit) = &listener.unit {
            if units.contains(unit) {
                return Some(unit) == own_unit.as_ref();
            }
            // An alias, or an instance behind a unit that only starts others.
            let name = unit.split(['@', '.']).next().unwrap_or_default();
            if own_unit.is_some() {
                return server.names.iter().any(|own| own == name);
            }
            // The host's own unit runs the same program, as with `sshd`. No built-in agent starts a unit.
            if server.agent.provider.as_deref() == Some(NATIVE_PROVIDER)
                && server.names.iter().any(|own| own == name)
            {
                return false;
            }
        }
        // An agent's `su` clears the environment, and a server may overwrite it with its title.
        server.names.contains(&listener.program)
    };
    listeners.iter().filter(is_owned).collect()
}

/// The ports of these sockets that other hosts could use. A high one mostly changes with each start, so it counts only
/// if there is no other.
pub(crate) fn public(own: &[&Listener]) -> BTreeSet<Port> {
    let public = own.iter().filter(|listener| !listener.address.ip().is_loopback());
    let port =
        |listener: &&Listener| Port { number: listener.address.port(), is_udp: listener.is_udp };
    let mut ports = BTreeSet::from_iter(public.map(port));

    if ports.first().is_some_and(|port| port.number < EPHEMERAL_PORTS_FROM) {
        ports.retain(|port| port.number < EPHEMERAL_PORTS_FROM);
    }
    ports.into_iter().take(PUBLIC_PORTS_MAX).collect()
}

/// The harmless request for a socket; `None` for one that has none.
pub fn request_for(listener: &Listener) -> Option<Request> {
    let port = listener.address.port();
    match (listener.is_udp, port) {
        (_, DNS_PORT) => Some(Request::plain(Protocol::Dns, port)),
        (true, _) => None,
        (false, _) => Some(Request::plain(Protocol::expected(&listener.program, port), port)),
    }
}

/// What to ask of a server without a declared check. Ports on the loopback interface are mostly for its
/// administration, so they count only if it has no others.
pub(crate) fn default_endpoints(server: &Server, own: &[&Listener]) -> Vec<Endpoint> {
    let is_public = |listener: &Listener| !listener.address.ip().is_loopback();
    let askable = || own.iter().filter_map(|listener| Some((*listener, request_for(listener)?)));
    let has_public = askable().any(|(listener, _)| is_public(listener));

    let mut requests = BTreeMap::new();
    for (listener, request) in askable() {
        if is_public(listener) || !has_public {
            requests.insert((request.protocol == Protocol::Unknown, request.port), request);
        }
    }

    let endpoint = |request: Request| {
        let mut addresses = addresses_of(server, own, request.port);
        // MariaDB counts a connection without a login against its client's address, unless that is the loopback one.
        if request.protocol == Protocol::Mysql {
            addresses.sort_by_key(|address| !address.is_loopback());
        }
        Endpoint { request, target: Target::Local(addresses) }
    };
    requests.into_values().take(PORTS_MAX).map(endpoint).collect()
}

/// The ports that may have a certificate, besides that of a declared check. Empty if there is no such check.
pub(crate) fn other_secure_endpoints(server: &Server, own: &[&Listener]) -> Vec<Endpoint> {
    let declared = match &server.settings.check {
        Some(Check::Request(request)) => Some(request),
        Some(Check::Command(_)) => None,
        None => return Vec::new(),
    };

    let mut endpoints = default_endpoints(server, own);
    endpoints.retain(|Endpoint { request, .. }| {
        matches!(request.protocol, Protocol::Https | Protocol::Tls | Protocol::Web)
            && declared.is_none_or(|declared| declared.port != request.port)
    });
    endpoints
}

pub(crate) fn declared_endpoint(server: &Server, own: &[&Listener], request: &Request) -> Endpoint {
    let host = request.host.as_deref();
    let mut addresses = addresses_of(server, own, request.port);

    let target = match host.and_then(|host| host.parse::<IpAddr>().ok()) {
        Some(address) if !server.addresses.contains(&address) => Target::Named(address),
        named => {
            let prefers_loopback = host == Some("localhost");
            let is_preferred =
                |own: &IpAddr| Some(*own) == named || (prefers_loopback && own.is_loopback());
            addresses.sort_by_key(|own| !is_preferred(own));
            Target::Local(addresses)
        }
    };
    Endpoint { request: request.clone(), target }
}

/// The addresses that reach a port of a server, those of its clients first.
fn addresses_of(server: &Server, own: &[&Listener], port: u16) -> Vec<IpAddr> {
    let on_port = own.iter().filter(|listener| listener.address.port() == port);
    let mut bound = BTreeSet::from_iter(on_port.map(|listener| listener.address.ip()));
    if bound.is_empty() {
        bound.extend([IpAddr::from(Ipv4Addr::UNSPECIFIED), Ipv6Addr::UNSPECIFIED.into()]);
    }

    // A socket for all IPv6 addresses usually takes IPv4 too.
    let reaches = |address: &IpAddr| {
        bound.iter().any(|own| {
            own == address || (own.is_unspecified() && (own.is_ipv6() || address.is_ipv4()))
        })
    };
    let mut addresses = Vec::from_iter(server.addresses.iter().copied().filter(reaches));

    for own in &bound {
        addresses.push(match own {
            IpAddr::V4(Ipv4Addr::UNSPECIFIED) => LOOPBACK,
            IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
            particular => *particular,
        });
    }
    addresses
}
