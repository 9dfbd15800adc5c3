//! Tests the witness's validation and limits.

#![allow(clippy::unwrap_used)]

use std::time::Duration;

use membership_base::{Instant, NodeId};
use membership_qdevice::server::{ConnectionId, Effect, Input, Server, Settings};
use membership_qdevice::wire::{
    Algorithm, Changes, ErrorCode, Frame, Heuristics, Init, List, Message, Reader, RingId,
    TieBreaker, Tls, Vote,
};

const NOW: Instant = Instant(100_000_000_000);
const SETTINGS: Settings = Settings {
    tls: Tls::Off,
    certificate_required: true,
    keep_active: false,
    connections_max: 200,
};
const INIT: Init = Init {
    node: NodeId(1),
    algorithm: Algorithm::FfSplit,
    heartbeat_ms: 8000,
    tie_breaker: TieBreaker::Lowest,
    ring: RingId { node: NodeId(1), seq: 1 },
};

/// Sends a message and returns everything that the witness sends, and whether it closes the
/// connection.
fn send(server: &mut Server, id: u64, message: Message) -> (Vec<(u64, Message)>, bool) {
    let bytes = Frame { seq: Some(1), message }.encode();
    server.handle(NOW, ConnectionId(id), Input::Received(bytes));
    output(server, id)
}

fn output(server: &mut Server, id: u64) -> (Vec<(u64, Message)>, bool) {
    let (mut sent, mut closed) = (Vec::new(), false);
    while let Some(effect) = server.poll_effect() {
        match effect {
            Effect::Send(to, bytes) => {
                let mut reader = Reader::default();
                reader.push(&bytes);
                sent.push((to.0, reader.next().unwrap().unwrap().message));
            }
            Effect::Close(of) => closed |= of.0 == id,
            Effect::StartTls(_) | Effect::Probe(_) | Effect::Notice(_) => {}
        }
    }
    (sent, closed)
}

/// Connects a node to a cluster and returns the witness's error code.
fn join(server: &mut Server, id: u64, cluster: &str, init: Init) -> ErrorCode {
    server.handle(NOW, ConnectionId(id), Input::Opened { address: "test".to_owned() });
    send(server, id, Message::Preinit { cluster: cluster.to_owned() });
    let (sent, closed) = send(server, id, Message::Init(init));
    let Some((_, Message::InitReply { error, .. } | Message::ServerError(error))) = sent.first()
    else {
        panic!("no answer: {sent:?}")
    };
    assert_eq!(closed, *error != ErrorCode::NONE);
    *error
}

#[test]
fn one_witness_serves_a_hundred_clusters() {
    let mut server = Server::new(SETTINGS, NOW);
    let node = |n: u64| NodeId(1 + u32::from(n % 2 == 1));
    for n in 0..200 {
        let init = Init { node: node(n), ..INIT };
        assert_eq!(join(&mut server, n, &format!("cluster{}", n / 2), init), ErrorCode::NONE);
    }
    assert_eq!((server.connections(), server.clusters().count()), (200, 100));
    let nodes = vec![(NodeId(1), None), (NodeId(2), None)];
    for n in 0..200 {
        let list = List::Config { initial: true, version: None };
        send(&mut server, n, Message::NodeList { list, nodes: nodes.clone() });
        let list = List::Membership { ring: INIT.ring, heuristics: Heuristics::Undefined };
        let (sent, _) = send(&mut server, n, Message::NodeList { list, nodes: nodes.clone() });
        let votes = sent.iter().filter(|(_, m)| matches!(m, Message::VoteInfo { .. }));
        let votes: Vec<u64> = votes.map(|(to, _)| *to).collect();
        // Each cluster gets its vote once both nodes agree; other clusters receive nothing.
        assert_eq!(votes, if n % 2 == 1 { vec![n - 1, n] } else { vec![] });
    }
    let all = server.clusters().flat_map(|(_, nodes)| nodes);
    assert!(all.into_iter().all(|c| c.node.as_ref().unwrap().vote == Some(Vote::Ack)));

    // The connection limit is enforced, and idle connections time out.
    server.handle(NOW, ConnectionId(999), Input::Opened { address: "test".to_owned() });
    assert_eq!(server.connections(), 200);
    server.handle_timeout(NOW + Duration::from_millis(12_000));
    assert_eq!((server.connections(), server.clusters().count()), (0, 0));
}

