//! The ring thread's loop: feeds datagrams, requests and timers to the state machines and executes their
//! effects.
//!
//! The thread owns the sockets and three state machines: Totem (ordering and membership), the vote counter ([`Views`])
//! and the [`Agreement`] on configuration changes. Other threads reach it through a mailbox of [`DriverRequest`]s, and
//! it reports to them through the [`Sink`].
//!
//! If this thread blocks, the other members declare the node lost. Once it runs, file writes and name resolution are
//! therefore left to other threads, which post their results to the mailbox.

mod abandoned;
mod effects;
mod reload;
mod settings;
mod status;
mod tolerance;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use membership_base::{Instant, NodeId};
use membership_conf::agreement::{Adoption, Agreement, Proposal};
use membership_conf::{Change, Config};
use membership_qdevice::wire;
use membership_quorum::{Control, Views};
use membership_totem::{Guarantee, Input, KeyChange, Totem};
use socket2::SockAddr;

use crate::address::{self, PeerAddresses, Unresolved};
use crate::icmp::IcmpSockets;
use crate::keyfile::{self, Key};
use crate::liveness::Pulse;
use crate::mailbox::Mailbox;
use crate::realtime;
use crate::shared::{
    Event, GROUPS_MAX, Options, Reload, ReloadAnswer, Shared, SilenceLimit, Sink, StartError,
    Status,
};
use crate::socket::{LinkSocket, SegmentBatch};
use crate::state::{self, Saved};

/// Reads per socket before timers and requests are serviced.
const READS_PER_SOCKET: usize = 4;
/// Batches discarded after a pause; enough to drain the largest receive buffer.
const DISCARD_READS: usize = 1000;
/// Maximum poll timeout, so that the thread keeps signalling liveness ([`crate::Transport::is_alive`]).
const WAIT_MAX: Duration = Duration::from_millis(500);
/// How often an overdue pulse is checked again.
const PULSE_CHECK: Duration = Duration::from_millis(50);
/// Interval between attempts to resolve a host name that has failed to resolve.
const RESOLVE_INTERVAL: Duration = Duration::from_secs(5);
/// Delay before the effective configuration is proposed again to members that differ.
const REALIGN_DELAY: Duration = Duration::from_secs(30);
/// How long a leaving node tries to send the messages that it has accepted.
const LEAVE_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a leaving node stays after sending them, so that the others can request retransmissions.
const LEAVE_LINGER: Duration = Duration::from_millis(20);

use reload::{Candidate, LoadedConfig};
use settings::settings;
pub use settings::{detection, rules};

/// The last byte of every message identifies the destination layer.
const FOR_USER: u8 = 0;
const FOR_QUORUM: u8 = 1;
const FOR_CONFIGURATION: u8 = 2;
const FOR_GROUPS: u8 = 3;

/// Requests from other threads.
pub(crate) enum DriverRequest {
    Submit(Vec<u8>, Guarantee),
    /// A message for process groups.
    Group(Vec<u8>),
    Control(Control),
    Status(Box<dyn FnOnce(Status) + Send>),
    /// A previously unresolved address was resolved.
    Resolved(Unresolved, SocketAddr),
    Reload(Reload, ReloadAnswer),
    /// The configuration that a tool wants to load has been read.
    Read(Box<Result<(LoadedConfig, Reload), String>>, ReloadAnswer),
    /// The local file has been read to propose it to members with another configuration.
    Align(Result<Proposal, String>),
    /// A proposal has been validated.
    Checked(u64, Box<Result<Candidate, String>>),
    /// The files of an adopted proposal are on disk, unless there is a problem.
    Stored(Adoption, Option<String>),
    Leave,
    Kill,
}

impl DriverRequest {
    /// The bytes this request adds to the backlog.
    pub(crate) fn cost(&self) -> usize {
        match self {
            DriverRequest::Submit(bytes, _) | DriverRequest::Group(bytes) => bytes.len() + 8,
            _ => 0,
        }
    }
}

