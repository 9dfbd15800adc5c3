//! Procedures of all kinds, as users see them.

use admin_base::dates::Date;
use crm_procedures::{Progress, registry};

use crate::Cluster;
use crate::shared::edit::no_such;

pub use crm_health::procedure::{Procedure, ProcedureState};

/// Asks the daemon if possible, because ACLs hide the records in the CIB.
pub(crate) fn all(cluster: &mut Cluster) -> anyhow::Result<Vec<Progress>> {
    match cluster.procedures()? {
        Some(all) => Ok(all.iter().filter_map(|json| Progress::decode(json)).collect()),
        None => Ok(registry::all(workloads_list::ALL, &cluster.cib()?, Date::now().time())),
    }
}

pub(crate) fn find(cluster: &mut Cluster, id: &str) -> anyhow::Result<Progress> {
    let found = all(cluster)?.into_iter().rfind(|progress| progress.id == id);
    found.ok_or_else(|| {
        no_such(format!("there is no procedure '{id}'; see 'systole procedure list'"))
    })
}

/// The latest procedures that have ended, and then those in progress.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn list(cluster: &mut Cluster) -> anyhow::Result<Vec<Procedure>> {
    Ok(all(cluster)?.into_iter().map(Procedure::from).collect())
}
