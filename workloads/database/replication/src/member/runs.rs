//! What a member intends for its server, as opposed to what it observes.
//!
//! Invariant: a start fulfils an order to restart, and ends the rest after a demotion.

use std::time::Duration;

/// How long a demoted member waits for the order to stop, which follows at once unless the cluster is overloaded.
const REST_TIME: Duration = Duration::from_secs(3);

#[derive(Clone, Default)]
pub(super) struct Runs {
    /// The server was started, and neither has it ended nor was it told to stop.
    should_run: bool,
    wants_restart: bool,
    /// Set while the data is as a demotion has left it. The server may stay down until that time.
    rests_until: Option<Duration>,
}

impl Runs {
    pub(super) fn should_run(&self) -> bool {
        self.should_run
    }

    pub(super) fn wants_restart(&self) -> bool {
        self.wants_restart
    }

    pub(super) fn is_resting(&self) -> bool {
        self.rests_until.is_some()
    }

    pub(super) fn may_stay_down(&self, now: Duration) -> bool {
        self.rests_until.is_some_and(|until| now < until)
    }

    pub(super) fn started(&mut self) {
        *self = Runs { should_run: true, wants_restart: false, rests_until: None };
    }

    /// Call when the server is told to stop, and when it has ended.
    pub(super) fn stopped(&mut self) {
        self.should_run = false;
    }

    pub(super) fn demoted(&mut self, now: Duration) {
        self.rests_until = Some(now + REST_TIME);
    }

    pub(super) fn data_replaced(&mut self) {
        self.rests_until = None;
    }

    pub(super) fn order_restart(&mut self) {
        self.wants_restart = true;
    }

    pub(super) fn cancel_restart(&mut self) {
        self.wants_restart = false;
    }
}
