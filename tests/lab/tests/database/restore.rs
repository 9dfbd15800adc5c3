//! Restores from backups, and the major upgrade, which is a restore too.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::time::Instant;

use tests_lab::{CLIENT, Database};

use super::{
    ALLOW_REPLICATION, as_postgres, block, client_sql, fail_over, has_table, on_all, programs,
    refusal, start,
};

const PAGE: &str = include_str!("../../../../manual/src/postgresql-backup.md");
const UPGRADE_PAGE: &str = include_str!("../../../../manual/src/postgresql-upgrade.md");
/// A restore command that leaves a partial copy, and never ends.
const ENDLESS: &str = "touch $PGDATA/partial /var/lib/postgresql/began; sleep 9999";

/// The directories of data that a node has moved aside.
fn kept_data(db: &Database, node: &str) -> Vec<String> {
    let names = db.must_sh(node, &format!("ls {}", Database::HOME));
    names.lines().filter(|name| name.starts_with("data.replaced-")).map(str::to_owned).collect()
}

/// A database whose hosts share a pgBackRest repository in `directory`.
fn with_pgbackrest(name: &str, directory: &std::path::Path) -> Database {
    fs::set_permissions(directory, Permissions::from_mode(0o755)).unwrap();
    let repository = directory.join("repository").display().to_string();
    let file = directory.join("pgbackrest.conf");
    // The default directories for locks and logs are common to all hosts.
    let configuration = format!(
        "[global]\nrepo1-path={repository}\nlock-path=/run/postgresql/pgbackrest\nlog-level-file=off\n\
         start-fast=y\ncompress-type=lz4\n\n[pg]\npg1-path={}/data\n",
        Database::HOME
    );
    fs::write(&file, configuration).unwrap();

    let lab = Database::lab(name, 3).file("/etc/pgbackrest.conf", file);
    let db = Database::start(lab, "").unwrap();
    db.must_sh("node1", &format!("install -d -o postgres {repository}"));
    db
}

#[test]
#[ignore = "needs root and packages"]
fn pgbackrest_brings_back_a_dropped_table_between_failovers() {
    let directory = tempfile::tempdir().unwrap();
    let db = with_pgbackrest("db-pgbackrest", directory.path());
    db.must_sh("node1", &block(PAGE, "Back up", 0));
    db.must_sh(&db.wait_redundant(), &block(PAGE, "Back up", 1));

    // Each timeline adds a row to the table, so the restore has to replay all of them.
    db.must_sql(&db.wait_redundant(), "create table precious as select 1 as number");
    db.must_sql(&fail_over(&db), "insert into precious values (2)");
    let primary = fail_over(&db);
    db.must_sql(&primary, "insert into precious values (3)");

    let before_target = Instant::now();
    let target = db.must_sql(&primary, "select clock_timestamp()");
    db.must_sql(&primary, "drop table precious");
    db.must_sql(&primary, "create table too_late ()");
    let timeline = db.status()["timeline"].as_u64().unwrap();
    db.wait_says(&primary, "database status pg", "Archiver working");

    db.must_sh(&primary, &block(PAGE, "Restore", 0).replace("2026-03-01 14:05:00+00", &target));
    db.writers().forget_since(before_target);
    let restored = db.wait_redundant();
    assert!(db.status()["timeline"].as_u64().unwrap() > timeline);
    assert!(!has_table(&db, &restored, "too_late"));

    let primary = fail_over(&db);
    assert_eq!(db.must_sql(&primary, "select sum(number) from precious"), "6");
    as_postgres(&db, &primary, "pgbackrest --stanza=pg check");

    create_a_clone(&db, &primary);
}

