//! Changes around a database that no failover could help with: its address, archive, certificate, port and
//! shared memory.

use tests_lab::{CLIENT, Database};

use super::{as_postgres, assert_mentions, block, on_all, problem, refusal, start, until_sql};

const PAGE: &str = include_str!("../../../../manual/src/postgresql.md");

#[test]
#[ignore = "needs root and packages"]
fn an_address_that_fits_no_interface_moves_no_primary() {
    let db = start("db-misfit", 3, "");
    let primary = db.wait_redundant();
    let timeline = db.status()["timeline"].clone();

    db.must(&primary, "resource update pg-address ip=10.99.0.100");
    db.wait_says(&primary, "status", "No interface has a network that contains 10.99.0.100");
    db.settle();
    assert_eq!(db.status()["timeline"], timeline, "{}", db.logs());

    db.must(&primary, &format!("resource update pg-address ip={}", Database::ADDRESS));
    assert_eq!(db.wait_redundant(), primary);
    assert_eq!(db.status()["timeline"], timeline, "{}", db.logs());
}

/// The command stands for an archive that has the `.partial` file of an earlier promotion from the same segment.
#[test]
#[ignore = "needs root and packages"]
fn a_refused_partial_segment_does_not_block_the_archive() {
    let db = start("db-partial", 2, "");
    db.wait_redundant();
    let command = "echo %f >>/var/lib/postgresql/offered && expr %f : .*partial && exit 1 || true";
    db.must_sh(
        "node1",
        &format!("systole database set pg archive_mode=on 'archive_command={command}'"),
    );
    db.wait_redundant();

    db.must("node1", "database switchover pg");
    let primary = db.wait_redundant();
    let segment = db.must_sql(&primary, "select pg_walfile_name(pg_switch_wal())");

    until_sql(&db, &primary, "select last_archived_wal from pg_stat_archiver", &segment);
    assert_mentions(&db.must_sh(&primary, "cat /var/lib/postgresql/offered"), &[".partial"]);
    db.wait_says(&primary, "database status pg", "Archiver working");
}

/// Writes a certificate with this name. Its key goes to the file `key`.
fn issue_certificate(db: &Database, name: &str, key: &str) {
    for node in db.nodes() {
        let script = format!(
            "cd /var/lib/postgresql; umask 077
            openssl req -x509 -newkey rsa:2048 -nodes -subj /CN={name} -keyout {key} -out site.crt 2>/dev/null"
        );
        as_postgres(db, node, &script);
    }
}

#[track_caller]
fn assert_all_serve(db: &Database, name: &str) {
    for node in db.nodes() {
        let script = format!(
            "openssl s_client -starttls postgres -connect {}:5432 </dev/null 2>/dev/null | grep ^subject",
            db.address(node).unwrap()
        );
        assert_mentions(&db.must_sh(CLIENT, &script), &[name]);
    }
}

#[test]
#[ignore = "needs root and packages"]
fn a_renewed_certificate_is_served_after_a_reload() {
    let db = start("db-renewal", 2, "");
    db.wait_redundant();
    issue_certificate(&db, "first", "site.key");
    let files =
        "ssl_cert_file=/var/lib/postgresql/site.crt ssl_key_file=/var/lib/postgresql/site.key";
    db.must("node1", &format!("database set pg {files}"));
    assert_all_serve(&db, "first");

    issue_certificate(&db, "second", "site.key");
    db.must_sh("node2", &block(PAGE, "Renew a certificate", 0));
    assert_all_serve(&db, "second");

    issue_certificate(&db, "third", "site.key");
    assert_mentions(&db.must("node1", "database set pg"), &["in effect"]);
    assert_all_serve(&db, "third");

    issue_certificate(&db, "mismatched", "elsewhere.key");
    for command in ["systole database reload pg", "systole database set pg"] {
        assert_mentions(&refusal(&db, "node1", command), &["keeps the former files", "site.key"]);
    }
    assert_all_serve(&db, "third");

    let is_reported = || db.must_sh("node1", "systole health || :").contains("would not start");
    db.until("health remembers the files", is_reported);
    issue_certificate(&db, "fourth", "site.key");
    db.until("the problem ends with its cause", || !is_reported());
}

#[test]
#[ignore = "needs root and packages"]
fn servers_recover_from_lost_shared_memory_and_name_a_port_in_use() {
    let db = start("db-surroundings", 2, "");
    let primary = db.wait_redundant();
    let standby = db.another(&[&primary]);

    let started_at = |node: &str| db.sql(node, "select pg_postmaster_start_time()").ok();
    let before = Vec::from_iter(db.nodes().iter().map(|node| started_at(node)));
    on_all(
        &db,
        "rm $(grep -ho '/dev/shm/PostgreSQL[.0-9]*' /proc/[0-9]*/maps 2>/dev/null | sort -u)",
    );
    for (node, before) in db.nodes().iter().zip(before) {
        db.until("the server has restarted", || {
            started_at(node).is_some_and(|now| Some(now) != before)
        });
    }
    assert_eq!(db.wait_redundant(), primary);

    db.must(&primary, &format!("node standby {standby} --wait=60"));
    let other_server =
        "/usr/lib/postgresql/15/bin/pg_ctl -D /var/lib/postgresql/other -l /dev/null";
    as_postgres(&db, standby, &format!("{other_server} init; {other_server} start"));
    db.must(&primary, &format!("node unstandby {standby}"));
    db.until("the port is named", || {
        problem(&db, standby).contains("another program has its port")
    });
    assert!(!problem(&db, standby).contains("rebuild"));

    as_postgres(&db, standby, &format!("{other_server} stop"));
    assert_eq!(db.wait_redundant(), primary);
}
