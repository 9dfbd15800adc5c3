//! Probes: one-time monitors on nodes where the state of a resource is unknown.

use cib_model::Role;
use crm_graph::Ground;

use super::Scheduled;
use crate::base::{
    ActionFlags, ActionIx, NodeIx, OrderFlags, Probe, Replica, RscFlags, RscIx, Variant, task,
};
use crate::status::Where;

impl Scheduled {
    /// Schedules a probe for every resource and node whose state is unknown.
    pub(super) fn schedule_probes(&mut self) {
        let candidates = self.probe_candidates();
        for node in self.node_order.clone() {
            if !self[node].online {
                // Nothing has been started there since it was fenced or shut down. A fence would only
                // interrupt its boot, or power it on.
                if self.is_failed_remote(node) && !self.is_known_down(node) {
                    self.fence_node(node, Ground::UnreachableForProbes);
                }
                if !self.may_be_running_unconnected(node) {
                    continue;
                }
            }
            if self[node].unclean || !self[node].probes_allowed {
                continue;
            }
            for rsc in &candidates[node.at()] {
                self.create_probe(*rsc, node);
            }
        }
    }

    /// Whether the machine of an offline guest node is active, or has yet to be probed. The guest cannot be probed,
    /// but resources may run in it, so their starts wait for the probes and the stop of the machine.
    fn may_be_running_unconnected(&self, node: NodeIx) -> bool {
        let is_unprobed = |machine: RscIx| {
            let mut hosts = self.node_order.iter().filter(|host| !self.is_remote_kind(**host));
            hosts.any(|host| self[*host].online && self.probe_is_due(machine, *host))
        };
        let machine = self.node_launcher(node).filter(|_| self.config.production_mode);
        machine.is_some_and(|machine| !self[machine].active.is_empty() || is_unprobed(machine))
    }

    /// The resources to consider for each node. Most are known everywhere, and iterating by resource finds
    /// the others much faster than iterating by node.
    fn probe_candidates(&self) -> Vec<Vec<RscIx>> {
        let mut candidates = vec![Vec::new(); self.nodes.len()];
        for rsc in &self.top {
            for node in self.node_order.iter() {
                if self[*rsc].variant > Variant::Group || self.any_probe_is_due(*rsc, *node) {
                    candidates[node.at()].push(*rsc);
                }
            }
        }
        candidates
    }

    pub(crate) fn any_probe_is_due(&self, rsc: RscIx, node: NodeIx) -> bool {
        match &self[rsc].children[..] {
            [] => self.probe_is_due(rsc, node),
            members => members.iter().any(|member| self.any_probe_is_due(*member, node)),
        }
    }

    fn create_probe(&mut self, rsc: RscIx, node: NodeIx) -> bool {
        match self[rsc].variant {
            Variant::Primitive | Variant::Group => self.probe_on(rsc, node),
            Variant::Clone => self.probe_clone(rsc, node),
            Variant::Bundle => {
                let mut any = false;
                for replica in self[rsc].bundle.replicas.clone() {
                    any |= self.probe_replica(rsc, &replica, node);
                }
                any
            }
        }
    }

    fn probe_all(&mut self, list: &[RscIx], node: NodeIx) -> bool {
        let mut any = false;
        for rsc in list {
            any |= self.create_probe(*rsc, node);
        }
        any
    }

    fn probe_clone(&mut self, clone: RscIx, node: NodeIx) -> bool {
        if self[clone].is(RscFlags::EXCLUSIVE_PROBES) {
            let slot = self[clone].allowed.get(node);
            if slot.is_none_or(|s| s.probe != Probe::Exclusive) {
                self[clone].allowed.remove(node);
                return false;
            }
        }
        self.sort_by_number(clone);
        let instances = self[clone].children.clone();
        if self[clone].is(RscFlags::UNIQUE) {
            return self.probe_all(&instances, node);
        }
        // Instances are interchangeable: probe the one known there, else the one assigned there.
        let known = instances.iter().find(|i| self.known_to_any(**i, node));
        let there = |i: &&RscIx| self.location(**i, Where::Assigned) == Some(node);
        let chosen = known.or_else(|| instances.iter().find(there)).or(instances.first());
        match chosen.copied() {
            Some(instance) => self.create_probe(instance, node),
            None => false,
        }
    }

    pub(crate) fn known_to_any(&self, rsc: RscIx, node: NodeIx) -> bool {
        let r = &self[rsc];
        if r.children.is_empty() {
            r.is_known_on(node)
        } else {
            r.children.iter().any(|c| self.known_to_any(*c, node))
        }
    }

    fn probe_replica(&mut self, bundle: RscIx, replica: &Replica, node: NodeIx) -> bool {
        let mut any = false;
        if let Some(ip) = replica.ip {
            any |= self.create_probe(ip, node);
        }
        if let Some(child) = replica.child.filter(|_| replica.node == Some(node)) {
            any |= self.create_probe(child, node);
        }
        if self.create_probe(replica.container, node) {
            any = true;
            if self[bundle].bundle.per_host == 1 {
                for other in self[bundle].bundle.replicas.clone() {
                    if other.container != replica.container {
                        let flags = OrderFlags::ORDERED | OrderFlags::IF_ON_SAME_NODE;
                        let (first, then) = (replica.container, other.container);
                        self.order_rscs(first, task::MONITOR, then, task::START, flags);
                    }
                }
            }
        }
        let Some(remote) = replica.remote else { return any };
        if self.create_probe(remote, node) {
            let probe = self.first_named(remote, task::MONITOR, 0, Some(node));
            if let Some(probe) = probe {
                any = true;
                let flags = OrderFlags::NESTED_REMOTE_PROBE;
                self.order_key_then(replica.container, task::START, probe, flags);
            }
        }
        any
    }

