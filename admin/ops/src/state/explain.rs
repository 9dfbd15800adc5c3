//! Explains resource placement.

use std::collections::BTreeSet;

use cib_model::base_name;
use cib_xml::Doc;
use crm_health::ClusterState;
pub use crm_health::fates::down;
use crm_health::services::lineage;
use crm_health::status::Status;
use crm_scheduler::explain::{Explanation, explain};
use crm_service::{Code, Problem, Severity};

use crate::model_of;
use crate::shared::edit::no_such;
use crate::state::status::primitives;

/// Explains a resource's placement, or why it is or is not on `node`.
///
/// # Errors
/// If the resource or the node does not exist.
pub fn of(cib: Doc, resource: &str, node: Option<&str>) -> anyhow::Result<Explanation> {
    let (model, now) = model_of(cib);
    explain(&model, now, resource, node).map_err(|error| no_such(error.to_string()))
}

/// The problems of the health that need an operator: all of them, or those of a resource, its parts, the resources
/// that contain it, and the nodes that it runs on.
pub fn problems(cluster: &ClusterState, resource: Option<&str>) -> Vec<Problem> {
    let mut problems = Status::of(cluster).health.problems;
    problems.retain(|problem| {
        problem.severity > Severity::Notice && problem.code != Code::StateUnavailable
    });
    let Some(resource) = resource else { return problems };

    let view = &cluster.view;
    let mut family = BTreeSet::new();
    let mut nodes = BTreeSet::new();
    for (ix, rsc) in view.resources.iter().enumerate() {
        if *rsc.id != *resource && *rsc.def.id != *resource {
            continue;
        }
        family.extend(lineage(view, ix).map(|ix| &*view.resources[ix].def.id));
        for part in primitives(view, [rsc]) {
            family.insert(&*part.def.id);
            nodes.extend(part.nodes.iter().map(|node| &*view.nodes[*node].name));
        }
    }

    problems.retain(|problem| match &problem.subject.resource {
        Some(id) => family.contains(base_name(id)),
        None => nodes.iter().any(|node| problem.is_on(node)),
    });
    problems
}
