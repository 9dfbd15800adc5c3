//! What the members conclude from cleanups and from the results of probes.

use std::sync::Arc;

use crm_controller::{Level, Message, WireReport};
use crm_executor::{Status, code};
use crm_history::incident::{Failure, Kind, Operation, SECOND_COPY, is_settled_on, monitored};
use crm_procedures::{Facts, reprobes};
use membership_base::Instant;

use super::Node;

impl Node {
    /// Call before the controller handles the message.
    pub(super) fn note_probes(&mut self, now: Instant, message: &Message) {
        match message {
            Message::Forget { to, remote, resource, tag: None } => {
                if let Some(node) = remote.clone().or_else(|| self.name_of(*to)) {
                    let cib = self.store.snapshot();
                    self.reprobes.remember(now, &cib, &node, resource.as_deref());
                }
            }
            Message::Result { report } if report.outcome.status != Status::Cancelled => {
                let WireReport { node, operation, outcome, .. } = &**report;
                let is_running = operation.action == "monitor"
                    && outcome.status == Status::Done
                    && monitored(outcome.code).is_some();
                self.reprobes.learn(now, node, &operation.resource, is_running);

                let is_instance =
                    operation.params.iter().any(|(name, _)| name == "CRM_meta_clone_max");
                // The probes of a daemon that has restarted have no tag, and do not say what is a clone.
                if is_running
                    && operation.interval_ms == 0
                    && !is_instance
                    && !operation.tag.is_empty()
                {
                    self.report_second_copy(now, node, &operation.resource);
                }
            }
            _ => {}
        }
    }

    fn report_second_copy(&mut self, now: Instant, node: &str, resource: &str) {
        let mut others = self.names_of(&self.view.members);
        others.extend(self.controller.remote_nodes().map(|(name, _)| name.clone()));
        others.retain(|other| other != node && is_settled_on(self.cib().root(), other, resource));
        if others.is_empty() {
            return;
        }

        let reason = format!("it already runs on {}", others.join(", "));
        self.log(Level::Error, format!(
            "{resource} was found running on {node}, although {reason}: keep it from starting outside the cluster, \
             as at boot, and check its data"
        ));
        let finding = Operation {
            node: node.to_owned(),
            resource: resource.to_owned(),
            action: SECOND_COPY.to_owned(),
            failure: Some(Failure { code: code::ERROR, timed_out: false, reason }),
            ..Operation::default()
        };
        self.record_incident_event(now, Kind::Operation(finding));
    }

    /// As [`Node::facts`], for verdicts that people and load balancers see; see [`reprobes`].
    pub fn facts_for_health(&mut self, now: Instant) -> Facts {
        let mut facts = self.facts(now);
        let histories = self.reprobes.all(now);
        if !histories.is_empty() {
            reprobes::restore(Arc::make_mut(&mut facts.cib), &histories);
        }
        facts
    }
}
