//! Message encoding: a 16-bit type, a 32-bit body length, and options.
//!
//! Decoding accepts arbitrary bytes and maps each defect to the protocol's [`ErrorCode`]. Unknown options are
//! ignored, as the protocol requires.

use membership_base::NodeId;

use crate::options::{Options, Writer, kind};
pub use crate::types::{
    Algorithm, ErrorCode, Heuristics, NodeState, RingId, TieBreaker, Tls, Vote,
};

/// Maximum message size in bytes, excluding the header.
pub const MESSAGE_MAX: usize = 32 << 10;
const HEADER: usize = 6;
/// Exclusive upper bound of the message types.
const TYPES: u16 = 18;

/// The kind of a node list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum List {
    /// The configured nodes.
    Config {
        /// Whether this is the first such list on the connection.
        initial: bool,
        /// `totem.config_version`.
        version: Option<u64>,
    },
    /// The members of the sender's partition.
    Membership {
        ring: RingId,
        /// The sender's heuristics result.
        heuristics: Heuristics,
    },
    /// The configured nodes with their states.
    Quorum {
        /// Whether the sender's partition has quorum.
        quorate: bool,
    },
}

impl List {
    pub(crate) fn code(self) -> u8 {
        match self {
            List::Config { initial: true, .. } => 0,
            List::Config { initial: false, .. } => 1,
            List::Membership { .. } => 2,
            List::Quorum { .. } => 3,
        }
    }
}

/// A node's handshake parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Init {
    pub node: NodeId,
    pub algorithm: Algorithm,
    pub heartbeat_ms: u32,
    pub tie_breaker: TieBreaker,
    pub ring: RingId,
}

/// Settings that can change while a node is connected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    pub heartbeat_ms: Option<u32>,
    /// `keep_active_partition_tie_breaker`: in a tie, the partition that had the vote keeps it.
    pub keep_active: Option<bool>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// The first message of a node.
    Preinit { cluster: String },
    /// The witness's reply.
    PreinitReply {
        tls: Tls,
        /// Whether the node needs a certificate.
        certificate_required: bool,
    },
    /// The node starts TLS after this message.
    StartTls,
    /// The node's handshake.
    Init(Init),
    /// The witness accepts or rejects the node.
    InitReply {
        error: ErrorCode,
        /// Algorithms that the witness supports.
        algorithms: Vec<Algorithm>,
    },
    /// The witness refuses a message.
    ServerError(ErrorCode),
    /// The node changes settings.
    SetOption(Changes),
    /// The resulting settings.
    SetOptionReply(Changes),
    /// These nodes have announced their leave, or fence devices have reported, since this ring was installed,
    /// that they are off. It is sent as a [`Message::SetOption`], which any witness answers.
    PoweredOff { ring: RingId, nodes: Vec<NodeId> },
    /// Asks whether the last partition with quorum was this node alone. It is sent as a [`Message::SetOption`] too.
    AskIfLast,
    /// The answer if it was, with the node's current ring. Otherwise the answer is a [`Message::SetOptionReply`].
    WasLast { ring: RingId },
    /// Heartbeat request.
    EchoRequest,
    /// Heartbeat reply.
    EchoReply,
    /// The node sends a list.
    NodeList {
        list: List,
        /// The nodes, with their states if it is a [`List::Quorum`].
        nodes: Vec<(NodeId, Option<NodeState>)>,
    },
    /// The witness replies to a list.
    NodeListReply {
        /// The list's type, as it was sent.
        list: u8,
        /// The ring that the vote is for.
        ring: RingId,
        vote: Vote,
    },
    /// The node asks for a decision.
    AskForVote,
    /// The witness's decision.
    AskForVoteReply {
        /// The ring that the vote is for.
        ring: RingId,
        vote: Vote,
    },
    /// The witness has decided.
    VoteInfo {
        /// The ring that the vote is for.
        ring: RingId,
        vote: Vote,
    },
    /// The node has applied the decision.
    VoteInfoReply,
    /// The node's heuristics result changed.
    HeuristicsChange(Heuristics),
    /// The witness's reply.
    HeuristicsChangeReply {
        /// The ring that the vote is for.
        ring: RingId,
        vote: Vote,
        /// The result that the node reported.
        heuristics: Heuristics,
    },
}

