//! The set of simulated hosts.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::Write;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fence_agents_ipmi::{
    BmcConfig, BmcFault, BmcHandle, BmcServer, ChassisControl, PowerError, Privilege, Secret, User,
};
use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::config::{Config, Plan};
use crate::exec::{self, Output};
use crate::host::Host;
use crate::inner::{Inner, lock};
use crate::namespace::NetworkNamespace;
use crate::power::HostPower;
use crate::power_log::PowerLog;
use crate::switch::Switch;
use crate::{BmcBehavior, Context, DiskFault, Error};

/// UDP port of the BMCs.
const BMC_PORT: u16 = 623;

/// The hosts on this machine. Dropping this powers all of them off.
pub struct Hosts {
    // Declared first, so that the BMC threads stop before the hosts.
    bmcs: Vec<Option<BmcServer>>,
    inner: Arc<Inner>,
    work: PathBuf,
    _lock: Flock<File>,
}

impl Hosts {
    /// Creates the switch and the BMCs, with realistic timing; all hosts are off. Kills leftovers of an earlier
    /// run in the same work directory.
    pub fn new(config: Config) -> Result<Self, Error> {
        config.check()?;
        fs::create_dir_all(&config.work).context(|| format!("create {}", config.work.display()))?;
        let lock = lock_directory(&config.work)?;
        let mut hosts = Vec::new();
        let mut names = Vec::new();
        for (number, host) in (1_u8..).zip(config.hosts.iter().cloned()) {
            let directory = config.work.join(&host.name);
            fs::create_dir_all(&directory).context(|| format!("create {}", directory.display()))?;
            names.push(host.name.clone());
            let host = Host::new(host, number, directory);
            host.sweep();
            hosts.push(Mutex::new(host));
        }
        write_hosts_file(&config)?;
        let inner = Arc::new(Inner {
            switch: Mutex::new(Switch::new()?),
            chassis: hosts.iter().map(|_| Mutex::default()).collect(),
            hosts,
            names,
            log: PowerLog::default(),
        });
        let mut made = Self { bmcs: Vec::new(), inner, work: config.work.clone(), _lock: lock };
        for (at, host) in config.hosts.iter().enumerate() {
            let bmc = match &config.bmc {
                Some(settings) if host.has_bmc => Some(made.start_bmc(at, settings)?),
                _ => None,
            };
            made.bmcs.push(bmc);
            made.set_bmc_behavior(&host.name, BmcBehavior::REALISTIC)?;
        }
        Ok(made)
    }

    fn start_bmc(&self, at: usize, settings: &crate::BmcSettings) -> Result<BmcServer, Error> {
        let plan = Plan::new(at as u8 + 1);
        let socket = {
            let mut switch = lock(&self.inner.switch);
            switch.add_bmc_address(plan.bmc_ip())?;
            switch.bind(plan.bmc_ip(), BMC_PORT)?
        };
        let user = User {
            name: settings.user.clone(),
            password: settings.password.clone(),
            privilege: Privilege::Administrator,
        };
        let mut guid = [0x77; 16];
        guid[0] = plan.bmc_ip().octets()[3];
        let config = BmcConfig {
            users: vec![user],
            suites: settings.suites.clone(),
            bmc_key: Secret::new([]),
            guid,
        };
        let power = HostPower { hosts: Arc::downgrade(&self.inner), at };
        BmcServer::start(socket, config, Box::new(power)).context(|| "start a BMC".into())
    }

    fn at(&self, name: &str) -> Result<usize, Error> {
        let at = self.inner.names.iter().position(|known| known == name);
        at.ok_or_else(|| Error::NoSuchHost(name.to_owned()))
    }

    /// Names of the hosts, host 1 first.
    pub fn names(&self) -> &[String] {
        &self.inner.names
    }

    /// Address of a host in the cluster's network.
    pub fn address(&self, name: &str) -> Result<Ipv4Addr, Error> {
        Ok(Plan::new(self.at(name)? as u8 + 1).cluster_ip())
    }

    /// Hardware address of a host in the cluster's network.
    pub fn mac(&self, name: &str) -> Result<[u8; 6], Error> {
        Ok(Plan::new(self.at(name)? as u8 + 1).mac(0))
    }

    /// Address of a host's BMC; the port is 623.
    pub fn bmc_address(&self, name: &str) -> Result<Ipv4Addr, Error> {
        Ok(Plan::new(self.at(name)? as u8 + 1).bmc_ip())
    }

