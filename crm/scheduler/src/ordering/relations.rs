//! Resolves orderings to relations between actions.

use cib_model::Role;
use smallvec::smallvec;

use super::{Ordered, is_wanted};
use crate::base::{ActionFlags, ActionIx, OrderFlags, Rel, RscIx, task};
use crate::constraints::Ordering;

impl Ordered {
    /// Resolves all relations to actions, and updates the flags of these accordingly.
    pub(super) fn apply_orderings(&mut self) {
        let mut orderings = std::mem::take(&mut self.orderings);
        for order in &orderings {
            match (order.rsc1, order.rsc2) {
                (Some(rsc), _) => self.apply_from_rsc(rsc, order),
                (None, Some(rsc)) => self.order_after(order.action1, rsc, order),
                (None, None) => {
                    self.order_actions(order.action1, order.action2, order.flags);
                }
            }
        }
        for at in (0..self.actions.len()).rev() {
            self.block_colocation_dependents(ActionIx(at as u32));
        }
        orderings.append(&mut self.orderings);
        self.order_probes(&orderings);
        drop(orderings);
        let initial = self.config.production_mode.then(|| self.decisive_flags());
        for at in (0..self.actions.len()).rev() {
            self.update_for_orderings(ActionIx(at as u32));
        }
        if let Some(initial) = initial {
            self.settle(initial);
            self.break_capacity_cycles();
        }
        self.disable_invalid_orderings();
    }

    fn apply_from_rsc(&mut self, rsc: RscIx, order: &Ordering) {
        let Some((name, interval)) = order.key1 else { return };
        let mut firsts = match order.action1 {
            Some(action) => smallvec![action],
            None => self.find_actions(rsc, name, interval, None),
        };
        if firsts.is_empty() && Some(rsc) != order.rsc2 {
            let role = self.state(rsc, true);
            let moot = (role == Role::Stopped && name == task::STOP)
                || (role == Role::Unpromoted && name == task::DEMOTE);
            if !moot {
                firsts.push(self.rsc_action(rsc, name, interval, name, None, true));
            }
        }
        let then_rsc = order.rsc2.or_else(|| order.action2.and_then(|a| self[a].rsc));
        for first in firsts {
            match then_rsc {
                None => {
                    self.order_actions(Some(first), order.action2, order.flags);
                }
                Some(then) => self.order_after(Some(first), then, order),
            }
        }
    }

    fn order_after(&mut self, first: Option<ActionIx>, rsc: RscIx, order: &Ordering) {
        let thens = match (order.action2, order.key2) {
            (Some(action), _) => smallvec![action],
            (None, Some((name, interval))) => self.find_actions(rsc, name, interval, None),
            _ => return,
        };
        let mut flags = order.flags;
        let aborts = first
            .is_some_and(|f| self[f].rsc == Some(rsc) && self[f].is(ActionFlags::MIGRATION_ABORT));
        if aborts {
            flags -= OrderFlags::FIRST_IMPLIES_THEN;
        }
        if first.is_none() && !flags.contains(OrderFlags::FIRST_IMPLIES_THEN) {
            return;
        }
        for then in thens {
            match first {
                Some(first) => {
                    self.order_actions(Some(first), Some(then), flags);
                }
                None => self[then].clear(ActionFlags::RUNNABLE),
            }
        }
    }

    /// Removes relations that could never be satisfied.
    fn disable_invalid_orderings(&mut self) {
        for at in (0..self.actions.len()).rev() {
            let action = ActionIx(at as u32);
            for i in (0..self[action].before.len()).rev() {
                if self.is_invalid(action, i) {
                    self[action].before[i].flags = OrderFlags::empty();
                }
            }
        }
    }

    fn is_invalid(&mut self, action: ActionIx, i: usize) -> bool {
        let input = self[action].before[i];
        let rsc = self[action].rsc;
        let first = &self[input.action];
        // The resource that a guest node runs in cannot wait for an action on that node.
        let on_own_guest = first.rsc.is_some()
            && rsc.is_some_and(|r| {
                !self[r].launched.is_empty()
                    && first.node.and_then(|n| self[n].remote).and_then(|c| self[c].launcher)
                        == Some(r)
            });
        if !input.flags.contains(OrderFlags::GUEST_ALLOWED) && on_own_guest {
            return true;
        }
        let needs_capacity = input.flags == OrderFlags::IF_ON_SAME_NODE_OR_TARGET
            && rsc.is_some()
            && self[action].task == task::MIGRATE_TO;
        let may_loop = needs_capacity || self.stops_after_unfenced_probe(action, input.action);
        may_loop && self.graph_has_loop(action, action, i)
    }

    /// Whether a stop is ordered after a probe that waits for unfencing, which in turn waits for the stops on
    /// its node. This cycle is broken at the probe, which could only have made the stop unnecessary.
    fn stops_after_unfenced_probe(&self, action: ActionIx, first: ActionIx) -> bool {
        let (then, probe) = (&self[action], &self[first]);
        let is_unfencing =
            |rel: &Rel| self[rel.action].task == task::STONITH && is_wanted(&self[rel.action]);
        self.config.unfencing
            && (probe.task, probe.interval) == (task::MONITOR, 0)
            && !matches!(then.task, task::START | task::PROMOTE)
            && (is_wanted(then) || then.is(ActionFlags::PSEUDO))
            && probe.before.iter().any(is_unfencing)
    }
}
