use std::cell::{Cell, RefCell};

use super::*;

/// The time, and the warnings so far.
struct TestClock(Cell<Duration>, RefCell<Vec<String>>);

impl Runtime for &TestClock {
    fn now(&self) -> Duration {
        self.0.get()
    }

    fn sleep(&self, time: Duration) {
        self.0.set(self.0.get() + time);
    }

    fn warn(&self, text: &str) {
        self.1.borrow_mut().push(text.to_owned());
    }
}

/// A host whose power state follows a command after `delay`, or never.
struct TestHost<'a> {
    clock: &'a TestClock,
    on: bool,
    delay: Option<Duration>,
    change: Option<(Duration, bool)>,
    /// The interval in which the device does not respond.
    silent: (Duration, Duration),
    refuses_on: bool,
    /// All requests report busy until this time.
    busy_until: Duration,
    /// "Power on" reports busy until this time.
    settles_until: Duration,
    /// Number of commands to accept and ignore.
    ignores: u32,
    /// Whether to report an error for commands that are executed.
    complains: bool,
    reads: u32,
    log: Vec<Command>,
}

impl TestHost<'_> {
    fn settle(&mut self) {
        if let Some((at, on)) = self.change
            && self.clock.now() >= at
        {
            self.on = on;
            self.change = None;
        }
    }

    fn speak(&self) -> Result<(), String> {
        let now = self.clock.now();
        if (self.silent.0..self.silent.1).contains(&now) {
            return Err("no answer".to_owned());
        }
        if now < self.busy_until {
            return Err("busy".to_owned());
        }
        Ok(())
    }
}

impl Device for TestHost<'_> {
    type Error = String;

    fn power(&mut self) -> Result<Power, String> {
        self.reads += 1;
        self.speak()?;
        self.settle();
        Ok(match self.on {
            _ if self.change.is_some() => Power::Changing,
            true => Power::On,
            false => Power::Off,
        })
    }

    fn command(&mut self, command: Command) -> Result<(), String> {
        self.speak()?;
        self.log.push(command);
        let on = command == Command::On;
        if on && self.refuses_on {
            return Err("refused".to_owned());
        }
        if on && self.clock.now() < self.settles_until {
            return Err("busy".to_owned());
        }
        match self.ignores.checked_sub(1) {
            Some(left) => self.ignores = left,
            None => self.change = self.delay.map(|delay| (self.clock.now() + delay, on)),
        }
        if self.complains { Err("internal error".to_owned()) } else { Ok(()) }
    }

    fn system_uuid(&mut self) -> Result<Option<String>, String> {
        Ok(None)
    }

    fn retry_after(error: &String, _: Option<Command>) -> Option<Duration> {
        (error == "busy").then_some(Duration::ZERO)
    }
}

const S: Duration = Duration::from_secs(1);

fn fencing<'a>(clock: &'a TestClock, on: bool) -> Fencing<TestHost<'a>, &'a TestClock> {
    Fencing {
        device: TestHost {
            clock,
            on,
            delay: Some(S * 2),
            change: None,
            silent: (Duration::ZERO, Duration::ZERO),
            refuses_on: false,
            busy_until: Duration::ZERO,
            settles_until: Duration::ZERO,
            ignores: 0,
            complains: false,
            reads: 0,
            log: Vec::new(),
        },
        runtime: clock,
        power_timeout: Limit::After(S * 20),
        power_wait: Duration::ZERO,
        status_sleep: S / 10,
        retry_on: 1,
    }
}

fn clock() -> TestClock {
    TestClock(Cell::new(Duration::ZERO), RefCell::default())
}

#[test]
fn off_is_read_back() {
    let clock = clock();
    assert_eq!(fencing(&clock, true).off(), Ok(Done::Off));
    assert!(clock.0.get() >= S * 2 && clock.0.get() < S * 3);
}

#[test]
fn immediate_power_off_is_confirmed_quickly() {
    let clock = clock();
    let mut fencing = fencing(&clock, true);
    fencing.device.delay = Some(Duration::ZERO);
    assert_eq!(fencing.off(), Ok(Done::Off));
    assert!(clock.0.get() <= fencing.status_sleep, "{:?}", clock.0.get());
}

#[test]
fn a_host_in_the_wanted_state_is_left_alone() {
    let clock = clock();
    let mut off = fencing(&clock, false);
    assert_eq!(off.off(), Ok(Done::AlreadyOff));
    assert!(off.device.log.is_empty());
    let mut on = fencing(&clock, true);
    assert_eq!(on.on(), Ok(Done::AlreadyOn));
    assert!(on.device.log.is_empty());
}

#[test]
fn ignored_command_is_a_failure() {
    let clock = clock();
    for act in [Fencing::off, Fencing::reboot] {
        let mut fencing = fencing(&clock, true);
        fencing.device.delay = None;
        let failure = act(&mut fencing).unwrap_err();
        assert_eq!(fencing.device.log, [Command::Off]);
        let text = failure.to_string();
        assert!(text.contains("after 20") && text.contains("still on"), "{text}");
    }
}

