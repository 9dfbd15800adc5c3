//! Provokes problems on real daemons, types their remedies as printed, and sees them go.

use serde_json::Value;
use tests_lab::Cluster;

fn problems(cluster: &Cluster) -> Vec<Value> {
    let status = cluster.json("node1", "status").unwrap();
    status["health"]["problems"].as_array().unwrap().clone()
}

#[track_caller]
fn follow_remedy(cluster: &Cluster, code: &str) {
    let find = || problems(cluster).into_iter().find(|problem| problem["code"] == code);
    cluster.wait(code, || find().is_some());
    cluster.settle();

    let problem = find().unwrap();
    let step = problem["steps"].as_array().unwrap().last().unwrap();
    let words: Vec<String> = serde_json::from_value(step["command"].clone()).expect(code);
    let command = words.join(" ");
    assert!(problem["remedy"].as_str().unwrap().contains(&command), "{problem}");

    cluster.sh("node1", &command).unwrap();
    cluster.wait(&format!("{command} ends {code}"), || problems(cluster).is_empty());
}

#[test]
#[ignore = "needs root and packages"]
fn each_printed_command_ends_its_problem() {
    let cluster = Cluster::start("remedies", 2);
    cluster.make_fence_devices();
    cluster.must(
        "node1",
        "resource create app ocf:systole:dummy op monitor interval=10s --group shop",
    );
    cluster.must("node1", "constraint location shop prefers node1 --wait=60");

    let checked = cluster.sh("node1", "systole check || true").unwrap();
    assert!(checked.contains("as a result, warning fencing-fragile"), "{checked}");

    let fail = "rm /run/resource-agents/dummy-app.state";
    let on_fail = |policy| {
        format!(
            "systole resource update app op monitor interval=10s on-fail={policy} --wait=60; {fail}"
        )
    };
    for (code, cause) in [
        ("operation-failed", fail),
        ("resource-unmanaged", "systole resource unmanage app"),
        ("resource-in-maintenance", "systole resource meta shop maintenance=true"),
        ("resource-in-maintenance", "systole node maintenance node1"),
        ("maintenance-mode", "systole property set maintenance-mode=true"),
        ("monitor-disabled", "systole resource update app op monitor interval=10s enabled=false"),
        ("resource-unmonitored", "cibadmin --delete --xpath \"//primitive[@id='app']/operations\""),
        ("resource-blocked", &on_fail("block")),
        ("node-failed", &on_fail("standby")),
        ("service-down", "crm_standby --node node1 -v on; crm_standby --node node2 -v on"),
    ] {
        cluster.sh("node1", cause).unwrap();
        follow_remedy(&cluster, code);
    }
}

#[test]
#[ignore = "needs root and packages"]
fn a_slow_probe_changes_no_verdict_and_a_second_copy_is_an_incident() {
    const AGENT: &str = "#!/bin/sh
case $1 in
start) touch /run/app ;;
stop) rm -f /run/app ;;
monitor) while [ -e /run/hold ]; do touch /run/held; sleep 0.1; done; [ -e /run/app ] || exit 7 ;;
*) exit 3 ;;
esac";
    let cluster = Cluster::start("probes", 2);
    cluster.make_fence_devices();
    for node in cluster.nodes() {
        let directory = "/usr/lib/ocf/resource.d/heartbeat";
        cluster.sh(node, &format!("mount -t tmpfs new {directory}; echo '{AGENT}' >{directory}/app; chmod +x {directory}/app")).unwrap();
    }
    cluster.must(
        "node1",
        "resource create app ocf:heartbeat:app op monitor interval=1h timeout=100s --force",
    );
    cluster.must("node1", "constraint location app prefers node1 --wait=60");
    cluster.wait("it is healthy", || problems(&cluster).is_empty());

    cluster.sh("node1", "touch /run/hold; systole resource refresh app").unwrap();
    cluster.wait("the probe runs", || cluster.sh("node1", "test -e /run/held").is_ok());
    assert!(cluster.must("node2", "health").contains("1 service running"));
    cluster.sh("node1", "rm /run/hold").unwrap();
    cluster.settle();

    cluster.sh("node2", "touch /run/app; systole resource refresh --node node2").unwrap();
    cluster.wait_says("node1", "incident", "app ran twice");
    cluster.wait("it is healthy again", || problems(&cluster).is_empty());
}
