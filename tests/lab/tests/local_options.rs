//! Node-local options from the environment file.

use std::time::Duration;

use tests_lab::Cluster;

/// The file that packages install.
const LOGROTATE: &str = include_str!("../../../cli/systole/logrotate/systole");

/// Kills a node's daemon and starts a new one; returns the host's PID namespace.
fn crash(cluster: &Cluster, node: &str) -> String {
    // A lab host has its own PID namespace, so it can be rebooted without affecting this machine.
    let own = std::fs::read_link("/proc/self/ns/pid").unwrap();
    let of_host = cluster.sh(node, "readlink /proc/self/ns/pid").unwrap();
    assert_ne!(of_host.trim(), own.to_string_lossy());
    cluster.start_daemon(node);
    cluster.kill_daemon(node);
    of_host
}

#[test]
#[ignore = "needs root and packages"]
fn logging_continues_in_a_new_file_after_rotation() {
    let cluster = Cluster::start("rotate", 1);
    let log = "/var/log/pacemaker/pacemaker.log";
    cluster.wait("there is a log", || cluster.sh("node1", &format!("test -s {log}")).is_ok());
    let rotate = format!(
        "umask 022; cat >/run/rotate <<'END'\n{LOGROTATE}END\n\
         logrotate --force --state /run/rotated /run/rotate && test -s {log}.1"
    );
    cluster.sh("node1", &rotate).unwrap();
    let mut count = 0;
    cluster.wait("there is a new one", || {
        count += 1;
        cluster.must("node1", &format!("property set cluster-name=name-{count}"));
        cluster.sh("node1", &format!("test -s {log}")).is_ok()
    });
}

#[test]
#[ignore = "needs root and packages"]
fn a_node_joins_in_standby_and_a_crash_of_its_daemon_restarts_its_host() {
    let lab = Cluster::lab("options", 2)
        .env("PCMK_node_start_state", "standby")
        .env("PCMK_fail_fast", "yes");
    let cluster = Cluster::start_lab(lab.build().unwrap());
    cluster.make_fence_devices();
    cluster.must("node1", "resource create plain ocf:systole:dummy");
    cluster.settle();
    let places = || cluster.sh("node1", "crm_resource --locate --resource plain 2>&1").unwrap();
    assert!(places().contains("NOT running"), "{}", places());
    cluster.must("node1", "node unstandby node2");
    cluster.wait("it runs", || places().contains("is running on: node2"));

    let of_host = crash(&cluster, "node2");
    // The host may be up again immediately, with a new namespace.
    let is_another = || {
        let name_space = cluster.sh("node2", "readlink /proc/self/ns/pid");
        name_space.is_ok_and(|name_space| name_space != of_host)
    };
    cluster.wait("the host goes down", || !cluster.is_on("node2").unwrap() || is_another());
}

#[test]
#[ignore = "needs root and packages"]
fn a_self_fence_can_leave_the_host_off() {
    let lab = Cluster::lab("panic", 1).env("PCMK_fail_fast", "yes").env("PCMK_panic_action", "off");
    let cluster = Cluster::start_lab(lab.build().unwrap());
    let boots = || cluster.power_log().events().iter().filter(|event| event.on).count();
    let before = boots();
    crash(&cluster, "node1");
    cluster.wait("the host goes down", || !cluster.is_on("node1").unwrap() || boots() > before);
    cluster.stays(Duration::from_secs(2), "it does not start again", || boots() == before);
}
