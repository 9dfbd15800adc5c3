//! Nodes that return without their stored CIB.

use std::path::Path;

use tests_lab::Cluster;

const WAITS: &str = "waits for node3";
const LOST: &str = "changes were lost";

fn status_has(cluster: &Cluster, node: &str, text: &str) -> bool {
    let status = cluster.sh(node, "systole status --json; true");
    status.is_ok_and(|status| status.contains(text))
}

/// A stale node1 and a wiped node2 are running. Only node3, which is off, has the value `7min`.
fn waiting_cluster(name: &str) -> Cluster {
    let cluster = Cluster::start(name, 3);
    cluster.must("node1", "property set stonith-enabled=false");
    let stored = "grep -q stonith-enabled /var/lib/pacemaker/cib/cib.xml";
    cluster.wait("node1 has stored its CIB", || cluster.sh("node1", stored).is_ok());
    cluster.power_off("node1").unwrap();

    cluster.must("node3", "property set cluster-recheck-interval=7min");
    let stored = "grep -q 7min /var/lib/pacemaker/cib/cib.xml";
    cluster.wait("node3 has stored the change", || cluster.sh("node3", stored).is_ok());
    cluster.power_off("node2").unwrap();
    cluster.power_off("node3").unwrap();

    let state = cluster.disk("node2", Path::new("/var/lib/pacemaker")).unwrap();
    for directory in ["cib", "ring"] {
        std::fs::remove_dir_all(state.join(directory)).unwrap();
    }
    cluster.power_on("node1").unwrap();
    cluster.power_on("node2").unwrap();
    cluster.wait("the status names node3", || status_has(&cluster, "node1", WAITS));
    cluster
}

#[test]
#[ignore = "needs root and packages"]
fn a_wiped_node_and_a_stale_one_wait_for_the_intact_one() {
    let cluster = waiting_cluster("wiped");
    cluster.power_off("node2").unwrap();
    cluster.power_on("node2").unwrap();
    cluster.wait("a restart does not end the wait", || status_has(&cluster, "node2", WAITS));

    let refused = cluster.must_fail("node1", "property set cluster-recheck-interval=8min");
    assert!(refused.contains(WAITS) && refused.contains("systole quorum unblock"), "{refused}");

    cluster.power_on("node3").unwrap();
    cluster.wait_formed();
    assert!(cluster.must("node1", "cib show").contains("7min"));
    assert!(!status_has(&cluster, "node1", LOST));
}

#[test]
#[ignore = "needs root and packages"]
fn going_on_without_the_intact_node_keeps_its_cib_and_reports_the_loss() {
    let cluster = waiting_cluster("unblocked");
    cluster.must("node2", "quorum unblock");
    cluster.must("node2", "property set cluster-recheck-interval=8min");

    cluster.power_on("node3").unwrap();
    let all_report = || cluster.nodes().iter().all(|node| status_has(&cluster, node, LOST));
    cluster.wait("all nodes report the loss", all_report);
    assert!(cluster.must("node3", "cib show").contains("8min"));
    let compare = "systole cib diff /var/lib/pacemaker/cib/cib.xml \
        $(systole status | grep -o '/var/[a-z/]*cib.xml.lost[-0-9a-f]*') | grep 7min";
    cluster.wait("the named file has the change", || cluster.sh("node3", compare).is_ok());

    for node in cluster.nodes() {
        cluster.power_off(node).unwrap();
    }
    cluster.power_on_nodes().unwrap();
    cluster.wait_formed();
    assert!(all_report());

    cluster.must("node1", "quorum dismiss-loss");
    cluster.wait("the report is gone", || !status_has(&cluster, "node3", LOST));
}
