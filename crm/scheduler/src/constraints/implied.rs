//! Implicit orderings and colocations of resources.

use cib_model::{INFINITY, Role};

use super::Constrained;
use super::colocated::Coloc;
use crate::base::{ActionFlags, ActionIx, NodeIx, OrderFlags, RscFlags, RscIx, Variant, task};
use crate::status::Placement;

impl Constrained {
    pub(super) fn create_internal_constraints(&mut self) {
        for rsc in self.top.clone() {
            self.internal_constraints(rsc);
        }
    }

    fn internal_constraints(&mut self, rsc: RscIx) {
        match self[rsc].variant {
            Variant::Primitive => self.primitive_constraints(rsc),
            Variant::Group => self.group_constraints(rsc),
            Variant::Clone => self.clone_constraints(rsc),
            Variant::Bundle => self.bundle_constraints(rsc),
        }
    }

    fn primitive_constraints(&mut self, rsc: RscIx) {
        if !self[rsc].is(RscFlags::MANAGED) {
            return;
        }
        let r = &self[rsc];
        let unfencing = !r.is(RscFlags::FENCE_DEVICE)
            && self.config.unfencing
            && r.is(RscFlags::NEEDS_UNFENCING);
        let utilization = !r.utilization.is_empty() && self.config.placement != Placement::Default;
        let restart =
            OrderFlags::ORDERED | OrderFlags::FIRST_IMPLIES_THEN | OrderFlags::INTERMEDIATE_STOP;
        self.order_rscs(rsc, task::STOP, rsc, task::START, restart);
        if self.is_promotable(rsc) || self[rsc].orig_role > Role::Unpromoted {
            let flags = OrderFlags::PROMOTED_THEN_IMPLIES_FIRST;
            self.order_rscs(rsc, task::DEMOTE, rsc, task::STOP, flags);
            let flags = OrderFlags::UNRUNNABLE_FIRST_BLOCKS;
            self.order_rscs(rsc, task::START, rsc, task::PROMOTE, flags);
        }
        let flags = OrderFlags::IF_ON_SAME_NODE | OrderFlags::THEN_CANCELS_FIRST;
        self.order_rscs(rsc, task::LRM_DELETE, rsc, task::MONITOR, flags);
        let mut nodes: Vec<NodeIx> = Vec::new();
        if unfencing || utilization || self[rsc].launcher.is_some() {
            nodes = self[rsc].allowed.nodes().collect();
            nodes.sort_by(|a, b| cib_model::numeric_cmp(&self[*a].name, &self[*b].name));
        }
        if unfencing {
            for node in &nodes {
                self.order_restart_vs_unfence(*node, rsc);
            }
        }
        if utilization {
            self.utilization_constraints(rsc, &nodes);
        }
        if let Some(launcher) = self[rsc].launcher {
            self.launcher_constraints(rsc, launcher, &nodes);
        }
        if self[rsc].any(RscFlags::REMOTE_CONNECTION | RscFlags::FENCE_DEVICE) {
            self.avoid_remote_nodes(rsc);
        }
    }

    /// Orders unfencing between the stop and the start of a restart.
    fn order_restart_vs_unfence(&mut self, node: NodeIx, rsc: RscIx) {
        let unfence = self.unfence_op(node, true, None);
        self.order_key_then(
            rsc,
            task::STOP,
            unfence,
            OrderFlags::ORDERED | OrderFlags::IF_ON_SAME_NODE,
        );
        self.order_action_then_key(
            unfence,
            rsc,
            task::START,
            OrderFlags::FIRST_IMPLIES_SAME_NODE_THEN | OrderFlags::IF_ON_SAME_NODE,
        );
    }

    /// Orders starts on a node after the stops there, which free capacity.
    fn utilization_constraints(&mut self, rsc: RscIx, nodes: &[NodeIx]) {
        let flags = OrderFlags::IF_ON_SAME_NODE_OR_TARGET;
        for node in self[rsc].active.clone() {
            let made = self.load_stopped(node);
            self.order_key_then(rsc, task::STOP, made, flags);
        }
        for node in nodes {
            let made = self.load_stopped(*node);
            self.order_action_then_key(made, rsc, task::START, flags);
            self.order_action_then_key(made, rsc, task::MIGRATE_TO, flags);
        }
    }

    fn load_stopped(&mut self, node: NodeIx) -> ActionIx {
        let name = format!("load_stopped_{}", self[node].name);
        let action = self.pseudo_action(&name);
        if self[action].node.is_none() {
            self[action].node = Some(node);
            self[action].clear(ActionFlags::OPTIONAL);
        }
        action
    }

