//! The top-level router and its middleware.

use std::time::Duration;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Request};
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::any;

use crate::app::App;
use crate::problem::Problem;
use crate::{api, health, metrics, once, pages};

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
    let api = Router::new()
        .merge(health::routes(&app))
        .merge(metrics::routes(&app, open_metrics))
        .nest("/api/v1", api::routes())
        .route("/api/{*rest}", any(not_found))
        .layer(from_fn_with_state(app.clone(), once::run))
        .layer(from_fn(limit_time));
    let console = pages::routes()
        .layer(from_fn_with_state(app.clone(), once::run))
        .layer(from_fn(limit_time))
        .layer(from_fn_with_state(app.clone(), pages::errors::present));

    console
        .merge(api)
        .layer(DefaultBodyLimit::max(BODY_BYTES))
        .layer(from_fn(add_headers))
        .with_state(app)
}

async fn not_found(request: Request) -> Problem {
    let text = format!("path not found: {}", request.uri().path());
    Problem::new(StatusCode::NOT_FOUND, text).remedy("see /api/v1/openapi.json")
}

async fn limit_time(request: Request, next: Next) -> Response {
    let response = tokio::time::timeout(REQUEST_TIME, next.run(request)).await;
    response.unwrap_or_else(|_| {
        let text = format!("the request timed out after {} s", REQUEST_TIME.as_secs());
        let problem = Problem::new(StatusCode::GATEWAY_TIMEOUT, text);
        problem.remedy("the request may still complete; check the status").into_response()
    })
}

/// Adds security headers. A handler may override them.
async fn add_headers(request: Request, next: Next) -> Response {
    let mut response = next.run(request).await;
    for (name, value) in HEADERS {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}
