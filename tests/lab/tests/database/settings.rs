//! Settings that must be refused, restarts, and servers that the operator runs by hand.

use std::time::Duration;

use tests_lab::{Database, Writers};

use super::{
    PRIVATE_PROGRAMS, assert_mentions, assert_no_failures, block, client_sql,
    install_private_programs, on_all, problem, programs, refusal, start, until_sql,
};

const PAGE: &str = include_str!("../../../../manual/src/postgresql.md");
const UPGRADE_PAGE: &str = include_str!("../../../../manual/src/postgresql-upgrade.md");

fn started_at(db: &Database, node: &str) -> String {
    db.must_sql(node, "select pg_postmaster_start_time()")
}

fn has_pending_restart(db: &Database, node: &str) -> bool {
    db.instance(node)["pending_restart"].as_array().is_some_and(|reasons| !reasons.is_empty())
}

#[test]
#[ignore = "needs root and packages"]
fn settings_that_would_break_a_server_or_have_no_effect_are_refused() {
    let db = start("db-settings", 2, "");
    let primary = db.wait_redundant();
    let standby = db.another(&[&primary]);
    let starts = || Vec::from_iter(db.nodes().iter().map(|node| started_at(&db, node)));
    let before = starts();

    // Each node has to try the settings: this library exists only on the primary.
    let library = "/var/lib/postgresql/only_here.so";
    db.must_sh(&primary, &format!("cp /usr/lib/postgresql/15/lib/auto_explain.so {library}"));
    db.must_sql(standby, "alter system set work_mem = '5MB'");
    db.must_sql(standby, "select pg_reload_conf()");

    for (arguments, named) in [
        ("'hba=host all all 10.77.0.0/24 mistyped'", "mistyped"),
        ("ssl_cert_file=/etc/ssl/mistyped.crt", "mistyped.crt"),
        ("session_preload_libraries=mistyped", "mistyped"),
        ("shared_preload_libraries=mistyped --no-restart", "mistyped"),
        (&format!("shared_preload_libraries={library}"), standby),
        ("max_replication_slots=0 --no-restart", "at least 1"),
        ("max_wal_senders=0", "at least 3"),
        // Hosts have no pool of such pages, unless someone has reserved it.
        ("huge_pages=on huge_page_size=1GB --no-restart", "vm.nr_hugepages"),
        ("work_mem=16MB", "ALTER SYSTEM"),
    ] {
        let refused = refusal(&db, &primary, &format!("systole database set pg {arguments}"));
        assert_mentions(&refused, &[named]);
        assert_eq!(client_sql(&db, "host=10.77.0.100", "show work_mem").unwrap(), "4MB");
    }
    assert_eq!(starts(), before);

    db.must_sql(standby, "alter system reset work_mem");
    db.must(&primary, "database set pg work_mem=16MB");
    for node in db.nodes() {
        assert_eq!(db.must_sql(node, "show work_mem"), "16MB");
    }

    // Nothing that was refused is left for the next start.
    db.must(&primary, "database restart pg");
    db.wait_redundant();
    assert_no_failures(&db, &primary);
}

#[test]
#[ignore = "needs root and packages"]
fn a_replaced_binary_shows_as_a_pending_restart() {
    let mut db = Database::without_database(Database::lab("db-minor", 2)).unwrap();
    install_private_programs(&db);
    let create = format!(
        "systole database create pg postgresql bin_dir={PRIVATE_PROGRAMS} --address {} --hba '{}' --wait=100",
        Database::ADDRESS,
        Database::HBA
    );
    db.must_sh("node1", &create);
    db.must_sql("node1", Writers::TABLE);
    db.start_writers(1, Duration::from_millis(50)).unwrap();
    assert_eq!(db.wait_redundant(), "node1");

    let replace =
        format!("cd {PRIVATE_PROGRAMS}; cp postgres postgres.new; mv postgres.new postgres");
    let primary_started_at = started_at(&db, "node1");
    for restart in ["database restart pg --pending", "database restart pg --node node2"] {
        let standby_started_at = started_at(&db, "node2");
        db.must_sh("node2", &replace);
        db.until("a restart is pending", || has_pending_restart(&db, "node2"));

        db.must("node1", restart);
        db.wait_redundant();
        assert_ne!(started_at(&db, "node2"), standby_started_at);
        assert_eq!(started_at(&db, "node1"), primary_started_at);
        db.until("no restart is pending", || !has_pending_restart(&db, "node2"));
    }

    on_all(&db, &replace);
    db.until("restarts are pending", || {
        db.nodes().iter().all(|node| has_pending_restart(&db, node))
    });
    db.must_sh("node1", &block(UPGRADE_PAGE, "Minor upgrade", 0));
    db.wait_redundant();
    assert_ne!(started_at(&db, "node1"), primary_started_at);
    db.until("no restart is pending", || {
        !db.nodes().iter().any(|node| has_pending_restart(&db, node))
    });
}

#[test]
#[ignore = "needs root and packages"]
fn a_database_without_an_address_is_paused_stopped_by_hand_and_resumed() {
    let db = Database::without_database(Database::lab("db-pause", 2)).unwrap();
    let create =
        format!("systole database create pg postgresql --hba '{}' --wait=100", Database::HBA);
    db.must_sh("node1", &create);
    assert!(db.status()["address"].is_null());

    let any_primary = "host=10.77.0.1,10.77.0.2 target_session_attrs=read-write";
    client_sql(&db, any_primary, "create table precious as select 1 as number").unwrap();
    let wait_for_redundancy = || db.until("full redundancy", || db.redundant_primary().is_some());
    wait_for_redundancy();

    let step = |number: usize| {
        let commands = block(PAGE, "Pause the agent", number);
        let commands =
            commands.replace("su postgres -c '", &format!("su postgres -c '{}/", programs(15)));
        db.must_sh("node1", &format!("cd /; exec </dev/null >>/run/by-hand.log 2>&1; {commands}"));
    };
    step(0);
    db.until("the agent has noticed", || problem(&db, "node1").contains("database resume"));
    db.stays(Duration::from_secs(3), "nothing is started or promoted", || {
        db.sql("node1", "select 1").is_err() && client_sql(&db, any_primary, "select 1").is_err()
    });

    step(1);
    until_sql(&db, "node1", "table precious", "1");

    step(2);
    wait_for_redundancy();
    db.until("writes work", || {
        client_sql(&db, any_primary, "update precious set number = 2").is_ok()
    });

    wait_for_redundancy();
    db.must("node1", "database switchover pg");
    assert_eq!(client_sql(&db, any_primary, "table precious").unwrap(), "2");
}
