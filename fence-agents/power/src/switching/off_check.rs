//! Decides when the readings after a power-off show that the power has dropped.
//!
//! - Some BMCs read "off" as soon as they begin to power off, so no reading counts during `power_wait`.
//! - A reading that flips back from "off" shows that the BMC's "off" is not final. From then on, "off" must last for
//!   `power_wait`.
//! - A BMC that was unreachable may have restarted, which loses the command and can leave a false "off".
//!
//! In the last two cases the command is repeated, once for each: it may itself be their cause.

use std::time::Duration;

use super::Power;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Off,
    Wait,
    RepeatCommand,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Contact {
    Unbroken,
    Lost,
    Regained,
}

pub(super) struct OffCheck {
    power_wait: Duration,
    trusted_from: Duration,
    reads_off: bool,
    has_flipped: bool,
    contact: Contact,
}

impl OffCheck {
    /// The device has accepted the command at `now`.
    pub(super) fn new(now: Duration, power_wait: Duration) -> OffCheck {
        OffCheck {
            power_wait,
            trusted_from: now + power_wait,
            reads_off: false,
            has_flipped: false,
            contact: Contact::Unbroken,
        }
    }

    /// Readings that are requested earlier confirm nothing.
    pub(super) fn trusted_from(&self) -> Duration {
        self.trusted_from
    }

    pub(super) fn lost_contact(&mut self) {
        if self.contact == Contact::Unbroken {
            self.contact = Contact::Lost;
        }
    }

    /// The device has accepted the command again.
    pub(super) fn repeated(&mut self, now: Duration) {
        self.trusted_from = now + self.power_wait;
    }

    /// Judges a reading that was requested at `asked`.
    pub(super) fn read(&mut self, asked: Duration, power: Power) -> Verdict {
        let was_off = self.reads_off;
        self.reads_off = power == Power::Off;

        if self.contact == Contact::Lost {
            self.contact = Contact::Regained;
            return Verdict::RepeatCommand;
        }
        if was_off && !self.reads_off && !self.has_flipped {
            self.has_flipped = true;
            return Verdict::RepeatCommand;
        }
        if self.has_flipped && self.reads_off && !was_off {
            self.trusted_from = asked + self.power_wait;
        }

        if self.reads_off && asked >= self.trusted_from { Verdict::Off } else { Verdict::Wait }
    }
}
