//! Per-client connection state.

use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Instant;

use membership_api::{Library, Request, Response, frame};
use membership_transport::unread_bytes;
use nix::sys::socket::{setsockopt, sockopt};

use crate::inbox::Peer;
use crate::stream::{Input, Outgoing};

/// Kernel send buffer size for the event connection.
const BUFFER: usize = 1 << 20;
/// High and low watermarks of the backlog: a client counts as lagging above the first until it falls below
/// the second.
const BEHIND: (usize, usize) = (4 << 20, 1 << 20);
/// A client whose backlog exceeds this is disconnected.
pub(crate) const WAITING_MAX: usize = 128 << 20;

pub(crate) struct Client {
    pub(crate) peer: Peer,
    pub(crate) library: Library,
    /// Process name; empty if unknown.
    pub(crate) name: String,
    /// Number of requests, not counting group messages.
    pub(crate) asked: u64,
    pub(crate) events: Arc<UnixStream>,
    /// Set once the client has opened its second connection.
    pub(crate) requests: Option<Arc<UnixStream>>,
    pub(crate) input: Input,
    out: Outgoing,
    answers: Outgoing,
    /// A request still in progress, which blocks the next one.
    pub(crate) waits: Option<Request>,
    /// The client has sent messages that the ring cannot accept yet.
    pub(crate) is_blocked: bool,
    /// While the client is streaming, reads are deferred until this time to batch its messages.
    pub(crate) read_after: Option<Instant>,
    /// The client closed its event connection. Data it sent earlier is still processed.
    pub(crate) has_ended: bool,
    pub(crate) is_behind: bool,
    /// Event subscriptions.
    pub(crate) tracks: bool,
    pub(crate) tracks_keys: bool,
    pub(crate) tracks_shutdown: bool,
}

impl Client {
    pub(crate) fn new(events: Arc<UnixStream>, peer: Peer, library: Library) -> Client {
        // Without the required privilege, more of the backlog is buffered in this process.
        if setsockopt(&events, sockopt::SndBufForce, &BUFFER).is_err() {
            let _ = setsockopt(&events, sockopt::SndBuf, &BUFFER);
        }
        let name = std::fs::read_to_string(format!("/proc/{}/comm", peer.pid)).unwrap_or_default();
        Client {
            peer,
            library,
            name: name.trim_end().to_owned(),
            asked: 0,
            events,
            requests: None,
            input: Input::default(),
            out: Outgoing::default(),
            answers: Outgoing::default(),
            waits: None,
            is_blocked: false,
            read_after: None,
            has_ended: false,
            is_behind: false,
            tracks: false,
            tracks_keys: false,
            tracks_shutdown: false,
        }
    }

    /// Whether each of the two connections must be polled for writability.
    pub(crate) fn wants_writable(&self) -> (bool, bool) {
        (!self.out.is_empty(), !self.answers.is_empty())
    }

    /// Whether requests are currently read from this client.
    pub(crate) fn is_readable(&self) -> bool {
        let is_ready = !self.input.is_full && self.read_after.is_none();
        is_ready && self.waits.is_none() && self.answers.is_empty()
    }

    /// Queues part of an event.
    pub(crate) fn pass(&mut self, bytes: Arc<Vec<u8>>, start: usize) {
        if !self.has_ended {
            self.out.push(bytes, start);
        }
    }

    pub(crate) fn answer(&mut self, response: &Response) {
        self.answers.push(Arc::new(frame::words(response)), 0);
    }

    /// Writes as many events as possible and returns whether none remain. A client that has exited may have
    /// unread requests, so only EOF on those closes its connection.
    pub(crate) fn flush_events(&mut self) -> bool {
        if !self.has_ended && self.out.flush(&self.events).is_err() {
            self.has_ended = true;
        }
        if self.has_ended {
            self.out = Outgoing::default();
        }
        self.out.is_empty() && !self.has_ended
    }

    /// Writes as much as possible without blocking.
    pub(crate) fn flush(&mut self) {
        self.flush_events();
        if let Some(stream) = &self.requests
            && self.answers.flush(stream).is_err()
        {
            self.answers = Outgoing::default();
        }
    }

    /// Bytes queued for this client.
    pub(crate) fn backlog(&self) -> usize {
        self.out.len()
    }

    /// Whether unread events remain in the queue or the socket buffer.
    pub(crate) fn has_unread_events(&self) -> bool {
        !self.has_ended && (!self.out.is_empty() || unread_bytes(self.events.as_fd()) > 0)
    }

    /// Whether the client has started lagging or has caught up since the last call.
    pub(crate) fn pace_changed(&mut self) -> bool {
        let limit = if self.is_behind { BEHIND.1 } else { BEHIND.0 };
        let is_behind = self.out.len() > limit;
        std::mem::replace(&mut self.is_behind, is_behind) != is_behind
    }
}
