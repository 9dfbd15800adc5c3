//! Connects [`crate::crash_loops`] to the controller's messages, the node attributes and the incident log.

use std::collections::BTreeMap;
use std::time::Duration;

use cib_model::{base_name, crash_loop};
use crm_controller::{Level, Message};
use crm_history::Fact;
use crm_history::incident::{Input, Kind};
use membership_base::{Instant, NodeId};

use super::{Node, incidents};
use crate::Observed;
use crate::crash_loops::Effect;
use crate::host_waits::Place;
use crate::restarts::is_of_service;

impl Node {
    /// Call with each of the controllers' messages.
    pub(super) fn watch_for_crash_loops(
        &mut self,
        now: Instant,
        sender: NodeId,
        message: &Message,
    ) {
        match message {
            // The containers of applications have a backoff of their own.
            Message::Result { report }
                if sender == self.setup.local && !is_of_service(&report.operation) =>
            {
                if let Some(operation) = incidents::operation(report)
                    && !operation.device
                {
                    self.crash_loops.ended(now, &operation);
                }
            }
            Message::Forget { to, remote, resource, .. } if *to == self.setup.local => {
                let node = remote.clone().unwrap_or_else(|| self.name().to_owned());
                self.crash_loops.forget(now, &node, resource.as_deref());
            }
            _ => {}
        }
    }

    /// Delays the start of a resource that keeps failing at once, on this node or on a `remote` one.
    pub(super) fn slow_down_crash_loop(
        &self,
        now: Instant,
        remote: Option<&str>,
        input: &mut crm_executor::Input,
    ) {
        let crm_executor::Input::Execute(operation) = input else { return };
        if operation.action != "start" {
            return;
        }
        let node = remote.unwrap_or(self.name()).to_owned();
        let delay =
            self.crash_loops.start_delay(&Place { node, resource: operation.resource.clone() });
        if delay.is_zero() {
            return;
        }

        // The DC does not know of the delay, and waits for the result only `cluster-delay` longer than the timeout.
        let options = cib_model::cluster_options(self.cib().root(), self.local_time(now));
        let tolerated = Duration::from_millis(options.duration_ms("cluster-delay").into()) / 2;
        let delay_ms = u64::try_from(delay.min(tolerated).as_millis()).unwrap_or(u64::MAX);
        operation.start_delay_ms = operation.start_delay_ms.max(delay_ms);
    }

    pub(super) fn crash_loop_effect(&mut self, now: Instant, effect: Effect) {
        match effect {
            Effect::Begun(Place { node, resource }) => {
                let id = base_name(&resource);
                let text = format!(
                    "{id} keeps failing on {node} soon after it has started: repair the cause, or set \
                     migration-threshold so that another node is tried"
                );
                self.log(Level::Error, text);
            }
            Effect::Changed => {
                let mut values: BTreeMap<String, String> = BTreeMap::new();
                for (place, failures) in self.crash_loops.loops() {
                    let value = values.entry(place.resource.clone()).or_default();
                    crash_loop::append(value, &place.node, failures);
                }
                self.observed(vec![Observed {
                    prefix: crash_loop::ATTRIBUTE,
                    private: false,
                    values,
                }]);
            }
            Effect::Record(event) => {
                self.record(now, Fact::Incident(Input::Local(Kind::Operation(event))));
            }
        }
    }
}
