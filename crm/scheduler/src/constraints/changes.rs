//! Reactions to configuration changes since operations were recorded.

use std::sync::Arc;

use cib_model::{ResourceHistory, Str};
use fixedbitset::FixedBitSet;
use rustc_hash::FxHashMap;

use super::Constrained;
use super::orders::Ordering;
use crate::base::{
    ActionFlags, ActionIx, DigestMatch, NodeIx, OrderFlags, RscFlags, RscIx, Sym, task,
};
use crate::status::{Agent, Count, OpRef, ParamCheck, active_range, agent_of, sorted_ops};

impl Constrained {
    /// Compares all recorded operations with the current configuration.
    pub(super) fn handle_config_changes(&mut self) {
        let model = self.model.clone();
        let mut by_id = FxHashMap::default();
        for rsc in &self.top {
            self.index_ids(*rsc, &mut by_id);
        }
        let settled = std::mem::take(&mut self.settled);
        // Resources that share their ids with no other.
        let mut sole = FixedBitSet::with_capacity(self.rscs.len());
        sole.extend(by_id.iter().filter_map(|(id, rscs)| match rscs[..] {
            [rsc] if self[rsc].id == *id => Some(rsc.0 as usize),
            _ => None,
        }));
        for node in self.node_order.clone() {
            // The resources of such a node are stopped anyway, unless they migrate.
            let is_vacated = !self[node].maintenance && !self.available(node);
            if is_vacated && !self[node].running.iter().any(|rsc| self.may_migrate_live(*rsc)) {
                continue;
            }
            let name = self[node].name.clone();
            let mut named = model
                .node_states
                .iter()
                .enumerate()
                .filter(|(_, s)| s.history.is_some() && s.name.as_deref() == Some(&*name));
            let (Some((at, state)), None) = (named.next(), named.next()) else { continue };
            // Most entries only record that a resource is not running there. Parsing them fully would
            // dominate the cost of this function.
            let mut idle = sole.clone();
            self[node].running.iter().for_each(|rsc| idle.remove(rsc.0 as usize));
            let settled = settled.get(&(at as u32)).map_or(&[][..], Vec::as_slice);
            for (r, entry) in state.history.iter().flatten().enumerate() {
                let rsc = settled.get(r).copied().flatten();
                if rsc.is_some_and(|rsc| idle.contains(rsc.0 as usize)) {
                    continue;
                }
                let Some(id) = entry.id().filter(|_| !entry.ops.is_empty()) else {
                    continue;
                };
                let agent = agent_of(entry);
                for rsc in by_id.get(id).into_iter().flatten().rev().copied() {
                    if self.may_migrate_live(rsc) && self[rsc].active.contains(&node) {
                        self.check_migration(entry, (at as u32, r as u32), rsc, node);
                    }
                    if self.is_primitive(rsc) && !is_vacated {
                        self.check_history(entry, agent, (at as u32, r as u32), rsc, node);
                    }
                }
            }
        }
    }

    /// Indexes a resource and its parts by every id that a node's history may use for them.
    fn index_ids(&self, rsc: RscIx, into: &mut FxHashMap<Str, Vec<RscIx>>) {
        let r = &self[rsc];
        into.entry(r.id.clone()).or_default().push(rsc);
        if let Some(id) = r.history_id.as_ref().filter(|id| **id != r.id) {
            into.entry(id.clone()).or_default().push(rsc);
        }
        r.children.iter().for_each(|c| self.index_ids(*c, into));
    }

    /// Whether [`Self::check_migration`] applies. A connection has no state that its parameters could invalidate.
    fn may_migrate_live(&self, rsc: RscIx) -> bool {
        self.config.production_mode
            && self.is_primitive(rsc)
            && self[rsc].is(RscFlags::MIGRATABLE)
            && !self[rsc].is(RscFlags::REMOTE_CONNECTION)
    }

