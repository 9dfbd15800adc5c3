//! Tells all members what the fences that this node coordinates are waiting for.

use std::collections::BTreeMap;
use std::time::Duration;

use crm_fencer::{Awaited, FenceWait, POWER_OFF_TIME};
use crm_graph::FENCE_RECALLED;
use crm_procedures::fence_waits;
use membership_base::Instant;

use super::Node;
use crate::Observed;

/// The last recalled fence of each node. Its operation ends with its coordinator, or if the target's daemon restarts, but
/// the power may still drop. So every member repeats the wait until its time is over.
#[derive(Default)]
pub(super) struct Recalls(BTreeMap<String, Recall>);

struct Recall {
    /// The end by the coordinator's clock, which also tells one recall from the next.
    until_ms: u64,
    /// `None` once it is over.
    ends_at: Option<Instant>,
}

impl Recalls {
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.0.values().filter_map(|recall| recall.ends_at).min()
    }

    fn note(&mut self, now: Instant, wall_ms: u64, wait: FenceWait) {
        let FenceWait { target, awaited: Awaited::SentCommand, until_ms: Some(until_ms) } = wait
        else {
            return;
        };
        if self.0.get(&target).is_none_or(|known| known.until_ms < until_ms) {
            let left = Duration::from_millis(until_ms.saturating_sub(wall_ms)).min(POWER_OFF_TIME);
            self.0.insert(target, Recall { until_ms, ends_at: Some(now + left) });
        }
    }
}

impl Node {
    /// The waits for recalled commands that this node repeats.
    fn repeated_waits(&mut self, now: Instant) -> Vec<FenceWait> {
        let wall_ms = self.wall_ms(now);
        for wait in self.fence_waits() {
            self.recalls.note(now, wall_ms, wait);
        }
        if self.recalls.deadline().is_none() {
            return Vec::new();
        }

        let members = self.names_of(&self.view.members);
        let fenced = self.controller.fenced_nodes();
        let mut waits = Vec::new();
        for (target, recall) in &mut self.recalls.0 {
            let is_fenced = fenced.contains(&(target.clone(), None));
            if is_fenced || recall.ends_at.is_some_and(|at| at <= now) {
                recall.ends_at = None;
            }
            if recall.ends_at.is_some() && members.contains(target) {
                let until_ms = Some(recall.until_ms);
                waits.push(FenceWait {
                    target: target.clone(),
                    awaited: Awaited::SentCommand,
                    until_ms,
                });
            }
        }
        waits
    }

    pub(super) fn observe_fence_waits(&mut self, now: Instant) {
        let repeated = self.repeated_waits(now);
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
        waits.extend(repeated);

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

    pub(super) fn fence_waits(&self) -> Vec<FenceWait> {
        let members = self.view.members.iter().filter_map(|id| self.setup.nodes.get(id));
        let values = members.filter_map(|name| self.attributes.get(name, fence_waits::ATTRIBUTE));
        fence_waits::decode(values)
    }
}
