//! `node abandon` and `cluster destroy`, while the hosts that they concern are still running.

use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Instant;

use tests_lab::Cluster;

const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);
const ABANDON: &str = "node abandon node2 node3 --yes";
/// The daemon leaves this file on a host that has learned that it was abandoned.
const ABANDONED: &str = "/var/lib/pacemaker/ring/abandoned";

/// Three nodes, of which node1 has lost the others, but reaches their BMCs. They cannot reach the BMC of node1.
fn with_first_node_cut_off(name: &str) -> Cluster {
    let cluster = Cluster::start(name, 3);
    cluster.make_fence_devices();
    cluster.settle();

    let bmc = cluster.bmc_address("node1").unwrap();
    for node in ["node2", "node3"] {
        cluster.sh(node, &format!("ip route add blackhole {bmc}")).unwrap();
    }
    cluster.isolate("node1");
    cluster.wait("node1 has lost quorum", || {
        cluster.json("node1", "cluster status").is_ok_and(|status| status["quorate"] == false)
    });
    cluster
}

#[test]
#[ignore = "needs root and packages"]
fn hosts_that_read_as_on_are_abandoned_only_after_the_printed_fences() {
    let cluster = with_first_node_cut_off("abandon-on");
    let began = Instant::now();

    for node in ["node2", "node3"] {
        let refusal = cluster.must_fail("node1", ABANDON);
        let fence = format!("stonith fence {node} --action off");
        assert!(refusal.contains(&format!("fence-{node} reads {node} as on")), "{refusal}");
        assert!(refusal.contains(&format!("'systole {fence}'")), "{refusal}");
        assert!(!cluster.fenced(began).contains(node));

        cluster.must("node1", &fence);
    }

    cluster.must("node1", ABANDON);
    cluster.make_vip("vip", VIP, "");
    assert_eq!(cluster.wait_owner(&cluster.watch(VIP), None), "node1");
}

#[test]
#[ignore = "needs root and packages"]
fn a_silent_device_prevents_nothing_and_force_overrides_a_reading() {
    let cluster = with_first_node_cut_off("abandon-force");
    let bmc = cluster.bmc_address("node2").unwrap();
    cluster.sh("node1", &format!("ip route add blackhole {bmc}")).unwrap();

    let refusal = cluster.must_fail("node1", ABANDON);
    assert!(!refusal.contains("reads node2"), "{refusal}");
    assert!(refusal.contains("'systole node abandon node2 node3 --force'"), "{refusal}");

    let output = cluster.must("node1", &format!("{ABANDON} --force"));
    assert!(
        output.contains("No fence device confirms that node2 is off (fence-node2:"),
        "{output}"
    );
    assert!(output.contains("fence-node3 reads node3 as on"), "{output}");
}

