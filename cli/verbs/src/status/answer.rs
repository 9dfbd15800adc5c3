//! Requests from the terminal UI to the cluster.

use admin_ops::Cluster;
use admin_ops::order::{ActionPreview, OperatorAction};

use crate::explain;

/// A query or an operator action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum UiRequest {
    /// Explain this resource's placement.
    Explain(String),
    /// Preview an action.
    Predict(OperatorAction),
    /// Execute an action whose preview the user has confirmed.
    Execute(OperatorAction, ActionPreview),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum UiResponse {
    /// Text to display.
    Text(String),
    /// The preview of an action.
    Effects(OperatorAction, ActionPreview),
    /// The action was executed.
    Done,
}

impl UiRequest {
    pub(super) fn title(&self) -> String {
        match self {
            UiRequest::Explain(resource) => format!("Placement of {resource}"),
            UiRequest::Predict(order) | UiRequest::Execute(order, _) => order.to_string(),
        }
    }
}

pub(super) fn answer(question: &UiRequest, cluster: &mut Cluster) -> anyhow::Result<UiResponse> {
    match question {
        UiRequest::Explain(resource) => explain::text(cluster, resource).map(UiResponse::Text),
        UiRequest::Predict(order) => {
            order.predict(cluster).map(|prospect| UiResponse::Effects(order.clone(), prospect))
        }
        UiRequest::Execute(order, seen) => order.execute(cluster, seen).map(|()| UiResponse::Done),
    }
}
