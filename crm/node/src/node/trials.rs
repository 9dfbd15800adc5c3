//! Tells the executor which starts a deployment is trying, and which it no longer wants.

use cib_model::container::bundle_of;
use crm_executor::Input;
use crm_procedures::demands;
use membership_base::Instant;

use super::Node;

impl Node {
    /// Call when the records of procedures may have changed.
    pub(super) fn note_trials(&mut self, now: Instant) {
        let trials = demands::requests(self.setup.workloads, self.cib());
        let withdrawn = &trials.withdrawn - &self.trials.withdrawn;
        self.trials = trials;

        let starts = self.executor.pending().filter(|operation| operation.action == "start");
        let aborted: Vec<String> = starts
            .map(|operation| operation.resource.clone())
            .filter(|resource| bundle_of(resource).is_some_and(|id| withdrawn.contains(id)))
            .collect();
        for resource in aborted {
            self.executor.handle(now, Input::AbortStart { resource });
        }
    }
}