    fn launcher_constraints(&mut self, rsc: RscIx, launcher: RscIx, nodes: &[NodeIx]) {
        let mut connection = None;
        if self[rsc].is(RscFlags::REMOTE_CONNECTION) {
            if !self[rsc].is(RscFlags::REMOTE_NESTING_ALLOWED) {
                self.avoid_remote_nodes(launcher);
            }
            self.order_rscs(launcher, task::MONITOR, rsc, task::STOP, OrderFlags::ORDERED);
        } else if self[launcher].is(RscFlags::REMOTE_CONNECTION) {
            connection = Some(launcher);
        } else {
            connection = self.contained_connection(launcher);
        }
        if let Some(connection) = connection {
            for node in nodes {
                if self[*node].remote != Some(connection)
                    && let Some(slot) = self[rsc].allowed.get_mut(*node)
                {
                    slot.score = -INFINITY;
                }
            }
            return;
        }
        let flags = OrderFlags::FIRST_IMPLIES_THEN | OrderFlags::UNRUNNABLE_FIRST_BLOCKS;
        self.order_rscs(launcher, task::START, rsc, task::START, flags);
        self.order_rscs(rsc, task::STOP, launcher, task::STOP, OrderFlags::THEN_IMPLIES_FIRST);
        let nested = self[rsc].is(RscFlags::REMOTE_NESTING_ALLOWED);
        let score = if nested { 10_000 } else { INFINITY };
        self.implied_colocation("#resource-with-container", rsc, launcher, score, true);
    }

    fn implied_colocation(
        &mut self,
        id: &str,
        dependent: RscIx,
        primary: RscIx,
        score: i32,
        influence: bool,
    ) {
        self.add_colocation(Coloc {
            id: id.into(),
            dependent,
            primary,
            score,
            dependent_role: Role::Unknown,
            primary_role: Role::Unknown,
            attr: "#uname".into(),
            explicit: false,
            influence,
        });
    }

    /// The connection to the guest node that runs in this resource.
    pub(crate) fn contained_connection(&self, rsc: RscIx) -> Option<RscIx> {
        let launched = self[rsc].launched.iter().copied();
        let mut connections = launched.filter(|l| self[*l].is(RscFlags::REMOTE_CONNECTION));
        connections.next().filter(|_| self.config.have_remote_nodes)
    }

    fn avoid_remote_nodes(&mut self, rsc: RscIx) {
        let nodes: Vec<NodeIx> =
            self[rsc].allowed.nodes().filter(|n| self[*n].remote.is_some()).collect();
        for node in nodes {
            if let Some(slot) = self[rsc].allowed.get_mut(node) {
                slot.score = -INFINITY;
            }
        }
    }

    fn group_constraints(&mut self, rsc: RscIx) {
        self.order_rscs(rsc, task::STOP, rsc, task::STOPPED, OrderFlags::UNRUNNABLE_FIRST_BLOCKS);
        self.order_rscs(rsc, task::STOPPED, rsc, task::START, OrderFlags::ORDERED);
        self.order_rscs(rsc, task::START, rsc, task::RUNNING, OrderFlags::UNRUNNABLE_FIRST_BLOCKS);
        let promotable = self.is_promotable(rsc);
        let (mut previous, mut last_active) = (None, None);
        for member in self[rsc].children.clone() {
            self.member_constraints(rsc, member, previous, last_active, promotable);
            if !self[member].active.is_empty() {
                last_active = Some(member);
            }
            previous = Some(member);
        }
    }

