//! Replaces a primary that cannot commit while its standbys could.
//!
//! The primary asks for relief, and standbys that have just connected to each other outbid it. So nothing moves if
//! the fault is on all nodes, or if the scheduler may not promote them. The election keeps the change lossless.

use std::time::Duration;

use super::{Member, Shared, View};
use crate::stopwatch::Stopwatch;
use crate::{Durability, Members, Record, Report, Reports, Server, State, election};

/// How long a standby must have failed to reconnect.
const DETACHED_TIME: Duration = Duration::from_secs(2);
/// A primary that could commit for this long has shown that replication from it can work.
const PROOF_TIME: Duration = Duration::from_secs(8);
/// How long a primary without that proof waits for its standbys.
const FIRST_WAIT: Duration = Duration::from_secs(15);
/// The same if it has itself relieved a primary, which evidently did not help.
const REPEAT_WAIT: Duration = Duration::from_secs(600);
/// How long a relieved primary has no score, so that a location preference does not bring it back.
const ABSTAIN_TIME: Duration = Duration::from_secs(15);

#[derive(Clone, Default)]
pub(super) struct Relief {
    detached: Stopwatch,
    leading: Stopwatch,
    is_proven: bool,
    /// The last primary that this member knew was blocked, and may have been this member.
    follows_blocked: bool,
    /// When this member was relieved, until it streams or leads again.
    relieved_at: Option<Duration>,
}

impl Relief {
    pub(super) fn step_down(&mut self, now: Duration) {
        self.relieved_at = Some(now);
        self.follows_blocked = true;
    }

    pub(super) fn was_relieved(&self) -> bool {
        self.relieved_at.is_some()
    }

    pub(super) fn abstains(&self, now: Duration) -> bool {
        self.relieved_at.is_some_and(|at| now < at + ABSTAIN_TIME)
    }
}

impl Member {
    pub(super) fn track_relief(&mut self, view: View<'_>) {
        let View { now, local, .. } = view;
        let relief = &mut self.relief;
        let is_leading = self.office.is_leading();
        relief.leading.observe(now, is_leading);
        relief.is_proven =
            is_leading && (relief.is_proven || self.flow.committing_for() >= PROOF_TIME);

        let is_streaming = matches!(local.server, Server::Standby { is_streaming: true, .. });
        relief.detached.observe(now, !is_streaming && local.upstream.is_some());
        if is_leading || is_streaming {
            relief.relieved_at = None;
        }
        if !is_leading && let Some((_, primary)) = view.primary() {
            relief.follows_blocked = primary.is_blocked;
        }
    }

    /// Under any other durability, the primary goes on without its standbys.
    pub(super) fn is_blocked(&self) -> bool {
        self.office.has_term()
            && self.flow.is_blocked()
            && self.policy.durability == Durability::Strict
    }

    pub(super) fn wants_relief(&self) -> bool {
        let wait = if self.relief.follows_blocked { REPEAT_WAIT } else { FIRST_WAIT };
        self.is_blocked() && (self.relief.is_proven || self.relief.leading.elapsed >= wait)
    }

    /// See [`Decision::probes`](super::Decision::probes).
    pub(super) fn probes(&self, view: View<'_>) -> Vec<String> {
        let Some(Shared { reports, .. }) = view.shared else { return Vec::new() };
        let Some((record, primary)) = view.primary() else { return Vec::new() };
        if !primary.is_blocked || record.primary == self.name {
            return Vec::new();
        }
        reports
            .keys()
            .filter(|node| **node != self.name && **node != record.primary)
            .cloned()
            .collect()
    }

    /// Whether this standby outbids the running primary.
    pub(super) fn offers_relief(&self, view: View<'_>) -> bool {
        let Some(Shared { reports, .. }) = view.shared else { return false };
        let Some((record, primary)) = view.primary() else { return false };

        // A standby with a backlog does not even try to connect, so the primary is not at fault.
        primary.wants_relief
            && self.relief.detached.elapsed >= DETACHED_TIME
            && !self.stalls.is_lagging()
            && could_commit(&self.policy.members, record, reports, &self.name)
    }

    /// Whether this primary is blocked, and another member would not be.
    pub(super) fn can_be_relieved(&self, view: View<'_>) -> bool {
        let Some(Shared { record: Some(record), reports }) = view.shared else { return false };
        let members = &self.policy.members;
        self.is_blocked() && reports.keys().any(|node| could_commit(members, record, reports, node))
    }
}

/// Whether `node` could be elected without the primary, and would then have enough standbys.
fn could_commit(members: &Members, record: &Record, reports: &Reports, node: &str) -> bool {
    if !members.may_lead(node) {
        return false;
    }

    let is_sound = |report: &Report| {
        report.state == State::Detached && report.position.is_some() && !report.is_impaired
    };
    let Some(own) = reports.get(node).filter(|own| is_sound(own)) else { return false };
    let is_partner = |peer: &str, report: &Report| {
        let is_connected = report.reaches.contains(node) && own.reaches.contains(peer);
        is_sound(report) && is_connected && members.may_vote(peer)
    };

    let partners = reports.iter().filter(|(peer, report)| is_partner(peer, report)).count();
    let counts = |peer: &str, report: &Report| {
        !report.is_unconfirmed && (peer == node || is_partner(peer, report))
    };
    partners >= record.quorum.copies as usize && election::winner(record, reports, counts).is_ok()
}
