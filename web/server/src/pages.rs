//! The web console.
//!
//! Pages are rendered on the server and work without scripts. The only script (`static/console.js`) shows
//! changes without a reload. See the top of `main.rs` for how to add a page.

mod action;
mod applications;
mod backup;
mod clusters;
mod confirmation;
mod constraint;
mod databases;
mod drill;
pub(crate) mod errors;
mod event;
mod forecast;
mod form;
mod frame;
mod graph;
mod health;
mod heartbeat;
mod history;
mod incident;
mod login;
mod logs;
mod new_constraint;
mod node;
mod overview;
mod procedures;
mod readiness;
mod reboot;
mod reload;
mod resource;
mod rights;
mod service;
mod severity;
mod state;
mod time;
mod updates;
mod verification;
mod volumes;

use axum::Router;
use axum::http::{HeaderName, HeaderValue, header};
use axum::response::Redirect;
use axum::routing::{get, post};

use crate::app::App;

pub(crate) fn routes() -> Router<App> {
    let style = file(
        "text/css",
        concat!(include_str!("../static/console.css"), include_str!("../static/history.css")),
    );
    let script = file("text/javascript", include_str!("../static/console.js"));
    Router::new()
        .route("/", get(overview::show))
        .route("/login", crate::api::login(login::log_in).get(login::show))
        .route("/logout", post(login::log_out).get(async || Redirect::to("/")))
        .route(heartbeat::PATH, get(heartbeat::beat))
        .route("/actions/{confirmation}", get(confirmation::await_result))
        .route("/new-resource", get(form::new).post(form::create))
        .route("/resources/{id}/edit", get(form::edit).post(form::update))
        .route("/resources/{id}/delete", get(action::delete).post(action::delete))
        .route("/resources/{id}/reload", get(reload::act).post(reload::act))
        .route("/nodes/{name}", get(node::show))
        .route("/nodes/{name}/change", get(action::node).post(action::node))
        .route("/resources/{id}", get(resource::show))
        .route("/resources/{id}/change", get(action::resource).post(action::resource))
        .route("/applications", get(applications::list))
        .route("/applications/{name}", get(applications::show))
        .route(
            "/applications/{name}/rollback",
            get(applications::roll_back).post(applications::roll_back),
        )
        .route("/graph", get(graph::show))
        .route("/constraints/new", get(new_constraint::show))
        .route(
            "/constraints/create",
            get(action::create_constraint).post(action::create_constraint),
        )
        .route(
            "/constraints/{id}/delete",
            get(action::delete_constraint).post(action::delete_constraint),
        )
        .route(
            "/databases/{id}/switchover",
            get(databases::switch_over).post(databases::switch_over),
        )
        .route("/readiness", get(readiness::show).post(readiness::check))
        .route("/readiness/drill", get(drill::show))
        .route("/readiness/faults", get(readiness::simulate))
        .route("/verification", get(verification::show))
        .route("/clusters", get(clusters::show))
        .route("/updates", get(procedures::show))
        .route("/updates/new", get(updates::form).post(updates::submit))
        .route("/updates/{id}/change", post(updates::act).get(async || Redirect::to("/procedures")))
        .route("/history", get(history::show))
        .route("/incidents/{id}", get(incident::show))
        .route("/resources/{id}/logs", get(logs::show))
        .route("/history/{id}", get(event::show))
        .route("/history/{id}/undo", get(action::undo).post(action::undo))
        .route("/backup", get(backup::show).post(backup::restore))
        .route("/procedures", get(procedures::show).post(procedures::act))
        .route("/reboot", get(reboot::begin).post(reboot::begin))
        .route("/reboot/change", post(reboot::act).get(async || Redirect::to("/procedures")))
        .route(
            "/static/backup.js",
            get(async || file("text/javascript", include_str!("../static/backup.js"))),
        )
        .route("/static/console.css", get(async move || style))
        .route("/static/console.js", get(async move || script))
        .fallback(errors::not_found)
}

/// A file that is served from memory.
fn file(kind: &'static str, text: &'static str) -> ([(HeaderName, HeaderValue); 1], &'static str) {
    ([(header::CONTENT_TYPE, HeaderValue::from_static(kind))], text)
}
