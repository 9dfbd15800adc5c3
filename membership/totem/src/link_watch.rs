//! Judges one link to one peer: whether it has failed, and whether it keeps losing packets. Neither is noticed
//! otherwise while another link carries the traffic. Short disturbances are not reported.

use std::time::Duration;

use membership_base::Instant;

/// How long a link has to be down, or up again, before that is reported.
const LASTING: Duration = Duration::from_secs(1);
/// A link is lossy after this many lost pings, if they are spread over [`LOSS_LASTING`].
const LOSSES: u32 = 5;
/// Longer than the pings that a short outage or a drop of the path MTU costs.
const LOSS_LASTING: Duration = Duration::from_secs(3);
/// Answers in a row after which earlier losses are forgotten. A loss of 1 % then hardly ever adds up to a report,
/// and one of 10 % does within a few attempts.
const FORGOTTEN_AFTER: u32 = 12;
/// The same for a link that is reported, so that the report does not come and go.
const RECOVERED_AFTER: u32 = 24;

/// The lasting state of a link.
#[derive(Debug, Default)]
pub struct LinkWatch {
    works: bool,
    /// When `works` last changed.
    since: Instant,
    has_failed: bool,
    losses: Option<Losses>,
}

#[derive(Debug)]
struct Losses {
    first_at: Instant,
    count: u32,
    answers_in_a_row: u32,
    is_lasting: bool,
}

impl LinkWatch {
    /// Records whether the link works in both directions. Call this only while some link to the peer does, which
    /// has been the case since `in_contact_since`. Returns whether [`LinkWatch::has_failed`] has changed.
    pub fn observe(&mut self, now: Instant, works: bool, in_contact_since: Instant) -> bool {
        if works != self.works {
            (self.works, self.since) = (works, now);
        }

        let lasts = now.since(self.since.max(in_contact_since)) >= LASTING;
        let changes = lasts && self.has_failed == works;
        if changes {
            self.has_failed = !works;
        }
        changes
    }

    /// Records the result of a ping to a peer that was in contact meanwhile.
    pub fn note_ping(&mut self, now: Instant, is_lost: bool) {
        // The pings of an outage say nothing about the repaired link.
        if self.has_failed {
            return;
        }

        if is_lost {
            let first = Losses { first_at: now, count: 0, answers_in_a_row: 0, is_lasting: false };
            let losses = self.losses.get_or_insert(first);
            losses.count = losses.count.saturating_add(1);
            losses.answers_in_a_row = 0;
            losses.is_lasting =
                losses.count >= LOSSES && now.since(losses.first_at) >= LOSS_LASTING;
        } else if let Some(losses) = &mut self.losses {
            losses.answers_in_a_row += 1;
            let enough = if losses.is_lasting { RECOVERED_AFTER } else { FORGOTTEN_AFTER };
            if losses.answers_in_a_row >= enough {
                self.losses = None;
            }
        }
    }

    /// Call when the peer has been away: the pings that it missed were not lost by the link.
    pub fn forget_losses(&mut self) {
        self.losses = None;
    }

    pub fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// Whether the link works, but loses packets.
    pub fn is_lossy(&self) -> bool {
        !self.has_failed && self.losses.as_ref().is_some_and(|losses| losses.is_lasting)
    }
}

/// The links to a member that have failed or are lossy. Bit *n* stands for link *n*.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BadLinks {
    failed: u8,
    lossy: u8,
}

impl BadLinks {
    /// `None` if all of these links are good.
    pub fn among<'a>(links: impl IntoIterator<Item = (u8, &'a LinkWatch)>) -> Option<BadLinks> {
        let mut bad = BadLinks { failed: 0, lossy: 0 };
        for (number, watch) in links {
            let bit = 1u8.checked_shl(number.into()).unwrap_or(0);
            if watch.has_failed() {
                bad.failed |= bit;
            } else if watch.is_lossy() {
                bad.lossy |= bit;
            }
        }
        (bad.failed | bad.lossy != 0).then_some(bad)
    }

    pub fn failed(self) -> impl Iterator<Item = u8> {
        numbers(self.failed)
    }

    pub fn lossy(self) -> impl Iterator<Item = u8> {
        numbers(self.lossy)
    }
}

fn numbers(bits: u8) -> impl Iterator<Item = u8> {
    (0..8).filter(move |number| bits >> number & 1 != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The watch after one ping per `interval_ms`; an `x` is a lost one.
    fn after(pings: &str, interval_ms: u64) -> LinkWatch {
        let mut watch = LinkWatch::default();
        let mut now = Instant(0);
        for ping in pings.chars() {
            now = now + Duration::from_millis(interval_ms);
            watch.note_ping(now, ping == 'x');
        }
        watch
    }

    #[test]
    fn only_repeated_loss_makes_a_link_lossy() {
        assert!(after("x..x.x...x..x", 800).is_lossy());
        assert!(!after("xxxxxxxx", 200).is_lossy(), "one short interruption");
        assert!(!after(&"x............".repeat(9), 800).is_lossy(), "stray losses");
    }

    #[test]
    fn a_report_outlasts_a_lucky_series() {
        let with_answers = |count| after(&format!("x.x.x.x.x{}", ".".repeat(count)), 800);
        assert!(with_answers(23).is_lossy());
        assert!(!with_answers(24).is_lossy());
    }
}
