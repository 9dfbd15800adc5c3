//! Reads the operation history of each node: where resources are active, in which role, and which are no longer
//! configured.
//!
//! A node's history has an entry for each resource, with its last few operations. They are sorted by age and replayed
//! (`outcome.rs`), which yields the resource's role on that node and the recovery that it needs.

use std::sync::Arc;

use cib_model::{
    HistoryOp, INFINITY, NodeState, ResourceDef, ResourceHistory, Role, base_name, exit,
    seconds_of_ms,
};
use crm_graph::Ground;
use smallvec::{SmallVec, smallvec};

use super::locations::{Places, Where};
use super::outcome::History;
use super::{OpRef, Status};
use crate::base::{
    ActionFlags, MultiplyActive, NodeIx, NodeKind, OnFail, Reason, RscFlags, RscIx, merge_sort,
    task,
};

/// The call id of an operation that has not finished.
const PENDING_CALL: i32 = -1;
/// The execution statuses of a finished and of a pending operation, as recorded.
const STATUS_DONE: i32 = 0;
const STATUS_PENDING: i32 = -1;

/// Compares the age of two recorded operations: 1 if `a` is newer, -1 if `b` is, and 0 if that is unknown.
///
/// Negative call ids, times and transition numbers mean that the value is missing.
pub(super) fn compare_ops(a: &HistoryOp, b: &HistoryOp) -> i32 {
    let same_node = match (a.on_node(), b.on_node()) {
        (Some(one), Some(other)) => one.eq_ignore_ascii_case(other),
        (None, None) => true,
        _ => false,
    };
    if same_node && a.id() == b.id() {
        return 0;
    }
    if a.call_id == PENDING_CALL && b.call_id == PENDING_CALL {
        return 0;
    }

    // Each node numbers its calls in order.
    if same_node && a.call_id >= 0 && a.call_id < b.call_id {
        return -1;
    }
    if same_node && b.call_id >= 0 && a.call_id > b.call_id {
        return 1;
    }

    // The call ids are equal or belong to different nodes, so the times of the results decide.
    if a.call_id >= 0 && b.call_id >= 0 && (!same_node || a.call_id == b.call_id) {
        let a_time = a.last_rc_change().unwrap_or(-1);
        let b_time = b.last_rc_change().unwrap_or(-1);
        if a_time >= 0 && a_time < b_time {
            return -1;
        }
        return i32::from(b_time >= 0 && a_time > b_time);
    }

    compare_transitions(a, b)
}

/// Like [`compare_ops`], if one of the operations is pending and has no call id yet.
fn compare_transitions(a: &HistoryOp, b: &HistoryOp) -> i32 {
    let (Some((a_number, a_dc)), Some((b_number, b_dc))) = (a.transition(), b.transition()) else {
        return 0;
    };

    // Transition numbers are comparable only within one term of a DC. Otherwise the pending operation is the newer.
    if !a_dc.eq_ignore_ascii_case(b_dc) || a_number == b_number {
        if b.call_id == PENDING_CALL {
            return -1;
        }
        if a.call_id == PENDING_CALL {
            return 1;
        }
    } else if (a_number >= 0 && a_number < b_number) || b_number == -1 {
        return -1;
    } else if (b_number >= 0 && a_number > b_number) || a_number == -1 {
        return 1;
    }
    0
}

/// The positions of the last start and the last stop in a sorted history, -1 if there is none.
///
/// A resource that was found running has no start. A promotion, demotion or successful monitor then stands in for it.
pub(crate) fn active_range<'a>(ops: impl Iterator<Item = &'a HistoryOp>) -> (i32, i32) {
    let mut start = -1;
    let mut stop = -1;
    let mut first_monitor_after_stop = -1;
    let mut last_role_change = -1;
    for (position, op) in (0..).zip(ops) {
        match op.operation() {
            Some("stop") if op.status == Some(STATUS_DONE) => stop = position,
            Some("start" | "migrate_from") => start = position,
            Some("monitor") if first_monitor_after_stop <= stop => {
                if matches!(op.rc, Some(exit::OK | exit::PROMOTED)) {
                    first_monitor_after_stop = position;
                }
            }
            Some("promote" | "demote") => last_role_change = position,
            _ => {}
        }
    }

    if start == -1 {
        start = if last_role_change != -1 { last_role_change } else { first_monitor_after_stop };
    }
    (start, stop)
}

