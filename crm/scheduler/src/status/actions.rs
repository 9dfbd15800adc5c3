//! Functions with which all phases create, find and relate actions.

mod create;
mod fencing;
mod find;
mod meta;

use super::Status;
use crate::base::{ActionIx, OrderFlags, Rel};

impl Status {
    /// Relates two actions. Returns whether the relation is new.
    pub(crate) fn order_actions(
        &mut self,
        first: Option<ActionIx>,
        then: Option<ActionIx>,
        flags: OrderFlags,
    ) -> bool {
        let (Some(first), Some(then)) = (first, then) else { return false };
        if flags.is_empty() {
            return false;
        }
        let known = |list: &[Rel], other: ActionIx| {
            list.iter().any(|r| r.action == other && r.flags.intersects(flags))
        };
        // The flags stored at `then` may have been cleared since, so the list at `first` is authoritative.
        // But a relation that is missing at `then` is also missing at `first`, which is faster to check for
        // fencing actions with their hundreds of relations.
        let (after, before) = (&self[first].after, &self[then].before);
        let new = before.len() < after.len() && !before.iter().any(|rel| rel.action == first);
        if !new && known(after, then) {
            return false;
        }

        // A new relation changes neither action, so their other relations stay settled.
        let actions = self.actions.edit();
        actions[first.0 as usize].after.push(Rel { action: then, flags, graphed: false });
        actions[then.0 as usize].before.push(Rel { action: first, flags, graphed: false });
        true
    }
}