    fn member_constraints(
        &mut self,
        group: RscIx,
        member: RscIx,
        previous: Option<RscIx>,
        last_active: Option<RscIx>,
        promotable: bool,
    ) {
        let (ordered, colocated) = (self[group].group_ordered, self[group].group_colocated);
        let mut down = OrderFlags::THEN_IMPLIES_FIRST_GRAPHED;
        let mut post_down = OrderFlags::FIRST_IMPLIES_THEN_GRAPHED;
        self.internal_constraints(member);
        match previous {
            None if ordered => {
                down |= OrderFlags::ORDERED;
                post_down = OrderFlags::FIRST_IMPLIES_THEN;
            }
            Some(previous) if colocated => {
                let critical = self[member].is(RscFlags::CRITICAL);
                self.implied_colocation("#group-members", member, previous, INFINITY, critical);
            }
            _ => {}
        }
        let done = OrderFlags::UNRUNNABLE_FIRST_BLOCKS
            | OrderFlags::FIRST_IMPLIES_THEN
            | OrderFlags::FIRST_IMPLIES_THEN_GRAPHED;
        let begin = OrderFlags::THEN_IMPLIES_FIRST_GRAPHED;
        if promotable {
            self.order_rscs(group, task::DEMOTE, member, task::DEMOTE, down);
            self.order_rscs(member, task::DEMOTE, group, task::DEMOTED, post_down);
            self.order_rscs(member, task::PROMOTE, group, task::PROMOTED, done);
            self.order_rscs(group, task::PROMOTE, member, task::PROMOTE, begin);
        }
        self.order_rscs(group, task::STOP, member, task::STOP, down);
        self.order_rscs(member, task::STOP, group, task::STOPPED, post_down);
        self.order_rscs(group, task::START, member, task::START, begin);
        self.order_rscs(member, task::START, group, task::RUNNING, done);
        let implied = OrderFlags::FIRST_IMPLIES_THEN | OrderFlags::UNRUNNABLE_FIRST_BLOCKS;
        let Some(previous) = previous.filter(|_| ordered) else {
            // The first member (or each of an unordered group) starts after the group's
            // pseudo-action.
            let flags = if ordered { OrderFlags::empty() } else { implied | begin };
            self.order_rscs(group, task::START, member, task::START, flags);
            if promotable {
                self.order_rscs(group, task::PROMOTE, member, task::PROMOTE, flags);
            }
            return;
        };
        self.order_rscs(previous, task::START, member, task::START, implied);
        let flags = OrderFlags::ORDERED | OrderFlags::INTERMEDIATE_STOP;
        self.order_rscs(member, task::STOP, previous, task::STOP, flags);
        let active = |this: &Self, r: RscIx| !this[r].active.is_empty();
        if active(self, member) && !active(self, previous) {
            let flags = OrderFlags::THEN_IMPLIES_FIRST | OrderFlags::UNRUNNABLE_FIRST_BLOCKS;
            self.order_rscs(member, task::STOP, previous, task::START, flags);
        }
        if promotable {
            self.order_rscs(previous, task::PROMOTE, member, task::PROMOTE, implied);
            self.order_rscs(member, task::DEMOTE, previous, task::DEMOTE, OrderFlags::ORDERED);
        }
        if active(self, member)
            && !active(self, previous)
            && let Some(last) = last_active
        {
            self.order_rscs(member, task::STOP, last, task::STOP, OrderFlags::ORDERED);
        }
    }

    fn clone_constraints(&mut self, rsc: RscIx) {
        self.order_rscs(rsc, task::STOPPED, rsc, task::START, OrderFlags::ORDERED);
        self.order_rscs(rsc, task::START, rsc, task::RUNNING, OrderFlags::UNRUNNABLE_FIRST_BLOCKS);
        self.order_rscs(rsc, task::STOP, rsc, task::STOPPED, OrderFlags::UNRUNNABLE_FIRST_BLOCKS);
        let promotable = self[rsc].is(RscFlags::PROMOTABLE);
        if promotable {
            self.order_rscs(rsc, task::DEMOTED, rsc, task::STOP, OrderFlags::ORDERED);
            self.order_rscs(
                rsc,
                task::RUNNING,
                rsc,
                task::PROMOTE,
                OrderFlags::UNRUNNABLE_FIRST_BLOCKS,
            );
        }
        let ordered = self[rsc].clone.ordered;
        if ordered {
            self.sort_by_number(rsc);
        }
        let instances = self[rsc].children.clone();
        for (i, instance) in instances.iter().copied().enumerate() {
            self.internal_constraints(instance);
            let begin =
                OrderFlags::UNRUNNABLE_FIRST_BLOCKS | OrderFlags::THEN_IMPLIES_FIRST_GRAPHED;
            self.order_rscs(rsc, task::START, instance, task::START, begin);
            let done = OrderFlags::FIRST_IMPLIES_THEN_GRAPHED;
            self.order_rscs(instance, task::START, rsc, task::RUNNING, done);
            let begin = OrderFlags::THEN_IMPLIES_FIRST_GRAPHED;
            self.order_rscs(rsc, task::STOP, instance, task::STOP, begin);
            self.order_rscs(instance, task::STOP, rsc, task::STOPPED, done);
            if ordered {
                for later in &instances[i + 1..] {
                    self.order_rscs(
                        instance,
                        task::START,
                        *later,
                        task::START,
                        OrderFlags::ORDERED,
                    );
                    self.order_rscs(*later, task::STOP, instance, task::STOP, OrderFlags::ORDERED);
                }
            }
        }
        if promotable {
            self.promotable_constraints(rsc, ordered);
        }
    }

    pub(crate) fn sort_by_number(&mut self, rsc: RscIx) {
        let mut children = std::mem::take(&mut self[rsc].children);
        children.sort_by_key(|child| self[*child].number);
        self[rsc].children = children;
    }