/// A message with its sequence number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// Matches a reply to its request.
    pub seq: Option<u32>,
    pub message: Message,
}

/// An invalid message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refused {
    /// The sequence number, if it could be parsed.
    pub seq: Option<u32>,
    pub error: ErrorCode,
}

/// Buffers received bytes and iterates over complete messages. After [`ErrorCode::TOO_LONG`] the connection
/// is unusable.
#[derive(Clone, Debug, Default)]
pub struct Reader(Vec<u8>);

impl Reader {
    /// Appends received bytes. Callers drain all messages first, so at most one is buffered.
    pub fn push(&mut self, bytes: &[u8]) {
        self.0.extend(bytes);
    }
}

impl Iterator for Reader {
    type Item = Result<Frame, Refused>;

    fn next(&mut self) -> Option<Result<Frame, Refused>> {
        let (kind, rest) = self.0.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let length = usize::try_from(u32::from_be_bytes(*length)).unwrap_or(usize::MAX);
        if length > MESSAGE_MAX {
            return Some(Err(Refused { seq: None, error: ErrorCode::TOO_LONG }));
        }
        let frame = decode(u16::from_be_bytes(*kind), rest.get(..length)?);
        self.0.drain(..HEADER + length);
        Some(frame)
    }
}

fn decode(kind: u16, body: &[u8]) -> Result<Frame, Refused> {
    let malformed = Refused { seq: None, error: ErrorCode::MALFORMED };
    let options = Options::read(body).ok_or(malformed)?;
    let seq = match options.array(kind::SEQUENCE) {
        Some(None) => return Err(malformed),
        Some(Some(seq)) => Some(u32::from_be_bytes(seq)),
        None => None,
    };
    let message = message(kind, &options).map_err(|error| Refused { seq, error })?;
    Ok(Frame { seq, message })
}

/// Reads a required option, which must be well-formed.
fn need<T>(value: Option<Option<T>>) -> Result<T, ErrorCode> {
    value.ok_or(ErrorCode::OPTION_MISSING)?.ok_or(ErrorCode::MALFORMED)
}

/// Reads an optional option, which must be well-formed if present.
fn may<T>(value: Option<Option<T>>) -> Result<Option<T>, ErrorCode> {
    value.map(|v| v.ok_or(ErrorCode::MALFORMED)).transpose()
}

