//! The power actions, generic over device and clock. An action succeeds only once the device reports the
//! requested state; an accepted command is not enough.

use std::fmt;
use std::time::Duration;

use crate::limits::Limit;

/// Maximum polling interval, unless a longer one is configured. The interval grows because some BMCs crash
/// under frequent requests.
const POLL_MAX: Duration = Duration::from_secs(1);
/// Initial and maximum backoff for a busy device.
const BUSY_PAUSES: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(4));
/// Maximum retry delay that a device can request.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(30);
/// Minimum attempts on a busy device, regardless of the timeout.
const BUSY_ATTEMPTS_MIN: u32 = 3;
/// How long a busy device is retried if there is no timeout.
const BUSY_MAX: Duration = Duration::from_secs(120);
/// The limit of waits that must end before a cluster kills the agent, and the time after which an ignored
/// "power on" is repeated if there is no timeout.
const STEP_TIME: Duration = Duration::from_secs(20);
/// Delay before the agent logs what it is waiting for. If it is killed, that is the only diagnostic.
const WARN_AFTER: Duration = Duration::from_secs(10);

/// A host's power state as reported by a device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Power {
    On,
    Off,
    /// In transition.
    Changing,
}

/// A power command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Command {
    /// Power off at once, without a shutdown.
    Off,
    On,
    /// Off, a pause, and on again.
    Cycle,
    /// Diagnostic interrupt (NMI).
    Diagnostic,
}

impl Command {
    /// Whether the command is idempotent.
    pub fn is_repeatable(self) -> bool {
        matches!(self, Self::Off | Self::On)
    }

    /// A description of the command.
    pub fn name(self) -> &'static str {
        match self {
            Self::Off => "power off",
            Self::On => "power on",
            Self::Cycle => "power cycle",
            Self::Diagnostic => "diagnostic interrupt",
        }
    }
}

/// A switch for a host's power.
pub trait Device {
    type Error: fmt::Display;
    /// Reads the state.
    fn power(&mut self) -> Result<Power, Self::Error>;
    /// Checks that the device is usable.
    fn check(&mut self) -> Result<(), Self::Error> {
        self.power().map(|_| ())
    }
    /// Issues a command, which may not have taken effect when this returns.
    fn command(&mut self, command: Command) -> Result<(), Self::Error>;
    /// The UUID of the host, if the device knows it.
    fn system_uuid(&mut self) -> Result<Option<String>, Self::Error>;
    /// If the error means that the device is busy, and the request may be repeated: the pause that the device
    /// asks for, or zero. `command` is `None` for a request that only reads.
    fn retry_after(error: &Self::Error, command: Option<Command>) -> Option<Duration>;
}

/// The clock and standard error, which tests simulate.
pub(crate) trait Runtime {
    fn now(&self) -> Duration;
    fn sleep(&self, time: Duration);
    fn warn(&self, text: &str);
}

/// The result of a successful action.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Done<E> {
    AlreadyOn,
    AlreadyOff,
    On,
    Off,
    Rebooted,
    /// Fenced: the host is confirmed off, but did not come back on.
    OffButNotOn(Failure<E>),
    Interrupted,
}

/// Why an action failed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Failure<E> {
    Device(E),
    /// The command was accepted, but the power state did not follow.
    NotReached {
        command: Command,
        waited: Duration,
        /// Why the state could not be read, if the last attempt failed.
        last_error: Option<E>,
    },
    /// The power cycle was accepted, but the power was never seen off.
    NeverSeenOff {
        waited: Duration,
    },
    /// A reboot has ended with the host off.
    LeftOff(Box<Failure<E>>),
}

impl<E: fmt::Display> fmt::Display for Failure<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Device(error) => error.fmt(f),
            Self::LeftOff(failure) => {
                write!(f, "the host is off, but could not be powered on again: {failure}")
            }
            Self::NotReached { command, waited, last_error: Some(error) } => write!(
                f,
                "the BMC accepted \"{}\", but its power state could not be read for {:.1} s: {error}",
                command.name(),
                waited.as_secs_f32()
            ),
            Self::NotReached { command, waited, last_error: None } => write!(
                f,
                "the BMC accepted \"{}\", but after {:.1} s the power is still {}: reset the BMC, or \
                 increase power_timeout if the host needs more time",
                command.name(),
                waited.as_secs_f32(),
                if *command == Command::On { "off" } else { "on" }
            ),
            Self::NeverSeenOff { waited } => write!(
                f,
                "the BMC accepted \"power cycle\", but did not report the power off within {:.1} s, \
                 so the host may still be running; use method=onoff",
                waited.as_secs_f32()
            ),
        }
    }
}

