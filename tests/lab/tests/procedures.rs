//! Planned work that is interrupted, cancelled or harmful.

use tests_lab::Cluster;

use crate::operator::schema::Schema;

/// An agent that finds its configuration missing only when it starts.
const PICKY: &str = "#!/bin/sh
case $1 in
    start) test -e /run/app.conf || exit 6; touch /run/$OCF_RESOURCE_INSTANCE;;
    stop) rm -f /run/$OCF_RESOURCE_INSTANCE;;
    monitor) test -e /run/$OCF_RESOURCE_INSTANCE || exit 7;;
esac";

fn runs(cluster: &Cluster, id: &str) -> bool {
    let status = cluster.json("node1", "status").unwrap();
    status["resources"]
        .as_array()
        .unwrap()
        .iter()
        .any(|one| one["id"] == id && one["state"] == "Started")
}

/// Begins a restart of `slow`, kills its client, and returns the procedure's id.
fn abandon_restart(cluster: &Cluster) -> String {
    let killed = "systole resource restart slow & \
        until systole cib show resources | grep -q slow-restart; do sleep 0.1; done; kill -9 $!";
    cluster.sh("node2", killed).unwrap();
    cluster.json("node1", "status").unwrap()["procedures"][0]["id"].as_str().unwrap().to_owned()
}

#[test]
#[ignore = "needs root and packages"]
fn a_restart_outlives_its_client_and_excludes_other_procedures() {
    let cluster = Cluster::start("procedures", 2);
    cluster.must("node1", "property set stonith-enabled=false");
    cluster.must(
        "node1",
        "resource create slow ocf:heartbeat:Delay startdelay=0 stopdelay=8 mondelay=0",
    );
    cluster.must("node1", "resource create other ocf:systole:dummy --wait=60");
    let configuration = || cluster.sh("node1", "cibadmin --query --scope configuration").unwrap();
    let before = configuration();

    let id = abandon_restart(&cluster);
    for words in [
        "node reboot node2 --yes --force",
        "stonith drill node2 --yes",
        "resource restart slow --force",
    ] {
        let refused = cluster.must_fail("node1", words);
        assert!(refused.contains("a restart of slow is in progress"), "{refused}");
    }
    cluster.must("node1", "resource restart other");
    assert!(cluster.must("node1", &format!("procedure follow {id}")).contains("slow runs again"));
    assert!(runs(&cluster, "slow"));

    let id = abandon_restart(&cluster);
    cluster.must("node1", &format!("procedure cancel {id}"));
    assert!(
        cluster.must_fail("node2", &format!("procedure follow {id}")).contains("root cancelled it")
    );
    cluster.sh("node1", "crm_resource --wait").unwrap();
    assert!(runs(&cluster, "slow"));
    assert_eq!(configuration(), before);
    cluster.wait_says("node1", "history list", "on node2: asked to begin the restart of slow");
    cluster.wait_says(
        "node2",
        "history list",
        &format!("on node1: asked to cancel procedure {id}"),
    );
    Schema::read().check("procedure list", &cluster.json("node1", "procedure list").unwrap());
}

/// "Not configured" keeps a resource off all nodes, so ending the standby is not enough.
#[test]
#[ignore = "needs root and packages"]
fn a_drain_that_loses_a_service_is_undone() {
    let cluster = Cluster::start("lost-in-drain", 2);
    cluster.must("node1", "property set stonith-enabled=false");
    cluster.sh("node1", "touch /run/app.conf").unwrap();
    let path = "/usr/lib/ocf/resource.d/systole/picky";
    for node in ["node1", "node2"] {
        cluster.sh(node, &format!("cat >{path} <<'END'\n{PICKY}\nEND\nchmod +x {path}")).unwrap();
    }
    for id in ["app", "second"] {
        let create = "ocf:systole:picky meta readiness-check=basic resource-stickiness=100 --disabled --force";
        cluster.must("node1", &format!("resource create {id} {create}"));
        cluster.must("node1", &format!("constraint location {id} prefers node1=50"));
        cluster.must("node1", &format!("resource enable {id} --wait=60"));
    }
    // Only its stickiness has kept it on node1.
    cluster.must("node1", "constraint location second prefers node2=80");

    let failed = cluster.must_fail("node2", "node reboot node1 --yes --run false");
    assert!(failed.contains("without it, app is not running"), "{failed}");
    assert!(failed.contains("second is now banned from node2"), "{failed}");
    cluster.wait("both run again", || runs(&cluster, "app") && runs(&cluster, "second"));

    // The failed reboot does not block the repair.
    cluster.must("node2", "resource restart app");
    cluster.must("node2", "procedure cancel reboot");
    assert!(cluster.json("node1", "status").unwrap()["procedures"].is_null());
    let ended = cluster.must_fail("node1", "procedure follow reboot");
    assert!(ended.contains("it was cancelled at node1"), "{ended}");
}
