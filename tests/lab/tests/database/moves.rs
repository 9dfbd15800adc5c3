//! What a change of the primary waits for, and where the readers go.

use std::io::Read;
use std::net::{Ipv4Addr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tests_lab::{CLIENT, Database, DiskFault, SlowReplay};

use super::{assert_mentions, assert_no_failures, lose, start, until_sql};

const READ_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 101);

/// The pause only makes the amount independent of the machine's speed.
fn give_backlog(db: &Database, primary: &str, standby: &str) -> SlowReplay {
    db.must_sql(standby, "select pg_wal_replay_pause()");
    // The replay must outlast a fence and the promotion's timeout, also on a fast processor.
    for _ in 0..3 {
        db.must_sql(primary, SlowReplay::BULK_LOAD);
    }
    let slow = SlowReplay::of(db, standby).unwrap();
    db.must_sql(standby, "select pg_wal_replay_resume()");

    db.until("the time of the replay is known", || db.instance(standby)["replay_s"].is_u64());
    slow
}

#[test]
#[ignore = "needs root and packages"]
fn a_planned_move_waits_for_a_backlog_and_a_failover_does_not_interrupt_its_replay() {
    let db = start("db-backlog", 2, "");
    db.must("node1", "resource op remove pg promote");
    db.must("node1", "resource op add pg promote timeout=12s");
    assert_eq!(db.wait_redundant(), "node1");
    let slow = give_backlog(&db, "node1", "node2");

    assert_mentions(&db.must_fail("node1", "node standby node1"), &["until node2 has replayed"]);
    assert_mentions(&db.must("node1", "database status pg"), &["Writes would wait about"]);

    let started = db.must_sql("node2", "select pg_postmaster_start_time()");
    lose(&db, "node1");
    db.until("the promotion begins", || db.agent_log("node2").contains("the role Primary"));
    db.stays(Duration::from_secs(15), "the replay goes on", || {
        db.sql("node2", "select pg_postmaster_start_time()").is_ok_and(|time| time == started)
    });
    assert_eq!(db.must_sql("node2", "select pg_is_in_recovery()"), "t");

    // The address would lead to a server that lacks acknowledged commits.
    assert!(!db.must_sh("node2", "ip address").contains(&format!("{}/", Database::ADDRESS)));
    assert_mentions(
        &db.must("node2", "explain pg-address"),
        &["has replayed its backlog on node2"],
    );

    drop(slow);
    db.wait_for_writes();
    assert_eq!(db.lost("node2").unwrap(), [0; 0]);
    assert_no_failures(&db, "node2");
}

#[test]
#[ignore = "needs root and packages"]
fn a_stop_starts_no_server_and_waits_for_no_silent_client() {
    let db = start("db-silent", 3, "");
    assert_eq!(db.wait_redundant(), "node1");
    let earlier = db.agent_log("node1").len();

    let is_done = AtomicBool::new(false);
    let server = (db.address("node1").unwrap(), 5432);
    let network = db.network(CLIENT).unwrap();
    std::thread::scope(|scope| {
        // It connects again as soon as it is dropped, so it arrives during even a short shutdown.
        scope.spawn(|| {
            network.enter().unwrap();
            while !is_done.load(Ordering::Relaxed) {
                match TcpStream::connect(server) {
                    Ok(mut connection) => _ = connection.read_to_end(&mut Vec::new()),
                    Err(_) => std::thread::sleep(Duration::from_millis(10)),
                }
            }
        });
        let moved = db.run("node2", "systole node standby node1 --wait=60");
        is_done.store(true, Ordering::Relaxed);
        moved.unwrap();
    });

    let log = db.agent_log("node1").split_off(earlier);
    assert!(!log.contains("starting the server"), "{log}");
    let home = Database::HOME;
    db.must_sh(
        "node1",
        &format!("tail -1 {home}/log/postgresql-*.log | grep 'database system is shut down'"),
    );
    db.must_sh("node1", &format!("test -f {home}/data/standby.signal"));

    db.must("node2", "node unstandby node1");
    db.wait_redundant();
    assert!(!db.agent_log("node1").contains("Repair("), "{}", db.logs());
}

