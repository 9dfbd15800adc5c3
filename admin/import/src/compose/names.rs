//! Makes the names of services resolve. A network reaches only the containers on its node, so services that share
//! one stay together, unless an address makes that unnecessary. What remains is reported.

use std::collections::BTreeSet;

use super::networks::is_internal;
use super::service::{Ending, Service};

pub(super) fn connect(services: &mut [Service], notes: &mut Vec<String>) {
    // The ports that a container offers to its network must be published for other nodes.
    for service in services.iter_mut().filter(|service| service.extension.address.is_some()) {
        if service.networks.is_empty() {
            continue;
        }
        for port in service.exposed.clone() {
            let port = port.trim_end_matches("/tcp");
            let published = format!("{}:{port}", port.split('/').next().unwrap_or(port));
            if !service.ports.contains(&published) {
                service.ports.push(published);
            }
        }
    }

    let mut together = Vec::new();
    for at in 0..services.len() {
        let words = words_in(&services[at]);
        for other_at in (0..services.len()).filter(|other_at| *other_at != at) {
            if relate(services, at, other_at, &words, notes) {
                together.push((at, other_at));
            }
        }
    }
    keep_together(services, &together);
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

fn has_way_out(service: &Service) -> bool {
    !service.networks.iter().all(is_internal)
}

/// Lets one service find another. Returns whether both should run on one node.
fn relate(
    services: &mut [Service],
    at: usize,
    server_at: usize,
    words: &BTreeSet<String>,
    notes: &mut Vec<String>,
) -> bool {
    let client = &services[at];
    let server = &services[server_at];
    let names = names_of(server, client);
    let depends = client.needs.iter().any(|need| need.service == server.name);
    if server.ending == Ending::Job {
        return false;
    }
    if names.is_empty() {
        // Services in the host's network find each other at localhost.
        let is_on_host = |service: &Service| service.network_mode.as_deref() == Some("host");
        return is_on_host(client)
            && server.extension.address.is_none()
            && client.is_single()
            && server.is_single()
            && (depends || is_on_host(server));
    }

    let is_used = depends || !names.is_disjoint(words);
    if let Some(address) =
        server.extension.address.as_ref().filter(|_| has_way_out(client) && has_way_out(server))
    {
        notes.extend(unreachable_ports(client, server).filter(|_| is_used));
        let entries: Vec<String> =
            names.iter().map(|name| format!("--add-host={name}:{}", address.ip)).collect();
        services[at].options.extend(entries);
        return false;
    }

    notes.extend(unresolved(client, server).filter(|_| is_used));
    let can_follow = client.is_single() && server.is_single();
    let stays_together = can_follow && (is_used || client.extension.address.is_none());
    let follows_replica = is_used && client.is_single() && !server.is_single();
    let shared: Vec<String> = server.networks.iter().map(|network| network.name.clone()).collect();
    let server = server.id.clone();

    let client = &mut services[at];
    for network in client.networks.iter_mut().filter(|network| shared.contains(&network.name)) {
        network.lookups |= is_used;
    }
    if follows_replica {
        client.stays_with.insert(server);
    }
    stays_together
}

/// Describes why a name may not resolve, although its service has no address.
fn unresolved(client: &Service, server: &Service) -> Option<String> {
    let is_bound = |service: &Service| service.is_pinned || !service.storage.is_empty();
    let have_same_home = match (client.is_pinned, server.is_pinned) {
        (true, true) => client.extension.nodes == server.extension.nodes,
        _ => !client.storage.is_disjoint(&server.storage),
    };

    let who = if !client.is_single() {
        format!(
            "the replicas of {} cannot resolve {} on nodes where that does not run",
            client.name, server.name
        )
    } else if is_bound(client) && is_bound(server) && !have_same_home {
        format!(
            "{} cannot resolve {} while their data is on different nodes",
            client.name, server.name
        )
    } else {
        return None;
    };
    Some(format!("line {}: {who}; give {} an x-systole.address", client.line, server.name))
}

/// Warns if an address does not offer the ports that clients know from the network.
fn unreachable_ports(client: &Service, server: &Service) -> Option<String> {
    let is_unchanged = |port: &String| {
        let (host, inner) = port.split_once(':').unwrap_or_default();
        inner.split('/').next() == Some(host)
    };
    if server.ports.iter().any(is_unchanged) {
        return None;
    }
    Some(format!(
        "line {}: {} reaches {} through its address, which offers none of the container's own ports; list them under \
         expose",
        server.line, client.name, server.name
    ))
}

/// Ties each service of a connected set to the first and to the previous one, so that the others stay together
/// when one is stopped. Services with data come first, because they cannot follow.
fn keep_together(services: &mut [Service], pairs: &[(usize, usize)]) {
    let mut sets: Vec<usize> = (0..services.len()).collect();
    for (one, other) in pairs {
        let (kept, merged) = (sets[*one], sets[*other]);
        for set in sets.iter_mut().filter(|set| **set == merged) {
            *set = kept;
        }
    }

    let mut ranked: Vec<usize> = (0..services.len()).collect();
    ranked.sort_by_key(|at| {
        let service = &services[*at];
        (
            service.ending == Ending::Job,
            !service.is_pinned,
            service.storage.is_empty(),
            !service.joins.is_empty(),
            service.name.clone(),
        )
    });

    for (rank, at) in ranked.iter().enumerate() {
        let can_lead =
            |other: &&usize| sets[**other] == sets[*at] && services[**other].ending != Ending::Job;
        let leaders: Vec<String> = ranked[..rank]
            .iter()
            .filter(can_lead)
            .map(|other| services[*other].id.clone())
            .collect();

        let service = &mut services[*at];
        if !service.is_pinned && service.joins.is_empty() {
            service.stays_with.extend(leaders.first().cloned());
            service.stays_with.extend(leaders.last().cloned());
        }
    }
}