    /// A host's directory: `console.log` contains the output of its command, `disk/` the persistent
    /// directories.
    pub fn directory(&self, name: &str) -> Result<PathBuf, Error> {
        Ok(self.work.join(&self.inner.names[self.at(name)?]))
    }

    /// Location on the machine of a host's persistent directory. For a lossy one, it has the initial files.
    pub fn disk(&self, name: &str, path: &Path) -> Result<PathBuf, Error> {
        Ok(crate::mounts::disk_directory(&self.directory(name)?, path))
    }

    /// Whether a host is on.
    pub fn is_on(&self, name: &str) -> Result<bool, Error> {
        Ok(self.inner.is_on(self.at(name)?))
    }

    /// Powers a host on and starts its command; does nothing if it is on already.
    pub fn power_on(&self, name: &str) -> Result<(), Error> {
        self.inner.power_on(self.at(name)?, "operator")
    }

    /// Powers all hosts on.
    pub fn power_on_all(&self) -> Result<(), Error> {
        self.inner.names.iter().try_for_each(|name| self.power_on(name))
    }

    /// Switches a host off; its BMC keeps running. When this returns, nothing on the host runs or responds.
    pub fn power_off(&self, name: &str) -> Result<(), Error> {
        self.inner.power_off(self.at(name)?, "operator")
    }

    /// Cuts the power of a host and its BMC.
    pub fn pull_cord(&self, name: &str) -> Result<(), Error> {
        let at = self.at(name)?;
        {
            let mut chassis = lock(&self.inner.chassis[at]);
            chassis.is_unplugged = true;
            chassis.going_off = None;
        }
        lock(&self.inner.switch).remove_bmc_address(self.bmc_address(name)?)?;
        if let Some(bmc) = &self.bmcs[at] {
            bmc.handle().restart(Duration::ZERO);
        }
        self.inner.power_off(at, "power cord")
    }

    /// Undoes [`Hosts::pull_cord`]: the BMC responds again, and the host starts.
    pub fn plug_in_cord(&self, name: &str) -> Result<(), Error> {
        let at = self.at(name)?;
        let was_unplugged = std::mem::take(&mut lock(&self.inner.chassis[at]).is_unplugged);
        if was_unplugged {
            self.add_bmc_address(name)?;
        }
        self.inner.power_on(at, "power cord")
    }

    /// Changes the timing and quirks of a host's BMC.
    pub fn set_bmc_behavior(&self, name: &str, behavior: BmcBehavior) -> Result<(), Error> {
        let at = self.at(name)?;
        lock(&self.inner.chassis[at]).behavior = behavior;
        if let Some(bmc) = &self.bmcs[at] {
            bmc.handle().set_reply_time(behavior.reply_time);
            bmc.handle().set_session_limits(behavior.sessions);
        }
        Ok(())
    }

    pub fn bmc_behavior(&self, name: &str) -> Result<BmcBehavior, Error> {
        Ok(lock(&self.inner.chassis[self.at(name)?]).behavior)
    }

    /// Restarts a host's embedded BMC: it forgets its sessions and a power-off in progress, and does not respond
    /// for this time. The host is not affected.
    pub fn restart_bmc(&self, name: &str, time: Duration) -> Result<(), Error> {
        self.embedded_bmc(name)?.restart(time);
        lock(&self.inner.chassis[self.at(name)?]).going_off = None;
        Ok(())
    }

    /// Makes a host's embedded BMC lock its accounts once this many logins in a row have failed.
    pub fn lock_bmc_after(&self, name: &str, failed_logins: u32) -> Result<(), Error> {
        self.embedded_bmc(name)?.lock_after(failed_logins);
        Ok(())
    }

    /// The number of sessions of a host's embedded BMC, as of its last request.
    pub fn bmc_sessions(&self, name: &str) -> Result<usize, Error> {
        Ok(self.embedded_bmc(name)?.session_count())
    }

    /// The power state that a host's BMC reports.
    pub fn bmc_reads_on(&self, name: &str) -> Result<bool, Error> {
        Ok(self.inner.reads_on(self.at(name)?))
    }

    /// Accepts a command on behalf of a host's external BMC, and records the initiator in the power log.
    pub fn bmc_command(
        &self,
        name: &str,
        control: ChassisControl,
        by: &str,
    ) -> Result<(), PowerError> {
        let at = self.at(name).map_err(|_| PowerError::Failed)?;
        self.inner.control(at, control, by.to_owned())
    }

