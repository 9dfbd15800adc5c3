//! Several nodes must be fenced at the same time, including the DC.

use std::time::{Duration, Instant};

use tests_lab::Cluster;

#[test]
#[ignore = "needs root and packages"]
fn nodes_that_fail_to_stop_at_once_are_fenced_and_come_back() {
    storm("storm", 3);
}

/// No node is left to fence the last one until its peer is back.
#[test]
#[ignore = "needs root and packages"]
fn no_node_of_two_stays_off() {
    storm("storm2", 2);
}

fn storm(name: &str, count: usize) {
    let cluster = Cluster::start(name, count);
    let everywhere = cluster.nodes().join(",");
    cluster.make_fence_devices();
    // Without the limit for fences of one resource, so that all nodes are fenced.
    cluster.must("node1", "property set fence-limit=0");
    cluster.settle();

    // An agent whose start and stop always fail.
    let since = Instant::now();
    cluster.must(
        "node1",
        &format!(
            "resource create bad ocf:systole:dummy state=/run/bad fail_start_on={everywhere} \
             fail_stop_on={everywhere} --clone"
        ),
    );
    cluster.wait("all nodes were fenced", || cluster.fenced(since).len() == count);
    // Until the agent is fixed, every returning node retries the resource.
    let fixed = || {
        let on = cluster.nodes().iter().find(|node| cluster.ok(node, "status").is_ok());
        on.is_some_and(|node| {
            cluster.ok(node, "resource update bad fail_start_on= fail_stop_on=").is_ok()
        })
    };
    cluster.wait("the agent is fixed", fixed);
    let since = Instant::now();
    cluster.wait_formed();
    println!("all are back after {:?}", since.elapsed());
    let runs = |node: &String| cluster.sh(node, "test -e /run/bad").is_ok();
    cluster.wait("it runs on all", || cluster.nodes().iter().all(runs));
    cluster.settle();
    let since = Instant::now();
    cluster.stays(Duration::from_secs(5), "nobody is fenced", || cluster.fenced(since).is_empty());
}

/// A resource that cannot run need not be stopped: an invalid agent name, forced past the checks, and
/// parameters that the agent rejects.
#[test]
#[ignore = "needs root and packages"]
fn a_mistyped_agent_or_parameter_causes_no_fence() {
    let cluster = Cluster::start("typos", 3);
    cluster.make_fence_devices();
    cluster.settle();
    let since = Instant::now();
    for words in
        ["create one ip=10.77.99.1/16 nic=eth0", "create two ocf:systole:vip ip=10.77.99.1/16"]
    {
        let refused = cluster.must_fail("node1", &format!("resource {words}"));
        assert!(refused.contains("--force"), "{refused}");
        cluster.must("node1", &format!("--force resource {words}"));
    }
    cluster.wait("the status says what is wrong with both", || {
        let status = cluster.ok("node2", "status").unwrap_or_default();
        status.contains("is not a valid name") && status.contains("is not an IPv4 or IPv6")
    });
    cluster.settle();
    cluster.must("node1", "resource delete one two");
    cluster.settle();
    assert!(cluster.fenced(since).is_empty());
}

/// After two nodes were fenced because of a resource, it is blocked, and the status shows why.
#[test]
#[ignore = "needs root and packages"]
fn a_resource_that_cannot_be_stopped_is_blocked_after_two_fences() {
    let cluster = Cluster::start("brake", 3);
    let everywhere = cluster.nodes().join(",");
    cluster.make_fence_devices();
    cluster.settle();
    let since = Instant::now();
    cluster.must(
        "node1",
        &format!(
            "resource create bad ocf:systole:dummy state=/run/bad fail_start_on={everywhere} \
             fail_stop_on={everywhere}"
        ),
    );
    cluster.wait("the status says why it is blocked", || {
        let on = cluster.nodes().iter().find_map(|node| cluster.ok(node, "status").ok());
        on.is_some_and(|status| status.contains("2 nodes were fenced because bad failed there"))
    });
    cluster.wait_formed();
    cluster.settle();
    assert_eq!(cluster.fenced(since).len(), 2, "{:?}", cluster.fenced(since));
}
