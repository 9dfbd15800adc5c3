//! The failures of the manual's table that depend on the real server. `tests/database` has the others.

use std::time::{Duration, Instant};

use tests_lab::{CLIENT, Database, UNPACKED};

use super::{SERVER_PROCESSES, assert_no_failures, bring_back, lose, problem, start};

const HOME: &str = Database::HOME;

#[test]
#[ignore = "needs root and packages"]
fn a_killed_or_hung_postmaster_recovers_in_place() {
    let db = start("db-postmaster", 3, "response_timeout=3");
    let primary = db.wait_redundant();
    let timeline = db.status()["timeline"].clone();
    for signal in ["KILL", "STOP"] {
        let started = db.must_sql(&primary, "select pg_postmaster_start_time()");
        db.signal_postmaster(&primary, signal).unwrap();
        db.until("a new postmaster runs", || {
            db.agent_log(&primary).matches("the server exited").count()
                > usize::from(signal == "STOP")
        });
        assert_eq!(db.wait_redundant(), primary);
        assert_ne!(db.must_sql(&primary, "select pg_postmaster_start_time()"), started);
    }
    assert_eq!(db.status()["timeline"], timeline);
    assert_no_failures(&db, &primary);
}

#[test]
#[ignore = "needs root and packages"]
fn a_stop_ends_all_processes_of_a_crashed_instance() {
    let db = start("db-crashed", 3, "");
    let old = db.wait_redundant();
    db.must(&old, "property set maintenance-mode=true --wait=30");
    db.must_sh(
        &old,
        "pkill -STOP -f 'postgres: walwrite[r]'; pkill -KILL -f 'postgresql supervis[e]'",
    );
    db.signal_postmaster(&old, "KILL").unwrap();
    db.must_sh(&old, SERVER_PROCESSES);

    db.must(&old, &format!("node standby {old}"));
    db.must(&old, "property set maintenance-mode=false");
    db.wait_for_writes();
    db.settle();
    db.must_sh(&old, &format!("! {SERVER_PROCESSES}"));
    db.must(&old, &format!("node unstandby {old}"));
    assert_ne!(db.wait_redundant(), old);
}

#[test]
#[ignore = "needs root and packages"]
fn an_isolated_primary_is_fenced_and_its_waiting_clients_are_reset() {
    let db = start("db-isolated", 3, "");
    let old = db.wait_redundant();
    let waits = "psql -h 10.77.0.100 -U postgres -c 'select pg_sleep(1000)'; touch /run/ended";
    db.spawn(CLIENT, &["sh", "-c", waits]).unwrap();
    let port = "select client_port from pg_stat_activity where query = 'select pg_sleep(1000)'";
    db.until("the client waits", || !db.must_sql(&old, port).is_empty());
    // The list of connections is shared once a second.
    db.stays(Duration::from_secs(3), "the client waits", || {
        db.run(CLIENT, "test ! -e /run/ended").is_ok()
    });
    let since = Instant::now();
    db.isolate(&old);
    db.until("it is fenced", || db.fenced(since).contains(&old));
    db.until("the client is reset", || db.run(CLIENT, "test -e /run/ended").is_ok());
    assert_ne!(db.wait_redundant(), old);
}

#[test]
#[ignore = "needs root and packages"]
fn a_short_pause_and_a_daemon_restart_change_nothing() {
    let db = start("db-pause", 3, "");
    let (primary, since) = (db.wait_redundant(), Instant::now());
    let started = db.must_sql(&primary, "select pg_postmaster_start_time()");
    db.freeze(&primary).unwrap();
    std::thread::sleep(Duration::from_secs(1));
    db.thaw(&primary).unwrap();
    assert_eq!(db.wait_redundant(), primary);
    db.kill_daemon(&primary);
    db.wait_formed();
    db.settle();
    assert_eq!(db.wait_redundant(), primary);
    assert_eq!(db.must_sql(&primary, "select pg_postmaster_start_time()"), started);
    assert!(db.fenced(since).is_empty());
}

