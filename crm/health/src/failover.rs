//! What each resource needs on a node, and which nodes have that.
//!
//! Pure functions of a CIB and the results of `crm/readiness`. A node uses [`checks`] to list what it has to
//! test. Whoever reads the results derives the same checks again ([`Survey`]), and the forecast keeps each resource
//! off the nodes that are not ready.

mod evidence;
mod outsiders;
mod prerequisites;
mod preview;
pub mod promotion;
mod requirements;
pub mod restarts;
mod survey;

use std::collections::BTreeMap;
use std::sync::Arc;

use cib_model::Model;
use crm_readiness::{Check, Results};
use crm_scheduler::overview::overview;

pub use evidence::{Evidence, definition};
pub(crate) use evidence::{describe, records};
pub use outsiders::risks as risks_of_outsiders;
pub use preview::doubtful_starts;
pub(crate) use requirements::is_container;
pub(crate) use survey::recorded;
pub use survey::{Ban, Candidate, PublishedAddress, Survey};

/// The distinct checks that a member has to run.
pub fn checks(model: &Arc<Model>, node: &str) -> Vec<Check> {
    let view = overview(Arc::clone(model), model.now);
    let node = view.nodes.iter().position(|known| *known.name == *node);
    let all = node.map_or_else(Vec::new, |node| Survey::new(&view, &Results::new()).checks(node));

    let mut distinct: Vec<Check> = Vec::new();
    let mut positions = BTreeMap::new();
    for check in all {
        let position = *positions.entry(check.id()).or_insert(distinct.len());
        match distinct.get_mut(position) {
            Some(known) => known.excused_by.extend(check.excused_by),
            None => distinct.push(check),
        }
    }
    distinct
}
