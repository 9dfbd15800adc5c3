//! Propagates action flags along relations.

use cib_model::Role;

use super::variants::Changed;
use super::{Blocker, Ordered};
use crate::base::{ActionFlags, ActionIx, NodeIx, OrderFlags, RscFlags, task};
use crate::status::Where;

/// Limits the recursion of updates. A plan that exceeds it has actions that keep changing each
/// other.
const DEPTH_MAX: u32 = 2000;

/// Kinds of relations in the order in which they are applied, with the flags of the first action
/// that matter, and those that may change.
const STEPS: [(OrderFlags, ActionFlags, ActionFlags); 11] = [
    (OrderFlags::FIRST_IMPLIES_THEN, ActionFlags::OPTIONAL, ActionFlags::OPTIONAL),
    (
        OrderFlags::INTERMEDIATE_STOP,
        ActionFlags::all(),
        ActionFlags::OPTIONAL.union(ActionFlags::RUNNABLE),
    ),
    (OrderFlags::THEN_IMPLIES_FIRST, ActionFlags::all(), ActionFlags::OPTIONAL),
    (OrderFlags::PROMOTED_THEN_IMPLIES_FIRST, ActionFlags::OPTIONAL, ActionFlags::OPTIONAL),
    (OrderFlags::MIN_RUNNABLE, ActionFlags::all(), ActionFlags::RUNNABLE),
    (OrderFlags::NESTED_REMOTE_PROBE, ActionFlags::all(), ActionFlags::RUNNABLE),
    (OrderFlags::UNRUNNABLE_FIRST_BLOCKS, ActionFlags::all(), ActionFlags::RUNNABLE),
    (OrderFlags::UNMIGRATABLE_THEN_BLOCKS, ActionFlags::all(), ActionFlags::OPTIONAL),
    (OrderFlags::FIRST_ELSE_THEN, ActionFlags::all(), ActionFlags::OPTIONAL),
    (OrderFlags::ORDERED, ActionFlags::all(), ActionFlags::RUNNABLE),
    (OrderFlags::ASYMMETRIC, ActionFlags::all(), ActionFlags::RUNNABLE),
];

/// One kind of relation as it is applied to two actions.
#[derive(Clone, Copy)]
pub(super) struct Effect {
    pub(super) kind: OrderFlags,
    /// The flags of the first action that matter.
    pub(super) given: ActionFlags,
    /// The flags that may change.
    pub(super) filter: ActionFlags,
}

impl Ordered {
    /// An action's flags; for a collective resource, derived from those of its parts.
    fn flags_for_ordering(&mut self, action: ActionIx, node: Option<NodeIx>) -> ActionFlags {
        let Some(rsc) = self[action].rsc else { return self[action].flags };
        let flags = self.action_flags(action, None);
        if node.is_none() || !self.is_clone(rsc) {
            return flags;
        }
        if self[action].task.uncompleted() == task::PROMOTE
            && self.promotion_restarts_all_clients(rsc)
        {
            return flags;
        }

        let runnable = flags & ActionFlags::RUNNABLE;
        self.action_flags(action, node) | runnable
    }

    /// For collective resources, the pseudo-action that marks the completion of the action.
    fn action_for_ordering(&self, action: ActionIx) -> ActionIx {
        let a = &self[action];
        let Some(rsc) = a.rsc.filter(|r| !self.is_primitive(*r)) else { return action };
        if self.names.text(a.name).contains("notify") || a.interval > 0 {
            return self.first_named(rsc, a.name, a.interval, None).unwrap_or(action);
        }
        let Some(done) = a.name.completed() else {
            return self.first_named(rsc, a.name, a.interval, None).unwrap_or(action);
        };
        let notifies =
            self[rsc].is(RscFlags::NOTIFY) && (self.is_clone(rsc) || self.is_bundled(rsc));
        let found = if notifies {
            let text = format!("confirmed-post_notify_{}", self.names.text(done));
            self[rsc]
                .actions
                .iter()
                .rev()
                .copied()
                .find(|x| **self.names.text(self[*x].name) == *text)
        } else {
            self.first_named(rsc, done, 0, None)
        };
        found.unwrap_or(action)
    }

