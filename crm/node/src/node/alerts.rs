//! Converts events of the machines into alerts.
//!
//! Every member reports nodes (including remote nodes), its links to other members, and fencing. An operation
//! is reported by the node that executed it, and a node attribute by the node that writes it to the CIB.

use cib_model::{RecordedNode, expected_status};
use crm_alerts::{Event, FenceFailure};
use crm_api::EventKind;
use crm_attributes::Written;
use crm_executor::{Operation, Outcome, Report, Status, code};
use crm_fencer::Cause;
use membership_base::{Instant, NodeId, View};

use super::Node;
use crate::{Effect, Level};

/// The `CRM_alert_nodeid` of a remote node, which has no id in the ring.
const REMOTE_NODE_ID: &str = "0";

impl Node {
    fn alert(&mut self, now: Instant, event: &Event) {
        let at_ms = self.wall_ms(now);
        self.alerts.event(at_ms, event);
    }

    /// Forwards the alert machine's effects; `false` if there are none.
    pub(super) fn alerts_effect(&mut self) -> bool {
        let Some(effect) = self.alerts.poll_effect() else { return false };
        self.effects.push_back(match effect {
            crm_alerts::Effect::Call(id, call) => Effect::CallAlertAgent { id, call },
            crm_alerts::Effect::Warning(text) => Effect::Log(Level::Warning, text),
        });
        true
    }

    /// Raises alerts for a new ring membership, including vote-only nodes.
    pub(super) fn alert_members(&mut self, now: Instant, view: &View) {
        let old = [&self.view.members[..], self.voters.present()].concat();
        let new = &view.members;
        let lost = old.iter().filter(|id| !new.contains(id)).map(|id| (*id, false));
        let joined = new.iter().filter(|id| !old.contains(id)).map(|id| (*id, true));
        let events: Vec<Event> = lost
            .chain(joined)
            .filter_map(|(id, member)| {
                let name = self.name_of(id)?;
                Some(Event::Node { name, id: id.to_string(), member })
            })
            .collect();
        events.iter().for_each(|event| self.alert(now, event));
    }

    /// The name of a node, including vote-only nodes.
    pub(super) fn name_of(&self, node: NodeId) -> Option<String> {
        self.setup.nodes.get(&node).or_else(|| self.voters.name(node)).cloned()
    }

    /// Raises an alert for a remote node that has come up or gone down.
    pub(super) fn alert_remote_node(&mut self, now: Instant, name: String, member: bool) {
        self.alert(now, &Event::Node { name, id: REMOTE_NODE_ID.to_owned(), member });
    }

    pub(super) fn alert_link(&mut self, now: Instant, node: NodeId, link: u8, failed: bool) {
        if let Some(name) = self.name_of(node) {
            self.alert(now, &Event::Link { name, id: node.to_string(), link, failed });
        }
    }

    pub(super) fn alert_fencing(&mut self, now: Instant, record: &crm_fencer::Record) {
        let failure = match record.cause {
            Some(Cause::Missing) => FenceFailure::NoDevice,
            Some(Cause::TimedOut) => FenceFailure::TimedOut,
            Some(Cause::Refused) | None => FenceFailure::Other,
        };
        let error = match &record.state {
            crm_fencer::State::Failed(reason) => Some((failure, reason.clone())),
            crm_fencer::State::Done | crm_fencer::State::Pending => None,
        };
        let id = &record.id;
        let event = Event::Fencing {
            target: record.target.clone(),
            action: record.action.to_string(),
            client: record.client.clone(),
            origin: id.asked_by.clone(),
            executor: record.executor.clone(),
            reference: format!("{}-{}-{}", id.asked_by, id.incarnation.0, id.number),
            error,
        };
        self.alert(now, &event);
        self.publish_alert(&event);
    }

    /// Raises an alert for a change of fence readiness.
    pub(super) fn alert_readiness(&mut self, now: Instant, verdict: &crm_fencer::Verdict) {
        let (nodes, ready) = (verdict.nodes.join(","), verdict.state != crm_fencer::Ready::No);
        self.alert(now, &Event::Readiness { nodes, ready, text: verdict.to_string() });
    }

    pub(super) fn alert_result(&mut self, now: Instant, node: String, report: &Report) {
        let ran_ms = u64::try_from(report.ran.as_millis()).unwrap_or(u64::MAX);
        self.alert(now, &result_event(node, &report.operation, &report.outcome, ran_ms));
    }

    /// Tells tools such as ClusterMon's what an alert agent would be told.
    pub(super) fn publish_alert(&mut self, event: &Event) {
        let details = crm_alerts::details(event).into_iter();
        let variables = details.map(|(name, value)| (name.to_owned(), value)).collect();
        self.effects.push_back(Effect::Event(EventKind::Alert(variables)));
    }

    /// Raises alerts for attributes that are about to be written. Some may be rewritten unchanged.
    pub(super) fn alert_attributes(&mut self, now: Instant, written: &[Written]) {
        if !self.alerts.want_attributes() {
            return;
        }
        let root = self.cib().root();
        let mut events = Vec::new();
        for Written { node, name, value, .. } in written {
            let id = self.setup.nodes.iter().find(|(_, known)| *known == node);
            let id = id.map(|(id, _)| id.to_string());
            // In the CIB, the id of a remote node is its name.
            let in_cib = id.as_ref().unwrap_or(node);
            let state = RecordedNode::all(root).find(|state| state.id() == Some(in_cib));
            let mut old = state.into_iter().flat_map(RecordedNode::transient_values);
            if old.find(|(known, _)| known == name).map(|(_, value)| value) != value.as_deref() {
                let (node, name, value) = (node.clone(), name.clone(), value.clone());
                let id = id.unwrap_or_else(|| REMOTE_NODE_ID.to_owned());
                events.push(Event::Attribute { node, id, name, value });
            }
        }
        events.iter().for_each(|event| self.alert(now, event));
    }
}

/// The alert for the result of a resource operation.
pub(super) fn result_event(
    node: String,
    operation: &Operation,
    outcome: &Outcome,
    ran_ms: u64,
) -> Event {
    // As in Pacemaker, a notification always counts as successful.
    let (status, code) = match operation.action.as_str() {
        "notify" => (Status::Done, code::OK),
        _ => (outcome.status, outcome.code),
    };
    let broken = match status {
        Status::Done => None,
        Status::Cancelled => Some("Cancelled"),
        Status::TimedOut => Some("Timed Out"),
        Status::Error | Status::CouldNotAsk(_) => Some("Error"),
        Status::NotInstalled => Some("Not installed"),
    };

    Event::Resource {
        node,
        resource: operation.resource.clone(),
        action: operation.action.clone(),
        interval_ms: operation.interval_ms,
        code,
        expected: expected_status(&operation.tag).unwrap_or(0),
        broken: broken.map(|text| (status.number(), text)),
        ran_ms,
    }
}
