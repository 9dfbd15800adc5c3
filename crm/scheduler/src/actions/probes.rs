//! Probes: one-time monitors on nodes where the state of a resource is unknown.
//!
//! A resource starts only after it has been probed on every node, so that it cannot run twice. The functions that
//! create probes return whether they have created any.
//!
//! A guest node runs inside a resource, which is called its *machine* here, be it a virtual machine or a container.
//! Orderings that depend on `production_mode` are those that Pacemaker lacks. A live cluster has them; without that
//! mode, the plan must equal Pacemaker's.

use cib_model::{Role, exit};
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
                // A remote node whose connection has failed cannot be probed, so it is fenced instead. A node
                // that is known to be down runs nothing: a fence would only interrupt its boot, or power it on.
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

        self.config.production_mode
            && self
                .node_launcher(node)
                .is_some_and(|machine| !self[machine].active.is_empty() || is_unprobed(machine))
    }

    /// For each node, the resources that may need a probe there. Most resources have been probed everywhere, and
    /// iterating by resource finds the others much faster than iterating by node.
    fn probe_candidates(&self) -> Vec<Vec<RscIx>> {
        let mut candidates = vec![Vec::new(); self.nodes.len()];
        for rsc in &self.top {
            for node in self.node_order.iter() {
                let has_instances = matches!(self[*rsc].variant, Variant::Clone | Variant::Bundle);
                if has_instances || self.any_probe_is_due(*rsc, *node) {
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
                let mut has_created = false;
                for replica in self[rsc].bundle.replicas.clone() {
                    has_created |= self.probe_replica(rsc, &replica, node);
                }
                has_created
            }
        }
    }

    fn probe_all(&mut self, list: &[RscIx], node: NodeIx) -> bool {
        let mut has_created = false;
        for rsc in list {
            has_created |= self.create_probe(*rsc, node);
        }
        has_created
    }

    fn probe_clone(&mut self, clone: RscIx, node: NodeIx) -> bool {
        // With `resource-discovery=exclusive`, the clone is probed and runs only on the nodes that are named so.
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

        // Anonymous instances are interchangeable, so one is probed: preferably the one that the node has reported, or
        // else the one that is assigned to the node.
        let known = instances.iter().find(|instance| self.known_to_any(**instance, node));
        let is_assigned =
            |instance: &&RscIx| self.location(**instance, Where::Assigned) == Some(node);
        let chosen = known.or_else(|| instances.iter().find(is_assigned)).or(instances.first());
        match chosen.copied() {
            Some(instance) => self.create_probe(instance, node),
            None => false,
        }
    }

    /// Whether the state of the resource, or of any of its parts, is known on a node.
    pub(crate) fn known_to_any(&self, rsc: RscIx, node: NodeIx) -> bool {
        let r = &self[rsc];
        if r.children.is_empty() {
            r.is_known_on(node)
        } else {
            r.children.iter().any(|c| self.known_to_any(*c, node))
        }
    }

    fn probe_replica(&mut self, bundle: RscIx, replica: &Replica, node: NodeIx) -> bool {
        let mut has_created = false;
        if let Some(ip) = replica.ip {
            has_created |= self.create_probe(ip, node);
        }
        if replica.node == Some(node)
            && let Some(child) = replica.child
        {
            has_created |= self.create_probe(child, node);
        }

        if self.create_probe(replica.container, node) {
            has_created = true;

            // The host has room for one replica, so no other may start there while this one could be running.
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

        let Some(remote) = replica.remote else { return has_created };

        // The connection is probed by connecting to it, which needs its container to be running.
        if self.create_probe(remote, node) {
            let probe = self.first_named(remote, task::MONITOR, 0, Some(node));
            if let Some(probe) = probe {
                has_created = true;
                let flags = OrderFlags::NESTED_REMOTE_PROBE;
                self.order_key_then(replica.container, task::START, probe, flags);
            }
        }
        has_created
    }

    /// Whether a resource has to be probed on a node.
    fn probe_is_due(&self, rsc: RscIx, node: NodeIx) -> bool {
        let resource = &self[rsc];
        let is_in_container =
            resource.launcher.is_some() && !resource.is(RscFlags::REMOTE_CONNECTION);
        if is_in_container || resource.is(RscFlags::REMOVED) || resource.is_known_on(node) {
            return false;
        }

        // `resource-discovery` in location constraints limits the nodes.
        let slot = resource.allowed.get(node);
        let exclusive = resource.is(RscFlags::EXCLUSIVE_PROBES)
            || self[self.outermost(rsc)].is(RscFlags::EXCLUSIVE_PROBES);
        if exclusive && slot.is_none_or(|s| s.probe != Probe::Exclusive) {
            return false;
        }
        slot.unwrap_or(&self[node].base).probe != Probe::Never
    }

    /// Probes a primitive, or the members of a group, and orders their starts after the probes.
    fn probe_on(&mut self, rsc: RscIx, node: NodeIx) -> bool {
        if !self.config.probe_resources {
            return false;
        }
        if self.is_remote_kind(node) {
            // Remote nodes run neither fence devices nor connections, and a guest runs no further guests.
            let is_nested_guest = self.is_guest(node) && self.contained_connection(rsc).is_some();
            if self[rsc].any(RscFlags::FENCE_DEVICE | RscFlags::REMOTE_CONNECTION)
                || is_nested_guest
            {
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

        // In a guest that is down or about to stop, the probe or the stop of its machine stands in for this probe.
        let top = self.outermost(rsc);
        if let Some(machine) = self.node_launcher(node) {
            if self[machine].orig_role == Role::Stopped {
                // A machine that is recorded as stopped may be running on a host that has not been probed yet.
                let host = self[machine].assigned_node();
                if self.config.production_mode
                    || host.is_some_and(|h| !self[machine].is_known_on(h))
                {
                    self.order_rscs(machine, task::MONITOR, top, task::START, OrderFlags::ORDERED);
                }
                return false;
            }
            if self.guest_will_stop(node, machine) {
                self.order_rscs(machine, task::STOP, top, task::START, OrderFlags::ORDERED);
                return false;
            }
        }
        if !self[node].online {
            return false;
        }

        let probe = self.probe_action(rsc, node);

        // Any instance of a clone may start on the node, so the whole clone waits.
        let waiting = if self.is_clone(top) { top } else { rsc };

        // A resource that is active nowhere may be running on this node, so it must not start if the probe cannot run.
        let mut flags = OrderFlags::ORDERED;
        if !self[probe].is(ActionFlags::RUNNABLE) && self[waiting].active.is_empty() {
            flags |= OrderFlags::UNRUNNABLE_FIRST_BLOCKS;
        }
        self.order_action_then_key(probe, waiting, task::START, flags);
        self.order_action_then_key(probe, waiting, task::RELOAD_AGENT, OrderFlags::ORDERED);

        // The probe may find a promoted instance. Promotions wait for starts, but the plan may have no start.
        let promotes = self.config.production_mode && self[waiting].is(RscFlags::PROMOTABLE);
        if promotes && self.is_probed_at_once(rsc, node) {
            self.order_action_then_key(probe, waiting, task::PROMOTE, OrderFlags::ORDERED);
        }
        true
    }

    /// Whether a probe can run immediately. Any other prerequisite, such as the machine of a guest node, may
    /// itself wait for a promotion.
    fn is_probed_at_once(&self, rsc: RscIx, node: NodeIx) -> bool {
        let is_unfencing_settled = !self[rsc].is(RscFlags::NEEDS_UNFENCING)
            || self.is_unfenced(node)
            || self.has_failed_unfencing(node);
        let is_reachable =
            !self.is_remote_kind(node) || (self.is_remote(node) && self.is_connected(node));
        is_unfencing_settled && is_reachable
    }

    /// Whether the plan stops `machine`, the resource in which the guest node runs.
    fn guest_will_stop(&self, node: NodeIx, machine: RscIx) -> bool {
        let guest = &self[node];
        let machine = &self[machine];

        // Resources inside the guest survive a live migration.
        let migrates_live = self.config.production_mode && machine.is(RscFlags::MIGRATABLE);
        let changes_host =
            machine.assigned_node().is_some_and(|host| !machine.active.contains(&host));

        guest.remote_reset
            || guest.unclean
            || machine.is(RscFlags::FAILED)
            || machine.next_role == Role::Stopped
            || (machine.orig_role > Role::Stopped && changes_host && !migrates_live)
    }

    fn probe_action(&mut self, rsc: RscIx, node: NodeIx) -> ActionIx {
        let probe = self.rsc_action(rsc, task::MONITOR, 0, task::MONITOR, Some(node), false);
        self[probe].clear(ActionFlags::OPTIONAL);

        // Starts on all nodes wait for the probe, so it does not wait for an unfencing that fails.
        if !self.has_failed_unfencing(node) {
            self.order_vs_unfencing(rsc, node, probe, OrderFlags::ORDERED);
        }

        if !self[rsc].active.contains(&node) {
            self.expect_result(probe, exit::NOT_RUNNING);
        } else if self[rsc].orig_role == Role::Promoted {
            self.expect_result(probe, exit::PROMOTED);
        }
        probe
    }

    /// Sets the exit status expected of a monitor.
    pub(super) fn expect_result(&mut self, action: ActionIx, rc: i32) {
        self[action].meta.set("op_target_rc", &rc.to_string());
    }
}
