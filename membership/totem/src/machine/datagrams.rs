//! Opens and seals datagrams: sender validation, frame dispatch and link selection.

use std::collections::BTreeMap;

use bytes::BytesMut;
use membership_base::NodeId;
use smallvec::SmallVec;

use super::peers::{Challenge, EXTRA_SPACING, Peer};
use super::{Effect, Totem};
use crate::seal::{self, ALL, Header, Opener, Reject};
use crate::wire::{Frame, Phase};

/// Ring numbers are accepted at most this far ahead of known ones, which exceeds all rings of a million
/// restarts.
const RING_SEQ_AHEAD: u64 = 1 << 40;
/// Up to this many receivers, sending a frame does not allocate.
const FEW: usize = 16;

impl Totem {
    pub(super) fn on_packet(&mut self, link: u8, bytes: BytesMut) {
        if matches!(self.phase, Phase::Idle | Phase::Left) || self.on_abandonment(link, &bytes) {
            return;
        }
        let sender = seal::claimed_sender(&bytes);
        let Err(reject) = self.try_packet(link, bytes) else { return };

        if matches!(reject, Reject::Key | Reject::Mode | Reject::Cluster)
            && let Some(peer) = sender.and_then(|sender| self.peers.get_mut(&sender))
        {
            peer.mismatch = Some((reject, self.now));
        }
        if reject != Reject::Replay {
            self.effects.push_back(Effect::Rejected { link, reject });
        }
    }

    fn try_packet(&mut self, link: u8, bytes: BytesMut) -> Result<(), Reject> {
        let header = self.keyring.peek(&bytes)?;
        let from = header.sender;
        let copy = self.has_spare().then(|| bytes.clone());
        let peer = self.peers.get_mut(&from).ok_or(Reject::Sender)?;
        let place = (self.me, link);
        let opened = seal::open(&self.keyring, &mut peer.opener, &header, place, bytes);
        let opened = match (opened, copy) {
            (Err(Reject::Key), Some(copy)) => self.open_with_spare(&header, link, copy)?,
            (result, _) => result?,
        };
        let frame = Frame::take(opened.frame);
        if let Ok(Frame::Challenge(number)) = frame {
            self.send(&[from], &Frame::Answer(number));
        }
        if opened.proven {
            // A delayed datagram may carry the versions of an earlier ring.
            if opened.latest {
                self.compare_versions(from, header.versions);
            }
            if self.peers.get(&from).is_some_and(|peer| peer.incompatible.is_none()) {
                self.on_frame(from, link, frame.map_err(|_| Reject::Frame)?);
            }
            return Ok(());
        }

        if !self.admits_rival(&header)? {
            return Ok(());
        }
        match frame {
            Ok(Frame::Answer(number)) if peer_awaits(&self.peers, from, number) => {
                self.on_proof(from, &header);
                Ok(())
            }
            // Frames from a release with no common version may have any format.
            Err(_) if self.versions.common(header.versions).is_some() => Err(Reject::Frame),
            _ => self.challenge(from),
        }
    }

    /// Records a datagram of an unknown incarnation, and returns whether it may replace the known one.
    fn admits_rival(&mut self, header: &Header) -> Result<bool, Reject> {
        let peer = self.peers.get_mut(&header.sender).ok_or(Reject::Sender)?;
        let known_heard = peer.heard_at();
        peer.rivals.note(self.now, header, known_heard);

        let peer = &self.peers[&header.sender];
        if self.may_replace(peer, header) {
            Ok(true)
        } else if header.incarnation <= peer.incarnation || peer.rivals.has_duplicate(self.now) {
            Err(Reject::Unproven)
        } else {
            // Usually a restarted daemon, whose predecessor has not been silent for long enough.
            Ok(false)
        }
    }

    /// Challenges an unknown incarnation, which is either new or a replay. Only a new one can answer.
    fn challenge(&mut self, from: NodeId) -> Result<(), Reject> {
        let (now, timing) = (self.now, &self.settings.timing);
        let Some(peer) = self.peers.get_mut(&from) else { return Ok(()) };
        let challenge = peer.challenge.get_or_insert_with(|| Challenge {
            number: self.rng.next_u64(),
            first: now,
            last: None,
        });
        if challenge.last.is_some_and(|at| now.since(at) < EXTRA_SPACING) {
            return Ok(());
        }
        challenge.last = Some(now);
        let (number, waiting) = (challenge.number, now.since(challenge.first));
        let unanswered = waiting > timing.suspect_max;
        self.send(&[from], &Frame::Challenge(number));
        if unanswered { Err(Reject::Unproven) } else { Ok(()) }
    }

