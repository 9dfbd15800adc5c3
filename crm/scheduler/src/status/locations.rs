//! Current and planned locations and roles of resources.

use cib_model::Role;
use smallvec::SmallVec;

use super::Status;
use crate::base::{NodeIx, RscFlags, RscIx, Variant};

/// Nodes of a resource or of its parts: usually one.
pub(crate) type Places = SmallVec<[NodeIx; 4]>;

/// Selects which of a resource's nodes to query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Where {
    Current,
    CurrentOrPending,
    Assigned,
}

impl Status {
    /// The current or the intended role. A collective resource has the highest role of its parts.
    pub(crate) fn state(&self, rsc: RscIx, current: bool) -> Role {
        let r = &self[rsc];
        match r.variant {
            Variant::Primitive => {
                if current {
                    r.orig_role
                } else {
                    r.next_role
                }
            }
            Variant::Group | Variant::Clone => {
                r.children.iter().map(|c| self.state(*c, current)).max().unwrap_or(Role::Unknown)
            }
            Variant::Bundle => Role::Unknown,
        }
    }

    /// Whether all parts are active, or any. Clean offline nodes do not count.
    pub(crate) fn is_active(&self, rsc: RscIx, all: bool) -> bool {
        let r = &self[rsc];
        match r.variant {
            Variant::Primitive => r.active.iter().any(|n| {
                let node = &self[*n];
                node.unclean || node.online || !r.is(RscFlags::MANAGED)
            }),
            Variant::Group => {
                let mut parts = r.children.iter().map(|c| self.is_active(*c, all));
                if all { parts.all(|a| a) } else { parts.any(|a| a) }
            }
            Variant::Clone => {
                let mut parts = r.children.iter().map(|c| self.is_active(*c, all));
                if all { parts.all(|a| a) } else { parts.any(|a| a) }
            }
            Variant::Bundle => self.is_bundle_active(rsc, all),
        }
    }

    fn is_bundle_active(&self, rsc: RscIx, all: bool) -> bool {
        for replica in &self[rsc].bundle.replicas {
            let parts = [replica.ip, replica.child, Some(replica.container), replica.remote];
            for part in parts.into_iter().flatten() {
                if self.is_active(part, all) != all {
                    return !all;
                }
            }
        }
        all
    }

    /// Adds all nodes of a resource and its parts, each once.
    pub(crate) fn locations_of(&self, rsc: RscIx, place: Where, into: &mut Places) {
        let r = &self[rsc];
        let mut add = |node: NodeIx| {
            if !into.contains(&node) {
                into.push(node);
            }
        };
        if !r.children.is_empty() {
            for child in &r.children {
                self.locations_of(*child, place, into);
            }
            return;
        }
        match place {
            Where::Current => r.active.iter().copied().for_each(add),
            Where::CurrentOrPending => {
                r.active.iter().copied().for_each(&mut add);
                r.pending_node.into_iter().for_each(add);
            }
            Where::Assigned => r.assigned_node().into_iter().for_each(add),
        }
    }

    /// The node of a resource, if all its parts are on the same one.
    pub(crate) fn location(&self, rsc: RscIx, place: Where) -> Option<NodeIx> {
        let mut nodes = Places::new();
        self.locations_of(rsc, place, &mut nodes);
        if nodes.len() == 1 { Some(nodes[0]) } else { None }
    }

    /// The current node of a resource, which is one of several if it is active more than once, with
    /// the number of all its nodes and of the clean ones among them.
    pub(crate) fn active_node(&self, rsc: RscIx) -> (Option<NodeIx>, u32, u32) {
        let mut nodes = Places::new();
        let mut owner = rsc;
        if self.is_bundle(rsc) {
            let containers = self[rsc].bundle.replicas.iter().map(|r| r.container);
            let active: Vec<RscIx> = containers.filter(|c| !self[*c].active.is_empty()).collect();
            match active[..] {
                [] => return (None, 0, 0),
                [one] => {
                    owner = one;
                    nodes.extend_from_slice(&self[one].active);
                }
                _ => {
                    for container in active {
                        for node in &self[container].active {
                            if !nodes.contains(node) {
                                nodes.push(*node);
                            }
                        }
                    }
                }
            }
        } else {
            nodes.extend_from_slice(&self[rsc].active);
        }
        let r = &self[owner];
        let clean = |n: NodeIx| self[n].online && !self[n].unclean;
        let mut chosen: Option<NodeIx> = None;
        let mut happy = 0;
        for node in &nodes {
            happy += u32::from(clean(*node));
            if let Some(source) = r.partial_source {
                if source == *node {
                    chosen = Some(*node);
                }
            } else if !r.is(RscFlags::NEEDS_FENCING)
                && clean(*node)
                && chosen.is_none_or(|c| !clean(c))
            {
                chosen = Some(*node);
            }
            if chosen.is_none() {
                chosen = Some(*node);
            }
        }
        (chosen, nodes.len() as u32, happy)
    }

    pub(crate) fn current_node(&self, rsc: RscIx) -> Option<NodeIx> {
        // A shortcut for the common case.
        if let [one] = self[rsc].active[..]
            && !self.is_bundle(rsc)
        {
            return Some(one);
        }
        self.active_node(rsc).0
    }

    pub(crate) fn set_next_role(&mut self, rsc: RscIx, role: Role) {
        self[rsc].next_role = role;
    }
}
