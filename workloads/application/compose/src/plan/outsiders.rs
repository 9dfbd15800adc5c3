//! Finds the containers outside the cluster that share a network with an application, such as a reverse proxy that
//! Compose still runs. They stay behind in a failover.

use application_workload::application::relocation::Relocation;
use cib_model::container::bundle_of;

use crate::input::Purpose;
use crate::model::project::Project;
use crate::model::service::Service;

/// One line of the forecast for each such container of this host.
pub(crate) fn describe(
    project: &Project<'_>,
    services: &[Service],
    relocation: Option<&Relocation>,
) -> Vec<String> {
    let networks = Vec::from_iter(services.iter().flat_map(|service| &service.networks));
    // Most updates need not ask the engines.
    let may_share = project.previous.services.is_empty() || networks.iter().any(|one| one.external);
    let Some(node) = &project.cluster.local_node else { return Vec::new() };
    if project.purpose != Purpose::Deploy || !may_share {
        return Vec::new();
    }

    let mut lines = Vec::new();
    for container in &project.survey.engines().containers {
        let name = &container.plain.name;
        let is_stopped = relocation.is_some_and(|one| one.containers.contains(&container.plain));
        let is_of_cluster = project.resource(bundle_of(name).unwrap_or(name)).is_some();
        let has_same_engine = container.plain.engine == project.engine.name();
        if !container.plain.is_running || is_stopped || is_of_cluster || !has_same_engine {
            continue;
        }

        if let Some(shared) = networks.iter().find(|one| container.networks.contains(&one.name)) {
            lines.push(format!(
                "the container {name} in the network {} would not survive the loss of {node}, and cannot reach {} on \
                 another node, because it runs outside the cluster; deploy its project too",
                shared.name, project.name
            ));
        }
    }
    lines
}