/// Class, provider and name of an agent.
pub(crate) type Agent<'a> = (Option<&'a str>, Option<&'a str>, Option<&'a str>);

/// The agent that a resource had when it was recorded.
pub(crate) fn agent_of(entry: &ResourceHistory) -> Agent<'_> {
    (entry.class(), entry.provider(), entry.agent())
}

/// The operations of a history entry, oldest first. `state` and `rsc` are the entry's position in the model.
pub(crate) fn sorted_ops(
    entry: &ResourceHistory,
    (state, rsc): (u32, u32),
) -> SmallVec<[OpRef; 4]> {
    let reference = |op| OpRef { state, rsc, op };
    if entry.ops.len() == 1 {
        return smallvec![reference(0)];
    }

    let mut order: SmallVec<_> = (0..entry.ops.len() as u32).rev().map(reference).collect();
    let op = |at: OpRef| &entry.ops[at.op as usize];
    merge_sort(&mut order, &mut |a, b| compare_ops(op(a), op(b)));
    order
}

impl Status {
    pub(super) fn unpack_node_history(&mut self, node: NodeIx, state_at: u32, state: &NodeState) {
        let Some(history) = &state.history else { return };
        let mut removed_launched = false;
        let mut settled = Vec::with_capacity(history.len());

        for (at, entry) in history.iter().enumerate() {
            let rsc = self.unpack_resource_history(node, entry, (state_at, at as u32));
            removed_launched |= rsc.is_some_and(|r| self[r].is(RscFlags::REMOVED_LAUNCHED));
            settled.push(rsc.filter(|r| self.is_settled(*r, entry)));
        }

        self.settled.insert(state_at, settled);
        if removed_launched {
            self.link_removed_launched(history);
        }
    }

    /// Whether a history entry has the id and the agent with which its resource is configured now.
    fn is_settled(&self, rsc: RscIx, entry: &ResourceHistory) -> bool {
        let r = &self[rsc];
        !r.is(RscFlags::REMOVED)
            && entry.id() == Some(&*r.id)
            && self.has_agent(rsc, agent_of(entry))
    }

    /// Whether a resource is configured with this agent.
    pub(crate) fn has_agent(&self, rsc: RscIx, agent: Agent<'_>) -> bool {
        let def = &self[rsc].def;
        agent == (def.class.as_deref(), def.provider.as_deref(), def.agent.as_deref())
    }

    /// Links resources that are no longer configured to the containers in which the history says that they run.
    fn link_removed_launched(&mut self, history: &[ResourceHistory]) {
        for entry in history {
            let (Some(container), Some(id)) = (&entry.container(), &entry.id()) else { continue };
            let (Some(launcher), Some(rsc)) = (self.find_rsc(container), self.find_rsc(id)) else {
                continue;
            };
            if self[rsc].launcher.is_none() && self[rsc].is(RscFlags::REMOVED_LAUNCHED) {
                self[rsc].launcher = Some(launcher);
                self[launcher].launched.push(rsc);
            }
        }
    }

