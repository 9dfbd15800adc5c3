//! Frames: a 40-byte header followed by NUL-terminated XML.
//!
//! The header uses the sender's byte order, which its first field identifies. The format allows compressed
//! payloads, but no version has ever sent one, so they are rejected.

/// Size of the header written by this implementation. Later versions may use a longer one.
pub const HEADER_BYTES: usize = 40;

const BYTE_ORDER: u32 = 0xBADA_DBBD;
const VERSION: u32 = 1;

/// A fatal framing error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The data does not start with a frame header.
    #[error("the peer does not use the Pacemaker Remote protocol")]
    Foreign,
    /// The frame is larger than the receiver accepts.
    #[error("the peer sent a message of {bytes} bytes, but the limit is {limit}")]
    TooLarge {
        /// The size according to the header.
        bytes: u32,
        limit: u32,
    },
    /// The payload is compressed.
    #[error("the peer sent a compressed message, which is not supported")]
    Compressed,
    /// The header fields are inconsistent.
    #[error("the peer sent a message with an inconsistent header")]
    Contradictory,
}

/// An outgoing frame.
///
/// Pacemaker polls the socket for more data and ignores what its TLS library has already buffered. The header
/// and the payload must therefore be written as separate TLS records: with a frame in a single record,
/// Pacemaker would wait forever for the payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    pub header: [u8; HEADER_BYTES],
    pub payload: Vec<u8>,
}

impl Frame {
    /// Builds the frame for a message. `number` is ignored by receivers, but helps when reading a capture.
    pub fn new(number: u64, xml: &str) -> Frame {
        let mut payload = Vec::with_capacity(xml.len() + 1);
        payload.extend_from_slice(xml.as_bytes());
        payload.push(0);
        let size = u32::try_from(payload.len()).unwrap_or(u32::MAX);
        let offset = HEADER_BYTES as u32;
        let mut header = [0; HEADER_BYTES];
        header[0..4].copy_from_slice(&BYTE_ORDER.to_le_bytes());
        header[4..8].copy_from_slice(&VERSION.to_le_bytes());
        header[8..16].copy_from_slice(&number.to_le_bytes());
        // Eight bytes of flags, of which none is defined.
        header[24..28].copy_from_slice(&size.saturating_add(offset).to_le_bytes());
        header[28..32].copy_from_slice(&offset.to_le_bytes());
        // Four bytes for the compressed size; 0 if uncompressed.
        header[36..40].copy_from_slice(&size.to_le_bytes());
        Frame { header, payload }
    }
}

/// Reassembles frames from a byte stream.
///
/// Buffers at most one frame plus any excess bytes, provided that [`Reader::next`] is drained after each
/// [`Reader::receive`].
#[derive(Debug)]
pub struct Reader {
    buffer: Vec<u8>,
    limit: u32,
}

impl Reader {
    /// A reader for a new connection that accepts frames of up to `limit` bytes.
    pub fn new(limit: u32) -> Reader {
        Reader { buffer: Vec::new(), limit }
    }

    /// Appends received bytes.
    pub fn receive(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// Returns the next complete message. Invalid UTF-8 is replaced.
    ///
    /// # Errors
    /// If a frame is malformed or too large. The connection is unusable afterwards.
    #[allow(clippy::should_implement_trait, reason = "it continues after `None`")]
    pub fn next(&mut self) -> Result<Option<String>, FrameError> {
        let Some(header) = Header::read(&self.buffer)? else { return Ok(None) };
        let (start, end) = header.payload(self.limit)?;
        let Some(payload) = self.buffer.get(start..end) else { return Ok(None) };
        let text = payload.split(|byte| *byte == 0).next().unwrap_or_default();
        let text = String::from_utf8_lossy(text).into_owned();
        self.buffer.drain(..header.total as usize);
        // Release the memory of a large message.
        if self.buffer.is_empty() {
            self.buffer = Vec::new();
        }
        Ok(Some(text))
    }
}

struct Header {
    total: u32,
    offset: u32,
    compressed: u32,
    size: u32,
}

impl Header {
    fn read(bytes: &[u8]) -> Result<Option<Header>, FrameError> {
        let field = |at: usize| -> Option<[u8; 4]> { bytes.get(at..at + 4)?.try_into().ok() };
        // Detect a foreign protocol without waiting for all 40 bytes.
        let Some(first) = field(0) else { return Ok(None) };
        let number = match first {
            _ if first == BYTE_ORDER.to_le_bytes() => u32::from_le_bytes,
            _ if first == BYTE_ORDER.to_be_bytes() => u32::from_be_bytes,
            _ => return Err(FrameError::Foreign),
        };
        let fields = (field(24), field(28), field(32), field(36));
        let (Some(total), Some(offset), Some(compressed), Some(size)) = fields else {
            return Ok(None);
        };
        Ok(Some(Header {
            total: number(total),
            offset: number(offset),
            compressed: number(compressed),
            size: number(size),
        }))
    }

