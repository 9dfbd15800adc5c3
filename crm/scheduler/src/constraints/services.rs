//! Lets a service of an application that cannot start on a node take its storage and its neighbours elsewhere.
//!
//! Failures ban a bundle's container, while colocations look at the bundle. So in Pacemaker, a bundle stays stopped
//! beside the file system that it follows.

use std::collections::BTreeSet;

use cib_model::{INFINITY, not_ready};

use super::{Coloc, Constrained};
use crate::base::{NodeIx, Reason, RscIx};
use crate::status::is_service;

impl Constrained {
    /// Call once failures have banned the containers.
    pub(super) fn ban_failed_services(&mut self) {
        // A deployment undoes a version that does not start, and needs the storage to stay meanwhile.
        if !self.config.production_mode || self.model.has_procedure {
            return;
        }

        for bundle in self.top.clone() {
            if !self.is_bundle(bundle) || !is_service(&self[bundle].def) {
                continue;
            }
            let [container] = self.containers(bundle)[..] else { continue };

            let is_allowed =
                |rsc: RscIx, node| self[rsc].allowed.get(node).is_some_and(|slot| slot.score >= 0);
            let mut failed = self.node_order.to_vec();
            failed.retain(|node| {
                self[*node].has_failures
                    && is_allowed(bundle, *node)
                    && !is_allowed(container, *node)
            });

            // A service that is broken itself would drag the working ones from node to node.
            if !failed.is_empty() && self.would_interrupt_others(bundle) {
                failed.retain(|node| self.is_not_ready(container, *node));
            }
            for node in failed {
                self.resource_location(bundle, Some(node), -INFINITY, Reason::MigrationThreshold);
            }
        }
    }

    /// Whether a container has failed on a node only because that host lacks something, such as its engine.
    fn is_not_ready(&self, container: RscIx, node: NodeIx) -> bool {
        self.attr(node, &format!("{}{}", not_ready::ATTRIBUTE, self[container].id)).is_some()
    }

    /// Whether anything that runs, apart from a service's storage and addresses, would move with it.
    fn would_interrupt_others(&self, service: RscIx) -> bool {
        let is_mandatory = |coloc: &&Coloc| coloc.score >= INFINITY;

        let mut followed = BTreeSet::from([service]);
        let mut open = vec![service];
        while let Some(rsc) = open.pop() {
            let own = self.constraints_of(rsc).this_with.iter().map(|at| &self.colocs[*at]);
            let primaries = own.filter(is_mandatory).map(|coloc| self.outermost(coloc.primary));
            open.extend(primaries.filter(|primary| followed.insert(*primary)));
        }

        let mut others =
            Vec::from_iter(followed.iter().copied().filter(|rsc| self.is_bundle(*rsc)));
        for coloc in self.colocs.iter().filter(is_mandatory) {
            let dependent = self.outermost(coloc.dependent);
            if followed.contains(&self.outermost(coloc.primary))
                && !followed.contains(&dependent)
                && !self.is_address(dependent)
            {
                others.push(dependent);
            }
        }
        others.into_iter().any(|rsc| rsc != service && !self[rsc].active.is_empty())
    }
}
