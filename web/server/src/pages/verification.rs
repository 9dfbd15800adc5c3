//! The findings of all rules for the configuration.

use admin_base::rules::Installed;
use admin_ops::judge::verify::Findings;
use admin_ops::state::status::health::Problem;
use askama::Template;
use axum::extract::State;

use super::frame::{ConsoleUser, Frame, PageResult, render};
use super::severity::Severity;
use super::time::Timestamp;
use crate::app::App;
use crate::caller::Caller;

#[derive(Template)]
#[template(path = "verification.html")]
struct Page {
    frame: Frame,
    /// The most severe first.
    problems: Vec<(Severity, Problem)>,
    at: String,
}

pub(super) async fn show(State(app): State<App>, ConsoleUser(user): ConsoleUser) -> PageResult {
    let frame = Frame::new(&app, &user, "backup");
    let caller = Caller::new(&app, user);
    caller.ensure_full_access().await?;
    let problems = caller.reply(|cluster| Findings::of(cluster, &Installed)).await?.0.problems;

    let with_tone = |problem: Problem| (Severity::of_problems([&problem].into_iter()), problem);
    render(&Page {
        frame,
        problems: problems.into_iter().map(with_tone).collect(),
        at: Timestamp::now(),
    })
}
