//! What differs between nodes: files that a repair must keep, and settings that would break a failover.

use tests_lab::{CLIENT, Database};

use super::{as_postgres, assert_mentions, fail_over, problem, refusal, start, until_sql};

const NOT_READY: &str = "not ready to take over";

#[test]
#[ignore = "needs root and packages"]
fn a_rebuild_and_a_rewind_keep_the_layout_of_the_node() {
    let db = start("db-layout", 2, "");
    assert_eq!(db.wait_redundant(), "node1");
    let data = format!("{}/data", Database::HOME);
    for node in db.nodes() {
        let prepare = format!(
            "mkdir /var/lib/postgresql/space; cd {data}
             openssl req -x509 -newkey rsa:2048 -nodes -subj /CN={node} -keyout server.key -out server.crt
             chmod 600 server.key"
        );
        as_postgres(&db, node, &prepare);
    }
    db.must("node1", "database set pg ssl_cert_file=server.crt ssl_key_file=server.key");
    db.must_sql("node1", "create tablespace space location '/var/lib/postgresql/space'");
    // After this checkpoint, the standby never replays the record that names the primary's directory.
    db.must_sql("node1", "checkpoint");
    db.must_sql("node1", "create table spaced tablespace space as select 7");
    until_sql(&db, "node2", "table spaced", "7");

    db.must("node1", "node standby node2 --wait=60");
    let rearrange = format!(
        "cd /var/lib/postgresql
         mv space own-space; ln -sfn $PWD/own-space {data}/pg_tblspc/*
         mv {data}/pg_wal own-wal; ln -s $PWD/own-wal {data}/pg_wal
         chmod 750 {data}"
    );
    as_postgres(&db, "node2", &rearrange);
    db.must("node1", "node unstandby node2 --wait=60");
    db.wait_redundant();
    assert_own_layout(&db);

    db.must("node1", "database rebuild pg --node node2 --wait=100");
    db.wait_redundant();
    assert_own_layout(&db);

    // A row that the standby does not receive makes a rewind necessary.
    db.must("node1", "database switchover pg --to node2");
    db.wait_redundant();
    let sender = db.must_sql("node2", "select pid from pg_stat_replication");
    db.must_sh("node2", &format!("kill -STOP {sender}"));
    db.must_sql("node2", "set synchronous_commit = local; insert into spaced values (8)");
    db.power_off("node2").unwrap();

    assert_eq!(db.wait_redundant(), "node1");
    assert!(db.agent_log("node2").contains("Repair(Rewind"), "{}", db.logs());
    assert_own_layout(&db);
}

#[test]
#[ignore = "needs root and packages"]
fn a_restore_that_copies_only_links_leaves_the_files_behind_them_alone() {
    let db = start("db-links", 2, "");
    let primary = db.wait_redundant();
    for node in db.nodes() {
        as_postgres(&db, node, "mkdir /var/lib/postgresql/space");
    }
    db.must_sql(&primary, "create tablespace space location '/var/lib/postgresql/space'");
    db.must_sql(&primary, "create table spaced tablespace space as select 7");

    let restore =
        |command: &str| format!("systole database restore pg --yes --command '{command}'");
    let copy = "cp -a $OLD_PGDATA/. $PGDATA";
    let assert_whole = || {
        db.wait_redundant();
        for node in db.nodes() {
            until_sql(&db, node, "table spaced", "7");
            let link = db.must_sh(node, &format!("readlink {}/data/pg_tblspc/*", Database::HOME));
            assert_eq!(link, "/var/lib/postgresql/space\n");
        }
    };

    refusal(&db, &primary, &restore(&format!("{copy}; false")));
    assert_whole();

    // A backup in the tar format has no links before its recovery.
    let unlinked = "cp -a $OLD_PGDATA/pg_tblspc/*/. /var/lib/postgresql/space; false";
    refusal(&db, &primary, &restore(unlinked));
    assert_whole();

    db.must_sh(&primary, &restore(copy));
    db.wait_redundant();
    db.must(&primary, "database discard pg --yes");
    assert_whole();
}

#[track_caller]
fn assert_own_layout(db: &Database) {
    until_sql(db, "node2", "table spaced", "7");

    let describe = format!("cd {}/data; readlink pg_tblspc/* pg_wal; stat -c %a .", Database::HOME);
    assert_eq!(
        db.must_sh("node2", &describe),
        "/var/lib/postgresql/own-space\n/var/lib/postgresql/own-wal\n750\n"
    );

    let connect = "openssl s_client -starttls postgres -connect 10.77.0.2:5432 </dev/null";
    let subject = db.must_sh(CLIENT, &format!("{connect} | openssl x509 -noout -subject"));
    assert_mentions(&subject, &["node2"]);
}

#[test]
#[ignore = "needs root and packages"]
fn a_standby_that_differs_from_the_primary_is_not_ready_and_is_the_last_resort() {
    let db = start("db-differs", 3, "");
    assert_eq!(db.wait_redundant(), "node1");

    // node2 lacks a line that the others have.
    let file = format!("{}/data/pg_hba.conf", Database::HOME);
    let add_login = format!("echo 'host all app 10.77.0.0/24 trust' >>{file}");
    for node in ["node1", "node3"] {
        db.must_sh(node, &add_login);
    }
    db.until("node2 is reported", || problem(&db, "node2").contains(NOT_READY));
    assert_mentions(&problem(&db, "node2"), &["pg_hba.conf"]);
    db.until("readiness shows it", || {
        db.must_sh("node1", "systole readiness || :").contains("not ready")
    });
    assert_mentions(&db.must_fail("node1", "database switchover pg --to node2"), &["--force"]);
    assert_eq!(fail_over(&db), "node3");

    db.must_sh("node2", &add_login);
    db.until("node2 is ready", || problem(&db, "node2").is_empty());

    // Both standbys lack a library that the primary loads.
    db.must_sql("node3", "alter system set session_preload_libraries = auto_explain");
    db.must_sql("node3", "select pg_reload_conf()");
    for node in ["node1", "node2"] {
        db.until("it is reported", || problem(&db, node).contains("session_preload_libraries"));
    }
    db.power_off("node3").unwrap();
    db.wait_for_writes();
    let primary = db.status()["primary"].as_str().unwrap().to_owned();
    assert_ne!(primary, "node3");
    assert_eq!(db.lost(&primary).unwrap(), [0; 0]);
}
