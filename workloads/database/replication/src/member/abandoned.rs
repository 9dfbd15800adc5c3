//! Continues without the nodes that an operator has declared to be gone for good.
//!
//! That declaration accepts the loss of the commits that only they have. It applies only while the record names such
//! a node, so it waives nothing in later failures.

use std::collections::BTreeSet;

use super::{Member, Shared, View};
use crate::election::{self, Obstacle};
use crate::{Reports, Role, State};

impl Member {
    /// Names the abandoned nodes, except those whose names new nodes have taken.
    pub fn set_abandoned(&mut self, nodes: BTreeSet<String>) {
        self.abandoned = nodes;
    }

    pub(super) fn has_promotable_survivor(&self, reports: &Reports) -> bool {
        reports.keys().any(|node| self.policy.members.may_lead(node))
    }

    /// Whether the election waits only for abandoned nodes, and no other survivor has more of the log.
    pub(super) fn is_best_survivor(&self, view: View<'_>) -> bool {
        let Some(Shared { record: Some(record), reports }) = view.shared else { return false };
        if self.office.wanted() == Role::Primary || !self.abandoned.contains(&record.primary) {
            return false;
        }

        let Err(Obstacle::NeedsAny(awaited) | Obstacle::NeedsAll(awaited)) =
            election::outlook(record, reports)
        else {
            return false;
        };
        // A server in crash recovery has yet to report its position.
        let is_complete = reports.values().all(|report| report.state != State::Starting);
        if !is_complete || !awaited.iter().all(|node| self.abandoned.contains(node)) {
            return false;
        }

        let members = &self.policy.members;
        let candidates = election::positions(record, reports, |node, report| {
            members.may_lead(node) && !report.has_lost_log
        });
        candidates.into_iter().max().is_some_and(|(_, node)| node == self.name)
    }
}
