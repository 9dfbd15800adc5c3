//! Brings back services that are down, without waiting for the cluster's next retry.

use std::time::{Duration, Instant};

use application_workload::application::{Service, address_id, exits};
use cib_store::Operation;
use cib_xml::{Doc, Node, path_of};
use crm_procedures::edit;

use super::state::{RESTARTING, ServiceState, show};
use crate::Cluster;
use crate::configure::resource;
use crate::state::settle;

/// How long a service may take to come back. This is the default start timeout of a container.
const PATIENCE: Duration = Duration::from_secs(90);
/// The DC needs a moment to react to a cleanup, so an idle cluster is asked again after this time.
const REACTION_TIME: Duration = Duration::from_secs(2);

/// Whether a service that should run lacks a replica or its address.
pub(super) fn is_incomplete(service: &ServiceState) -> bool {
    service.state == "down" || service.running < service.wanted
}

/// Lifts the bans and the restart limits of a service. A task that has completed stays so.
pub(super) fn clear_failures(cluster: &mut Cluster, service: &ServiceState) -> anyhow::Result<()> {
    let cib = cluster.cib()?;
    let counts = exits::pairs(&cib, &service.id).filter(|pair| !exits::shows_completion(*pair));
    delete(cluster, counts)?;

    let replicas = service.replicas.iter().filter(|replica| replica.node.is_none());
    let mut ids: Vec<String> = replicas.map(|replica| replica.id.clone()).collect();
    if service.address.is_some() && service.address_node.is_none() {
        ids.push(address_id(&service.id));
    }
    // An empty list would stand for all resources.
    if ids.is_empty() {
        return Ok(());
    }
    resource::clean_up(cluster, ids, None)
}

/// Calls `restart` while the cluster does not know that the service's task has completed.
pub(super) fn with_completion_forgotten(
    cluster: &mut Cluster,
    service: &Service,
    restart: impl FnOnce(&mut Cluster) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let cib = cluster.cib()?;
    let Some(block) = exits::block(&cib, &service.id) else { return restart(cluster) };
    delete(cluster, [block])?;

    // If the restart was refused, the task must not run at the next failover instead.
    let result = restart(cluster);
    if result.is_err() && exits::block(&cluster.cib()?, &service.id).is_none() {
        let xml = Doc::from_node(block);
        cluster.write(edit::modify("crm_config", &xml, true))?;
    }
    result
}

fn delete<'a>(
    cluster: &mut Cluster,
    elements: impl IntoIterator<Item = Node<'a>>,
) -> anyhow::Result<()> {
    let deletions: Vec<Operation> = elements
        .into_iter()
        .map(|element| Operation::DeleteAll { xpath: path_of(element) })
        .collect();
    if deletions.is_empty() {
        return Ok(());
    }
    cluster.write(edit::all(deletions))
}

/// Waits while the cluster is bringing up services for which `is_meant` holds, and returns their states.
pub(super) fn await_services(
    cluster: &mut Cluster,
    application: &str,
    is_meant: impl Fn(&ServiceState) -> bool,
) -> anyhow::Result<Vec<ServiceState>> {
    let began = Instant::now();
    let mut was_idle = false;
    loop {
        let mut services = show(cluster, application)?.services;
        services.retain(&is_meant);
        let incomplete: Vec<&ServiceState> =
            services.iter().filter(|one| is_incomplete(one)).collect();
        if incomplete.is_empty() || began.elapsed() >= PATIENCE {
            return Ok(services);
        }

        let mut replicas = incomplete.iter().flat_map(|service| &service.replicas);
        let is_idle = !replicas.any(|replica| replica.state == RESTARTING)
            && settle::outstanding(&cluster.cib()?).is_empty();
        if is_idle && was_idle {
            return Ok(services);
        }
        was_idle = is_idle;
        std::thread::sleep(REACTION_TIME);
    }
}
