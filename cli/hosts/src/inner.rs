//! The state behind [`crate::Hosts`], which the BMCs use as well.

use std::sync::{Arc, Mutex, MutexGuard};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::chassis::Chassis;
use crate::host::{Host, ProcessHandle};
use crate::power_log::PowerLog;
use crate::switch::Switch;
use crate::{Context, Error, exec};

/// State shared by the BMC threads and the owner. Lock order: chassis, host, switch.
pub(crate) struct Inner {
    pub(crate) switch: Mutex<Switch>,
    pub(crate) hosts: Vec<Mutex<Host>>,
    pub(crate) chassis: Vec<Mutex<Chassis>>,
    pub(crate) names: Vec<String>,
    pub(crate) log: PowerLog,
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // A panic elsewhere must not prevent hosts from being powered off.
    mutex.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
}

impl Inner {
    pub(crate) fn is_on(&self, at: usize) -> bool {
        lock(&self.hosts[at]).init().is_some()
    }

    pub(crate) fn power_on(self: &Arc<Self>, at: usize, by: &str) -> Result<(), Error> {
        let chassis = lock(&self.chassis[at]);
        if chassis.is_unplugged {
            return Err(Error::Unplugged(self.names[at].clone()));
        }

        let mut host = lock(&self.hosts[at]);
        if host.init().is_some() {
            return Ok(());
        }
        host.power_on(&mut lock(&self.switch))?;
        self.log.note(&self.names[at], true, by);
        if let Some(init) = host.init() {
            self.watch(at, init)?;
        }
        Ok(())
    }

    /// Powers a host on again after it has rebooted.
    fn watch(self: &Arc<Self>, at: usize, init: i32) -> Result<(), Error> {
        let watched = ProcessHandle::open(init)?;
        let hosts = Arc::downgrade(self);
        let restart = move || {
            watched.wait_for_exit();
            if let Some(hosts) = hosts.upgrade() {
                hosts.restarted(at, init);
            }
        };
        let started = std::thread::Builder::new().name("restart".into()).spawn(restart);
        started.map(drop).context(|| "start a thread".into())
    }

    /// Handles the exit of a host's PID 1: restarts the host if it rebooted and has not been powered off
    /// since.
    fn restarted(self: &Arc<Self>, at: usize, init: i32) {
        if !lock(&self.hosts[at]).restarts(init) {
            return;
        }
        let by = "restarted by itself";
        self.log.note(&self.names[at], false, by);
        if let Err(error) = self.power_on(at, by) {
            eprintln!("{}: reboot failed: {error}", self.names[at]);
        }
    }

    pub(crate) fn power_off(&self, at: usize, by: &str) -> Result<(), Error> {
        let mut host = lock(&self.hosts[at]);
        let was_on = host.init().is_some();
        host.power_off(&mut lock(&self.switch))?;
        if was_on {
            self.log.note(&self.names[at], false, by);
        }
        Ok(())
    }

    fn processes(&self, at: usize) -> Vec<i32> {
        lock(&self.hosts[at]).init().map(exec::processes).unwrap_or_default()
    }

    pub(crate) fn terminate_all(&self, at: usize) {
        let init = lock(&self.hosts[at]).init();
        for pid in self.processes(at).into_iter().filter(|pid| Some(*pid) != init) {
            let _ = kill(Pid::from_raw(pid), Signal::SIGTERM);
        }
    }

    /// Whether PID 1 is the only process on the host.
    pub(crate) fn is_idle(&self, at: usize) -> bool {
        self.processes(at).len() <= 1
    }
}
