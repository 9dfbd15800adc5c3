//! Delivers one user's events to their streams, as server-sent events.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use admin_ops::now_ms;
use hyper::body::{Body, Bytes, Frame};
use tokio::sync::mpsc;

use super::event::{Event, What};
use crate::access::Credential;

/// Events retained for clients that reconnect.
const RETAINED_MAX: usize = 1000;
/// Maximum stream duration. Clients then reconnect without missing events, which re-checks their
/// authorization.
const STREAM_MAX: Duration = Duration::from_secs(15 * 60);
/// Events queued for a slow client before it is disconnected.
const WAITING_MAX: usize = 256;

/// Encodes a server-sent event.
fn frame(id: Option<&str>, event: &Event) -> Bytes {
    let id = id.map_or_else(String::new, |id| format!("id: {id}\n"));
    let data = serde_json::to_string(event).unwrap_or_default();
    format!("{id}data: {data}\n\n").into()
}

/// The events of one user.
pub(super) struct Feed {
    /// Prefix of all event ids, to recognize ids from an earlier feed.
    begun_ms: u64,
    count: u64,
    latest: VecDeque<Bytes>,
    pub(super) streams: Vec<Sink>,
    /// When the feed last had a stream.
    pub(super) used: Instant,
}

pub(super) struct Sink {
    begun: Instant,
    credential: Credential,
    pub(super) sender: mpsc::Sender<Bytes>,
    too_slow: Arc<AtomicBool>,
}

impl Feed {
    pub(super) fn new() -> Feed {
        let (latest, streams) = Default::default();
        Feed { begun_ms: now_ms(), count: 0, latest, streams, used: Instant::now() }
    }

    pub(super) fn push(&mut self, event: &Event) {
        self.count += 1;
        let bytes = frame(Some(&format!("{}-{}", self.begun_ms, self.count)), event);
        if self.latest.len() >= RETAINED_MAX {
            self.latest.pop_front();
        }
        self.latest.push_back(bytes.clone());
        self.send(&bytes);
    }

    pub(super) fn send(&mut self, bytes: &Bytes) {
        self.streams.retain(|sink| {
            if sink.begun.elapsed() > STREAM_MAX || !sink.credential.is_valid() {
                return false;
            }
            match sink.sender.try_send(bytes.clone()) {
                Err(mpsc::error::TrySendError::Full(_)) => {
                    sink.too_slow.store(true, Ordering::Relaxed);
                    false
                }
                result => result.is_ok(),
            }
        });
        if !self.streams.is_empty() {
            self.used = Instant::now();
        }
    }

    /// Opens a stream that resumes after the event with this id.
    pub(super) fn stream(&mut self, credential: Credential, last: Option<&str>) -> Stream {
        let (sender, receiver) = mpsc::channel(WAITING_MAX);
        let too_slow = Arc::new(AtomicBool::new(false));
        let begun = Instant::now();
        self.streams.push(Sink { begun, credential, sender, too_slow: Arc::clone(&too_slow) });
        self.used = Instant::now();
        // Send something immediately, so that the client knows it is connected.
        let mut past = VecDeque::from([Bytes::from_static(b"retry: 2000\n\n")]);
        if let Some(last) = last {
            match self.missed_since(last) {
                Some(count) => past.extend(self.latest.iter().rev().take(count).rev().cloned()),
                None => past.push_back(frame(None, &Event { at_ms: now_ms(), what: What::Missed })),
            }
        }
        Stream { past, receiver, too_slow }
    }

    /// The number of events after `last`, if all are still retained.
    fn missed_since(&self, last: &str) -> Option<usize> {
        let (begun_ms, number) = last.split_once('-')?;
        let number: u64 = number.parse().ok()?;
        let count = usize::try_from(self.count.checked_sub(number)?).ok()?;
        (begun_ms.parse() == Ok(self.begun_ms) && count <= self.latest.len()).then_some(count)
    }
}

