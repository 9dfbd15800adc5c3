//! The policy engine: a pure function from a CIB and a time to a transition graph, with reasons.
//!
//! Planning has six phases. Each is a type that is built from the previous one, owns it, and adds its own
//! results:
//!
//! | type | adds |
//! |---|---|
//! | `Status` | the current state, and the actions that it requires regardless of constraints |
//! | `Constrained` | the configuration's constraints: scores, colocations, orderings |
//! | `Assigned` | a node for each resource |
//! | `Scheduled` | the actions that realize the assignment |
//! | `Ordered` | the dependencies between these actions |
//! | [`Plan`] | the result as data |
//!
//! A phase can therefore use the data and methods of earlier phases, but not of later ones.
//!
//! [`schedule`] runs all phases; [`overview()`](overview::overview) stops after the first ones, and is used
//! by status displays. Both accept any CIB.

#![forbid(unsafe_code)]

mod actions;
mod assignment;
mod base;
mod blocked_shutdown;
mod constraints;
pub mod disruption;
pub mod explain;
mod graph;
mod notes;
mod ordering;
pub mod overview;
mod plan;
mod status;
pub mod update;

use std::sync::Arc;

use cib_model::{Model, Time};
use cib_xml::Doc;

use self::actions::Scheduled;
use self::assignment::Assigned;
use self::constraints::Constrained;
use self::ordering::{Futile, Ordered};
use self::status::Status;

pub use base::{ActionIx, NodeIx, RscIx};
pub use notes::Note;
pub use plan::{Change, Plan};
pub use status::{DELETING, PlanFlags, Problem, Topic};

/// Plans for a CIB at a certain time.
///
/// `transition_id` becomes the number of the transition. The same arguments give the same plan,
/// byte for byte.
pub fn schedule(cib: &Arc<Doc>, now: Time, flags: PlanFlags, transition_id: u32) -> Plan {
    let model = Arc::new(Model::from_doc(cib, now));
    schedule_model(model, now, flags, transition_id)
}

/// As [`schedule`], for a model that has already been read.
pub fn schedule_model(model: Arc<Model>, now: Time, flags: PlanFlags, transition_id: u32) -> Plan {
    schedule_present(overview::Present::new(model, now, flags), transition_id)
}

/// Limits the passes of one plan. Most plans need one.
const PASSES_MAX: usize = 8;

/// As [`schedule`], for a CIB that has already been interpreted.
///
/// Two faults show only in a finished plan: needless restarts (see `ordering/futile.rs`), and live migrations that
/// cannot complete. The plan is then computed again without them.
pub fn schedule_present(present: overview::Present, transition_id: u32) -> Plan {
    let overview::Present { status, now, flags } = present;
    let model = status.model.clone();

    let mut futile = Futile::default();
    let mut stuck_migrations = Vec::new();
    let mut plan = Plan::new(order(status, futile.clone()), transition_id);

    for pass in 1..=PASSES_MAX {
        let found = plan.ordered().find_futile();
        // Needless restarts are removed first, because they can block a migration.
        if found.is_subset(&futile) {
            let mut newly_stuck = plan.ordered().stuck_migrations(&plan.transition);
            newly_stuck.retain(|rsc| !stuck_migrations.contains(rsc));
            if newly_stuck.is_empty() {
                break;
            }
            stuck_migrations.extend(newly_stuck);
            // A restart instead of a migration can make a futile action effective.
            futile.clear();
        } else {
            futile.extend(found);
        }

        if pass == PASSES_MAX {
            plan.report_shortfall(format!(
                "The plan was not final after {PASSES_MAX} passes, so it may have needless restarts or \
                 blocked migrations: move fewer resources at once"
            ));
            break;
        }

        let mut status = Status::new(model.clone(), now, flags);
        status.abandon_migrations(&stuck_migrations);
        plan = Plan::new(order(status, futile.clone()), transition_id);
    }

    plan.transition.detained = plan.ordered().detained();
    plan
}

/// Runs the phases from `Constrained` to `Ordered`.
fn order(status: Status, futile: Futile) -> Ordered {
    let constrained = Constrained::new(status);
    let assigned = Assigned::new(constrained);
    let scheduled = Scheduled::new(assigned);
    Ordered::new(scheduled, futile)
}
