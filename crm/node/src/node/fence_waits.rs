//! Tells all members what the fences that this node coordinates are waiting for.

use std::collections::BTreeMap;

use crm_fencer::{Awaited, FenceWait};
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
        let observed = Observed { prefix: fence_waits::ATTRIBUTE, private: true, values };
        if !self.observations.contains(&observed) {
            self.observed(vec![observed]);
        }
    }

    pub(super) fn fence_waits(&self) -> Vec<FenceWait> {
        let members = self.names_of(&self.view.members);
        let values =
            members.iter().filter_map(|name| self.attributes.get(name, fence_waits::ATTRIBUTE));
        values.flat_map(fence_waits::decode).collect()
    }
}
