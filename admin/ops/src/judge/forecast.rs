//! What each single failure would do to the running services.

use crm_health::forecast::Forecast;

use crate::Cluster;
use crate::judge::readiness;

pub use crm_health::forecast::table::{Cell, Table, Verdict};
pub use crm_health::forecast::{Effort, Kind, Need};

pub use crm_health::forecast::targets;

/// The forecast with the latest results of the nodes' checks.
///
/// # Errors
/// If the user is restricted by ACLs; others as [`Cluster::ask`].
pub fn table(cluster: &mut Cluster, effort: Effort) -> anyhow::Result<Table> {
    let state = readiness::read(cluster)?;
    Ok(Table::of(&Forecast::new(&state, effort)))
}