    /// The incarnation with this header has answered our challenge, so it is alive.
    fn on_proof(&mut self, from: NodeId, header: &Header) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        if let Some(challenge) = peer.challenge.take() {
            // The first ring is formed before any ping has returned.
            let round_trip = self.now.since(challenge.first).min(self.settings.timing.suspect_max);
            peer.links.iter_mut().for_each(|link| link.quality.estimate(round_trip));
        }
        peer.rivals.admitted(header);
        peer.opener = Some(Opener::new(header));
        let (before, now) = (peer.incarnation, header.incarnation);
        if now <= before {
            self.effects.push_back(Effect::IncarnationFell { node: from, from: before, to: now });
        }
        self.on_new_incarnation(from, now);
    }

    fn on_frame(&mut self, from: NodeId, link: u8, frame: Frame) {
        if let Frame::Piece(piece) = frame {
            if let Some(whole) = self.reassemble(from, piece) {
                self.on_frame(from, link, whole);
            }
            return;
        }

        if let Some(seq) = frame.ring_seq().filter(|seq| !self.is_plausible(*seq)) {
            self.effects.push_back(Effect::RingNumberRefused { from, ring_seq: seq });
            return;
        }
        if !matches!(frame, Frame::Leave) {
            self.on_heard(from, link);
        }
        match &frame {
            Frame::Heartbeat(h) => return self.on_heartbeat(from, link, h),
            Frame::Join(j) => self.on_heard_list(from, &j.heard),
            Frame::Ping(number, _) => {
                self.transmit(link, &[from], &[&Frame::Pong(*number).encode()])
            }
            _ => {}
        }
        // Accept only liveness frames until the peer has echoed our incarnation.
        if !self.peers.get(&from).is_some_and(|p| p.verified) {
            self.schedule_heartbeat(from);
            return;
        }
        match frame {
            Frame::Heartbeat(_) | Frame::Challenge(_) | Frame::Ping(..) | Frame::Piece(_) => {}
            Frame::Pong(number) => self.on_pong(from, link, number),
            Frame::Answer(_) => self.on_redundant_response(from),
            Frame::Join(join) => self.on_join(from, join),
            Frame::Commit(commit) => self.on_commit(from, commit),
            Frame::Token(token) => self.on_token(from, token),
            Frame::Data(data) => self.on_data(from, data),
            Frame::Wake(ring) => self.on_wake(ring),
            Frame::TokenAck(ring, token_seq) => self.on_token_evidence(from, ring, token_seq),
            Frame::Suspects(suspects) => self.on_suspects(from, &suspects),
            Frame::Leave => self.on_leave(from),
            Frame::Starved => self.on_starved(from),
        }
    }

    /// Whether a ring number is plausible. Without encryption it can be spoofed, and accepted numbers are
    /// persisted.
    fn is_plausible(&self, ring_seq: u64) -> bool {
        ring_seq <= self.ring_seq.saturating_add(RING_SEQ_AHEAD)
    }

    /// Handles a challenge answer from the known incarnation, which is still alive regardless of what
    /// triggered the challenge.
    fn on_redundant_response(&mut self, from: NodeId) {
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.challenge = None;
        }
    }

    /// Sends a frame to `targets` over the links that the link mode selects.
    pub(crate) fn send(&mut self, targets: &[NodeId], frame: &Frame) {
        match frame {
            Frame::Data(data) => self.send_bytes(targets, &[&data.head(), &data.body], false),
            _ => self.send_bytes(targets, &[&frame.encode()], false),
        }
    }

    /// Sends the parts of an encoded frame. Set `every_link` when the links' state is uncertain.
    pub(crate) fn send_bytes(&mut self, targets: &[NodeId], frame: &[&[u8]], every_link: bool) {
        let mut ways: SmallVec<[(u8, NodeId); FEW]> = SmallVec::new();
        let mode = self.settings.link_mode;
        for to in targets {
            let Some(peer) = self.peers.get_mut(to) else { continue };
            let links = if every_link { peer.links().collect() } else { peer.next_links(mode) };
            ways.extend(links.into_iter().map(|link| (link, *to)));
        }
        ways.sort_by_key(|(link, _)| *link);
        for same in ways.chunk_by(|one, other| one.0 == other.0) {
            let targets: SmallVec<[NodeId; FEW]> = same.iter().map(|(_, to)| *to).collect();
            self.transmit(same[0].0, &targets, frame);
        }
    }

    /// Seals the parts of a frame once for all receivers on this link.
    pub(crate) fn transmit(&mut self, link: u8, targets: &[NodeId], frame: &[&[u8]]) {
        let to = if let [only] = targets { *only } else { ALL };
        let bytes = self.sealer.seal(&self.keyring, to, link, frame);
        let size = frame.iter().map(|part| part.len()).sum();
        for to in targets {
            if self.needs_pieces(*to, link, size) {
                self.transmit_pieces(link, *to, &frame.concat());
            } else {
                self.effects.push_back(Effect::Transmit { to: *to, link, bytes: bytes.clone() });
            }
        }
    }
}

/// Whether this challenge number is outstanding for `from`.
fn peer_awaits(peers: &BTreeMap<NodeId, Peer>, from: NodeId, number: u64) -> bool {
    let challenge = peers.get(&from).and_then(|p| p.challenge.as_ref());
    challenge.is_some_and(|c| c.number == number)
}
