//! This node's part in the drill of its watchdog.
//!
//! It stops feeding the device but stays a member, and does not reset the host in its place. If it outlives the timeout,
//! it records the failure itself. The DC records a success.

use std::time::Duration;

use cib_xml::Doc;
use crm_api::watchdog::Device;
use crm_controller::Level;
use crm_procedures::edit;
use crm_procedures::kinds::fence_drill::{DrillResult, FAILED_WATCHDOG, WATCHDOG_ATTRIBUTE};
use membership_base::{Instant, timers};

use super::Node;

/// The driver's last feed follows the request, and devices count in coarse ticks.
const TOLERANCE: Duration = Duration::from_secs(1);

pub(super) struct Drill {
    device: Device,
    /// Set when the driver has stopped feeding.
    fails_at: Option<Instant>,
}

/// The identity of the node's watchdog that has failed its last drill.
pub(super) fn failed_device(cib: &Doc, node: &str) -> Option<String> {
    edit::node_attribute(cib, node, FAILED_WATCHDOG).map(str::to_owned)
}

impl Node {
    pub(super) fn begin_watchdog_drill(&mut self, now: Instant, target: &str) {
        if target != self.name() {
            return;
        }
        let armed = self.self_fence.lease.device().or(self.self_fence.sbd.watchdog.as_ref());
        let Some(device) = armed.cloned() else {
            return self.fail_drill(now, "no watchdog is armed".to_owned(), None);
        };

        self.log(
            Level::Warning,
            format!("drill: {} is not fed any more, and should restart this host", device.path),
        );
        self.self_fence.drill = Some(Drill { device, fails_at: None });
    }

    /// Whether the driver must neither feed the watchdog nor act in its place. Drain [`Node::poll_effect`] afterwards.
    pub fn lets_watchdog_expire(&mut self, now: Instant) -> bool {
        let Some(drill) = &mut self.self_fence.drill else { return false };
        let Device { path, identity, timeout_s, .. } = drill.device.clone();
        let limit = timers::with_drift(Duration::from_secs(timeout_s.into())) + TOLERANCE;

        if now >= *drill.fails_at.get_or_insert(now + limit) {
            let reason = format!(
                "{path} has a timeout of {timeout_s} s, but has not restarted the host within {:.1} s",
                limit.as_secs_f64()
            );
            self.fail_drill(now, reason, Some(if identity.is_empty() { path } else { identity }));
        } else if self.executor.holds_resources() {
            self.fail_drill(now, "the node has resources".to_owned(), None);
        } else {
            return true;
        }
        self.settle(now);
        false
    }

    fn fail_drill(&mut self, now: Instant, reason: String, device: Option<String>) {
        self.self_fence.drill = None;
        self.log(Level::Error, format!("the drill of the watchdog has failed: {reason}"));

        let result = format!("{} {}", self.local_time(now).text(), DrillResult::Failed(reason));
        let mut pairs = vec![(WATCHDOG_ATTRIBUTE, result)];
        pairs.extend(device.map(|identity| (FAILED_WATCHDOG, identity)));
        self.record_in_own_node(now, &pairs);
    }
}
