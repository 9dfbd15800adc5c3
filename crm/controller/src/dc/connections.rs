//! The DC's handling of remote node connects and disconnects.

use membership_base::Instant;

use super::Dc;
use crate::cluster::Cluster;
use crate::remotes::Connected;

/// Whether all that is left of the transition are attempts to reach remote nodes that are down. The DC then counts as idle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Background {
    No,
    /// A node that is up answers before this time.
    From(Instant),
    Yes,
}

impl Background {
    pub(super) fn timer(self) -> Option<Instant> {
        match self {
            Background::From(at) => Some(at),
            Background::No | Background::Yes => None,
        }
    }
}

impl Dc {
    pub(super) fn review_background(&mut self, now: Instant, cluster: &Cluster) {
        let before = std::mem::replace(&mut self.background, Background::No);
        let Some(execution) = &self.execution else { return };
        if !execution.only_reconnects() || self.pending.count_unattached() > 0 {
            return;
        }

        // What would follow the end of the transition must not wait for the attempts either.
        if execution.leaves_unmonitored() || execution.deletes_history() {
            return self.abort_and_replan("only remote nodes that are down are awaited");
        }
        if before == Background::No {
            self.schedule_recheck(now, cluster, execution.transition.recheck_by);
        }
        self.background = self
            .pending
            .all_waiting_at()
            .filter(|at| now < *at)
            .map_or(Background::Yes, Background::From);
    }

    /// Handles a connection to a remote node that was established or closed.
    pub(super) fn connection_changed(
        &mut self,
        now: Instant,
        cluster: &Cluster,
        node: &str,
        change: Connected,
    ) {
        match change {
            // The node must be probed before anything else is done there.
            Connected::New => {
                self.pending.remove_on_remote(node);
                self.retries.forget(Some(node), None);
                self.connecting.expect_probes(node, cluster.remotes.started_on(node).into_keys());
                self.replan_debounced(now, &format!("remote node {node} is connected"));
            }
            // A migration has completed: restart the previous connection host's recurring monitors.
            Connected::Ended if cluster.remotes.router(node).is_some() => {
                self.abort_and_replan(&format!("the connection to remote node {node} has moved"));
            }
            Connected::Moved | Connected::Ended => {}
        }
    }

    /// Requests a debounced plan after a remote node was connected or probed, because more such events may
    /// follow.
    pub(super) fn replan_debounced(&mut self, now: Instant, reason: &str) {
        match &mut self.execution {
            Some(execution) if execution.aborted.is_none() => {
                execution.only_connect(reason);
                self.connecting.heard(now, self.plan_throttle.took());
            }
            _ => self.abort_and_replan(reason),
        }
    }

    /// Requests the plan for newly connected remote nodes once nothing is outstanding.
    pub(super) fn plan_for_connected(&mut self, now: Instant, cluster: &Cluster) {
        let is_connected = |node: &str| cluster.remotes.router(node).is_some();
        // Do not leave the plan to the abort's cause, which may be less urgent, such as a configuration
        // change.
        let is_aborted = self.execution.as_ref().is_some_and(|e| e.aborted.is_some());
        let at_once = is_aborted || self.connecting.is_late(now);
        let waits = !at_once && self.connecting.is_probing(is_connected);
        let execution = self.execution.as_mut().filter(|_| !waits);
        if let Some(reason) = execution.and_then(|execution| execution.take_replan_reason(at_once))
        {
            self.abort_and_replan(&reason);
        }
        if at_once || self.execution.as_ref().is_none_or(|e| e.aborted.is_some()) {
            self.connecting.end_wait();
        }
    }
}
