//! Diagnostic notes about scores and capacities, if enabled by the flags.

use cib_model::numeric_cmp;

use super::Assigned;
use crate::base::{NodeIx, RscFlags, RscIx};
use crate::notes::Note;
use crate::status::Where;

impl Assigned {
    /// Notes the scores of a resource and its parts.
    pub(crate) fn show_scores(&mut self, rsc: RscIx, step: &str) {
        if !self.config.show_scores || self[rsc].is(RscFlags::REMOVED) {
            return;
        }
        let mut nodes: Vec<NodeIx> = self[rsc].allowed.nodes().collect();
        nodes.sort_by(|a, b| numeric_cmp(&self[*a].name, &self[*b].name));
        for node in nodes {
            let note = Note::Score {
                step: format!("pcmk__{step}_assign"),
                resource: self[rsc].id.clone(),
                node: self[node].name.clone(),
                score: self[rsc].allowed.score(node).unwrap_or(0),
            };
            self.notes.push(note);
        }
        for child in self[rsc].children.clone() {
            self.show_scores(child, step);
        }
    }

    pub(super) fn show_promotion(&mut self, instance: RscIx) {
        if !self.config.show_scores {
            return;
        }
        let note = crate::Note::Promotion {
            resource: self[instance].id.clone(),
            node: self.location(instance, Where::Assigned).map(|n| self[n].name.clone()),
            score: self[instance].promotion_priority,
        };
        self.notes.push(note);
    }

    /// Notes the capacities of nodes. Guest nodes have none of their own.
    pub(super) fn show_capacities(&mut self, when: &'static str) {
        if !self.config.show_utilization {
            return;
        }
        for node in self.node_order.clone() {
            if !self.is_guest(node) {
                let (node, amounts) = (&self[node].name, &self.loads[node.at()].free);
                let (node, amounts) = (node.clone(), amounts.clone());
                self.notes.push(Note::Capacity { when, node, amounts });
            }
        }
    }

    /// Notes the capacity that a resource uses on its node.
    pub(super) fn show_use(&mut self, rsc: RscIx, node: NodeIx) {
        if self.config.show_utilization {
            let note = Note::Utilization {
                step: "pcmk__assign_resource",
                resource: self[rsc].id.clone(),
                node: self[node].name.clone(),
                amounts: self[rsc].utilization.clone(),
            };
            self.notes.push(note);
        }
    }
}
