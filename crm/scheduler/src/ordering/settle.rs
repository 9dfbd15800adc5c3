//! Propagates the flag changes that a single pass over the actions misses.
//!
//! The flags of a collective resource's actions are derived from its parts when they are read. If an ordering restarts
//! a promoted instance after that, nothing would stop the resources that depend on the promotion.

use std::collections::BTreeSet;

use super::Ordered;
use crate::base::{ActionFlags, ActionIx, RscIx};

/// Each round follows a chain of dependencies through at least one more collective resource.
const ROUNDS_MAX: usize = 100;

impl Ordered {
    pub(super) fn decisive_flags(&self) -> Vec<ActionFlags> {
        let decisive = ActionFlags::OPTIONAL | ActionFlags::RUNNABLE;
        self.actions.iter().map(|action| action.flags & decisive).collect()
    }

    /// Applies the relations of all actions whose flags differ from `known`, until no flags change.
    pub(super) fn settle(&mut self, mut known: Vec<ActionFlags>) {
        for _ in 0..ROUNDS_MAX {
            let parts = self.changed(&known).into_iter().filter_map(|action| self[action].rsc);
            let parent = |rsc: &RscIx| self[*rsc].parent;
            let parents = parts.flat_map(|rsc| std::iter::successors(parent(&rsc), parent));
            for rsc in parents.collect::<BTreeSet<RscIx>>() {
                for action in self[rsc].actions.clone() {
                    self.action_flags(action, None);
                }
            }
            let mut todo = BTreeSet::new();
            for action in self.changed(&known) {
                todo.extend(self[action].after.iter().map(|then| then.action).chain([action]));
            }
            if todo.is_empty() {
                return;
            }
            known = self.decisive_flags();
            for action in todo.into_iter().rev() {
                self.update_for_orderings(action);
            }
        }

        self.report_shortfall(format!(
            "Orderings were followed through only {ROUNDS_MAX} groups and clones, so dependents may not be \
             restarted or blocked: look for a loop or a very long chain of order constraints"
        ));
    }

    fn changed(&self, known: &[ActionFlags]) -> Vec<ActionIx> {
        let pairs = (0..).map(ActionIx).zip(self.decisive_flags().into_iter().zip(known));
        pairs.filter(|(_, (now, before))| now != *before).map(|(action, _)| action).collect()
    }
}