    fn promotable_restart(&mut self, rsc: RscIx) {
        for (first, then) in [
            (task::STOPPED, task::START),
            (task::STOPPED, task::PROMOTE),
            (task::DEMOTED, task::STOP),
            (task::DEMOTED, task::START),
            (task::DEMOTED, task::PROMOTE),
            (task::RUNNING, task::PROMOTE),
            (task::DEMOTE, task::DEMOTED),
        ] {
            self.order_rscs(rsc, first, rsc, then, OrderFlags::ORDERED);
        }
    }

    fn promotable_constraints(&mut self, clone: RscIx, ordered: bool) {
        self.promotable_restart(clone);
        // An ordering may restart the promoted instance. Pacemaker's plan then lacks the promotion, and the monitor of
        // the promoted role fails.
        let mut again = OrderFlags::ORDERED;
        again.set(OrderFlags::FIRST_IMPLIES_THEN, self.config.production_mode);
        let mut previous: Option<RscIx> = None;
        for instance in self[clone].children.clone() {
            self.order_rscs(instance, task::DEMOTE, instance, task::PROMOTE, again);
            self.order_rscs(clone, task::PROMOTE, instance, task::PROMOTE, OrderFlags::ORDERED);
            self.order_rscs(instance, task::PROMOTE, clone, task::PROMOTED, OrderFlags::ORDERED);
            if let Some(last) = previous.filter(|_| ordered) {
                self.order_rscs(last, task::PROMOTE, instance, task::PROMOTE, OrderFlags::ORDERED);
            }
            let begin = OrderFlags::THEN_IMPLIES_FIRST_GRAPHED;
            self.order_rscs(clone, task::DEMOTE, instance, task::DEMOTE, begin);
            let done = OrderFlags::FIRST_IMPLIES_THEN_GRAPHED;
            self.order_rscs(instance, task::DEMOTE, clone, task::DEMOTED, done);
            if let Some(last) = previous.filter(|_| ordered) {
                self.order_rscs(instance, task::DEMOTE, last, task::DEMOTE, OrderFlags::ORDERED);
            }
            previous = Some(instance);
        }
    }

    fn bundle_constraints(&mut self, rsc: RscIx) {
        let begin = OrderFlags::THEN_IMPLIES_FIRST_GRAPHED;
        let done = OrderFlags::FIRST_IMPLIES_THEN_GRAPHED;
        for replica in self[rsc].bundle.replicas.clone() {
            let container = replica.container;
            self.internal_constraints(container);
            let flags = OrderFlags::UNRUNNABLE_FIRST_BLOCKS | begin;
            self.order_rscs(rsc, task::START, container, task::START, flags);
            if let Some(child) = replica.child {
                self.order_rscs(rsc, task::STOP, child, task::STOP, begin);
            }
            self.order_rscs(rsc, task::STOP, container, task::STOP, begin);
            self.order_rscs(container, task::START, rsc, task::RUNNING, done);
            self.order_rscs(container, task::STOP, rsc, task::STOPPED, done);
            if let Some(ip) = replica.ip {
                self.internal_constraints(ip);
                let flags = OrderFlags::UNRUNNABLE_FIRST_BLOCKS | OrderFlags::GUEST_ALLOWED;
                self.order_rscs(ip, task::START, container, task::START, flags);
                let flags = OrderFlags::THEN_IMPLIES_FIRST | OrderFlags::GUEST_ALLOWED;
                self.order_rscs(container, task::STOP, ip, task::STOP, flags);
                let name = "#ip-with-container";
                self.implied_colocation(name, ip, container, INFINITY, true);
            }
            if let Some(remote) = replica.remote {
                self.internal_constraints(remote);
            }
        }
        let Some(inner) = self.bundled_clone(rsc) else { return };
        self.order_rscs(rsc, task::START, inner, task::START, begin);
        self.order_rscs(inner, task::RUNNING, rsc, task::RUNNING, done);
        self.order_rscs(rsc, task::STOP, inner, task::STOP, begin);
        self.order_rscs(inner, task::STOPPED, rsc, task::STOPPED, done);
        self.internal_constraints(inner);
        if !self[inner].is(RscFlags::PROMOTABLE) {
            return;
        }
        self.promotable_restart(rsc);
        self.order_rscs(rsc, task::DEMOTE, inner, task::DEMOTE, begin);
        self.order_rscs(inner, task::DEMOTED, rsc, task::DEMOTED, done);
        self.order_rscs(rsc, task::PROMOTE, inner, task::PROMOTE, begin);
        self.order_rscs(inner, task::PROMOTED, rsc, task::PROMOTED, done);
    }
}