#[test]
#[ignore = "needs root and packages"]
fn the_read_address_prefers_a_current_standby_for_reports_also_in_an_earlier_database() {
    let db = start("db-readers", 3, &format!("--read-address {READ_ADDRESS}"));
    assert_eq!(db.wait_redundant(), "node1");
    let holds =
        |node: &str| db.run(node, &format!("ip address | grep -q ' {READ_ADDRESS}/'")).is_ok();

    let former = "location pg-read-address-on-standby pg-read-address \
                  rule score=100 defined master-pg and master-pg lt:number 1000";
    db.must("node1", "constraint delete pg-read-address-on-standby --force");
    db.must("node1", &format!("config add {former}"));
    db.must("node1", "resource restart pg-clone");
    db.until("the rule is upgraded", || {
        db.must("node1", "config show").contains("score-attribute=reads-pg")
    });
    if db.wait_redundant() != "node1" {
        db.must("node1", "database switchover pg --to node1");
    }

    db.must("node1", "database set pg never_promote=node3");
    db.until("the standby for reports has the address", || holds("node3"));

    db.must_sql("node3", "select pg_wal_replay_pause()");
    db.until("the other standby has it", || holds("node2"));
    db.must_sql("node2", "select pg_wal_replay_pause()");
    db.until("the primary has it", || holds("node1"));

    db.must_sql("node3", "select pg_wal_replay_resume()");
    db.until("it returns", || holds("node3"));
}

#[test]
#[ignore = "needs root and packages"]
fn the_read_address_stops_rather_than_serve_a_delayed_standby() {
    let db = start("db-no-readers", 2, &format!("--read-address {READ_ADDRESS} delay=node2:1h"));
    let holds =
        |node: &str| db.run(node, &format!("ip address | grep -q ' {READ_ADDRESS}/'")).is_ok();
    db.until("the primary has the address", || holds("node1"));
    db.until("the standby runs", || db.sql("node2", "select 1").is_ok());

    db.must("node2", "node standby node1 --force --wait=60");
    assert!(!holds("node2"));

    db.must("node2", "node unstandby node1");
    db.until("the address is back", || holds("node1"));
}

#[test]
#[ignore = "needs root and packages"]
fn a_hung_restore_command_keeps_no_standby_from_following() {
    let db = start("db-hung-restore", 3, "");
    let old = db.wait_redundant();
    db.must_sh(&old, "systole database set pg 'restore_command=sleep 3600'");

    lose(&db, &old);
    db.wait_for_writes();
    let new = db.status()["primary"].as_str().unwrap().to_owned();
    assert_eq!(db.lost(&new).unwrap(), [0; 0]);

    // The archive is bypassed only until the standby streams.
    until_sql(&db, db.another(&[&old, &new]), "show restore_command", "sleep 3600");
}

#[test]
#[ignore = "needs root and packages"]
fn a_hung_state_disk_does_not_hold_up_the_stop_of_a_primary() {
    const STATE: &str = "/var/lib/pacemaker";
    let db = Database::start(Database::lab("db-hung-state", 2).lossy(&[STATE]), "").unwrap();
    let old = db.wait_redundant();
    let standby = db.another(&[&old]);

    let since = Instant::now();
    db.set_disk_fault(&old, STATE, DiskFault::Hung).unwrap();
    // The node leaves because it cannot store this.
    db.spawn(standby, &["systole", "property", "set", "stonith-timeout=61s"]).unwrap();

    until_sql(&db, standby, "select pg_is_in_recovery()", "f");
    db.wait_for_writes();
    println!("no writes for {:?}", db.writers().longest_gap(since));
    assert_eq!(db.lost(standby).unwrap(), [0; 0]);
    assert!(!db.whole_consoles().contains("Not stopped"), "{}", db.logs());
}