#[test]
fn rejects_incompatible_nodes() {
    let mut server = Server::new(SETTINGS, NOW);
    assert_eq!(join(&mut server, 1, "a", INIT), ErrorCode::NONE);
    let second = Init { node: NodeId(2), ..INIT };
    for (init, error) in [
        (INIT, ErrorCode::DUPLICATE_NODE),
        (Init { tie_breaker: TieBreaker::Highest, ..second }, ErrorCode::OTHER_TIE_BREAKER),
        (Init { algorithm: Algorithm::Lms, ..second }, ErrorCode::OTHER_ALGORITHM),
        (Init { algorithm: Algorithm::Other(2), ..second }, ErrorCode::UNSUPPORTED_ALGORITHM),
        (Init { heartbeat_ms: 10, ..second }, ErrorCode::INVALID_HEARTBEAT),
    ] {
        assert_eq!(join(&mut server, 2, "a", init), error);
    }
    assert_eq!(server.connections(), 1);
    assert_eq!(join(&mut server, 2, "b", INIT), ErrorCode::NONE, "another cluster has its own ids");
    let others = vec![(NodeId(7), None)];
    let list = List::Config { initial: true, version: None };
    let (sent, closed) = send(&mut server, 1, Message::NodeList { list, nodes: others });
    assert_eq!(sent[0].1, Message::ServerError(ErrorCode::INVALID_CONFIG_LIST));
    assert!(closed);
}

#[test]
fn a_second_connection_of_a_node_has_the_first_one_probed() {
    let mut server = Server::new(SETTINGS, NOW);
    assert_eq!(join(&mut server, 1, "a", INIT), ErrorCode::NONE);

    server.handle(NOW, ConnectionId(2), Input::Opened { address: "test".to_owned() });
    send(&mut server, 2, Message::Preinit { cluster: "a".to_owned() });
    let bytes = Frame { seq: Some(1), message: Message::Init(INIT) }.encode();
    server.handle(NOW, ConnectionId(2), Input::Received(bytes));
    let effects = Vec::from_iter(std::iter::from_fn(|| server.poll_effect()));
    assert!(effects.contains(&Effect::Probe(ConnectionId(1))), "{effects:?}");
    assert!(!effects.contains(&Effect::Close(ConnectionId(1))), "{effects:?}");

    server.handle(NOW, ConnectionId(1), Input::Closed);
    assert_eq!(join(&mut server, 3, "a", INIT), ErrorCode::NONE);
}

#[test]
fn with_tls_a_node_needs_the_certificate_of_its_cluster() {
    let mut server = Server::new(Settings { tls: Tls::Required, ..SETTINGS }, NOW);
    assert_eq!(join(&mut server, 1, "a", INIT), ErrorCode::TLS_REQUIRED);
    for (name, error) in [
        (Some("a"), ErrorCode::NONE),
        (Some("b"), ErrorCode::TLS_REQUIRED),
        (None, ErrorCode::TLS_REQUIRED),
    ] {
        let mut server = server.clone();
        let id = ConnectionId(2);
        server.handle(NOW, id, Input::Opened { address: "test".to_owned() });
        send(&mut server, 2, Message::Preinit { cluster: "a".to_owned() });
        send(&mut server, 2, Message::StartTls);
        server.handle(NOW, id, Input::Secured { name: name.map(str::to_owned) });
        let (sent, _) = send(&mut server, 2, Message::Init(INIT));
        let Message::InitReply { error: got, .. } = &sent[0].1 else { panic!("{sent:?}") };
        assert_eq!(*got, error, "{name:?}");
    }
}

/// `corosync-qdevice` disconnects permanently if it receives a vote earlier.
#[test]
fn no_vote_before_membership_report() {
    let mut server = Server::new(SETTINGS, NOW);
    let told = |sent: &[(u64, Message)]| -> Vec<u64> {
        let votes = sent.iter().filter(|(_, m)| matches!(m, Message::VoteInfo { .. }));
        votes.map(|(to, _)| *to).collect()
    };
    for n in [1, 2] {
        let init = Init { node: NodeId(n), ..INIT };
        assert_eq!(join(&mut server, n.into(), "c", init), ErrorCode::NONE);
    }
    let mut alone = |n: u32| {
        let nodes = vec![(NodeId(n), None)];
        let ring = RingId { node: NodeId(n), seq: 5 };
        let list = List::Membership { ring, heuristics: Heuristics::Undefined };
        told(&send(&mut server, n.into(), Message::NodeList { list, nodes }).0)
    };
    assert_eq!(alone(1), [1]);
    assert!(alone(2).contains(&2));
}