/// State shared between the thread and the handles.
pub(crate) struct DriverShared {
    pub(crate) shared: Arc<Shared>,
    pub(crate) mail: Arc<Mailbox<DriverRequest>>,
    pub(crate) sink: Sink,
}

pub(crate) struct Driver {
    me: NodeId,
    config: Config,
    machine: Totem,
    views: Views<Box<Config>>,

    sockets: Vec<LinkSocket>,
    /// The address of each node on each link, including this node's.
    addresses: PeerAddresses,
    /// The same addresses, in the form that sending needs.
    targets: BTreeMap<(NodeId, u8), SockAddr>,
    /// Datagrams from other hosts are dropped, unless they come from an abandoned node.
    known_sources: BTreeSet<IpAddr>,

    shared: Arc<Shared>,
    mail: Arc<Mailbox<DriverRequest>>,
    /// Requests taken out of the mailbox; empty between rounds.
    inbox: VecDeque<DriverRequest>,
    unresolved: Vec<Unresolved>,
    sink: Sink,

    state_dir: PathBuf,
    /// Writes `saved` to the state directory.
    saver: state::Writer,
    saved: Saved,
    /// The last ring.
    ring: wire::RingId,

    /// Totem's backlog in bytes, as last included in [`Shared::waiting`].
    backlog: usize,
    lock_memory: bool,
    /// See [`Options::pulse`].
    pulse: Option<Pulse>,
    /// Whether this thread has real-time priority.
    realtime: bool,
    encrypted: bool,
    /// While this node is leaving: when it stops at the latest.
    leaving: Option<Instant>,

    /// For each socket, whether data has arrived.
    readable: Vec<bool>,
    /// Sockets for "port unreachable" replies.
    icmp: IcmpSockets,
    is_icmp_readable: bool,
    /// The source of the datagram that is being handled.
    source: Option<SocketAddr>,
    /// By source: the number of rejected datagrams, and when that was last logged.
    rejected: BTreeMap<Option<IpAddr>, (u64, Option<Instant>)>,

    /// The vote counter has a new attachment for the next view.
    attach: bool,
    /// A quorum decision that Totem has yet to learn.
    quorate: Option<bool>,
    /// Last pause-tolerance setting passed to Totem.
    tolerates_pauses: bool,
    silence_limit: Option<SilenceLimit>,
    /// The data queued in the sockets is stale.
    discarding: bool,
    /// The loop ends after this iteration.
    done: bool,

    config_file: Option<PathBuf>,
    /// The current key, if it was read from a file.
    key: Option<Key>,
    key_changes: VecDeque<KeyChange>,
    /// New files are being installed or removed.
    is_replacing_files: Arc<AtomicBool>,
    /// A configuration is being read for a local tool.
    is_reading_config: bool,
    /// A proposal is being checked for the agreement.
    is_checking_proposal: bool,

    agreement: Agreement,
    /// Reply callback of the local tool that proposed a configuration.
    reload_answer: Option<ReloadAnswer>,
    /// The configuration this node has declared itself ready to adopt.
    candidate: Option<Candidate>,
    /// The changes made by the last agreement.
    adopted: Vec<Change>,
    /// Generation of this view's effective configuration.
    generation: u64,

    /// How often each node has joined since startup.
    joins: BTreeMap<NodeId, u32>,
    /// Up and down counts per node and link.
    link_changes: BTreeMap<(NodeId, u8), (u32, u32)>,

    /// Whether this node has the effective configuration.
    is_effective: bool,
    /// When to propose the effective configuration to members that differ.
    align_at: Option<Instant>,
    /// Sockets to switch to after a configuration was adopted.
    new_sockets: Option<Vec<LinkSocket>>,
    /// The current ring was agreed before the latest configuration was adopted, so the members only know each
    /// other's old votes, and have to form the ring again.
    agreed_before: bool,
    /// Agreement messages not yet submitted to the state machine.
    agreement_outbox: VecDeque<Vec<u8>>,
}

