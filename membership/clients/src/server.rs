//! Server event loop: polls the clients and the ring and forwards data between them.

mod device;
mod holds;
mod notices;
mod objections;
mod requests;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use membership_api::frame::{self, Batch, HEAD};
use membership_api::{CS, Event, Hello, Library, PROTOCOL, Response};
use membership_base::{Delivered, NodeId};
use membership_cpg::{ClientId, Effect, Groups, RingId};
use membership_qdevice::external::External;
use membership_transport::{Status, SubmitError, Transport};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use tracing::{error, warn};

use crate::Order;
use crate::client::{Client, WAITING_MAX};
use crate::inbox::{Incoming, Peer, Receiver, Sender};
use crate::keys::Keys;
use crate::listener::{ClientListener, refuse};
use crate::shutdown::ShutdownRequest;
use crate::stream::{Input, Next};
use holds::{HOLD_CHECK, Hold};

/// Maximum number of clients, in total and non-root. Each uses two file descriptors, and the daemon needs the
/// rest of its 1024 to run agents.
const CLIENTS_MAX: (usize, usize) = (256, 128);
/// Maximum number of connections that have not sent a hello yet, and their timeout.
const PENDING_CONNECTIONS_MAX: usize = 64;
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay between reads from a streaming client. Without it, every few messages would cost a token rotation
/// and take CPU time from the clients.
const STREAM_PAUSE: Duration = Duration::from_micros(900);
/// Every node handles the batches of all senders, so the pause is multiplied by the number of nodes that
/// have sent within this time, up to a limit.
const SENDING: Duration = Duration::from_millis(10);
const SENDERS_MAX: u32 = 4;
/// Bytes of ring events to process before flushing to clients.
const ROUND: usize = 1 << 20;
/// Fast path limits: the largest message the ring thread writes directly, and the most receivers.
pub(crate) const SINGLE_MAX: usize = 128 << 10;
const RECEIVERS_MAX: usize = 8;

/// Read delay for a streaming client, given the time of each node's last delivered message.
fn stream_pause(senders: &BTreeMap<NodeId, Instant>, now: Instant) -> Duration {
    let recent = senders.values().filter(|at| now.duration_since(**at) < SENDING).count();
    STREAM_PAUSE * u32::try_from(recent).unwrap_or(u32::MAX).clamp(1, SENDERS_MAX)
}

/// A connection that has not sent its hello yet.
struct PendingConnection {
    stream: Arc<UnixStream>,
    peer: Peer,
    input: Input,
    since: Instant,
}

/// The last view reported by the ring.
#[derive(Default)]
struct View {
    ring: RingId,
    members: Vec<NodeId>,
    quorate: bool,
    /// Nodes that left since the last quorum notification.
    left: Vec<NodeId>,
    /// The configured nodes.
    nodes: Vec<NodeId>,
    expected_votes: Option<u32>,
}

/// A readiness event on a connection.
enum Ready {
    ClientListener,
    Bell,
    PendingConnection(usize),
    /// The event connection is writable or closed.
    Events(ClientId, bool),
    Requests(ClientId),
}

/// A poll set and its timeout.
struct Watch {
    all: Vec<(Ready, Arc<dyn AsFd>, PollFlags)>,
    timeout: PollTimeout,
}

impl Watch {
    /// Blocks until a descriptor is ready or the timeout expires.
    fn wait(self) -> Vec<Ready> {
        let mut fds: Vec<_> =
            self.all.iter().map(|(_, fd, flags)| PollFd::new(fd.as_fd(), *flags)).collect();
        // Treat an interrupted poll as no events.
        let happened: Vec<PollFlags> = match poll(&mut fds, self.timeout).unwrap_or(0) {
            0 => Vec::new(),
            _ => fds.iter().map(|fd| fd.revents().unwrap_or(PollFlags::empty())).collect(),
        };
        let ready = self.all.into_iter().zip(happened).filter(|(_, flags)| !flags.is_empty());
        let closed = PollFlags::POLLHUP | PollFlags::POLLERR | PollFlags::POLLNVAL;
        let ready = ready.map(|((who, ..), flags)| match who {
            Ready::Events(id, _) => Ready::Events(id, !flags.intersects(closed)),
            who => who,
        });
        ready.collect()
    }
}

