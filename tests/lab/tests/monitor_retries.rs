//! Monitors that are repeated before their failure counts, and monitors that keep failing.

use tests_lab::Cluster;

/// Each monitor of the running resource takes one line from `/run/faults`, and runs it.
const AGENT: &str = r#"#!/bin/sh
case $1 in
    start) touch /run/app /run/faults; echo start >>/run/starts;;
    stop) rm -f /run/app;;
    monitor)
        test -e /run/app || exit 7
        fault=$(head -1 /run/faults)
        [ -z "$fault" ] || sed -i 1d /run/faults
        eval "$fault";;
esac"#;

fn inject(cluster: &Cluster, faults: &str) {
    cluster.sh("node1", &format!("printf '{faults}' >/run/new; mv /run/new /run/faults")).unwrap();
}

fn starts(cluster: &Cluster) -> usize {
    cluster.sh("node1", "cat /run/starts").unwrap().lines().count()
}

fn shows_tolerated(cluster: &Cluster) -> bool {
    cluster.sh("node1", "systole status; true").unwrap().contains("tolerated")
}

#[test]
#[ignore = "needs root and packages"]
fn a_resource_survives_as_many_monitor_failures_as_it_allows() {
    let cluster = Cluster::start("retries", 1);
    cluster.must("node1", "property set stonith-enabled=false");
    let path = "/usr/lib/ocf/resource.d/systole/moody";
    cluster.sh("node1", &format!("cat >{path} <<'END'\n{AGENT}\nEND\nchmod +x {path}")).unwrap();
    cluster.must(
        "node1",
        "resource create app ocf:systole:moody op monitor interval=1s timeout=5s --force --wait=60",
    );

    for invalid in ["-1", "11", "INFINITY", "2x"] {
        let refused =
            cluster.must_fail("node1", &format!("resource meta app monitor-retries={invalid}"));
        assert!(refused.contains("an integer from 0 to 10"), "{refused}");
    }
    cluster.must("node1", "resource meta app monitor-retries=2 --wait=60");

    inject(&cluster, "true\\nsleep 60\\nexit 1\\ntrue\\nexit 1\\n");
    cluster.wait_says("node1", "status", "app: 3 monitor failures were tolerated on node1");
    assert_eq!(cluster.json("node1", "health").unwrap()["state"], "ok");
    cluster.must("node1", "resource cleanup app");
    cluster.wait("the notice is gone", || !shows_tolerated(&cluster));
    cluster.settle();
    assert_eq!(starts(&cluster), 1);

    inject(&cluster, "true\\nexit 1\\nexit 1\\nexit 1\\n");
    cluster.wait("the third failure in a row counts", || starts(&cluster) == 2);
    cluster.settle();
    assert!(!shows_tolerated(&cluster));

    inject(&cluster, "true\\nexit 7\\n");
    cluster.wait("'not running' counts at once", || starts(&cluster) == 3);
}

#[test]
#[ignore = "needs root and packages"]
fn a_crash_loop_is_over_once_its_remedy_has_moved_the_resource() {
    let cluster = Cluster::start("loop-moved", 2);
    cluster.must("node1", "property set stonith-enabled=false");
    // The agent takes only a regular file as a sign of life.
    cluster.sh("node1", "mkdir /run/shop").unwrap();
    cluster.must("node1", "node standby node2");
    cluster.must(
        "node1",
        "resource create shop ocf:heartbeat:Dummy state=/run/shop op monitor interval=1s timeout=60s",
    );
    cluster.must("node1", "constraint location shop prefers node1=50");
    cluster.must("node1", "node unstandby node2");
    let health = || cluster.sh("node1", "systole health; true").unwrap();
    cluster.wait("the loop is reported", || health().contains("migration-threshold=3"));

    let said = cluster.sh("node1", "systole resource meta shop failure-timeout=60d 2>&1").unwrap();
    assert!(said.contains("49 days, the maximum"), "{said}");

    cluster.must("node1", "resource meta shop migration-threshold=3");
    cluster.wait("it has moved", || cluster.sh("node2", "test -f /run/shop").is_ok());
    let said = health();
    assert!(said.contains("operation-failed") && !said.contains("crash-loop"), "{said}");
}
