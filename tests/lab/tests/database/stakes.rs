//! A database that subscribes, publishes and has a writing client loses no row, unless `check` has named that risk.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::Value;
use tests_lab::{CLIENT, Database, Writers};

use super::{
    PRIVATE_PROGRAMS, as_postgres, assert_mentions, assert_no_failures, client_sql, fail_over,
    install_private_programs, lose, programs, refusal, start,
};

/// The server on the client's host, which is both the publisher of `orders` and the subscriber of `done`.
const OUTSIDE: &str = "host=127.0.0.1 port=6000";

/// The problems of `check` with this code.
fn named(db: &Database, code: &str) -> Vec<Value> {
    let report = db.must_sh("node1", "systole check --json || :");
    let report: Value = serde_json::from_str(&report).unwrap();
    let all = report["problems"].as_array().cloned().unwrap_or_default();
    all.into_iter().filter(|problem| problem["code"] == code).collect()
}

#[track_caller]
fn wait_until_named(db: &Database, code: &str, name: &str) -> Value {
    let find =
        || named(db, code).into_iter().find(|problem| problem["cause"].to_string().contains(name));
    db.until(&format!("check names {name}"), || find().is_some());
    find().unwrap()
}

/// The first statement that a problem's remedy has in quotes.
fn statement_of(problem: &Value) -> &str {
    problem["remedy"].as_str().unwrap().split('\'').nth(1).unwrap()
}

fn outside_sql(db: &Database, sql: &str) -> String {
    client_sql(db, OUTSIDE, sql).unwrap_or_else(|error| panic!("{error}\n{}", db.logs()))
}

/// Both subscriptions have PostgreSQL's defaults.
fn start_with_subscriptions(name: &str, version: u32, scripts: &std::path::Path) -> Database {
    let lab = Database::lab(name, 3).reboots(scripts).unwrap();
    let bin = programs(version);
    let options =
        format!("bin_dir={bin} 'settings=wal_level=logical; wal_retrieve_retry_interval=500'");
    let db = Database::start(lab, &options).unwrap();

    db.must_sh(CLIENT, "install -d -o postgres /run/outside");
    let settings = "-p 6000 -k $PWD -c listen_addresses=* -c wal_level=logical -c fsync=off \
                    -c wal_retrieve_retry_interval=500 -c wal_receiver_timeout=5s -c wal_sender_timeout=5s";
    let serve = format!(
        "cd /run/outside; {bin}/initdb -N -A trust data; echo 'host all all all trust' >>data/pg_hba.conf
         {bin}/pg_ctl -D data -l log -o \"{settings}\" start"
    );
    as_postgres(&db, CLIENT, &serve);

    outside_sql(&db, "create table orders (number serial primary key)");
    outside_sql(&db, "create publication shop for table orders");
    let publisher = format!("host={} port=6000 user=postgres", db.address(CLIENT).unwrap());
    db.must_sql("node1", "create table orders (number int primary key)");
    db.must_sql(
        "node1",
        &format!("create subscription inbound connection '{publisher}' publication shop"),
    );
    let order = format!(
        "echo 'insert into orders default values \\watch 0.1' | psql '{OUTSIDE} user=postgres'"
    );
    db.spawn(CLIENT, &["sh", "-c", &format!("{order} >/dev/null")]).unwrap();

    db.must_sql("node1", "create publication everything for table done");
    outside_sql(&db, Writers::TABLE);
    let source = format!("host={} user=postgres connect_timeout=2", Database::ADDRESS);
    outside_sql(
        &db,
        &format!("create subscription outbound connection '{source}' publication everything"),
    );

    assert_outbound_is_complete(&db);
    wait_until_inbound_is_durable(&db);
    db
}

fn wait_until_inbound_is_durable(db: &Database) {
    db.until("the subscription waits for the standbys", || {
        db.must_sql("node1", "select subsynccommit from pg_subscription") == "on"
    });
    db.until("no commits are at stake", || named(db, "commits-unreplicated").is_empty());
}

#[track_caller]
fn assert_outbound_is_complete(db: &Database) {
    let acknowledged = db.writers().numbers();
    db.until("the subscriber has all rows", || {
        let rows = outside_sql(db, "table done");
        let rows: BTreeSet<u64> = rows.lines().flat_map(str::parse).collect();
        acknowledged.iter().all(|number| rows.contains(number))
    });
}

