//! WAL that awaits archiving at a change of the primary. Each node archives into a directory of its own.

use tests_lab::Database;

use super::{advance_wal, as_postgres, bring_back, lose, on_all, problem, start};

const ARCHIVE: &str = "/var/lib/postgresql/archive";

/// Returns a database whose archive is not writable, its primary, and the segments that wait there.
fn with_backlog(name: &str, settings: &str) -> (Database, String, Vec<String>) {
    let db = start(name, 2, "");
    on_all(&db, &format!("install -d -o postgres -m 500 {ARCHIVE}"));
    db.must_sh("node1", &format!("systole database set pg archive_mode=on {settings}"));
    let primary = db.wait_redundant();

    let mut pending = Vec::new();
    for _ in 0..3 {
        db.wait_for_writes();
        pending.push(db.must_sql(&primary, "select pg_walfile_name(pg_switch_wal())"));
    }
    db.until("the archiver is reported", || problem(&db, &primary).contains("archiver fails"));
    (db, primary, pending)
}

/// Repairs the archive of one node, and waits until it has the segments.
fn repair(db: &Database, node: &str, segments: &[String]) {
    db.must_sh(node, &format!("chmod 700 {ARCHIVE}"));
    for name in segments {
        let read =
            format!("/usr/lib/postgresql/15/bin/pg_waldump {ARCHIVE}/{name} 2>&1 | grep SWITCH");
        db.until(&format!("{node} archives {name}"), || db.run(node, &read).is_ok());
    }
}

fn wait_until_clean(db: &Database) {
    on_all(db, &format!("chmod 700 {ARCHIVE}"));
    db.wait_redundant();
    db.until("no problem is left", || db.nodes().iter().all(|node| problem(db, node).is_empty()));
}

#[test]
#[ignore = "needs root and packages"]
fn a_standby_returns_after_two_promotions_within_one_segment() {
    let db = start("db-partial", 3, "");
    db.must("node1", "database set pg archive_mode=on archive_command=true");
    let first = db.wait_redundant();
    let second = db.another(&[&first]).to_owned();
    let absent = db.another(&[&first, &second]).to_owned();
    db.must(&first, &format!("node standby {absent} --wait=60"));
    db.must(&first, &format!("database switchover pg --to {second}"));
    db.must_sql(&second, "create table on_both_nodes ()");

    // A clean shutdown would complete the segment.
    db.power_off(&second).unwrap();
    db.until("it fails over", || {
        db.sql(&first, "select pg_is_in_recovery()").is_ok_and(|is| is == "f")
    });
    db.must(&first, &format!("node unstandby {absent}"));
    db.wait_redundant();
}

#[test]
#[ignore = "needs root and packages"]
fn pending_wal_survives_a_rewind_and_a_rebuild() {
    let (db, old, pending) =
        with_backlog("db-archive", &format!("'archive_command=cp %p {ARCHIVE}/%f'"));
    db.must_sh(
        &old,
        "pkill -STOP -f 'postgres: walsende[r]'
         su postgres -c \"psql -c 'set synchronous_commit=local' -c 'insert into done values (-1)'\"",
    );
    db.power_off(&old).unwrap();
    assert_ne!(db.wait_redundant(), old);
    assert!(db.agent_log(&old).contains("Repair(Rewind"));

    db.must_sh(&old, &format!("systole database rebuild pg --node {old} --wait=100"));
    db.until("the backlog is reported", || problem(&db, &old).contains("may have a gap"));
    repair(&db, &old, &pending);
    wait_until_clean(&db);
}

#[test]
#[ignore = "needs root and packages"]
fn the_new_primary_gives_a_library_the_wal_of_a_lost_node() {
    let settings =
        format!("archive_library=basic_archive basic_archive.archive_directory={ARCHIVE}");
    let (db, old, pending) = with_backlog("db-library", &settings);
    lose(&db, &old);
    repair(&db, db.another(&[&old]), &pending);

    bring_back(&db, &old);
    wait_until_clean(&db);
}

#[test]
#[ignore = "needs root and packages"]
fn a_hanging_command_neither_blocks_a_switchover_nor_leaves_a_gap() {
    let settings = format!("'archive_command=cp %p {ARCHIVE}/%f || sleep 9999'");
    let (db, old, pending) = with_backlog("db-hanging", &settings);
    let command = db.must_sh(&old, "pgrep -fx 'sleep 9999'");
    db.must_sh(&old, "systole database switchover pg");
    db.until("the command is ended", || db.run(&old, &format!("kill -0 {command}")).is_err());

    db.wait_redundant();
    repair(&db, &old, &pending);
}

