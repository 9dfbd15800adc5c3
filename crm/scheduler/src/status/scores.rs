//! The scores of resources on nodes.

use cib_model::{INFINITY, Role};

use super::Status;
use crate::base::{Node, NodeIx, Probe, Reason, RscFlags, RscIx, Slot, Table};

impl Status {
    /// Adds to the scores of a resource and its parts, on one node or on all.
    pub(crate) fn resource_location(
        &mut self,
        rsc: RscIx,
        node: Option<NodeIx>,
        score: i32,
        why: Reason,
    ) {
        match node {
            Some(node) => self.node_score(rsc, node, score, &why),
            None => {
                for at in 0..self.node_order.len() {
                    self.node_score(rsc, self.node_order[at], score, &why);
                }
                if score == -INFINITY {
                    self[rsc].assigned = None;
                }
            }
        }
    }

    fn node_score(&mut self, rsc: RscIx, node: NodeIx, score: i32, why: &Reason) {
        for at in 0..self[rsc].children.len() {
            let child = self[rsc].children[at];
            self.node_score(child, node, score, why);
        }
        let base = self[node].base;
        let row = &mut self[rsc].allowed;
        if row.get(node).is_none() {
            row.insert(node, base);
        }
        row.add(node, score);
        if score != 0 {
            self.note_score(rsc, node, score, why);
        }
    }

    /// Records the origin of a score that has been added, if the plan keeps origins.
    pub(crate) fn note_score(&mut self, rsc: RscIx, node: NodeIx, score: i32, why: &Reason) {
        if self.config.keep_origins {
            self[rsc].allowed.note(node, score, why.clone());
        }
    }

    /// Records why a resource and its parts are stopped or blocked regardless of their scores, if the plan keeps
    /// origins.
    pub(crate) fn note_veto(&mut self, rsc: RscIx, why: &Reason) {
        if !self.config.keep_origins {
            return;
        }
        self[rsc].vetoes.push(why.clone());
        for child in self[rsc].children.clone() {
            self.note_veto(child, why);
        }
    }

    /// Makes a resource stop, whatever its scores are.
    pub(super) fn keep_stopped(&mut self, rsc: RscIx, why: &Reason) {
        self.set_next_role(rsc, Role::Stopped);
        self.note_veto(rsc, why);
    }

    /// Allows a resource and its parts on all nodes, except those where it is never probed.
    pub(super) fn allow_everywhere(&mut self, rsc: RscIx) {
        let slot = |node: &Node| Slot { present: node.base.probe != Probe::Never, ..node.base };
        let row = self.nodes.iter().map(slot).collect();
        self.allow_also(rsc, &row);
    }

    fn allow_also(&mut self, rsc: RscIx, row: &Table) {
        if self[rsc].is(RscFlags::EXCLUSIVE_PROBES) {
            return;
        }
        for at in 0..self[rsc].children.len() {
            self.allow_also(self[rsc].children[at], row);
        }
        self[rsc].allowed.add_missing(row);
    }

    /// A row of all nodes with their initial scores.
    pub(crate) fn base_row(&self) -> Table {
        self.nodes.iter().map(|node| node.base).collect()
    }

    /// Replaces the scores of a resource, but not of its parts, by bans from all nodes.
    pub(super) fn ban_from_all(&mut self, rsc: RscIx, why: &Reason) {
        let row = self.nodes.iter().map(|node| Slot { score: -INFINITY, ..node.base }).collect();
        self[rsc].allowed.overwrite(row);
        for at in 0..self.node_order.len() {
            self.note_score(rsc, self.node_order[at], -INFINITY, why);
        }
    }
}
