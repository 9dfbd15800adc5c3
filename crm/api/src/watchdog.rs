//! What the nodes report about their watchdogs.

use serde::{Deserialize, Serialize};

/// A watchdog that has accepted its settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Device {
    pub path: String,
    /// The driver's name for the device.
    pub identity: String,
    pub timeout_s: u32,
    /// A shorter timeout that the driver supports as well.
    pub short_timeout_s: Option<u32>,
}

/// The watchdog of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    /// The node is not a member, or has not answered.
    Unknown,
    /// No watchdog is configured.
    Off,
    /// The device has passed the requested test, and is not armed.
    Usable(Device),
    /// The reason, with the remedy.
    Unusable(String),
    /// The other nodes count this one as reset once it has been lost for this time.
    Armed { device: Device, within_ms: u64 },
}
