//! Collects the [`Facts`] about this machine from its files, its processes, `corosync.conf` and the CIB.
//!
//! Nothing here fails: a file that the daemon would refuse becomes a finding, and other unknown values stay empty.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, ToSocketAddrs, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use admin_base::agents::Agent;
use admin_base::dates::Date;
use admin_base::rules::{self, Finding, Input, Surroundings, Topic, Unasked};
use admin_ops::fence::watchdog::is_on_corosync;
use cib_model::{Model, ResourceDef, WATCHDOG_AGENT};
use cib_xml::Doc;
use common_text::command;
use crm_fencer::{Configuration, Device};
use crm_service::Remedy;
use crm_settings::environment::Environment;
use fence_agents_sbd::disks_named;
use membership_conf::{Config, Node};

use super::multipath::{has_key, separate_paths};
use super::{Facts, Link, Probes, Watchdog, error};
use crate::cib::read_cib;
use crate::session::Session;

/// This node's CIB.
const CIB: &str = "/var/lib/pacemaker/cib/cib.xml";
/// Programs that must not run alongside the daemon.
const OTHERS: [&str; 4] = ["corosync", "corosync-qdevice", "pacemakerd", "sbd"];
/// Directories that the daemon writes to.
const DIRECTORIES: [&str; 2] = ["/var/lib", "/var/log"];
/// The sysfs mount point.
const SYS: &str = "/sys";
/// Timeout for a fence device test.
const DEVICE_TEST_TIMEOUT: Duration = Duration::from_secs(30);

/// How much is examined.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Depth {
    Host,
    /// Also runs the rules about the host, and calls the agents of resources and fence devices, which may take
    /// minutes.
    Agents,
}

pub(super) fn gather(conf: &Path, cib: Option<&Path>, depth: Depth, probes: &Probes) -> Facts {
    let session = Session::connect(false);
    let has_daemon = session.is_ok();
    // May fail for lack of permission, or because the daemon has a different version.
    let info = session.and_then(|mut session| session.info());

    let mut startup_errors = Vec::new();
    let environment = match Environment::from_files(common_fs::read_optional) {
        Ok(environment) => environment,
        Err(reason) => {
            startup_errors.push(unreadable(&reason));
            Environment::default()
        }
    };

    let disks = disks_named(environment.get("SBD_DEVICE").unwrap_or_default());
    let mut facts = Facts {
        startup_errors,
        clock: (probes.clock)(),
        has_daemon,
        running: info.ok().map(|info| info.version),
        installed: probes.build,
        others: others(),
        on_corosync: is_on_corosync(),
        watchdog: if (probes.is_container)() { None } else { watchdog(&environment) },
        disks: separate_paths(Path::new(SYS), disks),
        has_multipathd: succeeds("pidof", &["multipathd"]),
        space: DIRECTORIES
            .into_iter()
            .filter_map(|directory| Some((directory, free_mib(directory)?)))
            .collect(),
        ..Facts::default()
    };

    let mut node_name = None;
    match read_config(conf) {
        Ok(config) => node_name = inspect_config(&config, probes, &mut facts),
        Err(findings) => facts.startup_errors.extend(findings),
    }

    // A node that has never been a member has no CIB of its own.
    let local_cib = Some(Path::new(CIB)).filter(|path| path.exists());
    if let Some(path) = cib.or(local_cib) {
        match read_cib(path) {
            Ok(cib) => inspect_cib(cib, node_name.as_deref(), depth, &mut facts),
            Err(reason) => facts.startup_errors.push(unreadable(&reason)),
        }
    }
    facts
}

fn unreadable(reason: &dyn std::fmt::Display) -> Finding {
    error(format!("{reason:#}")).with_repair("fix this as root")
}

fn read_config(conf: &Path) -> Result<Config, Vec<Finding>> {
    let text = match common_fs::read(conf) {
        Ok(text) => text,
        Err(reason) if reason.is_missing() => {
            let setup = command!("systole cluster setup");
            let remedy =
                Remedy::repair(format!("run {setup} or 'systole cluster join'")).naming(&setup);
            return Err(vec![error(reason.to_string()).with_remedy(remedy)]);
        }
        Err(reason) => return Err(vec![unreadable(&reason)]),
    };

    membership_conf::parse_named(&conf.display().to_string(), &text).map_err(|errors| {
        errors
            .0
            .iter()
            .map(|one| error(one.to_string()).with_repair("correct corosync.conf"))
            .collect()
    })
}

