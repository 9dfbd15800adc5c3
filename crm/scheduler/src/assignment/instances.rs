//! Assigns the instances of clones and bundles, within the limits per node and in total.
//!
//! The parent's table of allowed nodes counts the instances that have been assigned to each node.

use cib_model::INFINITY;

use super::Assigned;
use crate::base::{NodeIx, Reason, RscFlags, RscIx, Slot, Table};

impl Assigned {
    /// Assigns up to `max_total` of the sorted instances, at most `max_per_node` to a node.
    pub(super) fn assign_instances(
        &mut self,
        collective: RscIx,
        instances: &[RscIx],
        max_total: i32,
        max_per_node: i32,
    ) {
        for (_, slot) in self[collective].allowed.iter_mut() {
            slot.count = 0;
        }
        let even_share = self.even_share(collective, max_total);
        let mut assigned = 0;

        // Active instances go first, or a new one could take their node and force a needless move.
        for &instance in instances {
            if assigned >= max_total {
                break;
            }
            let Some(current) = self.node_to_keep(instance, even_share) else { continue };
            if self.assign_to_current_node(instance, current, max_per_node, max_total - assigned) {
                assigned += 1;
            }
        }

        for &instance in instances {
            if !self[instance].is(RscFlags::UNASSIGNED) {
                continue;
            }
            if assigned >= max_total {
                self.resource_location(instance, None, -INFINITY, Reason::InstanceLimit);
            } else if self.assign_instance(instance, None, max_per_node).is_some() {
                assigned += 1;
            }
        }

        self.avoid_swaps(instances);
    }

    /// The number of instances on each available node if they are spread evenly; at least 1.
    fn even_share(&self, collective: RscIx, max_total: i32) -> i32 {
        let allowed = self[collective].allowed.nodes();
        let node_count = allowed.filter(|node| self.available(*node)).count() as i32;
        if node_count == 0 {
            return 1;
        }
        (max_total / node_count).max(1)
    }

    /// The node of a healthy, unassigned instance, unless that node is unavailable or has its share already.
    fn node_to_keep(&self, instance: RscIx, even_share: i32) -> Option<NodeIx> {
        let is_healthy = !self[instance].active.is_empty() && !self[instance].is(RscFlags::FAILED);
        if !is_healthy || !self[instance].is(RscFlags::UNASSIGNED) {
            return None;
        }

        let node = self.current_node(instance)?;
        if !self.available_at(node, self[node].base.score) {
            return None;
        }
        if self.parent_slot(instance, node).is_some_and(|slot| !slot.has_fewer_than(even_share)) {
            return None;
        }
        Some(node)
    }

    /// Keeps an instance on its node if one of the `remaining` instances would be assigned there anyway. Returns
    /// whether it did.
    ///
    /// Each trial that chooses a better node reserves that node for another instance. If better nodes take all
    /// remaining instances, this one has to move.
    fn assign_to_current_node(
        &mut self,
        instance: RscIx,
        current: NodeIx,
        max_per_node: i32,
        remaining: i32,
    ) -> bool {
        let Some(parent) = self[instance].parent else { return false };
        let Some(score) = self[instance].allowed.score(current) else { return false };
        if !self.available_at(current, score) {
            return false;
        }

        // A trial changes the scores of the instance and its members, and the counts of the parent.
        let mut saved_scores = Vec::new();
        self.save_scores(instance, &mut saved_scores);
        let saved_counts = self[parent].allowed.clone();

        let mut stays = false;
        for _ in 0..remaining {
            let chosen = self.assign_instance(instance, Some(current), max_per_node);
            if chosen == Some(current) {
                stays = true;
                break;
            }

            for (rsc, scores) in &saved_scores {
                self[*rsc].allowed = scores.clone();
            }
            if chosen.is_none() {
                self[instance].set(RscFlags::UNASSIGNED);
                break;
            }
            // The parent still counts the chosen node, which reserves it.
            self.unassign(instance);
        }

        // Release the reservations.
        self[parent].allowed = saved_counts;
        if stays {
            self.count_on_parent(instance, current);
        }
        stays
    }

    fn save_scores(&self, rsc: RscIx, saved: &mut Vec<(RscIx, Table)>) {
        saved.push((rsc, self[rsc].allowed.clone()));
        for &member in &self[rsc].children {
            self.save_scores(member, saved);
        }
    }

    fn assign_instance(
        &mut self,
        instance: RscIx,
        preferred: Option<NodeIx>,
        max_per_node: i32,
    ) -> Option<NodeIx> {
        // A loop of colocations has led back to this instance.
        if self[instance].is(RscFlags::ASSIGNING) {
            return None;
        }
        self.ban_unavailable(instance, max_per_node);

        // An assignment with a preferred node is a trial, whose failure must not stop the instance.
        let stops_without_node = preferred.is_none();
        let chosen = self.assign(instance, preferred, stops_without_node)?;
        self.count_on_parent(instance, chosen);
        Some(chosen)
    }

    /// Bans an instance, and the members of a cloned group, from the nodes that cannot take it.
    fn ban_unavailable(&mut self, instance: RscIx, max_per_node: i32) {
        let nodes: Vec<NodeIx> = self[instance].allowed.nodes().collect();
        let mut parts = vec![instance];
        parts.extend_from_slice(&self[instance].children);

        for node in nodes {
            if self.can_run(instance, node, max_per_node) {
                continue;
            }
            for &part in &parts {
                if let Some(slot) = self[part].allowed.get_mut(node) {
                    slot.score = -INFINITY;
                }
            }
        }
    }

    fn can_run(&self, instance: RscIx, node: NodeIx, max_per_node: i32) -> bool {
        if self[instance].is(RscFlags::REMOVED) || !self.available(node) {
            return false;
        }
        let Some(slot) = self.parent_slot(instance, node) else { return false };
        slot.score >= 0 && slot.has_fewer_than(max_per_node)
    }

    /// Swaps the assignments of interchangeable instances, so that none is stopped on a node only
    /// for another to be started there.
    fn avoid_swaps(&mut self, instances: &[RscIx]) {
        for &stopping in instances {
            if !self.is_interchangeable(stopping) || self[stopping].assigned_node().is_some() {
                continue;
            }
            let [node] = self[stopping].active[..] else { continue };
            let can_stay = self[stopping].is(RscFlags::MANAGED)
                && !self[stopping].any(RscFlags::FAILED | RscFlags::BLOCKED);
            if !can_stay {
                continue;
            }

            let starts_there = |other: &RscIx| {
                self.is_interchangeable(*other)
                    && self[*other].active.is_empty()
                    && self[*other].assigned_node() == Some(node)
            };
            let Some(starting) = instances.iter().copied().find(starts_there) else { continue };

            let role = self[starting].next_role;
            self.assign_to(starting, None, true, true);
            self.set_next_role(stopping, role);
            self.assign_to(stopping, Some(node), true, false);
        }
    }

    fn is_interchangeable(&self, instance: RscIx) -> bool {
        !self[instance].is(RscFlags::UNIQUE) && self.is_primitive(instance)
    }

    /// The slot of a resource's parent, or its own if it has none.
    pub(super) fn parent_slot(&self, rsc: RscIx, node: NodeIx) -> Option<&Slot> {
        let owner = self[rsc].parent.unwrap_or(rsc);
        self[owner].allowed.get(node)
    }

    fn count_on_parent(&mut self, instance: RscIx, node: NodeIx) {
        let owner = self[instance].parent.unwrap_or(instance);
        if let Some(slot) = self[owner].allowed.get_mut(node) {
            slot.count = slot.count.saturating_add(1);
        }
    }
}