impl Driver {
    pub(crate) fn new(
        options: Options,
        me: NodeId,
        key: Option<Key>,
        saved: Saved,
        wiring: DriverShared,
    ) -> Result<Driver, StartError> {
        let DriverShared { shared, mail, sink } = wiring;
        let Options { config, config_file, key: key_option, state_dir, lock_memory, .. } = options;
        let Options { pulse, versions, silence_limit, was_last, .. } = options;

        let (addresses, unresolved) = address::resolve_nodes(&config, me, address::OwnLinks::Any)?;
        let mut sockets = Vec::new();
        let mut has_ipv6 = false;
        for (_, link) in addresses.keys().filter(|(node, _)| *node == me) {
            let local = addresses[&(me, *link)];
            has_ipv6 |= local.is_ipv6();
            let socket = LinkSocket::bind_early(*link, local).map_err(|source| {
                StartError::Socket { link: *link, address: local.to_string(), source }
            })?;
            socket.prioritize(config.totem.dscp);
            sockets.push(socket);
        }

        let encrypted = key.is_some();
        // Only a key that came from a file can be replaced by a reload.
        let from_file = if key_option.is_none() { key.clone() } else { None };
        let salt = keyfile::random_u64()?;
        let saved = saved.start_with(reload::configuration_id(&config));
        let mut settings = settings(&config, me, key, saved, salt, &sockets, has_ipv6);
        settings.timing.tolerated = tolerance::tolerated(&config, silence_limit).0;
        settings.versions = versions;

        let mut views = Views::new(rules(&config, me));
        if was_last {
            views.resume();
        }

        let machine = Totem::new(settings, realtime::now());
        abandoned::ensure_not_recorded(&state_dir, machine.own_notice_key())?;
        let saver = state::Writer::start(state_dir.clone())?;
        saver.save(saved);

        let mut driver = Driver {
            me,
            machine,
            views,
            sockets,
            targets: BTreeMap::new(),
            known_sources: BTreeSet::new(),
            addresses: PeerAddresses::new(),
            shared,
            mail,
            inbox: VecDeque::new(),
            unresolved,
            sink,
            state_dir,
            saver,
            saved,
            ring: wire::RingId::default(),
            backlog: 0,
            lock_memory,
            pulse,
            realtime: false,
            encrypted,
            leaving: None,
            readable: Vec::new(),
            icmp: IcmpSockets::open(),
            is_icmp_readable: false,
            source: None,
            rejected: BTreeMap::new(),
            attach: true,
            quorate: None,
            tolerates_pauses: false,
            silence_limit,
            discarding: false,
            done: false,
            config,
            config_file,
            key: from_file,
            key_changes: VecDeque::new(),
            is_replacing_files: Arc::default(),
            is_reading_config: false,
            is_checking_proposal: false,
            agreement: Agreement::new(me),
            reload_answer: None,
            candidate: None,
            adopted: Vec::new(),
            generation: saved.generation,
            joins: BTreeMap::new(),
            link_changes: BTreeMap::new(),
            is_effective: true,
            new_sockets: None,
            agreed_before: false,
            align_at: None,
            agreement_outbox: VecDeque::new(),
        };
        for ((node, link), address) in addresses {
            driver.set_address(node, link, address);
        }
        Ok(driver)
    }

    /// Records a node's address on a link.
    fn set_address(&mut self, node: NodeId, link: u8, place: SocketAddr) {
        self.addresses.insert((node, link), place);
        self.targets.insert((node, link), place.into());
        self.known_sources.insert(place.ip());
    }

