//! When each server's files are looked at.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use membership_base::Instant;

/// For edits that no reload announces. A scan reads only the files whose times or sizes have changed.
const INTERVAL: Duration = Duration::from_secs(30);
/// How often a scan also finds out anew which files a server uses.
const THOROUGH_INTERVAL: Duration = Duration::from_secs(300);
/// The pause after a scan, as a multiple of its duration, so that the cost does not grow with the number of servers.
const REST: u32 = 9;
const REST_MAX: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
struct Times {
    due: Instant,
    thorough_due: Instant,
}

#[derive(Default)]
pub(super) struct Scans {
    times: BTreeMap<String, Times>,
    queue: BTreeSet<(Instant, String)>,
    not_before: Instant,
}

impl Scans {
    /// The time of a scan for which somebody waits. It goes before all others, without a pause.
    pub(super) const URGENT: Instant = Instant(0);

    pub(super) fn request(&mut self, id: &str, at: Instant, is_thorough: bool) {
        let new = Times { due: at, thorough_due: Scans::URGENT };
        let mut times = self.times.get(id).copied().unwrap_or(new);
        times.due = times.due.min(at);
        if is_thorough {
            times.thorough_due = Scans::URGENT;
        }
        self.set(id, times);
    }

    fn set(&mut self, id: &str, times: Times) {
        self.remove(id);
        self.queue.insert((times.due, id.to_owned()));
        self.times.insert(id.to_owned(), times);
    }

    pub(super) fn remove(&mut self, id: &str) {
        if let Some(times) = self.times.remove(id) {
            self.queue.remove(&(times.due, id.to_owned()));
        }
    }

    pub(super) fn is_due(&self, now: Instant, id: &str) -> bool {
        self.times.get(id).is_some_and(|times| times.due <= now)
    }

    pub(super) fn next(&self) -> Option<Instant> {
        let (due, _) = self.queue.first()?;
        Some(if *due == Scans::URGENT { *due } else { self.not_before.max(*due) })
    }

    /// The server to scan now, and whether thoroughly.
    pub(super) fn take_due(&mut self, now: Instant) -> Option<(String, bool)> {
        self.next().filter(|at| *at <= now)?;
        let (_, id) = self.queue.first()?.clone();

        let mut times = self.times[&id];
        let is_thorough = times.thorough_due <= now;
        times.due = now + INTERVAL;
        if is_thorough {
            times.thorough_due = now + THOROUGH_INTERVAL;
        }
        self.set(&id, times);
        Some((id, is_thorough))
    }

    pub(super) fn ended(&mut self, now: Instant, since: Instant) {
        self.not_before = now + (now.since(since) * REST).min(REST_MAX);
    }
}