    fn embedded_bmc(&self, name: &str) -> Result<BmcHandle, Error> {
        match &self.bmcs[self.at(name)?] {
            Some(bmc) => Ok(bmc.handle()),
            None => Err(Error::Config(format!("host {name} has no embedded BMC"))),
        }
    }

    /// Switches the power at once, and records the initiator in the power log.
    pub fn set_power(&self, name: &str, on: bool, by: &str) -> Result<(), Error> {
        let at = self.at(name)?;
        if on { self.inner.power_on(at, by) } else { self.inner.power_off(at, by) }
    }

    pub fn power_log(&self) -> PowerLog {
        self.inner.log.clone()
    }

    /// Injects a fault into a host's BMC, or clears it.
    pub fn set_bmc_fault(&self, name: &str, fault: BmcFault) -> Result<(), Error> {
        self.embedded_bmc(name)?.set_fault(fault);
        Ok(())
    }

    /// Injects a fault into the disk of a lossy directory, or clears it.
    pub fn set_disk_fault(
        &self,
        name: &str,
        directory: &str,
        fault: DiskFault,
    ) -> Result<(), Error> {
        let host = lock(&self.inner.hosts[self.at(name)?]);
        match host.lossy_disk(directory) {
            Some(disk) => disk.set_fault(fault),
            None => Err(Error::Config(format!("{name} has no lossy disk at {directory}"))),
        }
    }

    /// The pid of a running host's init, in this process's namespace. Only init lives as long as the host.
    pub fn init(&self, name: &str) -> Result<i32, Error> {
        let init = lock(&self.inner.hosts[self.at(name)?]).init();
        init.ok_or_else(|| Error::Off(name.to_owned()))
    }

    /// Path on the machine to a host's root directory; valid until power-off.
    pub fn root(&self, name: &str) -> Result<PathBuf, Error> {
        Ok(format!("/proc/{}/root", self.init(name)?).into())
    }

    /// The network namespace of a running host. The handle keeps it alive after power-off, but disconnected.
    pub fn network(&self, name: &str) -> Result<NetworkNamespace, Error> {
        NetworkNamespace::of_process(self.init(name)?)
    }

    /// The network namespace of the switch.
    pub fn switch_network(&self) -> NetworkNamespace {
        lock(&self.inner.switch).namespace().clone()
    }

    /// Starts a command in the switch's network; it is killed when the hosts are dropped.
    pub fn spawn_in_switch(&self, command: Command) -> Result<Child, Error> {
        lock(&self.inner.switch).spawn(command)
    }

    /// Adds a BMC address to the switch, for an external BMC.
    pub fn add_bmc_address(&self, name: &str) -> Result<Ipv4Addr, Error> {
        let ip = self.bmc_address(name)?;
        lock(&self.inner.switch).add_bmc_address(ip)?;
        Ok(ip)
    }

    /// Runs a command on a host and collects its output; kills it after `timeout`.
    pub fn exec<S: AsRef<OsStr>>(
        &self,
        name: &str,
        command: &[S],
        timeout: Duration,
    ) -> Result<Output, Error> {
        let (init, env) = self.init_and_env(name)?;
        let command: Vec<&OsStr> = command.iter().map(AsRef::as_ref).collect();
        exec::collect(exec::start(init, &env, &command, Stdio::piped, false)?, timeout)
    }

    /// Starts a background command on a host and discards its output. It is an ordinary process of the host,
    /// terminated by `signal` or with the host.
    pub fn spawn<S: AsRef<OsStr>>(&self, name: &str, command: &[S]) -> Result<(), Error> {
        let (init, env) = self.init_and_env(name)?;
        let command: Vec<&OsStr> = command.iter().map(AsRef::as_ref).collect();
        exec::spawn(init, &env, &command)
    }

    fn init_and_env(&self, name: &str) -> Result<(i32, Vec<(OsString, OsString)>), Error> {
        let host = lock(&self.inner.hosts[self.at(name)?]);
        let init = host.init().ok_or_else(|| Error::Off(name.to_owned()))?;
        Ok((init, host.config.env.clone()))
    }

