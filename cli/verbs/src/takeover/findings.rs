//! The result of `systole takeover`.

use std::fmt;

use common_text::single_line;
use crm_api::exit;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) outcome: String,
    pub(super) findings: Vec<Finding>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Severity {
    /// Prevents the switch.
    Error,
    Warning,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Finding {
    pub(super) severity: Severity,
    /// Empty if the finding is about the whole cluster.
    pub(super) nodes: Vec<String>,
    pub(super) what: String,
    pub(super) remedy: String,
}

/// Combines equal findings of several nodes, and puts errors first.
pub(super) fn merged(all: Vec<Finding>) -> Vec<Finding> {
    let mut merged: Vec<Finding> = Vec::new();
    for finding in all {
        match merged.iter_mut().find(|known| known.what == finding.what) {
            Some(known) => known.nodes.extend(finding.nodes),
            None => merged.push(finding),
        }
    }
    merged.iter_mut().for_each(|finding| finding.nodes.dedup());
    merged.sort_by_key(|finding| finding.severity);
    merged
}

pub(super) fn exit_status(findings: &[Finding]) -> i32 {
    match findings.iter().map(|finding| finding.severity).min() {
        None => exit::OK,
        Some(Severity::Warning) => exit::DEGRADED,
        Some(Severity::Error) => exit::ERROR,
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.severity == Severity::Error { "ERROR" } else { "Warning" })?;
        if !self.nodes.is_empty() {
            write!(f, " on {}", self.nodes.join(", "))?;
        }
        write!(f, ": {}\n  Remedy: {}", single_line(&self.what), single_line(&self.remedy))
    }
}