    /// Whether a resource has to be probed on a node.
    fn probe_is_due(&self, rsc: RscIx, node: NodeIx) -> bool {
        let r = &self[rsc];
        let inside = r.launcher.is_some() && !r.is(RscFlags::REMOTE_CONNECTION);
        if inside || r.is(RscFlags::REMOVED) || r.is_known_on(node) {
            return false;
        }
        let slot = r.allowed.get(node);
        let exclusive = r.is(RscFlags::EXCLUSIVE_PROBES)
            || self[self.outermost(rsc)].is(RscFlags::EXCLUSIVE_PROBES);
        if exclusive && slot.is_none_or(|s| s.probe != Probe::Exclusive) {
            return false;
        }
        slot.unwrap_or(&self[node].base).probe != Probe::Never
    }

    fn probe_on(&mut self, rsc: RscIx, node: NodeIx) -> bool {
        if !self.config.probe_resources {
            return false;
        }
        if self.is_remote_kind(node) {
            let nested = self.is_guest(node) && self.contained_connection(rsc).is_some();
            if self[rsc].any(RscFlags::FENCE_DEVICE | RscFlags::REMOTE_CONNECTION) || nested {
                return false;
            }
        }
        if !self[rsc].children.is_empty() {
            let children = self[rsc].children.clone();
            return self.probe_all(&children, node);
        }
        if !self.probe_is_due(rsc, node) {
            return false;
        }
        let mut top = self.outermost(rsc);
        if let Some(guest) = self.node_launcher(node) {
            if self[guest].orig_role == Role::Stopped {
                let host = self[guest].assigned_node();
                if self.config.production_mode || host.is_some_and(|h| !self[guest].is_known_on(h))
                {
                    self.order_rscs(guest, task::MONITOR, top, task::START, OrderFlags::ORDERED);
                }
                return false;
            }
            if self.guest_will_stop(node, guest) {
                self.order_rscs(guest, task::STOP, top, task::START, OrderFlags::ORDERED);
                return false;
            }
        }
        if !self[node].online {
            return false;
        }
        let probe = self.probe_action(rsc, node);
        if !self.is_clone(top) {
            top = rsc;
        }
        let mut flags = OrderFlags::ORDERED;
        if !self[probe].is(ActionFlags::RUNNABLE) && self[top].active.is_empty() {
            flags |= OrderFlags::UNRUNNABLE_FIRST_BLOCKS;
        }
        self.order_action_then_key(probe, top, task::START, flags);
        self.order_action_then_key(probe, top, task::RELOAD_AGENT, OrderFlags::ORDERED);
        // Another instance may be promoted there. Promotions wait for starts, but there may be none.
        let promotes = self.config.production_mode && self[top].is(RscFlags::PROMOTABLE);
        if promotes && self.is_probed_at_once(rsc, node) {
            self.order_action_then_key(probe, top, task::PROMOTE, OrderFlags::ORDERED);
        }
        true
    }

    /// Whether a probe can run immediately. Any other prerequisite, such as the machine of a guest node, may
    /// itself wait for a promotion.
    fn is_probed_at_once(&self, rsc: RscIx, node: NodeIx) -> bool {
        let is_open = !self[rsc].is(RscFlags::NEEDS_UNFENCING)
            || self.is_unfenced(node)
            || self.has_failed_unfencing(node);
        is_open && (!self.is_remote_kind(node) || (self.is_remote(node) && self.is_connected(node)))
    }

    fn guest_will_stop(&self, node: NodeIx, guest: RscIx) -> bool {
        let (n, g) = (&self[node], &self[guest]);
        // Resources inside the guest survive a live migration.
        let live = self.config.production_mode && g.is(RscFlags::MIGRATABLE);
        let moves = !live && g.assigned_node().is_some_and(|host| !g.active.contains(&host));
        n.remote_reset
            || n.unclean
            || g.is(RscFlags::FAILED)
            || g.next_role == Role::Stopped
            || (g.orig_role > Role::Stopped && moves)
    }

    fn probe_action(&mut self, rsc: RscIx, node: NodeIx) -> ActionIx {
        let probe = self.rsc_action(rsc, task::MONITOR, 0, task::MONITOR, Some(node), false);
        self[probe].clear(ActionFlags::OPTIONAL);
        // Starts on all nodes wait for the probe, so it does not wait for an unfencing that fails.
        if !self.has_failed_unfencing(node) {
            self.order_vs_unfencing(rsc, node, probe, OrderFlags::ORDERED);
        }
        if !self[rsc].active.contains(&node) {
            self.expect_result(probe, 7);
        } else if self[rsc].orig_role == Role::Promoted {
            self.expect_result(probe, 8);
        }
        probe
    }

    /// Sets the exit status expected of a monitor.
    pub(super) fn expect_result(&mut self, action: ActionIx, rc: i32) {
        self[action].meta.set("op_target_rc", &rc.to_string());
    }
}
