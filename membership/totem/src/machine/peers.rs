//! Peer liveness: silence, suspicion and links.
//!
//! Every datagram from a peer proves liveness. A silent peer becomes *suspect* after a timeout that adapts to
//! its measured heartbeat intervals, and is then probed frequently. It becomes *dead* if it stays silent, and
//! *alive* again with its next datagram. Only *dead* changes the ring.
//!
//! [`Peer`] holds all that this node knows about one other node, including what that node reported in its last
//! heartbeat. In a large cluster, only a node's *neighbours* (see `crate::neighbours`) get its heartbeat at every
//! interval. The other peers get one in round-robin order, and so allow it a longer silence.

use std::cmp::{Ordering, Reverse};
use std::collections::BTreeMap;
use std::time::Duration;

use membership_base::{Incarnation, Instant, NodeId, PROTOCOL, Versions};
use smallvec::{SmallVec, smallvec};

use super::heartbeats::ROUND_ROBIN_PEERS;
use super::links::Quality;
use super::loss::LossMeter;
use super::merge::MERGE_BACKOFF_FIRST;
use super::path::PathSize;
use super::pieces::Reassembly;
use super::quarantine::Conduct;
use super::rivals::Rivals;
use super::{Effect, LinkStatus, PeerStatus, Reason, Totem};
use crate::link_watch::LinkWatch;
use crate::neighbours::NEIGHBOURS;
use crate::seal::{Opener, Reject};
use crate::settings::{LinkMode, NodeLinks, Timing};
use crate::wire::{Heard, Heartbeat, Phase, RingId};

/// Minimum interval between extra heartbeats, and between challenges to one peer.
pub(crate) const EXTRA_SPACING: Duration = Duration::from_millis(2);
/// Consecutive missed heartbeats tolerated from a peer that sends them less often than every interval.
const MISSED_HEARTBEATS_MAX: u32 = 4;
/// A link with this loss rate is avoided if others have less than a quarter of it. A single loss on a healthy
/// link stays below it.
pub(super) const LOSES_MUCH_PER_MILLE: u32 = 200;

/// How long a missed probe counts against a peer when one peer declares another failed.
const PROBE_MEMORY: Duration = Duration::from_secs(2);

/// Link numbers.
type Links = SmallVec<[u8; 8]>;

/// The failure detector's state for a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Liveness {
    /// Nothing has been received from the peer yet.
    Unheard,
    /// Heartbeats arrive on time.
    Alive,
    /// Silent for longer than its heartbeat intervals explain; being probed.
    Suspect,
    /// Silent for long enough to be evicted from the ring.
    Dead,
}

/// One network path to a peer.
pub(crate) struct Link {
    pub(crate) number: u8,
    /// See `Settings::link_priority`.
    priority: u8,
    last_heard: Option<Instant>,
    /// Whether we receive from the peer on this link. See also [`Peer::works_on`].
    pub(crate) up: bool,
    pub(crate) watch: LinkWatch,
    pub(crate) quality: Quality,
    pub(crate) path: PathSize,
}

impl Link {
    fn status(&self, datagram_max: usize, works: bool, used: bool) -> LinkStatus {
        LinkStatus {
            link: self.number,
            up: works,
            used,
            latency: self.quality.latency,
            lost_per_mille: self.quality.lost_per_mille,
            datagram: self.path.known(datagram_max),
        }
    }
}

/// A challenge nonce sent to a peer.
pub(crate) struct Challenge {
    pub(crate) number: u64,
    pub(crate) first: Instant,
    pub(crate) last: Option<Instant>,
}

/// When a peer first and last said that it is starved, and how often. It says so after each pause.
#[derive(Clone, Copy)]
pub(super) struct Starvation {
    pub(super) since: Instant,
    pub(super) said_at: Instant,
    pub(super) times: u32,
}

/// What this node knows about another configured node.
pub(crate) struct Peer {
    pub(crate) id: NodeId,
    /// In the order of preference.
    pub(crate) links: Vec<Link>,
    /// Round-robin position among the links.
    turn: usize,

