//! Tests for the single-message fast path, streaming, and the order of node loss notifications.

use std::io::Read;

use membership_cpg::Name;

use super::holds::HOLD_MAX;
use super::*;

const ME: NodeId = NodeId(1);
const OTHER: NodeId = NodeId(2);

/// An idle server without a thread or ring, and the client ends of its connections.
struct Fixture {
    server: Server,
    programs: Vec<UnixStream>,
}

impl Fixture {
    /// Creates `count` clients in one group, with all events drained.
    fn new(count: i32) -> Fixture {
        let directory = tempfile::tempdir().unwrap();
        let (sender, inbox) = crate::inbox::channel().unwrap();
        let door =
            ClientListener::open(&directory.path().join("socket"), "".into(), sender.clone())
                .unwrap();
        let server = Server::new(ME, Arc::default(), door, (sender, inbox), Box::new(drop));
        let mut fixture = Fixture { server: server.unwrap(), programs: Vec::new() };
        fixture.server.groups.view(RingId::default(), &[ME], &[ME]);
        for pid in 1..=count {
            fixture.join(pid, Name::default());
        }
        fixture.server.execute_effects();
        fixture.server.flush();
        fixture.read();
        assert!(fixture.server.inbox.sleeps());
        fixture
    }

    /// Opens another connection for a process.
    fn connect(&mut self, pid: i32, library: Library) -> ClientId {
        let (ours, theirs) = UnixStream::pair().unwrap();
        [&ours, &theirs].iter().for_each(|end| end.set_nonblocking(true).unwrap());
        self.programs.push(theirs);
        self.server.connect(Arc::new(ours), Peer { uid: 0, gid: 0, pid }, library);
        ClientId(self.server.last)
    }

    fn join(&mut self, pid: i32, group: Name) {
        let id = self.connect(pid, Library::Cpg);
        self.server.groups.join(id, group, pid.cast_unsigned(), false).unwrap();
        let joined = self.broadcast();
        self.server.groups.delivered(joined);
    }

    fn track_quorum(&mut self, pid: i32) {
        let id = self.connect(pid, Library::Quorum);
        self.server.clients.get_mut(&id).unwrap().tracks = true;
    }

    /// Drains all clients, then removes the other node from the ring.
    fn lose_a_node(&mut self) {
        self.server.execute_effects();
        self.server.flush();
        self.read();
        self.server.view.members = vec![ME, OTHER];
        let (ring, members) = (RingId { node: ME, seq: 2 }, vec![ME]);
        let together = members.clone();
        self.server.sender.send(Incoming::Members { ring, members: members.clone(), together });
        self.server.sender.send(Incoming::Quorum { quorate: true, members });
        self.server.handle_events();
        self.server.flush();
    }

    /// Lets the server check its holds at `now`, then reads connection `index`.
    fn events(&mut self, index: usize, now: Instant) -> Vec<Event> {
        self.server.release_quorum(now);
        self.server.flush();
        let bytes = read(&self.programs[index]);
        let (mut rest, mut events) = (&bytes[..], Vec::new());
        while let Some((_, words, whole)) = frame::first(rest, 1 << 20).unwrap() {
            events.push(frame::read(words).unwrap());
            rest = &rest[whole..];
        }
        events
    }

    /// The pending group broadcast, as the ring would deliver it.
    fn broadcast(&mut self) -> Delivered {
        let mut effects = std::iter::from_fn(|| self.server.groups.poll_effect());
        let found = effects.find_map(|effect| match effect {
            Effect::Broadcast(bytes) => Some(Delivered { sender: ME, bytes }),
            _ => None,
        });
        found.unwrap()
    }

    /// Whether the first client's message took the fast path.
    fn passes(&mut self, text: &[u8]) -> bool {
        self.server.groups.send(ClientId(1), text).unwrap();
        let delivered = self.broadcast();
        self.server.pass_at_once(delivered).is_none()
    }

    /// The bytes received by each client.
    fn read(&self) -> Vec<Vec<u8>> {
        self.programs.iter().map(read).collect()
    }
}

fn read(mut stream: &UnixStream) -> Vec<u8> {
    let mut bytes = Vec::new();
    let end = stream.read_to_end(&mut bytes).unwrap_err();
    assert_eq!(end.kind(), io::ErrorKind::WouldBlock);
    bytes
}

fn is_the_loss(events: &[Event]) -> bool {
    matches!(events, [Event::Nodes { left, .. }, Event::Quorum { .. }] if *left == [OTHER.0])
}

