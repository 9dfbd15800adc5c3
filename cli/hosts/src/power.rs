//! The connection between a BMC and its host, which follows the BMC's [`crate::BmcBehavior`].

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use fence_agents_ipmi::{ChassisControl, PowerControl, PowerError};

use crate::behavior::PowerReading;
use crate::inner::{Inner, lock};

/// Off time during a power cycle.
const CYCLE_PAUSE: Duration = Duration::from_secs(1);
/// Grace period for the host's processes in a soft shutdown.
const SOFT_WAIT: Duration = Duration::from_secs(20);

impl Inner {
    /// The power state that a host's BMC reports.
    pub(crate) fn reads_on(&self, at: usize) -> bool {
        let chassis = lock(&self.chassis[at]);
        match chassis.behavior.reading {
            PowerReading::FalseOff => false,
            PowerReading::Early if chassis.going_off.is_some() => false,
            PowerReading::Late(time) if chassis.has_dropped_within(time) => true,
            _ => self.is_on(at),
        }
    }

    /// Accepts a command of a host's BMC. `by` is for the power log.
    pub(crate) fn control(
        self: &Arc<Self>,
        at: usize,
        control: ChassisControl,
        by: String,
    ) -> Result<(), PowerError> {
        let mut chassis = lock(&self.chassis[at]);
        if chassis.behavior.reading == PowerReading::FalseOff {
            chassis.behavior.reading = PowerReading::True;
        }

        let failed = |_| PowerError::Failed;
        let hosts = Arc::downgrade(self);
        match control {
            // A host that is off stays so, however often it is told.
            ChassisControl::PowerDown | ChassisControl::PowerCycle
                if chassis.going_off.is_some() || !self.is_on(at) =>
            {
                Ok(())
            }
            ChassisControl::PowerDown | ChassisControl::PowerCycle => {
                let accepted = Instant::now();
                let delay = chassis.behavior.power_off_time;
                chassis.going_off = Some(accepted);
                drop(chassis);

                let mut has_dropped = delay.is_zero() && self.drop_power(at, accepted, &by);
                in_background(move || {
                    std::thread::sleep(delay);
                    has_dropped |= hosts.upgrade().is_some_and(|h| h.drop_power(at, accepted, &by));
                    if has_dropped && control == ChassisControl::PowerCycle {
                        std::thread::sleep(CYCLE_PAUSE);
                        if let Some(hosts) = hosts.upgrade() {
                            let _ = hosts.power_on(at, &by);
                        }
                    }
                })
            }
            ChassisControl::PowerUp => {
                let is_ignored = chassis.going_off.is_some()
                    || chassis.has_dropped_within(chassis.behavior.ignores_on_for);
                drop(chassis);
                if is_ignored { Ok(()) } else { self.power_on(at, &by).map_err(failed) }
            }
            ChassisControl::HardReset => {
                drop(chassis);
                self.power_off(at, &by).map_err(failed)?;
                self.power_on(at, &by).map_err(failed)
            }
            ChassisControl::SoftShutdown => in_background(move || soft_shutdown(&hosts, at, &by)),
            ChassisControl::Diagnostic => Err(PowerError::Unsupported),
        }
    }

    /// Completes the power-off that was `accepted` then, unless the BMC has forgotten it. Returns whether it did.
    fn drop_power(&self, at: usize, accepted: Instant, by: &str) -> bool {
        let mut chassis = lock(&self.chassis[at]);
        if chassis.going_off != Some(accepted) {
            return false;
        }
        chassis.going_off = None;

        if let Err(error) = self.power_off(at, by) {
            eprintln!("{}: power-off failed: {error}", self.names[at]);
            return false;
        }
        chassis.dropped = Some(Instant::now());
        true
    }
}

/// The power switch of a host, as its embedded BMC uses it.
pub(crate) struct HostPower {
    /// Weak, because the hosts own their BMCs.
    pub(crate) hosts: Weak<Inner>,
    pub(crate) at: usize,
}

impl PowerControl for HostPower {
    fn is_on(&mut self) -> bool {
        self.hosts.upgrade().is_some_and(|hosts| hosts.reads_on(self.at))
    }

    fn control(&mut self, control: ChassisControl) -> Result<(), PowerError> {
        let hosts = self.hosts.upgrade().ok_or(PowerError::Failed)?;
        hosts.control(self.at, control, format!("BMC: {}", control.name()))
    }
}

fn in_background(work: impl FnOnce() + Send + 'static) -> Result<(), PowerError> {
    let started = std::thread::Builder::new().name("power".into()).spawn(work);
    started.map(drop).map_err(|_| PowerError::Failed)
}

/// Asks all processes of the host to exit, and cuts the power when they have, or on timeout.
fn soft_shutdown(hosts: &Weak<Inner>, at: usize, by: &str) {
    let deadline = Instant::now() + SOFT_WAIT;
    let Some(first) = hosts.upgrade() else { return };
    first.terminate_all(at);
    drop(first);
    loop {
        let Some(hosts) = hosts.upgrade() else { return };
        if hosts.is_idle(at) || Instant::now() >= deadline {
            let _ = hosts.power_off(at, by);
            return;
        }
        drop(hosts);
        std::thread::sleep(Duration::from_millis(50));
    }
}
