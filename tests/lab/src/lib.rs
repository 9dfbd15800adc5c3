//! The lab: hosts, faults and clients for end-to-end tests.
//!
//! A [`Lab`] is a set of [`cli_hosts::Hosts`] (available through `Deref`) with additions for tests:
//! OpenIPMI's `ipmi_sim` as BMC, clients that record which host responds when, packet loss, and the files of
//! a cluster.
//!
//! Needs root and, depending on the features used, `ipmi_sim` (package openipmi) and `nft` (package
//! nftables). A missing tool is an error, never a skipped test.

mod arp;
mod boot;
mod certificates;
mod cluster;
mod control_group;
mod database;
mod delay;
mod faults;
mod guest;
mod guest_servers;
mod guests;
mod ipmi_sim;
mod libraries;
mod manual;
mod oddities;
mod on_corosync;
mod operate;
mod oracle;
mod pacemaker;
mod peers;
mod pgbouncer;
mod podman;
mod postgresql;
mod probe;
mod prometheus;
mod reboot;
mod redfish;
mod serve;
mod shared_disk;
mod shop;
mod site;
mod slow_replay;
mod systemd;
mod terminal;
mod users;
mod watch;
mod watchdogs;
mod web;
mod witness;
mod writers;

pub use certificates::Certificates;
pub use cli_hosts::{BmcBehavior, DiskFault, PowerReading};
pub use cluster::{ADD_SECOND_LINK, corosync_conf, systole};
pub use control_group::ControlGroup;
pub use database::Database;
pub use delay::DelayedCable;
pub use faults::{ClusterSoftware, Injected, NodeFault};
pub use guest::{Guest, ONE_NODE};
pub use guest_servers::{ServerOptions, Servers};
pub use guests::{Guests, Kernel};
pub use libraries::{calls_program, client_libraries, group_program, guarded_program};
pub use manual::{commands, section, without_packages};
pub use on_corosync::{START_COROSYNC, all_on_corosync};
pub use operate::{Answers, Cluster, Fencing, HttpWatch, TIME_LIMIT};
pub use oracle::{Daemons, Recorded};
pub use peers::{UNPACKED, libraries};
pub use pgbouncer::{PgBouncer, PooledClients};
pub use podman::{CONTAINERS, ControlGroups};
pub use postgresql::{Failover, Insert, Postgresql};
pub use probe::{ArpProbe, HttpProbe, Sample, TcpProbe};
pub use prometheus::Prometheus;
pub use reboot::REBOOTS;
pub use serve::Server;
pub use shared_disk::SharedDisk;
pub use shop::{Runtime, Shop};
pub use site::Site;
pub use slow_replay::SlowReplay;
pub use terminal::Terminal;
pub use users::PASSWORD;
pub use watch::{ArpWatch, Tenure};
pub use watchdogs::{Loss, Recovery, Watchdogs};
pub use writers::Writers;

use std::ffi::OsString;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use boot::BootGate;
use cli_hosts::{BmcSettings, Config, HostConfig, Hosts};
use fence_agents_ipmi::{CipherSuite, Secret};
use ipmi_sim::Simulator;

/// The host on which clients run.
pub const CLIENT: &str = "client";
/// User name of all BMCs.
pub const BMC_USER: &str = "ADMIN";
/// Password of all BMCs.
pub const BMC_PASSWORD: &str = "secret";

/// The BMCs of the hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bmc {
    None,
    /// The embedded BMC, with cipher suites 3 and 17.
    Embedded,
    /// OpenIPMI's `ipmi_sim`, with cipher suite 3.
    IpmiSim,
}

/// The configuration of a lab.
#[derive(Debug, Clone)]
pub struct LabBuilder {
    name: String,
    hosts: Vec<String>,
    /// Hosts with the same files that are not members of the cluster.
    outsiders: Vec<String>,
    command: Vec<OsString>,
    env: Vec<(OsString, OsString)>,
    persistent: Vec<PathBuf>,
    lossy: Vec<PathBuf>,
    files: Vec<(PathBuf, PathBuf)>,
    bmc: Bmc,
    bmc_behavior: BmcBehavior,
    /// Symlinks in a directory that comes first in the hosts' PATH: name and target.
    tools: Vec<(String, PathBuf)>,
    /// Files on each host's disk: path, content, and whether they are world-readable.
    contents: Vec<(PathBuf, Vec<u8>, bool)>,
    /// Links on each host's disk.
    links: Vec<(PathBuf, PathBuf)>,
    /// Whether the hosts run systemd as PID 1.
    systemd: bool,
    is_on_corosync: bool,
}

