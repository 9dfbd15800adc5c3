//! Nodes that return with less than they had, and data that old state must not destroy.

use tests_lab::Database;

use super::{advance_wal, bring_back, lose, on_all, problem, start, until_sql};

const HOME: &str = Database::HOME;
/// Has the second copy of `progress.json`.
const BESIDE_CIB: &str = "/var/lib/pacemaker/databases/pg";

/// Overwrites a WAL record of `node` that is followed by acknowledged commits.
fn damage_wal(db: &Database, primary: &str, node: &str) {
    db.must_sql(primary, "checkpoint");
    let place =
        db.must_sql(primary, "select * from pg_walfile_name_offset(pg_current_wal_insert_lsn())");
    let (file, offset) = place.split_once('|').unwrap();

    // The server rewrites its current page from memory, so that page has to be completed.
    db.must_sql(primary, "create table filler as select generate_series(1, 1000)");
    for node in db.nodes() {
        db.until("the rows are replayed", || db.sql(node, "table filler").is_ok());
    }
    db.must_sql(primary, "drop table filler");
    db.must_sh(
        node,
        &format!(
            "printf XXXXXXXX | dd of={HOME}/data/pg_wal/{file} bs=1 seek={offset} conv=notrunc"
        ),
    );
}

fn stop_instance(db: &Database, node: &str) {
    db.must(node, &format!("node standby {node} --wait=60 --force"));
}

fn start_instance(db: &Database, node: &str) {
    db.must(node, &format!("node unstandby {node}"));
}

fn copies(db: &Database, node: &str) -> usize {
    db.agent_log(node).matches("Repair(Copy").count()
}

#[test]
#[ignore = "needs root and packages"]
fn a_primary_with_damaged_wal_fails_over_after_a_crash_or_a_blackout() {
    let db = start("db-wal", 3, "");
    let first = db.wait_redundant();
    damage_wal(&db, &first, &first);
    db.signal_postmaster(&first, "KILL").unwrap();
    let second = db.wait_redundant();
    assert_ne!(second, first);

    damage_wal(&db, &second, &second);
    lose(&db, &second);
    for node in db.nodes().iter().filter(|node| **node != second) {
        lose(&db, node);
    }
    for node in db.nodes() {
        bring_back(&db, node);
    }
    assert_ne!(db.wait_redundant(), second);
}

#[test]
#[ignore = "needs root and packages"]
fn a_restart_verifies_the_wal_only_if_the_shutdown_fails() {
    let db = start("db-forced", 2, "");
    let primary = db.wait_redundant();
    let request_restart = "attrd_updater --private -n '#database-request-pg' -U restart";
    let logged = |text: &str| db.agent_log(&primary).matches(text).count();

    db.must_sh(&primary, request_restart);
    db.until("it restarts", || logged("starting the server as Primary") == 1);
    assert_eq!(db.wait_redundant(), primary);
    assert_eq!(logged("Verify("), 0);

    damage_wal(&db, &primary, &primary);

    // A session that waits for this program holds up the shutdown checkpoint.
    let hold = r#"copy (select 1) to program 'trap "" INT TERM; sleep 61'"#;
    let psql = ["runuser", "-u", "postgres", "--", "psql", "-h", "/run/postgresql", "-c", hold];
    db.spawn(&primary, &psql).unwrap();
    db.until("the program runs", || db.run(&primary, "pgrep -fx 'sleep 61'").is_ok());

    db.must_sh(&primary, request_restart);
    db.until("it shuts down", || logged("stopping the server") == 2);
    db.signal_postmaster(&primary, "KILL").unwrap();
    assert_ne!(db.wait_redundant(), primary);
    assert_eq!(logged("starting the server as Primary"), 1);
}

#[test]
#[ignore = "needs root and packages"]
fn a_standby_with_damaged_files_heals() {
    let db = start("db-heal", 3, "");
    let primary = db.wait_redundant();
    let node = db.another(&[&primary]).to_owned();
    let before = copies(&db, &node);
    let restart_after = |script: &str| {
        stop_instance(&db, &node);
        db.must_sh(&node, &format!("cd {HOME}; {script}"));
        start_instance(&db, &node);
        db.wait_redundant();
    };

    damage_wal(&db, &primary, &node);
    restart_after(":");
    restart_after("sed -i s/serial=/serial=9/ state.json; truncate -s 20 progress.json");
    restart_after("truncate -s 20 server.key");
    restart_after("truncate -s 0 data/pg_wal/????????????????????????");
    assert_eq!(copies(&db, &node), before, "{}", db.logs());

    restart_after("printf XXXX | dd of=data/global/pg_control bs=1 seek=24 conv=notrunc");
    assert!(copies(&db, &node) > before);
}

