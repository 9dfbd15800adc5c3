//! The hosts' watchdogs. In some runs each host has one, and the fence devices mostly fail.

use std::time::Duration;

use crm_api::EventKind;
use membership_base::NodeId;

use super::{What, World};

/// The watchdog timeout.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The time after which an isolated node is guaranteed to have rebooted, as the daemon calculates it.
pub(super) const WITHIN: Duration = Duration::from_secs(15);
/// The interval at which the daemon feeds the watchdog.
const ROUND: Duration = Duration::from_secs(1);
/// Additional recovery time allowed with watchdog-only fencing.
pub(super) const SLOWER: Duration = Duration::from_secs(120);
/// The failure rate of the fence devices.
pub(super) const DEVICES_FAIL_PER_MILLE: u64 = 700;

impl World {
    pub(super) fn start_watchdogs(&mut self) {
        if self.workload.has_watchdogs() || self.workload.has_disks() {
            for id in self.names.keys().copied().collect::<Vec<_>>() {
                self.schedule(self.now + ROUND, What::Watchdog(id));
            }
        }
    }

    /// The daemon feeds the watchdog, or it expires.
    pub(super) fn watchdog_round(&mut self, id: NodeId) {
        let now = self.now;
        self.schedule(now + ROUND, What::Watchdog(id));
        let works = self.paused(id).is_none();
        let may_live = if !works {
            false
        } else if self.workload.has_disks() {
            self.look_at_disks(id)
        } else {
            let host = &self.hosts[&id];
            host.daemon.as_ref().is_some_and(|daemon| daemon.node.may_live(host.is_gathering()))
        };
        let host = self.host(id);
        if may_live {
            host.fed_at = Some(now);
        } else if host.fed_at.is_some_and(|at| now >= at + TIMEOUT) {
            self.trace(|| format!("the watchdog of {id} expires"));
            self.tell(|w| format!("the watchdog of {} restarts it", w.names[&id]));
            self.cut_power(id);
            self.after(500, 3000, What::Boot(id));
        }
    }

    /// A lost node counts as fenced because its watchdog must have expired.
    pub(super) fn watched_fence(&mut self, event: &EventKind) {
        if let EventKind::FencingEnded { target, device: Some(device), error: None, .. } = event
            && device == "watchdog"
            && let Some((id, _)) = self.names.iter().find(|(_, name)| *name == target)
        {
            self.checker.fenced(*id);
        }
    }
}
