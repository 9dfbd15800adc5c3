//! `systole doctor`: checks whether this machine is ready to be a node.
//!
//! [`facts`] collects data about the machine; [`examine`] evaluates it without I/O.

mod facts;
mod multipath;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use admin_ops::settings::CONF;
use admin_ops::status::health::{Code, Problem};
use crm_api::exit;
use crm_fencer::Severity;
use membership_conf::{Config, Node};
use serde::Serialize;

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

/// Checks supplied by the binary, some using daemon code. Errors have the form `reason; remedy`.
pub struct Probes {
    /// The version of the binary, with the commit of a development build.
    pub build: &'static str,
    /// Whether the clock is synchronized, if known.
    pub clock: fn() -> Option<bool>,
    /// Finds the configured node for this host.
    pub local: fn(&Config) -> Result<Option<Node>, String>,
    /// Validates a key file.
    pub key: fn(&Path) -> Result<(), String>,
}

/// Collected data about the machine. Unknown values are `None` or absent.
#[derive(Default)]
struct Facts {
    /// Whether the clock is synchronized.
    clock: Option<bool>,
    /// Errors in `corosync.conf`, the host's entry in it, or the key.
    refused: Vec<String>,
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
    /// Whether firewalld allows traffic from the other nodes.
    firewall_allows: Option<bool>,
    watchdog: Option<Watchdog>,
    /// Fencing disks, each with its number of uncombined paths; 0 for a multipath device.
    disks: BTreeMap<PathBuf, usize>,
    has_multipathd: bool,
    /// Whether `fence_mpath` is used, and `multipath.conf` has no key for it.
    lacks_key: bool,
    /// Directories with their free space in MiB.
    space: Vec<(&'static str, u64)>,
    /// The schema of the CIB, if this release does not know it.
    newer_schema: Option<String>,
    /// Resources that cannot run here, each with the reason.
    unable: Vec<(String, String)>,
    /// Unresponsive fence devices, each with the reason.
    silent: Vec<(String, String)>,
}

/// A link of this node.
struct Link {
    number: u8,
    /// The configured address.
    address: String,
    /// The address as resolved on this host.
    ips: Vec<IpAddr>,
    /// Whether any of `ips` is local.
    is_ours: bool,
    port: u16,
    /// Whether another program uses the port.
    taken: bool,
}

struct Watchdog {
    device: String,
    exists: bool,
    /// The watchdog cannot be disarmed.
    nowayout: bool,
}

/// A problem to fix before the machine joins a cluster.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct Finding {
    severity: Severity,
    what: String,
    remedy: String,
}

/// The findings for `systole check`. The running cluster tests the agents and fence devices itself.
pub(crate) fn problems(conf: &Path, probes: &Probes) -> Vec<Problem> {
    let found = examine(&facts::gather(conf, None, Depth::Host, probes));
    let problem = |finding: Finding| {
        Problem::new(Code::HostProblem, format!("On this host, {}", finding.what), finding.remedy)
    };
    found.into_iter().map(problem).collect()
}

/// Prints the findings. Exit status: 0 for none, 1 if the node cannot work, 190 for warnings only.
pub fn run(args: &Args, json: bool, probes: &Probes) -> i32 {
    let found = examine(&facts::gather(&args.config, args.cib.as_deref(), Depth::Agents, probes));
    match json {
        true => print_json(&found),
        false => out!("{}", text(&found)),
    }
    admin_base::print::exit_status(match found.first().map(|finding| finding.severity) {
        None => exit::OK,
        Some(Severity::Warning) => exit::DEGRADED,
        Some(Severity::Error) => exit::ERROR,
    })
}

fn text(found: &[Finding]) -> String {
    let line = |Finding { severity, what, remedy }: &Finding| {
        let severity = match severity {
            Severity::Error => "ERROR",
            Severity::Warning => "Warning",
        };
        format!("{severity}: {what}\n  Remedy: {remedy}\n")
    };
    match found {
        [] => "This machine is ready to be a node.\n".to_owned(),
        found => found.iter().map(line).collect(),
    }
}

