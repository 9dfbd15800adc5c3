//! The simulated alert agents.

use crm_node::{AlertCall, AlertCallId, Input};
use membership_base::NodeId;

use super::{What, World};

/// The last alert of a recipient on a host.
#[derive(Clone, Copy)]
pub(crate) struct LastAlert {
    /// The sequence number of the alert's event on that host.
    event: u64,
    /// Whether the alert agent is still running.
    running: bool,
}

impl World {
    /// Calls an alert agent. Each recipient receives its events sequentially.
    pub(super) fn call_alert_agent(
        &mut self,
        id: NodeId,
        incarnation: u64,
        call_id: AlertCallId,
        call: &AlertCall,
    ) {
        self.recorder.iter_mut().for_each(|recorder| recorder.alert(id, call));
        let get = |name: &str| {
            let found = call.environment.iter().find(|(known, _)| known == name);
            found.map(|(_, value)| value.clone()).unwrap_or_default()
        };
        let recipient = get("CRM_alert_recipient");
        let (task, resource, node) =
            (get("CRM_alert_task"), get("CRM_alert_rsc"), get("CRM_alert_node"));
        if !resource.is_empty() {
            self.heard(id, &format!("tells {recipient} of {task} of {resource} on {node}"));
        }
        let event: u64 = get("CRM_alert_node_sequence").parse().unwrap_or(0);
        let Some(daemon) = &mut self.host(id).daemon else { return };
        let last = daemon.alerts.insert(recipient.clone(), LastAlert { event, running: true });
        let in_order = last.is_none_or(|last| !last.running && last.event < event);
        self.checker.require(in_order, || {
            format!("alerts: {recipient} gets event {event} of node {id} too early or too late")
        });
        let slowest_ms = if self.recorder.is_some() { 20 } else { 3000 };
        self.after(
            5,
            slowest_ms,
            What::AlertDone { host: id, incarnation, call: call_id, recipient },
        );
    }

    pub(super) fn alert_done(&mut self, id: NodeId, call: AlertCallId, recipient: &str) {
        if let Some(daemon) = &mut self.host(id).daemon
            && let Some(last) = daemon.alerts.get_mut(recipient)
        {
            last.running = false;
        }
        let result = if self.rng.chance(100) { Err("no mail today".to_owned()) } else { Ok(()) };
        self.input(id, Input::AlertAgentEnded { id: call, result });
    }
}
