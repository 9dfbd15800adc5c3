//! Live cluster events for subscribed clients.
//!
//! All of a user's streams share one daemon subscription, which only delivers events visible to that user.
//! Recent events are retained so that a disconnected client can resume.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use admin_ops::status::view_of;
use admin_ops::{Cluster, now_ms};
use anyhow::{bail, ensure};
use axum::http::StatusCode;
use cib_model::ResourceKind;
use cib_store::Version;
use cib_xml::Doc;
use crm_api::{CibChanges, ElementChange, EventKind, Request, Response};
use hyper::body::{Body, Bytes, Frame};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use utoipa::ToSchema;

use crate::daemon::{self, Daemon};
use crate::problem::Problem;

/// Maximum concurrently subscribed users.
const USERS_MAX: usize = 64;
/// Maximum streams per user.
const STREAMS_PER_USER_MAX: usize = 32;
/// Events retained for clients that reconnect.
const RETAINED_MAX: usize = 1000;
/// Maximum stream duration. Clients then reconnect without missing events, which re-checks their
/// authorization.
const STREAM_MAX: Duration = Duration::from_secs(15 * 60);
/// Events queued for a slow client before it is disconnected.
const WAITING_MAX: usize = 256;
/// Maximum size of an event from the daemon.
const EVENT_BYTES: usize = 1 << 20;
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

/// A cluster event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Event {
    /// The event time, in milliseconds since the epoch.
    pub(crate) at_ms: u64,
    /// The event details.
    #[serde(flatten)]
    pub(crate) what: What,
}

/// The type and details of an event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "type", rename_all = "kebab-case")]
pub(crate) enum What {
    /// Nodes joined or left.
    Membership {
        /// The members.
        members: Vec<String>,
        /// The nodes that left or were lost.
        lost: Vec<String>,
        /// Whether this partition has quorum.
        quorate: bool,
    },
    /// A new membership is being formed; the cluster pauses meanwhile.
    Gathering {
        /// The reason.
        reason: String,
    },
    /// The configuration was changed.
    Configuration {
        /// The new version.
        version: String,
        /// The author.
        user: String,
        /// The client program.
        client: String,
        /// The originating node.
        node: String,
        /// The changed elements. Truncated if there are many, and empty for users subject to ACLs.
        elements: Vec<Element>,
    },
    /// A resource changed state.
    Resource {
        /// The resource.
        resource: String,
        /// The node.
        node: String,
        /// `started`, `stopped`, `promoted`, `demoted` or `failed`.
        change: String,
        /// The previous node, if the resource moved.
        #[serde(skip_serializing_if = "Option::is_none")]
        from: Option<String>,
        /// The failure reason.
        #[serde(skip_serializing_if = "Option::is_none")]
        reason: Option<String>,
    },
    /// Fencing has begun.
    FencingBegun {
        /// The node.
        target: String,
        /// `reboot`, `off` or `on`.
        action: String,
    },
    /// Fencing has ended.
    FencingEnded {
        /// The node.
        target: String,
        /// `reboot`, `off` or `on`.
        action: String,
        /// The device that confirmed the operation.
        device: Option<String>,
        /// The failure reason.
        error: Option<String>,
    },
    /// A node's fence readiness changed.
    FenceReadiness {
        /// The node.
        node: String,
        /// `Yes`, `Reduced`, `No` or `Unknown`.
        state: String,
    },
    /// The local daemon became unreachable or reachable.
    Daemon {
        /// Whether the daemon is reachable.
        reachable: bool,
        /// Why the daemon is unreachable.
        #[serde(skip_serializing_if = "Option::is_none")]
        reason: Option<String>,
    },
    /// Events since the client's last one are no longer available; it must fetch the status.
    Missed,
    /// The client did not read fast enough and is disconnected.
    TooSlow,
}

/// A changed element of the configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ChangedElement)]
pub(crate) struct Element {
    /// `create`, `modify`, `move` or `delete`.
    pub(crate) change: String,
    /// The element's path, such as `/cib/configuration/resources/primitive[@id='vip']`.
    pub(crate) path: String,
}

/// Encodes a server-sent event.
fn frame(id: Option<&str>, event: &Event) -> Bytes {
    let id = id.map_or_else(String::new, |id| format!("id: {id}\n"));
    let data = serde_json::to_string(event).unwrap_or_default();
    format!("{id}data: {data}\n\n").into()
}

/// The feeds of all subscribed users.
#[derive(Clone)]
pub(crate) struct Feeds {
    daemon: Daemon,
    feeds: Arc<Mutex<BTreeMap<String, Feed>>>,
}

/// The events of one user.
struct Feed {
    /// Prefix of all event ids, to recognize ids from an earlier feed.
    begun_ms: u64,
    count: u64,
    latest: VecDeque<Bytes>,
    streams: Vec<Sink>,
    /// When the feed last had a stream.
    used: Instant,
}

struct Sink {
    begun: Instant,
    sender: mpsc::Sender<Bytes>,
    too_slow: Arc<AtomicBool>,
}

