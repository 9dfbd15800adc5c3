//! A standby behind a slow link holds up neither a switchover nor the commits under `degrade`.

use tests_lab::Database;

use super::{programs, start};

/// Limits what the other servers send to node3, and gives it a backlog of several minutes.
fn hold_back_node3(db: &Database) {
    let limit = "tc qdisc add dev eth0 root handle 1: htb
        tc class add dev eth0 parent 1: classid 1:10 htb rate 1mbit quantum 60000
        nft 'add table ip slow; add chain ip slow out { type filter hook postrouting priority 0; };
             add rule ip slow out ip daddr 10.77.0.3 tcp sport 5432 meta priority set 1:10'";
    for node in ["node1", "node2"] {
        db.must_sh(node, limit);
    }
    let bulk = "select count(pg_logical_emit_message(true, 'bulk', repeat('x', 100000))) from generate_series(1, 400)";
    db.must_sql("node1", bulk);
}

/// The writers go on, without a loss, before node3 has received its backlog.
#[track_caller]
fn assert_not_waited_for(db: &Database, backlog_end: &str) {
    db.wait_for_writes();
    assert_eq!(db.lost("node2").unwrap(), [0; 0]);
    let is_behind = format!("select pg_last_wal_receive_lsn() < '{backlog_end}'");
    assert_eq!(db.must_sql("node3", &is_behind), "t");
}

#[test]
#[ignore = "needs root and packages"]
fn a_switchover_waits_only_for_its_successor_on_18() {
    let db = start("db-laggard", 3, &format!("bin_dir={} never_synchronous=node3", programs(18)));
    hold_back_node3(&db);
    let end = db.must_sql("node1", "select pg_current_wal_flush_lsn()");

    db.must("node1", "database switchover pg --to node2");
    assert_not_waited_for(&db, &end);
    assert!(!db.agent_log("node1").contains("terminated by"), "{}", db.logs());
}

#[test]
#[ignore = "needs root and packages"]
fn degrade_does_not_wait_for_a_standby_that_lags_on_17() {
    let db = start("db-degrade", 3, &format!("bin_dir={} durability=degrade", programs(17)));
    db.wait_redundant();
    hold_back_node3(&db);
    let end = db.must_sql("node1", "select pg_current_wal_flush_lsn()");

    super::lose(&db, "node1");
    assert_not_waited_for(&db, &end);
}
