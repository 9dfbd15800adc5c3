//! The status that the cluster's operations see.
//!
//! They ask at any time, also while the member is in a step or hangs on its storage. So the driver keeps a [`Monitor`]
//! apart from the [`Member`](crate::Member).
//!
//! Invariants:
//! - After an order, no role is shown that the member has reported before it knew of that order.
//! - An instance does not count as started before its report is published, because an election would lack it.
//! - A failure counts as a primary's from the order to promote until the member is a standby again.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{Health, Position, Report, Role, State};

/// The driver counts as hung after a step this long. It may have to wait for an adopted server to shut down.
const STEP_TIME_MAX: Duration = Duration::from_secs(120);
/// A replay counts as advancing for this long after its last record. The member itself fails a stalled one no sooner.
const REPLAY_TIME: Duration = Duration::from_secs(15);
/// A promotion that replays for longer holds back the primary's address. That costs a plan, which a short one is spared.
const SHORT_REPLAY: Duration = Duration::from_secs(2);

/// A supervisor outlives a package upgrade, so the encoding must stay backward compatible.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Status {
    /// The first report has not been published yet.
    #[default]
    Starting,
    Standby,
    Primary,
    /// A promotion or demotion is in progress.
    Changing,
    /// A promotion is in progress, and waits for a long replay that advances.
    Replaying,
    Failed {
        reason: String,
        is_primary: bool,
        /// The storage is known to hang, so processes that survive SIGKILL will not exit soon.
        #[serde(default)]
        is_hung: bool,
    },
}

/// What became of the report of a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Publication {
    Done,
    Pending,
    Failed(String),
}

/// The faults that the driver can notice while the member hangs.
#[derive(Clone, Debug, Default)]
pub struct Faults {
    /// The storage hangs, or processes survive SIGKILL.
    pub hang: Option<String>,
    pub write_error: Option<String>,
}

/// Times are relative to its creation.
#[derive(Clone, Debug, Default)]
pub struct Monitor {
    status: Status,
    stepped_at: Duration,
    /// The number of role changes that the member has not been given yet.
    pending_orders: u32,
    is_primary: bool,
    /// The position of the latest step, and when a promotion has last seen it advance.
    position: Option<Position>,
    replayed_at: Option<Duration>,
    /// When that promotion has first seen it advance.
    replaying_since: Option<Duration>,
    /// Whether the cluster has been told of [`Monitor::replays_long`].
    is_replay_published: bool,
}

impl Monitor {
    /// Notes that the cluster has assigned a role.
    pub fn order(&mut self, role: Role) {
        self.status = Status::Changing;
        self.replayed_at = None;
        self.replaying_since = None;
        self.pending_orders = self.pending_orders.saturating_add(1);
        self.is_primary |= role == Role::Primary;
    }

    /// Notes that one such order was passed to [`Member::set_role`](crate::Member::set_role).
    pub fn order_delivered(&mut self) {
        debug_assert!(self.pending_orders > 0);
        self.pending_orders = self.pending_orders.saturating_sub(1);
    }

    pub fn step_begins(&mut self, now: Duration) {
        self.stepped_at = now;
    }

    /// Takes the report of each step.
    pub fn track_replay(&mut self, now: Duration, report: &Report) {
        let earlier = std::mem::replace(&mut self.position, report.position);
        if !report.is_promoted || report.state == State::Primary {
            self.replayed_at = None;
            self.replaying_since = None;
        } else if earlier.is_some() && report.position > earlier {
            self.replayed_at = Some(now);
            self.replaying_since.get_or_insert(now);
        }
    }

    /// Whether the cluster has to hold back the primary's address. The promotion may be reported as done before the
    /// replay is, and clients would then read stale data there.
    pub fn replays_long(&self) -> bool {
        self.replaying_since.is_some_and(|since| self.stepped_at >= since + SHORT_REPLAY)
    }

    /// The duration of the driver's present step.
    pub fn step_time(&self, now: Duration) -> Duration {
        now.saturating_sub(self.stepped_at)
    }

    /// Whether the server may accept writes.
    pub fn is_primary(&self) -> bool {
        self.is_primary
    }

