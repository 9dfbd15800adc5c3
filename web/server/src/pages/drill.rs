//! The page with the report of a failover drill, by default the last one.

use admin_ops::drill::{self, Report, Verdict};
use askama::Template;
use axum::extract::{Query, State};
use serde::Deserialize;

use super::frame::{ConsoleUser, Frame, PageResult, render};
use super::severity::Severity;
use crate::app::App;

#[derive(Template)]
#[template(path = "drill.html")]
struct Page {
    frame: Frame,
    report: Option<Report>,
    /// The present step of a drill that has no report yet.
    in_progress: Option<String>,
    /// Newest first.
    others: Vec<Report>,
}

#[derive(Deserialize)]
pub(super) struct Choice {
    id: Option<String>,
}

pub(super) fn tone_of(verdict: &Verdict, is_good: bool) -> Severity {
    match verdict {
        Verdict::Passed if is_good => Severity::Good,
        Verdict::Failed | Verdict::NotCaused => Severity::Bad,
        Verdict::Passed | Verdict::Interrupted | Verdict::NotReached => Severity::Warning,
    }
}

pub(super) async fn show(
    State(app): State<App>,
    ConsoleUser(user): ConsoleUser,
    Query(choice): Query<Choice>,
) -> PageResult {
    let frame = Frame::new(&app, &user, "readiness");
    let page = app.daemon.run(&user.name, move |cluster| {
        let report = match &choice.id {
            Some(id) => Some(drill::find(cluster, id)?),
            None => drill::last(cluster)?,
        };

        let mut others = drill::all(&cluster.cib()?);
        others.retain(|other| report.as_ref().is_none_or(|shown| shown.id != other.id));
        others.reverse();
        Ok(Page { frame, report, in_progress: drill::in_progress(cluster)?, others })
    });
    render(&page.await?)
}
