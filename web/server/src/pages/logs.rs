//! The log page of a resource. It does not update itself, because each request involves all nodes.

use admin_ops::records::logs::{self, Logs};
use askama::Template;
use axum::extract::{Path, Query, State as Shared};
use serde::Deserialize;

use super::frame::{ConsoleUser, Frame, PageResult, render};
use crate::app::App;

#[derive(Template)]
#[template(path = "logs.html")]
struct Page {
    frame: Frame,
    logs: Logs,
    nodes: Vec<String>,
    /// The selected node; empty for all.
    node: String,
    lines: u32,
}

#[derive(Deserialize)]
pub(super) struct Selection {
    node: Option<String>,
    lines: Option<u32>,
}

pub(super) async fn show(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Path(id): Path<String>,
    Query(selection): Query<Selection>,
) -> PageResult {
    let (node, lines) =
        (selection.node.unwrap_or_default(), selection.lines.unwrap_or(logs::LINES));
    let only = Some(node.clone()).filter(|node| !node.is_empty());
    let read = app.daemon.run(&user.name, move |cluster| {
        Ok((logs::of(cluster, &id, only.as_deref(), lines)?, cluster.info()?))
    });
    let (logs, info) = read.await?;
    let nodes = info.nodes.into_iter().map(|(_, name, _)| name).collect();
    render(&Page { frame: Frame::new(&app, &user, "overview"), logs, nodes, node, lines })
}