/// Three nodes whose hosts outlive their daemons. Their `ssh` leaves its command in
/// `directory`, for [`destroy_from_first_node`].
fn with_ssh(name: &str, directory: &Path) -> Cluster {
    let ssh = directory.join("ssh");
    let script = format!(
        "#!/bin/sh
        [ $1 != -V ] || exit 0
        cd {}
        while [ $# -gt 2 ]; do shift; done
        echo \"$1 $2\" >request.new; mv request.new request
        until [ -e status ]; do sleep 0.1; done
        cat printed; status=$(cat status); rm status; exit $status",
        directory.display()
    );
    fs::write(&ssh, script).unwrap();
    fs::set_permissions(&ssh, fs::Permissions::from_mode(0o755)).unwrap();

    let boot = "await-recovery; systole daemon; exec sleep infinity";
    let lab = Cluster::lab(name, 3).command(["sh", "-c", boot]).tool("ssh", ssh);
    let cluster = Cluster::start_lab(lab.build().unwrap());
    cluster.make_fence_devices();
    cluster
}

/// Starts the resource `job` on node2.
fn start_job(cluster: &Cluster) {
    cluster.must("node2", "resource create job ocf:systole:dummy meta target-role=Stopped");
    cluster.must("node2", "constraint location job prefers node2=100");
    cluster.must("node2", "constraint location job prefers node3=50");
    cluster.must("node2", "resource enable job --wait");
}

/// Runs `cluster destroy --ssh` on node1, and its remote commands on their hosts. Returns its output, as an error if it
/// fails.
fn destroy_from_first_node(
    cluster: &Cluster,
    directory: &Path,
    options: &str,
) -> Result<String, String> {
    let script = format!(
        "cd {}; systole cluster destroy --ssh {options} >output 2>&1; echo $? >done.new; mv done.new done",
        directory.display()
    );
    cluster.spawn("node1", &["sh", "-c", &script]).unwrap();

    cluster.wait("the command has ended", || {
        if let Ok(request) = fs::read_to_string(directory.join("request")) {
            fs::remove_file(directory.join("request")).unwrap();
            let (host, command) = request.split_once(' ').unwrap();
            let is_host = |node: &&String| {
                *node == host || cluster.address(node).unwrap().to_string() == host
            };
            let node = cluster.nodes().iter().find(is_host).unwrap();

            let result = cluster.sh(node, command);
            let status = if result.is_ok() { "0" } else { "1" };
            fs::write(directory.join("printed"), result.unwrap_or_default()).unwrap();
            fs::write(directory.join("status.new"), status).unwrap();
            fs::rename(directory.join("status.new"), directory.join("status")).unwrap();
        }
        directory.join("done").exists()
    });

    let output = fs::read_to_string(directory.join("output")).unwrap();
    let has_succeeded = fs::read_to_string(directory.join("done")).unwrap() == "0\n";
    if has_succeeded { Ok(output) } else { Err(output) }
}

#[test]
#[ignore = "needs root and packages"]
fn destroying_a_cluster_moves_nothing_however_much_of_it_runs() {
    for stop in [None, Some("cluster stop"), Some("cluster stop --all")] {
        let directory = tempfile::tempdir().unwrap();
        let cluster = with_ssh("destroy", directory.path());
        start_job(&cluster);
        if let Some(stop) = stop {
            cluster.must("node1", stop);
        }

        let began = Instant::now();
        destroy_from_first_node(&cluster, directory.path(), "--force").unwrap();
        for node in cluster.nodes() {
            cluster.sh(node, "test ! -e /etc/corosync/corosync.conf && ! systole status").unwrap();
        }

        let consoles = cluster.whole_consoles();
        assert!(consoles.contains("job_start_0 on node2"), "{consoles}");
        assert!(!consoles.contains("job_start_0 on node3"), "after {stop:?}: {consoles}");
        assert!(cluster.fenced(began).is_empty(), "after {stop:?}: {consoles}");
    }
}

#[test]
#[ignore = "needs root and packages"]
fn an_outdated_node_stops_no_services_of_which_it_does_not_know() {
    for is_another_cluster in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        let cluster = with_ssh("destroy-outdated", directory.path());
        cluster.must("node1", "cluster stop");
        start_job(&cluster);

        if is_another_cluster {
            let rename =
                "sed -i 's/cluster_name: lab/cluster_name: old/' /etc/corosync/corosync.conf";
            cluster.sh("node1", rename).unwrap();

            cluster.sh("node1", &format!("touch {ABANDONED}")).unwrap();
            let refusal = cluster.must_fail("node1", "cluster destroy --ssh --force");
            assert!(refusal.contains("has abandoned this node"), "{refusal}");
            cluster.sh("node1", &format!("rm {ABANDONED}")).unwrap();

            let output = destroy_from_first_node(&cluster, directory.path(), "--force").unwrap();
            assert!(output.contains("belongs to the cluster lab now"), "{output}");
        } else {
            destroy_from_first_node(&cluster, directory.path(), "").unwrap_err();
        }

        let location = cluster.sh("node3", "crm_resource --locate --resource job").unwrap();
        assert!(location.contains("is running on: node2"), "{location}");
    }
}