/// Checks this host's entry in the configuration. Returns the node name.
fn inspect_config(config: &Config, probes: &Probes, facts: &mut Facts) -> Option<String> {
    if config.totem.encrypted {
        let key = config.totem.keyfile.as_deref().unwrap_or("/etc/corosync/authkey");
        if let Err(obstacle) = (probes.key)(Path::new(key)) {
            facts.startup_errors.push(obstacle.into());
        }
    }

    if facts.watchdog.is_none() && !facts.on_corosync && !(probes.is_container)() {
        facts.watchdog = config.watchdog.device.as_deref().and_then(inspect_watchdog);
    }
    let device = config.quorum.device.as_ref();
    facts.has_external_device = device.is_some_and(|d| d.is_external || facts.on_corosync);

    // A running cluster manager would hold the ports itself.
    let tests_ports = !facts.has_daemon && facts.others.is_empty();
    match (probes.local)(config) {
        Ok(node) => {
            let node = node?;
            facts.links = links(config, &node, tests_ports);
            node.name
        }
        Err(obstacle) => {
            facts.startup_errors.push(obstacle.into());
            None
        }
    }
}

/// Resolves the node's address on each link. With `tests_ports`, also checks whether the link's port is free.
fn links(config: &Config, node: &Node, tests_ports: bool) -> Vec<Link> {
    let local_ips = local_ips();

    let mut links = Vec::new();
    for (&number, address) in &node.addresses {
        let port = config.port(number);
        let resolved = (address.as_str(), port).to_socket_addrs().into_iter().flatten();
        let chosen = membership_conf::choose_address(
            &Vec::from_iter(resolved),
            config.totem.ip_version.as_deref(),
        );
        let ips = Vec::from_iter(chosen.map(|address| address.ip()));

        let local_ip = ips.iter().copied().find(|ip| local_ips.contains(ip));
        let is_local = local_ip.is_some();
        let is_port_taken = tests_ports && local_ip.is_some_and(|ip| is_udp_port_taken(ip, port));
        links.push(Link { number, address: address.clone(), ips, is_local, port, is_port_taken });
    }
    links
}

/// The addresses of this host's interfaces.
fn local_ips() -> BTreeSet<IpAddr> {
    let mut ips = BTreeSet::new();
    for interface in nix::ifaddrs::getifaddrs().into_iter().flatten() {
        let Some(address) = interface.address else { continue };
        if let Some(v4) = address.as_sockaddr_in() {
            ips.insert(IpAddr::V4(v4.ip()));
        } else if let Some(v6) = address.as_sockaddr_in6() {
            ips.insert(IpAddr::V6(v6.ip()));
        }
    }
    ips
}

fn is_udp_port_taken(ip: IpAddr, port: u16) -> bool {
    UdpSocket::bind((ip, port)).is_err_and(|error| error.kind() == std::io::ErrorKind::AddrInUse)
}

/// Collects the facts that depend on the CIB, for the node `name`. Only [`Depth::Agents`] runs any agents.
fn inspect_cib(cib: Doc, name: Option<&str>, depth: Depth, facts: &mut Facts) {
    let schema = cib.root().attr("validate-with").map(str::to_owned);
    facts.newer_schema = schema.filter(|name| cib_schema::Schema::named(name).is_none());

    let now = Date::now().time();
    let devices = Configuration::from(cib_model::fencing_on(cib.root(), now, name)).devices;
    let lists = devices.values().filter_map(|device| device.params.get("devices"));
    let disks = lists.flat_map(|list| list.split([',', ';', ' '])).map(PathBuf::from);
    facts.disks.extend(separate_paths(Path::new(SYS), disks));

    let uses_fence_mpath = devices.values().any(|device| device.agent == "fence_mpath");
    facts.lacks_reservation_key = uses_fence_mpath && !has_key(Path::new("/etc"));
    facts.has_only_watchdogs =
        !devices.is_empty() && devices.values().all(|device| device.agent == WATCHDOG_AGENT);
    if depth == Depth::Host {
        return;
    }

    let surroundings = Surroundings { host: Some(PathBuf::from("/")), ..Surroundings::default() };
    facts.rule_findings =
        Input::new(&cib, &Unasked, &surroundings).findings(|rule| rule.topic == Topic::Host);

    let model = Model::from_doc(&Arc::new(cib), now);
    let resources = one_resource_per_agent(&model);
    // A node does not fence itself, and often cannot reach its own BMC.
    let is_used_here = |device: &&Device| {
        name.is_none_or(|name| !device.banned.contains(name) && device.hosts() != [name])
    };

    // Run in parallel, as each check may be slow.
    std::thread::scope(|scope| {
        let mut resource_checks = Vec::new();
        for (agent, resource) in resources {
            resource_checks.push(scope.spawn(move || check_resource(&agent, resource)));
        }
        let mut device_checks = Vec::new();
        for device in devices.values().filter(is_used_here) {
            device_checks.push(scope.spawn(move || check_device(device)));
        }

        for check in resource_checks {
            facts.unrunnable_resources.extend(check.join().ok().flatten());
        }
        for check in device_checks {
            facts.unresponsive_devices.extend(check.join().ok().flatten());
        }
    });
}

/// The first resource that uses each agent.
fn one_resource_per_agent(model: &Model) -> BTreeMap<Agent, &ResourceDef> {
    let mut resources = BTreeMap::new();
    for resource in rules::primitives(&model.resources) {
        // A bundle without a resource inside has no agent of its own.
        let Some(name) = resource.agent.as_deref() else { continue };
        let agent = Agent {
            class: resource.class.as_deref().unwrap_or_default().to_owned(),
            provider: resource.provider.as_deref().map(str::to_owned),
            name: name.to_owned(),
        };
        resources.entry(agent).or_insert(resource);
    }
    resources
}

