//! Keeps the services that can only meet on one node together, and reports those for which that is impossible.

use std::collections::{BTreeMap, BTreeSet};

use application_workload::application::HostPort;

use crate::model::project::Project;
use crate::model::service::{Ending, Service};

/// A service that may need another one on its own node. The positions count the services of the file, and then those
/// of other applications.
pub(crate) struct Link {
    pub(crate) client: usize,
    pub(crate) server: usize,
    /// The file shows that it does, so this link takes precedence over those that are only possible.
    pub(crate) is_used: bool,
    pub(crate) through: Through,
}

pub(crate) enum Through {
    /// The `entries` are options that make the client use the server's address instead. That offers other ports.
    Network {
        entries: Vec<String>,
    },
    Host,
    /// The server writes to this volume, which each node has for itself.
    Volume(String),
}

/// Why two services may run on different nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Obstacle {
    Nodes,
    Port,
    /// They can run together, but only if their storage allows it.
    Storage,
    ClientReplicas,
    ServerReplicas,
}

/// Divides the services into sets that each run on one node.
struct Sets<'a> {
    project: &'a Project<'a>,
    all: Vec<&'a Service>,
    /// For each service: whether all its replicas run on one node, and its set.
    is_compact: Vec<bool>,
    set_of: Vec<usize>,
    /// Pairs of sets that cannot be merged. That stays so while they grow.
    apart: BTreeMap<(usize, usize), Obstacle>,
}

/// Returns the set of each service, and then of each service of the other applications.
pub(crate) fn arrange(
    project: &Project<'_>,
    services: &mut [Service],
    mut links: Vec<Link>,
    notes: &mut Vec<String>,
) -> Vec<usize> {
    links.sort_by_key(|link| !link.is_used);
    gather_replicas(project, services, &links);

    let mut sets = Sets::new(project, services);
    let merged: Vec<Option<Obstacle>> = links.iter().map(|link| sets.merge(link)).collect();

    let mut leaders = sets.leaders(services.len());
    let mut broken = Vec::new();
    for (link, obstacle) in links.iter().zip(merged) {
        let is_settled = obstacle == Some(Obstacle::ServerReplicas) && entries(link).is_empty();
        if is_settled && sets.can_follow_replica(link) {
            leaders[link.client].insert(sets.all[link.server].id.clone());
        } else if let Some(obstacle) = obstacle.filter(|_| !(is_settled && sets.is_covered(link))) {
            broken.push((link, obstacle));
        }
    }
    sets.follow_other_applications(&mut leaders);
    notes.extend(sets.describe(&broken));
    let set_of = sets.set_of;

    for (service, leaders) in services.iter_mut().zip(leaders) {
        service.stays_with = leaders;
    }
    for (link, _) in broken {
        if let Some(client) = services.get_mut(link.client) {
            client.options.extend_from_slice(entries(link));
        }
    }
    set_of
}

fn entries(link: &Link) -> &[String] {
    match &link.through {
        Through::Network { entries } => entries,
        Through::Host | Through::Volume(_) => &[],
    }
}

/// Replicas that need a single service all run on its node, as in Compose, unless they cannot share one.
fn gather_replicas(project: &Project<'_>, services: &mut [Service], links: &[Link]) {
    for link in links {
        let is_single = match services.get(link.server) {
            Some(server) => server.is_single(),
            None => project.others[link.server - services.len()].is_single(),
        };
        let Some(client) = services.get_mut(link.client) else { continue };
        client.is_gathered |= is_single
            && !client.is_single()
            && client.can_share_node()
            && client.extension.address.is_none()
            && client.placement.per_node.is_none_or(|most| most >= client.replicas);
    }
}

impl<'a> Sets<'a> {
    fn new(project: &'a Project<'a>, services: &'a [Service]) -> Sets<'a> {
        let all: Vec<&Service> = services.iter().chain(&project.others).collect();
        let is_compact = all.iter().map(|one| one.is_single() || one.is_gathered).collect();
        let set_of = (0..all.len()).collect();
        let mut sets = Sets { project, all, is_compact, set_of, apart: BTreeMap::new() };

        // Other applications have their sets already.
        for (at, other) in (services.len()..).zip(&project.others) {
            for (leader_at, leader) in (services.len()..).zip(&project.others) {
                if other.stays_with.contains(&leader.id) && sets.is_compact[leader_at] {
                    sets.unite(at, leader_at);
                }
            }
        }
        sets
    }

    fn unite(&mut self, one: usize, other: usize) {
        let (kept, merged) = (self.set_of[one], self.set_of[other]);
        for set in self.set_of.iter_mut().filter(|set| **set == merged) {
            *set = kept;
        }
    }

    /// The services in the same set as this one.
    fn members(&self, at: usize) -> Vec<&'a Service> {
        let all = self.all.iter().zip(&self.set_of);
        all.filter(|(_, set)| **set == self.set_of[at]).map(|(service, _)| *service).collect()
    }

