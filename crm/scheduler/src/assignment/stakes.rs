//! States what each side of a split would have: see [`Stakes`].

use cib_model::{INFINITY, Role};
use crm_graph::{NodeSet, Stake, Stakes};

use super::Assigned;
use crate::base::{ActionFlags, ActionIx, NodeIx, NodeKind, Rsc, RscFlags, RscIx, Variant, task};

impl Assigned {
    /// The nodes that could take each service. Call this before the assignment, which narrows them to the chosen ones.
    pub(super) fn possible_hosts(&self) -> Vec<(RscIx, NodeSet)> {
        let members = self.members();
        let mut all = Vec::new();
        for &top in &self.top {
            let leader = self.leading_primitive(top);
            let is_unwanted = self[leader].any(RscFlags::FENCE_DEVICE | RscFlags::REMOVED);
            if !is_unwanted && !self.is_disabled(leader) {
                all.push((top, set_of(&members, |node| self.may_serve(top, leader, node))));
            }
        }
        all
    }

    /// Call this once the actions are ordered, so that it is known which starts are blocked.
    pub(crate) fn stakes(&self) -> Stakes {
        let members = self.members();
        let name = |node: &NodeIx| (self[*node].name.to_string(), 0);
        let mut stakes = Stakes {
            nodes: members.iter().map(name).collect(),
            has_priority_delay: self.config.priority_fencing_ms > 0,
            ..Stakes::default()
        };

        for &(top, hosts) in &self.hosts {
            let is_promotable = self[top].variant == Variant::Clone && self.is_promotable(top);
            let leader = self.leading_primitive(top);
            let serves = |node: NodeIx| match self[top].variant {
                Variant::Clone => is_promotable && self.is_promoted_on(top, node),
                _ => self.final_node(&self[leader]) == Some(node),
            };

            let promotable = is_promotable.then(|| self[leader].def.id.to_string());
            let stake = Stake { promotable, hosts, serving: set_of(&members, serves) };
            *stakes.services.entry(stake).or_default() += 1;
        }

        // As for `priority-fencing-delay`, a promoted instance counts one more.
        for rsc in self.rscs.iter().filter(|rsc| rsc.children.is_empty() && rsc.priority != 0) {
            let host = members.iter().position(|node| self.final_node(rsc) == Some(*node));
            if let Some((_, sum)) = host.map(|position| &mut stakes.nodes[position]) {
                let bonus = i32::from(rsc.next_role == Role::Promoted);
                *sum = sum.saturating_add(rsc.priority).saturating_add(bonus);
            }
        }
        stakes
    }

    /// Where a primitive runs once the plan is complete. One whose start is blocked runs nowhere, and the next plan may
    /// assign it to another node.
    fn final_node(&self, primitive: &Rsc) -> Option<NodeIx> {
        let is_blocked_start = |action: &ActionIx| {
            let action = &self[*action];
            action.task == task::START
                && !action.is(ActionFlags::OPTIONAL)
                && !action.is(ActionFlags::RUNNABLE)
        };
        if primitive.actions.iter().any(is_blocked_start) {
            return None;
        }
        primitive.assigned_node()
    }

    fn members(&self) -> Vec<NodeIx> {
        let all = self.node_order.iter().copied();
        all.filter(|node| self[*node].kind == NodeKind::Cluster).collect()
    }

    /// The primitive whose node the rest of a service follows.
    fn leading_primitive(&self, rsc: RscIx) -> RscIx {
        let resource = &self[rsc];
        let first = match resource.variant {
            Variant::Bundle => resource.bundle.replicas.first().map(|replica| replica.container),
            _ => resource.children.first().copied(),
        };
        first.map_or(rsc, |child| self.leading_primitive(child))
    }

    fn may_serve(&self, top: RscIx, leader: RscIx, node: NodeIx) -> bool {
        if self[top].variant != Variant::Clone {
            return self.may_run(leader, node);
        }

        let bars_promotion = |at: &usize| {
            let location = &self.locations[*at];
            location.role == Role::Promoted
                && location
                    .nodes
                    .iter()
                    .any(|(banned, score)| *banned == node && *score <= -INFINITY)
        };
        let mut instances = self[top].children.iter();
        instances.any(|instance| self.may_run(self.leading_primitive(*instance), node))
            && !self.constraints_of(top).locations.iter().any(bars_promotion)
    }

    fn may_run(&self, rsc: RscIx, node: NodeIx) -> bool {
        let resource = &self[rsc];
        if !resource.is(RscFlags::MANAGED) {
            return resource.active.contains(&node);
        }
        resource.allowed.score(node).is_some_and(|score| self.available_at(node, score))
    }

    fn is_promoted_on(&self, clone: RscIx, node: NodeIx) -> bool {
        let mut instances =
            self[clone].children.iter().map(|one| &self[self.leading_primitive(*one)]);
        instances.any(|one| one.next_role == Role::Promoted && one.assigned_node() == Some(node))
    }
}

fn set_of(members: &[NodeIx], is_in: impl Fn(NodeIx) -> bool) -> NodeSet {
    let mut set = NodeSet::default();
    for (position, node) in members.iter().enumerate() {
        if is_in(*node) {
            set.insert(position);
        }
    }
    set
}
