//! Memory for frames. An allocation for each of them would cost more than to fill it.

use bytes::BytesMut;

/// How much is allocated at once. It is free again when the last frame in it is dropped.
const BLOCK: usize = 64 << 10;

#[derive(Default)]
pub(crate) struct Arena(BytesMut);

impl Arena {
    /// An empty buffer with room for `size` bytes. What is written to it is taken out with
    /// [`BytesMut::split`].
    pub(crate) fn room(&mut self, size: usize) -> &mut BytesMut {
        // While nothing in it is in use, the same few pages are used over and over.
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
    fn memory_is_used_again_only_when_no_frame_is_left_in_it() {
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