    pub(crate) opener: Option<Opener>,
    /// The outstanding challenge to an unknown incarnation of this peer.
    pub(crate) challenge: Option<Challenge>,
    pub(crate) rivals: Rivals,
    /// Why and when a datagram in this peer's name last showed that it has other settings or another key.
    pub(crate) mismatch: Option<(Reject, Instant)>,
    pub(crate) incarnation: Incarnation,
    /// The peer's current incarnation has echoed ours at least once.
    pub(crate) verified: bool,

    pub(crate) liveness: Liveness,
    /// When the peer became suspect or dead.
    pub(crate) since: Instant,
    /// When a suspect is declared lost.
    lost_at: Instant,
    /// Whether the other members know of the suspicion.
    pub(crate) told: bool,
    /// When the peer last left a probe unanswered.
    pub(crate) missed_probe_at: Option<Instant>,
    /// When the last datagram arrived, or the last local pause ended.
    last_heard: Instant,

    /// The expected heartbeat interval.
    interval: Duration,
    /// Silence before this time is not counted.
    expected_since: Instant,
    /// When the heartbeat arrived from which the next gap is measured.
    last_beat: Option<Instant>,
    /// Moving averages of the gap between heartbeats, and of its deviation from the mean.
    spacing_mean: Duration,
    spacing_deviation: Duration,
    /// The two longest recent heartbeat gaps, decaying over time.
    spacing_peaks: [Duration; 2],

    /// The nodes this peer receives from, by id.
    heard: Vec<Heard>,
    /// Whether the peer reports that it receives from this node's current incarnation.
    pub(crate) hears_us: bool,
    /// Bit *n* is set if the peer receives from us on link *n*.
    pub(crate) hears_us_on: u8,

    /// The phase, ring and ring members in the peer's last heartbeat.
    pub(crate) phase: Phase,
    pub(crate) ring: RingId,
    pub(crate) ring_members: Vec<NodeId>,
    /// The peer's last finished gather generation.
    pub(crate) gathered: u64,
    /// The peer's current incarnation has announced its leave.
    pub(crate) left: bool,
    /// The peer's protocol versions, restricted to its ring's if it has one.
    pub(crate) versions: Versions,
    /// If the peer has no version in common with us, when it was last seen.
    pub(crate) incompatible: Option<Instant>,

    /// No merge with the peer is attempted before this time.
    pub(crate) merge_after: Instant,
    pub(crate) merge_backoff: Duration,
    /// The peer's joins that arrive before this time belong to an attempt that has failed.
    pub(crate) stale_until: Instant,
    /// Since when this node's rings have lacked the peer.
    pub(crate) absent_since: Option<Instant>,

    /// Start of the current uninterrupted series of "port unreachable" replies.
    pub(crate) closed_since: Option<Instant>,
    /// The peer's daemon has exited, and this was reported to the upper layers.
    pub(crate) ended: bool,
    pub(crate) pieces: Reassembly,
    pub(crate) loss: LossMeter,
    pub(crate) conduct: Conduct,
    pub(super) starved: Option<Starvation>,
}

impl Link {
    fn new(number: u8) -> Link {
        Link {
            number,
            priority: 1,
            last_heard: None,
            up: false,
            watch: LinkWatch::default(),
            quality: Quality::default(),
            path: PathSize::default(),
        }
    }

    fn is_worse_than(&self, other: &Link) -> bool {
        let lost = self.quality.lost_per_mille;
        lost >= LOSES_MUCH_PER_MILLE && other.quality.lost_per_mille < lost / 4
    }
}

/// Puts links in the order of preference.
fn sort_links(links: &mut [Link], priority: &BTreeMap<u8, u8>) {
    for link in links.iter_mut() {
        link.priority = priority.get(&link.number).copied().unwrap_or(1);
    }
    links.sort_by_key(|link| (Reverse(link.priority), link.number));
}

