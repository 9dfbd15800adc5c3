//! Stops the applications that use a database before its primary is demoted.
//!
//! A database's address stops after the demotion, so that its clients learn of the shutdown. An application that is
//! ordered after the address stops before that address, but in no order with the demotion. Many applications cannot
//! stop without their database, so production mode adds that order.

use std::collections::BTreeSet;

use cib_model::Role;
use cib_model::known_agents::{self, AgentKind};

use super::{Constrained, Ordering};
use crate::base::{OrderFlags, RscFlags, RscIx, Sym, task};

/// An order between two stops or demotions.
#[derive(Clone, Copy)]
struct Descent {
    first: RscIx,
    first_task: Sym,
    then: RscIx,
    then_task: Sym,
}

impl Descent {
    fn of(order: &Ordering) -> Option<Descent> {
        let descent = Descent {
            first: order.rsc1?,
            first_task: order.key1?.0.uncompleted(),
            then: order.rsc2?,
            then_task: order.key2?.0.uncompleted(),
        };
        let goes_down = |name| name == task::STOP || name == task::DEMOTE;
        (goes_down(descent.first_task) && goes_down(descent.then_task)).then_some(descent)
    }
}

impl Constrained {
    /// Call once all other orderings exist.
    pub(super) fn stop_clients_before_demotion(&mut self) {
        if !self.config.production_mode {
            return;
        }

        let is_of_address = |order: &Descent| {
            (order.first_task, order.then_task) == (task::DEMOTE, task::STOP)
                && self.is_clone(order.first)
                && self.is_address(order.then)
                && self.has_working_primary(order.first)
        };
        let of_addresses =
            Vec::from_iter(self.orderings.iter().filter_map(Descent::of).filter(is_of_address));

        for Descent { first: database, then: address, .. } in of_addresses {
            for client in self.clients_of(address, database) {
                self.order_rscs(client, task::STOP, database, task::DEMOTE, OrderFlags::ORDERED);
            }
        }
    }

    /// Whether a promotion in this clone is a switchover of one of our databases. It then restarts whatever is ordered
    /// after the promotion. Pacemaker restarts only what runs on the promoted node.
    pub(crate) fn promotion_restarts_all_clients(&self, clone: RscIx) -> bool {
        let is_database = |instance: &RscIx| {
            let def = &self[*instance].def;
            def.provider.as_deref() == Some("systole")
                && known_agents::of(def).kind == AgentKind::Server
        };
        self.config.production_mode
            && self[clone].children.first().is_some_and(is_database)
            && self.has_working_primary(clone)
    }

    /// After a failure there is nothing left that a client could use, so the promotion does not wait for it.
    fn has_working_primary(&self, clone: RscIx) -> bool {
        self[clone].children.iter().any(|instance| {
            self.state(*instance, true) == Role::Promoted
                && !self[*instance].is(RscFlags::FAILED)
                && self[*instance].active.iter().all(|node| !self[*node].unclean)
        })
    }

    /// The resources that stop before an address, and that can stop before the demotion.
    fn clients_of(&self, address: RscIx, database: RscIx) -> BTreeSet<RscIx> {
        let orders = Vec::from_iter(self.orderings.iter().filter_map(Descent::of));

        let mut clients = BTreeSet::new();
        for order in &orders {
            let precedes_address = order.then == address || self.is_parent(address, order.then);
            if precedes_address && order.first_task == task::STOP {
                clients.insert(order.first);
            }
        }
        if clients.is_empty() {
            return clients;
        }

        let later = self.stopping_after(database, &orders);
        clients.retain(|client| {
            !later.iter().any(|rsc| rsc == client || self.is_parent(*rsc, *client))
        });
        clients
    }

    /// A resource, and all whose stops wait for it. To order one of them before it would make a cycle.
    fn stopping_after(&self, first: RscIx, orders: &[Descent]) -> BTreeSet<RscIx> {
        let mut found = BTreeSet::from([first]);
        let mut open = vec![first];

        while let Some(rsc) = open.pop() {
            for order in orders {
                // A group's stop ends with its members, and what follows the group follows each of them.
                let ends_group = self.is_parent(order.first, order.then);
                let follows_group =
                    self.is_parent(rsc, order.first) && !self.is_parent(order.then, order.first);

                if (order.first == rsc || follows_group) && !ends_group && found.insert(order.then)
                {
                    open.push(order.then);
                }
            }
        }
        found
    }
}
