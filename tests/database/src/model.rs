//! Checks invariant 4 for three real members, in every order of a bounded number of events.
//!
//! Between two events the cluster runs deterministically (`cluster.rs`, `servers.rs`). `events.rs` has the choices
//! and the assumptions. `manual/src/developers/internals-database.md` states what this covers.

mod bounds;
mod cluster;
mod events;
mod fingerprint;
mod servers;

use stateright::{Checker, HasDiscoveries, Model, Property};

pub use self::bounds::Bounds;
use self::events::{Event, Run};
use crate::Mutant;

const SAFETY: &str = "no invariant is violated";

struct Database {
    bounds: Bounds,
    mutants: &'static [Mutant],
}

impl Model for Database {
    type State = Run;
    type Action = Event;

    fn init_states(&self) -> Vec<Run> {
        vec![Run::new(self.bounds, self.mutants)]
    }

    fn actions(&self, run: &Run, events: &mut Vec<Event>) {
        events.extend(run.events());
    }

    fn next_state(&self, run: &Run, event: Event) -> Option<Run> {
        let mut next = run.clone();
        next.apply(event);
        Some(next)
    }

    /// The second property shows that the bounds are not too small for the first one to mean anything.
    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(SAFETY, |_, run: &Run| run.cluster.violation.is_none()),
            Property::sometimes("a commit survives a failover", |_, run: &Run| {
                run.cluster.has_inherited_commit()
            }),
        ]
    }
}

/// Explores all states within `bounds`, and returns their number. Only the mutants of the model, and those that
/// remove the evidence of a revert, have an effect.
///
/// # Errors
/// With a shortest sequence of events that violates an invariant.
pub fn check(bounds: Bounds, mutants: &'static [Mutant]) -> Result<usize, String> {
    // With one thread, the same run represents each merged state every time.
    let builder = Database { bounds, mutants }.checker().threads(1);
    let checker = builder.finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();

    if let Some(path) = checker.discovery(SAFETY) {
        let violation = path.last_state().cluster.violation.clone().unwrap_or_default();
        return Err(format!("{violation}, after {:?}", path.into_actions()));
    }
    for property in checker.model().properties() {
        if property.name != SAFETY && checker.discovery(property.name).is_none() {
            return Err(format!("there is no state in which {}", property.name));
        }
    }
    Ok(checker.unique_state_count())
}
