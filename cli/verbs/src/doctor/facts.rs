//! Collects data about the machine.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, ToSocketAddrs, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use admin_base::agents::Agent;
use admin_base::dates::Date;
use admin_base::rules::{self, Finding, Input, Surroundings, Topic, Unasked};
use admin_bootstrap::firewall::{Firewall, Role};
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
    let (environment, refused) = match Environment::from_files(common_fs::read_optional) {
        Ok(environment) => (environment, None),
        Err(reason) => (Environment::default(), Some(unreadable(&reason))),
    };
    let disks = disks_named(environment.get("SBD_DEVICE").unwrap_or_default());
    let mut facts = Facts {
        refused: refused.into_iter().collect(),
        clock: (probes.clock)(),
        has_daemon,
        running: info.ok().map(|info| info.version),
        installed: probes.build,
        others: others(),
        on_corosync: is_on_corosync(),
        firewall: Firewall::blocking(Role::Node),
        watchdog: watchdog(&environment),
        disks: separate_paths(Path::new(SYS), disks),
        has_multipathd: succeeds("pidof", &["multipathd"]),
        space: DIRECTORIES
            .into_iter()
            .filter_map(|directory| Some((directory, free(directory)?)))
            .collect(),
        ..Facts::default()
    };
    let mut name = None;
    match read(conf) {
        Ok(config) => name = configured(&config, probes, &mut facts),
        Err(found) => facts.refused.extend(found),
    }
    match cib.or(Some(Path::new(CIB)).filter(|own| own.exists())).map(read_cib) {
        Some(Ok(cib)) => tried(cib, name.as_deref(), depth, &mut facts),
        Some(Err(reason)) => facts.refused.push(unreadable(&reason)),
        None => {}
    }
    facts
}

fn unreadable(reason: &dyn std::fmt::Display) -> Finding {
    error(format!("{reason:#}")).with_repair("fix this as root")
}