    /// Applies the history of one resource on one node, and returns that resource. `at` is the entry's position.
    fn unpack_resource_history(
        &mut self,
        node: NodeIx,
        entry: &ResourceHistory,
        at: (u32, u32),
    ) -> Option<RscIx> {
        let Some(id) = &entry.id() else {
            self.error("Ignoring invalid lrm_resource entry: No id".into());
            return None;
        };
        if entry.ops.is_empty() && !self.config.shutdown_lock {
            return None;
        }

        let rsc = match self.resource_of_history(node, id) {
            Found::Rsc(rsc) => rsc,
            _ if entry.ops.is_empty() => return None,
            _ => self.create_removed(entry)?,
        };
        if self.config.shutdown_lock {
            self.unpack_lock(rsc, node, entry.shutdown_lock());
        }
        for name in entry.untold() {
            let name = self.names.intern(name);
            self[rsc].untold.push((node, name));
        }

        // The role on this node is determined from scratch. The resource keeps the highest of its roles on all nodes.
        let role_elsewhere = self[rsc].orig_role;
        self[rsc].orig_role = Role::Unknown;
        let ops = sorted_ops(entry, at);
        let mut on_fail = OnFail::Ignore;
        let mut last_failure = None;
        for op in &ops {
            self.unpack_op(rsc, node, *op, &mut last_failure, &mut on_fail);
        }

        // A failed probe or migration does not show whether the resource is really active on the node.
        let is_inconclusive = |failure: OpRef| {
            let op = self.op(failure);
            op.is_probe() || matches!(op.operation(), Some("migrate_to" | "migrate_from"))
        };
        let is_unresolved = on_fail != OnFail::Ignore && self[rsc].orig_role > Role::Stopped;
        if self.config.production_mode && is_unresolved && last_failure.is_some_and(is_inconclusive)
        {
            self[rsc].set(RscFlags::UNCONFIRMED);
        }

        let sorted = ops.iter().map(|o| &entry.ops[o.op as usize]);
        self.adopt_running_monitors(rsc, node, sorted);
        self.apply_state_on_node(rsc, node, on_fail);

        // Only monitors are recorded if a cleanup has raced with the start of one. The resource is probed again,
        // because only that records its parameters, and without them no later change would be applied.
        let is_recurring = |op: &HistoryOp| op.interval_ms > 0;
        let has_only_monitors = !entry.ops.is_empty() && entry.ops.iter().all(is_recurring);
        if self.config.production_mode && has_only_monitors && self[rsc].is_known_on(node) {
            self[rsc].probed.remove(node.at());
        }

        if let Some(role) = self.target_role(rsc) {
            let next = self[rsc].next_role;
            if next == Role::Unknown || role < next {
                self.set_next_role(rsc, role);
            }
        }
        if role_elsewhere > self[rsc].orig_role {
            self[rsc].orig_role = role_elsewhere;
        }

        // After a failed migration and a stop on one of its nodes, the resource may still run on the other one.
        let r = &self[rsc];
        if self.config.production_mode && r.orig_role <= Role::Stopped && !r.active.is_empty() {
            self[rsc].orig_role = Role::Started;
            self[rsc].set(RscFlags::FAILED | RscFlags::STOP_IF_FAILED);
        }
        Some(rsc)
    }

