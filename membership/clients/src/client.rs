//! A program that is connected.

use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Instant;

use membership_api::{Library, Request, Response, frame};
use membership_transport::unread_bytes;
use nix::sys::socket::{setsockopt, sockopt};

use crate::inbox::Peer;
use crate::stream::{Input, Outgoing};

/// What the system keeps of events that a program has not read.
const BUFFER: usize = 1 << 20;
/// A program is behind with reading if more than this waits for it, until it is less than the second.
const BEHIND: (usize, usize) = (4 << 20, 1 << 20);
/// A program for which more than this waits is disconnected.
pub(crate) const WAITING_MAX: usize = 128 << 20;

/// A program.
pub(crate) struct Client {
    pub(crate) peer: Peer,
    pub(crate) library: Library,
    /// The name of the process; empty if that cannot be found out.
    pub(crate) name: String,
    /// How many requests it has made. Messages for a group are none.
    pub(crate) asked: u64,
    pub(crate) events: Arc<UnixStream>,
    /// Once it has made its second connection.
    pub(crate) requests: Option<Arc<UnixStream>>,
    pub(crate) input: Input,
    out: Outgoing,
    answers: Outgoing,
    /// It has asked for something that takes a moment; the next request has to wait.
    pub(crate) waits: Option<Request>,
    /// It has sent messages for which there is no room yet.
    pub(crate) is_blocked: bool,
    /// It sends a stream of messages, which are left to accumulate until then.
    pub(crate) read_after: Option<Instant>,
    /// It has closed the connection for events. What it has sent before is still taken.
    pub(crate) has_ended: bool,
    pub(crate) is_behind: bool,
    /// What it wants to be told of.
    pub(crate) tracks: bool,
    pub(crate) tracks_keys: bool,
    pub(crate) tracks_shutdown: bool,
}

impl Client {
    pub(crate) fn new(events: Arc<UnixStream>, peer: Peer, library: Library) -> Client {
        // Without the permission for it, more of what waits is in this process.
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

    /// Whether it has to be polled for room, on each of its connections.
    pub(crate) fn wants_room(&self) -> (bool, bool) {
        (!self.out.is_empty(), !self.answers.is_empty())
    }

    /// Whether its requests are read now.
    pub(crate) fn is_heard(&self) -> bool {
        let is_ready = !self.input.is_full && self.read_after.is_none();
        is_ready && self.waits.is_none() && self.answers.is_empty()
    }

    /// Part of an event.
    pub(crate) fn pass(&mut self, bytes: Arc<Vec<u8>>, start: usize) {
        if !self.has_ended {
            self.out.push(bytes, start);
        }
    }

    pub(crate) fn answer(&mut self, response: &Response) {
        self.answers.push(Arc::new(frame::words(response)), 0);
    }

    /// Writes the events that can be written, and returns whether nothing is left to do. A program that has
    /// ended may have sent something before, so only the end of that ends its connection.
    pub(crate) fn flush_events(&mut self) -> bool {
        if !self.has_ended && self.out.flush(&self.events).is_err() {
            self.has_ended = true;
        }
        if self.has_ended {
            self.out = Outgoing::default();
        }
        self.out.is_empty() && !self.has_ended
    }

    /// Writes what can be written.
    pub(crate) fn flush(&mut self) {
        self.flush_events();
        if let Some(stream) = &self.requests
            && self.answers.flush(stream).is_err()
        {
            self.answers = Outgoing::default();
        }
    }

    /// Bytes that wait for it.
    pub(crate) fn backlog(&self) -> usize {
        self.out.len()
    }

    /// Whether events wait for it, here or in the connection.
    pub(crate) fn has_unread_events(&self) -> bool {
        !self.has_ended && (!self.out.is_empty() || unread_bytes(self.events.as_fd()) > 0)
    }

    /// Whether it has fallen behind, or has caught up, since the last time.
    pub(crate) fn pace_changed(&mut self) -> bool {
        let limit = if self.is_behind { BEHIND.1 } else { BEHIND.0 };
        let is_behind = self.out.len() > limit;
        std::mem::replace(&mut self.is_behind, is_behind) != is_behind
    }
}
