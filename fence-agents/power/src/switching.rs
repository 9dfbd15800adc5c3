//! The power actions, generic over device and clock. An action succeeds only once the device reports the
//! requested state; an accepted command is not enough. Nor is a reading: a BMC may report "off" for a running host, so
//! every fence sends its command.

mod off_check;

use std::fmt;
use std::time::Duration;

use cib_model::fence_obstacle::Obstacle;

use crate::limits::Limit;
use crate::termination::Logout;
use off_check::{OffCheck, Verdict};

/// Minimum polling interval.
const POLL_MIN: Duration = Duration::from_millis(10);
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
/// The limit of waits that must end before a cluster kills the agent.
const STEP_TIME: Duration = Duration::from_secs(20);
/// Polling interval during `power_wait`, which only serves to notice a reading that flips back.
const POLL_UNTRUSTED: Duration = Duration::from_millis(500);
/// The time after which "power on" is first repeated; it doubles each time. BMCs ignore the command for a few
/// seconds after a power-off.
const REPEAT_ON_AFTER: Duration = Duration::from_secs(1);
/// How long a power cycle may take to read as off. Half of `STEP_TIME`, which leaves time for off and on.
const CYCLE_TIME: Duration = Duration::from_secs(10);
/// The shortest time without power in a power cycle (IPMI 2.0 §28.3).
const CYCLE_OFF_MIN: Duration = Duration::from_secs(1);
/// Delay before the agent logs what it is waiting for. If it is killed, that is the only diagnostic.
const WARN_AFTER: Duration = Duration::from_secs(10);
/// A login that takes longer than this has probably been repeated.
const OUTAGE_MIN: Duration = Duration::from_secs(3);
/// The time that a node needs to rejoin after an outage of the network.
const REJOIN_TIME: Duration = Duration::from_secs(2);

/// A host's power state as reported by a device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Power {
    On,
    Off,
    /// On its way to off or to on. The host may have power.
    Changing,
    /// The device responds, but reports no state.
    Unknown,
}

/// When to repeat a request that a busy device has refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Retry {
    /// With backoff, and no sooner than the device asks for.
    After(Duration),
    /// Without backoff: the request is cheap, and another client may be about to finish.
    Promptly,
}

/// What an error says about a power command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// The device has refused it, in the way that devices do if the host is already in the requested state.
    WrongState,
    /// The device has received it, and may have executed it in spite of an internal error.
    Unspecified,
    /// It may not have arrived, or the device was busy or did not permit it.
    NotExecuted,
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
    /// Reads the state when no command will follow. A failover may be waiting for "off".
    fn status(&mut self) -> Result<Power, Self::Error> {
        self.power()
    }
    /// Checks that the device is usable, and reads the state unless the device has several hosts.
    fn check(&mut self) -> Result<Option<Power>, Self::Error> {
        self.power().map(Some)
    }
    /// Fails if the device says that this account may not switch the power.
    fn ensure_may_switch(&mut self) -> Result<(), Self::Error> {
        Ok(())
    }
    /// Issues a command, which may not have taken effect when this returns.
    fn command(&mut self, command: Command) -> Result<(), Self::Error>;
    /// The UUID of the host, if the device knows it.
    fn system_uuid(&mut self) -> Result<Option<String>, Self::Error>;
    /// When to repeat the request, if the error means that the device is busy. `command` is `None` for a request
    /// that only reads.
    fn retry(error: &Self::Error, command: Option<Command>) -> Option<Retry>;
    /// Classifies an error of [`Device::command`].
    fn refusal(error: &Self::Error) -> Refusal;
    /// What to do if the agent is terminated.
    fn logout(&self) -> Logout;
    /// Called before an action that only reads. It must not use up the failed logins that a fence may need.
    fn spare_logins(&mut self) {}
    /// What the operator has to correct, if the error is of a kind that a caller treats specially.
    fn obstacle(_error: &Self::Error) -> Option<Obstacle> {
        None
    }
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
    /// The device reports no power state.
    NoState,
    /// The power cycle was accepted, and the device was unreachable when the power may have been off.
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
            Self::NoState => f.write_str(
                "the BMC reports no power state, so it could not confirm a fence: reset the BMC",
            ),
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
                "the BMC accepted \"power cycle\", but was unreachable for a while and did not report \
                 the power off within {:.1} s, so the host may still be running; use method=onoff \
                 if the BMC is reachable while the host is off, and another fence device otherwise",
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
    /// Whether a cluster runs this agent.
    pub(crate) is_recallable: bool,
}

impl<D: Device, R: Runtime> Fencing<D, R> {
    fn power(&mut self) -> Result<Power, Failure<D::Error>> {
        self.read(D::power)
    }

    pub(crate) fn status(&mut self) -> Result<Power, Failure<D::Error>> {
        match self.read(D::status)? {
            Power::Unknown => Err(Failure::NoState),
            power => Ok(power),
        }
    }

