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

/// How long an operator's request stays valid. A procedure that takes longer renews it.
const REQUEST_TIME: Duration = Duration::from_secs(60);

/// A member's score, and its claims to a promotion. Only a standby has claims, and a promotion uses them up.
#[derive(Clone, Default)]
pub(super) struct Candidacy {
    /// An operator's request, and its expiry time.
    bid: Option<(Request, Duration)>,
    /// The last result of [`Member::is_best_survivor`].
    is_best_survivor: bool,
    /// As of the last step.
    score: Option<u32>,
}

impl Candidacy {
    pub(super) fn score(&self) -> Option<u32> {
        self.score
    }

    /// See [`Report::is_requested`](crate::Report::is_requested).
    pub(super) fn is_requested(&self) -> bool {
        self.score == Some(REQUESTED)
    }

    pub(super) fn has_claim(&self) -> bool {
        self.bid.is_some() || self.is_best_survivor
    }

    pub(super) fn bids(&self, now: Duration, request: Request) -> bool {
        self.bid.is_some_and(|(own, end)| own == request && now < end)
    }

    /// Whether an operator has agreed that a promotion of this member loses commits.
    pub(super) fn accepts_loss(&self, now: Duration) -> bool {
        self.is_best_survivor || self.bids(now, Request::AcceptDataLoss)
    }

    pub(super) fn bid(&mut self, now: Duration, request: Request) {
        debug_assert!(matches!(request, Request::Switchover | Request::AcceptDataLoss));
        self.bid = Some((request, now + REQUEST_TIME));
    }

    pub(super) fn set_best_survivor(&mut self, is_best_survivor: bool) {
        self.is_best_survivor = is_best_survivor;
    }

    pub(super) fn set_score(&mut self, score: Option<u32>) {
        self.score = score;
    }

    pub(super) fn use_up_claims(&mut self) {
        self.bid = None;
        self.is_best_survivor = false;
    }
}

impl Member {
    pub(super) fn score(&self, view: View<'_>) -> Option<u32> {
        let View { now, local, shared } = view;
        if self.office.wanted() == Role::Primary {
            let is_sound = self.office.reason_to_replace().is_none();
            return if is_sound { Some(PRIMARY) } else { None };
        }

        if self.hand_back.is_final() || local.staged.is_some() {
            return None;
        }
        let Some(Shared { record, reports }) = shared else { return self.candidacy.score };
        let record = record.as_ref()?;
        let own = reports.get(&self.name)?;
        if local.server.role() != Some(Role::Standby) || !own.has_data_of(record) {
            return None;
        }

        // A forced promotion needs only a server that answers.
        let primary = election::running_primary(record, reports);
        if self.candidacy.accepts_loss(now) && primary.is_none() {
            return if local.server.log().is_some() { Some(REQUESTED) } else { None };
        }

        let position = own.position?;
        if !self.policy.members.may_lead(&self.name) {
            return None;
        }
        if !local.has_room || self.progress().has_lost_log || position < self.progress().reached {
            return None;
        }
        // All servers may reject the agent's connections, and still serve their clients.
        if self.is_stalled(local) || self.relief.abstains(now) {
            return None;
        }

        // The standbys of a blocked primary miss no acknowledged commit.
        let is_detached = self.waiting.has_lasted(now, GRACE);
        if let Some(primary) = primary
            && ((is_detached && !primary.is_blocked) || !primary.continues(position))
        {
            return None;
        }

        // The former primary reports its position after a switchover, so no quorum of voters is needed.
        if self.candidacy.bids(now, Request::Switchover) && reports.contains_key(&record.primary) {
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
        if own.is_impaired || self.stalls.is_lagging() || own.unready.is_some() {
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
