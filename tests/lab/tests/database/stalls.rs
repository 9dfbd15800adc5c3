//! Nodes that stay alive but make no progress, with default timeouts. `tests/database` checks the time bounds.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use tests_lab::{Database, DiskFault};

use super::{assert_no_failures, problem, start};

const HOME: &str = Database::HOME;
const DISK: &str = "/var/lib/postgresql";

fn start_on_disks(name: &str) -> Database {
    Database::start(Database::lab(name, 3).lossy(&[DISK]), "").unwrap()
}

fn standbys<'a>(db: &'a Database, primary: &str) -> Vec<&'a str> {
    db.nodes().iter().map(String::as_str).filter(|node| *node != primary).collect()
}

/// Waits until another node than `old` commits and has all rows.
#[track_caller]
fn wait_for_successor(db: &Database, old: &str, since: Instant) -> String {
    let mut new = String::new();
    db.until("another node is the primary", || {
        db.status()["primary"].as_str().unwrap_or(old).clone_into(&mut new);
        new != old
    });
    db.wait_for_writes();
    println!("no writes for {:?}", db.writers().longest_gap(since));
    assert_eq!(db.lost(&new).unwrap(), [0; 0]);
    new
}

#[track_caller]
fn wait_for_report(db: &Database, node: &str, text: &str) {
    db.until(text, || problem(db, node).contains(text));
    db.until("health has it too", || {
        db.must_sh(db.another(&[node]), "systole health || :").contains(text)
    });
}

#[test]
#[ignore = "needs root and packages"]
fn hung_storage_is_named_and_bypassed() {
    let db = start_on_disks("db-hung");
    let old = db.wait_redundant();
    let since = Instant::now();
    db.set_disk_fault(&old, DISK, DiskFault::Hung).unwrap();
    wait_for_report(&db, &old, "completes no write");
    let new = wait_for_successor(&db, &old, since);
    assert!(db.fenced(since).contains(&old));
    db.wait_redundant();

    let since = Instant::now();
    db.set_disk_fault(&old, DISK, DiskFault::Hung).unwrap();
    wait_for_report(&db, &old, "completes no write");
    db.until("it is no voter", || db.instance(&old)["synchronous"] == false);
    db.must_sh(&new, "systole database switchover pg");
    assert_ne!(wait_for_successor(&db, &new, since), old);
}

/// Lets a node's processes read one byte per second from its disk, until it is dropped. Needs cgroup v1.
struct HungReads {
    group: PathBuf,
    device: String,
}

impl HungReads {
    const CONTROLLER: &str = "/sys/fs/cgroup/blkio";

    fn on(db: &Database, node: &str) -> HungReads {
        let device = db.must_sh(node, &format!("mountpoint --fs-devno {DISK}")).trim().to_owned();
        let group =
            Path::new(HungReads::CONTROLLER).join(format!("hung-reads-{}", std::process::id()));
        fs::create_dir(&group).unwrap();

        for (pid, command) in db.processes(node).unwrap() {
            if command.contains("postgres") {
                // A session may have ended meanwhile.
                let _ = fs::write(group.join("cgroup.procs"), pid.to_string());
            }
        }
        let hung = HungReads { group, device };
        hung.limit(1).unwrap();
        hung
    }

    /// Zero stands for no limit.
    fn limit(&self, bytes_per_second: u32) -> std::io::Result<()> {
        let rule = format!("{} {bytes_per_second}", self.device);
        fs::write(self.group.join("blkio.throttle.read_bps_device"), rule)
    }
}

impl Drop for HungReads {
    fn drop(&mut self) {
        let _ = self.limit(0);
        for pid in fs::read_to_string(self.group.join("cgroup.procs")).unwrap_or_default().lines() {
            let _ = fs::write(Path::new(HungReads::CONTROLLER).join("cgroup.procs"), pid);
        }
        let _ = fs::remove_dir(&self.group);
    }
}

#[test]
#[ignore = "needs root and packages"]
fn storage_on_which_only_reads_hang_fails_the_primary() {
    let db = start_on_disks("db-hung-reads");
    let old = db.wait_redundant();
    let other = db.another(&[&old]);

    let hung = HungReads::on(&db, &old);
    wait_for_report(&db, &old, "completes no read");
    db.until("the instance fails", || db.must(other, "status").contains("not completed a read"));

    // A process that waits for the disk could not be switched off with its host.
    drop(hung);
    db.wait_redundant();
}

#[test]
#[ignore = "needs root and packages"]
fn a_pause_of_all_storage_fences_nobody() {
    let db = start_on_disks("db-pause");
    let primary = db.wait_redundant();
    let since = Instant::now();
    for node in db.nodes() {
        db.set_disk_fault(node, DISK, DiskFault::Hung).unwrap();
    }
    db.stays(Duration::from_secs(35), "no node is fenced", || db.fenced(since).is_empty());

    for node in db.nodes() {
        db.set_disk_fault(node, DISK, DiskFault::None).unwrap();
    }
    assert_eq!(db.wait_redundant(), primary);
    assert_no_failures(&db, &primary);
}

#[test]
#[ignore = "needs root and packages"]
fn io_errors_are_named_and_a_missing_mount_is_awaited() {
    let db = start_on_disks("db-disk");
    let old = db.wait_redundant();
    let late = db.another(&[&old]);
    db.must(late, &format!("node standby {late} --wait=60"));
    db.must_sh(
        late,
        &format!("mount -t tmpfs -o mode=755 bare {DISK}; systole node unstandby {late}"),
    );
    db.until("it is reported", || db.must(&old, "status").contains("mount its file system"));
    db.must_sh(late, &format!("umount --lazy {DISK}"));
    db.wait_redundant();
    assert_no_failures(&db, &old);

    let since = Instant::now();
    db.set_disk_fault(&old, DISK, DiskFault::Failing).unwrap();
    let new = wait_for_successor(&db, &old, since);
    wait_for_report(&db, &old, "Input/output error");
    assert!(!db.must(&new, "status").contains("does not belong"));
}

