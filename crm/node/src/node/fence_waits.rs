//! Tells all members what the fences that this node coordinates are waiting for.

use std::collections::BTreeMap;

use crm_fencer::{Awaited, FenceWait};
use crm_graph::FENCE_RECALLED;
use crm_procedures::fence_waits;

use super::Node;
use crate::Observed;

impl Node {
    pub(super) fn observe_fence_waits(&mut self) {
        let mut all = self.fencer.waits();
        for (target, at) in self.controller.postponed_fences() {
            all.push((target, Awaited::Repetition, Some(at)));
        }
        for (node, reset_by) in self.watchdogs.awaited() {
            let name = self.setup.nodes.get(&node);
            all.extend(name.map(|name| (name.as_str(), Awaited::Watchdog, Some(reset_by))));
        }

        let mut waits = Vec::new();
        for (target, awaited, until) in all {
            let until_ms = until.map(|until| self.wall_ms(until));
            waits.push(FenceWait { target: target.to_owned(), awaited, until_ms });
        }

        let values =
            BTreeMap::from_iter(fence_waits::encode(&waits).map(|text| (String::new(), text)));
        self.observe_if_changed(Observed { prefix: fence_waits::ATTRIBUTE, private: true, values });
    }

    /// The DC holds back starts on this node while its fence is recalled. The attribute lets the scheduler choose
    /// another node instead.
    pub(super) fn observe_recalled_fence(&mut self) {
        let is_own_recall =
            |wait: &FenceWait| wait.target == self.name() && wait.awaited == Awaited::SentCommand;

        let mut values = BTreeMap::new();
        if self.fence_waits().iter().any(is_own_recall) {
            values.insert(String::new(), "true".to_owned());
        }
        self.observe_if_changed(Observed { prefix: FENCE_RECALLED, private: false, values });
    }

    fn observe_if_changed(&mut self, observed: Observed) {
        if !self.observations.contains(&observed) {
            self.observed(vec![observed]);
        }
    }

    pub(super) fn fence_waits(&self) -> Vec<FenceWait> {
        let members = self.view.members.iter().filter_map(|id| self.setup.nodes.get(id));
        let values = members.filter_map(|name| self.attributes.get(name, fence_waits::ATTRIBUTE));
        values.flat_map(fence_waits::decode).collect()
    }
}