/// Returns the resource and the reason if its agent reports that it cannot run here.
fn check_resource(agent: &Agent, resource: &ResourceDef) -> Option<(String, String)> {
    let pairs = resource.params.0.iter().flat_map(|block| &block.pairs);
    let params: Vec<_> = pairs.map(|p| (p.name.to_string(), p.value.to_string())).collect();
    let reason = if agent.is_installed() {
        agent.lacks(&params)?
    } else {
        format!("the agent {agent} is not installed; {}", agent.remedy(None).text)
    };
    Some((resource.id.to_string(), reason))
}

/// Returns the device and the reason if it does not respond.
fn check_device(device: &Device) -> Option<(String, String)> {
    match admin_base::devices::answers(device, DEVICE_TEST_TIMEOUT) {
        Ok(_) => None,
        Err(reason) => Some((device.id.clone(), reason)),
    }
}

/// Whether a command succeeds within 10 s. It needs a timeout because the service that it queries may hang.
fn succeeds(program: &str, words: &[&str]) -> bool {
    let mut command = Command::new("timeout");
    command.args(["10", program]).args(words).stdin(Stdio::null());
    let status = command.stdout(Stdio::null()).stderr(Stdio::null()).status();
    status.is_ok_and(|status| status.success())
}

/// Running processes of another cluster manager.
pub(crate) fn others() -> Vec<String> {
    running(&OTHERS)
}

/// Those of the programs that have a process outside of containers.
pub(crate) fn running(programs: &[&str]) -> Vec<String> {
    let mut found = BTreeSet::new();
    for pid in common_fs::processes::ids().unwrap_or_default() {
        let Ok(file) = std::fs::read_link(format!("/proc/{pid}/exe")) else { continue };
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        // A program keeps running after its package was upgraded or removed, and the kernel then adds this suffix.
        let name = name.trim_end_matches(" (deleted)");
        if programs.contains(&name) && !is_in_container(pid) {
            found.insert(name.to_owned());
        }
    }
    found.into_iter().collect()
}

/// Whether a process has its own PID and network namespaces. A cluster manager in those does not conflict with the
/// daemon.
fn is_in_container(pid: i32) -> bool {
    ["pid", "net"].into_iter().all(|kind| {
        let theirs = std::fs::read_link(format!("/proc/{pid}/ns/{kind}"));
        let ours = std::fs::read_link(format!("/proc/self/ns/{kind}"));
        matches!((theirs, ours), (Ok(theirs), Ok(ours)) if theirs != ours)
    })
}

/// The watchdog configured for SBD.
fn watchdog(environment: &Environment) -> Option<Watchdog> {
    if !succeeds("systemctl", &["is-enabled", "sbd.service"]) {
        return None;
    }
    let default = environment.get("SBD_DEVICE").map(|_| "/dev/watchdog");
    inspect_watchdog(environment.get("SBD_WATCHDOG_DEV").or(default)?)
}

fn inspect_watchdog(device: &str) -> Option<Watchdog> {
    // SBD's value for no watchdog.
    if device == "/dev/null" {
        return None;
    }

    let name = Path::new(device).file_name()?.to_str()?;
    // The first watchdog has two device names.
    let number = if name == "watchdog" { "watchdog0" } else { name };
    let nowayout = std::fs::read_to_string(format!("/sys/class/watchdog/{number}/nowayout"));
    Some(Watchdog {
        device: device.to_owned(),
        exists: Path::new(device).exists(),
        nowayout: nowayout.is_ok_and(|text| text.trim() == "1"),
    })
}

/// Free space in MiB.
fn free_mib(directory: &str) -> Option<u64> {
    let state = nix::sys::statvfs::statvfs(directory).ok()?;
    Some(state.blocks_available() * state.fragment_size() / (1 << 20))
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    /// Whether a copy of the shell counts as running, once it has been started through `launcher` and has run `script`.
    fn is_found(name: &str, launcher: &str, script: &str) -> bool {
        let directory = tempfile::tempdir().unwrap();
        let start =
            format!("cp /bin/sh {name}; exec {launcher} ./{name} -c '{script}; echo; read line'");
        let mut shell = Command::new("sh");
        shell.args(["-ec", &start]).current_dir(directory.path());
        let mut child = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        child.stdout.take().unwrap().read_exact(&mut [0]).unwrap();

        let found = running(&[name]);
        child.wait().unwrap();
        found == [name]
    }

    #[test]
    fn a_program_whose_file_was_replaced_still_runs() {
        assert!(is_found("replaced-manager", "", "rm replaced-manager"));
    }

    #[test]
    #[ignore = "needs root"]
    fn a_program_in_a_container_does_not_count() {
        assert!(!is_found("contained-manager", "unshare --net --pid --fork", "true"));
    }
}
