//! Messages between a node and its witness.

use std::time::Duration;

use membership_base::{Instant, NodeId};
use membership_qdevice::client::{self, Client};
use membership_qdevice::server::{self, ConnectionId, Server};
use membership_qdevice::wire::{
    Algorithm, ErrorCode, Frame, Heuristics, Init, List, Message, RingId, TieBreaker, Tls, Vote,
};

const RING: RingId = RingId { node: NodeId(1), seq: 1024 };
const NODES: [NodeId; 2] = [NodeId(1), NodeId(2)];

fn encode(messages: Vec<Message>) -> Vec<u8> {
    let frames = (1..).zip(messages).map(|(seq, message)| Frame { seq: Some(seq), message });
    frames.flat_map(|frame| frame.encode()).collect()
}

/// The message with which a witness accepts a node.
fn welcome() -> Vec<u8> {
    let preinit = Message::PreinitReply { tls: Tls::Off, certificate_required: false };
    let algorithms = vec![Algorithm::FfSplit];
    encode(vec![preinit, Message::InitReply { error: ErrorCode::NONE, algorithms }])
}

/// The data that each side sends in a normal session.
pub(crate) fn sessions() -> Vec<Vec<u8>> {
    let nodes: Vec<_> = NODES.iter().map(|id| (*id, None)).collect();
    let init = Init {
        node: NodeId(1),
        algorithm: Algorithm::FfSplit,
        heartbeat_ms: 8000,
        tie_breaker: TieBreaker::Lowest,
        ring: RING,
    };
    let config = List::Config { initial: true, version: None };
    let members = List::Membership { ring: RING, heuristics: Heuristics::Pass };
    let node = vec![
        Message::Preinit { cluster: "fuzz".to_owned() },
        Message::Init(init),
        Message::NodeList { list: config, nodes: nodes.clone() },
        Message::NodeList { list: members, nodes },
        Message::EchoRequest,
        Message::HeuristicsChange(Heuristics::Fail),
        Message::VoteInfoReply,
    ];
    let votes = [Vote::Ack, Vote::Nack].map(|vote| Message::VoteInfo { ring: RING, vote });
    vec![encode(node), [welcome(), encode(votes.into())].concat()]
}

/// Data that a witness receives from a node, and a node from a witness: neither may panic or loop forever.
pub fn witness(data: &[u8]) {
    let settings = server::Settings {
        tls: Tls::On,
        certificate_required: true,
        keep_active: false,
        connections_max: 2,
    };
    let now = Instant(1);
    let mut server = Server::new(settings, now);
    for id in [ConnectionId(1), ConnectionId(2)] {
        server.handle(now, id, server::Input::Opened { address: "fuzz".to_owned() });
        server.handle(now, id, server::Input::Received(data.to_vec()));
    }
    server.handle_timeout(now + Duration::from_secs(3600));
    let effects = std::iter::from_fn(|| server.poll_effect()).count();
    assert!(effects <= data.len() + 100, "{effects} effects");
    assert_eq!(server.connections(), 0, "silent connections are given up");

    let mut client = Client::new(client::Settings {
        cluster: "fuzz".to_owned(),
        me: NodeId(1),
        nodes: NODES.to_vec(),
        algorithm: Algorithm::FfSplit,
        tie_breaker: TieBreaker::Lowest,
        keep_active: true,
        tls: Tls::On,
        heartbeat: Duration::from_secs(8),
        connect_timeout: Duration::from_secs(8),
        checks: None,
    });
    client.handle(now, client::Input::Ring { ring: RING, members: NODES.to_vec() });
    client.handle_timeout(now);
    client.handle(now, client::Input::Connected);
    client.handle(now, client::Input::Received(data.to_vec()));
    client.handle_timeout(now + Duration::from_secs(3600));
    assert!(std::iter::from_fn(|| client.poll_effect()).count() <= data.len() + 100);
    assert_ne!(client.status().vote, Some(true), "an old vote does not count");
}
