//! The page for planned work: all procedures, with the details of the rolling reboot and the rolling update.

use admin_ops::operate::intervention::{self, Action};
use admin_ops::operate::reboot;
use admin_ops::operate::update::{self, Phase};
use admin_ops::writing::disruption::DisruptionPolicy;
use admin_ops::writing::procedure::{self, Procedure};
use askama::Template;
use axum::extract::{Form, State};
use axum::response::Redirect;
use serde::Deserialize;

use super::frame::{ConsoleUser, Frame, PageResult, render};
use super::severity::Severity;
use super::time::Timestamp;
use crate::app::App;
use crate::caller::Caller;
use crate::problem::Problem;

/// The ids of the procedures that an administrator sees in more detail below the list.
const WITH_OWN_SECTION: [&str; 2] = ["reboot", "update"];

#[derive(Template)]
#[template(path = "procedures.html")]
struct Page {
    frame: Frame,
    procedures: Vec<Procedure>,
    nodes: Vec<String>,
    reboot: Option<reboot::Progress>,
    update: Option<update::Progress>,
    at: String,
}

fn tone_of(update: &update::Progress) -> Severity {
    match update.state {
        Phase::Complete => Severity::Good,
        Phase::RollingBack | Phase::RolledBack => Severity::Warning,
        _ if update.paused.is_some() => Severity::Warning,
        _ => Severity::Busy,
    }
}

#[derive(Deserialize)]
pub(super) struct Decision {
    procedure: String,
    action: Action,
}

pub(super) async fn show(State(app): State<App>, ConsoleUser(user): ConsoleUser) -> PageResult {
    let frame = Frame::new(&app, &user, "procedures");
    let page = app.daemon.run(&user.name, move |cluster| {
        let mut procedures = procedure::list(cluster)?;
        procedures.reverse();

        let at = Timestamp::now();
        let mut page =
            Page { frame, procedures, nodes: Vec::new(), reboot: None, update: None, at };
        if page.frame.is_administrator() {
            page.procedures.retain(|procedure| !WITH_OWN_SECTION.contains(&&*procedure.id));
            let cib = cluster.cib()?;
            page.nodes = cluster.info()?.nodes.into_iter().map(|(_, name, _)| name).collect();
            page.reboot = reboot::progress(&cib)?;
            page.update = update::latest(&cib);
        }
        Ok(page)
    });
    render(&page.await?)
}

pub(super) async fn act(
    State(app): State<App>,
    ConsoleUser(user): ConsoleUser,
    Form(Decision { procedure, action }): Form<Decision>,
) -> Result<Redirect, Problem> {
    let caller = Caller::new(&app, user);
    let acted = caller.reply(move |cluster| {
        intervention::act(cluster, &procedure, action, DisruptionPolicy::NOW)
    });
    acted.await.map(|_| Redirect::to("/procedures"))
}
