//! Keeps the orderings of an aborted plan whose operations are still in flight.
//!
//! A pending start or promotion is an optional action, because a required one would restart what depends on it. The
//! pseudo-actions that mark its completion are then optional too, and would be left out of the graph together with
//! every ordering that leads through them.

use super::Graph;
use crate::base::{ActionFlags, ActionIx, RscIx, Variant, task};

impl Graph<'_> {
    /// Must run before any action is added to the graph: an action only waits for those known to be in it by then.
    pub(super) fn keep_orderings_in_flight(&mut self) {
        for rsc in self.top.clone() {
            let inner = self.bundled_clone(rsc).filter(|_| self[rsc].variant == Variant::Bundle);
            if let Some(clone) = inner.or(Some(rsc).filter(|rsc| self.is_clone(*rsc))) {
                self.finish_clone(clone);
            }
        }
        let all = (0..self.actions.len()).map(|at| ActionIx(at as u32));
        let mut todo: Vec<ActionIx> = all.filter(|action| self.continues(*action)).collect();
        while let Some(action) = todo.pop() {
            for then in self[action].after.clone().iter().map(|rel| rel.action) {
                if self.marks_completion(then) && !self[then].is(ActionFlags::ALWAYS_IN_GRAPH) {
                    self[then].set(ActionFlags::ALWAYS_IN_GRAPH);
                    todo.push(then);
                }
            }
        }
    }

    /// A dependent that stays running during a demotion has no stop that would order the two. Its pending start
    /// still relies on the promotion.
    pub(super) fn finish_starts_before_demotions(&mut self) {
        let orders = self.down_orders.iter().copied();
        let orders = orders.filter(|(first, then)| (first.1, then.1) == (task::STOP, task::DEMOTE));
        for ((dependent, _), demotion) in orders.collect::<Vec<_>>() {
            let mut starts = self.operations((dependent, task::START));
            starts.retain(|start| {
                let start = ActionIx::numbered(*start);
                self.continues(start) && self[start].is(ActionFlags::OPTIONAL)
            });
            if starts.is_empty() {
                continue;
            }
            for demotion in self.operations(demotion) {
                // These starts are in flight, so they cannot wait for the next promotion.
                let later = self.transition.waiting_for(demotion);
                let synapses = self.transition.synapses.iter_mut();
                for start in synapses.filter(|synapse| starts.contains(&synapse.action.id)) {
                    start.inputs.retain(|input| !later.contains(input));
                }
                self.order_unless_cyclic(&starts, demotion);
            }
        }
    }

    /// Finalizes the flags of a clone's own actions, and creates its notifications.
    pub(super) fn finish_clone(&mut self, clone: RscIx) {
        for action in self[clone].actions.clone().into_iter().rev() {
            self.action_flags(action, None);
        }
        self.create_notifications(clone);
    }

    /// Whether an action is a pending operation, or ends the notifications about an earlier one.
    fn continues(&self, action: ActionIx) -> bool {
        let a = &self[action];
        let Some(rsc) = a.rsc else { return false };
        match a.task {
            task::START | task::PROMOTE => {
                self.is_primitive(rsc) && a.is(ActionFlags::ALWAYS_IN_GRAPH)
            }
            task::NOTIFIED => !a.is(ActionFlags::OPTIONAL),
            _ => false,
        }
    }

    fn marks_completion(&self, action: ActionIx) -> bool {
        let a = &self[action];
        // The last condition covers sets with `require-all="false"`, and `clone-min`.
        matches!(a.task, task::RUNNING | task::PROMOTED) || a.required_runnable_before > 0
    }
}
