//! systemd stops or restarts the daemon while units are resources on its node.

use std::path::Path;
use std::time::Instant;

use tests_lab::{Bmc, Cluster, Lab, LabBuilder};

/// The units and the daemon log their stops here.
const STOPS: &str = "/var/log/pacemaker/stops";
const DROP_INS: &str = "/run/systemd/system/web.service.d";
const PACEMAKER_DROP_IN: &str = "[Unit]\nDescription=Cluster Controlled web\n\
    Before=pacemaker.service pacemaker_remote.service\n\n[Service]\nRestart=no\n";
/// As in the distribution, up to the point where systemd would call reboot(2).
const REBOOT: &str = "[Unit]\nDefaultDependencies=no\nRequires=shutdown.target\n\
    After=shutdown.target\n[Service]\nType=oneshot\nExecStart=/bin/touch /run/rebooting\n";
/// A unit whose start blocks until `/run/open` exists.
const GATE: &str = "[Service]\nType=oneshot\nRemainAfterExit=yes\n\
    ExecStart=/bin/sh -c 'until test -e /run/open; do sleep 0.1; done'\n";
const AFTER_GATE: &str = "Wants=gate.service\nAfter=gate.service";

fn unit(name: &str, ordering: &str, before_stop: &str) -> String {
    format!(
        "[Unit]\n{ordering}\n[Service]\nExecStart=/bin/sleep 1111\n\
         ExecStop=/bin/sh -c '{before_stop}; echo {name} >>{STOPS}'\n"
    )
}

/// Three nodes with fencing. `web` is slow to stop, so `db` is logged first unless it waits.
fn start(name: &str) -> Cluster {
    start_lab(lab(name))
}

fn lab(name: &str) -> LabBuilder {
    let daemon = format!("[Service]\nExecStopPost=/bin/sh -c 'echo daemon >>{STOPS}'\n");
    let lab = Lab::cluster(name, 3).bmc(Bmc::IpmiSim).systemd();
    lab.unit("db.service", &unit("db", "", "true"))
        .unit("web.service", &unit("web", "", "sleep 1"))
        .unit("own.service", &unit("own", "Before=systole.service", "true"))
        .unit("early.service", &unit("early", "Before=dbus.service", "true"))
        .unit("late.service", &unit("late", AFTER_GATE, "true"))
        .unit(
            "tied.service",
            &unit("tied", &format!("{AFTER_GATE}\nBefore=systole.service"), "true"),
        )
        .unit("gate.service", GATE)
        .unit("lab-reboot.service", REBOOT)
        .unit("systole.service.d/stops.conf", &daemon)
        .link("/etc/systemd/system/pacemaker.service", "systole.service")
}

fn start_lab(lab: LabBuilder) -> Cluster {
    let cluster = Cluster::start_lab(lab.build().expect("a lab (root, openipmi, systemd, dbus)"));
    cluster.make_fence_devices();
    // A deadlock must not end in a timeout that the cluster recovers from.
    cluster.must("node1", "resource op defaults timeout=1h");
    cluster
}

/// Creates a group of these units that prefers node2.
fn create(cluster: &Cluster, units: &[&str]) {
    for unit in units {
        let create = format!("resource create {unit} systemd:{unit} op monitor interval=1s");
        cluster.must("node1", &format!("{create} --group all --disabled"));
    }
    cluster.must("node1", "constraint location all prefers node2");
    cluster.must("node1", &format!("resource enable {}", units.join(" ")));
}

fn is_active(cluster: &Cluster, node: &str, unit: &str) -> bool {
    cluster.sh(node, &format!("systemctl is-active {unit}")).is_ok()
}

fn has_waiting_job(cluster: &Cluster, unit: &str) -> bool {
    cluster.sh("node2", &format!("systemctl list-jobs {unit}.service | grep -q waiting")).is_ok()
}

/// Runs `command` on node2 once `web` runs there, and returns the stops that it causes.
#[track_caller]
fn stops_after(cluster: &Cluster, command: &str) -> Vec<String> {
    cluster.wait("web runs on node2", || is_active(cluster, "node2", "web"));
    cluster.settle();
    cluster.sh("node2", &format!("set -e; : >{STOPS}\n{command}")).unwrap();
    let file = cluster.disk("node2", Path::new(STOPS)).unwrap();
    let stops = || std::fs::read_to_string(&file).unwrap();
    cluster.wait("the daemon has stopped", || stops().contains("daemon"));
    stops().lines().map(str::to_owned).collect()
}

#[track_caller]
fn assert_no_failure(cluster: &Cluster, since: Instant) {
    cluster.settle();
    assert_eq!(cluster.json("node1", "status").unwrap()["failures"], serde_json::json!([]));
    assert!(cluster.fenced(since).is_empty(), "{}", cluster.consoles());
}

