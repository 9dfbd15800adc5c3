//! A node reads the address of its own BMC, with the kernel's IPMI driver in an emulated machine.

use std::time::Duration;

use serde_json::Value;
use tests_lab::{BMC_PASSWORD, BMC_USER, Bmc, Cluster, Lab};

/// Emulation is slow, and the daemon asks the BMC once a minute.
const TIME_LIMIT: Duration = Duration::from_secs(300);

/// Only node3 is emulated, so only it has `/dev/ipmi0`. No host has a UUID of its own.
fn boot_emulated_node() -> Cluster {
    let boot = "[ $(hostname) != node3 ] || exec sh /var/lib/lab/boot; exec systole daemon";
    let lab = Lab::cluster_with("own-bmc", 3, "    token: 60000\n")
        .bmc(Bmc::Embedded)
        .command(["sh", "-c", boot])
        .persistent("/var/lib/lab")
        .content("/var/lib/lab/boot", include_str!("../guests/emulated.sh"));
    let cluster = Cluster::of(lab.build().unwrap());

    cluster.power_on("node3").unwrap();
    let has_booted = || cluster.sh("node3", "test -e /var/lib/lab/booted").is_ok();
    cluster.wait_for(TIME_LIMIT, "the driver has found the BMC", has_booted);
    cluster
}

/// Sets the address that node3's BMC reports to its host.
fn report(cluster: &Cluster, address: &str) {
    cluster.sh("node3", &format!("echo {address} >/var/lib/lab/address")).unwrap();
}

fn signal_bmc(cluster: &Cluster, signal: &str) {
    cluster.sh("node3", &format!("kill -{signal} $(cat /var/lib/lab/bmc.pid)")).unwrap();
}

fn known_address(cluster: &Cluster) -> String {
    let query = "attrd_updater --query --node node3 --name '#bmc-addresses'";
    cluster.sh("node1", query).unwrap_or_default()
}

fn wait_verdict(cluster: &Cluster, text: &str) {
    cluster.wait_for(TIME_LIMIT, text, || {
        let status = cluster.sh("node2", "systole stonith readiness; true");
        status.is_ok_and(|status| status.contains(text))
    });
}

fn readiness_of_node3(cluster: &Cluster) -> Value {
    let all = cluster.json("node1", "stonith readiness").unwrap();
    all.as_array().unwrap().iter().find(|one| one["node"] == "node3").cloned().unwrap_or_default()
}

#[test]
#[ignore = "needs root and packages"]
fn setup_proposes_the_address_and_verification_finds_a_device_of_another_node() {
    let cluster = boot_emulated_node();
    let address = cluster.bmc_address("node3").unwrap().to_string();
    report(&cluster, &address);

    // The node joins while its BMC hangs, and reads the address afterwards.
    signal_bmc(&cluster, "STOP");
    cluster.power_on("node1").unwrap();
    cluster.power_on("node2").unwrap();
    cluster.sh("node3", "touch /var/lib/lab/start").unwrap();
    cluster.wait_for(TIME_LIMIT, "node3 is online", || {
        let online = cluster.sh("node1", "crm_mon -1 | grep Online:");
        online.is_ok_and(|online| online.contains("node1 node2 node3"))
    });
    assert!(!known_address(&cluster).contains(&address));
    signal_bmc(&cluster, "CONT");
    cluster.wait_for(TIME_LIMIT, "it is read", || known_address(&cluster).contains(&address));

    // node1 gets the address of node3's BMC by mistake.
    cluster.must("node1", "property set fencing-verify-interval=20s");
    cluster.must(
        "node1",
        &format!(
            "stonith create fence-node1 fence_systole_ipmi ip={address} username={BMC_USER} \
             password={BMC_PASSWORD} lanplus=1 cipher=3 pcmk_host_list=node1"
        ),
    );
    wait_verdict(&cluster, "is that of the BMC of node node3");

    cluster.make_fence_device("node2");
    let own = cluster.bmc_address("node1").unwrap();
    cluster.must("node1", &format!("resource update fence-node1 ip={own}"));

    // The empty line accepts the proposed address.
    let answers = format!("fence_systole_ipmi\n\n{BMC_USER}\n{BMC_PASSWORD}\nlanplus=1 cipher=3\n");
    let setup = "systole cluster setup lab node1=10.77.0.1 node2=10.77.0.2 node3=10.77.0.3";
    let on_terminal = format!("printf '{answers}' | script --quiet --command '{setup}' /dev/null");
    cluster.spawn("node1", &["sh", "-c", &on_terminal]).unwrap();
    let query = "crm_resource --resource fence-node3 --get-parameter ip";
    cluster.wait("setup has created the device", || {
        cluster.sh("node1", query).is_ok_and(|ip| ip.trim() == address)
    });

    // An address that only differs from the device's is no reason to distrust the device.
    report(&cluster, "10.99.0.3");
    cluster.wait_for(TIME_LIMIT, "it changes", || known_address(&cluster).contains("10.99.0.3"));
    let before = readiness_of_node3(&cluster)["verified_s"].as_u64();
    cluster.wait_for(TIME_LIMIT, "the device passes another check", || {
        let readiness = readiness_of_node3(&cluster);
        readiness["state"] == "yes" && readiness["verified_s"].as_u64() > before
    });
}
