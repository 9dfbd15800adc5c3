//! `app stop` and `app start`.

use std::time::Duration;

use cib_model::Role;
use common_text::command;

use super::{nodes_running, revive, select_without_jobs};
use crate::Cluster;
use crate::configure::resource;
use crate::shared::edit;
use crate::state::settle;
use crate::writing::transaction::Transaction;

/// Stops the services of an application, or the named ones, and returns their ids. They stay configured.
///
/// # Errors
/// If the change is refused, or a service still runs at the timeout.
pub fn stop(
    cluster: &mut Cluster,
    transaction: &Transaction,
    name: &str,
    services: &[String],
    timeout: Duration,
) -> anyhow::Result<Vec<String>> {
    let ids = set_role(cluster, transaction, name, services, Some(Role::Stopped), timeout)?;

    let cib = cluster.cib()?;
    if let Some(id) = ids.iter().find(|id| !nodes_running(&cib, id).is_empty()) {
        anyhow::bail!("{id} has not stopped; see {}", command!("systole explain {}", id));
    }
    Ok(ids)
}

/// Starts the services of an application, or the named ones, and returns their ids. Jobs do not run.
///
/// # Errors
/// If the change is refused, or a service does not start. It then stays enabled.
pub fn start(
    cluster: &mut Cluster,
    transaction: &Transaction,
    name: &str,
    services: &[String],
    timeout: Duration,
) -> anyhow::Result<Vec<String>> {
    let ids = set_role(cluster, transaction, name, services, None, timeout)?;

    for service in revive::await_services(cluster, name, |service| ids.contains(&service.id))? {
        if matches!(service.state.as_str(), "down" | "stopped") {
            let id = &service.id;
            anyhow::bail!("{id} has not started; see {}", command!("systole explain {}", id));
        }
    }
    Ok(ids)
}

/// Changes all services in one write, so that the constraints order their stops and starts, and waits until the
/// cluster is idle.
fn set_role(
    cluster: &mut Cluster,
    transaction: &Transaction,
    name: &str,
    services: &[String],
    role: Option<Role>,
    timeout: Duration,
) -> anyhow::Result<Vec<String>> {
    cluster.ensure_live()?;
    let cib = transaction.read(cluster)?;
    let selected = select_without_jobs(&cib, name, services)?;

    let ids: Vec<String> = selected.into_iter().map(|service| service.id).collect();
    transaction.commit(cluster, cib, &mut |_, cib| {
        let edits = ids.iter().map(|id| resource::set_target_role(cib, id, role));
        Ok(edit::all(edits.collect::<anyhow::Result<Vec<_>>>()?))
    })?;

    settle::settle(cluster, timeout, |_| {})?;
    Ok(ids)
}
