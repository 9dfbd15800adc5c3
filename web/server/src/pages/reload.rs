//! Reloads a service, after a preview.

use admin_ops::Cluster;
use admin_ops::operate::reload;
use admin_ops::writing::preview::Changed;
use admin_ops::writing::transaction::{Transaction, version};
use askama::Template;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};

use super::confirmation::{Action, Outcome, Step};
use super::frame::{ConsoleUser, Frame, render};
use super::rights::Rights;
use crate::app::App;
use crate::caller::Caller;
use crate::problem::Problem;

const NOTE: &str = "A systemd unit that cannot reload is restarted. If a test, the reload or the check fails, the former files \
    are put back.";

#[derive(Template)]
#[template(path = "reloaded.html")]
struct Page {
    frame: Frame,
    id: String,
    lines: Vec<String>,
}

pub(super) async fn act(
    State(app): State<App>,
    ConsoleUser(user): ConsoleUser,
    Path(id): Path<String>,
    step: Step,
) -> Result<Response, Problem> {
    Rights::of(&app, &user).await?.require_change("resources", Some(&id))?;
    let frame = Frame::new(&app, &user, "overview");
    let caller = Caller::new(&app, user);
    let outcome = step.take(&caller, |writer| {
        let id = id.clone();
        writer.run(move |cluster, transaction| execute(cluster, transaction, &id))
    });
    let outcome = outcome.await?;

    if let Outcome::Done(done) = outcome {
        return Ok(
            render(&Page { frame, id, lines: done.effects.unwrap_or_default() })?.into_response()
        );
    }
    let action = Action::new(format!("Reload {id}"), &format!("/resources/{id}"));
    step.respond(frame, Action { note: NOTE, has_work: Some(true), ..action }, outcome)
}

/// The effects are what would be done, or what has been done.
fn execute(cluster: &mut Cluster, transaction: &Transaction, id: &str) -> anyhow::Result<Changed> {
    let cib = transaction.read(cluster)?;
    let view = admin_ops::state::status::view_of(cib.clone());

    let mut lines = Vec::new();
    for server in reload::services_of(cluster, id, None)? {
        if !transaction.dry_run {
            let reloaded = reload::reload(cluster, &server, None, false)?;
            lines.extend(reloaded.lines().iter().map(|line| format!("{}: {line}", server.id)));
            match reloaded.error() {
                Some(error) => return Err(failure(error, &lines).into()),
                None => continue,
            }
        }

        if server.has_named_files() {
            lines.push(format!(
                "Copy the changes in {} to the other nodes",
                server.settings.files.join(", ")
            ));
        }
        let instances = view.resources.iter().filter(|rsc| *rsc.def.id == *server.id);
        for node in instances.flat_map(|rsc| &rsc.nodes) {
            lines.push(format!("Reload {} on {}", server.id, view.nodes[*node].name));
        }
    }
    Ok(Changed {
        applied: !transaction.dry_run,
        effects: Some(lines),
        version: version(&cib),
        ..Changed::default()
    })
}

/// The reason of a failed reload, followed by what has been done.
fn failure(error: anyhow::Error, done: &[String]) -> Problem {
    let problem = Problem::from(error);
    let reason = problem.detail.replace('\n', "; ");
    let detail = format!("{}. {}", reason.trim_end_matches('.'), done.join(" "));
    Problem { detail: detail.trim_end_matches(['.', ' ']).to_owned(), ..problem }
}