#[test]
fn a_single_message_arrives_while_the_server_sleeps() {
    let mut fixture = Fixture::new(2);
    assert!(fixture.passes(b"hello"));
    assert!(fixture.read().iter().all(|bytes| bytes.ends_with(b"hello")));
    assert!(fixture.server.inbox.is_idle());
}

#[test]
fn fast_path_does_not_overtake_queued_events() {
    let mut fixture = Fixture::new(1);
    fixture.server.sender.send(Incoming::Room);
    assert!(!fixture.passes(b"hello"));
    assert!(!fixture.server.inbox.sleeps(), "now it has seen the event");
    assert!(!fixture.passes(b"hello"));
    assert_eq!(fixture.read(), [b""]);
}

#[test]
fn fast_path_leaves_lagging_client_to_server() {
    let mut fixture = Fixture::new(1);
    let text = vec![7; SINGLE_MAX];
    let passed = (0..1000).take_while(|_| fixture.passes(&text)).count();
    assert!((1..1000).contains(&passed), "{passed}");
    assert!(!fixture.server.inbox.is_idle(), "it was woken to write the rest");
    assert!(fixture.server.inbox.sleeps());
    assert!(!fixture.passes(b"hello"), "the rest is still there");
}

#[test]
fn fast_path_is_skipped_for_many_receivers() {
    let most = i32::try_from(RECEIVERS_MAX).unwrap();
    assert!(Fixture::new(most).passes(b"hello"));
    assert!(!Fixture::new(most + 1).passes(b"hello"));
}

#[test]
fn a_stream_pauses_longer_while_other_nodes_send() {
    let then = Instant::now();
    let pause = |nodes: u32, now: Instant| {
        stream_pause(&(1..=nodes).map(|node| (NodeId(node), then)).collect(), now)
    };
    assert_eq!(
        [0, 1, 3, 64].map(|nodes| pause(nodes, then)),
        [1, 1, 3, 4].map(|n| STREAM_PAUSE * n)
    );
    assert_eq!(pause(3, then + SENDING), STREAM_PAUSE);
}

#[test]
fn group_events_precede_quorum_event_on_node_loss() {
    let (mut fixture, now) = (Fixture::new(1), Instant::now());
    fixture.join(1, Name::try_from(b"second".to_vec()).unwrap());
    fixture.track_quorum(1);
    fixture.lose_a_node();
    for group in [0, 1] {
        assert!(fixture.events(2, now).is_empty());
        fixture.server.next_poll = None;
        assert_ne!(fixture.server.timeout(), PollTimeout::NONE, "the server checks again");
        assert!(matches!(fixture.events(group, now)[..], [Event::Ring { .. }]));
    }
    assert!(is_the_loss(&fixture.events(2, now)));
    assert_eq!(fixture.server.timeout(), PollTimeout::NONE);
}

#[test]
fn quorum_waits_neither_for_other_processes_nor_for_connections_without_a_group() {
    let (mut fixture, now) = (Fixture::new(1), Instant::now());
    fixture.track_quorum(2);
    fixture.connect(2, Library::Cpg);
    fixture.lose_a_node();
    assert!(is_the_loss(&fixture.events(1, now)));
}

#[test]
fn held_quorum_event_is_released_after_timeout() {
    let (mut fixture, before) = (Fixture::new(1), Instant::now());
    fixture.track_quorum(1);
    fixture.lose_a_node();
    let after = Instant::now();
    fixture.server.hold_quorum(after + HOLD_MAX / 2);
    assert!(fixture.events(1, before + HOLD_MAX / 2).is_empty());
    assert!(is_the_loss(&fixture.events(1, after + HOLD_MAX)), "a second loss adds no time");
}

#[test]
fn early_rejoin_is_reported_as_leave_and_join() {
    for has_verdict in [false, true] {
        let mut fixture = Fixture::new(0);
        fixture.track_quorum(1);
        fixture.server.view.members = vec![ME, OTHER];
        fixture.server.members_changed(RingId::default(), vec![ME], &[ME]);
        if has_verdict {
            fixture.server.quorum_changed(true, &[ME]);
        }
        fixture.server.flush();
        fixture.read();
        fixture.server.members_changed(RingId::default(), vec![ME, OTHER], &[ME]);
        let events = fixture.events(0, Instant::now());
        let [Event::Nodes { joined, left, .. }] = &events[..] else { panic!("{events:?}") };
        assert_eq!((joined.contains(&OTHER.0), left.contains(&OTHER.0)), (true, !has_verdict));
    }
}
