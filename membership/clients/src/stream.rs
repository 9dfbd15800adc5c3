//! Non-blocking input and output buffers for a connection.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use membership_api::MESSAGE_MAX;
use membership_api::frame::{self, HEAD, Kind};

/// Default read size, unless a message is larger.
const READ: usize = 64 << 10;
/// Read size after a read has filled the buffer.
const READ_MORE: usize = 256 << 10;
/// Buffer capacity retained after large messages.
const RETAINED_CAPACITY: usize = 2 << 20;
/// Maximum client bytes batched into one ring message, unless a single message is larger.
const BATCH_MAX: usize = 60_000;
/// A client that sends this many messages between two reads is considered to be streaming.
const STREAM: usize = 8;
/// Maximum number of buffers per vectored write.
const PARTS: usize = 64;

/// Output queue.
#[derive(Default)]
pub(crate) struct Outgoing {
    /// Each buffer with the offset of its first unwritten byte.
    parts: VecDeque<(Arc<Vec<u8>>, usize)>,
    bytes: usize,
}

impl Outgoing {
    pub(crate) fn push(&mut self, part: Arc<Vec<u8>>, start: usize) {
        self.bytes += part.len() - start;
        self.parts.push_back((part, start));
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Writes as much as the socket accepts.
    pub(crate) fn flush(&mut self, mut stream: &UnixStream) -> io::Result<()> {
        while !self.parts.is_empty() {
            let parts: Vec<IoSlice<'_>> = self
                .parts
                .iter()
                .take(PARTS)
                .map(|(part, start)| IoSlice::new(&part[*start..]))
                .collect();
            match stream.write_vectored(&parts) {
                Ok(written) => self.written(written),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn written(&mut self, mut count: usize) {
        self.bytes -= count;
        while let Some((part, start)) = self.parts.front_mut() {
            let rest = part.len() - *start;
            if count < rest {
                *start += count;
                return;
            }
            count -= rest;
            self.parts.pop_front();
        }
    }
}

/// Input buffer.
#[derive(Default)]
pub(crate) struct Input {
    bytes: Vec<u8>,
    start: usize,
    end: usize,
    /// Read-ahead is suspended until some input is consumed.
    pub(crate) is_full: bool,
}

/// The next item in the input buffer.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// No complete frame.
    Nothing,
    /// Message frames of this total size.
    Messages(usize),
    /// A control frame: total size and payload length.
    Words(usize, usize),
    /// Malformed input.
    Nonsense,
}

impl Input {
    /// Reads the available data. Returns false at EOF.
    pub(crate) fn read(&mut self, stream: &UnixStream) -> io::Result<bool> {
        self.make_room();
        self.read_until(stream, self.bytes.len())
    }

    /// Reads ahead while the buffered input is blocked: all of the next frame except its last byte.
    ///
    /// A client cannot read its own messages while it writes one that exceeds the socket buffer, which could
    /// deadlock the group. Reading ahead lets the write finish. The unread byte signals the library not to
    /// start another message.
    pub(crate) fn read_ahead(&mut self, stream: &UnixStream) {
        let mut rest = &self.bytes[self.start..self.end];
        while let Ok(Some((.., whole))) = frame::first(rest, MESSAGE_MAX) {
            rest = &rest[whole..];
        }
        let missing = (next_size(rest) - 1).saturating_sub(rest.len());
        let until = self.end + missing;
        self.bytes.resize(until.max(self.bytes.len()), 0);
        // EOF is reported by the next regular read.
        self.is_full = missing == 0 || !self.read_until(stream, until).unwrap_or(false);
    }

    fn read_until(&mut self, mut stream: &UnixStream, until: usize) -> io::Result<bool> {
        if self.end == until {
            return Ok(true);
        }
        match stream.read(&mut self.bytes[self.end..until]) {
            Ok(0) => Ok(false),
            Ok(count) => {
                self.end += count;
                Ok(true)
            }
            Err(error)
                if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) =>
            {
                Ok(true)
            }
            Err(error) => Err(error),
        }
    }

    fn make_room(&mut self) {
        let least = if self.end >= READ { READ_MORE } else { READ };
        if self.start > 0 {
            self.bytes.copy_within(self.start..self.end, 0);
            (self.start, self.end) = (0, self.end - self.start);
        }
        // A large message must fit entirely; otherwise grow only if there is more to read.
        let size = least.max(next_size(&self.bytes[..self.end]));
        if size > self.bytes.len() {
            self.bytes.resize(size, 0);
        } else if self.end == 0 && self.bytes.len() > RETAINED_CAPACITY {
            self.bytes.truncate(size);
            self.bytes.shrink_to_fit();
        }
    }

    pub(crate) fn next(&self) -> Next {
        let mut count = 0;
        loop {
            let rest = &self.bytes[self.start + count..self.end];
            match frame::first(rest, MESSAGE_MAX) {
                Ok(Some((Kind::Message, _, whole))) if count == 0 || count + whole <= BATCH_MAX => {
                    count += whole;
                }
                Ok(Some((Kind::Words, words, whole))) if count == 0 => {
                    return Next::Words(whole, words.len());
                }
                Ok(Some((Kind::Batch, ..))) | Err(_) if count == 0 => return Next::Nonsense,
                Ok(None) if count == 0 => return Next::Nothing,
                _ => return Next::Messages(count),
            }
        }
    }

    /// Whether the last read returned many messages but few bytes.
    pub(crate) fn is_short_stream(&self) -> bool {
        let mut rest = &self.bytes[self.start..self.end];
        let mut skip_message = || match frame::first(rest, MESSAGE_MAX) {
            Ok(Some((Kind::Message, _, whole))) => {
                rest = &rest[whole..];
                true
            }
            _ => false,
        };
        self.end < READ && (0..STREAM).all(|_| skip_message())
    }

    /// The next `count` bytes.
    pub(crate) fn peek(&self, count: usize) -> &[u8] {
        &self.bytes[self.start..self.start + count]
    }

    pub(crate) fn skip(&mut self, count: usize) {
        self.start += count;
        self.is_full = false;
    }
}

/// Size of the first frame in `bytes`, if known and within the limit.
fn next_size(bytes: &[u8]) -> usize {
    frame::size(bytes).unwrap_or(HEAD).min(HEAD + MESSAGE_MAX)
}

#[cfg(test)]
mod tests {
    use membership_api::frame::padded;

    use super::*;

    fn message(size: usize) -> Vec<u8> {
        let mut bytes = frame::head(Kind::Message, size).to_vec();
        bytes.resize(HEAD + padded(size), 7);
        bytes
    }

    #[test]
    fn output_of_any_size_is_delivered() {
        let (one, two) = UnixStream::pair().unwrap();
        one.set_nonblocking(true).unwrap();
        two.set_nonblocking(true).unwrap();
        let sizes = [1, 64, 5000, 400_000, 0, 3, 1 << 20];
        let mut outgoing = Outgoing::default();
        sizes.iter().for_each(|size| outgoing.push(Arc::new(message(*size)), 0));
        let (mut input, mut got) = (Input::default(), Vec::new());
        while got.len() < sizes.len() {
            outgoing.flush(&one).unwrap();
            assert!(input.read(&two).unwrap());
            while let Next::Messages(count) = input.next() {
                let mut rest = input.peek(count);
                while let Some((_, contents, whole)) = frame::first(rest, MESSAGE_MAX).unwrap() {
                    got.push(contents.len());
                    rest = &rest[whole..];
                }
                input.skip(count);
            }
        }
        assert_eq!(got, sizes);
        assert!(outgoing.is_empty());
        drop(one);
        assert!(!input.read(&two).unwrap());
    }

    #[test]
    fn blocked_client_can_finish_one_large_message() {
        let (one, two) = UnixStream::pair().unwrap();
        one.set_nonblocking(true).unwrap();
        two.set_nonblocking(true).unwrap();
        let (mut input, mut outgoing) = (Input::default(), Outgoing::default());
        let (small, large) = (message(8), message(3 << 20));
        (&one).write_all(&small).unwrap();
        input.read(&two).unwrap();
        outgoing.push(Arc::new(large.clone()), 0);
        while !input.is_full {
            outgoing.flush(&one).unwrap();
            input.read_ahead(&two);
        }
        assert_eq!(input.end, small.len() + large.len() - 1);
        assert_eq!(input.next(), Next::Messages(small.len()));
        input.skip(small.len());
        assert_eq!(input.next(), Next::Nothing);
        outgoing.flush(&one).unwrap();
        input.read(&two).unwrap();
        assert_eq!(input.next(), Next::Messages(large.len()));
    }

    #[test]
    fn short_stream_needs_many_messages_and_few_bytes() {
        for (size, count, is_short) in [(64, 7, false), (64, 8, true), (1000, 100, false)] {
            let (one, two) = UnixStream::pair().unwrap();
            (&one).write_all(&message(size).repeat(count)).unwrap();
            let mut input = Input::default();
            input.read(&two).unwrap();
            assert_eq!(input.is_short_stream(), is_short, "{count} of {size} bytes");
        }
    }

    #[test]
    fn batches_small_messages_but_not_control_frames() {
        let (one, two) = UnixStream::pair().unwrap();
        let words = frame::words(&7u8);
        let bytes = [message(8), message(9), words.clone(), vec![0xff; 8]].concat();
        (&one).write_all(&bytes).unwrap();
        let mut input = Input::default();
        input.read(&two).unwrap();
        assert_eq!(input.next(), Next::Messages(16 + 24));
        input.skip(40);
        assert_eq!(input.next(), Next::Words(words.len(), 1));
        input.skip(words.len());
        assert_eq!(input.next(), Next::Nonsense);
    }
}