impl Peer {
    pub(crate) fn new(node: &NodeLinks, priority: &BTreeMap<u8, u8>, now: Instant) -> Peer {
        let mut links: Vec<Link> = node.links.iter().map(|link| Link::new(*link)).collect();
        sort_links(&mut links, priority);
        Peer {
            id: node.node,
            links,
            turn: 0,
            opener: None,
            challenge: None,
            rivals: Rivals::default(),
            mismatch: None,
            incarnation: Incarnation::default(),
            verified: false,
            liveness: Liveness::Unheard,
            since: now,
            lost_at: now,
            told: false,
            missed_probe_at: None,
            last_heard: now,
            interval: Duration::ZERO,
            expected_since: now,
            last_beat: None,
            spacing_mean: Duration::ZERO,
            spacing_deviation: Duration::ZERO,
            spacing_peaks: [Duration::ZERO; 2],
            heard: Vec::new(),
            hears_us: false,
            hears_us_on: 0,
            phase: Phase::Idle,
            ring: RingId::default(),
            ring_members: Vec::new(),
            gathered: 0,
            left: false,
            versions: PROTOCOL,
            incompatible: None,
            merge_after: now,
            merge_backoff: MERGE_BACKOFF_FIRST,
            stale_until: now,
            absent_since: None,
            closed_since: None,
            ended: false,
            pieces: Reassembly::default(),
            loss: LossMeter::default(),
            conduct: Conduct::default(),
            starved: None,
        }
    }

