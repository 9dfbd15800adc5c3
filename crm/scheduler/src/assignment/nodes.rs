//! Orders nodes by preference, and resources by priority.

use cib_model::INFINITY;

use super::Assigned;
use super::colocation::ScoreFlags;
use crate::base::{NodeIx, RscIx, Table, merge_sort};
use crate::status::Placement;

/// A node with the values that are compared most often.
#[derive(Clone, Copy)]
struct Candidate {
    node: NodeIx,
    score: i32,
    /// Number of resources assigned to the node.
    resources: i32,
}

impl Assigned {
    fn candidates(&self, table: &Table) -> impl Iterator<Item = Candidate> {
        table.iter().map(|(node, slot)| {
            let banned = slot.score == -INFINITY || !self.available(node);
            let score = if banned { -INFINITY } else { slot.score };
            Candidate { node, score, resources: self.loads[node.at()].resources }
        })
    }

    /// Nodes of a row, best first. `active` is preferred among equals.
    pub(super) fn sorted_nodes(&self, table: &Table, active: Option<NodeIx>) -> Vec<NodeIx> {
        let mut nodes: Vec<Candidate> = self.candidates(table).collect();
        merge_sort(&mut nodes, &mut |a, b| self.compare_nodes(a, b, active));
        nodes.into_iter().map(|candidate| candidate.node).collect()
    }

    /// The best node of a row. `active` is preferred among equals.
    pub(super) fn best_node(&self, table: &Table, active: Option<NodeIx>) -> Option<NodeIx> {
        // With several capacities the order is not transitive, so the result depends on the
        // algorithm: a sort, not a search for the maximum.
        if self.config.placement == Placement::Balanced {
            return self.sorted_nodes(table, active).first().copied();
        }
        let better = |best: Candidate, next: Candidate| {
            if self.compare_nodes(best, next, active) > 0 { next } else { best }
        };
        // Other criteria only break ties between nodes with the highest score.
        let highest = self.candidates(table).map(|candidate| candidate.score).max()?;
        let best = self.candidates(table).filter(|candidate| candidate.score == highest);
        best.reduce(better).map(|candidate| candidate.node)
    }

    fn compare_nodes(&self, one: Candidate, other: Candidate, active: Option<NodeIx>) -> i32 {
        let order = |less: bool| if less { -1 } else { 1 };
        if one.score != other.score {
            return order(one.score > other.score);
        }
        let (a, b) = (one.node, other.node);
        if self.config.placement != Placement::Minimal {
            if self.config.placement == Placement::Balanced {
                let capacity = self.compare_capacity(a, b);
                if capacity != 0 {
                    return capacity.signum();
                }
            }
            if one.resources != other.resources {
                return order(one.resources < other.resources);
            }
            if active == Some(a) {
                return -1;
            }
            if active == Some(b) {
                return 1;
            }
        }
        match self[a].name.cmp(&self[b].name) {
            std::cmp::Ordering::Less => -1,
            std::cmp::Ordering::Equal => 0,
            std::cmp::Ordering::Greater => 1,
        }
    }

    /// Sorts resources for placement by utilization: by priority, then by their scores.
    pub(super) fn sort_resources(&mut self) {
        let nodes = self.sorted_nodes(&self.base_row(), None);
        let mut top = std::mem::take(&mut self.top);
        // Comparing needs `self`, but not this list.
        merge_sort(&mut top, &mut |a, b| self.compare_resources(a, b, &nodes));
        self.top = top;
    }

    fn compare_resources(&mut self, a: RscIx, b: RscIx, nodes: &[NodeIx]) -> i32 {
        let order = |x: i32, y: i32| (y > x) as i32 - (x > y) as i32;
        let priority = order(self[a].priority, self[b].priority);
        if priority != 0 {
            return priority;
        }
        let (ra, rb) = (self.colocated_row(a), self.colocated_row(b));
        let score =
            |row: &Table, n: Option<NodeIx>| n.and_then(|n| row.score(n)).unwrap_or(-INFINITY);
        let here = |this: &Self, r: RscIx| {
            if this[r].active.is_empty() { None } else { this.current_node(r) }
        };
        let current = order(score(&ra, here(self, a)), score(&rb, here(self, b)));
        if current != 0 {
            return current;
        }
        let mut by_node = nodes.iter().map(|n| order(score(&ra, Some(*n)), score(&rb, Some(*n))));
        by_node.find(|o| *o != 0).unwrap_or(0)
    }

    /// The scores of a resource, including those of the resources that it depends on.
    fn colocated_row(&mut self, rsc: RscIx) -> Table {
        let mut row = None;
        self.add_colocated_scores(rsc, None, &mut row, None, 1.0, ScoreFlags::THIS_WITH);
        row.unwrap_or_default()
    }
}
