//! A healthy host that is short of something for a while: none of it costs a node, or prevents a failover.

use std::time::{Duration, Instant};

use tests_lab::{ControlGroup, Database, DiskFault};

use super::{assert_no_failures, problem, start};

const DISK: &str = "/var/lib/postgresql";

/// Lets no process of a node create another, or a thread.
fn no_forks(db: &Database, node: &str) -> ControlGroup {
    ControlGroup::of(db, node, "pids.max", "1").unwrap()
}

fn server_start(db: &Database, node: &str) -> String {
    db.must_sql(node, "select pg_postmaster_start_time()")
}

#[test]
#[ignore = "needs root and packages"]
fn failing_forks_interrupt_neither_a_primary_nor_a_switchover() {
    let db = start("db-forks", 3, "");
    let primary = db.wait_redundant();
    let other = db.another(&[&primary]);
    let started = server_start(&db, &primary);
    let since = Instant::now();

    let limit = no_forks(&db, &primary);
    db.stays(Duration::from_secs(8), "no node is fenced", || db.fenced(since).is_empty());
    assert_ne!(limit.read("pids.events").unwrap().trim(), "max 0");
    drop(limit);
    assert_eq!(db.wait_redundant(), primary);
    assert_eq!(server_start(&db, &primary), started);

    let limit = no_forks(&db, &primary);
    db.must_sh(other, &format!("crm_attribute --node {primary} --name standby --update on"));
    db.stays(Duration::from_secs(5), "no node is fenced", || db.fenced(since).is_empty());
    drop(limit);
    wait_for_successor(&db, &primary);
    db.settle();
    assert!(db.fenced(since).is_empty());
    assert_no_failures(&db, other);
}

#[track_caller]
fn wait_for_successor(db: &Database, old: &str) {
    db.until("another node is the primary", || {
        db.status()["primary"].as_str().is_some_and(|node| node != old)
    });
    db.wait_for_writes();
}

/// A source of users and groups that never answers.
const SILENT_DIRECTORY: &str = "
    cd /var/lib/postgresql
    printf '#include <unistd.h>\\nint _nss_silent_initgroups_dyn() { for (;;) sleep(9); }' >silent.c
    mkdir nss; gcc -shared -fPIC -o nss/libnss_silent.so.2 silent.c
    echo $PWD/nss >/etc/ld.so.conf.d/nss.conf; ldconfig -X
    sed -i 's/^group:.*/group: files silent/' /etc/nsswitch.conf
    if timeout 1 id postgres; then exit 1; fi";

#[test]
#[ignore = "needs root and packages"]
fn a_silent_directory_server_fails_no_stop_or_start() {
    let db = start("db-directory", 3, "");
    let old = db.wait_redundant();
    let other = db.another(&[&old]);
    let since = Instant::now();
    db.must_sh(&old, SILENT_DIRECTORY);

    db.must(other, &format!("node standby {old}"));
    wait_for_successor(&db, &old);

    // As after a reboot, only the local files have the user.
    db.must_sh(&old, "rm /run/resource-agents/user-postgresql-postgres.state");
    db.must(other, &format!("node unstandby {old}"));
    db.until("it streams again", || db.instance(&old)["state"] == "streaming");
    assert!(db.fenced(since).is_empty());
    assert_no_failures(&db, other);
}

/// Leaves no room in `/run`, even if files are deleted there.
const FILL_RUN: &str = "
    mount -o remount,size=$(($(df -k --output=used /run | tail -1) + 64))k /run
    setsid -f sh -c 'echo $$ >/var/lib/postgresql/filler.pid
        while :; do cat /dev/zero >>/run/filler; sleep 0.02; done' </dev/null >/dev/null 2>&1
    until [ $(df --output=avail /run | tail -1) = 0 ]; do sleep 0.1; done";
/// A program that writes a pid file. Only the node on which it is installed can start it.
const INSTALL_APP: &str = "cd /var/lib/postgresql
    printf '#!/bin/sh\\necho $$ >/run/app.pid && exec sleep 999' >app; chmod +x app";
const EMPTY_RUN: &str = "set -e; kill -KILL -$(cat /var/lib/postgresql/filler.pid)
    rm /run/filler; mount -o remount,size=1G /run";

#[test]
#[ignore = "needs root and packages"]
fn a_full_run_directory_prevents_no_failover_or_start() {
    let db = start("db-full-run", 3, "");
    let old = db.wait_redundant();
    for node in db.nodes().iter().filter(|node| **node != old) {
        db.must_sh(node, FILL_RUN);
    }

    db.power_off(&old).unwrap();
    wait_for_successor(&db, &old);
    let primary = db.wait_redundant();

    let standby = db.another(&[&old, &primary]);
    db.must(&primary, &format!("node standby {standby}"));
    db.must(&primary, &format!("node unstandby {standby}"));
    db.wait_redundant();
    assert_no_failures(&db, &primary);

    // A service that needs room of its own starts once there is some.
    db.must_sh(standby, INSTALL_APP);
    db.must(
        standby,
        "resource create app ocf:systole:process command=/var/lib/postgresql/app --disabled",
    );
    db.must_sh(&primary, "systole resource enable app || true");
    db.wait_says(&primary, "status", "/run is full on this node");
    db.must_sh(standby, EMPTY_RUN);
    db.until("it starts", || db.sh(standby, "test -s /run/app.pid").is_ok());
}

#[test]
#[ignore = "needs root and packages"]
fn a_file_system_that_is_frozen_for_a_snapshot_causes_no_failover() {
    let db = Database::start(Database::lab("db-snapshot", 3).lossy(&[DISK]), "").unwrap();
    let primary = db.wait_redundant();
    let started = server_start(&db, &primary);
    let since = Instant::now();

    db.set_disk_fault(&primary, DISK, DiskFault::Hung).unwrap();
    db.until("it is reported", || problem(&db, &primary).contains("is frozen"));
    let rest = Duration::from_secs(22).saturating_sub(since.elapsed());
    db.stays(rest, "no node is fenced", || db.fenced(since).is_empty());
    db.set_disk_fault(&primary, DISK, DiskFault::None).unwrap();

    db.wait_for_writes();
    assert_eq!(db.wait_redundant(), primary);
    assert_eq!(server_start(&db, &primary), started);
    assert_no_failures(&db, &primary);
}

#[test]
#[ignore = "needs root and packages"]
fn the_kernel_kills_a_query_before_the_server_and_the_incident_says_so() {
    let db = start("db-memory", 2, "");
    let primary = db.wait_redundant();

    // A machine that forbids a negative score does so for the distribution's unit too.
    let score_of =
        |pid: &str| db.must_sh(&primary, &format!("cat /proc/{}/oom_score_adj", pid.trim()));
    let writer =
        db.must_sql(&primary, "select pid from pg_stat_activity where backend_type = 'walwriter'");
    let postmaster = db.must_sh(&primary, &format!("ps -o ppid= -p {}", writer.trim()));
    assert_eq!(score_of(&writer).trim(), "0");
    match db.sh(&primary, "echo -900 >/proc/self/oom_score_adj") {
        Ok(_) => assert_eq!(score_of(&postmaster).trim(), "-900"),
        Err(_) => println!("skipped: this machine allows no protection from the OOM killer"),
    }

    let limit = ControlGroup::of(&db, &primary, "memory.limit_in_bytes", "200M").unwrap();
    let query = "select length(string_agg(repeat('x', 100000), '')) from generate_series(1, 9000)";
    assert!(db.sql(&primary, query).is_err());
    drop(limit);

    db.wait_for_writes();
    db.wait_says(&primary, "incident", "ran out of memory");
}
