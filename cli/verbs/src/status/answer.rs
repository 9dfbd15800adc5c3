//! Requests from the terminal UI to the cluster.

use admin_ops::Cluster;
use admin_ops::change::Changed;
use admin_ops::command::Command;

use crate::explain;

/// A query or an operator action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum UiRequest {
    /// Explain this resource's placement.
    Explain(String),
    /// Preview an action.
    Predict(Command),
    /// Execute an action whose preview the user has confirmed, for this version of the configuration.
    Execute(Command, String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum UiResponse {
    /// Text to display.
    Text(String),
    /// The preview of an action.
    Effects(Command, Changed),
    /// The action was executed.
    Done,
}

impl UiRequest {
    pub(super) fn title(&self) -> String {
        match self {
            UiRequest::Explain(resource) => format!("Placement of {resource}"),
            UiRequest::Predict(command) | UiRequest::Execute(command, _) => command.to_string(),
        }
    }
}

pub(super) fn answer(question: &UiRequest, cluster: &mut Cluster) -> anyhow::Result<UiResponse> {
    match question {
        UiRequest::Explain(resource) => explain::text(cluster, resource).map(UiResponse::Text),
        UiRequest::Predict(command) => {
            command.preview(cluster).map(|preview| UiResponse::Effects(command.clone(), preview))
        }
        UiRequest::Execute(command, seen) => {
            command.confirm(cluster, seen).map(|()| UiResponse::Done)
        }
    }
}
