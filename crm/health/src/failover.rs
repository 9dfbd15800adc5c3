//! Failover readiness: what each resource needs on a node, and whether it has a node to fail over to.
//!
//! Pure functions of a CIB and the results of `crm/readiness`. A node uses [`checks`] to list what it has to
//! test. Whoever reads the results derives the same checks again ([`Survey`]), and asks the scheduler where
//! each resource would go without the nodes that are not ready ([`assess`]).
//!
//! A recovery also needs a [`fence`], [`quorum`] and current data ([`takeover`]). [`readiness`] combines all of
//! these into one report, and [`risks`] turns that into problems.

mod assessment;
mod obstacles;
mod prerequisites;
mod preview;
pub mod promotion;
pub mod readiness;
mod requirements;
pub mod risks;
mod survey;

use std::collections::BTreeSet;
use std::sync::Arc;

use cib_model::{Model, Time};
use cib_xml::Doc;
use crm_readiness::{Check, Results};
use crm_scheduler::overview::overview;

pub use assessment::{Assessment, Effort, Failover, assess, stranded};
pub use obstacles::{Kind, Need, Obstacle, Takeover, fence, quorum, successors, takeover, worst};
pub use preview::doubtful_starts;
pub use survey::{Ban, Candidate, Survey};

/// The distinct checks that a member has to run.
pub fn checks(cib: &Arc<Doc>, now: Time, node: &str) -> Vec<Check> {
    let view = overview(Arc::new(Model::from_doc(cib, now)), now);
    let node = view.nodes.iter().position(|known| *known.name == *node);
    let mut all =
        node.map_or_else(Vec::new, |node| Survey::new(&view, &Results::new()).checks(node));
    let mut seen = BTreeSet::new();
    all.retain(|check| seen.insert(check.id()));
    all
}
