//! Live migration.

use super::Scheduled;
use crate::base::{ActionFlags, ActionIx, NodeIx, OrderFlags, RscFlags, RscIx, task};

impl Scheduled {
    /// Whether a resource can be live-migrated to the node that it was assigned to.
    pub(super) fn can_migrate(&self, rsc: RscIx, current: Option<NodeIx>) -> bool {
        let r = &self[rsc];
        let clean = |node: Option<NodeIx>| node.is_some_and(|n| !self[n].unclean);
        // A guest is fenced within a transition, which could not probe the migration's target first.
        let mut places = [current, r.assigned_node()].into_iter().flatten();
        if self.config.production_mode && places.any(|node| self.is_guest(node)) {
            return false;
        }
        r.is(RscFlags::MIGRATABLE | RscFlags::MANAGED)
            && !r.any(RscFlags::FAILED | RscFlags::START_PENDING)
            && clean(current)
            && clean(r.assigned_node())
    }

    fn migration_meta(&mut self, action: ActionIx, source: NodeIx, target: NodeIx) {
        let (source, target) = (self[source].name.clone(), self[target].name.clone());
        let meta = &mut self[action].meta;
        meta.set("migrate_source", &source);
        meta.set("migrate_target", &target);
    }

    /// Schedules a migration in place of a stop and start. Ordering may still turn it back into
    /// these.
    pub(super) fn migration_actions(&mut self, rsc: RscIx, current: NodeIx, target: NodeIx) {
        let partial = self[rsc].partial_target.is_some();
        let start = self.start_action(rsc, Some(target), true);
        let stop = self.stop_action(rsc, Some(current), true);
        let to = task::MIGRATE_TO;
        let from = task::MIGRATE_FROM;
        let migrate_to = (!partial).then(|| self.rsc_action(rsc, to, 0, to, Some(current), true));
        let migrate_from = self.rsc_action(rsc, from, 0, from, Some(target), true);
        self[start].set(ActionFlags::MIGRATABLE | ActionFlags::PSEUDO);
        self[stop].set(ActionFlags::MIGRATABLE);
        self[migrate_from].set(ActionFlags::MIGRATABLE);
        let needs = self[start].needs;
        let blocks = OrderFlags::ORDERED | OrderFlags::UNMIGRATABLE_THEN_BLOCKS;
        match migrate_to {
            Some(migrate_to) => {
                self[migrate_to].set(ActionFlags::MIGRATABLE);
                self[migrate_to].needs = needs;
                self.order_rscs(rsc, task::MONITOR, rsc, to, OrderFlags::ORDERED);
                self.order_rscs(rsc, to, rsc, from, blocks);
            }
            None => {
                self[migrate_from].needs = needs;
                self.order_rscs(rsc, task::MONITOR, rsc, from, OrderFlags::ORDERED);
            }
        }
        self.order_rscs(rsc, from, rsc, task::STOP, blocks);
        self.order_rscs(rsc, from, rsc, task::START, blocks | OrderFlags::FIRST_ELSE_THEN);
        if let Some(migrate_to) = migrate_to {
            self.migration_meta(migrate_to, current, target);
            if !self[rsc].is(RscFlags::REMOTE_CONNECTION) {
                // An interrupted migration can only be cleaned up if the history shows that it had
                // begun.
                self[migrate_to].meta.set("record-pending", "true");
            }
        }
        self.migration_meta(migrate_from, current, target);
    }
}