fn examine(facts: &Facts) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut add = |severity, what: String, remedy: &str| {
        found.push(Finding { severity, what, remedy: remedy.to_owned() });
    };
    for reason in &facts.refused {
        let (what, remedy) = reason.split_once("; ").unwrap_or((reason, "fix this as root"));
        add(Severity::Error, what.to_owned(), remedy);
    }
    // The package systole-on-corosync needs Corosync.
    let needed = |name: &str| {
        (facts.on_corosync && name.starts_with("corosync"))
            || (facts.has_external_device && name == "corosync-qdevice")
    };
    for program in facts.others.iter().filter(|name| !needed(name)) {
        add(
            Severity::Error,
            format!("{program} is running and conflicts with Systole's daemon"),
            "stop it, and remove its package or disable its unit",
        );
    }
    facts.links.iter().filter_map(link).for_each(|(what, remedy)| {
        add(Severity::Error, what, remedy);
    });
    if facts.firewall_allows == Some(false) {
        add(
            Severity::Warning,
            "firewalld's default zone blocks traffic from the other nodes".to_owned(),
            "run 'firewall-cmd --permanent --add-service=systole' and 'firewall-cmd --reload', with \
             --zone=ZONE if the cluster's network is in another zone",
        );
    }
    match facts.clock {
        Some(true) => {}
        Some(false) => add(
            Severity::Warning,
            "the clock is not synchronized, so date-based rules and log timestamps differ between the nodes"
                .to_owned(),
            "install chrony, or run 'timedatectl set-ntp true'",
        ),
        None => add(
            Severity::Warning,
            "cannot determine whether the clock is synchronized".to_owned(),
            "make sure that the clock is synchronized",
        ),
    }
    if let Some(Watchdog { device, exists, nowayout }) = &facts.watchdog {
        if !exists {
            add(
                Severity::Error,
                format!("the watchdog {device} does not exist"),
                "load its driver, such as 'modprobe softdog', or correct SBD_WATCHDOG_DEV, or \
                 watchdog_device in corosync.conf",
            );
        } else if *nowayout {
            add(
                Severity::Warning,
                format!(
                    "the watchdog {device} cannot be disarmed: stopping the daemon reboots the host"
                ),
                "load its driver with nowayout=0",
            );
        }
    }
    if facts.has_external_device && facts.has_only_watchdogs {
        add(
            Severity::Warning,
            "watchdogs are the only fencing method, and are not used by a partition that needs the vote of \
             corosync-qdevice: the lost node may also have that vote, so its resources are not recovered"
                .to_owned(),
            "add a fence device, or let Systole connect to the witness: on its own ring, and without \
             'external: yes' in corosync.conf",
        );
    }
    for (disk, paths) in &facts.disks {
        if let Some((what, remedy)) = disk_paths(disk, *paths, facts.has_multipathd) {
            add(Severity::Warning, what, remedy);
        }
    }
    if facts.lacks_key {
        add(
            Severity::Error,
            "fence_mpath cannot register this node with the disks: /etc/multipath.conf has no \
             reservation_key"
                .to_owned(),
            "add 'reservation_key 0xKEY' to its 'defaults' section, with this node's key from \
             pcmk_host_map, and run 'multipathd reconfigure'",
        );
    }
    for (directory, free) in facts.space.iter().filter(|(_, free)| *free < SPACE_LOW) {
        let severity = if *free < SPACE_MIN { Severity::Error } else { Severity::Warning };
        add(
            severity,
            format!("{directory} has only {free} MiB of free space"),
            "free up disk space",
        );
    }
    if let Some(schema) = &facts.newer_schema {
        add(
            Severity::Error,
            format!("the CIB uses the schema {schema}, which this release does not support"),
            "install the same release as on the other nodes",
        );
    }
    for (resource, reason) in &facts.unable {
        add(
            Severity::Warning,
            format!("{resource} cannot run here: {reason}"),
            "install the missing files. If they are on a shared disk that another node has mounted, no \
             action is needed",
        );
    }
    for (device, reason) in &facts.silent {
        add(
            Severity::Error,
            format!("the fence device {device} does not respond: {reason}"),
            "check its power, its network and its parameters",
        );
    }
    if let Some(release) = facts.running.as_deref().filter(|r| *r != facts.installed) {
        add(
            Severity::Warning,
            format!("the daemon is still running release {release}"),
            "run 'systemctl restart systole'; its resources move to other nodes first",
        );
    }
    found.sort_by_key(|finding| finding.severity);
    found
}

