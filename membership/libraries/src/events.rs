//! Reads events from the socket without consuming more than requested.

use std::ffi::c_char;
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;

use membership_api::frame::{self, Batch, HEAD, Kind, OTHERS_MAX, padded};
use membership_api::{CS, Event, MESSAGE_MAX};
use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, recv};

use crate::calls::Error;

/// Read size.
const READ: usize = 256 << 10;

/// The name of a group, `struct cpg_name`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct GroupName {
    pub(crate) length: u32,
    pub(crate) value: [c_char; 128],
}

impl GroupName {
    /// Truncates the name to 128 bytes, the daemon's limit.
    pub(crate) fn new(name: &[u8]) -> GroupName {
        let mut value = [0; 128];
        for (to, from) in value.iter_mut().zip(name) {
            *to = *from as c_char;
        }
        GroupName { length: name.len().min(128) as u32, value }
    }

    pub(crate) fn bytes(&self) -> Result<Vec<u8>, Error> {
        let name = self.value.get(..self.length as usize).ok_or(Error::from(CS::NameTooLong))?;
        Ok(name.iter().map(|c| *c as u8).collect())
    }
}

/// Read options.
#[derive(Clone, Copy)]
pub(crate) struct ReadOptions {
    /// Read all available data. Otherwise read only the next event, so that the socket stays readable while
    /// more are pending.
    pub(crate) greedy: bool,
    /// Block until an event arrives.
    pub(crate) waits: bool,
}

/// An event.
pub(crate) enum Item {
    Event(Box<Event>),
    /// A message at this range of [`Inbox::bytes`]; [`Inbox::batch`] has its group and sender.
    Message {
        start: usize,
        length: usize,
    },
}

/// The batch being read.
pub(crate) struct Sender {
    pub(crate) group: GroupName,
    pub(crate) node: u32,
    pub(crate) pid: u32,
    /// Bytes remaining in the batch.
    left: usize,
}

/// Data read from the socket but not yet handled.
pub(crate) struct Inbox {
    /// Frames start at multiples of 8, and `malloc` aligns the buffer accordingly.
    pub(crate) bytes: Vec<u8>,
    start: usize,
    end: usize,
    pub(crate) batch: Option<Sender>,
}

impl Inbox {
    pub(crate) const fn new() -> Inbox {
        Inbox { bytes: Vec::new(), start: 0, end: 0, batch: None }
    }

    /// The next event; `None` if there is none and the read is non-blocking.
    pub(crate) fn next(
        &mut self,
        stream: &UnixStream,
        read_options: ReadOptions,
    ) -> Result<Option<Item>, Error> {
        loop {
            if !self.has(stream, HEAD, read_options)? {
                return Ok(None);
            }
            let (kind, length) = self.head()?;
            let limit = if kind == Kind::Message { MESSAGE_MAX } else { OTHERS_MAX };
            if kind != Kind::Batch && length > limit {
                return Err(CS::Library.into());
            }
            let whole = HEAD + padded(length);
            match (kind, self.batch.as_ref().map(|sender| sender.left)) {
                (Kind::Message, Some(left)) if left >= whole => {
                    if !self.has(stream, whole, read_options)? {
                        return Ok(None);
                    }
                    let start = self.start + HEAD;
                    self.start += whole;
                    if let Some(sender) = &mut self.batch {
                        sender.left -= whole;
                    }
                    return Ok(Some(Item::Message { start, length }));
                }
                (Kind::Batch, None) => {
                    if !self.has(stream, HEAD + Batch::FIXED, read_options)? {
                        return Ok(None);
                    }
                    let fixed = self.bytes[self.start + HEAD..].first_chunk();
                    let size = Batch::size(*fixed.ok_or(CS::Library)?);
                    if size > length || size > 1024 {
                        return Err(CS::Library.into());
                    }
                    if !self.has(stream, HEAD + size, read_options)? {
                        return Ok(None);
                    }
                    let start = self.start + HEAD;
                    let batch =
                        Batch::decode(&self.bytes[start..start + size]).ok_or(CS::Library)?;
                    self.start = start + size;
                    let (group, left) = (GroupName::new(&batch.group), length - size);
                    let sender = Sender { group, node: batch.node, pid: batch.pid, left };
                    self.batch = Some(sender).filter(|sender| sender.left > 0);
                }
                (Kind::Words, None) => {
                    if !self.has(stream, whole, read_options)? {
                        return Ok(None);
                    }
                    let start = self.start + HEAD;
                    self.start += whole;
                    let event =
                        frame::read(&self.bytes[start..start + length]).ok_or(CS::Library)?;
                    return Ok(Some(Item::Event(Box::new(event))));
                }
                _ => return Err(CS::Library.into()),
            }
        }
    }

