//! The readiness page: whether each resource could fail over, and the failure simulation.

use admin_ops::judge::faults;
use admin_ops::judge::readiness::{self, Effort, Report, State};
use askama::Template;
use axum::extract::State as Shared;
use axum::response::Redirect;

use super::frame::{ConsoleUser, Frame, PageResult, render};
use super::severity::Severity;
use super::time::Timestamp;
use crate::api::verification::simulation_slot;
use crate::app::App;
use crate::problem::Problem;

#[derive(Template)]
#[template(path = "readiness.html")]
struct Page {
    frame: Frame,
    tone: Severity,
    report: Report,
    forecast: Option<admin_ops::judge::forecast::Table>,
    /// The severity of each resource.
    tones: Vec<Severity>,
    at: String,
}

#[derive(Template)]
#[template(path = "faults.html")]
struct FaultsPage {
    frame: Frame,
    tone: Severity,
    report: faults::Report,
    at: String,
}

fn severity(state: State) -> Severity {
    match state {
        State::NotReady => Severity::Bad,
        State::Restricted => Severity::Warning,
        State::Unknown => Severity::Off,
        State::Ready => Severity::Good,
    }
}

pub(super) async fn show(Shared(app): Shared<App>, ConsoleUser(user): ConsoleUser) -> PageResult {
    let read = app.daemon.run(&user.name, |cluster| {
        Ok((readiness::report(cluster, Effort::QUICK)?, super::forecast::read(cluster)))
    });
    let (mut report, forecast) = read.await?;
    report.resources.sort_by_key(|resource| resource.state);
    render(&Page {
        frame: Frame::new(&app, &user, "readiness"),
        tone: if report.resources.is_empty() { Severity::Off } else { severity(report.worst()) },
        tones: report.resources.iter().map(|resource| severity(resource.state)).collect(),
        report,
        forecast,
        at: Timestamp::now(),
    })
}

pub(super) async fn check(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
) -> Result<Redirect, Problem> {
    app.daemon.run(&user.name, readiness::recheck).await?;
    Ok(Redirect::to("/readiness"))
}

pub(super) async fn simulate(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
) -> PageResult {
    let slot = simulation_slot()?;
    let report = app.daemon.run(&user.name, move |cluster| {
        let _slot = slot;
        faults::explore(cluster, false, |_| ())
    });
    let report = report.await?;
    let tone = if report.is_good() { Severity::Good } else { Severity::Warning };
    render(&FaultsPage {
        frame: Frame::new(&app, &user, "readiness"),
        tone,
        report,
        at: Timestamp::now(),
    })
}
