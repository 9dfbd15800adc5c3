//! Connects the executors' retries of monitors to the configuration, the log and the status.

use std::sync::Arc;

use cib_model::monitor_retries::{ATTRIBUTE, Retries, Tolerated};
use cib_model::{EXIT_REASON_MAX, Model, base_name, exit_status_text};
use crm_attributes::{Change, Update};
use crm_controller::Level;
use crm_executor::{Operation, Report};
use membership_base::Instant;

use super::Node;
use crate::Message;

impl Node {
    /// The retries that an operation gets; `None` unless it is a recurring monitor.
    pub(super) fn retries_of(&mut self, now: Instant, operation: &Operation) -> Option<u32> {
        if operation.action != "monitor" || operation.interval_ms == 0 {
            return None;
        }

        let time = self.local_time(now);
        let cib = self.store.doc();
        let retries = self.config_cache.monitor_retries(|| {
            if Retries::are_mentioned(cib.root()) {
                Retries::read(&Model::from_doc(&Arc::new(cib.clone()), time))
            } else {
                Retries::default()
            }
        });
        Some(retries.of(&operation.resource))
    }

    pub(super) fn note_tolerated(&mut self, now: Instant, node: &str, report: &Report) {
        let resource = &report.operation.resource;
        let reason = match report.outcome.reason.as_str() {
            "" => exit_status_text(report.outcome.code),
            reason => &reason[..reason.floor_char_boundary(EXIT_REASON_MAX)],
        };
        let text = format!(
            "monitor of {resource} failed on {node}: {reason}; repeating it, as monitor-retries allows"
        );
        self.log(Level::Warning, text);

        let name = format!("{ATTRIBUTE}{resource}");
        let earlier = self.attributes.get(node, &name).and_then(Tolerated::decode);
        let tolerated = Tolerated {
            count: earlier.map_or(0, |earlier| earlier.count).saturating_add(1),
            at_s: self.local_time(now).seconds,
            reason: reason.to_owned(),
        };
        self.update_attributes(vec![Update::set(node, &name, &tolerated.encode())]);
    }

    /// Call with each result. The record ends when the resource leaves the node.
    pub(super) fn end_tolerated(&mut self, node: &str, report: &Report) {
        if matches!(report.operation.action.as_str(), "stop" | "migrate_to") {
            let name = format!("{ATTRIBUTE}{}", report.operation.resource);
            if self.attributes.get(node, &name).is_some() {
                self.update_attributes(vec![Update::new(node, &name, Change::Delete)]);
            }
        }
    }

    /// Deletes a node's records for one resource, or for all.
    pub(super) fn forget_tolerated(&mut self, node: &str, resource: Option<&str>) {
        let mut deletions = Vec::new();
        for (name, of, _) in self.attributes.all() {
            let Some(id) = name.strip_prefix(ATTRIBUTE) else { continue };
            let is_meant = resource.is_none_or(|meant| meant == id || meant == base_name(id));
            if of == node && is_meant {
                deletions.push(Update::new(node, name, Change::Delete));
            }
        }

        if !deletions.is_empty() {
            self.update_attributes(deletions);
        }
    }

    fn update_attributes(&mut self, updates: Vec<Update>) {
        self.send(Message::Attributes(crm_attributes::Message::Update(updates)));
    }
}
