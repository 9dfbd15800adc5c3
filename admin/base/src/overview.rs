//! Lookups in the scheduler's overview of a cluster.

use cib_model::base_name;
use crm_scheduler::overview::Overview;

/// Finds a resource by exact id, history id, or id without the instance number.
pub fn find_resource(view: &Overview, name: &str) -> Option<usize> {
    let all = &view.resources;
    let exact = all.iter().position(|r| &*r.id == name);
    exact.or_else(|| all.iter().position(|r| &*r.shown_id == name || base_name(&r.id) == name))
}
