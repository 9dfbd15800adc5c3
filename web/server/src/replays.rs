//! Keeps the responses to changes, for the repetitions that [`crate::once`] recognizes.
//!
//! Invariants:
//! - requests with the same key are executed once while their response is kept;
//! - such a request runs to its end even if its client disconnects, as a browser does at a second click;
//! - only the user who has made a request gets its response.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use axum::body::{Body, Bytes, to_bytes};
use axum::http::{StatusCode, response};
use axum::response::{IntoResponse, Response};
use ring::digest::{Context, SHA256};
use tokio::sync::watch;

use crate::problem::Problem;

/// Beyond these limits, the oldest responses are dropped.
const RESPONSES_MAX: usize = 1024;
const BYTES_MAX: usize = 32 << 20;

/// A digest of the user, and of what identifies the request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Key([u8; 32]);

impl Key {
    pub(crate) fn of(user: &str, parts: &[&[u8]]) -> Key {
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

struct Kept {
    key: Key,
    /// The digest of the whole request.
    request: Key,
    replay: Replay,
}

/// Oldest first.
#[derive(Clone, Default)]
pub(crate) struct Replays(Arc<Mutex<VecDeque<Kept>>>);

impl Replays {
    fn lock(&self) -> MutexGuard<'_, VecDeque<Kept>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn find(&self, key: Key) -> Option<Replay> {
        self.lock().iter().find(|kept| kept.key == key).map(|kept| kept.replay.clone())
    }

    /// Starts `work`, unless the key is known. Its response is kept if `is_kept` says so.
    ///
    /// # Errors
    /// If the key is known with another `request`, or if too many are running.
    pub(crate) fn run(
        &self,
        key: Key,
        request: Key,
        work: impl Future<Output = Response> + Send + 'static,
        is_kept: impl FnOnce(&response::Parts) -> bool + Send + 'static,
    ) -> Result<Replay, Problem> {
        let mut all = self.lock();
        if let Some(kept) = all.iter().find(|kept| kept.key == key) {
            if kept.request != request {
                let text =
                    "nothing was changed, because this Idempotency-Key belongs to another request";
                let problem = Problem::new(StatusCode::UNPROCESSABLE_ENTITY, text);
                return Err(problem.remedy("use a new key for each change"));
            }
            return Ok(kept.replay.clone());
        }

        let mut bytes: usize = all.iter().map(|kept| kept.replay.bytes()).sum();
        while all.len() >= RESPONSES_MAX || bytes > BYTES_MAX {
            let oldest = all.iter().position(|kept| !kept.replay.is_running());
            let Some(dropped) = oldest.and_then(|at| all.remove(at)) else {
                let text = format!("{RESPONSES_MAX} changes are in progress already");
                return Err(
                    Problem::new(StatusCode::SERVICE_UNAVAILABLE, text).remedy("try again later")
                );
            };
            bytes = bytes.saturating_sub(dropped.replay.bytes());
        }

        let (sender, receiver) = watch::channel(None);
        all.push_back(Kept { key, request, replay: Replay(receiver.clone()) });
        let replays = self.clone();
        tokio::spawn(async move {
            let (parts, body) = work.await.into_parts();
            let Ok(body) = to_bytes(body, BYTES_MAX).await else { return };
            if !is_kept(&parts) {
                replays.lock().retain(|kept| kept.key != key);
            }
            sender.send_replace(Some((parts, body)));
        });
        Ok(Replay(receiver))
    }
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
        let key = Key::of_form(user, "c");
        let replay = replays.run(key, key, work, move |_| is_kept).unwrap();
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
        replays.run(running, running, std::future::pending(), |_| true).unwrap();
        for number in 0..=RESPONSES_MAX {
            status(&replays, &number.to_string(), StatusCode::OK, true).await;
        }
        assert_eq!(replays.lock().len(), RESPONSES_MAX);
        assert!(replays.find(running).is_some());
    }
}
