//! The login form.

use askama::Template;
use axum::Extension;
use axum::extract::{Form, Query, State};
use axum::http::{HeaderMap, Method, header};
use axum::response::{IntoResponse, Redirect, Response};
use crm_api::Login;
use serde::Deserialize;

use super::frame::{Frame, PageResult, render};
use crate::access;
use crate::app::App;
use crate::connections::Peer;
use crate::problem::Problem;

#[derive(Template)]
#[template(path = "login.html")]
struct Page {
    frame: Frame,
    user: String,
    next: String,
    /// Why the login was rejected, with the remedy.
    refused: Option<String>,
}

/// The redirect target after login.
#[derive(Deserialize)]
pub(super) struct RedirectTarget {
    #[serde(default)]
    next: String,
}

/// The submitted form.
#[derive(Deserialize)]
pub(super) struct LoginForm {
    user: String,
    password: String,
    #[serde(default)]
    next: String,
}

/// The path, if it leads to a page of this server.
fn local_path(next: String) -> String {
    let foreign = !next.starts_with('/')
        || next.starts_with("//")
        || next.contains(|c: char| c == '\\' || c.is_control());
    if foreign { "/".to_owned() } else { next }
}

fn form(user: String, next: String, refused: Option<String>) -> PageResult {
    render(&Page { frame: Frame::default(), user, next, refused })
}

/// The empty form.
pub(super) async fn show(Query(way): Query<RedirectTarget>) -> PageResult {
    form(String::new(), local_path(way.next), None)
}

/// Starts a session, or shows the form again with the error.
pub(super) async fn log_in(
    State(app): State<App>,
    Extension(peer): Extension<Peer>,
    method: Method,
    headers: HeaderMap,
    Form(LoginForm { user, password, next }): Form<LoginForm>,
) -> Result<Response, Problem> {
    access::check_csrf(&method, &headers)?;
    let next = local_path(next);
    let login = Login { user: user.clone(), password };
    match access::log_in(&app.access, &app.daemon, peer, login).await {
        Ok((_, cookie)) => {
            Ok(([(header::SET_COOKIE, cookie)], Redirect::to(&next)).into_response())
        }
        Err(problem) => {
            let status = problem.code();
            Ok((status, form(user, next, Some(problem.to_string()))?).into_response())
        }
    }
}

/// Ends the session, if there is one. That needs neither the daemon nor an enabled account.
pub(super) async fn log_out(
    State(app): State<App>,
    method: Method,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    access::check_csrf(&method, &headers)?;
    let cookie = access::log_out(&app.access, &headers);
    Ok(([(header::SET_COOKIE, cookie)], Redirect::to("/login")).into_response())
}

#[cfg(test)]
mod tests {
    use super::local_path;

    #[test]
    fn a_login_never_leads_to_another_site() {
        let path = |next: &str| local_path(next.to_owned());
        assert_eq!(path("/resources/vip"), "/resources/vip");
        for foreign in
            ["", "https://example.com", "//example.com", "/\\example.com", "/\t/example.com"]
        {
            assert_eq!(path(foreign), "/", "{foreign}");
        }
    }
}
