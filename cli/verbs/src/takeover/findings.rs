//! The result of `systole takeover`.

use std::fmt;

use admin_ops::fence::audit::Severity;
use common_text::single_line;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) outcome: String,
    pub(super) findings: Vec<Finding>,
}

/// A finding as it is printed, and as the other nodes send it. An error prevents the switch.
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
    Severity::exit_status(findings.iter().map(|finding| finding.severity))
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.severity.label())?;
        if !self.nodes.is_empty() {
            write!(f, " on {}", self.nodes.join(", "))?;
        }
        write!(f, ": {}\n  Remedy: {}", single_line(&self.what), single_line(&self.remedy))
    }
}
