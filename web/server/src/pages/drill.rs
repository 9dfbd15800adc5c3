//! The page with the report of the last failover drill.

use admin_ops::drill::{self, Report, Verdict};
use askama::Template;
use axum::extract::State;

use super::frame::{ConsoleUser, Frame, PageResult, render};
use super::severity::Severity;
use crate::app::App;

#[derive(Template)]
#[template(path = "drill.html")]
struct Page {
    frame: Frame,
    report: Option<Report>,
}

fn tone_of(verdict: &Verdict, is_good: bool) -> Severity {
    match verdict {
        Verdict::Passed if is_good => Severity::Good,
        Verdict::Failed | Verdict::NotCaused => Severity::Bad,
        Verdict::Passed | Verdict::Interrupted | Verdict::NotReached => Severity::Warning,
    }
}

pub(super) async fn show(State(app): State<App>, ConsoleUser(user): ConsoleUser) -> PageResult {
    let report = app.daemon.run(&user.name, drill::last).await?;
    render(&Page { frame: Frame::new(&app, &user, "readiness"), report })
}
