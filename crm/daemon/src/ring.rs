//! The daemon's interface to the ring: applies the configuration, delivers views and messages, and queues
//! outgoing messages while the ring is full.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context, bail};
use crm_api::{LinkHealth, Membership, PeerHealth, Response, RingHealth, exit};
use crm_node::Input;
use membership_base::{Incarnation, NodeId};
use membership_clients::{Clients, Order};
use membership_conf::{CmapEntry, Config, Logging, Watchdog};
use membership_transport::{
    self as transport, Event, Guarantee, Liveness, Pulse, ReloadError, SubmitError, Transport,
};
use membership_witness::Device;
use tokio::sync::mpsc;
use tracing::{error, info, warn};

use crate::ipc::{failed, reply};
use crate::{Options, environment};

/// The subdirectory of the state directory that holds the ring's persistent state.
const STATE: &str = "ring";

/// On Corosync, the grace period for a daemon to restart before its host is fenced.
const RESTART_TIME: Duration = Duration::from_secs(2);

/// Error for a vote-only node on Corosync, which needs no daemon.
const VOTE_ONLY_ERROR: &str =
    "this is a vote-only node (votes_only), for which Corosync does not need Systole";

/// The maximum size of messages that wait for the ring, in bytes: the node's own messages, and two
/// of maximum size.
const WAITING_MAX: usize = 256 << 20;
/// Backpressure threshold: above this backlog, tools must wait.
const BUSY_BYTES: usize = 8 << 20;

/// The configuration, loaded before anything is started.
pub(crate) struct Prepared {
    pub(crate) local: NodeId,
    pub(crate) nodes: BTreeMap<NodeId, String>,
    /// The incarnation of this start.
    pub(crate) incarnation: Incarnation,
    pub(crate) config: Config,
    options: Options,
}

/// Events from the ring for the main loop.
#[expect(clippy::large_enum_variant, reason = "nearly all events are inputs")]
pub(crate) enum RingEvent {
    /// An input of the node.
    Node(Input),
    /// The ring accepts messages again.
    Ready,
    /// The ring has entered the gather phase, for this reason.
    Gathering(String),
    /// `logging` of the new `corosync.conf`.
    Logging(Box<Logging>),
}

/// State of the ring's thread, shared directly so that it does not lag behind the main loop's queue.
#[derive(Default)]
struct Progress {
    /// The ring is in the gather phase.
    gathers: AtomicBool,
    /// Number of views reported.
    views: AtomicU64,
}

/// The running ring.
pub(crate) struct Ring {
    progress: Arc<Progress>,
    transport: Box<dyn transport::Membership>,
    /// Messages that the ring has not accepted yet, in order.
    waiting: VecDeque<(Vec<u8>, Guarantee)>,
    waiting_bytes: usize,
    is_corked: bool,
    /// A message was rejected. All later ones must be too, even if they are smaller.
    has_overflowed: bool,
}

impl Ring {
    /// Reads `corosync.conf`, identifies this node in it, and begins a new incarnation of the node.
    pub(crate) fn prepare(options: &Options) -> anyhow::Result<Prepared> {
        let path = options.config.display().to_string();
        let text = text_files::read(&options.config).map_err(|error| {
            anyhow::anyhow!(
                error.or_create("create the file, or specify another one with --config")
            )
        })?;
        let mut config = membership_conf::parse_named(&path, &text)?;
        if options.on_corosync {
            wait_for_restart(&mut config);
            // Corosync feeds this watchdog itself.
            config.watchdog = Watchdog::default();
        }
        let local = transport::find_local(&config, options.node.as_deref())?;
        if options.on_corosync && config.votes_only().contains(&local) {
            bail!(
                "{path}: {VOTE_ONLY_ERROR}; disable the service here: systemctl disable --now systole"
            );
        }
        let mut nodes = config.names();
        if config.unnamed().contains_key(&local) {
            nodes.insert(local, environment::host_name()?);
        }
        let incarnation = transport::begin_incarnation(&options.state_dir.join(STATE))?;
        Ok(Prepared { local, nodes, incarnation, config, options: options.clone() })
    }

