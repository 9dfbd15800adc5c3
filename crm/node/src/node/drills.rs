//! This node's part in a failover drill: it causes the faults that are meant for it, and marks incidents and alerts.

use crm_api::drill::{CUT_MAX_S, Fault, Order};
use crm_controller::Level;
use crm_history::incident::{DRILL_STEP, DRILL_STEP_END, Kind, Operation};
use crm_procedures::demands;
use crm_procedures::kinds::fence_drill::{self, DrillResult};
use membership_base::Instant;

use super::Node;
use crate::{Effect, Message};

impl Node {
    /// Call when the cluster options may have changed.
    pub(super) fn note_drills(&mut self) {
        self.alerts.set_drill(demands::has_drill(self.setup.workloads, self.cib()));
    }

    pub(super) fn drill_order_delivered(&mut self, now: Instant, order: Order) {
        let mark = |action: &str, node| {
            Kind::Operation(Operation { node, action: action.to_owned(), ..Operation::default() })
        };

        match order {
            Order::StepBegins { nodes } => {
                self.record_incident_event(now, mark(DRILL_STEP, nodes.join(" ")));
            }
            Order::StepEnds => self.record_incident_event(now, mark(DRILL_STEP_END, String::new())),
            Order::Cause { node, fault } if node == self.name() => self.cause_fault(fault),
            Order::Cause { .. } => {}
            Order::Found(findings) => self.record_drill_findings(now, &findings),
            Order::Outlived { node, device } => self.record_outlived_drill(now, &node, device),
        }
    }

    /// Call when this daemon learns of its own fence. If that was a drill, tells the others that the device has done
    /// nothing, before this node leaves. Returns whether it was.
    pub(super) fn report_outlived_drill(
        &mut self,
        fence: &crm_fencer::Record,
        device: &str,
    ) -> bool {
        let should_end =
            self.fencer.configuration().devices.get(device).is_some_and(|own| own.ends_node());
        let is_outlived = should_end && crm_fencer::is_drill(&fence.client);
        if is_outlived {
            self.send(Message::Drill(Order::Outlived {
                node: fence.target.clone(),
                device: device.to_owned(),
            }));
        }
        is_outlived
    }

    /// The first of the other members records it, because the node may have been the DC. The device is then out of
    /// use until it has passed a drill.
    fn record_outlived_drill(&mut self, now: Instant, node: &str, device: String) {
        let members = self.names_of(&self.view.members);
        if members.iter().find(|member| *member != node).is_none_or(|first| first != self.name()) {
            return;
        }

        let reason = format!(
            "{device} confirmed the fence, but {node} kept running: the device controls another host, or none"
        );
        self.log(Level::Error, format!("the drill has failed: {reason}"));
        let result = format!("{} {}", self.local_time(now).text(), DrillResult::Failed(reason));
        self.record_in_node(
            now,
            node,
            &[
                (fence_drill::ATTRIBUTE, result),
                (crm_fencer::REFUSED_ATTRIBUTE, device.clone()),
                (crm_fencer::MISWIRED_ATTRIBUTE, device),
            ],
        );
    }

    fn cause_fault(&mut self, mut fault: Fault) {
        let text = match &mut fault {
            Fault::Kill { resource } => format!("drill: killing {resource}"),
            Fault::Cut { seconds } => {
                *seconds = CUT_MAX_S.min(*seconds);
                format!(
                    "drill: this node drops its cluster traffic for {seconds} s, and should be fenced"
                )
            }
        };
        self.log(Level::Warning, text);
        self.effects.push_back(Effect::CauseFault(fault));
    }
}
