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
    /// The error with which "power off" is refused.
    refuses_off: Option<&'static str>,
    /// Overrides the reading, by the time.
    reading: fn(Duration) -> Option<Power>,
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
        if let Some(power) = (self.reading)(self.clock.now()) {
            return Ok(power);
        }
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
        if let (Command::Off, Some(error)) = (command, self.refuses_off) {
            return Err(error.to_owned());
        }
        if on && self.refuses_on {
            return Err("refused".to_owned());
        }
        if on && self.clock.now() < self.settles_until {
            return Err("busy".to_owned());
        }
        match self.ignores.checked_sub(1) {
            Some(left) => self.ignores = left,
            None if self.change.is_some() || self.on == on => {}
            None => self.change = self.delay.map(|delay| (self.clock.now() + delay, on)),
        }
        if self.complains { Err("internal error".to_owned()) } else { Ok(()) }
    }

    fn system_uuid(&mut self) -> Result<Option<String>, String> {
        Ok(None)
    }

    fn retry(error: &String, _: Option<Command>) -> Option<Retry> {
        match error.as_str() {
            "busy" => Some(Retry::After(Duration::ZERO)),
            "no free session" => Some(Retry::Promptly),
            _ => None,
        }
    }

    fn refusal(error: &String) -> Refusal {
        match error.as_str() {
            "already off" => Refusal::WrongState,
            "internal error" => Refusal::Unspecified,
            _ => Refusal::NotExecuted,
        }
    }

    fn logout(&self) -> Logout {
        Box::new(|| ())
    }
}

const S: Duration = Duration::from_secs(1);

fn fencing<'a>(clock: &'a TestClock, on: bool) -> Fencing<TestHost<'a>, &'a TestClock> {
    Fencing {
        is_recallable: false,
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
            refuses_off: None,
            reading: |_| None,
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
fn a_host_that_is_on_is_left_alone_and_one_that_is_off_is_not() {
    let clock = clock();
    let mut off = fencing(&clock, false);
    assert_eq!(off.off(), Ok(Done::AlreadyOff));
    assert_eq!(off.device.log, [Command::Off]);
    let mut on = fencing(&clock, true);
    assert_eq!(on.on(), Ok(Done::AlreadyOn));
    assert!(on.device.log.is_empty());
}

#[test]
fn a_running_host_that_reads_off_is_powered_off_by_every_action() {
    for act in [Fencing::off as fn(&mut _) -> _, Fencing::reboot, Fencing::cycle] {
        let clock = Box::leak(Box::new(clock()));
        let mut fencing = fencing(clock, true);
        fencing.power_wait = S * 2;
        fencing.device.reading = |now| (now < S * 2).then_some(Power::Off);

        assert!(act(&mut fencing).is_ok());
        assert_eq!(fencing.device.log[0], Command::Off);
    }
}

#[test]
fn off_is_not_believed_during_power_wait() {
    let clock = clock();
    let mut fencing = fencing(&clock, true);
    fencing.power_wait = S * 2;
    fencing.device.delay = Some(S * 18 / 10);
    fencing.device.reading = |_| Some(Power::Off);

    assert_eq!(fencing.off(), Ok(Done::AlreadyOff));
    assert!(!fencing.device.on);
    assert_eq!(clock.0.get(), S * 2);
}

#[test]
fn after_a_reading_has_flipped_back_off_must_last() {
    let clock = clock();
    let mut fencing = fencing(&clock, true);
    fencing.power_wait = S * 2;
    fencing.device.delay = Some(S * 55 / 10);
    fencing.device.reading = |now| match now.as_secs() {
        1..4 => Some(Power::Changing),
        _ => Some(Power::Off),
    };

    assert_eq!(fencing.off(), Ok(Done::Off));
    assert!(!fencing.device.on);
    assert_eq!(fencing.device.log, [Command::Off, Command::Off]);
}

#[test]
fn the_command_is_repeated_after_the_device_was_unreachable() {
    let clock = clock();
    let mut fencing = fencing(&clock, true);
    fencing.power_wait = S * 2;
    // The BMC restarts, forgets the command, and reads off.
    fencing.device.ignores = 1;
    fencing.device.silent = (S / 20, S * 5);
    fencing.device.reading = |now| (now > S).then_some(Power::Off);

    assert_eq!(fencing.off(), Ok(Done::Off));
    assert!(!fencing.device.on);
}

#[test]
fn only_a_refusal_because_of_the_state_leaves_the_decision_to_the_reading() {
    for (error, is_on, succeeds) in [
        ("already off", false, true),
        ("already off", true, false),
        ("internal error", false, false),
        ("busy", false, false),
        ("no answer", false, false),
        ("not permitted", false, false),
    ] {
        let clock = clock();
        let mut fencing = fencing(&clock, is_on);
        fencing.device.refuses_off = Some(error);
        assert_eq!(fencing.off().is_ok(), succeeds, "{error} {is_on}");
    }
}

#[test]
fn a_host_without_a_power_state_is_powered_off_but_fails_the_monitor() {
    let clock = clock();
    let mut fencing = fencing(&clock, true);
    fencing.device.reading = |now| (now < S).then_some(Power::Unknown);

    assert_eq!(fencing.monitor(), Err(Failure::NoState));
    assert_eq!(fencing.status(), Err(Failure::NoState));
    assert_eq!(fencing.off(), Ok(Done::Off));
}

#[test]
fn a_full_session_table_is_retried_without_backoff() {
    let clock = clock();
    let mut fencing = fencing(&clock, true);
    let log_in = |host: &mut TestHost<'_>| match host.clock.now() < S * 9 {
        true => Err("no free session".to_owned()),
        false => Ok(()),
    };

    assert_eq!(fencing.read(log_in), Ok(()));
    assert_eq!(clock.0.get(), S * 9);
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
    let mut ignored = fencing(&clock, true);
    ignored.device.delay = None;
    assert!(matches!(ignored.cycle(), Err(Failure::NotReached { .. })));
}

#[test]
fn a_cycle_that_is_not_seen_is_followed_by_off_and_on() {
    let clock = clock();
    let mut fencing = fencing(&clock, true);
    fencing.device.ignores = 1;

    assert_eq!(fencing.cycle(), Ok(Done::Rebooted));
    assert_eq!(fencing.device.log, [Command::Cycle, Command::Off, Command::On]);
}

#[test]
fn a_bmc_that_is_unreachable_during_a_cycle_gets_no_power_off() {
    let clock = clock();
    let mut fencing = fencing(&clock, true);
    fencing.device.ignores = 1;
    fencing.device.silent = (S, S * 5);

    assert!(matches!(fencing.cycle(), Err(Failure::NeverSeenOff { .. })));
    assert_eq!(fencing.device.log, [Command::Cycle]);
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
        assert!(clock.0.get() < S * 6, "{:?}", clock.0.get());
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

#[test]
fn after_an_outage_a_cluster_has_time_to_end_its_agent() {
    let took = |is_recallable, busy_until| {
        let clock = clock();
        let mut fencing = Fencing { is_recallable, ..fencing(&clock, true) };
        fencing.device.busy_until = busy_until;
        assert_eq!(fencing.off(), Ok(Done::Off));
        clock.0.get()
    };
    assert_eq!(took(true, S), took(false, S));
    assert_eq!(took(true, S * 5), took(false, S * 5) + REJOIN_TIME);
}
