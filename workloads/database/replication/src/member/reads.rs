//! How fit a member is for the address of the readers: see [`names::read_score`](crate::names::read_score).
//!
//! A move of that address ends the readers' connections, so the verdict changes only after some seconds.

use std::time::Duration;

use super::{Member, View};
use crate::database::LAG_MAX_BYTES;
use crate::stopwatch::Stopwatch;
use crate::{Role, Server};

/// The steps are larger than the 100 that a promotion score adds to the address of a database from an earlier release.
const FOR_REPORTS: u32 = 600;
const STANDBY: u32 = 400;
const PRIMARY: u32 = 200;

/// Longer than a standby needs to connect to a new primary, or to replay a burst.
const STALE_TIME: Duration = Duration::from_secs(5);
/// Longer than that, so that the address does not follow each bulk load back and forth.
const RECOVERY_TIME: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Verdict {
    /// The server has not been current since its start.
    #[default]
    New,
    Current,
    Stale,
}

#[derive(Clone, Default)]
pub(super) struct Reads {
    verdict: Verdict,
    /// How long the observations have contradicted the verdict.
    contradiction: Stopwatch,
}

impl Member {
    pub(super) fn track_reads(&mut self, view: View<'_>) {
        let View { now, local, .. } = view;
        let (log, is_streaming) = match &local.server {
            Server::Standby { log, is_streaming, .. } => (log, *is_streaming),
            // A single query without an answer is no reason to move the address.
            Server::Starting(_) => return,
            _ => {
                self.reads = Reads::default();
                return;
            }
        };

        // Without a primary, no other standby gets newer rows either.
        let end = view.primary().and_then(|(_, primary)| primary.position);
        if end.is_none() && !is_streaming {
            self.reads.contradiction = Stopwatch::default();
            return;
        }

        let end = end.map_or(0, |end| end.offset).max(log.received);
        let is_current = is_streaming
            && end.saturating_sub(log.position.offset) < LAG_MAX_BYTES
            && !local.symptoms.is_paused
            && !self.is_impaired(local)
            && self.policy.members.delay(&self.name).is_none();

        let reads = &mut self.reads;
        reads.contradiction.observe(now, is_current != (reads.verdict == Verdict::Current));
        let elapsed = reads.contradiction.elapsed;
        let verdict = match reads.verdict {
            Verdict::New if is_current => Verdict::Current,
            Verdict::Current if elapsed >= STALE_TIME => Verdict::Stale,
            Verdict::Stale if elapsed >= RECOVERY_TIME => Verdict::Current,
            _ => return,
        };
        *reads = Reads { verdict, contradiction: Stopwatch::default() };
    }

    /// See [`Report::read_score`](crate::Report::read_score).
    pub(super) fn read_score(&self) -> Option<u32> {
        if self.office.wanted() == Role::Primary {
            return Some(PRIMARY);
        }
        if self.reads.verdict != Verdict::Current {
            return None;
        }

        // Reports would slow down the replay of a standby that may have to take over.
        Some(if self.policy.members.may_lead(&self.name) { STANDBY } else { FOR_REPORTS })
    }
}
