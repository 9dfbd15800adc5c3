//! Harm that shows only long after an event: to VACUUM, to a delayed copy, to a restore, or at the next failover.

use tests_lab::Database;

use super::{
    advance_wal, as_postgres, assert_mentions, bring_back, has_table, lose, on_all, problem,
    programs, refusal, start, until_sql,
};

fn start_version(name: &str, nodes: usize, version: u32) -> Database {
    start(name, nodes, &format!("bin_dir={}", programs(version)))
}

/// Completes this many segments of WAL, and lets the server recycle them.
#[track_caller]
fn wait_until_vacuum_cleans(db: &Database, primary: &str) {
    db.must_sql(
        primary,
        "create table dead with (autovacuum_enabled = off) as select generate_series(1, 100)",
    );
    db.must_sql(primary, "delete from dead");
    db.until("VACUUM removes the rows", || {
        as_postgres(db, primary, "psql -c 'vacuum verbose dead' 2>&1")
            .contains("tuples: 100 removed")
    });
    db.must_sql(primary, "drop table dead");
}

fn vacuum_goes_on(name: &str, version: u32, settings: &str) {
    let db = start_version(name, 3, version);
    db.must_sh(
        "node1",
        &format!("systole database set pg wal_receiver_status_interval=1s {settings}"),
    );
    let old = db.wait_redundant();
    until_sql(&db, &old, "select count(xmin) from pg_replication_slots", "2");

    db.must(&old, "database switchover pg");
    let new = db.wait_redundant();
    wait_until_vacuum_cleans(&db, &new);

    // The slot of an absent standby lets go of the rows, but not of the WAL.
    let absent = db.another(&[&new]);
    db.must(&new, &format!("node standby {absent} --wait=60"));
    let retained =
        format!("select restart_lsn from pg_replication_slots where slot_name ~ '{absent}'");
    let before = db.must_sql(&new, &retained);
    advance_wal(&db, &new, 1);
    wait_until_vacuum_cleans(&db, &new);
    assert_eq!(db.must_sql(&new, &retained), before);
}

#[test]
#[ignore = "needs root and packages"]
fn feedback_holds_back_no_vacuum_without_its_standby_on_15() {
    vacuum_goes_on("db-vacuum-15", 15, "hot_standby_feedback=on");
}

#[test]
#[ignore = "needs root and packages"]
fn feedback_holds_back_no_vacuum_without_its_standby_on_18() {
    vacuum_goes_on("db-vacuum-18", 18, "wal_level=logical");
}

#[test]
#[ignore = "needs root and packages"]
fn an_old_transaction_and_a_full_tablespace_are_reported() {
    let db = start("db-horizon", 2, "");
    db.must_sh(
        "node1",
        "systole database set pg autovacuum_freeze_max_age=100000 max_prepared_transactions=1",
    );
    let primary = db.wait_redundant();

    db.must_sql(&primary, "begin; create table held (); prepare transaction 'forgotten'");
    let burn = "do $$ begin for i in 1..50000 loop
        set local synchronous_commit = off; perform pg_current_xact_id(); commit; end loop; end $$";
    db.must_sql(&primary, burn);
    db.until("it is reported", || {
        problem(&db, &primary).contains("'forgotten' has held back VACUUM")
    });
    db.must_sql(&primary, "rollback prepared 'forgotten'");
    db.until("the report ends", || problem(&db, &primary).is_empty());

    let space = "/var/lib/postgresql/space";
    on_all(
        &db,
        &format!(
            "mkdir {space}; mount -t tmpfs -o size=8m,mode=700,uid=$(id -u postgres) t {space}"
        ),
    );
    db.must_sql(&primary, &format!("create tablespace small location '{space}'"));
    db.must_sh(&primary, &format!("fallocate -l 7800k {space}/filler"));
    db.until("it is reported", || {
        problem(&db, &primary).contains(&format!("nearly full at {space}"))
    });
}

