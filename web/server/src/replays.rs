//! Answers a repeated change with the response to the first one.
//!
//! Invariants:
//! - requests with the same key are executed once while their response is kept;
//! - such a request runs to its end even if its client disconnects, as a browser does at a second click;
//! - only the user who has made a request gets its response.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{FromRequest, FromRequestParts, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header, response};
use axum::middleware::Next;
use axum::response::{IntoResponse, Redirect, Response};
use ring::digest::{Context, SHA256};
use tokio::sync::watch;

use crate::access::User;
use crate::api::input::if_match;
use crate::app::App;
use crate::previews::PREFIX;
use crate::problem::Problem;

/// The field of a form that has its confirmation.
pub(crate) const FIELD: &str = "confirmation";
/// Beyond these limits, the oldest responses are dropped.
const RESPONSES_MAX: usize = 1024;
const BYTES_MAX: usize = 32 << 20;
/// A browser then gets a page that waits for the result, because some actions take longer than a request may.
const BROWSER_WAIT: Duration = Duration::from_secs(10);

/// A digest of the user, and of what identifies the request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Key([u8; 32]);

impl Key {
    fn of(user: &str, parts: &[&[u8]]) -> Key {
        let mut digest = Context::new(&SHA256);
        for part in [user.as_bytes()].iter().chain(parts) {
            digest.update(&part.len().to_le_bytes());
            digest.update(part);
        }

        let mut key = [0; 32];
        key.copy_from_slice(digest.finish().as_ref());
        Key(key)
    }

    pub(crate) fn of_form(user: &str, confirmation: &str) -> Key {
        Key::of(user, &[confirmation.as_bytes()])
    }
}

/// The response to a request, which may still be running.
#[derive(Clone)]
pub(crate) struct Replay(watch::Receiver<Option<(response::Parts, Bytes)>>);

impl Replay {
    pub(crate) async fn response(mut self) -> Response {
        let stored = self.0.wait_for(Option::is_some).await.ok().and_then(|stored| stored.clone());
        match stored {
            Some((parts, body)) => Response::from_parts(parts, Body::from(body)),
            None => {
                let text =
                    "the request has ended without a result; see the server's log, and the status";
                Problem::new(StatusCode::INTERNAL_SERVER_ERROR, text).into_response()
            }
        }
    }

    fn is_running(&self) -> bool {
        self.0.borrow().is_none() && self.0.has_changed().is_ok()
    }

    fn bytes(&self) -> usize {
        self.0.borrow().as_ref().map_or(0, |(_, body)| body.len())
    }
}

/// Oldest first.
#[derive(Clone, Default)]
pub(crate) struct Replays(Arc<Mutex<VecDeque<(Key, Replay)>>>);

impl Replays {
    fn lock(&self) -> MutexGuard<'_, VecDeque<(Key, Replay)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn find(&self, key: Key) -> Option<Replay> {
        self.lock().iter().find(|(own, _)| *own == key).map(|(_, replay)| replay.clone())
    }

    /// Starts `work`, unless the key is known. Its response is kept if `is_kept` says so.
    fn run(
        &self,
        key: Key,
        work: impl Future<Output = Response> + Send + 'static,
        is_kept: impl FnOnce(&response::Parts) -> bool + Send + 'static,
    ) -> Result<Replay, Problem> {
        let mut all = self.lock();
        if let Some((_, replay)) = all.iter().find(|(own, _)| *own == key) {
            return Ok(replay.clone());
        }

        let mut bytes: usize = all.iter().map(|(_, replay)| replay.bytes()).sum();
        while all.len() >= RESPONSES_MAX || bytes > BYTES_MAX {
            let oldest = all.iter().position(|(_, replay)| !replay.is_running());
            let Some((_, dropped)) = oldest.and_then(|at| all.remove(at)) else {
                let text = format!("{RESPONSES_MAX} changes are in progress already");
                return Err(
                    Problem::new(StatusCode::SERVICE_UNAVAILABLE, text).remedy("try again later")
                );
            };
            bytes = bytes.saturating_sub(dropped.bytes());
        }

        let (sender, receiver) = watch::channel(None);
        all.push_back((key, Replay(receiver.clone())));
        let replays = self.clone();
        tokio::spawn(async move {
            let (parts, body) = work.await.into_parts();
            let Ok(body) = to_bytes(body, BYTES_MAX).await else { return };
            if !is_kept(&parts) {
                replays.lock().retain(|(own, _)| *own != key);
            }
            sender.send_replace(Some((parts, body)));
        });
        Ok(Replay(receiver))
    }
}

/// The middleware.
pub(crate) async fn once(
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
    let replay = app.replays.run(Key::of_form(&user, confirmation), work, |_| true)?;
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
    let key = Key::of(user, &[line.as_bytes(), own_key.unwrap_or_default(), body]);

    // The same request for the same version may be meant again, unless it has itself ended that version.
    let is_unique = own_key.is_some() || condition.starts_with(PREFIX);
    let is_kept = move |response: &response::Parts| {
        let version = response.headers.get(header::ETAG).and_then(|value| value.to_str().ok());
        is_unique || version.is_some_and(|version| version.trim_matches('"') != condition)
    };
    replays.run(key, work, is_kept)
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

#[cfg(test)]
mod tests {
    use super::*;

    async fn status(
        replays: &Replays,
        user: &str,
        answer: StatusCode,
        is_kept: bool,
    ) -> StatusCode {
        let work = async move { answer.into_response() };
        let replay = replays.run(Key::of_form(user, "c"), work, move |_| is_kept).unwrap();
        replay.response().await.status()
    }

    #[tokio::test]
    async fn a_repetition_gets_the_first_response_of_the_same_user() {
        let replays = Replays::default();
        assert_eq!(status(&replays, "ann", StatusCode::OK, true).await, 200);
        assert_eq!(status(&replays, "ann", StatusCode::CONFLICT, true).await, 200);

        assert_eq!(status(&replays, "eve", StatusCode::CONFLICT, false).await, 409);
        assert_eq!(status(&replays, "eve", StatusCode::OK, true).await, 200);
    }

    #[tokio::test]
    async fn only_requests_that_have_ended_make_room() {
        let replays = Replays::default();
        let running = Key::of_form("ann", "running");
        replays.run(running, std::future::pending(), |_| true).unwrap();
        for number in 0..=RESPONSES_MAX {
            status(&replays, &number.to_string(), StatusCode::OK, true).await;
        }
        assert_eq!(replays.lock().len(), RESPONSES_MAX);
        assert!(replays.find(running).is_some());
    }
}