/// Checks the rows of the writers too, and returns the primary.
#[track_caller]
fn assert_inbound_is_complete(db: &Database) -> String {
    let primary = db.wait_redundant();
    let last = outside_sql(db, "select max(number) from orders");
    let count = format!("select count(*) from orders where number <= {last}");
    db.until("all orders have arrived", || {
        db.sql(&primary, &count).is_ok_and(|count| count == last)
    });
    primary
}

fn reboot_all(db: &Database, options: &str) {
    let primary = db.wait_redundant();
    let local = db.another(&[&primary]);

    // The command ends with the reboot of its own node, which is the last.
    let command = format!("systole node reboot --all --yes {options}");
    let output = db.exec(local, &["sh", "-c", &command], Duration::from_secs(600)).unwrap();
    assert!(output.stdout.contains("(3 of 3)"), "{}{}{}", output.stdout, output.stderr, db.logs());
    db.until("the reboot ends", || {
        db.json(&primary, "node reboot --status").is_ok_and(|left| left.is_null())
    });
}

#[test]
#[ignore = "needs root and packages"]
fn with_default_subscriptions_no_row_is_missing_on_18() {
    let scripts = tempfile::tempdir().unwrap();
    let db = start_with_subscriptions("db-stakes-18", 18, scripts.path());

    // PostgreSQL completes a copy only after a record of the running transactions, which it writes every 15 s.
    let wait_for_copies =
        || db.until("no slot is at stake", || named(&db, "slot-unreplicated").is_empty());
    wait_for_copies();
    assert_mentions(
        &db.must_sh("node1", "systole database set pg shared_buffers=100MB"),
        &["Switching over"],
    );
    assert_ne!(assert_inbound_is_complete(&db), "node1");
    assert_outbound_is_complete(&db);

    wait_for_copies();
    reboot_all(&db, "");
    assert_inbound_is_complete(&db);
    assert_outbound_is_complete(&db);

    wait_for_copies();
    fail_over(&db);
    assert_inbound_is_complete(&db);
    assert_outbound_is_complete(&db);
    assert_eq!(named(&db, "data-loss"), Vec::<Value>::new());
}

#[test]
#[ignore = "needs root and packages"]
fn default_logical_slots_survive_a_failover_on_17() {
    let bin = programs(17);
    let db = start("db-slots-17", 3, &format!("bin_dir={bin} settings=wal_level=logical"));
    let old = db.wait_redundant();

    // One slot is in use from its creation on, and the other is only read now and then.
    let stream = format!(
        "{bin}/pg_recvlogical -h {} -U postgres -d postgres -S streamed --create-slot --start -s 1 -F 1 -f /run/changes",
        Database::ADDRESS
    );
    db.spawn(CLIENT, &["sh", "-c", &stream]).unwrap();
    db.must_sql(&old, "select pg_create_logical_replication_slot('polled', 'test_decoding')");
    let poll = "select count(*) from pg_logical_slot_get_changes('polled', null, null)";
    let copies = "select count(*) from pg_replication_slots where synced and not temporary";
    for standby in db.nodes().iter().filter(|node| **node != old) {
        db.until("the standby has both slots", || {
            db.sql(&old, poll).is_ok() && db.must_sql(standby, copies) == "2"
        });
    }

    // The consumers must not wait for the node that stays away.
    lose(&db, &old);
    db.wait_for_writes();
    let last = *db.writers().numbers().iter().max().unwrap();
    let has_last = format!("grep -q ']:{last}$' /run/changes");
    db.until("the consumer continues", || db.run(CLIENT, &has_last).is_ok());

    let new = db.status()["primary"].as_str().unwrap().to_owned();
    assert_ne!(db.must_sql(&new, poll), "0");
    assert!(!db.must_sh(&new, "systole health || :").contains("slot"));
}

#[test]
#[ignore = "needs root and packages"]
fn what_a_failover_has_lost_is_a_problem_until_it_is_dismissed() {
    let db = start("db-losses", 3, "settings=wal_level=logical");
    let old = db.wait_redundant();
    db.must_sql(&old, "select pg_create_logical_replication_slot('capture', 'pgoutput')");
    db.must_sql(&old, "create unlogged table cache as select 1");
    wait_until_named(&db, "slot-unreplicated", "capture");
    wait_until_named(&db, "table-unlogged", "cache");
    db.wait_for_writes();

    let new = fail_over(&db);
    let lost = ["the logical slot capture", "the rows of the unlogged table public.cache"];
    let problem = wait_until_named(&db, "data-loss", "capture");
    assert_mentions(&db.must(&old, "incident"), &lost);

    // Neither a consumer that creates its slot again, nor routine work, ends the problem.
    db.must_sql(&new, "select pg_create_logical_replication_slot('capture', 'pgoutput')");
    db.must_sql(&new, "select pg_drop_replication_slot('capture')");
    db.must(&new, "resource cleanup pg");
    db.must(&new, "database restart pg");
    db.wait_redundant();
    assert_mentions(&refusal(&db, &new, "systole health"), &["CRITICAL", lost[0], lost[1]]);

    db.must_sh(&new, statement_of(&problem));
    assert_eq!(named(&db, "data-loss"), Vec::<Value>::new());
    assert!(!db.must(&old, "incident").contains("cache"));
}

