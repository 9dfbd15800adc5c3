//! Fencing and unfencing of nodes, and node shutdowns.

use crm_graph::{FenceAction, Ground};

use super::Scheduled;
use crate::base::{ActionFlags, ActionIx, NodeIx, OrderFlags, Requires, RscFlags, RscIx, task};
use crate::status::{Problem, Topic};

impl Scheduled {
    /// Orders an action after the unfencing of its node, if the resource requires that.
    pub(super) fn order_vs_unfencing(
        &mut self,
        rsc: RscIx,
        node: NodeIx,
        action: ActionIx,
        order: OrderFlags,
    ) {
        if !self.waits_for_unfencing(rsc) {
            return;
        }
        let unfence = self.unfence_op(node, true, None);
        self.order_actions(Some(unfence), Some(action), order);
        if !self.is_unfenced(node) {
            let reason =
                format!("required by {} {}", self[rsc].id, self.names.text(self[action].task));
            self.trigger_unfencing(None, Some(node), &reason);
        }
    }

    fn is_managed_anywhere(&self, rsc: RscIx) -> bool {
        self[rsc].is(RscFlags::MANAGED)
            || self[rsc].children.iter().any(|c| self.is_managed_anywhere(*c))
    }

    /// Schedules fencing of unclean nodes and shutdown of leaving ones, the DC last.
    pub(super) fn schedule_fencing_and_shutdowns(&mut self) {
        let managed = self.top.iter().any(|r| self.is_managed_anywhere(*r));
        let mut dc_down = None;
        let (mut fencing_ops, mut shutdown_ops): (Vec<ActionIx>, Vec<ActionIx>) =
            (Vec::new(), Vec::new());
        for node in self.node_order.clone() {
            let is_dc = *self.dc == Some(node);
            if self.is_guest(node) {
                if self[node].remote_reset && managed && self.can_fence(node) {
                    self.fence_guest(node);
                }
                continue;
            }
            let mut fenced = false;
            if managed && self[node].unclean && self.can_fence(node) {
                fenced = true;
                let fencing = self.fence_op(node, None, false, Some(Ground::Unclean));
                let text = format!("Scheduling node {} for fencing", self[node].name);
                self.warn_of_state(text);
                self.order_vs_fencing(fencing);
                if is_dc {
                    dc_down = Some(fencing);
                } else {
                    let last = fencing_ops.last().copied();
                    if let Some(last) = last.filter(|_| !self.config.concurrent_fencing) {
                        self.order_actions(Some(last), Some(fencing), OrderFlags::ORDERED);
                    }
                    fencing_ops.push(fencing);
                }
            } else if !self.is_remote_kind(node) && self[node].online && self[node].shutdown {
                let down = self.shutdown_action(node);
                if is_dc {
                    dc_down = Some(down);
                } else {
                    shutdown_ops.push(down);
                }
            }
            if !fenced && self[node].unclean {
                let text = format!("Node {} is unclean but cannot be fenced", self[node].name);
                self.problems.push(Problem { error: false, topic: Topic::UnfencedNode, text });
            }
        }
        if let Some(down) = dc_down {
            self.order_dc_last(down, &fencing_ops, &shutdown_ops);
        }
        if self.config.production_mode && self.is_full_stop() {
            self.order_after_all_stops(&shutdown_ops);
        }
    }

    fn is_full_stop(&self) -> bool {
        let mut members = self
            .node_order
            .iter()
            .filter(|node| !self.is_remote_kind(**node) && self[**node].online);
        members.all(|node| self[*node].shutdown)
    }

    /// Keeps quorum until everything has stopped. A stop may need it, and so does the fence after a failed stop.
    fn order_after_all_stops(&mut self, shutdowns: &[ActionIx]) {
        for down in shutdowns {
            for stop in (0..self.actions.len()).map(|at| ActionIx(at as u32)) {
                let action = &self[stop];
                let Some(node) = action.node.filter(|_| action.task == task::STOP) else {
                    continue;
                };
                if self[node].online && !self[node].unclean && self[*down].node != Some(node) {
                    self.order_actions(Some(stop), Some(*down), OrderFlags::ORDERED);
                }
            }
        }
    }

    fn order_dc_last(&mut self, down: ActionIx, fencing: &[ActionIx], shutdowns: &[ActionIx]) {
        if self[down].task == task::DO_SHUTDOWN {
            for op in shutdowns.iter().rev() {
                self.order_actions(Some(*op), Some(down), OrderFlags::ORDERED);
            }
        }
        if self.config.concurrent_fencing {
            for op in fencing.iter().rev() {
                self.order_actions(Some(*op), Some(down), OrderFlags::ORDERED);
            }
        } else if let Some(last) = fencing.last() {
            self.order_actions(Some(*last), Some(down), OrderFlags::ORDERED);
        }
    }

    fn shutdown_action(&mut self, node: NodeIx) -> ActionIx {
        let name = format!("do_shutdown-{}", self[node].name);
        let down = self.cluster_action(&name, task::DO_SHUTDOWN, Some(node), false);
        for at in (0..self.actions.len()).rev() {
            let stop = ActionIx(at as u32);
            let a = &self[stop];
            if a.node != Some(node) || a.task != task::STOP {
                continue;
            }
            let Some(rsc) = a.rsc else { continue };
            let r = &self[rsc];
            if r.is(RscFlags::MAINTENANCE)
                || self[node].maintenance
                || !r.any(RscFlags::MANAGED | RscFlags::BLOCKED)
            {
                continue;
            }
            self[stop].clear(ActionFlags::OPTIONAL);
            self.order_both(stop, down, OrderFlags::ORDERED | OrderFlags::UNRUNNABLE_FIRST_BLOCKS);
        }
        self[down].meta.set("op_no_wait", "true");
        down
    }

