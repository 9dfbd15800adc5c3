//! The top-level router and its middleware.

use std::time::Duration;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Request};
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};

use crate::app::App;
use crate::problem::Problem;
use crate::{api, health, metrics, pages};

/// Maximum request body size.
const BODY_BYTES: usize = 4 << 20;
/// Timeout until a response starts.
const REQUEST_TIME: Duration = Duration::from_secs(60);

const HEADERS: [(HeaderName, &str); 6] = [
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::X_FRAME_OPTIONS, "DENY"),
    // Not `no-referrer`, with which browsers would omit the origin of form submissions.
    (header::REFERRER_POLICY, "same-origin"),
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'self'; img-src 'self' data:; base-uri 'none'; form-action 'self'; \
         frame-ancestors 'none'",
    ),
    (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    (header::CACHE_CONTROL, "no-store"),
];

/// Builds the router with all routes.
pub(crate) fn of(app: App, open_metrics: bool) -> Router {
    Router::new()
        .merge(pages::routes())
        .merge(health::routes(&app))
        .merge(metrics::routes(&app, open_metrics))
        .nest("/api/v1", api::routes())
        .fallback(not_found)
        .layer(DefaultBodyLimit::max(BODY_BYTES))
        .layer(from_fn(guard))
        .with_state(app)
}

async fn not_found(request: Request) -> Problem {
    let text = format!("path not found: {}", request.uri().path());
    Problem::new(StatusCode::NOT_FOUND, text).remedy("see /api/v1/openapi.json")
}

/// Applies the timeout and adds security headers. A handler may override them.
async fn guard(request: Request, next: Next) -> Response {
    let response = tokio::time::timeout(REQUEST_TIME, next.run(request)).await;
    let mut response = response.unwrap_or_else(|_| {
        let text = format!("the request timed out after {} s", REQUEST_TIME.as_secs());
        let problem = Problem::new(StatusCode::GATEWAY_TIMEOUT, text);
        problem.remedy("the request may still complete; check the status").into_response()
    });
    for (name, value) in HEADERS {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}