    /// Returns the offsets of the payload and of the end of the frame.
    fn payload(&self, limit: u32) -> Result<(usize, usize), FrameError> {
        if self.total > limit {
            return Err(FrameError::TooLarge { bytes: self.total, limit });
        }
        if self.compressed != 0 {
            return Err(FrameError::Compressed);
        }
        let adds_up = self.offset.checked_add(self.size) == Some(self.total);
        if (self.offset as usize) < HEADER_BYTES || !adds_up {
            return Err(FrameError::Contradictory);
        }
        Ok((self.offset as usize, self.total as usize))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(xml: &str) -> Vec<u8> {
        let frame = Frame::new(7, xml);
        [&frame.header[..], &frame.payload].concat()
    }

    /// The frame as sent by a host with the opposite byte order.
    fn swapped(xml: &str) -> Vec<u8> {
        let mut bytes = bytes(xml);
        for (at, length) in [(0, 4), (4, 4), (8, 8), (16, 8), (24, 4), (28, 4), (32, 4), (36, 4)] {
            bytes[at..at + length].reverse();
        }
        bytes
    }

    #[test]
    fn frame_matches_pacemakers_format() {
        let expected = [
            &[0xbd, 0xdb, 0xda, 0xba, 1, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0][..],
            &[0, 0, 0, 0, 0, 0, 0, 0, 45, 0, 0, 0, 40, 0, 0, 0, 0, 0, 0, 0, 5, 0, 0, 0],
            b"<a/>\0",
        ];
        assert_eq!(bytes("<a/>"), expected.concat());
    }

    #[test]
    fn messages_are_read_however_they_are_split() {
        let sent = [bytes("<a/>"), swapped("<b/>"), bytes("")].concat();
        for size in [1, 3, 39, 41, sent.len()] {
            let (mut reader, mut read) = (Reader::new(1000), Vec::new());
            for part in sent.chunks(size) {
                reader.receive(part);
                while let Some(text) = reader.next().unwrap() {
                    read.push(text);
                }
            }
            assert_eq!(read, ["<a/>", "<b/>", ""], "in parts of {size}");
            assert!(reader.buffer.is_empty());
        }
    }

    #[test]
    fn invalid_frame_is_rejected_immediately() {
        let refused = |bytes: &[u8]| {
            let mut reader = Reader::new(1000);
            reader.receive(bytes);
            reader.next().unwrap_err()
        };
        assert_eq!(refused(b"HTTP/1.1 400"), FrameError::Foreign);
        let changed = |at: usize, value: u32| {
            let mut bytes = bytes("<a/>");
            bytes[at..at + 4].copy_from_slice(&value.to_le_bytes());
            refused(&bytes[..HEADER_BYTES])
        };
        assert_eq!(changed(24, 1001), FrameError::TooLarge { bytes: 1001, limit: 1000 });
        assert_eq!(changed(32, 5), FrameError::Compressed);
        for (at, value) in [(24, 0), (24, 46), (28, 0), (28, u32::MAX), (36, u32::MAX), (36, 4)] {
            assert_eq!(changed(at, value), FrameError::Contradictory, "{value} at {at}");
        }
    }
}
