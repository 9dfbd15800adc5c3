//! Checks those invariants of the modules' headers that the fencer's state shows. Test builds do so after every input.

use std::collections::BTreeSet;

use crate::{Fencer, State};

impl Fencer {
    pub(crate) fn assert_invariants(&self) {
        let mut targets = BTreeSet::new();
        for (id, operation) in &self.owned {
            let is_fence = self.pending.contains_key(id) && !operation.is_withdrawn();
            if is_fence && operation.device_in_use().is_some() {
                let target = operation.target();
                assert!(
                    targets.insert(target),
                    "two operations use devices against {target} at once"
                );
            }
        }

        for record in self.pending.values() {
            assert!(
                record.state == State::Pending,
                "the ended fence of {} still blocks others",
                record.target
            );
        }
        for record in &self.history {
            assert!(
                record.state != State::Pending,
                "the fence of {} is history, but has not ended",
                record.target
            );
        }
    }
}