    /// Applies all relations in which `then` is second.
    pub(super) fn update_for_orderings(&mut self, then: ActionIx) {
        if self.depth > DEPTH_MAX {
            self.report_shortfall(format!(
                "Orderings were followed through only {DEPTH_MAX} actions, so dependents may not be \
                 restarted or blocked: look for a loop or a very long chain of order constraints"
            ));
            return;
        }
        self.depth += 1;
        self.update_once(then);
        self.depth -= 1;
    }

    fn update_once(&mut self, then: ActionIx) {
        let last_flags = self[then].flags;
        let mut changed = Changed::default();
        let counts = self[then].required_runnable_before > 0;
        if counts {
            self[then].runnable_before = 0;
            self[then].clear(ActionFlags::RUNNABLE);
        }
        for i in (0..self[then].before.len()).rev() {
            if !counts && !self.is_relation_due(then, i) {
                continue;
            }
            changed.first = false;
            let Some(first) = self.apply_relation(then, i, &mut changed) else { continue };
            if changed.first {
                for k in (0..self[first].after.len()).rev() {
                    let other = self[first].after[k].action;
                    self.update_for_orderings(other);
                }
                self.update_for_orderings(first);
            }
        }
        if counts {
            changed.then = last_flags != self[then].flags;
        }
        if changed.then {
            if last_flags.contains(ActionFlags::RUNNABLE) && !self[then].is(ActionFlags::RUNNABLE) {
                self.block_colocation_dependents(then);
            }
            self.update_for_orderings(then);
            for k in (0..self[then].after.len()).rev() {
                let other = self[then].after[k].action;
                self.update_for_orderings(other);
            }
        }
    }

    /// Applies one relation. Returns its first action, or `None` if it does not apply.
    fn apply_relation(
        &mut self,
        then: ActionIx,
        i: usize,
        changed: &mut Changed,
    ) -> Option<ActionIx> {
        let rel = self[then].before[i];
        let mut first = rel.action;
        let first_node = self.node_for_ordering(first);
        let then_node = self.node_for_ordering(then);
        if rel.flags.contains(OrderFlags::IF_ON_SAME_NODE)
            && first_node.is_some()
            && then_node.is_some()
            && first_node != then_node
        {
            self[then].before[i].flags = OrderFlags::empty();
            return None;
        }
        let (first_rsc, then_rsc) = (self[first].rsc, self[then].rsc);
        if first_rsc.is_some()
            && rel.flags.contains(OrderFlags::THEN_CANCELS_FIRST)
            && !self[then].is(ActionFlags::OPTIONAL)
        {
            self[first].set(ActionFlags::OPTIONAL);
            if let Some(rsc) = first_rsc.filter(|_| self[first].task == task::RELOAD_AGENT) {
                self[rsc].clear(RscFlags::RELOAD);
            }
        }
        if let (Some(r1), Some(r2)) = (first_rsc, then_rsc)
            && r1 != r2
            && !self.is_parent(r2, r1)
        {
            first = self.action_for_ordering(first);
        }
        if first == rel.action {
            let first_flags = self.flags_for_ordering(first, then_node);
            let then_flags = self.flags_for_ordering(then, first_node);
            changed.add(self.update_by_flags(first, then, first_flags, then_flags, i));
        } else if self.order_actions(Some(first), Some(then), rel.flags) {
            changed.then = true;
            self[then].before[i].flags = OrderFlags::empty();
        }
        Some(first)
    }

    fn node_for_ordering(&self, action: ActionIx) -> Option<NodeIx> {
        let a = &self[action];
        match a.rsc {
            Some(rsc) if self.is_group(rsc) && a.task == task::START => {
                self.location(rsc, Where::Assigned)
            }
            _ => a.node,
        }
    }

