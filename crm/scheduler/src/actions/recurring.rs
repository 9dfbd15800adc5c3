//! Schedules and cancels recurring actions.

use cib_model::{Role, Str};

use super::Scheduled;
use crate::base::{ActionFlags, ActionIx, NodeIx, OrderFlags, RscFlags, RscIx, Sym, task};

/// A recurring operation as configured.
pub(super) struct Recurring {
    name: Sym,
    interval: u32,
    role: Role,
}

impl Scheduled {
    /// The operation if it recurs, is enabled and has a usable definition.
    fn as_recurring(&mut self, rsc: RscIx, at: usize) -> Option<Recurring> {
        let def = self[rsc].def.clone();
        let op = &def.ops[at];
        if op.interval_ms == 0 {
            return None;
        }
        let id: &Str = op.id.as_ref().filter(|i| !i.is_empty())?;
        let once = [
            task::STOP,
            task::START,
            task::DEMOTE,
            task::PROMOTE,
            task::RELOAD_AGENT,
            task::MIGRATE_TO,
            task::MIGRATE_FROM,
        ];
        let name = self.names.intern(&op.name);
        if once.contains(&name) {
            self.error(format!("Ignoring {id} because {} action cannot be recurring", op.name));
            return None;
        }
        let same = def
            .ops
            .iter()
            .filter(|o| o.name == op.name && o.interval_ms == op.interval_ms && o.id.is_some());
        if same.count() > 1 {
            let text = "(do not use same name and interval combination more than once)";
            self.error(format!("Operation {id} is duplicate {text}"));
            return None;
        }
        let role = match op.role.as_deref() {
            None => Role::Unknown,
            Some(text) => match Role::parse(text) {
                Some(role) => role,
                None => {
                    self.error(format!("Ignoring {id} role because {text} is not a valid role"));
                    return None;
                }
            },
        };
        self.action_config(rsc, &op.name, op.interval_ms, false)?;
        Some(Recurring { name, interval: op.interval_ms, role })
    }

    /// Schedules the recurring actions of a resource on its node.
    pub(super) fn recurring_actions(&mut self, rsc: RscIx) {
        if self[rsc].any(RscFlags::BLOCKED | RscFlags::MAINTENANCE) {
            return;
        }
        let node = self[rsc].assigned_node();
        let wanted = self[rsc].next_role != Role::Stopped || !self[rsc].is(RscFlags::MANAGED);
        let start = match node {
            Some(n) if !self[n].maintenance && wanted => Some(self.start_action(rsc, node, true)),
            _ => None,
        };
        for at in 0..self[rsc].def.ops.len() {
            let Some(op) = self.as_recurring(rsc, at) else { continue };
            if let (Some(start), Some(node)) = (start, node) {
                self.recurring_active(rsc, start, node, &op);
            }
            self.recurring_inactive(rsc, node, &op);
        }
    }

    fn keeps_running(&self, rsc: RscIx, node: NodeIx, op: &Recurring, start: ActionIx) -> bool {
        if !self[start].is(ActionFlags::OPTIONAL) {
            return false;
        }
        let known = self.actions_exact(rsc, op.name, op.interval, node);
        !known.is_empty() && !known.iter().any(|a| self[*a].is(ActionFlags::RESCHEDULE))
    }

    fn recurring_active(&mut self, rsc: RscIx, start: ActionIx, node: NodeIx, op: &Recurring) {
        if op.role == Role::Stopped {
            return;
        }
        let optional = self.keeps_running(rsc, node, op, start);
        let next = self[rsc].next_role;
        let fits = match op.role {
            Role::Unknown => next != Role::Promoted,
            role => next == role,
        };
        if !fits {
            if optional {
                self.cancel_for_role(rsc, node, op);
            }
            return;
        }
        let monitor = self.rsc_action(rsc, op.name, op.interval, op.name, Some(node), optional);
        if !self[start].is(ActionFlags::RUNNABLE) || !self[node].online || self[node].unclean {
            self[monitor].clear(ActionFlags::RUNNABLE);
        }
        if next == Role::Promoted {
            self.expect_result(monitor, 8);
        }
        if !self[rsc].is(RscFlags::MANAGED) {
            return;
        }
        let implied = OrderFlags::FIRST_IMPLIES_THEN | OrderFlags::UNRUNNABLE_FIRST_BLOCKS;
        self.order_key_then(rsc, task::START, monitor, implied);
        self.order_key_then(rsc, task::RELOAD_AGENT, monitor, implied);
        let after = OrderFlags::ORDERED | OrderFlags::UNRUNNABLE_FIRST_BLOCKS;
        if next == Role::Promoted {
            self.order_key_then(rsc, task::PROMOTE, monitor, after);
        } else if self[rsc].orig_role == Role::Promoted {
            self.order_key_then(rsc, task::DEMOTE, monitor, after);
        }
    }