/// A named pipe without a reader blocks the agent's write.
#[test]
#[ignore = "needs root and packages"]
fn a_primary_whose_storage_hangs_fails_over() {
    let db = start("db-storage", 3, "response_timeout=3");
    let old = db.wait_redundant();

    // The agent's probe writes to a full pipe. `sleep` keeps the pipe open, and so full.
    let block = format!(
        "cd {HOME}/data; mkfifo -m 666 pipe; exec 3<>pipe; (cd /; exec sleep 999 >/dev/null 2>&1) &
         dd if=/dev/zero of=pipe bs=4k oflag=nonblock 2>/dev/null || true
         mv pipe pgsql_tmp.systole"
    );
    db.must_sh(&old, &block);
    db.until("another node is the primary", || {
        db.status()["primary"].as_str().is_some_and(|node| node != old)
    });
    assert!(db.must(&old, "status").contains("has not completed a write"));
    db.must_sh(&old, &format!("rm -f {HOME}/data/pgsql_tmp.systole"));
    db.wait_redundant();
}

#[test]
#[ignore = "needs root and packages"]
fn a_full_disk_is_reported_and_avoided() {
    let db = Database::without_database(Database::lab("db-full", 3)).unwrap();
    db.must_sh(
        "node2",
        "mount -t tmpfs -o size=500M,uid=postgres,mode=755 small /var/lib/postgresql",
    );
    db.must_sh("node1", "systole database create pg postgresql --address 10.77.0.100 --wait=100");
    db.must_sh("node2", "cd /var/lib/postgresql; fallocate -l $(($(df --output=avail . | tail -1) - 40000))K filler");
    db.until("it is reported", || {
        db.must("node1", "status").contains("pg on node2: its disk is nearly full")
    });
    db.until("it drops its slots", || {
        db.must_sql("node2", "select count(*) from pg_replication_slots") == "0"
    });
    db.power_off("node1").unwrap();
    db.until("the node with room takes over", || db.status()["primary"] == "node3");
}

#[test]
#[ignore = "needs root and packages"]
fn all_nodes_lose_power_and_the_stale_one_boots_first() {
    let db = start("db-blackout", 3, "");
    db.must("node1", "database switchover pg --to node2");
    db.wait_redundant();
    lose(&db, "node1");
    db.wait_for_writes();
    db.until("it is no voter", || db.instance("node1")["synchronous"] == false);
    ["node2", "node3"].iter().for_each(|node| db.must_sh(node, "touch /etc/corosync/hold").clear());
    db.nodes().iter().for_each(|node| db.power_off(node).unwrap());
    ["node1", "node3"].iter().for_each(|node| bring_back(&db, node));
    db.wait_for_writes();
    bring_back(&db, "node2");
    db.wait_redundant();
}

#[test]
#[ignore = "needs root and packages"]
fn a_standby_is_copied_once_its_wal_is_gone_even_if_a_copy_is_interrupted() {
    let db = start("db-copy", 3, "");
    let primary = db.wait_redundant();
    let away = db.another(&[&primary]).to_owned();
    let fill = || {
        (0..6).for_each(|_| {
            _ = db.must_sql(&primary, "select txid_current(); select pg_switch_wal(); checkpoint")
        })
    };
    db.must(&primary, "database set pg wal_keep_size=0 min_wal_size=32MB");
    let copies = || db.agent_log(&away).matches("Repair(Copy").count();
    let before = copies();
    db.must(&primary, &format!("node standby {away} --wait=60"));
    fill();
    db.must(&primary, &format!("node unstandby {away}"));
    db.wait_redundant();
    assert_eq!(copies(), before, "its slot has kept the WAL");

    let slow = "test ! -e /run/slow || { touch $PGDATA/part; sleep 1000; }; pg_basebackup -c fast -D $PGDATA";
    db.must_sh(
        &primary,
        &format!("systole database set pg max_slot_wal_keep_size=16MB 'copy_command={slow}'"),
    );
    db.must(&primary, &format!("node standby {away} --wait=60"));
    fill();
    db.must_sh(&away, "touch /run/slow");
    db.must(&primary, &format!("node unstandby {away}"));
    db.until("status shows the copy", || {
        db.must(&primary, "status").contains("its data is being copied")
    });
    db.power_off(&away).unwrap();
    db.wait_redundant();
    db.must_sh(&away, &format!("test ! -e {HOME}/data/part; ! ls {HOME} | grep replaced"));
}