#[test]
#[ignore = "needs root and packages"]
fn a_paused_delayed_standby_keeps_its_data_and_a_diverged_primary_is_copied_on_18() {
    let db = start_version("db-proof", 3, 18);
    db.must_sql("node1", "create table precious ()");
    db.until("the table is replicated", || has_table(&db, "node3", "precious"));
    let limits = "wal_keep_size=16MB max_slot_wal_keep_size=32MB hot_standby_feedback=on";
    db.must_sh(
        "node1",
        &format!("systole database set pg delay=node3:1h durability=degrade {limits}"),
    );
    until_sql(&db, "node3", "show recovery_min_apply_delay", "1h");
    assert_eq!(db.must_sql("node3", "show hot_standby_feedback"), "off");
    db.must_sql("node1", "drop table precious");
    db.must_sql("node3", "select pg_wal_replay_pause()");

    // The former primary has WAL of its own, and its successor recycles all that followed the fork.
    let unreplicated = "pkill -STOP -f 'postgres: walsende[r]'
        su postgres -c \"psql -c 'set synchronous_commit=local' -c 'insert into done values (-1)'\"";
    db.must_sh("node1", unreplicated);
    lose(&db, "node1");
    until_sql(
        &db,
        "node2",
        "select pg_is_in_recovery(), current_setting('synchronous_standby_names')",
        "f|",
    );
    advance_wal(&db, "node2", 6);

    bring_back(&db, "node1");
    db.until("the former primary streams", || db.instance("node1")["state"] == "streaming");
    assert_mentions(&db.agent_log("node1"), &["Repair(Copy"]);
    assert!(has_table(&db, "node3", "precious"), "{}", db.logs());
}

#[test]
#[ignore = "needs root and packages"]
fn settings_that_would_end_replication_are_refused_on_17() {
    let db = start_version("db-own-login", 2, 17);
    let directory = "/var/lib/postgresql";
    let make = format!(
        "cd {directory}; openssl req -x509 -newkey ed25519 -nodes -keyout ed.key -out ed.crt -subj /CN=db 2>&1
         chown postgres ed.*; chmod 600 ed.key"
    );
    on_all(&db, &make);

    let set = format!(
        "systole database set pg ssl_cert_file={directory}/ed.crt ssl_key_file={directory}/ed.key"
    );
    assert_mentions(&refusal(&db, "node1", &set), &["no standby could connect"]);
    let set = "systole database set pg listen_addresses=localhost --no-restart";
    assert_mentions(&refusal(&db, "node1", set), &["listen_addresses lacks"]);

    db.must("node1", "database switchover pg");
    db.wait_redundant();
}

/// A history file on the target stands for a promotion that has failed after it was recorded.
#[test]
#[ignore = "needs root and packages"]
fn a_restore_passes_a_skipped_timeline_on_18() {
    let db = start_version("db-skipped", 2, 18);
    let archive = tempfile::tempdir().unwrap();
    let path = archive.path().display();
    db.must_sh("node1", &format!("chmod 777 {path}"));
    let command = format!("test ! -f {path}/%f && cp %p {path}/%f");
    db.must_sh(
        "node1",
        &format!("systole database set pg archive_mode=on 'archive_command={command}'"),
    );
    let old = db.wait_redundant();
    let backup =
        format!("{}/pg_basebackup -h /run/postgresql -c fast -D {path}/base", programs(18));
    as_postgres(&db, &old, &backup);

    let timeline =
        db.must_sql(&old, "checkpoint; select timeline_id + 1 from pg_control_checkpoint()");
    let skipped = format!("{:08X}.history", timeline.parse::<u32>().unwrap());
    let target = db.another(&[&old]);
    as_postgres(&db, target, &format!("echo '# unused' >{}/data/pg_wal/{skipped}", Database::HOME));
    db.must(&old, "database switchover pg");
    let new = db.wait_redundant();
    db.until("the archive has no hole", || archive.path().join(&skipped).exists());
    // Barman rejects a history without a parent.
    db.until("it is a valid history", || {
        std::fs::read_to_string(archive.path().join(&skipped)).unwrap().starts_with("1\t")
    });

    db.must_sql(&new, "create table latest ()");
    let last = db.must_sql(&new, "select pg_walfile_name(pg_switch_wal())");
    db.until("the commit is archived", || archive.path().join(&last).exists());

    // Release 0.2.0 has left archives without that file.
    std::fs::remove_file(archive.path().join(&skipped)).unwrap();
    let fill = format!(
        "cp -a {path}/base/. $PGDATA; touch $PGDATA/recovery.signal
         echo \"restore_command = 'cp {path}/%f %p'\" >>$PGDATA/postgresql.auto.conf"
    );
    std::fs::write(archive.path().join("fill.sh"), fill).unwrap();
    db.must_sh(&new, &format!("systole database restore pg --yes --command 'sh {path}/fill.sh'"));
    assert!(has_table(&db, &new, "latest"), "{}", db.logs());
}
