//! Judges a primary's standbys by what they acknowledge. An open connection proves nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::Link;
use crate::stopwatch::Stopwatch;

/// A standby that is behind and acknowledges nothing for this long counts as disconnected.
const SILENCE_TIME: Duration = Duration::from_secs(5);
/// Its connection is then ended at this interval, because a stuck sender keeps it from connecting again.
const DISCONNECT_TIME: Duration = Duration::from_secs(15);
/// A standby lags if a commit waits this long for it, which is as bad for a client as silence.
const LAG_TIME: Duration = SILENCE_TIME;
/// It stops lagging once it acknowledges this fast. The gap keeps a slow standby from joining and leaving in turn.
const PROMPT_TIME: Duration = Duration::from_secs(1);

#[derive(Clone, Default)]
struct Stream {
    flushed: u64,
    is_behind: bool,
    /// An offset that the standby has yet to acknowledge, and when the primary had written it.
    goal: Option<(u64, Duration)>,
    is_lagging: bool,
    /// When the standby last advanced, or had nothing to fetch.
    alive_at: Duration,
    disconnected_at: Duration,
}

impl Stream {
    fn track_lag(&mut self, now: Duration, end: u64) {
        if let Some((goal, since)) = self.goal {
            if self.flushed < goal {
                self.is_lagging |= now >= since + LAG_TIME;
                return;
            }
            self.is_lagging &= now >= since + PROMPT_TIME;
        }

        if self.is_behind {
            self.goal = Some((end, now));
        } else {
            self.goal = None;
            self.is_lagging = false;
        }
    }
}

/// The streams of one run of the server.
#[derive(Clone, Default)]
pub(super) struct Flow {
    streams: BTreeMap<String, Stream>,
    running: Stopwatch,
    links: BTreeMap<String, Link>,
    lagging: BTreeSet<String>,
    is_blocked: bool,
    committing: Stopwatch,
}

impl Flow {
    /// The connected standbys that are not silent.
    pub(super) fn links(&self) -> &BTreeMap<String, Link> {
        &self.links
    }

    /// See [`Report::lagging`](crate::Report::lagging).
    pub(super) fn lagging(&self) -> &BTreeSet<String> {
        &self.lagging
    }

    /// See [`Report::is_blocked`](crate::Report::is_blocked).
    pub(super) fn is_blocked(&self) -> bool {
        self.is_blocked
    }

    /// How long enough standbys have been alive.
    pub(super) fn committing_for(&self) -> Duration {
        self.committing.elapsed
    }

    /// Commits need `copies` of the standbys that satisfy `counts`.
    pub(super) fn observe(
        &mut self,
        now: Duration,
        end: u64,
        links: &BTreeMap<String, Link>,
        copies: u32,
        counts: impl Fn(&String) -> bool,
    ) {
        self.lagging.clear();
        for (node, link) in links {
            let new = Stream { alive_at: now, disconnected_at: now, ..Stream::default() };
            let stream = self.streams.entry(node.clone()).or_insert(new);
            if !stream.is_behind || link.flushed != stream.flushed {
                stream.alive_at = now;
            }
            stream.flushed = link.flushed;
            stream.is_behind = link.flushed < end;

            stream.track_lag(now, end);
            if stream.is_lagging {
                self.lagging.insert(node.clone());
            }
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
