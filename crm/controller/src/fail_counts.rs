//! The fail counts of resources, which are node attributes.

use crm_attributes::{Change, Update};
use crm_executor::Status;
use crm_graph::{Action, Transition};

use crate::history::is_probe;
use crate::{Effect, WireReport};

/// What a failed start and a failed stop add to the fail count, according to the last plan.
pub(crate) struct FailCounts {
    start_offset: String,
    stop_offset: String,
}

impl Default for FailCounts {
    fn default() -> FailCounts {
        FailCounts { start_offset: "INFINITY".to_owned(), stop_offset: "INFINITY".to_owned() }
    }
}

impl FailCounts {
    pub(crate) fn of(transition: &Transition) -> FailCounts {
        FailCounts {
            start_offset: transition.failed_start_offset.clone(),
            stop_offset: transition.failed_stop_offset.clone(),
        }
    }

    /// Counts a failure as Pacemaker does: a failed stop (and start, depending on the option) sets
    /// the fail count to INFINITY, other failures add one, probes do not count.
    pub(crate) fn failure(&self, at_s: u64, report: &WireReport) -> Option<Effect> {
        let operation = &report.operation;
        if is_probe(operation) || report.outcome.status == Status::Cancelled {
            return None;
        }
        let offset = |value: &str| match value {
            "1" | "" => Change::Add(1),
            value => Change::Set(value.to_owned()),
        };
        let change = match operation.action.as_str() {
            "start" => offset(&self.start_offset),
            "stop" => offset(&self.stop_offset),
            _ => Change::Add(1),
        };
        let suffix =
            format!("{}#{}_{}", operation.resource, operation.action, operation.interval_ms);
        Some(Effect::Attributes(vec![
            Update::new(&report.node, &format!("fail-count-{suffix}"), change),
            Update::set(&report.node, &format!("last-failure-{suffix}"), &at_s.to_string()),
        ]))
    }
}

/// Carries out an action that clears the fail counts of a resource on a node.
pub(crate) fn clear(action: &Action) -> Vec<Effect> {
    let (Some(node), Some(resource)) = (&action.on_node, &action.resource) else {
        return Vec::new();
    };
    let interval = action.attribute("CRM_meta_interval").unwrap_or("0");
    let suffix = match action.attribute("CRM_meta_operation") {
        Some(task) => format!("{}#{task}_{interval}", resource.id),
        None => format!("{}#", resource.id),
    };
    let clear = |prefix: &str| Effect::ClearAttributes {
        node: node.to_string(),
        prefix: format!("{prefix}{suffix}"),
    };
    ["fail-count-", "last-failure-"].map(clear).into()
}
