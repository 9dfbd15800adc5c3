//! Requests from the terminal UI to the cluster.

use cli_operator::Cluster;
use cli_operator::order::{Order, Prospect};

use crate::explain;

/// A query or an operator action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Question {
    /// Explain this resource's placement.
    Explain(String),
    /// Preview an action.
    Predict(Order),
    /// Execute an action whose preview the user has confirmed.
    CarryOut(Order, Prospect),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    /// Text to display.
    Text(String),
    /// The preview of an action.
    Effects(Order, Prospect),
    /// The action was executed.
    Done,
}

impl Question {
    pub(super) fn title(&self) -> String {
        match self {
            Question::Explain(resource) => format!("Placement of {resource}"),
            Question::Predict(order) | Question::CarryOut(order, _) => order.to_string(),
        }
    }
}

pub(super) fn answer(question: &Question, cluster: &mut Cluster) -> anyhow::Result<Answer> {
    match question {
        Question::Explain(resource) => explain::text(cluster, resource).map(Answer::Text),
        Question::Predict(order) => {
            order.predict(cluster).map(|prospect| Answer::Effects(order.clone(), prospect))
        }
        Question::CarryOut(order, seen) => order.carry_out(cluster, seen).map(|()| Answer::Done),
    }
}