#[test]
#[ignore = "needs root and packages"]
fn only_the_named_subscriber_is_cut_off_and_only_by_force_on_15() {
    let scripts = tempfile::tempdir().unwrap();
    let db = start_with_subscriptions("db-stakes-15", 15, scripts.path());
    wait_until_named(&db, "slot-unreplicated", "outbound");

    let changed = db.must_sh("node1", "systole database set pg shared_buffers=100MB");
    assert_mentions(&changed, &["without a switchover", "outbound"]);
    assert_eq!(assert_inbound_is_complete(&db), "node1");

    for words in ["node reboot --all --yes", "node standby node1", "database switchover pg"] {
        assert_mentions(&db.must_fail("node2", words), &["loses the logical slot outbound"]);
    }
    assert_outbound_is_complete(&db);

    reboot_all(&db, "--force");
    assert_inbound_is_complete(&db);
    let logical = "select count(*) from pg_replication_slots where slot_type = 'logical'";
    super::until_sql(&db, "node1", logical, "0");
    fail_over(&db);
    assert_inbound_is_complete(&db);
}

#[test]
#[ignore = "needs root and packages"]
fn a_copy_from_a_backup_neither_subscribes_nor_archives() {
    let scripts = tempfile::tempdir().unwrap();
    let db = start_with_subscriptions("db-stakes-copy", 15, scripts.path());

    let backup = format!(
        "{}/pg_basebackup -h /run/postgresql -p 5432 -c fast -D $PGDATA && \
         printf \"archive_mode=on\\narchive_command=true\\n\" | tee -a $PGDATA/postgresql.conf >>$PGDATA/postgresql.auto.conf",
        programs(15)
    );
    let create = format!(
        "systole database create staging postgresql --port 5433 --wait --restore '{backup}'"
    );
    db.exec("node1", &["sh", "-c", &create], Duration::from_secs(180)).unwrap();

    let query = "select subenabled, current_setting('archive_mode') from pg_subscription";
    let copy = as_postgres(&db, "node1", &format!("psql -p 5433 -XAtc \"{query}\""));
    assert_eq!(copy.trim(), "f|off");
    assert_inbound_is_complete(&db);
}

