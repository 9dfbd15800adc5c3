//! What the cluster concludes from BMCs that are slow or read "off" wrongly.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use tests_lab::{ArpWatch, Bmc, BmcBehavior, Cluster, PowerReading};

const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);

fn start(name: &str, nodes: usize) -> (Cluster, ArpWatch, String) {
    let lab = Cluster::lab(name, nodes).bmc(Bmc::Embedded);
    let cluster = Cluster::start_lab(lab.build().unwrap());
    let (watch, owner) = cluster.make_fenced_vip(VIP);
    (cluster, watch, owner)
}

fn slow_down(cluster: &Cluster, node: &str, seconds: u64) {
    let power_off_time = Duration::from_secs(seconds);
    cluster
        .set_bmc_behavior(node, BmcBehavior { power_off_time, ..BmcBehavior::REALISTIC })
        .unwrap();
}

#[test]
#[ignore = "needs root and packages"]
fn a_bmc_that_reads_off_for_its_running_host_confirms_no_fence() {
    let (cluster, watch, owner) = start("false-off", 3);
    let other = cluster.another(&[&owner]);
    let lying = BmcBehavior { reading: PowerReading::FalseOff, ..BmcBehavior::REALISTIC };
    cluster.set_bmc_behavior(&owner, lying).unwrap();
    cluster.must(other, "property set fencing-verify-interval=5s");
    cluster.wait_says(other, "stonith readiness", "it is not used");

    let since = Instant::now();
    cluster.isolate(&owner);
    cluster.wait_says(other, "status", &format!("fence-{owner} is not used for {owner}"));
    assert!(cluster.fenced(since).is_empty());
    assert_eq!(cluster.owners(&watch), [owner]);
}

#[test]
#[ignore = "needs root and packages"]
fn of_two_nodes_with_a_slow_bmc_and_an_agent_delay_one_survives() {
    let (cluster, watch, _) = start("slow-pair", 2);
    cluster.must("node1", "stonith update fence-node2 delay=5");
    slow_down(&cluster, "node1", 9);
    cluster.settle();

    let since = Instant::now();
    cluster.isolate("node1");
    cluster.wait("node1 is off", || cluster.switched_off("node1", since).is_some());
    cluster.wait("node2 has the address", || cluster.owner(&watch).as_deref() == Some("node2"));
    cluster.stays(Duration::from_secs(3), "node2 keeps its power", || {
        cluster.switched_off("node2", since).is_none()
    });
}

#[test]
#[ignore = "needs root and packages"]
fn the_audit_reports_a_margin_below_what_a_drill_has_measured() {
    let (cluster, _, _) = start("margin", 2);
    slow_down(&cluster, "node2", 6);
    let audit = || cluster.sh("node1", "systole stonith audit || test $? = 190").unwrap();
    assert!(!audit().contains("fence race"), "{}", audit());

    cluster.must("node1", "property set fencing-race-margin=5s");
    assert!(audit().contains("no drill has measured"), "{}", audit());

    cluster.must("node1", "stonith drill node2 --yes");
    cluster.must("node2", "stonith drill node1 --yes");
    assert!(audit().contains("the drill of node2 needed"), "{}", audit());
}

#[test]
#[ignore = "needs root and packages"]
fn the_status_names_the_wait_and_the_reports_name_the_proof() {
    let (cluster, _, _) = start("waits", 3);
    cluster.must("node1", "stonith update fence-node3 pcmk_delay_base=6s");
    cluster.settle();

    // Neither the DC nor the owner of the fence is asked.
    cluster.power_off("node3").unwrap();
    cluster.wait_says(
        "node2",
        "status",
        "The fence waits for the delay before fence-node3 is used (at most",
    );
    cluster.wait_says("node2", "incident", "node3 is down: fence-node3 confirmed the fence");
    cluster.wait_formed();

    cluster.pull_cord("node3").unwrap();
    cluster.wait_says("node2", "status", "The fence waits for the agent of fence-node3 on node1");
    cluster.must("node2", "stonith confirm node3 --i-have-checked");
    cluster.wait_says("node2", "explain", "Node node3 is down: an operator confirmed that");
}