    /// Cancels a monitor for a role that the resource is about to leave.
    fn cancel_for_role(&mut self, rsc: RscIx, node: NodeIx, op: &Recurring) {
        let cancel = self.cancel_action(rsc, op.name, op.interval, node);
        let before = match (self[rsc].orig_role, self[rsc].next_role) {
            (Role::Unpromoted | Role::Started, Role::Promoted) => task::PROMOTE,
            (Role::Unpromoted | Role::Started, Role::Stopped) => task::STOP,
            (Role::Promoted, _) => task::DEMOTE,
            _ => return,
        };
        self.order_action_then_key(cancel, rsc, before, OrderFlags::UNRUNNABLE_FIRST_BLOCKS);
    }

    /// Schedules monitors with role `Stopped`, which check that a resource does not run on other
    /// nodes.
    fn recurring_inactive(&mut self, rsc: RscIx, node: Option<NodeIx>, op: &Recurring) {
        if op.role != Role::Stopped || !self[rsc].is(RscFlags::UNIQUE) {
            return;
        }
        for other in self.node_order.clone() {
            if node == Some(other) {
                if self.actions_exact(rsc, op.name, op.interval, other).is_empty() {
                    continue;
                }
                let cancel = self.cancel_action(rsc, op.name, op.interval, other);
                if matches!(self[rsc].next_role, Role::Started | Role::Unpromoted) {
                    let flags = OrderFlags::UNRUNNABLE_FIRST_BLOCKS;
                    self.order_action_then_key(cancel, rsc, task::START, flags);
                }
                continue;
            }
            let optional = !self.actions_exact(rsc, op.name, op.interval, other).is_empty();
            let monitor =
                self.rsc_action(rsc, op.name, op.interval, op.name, Some(other), optional);
            self.expect_result(monitor, 7);
            if self[rsc].is(RscFlags::MANAGED) {
                for probe in self.actions_of(rsc, Some(other), task::MONITOR) {
                    self.order_actions(
                        Some(probe),
                        Some(monitor),
                        OrderFlags::UNRUNNABLE_FIRST_BLOCKS,
                    );
                }
            }
            self.order_after_stops(rsc, other, monitor);
            if !self[other].online || self[other].unclean {
                self[monitor].clear(ActionFlags::RUNNABLE);
            }
        }
    }

    fn order_after_stops(&mut self, rsc: RscIx, node: NodeIx, monitor: ActionIx) {
        let managed = self[rsc].is(RscFlags::MANAGED);
        for stop in self.actions_exact(rsc, task::STOP, 0, node) {
            if !self[stop].is(ActionFlags::OPTIONAL) && !managed {
                self[monitor].set(ActionFlags::OPTIONAL);
            }
            if !self[stop].is(ActionFlags::RUNNABLE) {
                self[monitor].clear(ActionFlags::RUNNABLE);
            }
            if managed {
                let flags = OrderFlags::FIRST_IMPLIES_THEN | OrderFlags::UNRUNNABLE_FIRST_BLOCKS;
                self.order_both(stop, monitor, flags);
            }
        }
    }

    /// Validates all configured operations, including those that the plan does not use.
    pub(crate) fn check_operations(&mut self) {
        for rsc in (0..self.rscs.len()).map(|at| RscIx(at as u32)) {
            if self[rsc].is(RscFlags::REMOVED) {
                continue;
            }
            let def = self[rsc].def.clone();
            for (at, op) in def.ops.iter().enumerate().filter(|(_, op)| !op.disabled()) {
                self.as_recurring(rsc, at);
                let meta = self.action_meta(rsc, None, &op.name, op.interval_ms, Some(at));
                self.parse_on_fail(rsc, &op.name, op.interval_ms, meta.get("on-fail"));
            }
        }
    }
}
