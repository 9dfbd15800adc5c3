//! Two nodes: which one survives, and whether it keeps serving.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use tests_lab::{ArpWatch, Bmc, CLIENT, Cluster};

const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);

fn start(name: &str) -> (Cluster, ArpWatch) {
    let cluster = Cluster::start_lab(Cluster::lab(name, 2).bmc(Bmc::Embedded).build().unwrap());
    let (watch, _) = cluster.make_fenced_vip(VIP);
    cluster.must("node1", "property set stonith-action=off fencing-race-margin=5s");
    (cluster, watch)
}

fn wait_served_by(cluster: &Cluster, watch: &ArpWatch, node: &str) {
    cluster.wait(&format!("{node} serves"), || cluster.owner(watch).as_deref() == Some(node));
}

#[test]
#[ignore = "needs root and packages"]
fn bmcs_that_return_after_the_margin_leave_a_survivor() {
    let (cluster, watch) = start("switch");
    let since = Instant::now();
    for node in cluster.nodes() {
        cluster.restart_bmc(node, Duration::from_secs(16)).unwrap();
    }
    cluster.isolate("node2");

    cluster.wait("node2 is off", || cluster.switched_off("node2", since).is_some());
    wait_served_by(&cluster, &watch, "node1");
    assert!(cluster.switched_off("node1", since).is_none());
}

#[test]
#[ignore = "needs root and packages"]
fn a_fence_is_recalled_when_the_peer_returns_before_its_bmc() {
    let (cluster, _) = start("recall");
    let since = Instant::now();
    for node in cluster.nodes() {
        cluster.restart_bmc(node, Duration::from_secs(16)).unwrap();
    }
    cluster.isolate("node2");
    cluster.wait_says("node1", "status", "The fence waits for the agent of fence-node2");

    cluster.lose_nothing("node2").unwrap();
    cluster.wait_formed();
    cluster.stays(Duration::from_secs(15), "nobody is fenced", || cluster.fenced(since).is_empty());
}

#[test]
#[ignore = "needs root and packages"]
fn the_serving_node_survives_a_split_and_a_restart_of_its_daemon() {
    let (cluster, watch) = start("last-node");
    cluster.must("node1", "node standby node1");
    wait_served_by(&cluster, &watch, "node2");
    cluster.settle();

    let since = Instant::now();
    cluster.isolate("node1");
    cluster.wait_says("node2", "explain", "Node node1 is down");
    assert_eq!(Vec::from_iter(cluster.fenced(since)), ["node1"]);

    // The fence must not have to be repeated.
    cluster.pull_cord("node1").unwrap();
    cluster.kill_daemon("node2");
    cluster.start_daemon("node2");
    cluster.wait_says("node2", "explain", "Node node1 is down");
    cluster.settle_on(&["node2"]);
    assert_eq!(cluster.owner(&watch).as_deref(), Some("node2"));
    assert!(cluster.json("node2", "cluster status").unwrap()["quorate"] == true);

    // Nothing shows a rebooted node that its peer has stayed off.
    cluster.power_off("node2").unwrap();
    cluster.power_on("node2").unwrap();
    cluster.wait_says("node2", "status", "this node waits for node1");
    cluster.sh("node2", "corosync-quorumtool -e 1").unwrap();
    cluster.wait("it has quorum", || cluster.ok("node2", "cluster status").is_ok());
}

#[test]
#[ignore = "needs root and packages"]
fn a_witness_is_set_up_with_a_token_and_remembers_the_last_node() {
    let (cluster, watch) = start("witness-setup");
    assert!(
        cluster.must_fail("node1", "quorum device setup 10.77.0.2").contains("is the node node2")
    );
    cluster.set_up_witness().unwrap();
    cluster.sh("node2", "grep 'tls: required' /etc/corosync/corosync.conf").unwrap();
    assert!(cluster.must("node2", "quorum device setup 10.77.0.3").contains("already voting"));

    cluster.power_off("node1").unwrap();
    cluster.wait_says("node2", "explain", "Node node1 is down");
    cluster.must("node2", "property set dc-deadtime=2s");
    cluster.power_off("node2").unwrap();
    cluster.wait("the address is gone", || cluster.owner(&watch).is_none());
    cluster.power_on("node2").unwrap();
    wait_served_by(&cluster, &watch, "node2");

    cluster.power_on("node1").unwrap();
    cluster.wait_formed();
    cluster.signal(CLIENT, "systole witness", Signal::SIGKILL).unwrap();
    cluster.wait_says("node1", "quorum status", "2 of 3 votes");
    assert!(
        cluster
            .must_fail("node1", "cluster stop")
            .contains("Restore the connection to the witness")
    );
    assert!(cluster.must_fail("node1", "quorum expect 5").contains("--force"));
    cluster.must("node1", "cluster stop --force");
}

#[test]
#[ignore = "needs root and packages"]
fn the_last_node_knows_since_when_it_is_alone_after_a_restart_of_its_daemon() {
    let (cluster, _watch) = start("alone-since");
    let absence = || {
        let status = cluster.json("node2", "status").ok()?;
        Some(status["nodes"][0]["absence"].clone()).filter(|away| away["fenced_ms"].is_u64())
    };
    cluster.power_off("node1").unwrap();
    cluster.wait("node1 is fenced", || absence().is_some());
    let before = absence().unwrap();

    cluster.kill_daemon("node2");
    cluster.start_daemon("node2");
    cluster.wait_says("node2", "status", "DC node2");
    assert_eq!(absence(), Some(before));
}

#[test]
#[ignore = "needs root and packages"]
fn nodes_that_reboot_quickly_do_not_wait_for_their_old_connections_to_the_witness() {
    let cluster = Cluster::start_lab(Cluster::lab("witness-reboot", 2).build().unwrap());
    cluster.set_up_witness().unwrap();
    cluster.signal(CLIENT, "systole witness", Signal::SIGKILL).unwrap();
    cluster.wait_says("node2", "quorum status", "2 of 3 votes");
    let witness =
        ". /etc/default/systole-witness; exec systole witness $OPTIONS >/etc/default/log 2>&1";
    cluster.spawn(CLIENT, &["sh", "-c", witness]).unwrap();
    cluster.wait_says("node2", "quorum status", "3 of 3 votes");

    cluster.power_off("node1").unwrap();
    cluster.power_off("node2").unwrap();
    cluster.power_on_nodes().unwrap();
    let mut log = String::new();
    cluster.wait("node2 has connected again", || {
        log = cluster.sh(CLIENT, "cat /etc/default/log").unwrap();
        log.matches("node 2 connected").count() == 2
    });

    assert!(log.contains("already connected"), "{log}");
    assert!(!log.contains("node 2 disconnected: the connection timed out"), "{log}");
}