pub(crate) struct Server {
    me: NodeId,
    ring: Arc<OnceLock<Transport>>,
    door: ClientListener,
    sender: Sender,
    inbox: Receiver,
    orders: Box<dyn Fn(Order) + Send>,
    began: Instant,
    groups: Groups,
    /// Messages the ring could not accept yet, in order.
    unsent: VecDeque<Vec<u8>>,
    /// Messages were submitted and the ring thread still has to be woken.
    has_sent: bool,
    /// When a message of each node was last delivered.
    senders: BTreeMap<NodeId, Instant>,
    pending_connections: Vec<PendingConnection>,
    clients: BTreeMap<ClientId, Client>,
    /// The last client id assigned.
    last: u64,
    /// The client that was unblocked last.
    turn: ClientId,
    view: View,
    holds: BTreeMap<ClientId, Hold>,
    device: External,
    keys: Keys,
    /// When to poll next for changed keys.
    next_poll: Option<Instant>,
    shutdown_request: Option<ShutdownRequest>,
    /// These get the result of that request.
    awaiting_objections: Vec<crate::Objections>,
    are_objections_overruled: bool,
    /// Cached ring status; invalidated by any ring event.
    recent: Option<(Instant, Arc<Status>)>,
    /// Clients that received a response and may have another request buffered.
    woken: Vec<ClientId>,
}

impl Server {
    pub(crate) fn new(
        me: NodeId,
        ring: Arc<OnceLock<Transport>>,
        door: ClientListener,
        (sender, inbox): (Sender, Receiver),
        orders: Box<dyn Fn(Order) + Send>,
    ) -> io::Result<Server> {
        Ok(Server {
            me,
            ring,
            door,
            sender,
            inbox,
            orders,
            began: Instant::now(),
            groups: Groups::new(me),
            unsent: VecDeque::new(),
            has_sent: false,
            senders: BTreeMap::new(),
            pending_connections: Vec::new(),
            clients: BTreeMap::new(),
            last: 0,
            turn: ClientId(0),
            view: View::default(),
            holds: BTreeMap::new(),
            device: External::default(),
            keys: Keys::default(),
            next_poll: None,
            shutdown_request: None,
            awaiting_objections: Vec::new(),
            are_objections_overruled: false,
            recent: None,
            woken: Vec::new(),
        })
    }

    /// The event loop. The server lock is not held while polling.
    pub(crate) fn run(server: &Mutex<Server>) {
        let mut ready = Vec::new();
        loop {
            let mut locked = server.lock().unwrap_or_else(PoisonError::into_inner);
            locked.round(ready);
            let watch = locked.watch();
            let ring = std::mem::take(&mut locked.has_sent).then(|| locked.ring.wait().clone());
            drop(locked);
            // Wake the ring after unlocking, because its thread may preempt this one.
            ring.inspect(Transport::wake);
            ready = watch.wait();
        }
    }

    fn round(&mut self, ready: Vec<Ready>) {
        self.inbox.wakes(matches!(ready.first(), Some(Ready::Bell)));
        for ready in ready {
            match ready {
                Ready::Bell => {}
                Ready::ClientListener => {
                    while self.pending_connections.len() < PENDING_CONNECTIONS_MAX
                        && let Some((stream, peer)) = self.door.accept()
                    {
                        self.welcome(stream, peer);
                    }
                }
                Ready::PendingConnection(at) => self.handle_hello(at),
                Ready::Events(id, false) => {
                    if let Some(client) = self.clients.get_mut(&id) {
                        client.has_ended = true;
                        if client.requests.is_none() {
                            self.part(id);
                        }
                    }
                }
                Ready::Events(..) => {}
                Ready::Requests(id) => self.read_client(id),
            }
        }
        self.pending_connections.retain(|pending| pending.since.elapsed() < HELLO_TIMEOUT);
        self.handle_events();
        self.unblock();
        self.handle_timeouts();
        while let Some(id) = self.woken.pop() {
            self.process(id);
        }
        self.broadcast_votes();
        self.flush();
    }

