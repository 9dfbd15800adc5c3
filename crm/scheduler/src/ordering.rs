//! Resolves orderings to relations between actions, then applies the relations until a fixed point.

mod blocked;
mod capacity;
mod crowded;
mod dependencies;
mod futile;
mod inputs;
mod probes;
mod relations;
mod settle;
mod update;
mod variants;

use crm_graph::{Action, Dependencies, Transition};
use rustc_hash::FxHashMap;

use self::variants::PartFlags;
use crate::actions::Scheduled;
use crate::base::{ActionFlags, ActionIx, OrderFlags, RscIx, Sym, builds_on, task};
use crate::constraints::Ordering;

pub(crate) use futile::Futile;
pub(crate) use inputs::is_wanted;

/// Limits the log lines about one plan.
const SHORTFALLS_MAX: usize = 20;

/// The actions are related, and have the flags that follow from their relations.
pub(crate) struct Ordered {
    scheduled: Scheduled,
    /// Current depth of recursion while relations are applied.
    depth: u32,
    /// By the action of a clone.
    part_flags: FxHashMap<ActionIx, PartFlags>,
    /// For an action with many predecessors: the value of `Status::changes` when each relation was last applied.
    applied_at: FxHashMap<ActionIx, Vec<Option<u64>>>,
    /// The mandatory orders between stops and demotions of different resources.
    pub(crate) down_orders: Vec<(Task, Task)>,
    pub(crate) dependencies: Dependencies,
    /// See [`Transition::shortfalls`].
    pub(crate) shortfalls: Vec<String>,
    /// Resources that would migrate to a node before it has room for them.
    overcommitting: Vec<RscIx>,
    /// As found by an earlier pass.
    futile: Futile,
    /// What has made each action unrunnable, in a plan that keeps origins. The relations do not tell: those of a
    /// group or clone also apply to its parts.
    pub(crate) blockers: FxHashMap<ActionIx, Blocker>,
}

/// What has made an action unrunnable.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Blocker {
    /// An action that has to come first is unrunnable.
    Action(ActionIx),
    /// The primary of a colocation cannot be started or promoted, as the task says.
    Colocation(usize, Sym),
}

/// A resource, and the name of one of its actions.
pub(crate) type Task = (RscIx, Sym);

builds_on!(Ordered, scheduled: Scheduled);

impl Ordered {
    pub(crate) fn new(scheduled: Scheduled, futile: Futile) -> Ordered {
        let down_orders = scheduled.orderings.iter().filter_map(down_order).collect();
        let part_flags = FxHashMap::default();
        let mut dependencies = Dependencies::new();
        if scheduled.config.production_mode {
            dependencies = scheduled.dependencies();
        }

        let mut ordered = Ordered {
            scheduled,
            depth: 0,
            part_flags,
            applied_at: FxHashMap::default(),
            down_orders,
            dependencies,
            shortfalls: Vec::new(),
            overcommitting: Vec::new(),
            futile,
            blockers: FxHashMap::default(),
        };
        ordered.apply_orderings();
        ordered
    }

    fn note_blocker(&mut self, action: ActionIx, blocker: Blocker) {
        if self.config.keep_origins {
            self.blockers.insert(action, blocker);
        }
    }

    /// Reports a dropped safety ordering or an exhausted limit, as a problem and for the DC's log.
    pub(crate) fn report_shortfall(&mut self, mut text: String) {
        if self.shortfalls.len() >= SHORTFALLS_MAX {
            text = "More orderings or limits are affected than are listed".to_owned();
        }
        if !self.shortfalls.contains(&text) {
            self.shortfalls.push(text.clone());
            self.warn_of_state(text);
        }
    }

    /// Resources whose migration cannot be completed, and that must be stopped and started instead:
    /// - those that have arrived on the target but cannot complete the migration there, for example without
    ///   quorum. They would remain there unnoticed once they are stopped on the source;
    /// - those whose migration closes a cycle, as when a dependency restarts on the target;
    /// - those whose target has room only after they have left their source.
    pub(crate) fn stuck_migrations(&self, transition: &Transition) -> Vec<RscIx> {
        if !self.config.production_mode {
            return Vec::new();
        }
        let is_stuck = |rsc: &RscIx| {
            let Some(target) = self[*rsc].partial_target else { return false };
            let arrivals = self.actions_exact(*rsc, task::MIGRATE_FROM, 0, target);
            arrivals.iter().any(|action| !self[*action].is(ActionFlags::RUNNABLE))
        };
        let mut stuck: Vec<RscIx> =
            (0..self.rscs.len()).map(|at| RscIx(at as u32)).filter(is_stuck).collect();
        stuck.extend(&self.overcommitting);
        let migrates = |action: &Action| &*action.operation == "migrate_from";
        if transition.synapses.iter().any(|synapse| migrates(&synapse.action)) {
            let in_cycles = transition.in_cycles().into_iter().filter(|action| migrates(action));
            stuck.extend(in_cycles.filter_map(|action| self[ActionIx::of(action)].rsc));
        }
        stuck
    }
}

/// The two sides of an order, if it is the reverse of a mandatory one between starts or promotions.
fn down_order(order: &Ordering) -> Option<(Task, Task)> {
    let (first, then) = ((order.rsc1?, order.key1?.0), (order.rsc2?, order.key2?.0));
    let goes_down = |(_, name): Task| matches!(name, task::STOP | task::DEMOTE);
    let is_reverse = order.flags == OrderFlags::ORDERED | OrderFlags::THEN_IMPLIES_FIRST;
    (is_reverse && goes_down(first) && goes_down(then)).then_some((first, then))
}