/// The command has the form in PostgreSQL's manual, which never replaces a partial file.
#[test]
#[ignore = "needs root and packages"]
fn a_planned_stop_leaves_only_whole_files_in_a_slow_archive() {
    let db = start("db-slow-archive", 2, "");
    on_all(&db, &format!("install -d -o postgres {ARCHIVE}"));
    let copy = "for i in $(seq 0 15); do dd if=%p bs=1M skip=$i count=1 status=none; sleep 1; done";
    let command = format!("test ! -f {ARCHIVE}/%f && {copy} >{ARCHIVE}/%f");
    db.must("node1", "database set pg archive_mode=on archive_command=true");
    db.must_sh("node1", &format!("systole database set pg 'archive_command={command}'"));
    let old = db.wait_redundant();

    let mut pending = Vec::new();
    for _ in 0..3 {
        db.wait_for_writes();
        pending.push(db.must_sql(&old, "select pg_walfile_name(pg_switch_wal())"));
    }

    // The server's archiver is at work during the first stop, and the agent during the second.
    let partial_files =
        || db.must_sh(&old, &format!("find {ARCHIVE} -type f ! -name '*.*' -size -16M"));
    for _ in 0..2 {
        db.until("a file is being archived", || !partial_files().is_empty());
        db.must_sh(&old, &format!("systole node standby {old} --force --wait=100"));
        assert_eq!(partial_files(), "", "{}", db.logs());
        db.must(&old, &format!("node unstandby {old}"));
    }
    repair(&db, &old, &pending[..2]);

    // In a shared archive, the successor would be refused this file for ever.
    let archived = db.must_sh(db.another(&[&old]), &format!("ls {ARCHIVE}"));
    assert!(!archived.contains(&pending[0]), "{archived}");
}

/// A promotion that failed has archived its history file, of which the target keeps a placeholder.
#[test]
#[ignore = "needs root and packages"]
fn a_placeholder_that_the_archive_refuses_is_no_gap() {
    let db = start("db-collision", 2, "");
    let archive = tempfile::tempdir().unwrap();
    let path = archive.path().display();
    db.must_sh("node1", &format!("chmod 777 {path}"));
    let command = format!("test ! -f {path}/%f && cp %p {path}/%f");
    db.must_sh(
        "node1",
        &format!("systole database set pg archive_mode=on 'archive_command={command}'"),
    );
    let old = db.wait_redundant();

    let timeline =
        db.must_sql(&old, "checkpoint; select timeline_id + 1 from pg_control_checkpoint()");
    let skipped = format!("{:08X}.history", timeline.parse::<u32>().unwrap());
    std::fs::write(archive.path().join(&skipped), "real").unwrap();
    let target = db.another(&[&old]);
    as_postgres(&db, target, &format!("echo '# unused' >{}/data/pg_wal/{skipped}", Database::HOME));
    db.must(&old, "database switchover pg");

    let is_pending = format!("ls {}/unarchived/*/{skipped}", Database::HOME);
    db.until("the placeholder is pending", || db.run(target, &is_pending).is_ok());
    db.until("it is given up", || {
        assert!(!problem(&db, target).contains("gap"), "{}", db.logs());
        db.run(target, &is_pending).is_err()
    });
    assert_eq!(std::fs::read_to_string(archive.path().join(&skipped)).unwrap(), "real");
}

#[test]
#[ignore = "needs root and packages"]
fn wal_from_before_the_archive_is_not_archived_by_two_nodes() {
    let db = start("db-older-wal", 2, "");
    let first = db.wait_redundant();
    let second = db.another(&[&first]).to_owned();

    // The rewind leaves both nodes with segments that have no mark.
    db.must(&first, "database set pg durability=degrade");
    db.must(&first, &format!("database switchover pg --to {second}"));
    db.wait_redundant();
    let unreplicated = "pkill -STOP -f 'postgres: walsende[r]'
        su postgres -c \"psql -c 'set synchronous_commit=local' -c 'insert into done values (-1)'\"";
    db.must_sh(&second, unreplicated);
    lose(&db, &second);
    db.wait_for_writes();
    advance_wal(&db, &first, 2);
    bring_back(&db, &second);
    db.wait_redundant();

    on_all(&db, &format!("install -d -o postgres {ARCHIVE}"));
    let settings = format!("archive_mode=on 'archive_command=cp %p {ARCHIVE}/%f'");
    db.must_sh(&first, &format!("systole database set pg {settings}"));
    db.must(&first, "database set pg wal_keep_size=0");
    for _ in 0..2 {
        let primary = db.wait_redundant();
        let successor = db.another(&[&primary]);
        db.must(&primary, &format!("database switchover pg --to {successor}"));
        db.wait_redundant();
        db.must_sql(successor, "checkpoint");
    }
    wait_until_clean(&db);

    let [of_first, of_second] =
        [&first, &second].map(|node| db.must_sh(node, &format!("ls {ARCHIVE}")));
    let of_both = Vec::from_iter(
        of_first.lines().filter(|name| of_second.lines().any(|other| other == *name)),
    );
    assert!(of_both.is_empty() && !of_first.is_empty(), "{of_first}\n{of_second}");
}
