//! Spares an action with many predecessors those of its relations that can change nothing.
//!
//! Whenever one predecessor changes, all relations of its successor are applied again. With a clone that hundreds of
//! resources depend on, that would be quadratic. A relation reads only the two outermost resources that it connects, so
//! it is settled as long as neither has been touched since it was last applied.

use super::Ordered;
use crate::base::ActionIx;

/// With fewer relations, the bookkeeping costs more than it saves.
const CROWD_MIN: usize = 16;

impl Ordered {
    /// Whether this relation of `then` has to be applied. If so, it counts as applied from now on.
    pub(super) fn is_relation_due(&mut self, then: ActionIx, relation: usize) -> bool {
        let count = self[then].before.len();
        if count < CROWD_MIN {
            return true;
        }

        let first = self[then].before[relation].action;
        let changed_at = self.family_changed_at(first).max(self.family_changed_at(then));
        let now = self.changes;

        let applied_at = self.applied_at.entry(then).or_default();
        applied_at.resize(count, None);
        applied_at[relation].replace(now).is_none_or(|then| then < changed_at)
    }

    fn family_changed_at(&self, action: ActionIx) -> u64 {
        match self[action].rsc {
            Some(rsc) => self[self.top_of(rsc, true)].changed_at,
            None => self.unowned_changed_at,
        }
    }
}
