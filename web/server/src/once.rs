//! Recognizes a repeated change, and answers it with the response to the first one.

use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{FromRequest, FromRequestParts, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, header, response};
use axum::middleware::Next;
use axum::response::{IntoResponse, Redirect, Response};

use crate::access::User;
use crate::api::input::if_match;
use crate::app::App;
use crate::previews::PREFIX;
use crate::problem::Problem;
use crate::replays::{Key, Replay, Replays};

/// The field of a form that has its confirmation.
pub(crate) const FIELD: &str = "confirmation";
/// A browser then gets a page that waits for the result, because some actions take longer than a request may.
const BROWSER_WAIT: Duration = Duration::from_secs(10);

/// The middleware.
pub(crate) async fn run(
    State(app): State<App>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let (mut parts, body) = request.into_parts();
    let is_of_api = if_match(&parts.headers).is_some() || idempotency_key(&parts.headers).is_some();
    let may_repeat = !parts.method.is_safe() && (is_of_api || is_form(&parts.headers));
    let user =
        if may_repeat { User::from_request_parts(&mut parts, &app).await.ok() } else { None };
    let Some(User { name: user }) = user else {
        return Ok(next.run(Request::from_parts(parts, body)).await);
    };

    let body = Bytes::from_request(Request::from_parts(parts.clone(), body), &app).await;
    let body = body.map_err(|refused| Problem::new(refused.status(), refused.body_text()))?;
    let work = next.run(Request::from_parts(parts.clone(), Body::from(body.clone())));

    if is_of_api {
        return Ok(run_for_api(&app.replays, &user, &parts, &body, work)?.response().await);
    }
    let Some(confirmation) = confirmation_in(&body) else { return Ok(work.await) };
    let key = Key::of_form(&user, confirmation);
    let replay = app.replays.run(key, key, work, |_| true)?;
    let response = tokio::time::timeout(BROWSER_WAIT, replay.response()).await;
    Ok(response
        .unwrap_or_else(|_| Redirect::to(&format!("/actions/{confirmation}")).into_response()))
}

fn run_for_api(
    replays: &Replays,
    user: &str,
    request: &Parts,
    body: &[u8],
    work: impl Future<Output = Response> + Send + 'static,
) -> Result<Replay, Problem> {
    let condition = if_match(&request.headers).unwrap_or_default().to_owned();
    let own_key = idempotency_key(&request.headers);
    let line = format!("{} {} {condition}", request.method, request.uri);
    let whole = Key::of(user, &[line.as_bytes(), body]);
    let key = own_key.map_or(whole, |own| Key::of(user, &[b"Idempotency-Key", own]));

    // The same request for the same version may be meant again, unless it has itself ended that version.
    let is_unique = own_key.is_some() || condition.starts_with(PREFIX);
    let is_kept = move |response: &response::Parts| {
        let version = response.headers.get(header::ETAG).and_then(|value| value.to_str().ok());
        is_unique || version.is_some_and(|version| version.trim_matches('"') != condition)
    };
    replays.run(key, whole, work, is_kept)
}

fn idempotency_key(headers: &HeaderMap) -> Option<&[u8]> {
    Some(headers.get("idempotency-key")?.as_bytes())
}

fn is_form(headers: &HeaderMap) -> bool {
    let kind = headers.get(header::CONTENT_TYPE);
    kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/x-www-form-urlencoded"))
}

/// A confirmation has no character that a form would encode.
fn confirmation_in(form: &[u8]) -> Option<&str> {
    let mut pairs =
        std::str::from_utf8(form).ok()?.split('&').filter_map(|pair| pair.split_once('='));
    let (_, value) = pairs.find(|(name, _)| *name == FIELD)?;
    value.strip_prefix(PREFIX)?.bytes().all(|byte| byte.is_ascii_hexdigit()).then_some(value)
}
