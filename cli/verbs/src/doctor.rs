//! `systole doctor`: checks whether this machine is ready to be a node.
//!
//! [`facts`] collects data about the machine; [`examine`] evaluates it without I/O.

mod facts;
mod multipath;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use admin_ops::fence::audit::Severity;
use admin_ops::shared::corosync_conf::CONF;
use common_text::{CommandLine, command};
use crm_service::{Class, Code, Finding, Problem, Remedy};
use membership_conf::{Config, Node};

use self::facts::Depth;
use crate::print_json;
pub(crate) use facts::{others, running};

/// Free space thresholds in MiB: for a warning, and below which the daemon may fail to start.
const SPACE_LOW: u64 = 500;
const SPACE_MIN: u64 = 20;

/// Files to check.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// The cluster's configuration
    #[arg(long, default_value = CONF)]
    config: PathBuf,
    /// The cluster's CIB, whose agents and fence devices are tested (default: the local CIB, if this node has
    /// been a member; run `systole cib show` on a member to get a copy)
    #[arg(long)]
    cib: Option<PathBuf>,
}

/// Checks supplied by the binary, some using daemon code.
pub struct Probes {
    /// The version of the binary, with the commit of a development build.
    pub build: &'static str,
    /// Whether the clock is synchronized, if known.
    pub clock: fn() -> Option<bool>,
    /// Whether this host is a container, in which the daemon uses no watchdog.
    pub is_container: fn() -> bool,
    /// Finds the configured node for this host.
    pub local: fn(&Config) -> Result<Option<Node>, Obstacle>,
    /// Validates a key file.
    pub key: fn(&Path) -> Result<(), Obstacle>,
}

/// Why the daemon would not start.
pub struct Obstacle {
    pub what: String,
    pub remedy: Option<String>,
    /// The command that is the whole remedy, if there is one.
    pub command: Option<CommandLine>,
}

impl From<Obstacle> for Finding {
    fn from(Obstacle { what, remedy, command }: Obstacle) -> Finding {
        let remedy = match command {
            Some(line) => Remedy::run("run", line.into()),
            None => Remedy::repair(remedy.as_deref().unwrap_or("fix this as root")),
        };
        error(what).with_remedy(remedy)
    }
}