    /// Marks the last message of a batch as handled.
    pub(crate) fn handled(&mut self) {
        self.batch.take_if(|sender| sender.left == 0);
    }

    fn head(&self) -> Result<(Kind, usize), Error> {
        let head = self.bytes[self.start..].first_chunk::<HEAD>();
        head.and_then(|head| frame::read_head(*head)).ok_or(CS::Library.into())
    }

    /// Whether `wanted` bytes are buffered, after reading if necessary.
    fn has(
        &mut self,
        stream: &UnixStream,
        wanted: usize,
        read_options: ReadOptions,
    ) -> Result<bool, Error> {
        while self.end - self.start < wanted {
            if self.start > 0 {
                self.bytes.copy_within(self.start..self.end, 0);
                (self.start, self.end) = (0, self.end - self.start);
            }
            // Reading past a large message would require moving the excess before the next one.
            let size = if read_options.greedy { wanted.max(READ) } else { wanted };
            if self.bytes.len() < size {
                self.bytes.resize(size, 0);
            }
            let flags = if read_options.waits { MsgFlags::empty() } else { MsgFlags::MSG_DONTWAIT };
            match recv(stream.as_raw_fd(), &mut self.bytes[self.end..size], flags) {
                Ok(0) => return Err(CS::Library.into()),
                Ok(count) => self.end += count,
                Err(Errno::EAGAIN) => return Ok(false),
                Err(Errno::EINTR) if read_options.waits => {}
                Err(Errno::EINTR) => return Ok(false),
                Err(_) => return Err(CS::Library.into()),
            }
        }
        Ok(true)
    }
}

/// Fills `bytes` completely.
pub(crate) fn read_exact(stream: &UnixStream, mut bytes: &mut [u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match recv(stream.as_raw_fd(), bytes, MsgFlags::empty()) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(count) => bytes = &mut bytes[count..],
            Err(Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    const ONE: ReadOptions = ReadOptions { greedy: false, waits: false };
    const ALL: ReadOptions = ReadOptions { greedy: true, waits: false };

    fn messages(count: u8) -> Vec<u8> {
        let one = |n| [&frame::head(Kind::Message, 3)[..], &[n; 3], &[0; 5]].concat();
        let all: Vec<u8> = (0..count).flat_map(one).collect();
        let batch = Batch { node: 1, pid: 2, group: b"g".to_vec() };
        [batch.encode(all.len()), all].concat()
    }

    fn next(inbox: &mut Inbox, stream: &UnixStream, read_options: ReadOptions) -> Option<u8> {
        let item = inbox.next(stream, read_options).unwrap()?;
        let Item::Message { start, length } = item else { panic!("an event") };
        assert_eq!((length, start % 8), (3, 0));
        let sender = inbox.batch.as_ref().unwrap();
        assert_eq!((sender.node, sender.pid, sender.group.bytes()), (1, 2, Ok(b"g".to_vec())));
        let first = inbox.bytes[start];
        inbox.handled();
        Some(first)
    }

    #[test]
    fn single_dispatch_leaves_other_messages_in_socket() {
        let (mut one, two) = UnixStream::pair().unwrap();
        one.write_all(&[messages(3), messages(1)].concat()).unwrap();
        let mut inbox = Inbox::new();
        assert_eq!(next(&mut inbox, &two, ONE), Some(0));
        assert!(crate::memory::queued(one.as_raw_fd()) > 0);
        assert_eq!(next(&mut inbox, &two, ALL), Some(1));
        assert_eq!(next(&mut inbox, &two, ONE), Some(2));
        assert_eq!(next(&mut inbox, &two, ONE), Some(0));
        assert_eq!(next(&mut inbox, &two, ONE), None);
        drop(one);
        assert!(inbox.next(&two, ONE).is_err_and(|error| error == 2));
    }

    #[test]
    fn reassembles_partial_reads() {
        let (mut one, two) = UnixStream::pair().unwrap();
        let mut inbox = Inbox::new();
        let mut got = Vec::new();
        for byte in messages(2) {
            one.write_all(&[byte]).unwrap();
            got.extend(next(&mut inbox, &two, if got.is_empty() { ONE } else { ALL }));
        }
        assert_eq!(got, [0, 1]);
    }
}