    /// Creates optional actions for recurring operations that are already running.
    fn adopt_running_monitors<'a>(
        &mut self,
        rsc: RscIx,
        node: NodeIx,
        ops: impl Iterator<Item = &'a HistoryOp> + Clone,
    ) {
        if !self[node].online || ops.clone().all(|op| op.interval_ms == 0) {
            return;
        }

        let (start, stop) = active_range(ops.clone());
        for (position, op) in (0..).zip(ops) {
            let is_from_earlier_run = position < start || (start < stop && position <= stop);
            if is_from_earlier_run || op.interval_ms == 0 || op.status == Some(STATUS_PENDING) {
                continue;
            }
            if let Some(name) = &op.operation() {
                let name = self.names.intern(name);
                self.rsc_action(rsc, name, op.interval_ms, name, Some(node), true);
            }
        }
    }

    /// The configured resource that an id in a node's history refers to.
    fn resource_of_history(&mut self, node: NodeIx, id: &str) -> Found {
        let mut rsc = None;
        let mut parent = None;
        match self.find_rsc(id) {
            None => {
                // An anonymous instance may be recorded without its number, or with one that no longer exists.
                let first_id = format!("{}:0", base_name(id));
                if let Some(first) =
                    self.find_rsc(&first_id).filter(|r| !self[*r].is(RscFlags::UNIQUE))
                {
                    rsc = Some(first);
                    parent = Some(self.outermost(first));
                }
            }
            Some(found) if !self.is_primitive(found) => return Found::Collective,
            Some(found) => {
                rsc = Some(found);
                parent = Some(self.outermost(found));
            }
        }

        if let Some(clone) = parent.filter(|p| self.is_anonymous_clone(Some(*p))) {
            rsc = if self.is_bundled(clone) {
                let bundle = self[clone].parent;
                bundle.and_then(|b| {
                    let replicas = &self[b].bundle.replicas;
                    replicas.iter().find(|r| r.node == Some(node)).and_then(|r| r.child)
                })
            } else {
                self.anonymous_instance(clone, node, base_name(id))
            };
        }

        let Some(rsc) = rsc else { return Found::Nothing };
        if &*self[rsc].id != id && self[rsc].history_id.as_deref() != Some(id) {
            self.set_history_id(rsc, Some(id.into()));
        }
        Found::Rsc(rsc)
    }

    /// Finds the instance of an anonymous clone that an entry of a node's history refers to: the one that is on
    /// that node already, or else an inactive one, or else a new one.
    fn anonymous_instance(&mut self, clone: RscIx, node: NodeIx, id: &str) -> Option<RscIx> {
        let mut found = None;
        let mut inactive = None;
        let mut skip_inactive = false;
        for child in self[clone].children.clone() {
            let mut places = Places::new();
            self.locations_of(child, Where::CurrentOrPending, &mut places);
            match places.first() {
                Some(place) => {
                    if *place != node {
                        continue;
                    }
                    if let Some(rsc) = self.find_in_clone(child, id, None) {
                        if self[rsc].active.is_empty() {
                            found = Some(rsc);
                            break;
                        }
                        // This instance is already active there, so the entry is about another one.
                        skip_inactive = true;
                    }
                }
                None if !skip_inactive
                    && inactive.is_none()
                    && !self[child].is(RscFlags::BLOCKED) =>
                {
                    inactive = self
                        .find_in_clone(child, id, None)
                        .filter(|r| self[*r].pending_node.is_none_or(|n| n == node));
                }
                None => {}
            }
        }
        if found.is_none() && !skip_inactive {
            found = inactive;
        }

        // A resource that needs no fencing may start elsewhere while its node is lost. Its instance is left free for
        // that, unless every node has an instance anyway.
        let has_instance_per_node = self[clone].clone.max == self.node_order.len() as i32;
        let is_node_lost = !self[node].online || self[node].unclean;
        if let Some(rsc) = found
            && !self[rsc].is(RscFlags::NEEDS_FENCING)
            && is_node_lost
            && !self.is_guest(node)
            && !has_instance_per_node
        {
            found = None;
        }

        if found.is_none() {
            let extra = self.create_instance(clone)?;
            found = self.find_in_clone(extra, id, None);
        }
        found
    }

    /// Creates a resource that is no longer configured, and only known from history. Pacemaker calls it an orphan.
    fn create_removed(&mut self, entry: &ResourceHistory) -> Option<RscIx> {
        let id = entry.id()?;
        let mut def = ResourceDef::primitive(
            id,
            entry.class().unwrap_or_default(),
            entry.provider().unwrap_or_default(),
            entry.agent().unwrap_or_default(),
        );
        def.attrs = entry.attrs();
        let rsc = self.unpack_resource(Arc::new(def), None, None)?;

        if self[rsc].is(RscFlags::REMOTE_CONNECTION) {
            let node =
                self.find_node(id).unwrap_or_else(|| self.create_node(id, id, NodeKind::Remote, 0));
            self.link_remote_node(rsc);
            self.node_mut(node).shutdown = true;
        }
        if entry.container().is_some() {
            self[rsc].set(RscFlags::REMOVED_LAUNCHED);
        }
        self[rsc].set(RscFlags::REMOVED);
        self.top.push(rsc);

        if self.config.stop_removed {
            self.resource_location(rsc, None, -INFINITY, Reason::Removed);
        } else {
            self[rsc].clear(RscFlags::MANAGED);
        }
        Some(rsc)
    }

    /// Keeps a resource for the node that was shut down with it (`shutdown-lock`), unless that lock has expired.
    fn unpack_lock(&mut self, rsc: RscIx, node: NodeIx, lock_time: i64) {
        if lock_time == 0 {
            return;
        }
        let limit = self.config.shutdown_lock_ms;
        if limit > 0 && self.now() > lock_time + seconds_of_ms(limit) {
            self.clear_history(rsc, node);
        } else {
            self[rsc].lock_node = Some(node);
            self[rsc].lock_time = lock_time;
        }
    }

    /// Acts on the role and the recovery that the replay of a resource's operations on a node has yielded.
    fn apply_state_on_node(&mut self, rsc: RscIx, node: NodeIx, on_fail: OnFail) {
        let known_active = self[rsc].orig_role > Role::Stopped;
        if self[rsc].orig_role != Role::Unknown {
            // What is known of an anonymous instance holds for its whole clone.
            let mut next = Some(rsc);
            while let Some(part) = next {
                self[part].set_known_on(node);
                next = if self[part].is(RscFlags::UNIQUE) { None } else { self[part].parent };
            }
        }

        let is_node_lost = !self[node].online && !self[node].maintenance;
        if known_active && is_node_lost && self[rsc].is(RscFlags::MANAGED) {
            self.fence_for_active(rsc, node);
        }

        // The fence of an unclean node replaces any other recovery there.
        let has_failed = on_fail != OnFail::Ignore;
        let on_fail = if self[node].unclean { OnFail::Ignore } else { on_fail };
        self.apply_on_fail(rsc, node, on_fail, known_active);

        // The remote node of a failed connection stays unclean, and so is fenced, even if the connection can restart.
        if self[rsc].is(RscFlags::FAILED | RscFlags::REMOTE_CONNECTION) {
            let id = self[rsc].id.clone();
            if let Some(own) = self.find_node(&id).filter(|n| self[*n].unclean) {
                self.node_mut(own).seen = true;
            }
        }

        if known_active {
            self.add_running(rsc, node, has_failed);
            match on_fail {
                OnFail::Ignore => {}
                OnFail::Demote | OnFail::Block => self[rsc].set(RscFlags::FAILED),
                _ => self[rsc].set(RscFlags::FAILED | RscFlags::STOP_IF_FAILED),
            }
        } else if self[rsc].history_id.as_deref().is_some_and(|id| id.contains(':')) {
            // An inactive instance does not need a number.
            self.set_history_id(rsc, None);
        } else {
            for stop in self.actions_of(rsc, Some(node), task::STOP) {
                self[stop].set(ActionFlags::OPTIONAL);
            }
        }

        // A stop on the source of an unfinished migration leaves the resource active on the target.
        let r = &mut self[rsc];
        if r.orig_role == Role::Stopped
            && !r.active.is_empty()
            && r.partial_target.is_some()
            && r.partial_source == Some(node)
        {
            r.orig_role = Role::Started;
        }
    }

    /// Requests the fence of an offline node on which a resource is recorded as active.
    fn fence_for_active(&mut self, rsc: RscIx, node: NodeIx) {
        let mut ground = Ground::ResourceActive(self[rsc].id.clone());
        if self.lacks_only_connection(node) {
            return;
        }
        if self.is_guest(node) {
            self[rsc].set(RscFlags::FAILED | RscFlags::STOP_IF_FAILED);
        } else if self.config.fencing_enabled {
            let connection = self[node].remote;
            if self.is_remote(node) && connection.is_some_and(|r| !self[r].is(RscFlags::FAILED)) {
                self.node_mut(node).seen = false;
                ground = Ground::ActiveUnconnected(self[rsc].id.clone());
            }
        } else {
            return;
        }
        self.fence_node(node, ground);
    }

    /// Carries out the `on-fail` of a failed operation.
    fn apply_on_fail(&mut self, rsc: RscIx, node: NodeIx, on_fail: OnFail, known_active: bool) {
        match on_fail {
            OnFail::Ignore => {}
            OnFail::Demote => {
                self[rsc].set(RscFlags::FAILED);
                self.demote_action(rsc, Some(node), false);
            }
            OnFail::Fence => {
                self.fence_node(node, Ground::ResourceFailed(self[rsc].id.clone()));
            }
            OnFail::Standby => {
                self.node_mut(node).standby = true;
                self.node_mut(node).fail_standby = true;
            }
            OnFail::Block => {
                self[rsc].clear(RscFlags::MANAGED);
                self[rsc].set(RscFlags::BLOCKED);
            }
            OnFail::Ban => {
                self.resource_location(rsc, Some(node), -INFINITY, Reason::FailedOperation);
            }
            OnFail::Stop => self.keep_stopped(rsc, &Reason::StoppedByFailure),
            OnFail::Restart => {
                if known_active {
                    self[rsc].set(RscFlags::FAILED | RscFlags::STOP_IF_FAILED);
                    self.stop_action(rsc, Some(node), false);
                }
            }
            OnFail::RestartContainer => {
                self[rsc].set(RscFlags::FAILED | RscFlags::STOP_IF_FAILED);
                match self[rsc].launcher {
                    Some(launcher) if self.is_bundled(rsc) => self.stop_needed.push(launcher),
                    Some(launcher) => {
                        self.stop_action(launcher, Some(node), false);
                    }
                    None if known_active => {
                        self.stop_action(rsc, Some(node), false);
                    }
                    None => {}
                }
            }
            OnFail::ResetRemote => self.reset_remote(rsc, node, known_active),
        }
    }

    /// Recovers a failed connection: fences its remote node, and stops it.
    fn reset_remote(&mut self, rsc: RscIx, node: NodeIx, known_active: bool) {
        self[rsc].set(RscFlags::FAILED | RscFlags::STOP_IF_FAILED);
        if self.config.fencing_enabled && self[rsc].is(RscFlags::REMOTE_CONNECTION) {
            let id = self[rsc].id.clone();
            let own = self.find_node(&id).filter(|n| self.is_remote(*n));
            if let Some(own) = own.filter(|n| !self[*n].remote_fenced) {
                self.fence_node(own, Ground::ConnectionFailed);
            }
        }
        if known_active {
            self.stop_action(rsc, Some(node), false);
        }

        if self[rsc].remote_reconnect_ms > 0 {
            self.keep_stopped(rsc, &Reason::StoppedByFailure);
        }
    }

    /// Records that a resource is active on a node.
    pub(super) fn add_running(&mut self, rsc: RscIx, node: NodeIx, failed: bool) {
        if self[rsc].active.contains(&node) {
            return;
        }

        self[rsc].active.push(node);
        if self.is_primitive(rsc) {
            self.node_mut(node).running.push(rsc);
            self.add_priority_to_node(rsc, node, failed);
            if self[node].maintenance {
                self[rsc].clear(RscFlags::MANAGED);
                self[rsc].set(RscFlags::MAINTENANCE);
            }
        }

        let parent = self[rsc].parent;
        if !self[rsc].is(RscFlags::MANAGED) {
            self.resource_location(rsc, Some(node), INFINITY, Reason::NotManaged);
            let mut at = parent;
            while let Some(p) = at {
                self[p].active.push(node);
                at = self[p].parent;
            }
            return;
        }

        let several = self[rsc].active.len() > 1;
        if several && self.is_primitive(rsc) && self.count_active(rsc) > 1 {
            self.handle_multiply_active(rsc, parent);
        }
        if let Some(parent) = parent {
            self.add_running(parent, node, false);
        }
    }

    /// The nodes on which a resource is active. Unclean ones count only if it requires fencing.
    fn count_active(&self, rsc: RscIx) -> u32 {
        let (_, all, clean) = self.active_node(rsc);
        if self[rsc].is(RscFlags::NEEDS_FENCING) { all } else { clean }
    }

    /// Applies `multiple-active`. The policies that restart the resource are applied when actions are created.
    fn handle_multiply_active(&mut self, rsc: RscIx, parent: Option<RscIx>) {
        match self[rsc].multiply_active {
            MultiplyActive::Stop => self.ban_from_all(rsc, &Reason::MultiplyActive),
            MultiplyActive::Block => {
                self[rsc].clear(RscFlags::MANAGED);
                self[rsc].set(RscFlags::BLOCKED);
                self.note_veto(rsc, &Reason::MultiplyActive);

                // A group or bundle with the same policy is blocked as a whole.
                let blocked_parent = parent.filter(|p| {
                    (self.is_group(*p) || self.is_bundle(*p))
                        && self[*p].multiply_active == MultiplyActive::Block
                });
                for child in blocked_parent.map(|p| self[p].children.clone()).unwrap_or_default() {
                    self[child].clear(RscFlags::MANAGED);
                    self[child].set(RscFlags::BLOCKED);
                    self.note_veto(child, &Reason::MultiplyActive);
                }
            }
            _ => {}
        }
    }

    /// Adds a resource's `priority` to its node, for `priority-fencing-delay`. A guest node's also counts for its host.
    fn add_priority_to_node(&mut self, rsc: RscIx, node: NodeIx, failed: bool) {
        let promoted = self[rsc].orig_role == Role::Promoted;
        let priority = self[rsc].priority;
        if priority == 0 || failed {
            return;
        }

        let priority = priority + i32::from(promoted);
        self.node_mut(node).priority += priority;
        let launcher = self[node].remote.and_then(|r| self[r].launcher);
        for host in launcher.map(|l| self[l].active.clone()).unwrap_or_default() {
            self.node_mut(host).priority += priority;
        }
    }

    /// Schedules the deletion of a resource's history on a node.
    pub(crate) fn clear_history(&mut self, rsc: RscIx, node: NodeIx) {
        self.rsc_action(rsc, task::LRM_DELETE, 0, task::LRM_DELETE, Some(node), false);
    }

    /// Bans a resource, or the anonymous clone that it is an instance of, from all nodes.
    pub(super) fn ban_everywhere(&mut self, history: &History) {
        let mut rsc = history.rsc;
        let top = self.outermost(rsc);
        if self[rsc].parent.is_some() && self.is_anonymous_clone(Some(top)) {
            rsc = top;
        }
        self.ban_from_all(rsc, &Reason::StoppedByFailure);
    }
}

/// What an id in a node's history refers to.
enum Found {
    Rsc(RscIx),
    /// The id belongs to a group, clone or bundle.
    Collective,
    Nothing,
}
