//! The commands of the manual's page, from creation to deletion.

use std::time::Duration;

use tests_lab::{CLIENT, Database, UNPACKED, Writers};

use super::{SERVER_PROCESSES, assert_mentions, assert_no_failures, refusal};

const PAGE: &str = include_str!("../../../../manual/src/postgresql.md");

fn block(heading: &str, number: usize) -> String {
    super::block(PAGE, heading, number)
}

#[test]
#[ignore = "needs root and packages"]
fn with_postgresql_15() {
    follow_the_page("db-15", "", "15");
}

#[test]
#[ignore = "needs root and packages"]
fn with_postgresql_18() {
    follow_the_page("db-18", &format!("bin_dir={UNPACKED}/postgresql-18/bin"), "18");
}

fn follow_the_page(name: &str, parameter: &str, version: &str) {
    let lab = Database::lab(name, 3).outsider("node4").env("SPARE", "node4");
    let mut db = Database::without_database(lab).unwrap();
    db.must_sh("node1", &block("Create", 0).replace("--wait", &format!("{parameter} --wait")));
    db.must_sh("node1", &format!("cd /; {}", block("Create", 1)));
    assert_eq!(
        db.must_sh(
            CLIENT,
            &format!("export PGPASSWORD=change-me; {} -Atc 'select 1'", block("Create", 2).trim())
        ),
        "1\n"
    );
    let in_clear = format!("PGSSLMODE=disable PGPASSWORD=change-me {}", block("Create", 2).trim());
    assert_mentions(&refusal(&db, CLIENT, &format!("{in_clear} -c ''")), &["no encryption"]);
    assert!(db.must_sql("node2", "show server_version").starts_with(version));
    assert_eq!(db.must_sql("node3", "show data_checksums"), "on");
    let encrypted =
        "select count(*) from pg_stat_replication join pg_stat_ssl using (pid) where ssl";
    assert_eq!(db.must_sql("node1", encrypted), "2");

    db.must_sql("node1", Writers::TABLE);
    db.must_sh("node1", &format!("systole database set pg 'hba={}'", Database::HBA));
    db.start_writers(2, Duration::from_millis(50)).unwrap();
    assert_eq!(db.wait_redundant(), "node1");
    db.must_sh("node1", "systole cib show >/etc/corosync/backup.xml");

    db.must_sh("node3", &block("Switch over", 0));
    assert_eq!(db.wait_redundant(), "node2");
    db.must("node1", "node standby node2 --wait=60");
    db.wait_for_writes();
    db.must("node1", "node unstandby node2 --wait=60");
    let primary = db.wait_redundant();
    db.power_off(&primary).unwrap();
    assert_ne!(db.wait_redundant(), primary);

    change_settings(&db);
    restart(&db);
    add_and_remove_a_node(&db);
    if db.wait_redundant() != "node3" {
        db.must("node1", "database switchover pg --to node3");
    }
    db.must_sh("node1", &block("Rebuild a standby", 0));
    assert_eq!(db.wait_redundant(), "node3");

    // The backup has the record from when node1 was the primary, and node1 misses the latest rows.
    db.must("node1", "node standby node1 --wait=60");
    db.wait_for_writes();
    db.must("node1", "resource disable pg-clone --wait=60");
    db.must("node1", "apply /etc/corosync/backup.xml --yes");
    db.wait_redundant();
    assert!(
        !db.agent_log("node1").contains("Repair(Copy")
            && !db.agent_log("node3").contains("restored=true")
    );
    assert_no_failures(&db, "node1");

    db.must_sh("node1", &block("Delete", 0));
    for node in db.nodes() {
        db.must_sh(
            node,
            &format!("! {SERVER_PROCESSES} && test -f {}/data/PG_VERSION", Database::HOME),
        );
    }
    let left = db.must_sh(
        "node1",
        "cibadmin --query --scope configuration; attrd_updater --query --all --name master-pg || :",
    );
    assert!(!left.contains("postgresql") && !left.contains("systole-database"), "{left}");
    db.must_sh("node1", "test ! -e ~postgres/.postgresqlrc");

    // The writers depend on the line for pg_hba.conf.
    let again = format!("{parameter} --adopt {}/data --wait", Database::HOME);
    db.must_sh("node1", &block("Create", 0).replace("--wait", &again));
    db.wait_redundant();
}

fn change_settings(db: &Database) {
    let everywhere = |name: &str, value: &str| {
        db.wait_redundant();
        db.nodes().iter().for_each(|node| {
            assert_eq!(db.must_sql(node, &format!("show {name}")), value, "{node}")
        });
    };
    db.must_sh("node1", &block("Change settings", 0));
    everywhere("max_connections", "400");
    // The switchover follows a reload, and must still wait for the demotion.
    let rewinds =
        || db.nodes().iter().map(|n| db.agent_log(n).matches("Rewind").count()).sum::<usize>();
    let before = rewinds();
    db.must_sh("node1", "systole database set pg max_connections=410");
    everywhere("max_connections", "410");
    assert_eq!(rewinds(), before);
    everywhere("work_mem", "16MB");
    db.must_sh("node1", "systole database set pg max_connections=50");
    everywhere("max_connections", "50");

    assert!(db.must_fail("node1", "database set pg wrok_mem=1MB").contains("wrok_mem"));
    let primary = db.wait_redundant();
    let refused = refusal(db, "node1", "systole database set pg shared_preload_libraries=missing");
    assert_mentions(&refused, &["missing"]);
    db.wait_redundant();

    db.must("node1", "resource hold pg --for 1h --reason backup");
    let rebuild = format!("rebuild pg --node {}", db.another(&[&primary]));
    for words in ["switchover pg", "set pg max_connections=60", &rebuild] {
        let refused = db.must_fail("node1", &format!("database {words}"));
        assert!(refused.contains("root: backup"), "{refused}");
    }
    db.must("node1", "resource release pg");

    let reloaded = db.must_sh("node1", "systole database set pg work_mem=12MB");
    assert!(!reloaded.contains("Restarting"), "{reloaded}");
    assert_eq!(db.wait_redundant(), primary);
}

fn restart(db: &Database) {
    let before = db.must_sql("node1", "select now()");
    db.must_sh("node1", &block("Restart", 0));
    db.wait_redundant();

    let has_restarted = format!("select pg_postmaster_start_time() > '{before}'");
    for node in db.nodes() {
        assert_eq!(db.must_sql(node, &has_restarted), "t", "{node}");
    }
}

fn add_and_remove_a_node(db: &Database) {
    super::add_node(db, "node4");
    let primary = db.wait_redundant();
    db.must_sh("node1", "systole cluster node remove node4; systole stonith delete fence-node4");
    let slots = "select count(*) from pg_replication_slots";
    db.until("its slot is dropped", || db.must_sql(&primary, slots) == "2");
    db.wait_redundant();
}
