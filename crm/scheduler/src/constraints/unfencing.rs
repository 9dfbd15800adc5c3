//! Nodes that could not be unfenced.

use cib_model::INFINITY;
use crm_graph::UNFENCING_FAILED;

use super::Constrained;
use crate::base::{NodeIx, RscFlags, RscIx};
use crate::reasons::Reason;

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

    pub(crate) fn has_failed_unfencing(&self, node: NodeIx) -> bool {
        self.config.unfencing && self.attr(node, UNFENCING_FAILED).is_some()
    }

    /// Whether a primitive starts only after its node has been unfenced.
    pub(crate) fn waits_for_unfencing(&self, rsc: RscIx) -> bool {
        let is_device = self[rsc].is(RscFlags::FENCE_DEVICE) && self.config.unfencing;
        is_device || self[rsc].is(RscFlags::NEEDS_UNFENCING)
    }
}
