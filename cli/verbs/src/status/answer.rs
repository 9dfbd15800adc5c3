//! Requests from the terminal UI to the cluster.

use admin_ops::operate::command::Command;
use admin_ops::records::{incident, logs};
use admin_ops::writing::preview::{Changed, Previewed};
use admin_ops::writing::procedure;
use admin_ops::{Cluster, ErrorKind, time};

use crate::explain;

/// A query or an operator action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum UiRequest {
    /// Explain this resource's placement.
    Explain(String),
    Logs(String),
    Incidents,
    Procedures,
    /// Preview an action.
    Predict(Command),
    /// Execute an action whose preview the user has confirmed.
    Execute(Command, Previewed),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum UiResponse {
    /// Text to display.
    Text(String),
    /// The preview of an action.
    Effects(Command, Changed),
    /// The new preview of a confirmed action, which was not executed.
    Outdated(Command, Changed),
    /// The action was executed.
    Done,
}

impl UiRequest {
    pub(super) fn title(&self) -> String {
        match self {
            UiRequest::Explain(resource) => format!("Placement of {resource}"),
            UiRequest::Logs(resource) => format!("Logs of {resource}"),
            UiRequest::Incidents => "Incidents".to_owned(),
            UiRequest::Procedures => "Procedures".to_owned(),
            UiRequest::Predict(command) | UiRequest::Execute(command, _) => command.to_string(),
        }
    }
}

fn newest_first(lines: impl DoubleEndedIterator<Item = String>) -> UiResponse {
    let text: String =
        lines.rev().map(|line| format!("{}\n", common_text::single_line(&line))).collect();
    UiResponse::Text(if text.is_empty() { "There are none.".to_owned() } else { text })
}

pub(super) fn answer(question: &UiRequest, cluster: &mut Cluster) -> anyhow::Result<UiResponse> {
    match question {
        UiRequest::Explain(resource) => explain::text(cluster, resource).map(UiResponse::Text),
        UiRequest::Logs(resource) => {
            let lines = logs::of(cluster, resource, None, logs::LINES)?.lines;
            Ok(newest_first(
                lines
                    .iter()
                    .map(|line| format!("{} {} {}", time(line.at_ms), line.node, line.text)),
            ))
        }
        UiRequest::Incidents => {
            let all = incident::list(cluster)?;
            Ok(newest_first(all.iter().map(|one| {
                let mark = crate::incident::drill_mark(one);
                format!("{} ({}){mark} {}", time(one.at_ms), one.state.name(), one.summary)
            })))
        }
        UiRequest::Procedures => {
            Ok(newest_first(procedure::list(cluster)?.into_iter().map(|one| one.text)))
        }
        UiRequest::Predict(command) => {
            command.preview(cluster).map(|preview| UiResponse::Effects(command.clone(), preview))
        }
        UiRequest::Execute(command, seen) => match command.confirm(cluster, seen) {
            Err(error) if ErrorKind::of(&error) == Some(ErrorKind::Outdated) => {
                Ok(UiResponse::Outdated(command.clone(), command.preview(cluster)?))
            }
            result => result.map(|()| UiResponse::Done),
        },
    }
}
