//! Explanations of a resource's placement.

use admin_ops::state::explain;
use axum::extract::Path;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::input::Params;
use crate::caller::{Caller, Reply};
use crate::problem::Problem;

/// Explains a resource's placement.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Explanation {
    /// The resource.
    pub(crate) resource: String,
    /// The node, if the query named one.
    pub(crate) node: Option<String>,
    /// A short answer.
    pub(crate) verdict: String,
    /// Conditions that prevent the resource from running or being managed on any node.
    pub(crate) causes: Vec<String>,
    /// Reasons for and against each node.
    pub(crate) nodes: Vec<Reasons>,
    /// The decisive facts: without any one of these the answer would differ.
    pub(crate) decisive: Vec<String>,
    /// Changes that would alter the answer, the smallest first.
    pub(crate) remedies: Vec<Remedy>,
    /// The planned actions on the resource.
    pub(crate) actions: Vec<Planned>,
}

/// Reasons for and against a node.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Reasons {
    /// The node.
    pub(crate) name: String,
    /// The total score; `null` if the resource may not run on this node.
    pub(crate) score: Option<String>,
    /// Whether the resource is active on this node.
    pub(crate) active: bool,
    /// Whether this node was chosen.
    pub(crate) chosen: bool,
    /// The score components, and any other reasons that exclude the node.
    pub(crate) reasons: Vec<Reason>,
}

/// One reason.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Reason {
    /// The contribution to the score.
    pub(crate) score: Option<String>,
    /// A description of the reason.
    pub(crate) text: String,
}

/// A change that would alter the answer.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Remedy {
    /// The steps, all of which are needed.
    pub(crate) steps: Vec<Step>,
    /// The effect on the resource.
    pub(crate) result: String,
    /// Other resources that would move as well.
    pub(crate) follows: Vec<String>,
}

/// A step of a remedy.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Step {
    /// A description of the step.
    pub(crate) text: String,
    /// The corresponding command, if any.
    pub(crate) command: Option<String>,
}

/// A planned action.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Planned {
    /// The action and its resource.
    pub(crate) action: String,
    /// The node.
    pub(crate) node: Option<String>,
    /// Whether the action can be executed.
    pub(crate) possible: bool,
    /// Why the action is planned, or cannot be executed.
    pub(crate) why: String,
}

/// The explanation's query parameters.
#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ExplainQuery {
    /// Explain the placement with respect to this node.
    node: Option<String>,
}

/// Explain a resource's placement.
#[utoipa::path(get, path = "/api/v1/resources/{id}/explanation", operation_id = "explain_resource", tag = "resources",
    params(("id" = String, Path, description = "The resource id"), ExplainQuery),
    responses(
        (status = 200, description = "The explanation", body = Explanation),
        (status = 404, description = "The resource or node does not exist", body = Problem),
    )
)]
pub(crate) async fn explain(
    caller: Caller,
    Path(id): Path<String>,
    Params(question): Params<ExplainQuery>,
) -> Reply<crm_scheduler::explain::Explanation> {
    let explained =
        caller.reply(move |cluster| explain::of(cluster.cib()?, &id, question.node.as_deref()));
    explained.await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::testing::described;
    use crate::recorded;

    #[test]
    fn explanation_matches_schema() {
        let explain = |node| explain::of(recorded::cib(), "vip", Some(node)).unwrap();
        let [preferred, other]: [Explanation; 2] =
            ["node1", "node2"].map(|node| described(&explain(node)));
        assert!(!preferred.nodes[0].reasons.is_empty(), "{preferred:?}");
        assert!(!other.remedies.is_empty() && !other.actions.is_empty(), "{other:?}");
    }
}
