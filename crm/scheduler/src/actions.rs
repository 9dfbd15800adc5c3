//! Schedules the actions for each kind of resource.

mod fencing;
mod instances;
mod migration;
mod notify;
mod primitive;
mod probes;
mod recurring;
mod remote;

use rustc_hash::FxHashMap;

use self::notify::Notifications;
use crate::assignment::Assigned;
use crate::base::{DigestMatch, OrderFlags, RscFlags, RscIx, builds_on, task};
use crate::status::Count;

/// Pacemaker's stop reason for a resource without a node. It does not specify why there is none.
pub(crate) const NO_NODE: &str = "node availability";

/// All actions that lead from the current state to the assigned one, before orderings are applied.
pub(crate) struct Scheduled {
    assigned: Assigned,
    /// By clone.
    notifications: FxHashMap<RscIx, Notifications>,
}

builds_on!(Scheduled, assigned: Assigned);

impl Scheduled {
    pub(crate) fn new(assigned: Assigned) -> Scheduled {
        let mut scheduled = Scheduled { assigned, notifications: FxHashMap::default() };
        scheduled.schedule_resource_actions();
        scheduled.order_remote_actions();
        scheduled.schedule_fencing_and_shutdowns();
        scheduled
    }

    /// Schedules the actions of all resources.
    fn schedule_resource_actions(&mut self) {
        self.check_deferred_params();
        if self.config.probe_resources {
            self.schedule_probes();
        }
        if self.config.stop_removed {
            self.clear_removed_failures();
        }
        for rsc in self.top.clone() {
            self.create_actions(rsc);
        }
    }

    /// Compares the parameters that depend on where containers were assigned.
    fn check_deferred_params(&mut self) {
        for check in std::mem::take(&mut self.param_checks) {
            let clear = if check.last_failure {
                let found = self.compare_digest(check.rsc, check.op, check.node).matches;
                !matches!(found, DigestMatch::Unknown | DigestMatch::Match)
            } else {
                self.check_action_config(check.rsc, check.node, check.op)
                    && self.failcount(check.node, check.rsc, Count::EFFECTIVE, None).0 != 0
            };
            if clear {
                self.clear_failcount(check.rsc, check.node);
            }
        }
    }

    /// Clears the fail counts of removed resources.
    fn clear_removed_failures(&mut self) {
        for rsc in self.top.clone() {
            if !self[rsc].is(RscFlags::REMOVED) {
                continue;
            }
            for node in self.node_order.clone() {
                if !self[node].online || self.failcount(node, rsc, Count::EFFECTIVE, None).0 == 0 {
                    continue;
                }
                let clear = self.clear_failcount(rsc, node);
                self.order_action_then_key(clear, rsc, task::STOP, OrderFlags::ORDERED);
            }
        }
    }
}
