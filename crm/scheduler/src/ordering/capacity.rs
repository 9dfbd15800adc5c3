//! Breaks cycles of migrations that wait for each other's capacity.
//!
//! A migration waits for the stops on its target, and precedes the stop on its source. Two resources that swap
//! nodes therefore wait for each other. Pacemaker lets either one go first, even if its target is full.

use std::collections::BTreeMap;

use super::{Ordered, is_wanted};
use crate::base::{ActionIx, NodeIx, OrderFlags, RscIx, task};

impl Ordered {
    /// Lets a migration go first if its target has room. In a cycle without one, a resource is noted for a stop and
    /// a start instead.
    pub(super) fn break_capacity_cycles(&mut self) {
        let mut going_first: BTreeMap<NodeIx, Vec<RscIx>> = BTreeMap::new();
        let mut without_room = Vec::new();

        for migration in (0..self.actions.len()).rev().map(|at| ActionIx(at as u32)) {
            if self[migration].task != task::MIGRATE_TO || !is_wanted(&self[migration]) {
                continue;
            }
            let Some(rsc) = self[migration].rsc else { continue };
            let Some(target) = self[rsc].assigned_node() else { continue };

            let mut arriving = going_first.get(&target).cloned().unwrap_or_default();
            arriving.push(rsc);
            if !self.has_room_before_stops(target, &arriving) {
                without_room.push((rsc, migration));
            } else if self.drop_cyclic_wait(migration) {
                going_first.insert(target, arriving);
            }
        }

        for (rsc, migration) in without_room {
            if self.drop_cyclic_wait(migration) {
                self.overcommitting.push(rsc);
            }
        }
    }

    /// Returns whether the migration's wait for capacity was part of a cycle.
    fn drop_cyclic_wait(&mut self, migration: ActionIx) -> bool {
        let mut was_cyclic = false;
        for at in 0..self[migration].before.len() {
            let is_for_capacity =
                self[migration].before[at].flags == OrderFlags::IF_ON_SAME_NODE_OR_TARGET;
            if is_for_capacity && self.graph_has_loop(migration, migration, at) {
                self[migration].before[at].flags = OrderFlags::empty();
                was_cyclic = true;
            }
        }
        was_cyclic
    }
}