    /// Takes the health of a decision before its action is carried out. The cluster goes on with a switchover as soon as
    /// the role has changed.
    pub fn decided(&mut self, health: &Health) {
        if self.status == Status::Changing {
            self.step_ended(health, Publication::Pending);
        }
    }

    pub fn step_ended(&mut self, health: &Health, publication: Publication) {
        if self.pending_orders > 0 {
            return;
        }
        if self.status == Status::Starting && publication != Publication::Done {
            if let Publication::Failed(reason) = publication {
                self.status = Status::Failed { reason, is_primary: false, is_hung: false };
            }
            return;
        }
        if publication == Publication::Done {
            self.is_replay_published = self.replays_long();
        }

        self.is_primary &= *health != Health::Is(Role::Standby);
        self.status = match health {
            Health::Is(Role::Standby) => Status::Standby,
            Health::Is(Role::Primary) => Status::Primary,
            Health::Changing => Status::Changing,
            Health::Failed(reason) => {
                Status::Failed { reason: reason.clone(), is_primary: true, is_hung: false }
            }
        };
    }

    pub fn status(&self, now: Duration, faults: Faults) -> Status {
        let failed =
            |reason, is_hung| Status::Failed { reason, is_primary: self.is_primary, is_hung };

        if let Some(reason) = faults.hang {
            failed(reason, true)
        } else if let Some(reason) = faults.write_error {
            failed(reason, false)
        } else if self.step_time(now) >= STEP_TIME_MAX {
            failed("the supervisor is hung".to_owned(), false)
        } else if self.status == Status::Changing
            && self.is_replay_published
            && self.replayed_at.is_some_and(|at| now < at + REPLAY_TIME)
        {
            Status::Replaying
        } else {
            self.status.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STANDBY: Health = Health::Is(Role::Standby);

    fn status(monitor: &Monitor) -> Status {
        monitor.status(Duration::ZERO, Faults::default())
    }

    #[test]
    fn a_start_ends_with_the_first_publication() {
        let mut monitor = Monitor::default();
        monitor.decided(&STANDBY);
        monitor.step_ended(&STANDBY, Publication::Pending);
        assert_eq!(status(&monitor), Status::Starting);

        let mut failing = monitor.clone();
        failing.step_ended(&STANDBY, Publication::Failed("no daemon".to_owned()));
        assert!(matches!(status(&failing), Status::Failed { is_primary: false, .. }));

        monitor.step_ended(&STANDBY, Publication::Done);
        assert_eq!(status(&monitor), Status::Standby);
    }

    #[test]
    fn a_demotion_does_not_end_while_a_promotion_is_still_queued() {
        let mut monitor = Monitor::default();
        monitor.order(Role::Primary);
        monitor.order(Role::Standby);
        for _ in 0..2 {
            monitor.step_ended(&STANDBY, Publication::Done);
            assert!(status(&monitor) == Status::Changing && monitor.is_primary());
            monitor.order_delivered();
        }

        monitor.decided(&STANDBY);
        assert!(status(&monitor) == Status::Standby && !monitor.is_primary());
    }

    #[test]
    fn a_promotion_counts_as_replaying_only_while_its_position_advances() {
        let mut monitor = Monitor::default();
        monitor.order(Role::Primary);
        monitor.order_delivered();
        let mut status_at = |second, offset| {
            let now = Duration::from_secs(second);
            let position = Some(Position { timeline: 1, offset });
            monitor.step_begins(now);
            monitor.track_replay(now, &Report { is_promoted: true, position, ..Report::default() });
            monitor.step_ended(&Health::Changing, Publication::Done);
            (monitor.status(now, Faults::default()), monitor.replays_long())
        };

        assert_eq!(status_at(0, 100), (Status::Changing, false));
        assert_eq!(status_at(1, 150), (Status::Changing, false));
        assert_eq!(status_at(900, 200), (Status::Replaying, true));
        assert_eq!(status_at(920, 200), (Status::Changing, true));
    }

    #[test]
    fn a_hung_driver_fails_in_the_role_that_it_may_have() {
        let mut monitor = Monitor::default();
        monitor.order(Role::Primary);
        let late = monitor.status(STEP_TIME_MAX, Faults::default());
        assert!(matches!(late, Status::Failed { is_primary: true, is_hung: false, .. }));
    }
}
