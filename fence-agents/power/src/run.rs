//! Runs an agent.

use std::io::{Write, stdout};
use std::thread::sleep;
use std::time::{Duration, Instant};

use cib_model::fence_obstacle;
use fence_agents_options::{Agent, RawOptions, metadata, usage};

use crate::limits::{Caller, Limits};
use crate::settings::{Action, Password, Settings, password};
use crate::switching::{Device, Done, Failure, Fencing, Power, Runtime};
use crate::termination;

const SUCCESS: i32 = 0;
const FAILURE: i32 = 1;
const STATUS_OFF: i32 = 2;

/// Runs the agent as `name` with the command line `args` (without the name); with no arguments, options
/// are read from standard input. `device` reads the agent's own options, and refuses what cannot work; it
/// must not connect yet. Returns the exit code: 0 success, 1 failure, and for the action status 0 on,
/// 2 off.
pub fn run<D: Device>(
    name: &str,
    args: &[String],
    agent: &Agent,
    device: impl FnOnce(&RawOptions, Limits, Password) -> Result<D, String>,
) -> i32 {
    let caller = Caller::new(name, std::env::var("PCMK_service").ok().as_deref());
    let mut is_quiet = false;
    let result = RawOptions::read(agent.specs, args).and_then(|given| {
        is_quiet = given.is_on("quiet");
        let idle = given.idle().map(|option| format!("{option} has no effect on this agent"));
        let warnings = given.warnings().iter().cloned().chain(idle).chain(caller.warnings(&given));
        for warning in warnings.filter(|_| !is_quiet) {
            eprintln!("{name}: {warning}");
        }
        act(name, &given, caller, agent, device)
    });
    result.unwrap_or_else(|reason| {
        if !is_quiet {
            // Truncate, because BMC messages are untrusted and end up in every node's history.
            eprintln!("{name}: Failed: {reason:.1000}");
        }
        FAILURE
    })
}

fn act<D: Device>(
    name: &str,
    given: &RawOptions,
    caller: Caller,
    agent: &Agent,
    device: impl FnOnce(&RawOptions, Limits, Password) -> Result<D, String>,
) -> Result<i32, String> {
    let settings = Settings::read(given, caller)?;
    match settings.action {
        Action::Help => print(&usage(name, agent)),
        Action::Version => print(&format!("{name} {}", env!("CARGO_PKG_VERSION"))),
        Action::Metadata => print(&metadata(name, agent)),
        Action::ValidateAll => _ = device(given, settings.limits, Password::default())?,
        // The configuration determines which hosts the device can switch.
        Action::List => print("N/A"),
        _ => {
            let mut device = device(given, settings.limits, password(given)?)?;
            if !matches!(settings.action, Action::On | Action::Off | Action::Reboot | Action::Diag)
            {
                device.spare_logins();
            }
            let runtime = Process { began: Instant::now(), is_quiet: given.is_on("quiet") };
            let name = name.to_owned();
            termination::watch(device.logout(), move |signal| {
                runtime.warn(&format!("{name}: terminated by {signal}"));
                std::process::exit(FAILURE);
            });

            let result = fence(&settings, device, runtime);
            if let Err(Failure::Device(error)) = &result
                && let Some(obstacle) = D::obstacle(error)
                && (caller != Caller::User || std::env::var_os(fence_obstacle::VARIABLE).is_some())
            {
                print(obstacle.line());
            }
            return result.map_err(|failure| failure.to_string());
        }
    }
    Ok(SUCCESS)
}

/// Prints a line, ignoring a closed pipe.
fn print(text: &str) {
    let _ = writeln!(stdout(), "{text}");
}

fn fence<D: Device>(
    settings: &Settings,
    device: D,
    runtime: Process,
) -> Result<i32, Failure<D::Error>> {
    let mut fencing = Fencing {
        device,
        runtime,
        power_timeout: settings.limits.power,
        power_wait: settings.power_wait,
        status_sleep: settings.status_sleep,
        retry_on: settings.retry_on,
        is_recallable: settings.caller != Caller::User,
    };
    if matches!(settings.action, Action::Off | Action::Reboot) {
        sleep(settings.delay);
    }
    let done = match settings.action {
        Action::On => fencing.on()?,
        Action::Off => fencing.off()?,
        Action::Reboot if settings.cycle => fencing.cycle()?,
        Action::Reboot => fencing.reboot()?,
        Action::Diag => fencing.diagnostic()?,
        Action::Monitor => return fencing.monitor().map(|()| SUCCESS),
        Action::SystemUuid => {
            print(fencing.read(D::system_uuid)?.as_deref().unwrap_or("N/A"));
            return Ok(SUCCESS);
        }
        _ => {
            let is_off = fencing.status()? == Power::Off;
            // A cluster takes "on" to mean that it could fence. "Off" is not delayed: a failover waits for it.
            if !is_off && settings.caller != Caller::User {
                fencing.read(D::ensure_may_switch)?;
            }
            print(if is_off { "Status: OFF" } else { "Status: ON" });
            return Ok(if is_off { STATUS_OFF } else { SUCCESS });
        }
    };
    print(match done {
        Done::AlreadyOn => "Success: Already ON",
        Done::AlreadyOff => "Success: Already OFF",
        Done::On => "Success: Powered ON",
        Done::Off => "Success: Powered OFF",
        Done::Rebooted => "Success: Rebooted",
        Done::OffButNotOn(failure) => {
            let failure = Failure::LeftOff(Box::new(failure));
            if settings.caller == Caller::User {
                return Err(failure);
            }
            // The node is fenced. On a failure, the cluster would assume that it may still be running.
            fencing.runtime.warn(&failure.to_string());
            "Success: Powered OFF"
        }
        Done::Interrupted => "Success: Diagnostic interrupt sent",
    });
    Ok(SUCCESS)
}

#[derive(Clone, Copy)]
struct Process {
    began: Instant,
    is_quiet: bool,
}

impl Runtime for Process {
    fn now(&self) -> Duration {
        self.began.elapsed()
    }

    fn sleep(&self, time: Duration) {
        sleep(time);
    }

    fn warn(&self, text: &str) {
        if !self.is_quiet {
            eprintln!("{text:.1000}");
        }
    }
}
