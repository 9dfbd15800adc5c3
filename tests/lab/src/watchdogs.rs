//! A cluster with watchdog-only fencing.
//!
//! A watchdog resets a whole kernel, so each host runs its own kernel.

use std::fs;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant, SystemTime};

use anyhow::Context;

use crate::{ArpWatch, Guests, Kernel, Lab};

/// The address that the cluster keeps available.
const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);

/// The kernel message of a watchdog reset. A restart of the guest is not sufficient evidence, because it also
/// follows a kernel crash.
const RESET: &str = "softdog: Initiating system reboot";
/// The same for a reset by the daemon.
const SOFTWARE_RESET: &str = "sysrq: Resetting";

/// The way in which a node is lost.
#[derive(Clone, Copy, Debug)]
pub enum Loss {
    /// Power cut.
    Power,
    /// Unplugged cable. The node would keep running its resources (`no-quorum-policy=freeze`).
    Network,
}

/// The times of a recovery.
#[derive(Debug)]
pub struct Recovery {
    /// Until the address answered from another node.
    pub took: Duration,
    /// How long the lost host had been down by then; `None` if it was still running.
    pub dead_for: Option<Duration>,
}

/// Three nodes with watchdogs and an address.
pub struct Watchdogs {
    guests: Guests,
    watch: ArpWatch,
    /// The kernel message of the expected kind of reset.
    reset: &'static str,
}

impl Watchdogs {
    /// Starts the cluster with this `fencing-watchdog-timeout`.
    pub fn start(name: &str, timeout: &str) -> anyhow::Result<Watchdogs> {
        Watchdogs::configure(Guests::start(Lab::cluster(name, 3), "watchdog=yes")?, timeout, RESET)
    }

    /// The same with watchdogs that accept every command, and never fire.
    pub fn start_silent(name: &str, timeout: &str) -> anyhow::Result<Watchdogs> {
        let lab = Lab::cluster(name, 3).guest_kernel(Kernel::Fast);
        let guests = Guests::start(lab, "watchdog=yes silent=1")?;
        Watchdogs::configure(guests, timeout, SOFTWARE_RESET)
    }

    fn configure(guests: Guests, timeout: &str, reset: &'static str) -> anyhow::Result<Watchdogs> {
        let watch = guests.cluster.watch(VIP);
        let configure = format!(
            "systole property set no-quorum-policy=freeze fencing-watchdog-timeout={timeout} && \
             systole resource create vip ocf:systole:vip ip={VIP} arp_count=1 op monitor interval=5s"
        );
        guests.ask("node1", &configure)?;
        Ok(Watchdogs { guests, watch, reset })
    }

    /// Fails the node with the address, waits for the failover, and brings the lost node back.
    pub fn lose(&self, loss: Loss) -> anyhow::Result<Recovery> {
        let cluster = &self.guests.cluster;
        let old = cluster.wait_owner(&self.watch, None);
        // The fence of an earlier loss may still be recorded.
        self.guests.wait_complete();
        let last_life = self.guests.lives(&old)?;
        let last_resets = self.resets(&old)?;
        let began = Instant::now();
        match loss {
            Loss::Power => cluster.power_off(&old)?,
            Loss::Network => cluster.set_cable(&old, false)?,
        }
        let new = cluster.wait_owner(&self.watch, Some(&old));
        let tenures = self.watch.tenures();
        let mac = cluster.mac(&new)?;
        let tenure = tenures.iter().rfind(|tenure| tenure.mac == mac).context("its replies")?;
        let answered = SystemTime::now() - tenure.first.elapsed();
        let last_sign = fs::metadata(last_life.last().context("it has lived")?)?.modified()?;
        let recovery = Recovery {
            took: tenure.first - began,
            dead_for: answered.duration_since(last_sign).ok(),
        };
        match loss {
            Loss::Power => cluster.power_on(&old)?,
            Loss::Network => {
                let is_reset = || self.resets(&old).is_ok_and(|resets| resets > last_resets);
                let is_back =
                    || self.guests.lives(&old).is_ok_and(|lives| lives.len() > last_life.len());
                cluster.wait("its watchdog has reset the lost host", is_reset);
                cluster.wait("the lost host has started again", is_back);
                cluster.set_cable(&old, true)?;
            }
        }
        self.guests.wait_complete();
        Ok(recovery)
    }

    pub fn guests(&self) -> &Guests {
        &self.guests
    }

    /// The number of watchdog resets of a node.
    fn resets(&self, node: &str) -> anyhow::Result<usize> {
        let console = fs::read(self.guests.cluster.directory(node)?.join("console.log"))?;
        Ok(String::from_utf8_lossy(&console).matches(self.reset).count())
    }
}
