//! Places the addresses that follow a clone or bundle; see [`Follower`].

use cib_model::INFINITY;

use super::Assigned;
use crate::base::{NodeIx, OrderFlags, Reason, RscIx, task};
use crate::constraints::{Follower, Ordering};

impl Assigned {
    /// Keeps an address off the nodes whose instance does not serve, unless it could then run nowhere. Returns its
    /// present node if it can stay there: each move interrupts its clients.
    pub(super) fn keep_with_serving_instance(&mut self, rsc: RscIx) -> Option<NodeIx> {
        let is_own = |follower: &&Follower| {
            follower.address == rsc || self[follower.address].children.first() == Some(&rsc)
        };
        let followers: Vec<Follower> = self.followers.iter().filter(is_own).copied().collect();

        let mut stays_on = None;
        for follower in followers {
            let instances = self.instances_of(follower.clone).into_iter();
            let serving: Vec<NodeIx> = instances.filter_map(|one| self.serving_node(one)).collect();

            let mut allowed = self[rsc].allowed.clone();
            for (_, slot) in allowed.iter_mut().filter(|(node, _)| !serving.contains(node)) {
                slot.score = -INFINITY;
            }
            if self.any_available(&allowed) {
                let best = allowed.iter().map(|(_, slot)| slot.score).max().unwrap_or(INFINITY);
                self.recheck_if_displaced(rsc, follower.clone, best);
                self.replace_scores(rsc, allowed, &Reason::NotServing(follower.colocation));
                stays_on = self.current_node(rsc).filter(|node| serving.contains(node));
            }
        }
        stays_on
    }

    /// A successful start causes no plan, so an address would not return to a node that it prefers to the `best` one.
    fn recheck_if_displaced(&mut self, rsc: RscIx, clone: RscIx, best: i32) {
        const RECHECK_S: i64 = 5;

        let instances = self.instances_of(clone).into_iter();
        let parts = instances.map(|one| self[one].children.first().copied().unwrap_or(one));
        let nodes: Vec<NodeIx> = parts.filter_map(|part| self[part].assigned_node()).collect();

        if self[rsc].allowed.iter().any(|(node, slot)| slot.score > best && nodes.contains(&node)) {
            let at = self.now() + RECHECK_S;
            self.recheck_at(at);
        }
    }

    /// Makes an order between a clone and its address apply to the instance on the address's node. Otherwise the
    /// restart of any instance would restart the address.
    pub(super) fn order_addresses_after_their_instances(&mut self) {
        for at in 0..self.followers.len() {
            let Follower { address, clone, .. } = self.followers[at];
            let first = self[address].children.first().copied().unwrap_or(address);
            let Some(node) = self[first].assigned_node() else { continue };

            let mut instances = self.instances_of(clone).into_iter();
            let Some(instance) = instances.find(|one| self.serving_node(*one) == Some(node)) else {
                continue;
            };
            self.followers[at].instance = Some(instance);
            if self.inside(instance).is_none() {
                self.narrow_orders(address, clone, instance);
            }
        }
    }

    fn narrow_orders(&mut self, address: RscIx, clone: RscIx, instance: RscIx) {
        let start = Some((task::START, 0));
        let stop = Some((task::STOP, 0));
        let mut added = Vec::new();

        for order in &mut self.orderings {
            let resources = (order.rsc1, order.rsc2);
            let tasks = (order.key1, order.key2);
            if resources == (Some(clone), Some(address)) && tasks == (start, start) {
                order.rsc1 = Some(instance);
            } else if resources == (Some(address), Some(clone)) && tasks == (stop, stop) {
                // If the address does stop, it still does so before any instance.
                added.push(Ordering { flags: OrderFlags::ORDERED, ..order.clone() });
                order.rsc2 = Some(instance);
            }
        }
        self.orderings.extend(added);
    }
}
