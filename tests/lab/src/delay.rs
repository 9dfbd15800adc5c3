//! Delays the packets of a host in user space, because the kernel may lack netem. Needs vde-switch and
//! vde-wirefilter.

use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};

use crate::{Database, Lab};

/// The processes that forward a delayed host's packets. Dropping them disconnects the host.
pub struct DelayedCable {
    processes: Vec<Child>,
    directory: tempfile::TempDir,
}

impl Lab {
    /// Delays a host's packets in the cluster's network by `delay` in each direction, until it is powered off.
    /// A lab can have one such host.
    pub fn delay(&self, host: &str, delay: Duration) -> anyhow::Result<DelayedCable> {
        self.delay_room(&[host], delay)
    }

    /// Like [`Lab::delay`], for hosts that reach each other without it.
    pub fn delay_room(&self, hosts: &[&str], delay: Duration) -> anyhow::Result<DelayedCable> {
        self.run_in_switch("command -v vde_switch; command -v wirefilter")
            .context("vde-switch and vde-wirefilter must be installed")?;
        self.run_in_switch(
            "ip link add distant up type bridge
             ip tuntap add far mode tap; ip link set far master distant up
             ip tuntap add near mode tap; ip link set near master cluster up",
        )?;

        let mut cable = DelayedCable { processes: Vec::new(), directory: tempfile::tempdir()? };
        let hub = cable.directory.path().join("hub").display().to_string();
        cable.start(self, "vde_switch", &["--hub", "--tap", "far", "--sock", &hub])?;
        self.wait_in_switch(&format!("test -S {hub}/ctl"))?;

        let ends = format!("{hub}:tap://near");
        cable.start(self, "wirefilter", &["-v", &ends, "-d", &delay.as_millis().to_string()])?;
        self.wait_in_switch("ip link show near | grep LOWER_UP")?;
        self.wait_in_switch("bridge link show dev near | grep forwarding")?;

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

impl DelayedCable {
    fn start(&mut self, lab: &Lab, program: &str, arguments: &[&str]) -> anyhow::Result<()> {
        // Both programs exit at the end of their standard input.
        // They have real-time priority, or the machine's load would add to the delay.
        let mut command = Command::new("chrt");
        command.args(["--fifo", "60", program]);
        command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::null());

        let process = lab.spawn_in_switch(command);
        self.processes.push(process.context("cannot run chrt")?);
        Ok(())
    }
}

impl Drop for DelayedCable {
    fn drop(&mut self) {
        for process in &mut self.processes {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}