    /// The nodes on which all these services may run; `None` if no node is known.
    fn common_nodes(&self, services: &[&Service]) -> Option<BTreeSet<String>> {
        let each = services.iter().filter_map(|service| self.project.allowed_nodes(service));
        each.reduce(|common, own| &common & &own)
    }

    fn obstacle(&self, one: &[&Service], other: &[&Service]) -> Option<Obstacle> {
        let has_pair = |test: fn(&Service, &Service) -> bool| {
            one.iter().any(|own| other.iter().any(|other| test(own, other)))
        };
        if self.common_nodes(&[one, other].concat()).is_some_and(|nodes| nodes.is_empty()) {
            Some(Obstacle::Nodes)
        } else if has_pair(|own, other| HostPort::common(&own.ports, &other.ports).is_some()) {
            Some(Obstacle::Port)
        } else {
            has_pair(have_different_storage).then_some(Obstacle::Storage)
        }
    }

    /// Puts both ends of a link into one set if that is possible. Returns why they may still be apart.
    fn merge(&mut self, link: &Link) -> Option<Obstacle> {
        let Link { client, server, .. } = *link;
        if !self.is_compact[server] {
            return Some(Obstacle::ServerReplicas);
        }
        if !self.is_compact[client] {
            return Some(Obstacle::ClientReplicas);
        }

        let pair = (self.set_of[client], self.set_of[server]);
        if pair.0 == pair.1 {
            let is_bound = have_different_storage(self.all[client], self.all[server]);
            return is_bound.then_some(Obstacle::Storage);
        }
        if let Some(known) = self.apart.get(&pair) {
            return Some(*known);
        }

        let obstacle = self.obstacle(&self.members(client), &self.members(server));
        match obstacle {
            None => self.unite(client, server),
            Some(Obstacle::Storage) if entries(link).is_empty() => self.unite(client, server),
            Some(Obstacle::Storage) => {}
            Some(obstacle) => drop(self.apart.insert(pair, obstacle)),
        }
        obstacle
    }

    /// Whether the client should run wherever a replica of the server does. Without evidence that it needs the
    /// server, that would move databases whenever the replicas of their clients move.
    fn can_follow_replica(&self, link: &Link) -> bool {
        let set = self.members(link.client);
        link.is_used
            && self.all[link.client].is_single()
            && set.iter().all(|member| !member.is_pinned)
            && self.obstacle(&set, &[self.all[link.server]]).is_none()
    }

    /// Whether the server has a replica on every node on which the client may run.
    fn is_covered(&self, link: &Link) -> bool {
        let set = self.members(link.client);
        let server = self.all[link.server];
        let Some((own, servers)) = self.common_nodes(&set).zip(self.project.allowed_nodes(server))
        else {
            return false;
        };
        own.is_subset(&servers)
            && server.replicas as usize >= servers.len()
            && self.obstacle(&set, &[server]) != Some(Obstacle::Port)
    }

    /// For each of the first `count` services, those that it follows: the first and the previous one of its set, so
    /// that the others stay together when one is stopped. Services with data come first, because they cannot follow.
    fn leaders(&self, count: usize) -> Vec<BTreeSet<String>> {
        let mut ranked: Vec<usize> = (0..count).collect();
        ranked.sort_by_key(|at| {
            let service = self.all[*at];
            (
                service.ending == Ending::Job,
                !service.is_single(),
                !service.is_pinned,
                service.storage.is_empty(),
                !service.joins.is_empty(),
                &service.name,
            )
        });

        let mut all = vec![BTreeSet::new(); count];
        for (rank, at) in ranked.iter().enumerate() {
            let earlier =
                ranked[..rank].iter().filter(|other| self.set_of[**other] == self.set_of[*at]);
            let leaders: Vec<&String> = earlier
                .map(|other| self.all[*other])
                .filter(|other| other.ending != Ending::Job && other.is_single())
                .map(|other| &other.id)
                .collect();

            let service = self.all[*at];
            if !service.is_pinned && service.joins.is_empty() {
                all[*at].extend(leaders.first().map(|id| (*id).clone()));
                all[*at].extend(leaders.last().map(|id| (*id).clone()));
            }
        }
        all
    }

