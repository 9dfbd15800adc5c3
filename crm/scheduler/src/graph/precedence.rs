//! Finds the one of two nodes that should lose a split.

use cib_model::Str;
use crm_graph::Yielding;

use super::Graph;
use crate::base::{NodeIx, NodeKind, RscFlags, RscIx};

impl Graph<'_> {
    pub(super) fn yielding(&self) -> Option<(Str, Yielding)> {
        let members =
            self.node_order.iter().copied().filter(|node| self[*node].kind == NodeKind::Cluster);
        let members: Vec<NodeIx> = members.take(3).collect();
        let &[a, b] = &members[..] else { return None };

        let may_serve = |node| self.top.iter().any(|rsc| self.may_serve(*rsc, node));
        let (node, why) = match (may_serve(a), may_serve(b)) {
            (false, true) => (a, Yielding::Unable),
            (true, false) => (b, Yielding::Unable),
            _ if self.config.priority_fencing_ms == 0 => return None,
            _ if self[a].priority < self[b].priority => (a, Yielding::LowerPriority),
            _ if self[b].priority < self[a].priority => (b, Yielding::LowerPriority),
            _ => return None,
        };
        Some((self[node].name.clone(), why))
    }

    /// Whether a part of the resource would run on the node if that were the only one.
    fn may_serve(&self, rsc: RscIx, node: NodeIx) -> bool {
        let resource = &self[rsc];
        if !resource.children.is_empty() {
            return resource.children.iter().any(|child| self.may_serve(*child, node));
        }
        if resource.is(RscFlags::FENCE_DEVICE) {
            return false;
        }
        if !resource.is(RscFlags::MANAGED) {
            return resource.active.contains(&node);
        }
        resource.allowed.score(node).is_some_and(|score| self.available_at(node, score))
    }
}