    /// Begins to use an address that could not be resolved earlier.
    fn resolved(&mut self, node: NodeId, link: u8, place: SocketAddr) {
        if node != self.me {
            return self.set_address(node, link, place);
        }
        // A reload has opened the link meanwhile.
        if self.addresses.contains_key(&(node, link)) {
            return;
        }

        match LinkSocket::bind_early(link, place) {
            Ok(socket) => {
                self.set_address(node, link, place);
                self.new_sockets.get_or_insert_default().push(socket);
                self.drain();
            }
            Err(error) => tracing::error!(
                "link {link}: cannot use {place}: {error}; fix that, and reload corosync.conf"
            ),
        }
    }

    /// Runs until the node has left the ring.
    pub(crate) fn run(mut self) {
        self.prepare_thread();
        self.retry_resolution();
        let now = realtime::now();
        self.machine.handle(now, self.abandoned_nodes());
        self.drain();
        self.machine.handle(now, Input::Start);
        self.drain();

        while !self.done {
            self.shared.pulse.beat();
            self.wait();
            self.await_pulse();
            self.read_sockets();
            self.read_icmp();
            self.read_mail();
            self.run_timers();
            self.finish_leaving();

            let confirmed_at = self.machine.confirmed_at().map_or(0, |at| at.0);
            self.shared.confirmed_at.store(confirmed_at, Ordering::Release);
        }
        self.shared.stopped.store(true, Ordering::Release);
        self.mail.close();
        (self.sink)(Event::Stopped);
    }

    /// Blocks while the main loop is unresponsive, so that the node does not appear alive.
    fn await_pulse(&self) {
        let Some(pulse) = &self.pulse else { return };
        let Some(pause) = pulse.overdue() else { return };
        if self.leaving.is_some() {
            return;
        }
        tracing::error!(
            "the daemon's main loop has not responded for {} s: this node stops sending until it responds, \
             so that the other nodes recover its resources; check for a hung disk and for memory or CPU \
             shortage",
            pause.as_secs()
        );
        while pulse.overdue().is_some() {
            thread::sleep(PULSE_CHECK);
        }
        tracing::warn!(
            "the daemon's main loop is responding again: this node is rejoining the cluster"
        );
    }

    /// Applies the configured scheduling priority and memory locking. Failures are only logged.
    fn prepare_thread(&mut self) {
        if self.config.sched_rr {
            match realtime::raise_priority() {
                Ok(()) => self.realtime = true,
                Err(error) => tracing::warn!(
                    %error,
                    "no real-time priority: a busy node may be considered lost"
                ),
            }
        }
        if let Some(nice) = self.config.nice
            && let Err(error) = realtime::set_nice(nice)
        {
            tracing::warn!(%error, nice, "cannot set the priority of the ring thread");
        }
        if self.lock_memory {
            match realtime::lock_memory() {
                Ok(true) => {}
                Ok(false) => tracing::info!(
                    "the limit on locked memory (LimitMEMLOCK) is not infinite: swapping may delay \
                     this node"
                ),
                Err(error) => {
                    tracing::warn!(%error, "cannot lock memory: swapping may delay this node");
                }
            }
        }
    }

