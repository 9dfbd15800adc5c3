//! Taking over existing servers.

use std::time::Duration;

use tests_lab::{Database, Postgresql, Writers};

use super::assert_no_failures;

const CREATE: &str = "systole database create pg postgresql --address 10.77.0.100 --wait=100";

#[test]
fn a_running_debian_instance_is_adopted() {
    let mut db =
        Database::without_database(Database::lab("db-adopt", 3).persistent("/etc/postgresql"))
            .unwrap();
    db.must_sh("node2", "install -d -o postgres /run/postgresql; pg_createcluster 15 main --port 5432 --start -- --no-sync");
    db.must_sql("node2", Writers::TABLE);
    db.must_sql("node2", "insert into done values (-1)");
    db.must_sh(
        "node1",
        &format!("{CREATE} --adopt /var/lib/postgresql/15/main --hba '{}'", Database::HBA),
    );
    db.start_writers(1, Duration::from_millis(50)).unwrap();
    assert_eq!(db.wait_redundant(), "node2");
    db.must_sh("node2", "grep -x manual /etc/postgresql/15/main/start.conf");
    db.power_off("node2").unwrap();
    let new = db.wait_redundant();
    assert_eq!(db.must_sql(&new, "select count(*) from done where number = -1"), "1");
    assert_no_failures(&db, &new);

    db.must_sh("node1", "systole database delete pg");
    db.must_sh(
        "node1",
        &format!("{CREATE} --adopt /var/lib/postgresql/15/main --hba '{}'", Database::HBA),
    );
    db.wait_redundant();
}

#[test]
fn a_database_of_the_pgsql_agent_is_adopted_without_a_copy() {
    let mut db = Database::without_database(Database::lab("db-pgsql", 3)).unwrap();
    Postgresql::initialise(&db).unwrap();
    Postgresql::configure(&db, None).unwrap();
    db.until("a standby is synchronous", || {
        db.run("node1", "crm_mon -1 -A | grep -q HS:sync").is_ok()
    });
    db.start_writers(1, Duration::from_millis(50)).unwrap();
    db.must_sh("node1", &format!("{CREATE} --adopt /var/lib/postgresql/data"));
    let primary = db.wait_redundant();
    assert!(
        db.nodes().iter().all(|node| !db.agent_log(node).contains("Repair(Copy")),
        "{}",
        db.logs()
    );
    assert!(!db.must("node1", "config show").contains("ocf:heartbeat:pgsql"));
    db.power_off(&primary).unwrap();
    db.wait_redundant();
}