#[test]
#[ignore = "needs root and packages"]
fn units_are_stopped_in_order_when_the_daemon_is_stopped_or_restarted() {
    let (cluster, since) = (start("unit-stop"), Instant::now());
    create(&cluster, &["db", "web"]);
    // The drop-in of release 0.1.0 is the same as the current one.
    let as_pacemaker = format!(
        "rm {DROP_INS}/*; echo '{PACEMAKER_DROP_IN}' >{DROP_INS}/50-pacemaker.conf
        systemctl daemon-reload; systemctl --no-block stop pacemaker"
    );
    // A daemon that died between deleting a drop-in and the reload.
    let not_reloaded = format!("rm {DROP_INS}/*; systemctl --no-block stop systole");
    for command in ["systemctl --no-block stop systole", &as_pacemaker, &not_reloaded] {
        assert_eq!(stops_after(&cluster, command), ["web", "db", "daemon"], "{command}");
        cluster.sh("node2", &format!("test ! -e {DROP_INS}")).unwrap();
        cluster.wait("web has moved", || {
            ["node1", "node3"].iter().any(|node| is_active(&cluster, node, "web"))
        });
        cluster.sh("node2", "systemctl reset-failed; systemctl start systole").unwrap();
    }
    let restart = "systemctl --no-block restart systole";
    assert_eq!(stops_after(&cluster, restart), ["web", "db", "daemon"]);
    cluster.wait("web is back", || is_active(&cluster, "node2", "web"));
    assert!(!cluster.whole_consoles().contains("is ordered after the daemon's stop"));
    assert_no_failure(&cluster, since);
}

#[test]
#[ignore = "needs root and packages"]
fn units_are_stopped_in_order_before_the_daemon_when_the_host_reboots() {
    let (cluster, since) = (start("unit-reboot"), Instant::now());
    create(&cluster, &["early", "own", "db", "web"]);
    let reboot = "systemctl --no-block --job-mode=replace-irreversibly start lab-reboot";
    assert_eq!(stops_after(&cluster, reboot), ["web", "db", "own", "early", "daemon"]);
    cluster.wait("the shutdown ends", || cluster.sh("node2", "test -e /run/rebooting").is_ok());
    cluster.power_off("node2").unwrap();
    cluster.power_on("node2").unwrap();
    cluster.wait("web is back", || is_active(&cluster, "node2", "web"));
    assert_no_failure(&cluster, since);
}

#[test]
#[ignore = "needs root and packages"]
fn a_queued_start_does_not_block_the_stop_of_the_daemon() {
    let (cluster, since) = (start("unit-queued"), Instant::now());
    create(&cluster, &["tied"]);
    cluster.wait("the start is queued", || has_waiting_job(&cluster, "tied"));
    cluster.sh("node2", "systemctl --no-block stop systole").unwrap();
    cluster.nodes().iter().for_each(|node| _ = cluster.sh(node, "touch /run/open").unwrap());
    let stops = || cluster.sh("node2", &format!("cat {STOPS}")).unwrap_or_default();
    cluster.wait("the daemon has stopped", || stops().contains("daemon"));
    assert_eq!(stops(), "tied\ndaemon\n");
    assert_no_failure(&cluster, since);
}

#[test]
#[ignore = "needs root and packages"]
fn a_probe_waits_for_the_start_job_of_a_killed_daemon() {
    let cluster = start("unit-orphan");
    cluster.must("node1", "property set stonith-enabled=false");
    create(&cluster, &["late"]);
    cluster.wait("the start is queued", || has_waiting_job(&cluster, "late"));
    cluster.must("node1", "constraint location all avoids node1 node3");
    cluster.kill_daemon("node2");
    cluster.wait("the probe waits", || {
        cluster.whole_consoles().contains("monitor of late is still running after 5 s")
    });
    cluster.sh("node2", "touch /run/open").unwrap();
    cluster.settle();
    assert_eq!(cluster.sh("node1", "crm_resource --locate -Q -r late").unwrap(), "node2\n");
    cluster.sh("node2", "systemctl show --property Before late | grep systole.service").unwrap();
}

#[test]
#[ignore = "needs root and packages"]
fn a_container_is_stopped_gracefully_before_its_engine_when_the_host_reboots() {
    const MAKE_IMAGE: &str = "mkdir -p /run/image/bin; cp /bin/busybox /run/image/bin/sh
        tar -C /run/image -c . | podman import - slow:1";
    // Slower than the runtime's own limit of 10 s.
    let script = format!("trap 'sleep 11; echo container >>{STOPS}; exit' TERM; sleep 999 & wait");

    let directory = tempfile::tempdir().unwrap();
    let lab = lab("container-reboot").podman(directory.path()).unwrap();
    let lab = lab
        .unit("docker.service", &unit("engine", "", "true"))
        .content("/var/log/pacemaker/serve", script);
    let cluster = start_lab(lab);
    let since = Instant::now();
    cluster.follow("node2", &format!("{MAKE_IMAGE}; systemctl start docker"));
    create(&cluster, &["web"]);

    let options =
        "run_opts=--pids-limit=-1 --network=none -v /var/log/pacemaker:/var/log/pacemaker";
    let create = format!(
        "systole resource create slow ocf:systole:container image=localhost/slow:1 runtime=podman '{options}' \
             'run_cmd=sh /var/log/pacemaker/serve' op stop timeout=90s --disabled
        systole constraint location slow avoids node1 node3; systole resource enable slow --wait"
    );
    cluster.follow("node2", &create);

    let reboot = "systemctl --no-block --job-mode=replace-irreversibly start lab-reboot";
    assert_eq!(stops_after(&cluster, reboot)[..3], ["web", "container", "daemon"]);
    cluster.wait("the engine is stopped", || !is_active(&cluster, "node2", "docker"));
    assert!(cluster.fenced(since).is_empty(), "{}", cluster.consoles());
}
