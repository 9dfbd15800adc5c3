//! Overview of all known clusters, one per row.

use admin_base::dates::Date;
use admin_ops::state::status::health::list;
use admin_ops::state::status::{self, NodeFlag, Status};
use askama::Template;
use axum::extract::State as Shared;

use super::frame::{ConsoleUser, Frame, PageResult, render};
use super::health::{active, overall};
use super::severity::Severity;
use super::time::Timestamp;
use crate::app::App;
use crate::clusters::{LastKnownState, RemoteCluster};

/// Maximum alerts shown per cluster. Its own console shows all of them.
const ISSUES_MAX: usize = 5;

#[derive(Template)]
#[template(path = "clusters.html")]
struct Page {
    frame: Frame,
    tone: Severity,
    verdict: String,
    rows: Vec<Row>,
    at: String,
}

#[derive(Debug)]
struct Row {
    name: String,
    url: String,
    tone: Severity,
    verdict: String,
    matters: Vec<String>,
    /// Number of alerts not shown.
    further: usize,
    nodes: String,
    running: String,
    heard: Option<Timestamp>,
}

pub(super) async fn show(Shared(app): Shared<App>, ConsoleUser(user): ConsoleUser) -> PageResult {
    let own = match app.daemon.run(&user.name, status::of).await {
        Ok(status) => Row::of(status.cluster.clone(), "/", &status, Date::now().epoch()),
        Err(problem) => Row {
            matters: vec![problem.to_string()],
            ..Row::unknown(
                "This cluster",
                "/",
                Severity::Bad,
                "The cluster is not responding on this node.",
            )
        },
    };
    let others = app.clusters.iter().map(|other: &RemoteCluster| {
        Row::of_other(other.name().to_owned(), other.console(), other.known())
    });
    let rows: Vec<Row> = std::iter::once(own).chain(others).collect();
    let (tone, verdict) = summarize(&rows);
    let frame = Frame::new(&app, &user, "clusters");
    render(&Page { frame, tone, verdict, rows, at: Timestamp::now() })
}

impl Row {
    fn of(name: String, url: &str, status: &Status, heard_s: i64) -> Row {
        let health = status.health.clone();
        let nodes = status.nodes.iter().filter(|node| !node.state.has(NodeFlag::VotesOnly));
        let online = nodes.clone().filter(|node| node.is_online()).count();
        let running: usize = status.resources.iter().map(|resource| active(resource).0).sum();
        Row {
            name,
            url: url.to_owned(),
            tone: overall(&health),
            verdict: health.summary,
            further: health.problems.len().saturating_sub(ISSUES_MAX),
            matters: health.problems.iter().take(ISSUES_MAX).map(ToString::to_string).collect(),
            nodes: format!("{online} of {}", nodes.count()),
            running: running.to_string(),
            heard: Some(Timestamp::of(heard_s)),
        }
    }

    /// Does not show a stale status, which may be wrong by now.
    fn of_other(name: String, url: &str, known: LastKnownState) -> Row {
        match (known.silent, known.heard) {
            (Some((since_s, reason)), heard) => {
                let text = format!("No response since {}.", Timestamp::of(since_s).exact);
                let heard = heard.map(|heard| Timestamp::of(heard.at_s));
                Row {
                    matters: vec![reason],
                    heard,
                    ..Row::unknown(&name, url, Severity::Bad, &text)
                }
            }
            (None, Some(heard)) => Row::of(name, url, &heard.status, heard.at_s),
            (None, None) => {
                Row::unknown(&name, url, Severity::Busy, "Waiting for the first response.")
            }
        }
    }

    /// A row for a cluster whose state is unknown, with the reason.
    fn unknown(name: &str, url: &str, tone: Severity, why: &str) -> Row {
        let (name, url, verdict) = (name.to_owned(), url.to_owned(), why.to_owned());
        let (nodes, running) = (String::new(), String::new());
        Row {
            name,
            url,
            tone,
            verdict,
            matters: Vec::new(),
            further: 0,
            nodes,
            running,
            heard: None,
        }
    }
}

/// Summarizes all clusters in one sentence.
fn summarize(rows: &[Row]) -> (Severity, String) {
    let tone = rows.iter().map(|row| row.tone).max().unwrap_or(Severity::Good);
    let wrong = rows.iter().filter(|row| row.tone >= Severity::Warning);
    let wrong: Vec<&str> = wrong.map(|row| row.name.as_str()).collect();
    let text = match (wrong.len(), tone) {
        (0, Severity::Busy) => "Some clusters are busy or have not responded yet.".to_owned(),
        (0, _) => "All clusters are healthy.".to_owned(),
        (1, _) => format!("{} needs attention.", wrong[0]),
        _ => format!("{} need attention.", list(&wrong)),
    };
    (tone, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_names_clusters_that_need_attention() {
        let row = |name: &str, tone| Row::unknown(name, "/", tone, "");
        let (good, busy) = (|| row("a", Severity::Good), || row("b", Severity::Busy));
        let told = |rows: &[Row]| summarize(rows);
        assert_eq!(told(&[good()]), (Severity::Good, "All clusters are healthy.".to_owned()));
        assert_eq!(told(&[good(), busy()]).0, Severity::Busy);
        let wrong = [good(), row("c", Severity::Warning), busy(), row("d", Severity::Bad)];
        assert_eq!(told(&wrong), (Severity::Bad, "c and d need attention.".to_owned()));
        assert_eq!(told(&wrong[..2]), (Severity::Warning, "c needs attention.".to_owned()));
    }

    #[test]
    fn unreachable_cluster_shows_reason_and_time() {
        let known = LastKnownState { heard: None, silent: Some((86_400, "it is off".to_owned())) };
        let row = Row::of_other("berlin".to_owned(), "https://a", known);
        assert!(row.verdict.contains("No response since 1970-01-0"), "{row:?}");
        assert_eq!((row.tone, &*row.matters), (Severity::Bad, &["it is off".to_owned()][..]));
    }
}
