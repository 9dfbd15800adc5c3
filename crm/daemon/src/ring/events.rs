//! Translates the transport's events for the main loop and the quorum device, on the ring's thread.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crm_node::Input;
use membership_base::NodeId;
use membership_conf::{Config, Logging};
use membership_transport::{Event, Reason};
use membership_witness::Device;
use tracing::{info, warn};

/// On Corosync, the grace period for a daemon to restart before its host is fenced.
const RESTART_TIME: Duration = Duration::from_secs(2);

/// Error for a vote-only node on Corosync, which needs no daemon.
pub(super) const VOTE_ONLY_ERROR: &str =
    "this is a vote-only node (votes_only), for which Corosync does not need Systole";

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
pub(super) struct Progress {
    /// The ring is in the gather phase.
    pub(super) gathers: AtomicBool,
    /// Number of views reported.
    pub(super) views: AtomicU64,
}

/// The connection to the witness, which both the ring's thread and the main loop report to.
#[derive(Clone)]
pub(super) struct SharedDevice(Arc<Mutex<Device>>);

impl SharedDevice {
    pub(super) fn new(device: Device) -> SharedDevice {
        SharedDevice(Arc::new(Mutex::new(device)))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Device> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) struct Translator {
    pub(super) local: NodeId,
    pub(super) on_corosync: bool,
    pub(super) names: BTreeMap<NodeId, String>,
    pub(super) started_with: Config,
    pub(super) config: super::addresses::SharedConfig,
    pub(super) device: SharedDevice,
    pub(super) progress: Arc<Progress>,
}

impl Translator {
    pub(super) fn handle(&mut self, event: Event, sink: &impl Fn(RingEvent)) {
        match event {
            Event::View(view) => {
                self.progress.gathers.store(false, Ordering::Release);
                self.progress.views.fetch_add(1, Ordering::AcqRel);
                self.device.lock().quorate(view.quorate);
                sink(RingEvent::Node(Input::View(view)));
            }
            Event::Device(config) => self.device.lock().configure(&config),
            Event::Ring { ring, members, left } => {
                // The view may wait for the quorum device. Until it decides, its last decision holds: other
                // partitions get its vote only after this node has released it.
                self.progress.gathers.store(false, Ordering::Release);
                self.device.lock().ring(ring, members.clone());
                if !left.is_empty() {
                    self.device.lock().powered_off(ring.seq, left);
                }
                sink(RingEvent::Node(Input::WitnessAsked { ring: ring.seq, members }));
            }
            Event::Silent { view, node, time } => {
                sink(RingEvent::Node(Input::Silent { view, node, time }));
            }
            Event::DeviceVote { ring, vote } => self.device.lock().told(ring, vote),
            Event::Delivered(delivered) => sink(RingEvent::Node(Input::Delivered(delivered))),
            Event::Configured(mut config) => {
                if self.on_corosync {
                    wait_for_restart(&mut config);
                }
                self.names = config.names();
                self.config.lock().unwrap_or_else(PoisonError::into_inner).clone_from(&config);
                for warning in &config.warnings {
                    warn!(%warning, "corosync.conf");
                }
                for name in self.started_with.changes_for_restart(&config) {
                    warn!("{name} has changed in corosync.conf: restart the daemon to apply it");
                }
                sink(RingEvent::Logging(Box::new(config.logging.clone())));
                let votes_only = config.votes_only();
                if self.on_corosync && votes_only.contains(&self.local) {
                    let reason = VOTE_ONLY_ERROR.to_owned();
                    return sink(RingEvent::Node(Input::Fail { reason }));
                }
                let voting = super::voting::voting(&config, self.local, self.on_corosync);
                sink(RingEvent::Node(Input::Voting(Box::new(voting))));
                let device = config.quorum.device.as_ref();
                let is_explicit = device.is_some_and(|device| device.has_tie_breaker);
                sink(RingEvent::Node(Input::TieBreaker { is_explicit }));
                sink(RingEvent::Node(Input::GraceExtension(config.totem.grace_extension)));
                let abandoned = config.abandoned.iter().map(|node| node.id).collect();
                sink(RingEvent::Node(Input::Abandoned(abandoned)));
                sink(RingEvent::Node(Input::Configured {
                    nodes: config.names(),
                    unnamed: config.unnamed(),
                    votes: config.votes(),
                    expected_votes: config.expected_votes(),
                    votes_only,
                    grace_period: config.totem.grace_period,
                }));
            }
            Event::Joining(nodes) => sink(RingEvent::Node(Input::Joining(nodes))),
            Event::Ready => sink(RingEvent::Ready),
            Event::Gathering(reason) => {
                self.progress.gathers.store(true, Ordering::Release);
                sink(RingEvent::Gathering(describe(reason, &self.names)));
            }
            Event::Paused(pause) => info!("this process was paused for {} ms", pause.as_millis()),
            Event::Outage { node, link, failed } => {
                sink(RingEvent::Node(Input::LinkOutage { node, link, failed }));
            }
            Event::Faults(faults) => {
                sink(RingEvent::Node(super::faults::report(&faults, &self.names)))
            }
            // Only logged: acting on this forgeable message could get a paused node fenced.
            Event::Ended(node) => {
                info!("the host of node {node} reports that its daemon has exited")
            }
            Event::Failed(reason) => sink(RingEvent::Node(Input::Fail { reason })),
            // Events for library clients have already been handled.
            Event::Members { .. } | Event::Group(_) | Event::GroupsReady | Event::Stopped => {}
        }
    }
}

/// Describes why a new membership is being formed.
fn describe(reason: Reason, names: &BTreeMap<NodeId, String>) -> String {
    let name = |id: NodeId| names.get(&id).cloned().unwrap_or_else(|| id.to_string());

    match reason {
        Reason::Start => "this node started".to_owned(),
        Reason::Silent(id) => format!("node {} is silent", name(id)),
        Reason::Left(id) => format!("node {} is leaving", name(id)),
        Reason::Restarted(id) => format!("node {} was restarted", name(id)),
        Reason::Asked(id) => format!("node {} requested it", name(id)),
        Reason::Merge(id) => format!("node {} was discovered", name(id)),
        Reason::TokenLoss => "the token was lost".to_owned(),
        Reason::CommitLoss => "the commit token was lost".to_owned(),
        Reason::NoConsensus => "the members did not reach consensus in time".to_owned(),
        Reason::Paused => "this process was paused".to_owned(),
        Reason::Diverged(id) => {
            format!("node {} has different messages with the same sequence numbers", name(id))
        }
        Reason::NotReceiving(id) => format!("node {} is not receiving messages", name(id)),
        Reason::NotSending => "this node's messages do not reach the others".to_owned(),
        Reason::Lossy(id) => format!("most packets to or from node {} are lost", name(id)),
        Reason::Stalled => "no member has supplied a missing message".to_owned(),
        Reason::Configured => "the node list has changed".to_owned(),
        Reason::Regrouping => "this node can form a majority with other nodes".to_owned(),
    }
}

/// Corosync reports a missing host only after a timeout, but a crashed daemon immediately. Gives that daemon
/// a grace period to restart.
pub(super) fn wait_for_restart(config: &mut Config) {
    config.totem.grace_period = RESTART_TIME;
    config.totem.grace_extension = Duration::ZERO;
}