    /// Ties each set to its members in other applications. A deployment changes only its own constraints, so the
    /// application that is deployed later follows. Services that are tied already get no further tie, which could
    /// close a cycle.
    fn follow_other_applications(&self, leaders: &mut [BTreeSet<String>]) {
        let count = leaders.len();
        let position: BTreeMap<&String, usize> =
            self.all.iter().enumerate().map(|(at, service)| (&service.id, at)).collect();
        let mut tied = Sets {
            all: self.all.clone(),
            is_compact: Vec::new(),
            set_of: (0..self.all.len()).collect(),
            apart: BTreeMap::new(),
            project: self.project,
        };
        for (at, service) in self.all.iter().enumerate() {
            let ids = leaders.get(at).unwrap_or(&service.stays_with);
            for leader in ids.iter().filter_map(|id| position.get(id)) {
                if self.is_compact[*leader] {
                    tied.unite(at, *leader);
                }
            }
        }

        // The ties of the last deployment stay, and otherwise the leaders of the other applications are preferred.
        let earlier = self.project.previous.services.iter().flat_map(|one| one.colocations());
        let earlier: BTreeSet<String> = earlier.map(|(id, _)| id).collect();
        let mut others: Vec<usize> = (count..self.all.len()).collect();
        others.sort_by_key(|at| {
            let other = self.all[*at];
            (!earlier.contains(&other.id), !other.stays_with.is_empty(), &other.id)
        });

        for (at, own) in leaders.iter_mut().enumerate() {
            let is_led = own.iter().any(|id| self.is_compact[position[id]]);
            if is_led || !self.all[at].joins.is_empty() {
                continue;
            }
            for other in others.iter().filter(|other| self.set_of[**other] == self.set_of[at]) {
                let are_pinned = self.all[at].is_pinned && self.all[*other].is_pinned;
                if tied.set_of[*other] != tied.set_of[at] && !are_pinned {
                    own.insert(self.all[*other].id.clone());
                }
                tied.unite(at, *other);
            }
        }
    }

    /// One warning for all clients that miss a server for the same reason.
    fn describe(&self, broken: &[(&Link, Obstacle)]) -> Vec<String> {
        let mut clients: BTreeMap<(usize, String), Vec<&Service>> = BTreeMap::new();
        for (link, obstacle) in broken {
            let text = consequence(link, *obstacle, self.all[link.server]);
            clients.entry((link.server, text)).or_default().push(self.all[link.client]);
        }

        let mut notes = Vec::new();
        for ((server, text), clients) in clients {
            let server = self.all[server];
            let line = if server.is_foreign { &clients[0].line } else { &server.line };
            let names: Vec<&str> = clients.iter().map(|client| client.name.as_str()).collect();
            notes.push(format!("line {line}: {} {text}", names.join(", ")));
        }
        notes
    }
}

/// Whether both have data, and one's data can be on a node without the other's.
fn have_different_storage(one: &Service, other: &Service) -> bool {
    let has_data = |service: &Service| service.is_pinned || !service.storage.is_empty();
    // `storage_ties` keeps the storage of different applications together.
    let is_tied = (one.is_foreign || other.is_foreign) && !one.is_pinned && !other.is_pinned;
    has_data(one)
        && has_data(other)
        && !is_tied
        && !(one.is_pinned && other.is_pinned)
        && one.storage.is_disjoint(&other.storage)
}

/// What the clients of a server cannot do, why, and the remedy.
fn consequence(link: &Link, obstacle: Obstacle, server: &Service) -> String {
    let name = &server.name;
    let cause = match obstacle {
        Obstacle::Nodes => "data or placement keeps them on different nodes",
        Obstacle::Port => "a port keeps them on different nodes",
        Obstacle::Storage => "their data can be on different nodes",
        Obstacle::ClientReplicas => "replicas run on nodes without it",
        Obstacle::ServerReplicas => "not every node has a replica of it",
    };

    match &link.through {
        Through::Network { entries } if !entries.is_empty() => format!(
            "can reach {name} only through its address, which offers none of the container's own ports; list those \
             that other services use under expose"
        ),
        Through::Network { .. } if server.extension.address.is_some() => format!(
            "cannot always resolve {name}, because {cause}; its address serves only services of its own application, \
             and only if both are in a network that is not internal"
        ),
        Through::Network { .. } => format!(
            "cannot always resolve {name}, because {cause}; if that is needed, give {name} an x-systole.address, \
             and list its ports under expose"
        ),
        Through::Host => format!("cannot always reach {name} at localhost, because {cause}"),
        Through::Volume(path) => format!(
            "cannot always see what {name} writes to {path}, because {cause}; mark the volume as x-systole.shared, \
             on a file system that all nodes mount"
        ),
    }
}
