//! The watchdogs of hosts with their own kernels (User-Mode Linux and its `softdog`).

use std::fs;
use std::path::Path;
use std::time::Instant;

use tests_lab::{
    BMC_USER, Bmc, Guest, Guests, Lab, Loss, ONE_NODE, TIME_LIMIT, UNPACKED, Watchdogs, commands,
};

const GUEST: &str = include_str!("../guests/watchdog.sh");

/// Runs the guest with this argument and returns its output.
fn story(argument: &str) -> String {
    let directory = tempfile::Builder::new().prefix("watchdog-").tempdir().unwrap();
    let path = directory.path();
    fs::write(path.join("corosync.conf"), ONE_NODE).unwrap();
    let packages = format!("packages={UNPACKED}");
    let guest = Guest::start(GUEST, path, "256M", &[&packages, argument]).unwrap();
    guest.wait().unwrap()
}

#[test]
#[ignore = "needs root and packages"]
fn a_host_is_restarted_if_its_daemon_hangs_but_not_after_it_was_stopped() {
    let told = story("crash=no");
    // `pcs stonith sbd watchdog list` finds the watchdog, and the daemon keeps feeding it.
    assert!(told.contains("\n  /dev/watchdog1\n"), "{told}");
    assert!(told.contains("have-watchdog=true"), "{told}");
    assert!(told.contains("the host lives without the daemon"), "{told}");
    assert!(told.contains("the watchdog has restarted the host"), "{told}");
    assert!(!told.contains("nothing has restarted the host"), "{told}");
}

/// `SBD_TIMEOUT_ACTION=off`, after a crash of the daemon (`PCMK_fail_fast`).
#[test]
#[ignore = "needs root and packages"]
fn a_self_fenced_host_can_stay_off() {
    let told = story("crash=yes");
    assert!(told.contains("the daemon crashes"), "{told}");
    assert!(!told.contains("the host has started again"), "{told}");
    assert!(!told.contains("the host goes on"), "{told}");
}

/// No fence device is configured, so the other nodes cannot verify that the node is down.
#[test]
#[ignore = "needs root and packages"]
fn a_lost_node_is_reset_before_its_address_answers_elsewhere() {
    let nodes = Watchdogs::start("watchdogs", "5s").expect("a lab (root, user-mode-linux)");
    for loss in [Loss::Network, Loss::Power] {
        let recovery = nodes.lose(loss).unwrap();
        println!("{loss:?}: {recovery:?}");
        assert!(recovery.dead_for.is_some(), "{loss:?}: {recovery:?}");
    }
}

#[test]
#[ignore = "needs root and packages"]
fn a_lost_node_resets_itself_if_its_watchdog_does_not_fire() {
    let nodes = Watchdogs::start_silent("silent-watchdogs", "5s").unwrap();
    let recovery = nodes.lose(Loss::Network).unwrap();
    assert!(recovery.dead_for.is_some(), "{recovery:?}");

    // No other test has an address on so recent a kernel, which validates netlink requests more strictly.
    let consoles = nodes.guests().cluster.whole_consoles();
    assert!(!consoles.contains("cannot turn on promote_secondaries"), "{consoles}");
}

const SETUP_PAGE: &str = include_str!("../../../manual/src/setup.md");
const LOAD_SOFTDOG: &str = "insmod $(find /usr/lib/uml/modules -name softdog.ko) nowayout=0";

/// Three nodes with BMCs, as on the manual's page on setup. node3 has no watchdog driver at boot.
fn with_bmcs(name: &str) -> Guests {
    let lab = Lab::cluster(name, 3).bmc(Bmc::Embedded);
    let guests = Guests::build(lab, include_str!("../guests/fallback.sh"), "").unwrap();
    let marker = guests.cluster.disk("node3", Path::new("/var/lib/lab/no-softdog")).unwrap();
    fs::write(marker, "").unwrap();
    guests.cluster.power_on_nodes().unwrap();
    guests.wait_complete();

    for node in guests.cluster.nodes() {
        let device = commands(SETUP_PAGE, 2)
            .replace("username=fence", &format!("username={BMC_USER}"))
            .replace("node1", node)
            .replace("10.0.1.1", &guests.cluster.bmc_address(node).unwrap().to_string());
        must(&guests, "node1", &device);
    }
    guests
}

/// Starting a program takes a hundred times longer in a guest.
fn must(guests: &Guests, node: &str, script: &str) -> String {
    guests.ask_within(node, &format!("set -e\n{script}"), 2 * TIME_LIMIT).unwrap()
}

fn wait_for(guests: &Guests, node: &str, script: &str, text: &str) {
    guests.cluster.wait(text, || guests.ask(node, script).is_ok_and(|said| said.contains(text)));
}