#[test]
#[ignore = "needs root and packages"]
fn foreign_data_is_never_deleted_and_changes_by_hand_are_undone() {
    let db = start("db-by-hand", 3, "");
    assert_eq!(db.wait_redundant(), "node1");
    db.must("node1", "node standby node2 --wait=60");
    let other = format!(
        "cd /; rm -r {HOME}/data; su postgres -c '/usr/lib/postgresql/15/bin/initdb -N {HOME}/data'"
    );
    db.must_sh("node2", &other);
    db.must("node1", "node unstandby node2");
    db.until("it is reported", || {
        problem(&db, "node2").contains("does not belong to this database")
    });
    db.must("node1", "database rebuild pg --node node2 --wait=100");
    db.must_sh("node2", &format!("test -f {HOME}/data.replaced-*/PG_VERSION"));
    db.wait_redundant();

    let _ = db.sql("node3", "select pg_promote(false)");
    db.until("it is reported", || problem(&db, "node3").contains("promoted by hand"));
    assert_eq!(db.wait_redundant(), "node1");
    let log = db.agent_log("node3");
    assert!(log.matches("Repair(Rewind, \"node1\") begins").count() <= 1, "{log}");

    db.must_sql("node1", "alter system set synchronous_standby_names = ''");
    db.must_sql("node1", "select pg_reload_conf()");
    db.until("it is reported", || problem(&db, "node1").contains("ALTER SYSTEM"));
    db.until("it is undone", || {
        db.must_sql("node1", "show synchronous_standby_names").starts_with("ANY 1")
    });

    // Unlike `apply`, this tool replaces the record.
    db.must_sh("node1", "cibadmin --query --scope crm_config >/run/old.xml; systole database switchover pg --to node2");
    db.wait_redundant();
    db.must("node1", "resource disable pg-clone --wait=60");
    db.must_sh("node1", "cibadmin --replace --scope crm_config --xml-file /run/old.xml; systole resource enable pg-clone");
    db.wait_redundant();
}

#[test]
#[ignore = "needs root and packages"]
fn a_primary_without_free_connections_stays() {
    let db = start("db-overload", 3, "response_timeout=1 settings=max_connections=12");
    let primary = db.wait_redundant();
    // Retries, because the check below and the agent hold a connection now and then.
    let sleep = "psql -h 10.77.0.100 -U postgres -c 'select pg_sleep(1000)' >> /tmp/fill.log 2>&1";
    db.spawn(CLIENT, &["sh", "-c", &format!("while :; do {sleep} & sleep 0.5; done")]).unwrap();
    db.until("a client is refused", || db.run(CLIENT, "grep 'too many' /tmp/fill.log").is_ok());
    db.until("no connection is free", || db.sql(&primary, "select 1").is_err());
    db.stays(Duration::from_secs(6), "it is the primary", || db.status()["primary"] == *primary);
    db.wait_for_writes();
    assert!(!db.agent_log(&primary).contains("the server exited"));
}

