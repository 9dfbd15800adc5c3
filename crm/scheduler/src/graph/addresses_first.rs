//! Moves an address to an instance that serves before the other instances of its clone or bundle are stopped.

use super::Graph;
use crate::base::{ActionIx, RscFlags, task};

impl Graph<'_> {
    pub(super) fn move_addresses_before_stopping(&mut self) {
        let mut doable = None;
        for follower in self.followers.clone().into_iter().filter(|one| one.instance.is_some()) {
            let address = follower.address;
            let mut moves =
                [task::STOP, task::START].map(|name| self.operations((address, name))).concat();
            // An action that will never run must not block a stop.
            moves.retain(|id| doable.get_or_insert_with(|| self.transition.doable()).contains(id));
            if moves.is_empty() {
                continue;
            }

            for stop in self.operations((follower.clone, task::STOP)) {
                // A failed instance serves nobody, so its recovery need not wait.
                let rsc = self[ActionIx::numbered(stop)].rsc;
                if rsc.is_some_and(|rsc| self[rsc].is(RscFlags::FAILED)) {
                    continue;
                }

                // Configured orders take precedence.
                let later = self.transition.waiting_for(stop);
                let firsts: Vec<u32> =
                    moves.iter().copied().filter(|id| !later.contains(id)).collect();
                self.order_unless_cyclic(&firsts, stop);
            }
        }
    }
}