type Outcome<D> = Result<Done<<D as Device>::Error>, Failure<<D as Device>::Error>>;

/// One run of the agent against one device.
pub(crate) struct Fencing<D, R> {
    pub(crate) device: D,
    pub(crate) runtime: R,
    /// How long the state may take to follow a command, and how long the device may be busy.
    pub(crate) power_timeout: Limit,
    /// Pause after each command.
    pub(crate) power_wait: Duration,
    /// The first interval at which the state is polled.
    pub(crate) status_sleep: Duration,
    /// The number of attempts to power on in a reboot. The action `on` makes one more.
    pub(crate) retry_on: u32,
}

impl<D: Device, R: Runtime> Fencing<D, R> {
    pub(crate) fn power(&mut self) -> Result<Power, Failure<D::Error>> {
        self.read(D::power)
    }

    /// Makes a request that changes nothing.
    pub(crate) fn read<T>(
        &mut self,
        request: impl Fn(&mut D) -> Result<T, D::Error>,
    ) -> Result<T, Failure<D::Error>> {
        self.while_busy(None, self.step_limit(), request)
    }

    pub(crate) fn on(&mut self) -> Outcome<D> {
        if self.power()? == Power::On {
            return Ok(Done::AlreadyOn);
        }
        let attempts = self.retry_on.saturating_add(1);
        self.power_on(attempts, self.power_timeout.time(None)).map(|()| Done::On)
    }

    pub(crate) fn off(&mut self) -> Outcome<D> {
        if self.power()? == Power::Off {
            return Ok(Done::AlreadyOff);
        }
        self.command(Command::Off, self.step_limit())?;
        self.confirm(Command::Off, self.power_timeout.time(None)).map(|()| Done::Off)
    }

    pub(crate) fn reboot(&mut self) -> Outcome<D> {
        self.off()?;
        Ok(self.finish_reboot())
    }

    /// Reboots using the BMC's own power cycle.
    pub(crate) fn cycle(&mut self) -> Outcome<D> {
        if self.power()? == Power::Off {
            return Ok(self.finish_reboot());
        }
        let limit = self.step_limit();
        self.command(Command::Cycle, limit)?;
        // The power may be off for only a second, so polling must not slow down.
        if let Err((waited, _)) = self.wait_for(Power::Off, limit, Duration::ZERO) {
            return Err(Failure::NeverSeenOff { waited });
        }
        Ok(match self.wait_for(Power::On, limit.or(Some(STEP_TIME)), POLL_MAX) {
            Ok(()) => Done::Rebooted,
            Err(_) => self.finish_reboot(),
        })
    }

    pub(crate) fn diagnostic(&mut self) -> Outcome<D> {
        self.command(Command::Diagnostic, self.step_limit())?;
        Ok(Done::Interrupted)
    }

    fn step_limit(&self) -> Option<Duration> {
        self.power_timeout.time(Some(STEP_TIME))
    }

    /// Powers the host back on. It is already fenced, which the cluster would not learn if it killed the
    /// agent.
    fn finish_reboot(&mut self) -> Done<D::Error> {
        match self.power_on(self.retry_on, self.step_limit()) {
            Ok(()) => Done::Rebooted,
            Err(failure) => Done::OffButNotOn(failure),
        }
    }

    fn power_on(
        &mut self,
        attempts: u32,
        limit: Option<Duration>,
    ) -> Result<(), Failure<D::Error>> {
        let mut attempt = 1;
        loop {
            let sent = self.command(Command::On, limit);
            match sent.and_then(|()| self.confirm(Command::On, limit.or(Some(STEP_TIME)))) {
                Ok(()) => return Ok(()),
                Err(Failure::NotReached { .. }) if limit.is_none() => {}
                Err(failure) if attempt >= attempts => return Err(failure),
                Err(_) => attempt += 1,
            }
            self.runtime.sleep(POLL_MAX);
        }
    }

