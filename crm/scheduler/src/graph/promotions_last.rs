//! Orders promotions after everything that reveals or stops an instance whose role is unknown.
//!
//! `probe_on` does this for probes that can run at once. Other probes need an unfencing, a connection or a guest's
//! machine, which may itself be ordered after the promotion. Only the finished graph shows whether it is.

use std::collections::BTreeMap;

use crm_graph::ActionKind;

use super::Graph;
use crate::base::{ActionIx, RscIx, task};

impl Graph<'_> {
    pub(super) fn probe_before_promoting(&mut self) {
        let mut promotions: BTreeMap<RscIx, Vec<u32>> = BTreeMap::new();
        for synapse in
            self.transition.synapses.iter().filter(|s| s.action.kind == ActionKind::Resource)
        {
            let action = &self[ActionIx::of(&synapse.action)];
            if let Some(rsc) = action.rsc.filter(|_| action.task == task::PROMOTE) {
                promotions.entry(self.outermost(rsc)).or_default().push(synapse.action.id);
            }
        }
        let mut doable = None;
        for (clone, promotions) in promotions {
            let mut firsts = self.prerequisites_of_promotion(clone);
            // An action that will never run must not block a failover.
            firsts.retain(|id| doable.get_or_insert_with(|| self.transition.doable()).contains(id));
            if !firsts.is_empty() {
                promotions.into_iter().for_each(|id| self.order_unless_cyclic(&firsts, id));
            }
        }
    }

    fn prerequisites_of_promotion(&self, clone: RscIx) -> Vec<u32> {
        let mut firsts = self.probes(clone);
        let Some(instance) = self[clone].children.first() else { return firsts };
        for node in self.node_order.iter() {
            // A guest that is stopped or about to stop is not probed.
            if let Some(machine) = self.node_launcher(*node)
                && !self.known_to_any(clone, *node)
                && self.any_probe_is_due(*instance, *node)
            {
                firsts.extend(self.probes(machine));
                firsts.extend(self.operations((machine, task::STOP)));
            }
        }
        firsts
    }

    /// Leaves out fenced guest nodes: nothing runs there, and connecting may take until the timeout.
    fn probes(&self, rsc: RscIx) -> Vec<u32> {
        let mut monitors = self.operations((rsc, task::MONITOR));
        monitors.retain(|id| {
            let action = &self[ActionIx::numbered(*id)];
            action.interval == 0
                && action.node.is_none_or(|node| !self[node].remote_fenced || self[node].connected)
        });
        monitors
    }
}
