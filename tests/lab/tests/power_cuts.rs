//! Power cuts that lose unsynced writes, and the files that must survive them.

use tests_lab::{Cluster, Lab};

const DISKS: [&str; 2] = ["/etc/corosync", "/var/lib/pacemaker"];
const CONF: &str = "/etc/corosync/corosync.conf";

fn cluster(name: &str) -> Cluster {
    let cluster = Cluster::start_lab(Cluster::lab(name, 3).lossy(&DISKS).build().unwrap());
    cluster.make_fence_devices();
    cluster
}

fn blackout(lab: &Lab) {
    for node in lab.nodes().iter().rev() {
        lab.power_off(node).unwrap();
    }
    lab.power_on_nodes().unwrap();
}

#[test]
#[ignore = "needs root and packages"]
fn the_lab_keeps_only_what_was_synced() {
    let lab = Lab::builder("lossy", 1)
        .persistent(DISKS[0])
        .persistent(DISKS[1])
        .lossy(&DISKS)
        .build()
        .unwrap();
    lab.power_on_nodes().unwrap();
    for disk in DISKS {
        lab.sh(
            "node1",
            &format!("cd {disk}; echo a >synced; sync synced .; mv synced renamed; echo b >new"),
        )
        .unwrap();
    }

    blackout(&lab);

    for disk in DISKS {
        assert_eq!(lab.sh("node1", &format!("cd {disk}; grep -r ''")).unwrap(), "synced:a\n");
    }
}

#[test]
#[ignore = "needs root and packages"]
fn an_acknowledged_key_link_and_secret_survive_a_blackout() {
    let cluster = cluster("durable");
    cluster.must("node1", "resource create db ocf:systole:dummy");

    for (change, query) in [
        ("systole cluster rekey", "sha256sum /etc/corosync/authkey"),
        (
            "systole cluster link add node1=10.77.1.101 node2=10.77.1.102 node3=10.77.1.103",
            "cat /etc/corosync/*.conf",
        ),
        ("echo value | systole secret set db passwd", "systole secret get db passwd || true"),
    ] {
        let before = cluster.sh("node1", query).unwrap();
        let after = cluster.sh("node1", &format!("{change} >&2 && {{ {query}; }}")).unwrap();
        assert_ne!(before, after);

        blackout(&cluster);
        cluster.wait_formed();
        cluster.settle();

        for node in cluster.nodes() {
            assert_eq!(cluster.sh(node, query).unwrap(), after, "{change}: {node}");
        }
    }
}

#[test]
#[ignore = "needs root and packages"]
fn an_edit_of_corosync_conf_is_saved_and_reported_until_it_is_deleted() {
    let cluster = cluster("edited");
    let saved = format!("{CONF}.edited-1");
    cluster.sh("node2", &format!("echo '# a local comment' >>{CONF}")).unwrap();
    cluster
        .sh("node3", &format!("sed -i 's/version: 2/&\\n token: 30000/' {CONF}; sync -f {CONF}"))
        .unwrap();

    cluster.power_off("node3").unwrap();
    cluster.wait_says("node1", "status", &saved);
    cluster.sh("node3", &format!("grep 30000 {saved} && ! grep 30000 {CONF}")).unwrap();
    cluster.sh("node2", &format!("grep 'a local comment' {CONF}")).unwrap();

    blackout(&cluster);
    cluster.wait_formed();
    cluster.wait_says("node2", "status", "The edited corosync.conf of node3");

    cluster.sh("node3", &format!("rm {saved}")).unwrap();
    cluster.wait("the message is gone", || !cluster.must("node2", "status").contains("edited"));
}
