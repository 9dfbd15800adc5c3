//! Promotion scores. A member has a score only if its promotion can succeed.
//!
//! Scores steer the scheduler and do not affect safety. They do not change when the primary fails, so that a
//! failover is not planned twice.

use std::time::Duration;

use super::{Member, Shared, View};
use crate::{Report, Request, Role, election};

/// High enough to outweigh the stickiness of resources colocated with the primary.
const REQUESTED: u32 = 900_000;
const PRIMARY: u32 = 1000;
const VOTER: u32 = 100;
/// For a member that would first have to fetch commits from another one.
const BEHIND: u32 = 10;

/// How long a standby keeps its score while it does not stream from a running primary.
const GRACE: Duration = Duration::from_secs(5);

impl Member {
    pub(super) fn score(&self, View { now, local, shared }: View<'_>) -> Option<u32> {
        if self.wanted == Role::Primary {
            return self.failure.is_none().then_some(PRIMARY);
        }
        let Some(Shared { record, reports }) = shared else { return self.score };
        let (record, own) = (record.as_ref()?, reports.get(&self.name)?);
        let primary = election::running_primary(record, reports);
        if local.server.role() != Some(Role::Standby) || own.system.as_ref() != Some(&record.system)
        {
            return None;
        }
        if self.bids(now, Request::AcceptDataLoss) && primary.is_none() {
            return local.server.log().map(|_| REQUESTED);
        }
        let position = own.position.filter(|_| local.has_room)?;
        if self.progress.has_lost_log || position < self.progress.reached {
            return None;
        }
        let is_waiting = self.waiting_since.is_some_and(|since| now >= since + GRACE);
        if primary.is_some_and(|primary| is_waiting || !primary.continues(position)) {
            return None;
        }
        // The former primary reports its position after a switchover, so no quorum of voters is needed.
        if self.bids(now, Request::Switchover) && reports.contains_key(&record.primary) {
            return Some(REQUESTED);
        }
        let (best, node) = election::outlook(record, reports).ok()?;
        let winner: &Report = reports.get(node)?;
        // A promotion fetches the missing log from the winner, which must still have it.
        if !winner.continues(position) || (position < best && position.offset < winner.oldest) {
            return None;
        }
        let is_behind = winner.final_for.is_some() && own.final_for.is_some() && position < best;
        let counts = record.quorum.voters.contains(&self.name) || record.primary == self.name;
        Some(if is_behind || !counts { BEHIND } else { VOTER })
    }
}