impl LabBuilder {
    /// The command that each host starts when it is powered on.
    pub fn command<S: Into<OsString>>(mut self, words: impl IntoIterator<Item = S>) -> Self {
        self.command = words.into_iter().map(Into::into).collect();
        self
    }

    /// Adds a host that is set up like a node but not listed in `corosync.conf`, such as a remote node.
    pub fn outsider(mut self, name: &str) -> Self {
        self.outsiders.push(name.to_owned());
        self
    }

    /// Sets an environment variable on the hosts.
    pub fn env(mut self, name: &str, value: impl Into<OsString>) -> Self {
        self.env.retain(|(known, _)| known != name);
        self.env.push((name.into(), value.into()));
        self
    }

    /// Adds a per-host directory that survives power cycles.
    pub fn persistent(mut self, directory: impl Into<PathBuf>) -> Self {
        self.persistent.push(directory.into());
        self
    }

    /// Makes each of these persistent directories a file system that loses its unsynced writes in every power
    /// cut and fence.
    pub fn lossy(mut self, directories: &[&str]) -> Self {
        self.lossy.extend(directories.iter().map(PathBuf::from));
        self
    }

    /// Mounts a file of the machine over another one on all hosts.
    pub fn file(mut self, on_host: impl Into<PathBuf>, content: impl Into<PathBuf>) -> Self {
        self.files.push((on_host.into(), content.into()));
        self
    }

    /// Selects the BMCs; the default is the embedded one.
    pub fn bmc(mut self, bmc: Bmc) -> Self {
        self.bmc = bmc;
        self
    }

    /// Sets the timing and quirks of all BMCs; the default is [`BmcBehavior::REALISTIC`].
    pub fn bmc_behavior(mut self, behavior: BmcBehavior) -> Self {
        self.bmc_behavior = behavior;
        self
    }

    /// Adds a program to the hosts' PATH, ahead of the machine's programs.
    pub fn tool(mut self, name: &str, program: impl Into<PathBuf>) -> Self {
        self.tools.push((name.to_owned(), program.into()));
        self
    }

    /// Writes a file to each host's disk before it is first powered on. The path must be in a persistent
    /// directory.
    pub fn content(mut self, on_host: impl Into<PathBuf>, content: impl Into<Vec<u8>>) -> Self {
        self.contents.push((on_host.into(), content.into(), true));
        self
    }

    /// Like `content`, for a file that only root may read.
    pub fn secret(mut self, on_host: impl Into<PathBuf>, content: impl Into<Vec<u8>>) -> Self {
        self.contents.push((on_host.into(), content.into(), false));
        self
    }

    /// Creates a symlink in a persistent directory of each host.
    pub fn link(mut self, on_host: impl Into<PathBuf>, target: impl Into<PathBuf>) -> Self {
        self.links.push((on_host.into(), target.into()));
        self
    }