    /// The executor refuses to migrate a resource with other parameters than it was started with. Pacemaker plans
    /// that migration anyway.
    fn check_migration(
        &mut self,
        entry: &ResourceHistory,
        at: (u32, u32),
        rsc: RscIx,
        node: NodeIx,
    ) {
        let is_start = |op: &OpRef| {
            matches!(entry.ops[op.op as usize].operation(), Some("start" | "migrate_from"))
        };
        let Some(start) = sorted_ops(entry, at).into_iter().rfind(is_start) else { return };

        let found = self.compare_digest(rsc, start, node).matches;
        if matches!(found, DigestMatch::Restart | DigestMatch::Mismatch) {
            self[rsc].clear(RscFlags::MIGRATABLE);
        }
    }

    fn check_history(
        &mut self,
        entry: &ResourceHistory,
        agent: Agent<'_>,
        at: (u32, u32),
        rsc: RscIx,
        node: NodeIx,
    ) {
        if self[rsc].is(RscFlags::REMOVED) {
            if !self.is_anonymous_clone(Some(self.outermost(rsc))) {
                self.schedule_cleanup(rsc, node, false);
            }
            return;
        }
        let active = self[rsc].active.contains(&node);
        if self.agent_changed(agent, rsc, node, active) {
            self.schedule_cleanup(rsc, node, false);
        }
        if !active {
            return;
        }
        let ops = sorted_ops(entry, at);
        let (start, stop) = active_range(ops.iter().map(|o| &entry.ops[o.op as usize]));
        if start < stop {
            return;
        }
        for (i, op) in ops.iter().enumerate() {
            if i as i32 >= start {
                self.check_active_op(*op, rsc, node);
            }
        }
    }

    fn check_active_op(&mut self, at: OpRef, rsc: RscIx, node: NodeIx) {
        let model = Arc::clone(&self.model);
        let op = at.of(&model);
        let (interval, call) = (op.interval_ms, op.call_id);
        let name = op.operation().unwrap_or_default();
        let kept = ["monitor", "start", "promote", "migrate_from"];
        // A restart that was aborted after the demotion must continue. Pacemaker promotes the resource again,
        // with parameters that it was not started with.
        let demoted = self.config.production_mode && interval == 0 && name == "demote";
        if interval > 0 && (self[rsc].is(RscFlags::MAINTENANCE) || self[node].maintenance) {
            let name = self.names.intern(name);
            self.schedule_cancel(rsc, call, name, interval, node);
        } else if interval > 0 || demoted || kept.iter().any(|k| name.eq_ignore_ascii_case(k)) {
            if self.needs_host_address(rsc) {
                let check = ParamCheck { op: at, rsc, node, last_failure: false };
                self.param_checks.push(check);
            } else if self.check_action_config(rsc, node, at) {
                self.clear_if_failed(rsc, node);
            }
        }
    }

    fn clear_if_failed(&mut self, rsc: RscIx, node: NodeIx) {
        if self.failcount(node, rsc, Count::EFFECTIVE, None).0 != 0 {
            self.clear_failcount(rsc, node);
        }
    }

    fn agent_changed(&mut self, old: Agent<'_>, rsc: RscIx, node: NodeIx, active: bool) -> bool {
        let changed = !self.has_agent(rsc, old);
        if changed {
            self.trigger_unfencing(Some(rsc), Some(node), "Device definition changed");
            if active {
                self.rsc_action(rsc, task::STOP, 0, task::STOP, Some(node), false);
                self[rsc].set(RscFlags::START_PENDING);
            }
        }
        changed
    }