#[test]
#[ignore = "needs root and packages"]
fn a_primary_that_cannot_replicate_is_replaced() {
    let db = start("db-blocked", 3, "");
    let first = db.wait_redundant();
    let since = Instant::now();
    db.lose_tcp(&first, &standbys(&db, &first)).unwrap();
    let second = wait_for_successor(&db, &first, since);
    db.lose_nothing(&first).unwrap();
    assert_eq!(db.wait_redundant(), second);
    db.stays(Duration::from_secs(8), "the successor stays", || db.status()["primary"] == second);

    let since = Instant::now();
    db.must_sh(&second, "pkill -STOP -f 'postgres: walsende[r]'");
    wait_for_successor(&db, &second, since);
    assert_no_failures(&db, &db.wait_redundant());
}

#[test]
#[ignore = "needs root and packages"]
fn a_fault_on_all_nodes_leaves_the_choice_to_the_operator() {
    let db = start("db-all-blocked", 3, "");
    let primary = db.wait_redundant();
    for node in db.nodes() {
        db.lose_tcp(node, &standbys(&db, node)).unwrap();
    }
    wait_for_report(&db, &primary, "commits are blocked");
    // The ports count as closed, so it has to be forced.
    db.until("a switchover is offered", || {
        db.must_sh(&primary, "systole database switchover pg --dry-run --force || :")
            .contains("would be promoted")
    });
    db.stays(Duration::from_secs(8), "the primary stays", || db.status()["primary"] == primary);

    for node in db.nodes() {
        db.lose_nothing(node).unwrap();
    }
    db.wait_redundant();
}

#[test]
#[ignore = "needs root and packages"]
fn a_server_that_rejects_all_connections_is_replaced_and_copied() {
    let db = start("db-rejects", 3, "");
    for damage in [": > global/pg_filenode.map", "find . -ignore_readdir_race -type f -delete"] {
        let old = db.wait_redundant();
        let since = Instant::now();
        db.must_sh(&old, &format!("cd {HOME}/data; {damage}"));
        wait_for_successor(&db, &old, since);
        wait_for_report(&db, &old, "database rebuild");
    }
}

#[test]
#[ignore = "needs root and packages"]
fn a_primary_that_rejects_new_connections_serves_its_clients_during_maintenance() {
    let db = start("db-rejects-unmanaged", 3, "");
    let old = db.wait_redundant();
    db.must_sh(&old, "crm_attribute --name maintenance-mode --update true");
    db.settle();

    db.must_sh(&old, &format!(": > {HOME}/data/global/pg_filenode.map"));
    wait_for_report(&db, &old, "refuses new connections");
    db.stays(Duration::from_secs(10), "it is not stopped", || {
        !db.agent_log(&old).contains("stopping the server")
    });
    db.wait_for_writes();

    let since = Instant::now();
    db.must_sh(&old, "crm_attribute --name maintenance-mode --delete");
    wait_for_successor(&db, &old, since);
}

#[test]
#[ignore = "needs root and packages"]
fn stalled_replay_and_a_zeroed_certificate_are_repaired() {
    let db = start("db-replay", 3, "");
    let primary = db.wait_redundant();
    let standby = db.another(&[&primary]);
    db.must_sh(
        standby,
        &format!("shred -n 0 -z {HOME}/server.crt; pkill -STOP -f 'postgres: startu[p]'"),
    );
    wait_for_report(&db, standby, "replay is stalled");
    assert!(!db.status()["outlook"].as_str().unwrap().contains(standby));

    db.until("it is restarted", || db.agent_log(standby).contains("the server exited"));
    assert_eq!(db.wait_redundant(), primary);
    db.must_sh(standby, &format!("grep CERTIFICATE {HOME}/server.crt"));

    let since = Instant::now();
    db.signal_postmaster(&primary, "KILL").unwrap();
    assert_eq!(db.wait_redundant(), primary);
    println!("no writes for {:?}", db.writers().longest_gap(since));
}

#[test]
#[ignore = "needs root and packages"]
fn conflicting_queries_on_all_standbys_yield_to_a_promotion() {
    let db = start("db-queries", 3, "settings=max_standby_streaming_delay=-1");
    let old = db.wait_redundant();
    db.must_sql(&old, "create table locked (); create table cleaned as select 1 i");

    // One standby gets a conflict about a lock, and the other one about a snapshot.
    let reports = ["begin; table locked", "begin isolation level repeatable read; table cleaned"];
    let has_wait = |node: &str, pattern: &str| {
        db.must_sql(
            node,
            &format!("select count(*) from pg_stat_activity where wait_event ~ '{pattern}'"),
        ) == "1"
    };
    for (node, report) in standbys(&db, &old).into_iter().zip(reports) {
        db.until("the tables are replayed", || db.sql(node, "table cleaned").is_ok());
        let script = format!("psql -c '{report}; select pg_sleep(1000)'");
        db.spawn(node, &["su", "postgres", "-c", &script]).unwrap();
        db.until("the query runs", || has_wait(node, "PgSleep"));
    }
    for change in ["truncate locked", "update cleaned set i = 2", "vacuum cleaned"] {
        db.must_sql(&old, change);
    }
    for node in standbys(&db, &old) {
        db.until("replay waits", || has_wait(node, "relation|RecoveryConflict"));
    }

    let since = Instant::now();
    super::lose(&db, &old);
    wait_for_successor(&db, &old, since);
}
