//! Frame format: length and kind (4 bytes each, little endian), then the payload, zero-padded to a multiple
//! of 8 bytes. Payloads are therefore 8-byte aligned, as clients expect.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Header length in bytes.
pub const HEAD: usize = 8;
/// Maximum size of a frame other than a message or batch.
pub const OTHERS_MAX: usize = 16 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub enum Kind {
    /// A hello, request, response or event.
    Words = 1,
    /// An opaque process group message.
    Message = 2,
    /// A [`Batch`] header followed by message frames from one process.
    Batch = 3,
}

/// Payload size including padding. `length` is untrusted and is only validated afterwards.
pub const fn padded(length: usize) -> usize {
    length.saturating_add(7) & !7
}

/// Encodes a frame header.
pub fn head(kind: Kind, length: usize) -> [u8; HEAD] {
    let length = u32::try_from(length).expect("frames are limited far below 4 GiB");
    let mut head = [0; HEAD];
    head[..4].copy_from_slice(&length.to_le_bytes());
    head[4..].copy_from_slice(&(kind as u32).to_le_bytes());
    head
}

/// Decodes a frame header into kind and length; `None` if the kind is unknown.
pub fn read_head(head: [u8; HEAD]) -> Option<(Kind, usize)> {
    let [a, b, c, d, e, f, g, h] = head;
    let length = usize::try_from(u32::from_le_bytes([a, b, c, d])).ok()?;
    let all = [Kind::Words, Kind::Message, Kind::Batch];
    let kind = all.into_iter().find(|kind| *kind as u32 == u32::from_le_bytes([e, f, g, h]))?;
    Some((kind, length))
}

/// Total size of the frame, once `start` is long enough to determine it.
pub fn size(start: &[u8]) -> Option<usize> {
    let length = usize::try_from(u32::from_le_bytes(*start.first_chunk()?)).ok()?;
    Some(padded(length).saturating_add(HEAD))
}

/// A parsed frame: kind, payload and total size.
pub type First<'a> = (Kind, &'a [u8], usize);

/// Parses the first frame in `bytes`. Returns `Ok(None)` if it is incomplete.
///
/// # Errors
/// Returns the declared length if it exceeds `limit` or the kind is unknown.
pub fn first(bytes: &[u8], limit: usize) -> Result<Option<First<'_>>, usize> {
    let Some(head) = bytes.first_chunk::<HEAD>() else { return Ok(None) };
    let (kind, length) = read_head(*head).ok_or(0usize)?;
    if length > limit {
        return Err(length);
    }
    let whole = HEAD + padded(length);
    Ok((bytes.len() >= whole).then(|| (kind, &bytes[HEAD..HEAD + length], whole)))
}

/// Serializes `value` into a control frame.
pub fn words<T: Serialize>(value: &T) -> Vec<u8> {
    let bytes = postcard::to_extend(value, vec![0; HEAD]);
    let mut bytes = bytes.expect("serialization cannot fail");
    let length = bytes.len() - HEAD;
    bytes[..HEAD].copy_from_slice(&head(Kind::Words, length));
    bytes.resize(HEAD + padded(length), 0);
    bytes
}

/// Deserializes the payload of a control frame.
pub fn read<T: DeserializeOwned>(contents: &[u8]) -> Option<T> {
    postcard::from_bytes(contents).ok()
}

/// Batch header: the sender and the destination group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    pub node: u32,
    pub pid: u32,
    pub group: Vec<u8>,
}

impl Batch {
    /// Size of the fixed part of the header.
    pub const FIXED: usize = 16;

    /// Encodes the header of a frame that will hold `length` bytes of messages.
    pub fn encode(&self, length: usize) -> Vec<u8> {
        let name = padded(self.group.len());
        let mut bytes = Vec::with_capacity(HEAD + Batch::FIXED + name);
        bytes.extend(head(Kind::Batch, Batch::FIXED + name + length));
        let name_length = u32::try_from(self.group.len()).unwrap_or(0);
        for number in [self.node, self.pid, name_length, 0] {
            bytes.extend(number.to_le_bytes());
        }
        bytes.extend_from_slice(&self.group);
        bytes.resize(HEAD + Batch::FIXED + name, 0);
        bytes
    }

    /// Size of the batch header, computed from its first [`Batch::FIXED`] bytes.
    pub fn size(fixed: [u8; Batch::FIXED]) -> usize {
        Batch::FIXED.saturating_add(padded(number(&fixed, 8) as usize))
    }

    /// Decodes a header of [`Batch::size`] bytes.
    pub fn decode(bytes: &[u8]) -> Option<Batch> {
        let (fixed, name) = bytes.split_at_checked(Batch::FIXED)?;
        let length = number(fixed, 8) as usize;
        Some(Batch {
            node: number(fixed, 0),
            pid: number(fixed, 4),
            group: name.get(..length)?.to_vec(),
        })
    }
}

fn number(bytes: &[u8], at: usize) -> u32 {
    let bytes = bytes.get(at..).and_then(|rest| rest.first_chunk::<4>());
    u32::from_le_bytes(bytes.copied().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Request;

    #[test]
    fn frames_round_trip() {
        let frame = words(&Request::Keys("runtime.".to_owned()));
        assert!(frame.len().is_multiple_of(8));
        let (kind, contents, whole) = first(&frame, 100).unwrap().unwrap();
        assert_eq!((kind, whole), (Kind::Words, frame.len()));
        assert_eq!(read(contents), Some(Request::Keys("runtime.".to_owned())));
        assert_eq!(first(&frame[..frame.len() - 1], 100), Ok(None));
        assert_eq!(first(&frame, 3), Err(contents.len()));
        assert_eq!(first(&[0xff; 16], usize::MAX), Err(0));
    }

    #[test]
    fn batch_header_identifies_sender() {
        let batch = Batch { node: 1, pid: 77, group: b"dlm:controld".to_vec() };
        let bytes = batch.encode(24);
        let (kind, length) = read_head(*bytes.first_chunk().unwrap()).unwrap();
        let start = Batch::size(*bytes[HEAD..].first_chunk().unwrap());
        assert_eq!((kind, length, start), (Kind::Batch, start + 24, bytes.len() - HEAD));
        assert_eq!(Batch::decode(&bytes[HEAD..]), Some(batch));
        assert_eq!(Batch::decode(&bytes[HEAD..HEAD + 20]), None);
    }
}