    /// Compares one active operation with the configuration, schedules any required actions, and returns
    /// whether they differ.
    pub(crate) fn check_action_config(&mut self, rsc: RscIx, node: NodeIx, at: OpRef) -> bool {
        let model = Arc::clone(&self.model);
        let op = at.of(&model);
        let (interval, call) = (op.interval_ms, op.call_id);
        let Some(text) = op.operation() else { return false };
        let mut name = self.names.intern(text);
        if interval > 0 && self.action_config(rsc, text, interval, false).is_none() {
            if self.config.cancel_removed {
                self.schedule_cancel(rsc, call, name, interval, node);
            }
            return true;
        }
        // These operations use the parameters of the start.
        if interval == 0
            && matches!(name, task::MONITOR | task::MIGRATE_FROM | task::PROMOTE | task::DEMOTE)
        {
            name = task::START;
        }
        let found = self.compare_digest(rsc, at, node);
        if self.config.sanitized
            && found.matches != DigestMatch::Match
            && op.secure_digest().is_some()
            && found.secure.as_deref() == op.secure_digest()
        {
            let line = format!(
                "Only 'private' parameters to {}-interval {} for {} on {} changed: {}",
                readable_interval(interval),
                self.names.text(name),
                self[rsc].id,
                self[node].name,
                op.magic().unwrap_or("(null)")
            );
            self.notes.push(crate::Note::Remark(line));
            return false;
        }
        match found.matches {
            DigestMatch::Match => return false,
            // `force_restart` would require the monitor here even if the resource leaves, so it could follow the stop.
            _ if interval > 0 && self.config.production_mode => {
                self.reschedule(rsc, name, interval, node)
            }
            DigestMatch::Restart => self.force_restart(rsc, name, interval, node),
            _ if interval > 0 => self.reschedule(rsc, name, interval, node),
            _ if op.restart_digest().is_some() => {
                self.trigger_unfencing(Some(rsc), Some(node), "Device parameters changed (reload)");
                self.schedule_reload(rsc, node);
            }
            _ => self.force_restart(rsc, name, interval, node),
        }
        true
    }

    fn force_restart(&mut self, rsc: RscIx, name: Sym, interval: u32, node: NodeIx) {
        let required = self.rsc_action(rsc, name, interval, name, None, false);
        self.set_reason(required, Some("resource definition change"), true);
        self.trigger_unfencing(Some(rsc), Some(node), "Device parameters changed");
    }

    fn schedule_reload(&mut self, rsc: RscIx, node: NodeIx) {
        if !self.is_primitive(rsc) {
            for child in self[rsc].children.clone() {
                self.schedule_reload(child, node);
            }
            return;
        }
        if !self[rsc].is(RscFlags::MANAGED) || self[rsc].is(RscFlags::FAILED) {
            return;
        }
        if self[rsc].is(RscFlags::START_PENDING) {
            self.rsc_action(rsc, task::STOP, 0, task::STOP, Some(node), false);
            return;
        }
        self[rsc].set(RscFlags::RELOAD);
        let name = task::RELOAD_AGENT;
        let reload = self.rsc_action(rsc, name, 0, name, Some(node), false);
        self.set_reason(reload, Some("resource definition change"), false);
        let flags = OrderFlags::ORDERED | OrderFlags::THEN_CANCELS_FIRST;
        self.order_action_then_key(reload, rsc, task::STOP, flags);
        self.order_action_then_key(reload, rsc, task::DEMOTE, flags);

        // Pacemaker leaves this order to the executor's queue, so a failed reload does not prevent the promotion.
        if self.config.production_mode {
            self.order_action_then_key(reload, rsc, task::PROMOTE, OrderFlags::ORDERED);
        }
    }

    fn reschedule(&mut self, rsc: RscIx, name: Sym, interval: u32, node: NodeIx) {
        self.trigger_unfencing(Some(rsc), Some(node), "Device parameters changed (reschedule)");
        let op = self.rsc_action(rsc, name, interval, name, Some(node), true);
        self[op].set(ActionFlags::RESCHEDULE);
    }

