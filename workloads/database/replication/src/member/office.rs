//! The role that the cluster has given a member, and how far the member has got with it.
//!
//! ```text
//! Standby --promote--> Promoting --the server commits--> Leading
//!    ^ ^                 |    ^                             |
//!    | +-----demote------+    +-promote-+                 demote
//!    |                                  |                   |
//!    +------the server has stopped--- Demoting <------------+
//! ```
//!
//! Invariants:
//! - Nothing of a [`Mandate`] outlasts a change of the role. So each promotion has its own election, and an operator's
//!   consent to a loss covers only one.
//! - A term begins only with a record that this member has written under the same mandate.
//! - A failure is final for its mandate.

use std::time::Duration;

use super::promotion::Promotion;
use super::term::Term;
use crate::{Record, Role};

#[derive(Clone, Default)]
pub(super) struct Office {
    phase: Phase,
}

#[derive(Clone, Default)]
enum Phase {
    #[default]
    Standby,
    Promoting(Mandate, Promotion),
    Leading(Mandate, Term),
    /// The term lasts until the server has stopped, because it serves clients until then.
    Demoting {
        checkpoint_since: Option<Duration>,
    },
}

/// One order to be the primary.
#[derive(Clone, Default)]
struct Mandate {
    /// An operator accepts the loss of commits.
    is_forced: bool,
    /// The last record that this member has written since the order.
    written: Option<Record>,
    /// Why the member has given up.
    failure: Option<String>,
}

impl Office {
    pub(super) fn wanted(&self) -> Role {
        if self.mandate().is_some() { Role::Primary } else { Role::Standby }
    }

    pub(super) fn is_promoting(&self) -> bool {
        matches!(self.phase, Phase::Promoting(..))
    }

    /// Whether the promotion is complete, and has not been revoked. The member may have failed since.
    pub(super) fn is_leading(&self) -> bool {
        matches!(self.phase, Phase::Leading(..))
    }

    pub(super) fn is_demoting(&self) -> bool {
        matches!(self.phase, Phase::Demoting { .. })
    }

    /// Whether the server may acknowledge commits.
    pub(super) fn has_term(&self) -> bool {
        self.is_leading() || self.is_demoting()
    }

    pub(super) fn is_forced(&self) -> bool {
        self.mandate().is_some_and(|mandate| mandate.is_forced)
    }

    pub(super) fn written(&self) -> Option<&Record> {
        self.mandate()?.written.as_ref()
    }

    pub(super) fn failure(&self) -> Option<&String> {
        self.mandate()?.failure.as_ref()
    }

    /// Why the cluster should replace this primary. One that has only resigned serves until the cluster acts.
    pub(super) fn reason_to_replace(&self) -> Option<&String> {
        self.failure().or_else(|| self.term()?.resignation())
    }

    pub(super) fn promotion(&self) -> Option<Promotion> {
        match self.phase {
            Phase::Promoting(_, promotion) => Some(promotion),
            _ => None,
        }
    }

    pub(super) fn promotion_mut(&mut self) -> Option<&mut Promotion> {
        match &mut self.phase {
            Phase::Promoting(_, promotion) => Some(promotion),
            _ => None,
        }
    }

    pub(super) fn term(&self) -> Option<&Term> {
        match &self.phase {
            Phase::Leading(_, term) => Some(term),
            _ => None,
        }
    }

    pub(super) fn term_mut(&mut self) -> Option<&mut Term> {
        match &mut self.phase {
            Phase::Leading(_, term) => Some(term),
            _ => None,
        }
    }

    pub(super) fn promote(&mut self, now: Duration, is_forced: bool) {
        debug_assert_eq!(self.wanted(), Role::Standby);
        let mandate = Mandate { is_forced, ..Mandate::default() };
        self.phase = Phase::Promoting(mandate, Promotion::new(now));
    }

    /// Call once the server enforces the quorum of the written record.
    pub(super) fn begin_term(&mut self) {
        debug_assert!(self.is_promoting() && self.failure().is_none());
        debug_assert!(self.written().is_some_and(|record| record.candidate.is_none()));
        if let Phase::Promoting(mandate, _) = &mut self.phase {
            self.phase = Phase::Leading(std::mem::take(mandate), Term::default());
        }
    }

    pub(super) fn demote(&mut self) {
        debug_assert_eq!(self.wanted(), Role::Primary);
        self.phase = if self.is_leading() {
            Phase::Demoting { checkpoint_since: None }
        } else {
            Phase::Standby
        };
    }

    /// When the checkpoint of the demotion began.
    pub(super) fn checkpoint_since(&self) -> Option<Duration> {
        match self.phase {
            Phase::Demoting { checkpoint_since } => checkpoint_since,
            _ => None,
        }
    }

    pub(super) fn begin_checkpoint(&mut self, now: Duration) {
        debug_assert!(self.is_demoting() && self.checkpoint_since().is_none());
        self.phase = Phase::Demoting { checkpoint_since: Some(now) };
    }

    /// Call once the server no longer runs as a primary.
    pub(super) fn end_term(&mut self) {
        debug_assert!(self.is_demoting());
        self.phase = Phase::Standby;
    }

    /// A standby's writes prove nothing about a later promotion, so they are not kept.
    pub(super) fn wrote(&mut self, record: Record) {
        if let Some(mandate) = self.mandate_mut() {
            mandate.written = Some(record);
        }
        if let Some(promotion) = self.promotion_mut() {
            promotion.has_quorum();
        }
    }

    pub(super) fn fail(&mut self, reason: String) {
        debug_assert_eq!(self.wanted(), Role::Primary, "a standby only waits: {reason}");
        if let Some(mandate) = self.mandate_mut() {
            mandate.failure = Some(reason);
        }
    }

    fn mandate(&self) -> Option<&Mandate> {
        match &self.phase {
            Phase::Promoting(mandate, _) | Phase::Leading(mandate, _) => Some(mandate),
            Phase::Standby | Phase::Demoting { .. } => None,
        }
    }

    fn mandate_mut(&mut self) -> Option<&mut Mandate> {
        match &mut self.phase {
            Phase::Promoting(mandate, _) | Phase::Leading(mandate, _) => Some(mandate),
            Phase::Standby | Phase::Demoting { .. } => None,
        }
    }
}