    pub(crate) fn links(&self) -> impl Iterator<Item = u8> + '_ {
        self.links.iter().map(|l| l.number)
    }

    /// Keeps the state of the links that remain.
    pub(crate) fn set_links(&mut self, numbers: &[u8], priority: &BTreeMap<u8, u8>) {
        self.links.retain(|link| numbers.contains(&link.number));
        for number in numbers {
            if self.links.iter().all(|link| link.number != *number) {
                self.links.push(Link::new(*number));
            }
        }
        sort_links(&mut self.links, priority);
    }

    /// The links to use for a datagram.
    pub(crate) fn next_links(&mut self, mode: LinkMode) -> Links {
        let used = self.used_links(mode);
        if mode != LinkMode::RoundRobin || self.has_no_working_link() {
            return used;
        }
        self.turn = self.turn.wrapping_add(1);
        smallvec![used[self.turn % used.len()]]
    }

    /// Applies `mode` to the links that work both ways, or else to those that work towards us; uses all links
    /// if none is known to work. The result is in order of preference.
    fn used_links(&self, mode: LinkMode) -> Links {
        if self.has_no_working_link() {
            return self.links().collect();
        }

        let any_works_both_ways = self.links.iter().any(|link| self.works_on(link.number));
        let works =
            |link: &&Link| if any_works_both_ways { self.works_on(link.number) } else { link.up };
        let working = || self.links.iter().filter(works);
        if mode != LinkMode::Passive {
            return working().map(|link| link.number).collect();
        }

        // Passive mode uses one link: the preferred one among those that do not lose many packets.
        let is_good = |link: &&Link| !working().any(|other| link.is_worse_than(other));
        working().find(is_good).map(|link| link.number).into_iter().collect()
    }

    /// Whether none of the links is known to work.
    fn has_no_working_link(&self) -> bool {
        self.liveness != Liveness::Alive || self.links.iter().all(|l| !l.up)
    }

    /// Whether this link works in both directions.
    pub(super) fn works_on(&self, number: u8) -> bool {
        (self.working_links() >> number) & 1 != 0
    }

    /// Bit *n* is set if link *n* works in both directions.
    pub(super) fn working_links(&self) -> u8 {
        if self.hears_us { self.heard_links() & self.hears_us_on } else { 0 }
    }

    /// Bit *n* is set if we receive from the peer on link *n*.
    pub(super) fn heard_links(&self) -> u8 {
        let heard = self.links.iter().filter(|link| link.up && link.number < 8);
        heard.fold(0, |bits, link| bits | (1 << link.number))
    }

    /// The links on which this peer reports receiving from `node`; `None` if it does not.
    pub(crate) fn hears_on_links(&self, node: NodeId) -> Option<u8> {
        let at = self.heard.binary_search_by_key(&node, |heard| heard.node).ok()?;
        Some(self.heard[at].links)
    }

    /// The incarnation of `node` from which this peer reports receiving.
    pub(super) fn heard_incarnation(&self, node: NodeId) -> Option<Incarnation> {
        let at = self.heard.binary_search_by_key(&node, |heard| heard.node).ok()?;
        Some(self.heard[at].incarnation)
    }

    /// When a datagram last arrived. Unlike `last_heard`, a local pause does not advance it.
    pub(super) fn heard_at(&self) -> Option<Instant> {
        self.links.iter().filter_map(|link| link.last_heard).max()
    }

    /// The round-trip time of the slowest link that is up.
    pub(super) fn round_trip(&self) -> Duration {
        let up = self.links.iter().filter(|link| link.up);
        up.map(|link| link.quality.round_trip()).max().unwrap_or_default()
    }

    /// The last known round-trip time of the fastest link, also if it is down.
    pub(super) fn measured_round_trip(&self) -> Duration {
        let measured = self.links.iter().filter(|link| link.quality.latency.is_some());
        measured.map(|link| link.quality.round_trip()).min().unwrap_or_default()
    }

    /// Whether the peer is running, as far as this node knows, and could share a ring with it.
    pub(crate) fn is_present(&self) -> bool {
        !self.left
            && self.incompatible.is_none()
            && matches!(self.liveness, Liveness::Alive | Liveness::Suspect)
    }

    /// Compares heartbeat regularity: `Greater` if this peer's gaps are longer by an eighth.
    pub(crate) fn compare_spacing(&self, other: &Peer) -> Ordering {
        let ours = self.spacing_mean;
        let theirs = other.spacing_mean;
        if ours > theirs + theirs / 8 {
            Ordering::Greater
        } else if theirs > ours + ours / 8 {
            Ordering::Less
        } else {
            Ordering::Equal
        }
    }

    /// Whether this peer loses more packets than `other`. The loss meters decide. If they show no difference, a
    /// peer is lossier if it has recently missed a probe and the other has not.
    pub(crate) fn is_lossier_than(&self, other: &Peer, now: Instant) -> bool {
        if other.loss.is_worse_than(&self.loss) {
            return false;
        }
        let missed =
            |peer: &Peer| peer.missed_probe_at.is_some_and(|at| now.since(at) < PROBE_MEMORY);
        self.loss.is_worse_than(&other.loss) || (missed(self) && !missed(other))
    }

    pub(crate) fn is_heard_within(&self, now: Instant, time: Duration) -> bool {
        self.is_present() && now.since(self.last_heard) < time
    }

    /// Whether the peer is authenticated and reachable in both directions.
    pub(crate) fn is_connected(&self) -> bool {
        self.is_present() && self.verified && self.hears_us
    }

    /// Whether we may try again to form a ring together.
    pub(crate) fn merge_due(&self, now: Instant) -> bool {
        self.merge_after.max(self.stale_until) <= now
    }

    /// The silence after which this peer becomes a suspect. It adapts to the measured heartbeat gaps, within the
    /// configured limits. A peer that is not a neighbour gets longer.
    pub(super) fn suspect_after(&self, timing: &Timing) -> Duration {
        let steady = self.spacing_mean + self.spacing_deviation * 6;
        // Ignore a single outlier, which does not predict the next gap and must not delay detection.
        let [_, repeated] = self.spacing_peaks;
        let peak = repeated + repeated / 2;
        let usual = steady.max(peak).clamp(timing.suspect, timing.suspect_max.max(timing.suspect));
        if self.is_neighbour(timing) {
            usual
        } else {
            usual.max(self.interval * MISSED_HEARTBEATS_MAX)
        }
    }

    /// Whether this peer sends us a heartbeat at every interval, not just round-robin.
    fn is_neighbour(&self, timing: &Timing) -> bool {
        self.interval <= timing.heartbeat
    }

    /// When the peer becomes a suspect if it stays silent.
    fn suspect_at(&self, timing: &Timing) -> Instant {
        self.last_heard.max(self.expected_since) + self.suspect_after(timing)
    }

    /// Sets the expected heartbeat interval. A shorter one applies only from now on, because the peer's silence
    /// so far was in keeping with the longer one.
    pub(crate) fn expect_every(&mut self, interval: Duration, now: Instant) {
        if interval < self.interval {
            self.expected_since = now;
            self.last_beat = None;
        }
        self.interval = interval;
    }

    /// Marks the peer as suspect; it is declared lost after `time_limit` unless it responds.
    pub(crate) fn suspect(&mut self, now: Instant, time_limit: Duration) {
        self.liveness = Liveness::Suspect;
        self.since = now;
        self.lost_at = now + time_limit;
        self.told = false;
        self.loss.is_wanted = true;
    }

    /// Ignores silence before `from`, because a new ring puts all members under load.
    pub(crate) fn excuse_until(&mut self, from: Instant) {
        self.expected_since = self.expected_since.max(from);
    }

    /// Measures the peer's heartbeat gaps. A non-neighbour rotates its heartbeats among `others` nodes, so
    /// its gaps are scaled to be comparable with a neighbour's.
    fn measure_gap(&mut self, now: Instant, interval: Duration, others: u32) {
        let Some(last) = self.last_beat.replace(now) else { return };
        let gap = now.since(last) * ROUND_ROBIN_PEERS / others.max(ROUND_ROBIN_PEERS);
        // Extra heartbeats would make the spacing look shorter than it is.
        if gap < interval / 2 {
            return;
        }

        if self.spacing_mean.is_zero() {
            self.spacing_mean = gap;
        }

        let error = gap.abs_diff(self.spacing_mean);
        self.spacing_mean = (self.spacing_mean * 15 + gap) / 16;
        self.spacing_deviation = (self.spacing_deviation * 15 + error) / 16;

        // The peaks decay, so that an old disturbance does not delay detection forever.
        let [longest, second] = self.spacing_peaks.map(|peak| peak - peak / 512);
        self.spacing_peaks = [gap.max(longest), gap.min(longest).max(second)];
    }

    pub(crate) fn status(&self, machine: &Totem) -> PeerStatus {
        let datagram_max = machine.settings.datagram;
        let used = self.used_links(machine.settings.link_mode);
        let link = |link: &Link| {
            let works = self.works_on(link.number);
            link.status(datagram_max, works, works && used.contains(&link.number))
        };
        PeerStatus {
            node: self.id,
            liveness: self.liveness,
            hears_us: self.hears_us,
            incompatible: self.incompatible.map(|_| self.versions),
            suspect_after: self.suspect_after(&machine.settings.timing),
            since: machine.now.since(self.since),
            links: self.links.iter().map(link).collect(),
        }
    }
}

