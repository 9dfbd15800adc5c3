//! Sends a frame in small pieces over a path that drops it whole.
//!
//! A message keeps its size once it has a sequence number, and tokens and joins grow with the ring. Pieces are
//! below the ordering protocol: the receiver handles the reassembled frame like any other.

use std::collections::VecDeque;

use membership_base::NodeId;

use super::{Effect, Totem};
use crate::wire::{Frame, Piece};

/// With all headers, a piece fits into a packet of 576 bytes.
const PIECE_BYTES: usize = 448;
/// Incomplete frames kept per peer. The oldest is dropped, and its sender retransmits it.
const INCOMPLETE_MAX: usize = 16;

/// The incomplete frames of one peer, each with its number.
#[derive(Default)]
pub(crate) struct Reassembly(VecDeque<(u64, Vec<Option<Vec<u8>>>)>);

impl Reassembly {
    /// Returns the encoded frame that this piece completes.
    fn add(&mut self, piece: Piece) -> Option<Vec<u8>> {
        if piece.bytes.len() > PIECE_BYTES {
            return None;
        }
        if self.0.iter().all(|(frame, _)| *frame != piece.frame) {
            self.0.push_front((piece.frame, vec![None; piece.count.into()]));
            self.0.truncate(INCOMPLETE_MAX);
        }

        let position = self.0.iter().position(|(frame, _)| *frame == piece.frame)?;
        let (_, slots) = &mut self.0[position];
        *slots.get_mut(usize::from(piece.index))? = Some(piece.bytes);
        if slots.contains(&None) {
            return None;
        }

        let (_, slots) = self.0.remove(position)?;
        Some(slots.into_iter().flatten().flatten().collect())
    }
}

impl Totem {
    /// Whether the link is known to drop a frame of this size, and pieces would help.
    pub(super) fn needs_pieces(&self, to: NodeId, link: u8, size: usize) -> bool {
        let Some(peer) = self.peers.get(&to) else { return false };
        let datagram = size + self.keyring.overhead();
        let drops =
            peer.links.iter().any(|known| known.number == link && known.path.drops(datagram));
        drops && size > PIECE_BYTES
    }

    /// Repeats a frame that keeps getting lost, in case its size is the cause.
    pub(super) fn repeat_in_pieces(&mut self, to: NodeId, frame: &[u8]) {
        if frame.len() <= PIECE_BYTES {
            return;
        }
        let Some(peer) = self.peers.get_mut(&to) else { return };
        for link in peer.next_links(self.settings.link_mode) {
            self.transmit_pieces(link, to, frame);
        }
    }

    pub(super) fn transmit_pieces(&mut self, link: u8, to: NodeId, frame: &[u8]) {
        // The largest datagram has fewer pieces.
        let Ok(count) = u8::try_from(frame.len().div_ceil(PIECE_BYTES)) else { return };

        self.split_frames += 1;
        for (index, bytes) in (0..count).zip(frame.chunks(PIECE_BYTES)) {
            let piece = Piece { frame: self.split_frames, index, count, bytes: bytes.to_vec() };
            let bytes = self.sealer.seal(&self.keyring, to, link, &[&Frame::Piece(piece).encode()]);
            self.effects.push_back(Effect::Transmit { to, link, bytes });
        }
    }

    /// Returns the frame that this piece completes.
    pub(super) fn reassemble(&mut self, from: NodeId, piece: Piece) -> Option<Frame> {
        let bytes = self.peers.get_mut(&from)?.pieces.add(piece)?;
        match Frame::take(bytes.into()) {
            Ok(Frame::Piece(_)) | Err(_) => None,
            Ok(frame) => Some(frame),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn piece(frame: u64, index: u8) -> Piece {
        Piece { frame, index, count: 2, bytes: vec![index] }
    }

    #[test]
    fn pieces_may_be_reordered_repeated_or_invalid() {
        let mut reassembly = Reassembly::default();
        for early in [piece(1, 1), piece(2, 0), piece(1, 1), piece(1, 2)] {
            assert_eq!(reassembly.add(early), None);
        }
        assert_eq!(reassembly.add(piece(1, 0)), Some(vec![0, 1]));
    }

    #[test]
    fn incomplete_frames_are_bounded() {
        let mut reassembly = Reassembly::default();
        for frame in 0..100 {
            reassembly.add(piece(frame, 0));
        }
        assert_eq!(reassembly.0.len(), INCOMPLETE_MAX);
    }
}