#[test]
#[ignore = "needs root and packages"]
fn three_nodes_survive_a_pulled_power_cord() {
    let guests = with_bmcs("power-cord");
    let cluster = &guests.cluster;
    let warning = "a loss of power is not recovered for";
    let said = must(&guests, "node1", "systole readiness");
    assert!(said.contains(warning) && said.contains("systole stonith watchdog enable"), "{said}");

    let said = must(&guests, "node1", "! systole stonith watchdog enable && systole property list");
    assert!(said.contains("node3: ") && said.contains("softdog"), "{said}");
    assert!(!said.contains("fencing-watchdog"), "{said}");

    // Fencing levels exclude every device that they do not name.
    must(&guests, "node1", "systole stonith level add node3 1 fence-node3");
    must(&guests, "node3", LOAD_SOFTDOG);
    let said = must(&guests, "node1", &commands(SETUP_PAGE, 3));
    assert_eq!(said.matches("counts as fenced 15.7 s after its loss").count(), 3, "{said}");
    assert!(!must(&guests, "node1", "systole readiness || true").contains(warning));

    let watch = cluster.watch("10.77.0.100".parse().unwrap());
    let create =
        "systole resource create vip ocf:systole:vip ip=10.77.0.100 op monitor interval=2s";
    must(&guests, "node1", create);
    must(&guests, "node1", "systole constraint location vip prefers node3");
    wait_for(&guests, "node3", "ip -brief address", "10.77.0.100/");
    assert_eq!(cluster.wait_owner(&watch, None), "node3");

    let pulled_at = Instant::now();
    cluster.pull_cord("node3").unwrap();
    let new = cluster.wait_owner(&watch, Some("node3"));
    println!("{new} answers {:?} after the cord was pulled", pulled_at.elapsed());
    let history = must(&guests, &new, "systole stonith history");
    assert!(history.contains("of node3 by watchdog") && history.contains("done"), "{history}");

    // The driver is not loaded at boot, which is reported until it is repaired.
    cluster.plug_in_cord("node3").unwrap();
    guests.wait_complete();
    wait_for(&guests, "node1", "systole stonith readiness", &format!("{warning} node3"));
    wait_for(&guests, "node1", "systole stonith watchdog status", "node3: not relied on");
    must(&guests, "node3", LOAD_SOFTDOG);
    wait_for(&guests, "node1", "systole stonith watchdog status", "node3: /dev/watchdog1");

    must(&guests, "node1", "systole stonith watchdog disable");
    let disarmed = "systole stonith watchdog status | grep -c 'no watchdog is armed'";
    wait_for(&guests, "node1", disarmed, "3");

    // Setup arms them too, but for a script only on request.
    let setup = "systole cluster setup lab node1=10.77.0.1 node2=10.77.0.2 node3=10.77.0.3";
    let said = must(&guests, "node1", &format!("{setup} </dev/null; {disarmed}"));
    assert!(said.contains(warning), "{said}");
    let said = must(&guests, "node1", &format!("{setup} --watchdog </dev/null"));
    assert_eq!(said.matches("counts as fenced 15.7 s after its loss").count(), 3, "{said}");
    assert!(!said.contains(warning), "{said}");

    let boots = ["node1", "node2", "node3"].map(|node| guests.lives(node).unwrap().len());
    assert_eq!(boots, [1, 1, 2]);
}

#[test]
#[ignore = "needs root and packages"]
fn a_drill_finds_the_watchdog_that_never_fires() {
    let guests = with_bmcs("watchdog-drill");
    must(&guests, "node3", &format!("{LOAD_SOFTDOG} soft_noboot=1"));
    must(&guests, "node1", "systole stonith watchdog enable");
    wait_for(&guests, "node1", "systole check; true", "never been tested on node1, node2, node3");

    // node1 is the DC.
    let said = must(&guests, "node2", "systole stonith watchdog drill node1 --yes");
    assert!(said.contains("node1 was reset by its watchdog after"), "{said}");
    let said = must(&guests, "node1", "! systole stonith watchdog drill node3 --yes");
    assert!(said.contains("has not restarted the host"), "{said}");
    wait_for(&guests, "node1", "systole stonith watchdog status", "has failed its drill");
    wait_for(&guests, "node1", "systole check; true", "never been tested on node2");

    // With SBD, it is not relied on either. The guests share this machine's files.
    let disk = tempfile::NamedTempFile::new().unwrap();
    disk.as_file().set_len(1 << 20).unwrap();
    let attach = format!(
        "insmod $(find /usr/lib/uml/modules -name loop.ko) || true; losetup /dev/loop0 {}",
        disk.path().display()
    );
    must(
        &guests,
        "node1",
        &format!(
            "{attach}; systole stonith watchdog disable; systole sbd -d /dev/loop0 create; sync"
        ),
    );
    for node in ["node2", "node3"] {
        must(&guests, node, &attach);
    }
    let said = must(&guests, "node1", "! systole stonith sbd enable /dev/loop0");
    assert!(said.contains("node3: ") && said.contains("has failed its drill"), "{said}");
    assert_eq!(guests.lives("node3").unwrap().len(), 1);
}
