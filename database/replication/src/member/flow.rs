//! Judges a primary's standbys by what they acknowledge. An open connection proves nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::Link;
use crate::stopwatch::Stopwatch;

/// A standby that is behind and acknowledges nothing for this long counts as disconnected.
const SILENCE_TIME: Duration = Duration::from_secs(5);
/// Its connection is then ended at this interval, because a stuck sender keeps it from connecting again.
const DISCONNECT_TIME: Duration = Duration::from_secs(15);

struct Stream {
    flushed: u64,
    is_behind: bool,
    /// When the standby last advanced, or had nothing to fetch.
    alive_at: Duration,
    disconnected_at: Duration,
}

/// The streams of one run of the server.
#[derive(Default)]
pub(super) struct Flow {
    streams: BTreeMap<String, Stream>,
    running: Stopwatch,
    /// The connected standbys that are not silent.
    pub(super) links: BTreeMap<String, Link>,
    /// See [`Report::is_blocked`](crate::Report::is_blocked).
    pub(super) is_blocked: bool,
    pub(super) committing: Stopwatch,
}

impl Flow {
    /// Commits need `copies` of the standbys that satisfy `counts`.
    pub(super) fn observe(
        &mut self,
        now: Duration,
        end: u64,
        links: &BTreeMap<String, Link>,
        copies: u32,
        counts: impl Fn(&String) -> bool,
    ) {
        for (node, link) in links {
            let new = Stream { flushed: 0, is_behind: false, alive_at: now, disconnected_at: now };
            let stream = self.streams.entry(node.clone()).or_insert(new);
            if !stream.is_behind || link.flushed != stream.flushed {
                stream.alive_at = now;
            }
            stream.flushed = link.flushed;
            stream.is_behind = link.flushed < end;
        }

        let is_alive = |node: &String| {
            self.streams.get(node).is_some_and(|stream| now < stream.alive_at + SILENCE_TIME)
        };
        self.links.clone_from(links);
        self.links.retain(|node, _| is_alive(node));

        // A standby that is still catching up counts too: it is about to become a voter.
        let alive = self.streams.keys().filter(|node| is_alive(node) && counts(node)).count();
        let has_quorum = alive >= copies as usize;
        self.running.observe(now, true);
        self.committing.observe(now, has_quorum);
        self.is_blocked = !has_quorum && self.running.elapsed >= SILENCE_TIME;
    }

    /// The next of the `connected` standbys whose connection is to be ended.
    pub(super) fn take_stuck(
        &mut self,
        now: Duration,
        connected: &BTreeMap<String, Link>,
    ) -> Option<String> {
        for (node, stream) in &mut self.streams {
            let due = stream.alive_at.max(stream.disconnected_at) + DISCONNECT_TIME;
            if now >= due && connected.contains_key(node) {
                stream.disconnected_at = now;
                return Some(node.clone());
            }
        }
        None
    }
}
