//! PgBouncer is paused for planned stops of the primary, and always resumed.

use tests_lab::{CLIENT, Database, PgBouncer, PooledClients};

use super::{block, fail_over, problem, start, until_sql};

const PAGE: &str = include_str!("../../../../manual/src/postgresql-poolers.md");
/// Transactions per second.
const RATE: u32 = 100;

/// Waits for redundancy and for all clients, checks their rows, and returns the primary.
#[track_caller]
fn wait_served(db: &Database, clients: &PooledClients) -> String {
    let primary = db.wait_redundant();
    clients.wait_for_commits().unwrap_or_else(|error| panic!("{error}\n{}", db.logs()));
    assert_eq!(clients.lost(db, &primary).unwrap(), [0; 0]);
    primary
}

#[test]
#[ignore = "needs root and packages"]
fn clients_that_never_retry_see_no_error_during_planned_work() {
    let db = start("db-pooler", 2, "");
    let pooler = PgBouncer::start(&db, 6432).unwrap();
    let register = block(PAGE, "Set up", 0).replace("10.77.0.50:6432", &pooler.address.to_string());
    db.must_sh("node1", &register);

    let clients = pooler.start_clients(&db, RATE).unwrap();
    let mut primary = wait_served(&db, &clients);
    for work in [
        "systole database switchover pg",
        "systole node standby $(hostname) --wait=60; systole node unstandby $(hostname) --wait=60",
        "systole database restart pg",
        // A lower limit restarts the primary in place.
        "systole database set pg max_connections=60",
    ] {
        let pauses = pooler.pauses(&db);
        db.must_sh(&primary, work);
        primary = wait_served(&db, &clients);

        assert_eq!(clients.errors(), [""; 0], "{work}\n{}\n{}", pooler.log(&db), db.logs());
        assert!(pooler.pauses(&db) > pauses, "{work}");
    }
}

#[test]
#[ignore = "needs root and packages"]
fn a_pooler_is_resumed_after_a_power_cut_during_its_pause() {
    let db = start("db-pooler-cut", 2, "");
    let pooler = PgBouncer::start(&db, 6432).unwrap();
    PgBouncer::register(&db, &[&pooler]).unwrap();
    let clients = pooler.start_clients(&db, RATE).unwrap();
    let old = wait_served(&db, &clients);

    // An open transaction makes the pause last until its deadline.
    let hold = format!("(echo 'begin; select 4711;'; sleep 9999) | {}", pooler.psql());
    db.spawn(CLIENT, &["sh", "-c", &hold]).unwrap();
    until_sql(
        &db,
        &old,
        "select state from pg_stat_activity where query = 'select 4711;'",
        "idle in transaction",
    );

    db.spawn(&old, &["systole", "database", "switchover", "pg"]).unwrap();
    db.until("the pooler is paused", || pooler.pauses(&db) > 0);
    db.power_off(&old).unwrap();

    assert_ne!(wait_served(&db, &clients), old);
}

#[test]
#[ignore = "needs root and packages"]
fn a_pause_that_arrives_late_does_not_outlast_the_switchover() {
    let db = start("db-pooler-late", 2, "");
    let pooler = PgBouncer::start(&db, 6432).unwrap();
    PgBouncer::register(&db, &[&pooler]).unwrap();
    let clients = pooler.start_clients(&db, RATE).unwrap();
    let old = wait_served(&db, &clients);

    let rule = format!("ip saddr {} tcp dport 6432 drop", db.address(&old).unwrap());
    let chain = format!("chain input {{ type filter hook input priority 0; {rule}; }}");
    db.must_sh(CLIENT, &format!("nft 'table inet lab {{ {chain}; }}'"));
    db.must(&old, "database switchover pg");
    db.lose_nothing(CLIENT).unwrap();

    // The former primary's kernel would have delivered the pause before this.
    let resumes = || pooler.log(&db).matches("RESUME command issued").count();
    let before = resumes();
    db.until("the former primary resumes the pooler", || resumes() > before);
    assert_ne!(wait_served(&db, &clients), old);
}

#[test]
#[ignore = "needs root and packages"]
fn an_unreachable_pooler_is_reported_and_stops_neither_switchover_nor_failover() {
    let db = start("db-pooler-lost", 2, "");
    let working = PgBouncer::start(&db, 6432).unwrap();
    let unreachable = PgBouncer::start(&db, 6433).unwrap();
    PgBouncer::register(&db, &[&unreachable, &working]).unwrap();
    let clients = working.start_clients(&db, RATE).unwrap();
    let old = wait_served(&db, &clients);

    let drop_packets = "nft 'table inet lab { chain input { type filter hook input priority 0; tcp dport 6433 drop; }; }'";
    db.must_sh(CLIENT, drop_packets);
    db.must(&old, "database switchover pg");
    assert_ne!(wait_served(&db, &clients), old);
    assert_eq!(clients.errors(), [""; 0], "{}", db.logs());

    let address = unreachable.address.to_string();
    let is_reported = || db.nodes().iter().any(|node| problem(&db, node).contains(&address));
    db.until("the pooler is reported", is_reported);

    fail_over(&db);
    wait_served(&db, &clients);

    db.lose_nothing(CLIENT).unwrap();
    db.until("the report ends", || !is_reported());
}
