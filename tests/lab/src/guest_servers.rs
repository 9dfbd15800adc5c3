//! Clusters of guests that are like servers: each has a root disk with packages, and disks for data.
//!
//! A power cut loses whatever the guest's kernel has not written yet, on all of its disks.

use std::fs::{self, File};
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use serde_json::Value;

use crate::{
    BMC_PASSWORD, BMC_USER, CLIENT, Cluster, Guests, Kernel, Lab, LabBuilder, UNPACKED, systole,
};

const DIRECTORY: &str = "/var/lib/lab";
/// The port on which a guest runs scripts.
const SHELL_PORT: u16 = 99;
/// Follows a script's output, and is followed by its exit status.
const END_OF_OUTPUT: &str = "\n@exit ";
/// The files behind `/dev/ubdb` and `/dev/ubdc`.
const DATA_DISKS: [&str; 2] = ["first", "second"];
/// Like a partition that ends with its disk, this is no multiple of 4 KiB.
const DATA_DISK_BYTES: u64 = (32 << 30) + 3584;
const STORAGE_PACKAGES: [&str; 4] = ["drbd-utils", "libaio1", "libdevmapper-event1.02.1", "lvm2"];

/// Restarts the daemon after a crash, like its unit. A host that is no node runs none.
const DAEMON: &str = r#"grep -q "name: $(uname -n)$" /etc/corosync/corosync.conf || exit
export PCMK_logfacility=none
until systole daemon; do
    [ $? != 100 ] || break
    sleep 1
done"#;

/// How the servers are set up.
#[derive(Default)]
pub struct ServerOptions {
    /// Unpacked packages to install, besides DRBD and LVM.
    pub packages: Vec<&'static str>,
    /// The directory with Systole's unpacked package, to install instead of the bare program.
    pub own_package: Option<PathBuf>,
    /// Another program than the one under test, for the link `/usr/sbin/systole`.
    pub program: Option<PathBuf>,
    /// Additions to the kernel's command line.
    pub arguments: String,
}

/// A cluster of servers. Each has the empty disks `/dev/ubdb` and `/dev/ubdc`.
pub struct Servers {
    cluster: Cluster,
    /// Holds what the servers are installed from.
    images: tempfile::TempDir,
}

impl Deref for Servers {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl Servers {
    /// The time limit for a script or a wait. Starting a program takes a hundred times longer in a guest.
    pub const TIME_LIMIT: Duration = Duration::from_secs(600);

    /// A lab for `count` nodes. Its timers outlast the stalls of a guest on a busy machine.
    pub fn lab(name: &str, count: usize) -> LabBuilder {
        Servers::lab_of(name, count, &systole())
    }

    /// Like `lab`, with the built-in agents of the program at this path.
    pub fn lab_of(name: &str, count: usize, program: &Path) -> LabBuilder {
        let totem = "    token: 10000\n    heartbeat_interval: 500\n    heartbeat_suspect: 3000\n    heartbeat_suspect_max: 3000\n    heartbeat_confirm: 2000\n";
        Lab::cluster_of(name, count, totem, program).guest_kernel(Kernel::Fast)
    }

    /// Guests that were installed in another way, from the files in `images`. They must serve a shell on port 99.
    pub(crate) fn of(cluster: Cluster, images: tempfile::TempDir) -> Servers {
        Servers { cluster, images }
    }

    /// Starts the nodes as a cluster with a fence device for each.
    pub fn start(lab: LabBuilder, options: &ServerOptions) -> anyhow::Result<Servers> {
        let servers = Servers::build(lab, options)?;
        servers.power_on_nodes()?;
        servers.wait_members();
        for node in servers.nodes() {
            servers.add_fence_device(node);
        }
        // The test decides when a lost node returns.
        servers.run(
            "node1",
            "systole property set stonith-action=off; systole resource op defaults timeout=120s",
        );
        Ok(servers)
    }

    /// Installs the servers, and leaves them off.
    pub fn build(lab: LabBuilder, options: &ServerOptions) -> anyhow::Result<Servers> {
        let images = tempfile::tempdir()?;
        let packages = STORAGE_PACKAGES.iter().chain(&options.packages);
        let installed = Command::new("sh")
            .args(["-c", include_str!("../guests/install.sh"), "install.sh"])
            .arg(images.path().join("root"))
            .arg(options.program.clone().unwrap_or_else(systole))
            .args(packages.map(|package| Path::new(UNPACKED).join(package)))
            .args(&options.own_package)
            .envs(lab.is_on_corosync.then_some(("ON_COROSYNC", "yes")))
            .output()?;
        ensure!(installed.status.success(), "the root disk cannot be created: {installed:?}");

        // A server has its own PATH, without the lab's wrapper.
        let daemon = if lab.is_on_corosync {
            let start = format!("sh {DIRECTORY}/start-corosync && systole daemon --on-corosync");
            DAEMON.replace("systole daemon", &start)
        } else {
            DAEMON.to_owned()
        };
        let lab = lab
            .content(format!("{DIRECTORY}/start-corosync"), crate::START_COROSYNC)
            .content(format!("{DIRECTORY}/server.sh"), include_str!("../guests/server.sh"))
            .content(format!("{DIRECTORY}/ledger.py"), include_str!("../guests/ledger.py"))
            .content(format!("{DIRECTORY}/daemon"), daemon);
        let [first, second] = DATA_DISKS;
        let arguments = format!(
            "mem=1024M ubd0={DIRECTORY}/root ubd1={DIRECTORY}/{first} ubd2={DIRECTORY}/{second} {}",
            options.arguments
        );
        let guests = Guests::build(lab, &format!("exec sh {DIRECTORY}/server.sh"), &arguments)?;

        let servers = Servers { cluster: guests.cluster, images };
        for host in servers.names().iter().filter(|host| *host != CLIENT) {
            servers.reinstall(host)?;
        }
        Ok(servers)
    }

