//! Finds the addresses that follow a clone or bundle. In production mode, such an address stays with an instance
//! that serves, and leaves an instance before that is stopped.

use cib_model::{INFINITY, Role, known_agents};

use super::{Coloc, Constrained};
use crate::base::{ActionFlags, NodeIx, RscFlags, RscIx, task};

/// An address, or a group of addresses, that must run with any instance of a clone or bundle.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Follower {
    pub(crate) address: RscIx,
    pub(crate) clone: RscIx,
    /// The colocation, by its index.
    pub(crate) colocation: usize,
    /// Set by the assignment: the instance that serves on the address's node.
    pub(crate) instance: Option<RscIx>,
}

impl Constrained {
    pub(super) fn find_followers(&mut self) {
        if !self.config.production_mode {
            return;
        }

        for (colocation, coloc) in self.colocs.iter().enumerate() {
            if self.is_following(coloc) && !self.has_dependents(coloc.dependent) {
                let follower = Follower {
                    address: coloc.dependent,
                    clone: coloc.primary,
                    colocation,
                    instance: None,
                };
                self.followers.push(follower);
            }
        }
    }

    fn is_following(&self, coloc: &Coloc) -> bool {
        (self.is_clone(coloc.primary) || self.is_bundle(coloc.primary))
            && coloc.score >= INFINITY
            && &*coloc.attr == "#uname"
            && coloc.primary_role == Role::Unknown
            && self[coloc.dependent].parent.is_none()
            && self.is_address(coloc.dependent)
    }

    pub(super) fn is_address(&self, rsc: RscIx) -> bool {
        if self.is_group(rsc) {
            let members = &self[rsc].children;
            return !members.is_empty() && members.iter().all(|member| self.is_address(*member));
        }

        known_agents::of(&self[rsc].def).address_parameter().is_some()
    }

    /// Whether moving an address would move or restart something other than addresses.
    fn has_dependents(&self, address: RscIx) -> bool {
        let is_part = |rsc: RscIx| self.top_of(rsc, true) == address;
        let is_colocated = self
            .colocs
            .iter()
            .any(|coloc| is_part(coloc.primary) && !self.is_address(coloc.dependent));
        let is_ordered = self.orderings.iter().any(|order| {
            order.rsc1.is_some_and(is_part)
                && order.key1.is_some_and(|(name, _)| name.uncompleted() == task::START)
                && order.rsc2.is_some_and(|then| !self.is_address(then))
        });
        is_colocated || is_ordered
    }

    /// The instances of a clone, or the containers of a bundle.
    pub(crate) fn instances_of(&self, clone: RscIx) -> Vec<RscIx> {
        if self.is_bundle(clone) { self.containers(clone) } else { self[clone].children.clone() }
    }

    /// The node on which an instance serves, and will go on serving. The instance must have been assigned.
    pub(crate) fn serving_node(&self, instance: RscIx) -> Option<NodeIx> {
        let mut parts = self[instance].children.clone();
        if parts.is_empty() {
            parts.push(instance);
        }
        let node = self.current_node(parts[0])?;

        parts.extend(self.inside(instance));
        let is_proven = !self.is_unproven(instance, node);
        (is_proven && parts.iter().all(|part| self.keeps_running(*part))).then_some(node)
    }

    fn keeps_running(&self, rsc: RscIx) -> bool {
        let [node] = self[rsc].active[..] else { return false };
        let is_change = |name| name == task::START || name == task::STOP;
        let mut actions = self[rsc].actions.iter().map(|action| &self[*action]);
        let restarts =
            actions.any(|action| is_change(action.task) && !action.is(ActionFlags::OPTIONAL));

        self[rsc].assigned_node() == Some(node)
            && !self[node].unclean
            && !self[rsc].any(RscFlags::FAILED | RscFlags::BLOCKED | RscFlags::START_PENDING)
            && !self[rsc].pending_action.is_some_and(is_change)
            && !restarts
    }
}
