//! The client's connections to the daemon.

use std::io::{ErrorKind, IoSlice};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicPtr, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError, TryLockError};
use std::time::Duration;

use membership_api::frame::{self, HEAD, Kind, OTHERS_MAX, padded};
use membership_api::{CS, Hello, Library, MESSAGE_MAX, PROTOCOL, Request, Response, SOCKET};
use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, getsockopt, send, sendmsg, setsockopt, sockopt};
use nix::unistd::{getegid, geteuid, getgid, getuid};

use crate::calls::Error;
use crate::events::{Inbox, Item, ReadOptions, read_exact};
use crate::memory::{self, OpaquePtr, Part};

/// Kernel send buffer size.
const BUFFER: usize = 2 << 20;
/// Messages below this size are written atomically.
const SMALL: usize = 16 << 10;
/// A message with more parts is coalesced, because the kernel accepts at most 1024.
const PARTS_MAX: usize = 1000;
/// Response timeout.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

struct Requests {
    stream: UnixStream,
    /// A request timed out, so the next response would belong to an earlier request.
    is_broken: bool,
    /// Whether the client has joined a group.
    has_joined: bool,
}

/// The state behind a handle.
pub(crate) struct Channel {
    /// The local node.
    pub(crate) node: u32,
    events: UnixStream,
    /// A duplicate of the event socket for the client to poll, until it is closed. The client may also close
    /// it and reuse the descriptor number while a callback still keeps the channel open.
    polled: Mutex<Option<UnixStream>>,
    inbox: Mutex<Inbox>,
    requests: Mutex<Requests>,
    /// Send buffer capacity.
    room: usize,
    is_closed: AtomicBool,
    context: AtomicPtr<std::ffi::c_void>,
}

impl Channel {
    /// Connects to the daemon.
    pub(crate) fn open(library: Library, context: OpaquePtr) -> Result<Channel, Error> {
        let path = directory().join(SOCKET);
        let connect = || {
            UnixStream::connect(&path).map_err(|error| match error.kind() {
                ErrorKind::PermissionDenied => Error::from(CS::Access),
                ErrorKind::WouldBlock => CS::TryAgain.into(),
                _ => CS::Library.into(),
            })
        };
        let events = connect()?;
        let hello = Hello::Events { versions: PROTOCOL, library };
        let Response::Connected { connection, node } = round_trip(&events, &frame::words(&hello))?
        else {
            return Err(CS::Library.into());
        };
        events.set_read_timeout(None).map_err(|_| CS::Library)?;
        let stream = connect()?;
        round_trip(&stream, &frame::words(&Hello::Requests { connection }))?;
        // Without the required privilege, fall back to the system limit.
        if setsockopt(&stream, sockopt::SndBufForce, &BUFFER).is_err() {
            let _ = setsockopt(&stream, sockopt::SndBuf, &BUFFER);
        }
        let room = getsockopt(&stream, sockopt::SndBuf).unwrap_or(0);
        let requests = Requests { stream, is_broken: false, has_joined: false };
        Ok(Channel {
            node,
            polled: Mutex::new(Some(events.try_clone().map_err(|_| CS::NoResources)?)),
            events,
            inbox: Mutex::new(Inbox::new()),
            requests: Mutex::new(requests),
            room,
            is_closed: AtomicBool::new(false),
            context: AtomicPtr::new(context.0),
        })
    }

    /// The file descriptor for the client to poll.
    pub(crate) fn descriptor(&self) -> i32 {
        self.polled().as_ref().map_or(-1, AsRawFd::as_raw_fd)
    }

    fn polled(&self) -> MutexGuard<'_, Option<UnixStream>> {
        self.polled.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn context(&self) -> OpaquePtr {
        OpaquePtr(self.context.load(Ordering::Acquire))
    }

    pub(crate) fn set_context(&self, context: OpaquePtr) {
        self.context.store(context.0, Ordering::Release);
    }

