//! Tests byte-exact compatibility with Corosync's programs, and the errors for invalid messages.

#![allow(clippy::unwrap_used)]

use membership_base::{NodeId, Rng};
use membership_qdevice::wire::{
    Algorithm, Changes, ErrorCode, Frame, Heuristics, Init, List, Message, NodeState, Reader,
    RingId, TieBreaker, Tls, Vote, is_start_tls, missing,
};

const RING: RingId = RingId { node: NodeId(1), seq: 0x21b40 };

fn every_message() -> Vec<Message> {
    let init = Init {
        node: NodeId(1),
        algorithm: Algorithm::FfSplit,
        heartbeat_ms: 8000,
        tie_breaker: TieBreaker::Node(NodeId(2)),
        ring: RING,
    };
    let both = Changes { heartbeat_ms: Some(8000), keep_active: Some(true) };
    let plain = vec![(NodeId(1), None), (NodeId(2), None)];
    let states = vec![
        (NodeId(1), Some(NodeState::Member)),
        (NodeId(2), Some(NodeState::Dead)),
        (NodeId(3), Some(NodeState::Leaving)),
    ];
    let heuristics = Heuristics::Pass;
    vec![
        Message::Preinit { cluster: "lab".to_owned() },
        Message::PreinitReply { tls: Tls::Required, certificate_required: true },
        Message::StartTls,
        Message::Init(init),
        Message::InitReply {
            error: ErrorCode::NONE,
            algorithms: vec![Algorithm::Other(0), Algorithm::FfSplit, Algorithm::Lms],
        },
        Message::ServerError(ErrorCode::TLS_REQUIRED),
        Message::SetOption(both),
        Message::PoweredOff { ring: RING, nodes: vec![NodeId(2), NodeId(7)] },
        Message::SetOptionReply(Changes::default()),
        Message::EchoRequest,
        Message::EchoReply,
        Message::NodeList {
            list: List::Config { initial: true, version: Some(7) },
            nodes: plain.clone(),
        },
        Message::NodeList { list: List::Config { initial: false, version: None }, nodes: vec![] },
        Message::NodeList { list: List::Membership { ring: RING, heuristics }, nodes: plain },
        Message::NodeList { list: List::Quorum { quorate: true }, nodes: states },
        Message::NodeListReply { list: 2, ring: RING, vote: Vote::NoChange },
        Message::AskForVote,
        Message::AskForVoteReply { ring: RING, vote: Vote::AskLater },
        Message::VoteInfo { ring: RING, vote: Vote::Ack },
        Message::VoteInfoReply,
        Message::HeuristicsChange(Heuristics::Fail),
        Message::HeuristicsChangeReply { ring: RING, vote: Vote::Nack, heuristics },
    ]
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn read(bytes: &[u8]) -> Option<Result<Frame, ErrorCode>> {
    let mut reader = Reader::default();
    reader.push(bytes);
    reader.next().map(|frame| frame.map_err(|refused| refused.error))
}

#[test]
fn every_message_round_trips() {
    for message in every_message() {
        for seq in [None, Some(5)] {
            let frame = Frame { seq, message: message.clone() };
            let bytes = frame.encode();
            assert_eq!(missing(&bytes), 0);
            assert_eq!(missing(&bytes[..bytes.len() - 1]), 1);
            assert_eq!(read(&bytes), Some(Ok(frame)));
            assert_eq!(read(&bytes[..bytes.len() - 1]), None, "it is not complete");
        }
    }
}

/// Traffic captured between `corosync-qdevice` and `corosync-qnetd` 3.0.3.
#[test]
fn encoding_matches_corosync() {
    let golden = include_str!("session.txt");
    for line in golden.lines().filter(|line| !line.starts_with('#') && !line.is_empty()) {
        let digits: Vec<u8> = line.bytes().filter(u8::is_ascii_hexdigit).collect();
        let bytes: Vec<u8> = digits
            .as_chunks::<2>()
            .0
            .iter()
            .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap())
            .collect();
        let frame = read(&bytes).unwrap().unwrap();
        // The peer's capability lists are not retained.
        if !matches!(frame.message, Message::InitReply { .. }) {
            assert_eq!(hex(&frame.encode()), hex(&bytes), "{frame:?}");
        }
    }
    assert!(golden.lines().count() > 10);
}

#[test]
fn invalid_messages_map_to_protocol_errors() {
    let error = |bytes: &[u8]| read(bytes).unwrap().unwrap_err();
    assert_eq!(error(&[0, 0, 0, 0, 0, 0]), ErrorCode::OPTION_MISSING, "no cluster name");
    assert_eq!(error(&[0, 99, 0, 0, 0, 0]), ErrorCode::UNSUPPORTED_MESSAGE);
    assert_eq!(error(&[0, 8, 0, 0, 0, 3, 0, 0, 0]), ErrorCode::MALFORMED, "a torn option");
    assert_eq!(error(&[0, 8, 0, 0, 0, 5, 0, 0, 0, 1, 7]), ErrorCode::MALFORMED, "a short number");
    assert_eq!(error(&[0, 8, 1, 0, 0, 0]), ErrorCode::TOO_LONG);
    assert_eq!(missing(&[0, 8, 1, 0, 0, 0]), 0, "nobody waits for the rest");
    assert_eq!((missing(&[]), missing(&[0, 8, 0, 0, 0, 5])), (6, 5));
    assert!(is_start_tls(&Frame { seq: Some(2), message: Message::StartTls }.encode()));
}

#[test]
fn decoding_never_panics() {
    let mut rng = Rng::new(1);
    let messages = every_message();
    for _ in 0..200_000 {
        let pick = usize::try_from(rng.below(messages.len() as u64)).unwrap();
        let mut bytes = Frame { seq: Some(1), message: messages[pick].clone() }.encode();
        for _ in 0..=rng.below(3) {
            let at = usize::try_from(rng.below(bytes.len() as u64)).unwrap();
            bytes[at] = rng.next_u64().to_le_bytes()[0];
        }
        if let Some(Ok(frame)) = read(&bytes) {
            assert_eq!(read(&frame.encode()), Some(Ok(frame)));
        }
    }
}
