//! The connection between a BMC and its host.

use std::sync::Weak;
use std::time::{Duration, Instant};

use fence_agents_ipmi::{ChassisControl, PowerControl, PowerError};

use crate::inner::Inner;

/// Off time during a power cycle.
const CYCLE_PAUSE: Duration = Duration::from_secs(1);
/// Grace period for the host's processes in a soft shutdown.
const SOFT_WAIT: Duration = Duration::from_secs(20);

/// The power switch of a host, as its BMC uses it.
pub(crate) struct HostPower {
    /// Weak, because the hosts own their BMCs.
    pub(crate) hosts: Weak<Inner>,
    pub(crate) at: usize,
}

impl PowerControl for HostPower {
    fn is_on(&mut self) -> bool {
        self.hosts.upgrade().is_some_and(|hosts| hosts.is_on(self.at))
    }

    fn control(&mut self, control: ChassisControl) -> Result<(), PowerError> {
        let hosts = self.hosts.upgrade().ok_or(PowerError::Failed)?;
        let by = format!("BMC: {}", control.name());
        let at = self.at;
        let failed = |_| PowerError::Failed;
        match control {
            ChassisControl::PowerDown => hosts.power_off(at, &by).map_err(failed),
            ChassisControl::PowerUp => hosts.power_on(at, &by).map_err(failed),
            ChassisControl::HardReset => {
                hosts.power_off(at, &by).map_err(failed)?;
                hosts.power_on(at, &by).map_err(failed)
            }
            ChassisControl::PowerCycle => {
                hosts.power_off(at, &by).map_err(failed)?;
                let hosts = self.hosts.clone();
                let later = move || {
                    std::thread::sleep(CYCLE_PAUSE);
                    if let Some(hosts) = hosts.upgrade() {
                        let _ = hosts.power_on(at, &by);
                    }
                };
                in_background(later)
            }
            ChassisControl::SoftShutdown => {
                let hosts = self.hosts.clone();
                let later = move || soft_shutdown(&hosts, at, &by);
                in_background(later)
            }
            ChassisControl::Diagnostic => Err(PowerError::Unsupported),
        }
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
