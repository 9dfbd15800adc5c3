//! Short tests of basic functions, for the gate. They need none of Debian's cluster software.

use std::time::Instant;

use tests_lab::Cluster;

#[test]
#[ignore = "needs root and packages"]
fn three_nodes_form_a_cluster_and_share_changes() {
    let cluster = Cluster::start("form", 3);
    cluster.make_fence_devices();
    cluster.must("node2", "resource create shared ocf:systole:dummy --wait=100");
    let place = |node: &str| cluster.sh(node, "crm_resource --locate --resource shared").unwrap();
    let dc = |node: &str| cluster.json(node, "cluster status").unwrap()["dc"].clone();
    for node in cluster.nodes() {
        cluster.wait(&format!("{node} reports the resource as running"), || {
            place(node).contains("is running on")
        });
    }
    for node in ["node2", "node3"] {
        assert_eq!((dc(node), place(node)), (dc("node1"), place("node1")), "{node}");
    }
}

#[test]
#[ignore = "needs root and packages"]
fn a_promotable_clone_fails_over_after_fencing() {
    let cluster = Cluster::start("promote", 3);
    cluster.make_fence_devices();
    cluster.must(
        "node1",
        "resource create db ocf:systole:stateful state=/run/db.role op monitor interval=2s --promotable",
    );
    // The agent's own state, not the cluster's status. A host that is off has none.
    let role = |node: &str| cluster.sh(node, "cat /run/db.role").unwrap_or_default();
    let with_role = |wanted: &str| -> Vec<&String> {
        cluster.nodes().iter().filter(|node| role(node).trim() == wanted).collect()
    };
    let is_complete = || with_role("promoted").len() == 1 && with_role("unpromoted").len() == 2;
    cluster.wait("one instance is promoted and two are not", is_complete);
    cluster.settle();
    let old = with_role("promoted")[0];

    let since = Instant::now();
    cluster.power_off(old).unwrap();
    let mut promoted = Vec::new();
    cluster.wait("another instance is promoted", || {
        promoted = with_role("promoted");
        !promoted.is_empty()
    });
    let [new] = promoted[..] else { panic!("one promoted instance, not {promoted:?}") };
    assert_ne!(new, old);
    let fences = cluster.fencing_of(new, old);
    assert!(fences.iter().any(|fence| fence.state == "done"), "{fences:?}");

    cluster.wait_formed();
    cluster.wait("the fenced node has an unpromoted instance", is_complete);
    cluster.settle();
    assert_eq!(with_role("promoted"), [new]);
    assert!(cluster.fenced(since).iter().all(|node| node == old));
}

#[test]
#[ignore = "needs root and packages"]
fn a_remote_node_runs_and_recovers_a_resource() {
    let boot = "[ $(hostname) != far ] || exec systole remote; exec systole daemon";
    let lab = Cluster::lab("far", 2).command(["sh", "-c", boot]).outsider("far");
    let lab = lab.secret("/etc/pacemaker/authkey", "the key of this test");
    let cluster = Cluster::start_lab(lab.build().unwrap());
    cluster.make_fence_devices();
    cluster.power_on("far").unwrap();
    cluster
        .wait("the remote daemon listens", || cluster.sh("far", "ss -ltn | grep -q :3121").is_ok());
    let address = cluster.address("far").unwrap();
    cluster.must("node1", &format!("resource create far ocf:pacemaker:remote server={address}"));
    cluster.wait("the remote node is online", || {
        cluster.sh("node2", "crm_mon -1").unwrap().contains("RemoteOnline: [ far ]")
    });

    let create = "resource create job ocf:systole:dummy state=/run/job op monitor interval=1s";
    cluster.must("node1", create);
    cluster.must("node1", "resource move job far --wait=100");
    let runs_on = |host: &str| cluster.sh(host, "test -e /run/job").is_ok();
    assert_eq!(["far", "node1", "node2"].map(runs_on), [true, false, false]);
    assert_eq!(cluster.sh("far", "crm_node -n").unwrap().trim(), "far");

    cluster.sh("far", "rm /run/job").unwrap();
    cluster.wait("the resource is started again", || runs_on("far"));
    cluster.must("node2", "resource disable job --wait=100");
    assert!(!runs_on("far"));

    let vip = "10.77.0.100".parse().unwrap();
    cluster.make_fence_device("far");
    cluster.make_vip("vip", vip, "");
    cluster.must("node1", "resource move vip far --wait=100");
    let watch = cluster.watch(vip);
    assert_eq!(cluster.wait_owner(&watch, None), "far");

    let since = Instant::now();
    cluster.power_off("far").unwrap();
    cluster.taken_over(&watch, "far", since);
}