fn message(kind: u16, o: &Options<'_>) -> Result<Message, ErrorCode> {
    let vote = || need(o.array(kind::VOTE).map(|v| v.and_then(vote)));
    let ring = || need(o.array(kind::RING)).map(ring);
    let heuristics = || may(o.array(kind::HEURISTICS).map(|v| v.and_then(heuristics)));
    Ok(match kind {
        0 => {
            let name = need(o.get(kind::CLUSTER).map(|v| String::from_utf8(v.to_vec()).ok()))?;
            Message::Preinit { cluster: name }
        }
        1 => Message::PreinitReply {
            tls: need(o.array(kind::TLS).map(|v| match v {
                Some([0]) => Some(Tls::Off),
                Some([1]) => Some(Tls::On),
                Some([2]) => Some(Tls::Required),
                _ => None,
            }))?,
            certificate_required: need(o.array(kind::CERTIFICATE_REQUIRED))? != [0],
        },
        2 => Message::StartTls,
        3 => Message::Init(Init {
            node: NodeId(u32::from_be_bytes(need(o.array(kind::NODE_ID))?)),
            algorithm: Algorithm::of(u16::from_be_bytes(need(o.array(kind::ALGORITHM))?)),
            heartbeat_ms: u32::from_be_bytes(need(o.array(kind::HEARTBEAT))?),
            tie_breaker: need(o.array(kind::TIE_BREAKER).map(|v| v.and_then(tie_breaker)))?,
            ring: ring()?,
        }),
        4 => Message::InitReply {
            error: ErrorCode(u16::from_be_bytes(need(o.array(kind::ERROR))?)),
            algorithms: may(o.shorts(kind::SUPPORTED_ALGORITHMS))?
                .unwrap_or_default()
                .into_iter()
                .map(Algorithm::of)
                .collect(),
        },
        5 => Message::ServerError(ErrorCode(u16::from_be_bytes(need(o.array(kind::ERROR))?))),
        6 if o.get(kind::POWERED_OFF).is_some() => {
            Message::PoweredOff { ring: ring()?, nodes: powered_off(o)? }
        }
        6 if o.get(kind::WAS_LAST).is_some() => Message::AskIfLast,
        7 if o.get(kind::WAS_LAST).is_some() => Message::WasLast { ring: ring()? },
        6 => Message::SetOption(changes(o)?),
        7 => Message::SetOptionReply(changes(o)?),
        8 => Message::EchoRequest,
        9 => Message::EchoReply,
        10 => node_list(o, heuristics()?.unwrap_or_default())?,
        11 => {
            let [list] = need(o.array(kind::LIST))?;
            Message::NodeListReply { list, ring: ring()?, vote: vote()? }
        }
        12 => Message::AskForVote,
        13 => Message::AskForVoteReply { ring: ring()?, vote: vote()? },
        14 => Message::VoteInfo { ring: ring()?, vote: vote()? },
        15 => Message::VoteInfoReply,
        16 => Message::HeuristicsChange(heuristics()?.ok_or(ErrorCode::OPTION_MISSING)?),
        17 => {
            let heuristics = heuristics()?.ok_or(ErrorCode::OPTION_MISSING)?;
            Message::HeuristicsChangeReply { ring: ring()?, vote: vote()?, heuristics }
        }
        _ => return Err(ErrorCode::UNSUPPORTED_MESSAGE),
    })
}

fn changes(o: &Options<'_>) -> Result<Changes, ErrorCode> {
    Ok(Changes {
        heartbeat_ms: may(o.array(kind::HEARTBEAT))?.map(u32::from_be_bytes),
        keep_active: may(o.array(kind::KEEP_ACTIVE))?.map(|v| v != [0]),
    })
}

fn powered_off(o: &Options<'_>) -> Result<Vec<NodeId>, ErrorCode> {
    let mut nodes = Vec::new();
    for value in o.all(kind::POWERED_OFF) {
        let id = value.try_into().map_err(|_| ErrorCode::MALFORMED)?;
        nodes.push(NodeId(u32::from_be_bytes(id)));
    }
    Ok(nodes)
}

fn node_list(o: &Options<'_>, heuristics: Heuristics) -> Result<Message, ErrorCode> {
    let list = match need(o.array(kind::LIST))? {
        [code @ (0 | 1)] => {
            let version = may(o.array(kind::CONFIG_VERSION))?.map(u64::from_be_bytes);
            List::Config { initial: code == 0, version }
        }
        [2] => List::Membership { ring: ring(need(o.array(kind::RING))?), heuristics },
        [3] => List::Quorum { quorate: need(o.array(kind::QUORATE))? != [0] },
        _ => return Err(ErrorCode::MALFORMED),
    };
    let nodes: Option<_> = o.all(kind::NODE_INFO).map(node_info).collect();
    Ok(Message::NodeList { list, nodes: nodes.ok_or(ErrorCode::MALFORMED)? })
}

fn node_info(value: &[u8]) -> Option<(NodeId, Option<NodeState>)> {
    let options = Options::read(value)?;
    let id = NodeId(u32::from_be_bytes(options.array(kind::NODE_ID)??));
    let state = match options.array(kind::NODE_STATE) {
        None => None,
        Some(Some([1])) => Some(NodeState::Member),
        Some(Some([2])) => Some(NodeState::Dead),
        Some(Some([3])) => Some(NodeState::Leaving),
        Some(_) => return None,
    };
    Some((id, state))
}

fn ring(value: [u8; 12]) -> RingId {
    let [a, b, c, d, seq @ ..] = value;
    RingId { node: NodeId(u32::from_be_bytes([a, b, c, d])), seq: u64::from_be_bytes(seq) }
}