impl Totem {
    /// The earliest time at which a silent peer becomes suspect or dead. Incoming datagrams only postpone this
    /// deadline, so it need not be recomputed for each.
    fn silence_deadline(&self) -> Option<Instant> {
        let timing = &self.settings.timing;
        let deadline = |p: &Peer| match p.liveness {
            Liveness::Alive => Some(p.suspect_at(timing)),
            Liveness::Suspect => Some(p.lost_at),
            Liveness::Unheard | Liveness::Dead => None,
        };
        self.peers.values().filter_map(deadline).min()
    }

    /// Handles the silence timer: checks every peer for silence.
    pub(crate) fn due_peers(&mut self) {
        if self.timers.silence.is_some_and(|at| at > self.now) {
            return;
        }

        let next_heartbeat = self.timers.heartbeat;
        let ids: Vec<NodeId> = self.peers.keys().copied().collect();
        for id in ids {
            self.check_silence(id);
        }

        // Recheck by the next heartbeat, because intervals and measured gaps change.
        self.timers.silence = self.silence_deadline().into_iter().chain(next_heartbeat).min();
    }

    /// See [`RingView::silent`](super::RingView::silent).
    pub(super) fn silent_since(&self, former_members: &[NodeId]) -> Vec<(NodeId, Instant)> {
        let lost = former_members.iter().filter(|id| !self.ring.members.contains(id));
        let peers = lost.filter_map(|id| self.peers.get(id));
        peers.map(|peer| (peer.id, peer.last_heard + self.longest_heartbeat_interval())).collect()
    }

