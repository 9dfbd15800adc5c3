//! The sequence of agent runs for a fencing level.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use crm_graph::FenceAction;

use crate::device::Delay;

/// A planned agent run.
#[derive(Clone, Debug)]
pub(crate) struct Task {
    pub(crate) device: String,
    pub(crate) action: FenceAction,
    /// The action whose `pcmk_ACTION_retries` applies.
    pub(crate) configured_as: FenceAction,
    pub(crate) timeout_ms: u64,
    /// The delay of the device.
    pub(crate) delay: Delay,
    /// Additional delay from the request.
    pub(crate) requested: Duration,
    /// Powering on after a confirmed off: if it fails, the node still counts as fenced.
    pub(crate) optional: bool,
}

impl Task {
    pub(crate) fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_ms)
    }

    /// Maximum duration, including the longest possible random delay.
    pub(crate) fn longest(&self) -> Duration {
        self.timeout() + self.delay.max + self.requested
    }
}

/// The runs of one level. All of them have to succeed, except for optional ones.
#[derive(Clone, Debug)]
pub(crate) struct Steps {
    pub(crate) devices: Vec<String>,
    pub(crate) tasks: VecDeque<Task>,
    pub(crate) split: Option<Split>,
    /// Devices that power the node back on after the operation has ended.
    pub(crate) left_off: Vec<String>,
    /// The members that have had their turn at a device of this level, as (device, member).
    pub(crate) tried: BTreeSet<(String, String)>,
}

impl Steps {
    pub(crate) fn new(devices: &[String], tasks: VecDeque<Task>, left_off: Vec<String>) -> Steps {
        Steps { devices: devices.to_vec(), tasks, split: None, left_off, tried: BTreeSet::new() }
    }
}

/// A reboot by several devices that power the node redundantly: all must be off before any is switched back
/// on.
#[derive(Clone, Debug)]
pub(crate) struct Split {
    /// Number of outstanding `off` runs.
    pub(crate) offs: usize,
    /// Whether the first `off` has started.
    pub(crate) begun: bool,
    /// Devices that do not power back on, each with the reason.
    pub(crate) stay_off: Vec<(String, &'static str)>,
}

impl Split {
    pub(crate) fn new(devices: usize) -> Split {
        Split { offs: devices, begun: false, stay_off: Vec::new() }
    }
}
