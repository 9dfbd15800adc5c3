//! Transitions: the cluster's reactions to changes and failures.

use admin_ops::shared::edit::no_such;
use axum::extract::Path;
use crm_history::{Action, Entry};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::configuration::HistoryLimit;
use super::input::Params;
use crate::caller::{Caller, Reply};
use crate::problem::Problem;
use crate::record;

/// An executed plan.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Transition {
    /// The transition id.
    pub(crate) id: String,
    /// Start time, in milliseconds since the epoch.
    pub(crate) at_ms: u64,
    /// End time.
    pub(crate) ended_ms: u64,
    /// The DC that planned the transition.
    pub(crate) dc: String,
    /// A description of the cause.
    pub(crate) reason: String,
    /// The id of the last preceding configuration change.
    pub(crate) configuration: String,
    /// The input file on the DC from which the plan can be recomputed, if one was saved.
    pub(crate) input: Option<String>,
    /// `complete`, `stopped` in favour of a new plan, `terminated` because the rest depended on something
    /// else, or `lost` with its DC.
    pub(crate) outcome: String,
    /// Why the transition ended early, if it did.
    pub(crate) why: Option<String>,
    /// The number of planned actions.
    pub(crate) planned: u32,
    /// The number of actions not started, including pseudo-actions.
    pub(crate) left: u32,
    /// The operations that finished during the transition, preceded by fencing since the previous one.
    pub(crate) actions: Vec<Done>,
    /// The number of further results that were not recorded.
    #[serde(default)]
    pub(crate) further: u64,
}

/// A finished resource or fencing operation.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = TransitionResult)]
pub(crate) struct Done {
    /// End time, in milliseconds since the epoch.
    pub(crate) at_ms: u64,
    /// The node.
    pub(crate) node: String,
    /// The resource; empty for a fence.
    pub(crate) resource: String,
    /// `start`, `monitor` and so on; for a fence `reboot`, `off` or `on`.
    pub(crate) action: String,
    /// The interval in milliseconds; 0 for a non-recurring operation.
    pub(crate) interval_ms: u64,
    /// The duration, if known.
    pub(crate) ran_ms: Option<u64>,
    /// The agent's exit code.
    pub(crate) code: Option<i32>,
    /// Whether the result was as expected.
    pub(crate) good: bool,
    /// Whether an earlier transition initiated the operation.
    #[serde(default)]
    pub(crate) earlier: bool,
    /// The agent's exit reason, or the device that confirmed a fence.
    pub(crate) text: String,
}

/// Recent transitions, oldest first.
#[utoipa::path(get, path = "/api/v1/transitions", operation_id = "list_transitions", tag = "transitions", params(HistoryLimit),
    responses(
        (status = 200, description = "The transitions that this node has recorded", body = Vec<Transition>),
        (status = 403, description = "The user is restricted by ACLs", body = Problem),
    )
)]
pub(crate) async fn list(
    caller: Caller,
    Params(extent): Params<HistoryLimit>,
) -> Reply<Vec<Transition>> {
    let all = caller.reply(move |cluster| {
        let entries = record::entries(cluster, None, extent.limit())?;
        Ok(entries.into_iter().filter_map(from_record).collect())
    });
    all.await
}

/// A transition.
#[utoipa::path(get, path = "/api/v1/transitions/{id}", operation_id = "show_transition", tag = "transitions",
    params(("id" = String, Path, description = "The transition id")),
    responses(
        (status = 200, description = "The transition", body = Transition),
        (status = 403, description = "The user is restricted by ACLs", body = Problem),
        (status = 404, description = "This node has no record of the transition", body = Problem),
    )
)]
pub(crate) async fn show(caller: Caller, Path(id): Path<String>) -> Reply<Transition> {
    let found = caller.reply(move |cluster| {
        let entries = record::entries(cluster, Some(id.clone()), 1)?;
        let missing = || no_such(format!("this node has no record of a transition '{id}'"));
        entries.into_iter().find_map(from_record).ok_or_else(missing)
    });
    found.await
}

/// Unlike the stored record, the API includes fields that have their default value.
fn from_record(entry: Entry) -> Option<Transition> {
    let Entry::Transition(known) = entry else { return None };
    let done = |Action {
                    at_ms,
                    node,
                    resource,
                    action,
                    interval_ms,
                    ran_ms,
                    code,
                    good,
                    earlier,
                    text,
                }| {
        Done { at_ms, node, resource, action, interval_ms, ran_ms, code, good, earlier, text }
    };
    Some(Transition {
        id: known.id,
        at_ms: known.at_ms,
        ended_ms: known.ended_ms,
        dc: known.dc,
        reason: known.reason,
        configuration: known.configuration,
        input: known.input,
        outcome: known.outcome.to_string().to_lowercase(),
        why: known.why,
        planned: known.planned,
        left: known.left,
        actions: known.actions.into_iter().map(done).collect(),
        further: known.further,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recorded_transition_matches_schema() {
        let entry = serde_json::json!({
            "kind": "transition", "id": "1-a", "at_ms": 1, "ended_ms": 2, "dc": "n1", "reason": "a failure",
            "configuration": "0.12", "input": null, "outcome": "complete", "why": null, "planned": 1, "left": 0,
            "actions": [{
                "at_ms": 2, "node": "n2", "resource": "vip", "action": "start", "interval_ms": 0, "ran_ms": 20,
                "code": 0, "good": true, "text": ""
            }]
        });
        let entry: Entry = serde_json::from_value(entry).unwrap();
        let transition = from_record(entry).unwrap();
        assert_eq!((&*transition.outcome, transition.further), ("complete", 0));
        assert_eq!(
            (&*transition.actions[0].resource, transition.actions[0].earlier),
            ("vip", false)
        );
    }
}
