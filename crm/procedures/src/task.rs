//! Calls of built-in agents that a workload needs from a node, outside any transition.

use std::borrow::Cow;
use std::collections::BTreeMap;

/// A node publishes a result in the private node attribute with this prefix and the task's key.
pub const ATTRIBUTE: &str = "#task-";
/// The same for [`Reply::Line`].
pub const LINE_ATTRIBUTE: &str = "#update-image-";
/// Begins such a line if the call has failed. The reason follows.
pub const FAILED: &str = "failed: ";

/// The outputs of the tasks that have ended, by node and key. An error is the reason for the agent's failure.
pub type Results = BTreeMap<(String, String), Result<String, String>>;

/// A call of a built-in agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    pub agent: Cow<'static, str>,
    pub action: &'static str,
    pub parameters: Vec<(String, String)>,
    pub timeout_s: u64,
}

/// What a procedure asks of one node.
///
/// The node makes the call once it has quorum, and again after a restart of its daemon. So the call must be
/// idempotent, and must check for itself that it destroys nothing.
#[derive(Clone, Debug)]
pub struct Task {
    pub node: String,
    /// Identifies the result. No other task may ever have the same.
    pub key: String,
    /// The tasks with the same queue run one after another.
    pub queue: String,
    pub call: Call,
    pub reply: Reply,
}

/// The private node attribute in which a node publishes a result. The previous release reads all of these forms.
#[derive(Clone, Copy, Debug)]
pub enum Reply {
    /// [`ATTRIBUTE`], with the result as JSON.
    Json,
    /// [`LINE_ATTRIBUTE`], with one line of text.
    Line,
}

impl Reply {
    /// The attribute's name is this, followed by the task's key.
    pub fn prefix(self) -> &'static str {
        match self {
            Reply::Json => ATTRIBUTE,
            Reply::Line => LINE_ATTRIBUTE,
        }
    }

    pub fn encode(self, result: Result<String, String>) -> String {
        const LINE_MAX: usize = 1024;

        match self {
            Reply::Json => encode(&result),
            Reply::Line => {
                let text = result.unwrap_or_else(|reason| format!("{FAILED}{reason}"));
                text.chars().filter(|c| !c.is_control()).take(LINE_MAX).collect()
            }
        }
    }
}

impl Task {
    /// The name under which the node makes the call, and keeps its log. No configured resource can have it.
    pub fn resource(&self) -> String {
        match self.reply {
            Reply::Line => format!("#pull-{}", self.queue),
            Reply::Json => format!("{ATTRIBUTE}{}", self.queue),
        }
    }
}

/// The recurring call with which every node reports on a workload's services. Its output is a JSON object with the
/// report for each service's id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observer {
    pub call: Call,
    pub interval_ms: u64,
    /// For each service, the report that says that its state is not known. It stands if the call fails, and from the
    /// beginning of a start or stop of the service until a later call has ended.
    pub unknown: BTreeMap<String, String>,
}

impl Observer {
    pub fn reports(&self, output: Option<&str>) -> BTreeMap<String, String> {
        let parsed = output.and_then(|output| serde_json::from_str(output).ok());
        parsed.unwrap_or_else(|| self.unknown.clone())
    }
}

/// The value of the attribute with a result.
pub fn encode(result: &Result<String, String>) -> String {
    serde_json::to_string(result).expect("it consists of strings")
}

pub fn decode(value: &str) -> Option<Result<String, String>> {
    serde_json::from_str(value).ok()
}