#[test]
#[ignore = "needs root and packages"]
fn the_remedies_for_tables_roles_and_physical_slots_work() {
    let db = start("db-stakes", 2, "");
    let primary = db.wait_redundant();
    for sql in [
        r#"create unlogged table "Odd Name" as select repeat('x', 10)::text as text"#,
        "create unlogged table unused (number serial primary key)",
        "create unlogged sequence tickets; select nextval('tickets')",
        "select pg_create_physical_replication_slot('remote', true)",
        r#"create role "Bulk Loader"; alter role "Bulk Loader" set synchronous_commit = off"#,
        "select pg_create_physical_replication_slot('backup', true)",
    ] {
        db.must_sql(&primary, sql);
    }

    let table = wait_until_named(&db, "table-unlogged", "Odd Name");
    let role = wait_until_named(&db, "commits-unreplicated", "Bulk Loader");
    let slot = wait_until_named(&db, "slot-unreplicated", "slot backup");
    let other_slot = wait_until_named(&db, "slot-unreplicated", "slot remote");
    let sequence = wait_until_named(&db, "table-unlogged", "tickets");
    assert_eq!(named(&db, "table-unlogged").len(), 2);
    assert_mentions(&db.must_fail(&primary, "database switchover pg"), &["Odd Name", "backup"]);

    db.must(&primary, "database restart pg");
    assert_eq!(db.wait_redundant(), primary);

    db.must_sql(&primary, statement_of(&table));
    db.must_sql(&primary, statement_of(&role));
    db.must_sql(&primary, statement_of(&sequence));
    db.must_sh(&primary, statement_of(&slot));
    db.must_sh(&primary, statement_of(&other_slot));
    db.until("nothing is at stake", || db.status()["risks"] == serde_json::json!([]));

    db.must(&primary, "database switchover pg");
    let successor = db.wait_redundant();
    assert_eq!(db.must_sql(&successor, r#"select count(*) from "Odd Name""#), "1");
    let slots = "select count(*) from pg_replication_slots where slot_name in ('backup', 'remote')";
    assert_eq!(db.must_sql(&successor, slots), "2");
}

#[test]
#[ignore = "needs root and packages"]
fn settings_with_which_the_primary_could_not_start_again_are_refused() {
    let db = start("db-unstartable", 2, "");
    let primary = db.wait_redundant();
    db.must(&primary, "database set pg wal_level=logical max_prepared_transactions=5");
    let primary = db.wait_redundant();
    db.must_sql(&primary, "select pg_create_logical_replication_slot('capture', 'pgoutput')");
    db.must_sql(&primary, "begin; create table kept (); prepare transaction 'open'");

    assert_mentions(
        &db.must_fail(&primary, "database set pg wal_level=replica"),
        &["slot capture"],
    );
    assert_mentions(
        &db.must_fail(&primary, "database set pg max_prepared_transactions=0"),
        &["pg_prepared_xacts"],
    );
    assert_eq!(db.wait_redundant(), primary);
}

/// Each table is filled in the same script as the command, so no periodic account can have it yet.
#[test]
#[ignore = "needs root and packages"]
fn every_move_asks_for_a_new_account() {
    let db = start("db-asks", 3, "");
    assert_eq!(db.wait_redundant(), "node1");
    let psql = "cd /; runuser -u postgres -- psql -qc";

    for command in [
        "node standby node1",
        "cluster stop",
        "node reboot --all --yes",
        "database switchover pg",
        "resource restart pg-clone",
        "resource update pg socket_dir=/tmp",
    ] {
        let fill = "create unlogged table fresh as select 1";
        let refused = refusal(&db, "node1", &format!("{psql} '{fill}'; systole {command}"));
        assert_mentions(&refused, &["unlogged table", "--force"]);
        db.must_sh("node1", &format!("{psql} 'drop table fresh' -c checkpoint"));
        db.until("nothing is at stake", || db.status()["risks"] == serde_json::json!([]));
    }

    db.must_sql("node1", "create unlogged table U&\"it\\0027s\\000Aodd\" as select 1");
    wait_until_named(&db, "table-unlogged", "odd");
    let status = db.must("node1", "database status pg");
    let line = status.lines().find(|line| line.contains("ALTER TABLE")).unwrap();
    db.must_sql("node1", line.split('\'').nth(1).unwrap());
    db.must("node1", "node standby node1 --wait=60");
}

#[test]
#[ignore = "needs root and packages"]
fn a_primary_that_does_not_start_again_goes_back_to_its_settings_or_names_the_loss() {
    let db = Database::without_database(Database::lab("db-fallback", 2)).unwrap();
    install_private_programs(&db);
    // Only the real server of node1 fails, and not its scratch server.
    let home = Database::HOME;
    let program = format!(
        r#"#!/bin/sh
if [ "$2" = {home}/data ] && cat {home}/settings.conf {home}/broken 2>/dev/null | grep -q fatal; then
    echo 'FATAL:  this start fails' >&2
    exit 1
fi
exec {}/postgres "$@""#,
        programs(15)
    );
    db.must_sh("node1", &format!("cat >{PRIVATE_PROGRAMS}/postgres <<'END'\n{program}\nEND"));
    db.must(
        "node1",
        &format!("database create pg postgresql bin_dir={PRIVATE_PROGRAMS} --wait=100"),
    );
    let wait_for_redundancy = || db.until("it is redundant", || db.redundant_primary().is_some());
    wait_for_redundancy();
    db.must_sql("node1", "create unlogged table cache as select 1");

    let refused = db.must_fail("node1", "database set pg event_source=fatal");
    assert_mentions(&refused, &["this start fails", "previous settings were restored"]);
    wait_for_redundancy();
    assert_eq!(db.must_sql("node1", "table cache"), "1");
    assert_no_failures(&db, "node1");

    db.must_sh("node1", &format!("echo fatal >{home}/broken"));
    let failed = db.must_fail("node1", "database restart pg --node node1");
    assert_mentions(
        &failed,
        &["promoted node2", "lost the rows of the unlogged table public.cache"],
    );
}
