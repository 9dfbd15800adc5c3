//! Pairs the instances of two clones or bundles.

use cib_model::Role;

use super::Assigned;
use crate::base::{NodeIx, RscFlags, RscIx};
use crate::status::Where;

impl Assigned {
    /// The parts of a collective resource that count as its instances.
    pub(crate) fn instances(&self, rsc: RscIx) -> Vec<RscIx> {
        if self.is_bundle(rsc) { self.containers(rsc) } else { self[rsc].children.clone() }
    }

    /// The instance of `rsc` on the same node as `with`.
    pub(crate) fn compatible_instance(
        &self,
        with: RscIx,
        rsc: RscIx,
        role: Role,
        current: bool,
        attr: Option<&str>,
    ) -> Option<RscIx> {
        let place = if current { Where::Current } else { Where::Assigned };
        let instances = self.instances(rsc);
        let on = |node: NodeIx| {
            instances.iter().copied().find(|i| self.instance_matches(*i, node, role, current, attr))
        };
        if let Some(node) = self.location(with, place) {
            return on(node);
        }
        self.sorted_nodes(&self[with].allowed, None).into_iter().find_map(on)
    }

    /// Whether an instance is on this node (or one with the same value of `attr`) and in this role.
    pub(super) fn instance_matches(
        &self,
        instance: RscIx,
        node: NodeIx,
        role: Role,
        current: bool,
        attr: Option<&str>,
    ) -> bool {
        if role != Role::Unknown && role != self.state(instance, current) {
            return false;
        }
        if self.flag_anywhere(instance, RscFlags::BLOCKED) {
            return false;
        }
        let place = if current { Where::Current } else { Where::Assigned };
        let Some(own) = self.location(instance, place) else { return false };
        match attr {
            Some(attr) => {
                let value = |n| self.coloc_attr(n, attr, Some(instance));
                match (value(own), value(node)) {
                    (Some(a), Some(b)) => a.eq_ignore_ascii_case(b),
                    (None, None) => true,
                    _ => false,
                }
            }
            None => own == node,
        }
    }

    /// The value of the node attribute that a colocation compares; within a bundle, the host's value.
    pub(super) fn coloc_attr(&self, node: NodeIx, attr: &str, rsc: Option<RscIx>) -> Option<&str> {
        if self.node_launcher(node).is_none() {
            return self.attr(node, attr);
        }
        let inside = rsc.is_some_and(|r| {
            self.is_bundle_node(node)
                && self.is_bundled(r)
                && self.bundled_clone(r) == Some(self.outermost(r))
        });
        let target = if inside {
            Some("host")
        } else {
            rsc.and_then(|r| self[r].meta.get("container-attribute-target"))
        };
        self.node_attr(node, attr, target, Where::Assigned)
    }
}
