//! Nodes that were not unfenced before their probes.

use cib_model::INFINITY;
use crm_graph::{NODE_UNFENCED, UNFENCING_FAILED};

use super::Constrained;
use crate::base::{NodeIx, Reason, RscFlags, RscIx};

impl Constrained {
    /// Keeps resources off such nodes, so that they run elsewhere, and tries the unfencing again.
    pub(super) fn avoid_failed_unfencing(&mut self) {
        for node in self.node_order.clone() {
            if !self.has_failed_unfencing(node) {
                continue;
            }
            for rsc in (0..self.rscs.len()).map(|at| RscIx(at as u32)) {
                if self.is_primitive(rsc) && self.waits_for_unfencing(rsc) {
                    let banned = self.banned_with(rsc);
                    self.resource_location(banned, Some(node), -INFINITY, Reason::UnfencingFailed);
                }
            }
            self.trigger_unfencing(None, Some(node), "the last attempt failed");
        }
    }

    /// A probe calls for the unfencing of its node, but goes ahead without quorum. A spare node would then stay
    /// without access to the disks, and so could not fence the others.
    pub(super) fn catch_up_on_unfencing(&mut self) {
        if !self.config.production_mode || !self.config.unfencing {
            return;
        }

        for node in self.node_order.clone() {
            if self.is_unfenced(node) || self[node].maintenance || self.is_remote_kind(node) {
                continue;
            }
            let was_probed = (0..self.rscs.len()).map(|at| RscIx(at as u32)).any(|rsc| {
                self[rsc].is(RscFlags::MANAGED)
                    && self[rsc].is_known_on(node)
                    && self.waits_for_unfencing(rsc)
            });
            if was_probed {
                self.trigger_unfencing(None, Some(node), "it was probed without being unfenced");
            }
        }
    }

    pub(crate) fn is_unfenced(&self, node: NodeIx) -> bool {
        self.attr(node, NODE_UNFENCED).is_some_and(|since| since != "0")
    }

    pub(crate) fn has_failed_unfencing(&self, node: NodeIx) -> bool {
        self.config.unfencing && self.attr(node, UNFENCING_FAILED).is_some()
    }

    /// Whether a primitive starts only after its node has been unfenced.
    pub(crate) fn waits_for_unfencing(&self, rsc: RscIx) -> bool {
        let is_device = self[rsc].is(RscFlags::FENCE_DEVICE) && self.config.unfencing;
        is_device || self[rsc].is(RscFlags::NEEDS_UNFENCING)
    }
}