    /// Moves a peer from alive to suspect, or from suspect to dead, if its silence has lasted long enough.
    fn check_silence(&mut self, id: NodeId) {
        let now = self.now;
        let confirm = self.confirm().max(self.time_for_starved_peer(id));
        let timing = &self.settings.timing;
        let Some(peer) = self.peers.get_mut(&id) else { return };
        match peer.liveness {
            Liveness::Alive if now >= peer.suspect_at(timing) => {
                // A distant peer cannot answer a probe sooner, and the delay on a long path varies more.
                let round_trip = peer.measured_round_trip().min(timing.suspect_max);
                peer.suspect(now, confirm.max(round_trip));
                self.timers.probe = Some(now);
            }
            Liveness::Suspect if now >= peer.lost_at => {
                peer.liveness = Liveness::Dead;
                peer.since = now;
                peer.hears_us = false;
                peer.last_beat = None;
            }
            _ => return,
        }

        let liveness = peer.liveness;
        self.effects.push_back(Effect::Peer { node: id, liveness });
        if liveness == Liveness::Dead {
            self.on_peer_lost(id, Reason::Silent(id));
        }
    }

    /// Marks links as down on which nothing has arrived within the peer's suspicion timeout.
    pub(crate) fn check_links(&mut self) {
        let now = self.now;
        let timing = &self.settings.timing;
        for peer in self.peers.values_mut() {
            let limit = peer.suspect_after(timing);
            for link in &mut peer.links {
                let since = link.last_heard.map(|at| at.max(peer.expected_since));
                let silent = since.is_none_or(|at| now.since(at) >= limit);
                if link.up && silent {
                    link.up = false;
                    self.effects.push_back(Effect::Link {
                        node: peer.id,
                        link: link.number,
                        up: false,
                    });
                }
            }
        }
    }

    /// Resets all peers' silence after a local pause. If this node resumes forming a ring, nodes already
    /// declared failed for it are not reset, because the others found them silent too.
    pub(crate) fn reset_silence(&mut self, resumes: bool) {
        for peer in self.peers.values_mut() {
            peer.closed_since = None;
            peer.last_beat = None;

            let is_lost = resumes && self.gather.has_declared_failed(peer.id);
            if !is_lost && matches!(peer.liveness, Liveness::Alive | Liveness::Suspect) {
                peer.liveness = Liveness::Alive;
                peer.last_heard = self.now;
            }
        }
    }

    /// Handles a peer that is seen for the first time or has restarted: forgets the state of its previous run.
    pub(crate) fn on_new_incarnation(&mut self, from: NodeId, incarnation: Incarnation) {
        let Some(peer) = self.peers.get_mut(&from) else { return };

        let has_restarted = peer.incarnation != Incarnation::default();
        peer.incarnation = incarnation;
        peer.verified = false;
        peer.hears_us = false;
        peer.hears_us_on = 0;
        peer.left = false;
        peer.gathered = 0;
        peer.heard.clear();
        peer.last_beat = None;
        peer.phase = Phase::Idle;
        peer.pieces = Reassembly::default();
        for link in &mut peer.links {
            link.watch.forget_losses();
        }
        if peer.conduct.quarantined_for().is_none() {
            peer.loss = LossMeter::default();
        }
        peer.conduct.restarted();
        peer.starved = None;

        self.schedule_heartbeat(from);
        if has_restarted {
            self.on_peer_lost(from, Reason::Restarted(from));
        } else if !self.all_are_neighbours() {
            self.await_more_nodes();
        }
    }

