//! Orders probes before the actions that their results may change.

use cib_model::Role;
use crm_graph::FenceAction;
use smallvec::{SmallVec, smallvec};

use super::Ordered;
use crate::base::{ActionFlags, ActionIx, OrderFlags, Rel, RscIx, Sym, Variant, task};
use crate::constraints::Ordering;

impl Ordered {
    /// Orders probes before the actions that their results may change.
    pub(super) fn order_probes(&mut self, orderings: &[Ordering]) {
        let mut marks = Marks { seen: vec![0; self.actions.len()], round: 0 };
        for rsc in self.top.clone() {
            self.order_own_probes(rsc, &mut marks);
        }
        self.order_probes_like_stops(orderings);
    }

    fn order_own_probes(&mut self, rsc: RscIx, marks: &mut Marks) {
        if !self.is_primitive(rsc) {
            for child in self[rsc].children.clone() {
                self.order_own_probes(child, marks);
            }
            return;
        }
        for probe in self.actions_of(rsc, None, task::MONITOR).into_iter().rev() {
            let after = self[probe].after.clone();
            for rel in after.iter().rev() {
                self.order_instances_after(probe, rel.action, rel.flags);
                marks.round += 1;
                self.order_restarts_after(probe, rel.action, marks);
            }
        }
    }

    /// Orders the starts of instances after `probe`, as that of their clone `after`.
    fn order_instances_after(&mut self, probe: ActionIx, after: ActionIx, flags: OrderFlags) {
        let (Some(own), Some(other)) = (self[probe].rsc, self[after].rsc) else { return };
        if self[other].variant <= Variant::Group
            || self[probe].is(ActionFlags::RUNNABLE)
            || flags.contains(OrderFlags::UNRUNNABLE_FIRST_BLOCKS)
            || self.outermost(own) != other
            || self[after].task != task::START
        {
            return;
        }
        for rel in self[after].after.clone().iter().rev() {
            let Some(rsc) = self[rel.action].rsc else { continue };
            if self[rsc].active.is_empty()
                && self.outermost(rsc) == other
                && self[rel.action].task == task::START
            {
                let flags = OrderFlags::ORDERED | OrderFlags::UNRUNNABLE_FIRST_BLOCKS;
                self.order_actions(Some(probe), Some(rel.action), flags);
            }
        }
    }

    /// The start that a probe may lead to can restart dependent resources. Those restarts have to
    /// wait for the result of the probe.
    fn order_restarts_after(&mut self, probe: ActionIx, after: ActionIx, marks: &mut Marks) {
        let Some(own) = self[probe].rsc else { return };
        let mut stack = vec![after];
        while let Some(after) = stack.pop() {
            if !marks.first_visit(after) {
                continue;
            }
            let after_rsc = self[after].rsc;
            if let Some(rsc) = after_rsc.filter(|r| self.is_primitive(*r) && *r != own) {
                let reverse = match self[after].task {
                    task::START => Some(task::STOP),
                    task::PROMOTE => Some(task::DEMOTE),
                    _ => None,
                };
                let thens = reverse.map(|n| self.actions_of(rsc, None, n)).unwrap_or_default();
                for then in thens.into_iter().rev() {
                    if !self[then].is(ActionFlags::PSEUDO) {
                        self.order_actions(Some(probe), Some(then), OrderFlags::ORDERED);
                    }
                }
            }
            let collective = after_rsc.filter(|r| self[*r].variant > Variant::Group);
            let interleave = collective.is_some_and(|r| self.meta_true(r, "interleave"));
            let partner = collective
                .filter(|_| interleave)
                .and_then(|r| self.compatible_instance(own, r, Role::Unknown, false, None));
            let follows = |this: &Self, rel: &Rel| {
                if rel.flags.contains(OrderFlags::FIRST_IMPLIES_THEN) {
                    return true;
                }
                let (Some(rsc), Some(chained)) = (after_rsc, this[rel.action].rsc) else {
                    return false;
                };
                this[rsc].variant >= Variant::Group
                    && this[own].parent != Some(rsc)
                    && this[chained].variant <= Variant::Group
                    && this[chained].parent == Some(rsc)
                    && !(collective.is_some() && interleave && partner != Some(chained))
            };
            // The newest is visited first.
            let next: Vec<ActionIx> = self[after]
                .after
                .iter()
                .filter(|rel| follows(self, rel))
                .map(|rel| rel.action)
                .collect();
            stack.extend(next);
        }
    }

    /// Orders the dependents of a stop after the probe too, because the probe may lead to that stop.
    fn order_probes_like_stops(&mut self, orderings: &[Ordering]) {
        for order in orderings {
            let Some(rsc1) = order.rsc1 else { continue };
            if order.flags.is_empty() || order.rsc1 == order.rsc2 {
                continue;
            }
            let stops = |this: &Self, action: Option<ActionIx>, key: Option<(Sym, u32)>| match (
                action, key,
            ) {
                (Some(action), _) => this[action].task == task::STOP,
                (None, Some((name, interval))) => {
                    interval == 0 && this.names.ends_with(name, "stop")
                }
                (None, None) => false,
            };
            if (order.action2.is_none() && order.key2.is_none())
                || !stops(self, order.action1, order.key1)
            {
                continue;
            }
            if order.rsc2.is_some()
                && self[rsc1].launcher == order.rsc2
                && stops(self, order.action2, order.key2)
            {
                continue;
            }
            let keep = OrderFlags::IF_FIRST_UNMIGRATABLE | OrderFlags::IF_ON_SAME_NODE;
            let mut flags = OrderFlags::ORDERED | (order.flags & keep);
            if matches!(
                order.flags,
                OrderFlags::IF_REQUIRED_ON_SAME_NODE | OrderFlags::IF_ON_SAME_NODE_OR_TARGET
            ) {
                flags = order.flags;
            }
            let probes = self.actions_of(rsc1, None, task::MONITOR);
            if probes.is_empty() {
                continue;
            }
            let thens = match (order.action2, order.rsc2, order.key2) {
                (Some(then), ..) => smallvec![then],
                (None, Some(rsc), Some((name, interval))) => {
                    self.find_actions(rsc, name, interval, None)
                }
                _ => SmallVec::new(),
            };
            for probe in &probes {
                for then in &thens {
                    if self.probe_precedes(*probe, *then) {
                        self.order_actions(Some(*probe), Some(*then), flags);
                    }
                }
            }
        }
    }

    fn probe_precedes(&self, probe: ActionIx, then: ActionIx) -> bool {
        let (p, t) = (&self[probe], &self[then]);
        let unfences = t.task == task::STONITH
            && p.node == t.node
            && t.fence_action() == Some(FenceAction::On);
        let elsewhere =
            t.task == task::DO_SHUTDOWN && p.node.is_some() && t.node.is_some() && p.node != t.node;
        !unfences && !elsewhere
    }
}

/// The actions already visited by a walk.
struct Marks {
    seen: Vec<u32>,
    round: u32,
}

impl Marks {
    fn first_visit(&mut self, action: ActionIx) -> bool {
        let mark = &mut self.seen[action.0 as usize];
        let first = *mark != self.round;
        *mark = self.round;
        first
    }
}
