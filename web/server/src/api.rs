//! `/api/v1`: the JSON API.
//!
//! Every type that derives `ToSchema`, here or in `admin_ops`, is part of the public contract: its field names
//! are stable, and `/api/v1/openapi.json` is generated from it. Values of other crates' types are served
//! directly too. Each is described by a type in this module, and a test checks that both have the same JSON.

mod agents;
pub(crate) mod applications;
mod attributes;
pub(crate) mod backup;
mod configuration;
mod constraints;
mod databases;
mod document;
mod entries;
mod events;
mod explanation;
mod fencing;
mod forecast;
mod incidents;
pub(crate) mod input;
mod logs;
mod nodes;
mod outcome;
mod procedures;
mod readiness;
mod reboot;
mod relations;
mod resources;
mod secrets;
mod session;
mod settings;
mod status;
mod strict;
#[cfg(test)]
mod testing;
mod tickets;
mod transitions;
pub(crate) mod updates;
pub(crate) mod verification;
mod volumes;

use axum::extract::DefaultBodyLimit;
use axum::handler::Handler;
use axum::routing::{MethodRouter, delete, get, patch, post, put};
use axum::{Json, Router};
use utoipa::OpenApi;

use crate::app::App;
use crate::{health, metrics};

/// The routes below `/api/v1`. Each handler must also be listed in [`Document`], to appear in `openapi.json`.
pub(crate) fn routes() -> Router<App> {
    Router::new()
        .route("/openapi.json", get(async || Json(document::completed(&Document::openapi()))))
        .route("/session", login(session::begin).get(session::show).delete(session::end))
        .route("/status", get(status::status))
        .route("/health", get(status::health))
        .route("/events", get(events::events))
        .route("/nodes", get(nodes::list))
        .route("/nodes/{name}", patch(nodes::update))
        .route("/nodes/{name}/actions", post(nodes::act))
        .route("/nodes/{name}/transient-attributes", get(attributes::list).patch(attributes::set))
        .route("/forecast", get(forecast::show))
        .route("/drill", get(forecast::last_drill))
        .route("/readiness", get(readiness::show))
        .route("/readiness/checks", post(readiness::check))
        .route("/fencing", get(nodes::fencing))
        .route("/fencing/audit", get(fencing::audit))
        .route("/fencing/drills", get(fencing::drills).post(fencing::begin))
        .route("/membership", get(nodes::membership))
        .route("/agents", get(agents::list))
        .route("/agents/{name}", get(agents::show))
        .route("/resources", get(resources::list).post(resources::create))
        .route(
            "/resources/{id}",
            get(resources::show).patch(resources::update).delete(resources::delete),
        )
        .route("/resources/{id}/actions", post(resources::act))
        .route("/resources/{id}/explanation", get(explanation::explain))
        .route("/resources/{id}/relations", get(relations::show))
        .route("/fail-counts", get(relations::fail_counts))
        .route("/constraints", get(constraints::list).post(constraints::create))
        .route("/constraints/{id}", put(constraints::replace).delete(constraints::delete))
        .route("/volumes", get(volumes::list))
        .route("/volumes/{name}", get(volumes::show))
        .route("/databases", get(databases::list).post(databases::create))
        .route("/databases/{id}", get(databases::show).delete(databases::delete))
        .route("/databases/{id}/actions", post(databases::act))
        .route("/entries", get(entries::list).post(entries::create))
        .route("/entries/{kind}/{id}", patch(entries::update).delete(entries::delete))
        .route("/backup", get(backup::download))
        .route("/restore", post(backup::restore))
        .route("/applications", get(applications::list))
        .route("/applications/{name}", get(applications::show))
        .route("/applications/{name}/rollback", post(applications::roll_back))
        .route("/procedures", get(procedures::list))
        .route("/procedures/{id}/actions", post(procedures::act))
        .route("/reboot", get(reboot::show).post(reboot::begin))
        .route("/secrets", get(secrets::list))
        .route("/tickets", get(tickets::list))
        .route("/tickets/{id}", delete(tickets::delete))
        .route("/tickets/{id}/actions", post(tickets::act))
        .route("/incidents", get(incidents::list))
        .route("/incidents/{id}", get(incidents::show))
        .route("/resources/{id}/logs", get(logs::show))
        .route("/transitions", get(transitions::list))
        .route("/transitions/{id}", get(transitions::show))
        .route("/updates", post(updates::begin))
        .route("/updates/latest", get(updates::latest))
        .route("/settings", get(settings::list))
        .route("/properties", get(configuration::properties).patch(configuration::set_properties))
        .route("/configuration", get(configuration::show).put(configuration::replace))
        .route("/configuration/verification", get(verification::verify))
        .route("/configuration/history", get(configuration::history))
        .route("/configuration/history/{id}/undo", post(configuration::undo_change))
}

/// Maximum size of a login request, which needs no authentication.
const LOGIN_BYTES: usize = 16 << 10;

/// Builds a `POST` route for a login, whose body is limited to [`LOGIN_BYTES`].
pub(crate) fn login<T: 'static>(handler: impl Handler<T, App>) -> MethodRouter<App> {
    post(handler).layer(DefaultBodyLimit::max(LOGIN_BYTES))
}

#[derive(OpenApi)]
#[openapi(
    info(
        title = "Systole",
        description = "Shows and changes a high-availability cluster. Requests run as the authenticated \
            user and are subject to the cluster's ACLs.",
    ),
    components(schemas(admin_ops::writing::preview::Changed)),
    paths(
        health::health,
        health::primary,
        health::replica,
        metrics::metrics,
        events::events,
        session::begin,
        session::show,
        session::end,
        status::status,
        status::health,
        nodes::list,
        nodes::update,
        nodes::act,
        nodes::fencing,
        nodes::membership,
        attributes::list,
        attributes::set,
        forecast::show,
        forecast::last_drill,
        readiness::show,
        readiness::check,
        fencing::audit,
        fencing::drills,
        fencing::begin,
        agents::list,
        agents::show,
        resources::list,
        resources::show,
        resources::create,
        resources::update,
        resources::delete,
        resources::act,
        explanation::explain,
        relations::show,
        relations::fail_counts,
        constraints::list,
        constraints::create,
        constraints::replace,
        constraints::delete,
        databases::list,
        databases::show,
        databases::create,
        databases::act,
        databases::delete,
        volumes::list,
        volumes::show,
        entries::list,
        entries::create,
        entries::update,
        entries::delete,
        backup::download,
        backup::restore,
        applications::list,
        applications::show,
        applications::roll_back,
        procedures::list,
        procedures::act,
        reboot::show,
        reboot::begin,
        secrets::list,
        tickets::list,
        tickets::act,
        tickets::delete,
        incidents::list,
        incidents::show,
        logs::show,
        transitions::list,
        transitions::show,
        updates::latest,
        updates::begin,
        settings::list,
        configuration::properties,
        configuration::set_properties,
        configuration::show,
        configuration::replace,
        verification::verify,
        configuration::history,
        configuration::undo_change,
    )
)]
struct Document;