    pub(crate) fn monitor(&mut self) -> Result<(), Failure<D::Error>> {
        match self.read(D::check)? {
            Some(Power::Unknown) => Err(Failure::NoState),
            _ => Ok(()),
        }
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
        let before = self.power_before_command()?;
        self.send_off(before)?;
        let has_seen_power = self.confirm_off()?;

        Ok(if before == Power::Off && !has_seen_power { Done::AlreadyOff } else { Done::Off })
    }

    /// If the device was unreachable, the network has probably just returned, and the host with it. The cluster gets a
    /// moment to notice that, and to end this agent.
    fn power_before_command(&mut self) -> Result<Power, Failure<D::Error>> {
        let began = self.runtime.now();
        let power = self.power()?;
        if self.is_recallable && power == Power::On && self.runtime.now() - began > OUTAGE_MIN {
            self.runtime.sleep(REJOIN_TIME);
        }
        Ok(power)
    }

    pub(crate) fn reboot(&mut self) -> Outcome<D> {
        self.off()?;
        Ok(self.finish_reboot())
    }

    /// Reboots using the BMC's own power cycle, or by off and on if the cycle cannot be observed.
    pub(crate) fn cycle(&mut self) -> Outcome<D> {
        // BMCs refuse to cycle a host that they consider off.
        if self.power_before_command()? != Power::On {
            return self.reboot();
        }

        let limit = self.step_limit();
        let sent = self.while_busy(Some(Command::Cycle), limit, |bmc| bmc.command(Command::Cycle));
        match sent {
            Ok(()) => {}
            Err(Failure::Device(error)) if D::refusal(&error) != Refusal::NotExecuted => {
                return self.reboot();
            }
            Err(failure) => return Err(failure),
        }

        let accepted = self.runtime.now();
        if !self.is_cycle_seen()? {
            self.runtime.warn("the power cycle was not observed: powering off and on instead");
            return self.reboot();
        }
        self.runtime.sleep((accepted + self.power_wait).saturating_sub(self.runtime.now()));

        Ok(match self.confirm_on(limit.unwrap_or(STEP_TIME)) {
            Ok(()) => Done::Rebooted,
            Err(failure) => Done::OffButNotOn(failure),
        })
    }

    /// Whether the state reads as off soon after a power cycle was accepted.
    fn is_cycle_seen(&mut self) -> Result<bool, Failure<D::Error>> {
        let began = self.runtime.now();
        let limit = self.step_limit().map_or(CYCLE_TIME, |limit| limit.min(CYCLE_TIME));
        let mut was_unreachable = false;
        let mut fastest = Duration::MAX;
        while self.runtime.now() - began < limit {
            let asked = self.runtime.now();
            match self.device.power() {
                Ok(Power::Off) => return Ok(true),
                Ok(_) => {}
                Err(error) => was_unreachable |= D::retry(&error, None).is_none(),
            }

            // Retransmissions hide a short outage, except for the delay.
            let took = self.runtime.now() - asked;
            fastest = fastest.min(took);
            was_unreachable |= took - fastest >= CYCLE_OFF_MIN;

            // The power may be off for only a second, so polling must not slow down.
            self.runtime.sleep(self.status_sleep.max(POLL_MIN));
        }

        // A BMC whose network port depends on the host's power could neither confirm a power-off nor undo it.
        if was_unreachable {
            return Err(Failure::NeverSeenOff { waited: self.runtime.now() - began });
        }
        Ok(false)
    }

