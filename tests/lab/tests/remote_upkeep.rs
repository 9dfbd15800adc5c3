//! A remote node after its first day: maintenance, reboots, migrations, and staying off.

use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use tests_lab::{BMC_PASSWORD, BMC_USER, Bmc, Cluster};

use crate::remote_nodes::{KEY, add_far};

const STATE: &str = "/run/resource-agents/dummy-app.state";

/// Two members and the host `far`, none of which has a key for remote nodes.
fn start(name: &str) -> Cluster {
    let boot = "[ $(hostname) != far ] || exec sleep infinity; await-recovery; exec systole daemon";
    let lab = Cluster::lab(name, 2).bmc(Bmc::Embedded).command(["sh", "-c", boot]).outsider("far");
    let cluster = Cluster::start_lab(lab.secret(KEY, "unused").build().unwrap());
    cluster.power_on("far").unwrap();
    cluster.sh("far", "rm /etc/corosync/*").unwrap();
    for node in cluster.nodes() {
        cluster.sh(node, &format!("rm {KEY}")).unwrap();
    }
    cluster.make_fence_devices();
    cluster.must("node1", "property set stonith-enabled=true stonith-action=off");
    cluster
}

fn with_app_on_far(name: &str) -> Cluster {
    let cluster = start(name);
    let (address, bmc) = (cluster.address("far").unwrap(), cluster.bmc_address("far").unwrap());
    let device = format!(
        "far fence_systole_ipmi ip={bmc} username={BMC_USER} password={BMC_PASSWORD} lanplus=1 cipher=3"
    );
    let options = "reconnect_interval=5s op monitor interval=10s timeout=1h op start timeout=1h";
    add_far(&cluster, &format!("add-remote --fence '{device}' far {address} {options}"));

    cluster.must("node1", "resource create app ocf:systole:dummy op monitor interval=1s meta allow-migrate=true --wait=60");
    cluster.must("node1", "resource move app far --wait=60");
    cluster
}

fn runs_on(cluster: &Cluster, host: &str) -> bool {
    cluster.sh(host, &format!("test -e {STATE}")).is_ok()
}

#[test]
#[ignore = "needs root and packages"]
fn a_remote_node_that_stays_off_delays_nothing() {
    let cluster = with_app_on_far("stays-off");
    cluster.must("node1", "resource move app node1 --wait=60");
    cluster.must("node1", "resource move app far --wait=60");
    assert!(cluster.whole_consoles().contains("app_migrate_from_0 on far"));

    // With its timeouts of an hour, only the device can end the wait.
    cluster.isolate("far");
    cluster.power_off("far").unwrap();
    cluster.wait("app is recovered", || runs_on(&cluster, "node1") || runs_on(&cluster, "node2"));
    let status = || cluster.sh("node1", "crm_mon -1r").unwrap();
    cluster.wait("a member tries to connect", || status().contains("Starting"));

    cluster.must("node1", "resource create other ocf:systole:dummy --wait=60");
    assert!(status().contains("RemoteOFFLINE: [ far ]"), "{}", status());
    assert_eq!(cluster.fencing_of("node1", "far").len(), 1);
}

#[test]
#[ignore = "needs root and packages"]
fn in_maintenance_a_restart_keeps_the_attributes_and_a_reboot_clears_them() {
    let cluster = with_app_on_far("planned");
    let since = Instant::now();
    cluster.sh("far", "attrd_updater -n storage -U mounted").unwrap();

    for is_reboot in [false, true] {
        cluster.must("node1", "property set maintenance-mode=true --wait=60");
        cluster.signal("far", "systole remote", Signal::SIGTERM).unwrap();
        cluster
            .wait("the daemon has ended", || cluster.sh("far", "ss -ltn | grep -q :3121").is_err());
        assert!(runs_on(&cluster, "far"));
        cluster.settle();

        if is_reboot {
            cluster.sh("far", &format!("rm -r /run/systole {STATE}")).unwrap();
        }
        cluster.spawn("far", &["systole", "remote"]).unwrap();
        cluster.must("node1", "property set maintenance-mode=false --wait=60");
        assert!(runs_on(&cluster, "far"));
        assert_eq!(cluster.sh("node1", "crm_mon -1A").unwrap().contains("mounted"), !is_reboot);
    }
    assert!(cluster.switched_off("far", since).is_none());
}

#[test]
#[ignore = "needs root and packages"]
fn a_new_node_with_a_wrong_key_is_not_fenced() {
    let cluster = start("wrong-key");
    cluster.make_fence_device("far");
    cluster.spawn("far", &["systole", "remote"]).unwrap();

    let address = cluster.address("far").unwrap();
    cluster.must(
        "node1",
        &format!(
            "resource create far ocf:pacemaker:remote server={address} reconnect_interval=60s"
        ),
    );
    cluster.wait_says("node1", "status", "authkey");
    cluster.stays(Duration::from_secs(8), "it is not fenced", || {
        cluster.fencing_of("node1", "far").is_empty()
    });
}