    /// All processes of a host with their command lines, by pid in this process's namespace. The order does
    /// not reflect age, because pids wrap around.
    pub fn processes(&self, name: &str) -> Result<Vec<(i32, String)>, Error> {
        let pids = exec::processes(self.init(name)?);
        Ok(pids.into_iter().map(|pid| (pid, exec::command_line(pid))).collect())
    }

    /// Signals each process of the host, except PID 1, whose command line contains `part`. Returns their
    /// number.
    pub fn signal(&self, name: &str, part: &str, signal: Signal) -> Result<usize, Error> {
        let init = self.init(name)?;
        let mut count = 0;
        for (pid, line) in self.processes(name)? {
            if pid != init && line.contains(part) {
                let sent = kill(Pid::from_raw(pid), signal);
                // The process may have exited since it was listed.
                if sent != Err(Errno::ESRCH) {
                    sent.context(|| format!("signal process {pid}"))?;
                    count += 1;
                }
            }
        }
        Ok(count)
    }

    /// Freezes all processes of a host: the host hangs, but its kernel still responds.
    pub fn freeze(&self, name: &str) -> Result<(), Error> {
        let init = self.init(name)?;
        let mut stopped = Vec::new();
        // Processes can fork during the iteration, so repeat until all are stopped.
        loop {
            let found = exec::processes(init);
            let new: Vec<i32> = found.into_iter().filter(|pid| !stopped.contains(pid)).collect();
            if new.is_empty() {
                return Ok(());
            }
            signal_each(&new, Signal::SIGSTOP);
            stopped.extend(new);
        }
    }

    /// Resumes a frozen host.
    pub fn thaw(&self, name: &str) -> Result<(), Error> {
        signal_each(&exec::processes(self.init(name)?), Signal::SIGCONT);
        Ok(())
    }

    /// Partitions the cluster network: hosts can communicate only within their group, and unlisted hosts form
    /// another group. The BMC network is unaffected. Replaces any earlier partition.
    pub fn partition(&self, groups: &[&[&str]]) -> Result<(), Error> {
        let mut assignment = vec![0; self.inner.names.len()];
        for (group, members) in (1..).zip(groups) {
            for name in *members {
                assignment[self.at(name)?] = group;
            }
        }
        for (host, group) in self.inner.hosts.iter().zip(assignment) {
            let mut host = lock(host);
            host.group = group;
            lock(&self.inner.switch).set_group(host.number, group)?;
        }
        Ok(())
    }

    /// Removes the partition of the cluster's network, and plugs all cables in.
    pub fn heal(&self) -> Result<(), Error> {
        self.partition(&[])?;
        self.inner.names.iter().try_for_each(|name| self.set_cable(name, true))
    }

    /// Unplugs a host's cable to the cluster's network, or plugs it in again.
    pub fn set_cable(&self, name: &str, plugged: bool) -> Result<(), Error> {
        let number = self.at(name)? as u8 + 1;
        lock(&self.inner.switch).set_cable(number, plugged)
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        // Stop the BMCs first, so that none can power a host on again.
        self.bmcs.clear();
        for at in 0..self.inner.hosts.len() {
            let _ = self.inner.power_off(at, "end of the run");
        }
    }
}

/// Ignores processes that have already exited.
fn signal_each(pids: &[i32], signal: Signal) {
    for pid in pids {
        let _ = kill(Pid::from_raw(*pid), signal);
    }
}

/// Only one run may use a directory at a time.
fn lock_directory(work: &Path) -> Result<Flock<File>, Error> {
    let path = work.join("lock");
    let file = common_fs::volatile::create(&path).context(|| format!("open {}", path.display()))?;
    Flock::lock(file, FlockArg::LockExclusiveNonblock)
        .map_err(|_| Error::Busy(work.display().to_string()))
}

/// A hosts file with the names of all hosts and BMCs, for hosts that use it (`files`).
fn write_hosts_file(config: &Config) -> Result<(), Error> {
    let path = config.work.join("hosts");
    let write = || -> std::io::Result<()> {
        let mut file = common_fs::volatile::create(&path)?;
        writeln!(file, "127.0.0.1 localhost\n::1 localhost")?;
        for (number, host) in (1_u8..).zip(&config.hosts) {
            let plan = Plan::new(number);
            writeln!(file, "{} {}", plan.cluster_ip(), host.name)?;
            writeln!(file, "{} bmc-{}", plan.bmc_ip(), host.name)?;
        }
        Ok(())
    };
    write().context(|| format!("write {}", path.display()))
}
