//! The transition page: its actions on a timeline, and the log messages from that time.

use admin_ops::records::history::{Context, headline};
use admin_ops::records::incident::Incident;
use admin_ops::time;
use askama::Template;
use axum::extract::{Path, State as Shared};
use axum::http::StatusCode;
use crm_api::{LogLine, NodeLog};
use crm_history::{Action, Entry, Outcome, Transition};

use super::frame::{ConsoleUser, Frame, PageResult, render};
use super::severity::Severity;
use super::time::duration;
use crate::app::App;
use crate::problem::Problem;
use crate::record;

/// Log messages within this margin around the transition are shown.
const AROUND_MS: u64 = 500;

#[derive(Template)]
#[template(path = "event.html")]
struct Page {
    frame: Frame,
    transition: Transition,
    headline: String,
    incident: Option<Incident>,
    at: String,
    took: String,
    steps: Vec<Step>,
    lines: Vec<Line>,
    /// Reasons why log messages may be missing.
    lacking: Vec<String>,
}

/// An action, with its position on the timeline in per mille of the total duration.
#[derive(Debug, PartialEq, Eq)]
struct Step {
    text: String,
    node: String,
    tone: Severity,
    begin: u64,
    width: u64,
    after: String,
    took: String,
    note: String,
}

struct Line {
    after: String,
    node: String,
    tone: Severity,
    text: String,
}

pub(super) async fn show(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Path(id): Path<String>,
) -> PageResult {
    let asked = id.clone();
    let read = app.daemon.run(&user.name, move |cluster| {
        let Some(Entry::Transition(transition)) = record::one(cluster, asked)? else {
            return Ok(None);
        };
        let from_ms = earliest_ms(&transition).saturating_sub(AROUND_MS);
        // Show the rest of the page even if the daemon's release does not support log queries.
        let logs = record::logs(cluster, from_ms, transition.ended_ms + AROUND_MS);
        Ok(Some((transition, Context::of(cluster)?, logs.map_err(|error| format!("{error:#}")))))
    });
    let Some((transition, context, logs)) = read.await? else {
        let text = format!("this node has no record of a transition {id}");
        return Err(Problem::new(StatusCode::NOT_FOUND, text));
    };
    let Transition { at_ms, ended_ms, .. } = transition;
    let (lines, lacking) = match logs {
        Ok(logs) => merged(logs, at_ms),
        Err(reason) => (Vec::new(), vec![reason]),
    };
    render(&Page {
        frame: Frame::new(&app, &user, "history"),
        headline: headline(&transition, None, context.cib.as_ref()),
        incident: context.incident_of_transition(&transition.id).cloned(),
        at: time(at_ms),
        took: duration(ended_ms.saturating_sub(at_ms)),
        steps: steps(&transition),
        lines,
        lacking,
        transition,
    })
}

/// The earliest event time. A fence may have ended before the transition began.
fn earliest_ms(transition: &Transition) -> u64 {
    let fences = transition.actions.iter().filter(|action| action.resource.is_empty());
    fences.map(|fence| fence.at_ms).fold(transition.at_ms, u64::min)
}

/// Merges all nodes' messages by time, and lists the reasons why some may be missing.
fn merged(logs: Vec<NodeLog>, begun_ms: u64) -> (Vec<Line>, Vec<String>) {
    let lacks = |log: &NodeLog| Some(format!("{}: {}", log.node, log.lacks.as_ref()?));
    let lacking = logs.iter().filter_map(lacks).collect();
    let of_node = |log: NodeLog| log.lines.into_iter().map(move |line| (log.node.clone(), line));
    let mut all: Vec<(String, LogLine)> = logs.into_iter().flat_map(of_node).collect();
    all.sort_by_key(|(_, line)| line.at_ms);
    let line = |(node, line): (String, LogLine)| Line {
        after: offset(line.at_ms, begun_ms),
        node,
        tone: match line.level.as_str() {
            "error" => Severity::Bad,
            "warning" => Severity::Warning,
            _ => Severity::Off,
        },
        text: line.text,
    };
    (all.into_iter().map(line).collect(), lacking)
}

/// Formats the time elapsed since the start.
fn offset(at_ms: u64, begun_ms: u64) -> String {
    let sign = if at_ms < begun_ms { '-' } else { '+' };
    format!("{sign}{}", duration(at_ms.abs_diff(begun_ms)))
}

/// The actions, sorted by start time.
fn steps(transition: &Transition) -> Vec<Step> {
    let begin = |action: &Action| action.at_ms.saturating_sub(action.ran_ms.unwrap_or(0));
    let begun_ms = transition.at_ms;
    let last = transition.actions.iter().map(|action| action.at_ms).max().unwrap_or(0);
    let whole = last.max(transition.ended_ms).saturating_sub(begun_ms).max(1);
    let mut actions: Vec<&Action> = transition.actions.iter().collect();
    actions.sort_by_key(|action| begin(action));
    let step = |action: &Action| {
        // Clamp, because node clocks differ.
        let place = |ms: u64| ms.saturating_sub(begun_ms).min(whole) * 1000 / whole;
        let (from, to) = (place(begin(action)), place(action.at_ms));
        Step {
            text: format!("{} {}", action.action, action.resource).trim().to_owned(),
            node: action.node.clone(),
            tone: if action.has_failed() { Severity::Bad } else { Severity::Good },
            begin: from.min(990),
            // A minimum width keeps short actions visible.
            width: (to - from).max(10),
            after: offset(begin(action), begun_ms),
            took: action.ran_ms.map_or_else(String::new, duration),
            note: action.text.clone(),
        }
    };
    actions.into_iter().map(step).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_actions_on_timeline() {
        let action = |name: &str, at_ms, ran_ms| Action {
            at_ms,
            action: name.to_owned(),
            resource: "web".to_owned(),
            ran_ms: Some(ran_ms),
            good: true,
            ..Action::default()
        };
        let transition = serde_json::json!({
            "id": "1-a", "at_ms": 10_000, "ended_ms": 12_000, "dc": "n1", "reason": "", "configuration": "",
            "input": null, "outcome": "complete", "why": null, "planned": 2, "left": 0, "actions": []
        });
        let mut transition: Transition = serde_json::from_value(transition).unwrap();
        // The second node's clock is behind.
        transition.actions = vec![action("start", 12_000, 1000), action("stop", 9_990, 500)];
        let steps = steps(&transition);
        let places: Vec<_> = steps.iter().map(|s| (s.text.as_str(), s.begin, s.width)).collect();
        assert_eq!(places, [("stop web", 0, 10), ("start web", 500, 500)]);
        assert_eq!(steps[1].after, "+1\u{a0}s");
        assert_eq!(steps[0].after, "-0.5\u{a0}s");
        assert_eq!(offset(9_995, 10_000), "-5\u{a0}ms");
    }

    #[test]
    fn merges_node_logs_by_time() {
        let line = |at_ms| LogLine { at_ms, level: "info".to_owned(), text: String::new() };
        let log = |node: &str, times: &[u64], lacks: Option<&str>| NodeLog {
            node: node.to_owned(),
            lines: times.iter().copied().map(line).collect(),
            lacks: lacks.map(str::to_owned),
        };
        let logs = vec![log("n1", &[1000, 3000], None), log("n2", &[2000], Some("why"))];
        let (lines, lacking) = merged(logs, 1000);
        let nodes: Vec<&str> = lines.iter().map(|line| line.node.as_str()).collect();
        assert_eq!((nodes, lacking), (vec!["n1", "n2", "n1"], vec!["n2: why".to_owned()]));
    }
}
