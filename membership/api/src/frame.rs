//! Frames: a length and a kind of 4 bytes each, little endian, and the contents, followed by zeros up to
//! a multiple of 8 bytes. So the contents of each begin at such a multiple, as programs expect of their
//! messages.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The length of what comes before the contents.
pub const HEAD: usize = 8;
/// The largest frame that is not a message or a batch of them.
pub const OTHERS_MAX: usize = 16 << 20;

/// What a frame contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub enum Kind {
    /// A greeting, request, response or event.
    Words = 1,
    /// A message for a process group, of any content.
    Message = 2,
    /// Frames with messages of one process: a [`Batch`], and what is in them.
    Batch = 3,
}

/// The size of contents together with the zeros after them. Lengths come from others, and are checked
/// after this.
pub const fn padded(length: usize) -> usize {
    length.saturating_add(7) & !7
}

/// The beginning of a frame.
pub fn head(kind: Kind, length: usize) -> [u8; HEAD] {
    let length = u32::try_from(length).expect("frames are limited far below 4 GiB");
    let mut head = [0; HEAD];
    head[..4].copy_from_slice(&length.to_le_bytes());
    head[4..].copy_from_slice(&(kind as u32).to_le_bytes());
    head
}

/// The kind and the length of a frame; `None` if there is no such kind.
pub fn read_head(head: [u8; HEAD]) -> Option<(Kind, usize)> {
    let [a, b, c, d, e, f, g, h] = head;
    let length = usize::try_from(u32::from_le_bytes([a, b, c, d])).ok()?;
    let all = [Kind::Words, Kind::Message, Kind::Batch];
    let kind = all.into_iter().find(|kind| *kind as u32 == u32::from_le_bytes([e, f, g, h]))?;
    Some((kind, length))
}

/// How many bytes the frame takes that begins with these, as soon as they tell.
pub fn size(start: &[u8]) -> Option<usize> {
    let length = usize::try_from(u32::from_le_bytes(*start.first_chunk()?)).ok()?;
    Some(padded(length).saturating_add(HEAD))
}

/// A frame at the beginning of some bytes: its kind, its contents, and how many bytes it takes.
pub type First<'a> = (Kind, &'a [u8], usize);

/// The first frame in `bytes`. `Ok(None)` if it is not complete.
///
/// # Errors
/// How many bytes it announces, if these are more than `limit` or it has no kind.
pub fn first(bytes: &[u8], limit: usize) -> Result<Option<First<'_>>, usize> {
    let Some(head) = bytes.first_chunk::<HEAD>() else { return Ok(None) };
    let (kind, length) = read_head(*head).ok_or(0usize)?;
    if length > limit {
        return Err(length);
    }
    let whole = HEAD + padded(length);
    Ok((bytes.len() >= whole).then(|| (kind, &bytes[HEAD..HEAD + length], whole)))
}

/// A frame with words.
pub fn words<T: Serialize>(value: &T) -> Vec<u8> {
    let bytes = postcard::to_extend(value, vec![0; HEAD]);
    let mut bytes = bytes.expect("nothing in it cannot be encoded");
    let length = bytes.len() - HEAD;
    bytes[..HEAD].copy_from_slice(&head(Kind::Words, length));
    bytes.resize(HEAD + padded(length), 0);
    bytes
}

/// The words in a frame's contents.
pub fn read<T: DeserializeOwned>(contents: &[u8]) -> Option<T> {
    postcard::from_bytes(contents).ok()
}

/// The first part of a frame with messages: who has sent them, and to which group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// The sender's node.
    pub node: u32,
    /// The sender.
    pub pid: u32,
    /// The group.
    pub group: Vec<u8>,
}

impl Batch {
    /// The size of what comes first.
    pub const FIXED: usize = 16;

    /// The beginning of a frame with `length` bytes of messages, which follow it.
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

    /// How many bytes of a frame's contents come before the messages, according to the first
    /// [`Batch::FIXED`] of them.
    pub fn size(fixed: [u8; Batch::FIXED]) -> usize {
        Batch::FIXED.saturating_add(padded(number(&fixed, 8) as usize))
    }

    /// Reads what [`Batch::size`] says.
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
    fn frames_are_read_as_they_were_written() {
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
    fn a_batch_says_whose_messages_follow() {
        let batch = Batch { node: 1, pid: 77, group: b"dlm:controld".to_vec() };
        let bytes = batch.encode(24);
        let (kind, length) = read_head(*bytes.first_chunk().unwrap()).unwrap();
        let start = Batch::size(*bytes[HEAD..].first_chunk().unwrap());
        assert_eq!((kind, length, start), (Kind::Batch, start + 24, bytes.len() - HEAD));
        assert_eq!(Batch::decode(&bytes[HEAD..]), Some(batch));
        assert_eq!(Batch::decode(&bytes[HEAD..HEAD + 20]), None);
    }
}