#[test]
#[ignore = "needs root and packages"]
fn a_standby_heals_although_the_servers_speak_german() {
    let db = start("db-german", 2, "");
    on_all(
        &db,
        "cp -a /usr/lib/locale /run; mount --bind /run/locale /usr/lib/locale
        localedef --no-archive -i de_DE -f UTF-8 de_DE.UTF-8",
    );
    let primary = db.wait_redundant();
    let standby = db.another(&[&primary]).to_owned();

    let limits = "durability=degrade wal_keep_size=0 max_slot_wal_keep_size=16MB";
    db.must(&primary, &format!("database set pg {limits}"));
    for node in db.nodes() {
        db.must_sql(node, "alter system set lc_messages = 'de_DE.UTF-8'");
        db.must_sql(node, "select pg_reload_conf()");
    }

    let before = copies(&db, &standby);
    stop_instance(&db, &standby);
    advance_wal(&db, &primary, 6);
    start_instance(&db, &standby);
    db.wait_redundant();
    let after_gap = copies(&db, &standby);
    assert!(after_gap > before, "{}", db.logs());

    stop_instance(&db, &standby);
    db.must_sh(&standby, &format!("echo damaged >{HOME}/data/global/pg_filenode.map"));
    start_instance(&db, &standby);
    db.wait_redundant();
    assert!(copies(&db, &standby) > after_gap, "{}", db.logs());

    for node in db.nodes() {
        until_sql(&db, node, "show lc_messages", "de_DE.UTF-8");
    }
}

#[test]
#[ignore = "needs root and packages"]
fn the_only_copy_of_acknowledged_rows_is_kept_and_reported() {
    let db = start("db-kept", 2, "");
    assert_eq!(db.wait_redundant(), "node1");
    stop_instance(&db, "node2");
    db.must_sh("node2", &format!("cp -a {HOME} {HOME}.snapshot"));
    start_instance(&db, "node2");
    db.wait_redundant();
    db.must_sql("node1", "insert into done values (-1)");

    // The primary leaves while the record still says that the standby has every commit.
    db.must("node1", "database set pg durability=strict");
    stop_instance(&db, "node2");
    stop_instance(&db, "node1");
    db.must_sh("node2", &format!("rm -r {HOME}; mv {HOME}.snapshot {HOME}"));
    // With this file, the node would notice the revert.
    db.must_sh("node2", &format!("rm {BESIDE_CIB}/progress.json"));
    start_instance(&db, "node2");
    db.until("the reverted node leads", || db.status()["primary"] == "node2");

    start_instance(&db, "node1");
    db.until("the loss is reported", || db.must("node2", "status").contains("data loss"));
    assert!(problem(&db, "node1").contains("systole database rebuild pg --node node1"));
    db.until("the row can be read", || {
        db.sql("node1", "select number from done where number = -1").is_ok_and(|rows| rows == "-1")
    });
    assert!(!db.agent_log("node1").contains("Repair("));

    db.must("node2", "database rebuild pg --node node1 --wait=100");
    db.until("it is a standby", || db.redundant_primary().is_some());
}

#[test]
#[ignore = "needs root and packages"]
fn a_refused_connection_does_not_turn_a_rewind_into_a_copy() {
    let db = start("db-refused", 2, "");
    assert_eq!(db.wait_redundant(), "node1");
    // The limit does not apply to replication connections, so a copy would succeed.
    db.must_sql("node1", "alter database postgres connection limit 0");
    db.must_sh("node1", "pkill -STOP -f 'postgres: walsende[r]'
        su postgres -c \"psql -c 'set synchronous_commit=local' -c 'insert into done values (-1)'\"");
    db.power_off("node1").unwrap();
    db.until("the rewind is retried", || {
        db.agent_log("node1").matches("Repair(Rewind, \"node2\") begins").count() > 4
    });

    db.must_sql("node2", "alter database postgres connection limit -1");
    db.wait_redundant();
    assert_eq!(copies(&db, "node1"), 0);
}

#[test]
#[ignore = "needs root and packages"]
fn a_backup_that_replaces_an_interrupted_copy_is_adopted() {
    let db = start("db-restored", 2, "");
    assert_eq!(db.wait_redundant(), "node1");
    db.must_sql("node1", "insert into done values (-1)");
    db.must_sh(
        "node1",
        &format!("cd /; su postgres -c 'pg_basebackup -N -c fast -D {HOME}.backup'"),
    );
    db.must("node1", "database switchover pg --to node2");
    db.wait_redundant();

    db.must_sh("node1", "systole database set pg 'copy_command=touch $PGDATA/part; sleep 600'");
    db.must("node1", "database rebuild pg --node node1");
    db.until("the copy runs", || db.run("node1", &format!("test -e {HOME}/data/part")).is_ok());
    db.must("node1", "database delete pg");

    // Both nodes keep their old state.
    db.must_sh("node2", &format!("rm -r {HOME}/data"));
    db.must_sh("node1", &format!("rm {HOME}/data/part; cp -a {HOME}.backup/. {HOME}/data"));
    db.must_sh("node1", &format!("systole database create pg postgresql --address 10.77.0.100 --adopt {HOME}/data --wait=100"));
    assert_eq!(db.must_sql("node2", "select count(*) from done where number = -1"), "1");
}
