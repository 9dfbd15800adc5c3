//! The order in which the instances of a clone or bundle are assigned.
//!
//! Earlier instances get the first choice of nodes, and the last ones are stopped if there are too many. So the
//! order favours instances that can stay where they are. It is Pacemaker's order, and is not transitive.

use std::cmp::Ordering;

use cib_model::INFINITY;

use super::Assigned;
use super::colocation::ScoreFlags;
use crate::base::{NodeIx, RscFlags, RscIx, Table, merge_sort};

impl Assigned {
    pub(super) fn sort_instances(&mut self, instances: &mut [RscIx]) {
        merge_sort(instances, &mut |a, b| self.compare_instances(a, b) as i32);
    }

    /// `Less` if `a` is assigned before `b`.
    pub(super) fn compare_instances(&mut self, a: RscIx, b: RscIx) -> Ordering {
        let (node_a, copies_a, _) = self.active_node(a);
        let (node_b, copies_b, _) = self.active_node(b);

        // An instance that is active on several nodes needs recovery anyway.
        if copies_a > 0 && copies_b > 0 && copies_a != copies_b {
            return copies_a.cmp(&copies_b);
        }

        // An instance that must leave its node has no place to keep.
        let is_banned_a = node_a.is_some_and(|node| self.is_banned_from(a, node));
        let is_banned_b = node_b.is_some_and(|node| self.is_banned_from(b, node));
        if is_banned_a != is_banned_b {
            return first_if(is_banned_b);
        }

        if self[a].priority != self[b].priority {
            return first_if(self[a].priority > self[b].priority);
        }

        // The remaining criteria are about keeping a node.
        if is_banned_a {
            return Ordering::Equal;
        }
        match (node_a, node_b) {
            (None, None) => Ordering::Equal,
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some(node_a), Some(node_b)) => self.compare_active_instances(a, node_a, b, node_b),
        }
    }

    fn compare_active_instances(
        &mut self,
        a: RscIx,
        node_a: NodeIx,
        b: RscIx,
        node_b: NodeIx,
    ) -> Ordering {
        if self.available(node_a) != self.available(node_b) {
            return first_if(self.available(node_a));
        }

        // The clone itself must allow the node. Preferring the emptier node spreads the instances.
        let assigned_a = self.parent_slot(a, node_a).map(|slot| slot.count);
        let assigned_b = self.parent_slot(b, node_b).map(|slot| slot.count);
        match (assigned_a, assigned_b) {
            (None, None) => return Ordering::Equal,
            (Some(_), None) => return Ordering::Less,
            (None, Some(_)) => return Ordering::Greater,
            _ if assigned_a != assigned_b => return assigned_a.cmp(&assigned_b),
            _ => {}
        }

        // A failed instance is interrupted anyway.
        let has_failed_a = self.flag_anywhere(a, RscFlags::FAILED);
        let has_failed_b = self.flag_anywhere(b, RscFlags::FAILED);
        if has_failed_a != has_failed_b {
            return first_if(has_failed_b);
        }

        // Keep the instance on the node that colocated resources prefer.
        let Some(current_a) = self.current_node(a) else { return Ordering::Equal };
        let Some(current_b) = self.current_node(b) else { return Ordering::Equal };
        let score_a = self.colocated_score(a, current_a);
        let score_b = self.colocated_score(b, current_b);
        if score_a != score_b {
            return first_if(score_a > score_b);
        }

        self[a].number.cmp(&self[b].number)
    }

    fn is_banned_from(&self, instance: RscIx, node: NodeIx) -> bool {
        self[instance].allowed.score(node).is_none_or(|score| score < 0)
    }

    /// The score of an instance's node, including those of colocated resources.
    fn colocated_score(&mut self, instance: RscIx, node: NodeIx) -> i32 {
        let mut table = Table::default();
        table.insert(node, self[node].base);
        let mut scores = Some(table);
        let target = Some(instance);

        for coloc in self.this_with(instance) {
            let primary = self.colocs[coloc].primary;
            let weight = self.colocs[coloc].score as f32 / INFINITY as f32;
            let flags = ScoreFlags::empty();
            self.add_colocated_scores(primary, target, &mut scores, Some(coloc), weight, flags);
        }

        // A dependent may attract the instance, but cannot ban it.
        for coloc in self.with_this(instance) {
            if !self.has_influence(coloc, target) {
                continue;
            }
            let dependent = self.colocs[coloc].dependent;
            let weight = self.colocs[coloc].score as f32 / INFINITY as f32;
            let flags = ScoreFlags::NONNEGATIVE;
            self.add_colocated_scores(dependent, target, &mut scores, Some(coloc), weight, flags);
        }

        scores.and_then(|table| table.score(node)).unwrap_or(-INFINITY)
    }
}

fn first_if(is_preferred: bool) -> Ordering {
    if is_preferred { Ordering::Less } else { Ordering::Greater }
}