    /// Creates the lab, with the hosts powered off and the client on.
    pub fn build(mut self) -> anyhow::Result<Lab> {
        ensure!(nix::unistd::geteuid().is_root(), "the lab needs root");
        // The hosts would inherit the developer's login, and the records would name that person instead of root.
        let _ = std::fs::write("/proc/thread-self/loginuid", u32::MAX.to_string());
        for program in systemd::PROGRAMS.iter().filter(|_| self.systemd) {
            ensure!(Path::new(program).exists(), "{program} is missing (packages systemd, dbus)");
        }
        // No hyphen before the random part: crmsh takes "-S" in the path of a program for an option.
        let directory =
            tempfile::Builder::new().prefix(&format!("lab-{}_", self.name)).tempdir()?;
        if self.is_on_corosync {
            self = self.switch_to_corosync(directory.path())?;
        }
        let tools = directory.path().join("tools");
        std::fs::create_dir(&tools)?;
        for (name, program) in &self.tools {
            std::os::unix::fs::symlink(program, tools.join(name))?;
        }
        let requests = boot::install(directory.path(), &tools)?;
        let path = std::env::var_os("PATH").unwrap_or_else(|| "/usr/sbin:/usr/bin:/bin".into());
        let path =
            std::env::join_paths([tools.clone()].into_iter().chain(std::env::split_paths(&path)))?;
        let mut env = vec![("PATH".into(), path), ("HOME".into(), "/root".into())];
        // Agents find the tools here.
        env.push(("HA_SBIN_DIR".into(), tools.into_os_string()));
        env.extend(self.env.iter().cloned());
        let groups = self.systemd.then(|| systemd::ControlGroups::new(directory.path()));
        env.extend(groups.as_ref().map(systemd::ControlGroups::env));
        let work = directory.path().join("hosts");
        let mut files = self.files.clone();
        // The names of all hosts and BMCs.
        files.push(("/etc/hosts".into(), work.join("hosts")));
        let host = |name: &String| HostConfig {
            name: name.clone(),
            command: oddities::before(&self.command),
            command_is_init: self.systemd,
            env: env.clone(),
            persistent: self.persistent.clone(),
            lossy: self.lossy.clone(),
            files: files.clone(),
            has_bmc: true,
        };
        let names: Vec<String> = self.hosts.iter().chain(&self.outsiders).cloned().collect();
        let mut hosts: Vec<HostConfig> = names.iter().map(host).collect();
        let mut client = HostConfig::new(CLIENT, &[]);
        client.env = env.clone();
        client.files.clone_from(&files);
        client.has_bmc = false;
        hosts.push(client);
        let bmc = (self.bmc == Bmc::Embedded).then(|| BmcSettings {
            user: BMC_USER.into(),
            password: Secret::new(BMC_PASSWORD),
            suites: vec![CipherSuite::Suite3, CipherSuite::Suite17],
        });
        let hosts = Arc::new(Hosts::new(Config { work, hosts, bmc })?);
        let mut lab = Lab {
            simulators: Vec::new(),
            _gate: BootGate::start(&hosts, &self.hosts, requests)?,
            hosts,
            nodes: self.hosts.clone(),
            directory: Some(directory),
            _groups: groups,
        };
        for name in &names {
            self.fill_disk(&lab, name)?;
            lab.set_bmc_behavior(name, self.bmc_behavior)?;
            if self.bmc == Bmc::IpmiSim {
                lab.simulators.push(Simulator::start(&lab.hosts, name)?);
            }
        }
        lab.simulators.iter().try_for_each(|simulator| simulator.wait_until_ready(&lab.hosts))?;
        lab.power_on(CLIENT)?;
        Ok(lab)
    }

    fn fill_disk(&self, lab: &Lab, name: &str) -> anyhow::Result<()> {
        use std::os::unix::fs::PermissionsExt;
        for (path, content, readable) in &self.contents {
            let path = self.on_disk(lab, name, path)?;
            std::fs::write(&path, content)?;
            let mode = if *readable { 0o644 } else { 0o600 };
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode))?;
        }
        for (path, target) in &self.links {
            std::os::unix::fs::symlink(target, self.on_disk(lab, name, path)?)?;
        }
        Ok(())
    }

    fn on_disk(&self, lab: &Lab, name: &str, path: &Path) -> anyhow::Result<PathBuf> {
        let kept = self.persistent.iter().any(|directory| path.starts_with(directory));
        ensure!(kept, "{} is in no persistent directory", path.display());
        let path = lab.disk(name, path)?;
        let directory = path.parent().context("a path with a directory")?;
        std::fs::create_dir_all(directory)?;
        Ok(path)
    }
}

/// Hosts, BMCs and a client, which are stopped on drop. If the test failed, the lab's directory is kept.
pub struct Lab {
    simulators: Vec<Simulator>,
    _gate: BootGate,
    hosts: Arc<Hosts>,
    nodes: Vec<String>,
    directory: Option<tempfile::TempDir>,
    // Removed after the hosts have exited.
    _groups: Option<systemd::ControlGroups>,
}

impl Deref for Lab {
    type Target = Hosts;

    fn deref(&self) -> &Hosts {
        &self.hosts
    }
}

