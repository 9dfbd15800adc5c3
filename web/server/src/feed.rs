//! Live cluster events for subscribed clients.
//!
//! All of a user's streams share one daemon subscription, which only delivers events visible to that user.
//! Recent events are retained so that a disconnected client can resume.

pub(crate) mod event;
mod stream;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use admin_ops::{Cluster, now_ms};
use anyhow::bail;
use axum::http::StatusCode;
use cib_store::Version;
use crm_api::EventKind;
use hyper::body::Bytes;

use self::event::{Event, ResourceLocations, What, changed, configured};
use self::stream::{Feed, Stream};
use crate::access::Credential;
use crate::daemon::Daemon;
use crate::problem::Problem;
use crate::subscription::connect;

/// Maximum concurrently subscribed users.
const USERS_MAX: usize = 64;
/// Maximum streams per user.
const STREAMS_PER_USER_MAX: usize = 32;
/// Keep-alive interval for idle streams.
const BEAT: Duration = Duration::from_secs(15);
/// How long events are collected after the last stream has ended.
const LINGER: Duration = Duration::from_secs(60);
/// Delay before reconnecting to the daemon.
const PAUSE: Duration = Duration::from_secs(2);
/// Debounce delay between the first of a burst of CIB changes and reading the CIB.
const SETTLE: Duration = Duration::from_millis(200);
/// Maximum changed elements listed in an event.
const ELEMENTS_MAX: usize = 100;

/// The feeds of all subscribed users.
#[derive(Clone)]
pub(crate) struct Feeds {
    daemon: Daemon,
    feeds: Arc<Mutex<BTreeMap<String, Feed>>>,
}

impl Feeds {
    pub(crate) fn new(daemon: Daemon) -> Feeds {
        Feeds { daemon, feeds: Arc::default() }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Feed>> {
        self.feeds.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Subscribes a user to events, from now or after the event with id `last`, for as long as `credential` is valid.
    ///
    /// # Errors
    /// If there are too many streams.
    pub(crate) fn watch(
        &self,
        user: &str,
        credential: Credential,
        last: Option<&str>,
    ) -> Result<Stream, Problem> {
        let mut feeds = self.lock();
        let full = |text: String| {
            let problem = Problem::new(StatusCode::TOO_MANY_REQUESTS, text);
            Err(problem.remedy("close some event streams, or try again later"))
        };
        if !feeds.contains_key(user) {
            if feeds.len() >= USERS_MAX {
                return full(format!("{USERS_MAX} users are already subscribed to events"));
            }
            feeds.insert(user.to_owned(), Feed::new());
            tokio::spawn(self.clone().follow(user.to_owned()));
        }
        let Some(feed) = feeds.get_mut(user) else {
            return full("the event feed was closed".to_owned());
        };
        feed.streams.retain(|sink| !sink.sender.is_closed());
        if feed.streams.len() >= STREAMS_PER_USER_MAX {
            return full(format!("user {user} already has {STREAMS_PER_USER_MAX} event streams"));
        }
        Ok(feed.stream(credential, last))
    }

    fn publish(&self, user: &str, at_ms: u64, what: What) {
        if let Some(feed) = self.lock().get_mut(user) {
            feed.push(&Event { at_ms, what });
        }
    }

    /// Whether the user still has subscribers; if not, the feed is removed.
    fn is_watched(&self, user: &str) -> bool {
        let mut feeds = self.lock();
        let Some(feed) = feeds.get_mut(user) else { return false };
        feed.send(&Bytes::from_static(b":\n\n"));
        let watched = feed.used.elapsed() < LINGER;
        if !watched {
            feeds.remove(user);
        }
        watched
    }

    /// Forwards daemon events until there are no subscribers.
    async fn follow(self, user: String) {
        let mut reachable = true;
        while self.is_watched(&user) {
            let Err(error) = self.subscribe(&user, &mut reachable).await else { return };
            if reachable {
                reachable = false;
                let reason = Some(format!("{error:#}"));
                self.publish(&user, now_ms(), What::Daemon { reachable, reason });
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn subscribe(&self, user: &str, reachable: &mut bool) -> anyhow::Result<()> {
        // Subscribe before reading the state, so that no event is missed.
        let (mut events, _reader) = connect(Some(user)).await?;
        let read = self.daemon.run(user, |cluster| {
            let cib = cluster.cib()?;
            Ok((Version::of(&cib).config(), ResourceLocations::of(cib)))
        });
        let (mut version, mut places) = read.await?;
        if !*reachable {
            *reachable = true;
            self.publish(user, now_ms(), What::Daemon { reachable: true, reason: None });
            self.publish(user, now_ms(), What::Missed);
        }
        let mut beat = tokio::time::interval(BEAT);
        let (mut look, mut elements) = (None, Vec::new());
        loop {
            let settled = async {
                match look {
                    Some(at) => tokio::time::sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                event = events.recv() => {
                    let Some(event) = event else { bail!("the connection to the daemon was closed") };
                    if let EventKind::CibChanged(changes) = &event.kind {
                        look.get_or_insert_with(|| tokio::time::Instant::now() + SETTLE);
                        elements.extend(changes.iter().flat_map(configured));
                        elements.truncate(ELEMENTS_MAX);
                    }
                    if let Some(what) = places.convert_event(event.kind) {
                        self.publish(user, event.at_ms, what);
                    }
                }
                () = settled => {
                    look = None;
                    let root = self.daemon.run(user, Cluster::cib_root).await?;
                    // A change's event may arrive just after its version was read.
                    if Version::of(&root).config() != version || !elements.is_empty() {
                        version = Version::of(&root).config();
                        let elements = std::mem::take(&mut elements);
                        self.publish(user, now_ms(), changed(&root, elements));
                    }
                }
                _ = beat.tick() => if !self.is_watched(user) { return Ok(()) },
            }
        }
    }
}