    /// Records that a datagram has arrived from a peer, which shows that the peer and the link are up.
    pub(crate) fn on_heard(&mut self, from: NodeId, link: u8) {
        let now = self.now;
        let Some(peer) = self.peers.get_mut(&from) else { return };
        if peer.left {
            return;
        }

        peer.last_heard = now;
        peer.closed_since = None;
        peer.ended = false;

        // Heartbeats list the peers and links that this node receives from, so the peer is told of a change soon.
        let mut has_changed = false;
        if let Some(entry) = peer.links.iter_mut().find(|l| l.number == link) {
            entry.last_heard = Some(now);
            if !entry.up {
                entry.up = true;
                has_changed = true;
                self.effects.push_back(Effect::Link { node: from, link, up: true });
            }
        }

        if peer.liveness != Liveness::Alive {
            has_changed |= peer.liveness != Liveness::Suspect;
            peer.liveness = Liveness::Alive;
            peer.since = now;
            self.effects.push_back(Effect::Peer { node: from, liveness: Liveness::Alive });
        }

        if has_changed {
            self.schedule_heartbeat(from);
        }
    }

    /// Records which nodes a peer receives from.
    pub(crate) fn on_heard_list(&mut self, from: NodeId, heard: &[Heard]) {
        let me = self.me;
        let incarnation = self.settings.incarnation;
        let Some(peer) = self.peers.get_mut(&from) else { return };
        let ours = heard.iter().find(|h| h.node == me && h.incarnation == incarnation);

        heard.clone_into(&mut peer.heard);
        peer.heard.sort_by_key(|heard| heard.node);
        peer.hears_us = ours.is_some();
        peer.hears_us_on = ours.map_or(0, |h| h.links);
        if ours.is_some() {
            peer.verified = true;
        } else if !self.regrouping.leaves_out(from) {
            // Two nodes that leave each other out would answer each other without end.
            self.schedule_heartbeat(from);
        }
    }

    /// Records the state that a peer reports in a heartbeat, and lets the current phase react to it.
    pub(crate) fn on_heartbeat(&mut self, from: NodeId, link: u8, beat: &Heartbeat) {
        if beat.probe {
            self.note_disturbance();
            self.beat_on(link, &[from], false);
        }

        let now = self.now;
        // A peer in another ring has different neighbours, so the gaps between its heartbeats are not comparable.
        let is_regular = self.all_are_neighbours() || beat.ring == self.ring.id;
        let non_neighbours = self.peers.len().saturating_sub(NEIGHBOURS);
        let non_neighbours = u32::try_from(non_neighbours).unwrap_or(u32::MAX);
        let Some(peer) = self.peers.get_mut(&from) else { return };
        if peer.left {
            return;
        }

        peer.phase = beat.phase;
        peer.ring = beat.ring;
        peer.ring_members.clone_from(&beat.members);
        let finished_generation = match beat.phase {
            Phase::Operational => beat.generation,
            _ => beat.generation.saturating_sub(1),
        };
        peer.gathered = peer.gathered.max(finished_generation);

        let others = if peer.is_neighbour(&self.settings.timing) { 0 } else { non_neighbours };
        if !is_regular {
            peer.last_beat = None;
        } else if !beat.probe {
            peer.measure_gap(now, self.settings.timing.heartbeat, others);
        }

        self.on_heard_list(from, &beat.heard);
        if !self.peers.get(&from).is_some_and(|p| p.verified) {
            return;
        }

        self.note_ring_seq(beat.ring.seq);
        self.follow_rings();
        self.on_token_evidence(from, beat.ring, beat.token_seq);
        match self.phase {
            Phase::Operational => self.consider_merge(from),
            Phase::Gather => self.consider_member(from),
            Phase::Commit | Phase::Recovery => self.check_member_stays(from, beat),
            _ => {}
        }
    }

    /// Handles a peer's announcement that it leaves. The peer counts as dead at once, without a timeout.
    pub(crate) fn on_leave(&mut self, from: NodeId) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        if peer.left {
            return;
        }

        peer.left = true;
        peer.liveness = Liveness::Dead;
        peer.since = self.now;
        peer.hears_us = false;
        self.effects.push_back(Effect::Peer { node: from, liveness: Liveness::Dead });
        self.on_peer_lost(from, Reason::Left(from));
    }
}
