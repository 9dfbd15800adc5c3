//! Clusters whose hosts run their own kernels (User-Mode Linux), for features that this machine's kernel
//! lacks.
//!
//! Each guest shares its host's files, address and power state. Programs on the host cannot reach programs in
//! the guest, so tests exchange scripts and results through files.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use anyhow::ensure;

use crate::{Cluster, LabBuilder, UNPACKED};

/// The directory for the exchanged files.
const DIRECTORY: &str = "/var/lib/lab";
const GUEST: &str = include_str!("../guests/node.sh");

const BOOT: &str = include_str!("../guests/host.sh");

/// The kernel of a guest.
#[derive(Clone, Copy)]
pub enum Kernel {
    /// Debian unstable's, if `cargo xtask setup` could install it. It starts programs twice as fast, but lacks the
    /// legacy iptables that containers need.
    Fast,
    Debian12,
}

impl LabBuilder {
    /// Selects the kernel for [`Guests`]. Without this call, they get Debian 12's.
    pub fn guest_kernel(self, kernel: Kernel) -> LabBuilder {
        match kernel {
            Kernel::Fast => self.env("FAST_KERNEL", format!("{UNPACKED}/guest-kernel")),
            Kernel::Debian12 => self.env("FAST_KERNEL", ""),
        }
    }
}

/// A cluster of guests.
pub struct Guests {
    /// The guests' hosts.
    pub cluster: Cluster,
    asked: AtomicU32,
}

impl Guests {
    /// Starts the guests with these kernel command line arguments. `NAME=VALUE` sets an environment variable
    /// for their programs.
    pub fn start(lab: LabBuilder, arguments: &str) -> anyhow::Result<Guests> {
        let guests = Guests::build(lab, "", arguments)?;
        guests.cluster.power_on_nodes()?;
        guests.wait_complete();
        Ok(guests)
    }

    /// Like `start`, but leaves the hosts off. Each guest sources `prepare` before it
    /// starts its daemon.
    pub fn build(lab: LabBuilder, prepare: &str, arguments: &str) -> anyhow::Result<Guests> {
        // Corosync needs over 100 MB.
        let memory = if lab.is_on_corosync { "mem=512M " } else { "" };
        let lab = lab
            .command(["sh", "-c", BOOT])
            .env("GUEST_ARGUMENTS", format!("{memory}{arguments}"))
            .env("REGISTER_SHIM", crate::guest::register_shim())
            .persistent(DIRECTORY)
            .content(format!("{DIRECTORY}/init"), GUEST)
            .content(format!("{DIRECTORY}/prepare"), prepare);
        Ok(Guests { cluster: Cluster::of(lab.build()?), asked: AtomicU32::new(0) })
    }

    /// One file per boot of a guest, in order.
    pub fn lives(&self, node: &str) -> anyhow::Result<Vec<PathBuf>> {
        let directory = self.cluster.disk(node, Path::new(DIRECTORY))?;
        let file = |number: usize| directory.join(format!("alive.{number}"));
        Ok((1..).map(file).take_while(|file| file.exists()).collect())
    }

    /// Waits until all guests are members.
    pub fn wait_complete(&self) {
        let all = "systole cluster status --json | grep -c '\"member\": *true'";
        let count = self.cluster.nodes().len().to_string();
        self.cluster.wait("all nodes are members", || {
            self.ask("node1", all)
                .or_else(|_| self.ask("node2", all))
                .is_ok_and(|n| n.trim() == count)
        });
    }

    /// Runs a script on a guest, and returns its output if it succeeds.
    pub fn ask(&self, node: &str, script: &str) -> anyhow::Result<String> {
        self.ask_within(node, script, Duration::from_secs(20))
    }

    /// Like `ask`, with a custom timeout. A guest discards requests from before its boot.
    pub fn ask_within(
        &self,
        node: &str,
        script: &str,
        timeout: Duration,
    ) -> anyhow::Result<String> {
        let number = self.asked.fetch_add(1, Ordering::Relaxed);
        let directory = self.cluster.disk(node, Path::new(DIRECTORY))?;
        let lives = self.lives(node)?.len();
        fs::write(directory.join("new"), script)?;
        fs::rename(directory.join("new"), directory.join(format!("ask.{number}")))?;
        let began = Instant::now();
        loop {
            let code =
                fs::read_to_string(directory.join(format!("code.{number}"))).unwrap_or_default();
            if code.ends_with('\n') {
                let output = fs::read_to_string(directory.join(format!("out.{number}")))?;
                ensure!(code == "0\n", "{node}$ {script}\n{output}");
                return Ok(output);
            }
            ensure!(self.lives(node)?.len() == lives, "{node} has booted since: {script}");
            ensure!(began.elapsed() < timeout, "{node} does not answer: {script}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}
