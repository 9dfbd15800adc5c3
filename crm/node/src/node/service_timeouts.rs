//! Publishes the timeouts that this node's agents and units declare, and those of its remote nodes.
//!
//! The driver delivers an agent's metadata before the result of its first probe, and all members get them in that
//! order. So the DC knows a service's timeouts before it dispatches the first start.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cib_model::AgentMetadata;
use cib_model::timeouts::{ATTRIBUTE, Declared, agent_types};
use crm_attributes::{Change, Update, Written};
use crm_controller::CibChange;
use crm_executor::{Agent, Input};
use membership_base::mutant::{Mutant, mutant};
use membership_base::{Feature, Instant, View};

use super::Node;
use crate::{Message, cib};

/// What each agent declares, by node and agent.
pub(super) type DeclaredTimeouts = BTreeMap<(String, Agent), Declared>;

fn attribute(agent: &Agent) -> String {
    format!("{ATTRIBUTE}{agent}")
}

impl Node {
    /// Takes the metadata of an agent on this node, or on a remote node that it is connected to.
    pub(super) fn note_metadata(&mut self, now: Instant, node: &str, agent: Agent, text: String) {
        let metadata = AgentMetadata::parse(&text).ok();
        let key = (node.to_owned(), agent.clone());
        let declared = metadata.map(|metadata| Declared::from_metadata(&metadata));
        let declared = declared.unwrap_or_default();

        self.publish_timeouts(node, &agent, self.attribute_value(&declared));
        if declared == Declared::default() {
            self.declared_timeouts.remove(&key);
        } else {
            self.declared_timeouts.insert(key, declared);
        }

        // The metadata of a unit has nothing but timeouts.
        if !agent.may_be_unit() {
            self.controller.handle(now, crm_controller::Input::Metadata { agent, text });
        }
    }

    /// Call with each request for an executor. Restores an attribute that has been deleted or lost.
    pub(super) fn renew_timeouts(&mut self, remote: Option<&str>, input: &Input) {
        let Input::Execute(operation) = input else { return };
        let key = (remote.unwrap_or(self.name()).to_owned(), operation.agent.clone());
        if let Some(declared) = self.declared_timeouts.get(&key) {
            self.publish_timeouts(&key.0, &key.1, self.attribute_value(declared));
        }
    }

    /// Call with each new view. Adds or removes the monitors' timeouts in the attributes that exist.
    pub(super) fn adapt_timeouts_to_view(&mut self, previous: &View) {
        let feature = Feature::MONITOR_TIMEOUTS;
        if previous.supports(feature) == self.view.supports(feature) {
            return;
        }

        for ((node, agent), declared) in self.declared_timeouts.clone() {
            if self.attributes.get(&node, &attribute(&agent)).is_some() {
                self.publish_timeouts(&node, &agent, self.attribute_value(&declared));
            }
        }
    }

    /// A monitor's timeout is part of its digest. If the DC and a tool of another release disagreed about it, the tool
    /// would wait without end for the monitor to be rescheduled.
    fn attribute_value(&self, declared: &Declared) -> Option<String> {
        if self.view.supports(Feature::MONITOR_TIMEOUTS) {
            declared.encode()
        } else {
            declared.without_monitor().encode()
        }
    }

    fn publish_timeouts(&mut self, node: &str, agent: &Agent, value: Option<String>) {
        let name = attribute(agent);
        let is_current = self.attributes.get(node, &name) == value.as_deref();
        if is_current || self.view.members.is_empty() || mutant(Mutant::NoServiceTimeouts) {
            return;
        }

        let update = Update::new(node, &name, value.map_or(Change::Delete, Change::Set));
        self.send(Message::Attributes(crm_attributes::Message::Update(vec![update])));
    }

    /// Call when the configuration has changed. A deleted unit keeps its timeouts until it has stopped.
    ///
    /// Other agents keep theirs: there are few of them, and a bundle uses some without naming them.
    pub(super) fn withdraw_timeouts_of_deleted(&mut self) {
        let node = self.name().to_owned();
        let mut unused = BTreeSet::new();
        for (of, agent) in self.declared_timeouts.keys() {
            if *of == node && agent.may_be_unit() && !self.executor.has_started(agent) {
                unused.insert(agent.clone());
            }
        }
        if unused.is_empty() {
            return;
        }

        let types = agent_types(self.store.doc().root());
        unused.retain(|agent| !types.contains(agent.name.as_str()));

        for agent in unused {
            self.publish_timeouts(&node, &agent, None);
        }
    }

    /// Call on the DC before it writes attributes. The write takes a round of the ring, in which the current plan
    /// could dispatch a start with the default timeout.
    pub(super) fn replan_for_timeouts(&mut self, now: Instant, written: &[Written]) {
        if written.iter().any(|attribute| attribute.name.starts_with(ATTRIBUTE)) {
            let change = CibChange { attributes: true, ..CibChange::default() };
            self.controller.handle(now, crm_controller::Input::CibChanged(change));
        }
    }

    /// Without fencing, a failed stop blocks its resource. The executor then must not kill the service.
    pub(super) fn note_failure_policy(&self, now: Instant, input: &mut Input) {
        let Input::Execute(stop) = input else { return };
        if !stop.may_be_forced() {
            return;
        }

        let options = cib_model::cluster_options(self.cib().root(), self.local_time(now));
        if !options.flag("fencing-enabled") {
            stop.params.retain(|(name, _)| name != "CRM_meta_on_fail");
            stop.params.push(("CRM_meta_on_fail".to_owned(), "block".to_owned()));
        }
    }

    /// How long a graceful shutdown waits for the resources to stop.
    pub fn shutdown_limit(&self, now: Instant) -> Duration {
        let model = cib::model(self.store.doc(), self.local_time(now));
        let escalation = model.options.duration_ms("shutdown-escalation");
        let escalation = Duration::from_millis(escalation.into());

        if model.options.iter().any(|(name, _)| &**name == "shutdown-escalation") {
            return escalation;
        }
        escalation + model.longest_excess("stop")
    }
}