#[test]
#[ignore = "needs root and packages"]
fn a_restore_goes_back_to_before_the_latest_change_of_primary() {
    let directory = tempfile::tempdir().unwrap();
    let db = with_pgbackrest("db-earlier", directory.path());
    db.must_sh("node1", &block(PAGE, "Back up", 0));
    let old = db.wait_redundant();
    db.must_sh(&old, &block(PAGE, "Back up", 1));

    // pgBackRest compares the target with the end of the backup in whole seconds.
    db.must_sql(&old, "select pg_sleep(1)");
    let before_target = Instant::now();
    let target = db.must_sql(&old, "select clock_timestamp()");
    db.must_sql(&old, "create table too_late as select generate_series(1, 1000000)");
    db.must(&old, "database switchover pg");
    let primary = db.wait_redundant();
    as_postgres(&db, &primary, "pgbackrest --stanza=pg check");

    db.must_sh(&primary, &block(PAGE, "Restore", 0).replace("2026-03-01 14:05:00+00", &target));
    db.writers().forget_since(before_target);
    assert!(!has_table(&db, &fail_over(&db), "too_late"));
}

/// The clone has the rows from after the restore too, and leaves the original's archive alone.
fn create_a_clone(db: &Database, primary: &str) {
    db.must_sql(primary, "insert into precious values (4)");
    as_postgres(db, primary, "pgbackrest --stanza=pg check");

    let create = block(PAGE, "Create a database from a backup", 0);
    db.must_sh(primary, &format!("{} --hba '{}'", create.trim(), Database::HBA));

    let clone = "host=10.77.0.109 port=5433";
    client_sql(db, clone, "insert into precious values (100)").unwrap();
    assert_eq!(client_sql(db, clone, "select sum(number) from precious").unwrap(), "110");
    assert_eq!(client_sql(db, clone, "show archive_mode").unwrap(), "off");

    let original = client_sql(db, "host=10.77.0.100", "select sum(number) from precious");
    assert_eq!(original.unwrap(), "10");
}

#[test]
#[ignore = "needs root and packages"]
fn a_failed_cancelled_or_interrupted_restore_returns_to_the_old_data() {
    let db = start("db-unrestored", 2, "");
    let primary = db.wait_redundant();

    // A dry run that finds changes has the exit status 10.
    let dry_run = "systole database restore pg --command 'touch ~/ran' --dry-run || test $? = 10";
    db.must_sh(&primary, dry_run);
    on_all(&db, "test ! -e ~postgres/ran");

    let failing = "systole database restore pg --yes --command 'touch $PGDATA/partial; echo no tape >&2; exit 3'";
    refusal(&db, &primary, failing);
    db.must_sh(&primary, &format!("grep 'no tape' {}/log/agent-restore.log", Database::HOME));
    assert_old_data_is_back(&db);

    // The command succeeds, but leaves no database.
    refusal(&db, &primary, "systole database restore pg --yes --command 'touch $PGDATA/partial'");
    assert_old_data_is_back(&db);

    let primary = begin_endless_restore(&db);
    let status = db.json(&primary, "status").unwrap();
    let id = status["procedures"][0]["id"].as_str().unwrap();
    db.must(&primary, &format!("procedure cancel {id}"));
    assert_old_data_is_back(&db);
    db.must_sh(&primary, "! pgrep -fx 'sleep 9999'");

    let primary = begin_endless_restore(&db);
    db.power_off(&primary).unwrap();
    assert_old_data_is_back(&db);
}

/// Returns the node on which the command runs.
fn begin_endless_restore(db: &Database) -> String {
    let primary = db.wait_redundant();
    db.must_sh(&primary, "rm -f /var/lib/postgresql/began");
    db.spawn(&primary, &["systole", "database", "restore", "pg", "--yes", "--command", ENDLESS])
        .unwrap();

    db.until("the command runs", || db.run(&primary, "test -e /var/lib/postgresql/began").is_ok());
    primary
}

#[track_caller]
fn assert_old_data_is_back(db: &Database) {
    let primary = db.wait_redundant();
    db.until("the procedure ends", || {
        let status = db.json(&primary, "status");
        status.is_ok_and(|status| status["procedures"].as_array().is_none_or(Vec::is_empty))
    });

    on_all(db, &format!("test ! -e {}/data/partial", Database::HOME));
    for node in db.nodes() {
        assert_eq!(kept_data(db, node), [""; 0], "{node}");
    }
}

