//! Single messages, which the ring's thread writes to programs itself, and streams.

use std::io::Read;

use membership_cpg::Name;

use super::*;

const ME: NodeId = NodeId(1);

/// A server that sleeps, without a thread or a ring, and the other ends of its programs' connections.
struct Fixture {
    server: Server,
    programs: Vec<UnixStream>,
}

impl Fixture {
    /// So many programs are members of one group, and have read everything.
    fn new(count: i32) -> Fixture {
        let folder = tempfile::tempdir().unwrap();
        let (sender, inbox) = crate::inbox::channel().unwrap();
        let door = Door::open(&folder.path().join("socket"), "".into(), sender.clone()).unwrap();
        let server = Server::new(ME, Arc::default(), door, (sender, inbox), Box::new(drop));
        let mut fixture = Fixture { server: server.unwrap(), programs: Vec::new() };
        fixture.server.groups.view(RingId::default(), &[ME], &[ME]);
        for pid in 1..=count {
            let (ours, theirs) = UnixStream::pair().unwrap();
            [&ours, &theirs].iter().for_each(|end| end.set_nonblocking(true).unwrap());
            fixture.programs.push(theirs);
            fixture.server.connect(Arc::new(ours), Peer { uid: 0, gid: 0, pid }, Library::Cpg);
            let (id, group) = (ClientId(fixture.server.last), Name::default());
            fixture.server.groups.join(id, group, pid.cast_unsigned(), false).unwrap();
            let joined = fixture.broadcast();
            fixture.server.groups.delivered(joined);
        }
        fixture.server.carry_out();
        fixture.server.flush();
        fixture.read();
        assert!(fixture.server.inbox.sleeps());
        fixture
    }

    /// What the groups have for the ring, as the ring delivers it.
    fn broadcast(&mut self) -> Delivered {
        let mut effects = std::iter::from_fn(|| self.server.groups.poll_effect());
        let found = effects.find_map(|effect| match effect {
            Effect::Broadcast(bytes) => Some(Delivered { sender: ME, bytes }),
            _ => None,
        });
        found.unwrap()
    }

    /// Whether the first program's message was taken without the server's thread.
    fn passes(&mut self, text: &[u8]) -> bool {
        self.server.groups.send(ClientId(1), text).unwrap();
        let delivered = self.broadcast();
        self.server.pass_at_once(delivered).is_none()
    }

    /// What has arrived at each program.
    fn read(&self) -> Vec<Vec<u8>> {
        let read = |mut stream: &UnixStream| {
            let mut bytes = Vec::new();
            let end = stream.read_to_end(&mut bytes).unwrap_err();
            assert_eq!(end.kind(), io::ErrorKind::WouldBlock);
            bytes
        };
        self.programs.iter().map(read).collect()
    }
}

#[test]
fn a_single_message_arrives_while_the_server_sleeps() {
    let mut fixture = Fixture::new(2);
    assert!(fixture.passes(b"hello"));
    assert!(fixture.read().iter().all(|bytes| bytes.ends_with(b"hello")));
    assert!(fixture.server.inbox.is_idle());
}

#[test]
fn it_does_not_overtake_what_the_server_has_yet_to_handle() {
    let mut fixture = Fixture::new(1);
    fixture.server.sender.send(Incoming::Room);
    assert!(!fixture.passes(b"hello"));
    assert!(!fixture.server.inbox.sleeps(), "now it has seen the event");
    assert!(!fixture.passes(b"hello"));
    assert_eq!(fixture.read(), [b""]);
}

#[test]
fn a_program_that_does_not_read_is_left_to_the_server() {
    let mut fixture = Fixture::new(1);
    let text = vec![7; SINGLE_MAX];
    let passed = (0..1000).take_while(|_| fixture.passes(&text)).count();
    assert!((1..1000).contains(&passed), "{passed}");
    assert!(!fixture.server.inbox.is_idle(), "it was woken to write the rest");
    assert!(fixture.server.inbox.sleeps());
    assert!(!fixture.passes(b"hello"), "the rest is still there");
}

#[test]
fn many_receivers_are_left_to_the_server() {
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