#[test]
fn active_half_keeps_vote_only_with_keep_active() {
    for (keep, loser) in [(true, 1), (false, 2)] {
        let mut server = Server::new(SETTINGS, NOW);
        for n in [1, 2] {
            let init = Init { node: NodeId(n), ..INIT };
            assert_eq!(join(&mut server, n.into(), "c", init), ErrorCode::NONE);
            let changes = Changes { heartbeat_ms: None, keep_active: Some(keep) };
            send(&mut server, n.into(), Message::SetOption(changes));
            let list = List::Config { initial: true, version: None };
            let nodes = vec![(NodeId(1), None), (NodeId(2), None)];
            send(&mut server, n.into(), Message::NodeList { list, nodes });
        }
        // The nodes that receive this vote after node `n` reports that it is alone.
        let mut alone = |n: u32, wanted: Vote| -> Vec<u64> {
            let nodes = vec![(NodeId(n), None)];
            let ring = RingId { node: NodeId(n), seq: 5 };
            let list = List::Membership { ring, heuristics: Heuristics::Undefined };
            let (mut sent, _) = send(&mut server, n.into(), Message::NodeList { list, nodes });
            sent.retain(|(_, m)| matches!(m, Message::VoteInfo { vote, .. } if *vote == wanted));
            sent.into_iter().map(|(to, _)| to).collect()
        };
        assert_eq!(alone(2, Vote::Ack), [2]);
        assert_eq!(alone(1, Vote::Nack), [loser], "the tie breaker is node 1");
    }
}

/// Reports a ring, and returns the connections that are granted the vote.
fn report_ring(server: &mut Server, id: u64, ring: RingId, members: &[u32]) -> Vec<u64> {
    let list = List::Membership { ring, heuristics: Heuristics::Undefined };
    let nodes = members.iter().map(|id| (NodeId(*id), None)).collect();
    granted(send(server, id, Message::NodeList { list, nodes }).0)
}

fn granted(sent: Vec<(u64, Message)>) -> Vec<u64> {
    let is_grant = |message: &Message| matches!(message, Message::VoteInfo { vote: Vote::Ack, .. });
    sent.into_iter().filter(|(_, message)| is_grant(message)).map(|(to, _)| to).collect()
}

/// Two nodes, of which the second has formed a ring of its own. The first has not reported since.
fn with_silent_first_node(own_ring: RingId) -> Server {
    let mut server = Server::new(SETTINGS, Instant(1));
    for id in [1, 2] {
        join(&mut server, id.into(), "a", Init { node: NodeId(id), ..INIT });
        let list = List::Config { initial: true, version: None };
        let nodes = vec![(NodeId(1), None), (NodeId(2), None)];
        send(&mut server, id.into(), Message::NodeList { list, nodes });
        report_ring(&mut server, id.into(), INIT.ring, &[1, 2]);
    }
    assert_eq!(report_ring(&mut server, 2, own_ring, &[2]), []);
    server
}

#[test]
fn a_silent_node_that_is_off_does_not_hold_up_the_vote() {
    let ring = RingId { node: NodeId(2), seq: 5 };
    let mut server = with_silent_first_node(ring);

    send(&mut server, 2, Message::PoweredOff { ring: INIT.ring, nodes: vec![NodeId(1)] });
    assert_eq!(server.connections(), 2, "the report is about an earlier ring");

    let nodes = vec![NodeId(1), NodeId(2)];
    let (sent, is_closed) = send(&mut server, 2, Message::PoweredOff { ring, nodes });
    assert_eq!(granted(sent), [2]);
    assert!(!is_closed);
}

#[test]
fn a_node_that_has_reported_its_own_ring_is_not_believed_to_be_off() {
    let ring = RingId { node: NodeId(2), seq: 5 };
    let mut server = with_silent_first_node(ring);
    report_ring(&mut server, 1, RingId { node: NodeId(1), seq: 3 }, &[1]);

    let (sent, _) = send(&mut server, 2, Message::PoweredOff { ring, nodes: vec![NodeId(1)] });

    assert_eq!(granted(sent), []);
    assert_eq!(server.connections(), 2);
}

const SECOND_ALONE: RingId = RingId { node: NodeId(2), seq: 5 };
/// When the witness can be sure that a vote from [`NOW`] has expired.
const LEASE: Duration = Duration::from_secs(12);

fn reset(server: &mut Server, id: u64) -> Vec<u64> {
    server.handle(NOW, ConnectionId(id), Input::Closed);
    granted(output(server, id).0)
}

/// Lets time pass while the node on this connection keeps in touch.
fn wait(server: &mut Server, id: u64, time: Duration) -> Vec<u64> {
    let bytes = Frame { seq: Some(1), message: Message::EchoRequest }.encode();
    server.handle(NOW + time, ConnectionId(id), Input::Received(bytes));
    server.handle_timeout(NOW + time);
    granted(output(server, id).0)
}

