//! Whether each running server answers, for its line in the status.

use std::collections::BTreeMap;
use std::fmt;

use crm_scheduler::overview::{Overview, RscView};
use crm_servers::report::{AnswerReport, Answering};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::servers;

/// The result of a server's check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[schema(as = ResourceCheck)]
pub enum Check {
    Answers,
    AcceptsConnections,
    OnlyErrors,
    Failing,
    #[serde(other)]
    NotChecked,
}

impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Check::Answers => "answers",
            Check::AcceptsConnections => "accepts connections",
            Check::OnlyErrors => "answers only with errors",
            Check::Failing => "FAILS ITS CHECK",
            Check::NotChecked => "not checked",
        })
    }
}

pub(super) struct Answers<'a>(Option<BTreeMap<(&'a str, usize), AnswerReport>>);

impl<'a> Answers<'a> {
    /// Only a running cluster asks.
    pub(super) fn new(view: &'a Overview, is_live: bool) -> Answers<'a> {
        Answers(is_live.then(|| servers::findings::answers(view)))
    }

    pub(super) fn of(&self, rsc: &'a RscView) -> Option<Check> {
        let node = rsc.nodes.first().filter(|_| rsc.children.is_empty() && !rsc.failed)?;
        Some(match self.0.as_ref()?.get(&(&*rsc.def.id, *node)).map(|report| &report.state) {
            Some(Answering::Answers) => Check::Answers,
            Some(Answering::Accepts) => Check::AcceptsConnections,
            Some(Answering::OnlyErrors) => Check::OnlyErrors,
            Some(Answering::Errs(_) | Answering::Silent(_) | Answering::NeverPassed(_)) => {
                Check::Failing
            }
            _ if servers::runs_a_program(&rsc.def) => Check::NotChecked,
            Some(Answering::NotChecked) | None => return None,
        })
    }
}
