//! A node that has rejoined during its fence may still lose its power, so the DC holds back its starts and promotions.

use std::collections::BTreeMap;

use cib_model::Str;
use crm_graph::FENCE_RECALLED;

use super::Reports;
use crate::base::{NodeIx, RscFlags, RscIx};
use crate::constraints::Constrained;

impl Constrained {
    /// Those nodes, each with the reason to avoid it.
    fn recalled_nodes(&self) -> Vec<(NodeIx, Str)> {
        let mut found = Vec::new();
        for node in self.node_order.iter().copied() {
            if self[node].online && self.attr(node, FENCE_RECALLED).is_some() {
                let name = &self[node].name;
                let text =
                    format!("{name} rejoined during its fence, and may still lose its power");
                found.push((node, text.as_str().into()));
            }
        }
        found
    }

    /// Adds a report for each resource that might be started on such a node. A unit that runs there completely gets
    /// none, and stays.
    pub(super) fn report_recalled_fences(&self, reports: &mut BTreeMap<RscIx, Reports>) {
        for (node, text) in self.recalled_nodes() {
            let replicas = self.top.iter().flat_map(|rsc| &self[*rsc].bundle.replicas);
            let containers = replicas.map(|replica| replica.container);

            for rsc in self.reportable_primitives().chain(containers) {
                if self.may_be_started_on(rsc, node) {
                    let must_leave = self[rsc].pending_stops.contains(&node);
                    reports.entry(rsc).or_default().push((node, must_leave, text.clone()));
                }
            }
        }
    }

    /// An instance that such a node has only demoted keeps running there.
    pub(super) fn avoid_promotions_after_recalls(&mut self) {
        let recalled = self.recalled_nodes().into_iter();
        let reports = Reports::from_iter(recalled.map(|(node, text)| (node, true, text)));
        if reports.is_empty() {
            return;
        }

        for rsc in self.top.clone() {
            if self.is_promotable(self.bundled_clone(rsc).unwrap_or(rsc)) {
                self.avoid_promotions(rsc, &reports);
            }
        }
    }

    fn may_be_started_on(&self, rsc: RscIx, node: NodeIx) -> bool {
        let resource = &self[rsc];
        let is_allowed = resource.allowed.get(node).is_some_and(|slot| slot.score >= 0);
        let keeps_running = self.works_on(rsc, node) && !resource.pending_stops.contains(&node);
        is_allowed
            && resource.is(RscFlags::MANAGED)
            && !self.is_disabled(rsc)
            && !self.follows_disabled_member(rsc)
            && !keeps_running
    }

    fn follows_disabled_member(&self, rsc: RscIx) -> bool {
        let Some(group) = self[rsc].parent.filter(|parent| self.is_group(*parent)) else {
            return false;
        };
        let mut earlier = self[group].children.iter().take_while(|member| **member != rsc);
        earlier.any(|member| self.is_disabled(*member))
    }
}
