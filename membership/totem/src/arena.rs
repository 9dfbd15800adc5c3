//! Arena for frame buffers. Allocating each frame separately would cost more than filling it.

use bytes::BytesMut;

/// Block size. A block is freed when its last frame is dropped.
const BLOCK: usize = 64 << 10;

#[derive(Default)]
pub(crate) struct Arena(BytesMut);

impl Arena {
    /// Returns an empty buffer with room for `size` bytes. Extract the contents with [`BytesMut::split`].
    pub(crate) fn room(&mut self, size: usize) -> &mut BytesMut {
        // If the block is unused, reclaim it so that the same few pages are reused.
        if !self.0.try_reclaim(BLOCK.max(size)) && self.0.capacity() < size {
            self.0 = BytesMut::with_capacity(BLOCK.max(size));
        }
        &mut self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn block_is_reused_only_when_unreferenced() {
        let mut arena = Arena::default();
        let mut frame = |fill: u8| {
            let room = arena.room(1000);
            room.resize(1000, fill);
            room.split().freeze()
        };
        let kept: Vec<_> = (0..200).map(&mut frame).collect();
        assert!(kept.iter().zip(0..).all(|(frame, fill)| frame[..] == [fill; 1000]));
        drop(kept);
        let place = frame(1).as_ptr();
        assert_eq!(frame(2).as_ptr(), place);
    }
}