/// A streaming response body.
pub(crate) struct Stream {
    past: VecDeque<Bytes>,
    receiver: mpsc::Receiver<Bytes>,
    too_slow: Arc<AtomicBool>,
}

impl Body for Stream {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let stream = self.get_mut();
        if let Some(bytes) = stream.past.pop_front() {
            return Poll::Ready(Some(Ok(Frame::data(bytes))));
        }
        let next = ready!(stream.receiver.poll_recv(context)).or_else(|| {
            let event = Event { at_ms: now_ms(), what: What::TooSlow };
            stream.too_slow.swap(false, Ordering::Relaxed).then(|| frame(None, &event))
        });
        Poll::Ready(next.map(|bytes| Ok(Frame::data(bytes))))
    }
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderMap, header};

    use super::*;
    use crate::access::Access;
    use crate::tokens::Reach;

    /// A server with one token.
    struct Server {
        access: Arc<Access>,
        headers: HeaderMap,
        _directory: tempfile::TempDir,
    }

    impl Server {
        fn new() -> Server {
            let directory = tempfile::tempdir().unwrap();
            let access = Arc::new(Access::new(true, directory.path()));
            let token = access.tokens.create("ann", "", 1, Reach::User).unwrap();

            let mut headers = HeaderMap::new();
            headers.insert(header::AUTHORIZATION, format!("Bearer {token}").parse().unwrap());
            Server { access, headers, _directory: directory }
        }

        fn credential(&self) -> Credential {
            Credential::of(&self.access, &self.headers)
        }
    }

    fn gathering(number: u64) -> Event {
        Event { at_ms: number, what: What::Gathering { reason: String::new() } }
    }

    async fn next(stream: &mut Stream) -> Option<String> {
        let frame = std::future::poll_fn(|cx| Pin::new(&mut *stream).poll_frame(cx)).await;
        frame.map(|frame| String::from_utf8(frame.unwrap().into_data().unwrap().to_vec()).unwrap())
    }

    #[tokio::test]
    async fn reconnect_replays_missed_events_or_reports_gap() {
        let server = Server::new();
        let mut feed = Feed::new();
        (0..5).for_each(|number| feed.push(&gathering(number)));
        let id = |number: u64| format!("{}-{number}", feed.begun_ms);
        let (third, older) = (id(3), format!("{}-3", feed.begun_ms + 1));
        let mut stream = feed.stream(server.credential(), Some(&third));
        assert!(next(&mut stream).await.unwrap().starts_with("retry:"));
        let missed = next(&mut stream).await.unwrap();
        assert!(
            missed.starts_with("id: ") && missed.contains("-4\ndata: {\"at_ms\":3"),
            "{missed}"
        );
        assert!(next(&mut stream).await.unwrap().contains("\"at_ms\":4"));
        let mut stream = feed.stream(server.credential(), Some(&older));
        next(&mut stream).await;
        assert!(next(&mut stream).await.unwrap().contains("\"type\":\"missed\""));
    }

    #[tokio::test]
    async fn slow_client_is_disconnected_with_reason() {
        let server = Server::new();
        let mut feed = Feed::new();
        let mut stream = feed.stream(server.credential(), None);
        (0..=WAITING_MAX as u64).for_each(|number| feed.push(&gathering(number)));
        assert!(feed.streams.is_empty());
        let mut last = String::new();
        while let Some(text) = next(&mut stream).await {
            last = text;
        }
        assert!(last.contains("too-slow"), "{last}");
    }

    #[tokio::test]
    async fn no_event_follows_the_revocation_of_the_token() {
        let server = Server::new();
        let mut feed = Feed::new();
        let mut stream = feed.stream(server.credential(), None);
        next(&mut stream).await;
        feed.push(&gathering(1));
        assert!(next(&mut stream).await.unwrap().contains("\"at_ms\":1"));

        let tokens = &server.access.tokens;
        tokens.revoke(&tokens.all().unwrap()[0].id).unwrap();
        feed.push(&gathering(2));
        assert_eq!(next(&mut stream).await, None);
    }
}