    /// Replaces all disks of a server that is off. It keeps `corosync.conf` and the key.
    pub fn reinstall(&self, host: &str) -> anyhow::Result<()> {
        let copied = Command::new("cp")
            .args(["--sparse=always", "--remove-destination"])
            .arg(self.images.path().join("root"))
            .arg(self.file(host, "root")?)
            .status()?;
        ensure!(copied.success(), "the root disk of {host} cannot be copied");

        for name in DATA_DISKS {
            let path = self.file(host, name)?;
            let _ = fs::remove_file(&path);
            File::create(path)?.set_len(DATA_DISK_BYTES)?;
        }
        Ok(())
    }

    fn file(&self, host: &str, name: &str) -> anyhow::Result<PathBuf> {
        Ok(self.disk(host, Path::new(DIRECTORY))?.join(name))
    }

    /// Creates the device for the BMC of a node.
    pub fn add_fence_device(&self, node: &str) {
        let ip = self.bmc_address(node).expect("a BMC");
        let create = format!(
            "systole stonith create fence-{node} fence_systole_ipmi ip={ip} username={BMC_USER} \
             password={BMC_PASSWORD} lanplus=1 cipher=3 pcmk_host_list={node} \
             op start timeout=120s op monitor interval=1h timeout=120s"
        );
        // On a busy machine, the agent may take too long to describe itself.
        self.until("the fence device is created", || self.try_run("node1", &create).is_ok());
    }

    /// Waits until all nodes are members.
    #[track_caller]
    pub fn wait_members(&self) {
        self.until("all nodes are members", || {
            self.nodes().iter().all(|node| {
                let listed = self.try_run(node, "crm_node -l").unwrap_or_default();
                listed.matches(" member").count() == self.nodes().len()
            })
        });
    }

    /// Waits until `condition` holds, and returns how long that took.
    #[track_caller]
    pub fn until(&self, what: &str, mut condition: impl FnMut() -> bool) -> Duration {
        let began = Instant::now();
        while !condition() {
            assert!(began.elapsed() < Self::TIME_LIMIT, "timed out: {what}\n{}", self.report());
            // Each question takes processor time from the guests.
            std::thread::sleep(Duration::from_secs(2));
        }
        began.elapsed()
    }

    /// The consoles, and what each node says about the cluster and DRBD.
    pub fn report(&self) -> String {
        let mut report = self.consoles();
        for node in self.nodes() {
            let state = self.try_run(node, "cat /proc/drbd || true; timeout 60 systole status");
            report += &format!("\n{node}: {}", state.unwrap_or_else(|error| error.to_string()));
        }
        report
    }

    /// Runs a script on a guest and returns its output. Panics if it fails.
    #[track_caller]
    pub fn run(&self, host: &str, script: &str) -> String {
        match self.try_run(host, script) {
            Ok(output) => output,
            Err(error) => panic!("{error:#}\n{}", self.report()),
        }
    }

    /// The JSON output of `systole WORDS`, whatever its exit status.
    pub fn query(&self, node: &str, words: &str) -> anyhow::Result<Value> {
        let output = self.try_run(node, &format!("systole --json {words} 2>/dev/null || true"))?;
        serde_json::from_str(&output).with_context(|| format!("systole {words}: {output}"))
    }

    /// Runs a script on a guest, up to its first failure. Returns its output if it succeeds.
    pub fn try_run(&self, host: &str, script: &str) -> anyhow::Result<String> {
        let power_changes = || {
            let events = self.power_log().events();
            events.iter().filter(|event| event.host == host).count()
        };
        let changes_before = power_changes();
        let began = Instant::now();

        let mut shell = self.connect(SocketAddr::new(self.address(host)?.into(), SHELL_PORT))?;
        shell.set_read_timeout(Some(Duration::from_secs(1)))?;
        let request =
            format!("(set -e\n{script}\n) </dev/null 2>&1; echo \"{END_OF_OUTPUT}$?\"; exit\n");
        shell.write_all(request.as_bytes())?;

        let mut received = Vec::new();
        loop {
            let text = String::from_utf8_lossy(&received);
            if text.ends_with('\n')
                && let Some((output, status)) = text.rsplit_once(END_OF_OUTPUT)
            {
                ensure!(status == "0\n", "{host}$ {script}\n{output}exit status {status}");
                return Ok(output.to_owned());
            }
            ensure!(power_changes() == changes_before, "{host} has lost power: {script}\n{text}");
            ensure!(began.elapsed() < Self::TIME_LIMIT, "{host} does not answer: {script}\n{text}");

            let mut buffer = [0; 4096];
            match shell.read(&mut buffer) {
                Ok(0) => bail!("the shell of {host} has ended: {script}\n{text}"),
                Ok(length) => received.extend(&buffer[..length]),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error).with_context(|| format!("{host}$ {script}")),
            }
        }
    }

    /// Connects from the lab's client.
    pub fn connect(&self, to: SocketAddr) -> anyhow::Result<TcpStream> {
        let connect = || TcpStream::connect_timeout(&to, Duration::from_secs(5));
        self.network(CLIENT)?.run(connect)?.with_context(|| format!("cannot connect to {to}"))
    }

    /// How often a host has lost power or was fenced.
    pub fn power_cuts(&self) -> usize {
        self.power_log().events().iter().filter(|event| !event.on).count()
    }
}
