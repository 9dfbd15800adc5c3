//! Makes the names of services resolve. A network reaches only the containers on its node, so each of its members
//! must either run with every other one, or find that one at an address. Names can be built into an image, so the
//! absence of a name from the file proves nothing.

use std::collections::BTreeSet;

use super::together::{Link, Through};
use crate::model::network::is_internal;
use crate::model::service::{Ending, Service, port_prefix};

/// The ports that a container offers to its network must be published for other nodes. They find it at its address,
/// so no other address of the node gets those ports.
pub(crate) fn publish_exposed(service: &mut Service) {
    let Some(address) = &service.extension.address else { return };
    if service.networks.is_empty() {
        return;
    }

    let mut opened = Vec::new();
    for port in &service.exposed {
        let port = port.trim_end_matches("/tcp");
        let everywhere = format!("{}:{port}", port.split('/').next().unwrap_or(port));
        let at_address = port_prefix(address.ip) + &everywhere;

        if !service.ports.contains(&everywhere) && !service.ports.contains(&at_address) {
            service.ports.push(at_address);
            opened.push(port);
        }
    }
    if !opened.is_empty() {
        service.notes.push(format!(
            "line {}: {} has an address, so what it has under expose ({}) is open to whoever reaches that address; \
             give it a password or a firewall rule",
            service.line,
            service.name,
            opened.join(", ")
        ));
    }
}

/// Lets services find those with addresses, and returns the pairs that can only meet on one node. Their positions
/// count the `services`, and then the `others`.
pub(crate) fn connect(services: &mut [Service], others: &[Service]) -> Vec<Link> {
    let mut links = Vec::new();
    for client_at in 0..services.len() {
        let words = words_in(&services[client_at]);
        for server_at in (0..services.len()).filter(|at| *at != client_at) {
            let (client, server) = (&services[client_at], &services[server_at]);
            if server.ending == Ending::Job {
                continue;
            }

            let names = names_of(server, client);
            let is_used = client.needs.iter().any(|need| need.service == server.name)
                || !names.is_disjoint(&words);
            let link = |through| Link { client: client_at, server: server_at, is_used, through };
            if names.is_empty() {
                links.extend(
                    meet_at_localhost(client, server, is_used).then(|| link(Through::Host)),
                );
                continue;
            }

            let entries = host_entries(client, server, &names);
            if !entries.is_empty() && offers_own_port(server) {
                services[client_at].options.extend(entries);
                continue;
            }

            let shared: Vec<String> = server.networks.iter().map(|one| one.name.clone()).collect();
            let networks = services[client_at].networks.iter_mut();
            for network in networks.filter(|network| shared.contains(&network.name)) {
                network.lookups |= is_used && entries.is_empty();
            }
            links.push(link(Through::Network { entries }));
        }

        // An entry for a service of another application could hide one of this application with the same name.
        for (other_at, other) in (services.len()..).zip(others) {
            let own = &services[client_at];
            let names = names_of(other, own);
            if names.is_empty() {
                continue;
            }
            let link = |client, server, is_used| Link {
                client,
                server,
                is_used,
                through: Through::Network { entries: Vec::new() },
            };
            links.push(link(client_at, other_at, !names.is_disjoint(&words)));
            links.extend((own.ending != Ending::Job).then(|| link(other_at, client_at, false)));
        }
    }
    links
}

/// The words in a service's settings that could be host names.
fn words_in(service: &Service) -> BTreeSet<String> {
    let files =
        service.payload.mounts.values().flatten().filter_map(|file| file.content.as_ref()?.bytes());
    let files: Vec<String> = files.filter_map(|bytes| String::from_utf8(bytes).ok()).collect();
    let texts = service.payload.environment.values().chain(&service.command).chain(&files);

    let is_separator = |c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c);
    texts.flat_map(|text| text.split(is_separator)).map(str::to_owned).collect()
}

/// The names under which `client` would find `server` in Compose.
fn names_of(server: &Service, client: &Service) -> BTreeSet<String> {
    let shared = server
        .networks
        .iter()
        .filter(|network| client.networks.iter().any(|own| own.name == network.name));
    shared.flat_map(|network| network.aliases.iter().cloned()).collect()
}

/// Services in the host's network find each other at localhost.
fn meet_at_localhost(client: &Service, server: &Service, depends: bool) -> bool {
    client.is_on_host()
        && server.extension.address.is_none()
        && client.is_single()
        && server.is_single()
        && (depends || server.is_on_host())
}

/// The options that resolve these names to the server's address; none if the client cannot reach one.
fn host_entries(client: &Service, server: &Service, names: &BTreeSet<String>) -> Vec<String> {
    let has_way_out = |service: &Service| !service.networks.iter().all(is_internal);
    match &server.extension.address {
        Some(address) if has_way_out(client) && has_way_out(server) => {
            names.iter().map(|name| format!("--add-host={name}:{}", address.ip)).collect()
        }
        _ => Vec::new(),
    }
}

/// Whether an address offers a port that clients know from the network.
fn offers_own_port(server: &Service) -> bool {
    let address = server.extension.address.as_ref().map(|address| address.ip.to_string());
    server.ports.iter().any(|port| {
        let (host, inner) = port.rsplit_once(':').unwrap_or_default();
        let (bound, host) = host.rsplit_once(':').unwrap_or(("", host));
        let bound = bound.trim_matches(['[', ']']);

        let is_at_address = ["", "0.0.0.0"].contains(&bound) || address.as_deref() == Some(bound);
        is_at_address && inner.split('/').next() == Some(host)
    })
}