#[test]
#[ignore = "needs root and packages"]
fn postgresql_15_fails_over_rejoins_and_is_restored() {
    fail_over_and_restore(15);
}

#[test]
#[ignore = "needs root and packages"]
fn postgresql_16_fails_over_rejoins_and_is_restored() {
    fail_over_and_restore(16);
}

#[test]
#[ignore = "needs root and packages"]
fn postgresql_17_fails_over_rejoins_and_is_restored() {
    fail_over_and_restore(17);
}

#[test]
#[ignore = "needs root and packages"]
fn postgresql_18_fails_over_rejoins_and_is_restored() {
    fail_over_and_restore(18);
}

fn fail_over_and_restore(version: u32) {
    let programs = programs(version);
    let options = format!("bin_dir={programs} {ALLOW_REPLICATION}");
    let db = start(&format!("db-restore-{version}"), 2, &options);
    let primary = fail_over(&db);
    assert!(db.must_sql(&primary, "show server_version").starts_with(&version.to_string()));

    // The backup is on the standby's node, which the restore makes the primary.
    let standby = db.another(&[&primary]);
    let before_backup = Instant::now();
    let back_up = format!(
        "{programs}/pg_basebackup -h 10.77.0.100 -D /var/lib/postgresql/backup --checkpoint=fast --no-sync"
    );
    as_postgres(&db, standby, &back_up);
    db.must_sql(&primary, "create table too_late ()");
    db.must(&primary, "database set pg work_mem=9MB");

    let command = "cp -a /var/lib/postgresql/backup/. $PGDATA";
    db.must_sh(
        &primary,
        &format!("systole database restore pg --node {standby} --yes --command '{command}'"),
    );
    db.writers().forget_since(before_backup);
    assert_eq!(db.wait_redundant(), standby);
    for node in db.nodes() {
        assert!(!has_table(&db, node, "too_late"), "{node}");
        assert_eq!(db.must_sql(node, "show work_mem"), "9MB");
        assert_eq!(kept_data(&db, node).len(), 1, "{node}");
    }

    db.must_sh(&primary, &block(PAGE, "Discard the old data", 0));
    db.until("the old data is gone", || {
        db.nodes().iter().all(|node| kept_data(&db, node).is_empty())
    });
    db.wait_redundant();
}

#[test]
#[ignore = "needs root and packages"]
fn a_major_upgrade_keeps_rows_logins_and_settings() {
    let lab =
        Database::lab("db-upgrade", 2).persistent("/usr/pgsql-16").persistent("/usr/pgsql-17");
    let db = Database::start(lab.link("/usr/pgsql-16/bin", programs(16)), "").unwrap();
    db.must("node1", "database set pg work_mem=9MB");
    let primary = db.wait_redundant();
    assert!(db.must_sql(&primary, "show server_version").starts_with("16"));

    on_all(&db, &format!("ln -s {} /usr/pgsql-17/bin", programs(17)));
    let script =
        block(UPGRADE_PAGE, "Major upgrade", 0).replace("/usr/lib/postgresql/", "/usr/pgsql-");
    fs::write(db.disk(&primary, "/var/lib/postgresql/upgrade.sh".as_ref()).unwrap(), script)
        .unwrap();
    db.must_sh(&primary, &block(UPGRADE_PAGE, "Major upgrade", 1));

    let primary = fail_over(&db);
    for node in db.nodes() {
        assert!(db.must_sql(node, "show server_version").starts_with("17"), "{node}");
        assert_eq!(db.must_sql(node, "show work_mem"), "9MB");
    }

    // The rules of a plain initdb would trust every local user.
    refusal(&db, &primary, "runuser -u nobody -- psql -w -h /run/postgresql -U postgres -c ''");
    db.must_sh(CLIENT, "psql -h 10.77.0.100 -U postgres -c 'select 1'");
}
