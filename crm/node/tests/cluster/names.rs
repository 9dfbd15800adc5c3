//! Nodes for which `corosync.conf` has only addresses.

use super::*;

fn cluster(hosts: [&'static str; 3]) -> Cluster {
    let mut cluster = Cluster::new(planner);
    cluster.hosts = Some(hosts);
    (1..=3).for_each(|n| cluster.boot(n));
    cluster
}

fn names_on(cluster: &Cluster, n: u32) -> Vec<&str> {
    cluster.nodes[&NodeId(n)].names().values().map(String::as_str).collect()
}

#[test]
fn nodes_without_a_configured_name_are_called_by_their_host_names() {
    let mut cluster = cluster(["alpha", "beta", "gamma"]);
    assert_eq!(names_on(&cluster, 1), ["alpha", "10.0.0.2", "10.0.0.3"]);
    cluster.view(&[1, 2]);
    cluster.run(100);
    for n in [1, 2] {
        assert_eq!(names_on(&cluster, n), ["alpha", "beta", "10.0.0.3"]);
    }
    cluster.view(&[1, 2, 3]);
    cluster.run(200);
    cluster.load(2, RESOURCES);
    cluster.run(300);
    for n in 1..=3 {
        assert_eq!(names_on(&cluster, n), ["alpha", "beta", "gamma"]);
        let cib = cluster.cib(n);
        let states = cib.descendants().filter(|state| state.name() == "node_state");
        let mut named: Vec<&str> = states.filter_map(|state| state.attr("uname")).collect();
        named.sort_unstable();
        assert_eq!(named, ["alpha", "beta", "gamma"]);
        // Attributes are kept under the names of their nodes.
        assert!(cib.find_id("status-3-.feature-set").is_some());
    }
    // An absent node keeps its name, even on a node that has just started.
    cluster.crash(1);
    cluster.crash(3);
    cluster.boot(3);
    cluster.view(&[2, 3]);
    cluster.run(400);
    assert_eq!(names_on(&cluster, 3), ["alpha", "beta", "gamma"]);
}

#[test]
fn duplicate_host_name_makes_one_node_leave_with_a_reason() {
    let mut cluster = cluster(["alpha", "alpha", "gamma"]);
    cluster.view(&[1, 2, 3]);
    cluster.run(100);
    assert_eq!(cluster.log, ["2: leaves the ring"]);
    cluster.crash(2);
    cluster.view(&[1, 3]);
    cluster.run(200);
    assert_eq!(names_on(&cluster, 3), ["alpha", "10.0.0.2", "gamma"]);
}

#[test]
fn member_lost_before_announcing_its_name_does_not_block_the_view() {
    let mut cluster = cluster(["alpha", "beta", "gamma"]);
    cluster.view(&[1, 2, 3]);
    // Drop node 3's undelivered messages.
    for ring in cluster.rings.values_mut() {
        ring.retain(|message| message.sender != NodeId(3));
    }
    cluster.crash(3);
    cluster.run(100);
    assert!(!cluster.nodes[&NodeId(1)].is_synced());
    cluster.view(&[1, 2]);
    cluster.run(200);
    assert_eq!(names_on(&cluster, 1), ["alpha", "beta", "10.0.0.3"]);
    assert_eq!(cluster.cib(2).attr("dc-uuid"), Some("1"));
}
