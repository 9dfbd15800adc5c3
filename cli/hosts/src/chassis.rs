//! What a BMC knows about its host's power.

use std::time::{Duration, Instant};

use crate::behavior::BmcBehavior;

/// The state of a host's power control.
#[derive(Default)]
pub(crate) struct Chassis {
    pub(crate) behavior: BmcBehavior,
    /// The power cord is pulled.
    pub(crate) is_unplugged: bool,
    /// When the BMC accepted the power-off that is in progress, which also identifies it.
    pub(crate) going_off: Option<Instant>,
    /// When the BMC last cut the power.
    pub(crate) dropped: Option<Instant>,
}

impl Chassis {
    pub(crate) fn has_dropped_within(&self, time: Duration) -> bool {
        self.dropped.is_some_and(|dropped| dropped.elapsed() < time)
    }
}