    /// Cancels a recurring action that is no longer configured. The executor identifies it by its
    /// call id.
    fn schedule_cancel(&mut self, rsc: RscIx, call: i32, name: Sym, interval: u32, node: NodeIx) {
        let cancel = self.cancel_action(rsc, name, interval, node);
        self[cancel].meta.set("call-id", &call.to_string());
        self.new_ordering(Ordering {
            flags: OrderFlags::ORDERED,
            rsc1: Some(rsc),
            key1: Some((task::STOP, 0)),
            action1: None,
            rsc2: Some(rsc),
            key2: None,
            action2: Some(cancel),
        });
    }

    /// Cancels a recurring action.
    pub(crate) fn cancel_action(
        &mut self,
        rsc: RscIx,
        name: Sym,
        interval: u32,
        node: NodeIx,
    ) -> ActionIx {
        let cancel = self.rsc_action(rsc, name, interval, task::CANCEL, Some(node), false);
        let text = self.names.text(name).clone();
        let a = &mut self[cancel];
        a.task = task::CANCEL;
        a.cancel_task = Some(name);
        a.meta.set("operation", &text);
        a.meta.set("interval", &interval.to_string());
        cancel
    }

    /// Deletes a resource from the history of a node's executor.
    fn schedule_cleanup(&mut self, rsc: RscIx, node: NodeIx, optional: bool) {
        let flags = if optional { OrderFlags::FIRST_IMPLIES_THEN } else { OrderFlags::ORDERED };
        if self[rsc].is(RscFlags::FAILED) || self[node].unclean || !self[node].online {
            return;
        }
        // This history is the only record of the remote node and of its pending fencing.
        let connects = self.config.production_mode && self[rsc].is(RscFlags::REMOTE_CONNECTION);
        let remote = self.find_node(&self[rsc].id).filter(|_| connects);
        if remote.is_some_and(|node| self[node].unclean && !self[node].running.is_empty()) {
            return;
        }
        self.delete_action(rsc, node, optional);
        self.order_rscs(rsc, task::STOP, rsc, task::DELETE, flags);
        self.order_rscs(rsc, task::DELETE, rsc, task::START, flags);
    }

    fn delete_action(&mut self, rsc: RscIx, node: NodeIx, optional: bool) -> ActionIx {
        self.rsc_action(rsc, task::DELETE, 0, task::DELETE, Some(node), optional)
    }

    /// Schedules unfencing of one node, or of all nodes that a device may unfence.
    pub(crate) fn trigger_unfencing(
        &mut self,
        rsc: Option<RscIx>,
        node: Option<NodeIx>,
        reason: &str,
    ) {
        if !self.config.unfencing || rsc.is_some_and(|r| !self[r].is(RscFlags::FENCE_DEVICE)) {
            return;
        }
        let fit = |this: &Self, n: NodeIx| this[n].online && !this[n].unclean && !this[n].shutdown;
        if let Some(node) = node.filter(|n| fit(self, *n)) {
            self.unfence_op(node, false, Some(reason));
        } else if let Some(rsc) = rsc {
            let nodes: Vec<NodeIx> = self[rsc].allowed.nodes().filter(|n| fit(self, *n)).collect();
            for node in nodes {
                self.unfence_op(node, false, Some(reason));
            }
        }
    }
}

/// An interval in the largest units that fit, such as `1m30s`.
fn readable_interval(ms: u32) -> String {
    let seconds = ms / 1000;
    let units = [(86_400, "d"), (3600, "h"), (60, "m"), (1, "s")];
    let (mut rest, mut text) = (seconds, String::new());
    for (size, unit) in units {
        if rest / size > 0 {
            text.push_str(&format!("{}{unit}", rest / size));
            rest %= size;
        }
    }
    match (ms % 1000, text.is_empty()) {
        (0, true) => "0s".into(),
        (0, false) => text,
        (part, true) => format!("{part}ms"),
        (part, false) => {
            text.pop();
            format!("{text}.{part:03}s")
        }
    }
}
