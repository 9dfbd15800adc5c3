//! Keeps services that publish the same port on different nodes, also those of different applications.

use std::collections::BTreeSet;

use application_workload::application::HostPort;

use crate::model::project::Project;
use crate::model::service::Service;

pub(crate) fn separate(project: &Project<'_>, services: &mut [Service], notes: &mut Vec<String>) {
    for at in 0..services.len() {
        let service = &services[at];
        let mut rivals = Vec::new();
        let mut port = None;
        for other in services.iter().chain(&project.others).filter(|other| other.id != service.id) {
            if let Some(common) = HostPort::common(&service.ports, &other.ports) {
                port.get_or_insert(common);
                rivals.push(other);
            }
        }

        let avoided = rivals.iter().filter(|rival| yields_to(service, rival));
        let avoided: BTreeSet<String> = avoided.map(|rival| rival.id.clone()).collect();
        rivals.retain(|rival| can_meet(project, service, rival));
        let is_reported =
            rivals.iter().any(|rival| rival.is_foreign || avoided.contains(&rival.id));
        if is_reported && let Some(port) = port {
            notes.push(describe(project, service, &port, &rivals));
        }
        services[at].avoids = avoided;
    }
}

fn can_meet(project: &Project<'_>, one: &Service, other: &Service) -> bool {
    let nodes = project.allowed_nodes(one).zip(project.allowed_nodes(other));
    nodes.is_none_or(|(own, others)| !own.is_disjoint(&others))
}

/// Which of two services stops if there are too few nodes: the one that came later, and within an application the
/// one that has replicas to spare.
fn yields_to(service: &Service, rival: &Service) -> bool {
    if rival.is_foreign {
        return !rival.avoids.contains(&service.id);
    }
    (service.replicas, &service.id) > (rival.replicas, &rival.id)
}

fn describe(
    project: &Project<'_>,
    service: &Service,
    port: &HostPort,
    rivals: &[&Service],
) -> String {
    let names: Vec<&str> = rivals.iter().map(|rival| rival.name.as_str()).collect();
    let conflict = format!(
        "line {}: {} and {} publish the same port, so they cannot run on one node",
        service.line,
        service.name,
        names.join(", ")
    );

    // Rivals for different ports may share a node.
    let has_port = |one: &&Service| {
        one.ports.iter().filter_map(|own| HostPort::parse(own)).any(|own| own.overlaps(port))
    };
    let all: Vec<&Service> = rivals.iter().copied().filter(has_port).chain([service]).collect();
    let nodes: BTreeSet<String> =
        all.iter().filter_map(|one| project.allowed_nodes(one)).flatten().collect();
    let containers: usize = all.iter().map(|one| one.replicas as usize).sum();

    if nodes.is_empty() || containers < nodes.len() {
        format!("{conflict}: port {port}")
    } else if containers == nodes.len() {
        format!(
            "{conflict}: port {port} is taken on every node, so a container that loses its node stays down"
        )
    } else {
        format!(
            "{conflict}: {containers} containers need port {port} on {} nodes, so {} of them will not run; publish \
             another port, or use fewer replicas",
            nodes.len(),
            containers - nodes.len()
        )
    }
}
