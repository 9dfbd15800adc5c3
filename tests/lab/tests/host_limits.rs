//! A node does not use up what its host limits: connections to D-Bus, and open files.

use std::time::Duration;

use tests_lab::{Bmc, Cluster, Lab, LabBuilder};

const NODE: &str = "node1";
/// Without default dependencies, systemd reloads a thousand instances faster.
const WORKER: &str = "[Unit]\nDefaultDependencies=no\n[Service]\nExecStart=/bin/sleep infinity\n";
/// For a step that concerns all resources.
const TIME_LIMIT: Duration = Duration::from_secs(240);

fn start(lab: LabBuilder) -> Cluster {
    let lab = lab.bmc(Bmc::None).build().expect("a lab (root, systemd, dbus)");
    let cluster = Cluster::start_lab(lab);
    cluster.must(NODE, "property set stonith-enabled=false");
    cluster
}

fn start_with_systemd(name: &str) -> Cluster {
    start(Lab::cluster(name, 1).systemd().unit("worker@.service", WORKER))
}

#[track_caller]
fn sh(cluster: &Cluster, script: &str) -> String {
    cluster.sh(NODE, script).unwrap().trim().to_owned()
}

/// Adds the resources `worker1` and so on. `agent` and `content` are XML, in which `&` stands for the number. Each
/// is monitored only once, so only its watch can notice a later failure.
fn add_workers(cluster: &Cluster, count: usize, agent: &str, content: &str) {
    let monitor = r#"<op id="worker&-monitor" name="monitor" interval="1h" timeout="100s"/>"#;
    let primitive = format!(
        r#"<primitive id="worker&" {agent}>{content}<operations>{monitor}</operations></primitive>"#
    );
    sh(
        cluster,
        &format!(
            "(echo '<resources>'; seq {count} | sed 's|.*|{primitive}|'; echo '</resources>') |
                cibadmin --replace --scope resources --xml-pipe"
        ),
    );
}

fn add_units(cluster: &Cluster, count: usize) {
    add_workers(cluster, count, r#"class="systemd" type="worker@&""#, "");
}

/// Queries are expensive with a thousand resources, so they are seldom.
#[track_caller]
fn wait_for_count(cluster: &Cluster, what: &str, lines: &str, expected: usize) {
    cluster.wait_for(TIME_LIMIT, what, || {
        let is_reached = sh(cluster, &format!("{lines} | wc -l")) == expected.to_string();
        if !is_reached {
            std::thread::sleep(Duration::from_secs(1));
        }
        is_reached
    });
}

#[track_caller]
fn wait_monitored(cluster: &Cluster, count: usize) {
    let monitors =
        r#"cibadmin -Q -o status | grep 'id="worker[0-9]*_monitor_3600000".*rc-code="0"'"#;
    wait_for_count(cluster, "all are monitored", monitors, count);
}

fn failed_operations(cluster: &Cluster) -> Vec<String> {
    let status = cluster.json(NODE, "status").unwrap();
    let failures = status["failures"].as_array().unwrap().iter();
    let mut names: Vec<String> =
        failures.map(|failure| failure["operation"].as_str().unwrap().to_owned()).collect();
    names.sort();
    names
}

fn main_process(cluster: &Cluster, number: usize) -> String {
    sh(cluster, &format!("systemctl show --value --property MainPID worker@{number}"))
}

/// Runs `before`, kills a unit's process, runs `after`, and waits until the cluster has restarted the unit.
#[track_caller]
fn kill_unit_between(cluster: &Cluster, number: usize, before: &str, after: &str) {
    let killed = main_process(cluster, number);
    sh(cluster, &format!("set -e; {before}; kill -KILL {killed}; {after}"));
    cluster.wait_for(TIME_LIMIT, &format!("worker{number} is restarted"), || {
        let now = main_process(cluster, number);
        now != killed && now != "0"
    });
}

#[test]
#[ignore = "needs root and packages"]
fn a_thousand_units_are_started_monitored_and_stopped() {
    const UNITS: usize = 1000;
    let cluster = start_with_systemd("many-units");
    // Concurrent operations share a reload of systemd, which takes most of the time. There are also more of them than
    // the bus allows connections or pending replies.
    cluster.must(NODE, "property set node-action-limit=500 batch-limit=500 load-threshold=0%");
    sh(&cluster, "crm_attribute --type op_defaults --name timeout --update 200s");

    add_units(&cluster, UNITS);
    wait_monitored(&cluster, UNITS);
    let processes = "pgrep -xf '/bin/sleep infinity'";
    wait_for_count(&cluster, "all run", processes, UNITS);

    // Other programs still reach the bus, and all watches move to a new connection.
    sh(&cluster, "busctl --system status org.freedesktop.systemd1");
    kill_unit_between(&cluster, UNITS, "systemctl restart dbus", "true");

    cluster.must(NODE, "property set stop-all-resources=true");
    wait_for_count(&cluster, "none runs", processes, 0);
    cluster.settle();
    assert_eq!(failed_operations(&cluster), ["worker1000_monitor_3600000"]);
    assert_eq!(sh(&cluster, "find /run/systemd/system -name 50-systole.conf"), "");
}

#[test]
#[ignore = "needs root and packages"]
fn failures_of_units_are_noticed_across_restarts_of_dbus_and_systemd() {
    let cluster = start_with_systemd("bus-watches");
    add_units(&cluster, 5);
    wait_monitored(&cluster, 5);

    kill_unit_between(&cluster, 1, "systemctl restart dbus", "true");
    kill_unit_between(&cluster, 2, "systemctl daemon-reexec", "true");
    kill_unit_between(&cluster, 3, "true", "systemctl daemon-reexec");
    // No signal reports this failure.
    let stop_bus = "systemctl stop --job-mode=ignore-dependencies dbus.socket dbus";
    let start_bus =
        "while systemctl -q is-active worker@4; do sleep 0.1; done; systemctl start dbus";
    kill_unit_between(&cluster, 4, stop_bus, start_bus);

    cluster.settle();
    let expected = [1, 2, 3, 4].map(|number| format!("worker{number}_monitor_3600000"));
    assert_eq!(failed_operations(&cluster), expected);
}

#[test]
#[ignore = "needs root and packages"]
fn the_daemon_depends_neither_on_its_umask_nor_on_its_soft_limit_of_open_files() {
    const PROCESSES: usize = 80;
    let boot = "ulimit -Sn 64; umask 077; exec systole daemon";
    let cluster = start(Lab::cluster("many-files", 1).command(["sh", "-c", boot]));

    let command = r#"<nvpair id="worker&-command" name="command" value="/bin/sleep 7&"/>"#;
    let parameters =
        format!(r#"<instance_attributes id="worker&-set">{command}</instance_attributes>"#);
    add_workers(
        &cluster,
        PROCESSES,
        r#"class="ocf" provider="systole" type="process""#,
        &parameters,
    );
    wait_monitored(&cluster, PROCESSES);
    assert_eq!(failed_operations(&cluster), [""; 0]);

    // A service gets the usual umask, and the original limit.
    let service = format!("/proc/{}", sh(&cluster, "pgrep -xf '/bin/sleep 71'"));
    assert_eq!(sh(&cluster, &format!("awk '/^Umask/ {{ print $2 }}' {service}/status")), "0022");
    assert_eq!(sh(&cluster, &format!("awk '/open files/ {{ print $4 }}' {service}/limits")), "64");
}