impl Feed {
    fn new() -> Feed {
        let (latest, streams) = Default::default();
        Feed { begun_ms: now_ms(), count: 0, latest, streams, used: Instant::now() }
    }

    fn push(&mut self, event: &Event) {
        self.count += 1;
        let bytes = frame(Some(&format!("{}-{}", self.begun_ms, self.count)), event);
        if self.latest.len() >= RETAINED_MAX {
            self.latest.pop_front();
        }
        self.latest.push_back(bytes.clone());
        self.send(&bytes);
    }

    fn send(&mut self, bytes: &Bytes) {
        self.streams.retain(|sink| {
            if sink.begun.elapsed() > STREAM_MAX {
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
    fn stream(&mut self, last: Option<&str>) -> Stream {
        let (sender, receiver) = mpsc::channel(WAITING_MAX);
        let too_slow = Arc::new(AtomicBool::new(false));
        let begun = Instant::now();
        self.streams.push(Sink { begun, sender, too_slow: Arc::clone(&too_slow) });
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

impl Feeds {
    pub(crate) fn new(daemon: Daemon) -> Feeds {
        Feeds { daemon, feeds: Arc::default() }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Feed>> {
        self.feeds.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Subscribes a user to events, from now or after the event with id `last`.
    ///
    /// # Errors
    /// If there are too many streams.
    pub(crate) fn watch(&self, user: &str, last: Option<&str>) -> Result<Stream, Problem> {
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
        Ok(feed.stream(last))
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

/// The changed configuration elements, excluding the status.
fn configured(changes: &CibChanges) -> Vec<Element> {
    let all = changes.elements.iter().cloned();
    let all = all.map(|ElementChange { change, path }| Element { change, path });
    all.filter(|element| element.path.starts_with("/cib/configuration")).collect()
}

fn changed(cib: &Doc, elements: Vec<Element>) -> What {
    let text = |name: &str| cib.root().attr(name).unwrap_or_default().to_owned();
    What::Configuration {
        version: format!("{}.{}", text("admin_epoch"), text("epoch")),
        user: text("update-user"),
        client: text("update-client"),
        node: text("update-origin"),
        elements,
    }
}

/// Subscribes to the daemon's events as `user`, or as this process. Dropping the second value ends the
/// subscription.
pub(crate) async fn connect(
    user: Option<&str>,
) -> anyhow::Result<(mpsc::Receiver<crm_api::Event>, JoinSet<()>)> {
    let act = match user.map(str::to_owned) {
        Some(user) => Some(tokio::task::spawn_blocking(move || daemon::impersonate(&user)).await??),
        None => None,
    };
    let mut stream = UnixStream::connect(crm_ipc::socket_path()).await?;
    for request in act.into_iter().chain([Request::Subscribe]) {
        stream.write_all(&crm_ipc::encode(&request)?).await?;
        ensure!(
            receive(&mut stream).await? == Response::Done,
            "unexpected response from the daemon"
        );
    }
    let (sender, events) = mpsc::channel(WAITING_MAX);
    let mut reader = JoinSet::new();
    reader.spawn(async move {
        while let Ok(Response::Event(event)) = receive(&mut stream).await {
            if sender.send(event).await.is_err() {
                break;
            }
        }
    });
    Ok((events, reader))
}

async fn receive(stream: &mut UnixStream) -> anyhow::Result<Response> {
    let length = stream.read_u32_le().await? as usize;
    ensure!(length <= EVENT_BYTES, "event is too large: {length} bytes");
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await?;
    match crm_ipc::decode(&body)? {
        Response::Failed { code, reason } => Err(crm_ipc::Error::Failed { code, reason }.into()),
        response => Ok(response),
    }
}

/// Tracks resource locations to detect moves.
#[derive(Default)]
struct ResourceLocations {
    /// Resources with their nodes.
    active: BTreeSet<(String, String)>,
    /// The last node of each resource that has stopped and not started elsewhere yet.
    left: BTreeMap<String, String>,
}

impl ResourceLocations {
    fn of(cib: Doc) -> ResourceLocations {
        let view = view_of(cib);
        let single = view.resources.iter().filter(|rsc| rsc.def.kind == ResourceKind::Primitive);
        let on = single.flat_map(|rsc| rsc.nodes.iter().map(move |node| (rsc, *node)));
        let active = on.map(|(rsc, node)| {
            let id = rsc.history_id.as_deref().unwrap_or(&rsc.def.id);
            (id.to_owned(), view.nodes[node].name.to_string())
        });
        ResourceLocations { active: active.collect(), left: BTreeMap::new() }
    }

    /// Converts a daemon event to a client event.
    fn convert_event(&mut self, kind: EventKind) -> Option<What> {
        Some(match kind {
            EventKind::Membership { members, lost, quorate } => {
                let gone = self.active.extract_if(.., |(_, node)| lost.contains(node));
                self.left.extend(gone);
                What::Membership { members, lost, quorate }
            }
            EventKind::Gathering { reason } => What::Gathering { reason },
            EventKind::Operation { node, resource, action, interval_ms, code, reason } => {
                return self.operation((node, resource), (&action, interval_ms), code, reason);
            }
            EventKind::FencingBegun { target, action } => What::FencingBegun { target, action },
            EventKind::FencingEnded { target, action, device, error } => {
                What::FencingEnded { target, action, device, error }
            }
            EventKind::Readiness(readiness) => {
                let state = format!("{:?}", readiness.state);
                What::FenceReadiness { node: readiness.node, state }
            }
            EventKind::CibChanged(_)
            | EventKind::Log { .. }
            | EventKind::TransitionEnded { .. } => return None,
        })
    }

    fn operation(
        &mut self,
        (node, resource): (String, String),
        (action, interval_ms): (&str, u64),
        code: i32,
        reason: String,
    ) -> Option<What> {
        let place = (resource.clone(), node.clone());
        let mut from = None;
        let change = match (action, code) {
            ("start" | "migrate_from", 0) => {
                self.active.insert(place);
                from = self.left.remove(&resource).filter(|left| *left != node);
                "started"
            }
            ("stop", 0) => {
                self.active.remove(&place);
                self.left.insert(resource.clone(), node.clone());
                "stopped"
            }
            ("promote", 0) => "promoted",
            ("demote", 0) => "demoted",
            // A probe, which may find the resource stopped or promoted.
            ("monitor", _) if interval_ms == 0 => return None,
            ("monitor", 0 | 8) | (_, 0) => return None,
            _ => "failed",
        };
        let failed = change == "failed";
        let why = if reason.is_empty() { format!("{action}: exit code {code}") } else { reason };
        let (change, reason) = (change.to_owned(), failed.then_some(why));
        Some(What::Resource { resource, node, change, from, reason })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gathering(number: u64) -> Event {
        Event { at_ms: number, what: What::Gathering { reason: String::new() } }
    }

    async fn next(stream: &mut Stream) -> Option<String> {
        let frame = std::future::poll_fn(|cx| Pin::new(&mut *stream).poll_frame(cx)).await;
        frame.map(|frame| String::from_utf8(frame.unwrap().into_data().unwrap().to_vec()).unwrap())
    }

    #[tokio::test]
    async fn reconnect_replays_missed_events_or_reports_gap() {
        let mut feed = Feed::new();
        (0..5).for_each(|number| feed.push(&gathering(number)));
        let id = |number: u64| format!("{}-{number}", feed.begun_ms);
        let (third, older) = (id(3), format!("{}-3", feed.begun_ms + 1));
        let mut stream = feed.stream(Some(&third));
        assert!(next(&mut stream).await.unwrap().starts_with("retry:"));
        let missed = next(&mut stream).await.unwrap();
        assert!(
            missed.starts_with("id: ") && missed.contains("-4\ndata: {\"at_ms\":3"),
            "{missed}"
        );
        assert!(next(&mut stream).await.unwrap().contains("\"at_ms\":4"));
        let mut stream = feed.stream(Some(&older));
        next(&mut stream).await;
        assert!(next(&mut stream).await.unwrap().contains("\"type\":\"missed\""));
    }

    #[tokio::test]
    async fn slow_client_is_disconnected_with_reason() {
        let mut feed = Feed::new();
        let mut stream = feed.stream(None);
        (0..=WAITING_MAX as u64).for_each(|number| feed.push(&gathering(number)));
        assert!(feed.streams.is_empty());
        let mut last = String::new();
        while let Some(text) = next(&mut stream).await {
            last = text;
        }
        assert!(last.contains("too-slow"), "{last}");
    }

    #[test]
    fn lists_only_configuration_changes() {
        let element = |path: &str| ElementChange { change: "modify".into(), path: path.into() };
        let own = "/cib/configuration/resources/primitive[@id='vip']";
        let elements = vec![element("/cib/status/node_state[@id='1']"), element(own)];
        let found = configured(&CibChanges { version: "0.5.0".into(), elements, more: 0 });
        assert_eq!(found, [Element { change: "modify".into(), path: own.into() }]);
    }

    #[test]
    fn a_resource_that_starts_elsewhere_has_moved() {
        let mut places = ResourceLocations::default();
        let mut run = |node: &str, action: &str, code| {
            let place = (node.to_owned(), "vip".to_owned());
            match places.operation(place, (action, 0), code, String::new()) {
                Some(What::Resource { change, from, .. }) => Some((change, from)),
                _ => None,
            }
        };
        assert_eq!(run("n1", "start", 0), Some(("started".into(), None)));
        assert_eq!(run("n1", "monitor", 7), None);
        assert_eq!(run("n1", "stop", 0), Some(("stopped".into(), None)));
        assert_eq!(run("n2", "start", 1), Some(("failed".into(), None)));
        assert_eq!(run("n3", "start", 0), Some(("started".into(), Some("n1".into()))));
        let lost = vec!["n3".to_owned()];
        places.convert_event(EventKind::Membership { members: vec![], lost, quorate: true });
        let place = ("n1".to_owned(), "vip".to_owned());
        let moved = places.operation(place, ("start", 0), 0, String::new());
        assert!(matches!(moved, Some(What::Resource { from: Some(from), .. }) if from == "n3"));
    }
}