/// Connects a node of a cluster of two, which reports that it is alone.
fn join_alone(server: &mut Server, id: u64, node: u32) -> Vec<u64> {
    assert_eq!(join(server, id, "a", Init { node: NodeId(node), ..INIT }), ErrorCode::NONE);
    let list = List::Config { initial: true, version: None };
    let nodes = vec![(NodeId(1), None), (NodeId(2), None)];
    send(server, id, Message::NodeList { list, nodes });
    report_ring(server, id, RingId { node: NodeId(node), seq: 5 }, &[node])
}

#[test]
fn a_vote_outlasts_its_connection() {
    let mut server = with_silent_first_node(SECOND_ALONE);

    assert_eq!(reset(&mut server, 1), []);
    assert_eq!(wait(&mut server, 2, LEASE - Duration::from_millis(1)), []);
    assert_eq!(server.poll_timeout(), Some(NOW + LEASE));
    assert_eq!(wait(&mut server, 2, LEASE), [2]);
}

#[test]
fn a_vote_outlasts_a_protocol_error() {
    let mut server = with_silent_first_node(SECOND_ALONE);

    let (sent, is_closed) = send(&mut server, 1, Message::EchoReply);

    assert!(is_closed);
    assert_eq!(granted(sent), []);
}

#[test]
fn a_vote_outlasts_all_connections_of_its_cluster() {
    let mut server = with_silent_first_node(SECOND_ALONE);
    reset(&mut server, 2);
    reset(&mut server, 1);
    assert_eq!(server.clusters().count(), 0);

    assert_eq!(join_alone(&mut server, 3, 2), []);
    assert_eq!(wait(&mut server, 3, LEASE), [3]);
}

#[test]
fn a_disconnected_node_that_is_off_does_not_hold_up_the_vote() {
    let mut server = with_silent_first_node(SECOND_ALONE);
    reset(&mut server, 1);

    let report = Message::PoweredOff { ring: SECOND_ALONE, nodes: vec![NodeId(1)] };

    assert_eq!(granted(send(&mut server, 2, report).0), [2]);
}

#[test]
fn a_node_that_has_confirmed_the_loss_holds_no_vote() {
    let mut server = with_silent_first_node(SECOND_ALONE);
    let bytes = |seq| Frame { seq: Some(seq), message: Message::VoteInfoReply }.encode();
    report_ring(&mut server, 1, RingId { node: NodeId(1), seq: 5 }, &[1]);
    for seq in 1..10 {
        server.handle(NOW, ConnectionId(2), Input::Received(bytes(seq)));
    }
    assert_eq!(granted(output(&mut server, 2).0), [1]);

    reset(&mut server, 2);

    assert_eq!(report_ring(&mut server, 1, RingId { node: NodeId(1), seq: 9 }, &[1]), [1]);
}

#[test]
fn a_new_connection_ends_a_vote_only_by_confirming_the_loss() {
    let mut server = with_silent_first_node(SECOND_ALONE);
    reset(&mut server, 2);

    assert_eq!(join(&mut server, 3, "a", Init { node: NodeId(2), ..INIT }), ErrorCode::NONE);
    assert_eq!(report_ring(&mut server, 1, RingId { node: NodeId(1), seq: 5 }, &[1]), []);
    assert_eq!(report_ring(&mut server, 3, SECOND_ALONE, &[2]), []);

    assert_eq!(granted(send(&mut server, 3, Message::VoteInfoReply).0), [1]);
}

#[test]
fn a_restarted_witness_waits_out_the_votes_of_its_predecessor() {
    let mut server = Server::new(SETTINGS, NOW);

    assert_eq!(join_alone(&mut server, 1, 2), []);
    assert_eq!(wait(&mut server, 1, LEASE - Duration::from_millis(1)), []);
    assert_eq!(wait(&mut server, 1, LEASE), [1]);
}

#[test]
fn votes_without_a_connection_are_bounded() {
    let mut server = Server::new(Settings { connections_max: 3, ..SETTINGS }, NOW);
    for id in 0..3 {
        join(&mut server, id, &format!("cluster{id}"), INIT);
        assert_eq!(report_ring(&mut server, id, INIT.ring, &[1]), []);
        let list = List::Config { initial: true, version: None };
        let nodes = vec![(NodeId(1), None)];
        assert_eq!(granted(send(&mut server, id, Message::NodeList { list, nodes }).0), [id]);
        reset(&mut server, id);
    }

    let opened = Input::Opened { address: "test".to_owned() };
    server.handle(NOW, ConnectionId(3), opened.clone());
    assert_eq!(server.connections(), 0);

    server.handle_timeout(NOW + LEASE);
    server.handle(NOW + LEASE, ConnectionId(4), opened);
    assert_eq!(server.connections(), 1);
}