    /// Retries name resolution on a separate thread.
    fn retry_resolution(&mut self) {
        let mut unresolved = std::mem::take(&mut self.unresolved);
        if unresolved.is_empty() {
            return;
        }

        let mail = self.mail.clone();
        let shared = self.shared.clone();
        let version = self.config.totem.ip_version.clone();
        let retry = move || {
            while !unresolved.is_empty() && !shared.stopped.load(Ordering::Acquire) {
                thread::sleep(RESOLVE_INTERVAL);

                for name in std::mem::take(&mut unresolved) {
                    let Ok(place) = address::resolve(&name.address, name.port, version.as_deref())
                    else {
                        unresolved.push(name);
                        continue;
                    };
                    tracing::info!(node = %name.node, link = name.link, %place, "address resolved");
                    mail.post_blocking(DriverRequest::Resolved(name, place), || {
                        shared.wake_ring_thread()
                    });
                }
            }
        };
        if let Err(error) = thread::Builder::new().name("ring-resolve".to_owned()).spawn(retry) {
            tracing::warn!(%error, "host names will not be resolved again");
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let leaving = self.leaving.map(|at| at.min(realtime::now() + LEAVE_LINGER));
        let agreement = self.agreement.poll_timeout();
        let quorum = self.views.quorum().poll_timeout();
        [self.machine.poll_timeout(), quorum, agreement, self.align_at, leaving]
            .into_iter()
            .flatten()
            .min()
    }

    /// Waits for a datagram, a request or a deadline, and notes in `readable` which sockets have
    /// data.
    fn wait(&mut self) {
        let left = self.deadline().map_or(WAIT_MAX, |at| at.since(realtime::now()).min(WAIT_MAX));
        let timeout = libc::timespec {
            tv_sec: libc::time_t::try_from(left.as_secs()).unwrap_or(libc::time_t::MAX),
            tv_nsec: left.subsec_nanos().into(),
        };

        // The order is: the link sockets, the ICMP sockets, and last the wake-up event.
        let fd = |fd| libc::pollfd { fd, events: libc::POLLIN, revents: 0 };
        let sockets = self.sockets.iter().map(LinkSocket::fd).chain(self.icmp.fds());
        let mut fds: Vec<libc::pollfd> = sockets.map(fd).collect();
        fds.push(fd(self.shared.wake.as_raw_fd()));
        let count = libc::nfds_t::try_from(fds.len()).unwrap_or(0);
        // SAFETY: `fds` holds `count` valid structures, and `timeout` outlives the call. Errors and
        // interruptions only cause another iteration.
        let ready =
            unsafe { libc::ppoll(fds.as_mut_ptr(), count, &raw const timeout, std::ptr::null()) };

        self.readable.clear();
        // On an error the flags are not written; then every socket is checked.
        self.readable.extend(fds.iter().map(|f| ready < 0 || f.revents != 0));
        if self.readable.pop() == Some(true) {
            self.shared.clear_wake();
        }
        self.is_icmp_readable = self.readable.split_off(self.sockets.len()).contains(&true);
    }

    /// Tells Totem about the peers whose hosts have replied with "port unreachable".
    fn read_icmp(&mut self) {
        if !std::mem::take(&mut self.is_icmp_readable) {
            return;
        }
        let is_same = |one: &SocketAddr, other: &SocketAddr| {
            (one.ip(), one.port()) == (other.ip(), other.port())
        };

        // A reply counts only if it quotes a datagram from this node to a peer on the same link.
        let mut closed = BTreeSet::new();
        self.icmp.read(|from, to| {
            let is_from_us =
                |link| self.addresses.get(&(self.me, link)).is_some_and(|own| is_same(own, &from));
            let peer = self
                .addresses
                .iter()
                .find(|((_, link), place)| is_same(place, &to) && is_from_us(*link));
            if let Some(((node, _), _)) = peer {
                closed.insert(*node);
            }
        });

        for node in closed {
            self.machine.handle(realtime::now(), Input::PortClosed(node));
            self.drain();
        }
    }

    fn read_sockets(&mut self) {
        self.discard_stale_datagrams();

        for index in 0..self.sockets.len() {
            if self.readable.get(index) != Some(&true) {
                continue;
            }
            for _ in 0..READS_PER_SOCKET {
                let has_more = self.read_batch(index);
                if !has_more {
                    break;
                }
            }
        }
    }

    /// Reads one batch of datagrams from a socket and passes them to Totem. Returns whether more may be waiting.
    fn read_batch(&mut self, index: usize) -> bool {
        // A new configuration may have replaced the sockets.
        let Some(socket) = self.sockets.get_mut(index) else { return false };
        let link = socket.link;

        let mut batch = Vec::new();
        let collect = |from: &SocketAddr, segments: SegmentBatch<'_>| {
            let count = if self.known_sources.contains(&from.ip()) {
                usize::MAX
            } else if self.machine.is_from_abandoned(segments.first()) {
                // One datagram is enough for Totem to answer with a notice.
                1
            } else {
                return;
            };
            let source = *from;
            batch.push(segments.datagrams().take(count).map(move |bytes| (source, bytes)));
        };
        let has_more = match socket.receive(collect) {
            Ok(has_more) => has_more,
            Err(error) => {
                tracing::warn!(link, %error, "cannot receive");
                false
            }
        };

        for (source, bytes) in batch.into_iter().flatten() {
            if self.discarding || self.is_cut() {
                break;
            }
            self.source = Some(source);
            self.machine.handle(realtime::now(), Input::Packet { link, bytes });
            self.drain();
            // Flush now so that the token is not delayed by later datagrams.
            self.flush();
        }
        has_more
    }

