//! Clusters whose hosts run their own kernels (User-Mode Linux), for features that this machine's kernel
//! lacks.
//!
//! Each guest shares its host's files, address and power state. Programs on the host cannot reach programs in
//! the guest, so tests exchange scripts and results through files.

use std::cell::Cell;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::ensure;

use crate::{Cluster, Lab, LabBuilder};

/// The directory for the exchanged files.
const DIRECTORY: &str = "/var/lib/lab";
const GUEST: &str = include_str!("../guests/node.sh");

/// A host's boot script. It hands the host's address to the guest, whose `eth1` is on the BMC network.
const BOOT: &str = r#"set -e
mac=$(ip -brief link show eth0 | awk '{ print $3 }')
address=$(ip -brief -4 address show eth0 | awk '{ print $3 }')
ip address flush dev eth0
ip link set eth0 address 02:78:00:00:00:01
for n in 0 1; do
    ip link add both$n up type bridge
    ip tuntap add guest$n mode tap
    for link in eth$n guest$n; do ip link set $link master both$n up; done
done
chmod +x /var/lib/lab/init
# Each system call switches between two processes, which is several times faster on one processor.
cpu=$(/usr/bin/python3 -c "import os; cpus = sorted(os.sched_getaffinity(0)); print(cpus[0x${mac##*:} % len(cpus)])")
crashes() { grep -ac 'in SIGSEGV handler' /proc/$$/fd/1 || true; }
while :; do
    seen=$(crashes)
    taskset -c $cpu unshare -p -f -m --mount-proc --kill-child \
        linux.uml mem=256M root=/dev/root rootfstype=hostfs rootflags=/ \
        rw con=null con0=fd:0,fd:1 quiet "eth0=tuntap,guest0,$mac" eth1=tuntap,guest1 \
        init=/var/lib/lab/init "host=$(hostname)" \
        "address=${address%/*}" "PATH=$PATH" "HA_SBIN_DIR=$HA_SBIN_DIR" $GUEST_ARGUMENTS </dev/null &
    guest=$!
    # The kernel sometimes crashes while it restarts, and hangs. A watchdog would not let it.
    (while [ "$(crashes)" = "$seen" ]; do sleep 1; done; sleep 1; kill -KILL $guest) &
    wait $guest || true
    kill $! || true
    [ "$(crashes)" != "$seen" ] || break
done
"#;

/// A cluster of guests.
pub struct Guests {
    /// The guests' hosts.
    pub cluster: Cluster,
    asked: Cell<u32>,
}

impl Guests {
    /// Starts the guests with these kernel command line arguments. `NAME=VALUE` sets an environment variable
    /// for their programs.
    pub fn start(name: &str, count: usize, arguments: &str) -> anyhow::Result<Guests> {
        let guests = Guests::build(Lab::cluster(name, count), "", arguments)?;
        guests.cluster.power_on_nodes()?;
        guests.wait_complete();
        Ok(guests)
    }

    /// Like `start`, but uses the given lab and leaves its hosts off. Each guest sources `prepare` before it
    /// starts its daemon.
    pub fn build(lab: LabBuilder, prepare: &str, arguments: &str) -> anyhow::Result<Guests> {
        let lab = lab
            .command(["sh", "-c", BOOT])
            .env("GUEST_ARGUMENTS", arguments)
            .persistent(DIRECTORY)
            .content(format!("{DIRECTORY}/init"), GUEST)
            .content(format!("{DIRECTORY}/prepare"), prepare);
        Ok(Guests { cluster: Cluster::of(lab.build()?), asked: Cell::new(0) })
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
        let number = self.asked.replace(self.asked.get() + 1);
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
