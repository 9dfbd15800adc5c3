//! Questions about one host. A member answers them for itself, and passes them on to its remote nodes.

use std::time::Duration;

use crm_api::{LogSelection, NodeLog};
use crm_executor::Operation;
use crm_logging::Log;
use crm_readiness::Requirement;
use crm_runner::ServiceLogs;
use serde::{Deserialize, Serialize};

/// Maximum size of the logs in a reply, in bytes; replies go over the ring.
pub(crate) const LOG_BYTES_MAX: usize = 128 << 10;

/// Sent as JSON. A remote daemon refuses a query that its release does not know.
#[derive(Serialize, Deserialize)]
pub(crate) enum HostQuery {
    /// Answered with a [`crm_readiness::Verdict`]. The parameters contain the values of secrets.
    Check(Requirement),
    /// Answered with a [`NodeLog`].
    Logs(LogSelection),
    /// Answered with an optional [`crm_executor::Outcome`]. The parameters contain the values of secrets.
    Probe { operation: Operation, time_left: Duration },
}

/// Encodes a query or its answer for an XML attribute, which cannot hold every character of a log.
pub(crate) fn encode(value: &impl Serialize) -> String {
    let json = serde_json::to_string(value).unwrap_or_default();
    json.replace('\u{fffe}', "\\ufffe").replace('\u{ffff}', "\\uffff")
}

/// The daemon's messages about some resources, and their own output.
pub(crate) async fn read_logs(
    log: &Log,
    services: &ServiceLogs,
    selection: &LogSelection,
) -> NodeLog {
    if selection.is_usage() {
        return NodeLog { lines: services.usage(&selection.resources).await, ..NodeLog::default() };
    }

    let count = selection.lines.min(LogSelection::LINES_MAX);
    let mut lines = log.about(&selection.resources, count as usize);
    let (output, errors) = services.read(&selection.resources, count).await;
    lines.extend(output);
    lines.sort_by_key(|line| line.at_ms);

    let mut found = NodeLog { lines, ..NodeLog::default() };
    if !errors.is_empty() {
        found.lacks = Some(errors.join("; "));
    }
    shorten(&mut found, LOG_BYTES_MAX);
    found
}

/// Drops the oldest lines beyond a size.
pub(crate) fn shorten(log: &mut NodeLog, bytes_max: usize) {
    const OMITTED: &str = "older lines were omitted to limit the size of the reply";

    let mut bytes = 0;
    let surplus = log.lines.iter().rposition(|line| {
        bytes += size_of_val(line) + line.level.len() + line.text.len();
        bytes > bytes_max
    });
    let Some(last) = surplus else { return };

    log.lines.drain(..=last);
    log.lacks = Some(match log.lacks.take() {
        Some(reason) => format!("{reason}; {OMITTED}"),
        None => OMITTED.to_owned(),
    });
}