    fn is_cut(&self) -> bool {
        let until = self.shared.cut_until.load(Ordering::Acquire);
        until != 0 && realtime::now().0 < until
    }

    /// Discards the stale datagrams queued in the sockets during a pause.
    fn discard_stale_datagrams(&mut self) {
        if !std::mem::take(&mut self.discarding) {
            return;
        }
        for socket in &mut self.sockets {
            for _ in 0..DISCARD_READS {
                if !socket.receive(|_, _| {}).unwrap_or(false) {
                    break;
                }
            }
        }
    }

    /// Handles what other threads have requested, through [`Shared`] and through the mailbox.
    fn read_mail(&mut self) {
        let synced = self.shared.synced.swap(0, Ordering::AcqRel);
        if synced != 0 && synced == self.views.view().id {
            self.views.up_to_date();
            self.attach = true;
            self.drain();
        }

        self.follow_tolerance();

        let mut inbox = std::mem::take(&mut self.inbox);
        self.mail.take(&mut inbox);
        for request in inbox.drain(..) {
            self.handle_request(request);
        }
        self.inbox = inbox;

        // Messages sent immediately no longer count towards the backlog.
        self.update_backlog();
        self.flush();
    }

    fn handle_request(&mut self, request: DriverRequest) {
        let cost = request.cost();
        match request {
            DriverRequest::Submit(bytes, guarantee) => {
                self.submit(bytes, FOR_USER, guarantee);
                self.shared.waiting.fetch_sub(cost, Ordering::AcqRel);
            }
            DriverRequest::Group(bytes) => {
                self.submit(bytes, FOR_GROUPS, Guarantee::Agreed);
                self.shared.waiting.fetch_sub(cost, Ordering::AcqRel);
            }
            DriverRequest::Control(control) => {
                // The sender acts on its own report as soon as all members have it.
                let safe = matches!(control, Control::Device { .. });
                let guarantee = if safe { Guarantee::Safe } else { Guarantee::Agreed };
                self.submit(control.encode(), FOR_QUORUM, guarantee);
            }
            DriverRequest::Status(answer) => answer(self.status()),
            // The configured address may have changed meanwhile.
            DriverRequest::Resolved(found, place) if found.is_in(&self.config) => {
                self.resolved(found.node, found.link, place);
            }
            DriverRequest::Resolved(..) => {}
            DriverRequest::Reload(request, answer) => self.reload(request, answer),
            DriverRequest::Read(read, answer) => {
                self.propose(*read, answer);
                self.drain();
            }
            DriverRequest::Align(proposal) => {
                self.propose_alignment(proposal);
                self.drain();
            }
            DriverRequest::Checked(number, result) => {
                self.checked(number, *result);
                self.drain();
            }
            DriverRequest::Stored(adoption, problem) => {
                self.agreement.stored(adoption, problem);
                self.agree();
                self.drain();
            }
            DriverRequest::Leave => {
                if self.leaving.is_none()
                    && let Some(farewell) = self.views.farewell()
                {
                    self.attach = true;
                    self.drain();
                    self.submit(farewell.encode(), FOR_QUORUM, Guarantee::Agreed);
                }
                self.leaving.get_or_insert(realtime::now() + LEAVE_TIMEOUT);
            }
            DriverRequest::Kill => self.done = true,
        }
    }