fn vote(value: [u8; 1]) -> Option<Vote> {
    Some(match value {
        [1] => Vote::Ack,
        [2] => Vote::Nack,
        [3] => Vote::AskLater,
        [4] => Vote::WaitForReply,
        [5] => Vote::NoChange,
        _ => return None,
    })
}

fn heuristics(value: [u8; 1]) -> Option<Heuristics> {
    match value {
        [1] => Some(Heuristics::Pass),
        [2] => Some(Heuristics::Fail),
        _ => None,
    }
}

fn tie_breaker(value: [u8; 5]) -> Option<TieBreaker> {
    let [mode, id @ ..] = value;
    Some(match mode {
        1 => TieBreaker::Lowest,
        2 => TieBreaker::Highest,
        3 => TieBreaker::Node(NodeId(u32::from_be_bytes(id))),
        _ => return None,
    })
}

impl Frame {
    pub fn encode(&self) -> Vec<u8> {
        let mut options = Writer::default();
        // Corosync's programs write the sequence number first, except in this message.
        let first = !matches!(self.message, Message::InitReply { .. });
        if let Some(seq) = self.seq.filter(|_| first) {
            options.long(kind::SEQUENCE, seq);
        }
        let kind = self.write(&mut options);
        let Writer(body) = options;
        let length = u32::try_from(body.len()).unwrap_or(u32::MAX);
        [&kind.to_be_bytes()[..], &length.to_be_bytes(), &body].concat()
    }

    /// Writes the options and returns the message's type.
    fn write(&self, o: &mut Writer) -> u16 {
        match &self.message {
            Message::Preinit { cluster } => {
                o.bytes(kind::CLUSTER, cluster.as_bytes());
                0
            }
            Message::PreinitReply { tls, certificate_required } => {
                let tls = match tls {
                    Tls::Off => 0,
                    Tls::On => 1,
                    Tls::Required => 2,
                };
                o.byte(kind::TLS, tls)
                    .byte(kind::CERTIFICATE_REQUIRED, u8::from(*certificate_required));
                1
            }
            Message::StartTls => 2,
            Message::Init(init) => {
                write_init(o, init);
                3
            }
            Message::InitReply { error, algorithms } => {
                write_init_reply(o, *error, algorithms, self.seq);
                4
            }
            Message::ServerError(error) => {
                o.short(kind::ERROR, error.0);
                5
            }
            Message::SetOption(changes) => {
                write_changes(o, *changes);
                6
            }
            Message::SetOptionReply(changes) => {
                write_changes(o, *changes);
                7
            }
            Message::PoweredOff { ring, nodes } => {
                write_ring(o, *ring);
                for node in nodes {
                    o.long(kind::POWERED_OFF, node.0);
                }
                6
            }
            Message::AskIfLast => {
                o.byte(kind::WAS_LAST, 1);
                6
            }
            Message::WasLast { ring } => {
                write_ring(o, *ring);
                o.byte(kind::WAS_LAST, 1);
                7
            }
            Message::EchoRequest => 8,
            Message::EchoReply => 9,
            Message::NodeList { list, nodes } => {
                write_list(o, *list, nodes);
                10
            }
            Message::NodeListReply { list, ring, vote } => {
                o.byte(kind::LIST, *list);
                write_ring(o, *ring);
                write_vote(o, *vote);
                11
            }
            Message::AskForVote => 12,
            Message::AskForVoteReply { ring, vote } => {
                write_vote(o, *vote);
                write_ring(o, *ring);
                13
            }
            Message::VoteInfo { ring, vote } => {
                write_vote(o, *vote);
                write_ring(o, *ring);
                14
            }
            Message::VoteInfoReply => 15,
            Message::HeuristicsChange(result) => {
                write_heuristics(o, *result);
                16
            }
            Message::HeuristicsChangeReply { ring, vote, heuristics } => {
                write_vote(o, *vote);
                write_ring(o, *ring);
                write_heuristics(o, *heuristics);
                17
            }
        }
    }
}

