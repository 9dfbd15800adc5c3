//! The one type for everything that is wrong.

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::code::{Code, Severity};

/// Something that is wrong, or could not be checked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = HealthProblem)]
pub struct Problem {
    /// A stable name, such as `service-down`. Later releases may add codes.
    #[schema(value_type = String)]
    pub code: Code,
    pub severity: Severity,
    pub subject: Subject,
    /// What is wrong and why. The wording may change.
    pub cause: String,
    /// What to do, or where to look next.
    pub remedy: String,
}

/// What a problem concerns. Without a resource and nodes, that is the whole cluster.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema,
)]
#[schema(as = ProblemSubject)]
pub struct Subject {
    pub resource: Option<String>,
    pub nodes: Vec<String>,
}

impl Problem {
    /// A problem of the whole cluster.
    pub fn new(code: Code, cause: impl AsRef<str>, remedy: impl AsRef<str>) -> Problem {
        Problem {
            code,
            severity: code.severity(),
            subject: Subject::default(),
            cause: sentence(cause.as_ref()),
            remedy: sentence(remedy.as_ref()),
        }
    }

    #[must_use]
    pub fn of(mut self, resource: &str) -> Problem {
        self.subject.resource = Some(resource.to_owned());
        self
    }

    #[must_use]
    pub fn on(mut self, node: &str) -> Problem {
        self.subject.nodes.push(node.to_owned());
        self
    }

    pub fn is_about(&self, resource: &str) -> bool {
        self.subject.resource.as_deref() == Some(resource)
    }

    pub fn is_on(&self, node: &str) -> bool {
        self.subject.nodes.iter().any(|own| own == node)
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.cause, self.remedy)
    }
}

/// Ends a text, which may come from an agent, with exactly one full stop.
pub fn sentence(text: &str) -> String {
    format!("{}.", text.trim_end_matches(['.', ' ']))
}