fn read(conf: &Path) -> Result<Config, Vec<Finding>> {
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
fn configured(config: &Config, probes: &Probes, facts: &mut Facts) -> Option<String> {
    if config.totem.encrypted {
        let key = config.totem.keyfile.as_deref().unwrap_or("/etc/corosync/authkey");
        facts.refused.extend((probes.key)(Path::new(key)).err().map(Finding::from));
    }
    if facts.watchdog.is_none() && !facts.on_corosync {
        facts.watchdog = config.watchdog.device.as_deref().and_then(inspect_watchdog);
    }
    let device = config.quorum.device.as_ref();
    facts.has_external_device = device.is_some_and(|d| d.is_external || facts.on_corosync);
    let is_free = !facts.has_daemon && facts.others.is_empty();
    match (probes.local)(config) {
        Ok(node) => {
            let node = node?;
            facts.links = links(config, &node, is_free);
            node.name
        }
        Err(obstacle) => {
            facts.refused.push(obstacle.into());
            None
        }
    }
}

/// The node's links. Ports are tested only if no cluster manager is running, since it would hold them.
fn links(config: &Config, node: &Node, is_free: bool) -> Vec<Link> {
    let interfaces = nix::ifaddrs::getifaddrs().into_iter().flatten();
    let ours: BTreeSet<IpAddr> = interfaces
        .filter_map(|interface| {
            let address = interface.address?;
            let v4 = address.as_sockaddr_in().map(|address| IpAddr::V4(address.ip()));
            v4.or_else(|| address.as_sockaddr_in6().map(|address| IpAddr::V6(address.ip())))
        })
        .collect();
    let link = |(number, address): (&u8, &String)| {
        let port = config.port(*number);
        let found = (address.as_str(), port).to_socket_addrs().into_iter().flatten();
        let chosen = membership_conf::choose_address(
            &Vec::from_iter(found),
            config.totem.ip_version.as_deref(),
        );
        let ips = Vec::from_iter(chosen.map(|address| address.ip()));
        let own = ips.iter().find(|ip| ours.contains(ip));
        let is_taken = |ip: &IpAddr| {
            let bound = UdpSocket::bind((*ip, port));
            bound.is_err_and(|error| error.kind() == std::io::ErrorKind::AddrInUse)
        };
        let taken = is_free && own.is_some_and(is_taken);
        let is_ours = own.is_some();
        Link { number: *number, address: address.clone(), ips, is_ours, port, taken }
    };
    node.addresses.iter().map(link).collect()
}

/// Tests the agents and fence devices that the cluster uses on node `name`.
fn tried(cib: Doc, name: Option<&str>, depth: Depth, facts: &mut Facts) {
    let schema = cib.root().attr("validate-with").map(str::to_owned);
    facts.newer_schema = schema.filter(|name| cib_schema::Schema::named(name).is_none());
    let now = Date::now().time();
    let devices = Configuration::from(cib_model::fencing_on(cib.root(), now, name)).devices;
    let lists = devices.values().filter_map(|device| device.params.get("devices"));
    let disks = lists.flat_map(|list| list.split([',', ';', ' '])).map(PathBuf::from);
    facts.disks.extend(separate_paths(Path::new(SYS), disks));
    let by_mpath = devices.values().any(|device| device.agent == "fence_mpath");
    facts.lacks_key = by_mpath && !has_key(Path::new("/etc"));
    facts.has_only_watchdogs =
        !devices.is_empty() && devices.values().all(|device| device.agent == WATCHDOG_AGENT);
    if depth == Depth::Host {
        return;
    }

    let surroundings = Surroundings { host: Some(PathBuf::from("/")), ..Surroundings::default() };
    facts.of_rules =
        Input::new(&cib, &Unasked, &surroundings).findings(|rule| rule.topic == Topic::Host);

    let model = Model::from_doc(&Arc::new(cib), now);
    // A node does not fence itself, and often cannot reach its own BMC.
    let uses = |device: &&Device| {
        name.is_none_or(|name| !device.banned.contains(name) && device.hosts() != [name])
    };
    // One resource for each agent.
    let mut used = BTreeMap::new();
    // A bundle without a resource inside has no agent of its own.
    for resource in
        rules::primitives(&model.resources).into_iter().filter(|resource| resource.agent.is_some())
    {
        let agent = Agent {
            class: resource.class.as_deref().unwrap_or_default().to_owned(),
            provider: resource.provider.as_deref().map(str::to_owned),
            name: resource.agent.as_deref().unwrap_or_default().to_owned(),
        };
        used.entry(agent).or_insert(resource);
    }
    // Run in parallel, as each check may be slow.
    std::thread::scope(|scope| {
        let look = |(agent, resource)| scope.spawn(move || unable(&agent, resource));
        let looks: Vec<_> = used.into_iter().map(look).collect();
        let ask = |device| scope.spawn(move || silent(device));
        let asked: Vec<_> = devices.values().filter(uses).map(ask).collect();
        let reasons = looks.into_iter().filter_map(|thread| thread.join().ok().flatten());
        facts.unable = reasons.collect();
        facts.silent =
            asked.into_iter().filter_map(|thread| thread.join().ok().flatten()).collect();
    });
}

/// Returns the resource and the reason if its agent reports that it cannot run here.
fn unable(agent: &Agent, resource: &ResourceDef) -> Option<(String, String)> {
    let pairs = resource.params.0.iter().flat_map(|block| &block.pairs);
    let params: Vec<_> = pairs.map(|p| (p.name.to_string(), p.value.to_string())).collect();
    let reason = match agent.is_installed() {
        true => agent.lacks(&params)?,
        false => format!("the agent {agent} is not installed; {}", agent.remedy(None).text),
    };
    Some((resource.id.to_string(), reason))
}

/// Returns the device and the reason if it does not respond.
fn silent(device: &Device) -> Option<(String, String)> {
    Some((device.id.clone(), admin_base::devices::answers(device, DEVICE_TEST_TIMEOUT).err()?))
}

/// Whether a command succeeds. The service that it queries may hang.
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
        // An upgrade or a removal of its package does not end a program.
        let name = name.trim_end_matches(" (deleted)");
        if programs.contains(&name) && !is_in_container(pid) {
            found.insert(name.to_owned());
        }
    }
    found.into_iter().collect()
}

/// A cluster manager with its own processes and network belongs to another host, as far as this one is concerned.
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
    let name = Path::new(device).file_name()?.to_str()?;
    // The first watchdog has two device names.
    let number = if name == "watchdog" { "watchdog0" } else { name };
    let nowayout = std::fs::read_to_string(format!("/sys/class/watchdog/{number}/nowayout"));
    (device != "/dev/null").then(|| Watchdog {
        device: device.to_owned(),
        exists: Path::new(device).exists(),
        nowayout: nowayout.is_ok_and(|text| text.trim() == "1"),
    })
}

/// Free space in MiB.
fn free(directory: &str) -> Option<u64> {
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