/// Returns a link's problem, if any, and the remedy.
fn link(link: &Link) -> Option<(String, &'static str)> {
    let Link { number, address, ips, is_ours, port, taken } = link;
    let place = format!("ring{number}_addr {address}");
    if ips.is_empty() {
        return Some((format!("{place} cannot be resolved"), "add it to /etc/hosts or to the DNS"));
    }
    if ips.iter().all(IpAddr::is_loopback) {
        let what = format!("{place} is a loopback address, which other nodes cannot reach");
        return Some((
            what,
            "use the address in the cluster's network, or map the name to that address in /etc/hosts",
        ));
    }
    if !is_ours {
        let what = format!("{place} is not an address of this host");
        return Some((what, "configure the network, or correct corosync.conf on all nodes"));
    }
    let what = format!("another program uses UDP port {port} of {address}");
    taken.then_some((what, "stop that program ('ss -lunp' shows it), or set another `mcastport`"))
}

/// Returns the problem with a disk's paths, if any, and the remedy.
fn disk_paths(disk: &Path, paths: usize, has_multipathd: bool) -> Option<(String, &'static str)> {
    let disk = disk.display();
    if paths == 0 && !has_multipathd {
        return Some((
            format!("multipathd is not running: a failed path to {disk} will not be restored"),
            "run 'systemctl enable --now multipathd'",
        ));
    }
    let remedy = match has_multipathd {
        true => {
            "use the /dev/mapper device that 'multipath -ll' shows instead. If it shows none, run \
             'multipath -a' for the disk, then 'multipath -r', and check the 'blacklist' section of \
             /etc/multipath.conf"
        }
        false => {
            "install multipath-tools (device-mapper-multipath), and run 'systemctl enable --now \
             multipathd'"
        }
    };
    let what = format!(
        "{disk} is only one of {paths} paths to its disk: if this path fails, fencing loses access to the \
         disk"
    );
    (paths > 1).then_some((what, remedy))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fine() -> Facts {
        Facts { clock: Some(true), ..Facts::default() }
    }

    fn on(ip: &str) -> Link {
        let ips = vec![ip.parse().unwrap()];
        Link { number: 0, address: "a".into(), ips, is_ours: true, port: 5405, taken: false }
    }

    /// Severity and message of the only finding.
    fn only(facts: Facts) -> (Severity, String) {
        let mut found = examine(&facts);
        assert_eq!(found.len(), 1, "{found:?}");
        let Finding { severity, what, remedy } = found.remove(0);
        assert!(!remedy.is_empty());
        (severity, what)
    }

    #[test]
    fn a_machine_that_is_ready_has_no_findings() {
        let links = vec![on("192.0.2.1")];
        let installed = "0.2.0-dev+12345678";
        let running = Some(installed.to_owned());
        let space = vec![("/var", SPACE_LOW)];
        let watchdog = Watchdog { device: "w".into(), exists: true, nowayout: false };
        let watchdog = Some(watchdog);
        let facts = Facts {
            links,
            running,
            installed,
            space,
            watchdog,
            firewall_allows: Some(true),
            ..fine()
        };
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
        assert!(of(Link { is_ours: false, ..on("192.0.2.1") }).contains("not an address of"));
        assert!(of(Link { taken: true, ..on("192.0.2.1") }).contains("uses UDP port 5405"));
    }

    #[test]
    fn the_remedy_in_an_error_of_the_daemon_is_kept() {
        let refused = vec!["the key is readable; run `chmod`".to_owned()];
        let found = examine(&Facts { refused, ..fine() });
        assert_eq!((&*found[0].what, &*found[0].remedy), ("the key is readable", "run `chmod`"));
    }

    #[test]
    fn errors_are_listed_first() {
        let silent = vec![("bmc".to_owned(), "timeout".to_owned())];
        let found = examine(&Facts { clock: Some(false), silent, ..fine() });
        let severities: Vec<Severity> = found.iter().map(|finding| finding.severity).collect();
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
            found.map(|Finding { what, remedy, .. }| format!("{what}; {remedy}"))
        };
        assert_eq!([of(1, false), of(1, true), of(0, true)], [None, None, None]);
        assert!(of(0, false).unwrap().contains("a failed path to /dev/sdb"));
        let start = "/dev/sdb is only one of 2 paths to its disk: if this path fails, fencing loses access to the disk; ";
        assert!(of(2, false).unwrap().starts_with(&format!("{start}install multipath-tools")));
        assert!(of(2, true).unwrap().starts_with(&format!("{start}use the /dev/mapper device")));
    }

    #[test]
    fn fence_mpath_needs_a_key_in_multipath_conf() {
        let (severity, what) = only(Facts { lacks_key: true, ..fine() });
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
