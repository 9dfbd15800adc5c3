//! Logging in and out.

use std::fmt;

use axum::extract::State;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use axum::{Extension, Json};
use crm_api::Login;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::input::Body;
use crate::access::{self, User};
use crate::app::App;
use crate::connections::Peer;
use crate::problem::Problem;

/// Login credentials.
#[derive(Deserialize, ToSchema)]
pub(crate) struct Credentials {
    /// The user, a member of the group `haclient`.
    user: String,
    /// The password.
    password: String,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("user", &self.user).finish_non_exhaustive()
    }
}

/// The current session.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Session {
    /// The user.
    pub(crate) user: String,
}

type WithCookie<T> = ([(HeaderName, HeaderValue); 1], T);

/// Log in. The response sets the session cookie.
#[utoipa::path(
    post,
    path = "/api/v1/session", operation_id = "log_in",
    tag = "session",
    request_body = Credentials,
    responses(
        (status = 200, description = "Logged in", body = Session),
        (status = 401, description = "Authentication failed", body = Problem),
        (status = 429, description = "Too many failed logins", body = Problem),
    )
)]
pub(crate) async fn begin(
    State(app): State<App>,
    Extension(peer): Extension<Peer>,
    method: Method,
    headers: HeaderMap,
    Body(Credentials { user, password }): Body<Credentials>,
) -> Result<WithCookie<Json<Session>>, Problem> {
    access::check_csrf(&method, &headers)?;
    let login = Login { user, password };
    let (user, cookie) = access::log_in(&app.access, &app.daemon, peer, login).await?;
    Ok(([(header::SET_COOKIE, cookie)], Json(Session { user: user.name })))
}

/// The logged-in user.
#[utoipa::path(
    get,
    path = "/api/v1/session", operation_id = "show_session",
    tag = "session",
    responses(
        (status = 200, description = "The user", body = Session),
        (status = 401, description = "Not logged in", body = Problem),
    )
)]
pub(crate) async fn show(State(app): State<App>, user: User) -> Result<Json<Session>, Problem> {
    app.daemon.scope_if_known(&user.name).await?;
    Ok(Json(Session { user: user.name }))
}

/// Log out.
#[utoipa::path(
    delete,
    path = "/api/v1/session", operation_id = "log_out",
    tag = "session",
    responses((status = 204, description = "Logged out"))
)]
pub(crate) async fn end(
    State(app): State<App>,
    _user: User,
    headers: HeaderMap,
) -> WithCookie<StatusCode> {
    let cookie = access::log_out(&app.access, &headers);
    ([(header::SET_COOKIE, cookie)], StatusCode::NO_CONTENT)
}
