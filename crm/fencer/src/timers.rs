//! Everything that the fencer waits for. Each deadline follows from the state, so none can be left behind.

use membership_base::Instant;

use crate::Fencer;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Timer {
    /// An operation's delay, next reading, or wait for an agent, a watchdog or a recalled command ends.
    Operation,
    /// A device is to be checked, or a check has taken too long.
    Verification,
    /// A member has outlived a check that read it as off.
    OffReading,
    /// A fenced node is to be switched on.
    PowerOn,
    /// Reservations or SBD disks need attention.
    Storage,
}

impl Timer {
    pub(crate) const ALL: [Timer; 5] =
        [Timer::Operation, Timer::Verification, Timer::OffReading, Timer::PowerOn, Timer::Storage];
}

impl Fencer {
    pub(crate) fn deadline(&self, timer: Timer) -> Option<Instant> {
        match timer {
            Timer::Operation => {
                let active = self.owned.iter().filter(|(id, _)| self.may_advance(id));
                active.filter_map(|(_, operation)| operation.deadline()).min()
            }
            Timer::Verification => self.verification_due(),
            Timer::OffReading => self.off_reading_due(),
            Timer::PowerOn => self.next_power_on(),
            Timer::Storage => self.storage_due(),
        }
    }
}
