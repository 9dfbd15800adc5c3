//! Judges a primary by how long its clients' commits wait for standbys. This only informs the operator.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::{Commits, Server};

/// A commit that is seen waiting for this long is held up. It has usually waited one observation longer.
const HELD_UP_TIME: Duration = Duration::from_millis(350);
/// Commits are blocked once one has waited this long.
const BLOCKED_TIME: Duration = Duration::from_secs(2);
/// Commits are slow from this many separate holdups within [`SLOW_WINDOW`], until that passes without one.
const HOLDUPS_MIN: usize = 3;
const SLOW_WINDOW: Duration = Duration::from_secs(15);
/// With more than this to send to every standby, the load explains a wait, and another primary would be as slow.
const LOAD_BYTES: u64 = 1 << 20;

#[derive(Clone, Default)]
pub(super) struct CommitWaits {
    /// When each waiting commit was first seen.
    seen_at: BTreeMap<String, Duration>,
    /// When the latest holdups were last seen.
    holdups: VecDeque<Duration>,
    /// When the oldest commit was first seen, if the last observation found it held up.
    held_up: Option<Duration>,
    is_slow: bool,
    verdict: Commits,
}

impl CommitWaits {
    pub(super) fn verdict(&self) -> Commits {
        self.verdict
    }

    pub(super) fn observe(&mut self, now: Duration, server: &Server, waiting: &BTreeSet<String>) {
        let Server::Primary { log, links, .. } = server else {
            *self = CommitWaits::default();
            return;
        };

        self.seen_at.retain(|commit, _| waiting.contains(commit));
        for commit in waiting {
            self.seen_at.entry(commit.clone()).or_insert(now);
        }
        let oldest = self.seen_at.values().copied().min();

        let unsent = links.values().map(|link| log.position.offset.saturating_sub(link.flushed));
        let is_idle = unsent.min().is_some_and(|bytes| bytes < LOAD_BYTES);
        self.track_holdups(now, oldest.filter(|since| is_idle && now >= *since + HELD_UP_TIME));

        self.verdict = if oldest.is_some_and(|since| now >= since + BLOCKED_TIME) {
            Commits::Waiting
        } else if self.is_slow {
            Commits::Slow
        } else {
            Commits::Prompt
        };
    }

    /// `since` is when the oldest commit that is now held up was first seen.
    fn track_holdups(&mut self, now: Duration, since: Option<Duration>) {
        if since.is_some() {
            if since == self.held_up {
                self.holdups.pop_back();
            }
            self.holdups.push_back(now);
        }
        self.held_up = since;

        while self.holdups.len() > HOLDUPS_MIN
            || self.holdups.front().is_some_and(|at| now >= *at + SLOW_WINDOW)
        {
            self.holdups.pop_front();
        }
        self.is_slow = self.holdups.len() >= if self.is_slow { 1 } else { HOLDUPS_MIN };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Link, Log, Position, Quorum};

    /// Observes a primary every 200 ms. Each letter is the commit that waits, and a dot is none.
    fn verdicts(commits: &str, unsent: u64) -> String {
        let position = Position { timeline: 1, offset: unsent };
        let log = Log { position, received: 0, history: Default::default(), oldest: 0, needs: 0 };
        let links = [("b".to_owned(), Link { has_caught_up: true, flushed: 0 })].into();
        let server =
            Server::Primary { log, enforced: Quorum::default(), links, has_checkpoint: true };

        let mut waits = CommitWaits::default();
        let mut verdicts = String::new();
        for (step, commit) in (0..).zip(commits.chars()) {
            let waiting = commit.is_alphabetic().then(|| commit.to_string());
            waits.observe(
                Duration::from_millis(200 * step),
                &server,
                &waiting.into_iter().collect(),
            );
            verdicts.push(match waits.verdict {
                Commits::Prompt => '.',
                Commits::Slow => 's',
                Commits::Waiting => 'W',
            });
        }
        verdicts
    }

    #[test]
    fn one_long_wait_is_reported_only_while_it_lasts() {
        assert_eq!(verdicts(".aaaaaaaaaaaaa..", 100), "...........WWW..");
    }

    #[test]
    fn a_busy_server_always_has_some_commit_that_waits() {
        assert_eq!(verdicts("abcdefghiijjkkllmnop", 100), "....................");
    }

    #[test]
    fn repeated_holdups_are_slow_until_they_have_ceased() {
        let verdicts = verdicts(&format!("aaa..bbbccc{}", ".".repeat(80)), 100);
        assert_eq!(verdicts, format!("..........{}......", "s".repeat(75)));
    }

    #[test]
    fn holdups_under_heavy_load_are_not_blamed_on_the_link() {
        assert_eq!(verdicts("aaabbbcccddd", 64 << 20), "............");
    }
}
