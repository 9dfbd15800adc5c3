//! Health and incidents report the waits that the clients have.

use std::time::{Duration, Instant};

use tests_lab::Database;

use super::start;

fn has_problem(db: &Database, node: &str, code: &str) -> bool {
    db.must_sh(node, "systole health --json || true").contains(&format!("\"{code}\""))
}

#[test]
#[ignore = "needs root and packages"]
fn commits_that_wait_for_an_unfenced_standby_are_reported_until_they_go_on() {
    let db = start("db-blocked", 2, "");
    assert_eq!(db.wait_redundant(), "node1");

    db.pull_cord("node2").unwrap();
    db.until("blocked commits", || has_problem(&db, "node1", "writes-blocked"));
    // The primary has lowered its record by now, which the cluster cannot acknowledge.
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(15) {
        assert!(has_problem(&db, "node1", "writes-blocked"), "{}", db.logs());
        std::thread::sleep(Duration::from_secs(1));
    }
    assert_eq!(db.writers().count_since(began), 0);

    db.plug_in_cord("node2").unwrap();
    db.wait_for_writes();
    db.until("the end of that problem", || !has_problem(&db, "node1", "writes-blocked"));
}

#[test]
#[ignore = "needs root and packages"]
fn a_primary_with_a_lossy_link_is_reported_and_a_switchover_helps() {
    let db = start("db-slow", 3, "");
    assert_eq!(db.wait_redundant(), "node1");

    let lose = "nft 'table inet lossy { chain o { type filter hook output priority 0;
        ip daddr { 10.77.0.2, 10.77.0.3 } tcp sport 5432 numgen random mod 100 < 60 drop; }; }'";
    db.must_sh("node1", lose);
    db.until("slow commits", || has_problem(&db, "node2", "commits-slow"));
    let health = db.must_sh("node2", "systole health || true");
    assert!(health.contains("systole database switchover pg"), "{health}");
    assert_eq!(db.json("node2", "incident").unwrap()["cause"]["kind"], "unavailable");

    db.must_sh("node2", "systole database switchover pg");
    db.wait_for_writes();
    db.until("the end of that problem", || !has_problem(&db, "node2", "commits-slow"));
}