    fn update_by_flags(
        &mut self,
        first: ActionIx,
        then: ActionIx,
        first_flags: ActionFlags,
        then_flags: ActionFlags,
        i: usize,
    ) -> Changed {
        let mut changed = Changed::default();
        let mut node = self[then].node;
        let mut flags = self[then].before[i].flags;
        if flags.contains(OrderFlags::FIRST_IMPLIES_SAME_NODE_THEN) {
            flags = (flags & !OrderFlags::FIRST_IMPLIES_SAME_NODE_THEN)
                | OrderFlags::FIRST_IMPLIES_THEN;
            self[then].before[i].flags = flags;
            node = self[first].node;
        }
        let (then_rsc, first_rsc) = (self[then].rsc, self[first].rsc);
        let optional = first_flags.contains(ActionFlags::OPTIONAL);
        for &(kind, given, filter) in &STEPS {
            if !flags.contains(kind) {
                continue;
            }
            let mut given = first_flags & given;
            if kind == OrderFlags::FIRST_IMPLIES_THEN && self.is_futile_for(first, then) {
                given |= ActionFlags::OPTIONAL;
            }
            let owner = if kind == OrderFlags::THEN_IMPLIES_FIRST { first_rsc } else { then_rsc };
            let Some(owner) = owner else {
                changed.add(self.update_unowned(first, then, first_flags, kind));
                continue;
            };
            let mut kind = kind;
            if kind == OrderFlags::NESTED_REMOTE_PROBE {
                let runnable = first_flags.contains(ActionFlags::RUNNABLE);
                if !runnable && first_rsc.is_some_and(|r| !self[r].active.is_empty()) {
                    self[then].before[i].flags = OrderFlags::empty();
                    flags = OrderFlags::empty();
                    continue;
                }
                kind = OrderFlags::UNRUNNABLE_FIRST_BLOCKS;
            }
            changed.add(self.update_ordered(
                owner,
                first,
                then,
                node,
                Effect { kind, given, filter },
            ));
        }
        if self[first].is(ActionFlags::RUNNABLE)
            && flags.contains(OrderFlags::FIRST_IMPLIES_THEN_GRAPHED)
            && !optional
        {
            self.put_in_graph(then);
        }
        if flags.contains(OrderFlags::THEN_IMPLIES_FIRST_GRAPHED)
            && !then_flags.contains(ActionFlags::OPTIONAL)
        {
            self.put_in_graph(first);
        }
        let needs = OrderFlags::FIRST_IMPLIES_THEN
            | OrderFlags::THEN_IMPLIES_FIRST
            | OrderFlags::INTERMEDIATE_STOP;
        let stuck = first_rsc
            .is_some_and(|r| !self[r].is(RscFlags::MANAGED) && self[r].is(RscFlags::BLOCKED))
            && !self[first].is(ActionFlags::RUNNABLE)
            && self[first].task == task::STOP;
        if flags.intersects(needs) && stuck && self[then].is(ActionFlags::RUNNABLE) {
            self[then].clear(ActionFlags::RUNNABLE);
            self.note_blocker(then, Blocker::Action(first));
            changed.then = true;
        }
        changed
    }

    fn put_in_graph(&mut self, action: ActionIx) {
        // Setting the flag again would count as a change.
        if !self[action].is(ActionFlags::ALWAYS_IN_GRAPH) {
            self[action].set(ActionFlags::ALWAYS_IN_GRAPH);
        }
    }

