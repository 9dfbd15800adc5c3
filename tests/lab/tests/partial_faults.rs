//! Faults of one node that stays alive: its network or its state disk.

use std::time::Instant;

use tests_lab::{Cluster, DiskFault};

const STATE: &str = "/var/lib/pacemaker";

fn wait_for_problem(cluster: &Cluster, node: &str, text: &str) {
    cluster.wait(text, || cluster.sh(node, "systole health; true").unwrap().contains(text));
}

#[test]
fn an_mtu_black_hole_changes_no_membership_and_is_reported() {
    let cluster = Cluster::start("black-hole", 3);
    cluster.wait_says("node1", "membership", "MTU 1500");
    let ring = || cluster.json("node1", "membership").unwrap()["ring"].clone();
    let before = ring();

    for (node, source) in [("node1", "0/24"), ("node2", "1"), ("node3", "1")] {
        let rules = format!(
            "nft -f - <<'END'\ntable inet hole {{\nchain input {{ type filter hook input priority 0;\n\
             ip saddr 10.77.0.{source} ip length > 1000 drop\n}}\n}}\nEND"
        );
        cluster.sh(node, &rules).unwrap();
    }
    for node in cluster.nodes() {
        let change =
            format!("crm_attribute -t rsc_defaults -n description -v {}", node.repeat(800));
        cluster.sh(node, &change).unwrap();
    }

    wait_for_problem(&cluster, "node2", "Large packets from node2, node3 to node1 are lost");
    assert_eq!(ring(), before);
}

#[test]
fn a_lossy_node_is_kept_out_and_returns_by_itself() {
    let cluster = Cluster::start("lossy-node", 3);
    cluster.must("node2", "property set stonith-enabled=false");

    cluster.lose_packets("node1", 75).unwrap();
    wait_for_problem(&cluster, "node2", "Node node1 is kept out of the cluster");
    cluster.must("node2", "property set stonith-timeout=61s");

    cluster.lose_nothing("node1").unwrap();
    cluster.wait_formed();
}

fn with_own_disks(name: &str, count: usize) -> Cluster {
    let cluster = Cluster::start_lab(Cluster::lab(name, count).lossy(&[STATE]).build().unwrap());
    cluster.make_fence_devices();
    cluster.settle();
    cluster
}

#[test]
fn a_hung_state_disk_holds_up_neither_changes_nor_a_failover() {
    let cluster = with_own_disks("hung-disk", 3);
    cluster.must("node2", "resource create r ocf:systole:dummy");
    cluster.set_disk_fault("node1", STATE, DiskFault::Hung).unwrap();
    let runs_on =
        |node: &str| cluster.sh("node2", "crm_resource -r r --locate").unwrap().contains(node);

    cluster
        .sh("node2", "crm_resource -r r --ban -N node2 && crm_resource -r r --ban -N node1")
        .unwrap();
    cluster.wait("r runs on node3", || runs_on("node3"));
    cluster.sh("node2", "crm_resource -r r --clear -N node1").unwrap();
    wait_for_problem(&cluster, "node2", "Node node1 stores no changes: its state disk");

    cluster.isolate("node3");
    cluster.wait("r runs on node1", || runs_on("node1"));
}

#[test]
fn of_two_nodes_the_one_with_a_hung_disk_leaves_and_the_other_says_why() {
    let cluster = with_own_disks("hung-pair", 2);
    let began = Instant::now();
    cluster.set_disk_fault("node1", STATE, DiskFault::Hung).unwrap();

    cluster.must("node2", "property set stonith-timeout=61s");
    cluster.wait_says(
        "node2",
        "status",
        "it left because the CIB cannot be written to its state disk",
    );
    assert!(cluster.fenced(began).is_empty());
}
