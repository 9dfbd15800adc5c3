//! The status of a cluster: nodes, resources, failures, and what needs attention.
//!
//! This module only reads the input from the cluster. [`crm_health`] derives the status, and its types are re-exported
//! here.

use cib_xml::Doc;
use crm_scheduler::overview::{Overview, overview};

use crate::state::facts;
use crate::{Cluster, model_of};

pub use crm_health::ClusterState;
pub use crm_health::serving::{Serving, serving};
pub use crm_health::status::*;

/// Queries the cluster status.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn of(cluster: &mut Cluster) -> anyhow::Result<Status> {
    Ok(Status::of(&facts::state(cluster)?))
}

/// Builds the cluster overview from a CIB.
pub fn view_of(cib: Doc) -> Overview {
    let (model, now) = model_of(cib);
    overview(model, now)
}
