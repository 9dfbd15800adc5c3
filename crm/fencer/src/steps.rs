//! What the devices of a fencing level do, one after the other.

use std::collections::VecDeque;
use std::time::Duration;

use crate::device::Delay;

/// An agent run to be made.
#[derive(Clone, Debug)]
pub(crate) struct Task {
    pub(crate) device: String,
    pub(crate) action: String,
    /// The action whose `pcmk_ACTION_retries` applies.
    pub(crate) configured_as: String,
    pub(crate) timeout_ms: u64,
    /// The delay of the device.
    pub(crate) delay: Delay,
    /// What the request adds to it.
    pub(crate) requested: Duration,
    /// Powering on after a confirmed off: if it fails, the node still counts as fenced.
    pub(crate) optional: bool,
}

impl Task {
    pub(crate) fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_ms)
    }

    /// How long it may take with any delay that the device could have drawn.
    pub(crate) fn longest(&self) -> Duration {
        self.timeout() + self.delay.max + self.requested
    }
}

/// The runs of one level. All of them have to succeed, except for optional ones.
#[derive(Clone, Debug)]
pub(crate) struct Steps {
    pub(crate) tasks: VecDeque<Task>,
    pub(crate) split: Option<Split>,
    /// The devices that switch the node on again after the operation has ended.
    pub(crate) left_off: Vec<String>,
}

/// A reboot by several devices, which power the node together: all have to be off before any is
/// switched on again.
#[derive(Clone, Debug)]
pub(crate) struct Split {
    /// How many have yet to switch off.
    pub(crate) offs: usize,
    /// Whether the first one has begun.
    pub(crate) begun: bool,
    /// The devices that do not switch on again, and why.
    pub(crate) stay_off: Vec<(String, &'static str)>,
}

impl Split {
    pub(crate) fn new(devices: usize) -> Split {
        Split { offs: devices, begun: false, stay_off: Vec::new() }
    }
}
