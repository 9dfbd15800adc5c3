//! Delays the packets of a host in user space, because the kernel may lack netem.

use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};

use crate::{Database, Lab};

const PROGRAM: &str = include_str!("delay.py");

/// The process that forwards a delayed host's packets. Dropping it disconnects the host.
pub struct DelayedCable {
    process: Child,
}

impl Lab {
    /// Delays a host's packets in the cluster's network by `delay` in each direction, until it is powered off.
    /// A lab can have one such host.
    pub fn delay(&self, host: &str, delay: Duration) -> anyhow::Result<DelayedCable> {
        self.delay_room(&[host], delay)
    }

    /// Like [`Lab::delay`], for hosts that reach each other without it.
    pub fn delay_room(&self, hosts: &[&str], delay: Duration) -> anyhow::Result<DelayedCable> {
        self.run_in_switch(
            "ip link add distant up type bridge
             ip tuntap add far mode tap; ip link set far master distant up
             ip tuntap add near mode tap; ip link set near master cluster up",
        )?;

        // Without real-time priority, the machine's load would add to the delay.
        let mut command = Command::new("chrt");
        command.args(["--fifo", "60", "python3", "-c", PROGRAM, "near", "far"]);
        command.arg(delay.as_secs_f64().to_string()).stdin(Stdio::null());
        let process = self.spawn_in_switch(command).context("cannot run chrt")?;
        let cable = DelayedCable { process };

        for tap in ["near", "far"] {
            self.wait_in_switch(&format!("bridge link show dev {tap} | grep forwarding"))?;
        }

        // The hosts are moved last, so that the cluster does not lose them meanwhile.
        for host in hosts {
            let number = self.address(host)?.octets()[3];
            self.run_in_switch(&format!("ip link set h{number}n0 master distant"))?;
        }
        Ok(cable)
    }

    fn run_in_switch(&self, script: &str) -> anyhow::Result<()> {
        let mut shell = Command::new("sh");
        shell.args(["-ec", script]).stdout(Stdio::null()).stderr(Stdio::piped());

        let output = self.spawn_in_switch(shell)?.wait_with_output()?;
        ensure!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    fn wait_in_switch(&self, check: &str) -> anyhow::Result<()> {
        ensure!(Database::holds_soon(|| self.run_in_switch(check).is_ok()), "not in time: {check}");
        Ok(())
    }
}

impl Drop for DelayedCable {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