    /// Fast path: writes a client message to its receivers on the calling thread, without blocking. Returns
    /// the message if earlier events are still pending or there may be too many receivers.
    pub(crate) fn pass_at_once(&mut self, delivered: Delivered) -> Option<Delivered> {
        let receivers = self.clients.values().filter(|c| c.library == Library::Cpg).count();
        let is_waiting = self.clients.values().any(|client| client.backlog() > 0);
        if receivers > RECEIVERS_MAX || is_waiting || !self.inbox.is_idle() {
            return Some(delivered);
        }
        self.groups.delivered(delivered);
        self.execute_effects();
        let mut is_done = true;
        for client in self.clients.values_mut() {
            is_done &= client.flush_events();
        }
        if !is_done {
            self.sender.wake();
        }
        None
    }

    /// The current time for the state machines.
    fn now(&self) -> membership_base::Instant {
        let nanos = self.began.elapsed().as_nanos();
        membership_base::Instant(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    fn timeout(&self) -> PollTimeout {
        let machines = [self.groups.poll_timeout(), self.device.poll_timeout()];
        let machines = machines.into_iter().flatten().map(|at| at.since(self.now()));
        let until = |at: Instant| at.saturating_duration_since(Instant::now());
        let read = self.clients.values().filter_map(|client| client.read_after).min();
        let check = (!self.holds.is_empty()).then(|| Instant::now() + HOLD_CHECK);
        let others = [
            self.next_poll,
            self.shutdown_request.as_ref().map(ShutdownRequest::until),
            read,
            check,
        ];
        let hello =
            self.pending_connections.first().map(|pending| until(pending.since + HELLO_TIMEOUT));
        let all = others.into_iter().flatten().map(until).chain(machines).chain(hello);
        // Round up, so that the deadline has passed when poll returns.
        all.min().map_or(PollTimeout::NONE, |left| {
            PollTimeout::try_from(left + Duration::from_millis(1)).unwrap_or(PollTimeout::MAX)
        })
    }

    /// Builds the poll set.
    fn watch(&mut self) -> Watch {
        let timeout = if self.inbox.sleeps() { self.timeout() } else { PollTimeout::ZERO };
        let (read, write) = (PollFlags::POLLIN, PollFlags::POLLOUT);
        let mut watch = Watch { timeout, all: vec![(Ready::Bell, self.inbox.bell(), read)] };
        if self.pending_connections.len() < PENDING_CONNECTIONS_MAX {
            watch.all.push((Ready::ClientListener, self.door.listener.clone(), read));
        }
        for (at, pending) in self.pending_connections.iter().enumerate().rev() {
            watch.all.push((Ready::PendingConnection(at), pending.stream.clone(), read));
        }
        for (id, client) in &self.clients {
            let (events, answers) = client.wants_writable();
            if !client.has_ended {
                let flags = if events { write } else { PollFlags::empty() };
                watch.all.push((Ready::Events(*id, true), client.events.clone(), flags));
            }
            let mut flags = PollFlags::empty();
            flags.set(read, client.is_readable());
            flags.set(write, answers);
            if let Some(stream) = client.requests.as_ref().filter(|_| !flags.is_empty()) {
                watch.all.push((Ready::Requests(*id), stream.clone(), flags));
            }
        }
        watch
    }

    fn welcome(&mut self, stream: UnixStream, peer: Peer) {
        let (stream, since) = (Arc::new(stream), Instant::now());
        self.pending_connections.push(PendingConnection {
            stream,
            peer,
            input: Input::default(),
            since,
        });
    }

    /// Handles the hello on a new connection.
    fn handle_hello(&mut self, at: usize) {
        let pending = &mut self.pending_connections[at];
        let goes_on = pending.input.read(&pending.stream).unwrap_or(false);
        let hello = match pending.input.next() {
            Next::Nothing if goes_on => return,
            Next::Words(_, length) => {
                frame::read::<Hello>(&pending.input.peek(HEAD + length)[HEAD..])
            }
            _ => None,
        };
        let PendingConnection { stream, peer, .. } = self.pending_connections.remove(at);
        match hello {
            Some(Hello::Events { versions, library }) if PROTOCOL.common(versions).is_some() => {
                self.connect(stream, peer, library);
            }
            Some(Hello::Requests { connection }) => {
                let client = self.clients.get_mut(&ClientId(connection));
                let is_same = |c: &&mut Client| c.peer == peer && c.requests.is_none();
                match client.filter(is_same) {
                    Some(client) => {
                        client.requests = Some(stream);
                        client.answer(&Response::Done);
                    }
                    None => refuse(&stream, CS::BadHandle),
                }
            }
            Some(Hello::Events { .. }) => refuse(&stream, CS::NotSupported),
            // The peer disconnected or uses another protocol.
            None => {}
        }
    }

    fn connect(&mut self, stream: Arc<UnixStream>, peer: Peer, library: Library) {
        let others = self.clients.values().filter(|client| client.peer.uid != 0).count();
        let is_full = peer.uid != 0 && others >= CLIENTS_MAX.1;
        if is_full || self.clients.len() >= CLIENTS_MAX.0 {
            return refuse(&stream, CS::NoResources);
        }
        self.last += 1;
        let id = ClientId(self.last);
        let mut client = Client::new(stream, peer, library);
        let response = Response::Connected { connection: id.0, node: self.me.0 };
        client.pass(Arc::new(frame::words(&response)), 0);
        self.clients.insert(id, client);
        if library == Library::Cpg {
            self.groups.connected(id);
        }
        self.schedule_poll();
    }

    /// Removes a client that disconnected or is being dropped.
    fn part(&mut self, id: ClientId) {
        if self.clients.remove(&id).is_none() {
            return;
        }
        self.groups.disconnected(self.now(), id);
        self.device.disconnected(id.0);
        self.broadcast_votes();
        if let Some(shutdown_request) = &mut self.shutdown_request {
            shutdown_request.gone(id);
        }
        self.schedule_poll();
        self.execute_effects();
    }

    fn drop_client(&mut self, id: ClientId, why: &str) {
        if let Some(client) = self.clients.get(&id) {
            warn!(
                "disconnecting process {}, which uses Corosync's libraries: {why}",
                client.peer.pid
            );
            self.part(id);
        }
    }

    /// Reads from a client that sent data or closed its connection.
    fn read_client(&mut self, id: ClientId) {
        let Some(client) = self.clients.get_mut(&id).filter(|client| client.is_readable()) else {
            return;
        };
        let Some(stream) = &client.requests else { return };
        if client.is_blocked {
            return client.input.read_ahead(stream);
        }
        match client.input.read(stream) {
            Ok(true) => {
                let pauses = client.input.is_short_stream();
                let now = Instant::now();
                client.read_after = pauses.then(|| now + stream_pause(&self.senders, now));
                self.process(id);
            }
            Ok(false) | Err(_) => self.part(id),
        }
    }

    /// Processes a client's input, batching its messages for the ring.
    fn process(&mut self, id: ClientId) {
        self.handle_input(id);
        self.execute_effects();
    }

    fn handle_input(&mut self, id: ClientId) {
        loop {
            let has_room = self.unsent.is_empty() && self.groups.is_open();
            let Some(client) = self.clients.get_mut(&id) else { return };
            if client.waits.is_some() {
                return;
            }
            match client.input.next() {
                Next::Nothing => return,
                Next::Messages(_) if !has_room => {
                    client.is_blocked = true;
                    return;
                }
                Next::Messages(count) => {
                    let sent = self.groups.send(id, client.input.peek(count));
                    client.input.skip(count);
                    if sent.is_err() {
                        return self
                            .drop_client(id, "the client sent a message without joining a group");
                    }
                }
                Next::Words(whole, length) => {
                    let request = frame::read(&client.input.peek(HEAD + length)[HEAD..]);
                    client.input.skip(whole);
                    match request {
                        Some(request) => self.request(id, request),
                        None => return self.drop_client(id, "the client sent an unknown request"),
                    }
                }
                Next::Nonsense => {
                    return self.drop_client(id, "the client violated the protocol");
                }
            }
        }
    }

    /// Resumes blocked clients in round-robin order.
    fn unblock(&mut self) {
        let blocked = |(id, client): (&ClientId, &Client)| client.is_blocked.then_some(*id);
        let mut waiting: Vec<ClientId> = self.clients.iter().filter_map(blocked).collect();
        let first = waiting.iter().position(|id| *id > self.turn).unwrap_or(0);
        waiting.rotate_left(first);
        for id in waiting {
            if !self.unsent.is_empty() || !self.groups.is_open() {
                return;
            }
            self.turn = id;
            if let Some(client) = self.clients.get_mut(&id) {
                client.is_blocked = false;
                self.process(id);
            }
        }
    }

    /// Handles queued events from the ring and other threads.
    fn handle_events(&mut self) {
        let mut bytes = 0;
        while bytes < ROUND
            && let Some(incoming) = self.inbox.next()
        {
            match incoming {
                Incoming::Members { ring, members, together } => {
                    self.recent = None;
                    self.groups.view(ring, &members, &together);
                    self.execute_effects();
                    self.device_ring(ring);
                    self.members_changed(ring, members, &together);
                }
                Incoming::Delivered(delivered) => {
                    bytes += delivered.bytes.len();
                    self.senders.insert(delivered.sender, Instant::now());
                    self.groups.delivered(delivered);
                    self.execute_effects();
                }
                Incoming::Gap => {
                    error!(
                        "the process group thread was starved of CPU time, and messages were lost: \
                         disconnecting all group members on this node"
                    );
                    let mut all: Vec<ClientId> = self.clients.keys().copied().collect();
                    all.retain(|id| self.groups.is_joined(*id));
                    for id in all {
                        self.drop_client(id, "messages for the client were lost");
                    }
                }
                Incoming::Room => self.submit_queued(),
                Incoming::Quorum { quorate, members } => {
                    self.recent = None;
                    self.quorum_changed(quorate, &members);
                }
                Incoming::Configured(config) => {
                    self.recent = None;
                    self.configured(&config);
                }
                Incoming::Device(config) => self.device_configured(&config),
                Incoming::DeviceRing(ring) => self.device.renewed(ring),
                Incoming::Status(client, status) => {
                    let status = Arc::new(*status);
                    self.recent = Some((Instant::now(), Arc::clone(&status)));
                    match client {
                        Some(id) => self.respond_with_status(id, &status),
                        None => self.report_changes(&status),
                    }
                }
                Incoming::Refused(id) => {
                    self.respond_deferred(id, &Response::Failed(CS::TryAgain as u32));
                }
                Incoming::Reloaded(id, is_done) => self.reloaded(id, is_done),
                Incoming::Objections(done) => self.collect_objections(done),
                Incoming::Admitted(stream, peer) => self.welcome(stream, peer),
            }
        }
    }

    fn handle_timeouts(&mut self) {
        let now = self.now();
        if self.groups.poll_timeout().is_some_and(|at| at <= now) {
            self.flush();
            self.groups.handle_timeout(now);
            self.execute_effects();
        }
        if self.device.handle_timeout(now) {
            warn!(
                "the external quorum device timed out, so this node does not have its votes: check \
                 corosync-qdevice and its connection to the witness"
            );
        }
        for client in self.clients.values_mut() {
            client.read_after.take_if(|at| *at <= Instant::now());
        }
        self.release_quorum(Instant::now());
        if self.next_poll.is_some_and(|at| at <= Instant::now()) {
            self.poll_now();
        }
        self.finish_shutdown();
    }

    /// Executes the effects of the group state machine.
    fn execute_effects(&mut self) {
        let has_room = self.unsent.is_empty();
        while let Some(effect) = self.groups.poll_effect() {
            match effect {
                Effect::Broadcast(bytes) => self.unsent.push_back(bytes),
                Effect::Message { to, group, from, bytes, start } => {
                    let (node, pid, group) = (from.node.0, from.pid, group.as_bytes().to_vec());
                    let head = Batch { node, pid, group }.encode(bytes.len() - start);
                    let head = Arc::new(head);
                    for id in to {
                        if let Some(client) = self.clients.get_mut(&id) {
                            client.pass(head.clone(), 0);
                            client.pass(bytes.clone(), start);
                        }
                    }
                }
                Effect::Changed { to, group, members, left, joined } => {
                    let event = notices::group_changed(&group, &members, &left, &joined);
                    self.notify_clients(&to, &event);
                }
                Effect::Ring { to, ring, members } => {
                    let members = members.iter().map(|node| node.0).collect();
                    self.notify_clients(&to, &Event::Ring { ring: notices::ring(ring), members });
                }
                Effect::ToleratePauses(tolerates) => self.ring.wait().tolerate_pauses(tolerates),
                Effect::TooSlow(id) => {
                    self.drop_client(
                        id,
                        "the client has not read for 5 s and is blocking all senders",
                    );
                }
                Effect::End { by, reason } => {
                    let reason = format!("a program on node {by} terminated this daemon: {reason}");
                    (self.orders)(Order::End(reason));
                }
            }
        }
        if has_room {
            self.submit_queued();
        }
    }

    fn notify_clients(&mut self, to: &[ClientId], event: &Event) {
        let bytes = Arc::new(frame::words(event));
        for id in to {
            if let Some(hold) = self.holds.get_mut(id) {
                hold.events.push(bytes.clone());
            } else if let Some(client) = self.clients.get_mut(id) {
                client.pass(bytes.clone(), 0);
            }
        }
    }

    /// Submits as many queued messages as the ring accepts.
    fn submit_queued(&mut self) {
        if self.unsent.is_empty() {
            return;
        }
        let is_single = self.unsent.len() == 1 && self.unsent[0].len() <= SINGLE_MAX;
        let ring = self.ring.wait();
        if ring.submit_to_groups(&mut self.unsent) == Err(SubmitError::Stopped) {
            // The ring has stopped, so the daemon is exiting.
            self.unsent.clear();
        }
        // When streaming, wake the ring now so that it runs in parallel with this thread.
        self.has_sent = is_single && self.inbox.is_empty();
        if !self.has_sent {
            ring.wake();
        }
    }

    /// Writes pending output to clients without blocking.
    fn flush(&mut self) {
        let now = self.now();
        let (mut closed, mut full) = (Vec::new(), Vec::new());
        for (id, client) in &mut self.clients {
            let before = client.backlog();
            client.flush();
            let reads = client.backlog() < before;
            if client.has_ended && client.requests.is_none() {
                closed.push(*id);
            }
            let changed = client.pace_changed();
            if client.backlog() > WAITING_MAX || client.is_behind && client.library != Library::Cpg
            {
                full.push(*id);
            } else if changed || client.is_behind && reads {
                self.groups.behind(now, *id, client.is_behind);
            }
        }
        closed.into_iter().for_each(|id| self.part(id));
        full.into_iter()
            .for_each(|id| self.drop_client(id, "the client is not reading its messages"));
        self.execute_effects();
    }
}

#[cfg(test)]
mod tests;