/// Collected data about the machine. Unknown values are `None` or absent.
#[derive(Default)]
struct Facts {
    /// Whether the clock is synchronized.
    clock: Option<bool>,
    /// Errors in `corosync.conf`, the host's entry in it, or the key.
    startup_errors: Vec<Finding>,
    links: Vec<Link>,
    /// Whether the daemon is running.
    has_daemon: bool,
    /// The running daemon's version, if reported.
    running: Option<String>,
    /// The version of this program.
    installed: &'static str,
    /// Running processes of another cluster manager.
    others: Vec<String>,
    /// Whether Systole runs on top of the local Corosync.
    on_corosync: bool,
    /// Whether `corosync-qdevice` handles the witness.
    has_external_device: bool,
    /// Whether watchdogs are the only fence devices.
    has_only_watchdogs: bool,
    watchdog: Option<Watchdog>,
    /// The disks that fencing uses. The value is 0 for a multipath device, and otherwise the number of paths to the
    /// disk, of which the device is only one.
    disks: BTreeMap<PathBuf, usize>,
    has_multipathd: bool,
    /// Whether `fence_mpath` is used, and `multipath.conf` has no key for it.
    lacks_reservation_key: bool,
    /// Directories with their free space in MiB.
    space: Vec<(&'static str, u64)>,
    /// The schema of the CIB, if this release does not know it.
    newer_schema: Option<String>,
    /// Resources that cannot run here, each with the reason.
    unrunnable_resources: Vec<(String, String)>,
    /// Unresponsive fence devices, each with the reason.
    unresponsive_devices: Vec<(String, String)>,
    /// The findings of the rules that are about the host.
    rule_findings: Vec<Finding>,
}

/// A link of this node.
struct Link {
    number: u8,
    /// The configured address.
    address: String,
    /// The address as resolved on this host.
    ips: Vec<IpAddr>,
    /// Whether any of `ips` is local.
    is_local: bool,
    port: u16,
    /// Whether another program uses the port.
    is_port_taken: bool,
}

struct Watchdog {
    device: String,
    exists: bool,
    /// The watchdog cannot be disarmed.
    nowayout: bool,
}

/// A finding that keeps the host from working as a node.
fn error(what: impl Into<String>) -> Finding {
    Finding::new(Class::Impossible, what).with_code(Code::HostUnfit)
}

fn warning(what: impl Into<String>) -> Finding {
    Finding::new(Class::Doubtful, what).with_code(Code::HostProblem)
}

/// The findings about this host, for `systole check`. No rules or agents are run: `check` runs the rules itself, and
/// the running cluster tests the agents and fence devices.
pub(crate) fn problems(conf: &Path, probes: &Probes) -> Vec<Problem> {
    let found = examine(&facts::gather(conf, None, Depth::Host, probes));
    let problem = |finding: Finding| {
        Finding { what: format!("On this host, {}", finding.what), ..finding }.problem()
    };
    found.into_iter().map(problem).collect()
}

/// Prints the findings. Exit status: 0 for none, 1 if the node cannot work, 190 for warnings only.
pub fn run(args: &Args, json: bool, probes: &Probes) -> i32 {
    let found = examine(&facts::gather(&args.config, args.cib.as_deref(), Depth::Agents, probes));
    if json {
        let entry = |finding: &Finding| {
            let remedy = finding.remedy().text;
            serde_json::json!({ "severity": Severity::of(finding), "what": finding.what, "remedy": remedy })
        };
        print_json(&Vec::from_iter(found.iter().map(entry)));
    } else if found.is_empty() {
        outln!("This machine is ready to be a node.");
    } else {
        for finding in &found {
            outln!(
                "{}: {}\n  Remedy: {}",
                Severity::of(finding).label(),
                finding.what,
                finding.remedy().text
            );
        }
    }
    admin_base::print::exit_status(Severity::exit_status(found.iter().map(Severity::of)))
}

/// All findings, errors first.
fn examine(facts: &Facts) -> Vec<Finding> {
    let mut found = facts.startup_errors.clone();
    found.extend(other_managers(facts));
    found.extend(facts.links.iter().filter_map(link));
    found.extend(clock(facts));
    found.extend(fencing(facts));
    found.extend(software(facts));
    found.extend(facts.rule_findings.iter().cloned());

    found.sort_by_key(Severity::of);
    found
}

fn other_managers(facts: &Facts) -> impl Iterator<Item = Finding> {
    // The package systole-on-corosync needs Corosync.
    let is_needed = |name: &str| {
        (facts.on_corosync && name.starts_with("corosync"))
            || (facts.has_external_device && name == "corosync-qdevice")
    };
    facts.others.iter().filter(move |name| !is_needed(name)).map(|program| {
        error(format!("{program} is running and conflicts with Systole's daemon"))
            .with_repair("stop it, and remove its package or disable its unit")
    })
}

fn link(link: &Link) -> Option<Finding> {
    let Link { number, address, ips, is_local, port, is_port_taken } = link;
    let place = format!("ring{number}_addr {address}");
    if ips.is_empty() {
        let finding = error(format!("{place} cannot be resolved"));
        return Some(finding.with_repair("add it to /etc/hosts or to the DNS"));
    }
    if ips.iter().all(IpAddr::is_loopback) {
        let finding =
            error(format!("{place} is a loopback address, which other nodes cannot reach"));
        return Some(finding.with_repair(
            "use the address in the cluster's network, or map the name to that address in /etc/hosts",
        ));
    }
    if !is_local {
        let finding = error(format!("{place} is not an address of this host"));
        return Some(
            finding.with_repair("configure the network, or correct corosync.conf on all nodes"),
        );
    }

    if !is_port_taken {
        return None;
    }
    let list = command!("ss -lunp");
    let remedy =
        Remedy::repair(format!("stop that program ({list} shows it), or set another `mcastport`"));
    let finding = error(format!("another program uses UDP port {port} of {address}"));
    Some(finding.with_remedy(remedy.naming(&list)))
}

fn clock(facts: &Facts) -> Option<Finding> {
    match facts.clock {
        Some(true) => None,
        Some(false) => {
            let what = "the clock is not synchronized, so date-based rules and log timestamps differ between \
                        the nodes";
            let remedy =
                Remedy::run("install chrony, or run", command!("timedatectl set-ntp true").into());
            Some(warning(what).with_remedy(remedy))
        }
        None => {
            let finding = warning("cannot determine whether the clock is synchronized");
            Some(finding.with_repair("make sure that the clock is synchronized"))
        }
    }
}

fn fencing(facts: &Facts) -> Vec<Finding> {
    let mut found = Vec::from_iter(facts.watchdog.as_ref().and_then(watchdog));
    if facts.has_external_device && facts.has_only_watchdogs {
        let what = "watchdogs are the only fencing method, and are not used by a partition that needs the vote \
                    of corosync-qdevice: the lost node may also have that vote, so its resources are not \
                    recovered";
        found.push(warning(what).with_repair(
            "add a fence device, or let Systole connect to the witness: on its own ring, and without \
             'external: yes' in corosync.conf",
        ));
    }

    for (disk, paths) in &facts.disks {
        found.extend(disk_paths(disk, *paths, facts.has_multipathd));
    }
    if facts.lacks_reservation_key {
        let what = "fence_mpath cannot register this node with the disks: /etc/multipath.conf has no \
                    reservation_key";
        let lead = "add 'reservation_key 0xKEY' to its 'defaults' section, with this node's key from \
                    pcmk_host_map, and run";
        found.push(
            error(what)
                .with_remedy(Remedy::after_repair(lead, command!("multipathd reconfigure").into())),
        );
    }

    for (device, reason) in &facts.unresponsive_devices {
        let finding =
            error(format!("the fence device {device} does not respond: {reason}")).of(device);
        found.push(finding.with_repair("check its power, its network and its parameters"));
    }
    found
}

fn watchdog(Watchdog { device, exists, nowayout }: &Watchdog) -> Option<Finding> {
    if !exists {
        let load = command!("modprobe softdog");
        let remedy = Remedy::repair(format!(
            "load its driver, such as {load}, or correct SBD_WATCHDOG_DEV, or watchdog_device in corosync.conf. \
             If SBD is not meant to be used, disable sbd.service, which Debian's package enables"
        ));
        return Some(
            error(format!("the watchdog {device} does not exist"))
                .with_remedy(remedy.naming(&load)),
        );
    }

    if !nowayout {
        return None;
    }
    let what =
        format!("the watchdog {device} cannot be disarmed: stopping the daemon reboots the host");
    Some(warning(what).with_repair("load its driver with nowayout=0"))
}

/// Checks that fencing survives the failure of one path to a disk. `paths` is as in [`Facts::disks`].
fn disk_paths(disk: &Path, paths: usize, has_multipathd: bool) -> Option<Finding> {
    let disk = disk.display();
    let enable = command!("systemctl enable --now multipathd").into();
    if paths == 0 && !has_multipathd {
        let what =
            format!("multipathd is not running: a failed path to {disk} will not be restored");
        return Some(warning(what).with_remedy(Remedy::run("run", enable)));
    }

    if paths <= 1 {
        return None;
    }
    let remedy = if has_multipathd {
        let list = command!("multipath -ll");
        let text = format!(
            "use the /dev/mapper device that {list} shows instead. If it shows none, run 'multipath -a' for \
             the disk, then 'multipath -r', and check the 'blacklist' section of /etc/multipath.conf"
        );
        Remedy::repair(text).naming(&list)
    } else {
        Remedy::after_repair("install multipath-tools (device-mapper-multipath), and run", enable)
    };
    let what = format!(
        "{disk} is only one of {paths} paths to its disk: if this path fails, fencing loses access to the \
         disk"
    );
    Some(warning(what).with_remedy(remedy))
}

/// Checks the free space, the CIB's schema, the resources' files, and whether the daemon runs the installed release.
fn software(facts: &Facts) -> Vec<Finding> {
    let mut found = Vec::new();
    for (directory, free) in facts.space.iter().filter(|(_, free)| *free < SPACE_LOW) {
        let what = format!("{directory} has only {free} MiB of free space");
        let finding = if *free < SPACE_MIN { error(what) } else { warning(what) };
        found.push(finding.with_repair("free up disk space"));
    }

    if let Some(schema) = &facts.newer_schema {
        let finding =
            error(format!("the CIB uses the schema {schema}, which this release does not support"));
        found.push(finding.with_repair("install the same release as on the other nodes"));
    }
    for (resource, reason) in &facts.unrunnable_resources {
        found.push(warning(format!("{resource} cannot run here: {reason}")).of(resource).with_repair(
            "install the missing files. If they are on a shared disk that another node has mounted, no \
             action is needed",
        ));
    }

    if let Some(release) = facts.running.as_deref().filter(|release| *release != facts.installed) {
        let remedy = Remedy::run("run", command!("systemctl restart systole").into())
            .followed_by("; its resources move to other nodes first");
        found.push(
            warning(format!("the daemon is still running release {release}")).with_remedy(remedy),
        );
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fine() -> Facts {
        Facts { clock: Some(true), ..Facts::default() }
    }

    fn on(ip: &str) -> Link {
        let ips = vec![ip.parse().unwrap()];
        Link {
            number: 0,
            address: "a".into(),
            ips,
            is_local: true,
            port: 5405,
            is_port_taken: false,
        }
    }

    /// Severity and message of the only finding.
    fn only(facts: Facts) -> (Severity, String) {
        let mut found = examine(&facts);
        assert_eq!(found.len(), 1, "{found:?}");
        let finding = found.remove(0);
        assert!(finding.remedy.is_some());
        (Severity::of(&finding), finding.what)
    }

    #[test]
    fn a_machine_that_is_ready_has_no_findings() {
        let links = vec![on("192.0.2.1")];
        let installed = "0.2.0-dev+12345678";
        let running = Some(installed.to_owned());
        let space = vec![("/var", SPACE_LOW)];
        let watchdog = Watchdog { device: "w".into(), exists: true, nowayout: false };
        let watchdog = Some(watchdog);
        let facts = Facts { links, running, installed, space, watchdog, ..fine() };
        assert_eq!(examine(&facts), []);
    }

    #[test]
    fn corosync_qdevice_may_run_only_if_it_handles_the_witness() {
        let running = || Facts { others: vec!["corosync-qdevice".to_owned()], ..fine() };
        assert!(only(running()).1.contains("corosync-qdevice is running"));
        assert_eq!(examine(&Facts { has_external_device: true, ..running() }), []);
    }

    #[test]
    fn watchdogs_are_not_enough_with_corosync_qdevice() {
        let by_watchdogs = || Facts { has_only_watchdogs: true, ..fine() };
        assert_eq!(examine(&by_watchdogs()), []);
        let (severity, what) = only(Facts { has_external_device: true, ..by_watchdogs() });
        assert_eq!(severity, Severity::Warning);
        assert!(what.starts_with("watchdogs are the only fencing method"), "{what}");
    }

    #[test]
    fn address_must_be_reachable_by_peers() {
        let of = |link: Link| only(Facts { links: vec![link], ..fine() }).1;
        assert!(of(on("127.0.1.1")).contains("is a loopback address"));
        assert!(of(Link { ips: vec![], ..on("::1") }).contains("cannot be resolved"));
        assert!(of(Link { is_local: false, ..on("192.0.2.1") }).contains("not an address of"));
        assert!(of(Link { is_port_taken: true, ..on("192.0.2.1") }).contains("uses UDP port 5405"));
    }

    #[test]
    fn an_obstacle_of_the_daemon_is_a_critical_problem_with_its_command() {
        let command = Some(command!("chmod 0400 {}", "my key"));
        let obstacle = Obstacle { what: "the key is readable".to_owned(), remedy: None, command };
        let problem =
            examine(&Facts { startup_errors: vec![obstacle.into()], ..fine() })[0].problem();

        assert_eq!(problem.severity, crm_service::Severity::Critical);
        assert_eq!(problem.steps[0].command, ["chmod", "0400", "my key"]);
    }

    #[test]
    fn errors_are_listed_first() {
        let silent = vec![("bmc".to_owned(), "timeout".to_owned())];
        let found = examine(&Facts { clock: Some(false), unresponsive_devices: silent, ..fine() });
        let severities: Vec<Severity> = found.iter().map(Severity::of).collect();
        assert_eq!(severities, [Severity::Error, Severity::Warning]);
    }

    #[test]
    fn low_disk_space_warns_and_full_disk_fails() {
        let with = |free| only(Facts { space: vec![("/var", free)], ..fine() }).0;
        assert_eq!((with(SPACE_MIN), with(SPACE_MIN - 1)), (Severity::Warning, Severity::Error));
    }

    #[test]
    fn a_disk_with_several_paths_needs_multipathd() {
        let of = |paths, has_multipathd| {
            let disks = BTreeMap::from([(PathBuf::from("/dev/sdb"), paths)]);
            let found = examine(&Facts { disks, has_multipathd, ..fine() }).pop();
            found.map(|finding| finding.to_string())
        };
        assert_eq!([of(1, false), of(1, true), of(0, true)], [None, None, None]);
        assert!(of(0, false).unwrap().contains("a failed path to /dev/sdb"));
        let start = "/dev/sdb is only one of 2 paths to its disk: if this path fails, fencing loses access to the disk; ";
        assert!(of(2, false).unwrap().starts_with(&format!("{start}install multipath-tools")));
        assert!(of(2, true).unwrap().starts_with(&format!("{start}use the /dev/mapper device")));
    }

    #[test]
    fn fence_mpath_needs_a_key_in_multipath_conf() {
        let (severity, what) = only(Facts { lacks_reservation_key: true, ..fine() });
        assert_eq!(severity, Severity::Error);
        assert!(what.ends_with("has no reservation_key"), "{what}");
    }

    #[test]
    fn reports_daemon_of_previous_release() {
        let (severity, what) = only(Facts { running: Some("0.0.9".to_owned()), ..fine() });
        assert_eq!(severity, Severity::Warning);
        assert!(what.ends_with("release 0.0.9"), "{what}");
    }
}
