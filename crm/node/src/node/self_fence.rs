//! Decides when this node must reset its own host: by letting its watchdog expire, or on request.

use crm_controller::Level;
use membership_base::{Incarnation, Instant, NodeId};

use super::Node;
use crate::Effect;

impl Node {
    /// Whether the watchdog may be fed. `is_outdated` is true if the ring is re-forming, or has formed with
    /// different members than the last view.
    pub fn may_live(&self, is_outdated: bool) -> bool {
        let is_outdated = is_outdated || self.awaits_names();
        let in_charge = self.view.quorate && !is_outdated && !self.emergency;
        // During a full cluster shutdown, the last nodes have no quorum.
        let leaves = !self.emergency && self.controller.leaves_last();
        in_charge || leaves || !self.executor.runs_anything()
    }

    /// Whether this node may continue without access to its SBD disks: it has quorum, no other partition can
    /// have it, and it is not being fenced. A node that runs nothing and may not start anything is also safe.
    pub fn is_vouched_for(&self, is_outdated: bool) -> bool {
        let is_settled = !is_outdated && !self.awaits_names() && !self.emergency;
        let in_charge = self.view.quorate && self.view.sole && is_settled;
        let name = self.name();
        let fences_it = |record: &crm_fencer::Record| {
            record.state == crm_fencer::State::Pending
                && record.action != "on"
                && record.target.eq_ignore_ascii_case(name)
        };
        let leaves = is_settled && self.controller.leaves_last();
        let is_idle = !self.view.quorate && !self.executor.runs_anything();
        (in_charge || leaves || is_idle) && !self.fencer.history().any(fences_it)
    }

    /// Handles another member's request to reboot this host.
    pub(super) fn restart_requested(
        &mut self,
        now: Instant,
        (node, incarnation): (NodeId, Option<Incarnation>),
        reason: &str,
    ) {
        if node == self.setup.local
            && incarnation.is_none_or(|incarnation| incarnation == self.setup.incarnation)
        {
            self.restart_host(now, reason);
        }
    }

    /// Reboots this host; if that fails, stops all resources instead.
    pub(super) fn restart_host(&mut self, now: Instant, reason: &str) {
        let text = format!("{reason}: restarting this host");
        self.log(Level::Error, text);
        self.effects.push_back(Effect::RestartHost);
        self.emergency_stop(now, reason);
    }
}