    /// Retries a command until the device accepts it.
    fn command(
        &mut self,
        command: Command,
        limit: Option<Duration>,
    ) -> Result<(), Failure<D::Error>> {
        self.while_busy(Some(command), limit, |device| {
            device.command(command).or_else(|error| {
                // Some BMCs reject a command for the current state, or report an error but execute it.
                let is_reached = |goal| device.power().is_ok_and(|power| power == goal);
                if goal(command).is_some_and(is_reached) { Ok(()) } else { Err(error) }
            })
        })
    }

    /// Repeats a request with backoff as long as the device is busy.
    fn while_busy<T>(
        &mut self,
        command: Option<Command>,
        limit: Option<Duration>,
        request: impl Fn(&mut D) -> Result<T, D::Error>,
    ) -> Result<T, Failure<D::Error>> {
        let until = self.runtime.now() + limit.unwrap_or(BUSY_MAX);
        let (mut attempt, mut pause) = (1, BUSY_PAUSES.0);
        loop {
            let error = match request(&mut self.device) {
                Ok(result) => return Ok(result),
                Err(error) => error,
            };
            let has_time = attempt < BUSY_ATTEMPTS_MIN || self.runtime.now() < until;
            let Some(asked) = D::retry_after(&error, command).filter(|_| has_time) else {
                return Err(Failure::Device(error));
            };
            if attempt == BUSY_ATTEMPTS_MIN || attempt == 1 && asked >= WARN_AFTER {
                self.runtime.warn(&format!("retrying: {error}"));
            }
            self.runtime.sleep(pause.max(asked.min(RETRY_AFTER_MAX)));
            (attempt, pause) = (attempt + 1, (pause * 2).min(BUSY_PAUSES.1));
        }
    }

    /// Waits until the power state reflects an on or off command.
    fn confirm(
        &mut self,
        command: Command,
        limit: Option<Duration>,
    ) -> Result<(), Failure<D::Error>> {
        self.runtime.sleep(self.power_wait);
        let wanted = goal(command).expect("only on and off are confirmed");
        self.wait_for(wanted, limit, POLL_MAX).map_err(|(waited, last_error)| Failure::NotReached {
            command,
            waited,
            last_error,
        })
    }

    /// Polls the state until it is the requested one, at an interval that grows to `interval_max`. Errors are
    /// ignored until the timeout, because some BMCs do not respond while they switch the power.
    fn wait_for(
        &mut self,
        wanted: Power,
        limit: Option<Duration>,
        interval_max: Duration,
    ) -> Result<(), (Duration, Option<D::Error>)> {
        let (began, mut has_warned) = (self.runtime.now(), false);
        loop {
            let error = match self.device.power() {
                Ok(power) if power == wanted => return Ok(()),
                state => state.err(),
            };
            let waited = self.runtime.now() - began;
            if limit.is_some_and(|limit| waited >= limit) {
                return Err((waited, error));
            }
            if waited >= WARN_AFTER && !std::mem::replace(&mut has_warned, true) {
                let state = if wanted == Power::On { "off" } else { "on" };
                self.runtime.warn(&match &error {
                    Some(error) => format!("the power state cannot be read: {error}"),
                    None => format!("the BMC accepted the command, but the power is still {state}"),
                });
            }
            let asked = error.and_then(|error| D::retry_after(&error, None)).unwrap_or_default();
            let interval = (waited / 2).min(interval_max).max(self.status_sleep);
            self.runtime
                .sleep(interval.max(asked.clamp(Duration::from_millis(10), RETRY_AFTER_MAX)));
        }
    }
}

/// The final state that a command leads to, if any.
fn goal(command: Command) -> Option<Power> {
    match command {
        Command::Off => Some(Power::Off),
        Command::On => Some(Power::On),
        Command::Cycle | Command::Diagnostic => None,
    }
}

#[cfg(test)]
mod tests;