#[test]
fn unresponsive_device_is_a_failure() {
    let clock = clock();
    let mut fencing = fencing(&clock, true);
    fencing.device.silent = (S / 20, S * 100);
    let text = fencing.off().unwrap_err().to_string();
    assert!(text.contains("could not be read"), "{text}");
}

#[test]
fn tolerates_brief_unresponsiveness() {
    let clock = clock();
    let mut fencing = fencing(&clock, true);
    fencing.device.silent = (S / 20, S * 5);
    assert_eq!(fencing.off(), Ok(Done::Off));
}

#[test]
fn reboot_is_off_then_on() {
    let clock = clock();
    let mut fencing = fencing(&clock, true);
    assert_eq!(fencing.reboot(), Ok(Done::Rebooted));
    assert_eq!(fencing.device.log, [Command::Off, Command::On]);
    assert!(fencing.device.on);
}

#[test]
fn host_that_stays_off_counts_as_fenced() {
    let clock = clock();
    let mut fencing = fencing(&clock, true);
    fencing.device.refuses_on = true;
    fencing.retry_on = 3;
    assert!(matches!(fencing.reboot(), Ok(Done::OffButNotOn(_))));
    assert_eq!(fencing.device.log.len(), 4);
    assert!(!fencing.device.on);
}

#[test]
fn a_cycle_counts_only_if_seen_off() {
    let clock = clock();
    let mut seen = fencing(&clock, true);
    // This host stays off after the cycle and must be powered on.
    assert_eq!(seen.cycle(), Ok(Done::Rebooted));
    assert_eq!(seen.device.log, [Command::Cycle, Command::On]);
    let mut unseen = fencing(&clock, true);
    unseen.device.delay = None;
    assert!(matches!(unseen.cycle(), Err(Failure::NeverSeenOff { .. })));
}

#[test]
fn a_slow_host_is_waited_for_without_a_timeout_and_under_a_cluster() {
    for limit in [Limit::Unlimited, Limit::Cluster] {
        let clock = clock();
        let mut fencing = fencing(&clock, true);
        (fencing.power_timeout, fencing.device.delay) = (limit, Some(S * 55));
        assert_eq!(fencing.off(), Ok(Done::Off));
        assert_eq!(*clock.1.borrow(), ["the BMC accepted the command, but the power is still on"]);
    }
}

#[test]
fn polling_slows_down_to_once_a_second() {
    let clock = clock();
    let mut fencing = fencing(&clock, true);
    fencing.device.delay = None;
    fencing.off().unwrap_err();
    assert!((20..30).contains(&fencing.device.reads), "{}", fencing.device.reads);
}

#[test]
fn a_busy_device_is_retried_with_backoff_until_the_timeout() {
    for (busy, limit, works) in [
        (15, Limit::After(S * 20), true),
        (100, Limit::Unlimited, true),
        (30, Limit::After(S * 20), false),
        (30, Limit::Cluster, false),
        (1000, Limit::Unlimited, false),
    ] {
        let clock = clock();
        let mut fencing = fencing(&clock, true);
        (fencing.power_timeout, fencing.device.busy_until) = (limit, S * busy);
        let expected = if works { Ok(Power::On) } else { Err(Failure::Device("busy".to_owned())) };
        assert_eq!(fencing.power(), expected, "{busy} {limit:?}");
        assert!(u64::from(fencing.device.reads) <= 6 + clock.0.get().as_secs() / 4);
    }
}

#[test]
fn power_on_is_retried_while_the_device_settles_after_power_off() {
    let clock = clock();
    let mut reboot = fencing(&clock, true);
    reboot.device.settles_until = S * 15;
    assert_eq!(reboot.reboot(), Ok(Done::Rebooted));
    let mut on = fencing(&clock, false);
    (on.power_timeout, on.device.settles_until) = (Limit::Cluster, clock.0.get() + S * 50);
    assert_eq!(on.on(), Ok(Done::On));
}

#[test]
fn an_ignored_power_on_is_repeated() {
    for (limit, ignores) in [(Limit::After(S * 20), 1), (Limit::Cluster, 2)] {
        let clock = clock();
        let mut fencing = fencing(&clock, false);
        (fencing.power_timeout, fencing.device.ignores) = (limit, ignores);
        assert_eq!(fencing.on(), Ok(Done::On), "{limit:?}");
    }
}

#[test]
fn a_reboot_under_a_cluster_ends_before_its_timeout_if_the_host_stays_off() {
    let clock = clock();
    let mut fencing = fencing(&clock, true);
    (fencing.power_timeout, fencing.device.settles_until) = (Limit::Cluster, S * 1000);
    assert!(matches!(fencing.reboot(), Ok(Done::OffButNotOn(_))));
    assert!(clock.0.get() < S * 30, "{:?}", clock.0.get());
}

#[test]
fn power_state_overrides_command_error() {
    for (delay, is_off) in [(Some(Duration::ZERO), true), (None, false)] {
        let clock = clock();
        let mut fencing = fencing(&clock, true);
        (fencing.device.complains, fencing.device.delay) = (true, delay);
        assert_eq!(fencing.off().is_ok(), is_off);
    }
}