fn write_init(o: &mut Writer, init: &Init) {
    o.shorts(kind::SUPPORTED_MESSAGES, 0..TYPES);
    o.shorts(kind::SUPPORTED_OPTIONS, 0..kind::END);
    o.long(kind::NODE_ID, init.node.0)
        .short(kind::ALGORITHM, init.algorithm.code())
        .long(kind::HEARTBEAT, init.heartbeat_ms);
    let (mode, id) = match init.tie_breaker {
        TieBreaker::Lowest => (1, 0),
        TieBreaker::Highest => (2, 0),
        TieBreaker::Node(id) => (3, id.0),
    };
    o.bytes(kind::TIE_BREAKER, &[&[mode][..], &id.to_be_bytes()].concat());
    write_ring(o, init.ring);
}

fn write_init_reply(o: &mut Writer, error: ErrorCode, algorithms: &[Algorithm], seq: Option<u32>) {
    o.short(kind::ERROR, error.0);
    o.shorts(kind::SUPPORTED_MESSAGES, 0..TYPES);
    o.shorts(kind::SUPPORTED_OPTIONS, 0..kind::END);
    if let Some(seq) = seq {
        o.long(kind::SEQUENCE, seq);
    }
    let max = u32::try_from(MESSAGE_MAX).unwrap_or(u32::MAX);
    o.long(kind::REQUEST_MAX, max).long(kind::REPLY_MAX, max);
    o.shorts(kind::SUPPORTED_ALGORITHMS, algorithms.iter().map(|a| a.code()));
}

fn write_changes(o: &mut Writer, changes: Changes) {
    if let Some(interval) = changes.heartbeat_ms {
        o.long(kind::HEARTBEAT, interval);
    }
    if let Some(keep) = changes.keep_active {
        o.byte(kind::KEEP_ACTIVE, u8::from(keep));
    }
}

fn write_list(o: &mut Writer, list: List, nodes: &[(NodeId, Option<NodeState>)]) {
    o.byte(kind::LIST, list.code());
    match list {
        List::Config { version: Some(version), .. } => {
            o.bytes(kind::CONFIG_VERSION, &version.to_be_bytes());
        }
        List::Config { version: None, .. } => {}
        List::Membership { ring, .. } => write_ring(o, ring),
        List::Quorum { quorate } => {
            o.byte(kind::QUORATE, u8::from(quorate));
        }
    }
    for (node, state) in nodes {
        let mut info = Writer::default();
        info.long(kind::NODE_ID, node.0);
        if let Some(state) = state {
            let state = match state {
                NodeState::Member => 1,
                NodeState::Dead => 2,
                NodeState::Leaving => 3,
            };
            info.byte(kind::NODE_STATE, state);
        }
        o.bytes(kind::NODE_INFO, &info.0);
    }
    if let List::Membership { heuristics, .. } = list {
        write_heuristics(o, heuristics);
    }
}

fn write_ring(o: &mut Writer, ring: RingId) {
    let value = [&ring.node.0.to_be_bytes()[..], &ring.seq.to_be_bytes()].concat();
    o.bytes(kind::RING, &value);
}

fn write_vote(o: &mut Writer, vote: Vote) {
    let code = match vote {
        Vote::Ack => 1,
        Vote::Nack => 2,
        Vote::AskLater => 3,
        Vote::WaitForReply => 4,
        Vote::NoChange => 5,
    };
    o.byte(kind::VOTE, code);
}

fn write_heuristics(o: &mut Writer, heuristics: Heuristics) {
    match heuristics {
        Heuristics::Undefined => {}
        Heuristics::Pass => drop(o.byte(kind::HEURISTICS, 1)),
        Heuristics::Fail => drop(o.byte(kind::HEURISTICS, 2)),
    }
}

/// Bytes still needed to complete the message in `bytes`, or to read its length. Also 0 if the message is too
/// long, which [`Reader`] reports.
pub fn missing(bytes: &[u8]) -> usize {
    let Some(&[_, _, length @ ..]) = bytes.first_chunk::<HEADER>() else {
        return HEADER - bytes.len();
    };
    let length = usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX);
    if length > MESSAGE_MAX { 0 } else { (HEADER + length).saturating_sub(bytes.len()) }
}

/// Whether this message is the last one before TLS.
pub fn is_start_tls(message: &[u8]) -> bool {
    message.starts_with(&[0, 2])
}