    /// Shuts down the connections, waking any thread that waits for events.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        // The daemon may have closed them already.
        let _ = self.events.shutdown(std::net::Shutdown::Both);
        let _ = self.requests().stream.shutdown(std::net::Shutdown::Both);
        // The client may already have closed the descriptor, which `Drop` does not tolerate.
        let _ = self.polled().take().map(nix::unistd::close);
    }

    fn requests(&self) -> MutexGuard<'_, Requests> {
        self.requests.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends a request and waits for the response.
    pub(crate) fn round_trip(&self, request: &Request) -> Result<Response, Error> {
        let mut requests = self.requests();
        if requests.is_broken {
            return Err(CS::Library.into());
        }
        let response = round_trip(&requests.stream, &frame::words(request));
        match (&response, request) {
            (Err(error), _) => {
                requests.is_broken = *error == Error::from(CS::Timeout);
            }
            (Ok(_), Request::Join { .. }) => requests.has_joined = true,
            (Ok(_), Request::Leave) => requests.has_joined = false,
            _ => {}
        }
        response
    }

    /// Sends a request that returns no data.
    pub(crate) fn tell(&self, request: &Request) -> Result<(), Error> {
        self.round_trip(request).map(drop)
    }

    /// Sends a message to the client's group if the send buffer has room.
    pub(crate) fn send(&self, parts: &[Part]) -> Result<(), Error> {
        let requests = self.requests();
        if !requests.has_joined {
            return Err(CS::NotExist.into());
        }
        let stream = &requests.stream;
        let mut parts: Vec<&[u8]> = parts.iter().map(Part::bytes).collect::<Result<_, _>>()?;
        let length = parts.iter().fold(0, |sum: usize, part| sum.saturating_add(part.len()));
        if length > MESSAGE_MAX {
            return Err(CS::TooBig.into());
        }
        if length > SMALL {
            // The kernel adds some overhead. An oversized message is started only once the daemon has drained
            // the socket; the daemon then accepts it even if it must queue it.
            let queued = memory::queued(stream.as_raw_fd());
            if queued > 0 && queued + length + length / 8 > self.room {
                return Err(CS::TryAgain.into());
            }
        }
        let joined;
        if parts.len() > PARTS_MAX {
            joined = parts.concat();
            parts = vec![&joined];
        }
        let (head, zeros) = (frame::head(Kind::Message, length), [0; HEAD]);
        let all = [&head[..]].into_iter().chain(parts).chain([&zeros[..padded(length) - length]]);
        let mut all: Vec<IoSlice<'_>> = all.map(IoSlice::new).collect();
        let flags = MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_NOSIGNAL;
        match sendmsg::<()>(stream.as_raw_fd(), &all, &[], flags, None) {
            Ok(count) => {
                let mut rest = &mut all[..];
                IoSlice::advance_slices(&mut rest, count);
                rest.iter().try_for_each(|part| write(stream, part))
            }
            Err(Errno::EAGAIN | Errno::ENOBUFS | Errno::EINTR) => Err(CS::TryAgain.into()),
            Err(_) => Err(CS::Library.into()),
        }
    }

    /// Whether the send buffer is so full that the client should pause.
    pub(crate) fn is_full(&self) -> bool {
        memory::queued(self.requests().stream.as_raw_fd()) > self.room / 2
    }

    /// Calls `tell` for each event, as `cs_dispatch_flags_t` specifies. `tell` returns false for ignored
    /// events.
    pub(crate) fn dispatch(
        &self,
        flags: u32,
        mut tell: impl FnMut(&mut Inbox, Item) -> bool,
    ) -> Result<(), Error> {
        let (only_one, waits) = match flags {
            1 => (true, true),
            2 => (false, false),
            3 => (false, true),
            4 => (true, false),
            _ => return Err(CS::InvalidParam.into()),
        };
        let mut inbox = match self.inbox.try_lock() {
            Ok(inbox) => inbox,
            Err(TryLockError::Poisoned(inbox)) => inbox.into_inner(),
            // Another thread or an enclosing call is already dispatching.
            Err(TryLockError::WouldBlock) => return Err(CS::TryAgain.into()),
        };
        let mut skipped = false;
        loop {
            // Do not block if the event that made the socket readable was ignored.
            let waits = waits && !(only_one && skipped);
            let next = inbox.next(&self.events, ReadOptions { greedy: !only_one, waits });
            let is_closed = || self.is_closed.load(Ordering::Acquire);
            let item = match next {
                Err(_) if is_closed() => return Ok(()),
                Err(error) => return Err(error),
                Ok(None) if only_one && !skipped => return Err(CS::TryAgain.into()),
                Ok(None) => return Ok(()),
                Ok(Some(item)) => item,
            };
            let was_told = tell(&mut inbox, item);
            inbox.handled();
            if is_closed() {
                return Err(CS::BadHandle.into());
            }
            if only_one && was_told {
                return Ok(());
            }
            skipped = true;
        }
    }
}

/// The daemon's run directory. An unprivileged user must not be able to override it for a privileged program.
fn directory() -> PathBuf {
    let is_plain = getuid() == geteuid() && getgid() == getegid();
    let chosen = std::env::var_os("SYSTOLE_RUN_DIR").filter(|_| is_plain);
    chosen.unwrap_or_else(|| "/run/systole".into()).into()
}

/// Sends a control frame and waits for the response.
fn round_trip(stream: &UnixStream, words: &[u8]) -> Result<Response, Error> {
    write(stream, words)?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT)).map_err(|_| CS::Library)?;
    let failed = |error: std::io::Error| match error.kind() {
        ErrorKind::WouldBlock | ErrorKind::TimedOut => Error::from(CS::Timeout),
        _ => CS::Library.into(),
    };
    let mut head = [0; HEAD];
    read_exact(stream, &mut head).map_err(failed)?;
    let length = match frame::read_head(head) {
        Some((Kind::Words, length)) if length <= OTHERS_MAX => length,
        _ => return Err(CS::Library.into()),
    };
    let mut bytes = vec![0; padded(length)];
    read_exact(stream, &mut bytes).map_err(failed)?;
    match frame::read(&bytes[..length]) {
        Some(Response::Failed(error)) => Err(error),
        Some(response) => Ok(response),
        None => Err(CS::Library.into()),
    }
}

/// Writes all bytes, blocking if necessary.
fn write(stream: &UnixStream, mut bytes: &[u8]) -> Result<(), Error> {
    while !bytes.is_empty() {
        match send(stream.as_raw_fd(), bytes, MsgFlags::MSG_NOSIGNAL) {
            Ok(count) => bytes = &bytes[count..],
            Err(Errno::EINTR) => {}
            Err(_) => return Err(CS::Library.into()),
        }
    }
    Ok(())
}
