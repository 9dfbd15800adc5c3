//! Node outages: when they began, the remaining grace period, and why the cluster stopped waiting.

use admin_base::dates::Date;
use crm_api::Info;

use crate::Cluster;

pub use crm_health::outage::{Outage, schema, with_disk_faults};

/// Recent outages, oldest first; empty if the user lacks permission.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn latest(cluster: &mut Cluster, info: &Info) -> anyhow::Result<Vec<Outage>> {
    let offset = Date::now().time().offset;
    Ok(cluster
        .absences()?
        .into_iter()
        .map(|timeline| Outage::new(timeline, info, offset))
        .collect())
}