    /// Sends a message to all members, queueing it if the ring is full.
    ///
    /// # Errors
    /// If the backlog overflows, which means that the ring has long been stalled. The message is lost, which
    /// breaks the node's guarantees, so the node must stop.
    pub(crate) fn send(&mut self, bytes: Vec<u8>, guarantee: Guarantee) -> Result<(), String> {
        self.has_overflowed |= self.waiting_bytes + bytes.len() > WAITING_MAX;
        if self.has_overflowed {
            return Err(format!(
                "{} bytes of messages are queued because the ring is not accepting messages",
                self.waiting_bytes
            ));
        }
        self.waiting_bytes += bytes.len();
        self.waiting.push_back((bytes, guarantee));
        // Flush a large corked backlog, or tools would be rejected although the ring has room.
        if !self.is_corked || self.is_busy() {
            self.flush();
        }
        Ok(())
    }

    /// Batches messages until [`Ring::flush`], so that they share one token rotation and one disk write per
    /// member.
    pub(crate) fn cork(&mut self) {
        self.is_corked = true;
    }

    /// Whether tools have to wait before they may send more requests.
    pub(crate) fn is_busy(&self) -> bool {
        self.waiting_bytes > BUSY_BYTES
    }

    /// Number of messages that the ring has not accepted yet.
    pub(crate) fn backlog(&self) -> usize {
        self.waiting.len()
    }

    /// Sends the waiting messages.
    pub(crate) fn flush(&mut self) {
        self.is_corked = false;
        while let Some((bytes, guarantee)) = self.waiting.pop_front() {
            let size = bytes.len();
            match self.transport.submit(bytes.clone(), guarantee) {
                Ok(()) => {}
                Err(SubmitError::Busy) => {
                    self.waiting.push_front((bytes, guarantee));
                    return;
                }
                // Nothing can be sent any more; the daemon is about to exit.
                Err(SubmitError::Stopped) => {
                    self.waiting.clear();
                    self.waiting_bytes = 0;
                    return;
                }
                Err(error) => error!("cannot send a message of {size} bytes: {error}"),
            }
            self.waiting_bytes -= size;
        }
    }

    /// Leaves the ring, so that the others do not have to wait for a timeout.
    pub(crate) fn leave(&mut self) {
        self.flush();
        self.transport.leave();
    }

    /// Whether the last of `views` views may be stale: the ring is in the gather phase, has reported further
    /// views, or its thread is stalled.
    pub(crate) fn is_ahead_of(&self, views: u64) -> bool {
        self.progress.gathers.load(Ordering::Acquire)
            || self.progress.views.load(Ordering::Acquire) != views
            || !self.transport.is_alive()
    }

    pub(crate) fn synced(&self, view: u64) {
        self.transport.synced(view);
    }

    /// Answers a request for the ring and vote state. `names` supplies the node names, because
    /// `corosync.conf` may have only addresses.
    pub(crate) fn membership(
        &self,
        names: BTreeMap<NodeId, String>,
        answer: mpsc::Sender<Response>,
    ) {
        // Only a stopped ring refuses this; the tool then sees that the connection is closed.
        let _ = self.transport.status_with(Box::new(move |mut status| {
            // The resource manager does not know the vote-only nodes.
            status.names.extend(names);
            reply(&answer, Response::Membership(Box::new(membership(&status))));
        }));
    }

    /// Answers a request for the keys that start with `prefix`, including those in `more`.
    pub(crate) fn cmap(
        &self,
        prefix: String,
        more: Vec<CmapEntry>,
        answer: mpsc::Sender<Response>,
    ) {
        let _ = self.transport.status_with(Box::new(move |status| {
            let entries = status.cmap.into_iter().chain(more);
            let entries = entries.filter(|e| e.key.starts_with(&prefix));
            let keys =
                entries.map(|e| (e.key, e.value.type_name().to_owned(), e.value.to_string()));
            reply(&answer, Response::Cmap(keys.collect()));
        }));
    }

