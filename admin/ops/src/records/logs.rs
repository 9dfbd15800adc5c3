//! The logs of a resource, from all nodes.

use std::collections::BTreeSet;

use cib_model::base_name;
use crm_api::inquiry::Question;
use crm_api::{LogLine, LogSelection, Request, Response};
use crm_history::incident::{Event, Kind};
use serde::Serialize;
use utoipa::ToSchema;

use crate::configure::resource;
use crate::records::incident::{self, LogExcerpt};
use crate::shared::edit::no_such;
use crate::state::status;
use crate::{Cluster, ErrorKind};

/// The default number of lines.
pub const LINES: u32 = 50;
/// Maximum distance between a failure and its output, which different nodes record.
const OUTPUT_DELAY_MS: u64 = 10_000;

/// The end of a resource's logs.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(as = ResourceLogs)]
pub struct Logs {
    pub resource: String,
    /// The lines of all nodes, oldest first.
    pub lines: Vec<Line>,
    /// The lines saved at the last failure. They remain after the container is removed or its node is lost.
    pub last_failure: Option<LogExcerpt>,
    /// The reasons why lines may be missing.
    pub missing: Vec<String>,
}

/// A line of a resource's logs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = ResourceLogLine)]
pub struct Line {
    /// Milliseconds since the epoch, by the node's clock.
    pub at_ms: u64,
    pub node: String,
    /// `output` for a line of a container or systemd unit; `error`, `warning` or `info` for the cluster's
    /// messages, which include the agent's standard error.
    pub level: String,
    pub text: String,
}

/// The last `count` lines of a resource, or of all its members, optionally only those of one node.
///
/// # Errors
/// If the resource or the node does not exist, or `count` is out of range; and as [`Cluster::ask`].
pub fn of(cluster: &mut Cluster, id: &str, node: Option<&str>, count: u32) -> anyhow::Result<Logs> {
    collect(cluster, id, &[id.to_owned()], node, count, |_| true)
}

/// The output of a bundle's last failure, even if the bundle has been deleted since.
pub(crate) fn last_failure_of(cluster: &mut Cluster, bundle: &str) -> Option<LogExcerpt> {
    let events = incident::events(cluster).ok()?;
    last_failure(&events, |_, id| cib_model::container::bundle_of(id) == Some(bundle))
}

/// As [`of`], for the services of an application, and without the cluster's routine messages.
pub(crate) fn of_all(
    cluster: &mut Cluster,
    name: &str,
    resources: &[String],
    node: Option<&str>,
    count: u32,
) -> anyhow::Result<Logs> {
    collect(cluster, name, resources, node, count, |line| line.level != "info")
}

fn collect(
    cluster: &mut Cluster,
    name: &str,
    resources: &[String],
    node: Option<&str>,
    count: u32,
    is_shown: fn(&Line) -> bool,
) -> anyhow::Result<Logs> {
    let max = LogSelection::LINES_MAX;
    if !(1..=max).contains(&count) {
        return Err(ErrorKind::Usage
            .error(format!("the number of lines must be from 1 to {max}, not {count}")));
    }
    let events = incident::events(cluster)?;
    let cib = cluster.cib()?;
    let configured = resources.iter().try_for_each(|id| resource::find(&cib, id).map(drop));
    let view = status::view_of(cib);
    let named =
        view.resources.iter().filter(|rsc| resources.iter().any(|id| id == base_name(&rsc.id)));
    let parts = status::primitives(&view, named);
    if parts.is_empty() {
        configured?;
    }
    let names: Vec<&str> = view.nodes.iter().map(|node| &*node.name).collect();
    if let Some(node) = node.filter(|node| !names.contains(node)) {
        return Err(no_such(format!(
            "node '{node}' does not exist; the nodes are {}",
            names.join(", ")
        )));
    }
    let is_wanted = |name: &str| node.is_none_or(|node| node == name);
    let ids: BTreeSet<&str> = parts.iter().map(|rsc| base_name(&rsc.id)).collect();
    let selection =
        LogSelection { resources: ids.iter().map(|id| (*id).to_owned()).collect(), lines: count };
    let Response::Log(logs) = cluster.ask(Request::inquiry(&Question::ResourceLog(selection)))?
    else {
        anyhow::bail!("unexpected response from the daemon")
    };
    let answered: BTreeSet<String> = logs.iter().map(|log| log.node.clone()).collect();
    let (mut lines, mut missing) = (Vec::new(), BTreeSet::new());
    for log in logs.into_iter().filter(|log| is_wanted(&log.node)) {
        missing.extend(log.lacks.map(|reason| format!("{}: {reason}", log.node)));
        let line =
            |LogLine { at_ms, level, text }| Line { at_ms, node: log.node.clone(), level, text };
        lines.extend(log.lines.into_iter().map(line).filter(is_shown));
    }
    let hosts = parts.iter().flat_map(|rsc| &rsc.nodes).map(|ix| &view.nodes[*ix]);
    let remote = hosts.filter(|host| !answered.contains(&*host.name) && is_wanted(&host.name));
    missing.extend(remote.map(|host| {
        format!("{}: the node sent no logs, which needs this release's remote daemon", host.name)
    }));
    lines.sort_by_key(|line| line.at_ms);
    // Every member logs a failure, in a message that names the failed node.
    lines.dedup_by(|next, last| {
        let names_node = next.text.split(' ').any(|word| names.contains(&word));
        let is_shared = next.level != LogLine::OUTPUT && names_node;
        is_shared && next.text == last.text && next.node != last.node
    });
    lines.drain(..lines.len().saturating_sub(count as usize));
    let last_failure =
        last_failure(&events, |node, id| is_wanted(node) && ids.contains(base_name(id)));
    Ok(Logs {
        resource: name.to_owned(),
        lines,
        last_failure,
        missing: missing.into_iter().collect(),
    })
}

/// The output of the last failure whose node and resource match, followed by a line that describes it.
fn last_failure(events: &[Event], matches: impl Fn(&str, &str) -> bool) -> Option<LogExcerpt> {
    let (at_ms, op) = events.iter().rev().find_map(|event| match &event.kind {
        Kind::Operation(op) if op.failure.is_some() && matches(&op.node, &op.resource) => {
            Some((event.at_ms, op))
        }
        _ => None,
    })?;
    let is_near =
        |event: &&Event| event.author == op.node && event.at_ms.abs_diff(at_ms) < OUTPUT_DELAY_MS;
    let output = events.iter().rev().filter(is_near).find_map(|event| match &event.kind {
        Kind::Output { resource, lines } if *resource == op.resource => Some(lines),
        _ => None,
    });
    let lines =
        output.into_iter().flatten().cloned().chain([incident::cause_of(op).text]).collect();
    Some(LogExcerpt { node: op.node.clone(), resource: Some(op.resource.clone()), at_ms, lines })
}
