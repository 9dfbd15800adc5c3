//! The fail counts of resources, which are node attributes.

use crm_attributes::{Change, Update};
use crm_executor::Status;
use crm_graph::{Action, Transition};

use crate::history::recorded_action;
use crate::{Effect, WireReport};

/// The fail count increments for a failed start and a failed stop, from the last plan.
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

    /// Counts a failure as Pacemaker does: a failed stop (and start, depending on the option) sets the fail
    /// count to INFINITY, other failures add one, and probes and migrations do not count. An `ignored`
    /// failure only updates the timestamp.
    pub(crate) fn failure(&self, at_s: u64, report: &WireReport, ignored: bool) -> Option<Effect> {
        let (operation, action) = (&report.operation, recorded_action(report));
        let is_probe = action == "monitor" && operation.interval_ms == 0;
        let is_migration = matches!(action, "migrate_to" | "migrate_from");
        if is_probe || is_migration || report.outcome.status == Status::Cancelled {
            return None;
        }
        let offset = |value: &str| match value {
            "1" | "" => Change::Add(1),
            value => Change::Set(value.to_owned()),
        };
        let change = match action {
            "start" => offset(&self.start_offset),
            "stop" => offset(&self.stop_offset),
            _ => Change::Add(1),
        };
        let suffix = format!("{}#{action}_{}", operation.resource, operation.interval_ms);
        let count = Update::new(&report.node, &format!("fail-count-{suffix}"), change);
        let time = Update::set(&report.node, &format!("last-failure-{suffix}"), &at_s.to_string());
        Some(Effect::Attributes(if ignored { vec![time] } else { vec![count, time] }))
    }
}

/// Executes an action that clears the fail counts of a resource on a node.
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