    /// Changes the configuration on all members.
    pub(crate) fn reload(&self, request: transport::Reload, answer: mpsc::Sender<Response>) {
        let to = answer.clone();
        let done = move |result: Result<Vec<_>, ReloadError>| {
            let response = match result {
                Ok(changes) => {
                    Response::Reloaded(changes.iter().map(ToString::to_string).collect())
                }
                Err(ReloadError::Conflict(reason)) => failed(exit::BUSY, reason),
                Err(ReloadError::Rejected(reason)) => failed(exit::ERROR, reason),
            };
            reply(&to, response);
        };
        if let Err(error) = self.transport.reload(request, Box::new(done)) {
            reply(&answer, failed(exit::ERROR, error));
        }
    }

    pub(crate) fn expect_votes(&self, votes: u32) -> Response {
        done(self.transport.set_expected_votes(votes))
    }

    pub(crate) fn cancel_wait_for_all(&self) -> Response {
        done(self.transport.cancel_wait_for_all())
    }
}

fn done(result: Result<(), SubmitError>) -> Response {
    result.map_or_else(|error| failed(exit::ERROR, error), |()| Response::Done)
}

impl Prepared {
    /// Starts the ring's thread.
    pub(crate) fn start(
        self,
        pulse: Pulse,
        silence_limit: Option<transport::SilenceLimit>,
        orders: Box<dyn Fn(Order) + Send>,
        sink: impl Fn(RingEvent) + Send + 'static,
    ) -> anyhow::Result<Ring> {
        let running: Arc<OnceLock<Transport>> = Arc::default();
        let ring = running.clone();
        let vote = Arc::new(move |id, vote| ring.wait().device_vote(id, vote));
        let mut device = Device::new(self.local, vote);
        let (local, on_corosync) = (self.local, self.options.on_corosync);
        if !on_corosync {
            device.configure(&self.config);
        }
        let mut names = self.nodes.clone();
        let in_words = |reason: transport::Reason, names: &BTreeMap<NodeId, String>| {
            let name = |id: NodeId| names.get(&id).cloned().unwrap_or_else(|| id.to_string());
            use transport::Reason as R;
            match reason {
                R::Start => "this node started".to_owned(),
                R::Silent(id) => format!("node {} is silent", name(id)),
                R::Left(id) => format!("node {} is leaving", name(id)),
                R::Restarted(id) => format!("node {} was restarted", name(id)),
                R::Asked(id) => format!("node {} requested it", name(id)),
                R::Merge(id) => format!("node {} was discovered", name(id)),
                R::TokenLoss => "the token was lost".to_owned(),
                R::CommitLoss => "the commit token was lost".to_owned(),
                R::NoConsensus => "the members did not reach consensus in time".to_owned(),
                R::Paused => "this process was paused".to_owned(),
                R::Diverged(id) => {
                    format!(
                        "node {} has different messages with the same sequence numbers",
                        name(id)
                    )
                }
                R::NotReceiving(id) => format!("node {} is not receiving messages", name(id)),
                R::Configured => "the node list has changed".to_owned(),
            }
        };
        let progress = Arc::new(Progress::default());
        let noted = Arc::clone(&progress);
        let started_with = self.config.clone();
        let report = move |event| match event {
            Event::View(view) => {
                noted.gathers.store(false, Ordering::Release);
                noted.views.fetch_add(1, Ordering::AcqRel);
                device.quorate(view.quorate);
                sink(RingEvent::Node(Input::View(view)));
            }
            Event::Device(config) => device.configure(&config),
            Event::Ring { ring, members } => {
                // The view may wait for the quorum device. Until it decides, its last decision holds: other
                // partitions get its vote only after this node has released it.
                noted.gathers.store(false, Ordering::Release);
                device.ring(ring, members);
            }
            Event::DeviceVote { ring, vote } => device.told(ring, vote),
            Event::Delivered(delivered) => sink(RingEvent::Node(Input::Delivered(delivered))),
            Event::Configured(mut config) => {
                if on_corosync {
                    wait_for_restart(&mut config);
                }
                names = config.names();
                for warning in &config.warnings {
                    warn!(%warning, "corosync.conf");
                }
                for name in started_with.changes_for_restart(&config) {
                    warn!("{name} has changed in corosync.conf: restart the daemon to apply it");
                }
                sink(RingEvent::Logging(Box::new(config.logging.clone())));
                let votes_only = config.votes_only();
                if on_corosync && votes_only.contains(&local) {
                    return sink(RingEvent::Node(Input::Fail {
                        reason: VOTE_ONLY_ERROR.to_owned(),
                    }));
                }
                sink(RingEvent::Node(Input::Configured {
                    nodes: config.names(),
                    unnamed: config.unnamed(),
                    votes: config.votes(),
                    expected_votes: config.expected_votes(),
                    votes_only,
                    patience: config.totem.patience,
                }));
            }
            Event::Ready => sink(RingEvent::Ready),
            Event::Gathering(reason) => {
                noted.gathers.store(true, Ordering::Release);
                sink(RingEvent::Gathering(in_words(reason, &names)));
            }
            Event::Paused(pause) => {
                info!("this process was paused for {} ms", pause.as_millis());
            }
            Event::Outage { node, link, failed } => {
                sink(RingEvent::Node(Input::LinkOutage { node, link, failed }));
            }
            // Only logged: acting on this forgeable message could get a paused node fenced.
            Event::Ended(node) => {
                info!("the host of node {node} reports that its daemon has exited")
            }
            Event::Failed(reason) => sink(RingEvent::Node(Input::Fail { reason })),
            // Events for library clients have already been handled.
            Event::Members { .. } | Event::Group(_) | Event::GroupsReady | Event::Stopped => {}
        };
        let transport: Box<dyn transport::Membership> = if on_corosync {
            self.join_corosync(pulse, Box::new(report))?
        } else {
            let (run_dir, file) = (&self.options.run_dir, &self.options.config);
            let clients = Clients::start(self.local, run_dir, file, &self.config, orders)
                .context("cannot serve programs that use Corosync's libraries")?;
            let mut options =
                transport::Options::new(self.config, self.options.state_dir.join(STATE));
            options.config_file = Some(self.options.config);
            options.incarnation = Some(self.incarnation);
            options.local = self.options.node;
            options.lock_memory = true;
            options.pulse = Some(pulse);
            options.silence_limit = silence_limit;
            options.versions = self.options.versions;
            let transport = Transport::start(options, clients.before(report))?;
            // This is the only writer.
            let _ = running.set(transport.clone());
            clients.connect(transport.clone());
            Box::new(transport)
        };
        Ok(Ring {
            progress,
            transport,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            is_corked: false,
            has_overflowed: false,
        })
    }

