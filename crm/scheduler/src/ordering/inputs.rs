//! Determines the graph inputs of an action.

use super::Ordered;
use crate::base::{Action, ActionFlags, ActionIx, OrderFlags, RscFlags, task};

impl Ordered {
    /// Whether the action has to wait for its `i`th relation.
    pub(crate) fn input_counts(&mut self, action: ActionIx, i: usize) -> bool {
        let rel = self[action].before[i];
        if rel.graphed {
            return true;
        }
        let input = rel.action;
        let first = &self[input];
        let runnable = first.is(ActionFlags::RUNNABLE);
        let plain = OrderFlags::THEN_IMPLIES_FIRST_GRAPHED
            | OrderFlags::FIRST_IMPLIES_THEN_GRAPHED
            | OrderFlags::ORDERED;
        let stop = self.is_stop(input);
        let has = |flag: OrderFlags| rel.flags.contains(flag);
        if rel.flags.is_empty()
            || (!runnable && (plain.contains(rel.flags) || has(OrderFlags::MIN_RUNNABLE)))
            || (has(OrderFlags::UNMIGRATABLE_THEN_BLOCKS) && !runnable)
            || (has(OrderFlags::IF_FIRST_UNMIGRATABLE) && first.is(ActionFlags::MIGRATABLE))
            || (rel.flags == OrderFlags::ORDERED && first.is(ActionFlags::MIGRATABLE) && stop)
        {
            return false;
        }

        // A migration that has become a restart would keep its remote node's connection from ever stopping.
        let is_connection =
            self[action].rsc.is_some_and(|rsc| self[rsc].is(RscFlags::REMOTE_CONNECTION));
        let is_migration = matches!(first.task, task::MIGRATE_TO | task::MIGRATE_FROM);
        if self.config.production_mode && !runnable && is_migration && is_connection {
            return false;
        }

        let node = self[action].node;
        if rel.flags == OrderFlags::IF_ON_SAME_NODE_OR_TARGET {
            let migrates = self[action].task == task::MIGRATE_TO;
            let dropped = match self[action].rsc.filter(|_| migrates) {
                Some(rsc) => first.node.is_none() || first.node != self[rsc].assigned_node(),
                None => {
                    first.node.is_none() || first.node != node || first.is(ActionFlags::OPTIONAL)
                }
            };
            if dropped {
                self[action].before[i].flags = OrderFlags::empty();
            }
            return !dropped;
        }
        if rel.flags == OrderFlags::IF_REQUIRED_ON_SAME_NODE {
            let elsewhere = first.node.is_some() && node.is_some() && first.node != node;
            if elsewhere || first.is(ActionFlags::OPTIONAL) {
                self[action].before[i].flags = OrderFlags::empty();
                return false;
            }
            return true;
        }
        // A failed resource that is not managed must not delay the stop of a clone.
        let stuck = first.rsc.is_some_and(|r| {
            self[action].rsc != Some(r)
                && self[r].is(RscFlags::FAILED)
                && !self[r].is(RscFlags::MANAGED)
        });
        if stuck && stop && self[action].rsc.is_some_and(|r| self.is_clone(r)) {
            return false;
        }
        !first.is(ActionFlags::OPTIONAL)
            || first.any(ActionFlags::ALWAYS_IN_GRAPH | ActionFlags::ADDED_TO_GRAPH)
            || self.belongs_in_graph(input)
    }

    fn is_stop(&self, action: ActionIx) -> bool {
        let a = &self[action];
        a.rsc.is_some() && a.interval == 0 && self.names.ends_with(a.name, "stop")
    }

    /// Whether the `i`th relation of `action` makes `start` wait for itself.
    pub(super) fn graph_has_loop(&mut self, start: ActionIx, action: ActionIx, i: usize) -> bool {
        let input = self[action].before[i].action;
        if self[input].is(ActionFlags::DETECT_LOOP) || !self.input_counts(action, i) {
            return false;
        }
        if input == start {
            return true;
        }
        // Each action has to be visited only once.
        let mut seen = vec![input];
        let mut stack = vec![input];
        self[input].set(ActionFlags::DETECT_LOOP);
        let mut found = false;
        'walk: while let Some(at) = stack.pop() {
            for k in (0..self[at].before.len()).rev() {
                let next = self[at].before[k].action;
                if self[next].is(ActionFlags::DETECT_LOOP) || !self.input_counts(at, k) {
                    continue;
                }
                if next == start {
                    found = true;
                    break 'walk;
                }
                self[next].set(ActionFlags::DETECT_LOOP);
                seen.push(next);
                stack.push(next);
            }
        }
        for action in seen {
            self[action].clear(ActionFlags::DETECT_LOOP);
        }
        found
    }

    /// Whether an action is required and can be executed.
    pub(crate) fn belongs_in_graph(&self, action: ActionIx) -> bool {
        let a = &self[action];
        if !is_wanted(a) {
            return false;
        }
        if let Some(rsc) = a.rsc.filter(|_| a.task != task::MONITOR) {
            // Unmanaged resources only have recurring actions, and cancellations of these.
            if !self[rsc].is(RscFlags::MANAGED) && !a.recurs() {
                return false;
            }
        }
        if a.is(ActionFlags::PSEUDO) || matches!(a.task, task::STONITH | task::DO_SHUTDOWN) {
            return true;
        }
        let Some(node) = a.node else { return false };
        if a.is(ActionFlags::ON_DC) || (self.is_guest(node) && !self[node].remote_reset) {
            return true;
        }
        self[node].online && !self[node].unclean
    }
}

/// Whether an action is runnable and required, or needed by others in the graph.
pub(crate) fn is_wanted(action: &Action) -> bool {
    action.is(ActionFlags::RUNNABLE)
        && (!action.is(ActionFlags::OPTIONAL) || action.is(ActionFlags::ALWAYS_IN_GRAPH))
}