    /// Fences a guest node, which means recovering the resource that it runs in.
    fn fence_guest(&mut self, node: NodeIx) {
        let Some(launcher) = self.node_launcher(node) else { return };
        let stop = self.first_action(launcher, task::STOP, None);
        let starts = self.first_action(launcher, task::START, None).is_some();
        let op = if starts { FenceAction::Reboot } else { FenceAction::Off };
        let fencing = self.fence_op(node, Some(op), false, Some(Ground::GuestUnclean));
        self[fencing].set(ActionFlags::PSEUDO | ActionFlags::RUNNABLE);
        // The resource may be running on a node that has not been probed yet.
        if self.config.production_mode {
            let flags = OrderFlags::ORDERED | OrderFlags::UNRUNNABLE_FIRST_BLOCKS;
            for probe in self.actions_of(launcher, None, task::MONITOR) {
                self.order_actions(Some(probe), Some(fencing), flags);
            }
        }
        let tight = OrderFlags::UNRUNNABLE_FIRST_BLOCKS | OrderFlags::FIRST_IMPLIES_THEN;
        match stop {
            Some(stop) if self[stop].is(ActionFlags::PSEUDO) => {
                if let Some(host) = self[stop].node {
                    let host_fencing = self.fence_op(host, None, false, None);
                    self.order_actions(Some(host_fencing), Some(fencing), tight);
                }
            }
            Some(stop) => {
                self.order_actions(Some(stop), Some(fencing), tight);
            }
            None => {
                let remote = self[node].remote;
                let stop = remote.and_then(|r| self.first_action(r, task::STOP, None));
                if let Some(stop) = stop {
                    self.order_actions(Some(stop), Some(fencing), OrderFlags::ORDERED);
                }
            }
        }
        self.order_vs_fencing(fencing);
    }

    /// Orders starts that require fencing after it, and turns stops on the fenced node into
    /// pseudo-actions.
    fn order_vs_fencing(&mut self, fencing: ActionIx) {
        for rsc in self.top.clone() {
            self.rsc_vs_fencing(rsc, fencing);
        }
    }

    fn rsc_vs_fencing(&mut self, rsc: RscIx, fencing: ActionIx) {
        if !self[rsc].children.is_empty() {
            for child in self[rsc].children.clone() {
                self.rsc_vs_fencing(child, fencing);
            }
        } else if self[rsc].is(RscFlags::MANAGED) {
            self.start_vs_fencing(rsc, fencing);
            self.stop_vs_fencing(rsc, fencing);
        }
    }

    fn known_on(&self, rsc: RscIx, node: NodeIx) -> bool {
        let parent = self[rsc].parent;
        self[rsc].is_known_on(node)
            || (self.is_primitive(rsc)
                && self.is_anonymous_clone(parent)
                && parent.is_some_and(|p| self[p].is_known_on(node)))
    }

    fn start_vs_fencing(&mut self, rsc: RscIx, fencing: ActionIx) {
        let Some(target) = self[fencing].node else { return };
        // A guest is fenced by a stop or probe of its machine, which may need the connection to a remote host.
        let connects = self[rsc].is(RscFlags::REMOTE_CONNECTION) && self[rsc].launcher.is_none();
        if self.config.production_mode && connects && self.is_guest(target) {
            return;
        }
        for action in self[rsc].actions.clone().into_iter().rev() {
            match self[action].needs {
                Requires::Nothing => {}
                Requires::Fencing => {
                    self.order_actions(Some(fencing), Some(action), OrderFlags::ORDERED);
                }
                Requires::Quorum => {
                    let maybe_there = self[action].task == task::START
                        && self[rsc].allowed.get(target).is_some()
                        && !self.known_on(rsc, target);
                    if maybe_there {
                        let flags = OrderFlags::ORDERED | OrderFlags::UNRUNNABLE_FIRST_BLOCKS;
                        self.order_actions(Some(fencing), Some(action), flags);
                    }
                }
            }
        }
    }

    fn stop_vs_fencing(&mut self, rsc: RscIx, fencing: ActionIx) {
        let Some(target) = self[fencing].node else { return };
        let top = self.outermost(rsc);
        let stops = self.actions_of(rsc, Some(target), task::STOP);
        let implicit = self[rsc].is(RscFlags::NEEDS_FENCING) || self.is_guest(target);
        let bundled = self.is_bundled(rsc);
        let parent_stop = if implicit { self.first_action(top, task::STOP, None) } else { None };
        for stop in stops {
            self[stop].set(ActionFlags::PSEUDO | ActionFlags::RUNNABLE);
            if implicit {
                if !bundled {
                    self.order_actions(Some(fencing), Some(stop), OrderFlags::GUEST_ALLOWED);
                }
                self.order_actions(Some(fencing), parent_stop, OrderFlags::GUEST_ALLOWED);
            }
            if self[rsc].is(RscFlags::NOTIFY) {
                self.notify_after_fencing(stop, rsc, fencing);
            }
        }
        for demote in self.actions_of(rsc, Some(target), task::DEMOTE) {
            let gone = self[demote].node.is_none_or(|n| !self[n].online || self[n].unclean);
            if gone || self[rsc].is(RscFlags::FAILED) {
                self[demote].set(ActionFlags::PSEUDO | ActionFlags::RUNNABLE);
                if implicit && !bundled {
                    self.order_actions(
                        Some(fencing),
                        Some(demote),
                        OrderFlags::GUEST_ALLOWED | OrderFlags::ORDERED,
                    );
                }
            }
        }
    }
}
