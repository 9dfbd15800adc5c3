//! A procedure of any kind, as clients see it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::claims::Claims;
use crate::step::Cause;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    pub id: String,
    pub kind: String,
    /// A noun phrase, such as `restart of web`.
    pub title: String,
    /// The name of what it works on, if its kind has one. Release 0.4.0 has that only in the title.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    pub user: Option<String>,
    /// In seconds since the epoch.
    pub started_s: Option<i64>,
    pub claims: Claims,
    pub state: State,
    /// The present step, or the outcome.
    pub summary: String,
    /// Why the procedure has failed or is being undone.
    pub cause: Option<Cause>,
    /// The number of steps taken, and the latest of them.
    pub steps: usize,
    pub notes: Vec<String>,
    /// The objections to the next step.
    pub waiting: Option<String>,
    /// All changes have been made, and only their effect is awaited.
    pub is_applied: bool,
    pub figures: BTreeMap<String, u64>,
    /// What an operator can do about a procedure that has not ended.
    pub remedy: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    #[default]
    Running,
    /// Waiting for an operator.
    Paused,
    Undoing,
    Succeeded,
    Failed,
}

impl State {
    pub fn has_ended(self) -> bool {
        matches!(self, State::Succeeded | State::Failed)
    }
}

impl Progress {
    /// One line for the status and the log.
    pub fn line(&self) -> String {
        self.titled(&self.summary)
    }

    /// As [`Progress::line`], with the latest step instead of the summary.
    pub fn latest_step(&self) -> String {
        self.titled(self.notes.last().unwrap_or(&self.summary))
    }

    fn titled(&self, text: &str) -> String {
        let mut title = self.title.clone();
        if let Some(initial) = title.get_mut(..1) {
            initial.make_ascii_uppercase();
        }
        let state = match self.state {
            State::Failed => " failed",
            _ => "",
        };
        format!("{title}{state}: {}.", text.trim_end_matches('.'))
    }

    pub fn encode(&self) -> String {
        serde_json::to_string(self).expect("all keys are strings")
    }

    pub fn decode(json: &str) -> Option<Progress> {
        serde_json::from_str(json).ok()
    }
}