    /// Submits a message to Totem. `kind` is the layer that receives it, such as [`FOR_USER`].
    fn submit(&mut self, mut bytes: Vec<u8>, kind: u8, guarantee: Guarantee) {
        bytes.push(kind);
        let input = Input::Submit { ticket: 0, bytes, guarantee };
        self.machine.handle(realtime::now(), input);
        self.drain();
    }

    fn run_timers(&mut self) {
        let now = realtime::now();
        if self.machine.poll_timeout().is_some_and(|at| at <= now) {
            self.machine.handle_timeout(now);
            self.drain();
        }
        if self.views.quorum().poll_timeout().is_some_and(|at| at <= now)
            && let Some(control) = self.views.handle_timeout(now)
        {
            self.submit(control.encode(), FOR_QUORUM, Guarantee::Agreed);
        }
        if self.agreement.poll_timeout().is_some_and(|at| at <= now) {
            self.agreement.handle_timeout(now);
            self.agree();
            self.drain();
        }
        if self.align_at.is_some_and(|at| at <= now) {
            self.align_at = Some(now + REALIGN_DELAY);
            self.align();
        }
        self.flush();
    }

    /// Leaves once all accepted messages are sent or the timeout expires.
    fn finish_leaving(&mut self) {
        let Some(until) = self.leaving else { return };
        let now = realtime::now();

        if self.machine.backlog() > 0 && now < until {
            return;
        }
        // All messages are sent, so only linger instead of waiting for the whole timeout.
        if now + LEAVE_LINGER < until {
            self.leaving = Some(now + LEAVE_LINGER);
            return;
        }
        if now < until {
            return;
        }

        self.machine.handle(now, Input::Leave);
        self.drain();
        self.flush();
        self.done = true;
    }

    /// Executes the state machine's effects. The last datagrams may stay buffered until [`Driver::flush`].
    fn drain(&mut self) {
        self.drain_effects();
        while let Some(input) = self.next_internal_input() {
            self.machine.handle(realtime::now(), input);
            self.drain_effects();
        }
        self.update_backlog();
    }

    /// The next input for Totem that the driver itself has queued while handling effects and requests.
    fn next_internal_input(&mut self) -> Option<Input> {
        if let Some(change) = self.key_changes.pop_front() {
            return Some(Input::Key(change));
        }
        if let Some(quorate) = self.quorate.take() {
            return Some(Input::Quorate(quorate));
        }
        // Attach first, because a single node forms a new ring as soon as it is reconfigured.
        if std::mem::take(&mut self.attach) {
            return Some(Input::Attach(self.attachment()));
        }
        if let Some(input) = self.switch_sockets() {
            self.machine.handle(realtime::now(), self.abandoned_nodes());
            return Some(input);
        }
        let bytes = self.agreement_outbox.pop_front()?;
        Some(Input::Submit { ticket: 0, bytes, guarantee: Guarantee::Agreed })
    }

    /// Updates the backlog that submitting threads see, and notifies those that wait for room.
    fn update_backlog(&mut self) {
        let backlog = self.machine.backlog();
        if backlog > self.backlog {
            self.shared.waiting.fetch_add(backlog - self.backlog, Ordering::AcqRel);
        } else {
            self.shared.waiting.fetch_sub(self.backlog - backlog, Ordering::AcqRel);
        }
        self.backlog = backlog;

        if self.shared.wants_ready.load(Ordering::Acquire)
            && self.shared.has_room()
            && self.shared.wants_ready.swap(false, Ordering::AcqRel)
        {
            (self.sink)(Event::Ready);
        }

        if self.shared.groups_want_room.load(Ordering::Acquire)
            && self.shared.waiting.load(Ordering::Acquire) < GROUPS_MAX / 2
            && self.shared.groups_want_room.swap(false, Ordering::AcqRel)
        {
            (self.sink)(Event::GroupsReady);
        }
    }
}
