//! Rolling reboots, and backup and restore, of a cluster with a database.

use std::time::{Duration, Instant};

use tests_lab::{Database, REBOOTS, commands};

use super::{SERVER_PROCESSES, assert_no_failures, start};

const BACKUP: &str = include_str!("../../../../manual/src/backup.md");

fn reboots(db: &Database, node: &str) -> String {
    std::fs::read_to_string(db.disk(node, REBOOTS.as_ref()).unwrap()).unwrap_or_default()
}

#[test]
#[ignore = "needs root and packages"]
fn one_command_reboots_all_nodes_and_loses_no_write() {
    let directory = tempfile::tempdir().unwrap();
    let db = Database::start(Database::lab("db-reboot", 3).reboots(directory.path()).unwrap(), "")
        .unwrap();
    let primary = db.wait_redundant();
    let (local, since) = (db.another(&[&primary]), Instant::now());
    let command = format!("! {SERVER_PROCESSES} && echo upgrade >>{REBOOTS}");
    let words = ["systole", "node", "reboot", "--all", "--yes", "--run", &command];
    let output = db.exec(local, &words, Duration::from_secs(600)).unwrap();
    assert!(
        output.stdout.contains(&format!("{local} (3 of 3)")),
        "{}{}{}",
        output.stdout,
        output.stderr,
        db.logs()
    );
    db.until("the reboot ends", || {
        db.json(&primary, "node reboot --status").is_ok_and(|left| left.is_null())
    });
    assert!(db.redundant_primary().is_some(), "{}", db.logs());
    assert!(db.must(local, "procedure follow reboot").contains("complete, and redundancy is back"));
    db.wait_for(Duration::from_secs(20), "the fence devices are verified", || {
        !db.must_sh(local, "systole health || true").contains("fencing-unchecked")
    });
    db.wait_redundant();
    println!("{}no writes for {:?}", output.stdout, db.writers().longest_gap(since));
    for node in db.nodes() {
        assert_eq!(reboots(&db, node), "upgrade\nreboot\n");
        assert!(db.fencing_of(local, node).is_empty());
        db.must_sh(node, "test ! -e /var/lib/pacemaker/lrm/secrets/systole-reboot");
    }
    assert_no_failures(&db, local);
}

#[test]
#[ignore = "needs root and packages"]
fn a_failed_command_stops_the_reboot_until_it_is_resumed() {
    let directory = tempfile::tempdir().unwrap();
    let db =
        Database::without_database(Database::lab("reboot", 3).reboots(directory.path()).unwrap())
            .unwrap();
    db.must_sh(
        "node1",
        "systole resource create pinned ocf:systole:dummy; systole resource ban pinned node1
         systole resource ban pinned node3 --wait=60",
    );
    let refused = db.must_fail("node1", "node reboot --all --yes");
    assert!(refused.contains("without node2, pinned is not running"), "{refused}");
    db.must("node1", "resource clear pinned");
    db.must_sh(
        "node2",
        "ln -s /bin/sleep /run/sleep; systole resource create app ocf:systole:process 'command=/run/sleep 900' --disabled
         systole resource move app node2; systole resource enable app --wait=60",
    );
    db.wait_says("node1", "status", "app has nowhere to fail over");
    assert!(
        db.must_fail("node1", "node reboot node2 --yes").contains("app has nowhere to fail over")
    );
    db.must("node1", "resource delete app --wait=60");

    // The second attempt restarts the daemon, as a package upgrade can.
    let command =
        "ls /run/fixed && systole cluster stop && (setsid systole daemon >/run/log 2>&1 &)";
    let failed =
        db.ok_words("node1", &["node", "reboot", "node2", "--yes", "--run", command]).unwrap_err();
    assert!(failed.to_string().contains("the command failed: exit status: 2"), "{failed}");
    assert!(db.must("node3", "status").contains("node reboot --resume"));
    assert!(!db.must("node3", "cib show").contains("/run/fixed"));
    assert!(!db.must("node3", "config show").contains("systole-reboot"));
    assert!(!db.must("node3", "history list").contains("deadline_s"));
    assert!(db.must_fail("node3", "node reboot node1 --yes").contains("another reboot"));
    assert_eq!(reboots(&db, "node2"), "");
    db.must_sh("node2", "grep /run/fixed /var/log/pacemaker/reboot-command.log; touch /run/fixed");
    assert!(db.must_sh("node3", "systole node reboot --resume").contains("complete"));
    assert_eq!(reboots(&db, "node2"), "reboot\n");
    assert!(!db.must("node3", "status").contains("standby"));

    db.must_fail("node1", "node reboot node3 node2 --yes --run false");
    assert!(db.must("node1", "node reboot --cancel").contains("unstandby node3"));
    assert_eq!(reboots(&db, "node3") + &reboots(&db, "node2"), "reboot\n");
}

/// The backup names a primary whose data is stale by the time of each restore.
#[test]
#[ignore = "needs root and packages"]
fn a_backup_restores_a_running_and_a_wiped_cluster_without_losing_rows() {
    let db = start("db-backup", 3, "");
    let old = db.wait_redundant();
    let backup = db.must_sh(
        "node1",
        &format!("cd /run; {} cat site.backup", commands(BACKUP, 0).replace('\n', " >&2;")),
    );
    let rename = |from: &str, to: &str| {
        db.must_sh(
            "node3",
            &format!(
                "sed -i 's/cluster_name: {from}/cluster_name: {to}/' /etc/corosync/corosync.conf"
            ),
        )
    };
    rename("lab", "other");
    assert!(
        db.must_fail("node3", "cluster backup /run/wrong")
            .contains("describes the cluster 'other'")
    );
    rename("other", "lab");
    for node in db.nodes() {
        std::fs::write(db.root(node).unwrap().join("run/site.backup"), &backup).unwrap();
    }
    let restore = |node: &str| db.must_sh(node, &format!("cd /run; {}", commands(BACKUP, 1)));
    assert!(restore("node2").contains("Already up to date"));

    db.must_sh(
        "node1",
        &format!(
            "systole node standby {old} --wait=100; systole resource create new ocf:systole:dummy"
        ),
    );
    db.must_sh(
        "node1",
        "systole tag create later new; echo '# changed' >>/etc/corosync/corosync.conf",
    );
    db.wait_for_writes();
    let done = restore("node1");
    assert!(done.contains("Stop new") && done.contains("replace corosync.conf"), "{done}");
    assert_ne!(db.wait_redundant(), old);
    assert!(restore("node1").contains("Already up to date"));

    db.must_sh("node1", &format!("systole node standby {old} --wait=100"));
    db.wait_for_writes();
    db.must_sh("node1", "systole property set stop-all-resources=true --wait=100");
    for node in db.nodes() {
        db.must_sh(
            node,
            "systole cluster stop --force; rm -rf /etc/corosync/* /var/lib/pacemaker/* /run/systole/*",
        );
        assert!(restore(node).contains("create /etc/corosync/authkey"));
    }
    db.nodes().iter().for_each(|node| db.start_daemon(node));
    db.wait_formed();
    db.settle();
    assert!(restore("node3").contains("restore the secret parameter password of pg"));
    db.wait_redundant();
}