    /// Applies a relation to an action without a resource.
    fn update_unowned(
        &mut self,
        first: ActionIx,
        then: ActionIx,
        first_flags: ActionFlags,
        kind: OrderFlags,
    ) -> Changed {
        let mut changed = Changed::default();
        let optional = first_flags.contains(ActionFlags::OPTIONAL);
        let runnable = first_flags.contains(ActionFlags::RUNNABLE);
        match kind {
            OrderFlags::FIRST_IMPLIES_THEN if !optional && self[then].is(ActionFlags::OPTIONAL) => {
                self[then].clear(ActionFlags::OPTIONAL);
                changed.then = true;
            }
            OrderFlags::THEN_IMPLIES_FIRST
                if !optional && self[first].is(ActionFlags::RUNNABLE) =>
            {
                self[first].clear(ActionFlags::RUNNABLE);
                changed.first = true;
            }
            OrderFlags::MIN_RUNNABLE if runnable => {
                let a = &mut self[then];
                a.runnable_before += 1;
                if a.runnable_before >= a.required_runnable_before && !a.is(ActionFlags::RUNNABLE) {
                    a.set(ActionFlags::RUNNABLE);
                    changed.then = true;
                }
            }
            OrderFlags::UNRUNNABLE_FIRST_BLOCKS
                if !runnable && self[then].is(ActionFlags::RUNNABLE) =>
            {
                self[then].clear(ActionFlags::RUNNABLE);
                changed.then = true;
            }
            _ => {}
        }
        changed
    }

    /// Clears a flag, and records the reason if it is another resource.
    fn clear_because(&mut self, action: ActionIx, flag: ActionFlags, cause: ActionIx) {
        if !self[action].is(flag) {
            return;
        }
        self[action].clear(flag);
        if flag == ActionFlags::RUNNABLE {
            self.note_blocker(action, Blocker::Action(cause));
        }
        if self[action].rsc != self[cause].rsc {
            let change = match flag {
                ActionFlags::RUNNABLE => "unrunnable",
                ActionFlags::MIGRATABLE => "unmigrateable",
                _ => "required",
            };
            let task = self.names.text(self[cause].task);
            let reason = match self[cause].rsc {
                Some(rsc) => format!("{change} {} {task}", self[rsc].id),
                None => format!("{change} {task}"),
            };
            if self[action].reason.is_none() {
                self[action].cause = Some(cause);
            }
            self.set_reason(action, Some(&reason), false);
        }
    }

    fn asymmetric(&mut self, first: ActionIx, then: ActionIx) {
        let Some(rsc) = self[then].rsc else { return };
        if self[first].is(ActionFlags::RUNNABLE) {
            return;
        }
        if self[then].is(ActionFlags::OPTIONAL) {
            let role = self.state(rsc, true);
            let name = self[then].task;
            let only_there = self[rsc].active.len() == 1
                && self[then].node.is_some_and(|n| self[rsc].active[0] == n);
            if (role == Role::Stopped && name == task::STOP)
                || (role >= Role::Started && name == task::START && only_there)
            {
                return;
            }
        }
        self.clear_because(then, ActionFlags::OPTIONAL, first);
        self.clear_because(then, ActionFlags::RUNNABLE, first);
    }

    fn restart(&mut self, first: ActionIx, then: ActionIx, filter: ActionFlags) {
        let same = self[first].rsc == self[then].rsc;
        let managed = self[then].rsc.is_some_and(|r| self[r].is(RscFlags::MANAGED));
        let required =
            filter.contains(ActionFlags::OPTIONAL) && !self[then].is(ActionFlags::OPTIONAL);
        let stop = filter.contains(ActionFlags::RUNNABLE)
            && !self[then].is(ActionFlags::RUNNABLE)
            && managed
            && same;
        if !required && !stop {
            return;
        }
        if self[first].is(ActionFlags::RUNNABLE) {
            self.clear_because(first, ActionFlags::OPTIONAL, then);
        }
        if !self[then].is(ActionFlags::OPTIONAL) {
            self.clear_because(first, ActionFlags::OPTIONAL, then);
        }
        if !self[then].is(ActionFlags::MIGRATABLE) {
            self.clear_because(first, ActionFlags::MIGRATABLE, then);
        }
        if !self[first].is(ActionFlags::OPTIONAL) && !self[first].is(ActionFlags::RUNNABLE) {
            self.clear_because(then, ActionFlags::RUNNABLE, first);
        }
    }

