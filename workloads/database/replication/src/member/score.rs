//! Promotion scores. A member has a score only if its promotion can succeed.
//!
//! Scores steer the scheduler and do not affect safety. They seldom change when the primary fails, so that a
//! failover is not planned twice.

use std::time::Duration;

use super::{Member, Shared, View};
use crate::database::LAG_MAX_BYTES;
use crate::{Request, Role, election};

const REQUESTED: u32 = crm_service::BID_SCORE;
/// For a standby that could commit while the primary cannot.
const RELIEF: u32 = 800_000;
const PRIMARY: u32 = 1000;
const VOTER: u32 = 100;
/// For a member that would first have to fetch commits from another one.
const BEHIND: u32 = 10;
/// For a member whose replay lags, whose server rejects connections, or that is not ready for the primary's clients.
const LAST_RESORT: u32 = 5;

/// How long a standby keeps its score while it does not stream from a running primary.
const GRACE: Duration = Duration::from_secs(5);
/// Without a primary, the positions no longer move, so a smaller distance between standbys counts.
const FETCH_BYTES_MAX: u64 = 1 << 20;

impl Member {
    /// See [`Report::is_requested`](crate::Report::is_requested).
    pub(super) fn is_requested(&self) -> bool {
        self.score == Some(REQUESTED)
    }

    pub(super) fn score(&self, view: View<'_>) -> Option<u32> {
        let View { now, local, shared } = view;
        if self.wanted == Role::Primary {
            let is_sound = self.failure.is_none() && self.resignation.is_none();
            return if is_sound { Some(PRIMARY) } else { None };
        }

        if self.hand_back.is_final() || local.staged.is_some() {
            return None;
        }
        let Some(Shared { record, reports }) = shared else { return self.score };
        let record = record.as_ref()?;
        let own = reports.get(&self.name)?;
        if local.server.role() != Some(Role::Standby) || !own.has_data_of(record) {
            return None;
        }

        // A forced promotion needs only a server that answers.
        let primary = election::running_primary(record, reports);
        if self.accepts_loss(now) && primary.is_none() {
            return if local.server.log().is_some() { Some(REQUESTED) } else { None };
        }

        let position = own.position?;
        if !self.policy.members.may_lead(&self.name) {
            return None;
        }
        if !local.has_room || self.progress.has_lost_log || position < self.progress.reached {
            return None;
        }
        // All servers may reject the agent's connections, and still serve their clients.
        if self.is_stalled(local) || self.relief.abstains(now) {
            return None;
        }

        // The standbys of a blocked primary miss no acknowledged commit.
        let is_detached = self.waiting_since.is_some_and(|since| now >= since + GRACE);
        if let Some(primary) = primary
            && ((is_detached && !primary.is_blocked) || !primary.continues(position))
        {
            return None;
        }

        // The former primary reports its position after a switchover, so no quorum of voters is needed.
        if self.bids(now, Request::Switchover) && reports.contains_key(&record.primary) {
            return Some(REQUESTED);
        }

        // A promotion fetches the missing log from the winner, which must still have it.
        let (best, node) = election::outlook(record, reports).ok()?;
        let winner = reports.get(node)?;
        if !winner.continues(position) || (position < best && position.offset < winner.oldest) {
            return None;
        }

        if self.offers_relief(view) {
            return Some(RELIEF);
        }
        if own.is_impaired || self.stalls.is_lagging || own.unready.is_some() {
            return Some(LAST_RESORT);
        }

        // Only final positions are compared, or the scores would change with every commit.
        let is_behind = winner.final_for.is_some() && own.final_for.is_some() && position < best;
        // But a standby that is far behind is not chosen first, because its promotion would wait for its slow link.
        let distance_max = if primary.is_some() { LAG_MAX_BYTES } else { FETCH_BYTES_MAX };
        let is_behind = is_behind || best.offset.saturating_sub(position.offset) >= distance_max;
        let is_recorded = record.primary_and_voters().any(|node| *node == self.name);
        Some(if is_recorded && !is_behind { VOTER } else { BEHIND })
    }
}