    pub(crate) fn diagnostic(&mut self) -> Outcome<D> {
        let command = Command::Diagnostic;
        self.while_busy(Some(command), self.step_limit(), |device| device.command(command))?;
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
            let confirmed = self.send_on(limit).and_then(|()| {
                self.runtime.sleep(self.power_wait);
                self.confirm_on(limit.unwrap_or(STEP_TIME))
            });
            match confirmed {
                Ok(()) => return Ok(()),
                Err(Failure::NotReached { .. }) if limit.is_none() => {}
                Err(failure) if attempt >= attempts => return Err(failure),
                Err(_) => attempt += 1,
            }
            self.runtime.sleep(POLL_MAX);
        }
    }

    /// Retries "power off" until the device accepts it, or refuses it because the host is off. `before` is the
    /// reading before the first attempt.
    fn send_off(&mut self, before: Power) -> Result<(), Failure<D::Error>> {
        self.while_busy(Some(Command::Off), self.step_limit(), |device| {
            let Err(error) = device.command(Command::Off) else { return Ok(()) };
            let is_harmless_if_off = match D::refusal(&error) {
                Refusal::WrongState => true,
                // Only a change of the reading shows that the command was executed.
                Refusal::Unspecified => before != Power::Off,
                Refusal::NotExecuted => false,
            };
            if is_harmless_if_off && device.power().is_ok_and(|power| power == Power::Off) {
                return Ok(());
            }
            Err(error)
        })
    }

    /// Retries "power on" until the device accepts it, or the host is on.
    fn send_on(&mut self, limit: Option<Duration>) -> Result<(), Failure<D::Error>> {
        self.while_busy(Some(Command::On), limit, |device| {
            let Err(error) = device.command(Command::On) else { return Ok(()) };
            if device.power().is_ok_and(|power| power == Power::On) { Ok(()) } else { Err(error) }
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
            let retry = match D::retry(&error, command) {
                Some(retry) if has_time => retry,
                _ => return Err(Failure::Device(error)),
            };
            let wait = match retry {
                Retry::After(asked) => pause.max(asked.min(RETRY_AFTER_MAX)),
                Retry::Promptly => BUSY_PAUSES.0,
            };
            if attempt == BUSY_ATTEMPTS_MIN || attempt == 1 && wait >= WARN_AFTER {
                self.runtime.warn(&format!("retrying: {error}"));
            }
            self.runtime.sleep(wait);
            (attempt, pause) = (attempt + 1, (pause * 2).min(BUSY_PAUSES.1));
        }
    }

    /// Polls until the readings show that the power has dropped. Returns whether any of them showed power.
    fn confirm_off(&mut self) -> Result<bool, Failure<D::Error>> {
        let limit = self.power_timeout.time(None).map(|limit| limit + self.power_wait);
        let mut wait = Wait::new(Command::Off, self.runtime.now(), limit);
        let mut check = OffCheck::new(self.runtime.now(), self.power_wait);
        let mut has_seen_power = false;
        loop {
            let asked = self.runtime.now();
            let reading = self.device.power();
            let answered = self.runtime.now();

            match &reading {
                Ok(power) => {
                    has_seen_power |= *power != Power::Off;
                    match check.read(asked, *power) {
                        Verdict::Off => return Ok(has_seen_power),
                        Verdict::Wait => {}
                        Verdict::RepeatCommand => {
                            self.send_off(*power)?;
                            check.repeated(self.runtime.now());
                        }
                    }
                }
                Err(error) if D::retry(error, None).is_none() => check.lost_contact(),
                Err(_) => {}
            }

            let is_error = reading.is_err();
            let interval = self.next_interval(&mut wait, reading.err())?;
            let untrusted = check.trusted_from().saturating_sub(self.runtime.now());
            let pause = if is_error || asked >= check.trusted_from() {
                interval
            } else if untrusted > POLL_UNTRUSTED + (answered - asked) {
                POLL_UNTRUSTED.max(self.status_sleep).min(untrusted)
            } else {
                // Another reading in between would delay the one that counts.
                untrusted
            };
            self.runtime.sleep(pause);
        }
    }

    /// Polls until the host is on, and repeats the command while it is off.
    fn confirm_on(&mut self, limit: Duration) -> Result<(), Failure<D::Error>> {
        let mut wait = Wait::new(Command::On, self.runtime.now(), Some(limit));
        let mut repeat_after = REPEAT_ON_AFTER;
        loop {
            let reading = self.device.power();
            match reading {
                Ok(Power::On) => return Ok(()),
                Ok(Power::Off) if self.runtime.now() - wait.began >= repeat_after => {
                    // The BMC may refuse it because the first command is in progress.
                    let _ = self.device.command(Command::On);
                    repeat_after *= 2;
                }
                _ => {}
            }

            let interval = self.next_interval(&mut wait, reading.err())?;
            self.runtime.sleep(interval);
        }
    }

    /// The time until the next reading, or the failure if the wait has timed out. Errors are ignored until then,
    /// because some BMCs do not respond while they switch the power.
    fn next_interval(
        &self,
        wait: &mut Wait,
        error: Option<D::Error>,
    ) -> Result<Duration, Failure<D::Error>> {
        let waited = self.runtime.now() - wait.began;
        if wait.limit.is_some_and(|limit| waited >= limit) {
            return Err(Failure::NotReached { command: wait.command, waited, last_error: error });
        }

        if waited >= WARN_AFTER && !wait.has_warned {
            wait.has_warned = true;
            let state = if wait.command == Command::On { "off" } else { "on" };
            self.runtime.warn(&match &error {
                Some(error) => format!("the power state cannot be read: {error}"),
                None => format!("the BMC accepted the command, but the power is still {state}"),
            });
        }

        let asked = match error.and_then(|error| D::retry(&error, None)) {
            Some(Retry::After(asked)) => asked.min(RETRY_AFTER_MAX),
            Some(Retry::Promptly) | None => Duration::ZERO,
        };
        Ok((waited / 2).clamp(POLL_MIN, POLL_MAX).max(self.status_sleep).max(asked))
    }
}

/// A wait for the power state to follow a command.
struct Wait {
    command: Command,
    began: Duration,
    limit: Option<Duration>,
    has_warned: bool,
}

impl Wait {
    fn new(command: Command, began: Duration, limit: Option<Duration>) -> Wait {
        Wait { command, began, limit, has_warned: false }
    }
}

#[cfg(test)]
mod tests;
