//! The timing and quirks of a simulated BMC.

use std::time::Duration;

use fence_agents_ipmi::SessionLimits;

/// How a BMC behaves. The default is [`BmcBehavior::REALISTIC`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BmcBehavior {
    /// The delay of each response.
    pub reply_time: Duration,
    /// From a command until the power drops. "Power on" is accepted and ignored meanwhile.
    pub power_off_time: Duration,
    /// How long "power on" is still ignored after the power has dropped.
    pub ignores_on_for: Duration,
    pub reading: PowerReading,
    /// Only for embedded BMCs.
    pub sessions: SessionLimits,
}

/// How the reported power state differs from the real one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PowerReading {
    True,
    /// "Off" as soon as a power-off begins, like OpenBMC until 2024 (phosphor-host-ipmid ee3983b0).
    Early,
    /// "On" for this long after the power has dropped.
    Late(Duration),
    /// "Off" until the next power command, like OpenBMC after its own restart (openbmc/openbmc#2224).
    FalseOff,
}

impl BmcBehavior {
    /// A healthy BMC. The times are a model, not a measurement of any product: OpenBMC is reported to need 0.15 s
    /// for a request (openbmc/openbmc#2519) and 0.2 s to check a password (openbmc/openbmc-test-automation#2111),
    /// which is about the time of a login here; and `fence_ipmilan` allows 2 s for the power to drop.
    pub const REALISTIC: Self = Self {
        reply_time: Duration::from_millis(50),
        power_off_time: Duration::from_millis(1500),
        ..Self::INSTANT
    };

    /// Faster than any real BMC.
    pub const INSTANT: Self = Self {
        reply_time: Duration::ZERO,
        power_off_time: Duration::ZERO,
        ignores_on_for: Duration::ZERO,
        reading: PowerReading::True,
        sessions: SessionLimits::DEFAULT,
    };
}

impl Default for BmcBehavior {
    fn default() -> Self {
        Self::REALISTIC
    }
}
