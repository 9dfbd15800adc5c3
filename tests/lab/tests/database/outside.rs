//! A database that follows a primary outside the cluster, which runs on the client host.

use std::time::Duration;

use tests_lab::{CLIENT, Database, Writers};

use super::{as_postgres, assert_mentions, block, client_sql, fail_over, refusal, until_sql};

const PAGE: &str = include_str!("../../../../manual/src/postgresql-sites.md");
const HEADING: &str = "Follow an outside primary";
const DATA: &str = "/run/postgresql/outside";

/// Returns the server's address.
fn start_outside_primary(db: &Database) -> String {
    db.must_sh(CLIENT, "install -d -o postgres /run/postgresql");
    let start = format!(
        "initdb --no-sync --data-checksums --auth=peer -D {DATA}
         printf '%s\\n' '{}' 'host replication,all replicator all scram-sha-256' >>{DATA}/pg_hba.conf
         pg_ctl start -D {DATA} -l {DATA}.log -o '-c listen_addresses=*' </dev/null",
        Database::HBA
    );
    as_postgres(db, CLIENT, &start);

    let address = db.address(CLIENT).unwrap().to_string();
    for sql in [
        Writers::TABLE,
        "create user replicator replication password 'change-me'",
        "select pg_create_physical_replication_slot('site_node1', true)",
        "select pg_create_physical_replication_slot('site_node2', true)",
    ] {
        client_sql(db, &format!("host={address}"), sql).unwrap();
    }
    address
}

#[test]
#[ignore = "needs root and packages"]
fn a_database_follows_an_outside_primary_until_it_is_promoted() {
    let mut db = Database::without_database(Database::lab("db-outside", 2)).unwrap();
    let address = start_outside_primary(&db);
    let outside = format!("host={address}");
    db.must_sh("node1", &block(PAGE, HEADING, 0).replace("10.1.0.100", &address));

    client_sql(&db, &outside, "insert into done values (-1)").unwrap();
    for node in db.nodes() {
        until_sql(&db, node, "select count(*) from done", "1");
    }
    let used_slots = "select count(*) from pg_replication_slots where active";
    assert_eq!(client_sql(&db, &outside, used_slots).unwrap(), "2");
    assert!(db.status()["primary"].is_null());
    client_sql(&db, "host=10.77.0.100", "select 1").unwrap_err();

    db.must_sql("node2", "select pg_wal_replay_pause()");
    let bulk = "select pg_logical_emit_message(true, 'bulk', repeat('x', 1000000))";
    client_sql(&db, &outside, bulk).unwrap();
    db.until("the lag is shown", || db.instance("node2")["lag_bytes"].as_u64() > Some(1_000_000));
    assert_mentions(&refusal(&db, "node1", "systole health"), &["behind the primary"]);
    db.must_sql("node2", "select pg_wal_replay_resume()");
    db.until("the lag has ended", || db.instance("node2")["lag_bytes"] == 0);

    // The loss of a member promotes no other.
    db.power_off("node1").unwrap();
    client_sql(&db, &outside, "insert into done values (-2)").unwrap();
    for node in db.nodes() {
        until_sql(&db, node, "select count(*), pg_is_in_recovery() from done", "2|t");
    }
    db.wait_formed();

    // A standby pauses its replay until it has the primary's limits.
    client_sql(&db, &outside, "alter system set max_connections = 150").unwrap();
    as_postgres(&db, CLIENT, &format!("pg_ctl restart -D {DATA} -l {DATA}.log </dev/null"));
    client_sql(&db, &outside, "create table later as select 1").unwrap();
    for node in db.nodes() {
        until_sql(&db, node, "table later", "1");
        db.until("it streams", || db.instance(node)["state"] == "streaming");
        assert_eq!(db.instance(node)["pending_restart"], serde_json::json!([]));
    }

    let promote = block(PAGE, HEADING, 1);
    assert_mentions(&refusal(&db, "node1", &promote), &["--accept-data-loss"]);

    client_sql(&db, &outside, "insert into done values (-3)").unwrap();
    let ignore_new_connections =
        "nft 'table inet silent { chain in { type filter hook input priority 0;
        tcp dport 5432 tcp flags syn drop; }; }'";
    db.must_sh(CLIENT, ignore_new_connections);
    as_postgres(&db, CLIENT, &format!("pg_ctl stop -D {DATA}"));
    db.until("no member streams", || {
        db.nodes().iter().all(|node| db.instance(node)["state"] != "streaming")
    });
    assert_mentions(&refusal(&db, "node1", &promote), &["does not answer", "--position"]);

    db.must_sh(CLIENT, "nft delete table inet silent");
    db.must_sh("node1", &promote);

    db.start_writers(1, Duration::from_millis(50)).unwrap();
    let primary = fail_over(&db);
    assert_eq!(db.must_sql(&primary, "select count(*) from done where number < 0"), "3");
}