impl Lab {
    /// A lab with `count` hosts named `node1`, `node2`... that run nothing.
    pub fn builder(name: &str, count: usize) -> LabBuilder {
        LabBuilder {
            name: name.to_owned(),
            hosts: (1..=count).map(|number| format!("node{number}")).collect(),
            outsiders: Vec::new(),
            command: Vec::new(),
            env: Vec::new(),
            persistent: Vec::new(),
            lossy: Vec::new(),
            files: Vec::new(),
            bmc: Bmc::Embedded,
            bmc_behavior: BmcBehavior::REALISTIC,
            tools: Vec::new(),
            contents: Vec::new(),
            links: Vec::new(),
            systemd: false,
            is_on_corosync: all_on_corosync(),
        }
    }

    /// Names of the cluster's hosts, without the client.
    pub fn nodes(&self) -> &[String] {
        &self.nodes
    }

    /// Powers the cluster's hosts on.
    pub fn power_on_nodes(&self) -> anyhow::Result<()> {
        Ok(self.nodes.iter().try_for_each(|name| self.power_on(name))?)
    }

    /// Waits until the condition holds and returns how long that took.
    ///
    /// # Panics
    /// After the timeout, with the end of each host's console.
    #[track_caller]
    pub fn wait_until(
        &self,
        timeout: Duration,
        what: &str,
        mut condition: impl FnMut() -> bool,
    ) -> Duration {
        let began = Instant::now();
        while !condition() {
            if began.elapsed() >= timeout {
                panic!("not within {timeout:?}: {what}\n{}", self.consoles());
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        began.elapsed()
    }

    fn console(&self, host: &str) -> String {
        let path = self.directory(host).map(|directory| directory.join("console.log"));
        let console = path.map(|path| std::fs::read(path).unwrap_or_default());
        String::from_utf8_lossy(&console.unwrap_or_default()).into_owned()
    }

    /// The full console output of the cluster's hosts, for tests that search it.
    pub fn whole_consoles(&self) -> String {
        self.nodes.iter().map(|name| self.console(name)).collect()
    }

    /// The last lines of each host's console.
    pub fn consoles(&self) -> String {
        const LINES: usize = 40;
        let mut text = String::new();
        for name in &self.nodes {
            text.push_str(&format!("---- console of {name}\n"));
            let console = self.console(name);
            let lines: Vec<&str> = console.lines().collect();
            for line in &lines[lines.len().saturating_sub(LINES)..] {
                text.push_str(line);
                text.push('\n');
            }
        }
        text
    }

    /// Runs a shell script on a host and returns its output; an error unless it exits with 0.
    pub fn sh(&self, host: &str, script: &str) -> anyhow::Result<String> {
        let output = self.exec(host, &["sh", "-c", script], Duration::from_secs(60))?;
        ensure!(output.success(), "{script} on {host}: {:?} {}", output.code(), output.stderr);
        Ok(output.stdout)
    }

    /// Starts a server on `port` that responds with the host's name until it is dropped.
    pub fn serve(&self, host: &str, port: u16) -> anyhow::Result<Server> {
        Server::start(&self.hosts, host, port)
    }

    /// Repeatedly sends ARP requests for an address from the client.
    pub fn arp_probe(&self, address: Ipv4Addr, interval: Duration) -> anyhow::Result<ArpProbe> {
        ArpProbe::start(&self.hosts, address, interval)
    }

    /// Continuously sends ARP requests for an address from the client, and records all replies.
    pub fn arp_watch(&self, address: Ipv4Addr, interval: Duration) -> anyhow::Result<ArpWatch> {
        ArpWatch::start(&self.hosts, address, interval)
    }

    /// Repeatedly connects from the client and reads the response.
    pub fn tcp_probe(&self, to: SocketAddr, interval: Duration) -> anyhow::Result<TcpProbe> {
        TcpProbe::start(&self.hosts, to, interval)
    }

    /// The host with this hardware address.
    pub fn host_of_mac(&self, mac: [u8; 6]) -> Option<&str> {
        let names = self.names().iter();
        names.map(String::as_str).find(|name| self.mac(name).is_ok_and(|known| known == mac))
    }

    /// Drops this percentage of a host's packets in the cluster's network, in both directions.
    pub fn lose_packets(&self, host: &str, percent: u8) -> anyhow::Result<()> {
        ensure!(percent <= 100, "{percent} % is more than all");
        let rule = match percent {
            100 => "drop".to_owned(),
            _ => format!("numgen random mod 100 < {percent} drop"),
        };
        self.filter(
            host,
            &[("input", &format!("iif eth0 {rule}")), ("output", &format!("oif eth0 {rule}"))],
        )
    }

    /// Drops all packets from `from` to `to` on the cluster network, but not in the other direction.
    pub fn lose_one_way(&self, from: &str, to: &str) -> anyhow::Result<()> {
        let address = self.address(from)?;
        self.filter(to, &[("input", &format!("iif eth0 ip saddr {address} drop"))])
    }

    /// Drops the TCP packets between a host and `peers`. The ring uses UDP, and keeps working.
    pub fn lose_tcp(&self, host: &str, peers: &[&str]) -> anyhow::Result<()> {
        for peer in peers {
            let rule = format!("ip saddr {} ip protocol tcp drop", self.address(peer)?);
            self.filter(host, &[("input", &rule)])?;
        }
        Ok(())
    }

    /// Makes the switch drop the unicast packets between a node and the other nodes, for good. Clients and BMCs remain
    /// reachable, and it also works for guests.
    pub fn split_off(&self, node: &str) -> anyhow::Result<()> {
        let mac = |host: &str| -> anyhow::Result<String> {
            Ok(self.mac(host)?.map(|byte| format!("{byte:02x}")).join(":"))
        };
        let mut rules = String::new();
        for other in self.nodes.iter().filter(|other| *other != node) {
            let (own, other) = (mac(node)?, mac(other)?);
            rules.push_str(&format!("ether saddr {own} ether daddr {other} drop; "));
            rules.push_str(&format!("ether saddr {other} ether daddr {own} drop; "));
        }

        let table = format!(
            "table bridge lab {{ chain split {{ type filter hook forward priority 0; {rules}}}; }}"
        );
        self.filter_in_switch(&table)
    }

    /// Undoes [`Lab::split_off`].
    pub fn end_split(&self) -> anyhow::Result<()> {
        self.filter_in_switch("delete table bridge lab")
    }

    fn filter_in_switch(&self, command: &str) -> anyhow::Result<()> {
        let nft = || std::process::Command::new("nft").arg(command).output();
        let output = self.switch_network().run(nft)?.context("nft (package nftables)")?;
        ensure!(output.status.success(), "nft: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    /// Removes the packet loss rules of a host.
    pub fn lose_nothing(&self, host: &str) -> anyhow::Result<()> {
        self.sh(host, "nft delete table inet lab").map(drop)
    }

    fn filter(&self, host: &str, rules: &[(&str, &str)]) -> anyhow::Result<()> {
        let mut script = String::from("table inet lab {\n");
        for hook in ["input", "output"] {
            script.push_str(&format!("chain {hook} {{ type filter hook {hook} priority 0;\n"));
            for (_, rule) in rules.iter().filter(|(chain, _)| *chain == hook) {
                script.push_str(rule);
                script.push('\n');
            }
            script.push_str("}\n");
        }
        script.push_str("}\n");
        self.sh(host, &format!("nft -f - <<'END'\n{script}END"))
            .context("nft (package nftables) must be installed")
            .map(drop)
    }

    /// The options of a fence agent for a host's BMC, for its standard input.
    pub fn fence_options(&self, host: &str) -> anyhow::Result<String> {
        let ip = self.bmc_address(host)?;
        Ok(format!("ip={ip}\nusername={BMC_USER}\npassword={BMC_PASSWORD}\n"))
    }

    /// Suspends a host's `ipmi_sim`, so that its BMC hangs, or resumes it.
    pub fn freeze_ipmi_sim(&self, host: &str, frozen: bool) -> anyhow::Result<()> {
        match self.simulators.iter().find(|simulator| simulator.host() == host) {
            Some(simulator) => simulator.freeze(frozen),
            None => bail!("{host} has no ipmi_sim"),
        }
    }

    /// Makes a host's `ipmi_sim` acknowledge all commands without executing them.
    pub fn make_ipmi_sim_lie(&self, host: &str, lies: bool) -> anyhow::Result<()> {
        match self.simulators.iter().find(|simulator| simulator.host() == host) {
            Some(simulator) => {
                simulator.set_lying(lies);
                Ok(())
            }
            None => bail!("{host} has no ipmi_sim"),
        }
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        if std::thread::panicking()
            && let Some(directory) = self.directory.take()
        {
            eprintln!("the lab's directory is kept: {}", directory.keep().display());
        }
    }
}
