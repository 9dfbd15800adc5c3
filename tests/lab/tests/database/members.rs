//! Standbys with a special purpose, and permanent slots.

use tests_lab::{CLIENT, Database};

use super::{ALLOW_REPLICATION, block, fail_over, has_table, problem, programs, start, until_sql};

const PAGE: &str = include_str!("../../../../manual/src/postgresql-members.md");
const SENDER: &str = "select sender_host from pg_stat_wal_receiver where status = 'streaming'";

/// Waits until `primary` takes writes, and `successor` is the only synchronous standby.
#[track_caller]
fn wait_for_pair(db: &Database, primary: &str, successor: &str) {
    db.wait_for_writes();
    db.until(&format!("only {successor} backs {primary}"), || {
        let status = db.status();
        let instance = db.instance(successor);
        status["primary"] == primary
            && status["can_fail_over"] == true
            && instance["state"] == "streaming"
            && instance["synchronous"] == true
            && db.instance("node3")["synchronous"] == false
    });
    assert_eq!(db.lost(primary).unwrap(), [0; 0]);
}

#[test]
#[ignore = "needs root and packages"]
fn a_standby_is_kept_from_promotion_cascaded_and_delayed() {
    let db = start("db-members", 3, "durability=degrade");
    assert_eq!(db.wait_redundant(), "node1");

    db.must_sh("node1", &block(PAGE, "Standbys for reports", 0));
    wait_for_pair(&db, "node1", "node2");
    db.must_fail("node1", "database switchover pg --to node3");
    db.must("node1", "database set pg never_promote= never_synchronous=");
    db.wait_redundant();

    db.must_sh("node1", &block(PAGE, "Cascading standbys", 0));
    until_sql(&db, "node3", SENDER, "10.77.0.2");
    wait_for_pair(&db, "node1", "node2");
    db.must("node1", "node standby node2 --wait=60");
    until_sql(&db, "node3", SENDER, "10.77.0.1");
    db.must("node1", "node unstandby node2 --wait=60");
    until_sql(&db, "node3", SENDER, "10.77.0.2");
    db.must_fail("node1", "database set pg upstream=node3:node2,node2:node3");
    db.must("node1", "database set pg upstream=");
    db.wait_redundant();

    delay_a_standby(&db);
}

fn delay_a_standby(db: &Database) {
    db.must_sql("node1", "create table precious ()");
    db.until("the table is replicated", || has_table(db, "node3", "precious"));
    db.must_sh("node1", &block(PAGE, "Delayed standbys", 0));
    until_sql(db, "node3", "show recovery_min_apply_delay", "1h");
    wait_for_pair(db, "node1", "node2");

    db.must_sql("node1", "drop table precious");
    let dropped_at = db.must_sql("node1", "select pg_current_wal_flush_lsn()");
    until_sql(db, "node3", &format!("select pg_last_wal_receive_lsn() >= '{dropped_at}'"), "t");
    assert!(has_table(db, "node3", "precious"));

    db.must("node1", "database switchover pg");
    wait_for_pair(db, "node2", "node1");
    assert!(has_table(db, "node3", "precious"));

    db.power_off("node2").unwrap();
    wait_for_pair(db, "node1", "node2");

    db.must("node1", "database set pg delay=");
    db.wait_redundant();
    until_sql(db, "node3", "select to_regclass('precious') is null", "t");
}

/// A database with the physical slot `replica` and the logical slot `capture`, and its primary.
fn with_slots(name: &str, version: u32) -> (Database, String) {
    let bin_dir = programs(version);
    let db = start(name, 2, &format!("bin_dir={bin_dir} {ALLOW_REPLICATION}"));
    let refused = db.must_fail("node1", "database set pg slots=capture:test_decoding:postgres");
    assert!(refused.contains("wal_level") && refused.contains("restored"), "{refused}");

    let declare =
        block(PAGE, "Permanent slots", 0).replace("pgoutput:app", "test_decoding:postgres");
    db.must_sh("node1", &declare);

    let primary = db.wait_redundant();
    assert_eq!(
        db.must_sql(&primary, &slot_query("capture", "confirmed_flush_lsn is not null")),
        "t"
    );
    for node in db.nodes() {
        until_sql(&db, node, &slot_query("replica", "slot_type"), "physical");
    }
    (db, primary)
}

fn slot_query(slot: &str, expression: &str) -> String {
    format!("select {expression} from pg_replication_slots where slot_name = '{slot}'")
}

#[test]
#[ignore = "needs root and packages"]
fn a_physical_slot_follows_its_consumer_and_a_lost_logical_slot_is_reported() {
    let (db, old) = with_slots("db-slots-15", 15);
    let standby = db.another(&[&old]);
    let receive = format!(
        "mkdir /run/wal; echo $$ >/run/receiver.pid; exec {}/pg_receivewal -h 10.77.0.100 -U postgres --slot=replica \
         --synchronous --status-interval=1 -D /run/wal",
        programs(15)
    );
    db.spawn(CLIENT, &["sh", "-c", &receive]).unwrap();
    let wait_for_consumer = |primary: &str, node: &str| {
        let position = db.must_sql(primary, "select pg_current_wal_flush_lsn()");
        until_sql(&db, node, &slot_query("replica", &format!("restart_lsn >= '{position}'")), "t");
    };
    wait_for_consumer(&old, standby);

    // Planned work keeps the logical slot, or needs an order.
    db.until("the slot is known", || {
        db.ok(&old, "database switchover pg --dry-run")
            .is_err_and(|error| error.to_string().contains("capture"))
    });
    for verb in ["database switchover pg".to_owned(), format!("node standby {old}")] {
        assert!(db.must_fail(&old, &verb).contains("loses the logical slot capture"));
    }
    db.must(&old, "database set pg shared_buffers=64MB");
    assert_eq!(db.wait_redundant(), old);
    assert_eq!(db.must_sql(&old, &slot_query("capture", "count(*)")), "1");

    db.must(&old, "database switchover pg --force");
    let new = db.wait_redundant();
    wait_for_consumer(&new, &new);
    wait_for_consumer(&new, &old);

    db.until("the logical slot is reported", || problem(&db, &new).contains("capture"));
    assert_eq!(db.must_sql(&new, &slot_query("capture", "count(*)")), "0");

    // A slot cannot be dropped while it is in use.
    db.must_sh(CLIENT, "kill $(cat /run/receiver.pid)");
    db.must(&new, "database set pg slots=");
    for node in db.nodes() {
        until_sql(&db, node, &slot_query("replica", "count(*)"), "0");
    }
    db.until("the report ends", || problem(&db, &new).is_empty());
}

#[test]
#[ignore = "needs root and packages"]
fn a_logical_slot_misses_no_change_in_a_failover_of_postgresql_17() {
    let (db, old) = with_slots("db-slots-17", 17);
    let standby = db.another(&[&old]);

    // PostgreSQL keeps the copy of a slot only once its consumer has passed the standby's position.
    let is_copied = slot_query("capture", "synced and not temporary");
    db.until("the slot is on the standby", || {
        db.must_sql(&old, "select pg_log_standby_snapshot()");
        db.must_sql(
            &old,
            "select count(*) from pg_logical_slot_get_changes('capture', null, null)",
        );
        db.must_sql(standby, &is_copied) == "t"
    });
    db.must_sql(&old, "insert into done values (-1)");

    let new = fail_over(&db);
    db.must_sql(&new, "insert into done values (-2)");
    let changes = "select count(*) from pg_logical_slot_get_changes('capture', null, null) where data like '%:-_'";
    assert_eq!(db.must_sql(&new, changes), "2");
}