    /// Applies one kind of relation to two actions, without regard to parts of their resources.
    pub(super) fn update_plain(
        &mut self,
        first: ActionIx,
        then: ActionIx,
        effect: Effect,
    ) -> Changed {
        let (then_before, first_before) = (self[then].flags, self[first].flags);
        let given = |flag: ActionFlags| effect.given.contains(flag);
        let filtered = |flag: ActionFlags| effect.filter.contains(flag);
        let is = |this: &Self, action: ActionIx, flag: ActionFlags| this[action].is(flag);
        match effect.kind {
            OrderFlags::ASYMMETRIC => self.asymmetric(first, then),
            OrderFlags::THEN_IMPLIES_FIRST if !then_before.contains(ActionFlags::OPTIONAL) => {
                if filtered(ActionFlags::OPTIONAL)
                    && !given(ActionFlags::OPTIONAL)
                    && first_before.contains(ActionFlags::OPTIONAL)
                {
                    self.clear_because(first, ActionFlags::OPTIONAL, then);
                }
                if given(ActionFlags::MIGRATABLE) && !is(self, then, ActionFlags::MIGRATABLE) {
                    self.clear_because(first, ActionFlags::MIGRATABLE, then);
                }
            }
            OrderFlags::PROMOTED_THEN_IMPLIES_FIRST => {
                let promoted = self[then].rsc.is_some_and(|r| self[r].orig_role == Role::Promoted);
                if promoted
                    && filtered(ActionFlags::OPTIONAL)
                    && !is(self, then, ActionFlags::OPTIONAL)
                {
                    self.clear_because(first, ActionFlags::OPTIONAL, then);
                    if is(self, first, ActionFlags::MIGRATABLE)
                        && !is(self, then, ActionFlags::MIGRATABLE)
                    {
                        self.clear_because(first, ActionFlags::MIGRATABLE, then);
                    }
                }
            }
            OrderFlags::UNMIGRATABLE_THEN_BLOCKS if filtered(ActionFlags::OPTIONAL) => {
                if !is(self, then, ActionFlags::MIGRATABLE | ActionFlags::RUNNABLE) {
                    self.clear_because(first, ActionFlags::RUNNABLE, then);
                }
                if !is(self, then, ActionFlags::OPTIONAL) {
                    self.clear_because(first, ActionFlags::OPTIONAL, then);
                }
            }
            OrderFlags::FIRST_ELSE_THEN
                if filtered(ActionFlags::OPTIONAL) && !is(self, first, ActionFlags::RUNNABLE) =>
            {
                self.clear_because(then, ActionFlags::MIGRATABLE, first);
                self[then].clear(ActionFlags::PSEUDO);
            }
            OrderFlags::UNRUNNABLE_FIRST_BLOCKS
                if filtered(ActionFlags::RUNNABLE)
                    && is(self, then, ActionFlags::RUNNABLE)
                    && !given(ActionFlags::RUNNABLE) =>
            {
                self.clear_because(then, ActionFlags::RUNNABLE, first);
                self.clear_because(then, ActionFlags::MIGRATABLE, first);
            }
            OrderFlags::FIRST_IMPLIES_THEN
                if filtered(ActionFlags::OPTIONAL)
                    && is(self, then, ActionFlags::OPTIONAL)
                    && !given(ActionFlags::OPTIONAL)
                    && !is(self, first, ActionFlags::MIGRATABLE) =>
            {
                self.clear_because(then, ActionFlags::OPTIONAL, first);
            }
            OrderFlags::INTERMEDIATE_STOP => self.restart(first, then, effect.filter),
            _ => {}
        }
        let mut changed = Changed::default();
        if then_before != self[then].flags {
            changed.then = true;
            if self[then].rsc.is_some_and(|r| self[r].parent.is_some()) {
                self.update_for_orderings(then);
            }
        }
        if first_before != self[first].flags {
            changed.first = true;
        }
        changed
    }
}
