//! Faults of one node that stays alive: its network or its state disk.

use std::time::Instant;

use tests_lab::{Cluster, DiskFault};

const STATE: &str = "/var/lib/pacemaker";

fn wait_for_problem(cluster: &Cluster, node: &str, text: &str) {
    cluster.wait(text, || cluster.sh(node, "systole health; true").unwrap().contains(text));
}

#[test]
#[ignore = "needs root and packages"]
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
#[ignore = "needs root and packages"]
fn a_lossy_node_is_kept_out_and_returns_by_itself() {
    let cluster = Cluster::start("lossy-node", 3);
    cluster.must("node2", "property set stonith-enabled=false");

    cluster.lose_packets("node1", 75).unwrap();
    wait_for_problem(&cluster, "node2", "Node node1 is kept out of the cluster");
    cluster.must("node2", "property set stonith-timeout=61s");

    cluster.lose_nothing("node1").unwrap();
    cluster.wait_formed();
}

#[test]
#[ignore = "needs root and packages"]
fn a_node_with_another_key_is_named() {
    let cluster = Cluster::start("other-key", 3);
    cluster.must("node1", "property set stonith-enabled=false");

    cluster.sh("node3", "head -c 256 /dev/urandom >/etc/corosync/authkey; sync").unwrap();
    cluster.power_off("node3").unwrap();
    cluster.power_on("node3").unwrap();

    let cause = "Node node3 runs, but its packets are rejected: it has another key";
    wait_for_problem(&cluster, "node1", cause);
    wait_for_problem(&cluster, "node1", "Copy them to node3");
    wait_for_problem(&cluster, "node3", "If node1 has quorum, its key");
    assert!(cluster.whole_consoles().contains("datagrams rejected from node node3 (10.77.0.3)"));
}

#[test]
#[ignore = "needs root and packages"]
fn halves_that_cannot_form_a_majority_name_the_pair_that_lacks_contact() {
    let cluster = Cluster::start("broken-pairs", 4);
    cluster.must("node1", "property set stonith-enabled=false");
    cluster.partition(&[&["node1", "node2"], &["node3", "node4"]]).unwrap();
    for node in ["node2", "node4"] {
        wait_for_problem(&cluster, node, "only 2 of 4 nodes");
    }

    cluster.lose_one_way("node1", "node3").unwrap();
    cluster.lose_one_way("node2", "node4").unwrap();
    cluster.heal().unwrap();

    let cause = "Node node3 cannot join this partition: it has no two-way contact with node1";
    wait_for_problem(&cluster, "node2", cause);
}

fn with_own_disks(name: &str, count: usize) -> Cluster {
    let cluster = Cluster::start_lab(Cluster::lab(name, count).lossy(&[STATE]).build().unwrap());
    cluster.make_fence_devices();
    cluster.settle();
    cluster
}

#[test]
#[ignore = "needs root and packages"]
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
    wait_for_problem(&cluster, "node2", "Node node1 cannot write its CIB: its state disk");

    cluster.isolate("node3");
    cluster.wait("r runs on node1", || runs_on("node1"));
}

#[test]
#[ignore = "needs root and packages"]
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

/// An agent that succeeds once the script in `/run/delay` has ended. Its provider makes it count as built in.
const SLOW_AGENT: &str = "install /dev/stdin /usr/lib/ocf/resource.d/systole/slow <<'END'
#!/bin/sh
if [ $1 = meta-data ]; then echo '<resource-agent name=\"slow\"><parameters/><actions/></resource-agent>'; fi
if [ -e /run/delay ]; then mv /run/delay /run/delaying; sh /run/delaying; touch /run/delayed; fi
END";

/// Each of four loops gets a quarter of a processor at most.
const STARVED: &str =
    "for _ in 1 2 3 4; do timeout 6 taskset -c 0 sh -c \"while :; do :; done\" & done; wait";

#[test]
#[ignore = "needs root and packages"]
fn a_built_in_agent_may_exceed_its_timeout_only_while_the_host_holds_it_up() {
    let cluster = Cluster::start("overload", 1);
    cluster.sh("node1", SLOW_AGENT).unwrap();
    cluster.must("node1", "property set stonith-enabled=false");
    cluster.must(
        "node1",
        "resource create web ocf:systole:slow op monitor interval=1s timeout=3s on-fail=ignore --wait=60",
    );
    let delay = |script: &str| {
        cluster.sh("node1", &format!("echo '{script}' >/run/new; mv /run/new /run/delay")).unwrap();
    };
    let has_timed_out = || cluster.must("node1", "cib show").contains("did not complete within");

    delay(STARVED);
    cluster.wait("the monitor ends", || {
        has_timed_out() || cluster.sh("node1", "test -e /run/delayed").is_ok()
    });
    assert!(!has_timed_out());

    delay("sleep 600");
    cluster.wait("a hung monitor times out", has_timed_out);
}
