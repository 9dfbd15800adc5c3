//! Optional diagnostic notes that trace how a plan was computed.

use cib_model::{Str, readable_score};

/// One note. Its text is one line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Note {
    /// A score of a resource on a node, after one step of the assignment.
    Score {
        step: String,
        resource: Str,
        node: Str,
        score: i32,
    },
    /// The score by which the instance to promote is chosen.
    Promotion {
        resource: Str,
        /// The instance's assigned node.
        node: Option<Str>,
        score: i32,
    },
    /// The capacity of a node.
    Capacity {
        /// Before (`Original`) or after (`Remaining`) the assignment.
        when: &'static str,
        node: Str,
        /// Amounts by name.
        amounts: Vec<(Str, i32)>,
    },
    /// The capacity that a resource uses on its node.
    Utilization {
        step: &'static str,
        resource: Str,
        node: Str,
        /// Amounts by name.
        amounts: Vec<(Str, i32)>,
    },
    Remark(String),
}

impl std::fmt::Display for Note {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let all = |f: &mut std::fmt::Formatter<'_>, amounts: &[(Str, i32)]| {
            amounts.iter().try_for_each(|(name, amount)| write!(f, " {name}={amount}"))
        };
        match self {
            Note::Score { step, resource, node, score } => {
                let score = readable_score(*score);
                write!(f, "{step}: {resource} allocation score on {node}: {score}")
            }
            Note::Promotion { resource, node: Some(node), score } => {
                write!(f, "{resource} promotion score on {node}: {}", readable_score(*score))
            }
            Note::Promotion { resource, node: None, score } => {
                write!(f, "{resource} promotion score (inactive): {}", readable_score(*score))
            }
            Note::Capacity { when, node, amounts } => {
                write!(f, "{when}: {node} capacity:")?;
                all(f, amounts)
            }
            Note::Utilization { step, resource, node, amounts } => {
                write!(f, "{step}: {resource} utilization on {node}:")?;
                all(f, amounts)
            }
            Note::Remark(text) => f.write_str(text),
        }
    }
}