    #[cfg(feature = "corosync")]
    fn join_corosync(
        self,
        pulse: Pulse,
        sink: Box<dyn FnMut(Event) + Send>,
    ) -> anyhow::Result<Box<dyn transport::Membership>> {
        let options = membership_corosync::Options {
            config: self.config,
            config_file: self.options.config,
            local: self.local,
            pulse,
            versions: self.options.versions,
        };
        let corosync = membership_corosync::Corosync::start(options, sink);
        Ok(Box::new(corosync.map_err(anyhow::Error::msg)?))
    }

    #[cfg(not(feature = "corosync"))]
    fn join_corosync(
        self,
        _: Pulse,
        _: Box<dyn FnMut(Event) + Send>,
    ) -> anyhow::Result<Box<dyn transport::Membership>> {
        anyhow::bail!("this program was built without the feature 'corosync'")
    }
}

/// Corosync reports a missing host only after a timeout, but a crashed daemon immediately. Gives that daemon
/// a grace period to restart.
fn wait_for_restart(config: &mut Config) {
    config.totem.patience = RESTART_TIME;
}

fn membership(status: &transport::Status) -> Membership {
    let address = |id: NodeId| {
        let peers = status.links.first().map(|l| &l.peers[..]).unwrap_or_default();
        match peers.iter().find(|(peer, ..)| *peer == id) {
            Some((_, address, _)) => address.clone(),
            None => status.links.first().map(|l| l.local.clone()).unwrap_or_default(),
        }
    };
    let votes =
        |id: NodeId| status.quorum.nodes.iter().find(|n| n.node == id).map_or(1, |n| n.votes);
    let name = |id: &NodeId| status.names.get(id).cloned().unwrap_or_default();
    let members = status.view.members.iter().map(|id| (*id, name(id), votes(*id), address(*id)));
    let links = status.links.iter().map(|l| {
        let peers = l.peers.iter().map(|(id, _, up)| (*id, *up)).collect();
        (u32::from(l.link), l.local.clone(), peers)
    });
    Membership {
        local: status.me,
        ring: status.view.id,
        representative: status.ring.ring.rep,
        quorate: status.quorum.quorate,
        expected_votes: status.quorum.expected_votes,
        highest_expected: status.quorum.highest_expected,
        total_votes: status.quorum.total_votes,
        quorum: status.quorum.quorum,
        flags: status.quorum.flags.iter().map(|f| (*f).to_owned()).collect(),
        members: members.collect(),
        device: status.quorum.device.clone(),
        votes_only: status.votes_only.iter().map(|id| (*id, name(id))).collect(),
        links: links.collect(),
        health: health(status),
    }
}

