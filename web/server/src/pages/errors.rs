//! Turns each error of the console into a page.

use askama::Template;
use axum::body::to_bytes;
use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::frame::{Frame, render};
use super::{confirmation, heartbeat};
use crate::app::App;
use crate::problem::{Cause, Problem};

/// The framework's own refusals are one line.
const REFUSAL_BYTES: usize = 4096;

#[derive(Template)]
#[template(path = "problem.html")]
struct Page {
    frame: Frame,
    title: &'static str,
    advice: &'static str,
    problem: Problem,
    /// Whether the page tries again by itself. The error of an action has to stay until it is read.
    is_live: bool,
}

pub(super) async fn not_found(uri: Uri) -> Problem {
    Problem::new(StatusCode::NOT_FOUND, format!("there is no page {}", uri.path()))
}

/// The middleware.
pub(crate) async fn present(State(app): State<App>, request: Request, next: Next) -> Response {
    let path = request.uri().path();
    if path == heartbeat::PATH {
        return next.run(request).await;
    }
    let is_query = request.method().is_safe() && !path.starts_with(confirmation::RESULTS);
    let headers = request.headers().clone();

    let response = next.run(request).await;
    let status = response.status();
    let kind = response.headers().get(header::CONTENT_TYPE);
    let is_page = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/html"));
    if is_page || !(status.is_client_error() || status.is_server_error()) {
        return response;
    }

    let problem = problem_of(response).await;
    let (title, advice) = describe(&problem);
    let is_live = is_query && status.is_server_error();
    let page = Page { frame: Frame::of_session(&app, &headers), title, advice, problem, is_live };
    (status, render(&page)).into_response()
}

async fn problem_of(response: Response) -> Problem {
    let (mut parts, body) = response.into_parts();
    if let Some(problem) = parts.extensions.remove::<Problem>() {
        return problem;
    }

    let text = to_bytes(body, REFUSAL_BYTES).await.unwrap_or_default();
    if text.is_empty() {
        return Problem::new(parts.status, "this page does not take such a request");
    }
    Problem::new(parts.status, String::from_utf8_lossy(&text))
}

/// The title and the advice.
fn describe(problem: &Problem) -> (&'static str, &'static str) {
    match (problem.cause, problem.code()) {
        (Some(Cause::NoQuorum), _) => (
            "This node has no quorum",
            "A node without quorum makes no change. The other nodes may have quorum, and may be running the services.",
        ),
        (Some(Cause::NoDaemon), _) => (
            "The cluster is not responding on this node",
            "Resources on other nodes are not affected, and you can use those nodes' consoles. For details, see \
             'systole status' and the system log on this node.",
        ),
        (None, StatusCode::GATEWAY_TIMEOUT) => (
            "There was no result in time",
            "An action may still complete. The overview and the planned work show the current state.",
        ),
        (None, StatusCode::FORBIDDEN) => (
            "Permission denied",
            "The cluster's access control lists (ACLs) determine what each user can view and change. A role with \
             write access to the whole CIB gives a user the whole console.",
        ),
        (None, StatusCode::NOT_FOUND) => (
            "Not found",
            "The object may have been removed or renamed. The overview lists the current resources and nodes.",
        ),
        (None, StatusCode::CONFLICT) => {
            ("The request was refused", "The overview shows the current state.")
        }
        (None, _) => ("The request failed", "The overview shows the current state."),
    }
}
