//! Refuses the stop of a node that a program would keep in the cluster for good.

use anyhow::bail;
use crm_api::{Request, Response};

use crate::Cluster;
use crate::state::facts;

/// A stop cannot be taken back, and in maintenance the cluster stops nothing that would end an objection. A daemon
/// that cannot be asked still has to be able to stop.
///
/// # Errors
/// If this node is in maintenance, and a program objects.
pub fn ensure_none_outlast_the_stop(cluster: &mut Cluster) -> anyhow::Result<()> {
    if !cluster.is_live() {
        return Ok(());
    }
    let Ok(Response::Objections(objections)) = cluster.ask(Request::Objections) else {
        return Ok(());
    };
    if objections.is_empty() {
        return Ok(());
    }

    let state = facts::state(cluster)?;
    let name = &state.info.name;
    let is_in_maintenance = state.model.options.flag("maintenance-mode")
        || state.view.nodes.iter().any(|node| *node.name == **name && node.maintenance);
    if is_in_maintenance {
        bail!(
            "{name} cannot leave the cluster without being fenced: {}. In maintenance, the cluster stops nothing. \
             End the maintenance first, or unmount and stop by hand what depends on the membership",
            objections.join("; ")
        );
    }
    Ok(())
}