fn health(status: &transport::Status) -> RingHealth {
    let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    let peers = status.ring.peers.iter().map(|peer| PeerHealth {
        node: peer.node,
        name: status.names.get(&peer.node).cloned().unwrap_or_default(),
        state: match peer.liveness {
            _ if peer.incompatible.is_some() => "incompatible",
            Liveness::Unheard => "never heard",
            Liveness::Alive => "heard",
            Liveness::Suspect => "suspected",
            Liveness::Dead => "lost",
        }
        .to_owned(),
        for_ms: micros(peer.since) / 1000,
        links: peer
            .links
            .iter()
            .map(|l| LinkHealth {
                link: l.link,
                address: status.address(peer.node, l.link).to_owned(),
                up: l.up,
                latency_us: l.latency.map(micros),
                lost_per_mille: l.lost_per_mille,
                mtu: status.path_mtu(peer.node, l).and_then(|size| u32::try_from(size).ok()),
                used: l.used,
            })
            .collect(),
    });
    RingHealth {
        rotation_us: status.ring.rotation.map(micros),
        resent_tokens: status.ring.resent_tokens,
        resent_messages: status.ring.resent_messages,
        peers: peers.collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Accepts all messages.
    struct Roomy;

    impl transport::Membership for Roomy {
        fn is_alive(&self) -> bool {
            true
        }

        fn submit(&self, _: Vec<u8>, _: Guarantee) -> Result<(), SubmitError> {
            Ok(())
        }

        fn set_expected_votes(&self, _: u32) -> Result<(), SubmitError> {
            Err(SubmitError::Stopped)
        }

        fn cancel_wait_for_all(&self) -> Result<(), SubmitError> {
            Err(SubmitError::Stopped)
        }

        fn reload(
            &self,
            _: transport::Reload,
            _: transport::ReloadAnswer,
        ) -> Result<(), SubmitError> {
            Err(SubmitError::Stopped)
        }

        fn status_with(
            &self,
            _: Box<dyn FnOnce(transport::Status) + Send>,
        ) -> Result<(), SubmitError> {
            Err(SubmitError::Stopped)
        }

        fn synced(&self, _: u64) {}

        fn leave(&self) {}
    }

    fn ring() -> Ring {
        Ring {
            progress: Arc::default(),
            transport: Box::new(Roomy),
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            is_corked: false,
            has_overflowed: false,
        }
    }

    #[test]
    fn no_message_follows_one_that_was_refused() {
        let mut ring = ring();
        ring.send(vec![0], Guarantee::Agreed).unwrap();
        ring.send(vec![0; WAITING_MAX + 1], Guarantee::Agreed).unwrap_err();
        ring.send(vec![0], Guarantee::Agreed).unwrap_err();
    }

    #[test]
    fn corking_does_not_cause_client_rejections() {
        let mut ring = ring();
        ring.cork();
        ring.send(vec![0], Guarantee::Agreed).unwrap();
        assert_eq!(ring.backlog(), 1);
        ring.send(vec![0; BUSY_BYTES], Guarantee::Agreed).unwrap();
        assert_eq!((ring.backlog(), ring.is_busy()), (0, false));
    }
}