#[test]
#[ignore = "needs root and packages"]
fn logical_failover_slots_follow_the_primary_and_other_slots_stay() {
    let db = start(
        "db-logical",
        3,
        &format!("bin_dir={UNPACKED}/postgresql-18/bin settings=wal_level=logical"),
    );
    let old = db.wait_redundant();
    db.must_sql(&old, "select pg_create_physical_replication_slot('backup', true)");
    db.must_sql(
        &old,
        "select pg_create_logical_replication_slot('consumer', 'test_decoding', failover => true)",
    );
    let new = db.another(&[&old]).to_owned();
    let is_synced = "select count(*) from pg_replication_slots where slot_name = 'consumer' and synced and not temporary";
    let consume = "select count(*) from pg_logical_slot_get_changes('consumer', null, null)";
    db.until("the slot is on the standby", || {
        db.must_sql(&old, "select pg_log_standby_snapshot()");
        db.must_sql(&old, consume);
        db.must_sql(&new, is_synced) == "1"
    });
    let switchover = format!("database switchover pg --to {new}");
    db.until("only the other slot is at stake", || {
        db.must_fail(&old, &switchover).contains("loses the physical slot backup;")
    });
    db.must(&old, &format!("{switchover} --force"));
    db.wait_redundant();
    assert_ne!(db.must_sql(&new, consume), "0");
    assert_eq!(
        db.must_sql(&old, "select count(*) from pg_replication_slots where slot_name = 'backup'"),
        "1"
    );
}

/// The manual documents this limit of PostgreSQL.
#[test]
#[ignore = "needs root and packages"]
fn a_cancelled_commit_is_visible_without_a_standby_having_it() {
    let db = start("db-cancel", 2, "durability=strict");
    let primary = db.wait_redundant();
    let standby = format!("node standby {} --wait=60", db.another(&[&primary]));
    assert!(db.must_fail(&primary, &standby).contains("accepts no writes"));
    db.must(&primary, &format!("{standby} --force"));
    db.until("it is reported", || problem(&db, &primary).contains("commits are blocked"));

    // The cancellation has to find the commit waiting, however long the connection takes.
    let cancel = "select pg_cancel_backend(pid) from pg_stat_activity
        where wait_event = 'SyncRep' and query like '%(-1)'";
    let insert = "psql -h 10.77.0.100 -U postgres -c 'insert into done values (-1)' 2>&1";
    let said = std::thread::scope(|scope| {
        let client = scope.spawn(|| db.must_sh(CLIENT, insert));
        super::until_sql(&db, &primary, cancel, "t");
        client.join().unwrap()
    });
    assert!(said.contains("might not have been replicated"), "{said}");
    assert_eq!(db.must_sql(&primary, "select count(*) from done where number = -1"), "1");
    db.must(&primary, "database set pg durability=degrade");
    db.wait_for_writes();
}

/// A standby receives the first segment of a new timeline from its beginning, which takes a while if it is full.
#[test]
#[ignore = "needs root and packages"]
fn a_primary_that_is_lost_right_after_its_promotion_is_replaced() {
    let db = start("db-short-reign", 3, "");
    let first = db.wait_redundant();
    let second = db.another(&[&first]).to_owned();
    db.must_sql(&first, "select pg_switch_wal()");
    db.must_sql(&first, "select pg_logical_emit_message(true, 'filler', repeat('x', 12000000))");
    db.wait_redundant();
    let next = db.status()["timeline"].as_u64().unwrap() + 1;

    let throttle = "nft 'table inet slow { chain out { type filter hook output priority 0;
        oif eth0 tcp sport 5432 limit rate over 200 kbytes/second drop; }; }'";
    db.must_sh(&second, throttle);
    db.spawn(&first, &["systole", "database", "switchover", "pg", "--to", &second]).unwrap();
    let has_segment = format!("ls {HOME}/data/pg_wal | grep -x '{next:08X}[0-9A-F]*'");
    for node in db.nodes() {
        db.until("the new timeline has a segment", || db.run(node, &has_segment).is_ok());
    }
    lose(&db, &second);

    db.wait_for_writes();
    bring_back(&db, &second);
    db.wait_redundant();
    assert!(!db.whole_consoles().contains("Not promoted"), "{}", db.logs());
}
