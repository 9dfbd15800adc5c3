//! This node's history of changes, transitions and outages, and the logs of all members.

use admin_ops::Cluster;
use crm_api::inquiry::Question;
use crm_api::{NodeLog, Request, Response};
use crm_history::{Action, Change, Entry, Transition};

/// Number of entries read to estimate operation durations.
pub(crate) const RECENT: u32 = 300;

/// The most recent entries, optionally only those with this id, oldest first.
///
/// # Errors
/// If the daemon is unreachable or the user may not see them.
pub(crate) fn entries(
    cluster: &mut Cluster,
    id: Option<String>,
    limit: u32,
) -> anyhow::Result<Vec<Entry>> {
    read(&cluster.ask(Request::History { id, limit })?)
}

/// The most recent entries, oldest first; `None` if the user may not see them.
///
/// # Errors
/// If the daemon is unreachable.
pub(crate) fn newest(cluster: &mut Cluster, limit: u32) -> anyhow::Result<Option<Vec<Entry>>> {
    let answer = cluster.request_if_allowed(Request::History { id: None, limit })?;
    answer.as_ref().map(read).transpose()
}

/// The entry with this id, if the user may see it.
///
/// # Errors
/// If the daemon is unreachable.
pub(crate) fn one(cluster: &mut Cluster, id: String) -> anyhow::Result<Option<Entry>> {
    let answer = cluster.request_if_allowed(Request::History { id: Some(id), limit: 1 })?;
    Ok(answer.as_ref().map(read).transpose()?.and_then(|mut found| found.pop()))
}

/// Each node's log messages in a time range, in milliseconds since the epoch.
///
/// # Errors
/// If the daemon is unreachable or the user may not see the logs.
pub(crate) fn logs(
    cluster: &mut Cluster,
    from_ms: u64,
    to_ms: u64,
) -> anyhow::Result<Vec<NodeLog>> {
    let answer = cluster.ask(Request::inquiry(&Question::Log { span: (from_ms, to_ms) }))?;
    let Response::Log(logs) = answer else { anyhow::bail!("unexpected response from the daemon") };
    Ok(logs)
}

fn read(answer: &Response) -> anyhow::Result<Vec<Entry>> {
    let Response::History(lines) = answer else {
        anyhow::bail!("unexpected response from the daemon")
    };
    Ok(lines.iter().filter_map(|line| serde_json::from_str(line).ok()).collect())
}

/// Like [`entries`], but only the configuration changes among them.
pub(crate) fn changes(
    cluster: &mut Cluster,
    id: Option<String>,
    limit: u32,
) -> anyhow::Result<Vec<Change>> {
    let change = |entry: Entry| match entry {
        Entry::Change(change) => Some(change),
        _ => None,
    };
    Ok(entries(cluster, id, limit)?.into_iter().filter_map(change).collect())
}

/// The transitions among these entries.
pub(crate) fn transitions(entries: Vec<Entry>) -> Vec<Transition> {
    let transition = |entry: Entry| match entry {
        Entry::Transition(transition) => Some(transition),
        _ => None,
    };
    entries.into_iter().filter_map(transition).collect()
}

/// A resource's finished operations, oldest first.
fn actions<'a>(record: &'a [Entry], resource: &'a str) -> impl Iterator<Item = &'a Action> {
    let transitions = record.iter().filter_map(|entry| match entry {
        Entry::Transition(transition) => Some(&transition.actions),
        _ => None,
    });
    transitions.flatten().filter(move |known| known.resource == resource)
}

fn median_and_maximum(samples: impl Iterator<Item = u64>) -> Option<(u64, u64)> {
    let mut all: Vec<u64> = samples.collect();
    all.sort_unstable();
    Some((*all.get(all.len() / 2)?, *all.last()?))
}

/// An operation's typical and worst-case duration, in milliseconds.
pub(crate) fn durations(
    record: &[Entry],
    resource: &str,
    action: &str,
    interval_ms: u64,
) -> Option<(u64, u64)> {
    let is_own = |known: &&Action| known.action == action && known.interval_ms == interval_ms;
    median_and_maximum(actions(record, resource).filter(is_own).filter_map(|known| known.ran_ms))
}

/// The typical and worst-case duration of a start together with the stop before it, if any, in milliseconds.
pub(crate) fn recoveries(record: &[Entry], resource: &str) -> Option<(u64, u64)> {
    let mut stop_ms = 0;
    median_and_maximum(actions(record, resource).filter_map(|known| {
        match &*known.action {
            "stop" => stop_ms = known.ran_ms.unwrap_or(0),
            "start" => return Some(std::mem::take(&mut stop_ms) + known.ran_ms?),
            _ => {}
        }
        None
    }))
}
